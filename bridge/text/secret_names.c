/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/text/secret_names.h"

#include <string.h>
#include <strings.h>

bool bridge_is_secret(const char *name, size_t n)
{
        /* Indexed by first letter, so that most positions in a name need no comparison. */
        static const char *const words['z' - 'a' + 1][5] = {
                ['a' - 'a'] = {"auth", "apikey", "api-key", "api_key"},
                ['c' - 'a'] = {"cookie", "cred"},
                ['h' - 'a'] = {"hmac"},
                ['p' - 'a'] = {"passw"},
                ['s' - 'a'] = {"secret", "signature"},
                ['t' - 'a'] = {"token"},
        };

        for (size_t at = 0; at + 1 < n; at++) {
                unsigned letter = (unsigned)(name[at] | 0x20) - 'a';

                if (letter > 'z' - 'a')
                        continue;
                for (const char *const *word = words[letter]; *word; word++)
                        if ((name[at + 1] | 0x20) == (*word)[1] && strlen(*word) <= n - at &&
                            strncasecmp(name + at, *word, strlen(*word)) == 0)
                                return true;
        }
        return false;
}

bool bridge_has_secret_name(const char *name, size_t n)
{
        for (size_t i = 0; i + 3 <= n; i++)
                if (strncasecmp(name + i, "key", 3) == 0 || strncasecmp(name + i, "sig", 3) == 0)
                        return true;
        return bridge_is_secret(name, n);
}
