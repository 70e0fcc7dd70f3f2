/* SPDX-License-Identifier: Apache-2.0
 *
 * The reader of JSON. It sees a text as a flat list of items, each with a kind, a begin and an end:
 *
 *     {"a": [1, 2.50], "b": null}     OBJECT, "a": ARRAY, INTEGER, REAL, END, "b": NULL, END
 *
 * The list is handed out item by item and never stored. So reading takes no memory and does not recurse, whatever a stranger has sent, and
 * a value is a slice of the text, as it was written. jansson's values are made only for those who ask for them. */
#ifndef CEL_BASE_JSON_H
#define CEL_BASE_JSON_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

typedef enum cel__json_kind {
        CEL__JSON_NONE,
        CEL__JSON_NULL,
        CEL__JSON_FALSE,
        CEL__JSON_TRUE,
        CEL__JSON_INTEGER,
        CEL__JSON_REAL,
        CEL__JSON_ARRAY,
        CEL__JSON_OBJECT,
        CEL__JSON_END, /* of an array or an object */

        /* The rest are texts. */
        CEL__JSON_STRING,
        CEL__JSON_NAME, /* of a member; \u0000 in it is U+FFFD, since jansson's names end at a zero */
        CEL__JSON_WORD, /* stands for its own bytes: NaN, a number that jansson cannot hold, a name without quotes */
} cel__json_kind;

/* A slice of the text. That of a string or a name has one byte of each quote. */
typedef struct cel__json {
        cel__json_kind kind;
        bool has_escapes;
        const char *begin, *end; /* borrowed */
} cel__json;

/* Without a flag, the text has to be what jansson can hold of RFC 8259. */
enum {
        CEL__JSON_ZEROS = 1 << 0,         /* \u0000 in a value */
        CEL__JSON_LONG_INTEGERS = 1 << 1, /* beyond 64 bits */

        /* All that Python's json module writes: also NaN, Infinity, -Infinity, numbers beyond a double, \u0000 in a name, and half a
         * surrogate pair, which is U+FFFD. */
        CEL__JSON_PYTHON = 1 << 2,

        /* What people type and paste, if it has one meaning: single and typographic quotes, u'text', \' and \xe9, names without
         * quotes, True and None, a comma before a bracket, the spaces of web pages. */
        CEL__JSON_TYPED = 1 << 3,

        /* Only what is directly in the outermost array or object is listed, each value whole, and nothing in a name or a value is
         * checked. For a text that was read before, and to find what can be found in one that is no JSON. */
        CEL__JSON_OUTLINE = 1 << 4,
};

enum {
        CEL__JSON_LEVELS_MAX = 1000,
        CEL__JSON_WHY_BYTES = 200,
};

typedef struct cel__json_reader {
        cel__json name;  /* of the item, if that is a member of an object */
        cel__json value; /* the item */
        bool is_open; /* the item is only the first bracket of an array or an object: what is in it comes next */
        unsigned depth; /* arrays and objects that have begun and not ended */
        int error;      /* 0; CEL_EDECODE: it is no JSON; CEL_ETOOBIG: it is nested too deep; CEL_ENOMEM */
        char why[CEL__JSON_WHY_BYTES]; /* of an error: what is wrong and where, without a full stop */

        const char *text, *at, *end; /* borrowed */
        unsigned flags, depth_max;
        char closer;                                     /* of the innermost array or object */
        uint64_t objects[CEL__JSON_LEVELS_MAX / 64 + 1]; /* a bit for each depth at which an object is open */
} cel__json_reader;

/* Prepare to read one value of any kind from the `n` bytes of `text`, with up to `depth_max` arrays and objects within each other. */
void cel__json_reader_init(cel__json_reader *reader, const char *text, size_t n, unsigned flags,
                           unsigned depth_max);

/* Go to the next item. False: the text has ended, or `error` is set. */
bool cel__json_next(cel__json_reader *reader);

/* If the item is a first bracket, go on to its END. False: `error` is set. */
bool cel__json_finish(cel__json_reader *reader);

/* Read the whole text. Returns the kind of its value, or the reader's error. The last item stays in `value`. */
int cel__json_check(cel__json_reader *reader);

/* --- Slices ----------------------------------------------------------------------------------- */

/* Where the spaces end that begin at `at`, and where the value does. The text need not be JSON: nothing beyond `end` is read. */
const char *cel__json_skip_space(const char *at, const char *end);
const char *cel__json_skip_value(const char *at, const char *end);

static inline size_t cel__json_bytes(const cel__json *json)
{
        return (size_t)(json->end - json->begin);
}

static inline bool cel__json_is_text(const cel__json *json)
{
        return json->kind >= CEL__JSON_STRING;
}

/* Write what a text says and a NUL, which takes cel__json_bytes() + 1 at most. Returns its length. */
size_t cel__json_unescape(const cel__json *text, char *to);

/* What a text says, not terminated: where it stands, unless it has escapes.
 * Owns:   *ret_copy is yours, if it is set. NULL: out of memory. */
static inline const char *cel__json_said(const cel__json *text, size_t *ret_n, char **ret_copy)
{
        size_t quote_n = text->kind != CEL__JSON_WORD;

        *ret_n = cel__json_bytes(text) - 2 * quote_n;
        if (!text->has_escapes)
                return text->begin + quote_n;
        *ret_copy = malloc(*ret_n + 1);
        if (*ret_copy)
                *ret_n = cel__json_unescape(text, *ret_copy);
        return *ret_copy;
}

/* What an integer or a real is, whatever the locale says of decimal points. NaN: out of memory. */
double cel__json_real(const cel__json *number);

/* --- jansson's values ------------------------------------------------------------------------- */

/* Make a value of the item and of all that is in it; texts of all kinds become strings.
 * Owns:   the value is yours. NULL: `error` is set. */
json_t *cel__json_make(cel__json_reader *reader);

/* The same of the whole text. */
json_t *cel__json_load(cel__json_reader *reader);

/* Add `value` to an object by this name, or to an array if the name is NONE. Of several members with one name the last counts, in the
 * place of the first.
 * Owns:   takes `value`, which may be NULL. False: out of memory. */
bool cel__json_add(json_t *container, const cel__json *name, json_t *value);

/* Bytes that jansson needs for what the `n` bytes of `text` say, or a few more; usually fifteen times as many, and up to 82. They need
 * not be JSON themselves: it may be in a string there, as in oslo.messaging's envelope. */
size_t cel__json_cost(const char *text, size_t n);

#endif
