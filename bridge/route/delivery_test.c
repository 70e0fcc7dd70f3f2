/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/consumer_control.h"
#include "bridge/route/delivery.h"
#include "bridge/route/test_route.h"
#include "bridge/route/waiting.h"
#include "fixture.h"
#include "notify/listener.h"
#include "test.h"

/* An event of a route to a server that is not there. */
typedef struct world {
        fixture f;
        bridge_route_config config;
        bridge_park_config park;
        int64_t ladder[1];
        bridge_route route;
        int64_t deliveries; /* of an event before this one */
} world;

static void world_init(world *w, const cel_http_header *header)
{
        *w = (world){.f = fixture_new(),
                     .config = {.name = (char *)"a",
                                .to = {.url = (char *)"http://127.0.0.1:1/",
                                       .method = (char *)"POST",
                                       .timeout_ms = 1000,
                                       .headers = (cel_http_header *)header,
                                       .headers_n = 1},
                                .concurrency = 16,
                                .hold_ms_max = 60000,
                                .attempts_max = 3,
                                .age_ms_max = 3600 * 1000,
                                .backoff_ms_base = 1000,
                                .backoff_ms_cap = 1000,
                                .message_bytes_max = 1000}};
        w->ladder[0] = 10000;
        w->park = (bridge_park_config){.prefix = (char *)"test", .ladder = {.ms = w->ladder, .n = 1}};
        w->route.park = &w->park;
        test_route_init(&w->route, &w->config, 5000, 60000);
}

static void world_fini(world *w)
{
        test_route_fini(&w->route);
        fixture_free(&w->f);
}

static int deliver(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        cel_message raw = {.body = "{}", .body_bytes = 2};
        cel_notification n = {.message_id = "id", .text = "{}", .text_bytes = 2, .raw = &raw};

        int r = bridge_target_open(ctx, &w->config, NULL, &w->route.target);
        if (r < 0)
                return r;
        r = bridge_deliver(ctx, &n, &(bridge_inlet){.source = &(bridge_source){.route = &w->route}});
        bridge_target_free(w->route.target);
        return r;
}

TEST(half_of_the_wait_before_another_attempt_is_fixed)
{
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        CHECK_PENDING(task);
        CHECK_INT(w.route.failures, 1);
        fixture_advance_ms(&w.f, 499); /* half of a wait is fixed */
        CHECK_INT(w.route.failures, 1);
        fixture_advance_ms(&w.f, 501);
        CHECK_PENDING(task);
        CHECK_INT(w.route.failures, 2);
        cel_future_complete(w.route.stop, 0, NULL);
        bridge_route_wake(&w.route);
        fixture_settle(&w.f);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

static void pause_route(world *w, bool pause)
{
        bridge_route_pause(NULL, &w->route, pause);
        fixture_settle(&w->f);
}

static void look_again(world *w)
{
        bridge_route_wake(&w->route);
        fixture_settle(&w->f);
}

/* R16 */
TEST(a_paused_route_makes_no_attempt_that_is_due)
{
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        pause_route(&w, true);
        fixture_advance_ms(&w.f, 59000);
        look_again(&w);
        CHECK_INT(w.route.failures, 1);
        CHECK_INT(w.route.meter.in_hand, 1);
        pause_route(&w, false);
        CHECK_INT(w.route.failures, 2);
        CHECK_PENDING(task);
        pause_route(&w, true);
        cel_future_complete(w.route.stop, 0, NULL);
        look_again(&w);
        CHECK_RESULT(task, CEL_REQUEUE); /* a pause is no reason to stay */
        CHECK_INT(w.route.meter.released, 1);
        world_fini(&w);
}

TEST(an_event_does_not_age_while_its_route_is_paused)
{
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.config.age_ms_max = 2500;
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        pause_route(&w, true);
        fixture_advance_ms(&w.f, 50000);
        pause_route(&w, false);
        CHECK_INT(w.route.failures, 2);
        CHECK_PENDING(task); /* there will be a third attempt */
        cel_future_complete(w.route.stop, 0, NULL);
        look_again(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

TEST(a_breaker_whose_time_has_come_does_not_end_a_pause)
{
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.route.breaker.paused_until = cel_time_add_ms(cel_clock_now(w.f.clock), 5000);
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        pause_route(&w, true);
        fixture_advance_ms(&w.f, 20000);
        pause_route(&w, true); /* the same again changes nothing */
        look_again(&w);
        CHECK_INT(w.route.failures, 0);
        pause_route(&w, false);
        CHECK_INT(w.route.failures, 1);
        cel_future_complete(w.route.stop, 0, NULL);
        look_again(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

static void stop_route(world *w)
{
        cel_future_complete(w->route.stop, 0, NULL);
        look_again(w);
}

/* R12, R19 */
TEST(a_retry_over_the_budget_waits_and_costs_nothing)
{
        world w;
        bridge_server server = {.budget = {.percent = 20, .per_second = 1}};

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.config.hold_ms_max = 600 * 1000;
        w.config.attempts_max = 100;
        for (unsigned i = 0; i < 10; i++) /* all there are within 10 s */
                CHECK(bridge_retry_budget_take(&server.budget, cel_clock_now(w.f.clock), true));
        w.route.server = &server;
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        CHECK_INT(w.route.failures, 1); /* a first attempt is no retry */
        for (unsigned ms = 0; ms < 8000; ms += 100)
                fixture_advance_ms(&w.f, 100);
        CHECK_INT(w.route.failures, 1);
        CHECK(server.budget.exhausted >= 4);
        CHECK_INT(w.route.share.taken, 0); /* it keeps no slot from others meanwhile */
        for (unsigned ms = 0; ms < 3500; ms += 100)
                fixture_advance_ms(&w.f, 100);
        CHECK(w.route.failures >= 2);
        CHECK_PENDING(task);
        stop_route(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

/* R19 */
TEST(an_event_waits_for_the_turn_that_the_rate_gives_it)
{
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        bridge_pace_set(&w.route.pace, 1, 1);
        bridge_pace_take(&w.route.pace, cel_clock_now(w.f.clock)); /* another one has just gone */
        bridge_pace_take(&w.route.pace, bridge_pace_due(&w.route.pace, cel_clock_now(w.f.clock)));
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        fixture_advance_ms(&w.f, 1999);
        CHECK_INT(w.route.failures, 0);
        fixture_advance_ms(&w.f, 1);
        CHECK_INT(w.route.failures, 1);
        stop_route(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

TEST(an_event_waits_for_a_slot_and_goes_back_when_the_route_stops)
{
        world w;
        bridge_slot others[16] = {0};

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        for (unsigned i = 0; i < 16; i++)
                CHECK(bridge_slot_take(&w.route.share, &others[i]));
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        fixture_advance_ms(&w.f, 30000);
        CHECK_INT(w.route.failures, 0);
        bridge_slot_give(&w.route.share, &others[0]);
        fixture_settle(&w.f);
        CHECK_INT(w.route.failures, 1);
        CHECK_INT(w.route.share.taken, 15); /* given back, while it waits for its next attempt */
        CHECK(bridge_slot_take(&w.route.share, &others[0]));
        fixture_advance_ms(&w.f, 1000);
        CHECK_INT(w.route.failures, 1);
        stop_route(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        for (unsigned i = 0; i < 16; i++)
                bridge_slot_give(&w.route.share, &others[i]);
        world_fini(&w);
}

/* --- Why an event is parked ------------------------------------------------------------------- */

static int await_turn(cel_ctx *ctx, void *d)
{
        bridge_admission admission = bridge_admit(ctx, d);

        CHECK_INT(admission.action, BRIDGE_PARK);
        return (int)admission.delay;
}

/* An event that may be held for 10 s, and tried after `wait_ms`, is to wait elsewhere for this. */
static void check_delay(world *w, int64_t wait_ms, bool moves, bool is_refused, const char *expected)
{
        cel_time now = cel_clock_now(w->f.clock);
        bridge_delivery t = {.route = &w->route,
                             .attempts.history.last_failed = {is_refused},
                             .wait = {.not_before = cel_time_add_ms(now, wait_ms),
                                      .held_until = cel_time_add_ms(now, 10000),
                                      .hold = moves ? BRIDGE_HOLD_BRIEFLY : BRIDGE_HOLD_UP_TO_MAX}};
        cel_task *task = fixture_spawn(&w->f, "event", await_turn, &t);

        fixture_advance_ms(&w->f, 10000);
        CHECK_RESULT(task, bridge_delay_find(expected));
}

static int admit_event(cel_ctx *ctx, void *d)
{
        return (int)bridge_admit(ctx, d).action;
}

TEST(a_quick_retry_does_not_crowd_other_retries_into_a_delay_queue)
{
        for (int is_quick = 0; is_quick < 2; is_quick++) {
                world w;

                world_init(&w, &(cel_http_header){"X-Source", "test"});
                w.config.concurrency = 2; /* one retry may wait */
                cel_time due = cel_time_add_ms(cel_clock_now(w.f.clock), 50);
                bridge_delivery first = {.route = &w.route,
                                         .attempts.history.last_failed = {1},
                                         .wait = {.not_before = due,
                                                  .held_until = cel_time_add_ms(due, 10000),
                                                  .hold = BRIDGE_HOLD_UP_TO_MAX}};
                bridge_delivery second = first;

                if (is_quick)
                        first.wait.quick_until = due;
                cel_task *first_task = fixture_spawn(&w.f, "first", admit_event, &first);
                cel_task *second_task = fixture_spawn(&w.f, "second", admit_event, &second);

                stop_route(&w);
                CHECK_RESULT(first_task, BRIDGE_REQUEUE);
                CHECK_RESULT(second_task, is_quick ? BRIDGE_REQUEUE : BRIDGE_PARK);
                world_fini(&w);
        }
}

static int admit_after_500(cel_ctx *ctx, void *d)
{
        static const bridge_verdict_config defaults;
        bridge_outcome outcome = {.status = 500, .verdict = bridge_verdict_of_status(&defaults, 500)};

        CHECK_INT(admit_event(ctx, d), BRIDGE_SEND);
        bridge_complete_attempt(ctx, d, &outcome);
        return admit_event(ctx, d);
}

TEST(a_quick_retry_waits_in_memory_on_a_crowded_route_and_frees_its_handler)
{
        cel_notification_listener listener = {0};
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        cel__list_init(&listener.intake.waiting);
        w.config.has_quick_retry = true;
        w.route.source = (bridge_source){.inlets = &(bridge_inlet){.listener = &listener}, .inlets_n = 1};
        w.route.retries_waiting = 8; /* half of the concurrency */
        bridge_delivery d = {.route = &w.route,
                             .message = &(cel_message){0},
                             .wait = {.held_until = cel_time_add_ms(cel_clock_now(w.f.clock), 10000),
                                      .hold = BRIDGE_HOLD_UP_TO_MAX}};
        cel_task *task = fixture_spawn(&w.f, "event", admit_after_500, &d);

        CHECK_PENDING(task);
        CHECK_INT(listener.idle, 9);
        stop_route(&w);
        CHECK_RESULT(task, BRIDGE_REQUEUE);
        CHECK_INT(listener.idle, 8);
        world_fini(&w);
}

TEST(an_event_that_is_not_held_knows_what_it_waits_for)
{
        bridge_slot others[16] = {0};
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.ladder[0] = 1000;
        check_delay(&w, 20000, false, true, "retry");
        check_delay(&w, 100, true, true, "shared");
        w.route.retries_waiting = 8; /* half of those that may be */
        check_delay(&w, 2000, false, true, "crowded");
        w.route.retries_waiting = 0;
        pause_route(&w, true);
        check_delay(&w, 0, false, false, "paused");
        pause_route(&w, false);
        for (unsigned i = 0; i < 16; i++)
                CHECK(bridge_slot_take(&w.route.share, &others[i]));
        check_delay(&w, 0, false, false, "concurrency");
        for (unsigned i = 0; i < 16; i++)
                bridge_slot_give(&w.route.share, &others[i]);
        w.route.breaker.paused_until = cel_time_add_ms(cel_clock_now(w.f.clock), 60000);
        check_delay(&w, 0, true, false, "breaker");
        w.route.breaker.paused_until = (cel_time){0};
        bridge_pace_set(&w.route.pace, 1, 1);
        for (unsigned i = 0; i < 20; i++)
                bridge_pace_take(&w.route.pace, bridge_pace_due(&w.route.pace, cel_clock_now(w.f.clock)));
        check_delay(&w, 0, false, false, "rate");
        world_fini(&w);
}

/* --- Contenders ------------------------------------------------------------------------------- */

TEST(only_a_first_attempt_holds_a_permit_and_a_requeued_event_returns_the_permit)
{
        for (unsigned attempts = 0; attempts < 2; attempts++) {
                bridge_lanes lanes = {.contenders.permits = 1};
                world w;

                world_init(&w, &(cel_http_header){"X-Source", "test"});
                w.config.flow.prefetch = 5000;
                w.route.lanes = &lanes;
                cel_time due = cel_time_add_ms(cel_clock_now(w.f.clock), 1000);
                bridge_delivery d = {.route = &w.route,
                                     .attempts.history.n = attempts,
                                     .wait = {.not_before = due,
                                              .held_until = cel_time_add_ms(due, 10000),
                                              .hold = BRIDGE_HOLD_UP_TO_MAX}};
                cel_task *task = fixture_spawn(&w.f, "event", admit_event, &d);

                CHECK_PENDING(task);
                CHECK_INT(lanes.contenders.permits, attempts == 0 ? 0 : 1);
                stop_route(&w);
                CHECK_RESULT(task, BRIDGE_REQUEUE);
                CHECK_INT(lanes.contenders.permits, 1);
                world_fini(&w);
        }
}

/* Six events wait for a slot. `positions` has a digit for each event: how many events get a slot before that event. */
static void check_slot_order(unsigned prefetch, const char *positions)
{
        static const struct {
                unsigned attempts;
                bool had_quick_retry;
                int64_t received_ms;
        } events[] = {{1, false, 0}, {2, true, 0}, {0, false, 2}, {0, false, 3}, {1, true, 1}, {0, false, 4}};
        enum { EVENTS_N = sizeof(events) / sizeof(events[0]) };
        bridge_lanes lanes = {.contenders.permits = 1};
        bridge_slot others[16] = {0};
        bridge_delivery d[EVENTS_N];
        cel_task *tasks[EVENTS_N] = {0};
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.config.flow.prefetch = prefetch;
        w.route.lanes = &lanes;
        for (unsigned i = 0; i < 16; i++)
                CHECK(bridge_slot_take(&w.route.share, &others[i]));
        cel_time start = cel_clock_now(w.f.clock);

        fixture_advance_ms(&w.f, 4);
        for (unsigned i = 0; i < EVENTS_N; i++) {
                d[i] = (bridge_delivery){.route = &w.route,
                                         .attempts = {.since = cel_time_add_ms(start, events[i].received_ms),
                                                      .history.n = events[i].attempts},
                                         .wait = {.quick_until = {events[i].had_quick_retry},
                                                  .held_until = cel_time_add_ms(start, 10000),
                                                  .hold = BRIDGE_HOLD_ALWAYS}};
                tasks[positions[i] - '0'] = fixture_spawn(&w.f, "event", admit_event, &d[i]);
        }
        for (unsigned i = 0; i < EVENTS_N; i++) {
                bridge_slot_give(&w.route.share, &others[i]);
                fixture_settle(&w.f);
                CHECK_RESULT(tasks[i], BRIDGE_SEND);
        }
        for (unsigned i = 0; i < 16; i++)
                bridge_slot_give(&w.route.share, i < EVENTS_N ? &d[i].flight.slot : &others[i]);
        bridge_contenders_fini(&lanes.contenders);
        world_fini(&w);
}

TEST(with_prefetch_only_a_quick_retry_passes_the_first_attempts_that_already_wait)
{
        check_slot_order(5000, "341205");
}

TEST(without_prefetch_events_get_slots_in_the_order_of_asking)
{
        check_slot_order(0, "012345");
}

/* --- An API that is away ---------------------------------------------------------------------- */

static void advance_minutes(world *w, unsigned minutes)
{
        for (unsigned s = 0; s < 60 * minutes; s++)
                fixture_advance_ms(&w->f, 1000);
}

/* R6, R13 */
TEST(an_api_that_is_away_makes_no_event_block_its_key_or_grow_old)
{
        bridge_lanes lanes = {0};
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.config.attempts_max = 12;
        w.config.backoff_ms_cap = 3600 * 1000;
        w.config.age_ms_max = 600 * 1000;
        w.config.flow = (bridge_flow_config){
                .order = BRIDGE_ORDER_QUEUE, .block_ms_max = 300 * 1000, .on_block = BRIDGE_BLOCK_STOP};
        w.route.lanes = &lanes;
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        advance_minutes(&w, 60);
        CHECK_PENDING(task);
        CHECK_INT(w.route.stoppers, 0);
        CHECK(w.route.failures > 50); /* it goes whenever the breaker lets it */
        stop_route(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

TEST(a_pause_while_the_breaker_lets_few_go_ends_when_the_operator_says_so)
{
        world w;

        world_init(&w, &(cel_http_header){"X-Source", "test"});
        w.route.breaker.paused_until = cel_time_add_ms(cel_clock_now(w.f.clock), 5000);
        bridge_route_suspend(&w.route, BRIDGE_SHUT_BREAKER);
        cel_task *task = fixture_spawn(&w.f, "event", deliver, &w);
        pause_route(&w, true);
        fixture_advance_ms(&w.f, 20000);
        CHECK_INT(w.route.failures, 0);
        pause_route(&w, false);
        CHECK_INT(w.route.failures, 1);
        CHECK_INT(w.route.shut, 0);
        stop_route(&w);
        CHECK_RESULT(task, CEL_REQUEUE);
        world_fini(&w);
}

/* An event that no queue names cannot be parked. Returns what becomes of it after it has waited here for as long as it may. */
static int deliver_from_nowhere(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        bridge_inlet inlet = {.source = &(bridge_source){.route = &w->route}};
        cel_auto(cel_headers) *headers = NULL;
        int r = cel_headers_new(&headers);

        if (r >= 0)
                r = cel_headers_set_int(headers, "x-delivery-count", w->deliveries);
        if (r >= 0)
                r = cel_transport_open(ctx, "memory://worn", &inlet.transport);
        if (r >= 0)
                r = cel_transport_declare_queue(ctx, inlet.transport, &(cel_queue){.name = "dead"});
        if (r >= 0)
                r = bridge_target_open(ctx, &w->config, NULL, &w->route.target);
        if (r < 0)
                return r;
        const cel_message raw = {.body = "{}", .body_bytes = 2, .headers = headers};
        r = bridge_deliver(ctx, &(cel_notification){.text = "{}", .text_bytes = 2, .raw = &raw}, &inlet);
        bridge_target_free(w->route.target);
        cel_transport_free(inlet.transport);
        return r;
}

TEST(what_cannot_be_parked_goes_back_until_its_queue_might_drop_it)
{
        for (int deliveries = 9; deliveries <= 10; deliveries++) {
                world w;

                world_init(&w, &(cel_http_header){"X-Source", "test"});
                w.config.hold_ms_max = 0;
                w.config.attempts_max = 10000;
                w.config.dead_letter_queue = (char *)"dead";
                w.deliveries = deliveries;
                cel_task *task = fixture_spawn(&w.f, "event", deliver_from_nowhere, &w);
                for (unsigned s = 0; s < 1300; s++)
                        fixture_advance_ms(&w.f, 1000);
                CHECK_RESULT(task, deliveries < 10 ? CEL_REQUEUE : CEL_PASSED_ON);
                CHECK_INT(w.route.dead, deliveries < 10 ? 0 : 1);
                world_fini(&w);
        }
}
