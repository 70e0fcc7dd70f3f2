/* SPDX-License-Identifier: Apache-2.0
 *
 * Which streams accept a further handshake, and how often. The peer is a stream whose OpenSSL object the test controls. */
#include "net/tls_internal.h"
#include "script_folder.h"
#include "test.h"

#include <openssl/ssl.h>

typedef struct peers {
        cel__stream *client, *server;
} peers;

static SSL *ssl_of(cel__stream *stream)
{
        return cel__container(stream, tls_stream, stream)->ssl;
}

/* Let both sides read until a handshake is over. Returns false if a side has failed. */
static bool exchange_records(peers p)
{
        bool is_alive = true;

        for (int flight = 0; flight < 10; flight++) {
                cel__stream *stream = flight % 2 ? p.server : p.client;
                char byte;
                int needs;
                ssize_t n = stream->ops->try_read(stream, &byte, 1, &needs);

                is_alive &= n > 0 || n == CEL_EAGAIN;
        }
        return is_alive;
}

static void send_byte(peers p, cel__stream *from)
{
        int needs;

        CHECK_INT(from->ops->try_write(from, "x", 1, &needs), 1);
        CHECK(exchange_records(p));
}

static peers connect_peers(bool is_http, int version)
{
        cel_auto(cel_tls) *client = NULL;
        cel_auto(cel_tls) *server = NULL;
        char pem[128], error[CEL__STREAM_ERROR_BYTES];
        const cel_tls_options options = {.ca_file = pem, .cert_file = pem};
        peers p;

        fill_folder(
                "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=peer "
                "-addext subjectAltName=DNS:peer -keyout key -out cert; cat cert key >both");
        snprintf(pem, sizeof(pem), "%s/both", folder);
        CHECK_INT(tls_new(&options, false, &server, error, sizeof(error)), 0);
        CHECK_INT(is_http ? cel__tls_new_http(&options, false, &client, error, sizeof(error))
                          : tls_new(&options, false, &client, error, sizeof(error)),
                  0);
        CHECK_INT(cel__pair_new(100000, &p.client, &p.server), 0);
        CHECK_INT(cel__tls_stream_new(client, "peer", p.client, &p.client), 0);
        CHECK_INT(cel__tls_stream_new(server, NULL, p.server, &p.server), 0);
        SSL_set_max_proto_version(ssl_of(p.server), version);
        CHECK(exchange_records(p));
        send_byte(p, p.client);
        send_byte(p, p.server);
        return p;
}

static void free_peers(peers p)
{
        cel__stream_free(p.client);
        cel__stream_free(p.server);
}

/* Does the other side accept a renegotiation in TLS 1.2, or post-handshake authentication in TLS 1.3? */
static bool try_handshake(peers p, cel__stream *initiator)
{
        SSL *ssl = ssl_of(initiator);
        bool is_tls_1_3 = SSL_version(ssl) == TLS1_3_VERSION;

        SSL_clear_options(ssl, SSL_OP_NO_RENEGOTIATION);
        if (is_tls_1_3)
                SSL_set_verify(ssl, SSL_VERIFY_PEER, NULL);
        if ((is_tls_1_3 ? SSL_verify_client_post_handshake(ssl) : SSL_renegotiate(ssl)) != 1)
                return false;
        SSL_do_handshake(ssl);
        return exchange_records(p) && !SSL_renegotiate_pending(ssl);
}

TEST(an_http_client_accepts_one_handshake_after_each_write)
{
        for (int version = TLS1_2_VERSION; version <= TLS1_3_VERSION; version++) {
                peers p = connect_peers(true, version);

                CHECK(try_handshake(p, p.server));
                send_byte(p, p.client);
                CHECK(try_handshake(p, p.server));
                CHECK(!try_handshake(p, p.server));
                free_peers(p);
        }
}

TEST(other_clients_such_as_the_broker_connection_refuse_a_further_handshake)
{
        for (int version = TLS1_2_VERSION; version <= TLS1_3_VERSION; version++) {
                peers p = connect_peers(false, version);

                CHECK(!try_handshake(p, p.server));
                free_peers(p);
        }
}

TEST(a_server_refuses_a_renegotiation)
{
        peers p = connect_peers(true, TLS1_2_VERSION);

        CHECK(!try_handshake(p, p.client));
        free_peers(p);
}
