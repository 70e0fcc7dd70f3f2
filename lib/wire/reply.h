/* SPDX-License-Identifier: Apache-2.0
 *
 * RPC replies. */
#ifndef CEL_WIRE_REPLY_H
#define CEL_WIRE_REPLY_H

#include "wire/envelope.h"

typedef struct cel__reply {
        const json_t *result;    /* NULL: null */
        const char *result_text; /* JSON text instead of it; NULL: there is none */
        const char *failure;     /* JSON text, see failure.h; NULL: success */
        size_t failure_bytes;
        bool ending;        /* false: the method is still at work */
        const char *msg_id; /* of the request */
        const char *unique_id;
} cel__reply;

/* Append the reply in its envelope, with the bytes that oslo.messaging would send.
 * Errors: as cel__json_write(). */
int cel__reply_encode(const cel__reply *reply, cel__buf *out);

/* Open the envelope in the `n` bytes of `body`, as cel__envelope_open(), and read the reply in it. After a failure, *ret_reply has only the
 * `msg_id`: whom the reply was for; "" if it is a message that does not say so, NULL if it does not even look like a message.
 * Owns:   *ret_envelope is yours, even if this fails; on success *ret_result too, the reply's result, which is nobody else's. The rest is
 *         borrowed from the envelope.
 * Errors: as cel__envelope_open(); CEL_EDECODE also if it is no reply. */
int cel__reply_open(const void *body, size_t n, cel__envelope *ret_envelope, cel__reply *ret_reply,
                    json_t **ret_result, char *why, size_t why_bytes);

#endif
