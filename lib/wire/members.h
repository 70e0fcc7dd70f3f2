/* SPDX-License-Identifier: Apache-2.0
 *
 * What the encoders and decoders of oslo.messaging's objects share: members, one after the other. */
#ifndef CEL_WIRE_MEMBERS_H
#define CEL_WIRE_MEMBERS_H

#include "wire/envelope.h"

/* An object that is being written. The first put that fails is the last that does anything, and cel__members_finish() tells. */
typedef struct cel__members {
        cel__buf text;
        int error;
} cel__members;

/* It may become as long as `out` may. */
void cel__members_init(cel__members *object, const cel__buf *out);

/* End the object, append it to `out`, in an envelope if `version` is 2, and free it.
 * Errors: as cel__json_write(), and as below. */
int cel__members_finish(cel__members *object, int version, cel__buf *out);

/* Append a member. `name` needs no escapes. The text `json` stands in for a value that is NULL; a string that is NULL is null. */
void cel__put_member(cel__members *object, const char *name, const json_t *value, const char *json);
void cel__put_member_string(cel__members *object, const char *name, const char *string);
void cel__put_member_bytes(cel__members *object, const char *name, const char *string, size_t n);

/* Begin with all members of another object, which is JSON text as Python writes it and has at least one.
 * Errors: CEL_EINVAL: it does not look like that. */
void cel__put_members_of(cel__members *object, const char *other);

/* Append every member x of `context` as _context_x, behind other members; NULL has none.
 * Errors: CEL_EINVAL: it is no object, or a name has 500 bytes or more. */
#define CEL__CONTEXT_PREFIX "_context_"
void cel__put_context(cel__members *object, const json_t *context);

/* The other way: each _context_x of `message` as x. Owns: *ret_context is yours; NULL: there is none. Errors: CEL_ENOMEM. */
int cel__get_context(const json_t *message, json_t **ret_context);

#endif
