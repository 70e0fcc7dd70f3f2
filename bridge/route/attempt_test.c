/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/attempt.h"

#include "bridge/request/prepare.h"
#include "bridge/route/consumer_control.h"
#include "bridge/route/test_route.h"
#include "fixture.h"
#include "stub_api.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

/* A call of a route to a server that is not there. */
typedef struct world {
        fixture f;
        bridge_route_config config;
        bridge_route route;
        bridge_caller caller;
        bridge_delivery d;
        int64_t deadline_ms; /* from the beginning on; 0: the caller says none */
} world;

static void world_init(world *w, int64_t deadline_ms)
{
        *w = (world){.f = fixture_new(),
                     .config = {.name = (char *)"a",
                                .from = {.kind = BRIDGE_FROM_QUEUE, .reply = true},
                                .to = {.url = (char *)"http://127.0.0.1:1/",
                                       .method = (char *)"POST",
                                       .timeout_ms = 3000},
                                .verdicts.reject_ambiguous = true,
                                .concurrency = 16,
                                .attempts_max = 100,
                                .age_ms_max = 3600 * 1000,
                                .backoff_ms_base = 1000,
                                .backoff_ms_cap = 1000,
                                .message_bytes_max = 1000},
                     .deadline_ms = deadline_ms};
        test_route_init(&w->route, &w->config, 1000, 1000);
}

static void world_fini(world *w)
{
        test_route_fini(&w->route);
        fixture_free(&w->f);
}

static int call_with(cel_ctx *ctx, world *w, const cel_notification *n)
{
        cel_auto(bridge_request) *request = NULL;
        bridge_event came = {.notification = n, .route = "a"};
        bridge_reason reason;
        int r = bridge_prepare(ctx, NULL, w->route.config, &came, &w->d.attempts, &reason, &request);

        w->d.route = &w->route;
        w->d.notification = n;
        w->d.message = n->raw;
        w->d.request = request;
        return r < 0 ? r : bridge_call(ctx, &w->d);
}

static int call(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        cel_message raw = {.body = "{}", .body_bytes = 2};
        cel_notification n = {.message_id = "id", .text = "{}", .text_bytes = 2, .raw = &raw};
        int r = bridge_target_open(ctx, &w->config, NULL, &w->route.target);

        if (r < 0)
                return r;
        w->caller.deadline = w->deadline_ms ? cel_time_add_ms(cel_ctx_now(ctx), w->deadline_ms)
                                            : CEL_TIME_NEVER;
        w->d.attempts.caller = &w->caller;
        r = call_with(ctx, w, &n);
        bridge_target_free(w->route.target);
        return r;
}

TEST(a_call_is_tried_until_the_next_attempt_would_come_too_late)
{
        world w;

        world_init(&w, 2500);
        cel_task *task = fixture_spawn(&w.f, "call", call, &w);
        CHECK_PENDING(task);
        for (int i = 0; i < 5; i++)
                fixture_advance_ms(&w.f, 500);
        CHECK_RESULT(task, 0);
        CHECK(w.d.attempts.history.n >= 2);
        CHECK(!w.caller.answer && !w.caller.ok);
        CHECK(strstr(w.d.attempts.history.error, "127.0.0.1"));
        world_fini(&w);
}

TEST(a_call_without_a_deadline_has_that_of_one_attempt)
{
        world w;

        world_init(&w, 0);
        cel_time timeout = cel_time_add_ms(cel_clock_now(w.f.clock), w.config.to.timeout_ms);
        cel_task *task = fixture_spawn(&w.f, "call", call, &w);
        CHECK_PENDING(task);
        CHECK_INT(w.caller.deadline.ns, timeout.ns);
        fixture_advance_ms(&w.f, w.config.to.timeout_ms);
        CHECK_RESULT(task, 0);
        world_fini(&w);
}

TEST(a_call_ends_when_the_bridge_stops)
{
        world w;

        world_init(&w, 60000);
        cel_task *task = fixture_spawn(&w.f, "call", call, &w);
        CHECK_PENDING(task);
        cel_future_complete(w.route.stop, 0, NULL);
        bridge_route_wake(&w.route);
        fixture_settle(&w.f);
        CHECK_RESULT(task, CEL_ECANCELED);
        world_fini(&w);
}

TEST(a_call_that_nobody_else_can_answer_is_made_even_then_but_once)
{
        world w;

        world_init(&w, 60000);
        w.caller.accepted = true;
        cel_future_complete(w.route.stop, 0, NULL);
        cel_task *task = fixture_spawn(&w.f, "call", call, &w);
        fixture_settle(&w.f);
        CHECK_RESULT(task, CEL_ECANCELED);
        CHECK_INT(w.d.attempts.history.n, 1);
        world_fini(&w);
}

static int timeouts(cel_ctx *ctx, void *arg)
{
        bridge_route_config config = {.to.timeout_ms = 1000, .verdicts.reject_ambiguous = true};
        bridge_caller caller = {.deadline = cel_time_add_ms(cel_ctx_now(ctx), 5000)};

        (void)arg;
        CHECK_INT(bridge_call_timeout_ms(ctx, &config, &caller), 5000);
        config.verdicts.reject_ambiguous = false; /* another attempt may be worth the time */
        CHECK_INT(bridge_call_timeout_ms(ctx, &config, &caller), 1000);
        caller.deadline = cel_ctx_now(ctx);
        CHECK_INT(bridge_call_timeout_ms(ctx, &config, &caller), 1);
        return 0;
}

TEST(an_attempt_may_take_as_long_as_the_caller_waits_unless_there_may_be_another)
{
        fixture f = fixture_new();

        CHECK_RESULT(fixture_spawn(&f, "timeouts", timeouts, NULL), 0);
        fixture_free(&f);
}

/* --- Answers ---------------------------------------------------------------------------------- */

/* A server that answers one status after the other, the last one again. */
typedef struct answers {
        world w;
        stub_api api;
        char url[64];
        const int *statuses;
} answers;

static void answer(stub_api *api, unsigned n, char text[STUB_ANSWER_BYTES_MAX])
{
        const answers *a = api->arg;
        unsigned i = 0;

        while (i < n && a->statuses[i + 1])
                i++;
        stub_api_write(text, a->statuses[i], "", "said");
}

static void check_answered(const int *statuses, bool retry_ambiguous, int expected_status, bool expected_ok,
                           unsigned expected_requests)
{
        static answers a;
        size_t n;

        a.statuses = statuses;
        world_init(&a.w, 60000);
        stub_api_start(&a.api, answer, &a);
        snprintf(a.url, sizeof(a.url), "http://127.0.0.1:%u/", a.api.port);
        a.w.config.to.url = a.url;
        a.w.config.verdicts.reject_ambiguous = !retry_ambiguous;
        a.w.config.backoff_ms_base = a.w.config.backoff_ms_cap = 0;
        cel_task *task = fixture_spawn(&a.w.f, "call", call, &a.w);
        fixture_wait(&a.w.f, task);
        CHECK_RESULT(task, 0);
        CHECK_INT(a.w.d.attempts.history.status, expected_status);
        CHECK_INT(a.w.caller.ok, expected_ok);
        CHECK_INT(cel_http_response_status(a.w.caller.answer), expected_status);
        CHECK_BYTES(cel_http_response_body(a.w.caller.answer, &n), "said", 4);
        CHECK_INT(stub_api_requests_n(&a.api), expected_requests);
        CHECK((a.w.route.failures > 0) == (expected_status >= 500));
        bridge_caller_fini(&a.w.caller);
        stub_api_stop(&a.api);
        world_fini(&a.w);
}

TEST(what_the_api_answers_is_told_and_4xx_is_no_failure_of_the_route)
{
        check_answered((const int[]){200, 0}, false, 200, true, 1);
        check_answered((const int[]){400, 0}, false, 400, false, 1);
        check_answered((const int[]){404, 200, 0}, false, 404, false, 1);
        check_answered((const int[]){404, 200, 0}, true, 404, false, 1);
        check_answered((const int[]){409, 200, 0}, false, 409, false, 1);
        check_answered((const int[]){429, 200, 0}, false, 429, false, 1);
}

TEST(a_call_is_made_again_only_where_the_api_has_not_acted_or_may_act_twice)
{
        check_answered((const int[]){503, 425, 200, 0}, false, 200, true, 3);
        check_answered((const int[]){500, 200, 0}, false, 500, false, 1);
        check_answered((const int[]){502, 200, 0}, false, 502, false, 1);
        check_answered((const int[]){504, 500, 200, 0}, true, 200, true, 3);
        check_answered((const int[]){501, 200, 0}, true, 501, false,
                       1); /* who waits hears of a refusal at once */
}
