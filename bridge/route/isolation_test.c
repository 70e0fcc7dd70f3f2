/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/isolation.h"

#include "bridge/route/delivery.h"
#include "bridge/route/test_route.h"
#include "fixture.h"
#include "test.h"

#include <stdio.h>

/* Run `test` as a task, with a route whose isolation key is the event type. */
static void run_with_route(cel_task_fn test)
{
        fixture f = fixture_new();
        bridge_route_config config = {.name = (char *)"a", .concurrency = 16, .to.timeout_ms = 1000};
        bridge_route route = {0};
        bridge_template_error error;

        CHECK_INT(bridge_template_parse("{event_type}", BRIDGE_TEMPLATE_DATA, &error,
                                        &config.flow.isolation_key),
                  0);
        test_route_init(&route, &config, 5000, 60000);
        route.isolation = bridge_isolation_new(&route);
        CHECK(route.isolation != NULL);
        cel_task *task = fixture_spawn(&f, "test", test, &route);

        while (!cel_future_done(cel_task_future(task)))
                fixture_advance_ms(&f, 1);
        bridge_isolation_free(route.isolation);
        bridge_template_free(config.flow.isolation_key);
        test_route_fini(&route);
        fixture_free(&f);
}

/* An attempt of an event of `key` gets `status`; 0: the connection is refused. */
static bridge_diagnosis attempt(cel_ctx *ctx, bridge_route *route, const char *key, bridge_attempts *attempts,
                                int status)
{
        const cel_notification n = {.event_type = key, .raw = &(cel_message){0}};
        bridge_outcome outcome = {.status = status,
                                  .verdict = {.class = BRIDGE_RETRY, .no_connection = true}};

        cel_sleep_ms(ctx, 1);
        cel_time now = cel_ctx_now(ctx);
        bridge_delivery d = {.route = route, .attempts = *attempts, .flight.sent.at = now};

        if (status > 0)
                outcome.verdict = bridge_verdict_of_status(&route->config->verdicts, status);
        CHECK_INT(bridge_tenant_enter(&d, &(bridge_event){.notification = &n}), 0);
        bridge_tenant_send(&d, now);
        bridge_diagnosis diagnosis = bridge_tenant_record(ctx, &d, &outcome);

        bridge_tenant_leave(&d, now);
        attempts->history.n++;
        attempts->history.last_failed = now;
        return diagnosis;
}

/* The first attempt of a new event. */
static void request(cel_ctx *ctx, bridge_route *route, const char *key, int status)
{
        attempt(ctx, route, key, &(bridge_attempts){0}, status);
}

static int fail_between_successes(cel_ctx *ctx, void *route)
{
        bridge_attempts event = {0};

        attempt(ctx, route, "broken", &event, 500);
        request(ctx, route, "healthy", 200);
        bridge_diagnosis diagnosis = attempt(ctx, route, "broken", &event, 500);

        CHECK(diagnosis.is_failure && !diagnosis.is_suspect && !diagnosis.is_attributed);
        request(ctx, route, "broken", 200);
        CHECK(attempt(ctx, route, "broken", &event, 500).is_attributed);
        return 0;
}

TEST(only_a_success_of_the_same_key_makes_a_failure_count)
{
        run_with_route(fail_between_successes);
}

static int fail_then_disconnect(cel_ctx *ctx, void *arg)
{
        bridge_route *route = arg;

        request(ctx, route, "broken", 503);
        request(ctx, route, "healthy", 200);
        for (int i = 0; i < BRIDGE_UNREACHABLE_MAX; i++)
                request(ctx, route, "healthy", 0);
        CHECK(bridge_breaker_only_probes(&route->breaker));
        request(ctx, route, "broken", 503);
        CHECK(!bridge_breaker_only_probes(&route->breaker));
        return 0;
}

TEST(a_failing_keys_response_shows_that_the_api_is_reachable_again)
{
        run_with_route(fail_then_disconnect);
}

static bool wait_ages(cel_ctx *ctx, bridge_route *route, const char *key)
{
        const cel_notification n = {.event_type = key, .raw = &(cel_message){0}};
        bridge_delivery d = {.route = route};

        CHECK_INT(bridge_tenant_enter(&d, &(bridge_event){.notification = &n}), 0);
        bool ages = bridge_tenant_wait_ages(&d, cel_ctx_now(ctx));

        bridge_tenant_leave(&d, cel_ctx_now(ctx));
        return ages;
}

static int fail_all_keys(cel_ctx *ctx, void *route)
{
        request(ctx, route, "healthy", 200);
        for (int i = 0; i < 20; i++)
                request(ctx, route, "broken", 500);
        request(ctx, route, "healthy", 500);
        CHECK(!wait_ages(ctx, route, "broken"));
        request(ctx, route, "healthy", 200);
        CHECK(wait_ages(ctx, route, "broken"));
        return 0;
}

TEST(a_failing_keys_events_age_only_after_another_key_has_succeeded_since)
{
        run_with_route(fail_all_keys);
}

static int fail_many_keys(cel_ctx *ctx, void *route)
{
        char key[100];

        for (int i = 0; i < BRIDGE_IDLE_TENANTS_MAX + 100; i++) {
                snprintf(key, sizeof(key), "%090d", i); /* the keys differ only behind the stored prefix */
                request(ctx, route, key, 500);
        }
        CHECK_INT(bridge_route_keys_in_trouble(route, cel_ctx_now(ctx), NULL, 0), BRIDGE_IDLE_TENANTS_MAX);
        return 0;
}

TEST(the_route_remembers_a_bounded_number_of_failing_keys)
{
        run_with_route(fail_many_keys);
}

static int stop_soon(cel_ctx *ctx, void *arg)
{
        bridge_route *route = arg;

        cel_sleep_ms(ctx, 5);
        cel_future_complete(route->stop, 0, NULL);
        bridge_route_wake(route);
        return 0;
}

/* The event names no queue to return to, so it cannot be parked. */
static int deliver_while_blocked(cel_ctx *ctx, void *arg)
{
        bridge_route *route = arg;
        bridge_route_config *config = (bridge_route_config *)route->config;
        bridge_park_config park = {.prefix = (char *)"test", .ladder = {.ms = (int64_t[]){60000}, .n = 1}};
        bridge_inlet inlet = {.source = &(bridge_source){.route = route}};
        const cel_notification n = {.event_type = "broken",
                                    .text = "{}",
                                    .text_bytes = 2,
                                    .raw = &(cel_message){.body = "{}", .body_bytes = 2}};

        route->park = &park;
        config->to.url = (char *)"http://127.0.0.1:1/";
        config->to.method = (char *)"POST";
        config->message_bytes_max = 1000;
        config->dead_letter_queue = (char *)"dead";
        config->age_ms_max = 30000;
        CHECK_INT(cel_transport_open(ctx, "memory://blocked", &inlet.transport), 0);
        CHECK_INT(cel_transport_declare_queue(ctx, inlet.transport, &(cel_queue){.name = "dead"}), 0);
        for (int i = 0; i < 20; i++) {
                request(ctx, route, "broken", 500);
                request(ctx, route, "healthy", 200);
        }
        cel_scope *scope;

        CHECK_INT(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope), 0);
        CHECK_INT(cel_spawn(ctx, scope, "stop", stop_soon, route, NULL), 0);
        CHECK_INT(bridge_deliver(ctx, &n, &inlet), CEL_REQUEUE);
        cel_scope_close(ctx, scope);
        CHECK_INT(route->dead, 0);
        cel_transport_free(inlet.transport);
        return 0;
}

TEST(an_event_that_cannot_be_parked_does_not_age_by_the_delay_queue)
{
        run_with_route(deliver_while_blocked);
}

/* --- The slots of hanging tenants ------------------------------------------------------------- */

static cel_time at_s(int64_t seconds)
{
        return (cel_time){seconds * CEL_NS_PER_S};
}

/* A retry of a tenant whose requests have timed out from `first_s` to `last_s`. */
static void enter_hanging(bridge_delivery *d, bridge_route *route, const char *key, int first_s, int last_s)
{
        const cel_notification n = {.event_type = key, .raw = &(cel_message){0}};

        *d = (bridge_delivery){.route = route,
                               .attempts.history.last_failed = at_s(last_s),
                               .wait = {.hold = BRIDGE_HOLD_UP_TO_MAX, .held_until = at_s(1060)}};
        CHECK_INT(bridge_tenant_enter(d, &(bridge_event){.notification = &n}), 0);
        d->tenant->breaker.failing_since = at_s(first_s);
        d->tenant->breaker.last_failure = BRIDGE_FAILURE_TIMEOUT;
        d->tenant->last_trouble = at_s(last_s);
}

static bool may_wait_for_slot(const bridge_delivery *d, cel_time now)
{
        return !bridge_tenant_must_move(d, (bridge_wait_reason){BRIDGE_DELAY_KEY_BLOCKED, CEL_TIME_NEVER},
                                        false, now);
}

static int compete_for_a_slot(cel_ctx *ctx, void *route)
{
        enum { SLOTS = 4, SERVED = SLOTS, OLD, RECENT, EVENTS };
        static bridge_delivery events[EVENTS];
        const cel_time now = at_s(1000);

        (void)ctx;
        for (int i = 0; i < SLOTS; i++) {
                enter_hanging(&events[i], route, "in flight", 1, 990);
                bridge_tenant_send(&events[i], now);
        }
        enter_hanging(&events[SERVED], route, "served", 1, 600);
        enter_hanging(&events[OLD], route, "old", 1, 400);
        enter_hanging(&events[RECENT], route, "recent", 900, 900);
        CHECK(!may_wait_for_slot(&events[SERVED], now));
        events[OLD].tenant->breaker.paused_until = at_s(1001);
        CHECK(!may_wait_for_slot(&events[OLD], now));
        events[OLD].tenant->breaker.paused_until = at_s(0);
        CHECK(may_wait_for_slot(&events[OLD], now));
        bridge_tenant_count_blocked(&events[OLD], 1, now);

        CHECK(may_wait_for_slot(&events[RECENT], now));
        bridge_tenant_count_blocked(&events[RECENT], 1, now);
        bridge_tenant_count_blocked(&events[OLD], -1, now);
        CHECK(!may_wait_for_slot(&events[OLD], now));
        CHECK(bridge_tenant_due(&events[RECENT], now).ns > now.ns);

        for (int i = 0; i < SLOTS; i++)
                bridge_tenant_complete(&events[i]);
        CHECK(bridge_tenant_due(&events[RECENT], now).ns <= now.ns);
        CHECK(bridge_tenant_due(&events[OLD], now).ns > now.ns);
        bridge_tenant_count_blocked(&events[RECENT], -1, now);
        CHECK(bridge_tenant_due(&events[OLD], now).ns <= now.ns);
        for (int i = 0; i < EVENTS; i++)
                bridge_tenant_leave(&events[i], now);
        return 0;
}

TEST(the_next_slot_goes_to_the_passed_over_tenant_with_the_shortest_failure)
{
        run_with_route(compete_for_a_slot);
}
