/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/stall.h"

#include "test.h"

#include <stdlib.h>

enum { WINDOW = 100, HEALTHY = -1, JUST_FAILED = 1, BLOCKED = 60 };

static const cel_time now = {100 * CEL_NS_PER_S};

typedef struct world {
        bridge_broker_config broker;
        bridge_transport_config transport;
        bridge_route_config config;
        bridge_lanes lanes;
        bridge_route route;
        bridge_delivery events[WINDOW];
} world;

static world *world_new(void)
{
        world *w = calloc(1, sizeof(*w));

        CHECK(w != NULL);
        w->broker.url = (char *)"rabbit://localhost/";
        w->transport = (bridge_transport_config){.brokers = &w->broker, .brokers_n = 1};
        w->config = (bridge_route_config){
                .from = {.kind = BRIDGE_FROM_QUEUE, .queue = (char *)"payments", .transport = &w->transport},
                .concurrency = 16,
                .flow = {.order = BRIDGE_ORDER_KEY, .prefetch = WINDOW}};
        w->route = (bridge_route){.config = &w->config, .lanes = &w->lanes, .meter.oldest = w->events};
        return w;
}

/* Add `n` events of a new key, whose first event has failed for `failed_s` seconds. */
static void receive_key(world *w, unsigned n, int64_t failed_s)
{
        unsigned key = w->route.meter.in_hand;
        bridge_delivery *first = &w->events[key];

        for (bridge_delivery *d = first; d < first + n; d++) {
                bridge_lanes_enter(&w->lanes, key, &d->block.place);
                if (w->route.meter.in_hand++ > 0)
                        d[-1].newer = d;
        }
        first->is_attempting = true;
        first->block.history.since = now;
        if (failed_s == HEALTHY)
                return;
        first->block.history.since.ns -= failed_s * CEL_NS_PER_S;
        bridge_set_error(first, "HTTP 422");
}

static bool is_stalled(const world *w)
{
        return bridge_stall_measure(&w->route, now).cause != NULL;
}

TEST(a_full_window_is_a_stall_only_if_blocked_keys_fill_it)
{
        static const struct {
                unsigned blocked_n;
                int other_key;
                bool stalls;
        } cases[] = {{1, HEALTHY, false},
                     {WINDOW - 1, HEALTHY, false},
                     {1, JUST_FAILED, false},
                     {WINDOW - 1, JUST_FAILED, true},
                     {1, BLOCKED, true}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world *w = world_new();

                receive_key(w, cases[i].blocked_n, BLOCKED);
                CHECK(!is_stalled(w));
                receive_key(w, WINDOW - cases[i].blocked_n, cases[i].other_key);
                CHECK_INT(is_stalled(w), cases[i].stalls);
                free(w);
        }
}

TEST(a_stopped_route_is_stalled_unless_it_is_paused_or_has_one_key)
{
        world *w = world_new();

        receive_key(w, 1, BLOCKED);
        w->route.stoppers = 1;
        CHECK(is_stalled(w));
        w->route.paused = true;
        CHECK(!is_stalled(w));
        w->route.paused = false;
        w->config.flow.order = BRIDGE_ORDER_QUEUE;
        CHECK(!is_stalled(w));
        free(w);
}

TEST(a_healthy_key_is_dominant_only_in_a_full_window)
{
        world *w = world_new();

        receive_key(w, 10, BLOCKED);
        receive_key(w, 60, HEALTHY);
        CHECK(!bridge_find_dominant_key(&w->route).first);
        receive_key(w, 25, HEALTHY);
        CHECK(bridge_find_dominant_key(&w->route).first == &w->events[10]);
        free(w);
}

TEST(no_key_is_dominant_if_many_keys_share_a_full_window)
{
        world *w = world_new();

        for (int i = 0; i < 5; i++)
                receive_key(w, WINDOW / 5, HEALTHY);
        CHECK(!bridge_find_dominant_key(&w->route).first);
        free(w);
}

TEST(the_keys_with_the_most_waiting_events_come_first)
{
        world *w = world_new();

        for (unsigned i = 0; i < 13; i++)
                receive_key(w, 1 + i * 5 % 13, BLOCKED);
        bridge_stall stall = bridge_stall_measure(&w->route, now);

        CHECK_INT(stall.keys_n, 13);
        CHECK_INT(stall.events_n, 91);
        for (unsigned i = 0; i < BRIDGE_BLOCKED_KEYS_MAX; i++)
                CHECK_INT(stall.keys[i].waiting, 12 - i);
        free(w);
}

TEST(a_stall_is_near_if_failing_keys_hold_half_of_the_window_outside_an_outage)
{
        enum { NO_KEY = -1, FAILING_KEY = 0, OTHER_KEY = WINDOW };
        static const struct {
                unsigned keys_n, events_per_key;
                int last_accepted_key;
                bool is_near;
        } cases[] = {{1, 49, OTHER_KEY, false}, {1, 50, OTHER_KEY, true},    {1, 50, FAILING_KEY, true},
                     {2, 25, OTHER_KEY, true},  {2, 25, FAILING_KEY, false}, {2, 25, NO_KEY, false}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world *w = world_new();

                for (unsigned key = 0; key < cases[i].keys_n; key++)
                        receive_key(w, cases[i].events_per_key, JUST_FAILED);
                receive_key(w, 10, HEALTHY);
                w->lanes.last_accepted_key = (uint64_t)cases[i].last_accepted_key;
                if (cases[i].last_accepted_key != NO_KEY)
                        w->route.breaker.last_success = now;
                CHECK_INT(bridge_stall_is_near(&w->route, now), cases[i].is_near);
                free(w);
        }
}
