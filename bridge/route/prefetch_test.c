/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/prefetch.h"
#include "test.h"

static void check_intake(unsigned concurrency, unsigned lane_depth, unsigned queues_n, unsigned prefetch,
                         unsigned hands)
{
        bridge_route_config c = {.concurrency = concurrency,
                                 .flow = {.order = lane_depth > 0 ? BRIDGE_ORDER_KEY : BRIDGE_ORDER_NONE,
                                          .lane_depth = lane_depth}};
        bridge_intake intake = bridge_intake_for(&(bridge_route){.config = &c}, queues_n);

        CHECK_INT(intake.prefetch, prefetch);
        CHECK_INT(intake.hands, hands);
}

TEST(twice_as_many_are_fetched_as_are_sent_at_once_within_bounds)
{
        check_intake(2, 0, 7, 4, 2);
        check_intake(20, 0, 7, 40, 20);
        check_intake(1024, 0, 1, 2048, 1024);
        check_intake(10000, 0, 1, 11024, 10000);
}

TEST(who_sends_one_at_a_time_leaves_the_next_one_to_others)
{
        check_intake(1, 0, 1, 1, 1);
}

TEST(a_slow_rate_leaves_events_in_the_queue)
{
        bridge_route_config c = {.concurrency = 100, .hold_ms_max = 60000, .flow = {.rate_per_second = 2}};
        bridge_route route = {.config = &c};

        CHECK_INT(bridge_intake_for(&route, 1).hands, 60);
        CHECK_INT(bridge_intake_for(&route, 1).prefetch, 120);
        c.flow.rate_per_second = 1000;
        CHECK_INT(bridge_intake_for(&route, 1).hands, 100);
        c.flow.rate_per_second = 12 / 3600.0;
        CHECK_INT(bridge_intake_for(&route, 1).hands, 1);
        c.flow.order = BRIDGE_ORDER_KEY;
        CHECK_INT(bridge_intake_for(&route, 1).prefetch, 2);
        c.flow.order = BRIDGE_ORDER_NONE;
        c.hold_ms_max = 0;
        CHECK_INT(bridge_intake_for(&route, 1).hands, 1);
}

TEST(routes_that_share_a_rate_share_the_turns_that_there_are)
{
        bridge_route_config slow = {.concurrency = 100,
                                    .hold_ms_max = 60000,
                                    .flow = {.rate_per_second = 2, .rate_of_server = 1}};
        bridge_route_config fast = slow, own = slow;
        bridge_route routes[] = {{.config = &slow}, {.config = &fast}, {.config = &own}};
        bridge_server server = {.routes = &routes[0]};

        fast.flow.rate_per_second = 1000;
        own.flow.rate_of_server = 0;
        for (unsigned i = 0; i < 3; i++) {
                routes[i].server = &server;
                routes[i].neighbour = i < 2 ? &routes[i + 1] : NULL;
        }
        CHECK_INT(bridge_intake_for(&routes[0], 1).hands, 30);
        CHECK_INT(bridge_intake_for(&routes[1], 1).hands, 30);
        CHECK_INT(bridge_intake_for(&routes[2], 1).hands, 60);
}

TEST(with_an_order_all_that_is_fetched_is_in_hand)
{
        check_intake(16, 100, 1, 132, 132);
        check_intake(16, 100, 14, 73, 1022); /* never more than 1,024 */
        check_intake(16, 100, 112, 9, 1008);
        check_intake(10000, 100, 1, 11124, 11124);
}

TEST(the_prefetch_key_sets_the_count_whatever_the_concurrency_and_the_rate)
{
        bridge_route_config c = {.flow = {.order = BRIDGE_ORDER_KEY, .prefetch = 5000, .rate_per_second = 1}};
        bridge_route route = {.config = &c};

        for (c.concurrency = 1; c.concurrency <= 10000; c.concurrency *= 100) {
                CHECK_INT(bridge_intake_for(&route, 1).prefetch, 5000);
                CHECK_INT(bridge_intake_for(&route, 1).hands, 5000);
        }
        CHECK_INT(bridge_intake_for(&route, 14).prefetch, 5000);
        CHECK_INT(bridge_intake_for(&route, 14).hands, BRIDGE_PREFETCH_MAX);
}

TEST(a_reload_keeps_the_count_only_while_a_quorum_queues_route_holds_more_than_the_new_count)
{
        bridge_route_config before = {.from = {.kind = BRIDGE_FROM_QUEUE, .queue = (char *)"q"},
                                      .concurrency = 16,
                                      .hold_ms_max = 60000,
                                      .flow = {.order = BRIDGE_ORDER_KEY, .prefetch = 100}};
        bridge_route_config after = before;
        bridge_inlet inlet = {.outlasts = BRIDGE_OUTLASTS_ALL};
        bridge_lanes *lanes = &(bridge_lanes){0};
        bridge_route old = {.config = &before, .lanes = lanes, .source = {.inlets = &inlet, .inlets_n = 1}};
        bridge_route route = {.config = &after, .lanes = lanes};

        old.meter.in_hand = 11;
        CHECK_INT(bridge_prefetch_to_keep(&old, &route), 0);
        after.flow.prefetch = 10;
        CHECK_INT(bridge_prefetch_to_keep(&old, &route), 100);
        after.flow.rate_per_second = 0.01;
        CHECK_INT(bridge_prefetch_to_keep(&old, &route), 0);
        after.flow.rate_per_second = 0;
        inlet.outlasts = BRIDGE_OUTLASTS_PERSISTENT;
        CHECK_INT(bridge_prefetch_to_keep(&old, &route), 0);
        inlet.outlasts = BRIDGE_OUTLASTS_ALL;
        old.meter.in_hand = 10;
        CHECK_INT(bridge_prefetch_to_keep(&old, &route), 0);

        /* The next reload comes before the route consumes. */
        route.kept_prefetch = 100;
        CHECK_INT(bridge_intake_for(&route, 1).prefetch, 100);
        CHECK_INT(bridge_prefetch_to_keep(&route, &route), 100);
}
