/* SPDX-License-Identifier: Apache-2.0 */
#include "base/binding_key.h"

#include "base/glob.h"

#include <stdio.h>

enum { KEY_BYTES_MAX = 255 };

/* The first row that fits is reported. The patterns see the key with a dot at each end, so that every word is between two dots. A space before
 * a capital letter is probably intended, as in "New York", or in the "Type, Assembly" of .NET clients. */
static const struct {
        const char *patterns[6], *advice;
} mistakes[] = {
        /* clang-format off */
        {{"..[*]."}, "the dot is compared as text; to match everything, use #"},
        {{"*,[! ]*", "*, [!A-Z]*", "*[*#],*"}, "a comma is part of a binding key; list each key separately"},
        {{"* [!A-Z]*", "*[.*#] *", "*[\t\r\n]*"}, "a space or line break is part of a binding key; remove that character, or list each key separately"},
        {{"*[/.]+[/.]*", "*/#."}, CEL__MQTT_KEY_ADVICE},
        {{"*[!.][*#]*", "*[*#][!.]*", "*[?|\\^]*", "*[[{]*[]}]*", "*.>.*"}, "a binding key has only the wildcards * and #, each as a whole word between dots, as in order.*.paid or order.#"},
        /* clang-format on */
};

const char *cel__binding_key_advice(const char *key)
{
        char padded[KEY_BYTES_MAX + sizeof("..")];

        snprintf(padded, sizeof(padded), ".%.*s.", KEY_BYTES_MAX, key);
        for (size_t i = 0; i < sizeof(mistakes) / sizeof(mistakes[0]); i++)
                for (const char *const *pattern = mistakes[i].patterns; *pattern; pattern++)
                        if (cel__glob_fnmatch(*pattern, padded))
                                return mistakes[i].advice;
        return NULL;
}
