/* SPDX-License-Identifier: Apache-2.0
 *
 * JSON that is put together from parts of other JSON, with its numbers as they were typed, which a `transform` promises. jansson has no
 * integers beyond 64 bits, and its doubles know no 19.90. So each part stays a slice of the text that it came in, until it is written. Only
 * the arrays and objects in which something changes are opened, one level each. */
#ifndef CELADON_BRIDGE_SLICES_H
#define CELADON_BRIDGE_SLICES_H

#include "bridge/text/text.h"

#include <jansson.h>

/* Append the `n` bytes of `text`, which are JSON as Python writes it, without spaces and with only the escapes that it needs. NaN and
 * Infinity become strings. Of several members with one name the last counts, in the place of the first.
 * Errors: in out->error; CEL_EDECODE: it is no JSON, or nested deeper than `depth_max`. */
void bridge_put_compact(bridge_text *out, const char *text, size_t n, unsigned depth_max);

/* A value that stands for such a text. It may be put into arrays and objects; only the functions here know what it is.
 * Owns:   the value is yours, and borrows `text`. NULL: out of memory. */
json_t *bridge_slice(const char *text, size_t n);

/* An array or an object that may be changed, with all that `json` has, which is one or a slice of one. What is in it is shared.
 * Owns:   *ret_opened is yours.
 * Errors: CEL_EINVAL: `json` is something else; CEL_ENOMEM, also if it is NULL. */
int bridge_slice_open(const json_t *json, json_t **ret_opened);

/* Append `json`, which is or has slices or not, as compact JSON. Recurses into what is no slice.
 * Errors: in out->error; CEL_ENOMEM if `json` is NULL. */
void bridge_put_slices(bridge_text *out, const json_t *json);

#endif
