/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/fleet/fan_out.h"
#include "bridge/route/broker.h"
#include "bridge/route/isolation.h"
#include "bridge/route/source.h"
#include "bus.h"
#include "test.h"

static int declare(cel_ctx *ctx, void *inlet)
{
        return bridge_own_declare(ctx, inlet);
}

/* Two events can declare the queue at once. When the first event forgets the declaration, the transport ends the second event's wait. */
TEST(a_declaration_that_another_event_has_withdrawn_is_not_a_failure)
{
        fixture f = fixture_new();
        bus b;
        bridge_route route = {.config = &(bridge_route_config){0},
                              .own_queue = (char *)"celadon.park.for.a",
                              .source.route = &route};

        bus_init(&b, &f);
        bridge_inlet inlet = {
                .source = &route.source, .transport = b.transport, .own_type = BRIDGE_QUEUE_CLASSIC};

        CHECK_INT(cel_future_new(&b.up), 0);
        cel_task *second = fixture_spawn(&f, "second event", declare, &inlet);

        CHECK_PENDING(second);
        cel_future_complete(b.up, CEL_ECLOSED, NULL);
        fixture_settle(&f);
        CHECK_RESULT(second, 0);
        b.up = cel_future_unref(b.up);
        bus_fini(&b);
        fixture_free(&f);
}

static int open_memory(cel_ctx *ctx, void *link)
{
        return cel_transport_open(ctx, "memory://backlog", &((bridge_link *)link)->transport);
}

static int close_memory(cel_ctx *ctx, void *link)
{
        (void)ctx;
        cel_transport_free(((bridge_link *)link)->transport);
        return 0;
}

/* Another bridge can create the queue later, leave events there, and never start again. */
TEST(a_route_with_an_isolation_key_finds_a_backlog_queue_that_another_bridge_declares_later)
{
        fixture f = fixture_new();
        bridge_route_config config = {.name = (char *)"a", .concurrency = 16};
        bridge_route route = {
                .config = &config, .own_queue = (char *)"celadon.park.for.a", .source.route = &route};
        bridge_fleet fleet = {.routes = (bridge_route *[]){&route}, .routes_n = 1};
        bridge_link link = {0};

        CHECK_RESULT(fixture_spawn(&f, "open", open_memory, &link), 0);
        bridge_inlet inlet = {.source = &route.source,
                              .broker = &(bridge_broker){.links = &link, .has_ladder = true},
                              .transport = link.transport,
                              .own = true,
                              .unneeded = true,
                              .own_type = BRIDGE_QUEUE_CLASSIC};
        bridge_inlet of_other_bridge = inlet;

        route.source.inlets = &inlet;
        route.source.inlets_n = 1;
        route.isolation = bridge_isolation_new(&route);
        CHECK(route.isolation != NULL);
        CHECK_INT(cel_event_new(&route.changed), 0);
        CHECK_INT(cel_future_new(&route.source.stop), 0);
        cel_future_complete(route.source.stop, 0, NULL); /* the test needs no consumer */

        CHECK_RESULT(fixture_spawn(&f, "search", bridge_own_search, &fleet), 0);
        CHECK(inlet.unneeded);
        CHECK_RESULT(fixture_spawn(&f, "other bridge", declare, &of_other_bridge), 0);
        fixture_advance_ms(&f, 5 * 60 * 1000);
        CHECK_RESULT(fixture_spawn(&f, "next search", bridge_own_search, &fleet), 0);
        CHECK(!inlet.unneeded);

        cel_future_unref(route.source.stop);
        cel_event_free(route.changed);
        bridge_isolation_free(route.isolation);
        CHECK_RESULT(fixture_spawn(&f, "close", close_memory, &link), 0);
        fixture_free(&f);
}
