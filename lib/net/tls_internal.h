/* SPDX-License-Identifier: Apache-2.0
 *
 * The internals of cel_tls, shared by tls.c and tls_http.c (the additions for the HTTP client). */
#ifndef CEL_NET_TLS_INTERNAL_H
#define CEL_NET_TLS_INTERNAL_H

#include "base/buf.h"
#include "net/stream.h"

struct bio_method_st;
struct ssl_ctx_st;
struct ssl_session_st;
struct ssl_st;

/* A store of CA certificates; see tls_http.c. */
typedef struct tls_trust tls_trust;

enum { TLS_HOST_BYTES = 256 };

struct cel_tls {
        _Atomic unsigned refs; /* each stream has one */
        struct ssl_ctx_st *ctx;
        struct bio_method_st *bio_method;
        bool has_certificate;
        bool clients_verified;

        /* Only for an HTTP client. */
        bool for_http;
        tls_trust *trust;                  /* a reference */
        struct ssl_session_st *session;    /* a reference; the last session, for resumption; or NULL */
        char session_host[TLS_HOST_BYTES]; /* the host of `session` */
};

typedef struct tls_stream {
        cel__stream stream;
        cel__stream *below; /* owned */
        cel_tls *tls;       /* owned reference */
        struct ssl_st *ssl;
        cel__buf early;            /* bytes read from `below` before TLS began */
        char host[TLS_HOST_BYTES]; /* "": this is the server side */
        int needs;                 /* what `below` last needed to wait for */
        int failed;                /* the code of a permanent error; the text is in stream.error */
        bool below_failed;         /* a read from `below` failed */
        bool put_failed;           /* a write to `below` failed; a read may reveal why */
        bool below_ended;
        bool refused;                   /* see cel__tls_is_refused() */
        bool certificate_was_requested; /* by an HTTP server, since the last write */
} tls_stream;

/* After a write of an HTTP client: the server may ask for the client certificate once more. */
void tls_permit_certificate_request(tls_stream *stream);

/* cel_tls_new() without a ctx: on CEL_EINVAL, the message is in `error`. With `for_http`, no CA is trusted
 * until cel__tls_trust(). */
int tls_new(const cel_tls_options *options, bool for_http, cel_tls **ret_tls, char *error,
            size_t error_bytes);

/* Report that OpenSSL has just failed to load `file`. Returns CEL_EINVAL, with the message in `error`. */
int tls_refuse_file(const char *file, char *error, size_t error_bytes);

void tls_trust_unref(tls_trust *trust);

/* Resume the last session, if it was with `host`. */
void tls_resume(const cel_tls *tls, struct ssl_st *ssl, const char *host);

#endif
