/* SPDX-License-Identifier: Apache-2.0
 *
 * Without its flag, a URL becomes the name of a file, a queue or a route, and any error can repeat that name. So the functions that print
 * errors mask the URLs of the command line. */
#include "cli/cli.h"

#include "base/password.h"

#include <string.h>

enum { URLS_MAX = 32 };

static const char hidden[] = "://***";
static const char *urls[URLS_MAX]; /* borrowed from argv; each begins at its "://" */
static size_t urls_n;

void cli_note_urls(char *const *argv)
{
        for (; *argv && urls_n < URLS_MAX; argv++) {
                const char *url = **argv == '{' ? NULL : strstr(*argv, "://");

                if (url && url[3] != '/' && strlen(url) > strlen(hidden) && cel__may_hold_value(url))
                        urls[urls_n++] = url;
        }
}

void cli_hide_urls(char *line)
{
        for (size_t i = 0; i < urls_n; i++)
                for (char *at = line; (at = strstr(at, urls[i]));) {
                        const char *rest = at + strlen(urls[i]);

                        at = mempcpy(at, hidden, strlen(hidden));
                        memmove(at, rest, strlen(rest) + 1);
                }
}
