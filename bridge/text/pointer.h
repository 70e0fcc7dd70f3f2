/* SPDX-License-Identifier: Apache-2.0
 *
 * JSON pointers (RFC 6901): `/payload/instances/0/name`. `~1` stands for `/` and `~0` for `~`. The configuration
 * promises them, and jansson knows none. */
#ifndef CELADON_BRIDGE_POINTER_H
#define CELADON_BRIDGE_POINTER_H

#include "base/json.h"
#include "bridge/text/text.h"

enum {
        BRIDGE_POINTER_TOKENS_MAX = 32,
        BRIDGE_POINTER_DEPTH_MAX = 100, /* of a text in which pointers find anything; as that of a message */
};

typedef struct bridge_pointer {
        char **tokens; /* owned; NULL-terminated */
        size_t tokens_n;
} bridge_pointer;

/* Read the `n` bytes of `text`, which have no NUL. "" is the whole document.
 * Owns:   what is in *ret_pointer is yours; free it with bridge_pointer_fini().
 * Errors: CEL_EINVAL, and *ret_why says why: what `text` must be, a static string; CEL_ENOMEM. */
int bridge_pointer_parse(const char *text, size_t n, bridge_pointer *ret_pointer, const char **ret_why);

void bridge_pointer_fini(bridge_pointer *pointer);

/* Find the value at `pointer` in the `n` bytes of `text`. The kind of *ret_found is NONE if there is no such value. The text must be
 * empty, or already validated as JSON as Python writes it. In any other text, the result is an arbitrary slice of the text.
 * `items` is empty, or has the text's index from earlier calls, so that many pointers cost little more than one pointer.
 * With NULL for `items`, the search needs no memory.
 * Owns:   what is in `items` is yours; free it with bridge_text_fini().
 * Errors: CEL_ENOMEM. */
int bridge_pointer_find(const bridge_pointer *pointer, const char *text, size_t n, bridge_text *items,
                        cel__json *ret_found);

/* Narrow the JSON text at *text to the value at `pointer`, without an index. Returns false if there is no such value. */
bool bridge_pointer_narrow(const bridge_pointer *pointer, const char **text, size_t *n);

/* The index that a token is in an array: digits without a leading zero. Returns false if it is none. */
bool bridge_pointer_index(const char *token, size_t *ret_index);

#endif
