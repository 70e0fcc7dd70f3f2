/* SPDX-License-Identifier: Apache-2.0
 *
 * What the encoders and decoders of oslo.messaging's objects share: members, one after the other. */
#ifndef CEL_WIRE_MEMBERS_H
#define CEL_WIRE_MEMBERS_H

#include "wire/envelope.h"

/* Most requests and replies take no more than that: their buffer need not grow. */
enum { CEL__USUAL_BYTES = 1000 };

/* Append a member to the object that `out` consists of, or begins with this. `name` needs no escapes; `text`
 * is JSON.
 * Errors: as cel__json_write(). */
int cel__put_member(cel__buf *out, const char *name, const json_t *value);
int cel__put_member_string(cel__buf *out, const char *name, const char *value); /* NULL: null */
int cel__put_member_text(cel__buf *out, const char *name, const char *text, size_t n);

/* Begin the object with all members of another one, which is JSON text as Python writes it and has at least one.
 * Errors: CEL_EINVAL: it does not look like that. */
int cel__put_members_of(cel__buf *out, const char *object);

/* Append every member x of `context`, an object, as _context_x. Errors: CEL_EINVAL for a name of 500 bytes or more, too. */
#define CEL__CONTEXT_PREFIX "_context_"
int cel__put_context(cel__buf *out, const json_t *context);

/* The other way: each _context_x of `message` as x. Owns: *ret_context is yours; NULL: there is none. Errors: CEL_ENOMEM. */
int cel__get_context(const json_t *message, json_t **ret_context);

/* The object is complete. */
int cel__put_members_end(cel__buf *out);

#endif
