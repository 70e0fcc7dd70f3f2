/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/breaker.h"
#include "test.h"

enum { MINUTE = 60 * 1000, HOUR = 60 * MINUTE, EVENTS = 400 };

/* A breaker, its clock, and what is known of each event. */
typedef struct world {
        bridge_breaker b;
        cel_time now;
        bridge_attempts events[EVENTS];
} world;

static world world_new(void)
{
        world w = {.now = {1000 * CEL_NS_PER_S}};

        bridge_breaker_init(&w.b, 5000, MINUTE, false);
        return w;
}

static void pass_ms(world *w, int64_t ms)
{
        w->now = cel_time_add_ms(w->now, ms);
        bridge_breaker_update(&w->b, w->now);
}

static const bridge_outcome accepted = {.status = 200, .verdict = {.class = BRIDGE_OK}},
                            failed = {.status = 500, .verdict = {.class = BRIDGE_RETRY}},
                            throttled = {.status = 429, .verdict = {.class = BRIDGE_THROTTLE}},
                            unauthorized = {.status = 401,
                                            .verdict = {.class = BRIDGE_AUTH,
                                                        .attempts_max = BRIDGE_DOUBTFUL}},
                            missed = {.verdict = {.class = BRIDGE_RETRY, .no_connection = true}};

/* Requests that end at once. */
static bridge_blame hear(world *w, unsigned event, bridge_outcome outcome, int64_t asked_ms)
{
        return bridge_breaker_hear(&w->b, &w->events[event], &outcome, asked_ms, w->now, w->now);
}

static void take(world *w, unsigned event)
{
        bridge_breaker_go(&w->b, &w->events[event], w->now);
        hear(w, event, accepted, 0);
        bridge_breaker_update(&w->b, w->now);
}

static bridge_blame refuse(world *w, unsigned event)
{
        bridge_breaker_go(&w->b, &w->events[event], w->now);
        bridge_blame blame = hear(w, event, failed, 0);

        bridge_breaker_update(&w->b, w->now);
        return blame;
}

static void refuse_different(world *w, unsigned first, unsigned n)
{
        for (unsigned i = first; i < first + n; i++)
                refuse(w, i);
}

/* Milliseconds until the event may go. */
static int64_t due_ms(const world *w, unsigned event)
{
        return (bridge_breaker_due(&w->b, &w->events[event], w->now).ns - w->now.ns) / CEL_NS_PER_MS;
}

#define CHECK_STATE(w, expected) CHECK_INT((w).b.state, BRIDGE_BREAKER_##expected)

/* --- Whose fault -------------------------------------------------------------------------------- */

TEST(an_event_is_to_blame_once_another_one_was_taken)
{
        world w = world_new();

        CHECK(refuse(&w, 0).is_first);
        for (unsigned i = 0; i < 3; i++) {
                pass_ms(&w, 1000);
                CHECK(!refuse(&w, 0).is_passed);
        }
        CHECK_INT(w.events[0].blamed, 1);
        pass_ms(&w, 1000);
        take(&w, 1);
        pass_ms(&w, 1000);
        CHECK(refuse(&w, 0).is_passed);
        CHECK_INT(w.events[0].blamed, 2);
        CHECK_STATE(w, CLOSED);
}

TEST(a_success_that_began_before_a_refusal_blames_nobody)
{
        world w = world_new();
        cel_time went = w.now;

        pass_ms(&w, 100);
        refuse(&w, 0);
        pass_ms(&w, 100);
        bridge_breaker_hear(&w.b, &w.events[1], &accepted, 0, went, w.now);
        pass_ms(&w, 100);
        CHECK(!refuse(&w, 0).is_passed);
}

TEST(ten_different_events_in_a_row_are_an_api_that_is_away)
{
        world w = world_new();

        for (unsigned i = 0; i < 100; i++)
                refuse(&w, i % 9);
        CHECK(!bridge_breaker_is_away(&w.b));
        take(&w, 20);
        pass_ms(&w, 1);
        refuse_different(&w, 30, 9);
        CHECK_STATE(w, CLOSED);
        CHECK(refuse(&w, 40).is_away);
        CHECK_STATE(w, OPEN);
}

TEST(in_an_outage_nothing_counts)
{
        world w = world_new();

        refuse(&w, 0);
        pass_ms(&w, 1);
        take(&w, 1);
        pass_ms(&w, 1);
        refuse_different(&w, 2, 10);
        CHECK(refuse(&w, 0).is_away);
        CHECK_INT(w.events[0].blamed, 1);
}

/* --- Questions ---------------------------------------------------------------------------------- */

TEST(an_api_that_is_away_is_asked_more_and_more_rarely)
{
        static const struct {
                int64_t away_ms, pause_ms;
        } cases[] = {{0, 500},       {MINUTE - 1000, 500}, {MINUTE, 5000}, {10 * MINUTE, 10000},
                     {HOUR, MINUTE}, {9 * HOUR, MINUTE}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = world_new();

                refuse_different(&w, 0, 10);
                pass_ms(&w, cases[i].away_ms);
                CHECK_INT(due_ms(&w, 50), cases[i].away_ms > 0 ? 0 : 500);
                refuse(&w, 50);
                CHECK_INT(due_ms(&w, 51), cases[i].pause_ms);
                CHECK(due_ms(&w, 0) > cases[i].pause_ms); /* new events ask first */
        }
}

TEST(where_somebody_says_how_long_it_is_open_nobody_asks_sooner_than_after_half_of_that)
{
        world w = world_new();

        bridge_breaker_init(&w.b, 2 * MINUTE, 2 * MINUTE, true);
        refuse_different(&w, 0, 10);
        CHECK_INT(due_ms(&w, 50), MINUTE);
        pass_ms(&w, MINUTE);
        refuse(&w, 50);
        CHECK_INT(due_ms(&w, 51), 2 * MINUTE);
}

TEST(what_the_api_asks_for_is_heeded)
{
        world w = world_new();

        hear(&w, 0, throttled, 90000);
        pass_ms(&w, 0);
        CHECK_STATE(w, OPEN);
        CHECK_INT(due_ms(&w, 1), 90000);
        pass_ms(&w, 90000);
        CHECK_STATE(w, CLOSED);
        CHECK_INT(due_ms(&w, 1), 0);
}

TEST(a_fault_of_the_route_stops_it_at_once_and_one_for_good_until_somebody_probes)
{
        for (unsigned for_good = 0; for_good < 2; for_good++) {
                world w = world_new();

                hear(&w, 0, (bridge_outcome){.verdict = {.class = BRIDGE_ROUTE, .for_good = for_good}}, 0);
                pass_ms(&w, 0);
                CHECK_STATE(w, OPEN);
                CHECK_INT(bridge_breaker_until(&w.b).ns == CEL_TIME_NEVER.ns, for_good);
                if (!for_good)
                        CHECK_INT(due_ms(&w, 0), 5000);
                bridge_breaker_probe(&w.b);
                CHECK_INT(due_ms(&w, 0), 0);
                take(&w, 0);
                CHECK_STATE(w, CLOSED);
        }
}

TEST(an_api_that_is_not_reached_is_asked_again_until_another_route_reaches_it)
{
        world w = world_new();

        for (unsigned i = 1; i <= BRIDGE_UNREACHABLE_MAX; i++) {
                CHECK_STATE(w, CLOSED);
                hear(&w, 0, missed, 0);
                pass_ms(&w, 0);
        }
        CHECK_STATE(w, OPEN);
        CHECK_INT(due_ms(&w, 0), 5000);
        bridge_breaker_hear_others(&w.b, true, w.now);
        pass_ms(&w, 0);
        CHECK_STATE(w, CLOSED);
}

TEST(a_401_shows_on_a_quiet_route_only_and_stops_nothing)
{
        world w = world_new();

        for (unsigned i = 0; i < 3; i++) {
                hear(&w, 10 + i, unauthorized, 0);
                pass_ms(&w, 0);
                CHECK_INT(w.b.state, i == 1 ? BRIDGE_BREAKER_CLOSED : BRIDGE_BREAKER_OPEN);
                CHECK_INT(due_ms(&w, 5), 0);
                take(&w, 1);
                CHECK_STATE(w, CLOSED);
                pass_ms(&w, i == 1 ? MINUTE : 1000);
        }
}

/* --- How much ----------------------------------------------------------------------------------- */

/* Send whatever may go for `seconds` to an API that takes `limit` a second; what it refuses comes again after a second. */
static unsigned send_all(world *w, unsigned seconds, unsigned limit, unsigned *ret_taken)
{
        unsigned sent = 0, event = 0;

        *ret_taken = 0;
        for (unsigned ms = 0, taken = 0; ms < seconds * 1000; ms += 10) {
                if (ms % 1000 == 0)
                        taken = 0;
                for (unsigned i = 0; i < 3; i++) {
                        event = (event + 1) % EVENTS;
                        bridge_attempts *attempts = &w->events[event];

                        bridge_breaker_want(&w->b, w->now);
                        if (due_ms(w, event) > 0)
                                continue;
                        sent++;
                        if (taken++ >= limit) {
                                refuse(w, event);
                                continue;
                        }
                        take(w, event);
                        ++*ret_taken;
                        *attempts = (bridge_attempts){0}; /* a new event is in its place */
                }
                pass_ms(w, 10);
        }
        return sent;
}

TEST(an_api_with_a_limit_gets_as_much_as_it_takes_and_little_more)
{
        world w = world_new();
        unsigned taken;

        send_all(&w, 20, 10, &taken);
        unsigned sent = send_all(&w, 60, 10, &taken);
        CHECK(taken >= 540);
        CHECK(2 * sent <= 3 * taken);
        send_all(&w, 600, UINT32_MAX, &taken); /* the limit is gone */
        CHECK(w.b.rate == 0 || w.b.rate > 300);
}

TEST(one_refusal_on_a_quiet_route_hardly_slows_down_what_follows)
{
        for (int64_t asked_ms = 0; asked_ms <= 1000; asked_ms += 1000) {
                world w = world_new();
                unsigned taken;

                hear(&w, 0, throttled, asked_ms);
                pass_ms(&w, 1000);
                take(&w, 0);
                w.events[0] = (bridge_attempts){0};
                send_all(&w, 4, UINT32_MAX, &taken);
                CHECK(taken >= 100);
                CHECK_STATE(w, CLOSED);
        }
}

TEST(a_limit_is_learned_however_long_the_api_wants_nothing)
{
        world w = world_new();

        for (unsigned round = 0; round < 2; round++) {
                for (unsigned i = 0; i < 10; i++)
                        take(&w, 100 + i);
                hear(&w, round, throttled, MINUTE);
                pass_ms(&w, MINUTE);
        }
        take(&w, 200);
        CHECK(w.b.rate > 9 && w.b.rate < 10 && w.b.growth < 1);
}

TEST(events_that_are_refused_again_and_again_slow_down_nobody)
{
        world w = world_new();

        for (unsigned i = 0; i < 300; i++) {
                pass_ms(&w, 100);
                take(&w, 100 + i % 100);
                w.events[100 + i % 100] = (bridge_attempts){0};
                refuse(&w, i % 5);
        }
        CHECK_INT((int64_t)w.b.rate, 0);
        CHECK_STATE(w, CLOSED);
}

TEST(an_api_that_fails_by_chance_is_not_slowed_down_for_long)
{
        world w = world_new();
        unsigned slow = 0;

        for (unsigned ms = 0; ms < 10 * MINUTE; ms += 10) {
                bridge_attempts *attempts = &w.events[0];

                slow += w.b.rate > 0;
                if (ms % 50 == 0)
                        refuse(&w, 0);
                take(&w, 0);
                *attempts = (bridge_attempts){0};
                pass_ms(&w, 10);
        }
        CHECK(slow < MINUTE / 10 * 2);
}

/* A third of the requests fails at any rate, and only now and then one that was refused is taken. */
TEST(the_rate_does_not_sink_for_ever_where_cuts_are_far_apart)
{
        world w = world_new();
        unsigned sent = 0;

        for (unsigned ms = 0; ms < MINUTE; ms += 10) {
                w.events[1] = (bridge_attempts){0};
                bridge_breaker_want(&w.b, w.now);
                if (due_ms(&w, 1) == 0 && ++sent % 3 == 0) {
                        refuse(&w, 0);
                } else if (due_ms(&w, 1) == 0) {
                        take(&w, 1);
                }
                if (ms % 7000 == 6000) {
                        take(&w, 0);
                        w.events[0] = (bridge_attempts){0};
                }
                pass_ms(&w, 10);
        }
        CHECK_INT((int64_t)w.b.rate, 0);
}

TEST(after_an_outage_it_is_half_open_until_there_is_no_limit_any_more)
{
        world w = world_new();
        unsigned seconds = 0;

        refuse_different(&w, 0, 10);
        pass_ms(&w, MINUTE);
        take(&w, 20);
        CHECK_STATE(w, HALF_OPEN);
        CHECK_INT((int64_t)w.b.rate, 8);
        for (; w.b.state == BRIDGE_BREAKER_HALF_OPEN; seconds++)
                pass_ms(&w, 1000);
        CHECK_STATE(w, CLOSED);
        CHECK(seconds > 10 && seconds < 30);
}

TEST(the_time_that_it_is_open_adds_up)
{
        world w = world_new();

        for (unsigned i = 0; i < 2; i++) {
                hear(&w, i, throttled, 100);
                pass_ms(&w, 0);
                pass_ms(&w, 70);
                CHECK_INT(bridge_breaker_open_ns(&w.b, w.now) / CEL_NS_PER_MS, 100 * i + 70);
                pass_ms(&w, 30);
                pass_ms(&w, 1000);
        }
        CHECK_INT(bridge_breaker_open_ns(&w.b, w.now) / CEL_NS_PER_MS, 200);
}

TEST(one_request_for_several_events_is_one_refusal)
{
        world w = world_new();

        for (unsigned i = 0; i < 50; i++)
                hear(&w, i, (bridge_outcome){.status = 500, .verdict = failed.verdict, .shared = i > 0}, 0);
        CHECK_INT(w.b.refused, 1);
        CHECK_INT(w.events[49].blamed, 1);
}
