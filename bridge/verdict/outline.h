/* SPDX-License-Identifier: Apache-2.0
 *
 * Reads the names and values of JSON that is not validated, and may be truncated. Only signs.c and failures.c include this header. */
#ifndef CELADON_BRIDGE_OUTLINE_H
#define CELADON_BRIDGE_OUTLINE_H

#include "base/json.h"

#include <string.h>
#include <strings.h>

/* --- Words ------------------------------------------------------------------------------------ */

enum { WORD_BYTES = 32 };

typedef struct word {
        char text[WORD_BYTES];
        size_t n;
} word;

/* In lower case, and without quotes and separators, so that error_code equals ErrorCode. A long text is cut. */
static inline word outline_word(const cel__json *json)
{
        word w = {.n = 0};

        for (const char *at = json->begin; json->kind && at < json->end && w.n < sizeof(w.text) - 1; at++)
                if (*at != '"' && *at != '_' && *at != '-' && *at != ' ')
                        w.text[w.n++] = (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
        return w;
}

/* A final * in `pattern` matches any rest. */
static inline bool outline_matches(const word *w, const char *pattern)
{
        size_t i = 0;

        while (pattern[i] && pattern[i] == w->text[i])
                i++;
        return pattern[i] == '*' || (!pattern[i] && i == w->n);
}

static inline bool outline_matches_any(const word *w, const char *const *patterns)
{
        while (*patterns && !outline_matches(w, *patterns))
                patterns++;
        return *patterns;
}

static inline bool outline_is_one_of(const cel__json *json, const char *const *patterns)
{
        const word w = outline_word(json);

        return outline_matches_any(&w, patterns);
}
#define IS_ONE_OF(json, ...) outline_is_one_of(json, (const char *const[]){__VA_ARGS__, NULL})

/* Returns -1 if the value is neither an integer nor a string of digits. */
static inline long outline_integer(const cel__json *json)
{
        const word w = outline_word(json);

        return w.n > 0 && strspn(w.text, "0123456789") == w.n ? strtol(w.text, NULL, 10) : -1;
}

static inline bool outline_ends_with(const cel__json *name, const char *suffix)
{
        const word w = outline_word(name);

        return w.n >= strlen(suffix) && strcmp(w.text + w.n - strlen(suffix), suffix) == 0;
}

/* --- Objects and arrays ----------------------------------------------------------------------- */

static inline bool outline_is_container(const cel__json *json)
{
        return json->kind == CEL__JSON_OBJECT || json->kind == CEL__JSON_ARRAY;
}

static inline void outline_open(cel__json_reader *reader, const cel__json *container)
{
        cel__json_reader_init(reader, container->begin, cel__json_bytes(container), CEL__JSON_OUTLINE, 1);
        cel__json_next(reader);
}

static inline bool outline_next(cel__json_reader *reader)
{
        return cel__json_next(reader) && reader->depth > 0;
}

static inline bool outline_is_empty(const cel__json *container)
{
        return cel__json_skip_space(container->begin + 1, container->end) + 1 >= container->end;
}

/* 7 equals "7". A database may reorder an object's members, so containers of one kind count as equal. */
static inline bool outline_equals(cel__json a, cel__json b)
{
        cel_auto_free char *a_copy = NULL, *b_copy = NULL;
        size_t a_n, b_n;

        if (outline_is_container(&a) || outline_is_container(&b))
                return a.kind == b.kind;
        a.kind = cel__json_is_text(&a) ? a.kind : CEL__JSON_WORD;
        b.kind = cel__json_is_text(&b) ? b.kind : CEL__JSON_WORD;
        const char *a_text = cel__json_said(&a, &a_n, &a_copy), *b_text = cel__json_said(&b, &b_n, &b_copy);

        return a_text && b_text && a_n == b_n && strncasecmp(a_text, b_text, a_n) == 0;
}

#endif
