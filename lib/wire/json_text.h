/* SPDX-License-Identifier: Apache-2.0
 *
 * JSON text as Python reads and writes it. In values of jansson's that are made of it,
 *
 *  - NaN, Infinity and -Infinity are strings: "NaN", "Infinity", "-Infinity";
 *  - numbers beyond int64 or double are strings of what was sent: "1267650600228229401496703205376";
 *  - half a surrogate pair (\ud800) is U+FFFD;
 *  - so is \u0000 in the name of a member. In values it is kept: see json_string_length().
 *
 * Whoever passes the text on, passes on what was sent. */
#ifndef CEL_WIRE_JSON_TEXT_H
#define CEL_WIRE_JSON_TEXT_H

#include "base/buf.h"
#include "base/json.h"

/* jansson prints and frees by recursion, and a task's stack is small. No message comes near it. */
enum { CEL__JSON_DEPTH_MAX = 100 };

/* Make a value of the `n` bytes of `text`, or only check them if `ret_json` is NULL. On failure, `why` is a sentence that begins
 * with `what`.
 * Owns:   *ret_json is yours.
 * Errors: CEL_EDECODE (no JSON, nested too deep), CEL_ENOMEM. */
int cel__json_read(const char *text, size_t n, const char *what, json_t **ret_json, char *why,
                   size_t why_bytes);

/* A member of an object that somebody looks for. Of several with this name, the last one counts. */
typedef struct cel__member {
        const char *name;
        size_t name_n;
        const char **text; /* gets what the member says, with a NUL, if that is a text; NULL: nothing does */
        json_t **value;    /* gets a value of it, which is yours whatever is returned; NULL: none is made */
        cel__json found;   /* NONE: it is missing. Of an array or an object, only the first bracket */
        size_t text_n;
} cel__member;

#define CEL__MEMBER(literal) .name = (literal), .name_n = sizeof(literal) - 1

/* What is taken out of an object, in one pass. */
typedef struct cel__picking {
        cel__member *members; /* borrowed */
        size_t members_n;
        char **texts; /* gets the memory that the members' texts are in, which is yours */

        /* Values are made of all members whose names begin with `prefix`, and put into the object *others by the rest of their names. That
         * is yours whatever is returned, and stays NULL if there is none. NULL: no such values are made. */
        const char *prefix;
        json_t **others;
} cel__picking;

/* Read the object that the `n` bytes of `text` are. As cel__json_read(); what is no object is CEL_EDECODE, too. */
int cel__json_pick(const char *text, size_t n, const char *what, const cel__picking *picking, char *why,
                   size_t why_bytes);

/* Find only the members that are strings, in a text that may be no JSON otherwise, or nested too deep. Returns whether it has any string as
 * a member, wanted or not. */
bool cel__json_salvage(const char *text, size_t n, const cel__picking *picking);

/* Are the first `n` members texts, or missing, or null? Of the first `required_n` only a text will do. If not, `why` says that the object is
 * not `what`.
 * Errors: CEL_EDECODE. */
int cel__json_check_texts(const cel__member *members, size_t n, size_t required_n, const char *what,
                          char *why, size_t why_bytes);

/* Append `json` with the bytes that Python's json.dumps() would write; NULL is null.
 * Errors: CEL_EINVAL (nested deeper than CEL__JSON_DEPTH_MAX, or a string that is not UTF-8), CEL_ETOOBIG (the
 *         buffer's maximum), CEL_ENOMEM; the buffer may end with a part of it then. */
int cel__json_write(const json_t *json, cel__buf *out);

/* The same for the string of the `n` bytes of `text`, quotes included. */
int cel__json_write_string(const char *text, size_t n, cel__buf *out);

/* How long the `n` bytes of `text` will be when escaped, for cel__json_put_escaped().
 * Errors: CEL_EINVAL (not UTF-8). */
int cel__json_measure(const char *text, size_t n, size_t *ret_bytes);

/* Write those bytes escaped. Returns the end of the result; NULL: `text` is not UTF-8. */
uint8_t *cel__json_put_escaped(uint8_t *to, const char *text, size_t n);

#endif
