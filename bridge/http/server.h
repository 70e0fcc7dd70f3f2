/* SPDX-License-Identifier: Apache-2.0
 *
 * An HTTP/1.1 server, with a task for each connection: a request that has to wait holds up no other. Requests in a row are answered one after
 * the other.
 *
 *     head.c        the head of a request
 *     chunks.c      a body that comes in chunks
 *     connection.c  from one request to the next
 *     server.c      takes connections, up to a limit */
#ifndef CELADON_BRIDGE_HTTP_SERVER_H
#define CELADON_BRIDGE_HTTP_SERVER_H

#include "bridge/http/chunks.h"
#include "bridge/http/head.h"
#include "bridge/text/text.h"

#include <celadon/stream.h>
#include <celadon/task.h>

typedef struct bridge_http_server bridge_http_server;

/* The server frees both texts. */
typedef struct bridge_http_answer {
        int status;
        const char *type;   /* static; its Content-Type; NULL: none, or in `fields` */
        bridge_text fields; /* lines of the head with their CRLF, but Date, Connection, Content-Length */
        bridge_text body;
} bridge_http_answer;

typedef struct bridge_http_request {
        struct bridge_http_connection *connection; /* borrowed */

        /* The status for a request whose head or body cannot be read: 400, 408, 413, 431 or 503; and a sentence that says why. 0: it can. */
        int refusal;
        const char *why;

        /* Of the body, what is still to be read. */
        uint64_t body_left;
        bridge_http_chunks chunks;

        /* How many wait for memory, of which this one has a part if its body or answer has more than 16 KiB. If so, it ends when nothing of these
         * moves. Borrowed; NULL: there is enough. */
        const unsigned *memory_waits;

        bridge_http_answer answer;
        bridge_http_head head; /* `method` is NULL if it cannot be read */
} bridge_http_request;

typedef struct bridge_http_options {
        const char *name;   /* of its tasks */
        const char *fields; /* static; lines that each answer has, with their CRLF; NULL: none */

        /* Fill in the answer to a request, also to one whose head cannot be read, and send it by bridge_http_send(). Runs in the connection's
         * task, and may wait. */
        void (*on_request)(cel_ctx *ctx, bridge_http_request *request, void *arg);
        void *arg;

        /* Shortly below it, answers end their connection. Above it, the one whose client is waited for the longest is closed. */
        unsigned connections_max;

        int64_t silence_ms; /* of a client that has no request under way, or does not take its answer */
        int64_t body_ms;    /* for all of a body */
} bridge_http_options;

/* Take connections from `listener`, in tasks of `scope`.
 * Owns:   takes `listener`, whatever it returns. *ret_server is yours; free it when these tasks have ended.
 * Waits:  never.
 * Errors: CEL_ENOMEM, and as cel_spawn(). */
int bridge_http_server_open(cel_ctx *ctx, cel_scope *scope, cel_listener *listener,
                            const bridge_http_options *options, bridge_http_server **ret_server);

/* Take connections for one more second, then no more, and answer what is under way. Each answer ends its connection.
 * Waits:  for all of that, at most `ms`. */
void bridge_http_server_drain(cel_ctx *ctx, bridge_http_server *server, int64_t ms);
unsigned bridge_http_server_connections(const bridge_http_server *server);
void bridge_http_server_free(bridge_http_server *server);

/* Go on reading the request's body, of body->bytes_max at most, until there are `enough` bytes of it or all. If there are all, and something
 * has come behind it that begins no request, then its length was wrong, and the body is not whole.
 * Waits:  for the client, at most body_ms.
 * Returns 1 if there is more of it, or 0.
 * Errors: CEL_EPROTO: request->refusal says how to answer; CEL_ECLOSED: the client has gone. */
int bridge_http_read_body(cel_ctx *ctx, bridge_http_request *request, bridge_text *body, size_t enough);

/* Run `fn` in a task of its own, and cancel it if the client leaves meanwhile. One that only ends its side may still listen, and has some
 * seconds more. All of the body has been read.
 * Waits:  until it has ended.
 * Errors: CEL_ECLOSED: the client has left, or the server ends; as cel_spawn(). */
int bridge_http_attend(cel_ctx *ctx, bridge_http_request *request, cel_task_fn fn, void *arg);

/* Send request->answer. Nothing happens if the client has gone.
 * Waits:  for the client, but not for long. */
void bridge_http_send(cel_ctx *ctx, bridge_http_request *request);

#endif
