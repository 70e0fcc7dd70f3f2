/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/pace.h"
#include "fixture.h"
#include "test.h"

static int64_t take_ms(bridge_pace *pace, int64_t now_ms)
{
        cel_time due = bridge_pace_due(pace, (cel_time){now_ms * CEL_NS_PER_MS});

        bridge_pace_take(pace, due);
        return due.ns / CEL_NS_PER_MS;
}

TEST(requests_go_evenly_spread)
{
        bridge_pace pace = {0};

        bridge_pace_set(&pace, 10, 1);
        CHECK_INT(take_ms(&pace, 1000), 1000);
        CHECK_INT(take_ms(&pace, 1000), 1100);
        CHECK_INT(take_ms(&pace, 1000), 1200);
        CHECK_INT(take_ms(&pace, 5000), 5000);
        CHECK_INT(take_ms(&pace, 5000), 5100);
}

TEST(after_a_while_without_any_a_burst_goes_at_once)
{
        bridge_pace pace = {0};

        bridge_pace_set(&pace, 10, 3);
        for (unsigned i = 0; i < 3; i++)
                CHECK_INT(take_ms(&pace, 1000), 1000);
        CHECK_INT(take_ms(&pace, 1000), 1100);
        CHECK_INT(take_ms(&pace, 1200), 1200);
        CHECK_INT(take_ms(&pace, 1200), 1300);
}

TEST(without_a_rate_everything_goes_now)
{
        bridge_pace pace = {0};

        bridge_pace_set(&pace, 0, 1);
        for (unsigned i = 0; i < 1000; i++)
                CHECK_INT(take_ms(&pace, 7), 7);
}

/* Whenever they come, in no second do more go than the rate and the burst. */
TEST(never_do_more_go_in_a_second_than_rate_and_burst_together)
{
        enum { TAKES = 2000, PER_SECOND = 50, BURST = 20 };
        static int64_t went[TAKES];
        fixture_random random = fixture_random_new();
        bridge_pace pace = {0};
        int64_t now = 1000;

        bridge_pace_set(&pace, PER_SECOND, BURST);
        for (unsigned i = 0; i < TAKES; i++) {
                now += fixture_random_below(&random, 4) == 0 ? fixture_random_below(&random, 200) : 0;
                went[i] = take_ms(&pace, now);
                if (i >= PER_SECOND + BURST)
                        CHECK(went[i] - went[i - PER_SECOND - BURST] >= 1000 - 1);
        }
}

/* --- Retries ---------------------------------------------------------------------------------- */

static const bridge_retry_budget usual = {.percent = 20, .per_second = 3};

static unsigned take(bridge_retry_budget *budget, int64_t second, unsigned n, bool retry)
{
        unsigned taken = 0;

        for (unsigned i = 0; i < n; i++)
                taken += bridge_retry_budget_take(budget, (cel_time){second * CEL_NS_PER_S}, retry);
        return taken;
}

TEST(some_retries_are_allowed_in_any_case)
{
        bridge_retry_budget b = usual;

        CHECK_INT(take(&b, 100, 50, true), 30);
        CHECK_INT(b.exhausted, 20);
        CHECK_INT(take(&b, 109, 5, true), 0);
        CHECK_INT(take(&b, 110, 5, true), 5); /* those of ten seconds ago count no more */
}

TEST(beyond_that_one_in_five_requests_may_be_a_retry)
{
        bridge_retry_budget b = usual;

        CHECK_INT(take(&b, 100, 800, false), 800);
        CHECK_INT(take(&b, 101, 500, true), 200);
        CHECK_INT(take(&b, 102, 1, false), 1); /* what is no retry always goes */
}
