/* SPDX-License-Identifier: Apache-2.0
 *
 * The time limits and the memory budgets of docs/reference/inbound-responses.md, with whole requests. The tests of bridge/http have the limits of
 * connections. */
#include "bridge/config/test_config.h"
#include "bridge/http/connection.h"
#include "bridge/inbound/incoming.h"
#include "bridge/request/gzip.h"
#include "bus.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

#define PLAIN "from: {http: /in}, to: {queue: q, declare: false}"
#define SPLIT \
        "from: {http: {path: /in, split: true}}, to: {queue: q, declare: false, headers: {x: '{headers.x}'}}"
#define SIGNED \
        "from: {http: {path: /in, signature: {header: X-Signature, secrets: 'env:CELADON_TEST_SECRET'}}}, to: {queue: q}"

#define REQUEST_LINE    "POST /in HTTP/1.1\r\nHost: localhost\r\n"
#define WRONG_SIGNATURE "X-Signature: 00\r\n"

enum { KIB = 1024, MIB = 1024 * KIB, MEM_MAX = 8 * MIB, TIMEOUT_MS = 5000, CLIENTS_MAX = 8 };

/* One inbound route, which publishes to `broker`. Clients use a Unix socket, so their bytes arrive as soon as they are written. */
typedef struct inbound {
        fixture f;
        bus broker;
        bridge_config *config; /* owned by `fleet` */
        bridge_fleet fleet;
        bridge_entries *entries;
        bridge_http_server *server;
        bridge_room_share other_body;
        char folder[32];
        struct sockaddr_un address;
        int clients[CLIENTS_MAX];
        size_t clients_n;
        char response[64];
} inbound;

static int open_inbound(cel_ctx *ctx, void *arg)
{
        inbound *t = arg;
        cel_listener *listener;

        CHECK_INT(bridge_fleet_open(ctx, t->config, &t->fleet), 0);
        CHECK_INT(bridge_entries_open(ctx, &t->fleet, &t->entries), 0);
        cel_transport_close(ctx, t->entries->outlets->transport);
        t->entries->outlets->transport = CEL_TAKE(t->broker.transport);
        CHECK_INT(cel_unix_listen(ctx, t->address.sun_path, &listener), 0);
        CHECK_INT(bridge_http_server_open(ctx, t->entries->tasks, listener, &t->entries->http->options,
                                          &t->server),
                  0);
        return 0;
}

static int close_inbound(cel_ctx *ctx, void *arg)
{
        inbound *t = arg;

        bridge_entries_close(ctx, t->entries);
        bridge_http_server_free(t->server);
        bridge_fleet_drain(ctx, &t->fleet, NULL);
        bridge_fleet_close(ctx, &t->fleet);
        return 0;
}

static void inbound_init(inbound *t, const char *route)
{
        char text[512];

        *t = (inbound){.f = fixture_new(),

                       .folder = "/tmp/celadon-test-XXXXXX",
                       .address.sun_family = AF_UNIX};
        setenv("CELADON_TEST_SECRET", "a secret", 1);
        snprintf(
                text, sizeof(text),
                "transport: memory://\nmem_max: 8MiB\nhttp: {listen: '127.0.0.1:0'}\nroutes: [{name: a, %s}]\n",
                route);
        t->config = test_parse_config(text, "");
        CHECK(mkdtemp(t->folder) != NULL);
        snprintf(t->address.sun_path, sizeof(t->address.sun_path), "%s/socket", t->folder);
        bus_init(&t->broker, &t->f);
        t->broker.only_counts = true;
        fixture_wait(&t->f, fixture_spawn(&t->f, "open", open_inbound, t));
        fixture_settle(&t->f);
}

static void release_other_body(inbound *t)
{
        if (t->other_body.room)
                bridge_room_set(&t->other_body, 0);
        fixture_settle(&t->f);
}

static void inbound_fini(inbound *t)
{
        while (t->clients_n > 0)
                close(t->clients[--t->clients_n]);
        release_other_body(t);
        fixture_wait(&t->f, fixture_spawn(&t->f, "close", close_inbound, t));
        bus_fini(&t->broker);
        fixture_free(&t->f);
        CHECK_INT(rmdir(t->folder), 0);
}

/* Another request's body occupies `bytes` of a budget. */
static void hold_other_body(inbound *t, bool is_signed, size_t bytes)
{
        t->other_body.room = is_signed ? &t->entries->strangers_room : &t->entries->room;
        bridge_room_set(&t->other_body, bytes);
}

static void send_bytes(inbound *t, int client, const char *bytes, size_t n)
{
        for (size_t at = 0; at < n; fixture_settle(&t->f)) {
                ssize_t sent = send(client, bytes + at, n - at, MSG_NOSIGNAL | MSG_DONTWAIT);

                CHECK(sent > 0);
                at += (size_t)sent;
        }
}

static int connect_and_send(inbound *t, const char *text)
{
        int client = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

        CHECK(t->clients_n < CLIENTS_MAX);
        t->clients[t->clients_n++] = client;
        CHECK_INT(connect(client, (const struct sockaddr *)&t->address, sizeof(t->address)), 0);
        fixture_settle(&t->f);
        send_bytes(t, client, text, strlen(text));
        return client;
}

static int send_headers(inbound *t, const char *headers, size_t body_bytes)
{
        cel_auto_free char *text = NULL;

        CHECK(asprintf(&text, REQUEST_LINE "%sContent-Length: %zu\r\n\r\n", headers, body_bytes) > 0);
        return connect_and_send(t, text);
}

/* A JSON array with `elements` zeros, padded to `bytes`. Returns the body, which is yours. */
static char *make_body(size_t elements, size_t bytes)
{
        char *body = malloc(bytes);

        CHECK(body != NULL);
        memset(body, ' ', bytes);
        for (size_t i = 0; i < elements; i++) {
                body[2 * i] = ',';
                body[2 * i + 1] = '0';
        }
        body[0] = '[';
        body[bytes - 1] = ']';
        return body;
}

static int post_array(inbound *t, const char *headers, size_t elements, size_t bytes)
{
        cel_auto_free char *body = make_body(elements, bytes);
        int client = send_headers(t, headers, bytes);

        send_bytes(t, client, body, bytes);
        return client;
}

static int post_small(inbound *t)
{
        return post_array(t, "", 1, 3);
}

/* "pending", "closed", "202", or an error's status, `code` and `stored`. */
static const char *read_response(inbound *t, int client)
{
        char text[2048] = "";
        ssize_t n = recv(client, text, sizeof(text) - 1, MSG_DONTWAIT);

        if (n <= 0)
                return n < 0 && errno == EAGAIN ? "pending" : "closed";
        const char *status = text + strlen("HTTP/1.1 "), *retry_after = strstr(text, "Retry-After: ");
        long retry_s = retry_after ? strtol(strchr(retry_after, ' '), NULL, 10) : 0;
        json_t *problem = json_loads(strchr(text, '{'), 0, NULL);
        const char *code, *stored;

        CHECK_INT(retry_s >= 1 && retry_s <= 5, strncmp(status, "503", 3) == 0);
        if (json_unpack(problem, "{s:s, s:s}", "code", &code, "stored", &stored) == 0)
                snprintf(t->response, sizeof(t->response), "%.3s %s %s", status, code, stored);
        else
                snprintf(t->response, sizeof(t->response), "%.3s", status);
        json_decref(problem);
        return t->response;
}

/* The response must not come a millisecond earlier. */
static const char *read_response_after(inbound *t, int client, int64_t ms)
{
        fixture_advance_ms(&t->f, ms - 1);
        CHECK_STR(read_response(t, client), "pending");
        fixture_advance_ms(&t->f, 1);
        return read_response(t, client);
}

/* --- Clients ---------------------------------------------------------------------------------- */

TEST(a_client_has_a_time_limit_for_each_part_of_a_request)
{
        static const struct {
                const char *sent;
                int64_t ms;
                const char *response;
        } rows[] = {
                {"", 620000, "closed"},
                {REQUEST_LINE, 10000, "408 slow no"},
                {REQUEST_LINE "Content-Length: 2\r\n\r\n[", 60000, "408 slow no"},
                {REQUEST_LINE "Transfer-Encoding: chunked\r\n\r\n1\r\n[\r\n", 60000, "408 slow no"},
        };
        inbound t;

        inbound_init(&t, PLAIN);
        for (size_t i = 0; i < COUNT(rows); i++)
                CHECK_STR(read_response_after(&t, connect_and_send(&t, rows[i].sent), rows[i].ms),
                          rows[i].response);
        CHECK_INT(t.broker.published_n, 0);
        inbound_fini(&t);
}

TEST(more_bytes_do_not_extend_the_time_limit_of_a_body)
{
        cel_auto_free char *half = make_body(0, 20000);
        inbound t;

        inbound_init(&t, PLAIN);
        int client = send_headers(&t, "", 40000);

        fixture_advance_ms(&t.f, 45000);
        send_bytes(&t, client, half, 20000);
        CHECK_STR(read_response_after(&t, client, 15000), "408 slow no");
        inbound_fini(&t);
}

TEST(request_headers_may_have_16_kib)
{
        const int longest = 16 * KIB - (int)strlen(REQUEST_LINE "X: \r\nContent-Length: 0\r\n\r\n");
        char header[16 * KIB];
        inbound t;

        inbound_init(&t, PLAIN);
        snprintf(header, sizeof(header), "X: %0*d\r\n", longest, 0);
        CHECK_STR(read_response(&t, send_headers(&t, header, 0)), "202");
        snprintf(header, sizeof(header), "X: %0*d\r\n", longest + 1, 0);
        CHECK_STR(read_response(&t, send_headers(&t, header, 0)), "431 head no");
        inbound_fini(&t);
}

TEST(a_body_above_max_message_is_rejected_before_it_is_read)
{
        static const struct {
                const char *route;
                unsigned max;
        } rows[] = {{PLAIN, 16 * MIB},
                    {SIGNED, MIB},
                    {"max_message: 4KiB, " PLAIN, 4 * KIB},
                    {"max_message: 2MiB, " SIGNED, 2 * MIB}};
        inbound t;

        for (size_t i = 0; i < COUNT(rows); i++) {
                inbound_init(&t, rows[i].route);
                CHECK_STR(read_response(&t, send_headers(&t, WRONG_SIGNATURE, rows[i].max)), "pending");
                CHECK_STR(read_response(&t, send_headers(&t, WRONG_SIGNATURE, rows[i].max + 1)),
                          "413 too_large no");
                CHECK_INT(bridge_entries_get_stats(t.entries).body_bytes, 0);
                inbound_fini(&t);
        }
}

/* --- Memory ----------------------------------------------------------------------------------- */

TEST(bodies_above_16_kib_share_half_of_mem_max_and_signed_webhooks_a_separate_eighth)
{
        static const struct {
                const char *route;
                bool other_is_signed;
                unsigned other_bytes, bytes;
                const char *response;
        } rows[] = {
                {PLAIN, false, MEM_MAX / 2, 16 * KIB + 1, "202"}, /* one body may exceed the budget */
                {PLAIN, false, MEM_MAX / 2 + 1, 16 * KIB + 1, "pending"},
                {PLAIN, false, MEM_MAX, 16 * KIB, "202"},
                {PLAIN, true, MEM_MAX, 16 * KIB + 1, "202"},
                {SIGNED, true, MEM_MAX / 8, 16 * KIB + 1, "401 credentials no"},
                {SIGNED, true, MEM_MAX / 8 + 1, 16 * KIB + 1, "pending"},
                {SIGNED, true, MEM_MAX, 16 * KIB, "401 credentials no"},
                {SIGNED, false, MEM_MAX, 16 * KIB + 1, "401 credentials no"},
        };
        inbound t;

        for (size_t i = 0; i < COUNT(rows); i++) {
                inbound_init(&t, rows[i].route);
                hold_other_body(&t, rows[i].other_is_signed, rows[i].other_bytes);
                CHECK_STR(read_response(&t, post_array(&t, WRONG_SIGNATURE, 0, rows[i].bytes)),
                          rows[i].response);
                CHECK_INT(bridge_entries_get_stats(t.entries).body_bytes, rows[i].other_bytes);
                inbound_fini(&t);
        }
}

TEST(a_request_waits_for_memory_until_its_timeout)
{
        inbound t;

        inbound_init(&t, PLAIN);
        hold_other_body(&t, false, MEM_MAX);
        CHECK_STR(read_response_after(&t, post_array(&t, "", 0, 20000), TIMEOUT_MS), "503 busy no");
        int client = post_array(&t, "", 0, 20000);

        CHECK_INT(t.broker.published_n, 0);
        release_other_body(&t);
        CHECK_STR(read_response(&t, client), "202");
        inbound_fini(&t);
}

TEST(a_client_that_pauses_for_half_a_second_loses_its_memory_to_a_waiting_request)
{
        cel_auto_free char *half = make_body(0, 20000);
        inbound t;

        inbound_init(&t, PLAIN);
        hold_other_body(&t, false, MEM_MAX / 2);
        int slow = send_headers(&t, "", 40000);

        send_bytes(&t, slow, half, 20000);
        int waiting = post_array(&t, "", 0, 20000);

        CHECK_STR(read_response_after(&t, slow, 500), "503 busy no");
        CHECK_STR(read_response(&t, waiting), "202");
        inbound_fini(&t);
}

TEST(a_body_that_grows_is_charged_until_its_publisher_confirm)
{
        static const struct {
                const char *route;
                bool is_compressed;
                size_t elements, bytes, charge_min;
        } rows[] = {
                {PLAIN, false, 1, 50000, 100000},
                {"match: [json:/0 exists], " PLAIN, true, 1, 100000, 100000},
                {"from: {http: /in}, to: {queue: q, transform: {set: {/0: ['{body}', '{body}', '{body}']}}}",
                 false, 1, 8000, 48000},
                {SPLIT, false, 100, 201, 100 * sizeof(bridge_incoming)},
        };
        inbound t;

        for (size_t i = 0; i < COUNT(rows); i++) {
                cel_auto_free char *plain = make_body(rows[i].elements, rows[i].bytes);
                bridge_text body = {.bytes_max = MIB};

                if (rows[i].is_compressed)
                        CHECK_INT(bridge_gzip(plain, rows[i].bytes, &body), 0);
                else
                        bridge_text_put(&body, plain, rows[i].bytes);
                inbound_init(&t, rows[i].route);
                CHECK_INT(cel_future_new(&t.broker.confirms), 0);
                int client =
                        send_headers(&t, rows[i].is_compressed ? "Content-Encoding: gzip\r\n" : "", body.n);

                send_bytes(&t, client, body.bytes, body.n);
                CHECK_STR(read_response(&t, client), "pending");
                CHECK(bridge_entries_get_stats(t.entries).body_bytes >= rows[i].charge_min);
                cel_future_complete(t.broker.confirms, 0, NULL);
                fixture_settle(&t.f);
                CHECK_STR(read_response(&t, client), "202");
                CHECK_INT(bridge_entries_get_stats(t.entries).body_bytes, 0);
                inbound_fini(&t);
                bridge_text_fini(&body);
        }
}

TEST(parsing_a_body_may_need_a_quarter_of_mem_max)
{
        inbound t;

        inbound_init(&t, "match: [json:/0 exists], " PLAIN);
        CHECK_STR(read_response(&t, post_array(&t, "", 1, MEM_MAX / 4 / 6)), "202");
        CHECK_STR(read_response(&t, post_array(&t, "", 1, MEM_MAX / 4 / 3)),
                  "413 too_large no"); /* three copies */
        CHECK_STR(read_response(&t, post_array(&t, "", 100000, 200001)), "413 too_large no");
        inbound_fini(&t);
}

TEST(the_messages_of_an_array_may_need_half_of_mem_max)
{
        enum { HEADER_BYTES = 15000, ELEMENTS = MEM_MAX / 2 / HEADER_BYTES };
        char header[HEADER_BYTES + 16];
        inbound t;

        snprintf(header, sizeof(header), "X: %0*d\r\n", HEADER_BYTES, 0);
        inbound_init(&t, SPLIT);
        CHECK_STR(read_response(&t, post_array(&t, header, ELEMENTS + 1, KIB)), "413 too_large no");
        CHECK_INT(t.broker.published_n, 0);
        CHECK_STR(read_response(&t, post_array(&t, header, ELEMENTS * 3 / 4, KIB)), "202");
        CHECK_INT(t.broker.published_n, ELEMENTS * 3 / 4);
        inbound_fini(&t);
}

/* --- The broker ------------------------------------------------------------------------------- */

static int occupy_conversion(cel_ctx *ctx, void *arg)
{
        const bridge_entry *entry = arg;

        CHECK_INT(cel_mutex_lock(ctx, entry->converting), 0);
        cel_sleep_ms(ctx, 1000);
        cel_mutex_unlock(ctx, entry->converting);
        return 0;
}

TEST(an_array_of_up_to_16_elements_does_not_wait_for_older_arrays)
{
        inbound t;

        inbound_init(&t, SPLIT);
        fixture_spawn(&t.f, "older array", occupy_conversion, bridge_entries_get(t.entries, 0));
        CHECK_STR(read_response(&t, post_array(&t, "", 16, KIB)), "202");
        CHECK_STR(read_response_after(&t, post_array(&t, "", 17, KIB), 1000), "202");
        inbound_fini(&t);
}

TEST(up_to_concurrency_requests_wait_for_a_publisher_confirm_until_their_timeout)
{
        static const char *const routes[] = {"concurrency: 2, " PLAIN, "concurrency: 2, " SPLIT};
        inbound t;

        for (size_t i = 0; i < COUNT(routes); i++) {
                inbound_init(&t, routes[i]);
                CHECK_INT(cel_future_new(&t.broker.confirms), 0);
                post_small(&t);
                int second = post_small(&t);

                CHECK_STR(read_response(&t, post_small(&t)), "503 busy no");
                CHECK_STR(read_response_after(&t, second, TIMEOUT_MS), "504 unconfirmed perhaps");
                CHECK_STR(read_response(&t, post_small(&t)), "pending");
                inbound_fini(&t);
        }
}

TEST(requests_wait_for_the_broker_during_the_first_3_seconds_of_each_outage)
{
        inbound t;

        inbound_init(&t, PLAIN);
        CHECK_INT(cel_future_new(&t.broker.up), 0);
        for (unsigned outage = 0; outage < 2; outage++) {
                t.broker.reports_outage = true;
                CHECK_STR(read_response_after(&t, post_small(&t), 3000), "503 away no");
                CHECK_STR(read_response(&t, post_small(&t)), "503 away no");
                t.broker.reports_outage = false;
                CHECK_STR(read_response(&t, post_small(&t)), "202");
        }
        inbound_fini(&t);
}

TEST(a_large_body_is_not_read_during_an_alarm)
{
        inbound t;

        inbound_init(&t, PLAIN);
        t.broker.blocked = true;
        CHECK_STR(read_response(&t, send_headers(&t, "", 16384)), "pending");
        CHECK_STR(read_response(&t, send_headers(&t, "", 16385)), "503 blocked no");
        inbound_fini(&t);
}

TEST(only_a_denied_publish_makes_the_route_fail_for_a_second)
{
        static const struct {
                int error;
                const char *response, *next_response;
        } rows[] = {
                {CEL_EACCESS, "503 unusable no", "503 unusable no"},
                {CEL_ENOTFOUND, "503 unusable no", "503 unusable no"},
                {CEL_EUNROUTABLE, "503 no_queue no", "202"},
                {CEL_ENACK, "503 refused no", "202"},
                {CEL_ETOOBIG, "413 too_large no", "202"},
        };
        inbound t;

        for (size_t i = 0; i < COUNT(rows); i++) {
                inbound_init(&t, PLAIN);
                t.broker.outcomes[0] = rows[i].error;
                CHECK_STR(read_response(&t, post_small(&t)), rows[i].response);
                fixture_advance_ms(&t.f, 999);
                CHECK_STR(read_response(&t, post_small(&t)), rows[i].next_response);
                fixture_advance_ms(&t.f, 1);
                CHECK_STR(read_response(&t, post_small(&t)), "202");
                inbound_fini(&t);
        }
}
