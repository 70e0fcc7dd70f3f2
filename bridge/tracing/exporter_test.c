/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/tracing/exporter.h"
#include "fixture.h"
#include "test.h"

#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define RESPONSE(head, body) "HTTP/1.1 " head "\r\nConnection: close\r\n\r\n" body
#define ACCEPTED             RESPONSE("200 OK", "{}")
#define PARTIAL(count)       RESPONSE("200 OK", "{\"partialSuccess\":{\"rejectedSpans\":" count "}}")
#define TRACEPARENT          "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

enum { REQUEST_BYTES_MAX = 513 * 1024, MIB = 1024 * 1024, PATIENCE_S = 30, FURTHER_TURNS = 20 };

/* The collector is a task of the exporter's loop, so the test's clock decides when a request arrives. */
typedef struct world {
        fixture f;
        bridge_exporter *exporter;
        bridge_tracing_config config;
        const bridge_tracing_config *reloaded; /* is applied during each request; may be NULL */
        char url[64];
        const char *response; /* NULL: the collector hangs */
        unsigned to_add, added;
        unsigned requests, spans; /* that the collector has read */
        size_t bytes;
        bool is_out_of_order; /* a span was not the next of those added */
        bool is_responding;   /* the exporter has not read the response yet */
} world;

static void serve_request(cel_ctx *ctx, world *w, cel_stream *stream)
{
        static const char start[] = "\"startTimeUnixNano\":\"";
        cel_auto_free char *request = calloc(1, REQUEST_BYTES_MAX + 1);
        size_t n = 0;

        while (!strstr(request, "}" BRIDGE_SPANS_TAIL)) {
                int r = cel_stream_read(ctx, stream, request + n, REQUEST_BYTES_MAX - n);

                if (r <= 0)
                        return;
                n += (size_t)r;
        }
        w->requests++;
        w->bytes += n;
        for (const char *at = request; (at = memmem(at, n - (size_t)(at - request), start, strlen(start)));
             at++)
                w->is_out_of_order |= strtoul(at + strlen(start), NULL, 10) != w->spans++;
        if (w->reloaded)
                bridge_exporter_configure(w->exporter, w->reloaded);
        w->is_responding = w->response != NULL;
        if (w->is_responding) {
                cel_stream_write_all(ctx, stream, w->response, strlen(w->response));
                cel_stream_shutdown(ctx, stream);
        }
        cel_stream_read(ctx, stream, request, 1); /* until the exporter closes the connection */
        w->is_responding = false;
}

static int run_collector(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        cel_auto(cel_listener) *listener = NULL;
        int r = cel_tcp_listen(ctx, "127.0.0.1", 0, &listener);

        if (r < 0)
                return r;
        snprintf(w->url, sizeof(w->url), "http://127.0.0.1:%u/v1/traces", cel_listener_port(listener));
        for (cel_stream *stream; cel_accept(ctx, listener, &stream) >= 0; cel_stream_unref(stream))
                serve_request(ctx, w, stream);
        return 0;
}

static int open_exporter(cel_ctx *ctx, void *arg)
{
        return bridge_exporter_open(ctx, &((world *)arg)->exporter);
}

static int close_exporter(cel_ctx *ctx, void *arg)
{
        bridge_exporter_close(ctx, CEL_TAKE(((world *)arg)->exporter));
        return 0;
}

static int add_spans(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        bridge_span span = {
                .parent = TRACEPARENT, .traceparent = TRACEPARENT, .method = "POST", .url = "http://api"};

        for (unsigned i = 0; i < w->to_add; i++) {
                span.start_ns = w->added++;
                bridge_exporter_add(ctx, w->exporter, &span);
        }
        return 0;
}

/* Also checks that adding does not wait. */
static void add(world *w, unsigned n)
{
        w->to_add = n;
        CHECK_RESULT(fixture_spawn(&w->f, "events", add_spans, w), 0);
}

static void world_init(world *w, const char *response)
{
        *w = (world){.f = fixture_new(), .response = response};
        w->config = (bridge_tracing_config){
                .memory = bridge_memory_new(), .url = w->url, .service_name = (char *)"test"};
        CHECK_PENDING(fixture_spawn(&w->f, "collector", run_collector, w));
        CHECK_RESULT(fixture_spawn(&w->f, "open", open_exporter, w), 0);
        bridge_exporter_configure(w->exporter, &w->config);
}

static void world_fini(world *w)
{
        cel_task *closing = fixture_spawn(&w->f, "close", close_exporter, w);

        fixture_advance_ms(&w->f, 2000);
        CHECK_RESULT(closing, 0);
        fixture_free(&w->f);
        CHECK_INT(w->config.memory->refs, 1);
        bridge_memory_unref(w->config.memory);
}

/* Wait for the expected requests and their responses. Further turns of the loop would bring an unexpected request. */
static unsigned requests_after_ms(world *w, int64_t ms, unsigned expected)
{
        time_t deadline = time(NULL) + PATIENCE_S;

        fixture_advance_ms(&w->f, ms);
        while ((w->requests < expected || w->is_responding) && time(NULL) < deadline)
                fixture_settle(&w->f);
        for (unsigned i = 0; i < FURTHER_TURNS; i++)
                fixture_settle(&w->f);
        return w->requests;
}

#define CHECK_REQUESTS_AFTER_MS(w, ms, expected) CHECK_INT(requests_after_ms(w, ms, expected), expected)

TEST(the_spans_of_one_second_share_a_request)
{
        world w;

        world_init(&w, ACCEPTED);
        add(&w, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 999, 0);
        add(&w, 2);
        CHECK_REQUESTS_AFTER_MS(&w, 1, 1);
        CHECK_INT(w.spans, 3);
        CHECK_REQUESTS_AFTER_MS(&w, 60000, 1);
        world_fini(&w);
}

TEST(the_response_of_the_collector_decides_whether_spans_are_retried_or_dropped)
{
        static const struct {
                const char *response;
                unsigned requests, dropped;
        } cases[] = {
                {RESPONSE("429 x", ""), 2, 0},
                {RESPONSE("502 x", ""), 2, 0},
                {RESPONSE("503 x\r\nRetry-After: soon", ""), 2, 0},
                {RESPONSE("504 x", ""), 2, 0},
                {"", 2, 0},
                {"220 mail ESMTP\r\n", 2, 0},
                {RESPONSE("302 x", ""), 1, 3},
                {RESPONSE("400 x", ""), 1, 3},
                {RESPONSE("500 x\r\nRetry-After: 1", ""), 1, 3},
                {RESPONSE("200 x", "\n<!doctype html>"), 1, 3},
                {RESPONSE("200 x\r\nContent-Type: text/html", "OK"), 1, 0},
                {RESPONSE("202 x", ""), 1, 0},
                {PARTIAL("\"2\""), 1, 2},
                {PARTIAL("1"), 1, 1},
                {PARTIAL("\"99999999999999999999999\""), 1, 3},
                {PARTIAL("-1"), 1, 0},
                {PARTIAL("[]"), 1, 0},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w;

                world_init(&w, cases[i].response);
                add(&w, 3);
                CHECK_REQUESTS_AFTER_MS(&w, 1000, 1);
                w.response = ACCEPTED;
                CHECK_REQUESTS_AFTER_MS(&w, 499, 1);
                CHECK_REQUESTS_AFTER_MS(&w, 501, cases[i].requests);
                CHECK_INT(w.spans, 3 * cases[i].requests);
                CHECK_INT(bridge_exporter_dropped(w.exporter), cases[i].dropped);
                world_fini(&w);
        }
}

TEST(retry_after_holds_for_up_to_ten_minutes_also_across_a_reload_and_a_shutdown)
{
        world w;

        world_init(&w, RESPONSE("429 x\r\nRetry-After: 90", ""));
        add(&w, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 1000, 1);
        w.response = RESPONSE("503 x\r\nRetry-After: 86400", "");
        bridge_exporter_configure(w.exporter, &w.config);
        CHECK_REQUESTS_AFTER_MS(&w, 89999, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 1, 2);
        CHECK_REQUESTS_AFTER_MS(&w, 599999, 2);
        CHECK_REQUESTS_AFTER_MS(&w, 1, 3);
        fixture_spawn(&w.f, "close", close_exporter, &w);
        CHECK_REQUESTS_AFTER_MS(&w, 1999, 3);
        world_fini(&w);
}

TEST(retry_after_of_the_previous_endpoint_does_not_delay_a_new_endpoint)
{
        char url[80];
        world w;

        world_init(&w, RESPONSE("503 x\r\nRetry-After: 600", ""));
        bridge_tracing_config moved = w.config;
        snprintf(url, sizeof(url), "%s/new", w.url);
        moved.url = url;
        w.reloaded = &moved;
        add(&w, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 1000, 2);
        world_fini(&w);
}

TEST(a_batch_is_dropped_after_ten_requests_and_a_shutdown_skips_the_backoff)
{
        world w;

        world_init(&w, RESPONSE("503 x", ""));
        add(&w, 2);
        for (unsigned i = 1; i <= 10; i++) {
                CHECK_INT(bridge_exporter_dropped(w.exporter), 0);
                CHECK_REQUESTS_AFTER_MS(&w, 30000, i);
        }
        CHECK_INT(bridge_exporter_dropped(w.exporter), 2);
        w.response = ACCEPTED;
        add(&w, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 14000, 10);
        fixture_wait(&w.f, fixture_spawn(&w.f, "close", close_exporter, &w));
        CHECK_INT(w.requests, 11);
        world_fini(&w);
}

TEST(a_hanging_collector_gets_ten_seconds_and_two_seconds_at_a_shutdown)
{
        world w;

        world_init(&w, NULL);
        add(&w, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 1000, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 10000, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 1000, 2);
        cel_task *closing = fixture_spawn(&w.f, "close", close_exporter, &w);
        fixture_advance_ms(&w.f, 1999);
        CHECK_PENDING(closing);
        fixture_advance_ms(&w.f, 1);
        CHECK_RESULT(closing, 0);
        world_fini(&w);
}

TEST(a_full_buffer_drops_the_newest_spans_and_counts_each)
{
        world w;

        world_init(&w, ACCEPTED);
        add(&w, 10000);
        uint64_t dropped = bridge_exporter_dropped(w.exporter);
        fixture_wait(&w.f, fixture_spawn(&w.f, "close", close_exporter, &w));
        CHECK(dropped > 0);
        CHECK_INT(w.spans + dropped, 10000);
        CHECK(w.bytes > (size_t)3 * MIB && w.bytes < (size_t)4 * MIB);
        CHECK(!w.is_out_of_order);
        world_fini(&w);
}

TEST(a_shutdown_posts_full_and_partial_batches_in_order_without_waiting)
{
        world w;

        world_init(&w, ACCEPTED);
        add(&w, 2000);
        add(&w, 1000);
        fixture_wait(&w.f, fixture_spawn(&w.f, "close", close_exporter, &w));
        CHECK_INT(w.spans, 3000);
        CHECK(!w.is_out_of_order);
        world_fini(&w);
}

TEST(turning_the_exporter_off_during_a_request_drops_the_spans)
{
        world w;

        world_init(&w, NULL);
        add(&w, 2);
        CHECK_REQUESTS_AFTER_MS(&w, 1000, 1);
        bridge_exporter_configure(w.exporter, NULL);
        add(&w, 1);
        CHECK_REQUESTS_AFTER_MS(&w, 10000, 1);
        CHECK_INT(bridge_exporter_dropped(w.exporter), 3);
        CHECK_INT(w.config.memory->refs, 1);
        world_fini(&w);
}

static void count_warning(cel_log_level level, const char *line, void *arg)
{
        *(unsigned *)arg += level == CEL_LOG_WARN && strstr(line, "BRIDGE-");
}

TEST(each_of_the_two_warnings_is_logged_once_a_minute)
{
        static unsigned warnings;
        world w;

        world_init(&w, RESPONSE("400 x", ""));
        cel_log_set_sink(count_warning, &warnings);
        for (unsigned i = 1; i <= 7; i++) {
                add(&w, 1);
                CHECK_REQUESTS_AFTER_MS(&w, 10000, i);
                CHECK_INT(warnings, i < 7 ? 2 : 4);
        }
        cel_log_set_sink(NULL, NULL);
        world_fini(&w);
}
