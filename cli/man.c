/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon man: pages of the manual, of the verbs' tables. */
#include "cli/cli.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- troff ------------------------------------------------------------------------------------ */

/* Characters that are something else to troff, and how to write them. */
static const char *const escapes[256] = {
        ['\\'] = "\\e", ['-'] = "\\-", ['^'] = "\\(ha", ['~'] = "\\(ti", ['`'] = "\\(ga", ['\''] = "\\(aq"};

/* Print a text that is to look as it is written. Each empty line becomes the troff request `between`. */
static void print_paragraphs(FILE *out, const char *text, const char *between)
{
        for (const char *c = text; *c; c++) {
                if (c[0] == '\n' && c[1] == '\n') {
                        fprintf(out, "\n%s\n", between);
                        c++;
                } else if (*c == '.' && (c == text || c[-1] == '\n')) {
                        fputs("\\&.", out); /* no request */
                } else if (strncmp(c, "…", strlen("…")) == 0) {
                        fputs("...", out); /* man leaves the character out where the locale is not UTF-8 */
                        c += strlen("…") - 1;
                } else if (escapes[(unsigned char)*c]) {
                        fputs(escapes[(unsigned char)*c], out);
                } else {
                        fputc(*c, out);
                }
        }
        fputc('\n', out);
}

static void print_text(FILE *out, const char *text)
{
        print_paragraphs(out, text, ".PP");
}

static void print_section(FILE *out, const char *name)
{
        fputs(".SH ", out);
        for (; *name; name++)
                fputc(toupper((unsigned char)*name), out);
        fputc('\n', out);
}

/* A term in bold, with its text indented below it. */
static void print_item(FILE *out, int indent, const char *term, const char *text)
{
        (void)indent;
        fputs(".TP\n.B ", out);
        print_text(out, term + strspn(term, " "));
        print_text(out, text);
}

/* --- Sections --------------------------------------------------------------------------------- */

/* "celadon-bridge-replay", with the dashes as troff wants them. */
static void print_page_name(FILE *out, const cli_verb *verb)
{
        fprintf(out, "celadon%s", *verb->name ? "\\-" : "");
        for (const char *c = verb->name; *c; c++)
                fprintf(out, "%s%.1s", *c == ' ' ? "\\-" : "", *c == ' ' ? "" : c);
}

static void print_head(FILE *out, const cli_verb *verb)
{
        char *synopsis = NULL, text[CLI_SENTENCES_BYTES];
        size_t n;
        FILE *memory = open_memstream(&synopsis, &n);

        fputs(".TH ", out);
        print_page_name(out, verb);
        fputs(" 1 \"\" \"celadon " CELADON_VERSION "\" \"Celadon\"\n.SH NAME\n", out);
        print_page_name(out, verb);
        fputs(" \\- ", out);
        print_text(out, verb->summary);
        fputs(".SH SYNOPSIS\n.nf\n", out);
        if (memory) {
                cli_print_synopsis(memory, verb, "\n");
                fclose(memory);
                print_text(out, synopsis);
        }
        free(synopsis);
        fputs(".fi\n.SH DESCRIPTION\n", out);
        print_text(out, verb->about);
        if (verb->no_json) {
                snprintf(text, sizeof(text), "This command does not support --json: %s.", verb->no_json);
                fputs(".PP\n", out);
                print_text(out, text);
        }
}

static void print_examples(FILE *out, const cli_verb *verb)
{
        if (verb->examples)
                fputs(".SH EXAMPLES\n", out);
        for (const cli_example *e = verb->examples; e && e->command; e++) {
                fputs(".TP\n", out);
                print_text(out, e->what);
                fputs(".EX\n", out);
                print_text(out, e->command);
                fputs(".EE\n", out);
        }
}

/* Other pages: that of the program, and those of the verb's own verbs. */
static void print_others(FILE *out, const cli_verb *verb)
{
        const char *before = "";

        if (!*verb->name && !verb->verbs)
                return;
        fputs(".SH SEE ALSO\n", out);
        if (*verb->name) {
                fputs(".BR celadon (1)", out);
                before = ",\n";
        }
        for (const cli_verb *const *v = verb->verbs; v && *v; v++) {
                if ((*v)->hidden)
                        continue;
                fprintf(out, "%s.BR ", before);
                print_page_name(out, *v);
                fputs(" (1)", out);
                before = ",\n";
        }
        fputc('\n', out);
}

/* --- The configuration file ------------------------------------------------------------------- */

/* Print an item for each key of an object's schema, and for the keys nested in it. `path` is empty, or ends with a dot. */
static void print_keys(FILE *out, const json_t *schema, const char *path)
{
        const json_t *forms = json_object_get(schema, "anyOf"), *key;
        const char *name;

        for (size_t i = 0; i < json_array_size(forms); i++)
                print_keys(out, json_array_get(forms, i), path);
        json_object_foreach (json_object_get(schema, "properties"), name, key) {
                const char *description = json_string_value(json_object_get(key, "description"));
                char inner[256];

                snprintf(inner, sizeof(inner), "%s%s", path, name);
                fputs(".TP\n.B ", out);
                print_text(out, inner);
                print_paragraphs(out, description ? description : "", ".br");
                snprintf(inner, sizeof(inner), "%s%s.", path, name);
                print_keys(out, key, inner);
        }
}

void cli_print_config_page(FILE *out, const json_t *schema)
{
        const json_t *route =
                json_object_get(json_object_get(json_object_get(schema, "properties"), "routes"), "items");

        fputs(".TH celadon\\-bridge.yaml 5 \"\" \"celadon " CELADON_VERSION "\" \"Celadon\"\n.nh\n.ad l\n"
              ".SH NAME\nceladon\\-bridge.yaml \\- configuration file of celadon bridge\n.SH DESCRIPTION\n",
              out);
        print_text(
                out,
                "The configuration is one YAML file. A dotted name on this page stands for nested mappings: admin.listen is the key listen "
                "in the mapping admin. A required key is required only if its mapping is present.\n\n"
                "Write a duration as 500ms, 1.5s, 30m, 1h30m or 2d. Write a size as 4096, 64KiB or 16MiB. A secret reference is file:PATH, "
                "env:NAME, or credential:NAME for a systemd credential. {env:NAME} in a value is replaced by that environment variable.\n\n"
                "`celadon bridge check` reports each error with its line and column. `celadon bridge schema` prints these keys as a JSON "
                "Schema for editors.");
        print_section(out, "top\\-level keys");
        print_keys(out, schema, "");
        print_section(out, "keys of a route from a queue to HTTP");
        print_keys(out, json_object_get(route, "else"), "");
        print_section(out, "keys of a route from HTTP to a queue");
        print_keys(out, json_object_get(route, "then"), "");
        fputs(".SH SEE ALSO\n.BR celadon\\-bridge (1),\n.BR celadon\\-bridge\\-check (1),\n.BR celadon\\-bridge\\-schema (1)\n",
              out);
}

/* --- Pages ------------------------------------------------------------------------------------ */

static int write_page(const cli_verb *verb, const char *folder)
{
        static const cli_layout layout = {print_section, print_item};
        char path[4096];
        size_t n = (size_t)snprintf(path, sizeof(path), "%s/celadon%s%s.1", folder, *verb->name ? "-" : "",
                                    verb->name);

        if (n >= sizeof(path))
                return -ENAMETOOLONG;
        for (char *c = strrchr(path, '/'); *c; c++)
                *c = *c == ' ' ? '-' : *c;
        FILE *out = fopen(path, "we");
        if (!out)
                return -errno;
        print_head(out, verb);
        cli_print_words(out, verb, &layout);
        cli_print_ends(out, verb, &layout);
        print_examples(out, verb);
        print_others(out, verb);
        bool failed = ferror(out);
        return fclose(out) != 0 || failed ? -EIO : 0;
}

static int write_pages(const cli_verb *verb, const char *folder)
{
        int r = write_page(verb, folder);

        for (const cli_verb *const *v = verb->verbs; v && *v && r >= 0; v++)
                if (cli_is_documented_below(verb, *v))
                        r = write_pages(*v, folder);
        return r;
}

typedef struct job {
        const char *folder;
} job;

static const cli_value arguments[] = {
        {"DIR", CLI_FILE(job, folder), .required = true,
         .help = "the output directory; created if it does not exist"},
        {0},
};

static int man(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        if (cli_find_verb(&cli_root, j.folder) &&
            access(j.folder, F_OK) < 0) /* who wants to read, not to write */
                return cli_refuse(
                        verb,
                        "%s is a command; run `celadon help %s` for its help, or use ./%s as the directory",
                        j.folder, j.folder, j.folder);
        int r = mkdir(j.folder, 0777) < 0 && errno != EEXIST ? -errno : write_pages(&cli_root, j.folder);
        if (r < 0) {
                cli_say(verb, "%s: %s", j.folder, strerror(-r));
                return CLI_OUTPUT;
        }
        return 0;
}

const cli_verb cli_man = {
        .name = "man",
        .summary = "write the man pages",
        .about =
                "Write one man page for each command into a directory. The packages already include these pages.",
        .arguments = arguments,
        .no_json = "`celadon help --json` prints the same content as JSON",
        .ends = {.output = "the pages cannot be written"},
        .examples = (const cli_example[]){{"write the pages; `man ./pages/celadon-call.1` then shows one",
                                           "celadon man pages"},
                                          {0}},
        .run = man,
};
