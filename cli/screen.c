/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/screen.h"

#include "cli/cli.h"

#include <limits.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { ROWS_DEFAULT = 24 };

int cli_screen_columns(void)
{
        return cli_is_terminal(stdout) ? cli_columns(stdout) : 0;
}

int cli_screen_rows(void)
{
        struct winsize size = {0};

        return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 1 ? size.ws_row : ROWS_DEFAULT;
}

/* The bytes of `text` that fill one row: up to the end of the line, or up to the last word that fits. Only a word that is longer than the
 * row is split. */
static int row_bytes(const char *text, int columns)
{
        int n = 0, space = 0;

        for (int width = 0; text[n] && text[n] != '\n'; n++) {
                if (text[n] == '\033') { /* a colour of cli_style() */
                        n += (int)strspn(text + n + 1, "[0123456789") + 1;
                        if (!text[n])
                                break;
                        continue;
                }
                if (text[n] == ' ')
                        space = n;
                if (((unsigned char)text[n] & 0xc0) != 0x80 && ++width > columns)
                        return space > 0 ? space : n;
        }
        return n;
}

static const char *next_row(const char *text, int bytes)
{
        return text + bytes + (text[bytes] == '\n' || text[bytes] == ' ');
}

static int wrap_columns(void)
{
        return cli_screen_columns() > 0 ? cli_screen_columns() : INT_MAX;
}

int cli_screen_count_rows(const char *text)
{
        int n = 0;

        for (const int columns = wrap_columns(); *text; n++)
                text = next_row(text, row_bytes(text, columns));
        return n;
}

void cli_screen_show(const char *page, bool live)
{
        int rows = live ? cli_screen_rows() : INT_MAX, columns = wrap_columns();

        fputs(live ? "\033[H" : "", stdout);
        for (int i = 1; *page && i < rows; i++) {
                int n = row_bytes(page, columns);

                /* Erasing after a full row would remove its last character. */
                printf("%s%.*s\n", live ? "\033[K" : "", n, page);
                page = next_row(page, n);
        }
        if (live)
                printf("\033[J%s", *page ? "(output truncated; use a taller window, or --once)" : "");
        fflush(stdout);
}
