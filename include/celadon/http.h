/* SPDX-License-Identifier: Apache-2.0
 *
 * HTTP requests from tasks: keep-alive, one pool of connections for each client, deadline and cancellation
 * from the ctx. */
#ifndef CELADON_HTTP_H
#define CELADON_HTTP_H

#include <celadon/ctx.h>
#include <celadon/memory_limit.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct cel_http_client cel_http_client;
typedef struct cel_http_response cel_http_response;

struct sockaddr; /* of <sys/socket.h>, whose names would be in the way of many */

/* May a connection be made to this address? Asked whenever one is to be made, of each address that the server's name then
 * has, or the proxy's, on the loop's thread: it must not wait. Those that may not are passed over. */
typedef bool (*cel_http_address_fn)(const struct sockaddr *address, void *arg);

typedef struct cel_http_client_options {
        const char *user_agent;   /* NULL: "celadon/<version>" */
        unsigned connections_max; /* open at once, idle ones included; 0: 256 */
        int64_t connect_ms_max;   /* for name, TCP and TLS together; 0: 10,000 */
        /* Of a body that are kept. The rest is read and dropped, up to 1 MiB; a longer one costs the connection. 0: 16 MiB, and a
         * longer body with a status 2xx is CEL_ETOOBIG. */
        size_t response_bytes_max;
        /* A limit for its responses and what others hold, from 4 KiB of each on: when there is no room for more, it is read when
         * there is, one response in any case; and response_bytes_max is no more than cel_memory_limit_response_max(). Connections
         * count, too; idle ones are closed when messages need their room. Borrowed until the client and its responses are freed,
         * which is then done on the client's loop. NULL: none. */
        cel_memory_limit *memory;
        unsigned
                copies; /* that are made of a body while its response is there, 0 to 15: they count for that limit, too */
        const char *ca_file; /* PEM; NULL: the system's store */

        /* PEM, our own certificate and what leads to its issuer, and its key, not encrypted, which may be in the same file.
         * Both are read once, here. NULL: none. */
        const char *cert_file;
        const char *key_file;
        bool tls_1_3; /* nothing older than TLS 1.3; else than 1.2 */

        /* What the server is called, in its certificate, in TLS and in Host, instead of the URL's host, to which the
         * connection is made. NULL: the same. */
        const char *server_name;

        cel_http_address_fn may_connect; /* NULL: to every address */
        void *may_connect_arg;           /* borrowed until the client is freed */

        /* An HTTP proxy, http://host:port, which is asked to CONNECT for https and for a server_name, and gets other requests
         * whole. Not for the hosts, domains and networks of no_proxy, with commas between them. User and password are sent to
         * it by HTTP Basic. NULL: none, whatever the environment says. */
        const char *proxy;
        const char *no_proxy;
        const char *proxy_user;
        const char *proxy_password;
        void *reserved[4]; /* for members of later versions: zero */
} cel_http_client_options;

/* Of a request; of a response as many are kept, and the rest is dropped. */
enum {
        CEL_HTTP_HEADERS_MAX = 100,
        CEL_HTTP_HEADER_BYTES_MAX = 64 * 1024, /* names and values of all together */
};

typedef struct cel_http_header {
        const char *name;
        const char *value;
} cel_http_header;

/* What is known of a request that failed. */
typedef struct cel_http_failure {
        bool maybe_sent; /* some of it may have reached the server */
        bool stale; /* a connection kept from an earlier request broke before a byte of the response came */
        bool may_be_whole; /* the response has no stated length, and only the connection's clean end is missing */
        int status;        /* of a response that did not come whole; 0: not even its status did */
        int proxy_status; /* what a proxy has answered to CONNECT instead of making the connection; 0: nothing */
} cel_http_failure;

/* Where the time of a request went, in microseconds; 0: it did not come to that. */
typedef struct cel_http_timings {
        bool reused;                            /* it went over a connection kept from an earlier request */
        int64_t resolve_us, connect_us, tls_us; /* name, TCP and TLS, one after the other; 0 when reused */
        int64_t first_byte_us; /* from when all was ready to send it until the response began */
} cel_http_timings;

/* All borrowed until cel_http_send() returns. */
typedef struct cel_http_request {
        const char *method; /* NULL: "GET", or "POST" with a body */
        const char *url;    /* http or https */
        const cel_http_header *headers;
        size_t headers_n;
        const void *body;
        size_t body_bytes;
        cel_http_failure *failure; /* NULL, or filled in when cel_http_send() fails */
        cel_http_timings *timings; /* NULL, or filled in when it returns */
        /* Behind a load balancer, these two let a retry reach another server. */
        bool new_connection;  /* do not reuse an idle connection */
        bool close_after_5xx; /* reset the connection after a 5xx response, instead of keeping it */
        void *reserved[3];    /* for members of later versions: zero */
} cel_http_request;

CEL_BEGIN

/* Open a client on the ctx's loop, which must be a task's.
 * Owns:   *ret_client is yours; free it on the same loop when no request is under way. `options` is copied,
 *         NULL: defaults.
 * Waits:  never, but reads the files.
 * Errors: CEL_ENOMEM, CEL_EINVAL (an option that cannot be: the text says which). */
CEL_API int cel_http_client_open(cel_ctx *ctx, const cel_http_client_options *options,
                                 cel_http_client **ret_client);
CEL_API cel_http_client *cel_http_client_free(cel_http_client *client);

/* Send one request and read its response. Any status is a success of this call; redirects are not followed.
 * Owns:   *ret_response is yours.
 * Waits:  for the response, the ctx's deadline or its cancellation.
 * Errors: proven not to have reached the server: CEL_ECONNECT, CEL_ERESOLVE, CEL_ETLS, CEL_EACCESS (may_connect refused
 *         each of its addresses), CEL_EFULL (no descriptor or
 *         port is left here), CEL_EINVAL (the URL, the method, or the headers: too many or too large, one with CR
 *         or LF, or one that is set by the client alone: Content-Length, Transfer-Encoding, Expect); the server may
 *         have acted on it:
 *         CEL_EUNKNOWN (the connection broke before a whole response), CEL_EPROTO (what came back is not
 *         HTTP), CEL_ETOOBIG (see response_bytes_max), CEL_ETIMEDOUT, CEL_ECANCELED; CEL_ENOMEM. */
CEL_API int cel_http_send(cel_ctx *ctx, cel_http_client *client, const cel_http_request *request,
                          cel_http_response **ret_response);

CEL_API int cel_http_response_status(const cel_http_response *response);

/* The first header of that name, in any case; NULL if there is none. Borrowed. */
CEL_API const char *cel_http_response_header(const cel_http_response *response, const char *name);

/* The body, at most response_bytes_max of it; NUL-terminated for convenience. Borrowed. */
CEL_API const char *cel_http_response_body(const cel_http_response *response, size_t *ret_bytes);

/* Is the body only the beginning of what the server has sent? That is so if it was longer than response_bytes_max, or if
 * cel_http_response_decode() did not reach the end of the compressed stream. */
CEL_API bool cel_http_response_is_truncated(const cel_http_response *response);

/* Decompress the body if its server has sent it in gzip or deflate: the response is as if it had not. At most response_bytes_max of
 * it are kept, as of any other. For the client's loop. Never waits.
 * Errors: CEL_EDECODE (it is neither), CEL_EFULL (there is no room in the client's `memory`), CEL_ENOMEM: it is as it was. Without
 *         response_bytes_max, a 2xx is never truncated: CEL_ETOOBIG, or CEL_EDECODE for an incomplete stream. */
CEL_API int cel_http_response_decode(cel_http_response *response);

CEL_API cel_http_response *cel_http_response_free(cel_http_response *response);

CEL_END

CEL_AUTO_WITH(cel_http_client, cel_http_client_free)
CEL_AUTO_WITH(cel_http_response, cel_http_response_free)

#endif
