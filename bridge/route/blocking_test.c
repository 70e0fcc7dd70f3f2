/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/blocking.h"

#include "bridge/route/retry.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

enum { SECOND_MS = 1000, MAX_AGE_S = 20, CONSUMER_TIMEOUT_S = 6 };

static const bridge_route_config config = {.name = (char *)"ledger",
                                           .attempts_max = 12,
                                           .age_ms_max = (int64_t)MAX_AGE_S * SECOND_MS,
                                           .backoff_ms_base = SECOND_MS,
                                           .backoff_ms_cap = SECOND_MS};

/* An ordered route, and the current delivery of the first event of one key. */
typedef struct world {
        bridge_fleet fleet;
        bridge_lanes lanes;
        bridge_route route;
        cel_time now;

        cel_message message;
        bridge_delivery d;
} world;

static world *world_new(void)
{
        world *w = calloc(1, sizeof(*w));

        CHECK(w != NULL);
        w->route = (bridge_route){.fleet = &w->fleet, .config = &config, .lanes = &w->lanes};
        w->now.ns = 1;
        return w;
}

static void world_free(world *w)
{
        bridge_history_store_fini(&w->fleet.histories);
        free(w);
}

static cel_message payment(const char *id, const char *body, bool redelivered)
{
        return (cel_message){.queue = "payments",
                             .message_id = id,
                             .body = body,
                             .body_bytes = strlen(body),
                             .redelivered = redelivered};
}

static void begin_delivery(world *w, cel_message message)
{
        w->message = message;
        w->d = (bridge_delivery){.route = &w->route, .message = &w->message, .is_attempting = true};
        w->route.meter.oldest = &w->d;
        bridge_block_begin(&w->d, w->now);
}

static void end_delivery(world *w)
{
        bridge_block_end(&w->d, w->now);
        w->route.meter.oldest = NULL;
}

/* Fail a request, and begin a backoff of one second. Returns false if the event is dead-lettered. */
static bool fail_request(world *w, bridge_outcome outcome, bool is_tripped)
{
        const bridge_diagnosis diagnosis = {.is_failure = true, .is_tripped = is_tripped};

        if (w->d.block.history.since.ns == 0)
                w->d.block.history.since = w->now;
        bridge_decision decision =
                bridge_decide(&config, &w->d.attempts, &outcome, &diagnosis, 0, UINT32_MAX);

        w->d.wait.delay = BRIDGE_DELAY_RETRY;
        w->d.wait.not_before = cel_time_add_ms(w->now, decision.wait_ms);
        CHECK(decision.step == BRIDGE_STEP_AGAIN || decision.reason == BRIDGE_MAX_AGE);
        return decision.step == BRIDGE_STEP_AGAIN;
}

static bridge_outcome response(int status)
{
        static const bridge_verdict_config defaults;

        return (bridge_outcome){.status = status, .verdict = bridge_verdict_of_status(&defaults, status)};
}

/* Fail every request, with a redelivery at each consumer timeout. Returns the seconds until the dead letter, or 0 after an hour. */
static int seconds_until_dead_letter(bridge_outcome outcome, bool is_tripped)
{
        world *w = world_new();
        int seconds = 0;

        begin_delivery(w, payment("pay-1", "{}", false));
        while (seconds < 3600 && fail_request(w, outcome, is_tripped)) {
                w->now = w->d.wait.not_before;
                if (++seconds % CONSUMER_TIMEOUT_S == 0) {
                        end_delivery(w);
                        begin_delivery(w, payment("pay-1", "{}", true));
                }
        }
        world_free(w);
        return seconds % 3600;
}

TEST(a_poison_message_reaches_max_age_through_consumer_timeouts)
{
        CHECK_INT(seconds_until_dead_letter(response(500), false), MAX_AGE_S);
}

TEST(an_ordered_event_outlasts_an_outage_that_is_longer_than_max_age)
{
        const bridge_outcome unreachable = {.verdict = {.class = BRIDGE_RETRY, .no_connection = true}};

        CHECK_INT(seconds_until_dead_letter(response(500), true), 0);
        CHECK_INT(seconds_until_dead_letter(response(503), false), 0);
        CHECK_INT(seconds_until_dead_letter(response(429), false), 0);
        CHECK_INT(seconds_until_dead_letter(unreachable, false), 0);
}

TEST(an_event_keeps_its_backoff_through_a_redelivery_until_a_probe)
{
        world *w = world_new();

        begin_delivery(w, payment("pay-1", "{}", false));
        fail_request(w, response(500), false);
        w->now = cel_time_add_ms(w->now, 300);
        end_delivery(w);
        begin_delivery(w, payment("pay-1", "{}", true));
        CHECK_INT(bridge_ms_between(w->now, w->d.wait.not_before), 700);
        bridge_block_cut_backoff(&w->d, w->now);
        CHECK_INT(w->d.wait.not_before.ns, w->now.ns);
        CHECK_INT(w->d.attempts.history.age_ms, 300);
        world_free(w);
}

/* `first` fails once and is requeued. `next` arrives after `seconds`. Returns the attempts that `next` inherits. */
static unsigned inherited_attempts(cel_message first, bool has_twin, int64_t seconds, cel_message next)
{
        world *w = world_new();
        bridge_delivery twin = {.message = has_twin ? &first : &(cel_message){0}};

        begin_delivery(w, first);
        w->d.block.place.behind = &twin.block.place;
        fail_request(w, response(500), false);
        end_delivery(w);
        w->now = cel_time_add_ms(w->now, seconds * SECOND_MS);
        begin_delivery(w, next);
        unsigned n = w->d.attempts.history.n;

        world_free(w);
        return n;
}

TEST(a_history_passes_only_to_a_redelivery_of_the_same_content)
{
        const cel_message first = payment("pay-1", "{}", false);

        CHECK_INT(inherited_attempts(first, false, 1, payment("pay-1", "{}", true)), 1);
        CHECK_INT(inherited_attempts(first, false, 1, payment("pay-1", "{}", false)), 0);
        CHECK_INT(inherited_attempts(first, false, 1, payment("pay-1", "[]", true)), 0);
}

TEST(a_history_lasts_for_a_day_or_for_30_seconds_if_an_equal_event_could_inherit_it)
{
        const cel_message named = payment("pay-1", "{}", true), nameless = payment(NULL, "{}", true);
        const int64_t day = INT64_C(24) * 3600;

        CHECK_INT(inherited_attempts(named, false, day - 1, named), 1);
        CHECK_INT(inherited_attempts(named, false, day, named), 0);
        CHECK_INT(inherited_attempts(named, true, 29, named), 1);
        CHECK_INT(inherited_attempts(named, true, 30, named), 0);
        CHECK_INT(inherited_attempts(nameless, false, 29, nameless), 1);
        CHECK_INT(inherited_attempts(nameless, false, 30, nameless), 0);
}

TEST(an_event_is_blocking_after_a_minute_and_stays_so_through_a_redelivery)
{
        world *w = world_new();

        begin_delivery(w, payment("pay-1", "{}", false));
        fail_request(w, response(500), false);
        w->now = cel_time_add_ms(w->now, 59999);
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 0);
        w->now = cel_time_add_ms(w->now, 1);
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 60000);
        end_delivery(w);
        begin_delivery(w, payment("pay-1", "{}", true));
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 60000);
        world_free(w);
}

TEST(a_long_run_of_a_schedule_is_blocking_only_after_a_failure)
{
        static const bridge_route_config scheduled = {.name = (char *)"report",
                                                      .from.schedule = (char *)"@daily"};
        world *w = world_new();

        begin_delivery(w, payment("report@2027-01-06T00:00:00Z", "{}", false));
        w->d.block.history.since = w->now;
        w->now = cel_time_add_ms(w->now, 75000);
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 75000);
        w->route.config = &scheduled;
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 0);
        bridge_set_error(&w->d, "connection refused");
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 75000);
        *w->d.attempts.history.error = '\0'; /* as when the retry's response begins */
        w->d.attempts.history.last_failed = w->now;
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 75000);
        world_free(w);
}

TEST(only_the_successor_of_a_skipped_event_is_blocking_from_its_first_failure)
{
        world *w = world_new();

        begin_delivery(w, payment("pay-1", "{}", false));
        CHECK_INT(cel_future_new(&w->d.block.skip), 0);
        w->d.proof = BRIDGE_PROOF_DEAD_LETTER;
        end_delivery(w);
        for (int i = 0; i < 2; i++) {
                begin_delivery(w, payment("pay-1", "{}", false));
                w->d.block.history.since = w->now;
                CHECK(!bridge_blocking_next(&w->route, NULL, w->now));
                w->d.attempts.history.last_failed = w->now;
                CHECK_INT(bridge_blocking_next(&w->route, NULL, w->now) != NULL, i == 0);
                w->d.proof = BRIDGE_PROOF_ANSWER;
                end_delivery(w);
        }
        world_free(w);
}

TEST(a_history_does_not_pass_to_another_id_key_queue_or_route_or_from_a_settled_event)
{
        enum { SAME, ID, KEY, QUEUE, ROUTE, SETTLED };
        static const bridge_route_config other = {.name = (char *)"ledger-2"};

        for (int change = SAME; change <= SETTLED; change++) {
                world *w = world_new();

                begin_delivery(w, payment("pay-1", "{}", true));
                fail_request(w, response(500), false);
                w->d.proof = change == SETTLED ? BRIDGE_PROOF_DEAD_LETTER : BRIDGE_PROOF_NONE;
                end_delivery(w);
                w->d.attempts.history.n = 0;
                w->d.ids[0] += change == ID;
                w->d.block.place.key += change == KEY;
                w->message.queue = change == QUEUE ? "refunds" : w->message.queue;
                w->route.config = change == ROUTE ? &other : w->route.config;
                bridge_block_begin(&w->d, w->now);
                CHECK_INT(w->d.attempts.history.n, change == SAME);
                world_free(w);
        }
}

TEST(a_route_is_blocked_for_as_long_as_its_longest_blocking_event)
{
        world *w = world_new();
        bridge_delivery second = {.is_attempting = true,
                                  .block.history.since = cel_time_add_ms(w->now, 10000)};

        begin_delivery(w, payment("pay-1", "{}", false));
        fail_request(w, response(500), false);
        w->d.newer = &second;
        w->now = cel_time_add_ms(w->now, 90000);
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 90000);
        w->d.block.history.since = cel_time_add_ms(second.block.history.since, 10000);
        CHECK_INT(bridge_blocked_ms(&w->route, w->now), 80000);
        world_free(w);
}
