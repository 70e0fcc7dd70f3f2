/* SPDX-License-Identifier: Apache-2.0
 *
 * A streaming JSON reader. It presents a text as a flat sequence of items, each with a kind, a start and
 * an end:
 *
 *     {"a": [1, 2.50], "b": null}        OBJECT, "a": ARRAY, INTEGER, REAL, END, "b": NULL, END
 *
 * Items are returned one at a time and never stored. Reading therefore needs no allocation for the
 * structure and no recursion, even for untrusted input. Each value is a slice of the original text.
 * jansson values are built only on request. */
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

        /* The remaining kinds are strings. */
        CEL__JSON_STRING,
        CEL__JSON_NAME, /* of a member; \u0000 in it is U+FFFD, since jansson's names end at a zero */
        CEL__JSON_WORD, /* its literal bytes: NaN, a number that jansson cannot hold, or an unquoted name */
} cel__json_kind;

/* A slice of the text. The slice of a string or a name includes one byte of each quote. */
typedef struct cel__json {
        cel__json_kind kind;
        bool has_escapes;
        const char *begin, *end; /* borrowed */
} cel__json;

/* Without flags, the reader accepts the subset of RFC 8259 that jansson can hold. */
enum {
        CEL__JSON_ZEROS = 1 << 0,         /* \u0000 in a value */
        CEL__JSON_LONG_INTEGERS = 1 << 1, /* beyond 64 bits */

        /* Everything that Python's json module writes: also NaN, Infinity, -Infinity, numbers beyond a
         * double, \u0000 in a name, and a lone surrogate, which becomes U+FFFD. */
        CEL__JSON_PYTHON = 1 << 2,

        /* Unambiguous hand-typed or pasted input: single and typographic quotes, u'text', \' and \xe9,
         * unquoted names, True and None, trailing commas, and Unicode spaces. */
        CEL__JSON_TYPED = 1 << 3,

        /* List only the direct children of the outermost array or object, each as one unvalidated item.
         * Use this for text that is already validated, or to salvage values from invalid JSON. */
        CEL__JSON_OUTLINE = 1 << 4,
};

enum {
        CEL__JSON_LEVELS_MAX = 1000,
        CEL__JSON_WHY_BYTES = 200,
};

typedef struct cel__json_reader {
        cel__json name;  /* of the item, if that is a member of an object */
        cel__json value; /* the item */
        bool is_open;    /* the item is an opening bracket, and its contents follow */
        unsigned depth;  /* the number of open arrays and objects */
        int error;       /* 0; CEL_EDECODE: not JSON; CEL_ETOOBIG: nested too deep; CEL_ENOMEM */
        char why[CEL__JSON_WHY_BYTES]; /* of an error: what is wrong and where, without a full stop */

        const char *text, *at, *end; /* borrowed */
        unsigned flags, depth_max;
        char closer;                                     /* of the innermost array or object */
        uint64_t objects[CEL__JSON_LEVELS_MAX / 64 + 1]; /* a bit for each depth at which an object is open */
} cel__json_reader;

/* Prepare to read one value of any kind from the `n` bytes of `text`, nested at most `depth_max` levels
 * deep. */
void cel__json_reader_init(cel__json_reader *reader, const char *text, size_t n, unsigned flags,
                           unsigned depth_max);

/* Go to the next item. False: the text has ended, or `error` is set. */
bool cel__json_next(cel__json_reader *reader);

/* If the item is an opening bracket, skip to its END. False: `error` is set. */
bool cel__json_finish(cel__json_reader *reader);

/* Read the whole text. Returns the kind of its value, or the reader's error. The last item stays in `value`. */
int cel__json_check(cel__json_reader *reader);

/* --- Slices ----------------------------------------------------------------------------------- */

/* Skip the whitespace, or the value, that starts at `at`. The text need not be valid JSON: nothing beyond
 * `end` is read. */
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

/* Write the unescaped string and a NUL, at most cel__json_bytes() + 1 bytes. Returns the string's length. */
size_t cel__json_unescape(const cel__json *text, char *to);

/* The unescaped string, not NUL-terminated. The result points into the text unless the string has escapes.
 * Returns NULL if out of memory.
 * Owns:   the caller frees *ret_copy, if it is set. */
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

/* The reader has checked that an INTEGER fits. */
static inline int64_t cel__json_integer(const cel__json *integer)
{
        bool is_negative = *integer->begin == '-';
        int64_t below = 0; /* accumulate negatively: INT64_MIN has no positive counterpart */

        for (const char *at = integer->begin + is_negative; at < integer->end; at++)
                below = below * 10 - (*at - '0');
        return is_negative ? below : -below;
}

/* The value of an integer or a real, independent of the locale. NaN: out of memory. */
double cel__json_real(const cel__json *number);

/* --- jansson's values ------------------------------------------------------------------------- */

/* Build a jansson value from the current item and its contents. STRING, NAME and WORD become strings.
 * Returns NULL if `error` is set.
 * Owns:   the caller owns the value. */
json_t *cel__json_make(cel__json_reader *reader);

/* The same for the whole text. */
json_t *cel__json_load(cel__json_reader *reader);

/* Add `value` to an object under `name`, or to an array if the name's kind is NONE. For a duplicate name,
 * the last value wins, at the first position. Returns false if out of memory.
 * Owns:   takes `value`, which may be NULL. */
bool cel__json_add(json_t *container, const cel__json *name, json_t *value);

/* A slightly high estimate of the memory that jansson needs for the `n` bytes of `text`: typically 15
 * times `n`, and at most 82 times. The JSON may also be nested in a string, as in oslo.messaging's
 * envelope. */
size_t cel__json_cost(const char *text, size_t n);

#endif
