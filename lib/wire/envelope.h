/* SPDX-License-Identifier: Apache-2.0
 *
 * oslo.messaging's envelope: {"oslo.version": "2.0", "oslo.message": "<the message as JSON text>"}.
 * A body without these two keys is the message itself (version 1). */
#ifndef CEL_WIRE_ENVELOPE_H
#define CEL_WIRE_ENVELOPE_H

#include "wire/json_text.h"

#include <stdbool.h>

typedef struct cel__envelope {
        int version;      /* 2, or 1: no envelope */
        const char *text; /* the message's JSON text, byte for byte; version 1: borrowed, the body itself */
        size_t text_bytes;
        char *unescaped; /* owned; where `text` is in version 2 */

        /* What decoders have taken out of the message. All owned, and NULL until then. */
        char *texts;
        json_t *values; /* all of a notification; the arguments of a request */
} cel__envelope;

/* Find the message in the `n` bytes of `body`; on failure, `why` is a sentence. No values are made, so this takes no more than `n` bytes.
 * Whether the message is JSON shows when it is read.
 * Owns:   *ret_envelope is yours: cel__envelope_fini() it. `body` must outlive it.
 * Errors: CEL_EDECODE (an envelope that is no JSON), CEL_EVERSION (an envelope that is not 2.0),
 *         CEL_ENOMEM. */
int cel__envelope_open(const void *body, size_t n, cel__envelope *ret_envelope, char *why, size_t why_bytes);
void cel__envelope_fini(cel__envelope *envelope);

/* Only the fast path of cel__envelope_open(). Returns 1 for an envelope that is written exactly as Python writes it, and 0 for any other body.
 * Errors: CEL_ENOMEM. */
int cel__envelope_open_usual(const char *body, size_t n, cel__envelope *envelope);

/* cel__json_pick() of the message; the envelope keeps the texts. */
int cel__envelope_pick(cel__envelope *envelope, cel__picking picking, char *why, size_t why_bytes);

/* cel__json_salvage() of the message, or of the body if the envelope is empty and cannot be opened: it may say whom to tell of a failure. */
bool cel__envelope_salvage(cel__envelope *envelope, const void *body, size_t n, cel__member *members,
                           size_t members_n);

/* Keep `text` in `unescaped`, from where it may be taken, so that it needs no body any more.
 * Errors: CEL_ENOMEM. */
int cel__envelope_keep_text(cel__envelope *envelope);

/* Append the envelope around the JSON text `inner`, with the bytes that Python's json.dumps() would write.
 * Errors: CEL_EINVAL (`inner` is not UTF-8), CEL_ETOOBIG (the buffer's maximum), CEL_ENOMEM; nothing was
 *         appended then. */
int cel__envelope_wrap(const char *inner, size_t n, cel__buf *out);

/* Does the body begin like an envelope? Reads only the first bytes. `body` may be NULL. */
bool cel__envelope_is_likely(const char *body, size_t n);

#endif
