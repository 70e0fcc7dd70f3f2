/* SPDX-License-Identifier: Apache-2.0
 *
 * What a terminal gets and a file does not. */
#include "bridge/text/json.h"
#include "bridge/text/text.h"
#include "cli/cli.h"

#include <celadon/celadon.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

bool cli_is_terminal(FILE *out)
{
        const char *kind = getenv("TERM");
        int fd = fileno(out); /* below 0: it is made in memory, for standard output */

        return isatty(fd < 0 ? STDOUT_FILENO : fd) && kind && *kind && strcmp(kind, "dumb") != 0;
}

int cli_columns(FILE *out)
{
        enum { COLUMNS = 80, COLUMNS_MIN = 40 };
        struct winsize size = {0};

        if (!isatty(fileno(out)) || ioctl(fileno(out), TIOCGWINSZ, &size) < 0 || size.ws_col == 0)
                return COLUMNS;
        return size.ws_col > COLUMNS_MIN ? size.ws_col : COLUMNS_MIN;
}

const char *cli_style(FILE *out, cli_look look)
{
        static const char *const codes[] = {
                [CLI_PLAIN] = "\033[0m", [CLI_BOLD] = "\033[1m",   [CLI_DIM] = "\033[2m",
                [CLI_RED] = "\033[31m",  [CLI_GREEN] = "\033[32m", [CLI_YELLOW] = "\033[33m",
        };
        const char *no = getenv("NO_COLOR");

        return cli_is_terminal(out) && !(no && *no) ? codes[look] : "";
}

static char *blank_controls(char *text)
{
        for (char *c = text; *c; c++)
                memset(c, ' ', bridge_control_bytes(c));
        return text;
}

void cli_print_foreign(FILE *out, const char *format, ...)
{
        cel_auto_free char *text = NULL;
        va_list args;

        va_start(args, format);
        int n = vasprintf(&text, format, args);
        va_end(args);
        if (n < 0) {
                text = NULL;
                return;
        }
        fputs(blank_controls(text), out);
}

void cli_put_escaping_c1(FILE *out, const char *text)
{
        const char *rest = text;

        for (const char *c = text; (c = strchr(c, '\xc2')); c++)
                if (bridge_control_bytes(c) > 0) {
                        fprintf(out, "%.*s\\u%04x", (int)(c - rest), rest, (unsigned char)c[1]);
                        rest = c + 2;
                }
        fputs(rest, out);
}

void cli_put_json(FILE *out, const json_t *json, size_t flags)
{
        char *text = bridge_json_write(json, flags | JSON_ENCODE_ANY);

        if (!text)
                return;
        cli_put_escaping_c1(out, text); /* JSON does not require these escapes */
        fputc('\n', out);
        free(text);
}

void cli_print_json(FILE *out, json_t *json)
{
        if (json)
                cli_put_json(out, json, JSON_COMPACT);
        json_decref(json);
}

bool cli_flush_stdout(void)
{
        return fflush(stdout) == 0 && !ferror(stdout);
}

void cli_print_finding(bridge_gravity gravity, const char *line, bool json)
{
        static const cli_look looks[] = {[BRIDGE_WRONG] = CLI_RED,
                                         [BRIDGE_RISK] = CLI_YELLOW,
                                         [BRIDGE_UNSEEN] = CLI_DIM,
                                         [BRIDGE_FINE] = CLI_GREEN};

        if (json) {
                cli_print_json(stdout, json_pack("{s:s, s:o}", "gravity", bridge_gravity_name(gravity),
                                                 "text", bridge_json_text(line)));
        } else {
                printf("%s%-7s%s ", cli_style(stdout, looks[gravity]), bridge_gravity_name(gravity),
                       cli_style(stdout, CLI_PLAIN));
                cli_print_foreign(stdout, "%s", line);
                putchar('\n');
        }
        fflush(stdout);
}

/* --- Tables ----------------------------------------------------------------------------------- */

/* Columns as wide as what is in them. */

enum { CELLS_MAX = 65536 };

void cli_table_add(cli_table *table, const char *format, ...)
{
        char *text = NULL;
        va_list arguments;

        if (table->n == table->size && table->size < CELLS_MAX) {
                size_t size = table->size > 0 ? table->size * 2 : 64;
                char **cells = realloc(table->cells, size * sizeof(*cells));

                if (!cells)
                        return;
                table->cells = cells;
                table->size = size;
        }
        va_start(arguments, format);
        if (table->n < table->size && vasprintf(&text, format, arguments) >= 0)
                table->cells[table->n++] = blank_controls(text);
        va_end(arguments);
}

void cli_table_add_heads(cli_table *table, const char *heads)
{
        for (; *heads; table->columns++) {
                int n = (int)strcspn(heads, " ");

                cli_table_add(table, "%.*s", n, heads);
                heads += n + (heads[n] == ' ');
                for (char *c = table->n > 0 ? table->cells[table->n - 1] : ""; (c = strchr(c, '_'));)
                        *c = ' ';
        }
}

/* Characters, not bytes. */
static int width_of(const char *text)
{
        int n = 0;

        for (; *text; text++)
                n += ((unsigned char)*text & 0xc0) != 0x80;
        return n;
}

static bool is_number_column(const cli_table *table, size_t column)
{
        return column < table->columns && *table->cells[column] == '>';
}

/* One blank separates two numbers, unless a head has a blank of its own. */
static const char *gap_after(const cli_table *table, size_t column)
{
        if (column + 1 == table->columns)
                return "";
        return is_number_column(table, column) && is_number_column(table, column + 1) &&
                               !strchr(table->cells[column], ' ') && !strchr(table->cells[column + 1], ' ')
                       ? " "
                       : "  ";
}

static void find_widths(const cli_table *table, int widths[CLI_COLUMNS_MAX])
{
        int room = table->width_max > 0 ? table->width_max : INT_MAX;

        for (size_t column = table->columns; column-- > 0;) {
                room -= (int)strlen(gap_after(table, column));
                for (size_t i = column; i < table->n; i += table->columns) {
                        int width = width_of(table->cells[i]) -
                                    (i == column && is_number_column(table, column));

                        if (width > widths[column] && (column > 0 || i == 0 || width <= room))
                                widths[column] = width;
                }
                room -= widths[column];
        }
}

/* Numbers are right-aligned. */
void cli_table_print(cli_table *table, FILE *out)
{
        int widths[CLI_COLUMNS_MAX] = {0};

        find_widths(table, widths);
        for (size_t i = 0; i < table->n; i++) {
                size_t column = i % table->columns;
                bool is_head = i < table->columns, is_last = column + 1 == table->columns,
                     is_number = is_number_column(table, column);
                const char *text = table->cells[i] + (is_head && is_number);

                if (width_of(text) > widths[column]) {
                        fprintf(out, "%s\n", text);
                        text = "";
                }
                int gap = widths[column] - width_of(text);

                fprintf(out, "%s%*s%s%*s%s%s", is_head ? cli_style(out, CLI_BOLD) : "", is_number ? gap : 0,
                        "", text, is_number || is_last ? 0 : gap, "",
                        is_head ? cli_style(out, CLI_PLAIN) : "", is_last ? "\n" : gap_after(table, column));
        }
        for (size_t i = 0; i < table->n; i++)
                free(table->cells[i]);
        free(table->cells);
        *table = (cli_table){0};
}

/* --- Progress --------------------------------------------------------------------------------- */

/* While something takes long, one line on a terminal is written anew, and gone in the end. */

enum { REDRAW_MS = 250 };

static void show(const cli_progress *p, int64_t ms)
{
        uint64_t n = p->count(p->arg);
        double rate = ms > 0 ? (double)n * 1e3 / (double)ms : 0;
        double left_s = p->ms > 0                  ? (double)(p->ms - ms) / 1e3
                        : p->total > n && rate > 0 ? (double)(p->total - n) / rate
                                                   : 0;

        fprintf(stderr, "\r%" PRIu64, n);
        if (p->total > 0)
                fprintf(stderr, " of %" PRIu64, p->total);
        fprintf(stderr, " %s, %.0f/s", p->unit, rate);
        if (left_s > 0)
                fprintf(stderr, ", %.0f s left", left_s);
        fputs("\033[K", stderr);
}

static int follow(cel_ctx *ctx, void *progress)
{
        int64_t begun = cel_ctx_now(ctx).ns;

        do
                show(progress, (cel_ctx_now(ctx).ns - begun) / CEL_NS_PER_MS);
        while (cel_sleep_ms(ctx, REDRAW_MS) >= 0);
        return 0;
}

void cli_progress_begin(cel_ctx *ctx, cli_progress *p)
{
        if (!cli_is_terminal(stderr) || cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &p->scope) < 0)
                p->scope = NULL;
        else
                cel_spawn(ctx, p->scope, "progress", follow, p, NULL);
}

void cli_progress_end(cel_ctx *ctx, cli_progress *p)
{
        if (!p->scope)
                return;
        cel_scope_cancel(p->scope);
        cel_scope_close(ctx, p->scope);
        fputs("\r\033[K", stderr);
}
