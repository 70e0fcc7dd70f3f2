/* SPDX-License-Identifier: Apache-2.0
 *
 * What --help says. */
#include "cli/cli.h"

#include <string.h>

enum { WIDTH_MAX = 80, VALUE_COLUMN = 26, VERB_COLUMN = 14, STATUS_COLUMN = 7 };
enum { LEFT_BYTES = 64, STATUS_BYTES = 8 };
#define ALWAYS SIZE_MAX

static const struct {
        int status;
        const char *usual;
        size_t offset; /* in cli_ends; ALWAYS: all verbs have it */
} ends[] = {
        {0, "success", offsetof(cli_ends, success)},
        {CLI_REMOTE, "the broker or server reported an error, or a check failed", offsetof(cli_ends, remote)},
        {CLI_TIMEOUT, "timed out", offsetof(cli_ends, timeout)},
        {CLI_TRANSPORT, "cannot connect to the broker", offsetof(cli_ends, transport)},
        {CLI_USAGE, "invalid command line", ALWAYS},
        {CLI_OUTPUT, "the output cannot be written", offsetof(cli_ends, output)},
        {CLI_CONFIG, "invalid configuration file", offsetof(cli_ends, config)},
        {CLI_INTERRUPTED, "interrupted by ^C", offsetof(cli_ends, interrupted)},
};

enum { ENDS_N = sizeof(ends) / sizeof(ends[0]) };

/* What row `i` of `ends` means for this verb; NULL: it has no such exit status. */
static const char *describe_end(const cli_verb *verb, size_t i, char status[STATUS_BYTES])
{
        const char *means = ends[i].offset == ALWAYS
                                    ? ""
                                    : *(const char *const *)((const char *)&verb->ends + ends[i].offset);

        snprintf(status, STATUS_BYTES, "%d", ends[i].status);
        if (!means && ends[i].status != 0)
                return NULL;
        return means && *means ? means : ends[i].usual;
}

/* --- Layout ----------------------------------------------------------------------------------- */

/* Print words from `column` on, and on further lines behind `indent` columns. An empty line parts paragraphs. */
static void print_wrapped(FILE *out, const char *text, int column, int indent)
{
        int columns = cli_columns(out), width = columns < WIDTH_MAX ? columns : WIDTH_MAX;
        bool line_begins = true;

        while (*text) {
                int n = (int)strcspn(text, " \n");

                if (!line_begins && column + 1 + n > width) {
                        fprintf(out, "\n%*s", indent, "");
                        column = indent;
                        line_begins = true;
                }
                column += fprintf(out, "%s%.*s", line_begins ? "" : " ", n, text);
                text += n;
                line_begins = *text == '\n';
                if (line_begins) {
                        fprintf(out, "\n\n%*s", indent, "");
                        column = indent;
                }
                text += strspn(text, " \n");
        }
        fputc('\n', out);
}

static void print_heading(FILE *out, const char *text)
{
        fprintf(out, "\n%s%s:%s\n", cli_style(out, CLI_BOLD), text, cli_style(out, CLI_PLAIN));
}

/* A row of two columns, of which the second begins at `indent`. */
static void print_row(FILE *out, int indent, const char *left, const char *right)
{
        int column = fprintf(out, "  %s", left);

        if (column > indent - 2) {
                fputc('\n', out);
                column = 0;
        }
        fprintf(out, "%*s", indent - column, "");
        print_wrapped(out, right, indent, indent);
}

/* --- Values ----------------------------------------------------------------------------------- */

/* A value as texts for two columns: "-u, --url URL", and what that is. An argument's name is all there is to its left one. */
static void describe_value(const cli_value *value, char left[LEFT_BYTES], char right[CLI_SENTENCES_BYTES])
{
        char letter[8] = "    ";
        const char *choice;
        int n = snprintf(right, CLI_SENTENCES_BYTES, "%s", value->help);

        if (value->letter)
                snprintf(letter, sizeof(letter), "-%c, ", value->letter);
        snprintf(left, LEFT_BYTES, "%s--%s%s%s", letter, value->name, value->takes ? " " : "",
                 value->takes ? value->takes : "");
        for (unsigned i = 0; (choice = cli_choice(value, i)) && n < CLI_SENTENCES_BYTES; i++)
                n += snprintf(right + n, (size_t)(CLI_SENTENCES_BYTES - n), "%s%s", i == 0 ? ": " : ", ",
                              choice);
        if (value->kind == CLI_KIND_NUMBER && n < CLI_SENTENCES_BYTES)
                n += snprintf(right + n, (size_t)(CLI_SENTENCES_BYTES - n),
                              value->max >= INT32_MAX ? "; %ld or more" : "; %ld to %ld", value->min,
                              value->max);
        if (value->fallback && n < CLI_SENTENCES_BYTES)
                snprintf(right + n, (size_t)(CLI_SENTENCES_BYTES - n), " (default: %s)", value->fallback);
}

void cli_print_synopsis(FILE *out, const cli_verb *verb, const char *between)
{
        const char *space = *verb->name ? " " : "";
        bool alone = verb->run &&
                     (verb->arguments || !verb->verbs); /* may it be called without one of its verbs? */

        if (alone) {
                fprintf(out, "celadon%s%s", space, verb->name);
                for (const cli_value *flag = verb->flags; flag && flag->name; flag++)
                        if (flag->required)
                                fprintf(out, " --%s %s", flag->name, flag->takes);
                if (verb->flags)
                        fputs(" [FLAGS]", out);
                for (const cli_value *a = verb->arguments; a && a->name; a++)
                        fprintf(out, a->required ? " %s%s" : " [%s%s]", a->name,
                                a->kind == CLI_KIND_LIST ? " …" : "");
        }
        if (verb->verbs)
                fprintf(out, "%sceladon%s%s COMMAND …", alone ? between : "", space, verb->name);
}

/* --- All of it -------------------------------------------------------------------------------- */

void cli_print_words(FILE *out, const cli_verb *verb, const cli_layout *layout)
{
        char left[LEFT_BYTES], right[CLI_SENTENCES_BYTES];
        const cli_group *group = verb->groups;

        if (verb->verbs && !group)
                layout->heading(out, "commands");
        for (const cli_verb *const *v = verb->verbs; v && *v; v++) {
                if (group && group->first == *v)
                        layout->heading(out, group++->heading);
                if (!(*v)->hidden)
                        layout->row(out, VERB_COLUMN, cli_short_name(*v), (*v)->summary);
        }
        if (verb->arguments)
                layout->heading(out, "arguments");
        for (const cli_value *a = verb->arguments; a && a->name; a++) {
                describe_value(a, left, right);
                layout->row(out, VALUE_COLUMN, a->name, right);
        }
        if (verb->flags)
                layout->heading(out, "flags");
        for (const cli_value *flag = verb->flags; flag && flag->name; flag++) {
                describe_value(flag, left, right);
                layout->row(out, VALUE_COLUMN, left, right);
        }
}

void cli_print_ends(FILE *out, const cli_verb *verb, const cli_layout *layout)
{
        char status[STATUS_BYTES];
        const char *means;

        if (!verb->run)
                return;
        layout->heading(out, "exit status");
        for (size_t i = 0; i < ENDS_N; i++)
                if ((means = describe_end(verb, i, status)))
                        layout->row(out, STATUS_COLUMN, status, means);
}

void cli_print_help(FILE *out, const cli_verb *verb)
{
        static const cli_layout layout = {print_heading, print_row};
        char text[CLI_SENTENCES_BYTES];

        fprintf(out, "%susage:%s ", cli_style(out, CLI_BOLD), cli_style(out, CLI_PLAIN));
        cli_print_synopsis(out, verb, "\n       ");
        fputs("\n\n", out);
        print_wrapped(out, verb->about, 0, 0);
        if (verb->no_json) {
                snprintf(text, sizeof(text), "This command does not support --json: %s.", verb->no_json);
                fputc('\n', out);
                print_wrapped(out, text, 0, 0);
        }
        cli_print_words(out, verb, &layout);
        if (!verb->flags)
                print_heading(out, "flags");
        print_row(out, VALUE_COLUMN, "-h, --help", "print this help");
        if (verb->examples)
                print_heading(out, "examples");
        for (const cli_example *e = verb->examples; e && e->command; e++)
                fprintf(out, "  # %s\n  %s\n", e->what, e->command);
        cli_print_ends(out, verb, &layout);
}

/* --- The same for programs -------------------------------------------------------------------- */

static const char *const kinds[] = {
        [CLI_KIND_SWITCH] = "switch", [CLI_KIND_TEXT] = "text", [CLI_KIND_LIST] = "list",
        [CLI_KIND_NUMBER] = "number", [CLI_KIND_TIME] = "time", [CLI_KIND_FILE] = "file",
        [CLI_KIND_URL] = "url",       [CLI_KIND_JSON] = "json", [CLI_KIND_OWN] = "own",
};

static json_t *value_to_json(const cli_value *value)
{
        json_t *json = json_pack("{s:s, s:s, s:s, s:b, s:b, s:s*, s:s*}", "name", value->name, "kind",
                                 kinds[value->kind], "help", value->help, "required", value->required,
                                 "setting", value->setting, "takes", value->takes, "default",
                                 value->fallback);
        const char *choice;

        if (cli_choice(value, 0))
                json_object_set_new(json, "choices", json_array());
        for (unsigned i = 0; (choice = cli_choice(value, i)); i++)
                json_array_append_new(json_object_get(json, "choices"), json_string(choice));
        if (value->letter)
                json_object_set_new(json, "letter", json_stringn(&value->letter, 1));
        if (value->kind == CLI_KIND_NUMBER) {
                json_object_set_new(json, "min", json_integer(value->min));
                json_object_set_new(json, "max", json_integer(value->max));
        }
        return json;
}

static json_t *values_to_json(const cli_value *values)
{
        json_t *json = json_array();

        for (; values && values->name; values++)
                json_array_append_new(json, value_to_json(values));
        return json;
}

static json_t *verb_to_json(const cli_verb *verb)
{
        json_t *statuses = json_object(), *examples = json_array(), *verbs = json_array();
        char status[STATUS_BYTES];
        const char *means;

        for (size_t i = 0; i < ENDS_N; i++)
                if ((means = describe_end(verb, i, status)))
                        json_object_set_new(statuses, status, json_string(means));
        for (const cli_example *e = verb->examples; e && e->command; e++)
                json_array_append_new(examples,
                                      json_pack("{s:s, s:s}", "what", e->what, "command", e->command));
        for (const cli_verb *const *v = verb->verbs; v && *v; v++)
                if (cli_is_documented_below(verb, *v))
                        json_array_append_new(verbs, verb_to_json(*v));
        return json_pack("{s:s, s:s, s:s, s:s*, s:b, s:o, s:o, s:o, s:o, s:o}", "name", verb->name, "summary",
                         verb->summary, "about", verb->about, "no_json", verb->no_json, "runs",
                         verb->run != NULL, "arguments", values_to_json(verb->arguments), "flags",
                         values_to_json(verb->flags), "exit_statuses", statuses, "examples", examples,
                         "verbs", verbs);
}

/* --- celadon help ----------------------------------------------------------------------------- */

typedef struct job {
        cli_list words;
        bool all, json;
} job;

static const cli_value arguments[] = {
        {"COMMAND", CLI_LIST(job, words), .help = "the command, such as bridge replay"},
        {0},
};

static const cli_value flags[] = {
        {"all", 0, NULL, CLI_SWITCH(job, all), .help = "also print the help of its subcommands"},
        {CLI_FLAG_JSON(job, json)},
        {0},
};

static void print_all(const cli_verb *verb, bool all)
{
        cli_print_help(stdout, verb);
        for (const cli_verb *const *v = verb->verbs; all && v && *v; v++) {
                if (!cli_is_documented_below(verb, *v))
                        continue;
                putchar('\n');
                print_all(*v, all);
        }
}

static int help(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        const cli_verb *about = &cli_root;
        for (unsigned i = 0; i < j.words.n; i++) {
                const cli_verb *next = cli_find_verb(about, j.words.texts[i]);

                if (!next)
                        return cli_refuse_verb(about, j.words.texts[i]);
                about = next;
        }
        if (j.json)
                cli_print_json(stdout, verb_to_json(about));
        else
                print_all(about, j.all);
        return 0;
}

const cli_verb cli_help = {
        .name = "help",
        .summary = "print the help of a command",
        .about = "Print the help of a command, as its --help does.",
        .arguments = arguments,
        .flags = flags,
        .examples = (const cli_example[]){{"help for one command", "celadon help bridge replay"},
                                          {"all commands and flags, as JSON", "celadon help --json"},
                                          {0}},
        .run = help,
};
