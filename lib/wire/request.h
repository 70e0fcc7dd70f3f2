/* SPDX-License-Identifier: Apache-2.0
 *
 * RPC requests. */
#ifndef CEL_WIRE_REQUEST_H
#define CEL_WIRE_REQUEST_H

#include "wire/envelope.h"

typedef struct cel__request {
        /* JSON text instead of method, args, name_space, version and context; NULL: there are these. */
        const char *asked;
        const char *method;
        const json_t *args;      /* an object */
        const char *name_space;  /* NULL: none */
        const char *version;     /* NULL: none; of a request that came without one, "1.0" */
        const char *msg_id;      /* NULL: nobody waits for a reply */
        const char *reply_queue; /* NULL like msg_id */
        int monitor_s;           /* how long the caller bears silence; 0: no matter */
        const char *unique_id;   /* "" if it came without one */
        const json_t *context;   /* an object; NULL: empty */
} cel__request;

/* Append the request in its envelope, with the bytes that oslo.messaging would send. Without `args`, they are {}.
 * Errors: as cel__json_write(), and CEL_EINVAL for args or a context that are no objects. */
int cel__request_encode(const cel__request *request, cel__buf *out);

/* Find the method and whom to reply to in a body that cannot be read or would take too much memory. `envelope` is empty, or
 * what a failure has left; it is yours as before, and *ret_request borrows from it. */
void cel__request_salvage(const void *body, size_t n, cel__envelope *envelope, cel__request *ret_request);

/* Open the envelope in the `n` bytes of `body`, as cel__envelope_open(), and read the request in it.
 * Owns:   *ret_envelope is yours, even if this fails; *ret_context on success. Everything else in *ret_request is borrowed from the envelope. After a
 *         failure, that is the method and whom to reply to, if these can be read.
 * Errors: as cel__envelope_open(); CEL_EDECODE also if it is no request. */
int cel__request_open(const void *body, size_t n, cel__envelope *ret_envelope, cel__request *ret_request,
                      json_t **ret_context, char *why, size_t why_bytes);

/* The context of a request without one: an empty object, which everybody shares and nobody may change. References to it are not
 * counted, so it may be used as one that is yours.
 * Errors: NULL: memory is out. */
json_t *cel__request_no_context(void);

#endif
