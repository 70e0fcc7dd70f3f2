/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/target.h"
#include "bridge/route/batch.h"
#include "bridge/route/retry.h"
#include "fixture.h"
#include "stub_api.h"
#include "test.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

enum { EVENTS_MAX = 32 };

struct world;

typedef struct event {
        struct world *world;
        char key[16], body[64];
        cel_message raw;
        cel_notification notification;
        bridge_delivery d;
        bridge_outcome outcome;
        cel_task *task;
} event;

typedef struct world {
        fixture f;
        stub_api api;
        int statuses[8];  /* of the answers, in their order; 0: other_status */
        int other_status; /* 0: 200 */
        bool rejoins;     /* an event that a split has left unsent makes its next attempt immediately */
        const char *body;
        bool garbles; /* the body of each answer */
        bool holds;   /* each answer waits for a turn of `answers` */
        sem_t answers;
        _Atomic unsigned asked;
        bridge_route_config config;
        bridge_route route;
        event events[EVENTS_MAX];
        unsigned events_n;
        unsigned attempts_n, counted, blamed; /* attempts of the next event */
        char url[64];
        const char *key_prefix;   /* NULL: "id-" */
        unsigned concurrency;     /* 0: 64 */
        unsigned batch_count_max; /* of the events that join */
} world;

static void answer(stub_api *api, unsigned n, char text[STUB_ANSWER_BYTES_MAX])
{
        world *w = api->arg;
        int status = n < 8 && w->statuses[n] ? w->statuses[n] : w->other_status;

        atomic_fetch_add(&w->asked, 1);
        if (w->holds)
                sem_wait(&w->answers);
        stub_api_write(text, status ? status : 200, "Content-Type: application/json\r\n",
                       w->body ? w->body : "");
        if (w->garbles)
                sprintf(text, "HTTP/1.1 %d \r\nTransfer-Encoding: chunked\r\n\r\nno chunk\r\n", status);
}

static int open_client(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return bridge_target_open(ctx, &w->config, NULL, &w->route.target);
}

static void world_init(world *w)
{
        w->f = fixture_new();
        sem_init(&w->answers, 0, 0);
        stub_api_start(&w->api, answer, w);
        snprintf(w->url, sizeof(w->url), "http://127.0.0.1:%u/", w->api.port);
        w->config = (bridge_route_config){
                .name = (char *)"a",
                .to = {.url = w->url, .method = (char *)"POST", .timeout_ms = 1000},
                .concurrency = w->concurrency ? w->concurrency : 64,
                .batch = {.count = 3, .bytes = 1000, .linger_ms = 100, .per_item.is_on = true},
        };
        w->route.config = &w->config;
        CHECK_INT(cel_event_new(&w->route.changed), 0);
        CHECK_INT(cel_future_new(&w->route.stop), 0);
        CHECK_INT(bridge_batcher_new(&w->config, &w->route.batcher), 0);
        CHECK_RESULT(fixture_spawn(&w->f, "opener", open_client, w), 0);
}

static void world_fini(world *w)
{
        for (unsigned i = 0; i < w->events_n; i++)
                CHECK(cel_future_done(cel_task_future(w->events[i].task)));
        bridge_target_free(w->route.target);
        bridge_batcher_free(w->route.batcher);
        cel_future_unref(w->route.stop);
        cel_event_free(w->route.changed);
        stub_api_stop(&w->api);
        sem_destroy(&w->answers);
        fixture_free(&w->f);
}

static int attempt(cel_ctx *ctx, void *arg)
{
        event *e = arg;
        cel_auto(bridge_request) *request = NULL;
        char why[BRIDGE_WHY_BYTES];
        bridge_event source = {.notification = &e->notification, .route = "a", .key = e->key};
        int r = bridge_request_new(&e->world->config, &source, why, &request);

        e->d.route = &e->world->route;
        e->d.notification = &e->notification;
        e->d.message = &e->raw;
        e->d.request = request;
        if (r < 0)
                return r;
        do
                r = bridge_batch_attempt(ctx, &e->d, &e->outcome);
        while (r == 0 && e->world->rejoins && e->outcome.verdict.class == BRIDGE_FREE);
        return r;
}

/* An event that is sent; it waits for its batch. */
static event *join(world *w, const char *body)
{
        event *e = &w->events[w->events_n];

        *e = (event){.world = w,
                     .d.batch_count_max = w->batch_count_max,
                     .d.attempts = {.history.n = w->attempts_n,
                                    .history.counted = w->counted,
                                    .history.blamed = w->blamed}};
        snprintf(e->key, sizeof(e->key), "%s%u", w->key_prefix ? w->key_prefix : "id-", ++w->events_n);
        snprintf(e->body, sizeof(e->body), "%s", body);
        memcpy(e->d.attempts.key, e->key, sizeof(e->key));
        e->raw = (cel_message){.body = e->body, .body_bytes = strlen(e->body)};
        e->notification = (cel_notification){
                .message_id = e->key, .text = e->body, .text_bytes = strlen(e->body), .raw = &e->raw};
        e->task = fixture_spawn(&w->f, "event", attempt, e);
        return e;
}

/* All of them have their outcomes. */
static void wait_for_all(world *w)
{
        for (unsigned i = 0; i < w->events_n; i++)
                fixture_wait(&w->f, w->events[i].task);
}

static void check_outcome(const event *e, int result, int status, bridge_class class)
{
        CHECK_RESULT(e->task, result);
        CHECK_INT(e->outcome.status, status);
        CHECK_INT(e->outcome.verdict.class, class);
        CHECK_INT(e->d.attempts.history.status, status);
}

TEST(a_full_batch_goes_at_once_in_the_order_in_which_its_events_joined)
{
        world w = {0};

        world_init(&w);
        join(&w, "{\"n\":1}");
        join(&w, "{\"n\":2}");
        join(&w, "{\"n\":3}");
        wait_for_all(&w);
        CHECK_INT(stub_api_requests_n(&w.api), 1);
        CHECK_STR(stub_api_body(&w.api, 0), "[{\"n\":1},{\"n\":2},{\"n\":3}]");
        for (unsigned i = 0; i < 3; i++) {
                check_outcome(&w.events[i], 0, 200, BRIDGE_OK);
                CHECK(w.events[i].d.attempts.history.first_ms > 0);
        }
        world_fini(&w);
}

TEST(a_batch_that_is_not_full_lingers)
{
        world w = {0};

        world_init(&w);
        join(&w, "{}");
        fixture_advance_ms(&w.f, 50);
        join(&w, "{}");
        fixture_advance_ms(&w.f, 49);
        CHECK(!cel_future_done(cel_task_future(w.events[0].task)));
        CHECK_INT(stub_api_requests_n(&w.api), 0);
        fixture_advance_ms(&w.f, 1); /* counted from its first event on */
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 0), "[{},{}]");
        world_fini(&w);
}

TEST(what_has_no_room_begins_another_batch_and_what_is_larger_than_any_goes_alone)
{
        world w = {0};

        world_init(&w);
        w.config.batch.bytes = 20;
        join(&w, "[1,2,3,4]");                /* 10 bytes with what follows it */
        join(&w, "[5,6,7,8,9,0]");            /* 14 */
        fixture_wait(&w.f, w.events[0].task); /* the second closed its batch */
        CHECK_PENDING(w.events[1].task);
        fixture_advance_ms(&w.f, 100);
        wait_for_all(&w);
        world_fini(&w);
        w = (world){0};
        world_init(&w);
        w.config.batch.bytes = 10;
        join(&w, "[1,2,3,4,5,6,7,8,9]");
        wait_for_all(&w);
        CHECK_INT(stub_api_requests_n(&w.api), 1);
        world_fini(&w);
}

TEST(a_route_that_stops_sends_what_it_has)
{
        world w = {0};

        world_init(&w);
        join(&w, "{}");
        cel_future_complete(w.route.stop, 0, NULL);
        wait_for_all(&w);
        check_outcome(&w.events[0], 0, 200, BRIDGE_OK);
        world_fini(&w);
}

TEST(one_line_each_is_one_line_whatever_breaks_it_had)
{
        world w = {0};
        char type[256];

        world_init(&w);
        w.config.batch.format = BRIDGE_BATCH_NDJSON;
        join(&w, "{\n \"n\": 1\r\n}");
        join(&w, "{}");
        join(&w, "[]");
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 0), "{  \"n\": 1  }\n{}\n[]\n");
        stub_api_header(&w.api, 0, "Content-Type", type);
        CHECK_STR(type, "application/x-ndjson");
        world_fini(&w);
}

TEST(an_array_may_stand_in_an_object)
{
        world w = {0};

        world_init(&w);
        w.config.batch.wrap = (char *)"my \"events\"";
        join(&w, "{\"n\":1}");
        join(&w, "{}");
        join(&w, "[]");
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 0), "{\"my \\\"events\\\"\":[{\"n\":1},{},[]]}");
        world_fini(&w);
}

TEST(the_same_events_in_the_same_order_have_the_same_key)
{
        world w = {0};
        char keys[3][256];

        world_init(&w);
        w.config.batch.count = 2;
        for (unsigned i = 0; i < 3; i++) {
                w.events_n = 0;
                join(&w, "{}");
                w.events_n += i == 2; /* another event */
                join(&w, "{}");
                fixture_wait(&w.f, w.events[0].task);
                fixture_wait(&w.f, w.events[w.events_n - 1].task);
                stub_api_header(&w.api, i, "Idempotency-Key", keys[i]);
        }
        CHECK(strncmp(keys[0], "batch-", 6) == 0);
        CHECK_INT(strlen(keys[0]), 6 + 32);
        CHECK_STR(keys[1], keys[0]);
        CHECK(strcmp(keys[2], keys[0]) != 0);
        w.events_n = 0;
        world_fini(&w);
}

TEST(a_batch_may_have_been_delivered_if_any_of_its_events_may_have_been)
{
        char value[256];
        world w = {0};

        world_init(&w);
        join(&w, "{}");
        join(&w, "{}")->d.attempts.history.maybe_delivered = true;
        join(&w, "{}");
        wait_for_all(&w);
        stub_api_header(&w.api, 0, "X-Celadon-Maybe-Delivered", value);
        CHECK_STR(value, "1");
        world_fini(&w);
}

TEST(each_half_of_a_batch_has_its_own_results)
{
        world w = {.statuses = {413}, .body = "[{\"status\": 201}, {\"status\": 422}]"};

        world_init(&w);
        w.config.batch.count = 4;
        for (unsigned i = 0; i < 4; i++)
                join(&w, "{}");
        wait_for_all(&w);
        for (unsigned i = 0; i < 4; i++)
                CHECK_INT(w.events[i].outcome.verdict.class, i % 2 ? BRIDGE_REJECT : BRIDGE_OK);
        world_fini(&w);
}

TEST(a_failure_is_that_of_all_and_the_breaker_hears_of_it_once)
{
        world w = {.statuses = {500}};

        world_init(&w);
        for (unsigned i = 0; i < 3; i++)
                join(&w, "{}");
        wait_for_all(&w);
        for (unsigned i = 0; i < 3; i++)
                check_outcome(&w.events[i], 0, 500, BRIDGE_RETRY);
        CHECK(!w.events[0].outcome.shared && w.events[1].outcome.shared && w.events[2].outcome.shared);
        world_fini(&w);
}

TEST(each_item_has_the_verdict_that_the_answer_has_for_it)
{
        world w = {.statuses = {207},
                   .body = "[{\"id\": \"id-2\", \"status\": 400}, {\"id\": \"id-1\", \"status\": \"RETRY\", "
                           "\"delay\": 5}]"};

        world_init(&w);
        for (unsigned i = 0; i < 3; i++)
                join(&w, "{}");
        wait_for_all(&w);
        check_outcome(&w.events[0], 0, 207, BRIDGE_RETRY);
        CHECK_INT(w.events[0].outcome.retry_after.ms, 5000);
        check_outcome(&w.events[1], 0, 400, BRIDGE_REJECT);
        CHECK_STR(w.events[1].d.attempts.history.error, "HTTP 207: {\"id\": \"id-2\", \"status\": 400}");
        check_outcome(&w.events[2], 0, 207, BRIDGE_RETRY); /* nothing is said of it */
        CHECK(w.events[2].d.attempts.history.maybe_delivered);
        CHECK(!w.events[1].d.attempts.history.maybe_delivered);
        for (unsigned i = 0; i < 3; i++)
                CHECK(!w.events[i].outcome.shared); /* the breaker hears of each */
        world_fini(&w);
}

TEST(a_207_that_says_nothing_is_no_success_where_the_route_listens)
{
        for (unsigned listens = 0; listens < 2; listens++) {
                world w = {.statuses = {207}, .body = "done"};

                world_init(&w);
                w.config.batch.per_item.is_on = listens;
                for (unsigned i = 0; i < 3; i++)
                        join(&w, "{}");
                wait_for_all(&w);
                check_outcome(&w.events[0], 0, 207, listens ? BRIDGE_RETRY : BRIDGE_OK);
                world_fini(&w);
        }
}

/* Send two events by a route with these settings. The caller frees the configuration after world_fini(). */
static bridge_config *send_two(world *w, const char *settings)
{
        bridge_config *config = NULL;
        char text[500];

        snprintf(
                text, sizeof(text),
                "{transport: rabbit://h/, routes: [{name: a, from: {queue: q}, to: {url: 'http://h/'}, %s}]}",
                settings);
        CHECK_INT(bridge_config_parse("f", text, strlen(text), NULL, NULL, &config), 0);
        world_init(w);
        w->config.verdicts = config->routes[0]->verdicts;
        w->config.batch = config->routes[0]->batch;
        w->config.batch.count = 2;
        join(w, "{\"order\": 71}");
        join(w, "{\"order\": \"o2\"}");
        wait_for_all(w);
        return config;
}

TEST(conditions_apply_to_each_result_by_position_if_the_ids_are_not_those_of_the_events)
{
        static const struct {
                const char *settings, *body;
                bridge_class first, second;
        } cases[] = {
                {"batch: {per_item: true}, answer: {reject: json:/error exists}",
                 "[{\"id\": \"id-2\", \"error\": 1}, {\"id\": \"row\", \"n\": 18446744073709551615}]",
                 BRIDGE_REJECT, BRIDGE_OK},
                {"batch: {per_item: /a/b}, answer: {ok: 'json: eq sent', throttle: body eq null}",
                 "{\"a\": {\"b\": [\"sent\", null]}}", BRIDGE_OK, BRIDGE_THROTTLE},
                {"batch: {per_item: /a}", "{\"a\": [{\"id\": \"x\", \"status\": 201}, {\"id\": \"y\"}]}",
                 BRIDGE_OK, BRIDGE_RETRY},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.body = cases[i].body};
                cel_auto(bridge_config) *config = send_two(&w, cases[i].settings);

                CHECK_INT(w.events[0].outcome.verdict.class, cases[i].first);
                CHECK_INT(w.events[1].outcome.verdict.class, cases[i].second);
                CHECK(!w.events[0].d.attempts.history.maybe_delivered);
                CHECK_INT(w.events[1].d.attempts.history.maybe_delivered,
                          cases[i].second == BRIDGE_RETRY); /* no status */
                world_fini(&w);
        }
}

/* The events have the keys 1 and 2, and the orders 71 and o2. RETRY is the verdict of an ambiguous result. */
TEST(results_are_matched_by_id_if_the_route_names_the_id_or_the_ids_are_exactly_the_keys)
{
        static const char named
                [] = "batch: {per_item: {results: /r, id: /a/ref, event_id: '{json:/order}'}}, answer: {reject: json:/error exists}",
           failures[] =
                   "batch: {per_item: {results: /r, id: /a/ref, event_id: '{json:/order}', missing: ok}}, answer: {reject: json:/error exists}";
        static const struct {
                const char *settings, *body;
                bridge_class first, second;
        } cases[] = {
                {"batch: {per_item: true}", "[{\"id\": 2, \"status\": 400}, {\"id\": 1, \"status\": 201}]",
                 BRIDGE_OK, BRIDGE_REJECT},
                {"batch: {per_item: true}, answer: {reject: json:/error exists}",
                 "[{\"id\": \"2\", \"error\": 1}, {\"id\": 1}]", BRIDGE_OK, BRIDGE_REJECT},
                {"batch: {per_item: true}", "[{\"id\": 2, \"status\": 400}, {\"id\": 3, \"status\": 201}]",
                 BRIDGE_REJECT, BRIDGE_OK},
                {"batch: {per_item: true}", "[{\"id\": 2, \"status\": 400}, {\"id\": 2, \"status\": 201}]",
                 BRIDGE_REJECT, BRIDGE_OK},
                {named, "{\"r\": [{\"a\": {\"ref\": \"o2\"}, \"error\": 1}, {\"a\": {\"ref\": \"71\"}}]}",
                 BRIDGE_OK, BRIDGE_REJECT},
                {named, "{\"r\": [{\"a\": {\"ref\": \"o2\"}}]}", BRIDGE_RETRY, BRIDGE_OK},
                {named, "{\"r\": [{\"a\": {\"ref\": 1}}, {\"a\": {\"ref\": 2}}]}", BRIDGE_RETRY,
                 BRIDGE_RETRY},
                {named,
                 "{\"r\": [{\"a\": {\"ref\": 71}}, {\"a\": {\"ref\": \"o2\"}}, {\"a\": {\"ref\": 71}, \"error\": 1}]}",
                 BRIDGE_REJECT, BRIDGE_OK},
                {failures, "{\"r\": [{\"a\": {\"ref\": 71}, \"error\": 1}]}", BRIDGE_REJECT, BRIDGE_OK},
                {failures,
                 "{\"r\": [{\"a\": {\"ref\": \"o2\"}, \"error\": 1}, {\"a\": {\"ref\": \"o2\"}, \"error\": 1}]}",
                 BRIDGE_OK, BRIDGE_REJECT},
                {failures, "{\"r\": []}", BRIDGE_OK, BRIDGE_OK},
                {failures,
                 "{\"r\": [{\"a\": {\"ref\": \"o2\"}, \"error\": 1}, {\"a\": {\"ref\": \"o3\"}, \"error\": 1}]}",
                 BRIDGE_RETRY, BRIDGE_REJECT},
                {failures, "{\"r\": [{\"a\": {\"ref\": null}, \"error\": 1}]}", BRIDGE_RETRY, BRIDGE_RETRY},
                {failures, "{\"r\": null}", BRIDGE_RETRY, BRIDGE_RETRY},
                {failures, "{}", BRIDGE_RETRY, BRIDGE_RETRY},
                {failures, "", BRIDGE_RETRY, BRIDGE_RETRY},
                {failures, "{\"r\": [", BRIDGE_RETRY, BRIDGE_RETRY},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.body = cases[i].body, .key_prefix = ""};
                cel_auto(bridge_config) *config = send_two(&w, cases[i].settings);

                CHECK_INT(w.events[0].outcome.verdict.class, cases[i].first);
                CHECK_INT(w.events[1].outcome.verdict.class, cases[i].second);
                CHECK_INT(w.events[0].d.attempts.history.maybe_delivered, cases[i].first == BRIDGE_RETRY);
                world_fini(&w);
        }
}

/* RETRY is the verdict of an ambiguous result. */
static void check_two(const char *settings, int status, const char *body, bridge_class first,
                      bridge_class second)
{
        world w = {.statuses = {status}, .body = body, .key_prefix = ""};
        cel_auto(bridge_config) *config = send_two(&w, settings);

        CHECK_INT(stub_api_requests_n(&w.api), 1);
        CHECK_INT(w.events[0].outcome.verdict.class, first);
        CHECK_INT(w.events[1].outcome.verdict.class, second);
        world_fini(&w);
}

TEST(an_error_status_without_results_acknowledges_no_event_whatever_the_settings)
{
        static const char *const routes[] = {
                "status: {4xx: ok, 500: ok}, batch: {per_item: true}",
                "status: {4xx: ok, 500: ok}, batch: {per_item: /r}, answer: {reject: json:/error exists}",
                "status: {4xx: ok, 500: ok}, batch: {per_item: {missing: ok}}",
                "status: {4xx: ok, 500: ok}, batch: {per_item: {results: /r, missing: ok, no_results: ok}}",
        };
        static const char *const bodies[] = {"",   "bad request", "{\"error\": 1}",
                                             "[]", "{\"r\": []}", "{\"r\": null}"};

        for (size_t i = 0; i < sizeof(routes) / sizeof(routes[0]); i++)
                for (size_t j = 0; j < sizeof(bodies) / sizeof(bodies[0]); j++)
                        check_two(routes[i], j % 2 ? 400 : 500, bodies[j], BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(routes[1], 400, "{\"r\": [{}, {\"error\": 1}]}", BRIDGE_OK, BRIDGE_REJECT);
        check_two(routes[0], 200, "{}", BRIDGE_OK, BRIDGE_OK);
}

TEST(a_list_of_failures_may_be_omitted_and_may_name_events_by_index)
{
        static const char route[] =
                "status: {400: ok}, batch: {per_item: {results: /r, index: /i, missing: ok, no_results: ok}}, answer: {reject: json:/error exists}";

        check_two(route, 200, "{\"kind\": 1}", BRIDGE_OK, BRIDGE_OK);
        check_two(route, 200, "{\"r\": null}", BRIDGE_OK, BRIDGE_OK);
        check_two(route, 204, "", BRIDGE_OK, BRIDGE_OK);
        check_two(route, 200, "{\"r\": [{\"i\": 0, \"error\": 1}]}", BRIDGE_REJECT, BRIDGE_OK);
        check_two(route, 200, "{\"r\": [{\"i\": 1, \"error\": 1}]}", BRIDGE_OK, BRIDGE_REJECT);
        check_two(route, 200, "{\"r\": [{\"i\": 2, \"error\": 1}]}", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 200, "{\"r\": [{\"id\": 1, \"error\": 1}]}", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 400, "{\"r\": [{\"i\": 0, \"error\": 1}]}", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 207, "{}", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 200, "{\"r\": {\"0\": 1}}", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 200, "[{\"i\": 0}]", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 200, "<html>", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 200, "", BRIDGE_RETRY, BRIDGE_RETRY);
        check_two(route, 200, "{\"r\": [", BRIDGE_RETRY, BRIDGE_RETRY);
}

TEST(an_index_counts_the_events_of_one_request_and_not_of_the_whole_batch)
{
        /* The second request is the first half, which has lost an event. */
        static const bridge_class verdicts[] = {BRIDGE_OK, [2] = BRIDGE_REJECT, BRIDGE_OK, BRIDGE_REJECT,
                                                BRIDGE_OK};
        world w = {.statuses = {413}, .body = "[{\"i\": 1, \"status\": 422}]"};

        world_init(&w);
        w.config.batch.count = 6;
        w.config.batch.per_item = (bridge_per_item_config){.is_on = true,
                                                           .is_by_id = true,
                                                           .missing_is_ok = true,
                                                           .index = {(char *[]){(char *)"i", NULL}, 1}};
        join(&w, "0");
        cel_task_cancel(join(&w, "1")->task);
        fixture_settle(&w.f);
        join(&w, "2");
        join(&w, "3");
        join(&w, "4");
        join(&w, "5");
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 1), "[0,2]");
        for (unsigned i = 0; i < 6; i++)
                CHECK(i == 1 || w.events[i].outcome.verdict.class == verdicts[i]);
        world_fini(&w);
}

TEST(a_failed_batch_leaves_each_event_its_own_maybe_delivered)
{
        world w = {.statuses = {500}};

        world_init(&w);
        for (unsigned i = 0; i < 3; i++)
                join(&w, "{}")->d.attempts.history.maybe_delivered = i == 1;
        wait_for_all(&w);
        for (unsigned i = 0; i < 3; i++)
                CHECK_INT(w.events[i].d.attempts.history.maybe_delivered, i == 1);
        world_fini(&w);
}

TEST(results_that_are_missing_or_unreadable_are_ambiguous_and_the_batch_is_not_halved)
{
        static const char named[] =
                "on_ambiguous: reject, batch: {per_item: /items}, answer: {reject: json:/error exists}",
                          own[] = "on_ambiguous: reject, batch: {per_item: true}";
        static const struct {
                const char *settings, *body; /* NULL: the body breaks off */
        } cases[] = {
                {named, "{\"items\": [{}]}"},
                {named, "{\"items\": [{}, {}, {}]}"},
                {named, "{\"error\": 1}"},
                {named, ""},
                {own, "[{\"status\": 200}, {\"status\": 200}"},
                {own, NULL},
                {"on_ambiguous: reject, body_verdict: true, batch: {}", NULL},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.statuses = {200}, .body = cases[i].body, .garbles = !cases[i].body};
                cel_auto(bridge_config) *config = send_two(&w, cases[i].settings);

                CHECK_INT(stub_api_requests_n(&w.api), 1);
                for (unsigned j = 0; j < 2; j++) {
                        check_outcome(&w.events[j], 0, 200, BRIDGE_REJECT);
                        CHECK(w.events[j].outcome.verdict.ambiguous &&
                              w.events[j].d.attempts.history.maybe_delivered);
                }
                world_fini(&w);
        }
}

TEST(a_batch_that_is_too_large_is_halved_and_sent_again)
{
        world w = {.statuses = {413, 413, 200, 413, 200}};

        world_init(&w);
        w.config.batch.count = 4;
        join(&w, "[1]");
        join(&w, "[2]");
        join(&w, "[3]");
        join(&w, "[4]");
        wait_for_all(&w);
        CHECK_INT(stub_api_requests_n(&w.api), 5);
        CHECK_STR(stub_api_body(&w.api, 0), "[[1],[2],[3],[4]]");
        CHECK_STR(stub_api_body(&w.api, 1), "[[1],[2]]");
        CHECK_STR(stub_api_body(&w.api, 2), "[[1]]");
        CHECK_STR(stub_api_body(&w.api, 3), "[[2]]");
        CHECK_STR(stub_api_body(&w.api, 4), "[[3],[4]]");
        check_outcome(&w.events[0], 0, 200, BRIDGE_OK);
        check_outcome(&w.events[1], 0, 413, BRIDGE_REJECT); /* one that is too large alone */
        check_outcome(&w.events[2], 0, 200, BRIDGE_OK);
        world_fini(&w);
}

TEST(a_batch_that_is_refused_is_halved_until_the_event_is_found_that_is_to_blame)
{
        world w = {.statuses = {422, 200, 422, 422, 200}};

        world_init(&w);
        w.config.batch.count = 4;
        for (unsigned i = 0; i < 4; i++)
                join(&w, "{}");
        wait_for_all(&w);
        CHECK_INT(stub_api_requests_n(&w.api), 5);
        check_outcome(&w.events[0], 0, 200, BRIDGE_OK);
        check_outcome(&w.events[1], 0, 200, BRIDGE_OK);
        check_outcome(&w.events[2], 0, 422, BRIDGE_REJECT);
        check_outcome(&w.events[3], 0, 200, BRIDGE_OK);
        world_fini(&w);
}

TEST(a_batch_is_halved_also_if_only_the_status_of_its_refusal_can_be_read)
{
        world w = {.statuses = {400, 200, 400}, .garbles = true};

        world_init(&w);
        w.config.batch.per_item.is_on = false;
        w.config.batch.count = 2;
        join(&w, "{}");
        join(&w, "{}");
        wait_for_all(&w);
        check_outcome(&w.events[0], 0, 200, BRIDGE_OK);
        check_outcome(&w.events[1], 0, 400, BRIDGE_REJECT);
        world_fini(&w);
}

TEST(an_event_that_is_refused_again_and_again_goes_alone)
{
        world w = {0};

        world_init(&w);
        join(&w, "[1]");
        w.counted = 2;
        join(&w, "[2]");
        w.counted = 0;
        fixture_wait(&w.f, w.events[1].task);
        CHECK_STR(stub_api_body(&w.api, 0), "[[2]]");
        join(&w, "[3]");
        join(&w, "[4]");
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 1), "[[1],[3],[4]]");
        world_fini(&w);
}

TEST(an_event_that_is_throttled_repeatedly_is_sent_alone_except_after_a_429)
{
        for (int status = 429; status <= 502; status += 502 - 429) {
                world w = {.statuses = {status}, .blamed = 4};

                world_init(&w);
                fixture_wait(&w.f, join(&w, "1")->task);
                join(&w, "2");
                join(&w, "3");
                join(&w, "4");
                wait_for_all(&w);
                CHECK_INT(stub_api_requests_n(&w.api), status == 429 ? 2 : 4);
                world_fini(&w);
        }
}

TEST(possible_poison_messages_share_a_batch_only_with_each_other)
{
        world w = {0};

        world_init(&w);
        for (unsigned i = 0; i < 4; i++) {
                w.attempts_n = (unsigned[]){0, 3, 1, 4}[i];
                w.counted = i == 2;
                join(&w, (char[]){(char)('0' + i), 0});
                fixture_advance_ms(&w.f, 10);
        }
        fixture_advance_ms(&w.f, 60);
        fixture_wait(&w.f, w.events[0].task);
        CHECK_STR(stub_api_body(&w.api, 0), "[0,1]");
        fixture_advance_ms(&w.f, 20);
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 1), "[2,3]");
        world_fini(&w);
}

TEST(who_gives_up_is_not_sent)
{
        world w = {0};

        world_init(&w);
        join(&w, "[1]");
        join(&w, "[2]");
        cel_task_cancel(w.events[1].task);
        fixture_settle(&w.f);
        CHECK_RESULT(w.events[1].task, CEL_ECANCELED);
        join(&w, "[3]"); /* the third that joined: the batch is full */
        wait_for_all(&w);
        CHECK_STR(stub_api_body(&w.api, 0), "[[1],[3]]");
        world_fini(&w);
}

TEST(a_leader_that_gives_up_ends_the_batch_and_nothing_counts)
{
        world w = {0};

        world_init(&w);
        join(&w, "[1]");
        join(&w, "[2]");
        cel_task_cancel(w.events[0].task);
        fixture_settle(&w.f);
        CHECK_RESULT(w.events[0].task, CEL_ECANCELED);
        CHECK_RESULT(w.events[1].task, CEL_ECANCELED);
        CHECK_INT(w.events[1].d.attempts.history.first_ms, 0);
        join(&w, "[3]"); /* leads another one */
        fixture_advance_ms(&w.f, 100);
        fixture_wait(&w.f, w.events[2].task);
        CHECK_STR(stub_api_body(&w.api, 0), "[[3]]");
        world_fini(&w);
}

static void turn_until_asked(world *w, unsigned n)
{
        while (atomic_load(&w->asked) < n)
                fixture_settle(&w->f);
}

TEST(who_goes_while_a_batch_is_under_way_changes_nobody_elses_answer)
{
        world w = {.holds = true, .body = "[{\"status\": 200}, {\"status\": 400}, {\"status\": 503}]"};

        world_init(&w);
        for (unsigned i = 0; i < 3; i++)
                join(&w, "{}");
        turn_until_asked(&w, 1);
        cel_task_cancel(w.events[1].task);
        fixture_settle(&w.f);
        CHECK_RESULT(w.events[1].task, CEL_ECANCELED);
        sem_post(&w.answers);
        wait_for_all(&w);
        check_outcome(&w.events[0], 0, 200, BRIDGE_OK);
        check_outcome(&w.events[2], 0, 503, BRIDGE_THROTTLE);
        world_fini(&w);
}

TEST(an_answer_that_came_is_heard_though_the_rest_of_its_batch_is_cut)
{
        world w = {.holds = true, .statuses = {413, 200}};

        world_init(&w);
        w.config.batch.count = 2;
        w.config.batch.per_item.is_on = false;
        sem_post(&w.answers);
        sem_post(&w.answers);
        join(&w, "[1]");
        join(&w, "[2]");
        turn_until_asked(&w, 3); /* the second half is under way */
        cel_task_cancel(w.events[0].task);
        fixture_settle(&w.f);
        check_outcome(&w.events[0], 0, 200, BRIDGE_OK);
        CHECK_RESULT(w.events[1].task, CEL_ECANCELED);
        sem_post(&w.answers);
        world_fini(&w);
}

/* --- A 4xx that `status` maps to `ok` --------------------------------------------------------- */

TEST(an_accepted_4xx_splits_a_batch_except_for_400_and_per_item)
{
        static const struct {
                const char *settings;
                int status;
                const char *body;
                size_t requests;
        } cases[] = {
                {"status: {409: ok}, batch: {}", 409, "", 3},
                {"status: {4xx: ok}, batch: {}", 401, "", 3},
                {"status: {4xx: ok}, batch: {}", 499, "", 3},
                {"status: {409: ok}, batch: {}, body_verdict: true", 200, "{\"status\": 409}", 3},
                {"status: {4xx: ok}, batch: {}", 400, "", 1},
                {"status: {500: ok}, batch: {}", 500, "", 1},
                {"status: {409: retry}, batch: {}", 409, "", 1},
                {"status: {409: ok}, batch: {per_item: true}", 409, "[{\"status\": 409}, {\"status\": 201}]",
                 1},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.statuses = {cases[i].status}, .body = cases[i].body};
                cel_auto(bridge_config) *config = send_two(&w, cases[i].settings);

                CHECK_INT(stub_api_requests_n(&w.api), cases[i].requests);
                world_fini(&w);
        }
}

/* Fill one batch of a route with `status: {409: ok}`. Each event's body is its position. */
static void join_with_409_as_ok(world *w, unsigned count)
{
        static bridge_status_rule rule = {409, 409, BRIDGE_OK};
        char body[16];

        world_init(w);
        w->config.verdicts = (bridge_verdict_config){.rules = &rule, .rules_n = 1};
        w->config.batch.per_item.is_on = false;
        w->config.batch.count = count;
        for (unsigned i = 0; i < count; i++) {
                snprintf(body, sizeof(body), "%u", i);
                join(w, body);
        }
}

TEST(a_409_acknowledges_only_the_duplicate_of_a_batch)
{
        world w = {.statuses = {409, 503, 409, 409, 201}};

        join_with_409_as_ok(&w, 4);
        wait_for_all(&w);
        check_outcome(&w.events[0], 0, 503, BRIDGE_THROTTLE);
        check_outcome(&w.events[1], 0, 503, BRIDGE_THROTTLE);
        check_outcome(&w.events[2], 0, 409, BRIDGE_OK);
        check_outcome(&w.events[3], 0, 201, BRIDGE_OK);
        world_fini(&w);
}

TEST(a_batch_of_n_duplicates_needs_2n_minus_1_requests)
{
        enum { N = 25 };
        world w = {.other_status = 409};

        join_with_409_as_ok(&w, N);
        wait_for_all(&w);
        CHECK_INT(stub_api_requests_n(&w.api), 2 * N - 1);
        for (unsigned i = 0; i < N; i++)
                check_outcome(&w.events[i], 0, 409, BRIDGE_OK);
        world_fini(&w);
}

TEST(a_split_that_times_out_continues_with_its_halves_or_with_smaller_batches_after_earlier_attempts)
{
        enum { N = 8, LATENCY_MS = 600 };
        /* Two requests leave ranges of 2, 2 and 4 events. */
        static const struct {
                unsigned earlier_attempts, requests;
        } cases[] = {{0, 2 * N - 1}, {1, 2 + 4 + 2 * 3}, {100, 2 + N}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.other_status = 409,
                           .holds = true,
                           .rejoins = true,
                           .attempts_n = cases[i].earlier_attempts};

                join_with_409_as_ok(&w, N);
                for (unsigned request = 1; request <= 2; request++) {
                        turn_until_asked(&w, request);
                        fixture_advance_ms(&w.f, LATENCY_MS);
                        sem_post(&w.answers);
                }
                for (unsigned j = 0; j < STUB_REQUESTS_MAX; j++)
                        sem_post(&w.answers);
                wait_for_all(&w);
                CHECK_INT(stub_api_requests_n(&w.api), cases[i].requests);
                for (unsigned j = 0; j < N; j++)
                        check_outcome(&w.events[j], 0, 409, BRIDGE_OK);
                world_fini(&w);
        }
}

TEST(a_split_that_times_out_again_causes_no_backoff_and_does_not_count_toward_max_attempts)
{
        world w = {.other_status = 409, .holds = true};
        event *unsent = &w.events[1];

        join_with_409_as_ok(&w, 2);
        w.config.has_attempts_max = true;
        w.config.attempts_max = 1;
        w.config.age_ms_max = w.config.backoff_ms_base = w.config.backoff_ms_cap = 60000;
        unsent->d.attempts.history.n = unsent->d.attempts.history.free_in_a_row = 3;
        for (unsigned request = 1; request <= 2; request++) {
                turn_until_asked(&w, request);
                fixture_advance_ms(&w.f, 600);
                sem_post(&w.answers);
        }
        wait_for_all(&w);
        bridge_decision decision = bridge_decide(&w.config, &unsent->d.attempts, &unsent->outcome,
                                                 &(bridge_diagnosis){0}, 1200, 0);

        CHECK_INT(decision.step, BRIDGE_STEP_AGAIN);
        CHECK_INT(decision.wait_ms, 0);
        world_fini(&w);
}

TEST(a_409_does_not_acknowledge_the_last_member_after_the_duplicate_has_left)
{
        world w = {.statuses = {409, 201}, .holds = true};

        join_with_409_as_ok(&w, 2);
        turn_until_asked(&w, 1);
        cel_task_cancel(w.events[1].task);
        fixture_settle(&w.f);
        sem_post(&w.answers);
        sem_post(&w.answers);
        wait_for_all(&w);
        check_outcome(&w.events[0], 0, 201, BRIDGE_OK);
        world_fini(&w);
}

/* --- Batches that continue a split ------------------------------------------------------------ */

/* A route with one permit, whose first event is in flight while the second event waits for the permit. */
static void wait_for_the_only_permit(world *w)
{
        *w = (world){.holds = true, .concurrency = 5, .batch_count_max = 1};
        world_init(w);
        join(w, "1");
        join(w, "2");
        turn_until_asked(w, 1);
}

static void respond_to_all(world *w)
{
        for (unsigned i = 0; i < w->events_n; i++)
                sem_post(&w->answers);
        wait_for_all(w);
}

TEST(a_batch_that_has_waited_for_its_permit_is_sent_only_if_the_route_still_sends)
{
        enum { SENDS, STOPPED, PAUSED, RETRY_AFTER, CASES };

        for (int state = 0; state < CASES; state++) {
                world w;

                wait_for_the_only_permit(&w);
                if (state == STOPPED)
                        cel_future_complete(w.route.stop, 0, NULL);
                if (state == RETRY_AFTER)
                        w.route.breaker.paused_until = CEL_TIME_NEVER;
                w.route.paused = state == PAUSED;
                respond_to_all(&w);
                CHECK_RESULT(w.events[1].task, state == SENDS ? 0 : CEL_EAGAIN);
                CHECK_INT(stub_api_requests_n(&w.api), state == SENDS ? 2 : 1);

                event *probe = join(&w, "3"); /* finds the permit free again */
                respond_to_all(&w);
                check_outcome(probe, 0, 200, BRIDGE_OK);
                world_fini(&w);
        }
}

TEST(the_wait_for_a_permit_ends_after_the_timeout_without_an_attempt)
{
        world w;

        wait_for_the_only_permit(&w);
        event *last = join(&w, "3");
        fixture_advance_ms(&w.f, 600);
        sem_post(&w.answers);
        turn_until_asked(&w, 2);
        fixture_advance_ms(&w.f, 399);
        CHECK_PENDING(last->task);
        fixture_advance_ms(&w.f, 1);
        CHECK_RESULT(last->task, CEL_EAGAIN);
        CHECK_INT(last->d.attempts.history.first_ms, 0);
        respond_to_all(&w);
        CHECK_INT(stub_api_requests_n(&w.api), 2);
        world_fini(&w);
}
