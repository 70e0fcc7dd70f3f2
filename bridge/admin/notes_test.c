/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/admin/watch.h"
#include "test.h"

static bool consumes_always(const bridge_inlet *inlet)
{
        (void)inlet;
        return true;
}

static size_t count_standbys(bridge_route *route, cel_time now)
{
        bridge_fleet fleet = {.routes = &route, .routes_n = 1};
        json_auto_t *notes = json_array();

        bridge_watch_find_standbys(&(bridge_watch){.fleet = &fleet}, now, notes);
        return json_array_size(notes);
}

TEST(a_route_that_has_just_settled_an_old_event_is_not_taken_for_a_standby)
{
        static const bridge_kind kind = {.consumes = consumes_always};
        const bridge_route_config config = {.name = (char *)"a", .from.single_active_consumer = true};
        const cel_time received = {.ns = 1}, skipped = cel_time_add_ms(received, 600000);
        bridge_inlet open_inlet = {.kind = &kind, .rpc = (struct bridge_rpc *)&open_inlet};
        bridge_route route = {.config = &config,
                              .source = {.inlets = &open_inlet, .inlets_n = 1},
                              .meter = {.received = 1, .last_received = received, .last_settled = skipped}};

        CHECK_INT(count_standbys(&route, cel_time_add_ms(skipped, 59999)), 0);
        CHECK_INT(count_standbys(&route, cel_time_add_ms(skipped, 60000)), 1);
}
