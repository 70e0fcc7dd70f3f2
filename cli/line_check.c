/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/line_check.h"

#include "bridge/text/lenient_input.h"

#include <ctype.h>
#include <string.h>

typedef enum line_kind {
        LINE_BLANK,
        LINE_JSON,    /* an object or an array */
        LINE_SCALAR,  /* such as 17, which fits among JSON and among text */
        LINE_OPENING, /* not JSON, but like the first line of indented JSON */
        LINE_TEXT,
        LINE_KINDS_N,
} line_kind;

static line_kind classify_line(const char *line, const char *end)
{
        char why[BRIDGE_TYPED_WHY_BYTES];
        bool is_strict;

        while (line < end && isspace((unsigned char)*line))
                line++;
        while (line < end && isspace((unsigned char)end[-1]))
                end--;
        if (line == end)
                return LINE_BLANK;
        json_auto_t *value = bridge_read_typed_json(line, (size_t)(end - line), &is_strict, why);

        if (json_is_object(value) || json_is_array(value))
                return LINE_JSON;
        if (value && is_strict)
                return LINE_SCALAR;
        bool opens = *line == '{' || *line == '[';
        bool continues = end[-1] == '{' || end[-1] == '[' || end[-1] == ',';
        return opens && continues ? LINE_OPENING : LINE_TEXT;
}

void cli_check_lines(const cli_verb *verb, const char *text, size_t n)
{
        unsigned first[LINE_KINDS_N] = {0}; /* the number of the first line of each kind */
        const char *line = text, *end = text + n;

        for (unsigned number = 1; line < end; number++) {
                const char *newline = memchr(line, '\n', (size_t)(end - line));
                line_kind kind = classify_line(line, newline ? newline : end);

                if (first[kind] == 0)
                        first[kind] = number;
                line = newline ? newline + 1 : end;
        }
        if (first[LINE_OPENING] > 0 || (first[LINE_JSON] > 0 && first[LINE_TEXT] > 0))
                cli_say(verb,
                        "warning: line %u is not a whole JSON value, but --lines publishes each line as a "
                        "message: put each JSON value on one line, as `jq -c .` does",
                        first[LINE_OPENING] > 0 ? first[LINE_OPENING] : first[LINE_TEXT]);
        else if (first[LINE_BLANK] > 0)
                cli_say(verb,
                        "warning: line %u is blank, but --lines publishes each line as a message: remove the "
                        "blank lines, unless you want blank messages",
                        first[LINE_BLANK]);
}
