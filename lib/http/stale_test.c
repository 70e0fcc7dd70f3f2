/* SPDX-License-Identifier: Apache-2.0
 *
 * When connections are reused, and a server that ends its kept connections again and again. */
#include "fixture.h"
#include "http/http.h"
#include "http/test_server.h"
#include "test.h"

#include <celadon/http.h>
#include <stdio.h>

enum { TIMES = 20 };

typedef struct tally {
        const char *method;
        bool new_connection, close_after_5xx;
        unsigned port;
        unsigned answered, stale, others;
} tally;

static void send_once(cel_ctx *ctx, cel_http_client *client, tally *t)
{
        cel_auto(cel_http_response) *response = NULL;
        cel_http_failure failure = {0};
        char url[64];

        snprintf(url, sizeof(url), "http://127.0.0.1:%u/", t->port);
        int r = cel_http_send(ctx, client,
                              &(cel_http_request){.method = t->method,
                                                  .url = url,
                                                  .body = "x",
                                                  .body_bytes = 1,
                                                  .failure = &failure,
                                                  .new_connection = t->new_connection,
                                                  .close_after_5xx = t->close_after_5xx},
                              &response);
        t->answered += r == 0;
        t->stale += r == CEL_EUNKNOWN && failure.stale;
        t->others += r < 0 && !failure.stale;
}

static int send_many(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_http_client) *client = NULL;
        tally *t = arg;
        int r = cel_http_client_open(ctx, &(cel_http_client_options){.connections_max = 1}, &client);

        for (unsigned i = 0; i < TIMES && r >= 0; i++)
                send_once(ctx, client, t);
        return r;
}

/* Returns how many connections the server has accepted. */
static unsigned run_with(tally *t, server_fn serve, const char *answer)
{
        fixture f = fixture_new();
        server s;

        server_start(&s, serve, answer);
        t->port = s.port;
        cel_task *task = fixture_spawn(&f, "sender", send_many, t);
        fixture_wait(&f, task);
        CHECK_RESULT(task, 0);
        fixture_free(&f);
        server_stop(&s);
        return s.connections;
}

static void run(tally *t)
{
        run_with(t, serve_and_die, NULL);
}

TEST(a_request_can_ask_for_a_new_connection_and_for_a_close_after_5xx)
{
        static const char failed[] = "HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n";
        tally closing = {.close_after_5xx = true};

        CHECK_INT(run_with(&(tally){0}, serve_answers, failed), 1);
        CHECK_INT(run_with(&(tally){.new_connection = true}, serve_answers, HELLO), TIMES);
        CHECK_INT(run_with(&closing, serve_answers, HELLO), 1);
        CHECK_INT(run_with(&closing, serve_answers, failed), TIMES);
        CHECK_INT(closing.answered, 2 * TIMES);
}

TEST(however_often_kept_connections_die_under_posts_each_failure_says_so)
{
        tally t = {.method = "POST"};

        run(&t);
        CHECK_INT(t.others, 0);
        CHECK_INT(t.answered,
                  TIMES / 2); /* each connection has one answer, and dies under the next request */
        CHECK_INT(t.stale, TIMES / 2);
}

TEST(however_often_kept_connections_die_what_may_be_repeated_is_answered)
{
        tally t = {.method = "PUT"};

        run(&t);
        CHECK_INT(t.others + t.stale, 0);
        CHECK_INT(t.answered, TIMES);
}

typedef struct keeper {
        cel_http_client *client;
        tally tally;
} keeper;

static int open_client(cel_ctx *ctx, void *arg)
{
        return cel_http_client_open(ctx, NULL, &((keeper *)arg)->client);
}

static int send_kept(cel_ctx *ctx, void *arg)
{
        keeper *k = arg;

        send_once(ctx, k->client, &k->tally);
        return 0;
}

static int free_client(cel_ctx *ctx, void *arg)
{
        (void)ctx;
        cel_http_client_free(((keeper *)arg)->client);
        return 0;
}

TEST(a_connection_is_left_before_its_server_closes_it)
{
        static const int64_t pauses_ms[] = {3900, 4100, 0};
        keeper k = {.tally.method = "POST"};
        fixture f = fixture_new();
        server s;

        server_start(&s, serve_answers,
                     "HTTP/1.1 200 OK\r\nKeep-Alive: timeout=5, max=100\r\nContent-Length: 0\r\n\r\n");
        k.tally.port = s.port;
        CHECK_RESULT(fixture_spawn(&f, "opener", open_client, &k), 0);
        for (unsigned i = 0; i < 3; i++) {
                fixture_wait(&f, fixture_spawn(&f, "sender", send_kept, &k));
                CHECK_INT(k.tally.answered, i + 1);
                CHECK_INT(atomic_load(&s.connections), 1 + i / 2);
                fixture_advance_ms(&f, pauses_ms[i]);
        }
        CHECK_RESULT(fixture_spawn(&f, "closer", free_client, &k), 0);
        fixture_free(&f);
        server_stop(&s);
}

/* A TLS renegotiation whose last bytes arrive between a write and the next read. A real server rarely hits that instant. */
static struct {
        const cel__stream_ops *socket;
        unsigned blocked_writes;
        bool is_over;
} renegotiation;

static ssize_t write_after_renegotiation(cel__stream *stream, const void *bytes, size_t n, int *ret_needs)
{
        if (renegotiation.is_over)
                return renegotiation.socket->try_write(stream, bytes, n, ret_needs);
        *ret_needs = ++renegotiation.blocked_writes == 1 ? CEL__WRITABLE : CEL__READABLE;
        return CEL_EAGAIN;
}

static ssize_t read_end_of_renegotiation(cel__stream *stream, void *bytes, size_t n, int *ret_needs)
{
        renegotiation.is_over = renegotiation.blocked_writes > 1;
        return renegotiation.socket->try_read(stream, bytes, n, ret_needs);
}

TEST(a_request_is_sent_after_a_read_has_finished_a_renegotiation)
{
        keeper k = {.tally.method = "POST"};
        fixture f = fixture_new();
        server s;

        server_start(&s, serve_answers, HELLO);
        k.tally.port = s.port;
        CHECK_RESULT(fixture_spawn(&f, "opener", open_client, &k), 0);
        fixture_wait(&f, fixture_spawn(&f, "sender", send_kept, &k));

        cel__http_connection *idle =
                cel__container(k.client->connections[CEL__HTTP_IDLE].next, cel__http_connection, node);
        cel__stream_ops ops = *idle->stream->ops;
        ops.try_write = write_after_renegotiation;
        ops.try_read = read_end_of_renegotiation;
        renegotiation.socket = idle->stream->ops;
        idle->stream->ops = &ops;
        idle->https = true;
        fixture_wait(&f, fixture_spawn(&f, "sender", send_kept, &k));
        CHECK(renegotiation.is_over);
        CHECK_INT(k.tally.answered, 2);
        CHECK_RESULT(fixture_spawn(&f, "closer", free_client, &k), 0);
        fixture_free(&f);
        server_stop(&s);
}
