/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/test_control.h"

/* The window of an API that is kept busy for 20 responses, each of which takes `job_ms`, times the requests in flight if it has one worker. */
static unsigned window_after_slow_start(int64_t job_ms, bool one_worker)
{
        api a;

        api_init(&a);
        bridge_slow_start_init(&a.control.slow_start, 16, TIMEOUT_MS, true);
        for (unsigned i = 0; i < 20; i++) {
                unsigned window = bridge_control_window(&a.control), in_flight = i == 0 ? 1 : window;
                bridge_attempts event = {0};
                bridge_sent sent = bridge_control_send(&a.control, &event, in_flight, a.now);

                pass_ms(&a, one_worker ? job_ms * in_flight : job_ms);
                finish(&a, &event, &sent, 204, window);
        }
        return bridge_control_window(&a.control);
}

TEST(slow_start_stops_below_the_backlog_that_would_time_out)
{
        CHECK_INT(window_after_slow_start(50, true), 16);
        CHECK_INT(window_after_slow_start(3000, true), 6);
        CHECK_INT(window_after_slow_start(6000, true), 4);
        CHECK_INT(window_after_slow_start(25000, false), 16);
}

TEST(a_timeout_halves_the_window_only_after_slow_responses)
{
        for (int64_t took_ms = 100; took_ms <= 25100; took_ms += 25000) {
                bridge_attempts event = {0};
                api a;

                api_init(&a);
                bridge_sent first = bridge_control_send(&a.control, &event, 9, a.now);
                bridge_sent second = bridge_control_send(&a.control, &event, 10, a.now);
                pass_ms(&a, took_ms);
                finish(&a, &event, &first, 204, 10);
                pass_ms(&a, TIMEOUT_MS - took_ms);
                finish(&a, &event, &second, TIMEOUT, 9);
                CHECK_INT(bridge_control_window(&a.control), took_ms > 100 ? 5 : 16);
        }
}

/* Requests with `in_flight` in flight succeed for `ms`, each after `took_ms`. Returns whether the route could then send more requests. */
static bool could_grow_after(api *a, int64_t ms, unsigned in_flight, int64_t took_ms)
{
        for (; ms > 0; ms -= took_ms) {
                bridge_attempts event = {0};
                bridge_sent sent = bridge_control_send(&a->control, &event, in_flight, a->now);

                pass_ms(a, took_ms);
                finish(a, &event, &sent, 204, in_flight);
        }
        return bridge_slow_start_could_grow(&a->control.slow_start);
}

TEST(concurrency_could_grow_after_30_s_at_the_ceiling_without_a_queue_at_the_api)
{
        api a;

        api_init(&a);
        CHECK(!could_grow_after(&a, 60000, 15, 100));
        CHECK(!could_grow_after(&a, 60000, 16, 400));
        CHECK(!could_grow_after(&a, 29000, 16, 100));
        CHECK(!could_grow_after(&a, 6000, 15, 100));
        CHECK(!could_grow_after(&a, 29000, 16, 100));
        CHECK(could_grow_after(&a, 2000, 16, 100));
}

TEST(each_failure_except_a_rejection_restarts_the_30_s_at_the_ceiling)
{
        static const int statuses[] = {429, 500, 407, 421, TIMEOUT, UNREACHABLE, 422};

        for (size_t i = 0; i < sizeof(statuses) / sizeof(statuses[0]); i++) {
                bridge_attempts event = {0};
                api a;

                api_init(&a);
                CHECK(!could_grow_after(&a, 20000, 16, 100));
                bridge_sent sent = bridge_control_send(&a.control, &event, 16, a.now);

                pass_ms(&a, 100);
                finish(&a, &event, &sent, statuses[i], 16);
                CHECK_INT(could_grow_after(&a, 20000, 16, 100), statuses[i] == 422);
                CHECK(could_grow_after(&a, 11000, 16, 100));
        }
}
