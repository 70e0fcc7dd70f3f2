/* SPDX-License-Identifier: Apache-2.0
 *
 * Builds jansson values from the reader's items. jansson's own parser rejects some of Python's output,
 * recurses, and is three times slower. */
#include "base/json.h"
#include "base/plain.h"

#include <celadon/error.h>
#include <stdlib.h>
#include <string.h>

static inline json_t *string_of(const cel__json *text)
{
        cel_auto_free char *copy = NULL;
        size_t n;
        const char *said = cel__json_said(text, &n, &copy);

        return json_stringn_nocheck(said, n);
}

/* Arrays and objects are returned empty. NULL: out of memory. */
__attribute__((always_inline)) static inline json_t *value_of(const cel__json *item)
{
        switch (item->kind) {
        case CEL__JSON_STRING:
        case CEL__JSON_NAME:
        case CEL__JSON_WORD:
                return string_of(item);
        case CEL__JSON_INTEGER:
                return json_integer(cel__json_integer(item));
        case CEL__JSON_REAL:
                return json_real(cel__json_real(item));
        case CEL__JSON_ARRAY:
                return json_array();
        case CEL__JSON_OBJECT:
                return json_object();
        case CEL__JSON_FALSE:
        case CEL__JSON_TRUE:
                return json_boolean(item->kind == CEL__JSON_TRUE);
        case CEL__JSON_NULL:
        case CEL__JSON_NONE:
        case CEL__JSON_END:
                break;
        }
        return json_null();
}

inline bool cel__json_add(json_t *container, const cel__json *name, json_t *value)
{
        cel_auto_free char *copy = NULL;
        size_t n;

        if (!name->kind)
                return json_array_append_new(container, value) == 0;
        const char *said = cel__json_said(name, &n, &copy);
        return json_object_setn_new_nocheck(container, said, n, value) == 0;
}

/* Fill `root` with the contents of the array or object that was just opened. */
static bool fill(cel__json_reader *reader, json_t *root)
{
        unsigned depth = reader->depth;
        cel_auto_free json_t **open = malloc((reader->depth_max - depth + 1) * sizeof(*open)); /* by depth */

        if (!open)
                return false;
        open[0] = root;
        while (reader->depth >= depth && cel__json_next(reader)) {
                if (reader->value.kind == CEL__JSON_END)
                        continue;
                json_t *value = value_of(&reader->value);

                if (!cel__json_add(open[reader->depth - reader->is_open - depth], &reader->name, value))
                        return false;
                if (reader->is_open)
                        open[reader->depth - depth] = value;
        }
        return reader->error == 0;
}

json_t *cel__json_make(cel__json_reader *reader)
{
        json_t *json = value_of(&reader->value);

        if (json && (!reader->is_open || fill(reader, json)))
                return json;
        json_decref(json);
        if (reader->error == 0)
                reader->error = CEL_ENOMEM;
        return NULL;
}

json_t *cel__json_load(cel__json_reader *reader)
{
        json_auto_t *json = cel__json_next(reader) ? cel__json_make(reader) : NULL;

        cel__json_next(reader); /* nothing may follow */
        return reader->error < 0 ? NULL : CEL_TAKE(json);
}

/* --- Memory estimate -------------------------------------------------------------------------- */

/* Design notes. Every value is preceded or enclosed by an opening bracket, a colon, a quote or a comma, so
 * the estimate counts those bytes. Occurrences inside strings make the estimate slightly high, which is
 * harmless. The count uses sixteen bytes at a time, because it runs for every message. */

/* The bytes that jansson 2.14 and malloc need on a 64-bit machine. */
enum {
        OPEN_COST = 224,  /* an object with its table; an array takes half of that */
        NAME_COST = 32,   /* a table entry, without the name's bytes */
        QUOTE_COST = 36,  /* half of a string, without its bytes */
        COMMA_COST = 56,  /* another number, and its slot in an array */
        ROUNDS_MAX = 255, /* the limit of a one-byte counter */
};

static size_t sum(cel__bytes counts)
{
        size_t total = 0;

        for (unsigned i = 0; i < sizeof(counts); i++)
                total += counts[i];
        return total;
}

static size_t cost_of_byte(char byte)
{
        switch (byte) {
        case '{':
        case '[':
                return OPEN_COST;
        case ':':
                return NAME_COST;
        case '"':
                return QUOTE_COST;
        case ',':
                return COMMA_COST;
        default:
                return 0;
        }
}

size_t cel__json_cost(const char *text, size_t n)
{
        const char *end = text + n;
        size_t cost = n;

        while (end - text >= (ptrdiff_t)sizeof(cel__bytes)) {
                cel__bytes opens = {0}, names = {0}, quotes = {0}, commas = {0}, bytes;

                for (unsigned i = 0; i < ROUNDS_MAX && end - text >= (ptrdiff_t)sizeof(bytes); i++) {
                        memcpy(&bytes, text, sizeof(bytes));
                        text += sizeof(bytes);
                        opens -= (cel__bytes)((bytes | 0x20) == '{'); /* and '[' */
                        names -= (cel__bytes)(bytes == ':');
                        quotes -= (cel__bytes)(bytes == '"');
                        commas -= (cel__bytes)(bytes == ',');
                }
                cost += sum(opens) * OPEN_COST + sum(names) * NAME_COST + sum(quotes) * QUOTE_COST +
                        sum(commas) * COMMA_COST;
        }
        while (text < end)
                cost += cost_of_byte(*text++);
        return cost;
}
