/* SPDX-License-Identifier: Apache-2.0
 *
 * Finds a password that is written as a setting, as in a URL's query or a .NET connection string, so that errors do not quote the password. */
#ifndef CEL_BASE_PASSWORD_H
#define CEL_BASE_PASSWORD_H

#include <string.h>
#include <strings.h>

/* The text behind the first "password=" or a similar name, or NULL. A password can contain any separator, so its end is unknown. */
static inline const char *cel__find_password(const char *text)
{
        static const char *const names[] = {"password", "passwd", "pass", "pwd", "secret", "token"};

        for (; *text; text++)
                for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
                        size_t n = strlen(names[i]);

                        if (strncasecmp(text, names[i], n) != 0)
                                continue;
                        n += strspn(text + n, " ");
                        if (text[n] == '=')
                                return text + n + 1;
                }
        return NULL;
}

#endif
