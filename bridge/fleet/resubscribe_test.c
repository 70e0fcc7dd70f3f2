/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/fleet/resubscribe.h"
#include "bus.h"
#include "test.h"

static const cel_notification_backlog dropped = {
        .messages = 1, .lacks_memory = true, .needs_resubscribe = true};

/* The seconds until the route resubscribes; 0: not within `limit_s`. */
static unsigned tick_until_due(bridge_resubscriber *r, cel_notification_backlog backlog, unsigned limit_s)
{
        for (unsigned s = 1; s <= limit_s; s++)
                if (bridge_resubscriber_tick(r, backlog) != BRIDGE_RESUBSCRIBE_NONE)
                        return s;
        return 0;
}

TEST(a_route_without_a_delivery_limit_resubscribes_after_30_minutes_without_a_response)
{
        bridge_route_config config = {.to.timeout_ms = 20000};
        bridge_route route = {.config = &config};
        bridge_resubscriber r = {.route = &route};
        const cel_notification_backlog none = {0};

        CHECK_INT(tick_until_due(&r, none, 9999), 0); /* idle */
        route.meter.in_hand = 1;
        CHECK_INT(tick_until_due(&r, none, 1000), 0);
        bridge_meter_attempt(&route.meter, &(bridge_outcome){.status = 0}, &(cel_http_timings){0}, 1);
        CHECK_INT(tick_until_due(&r, none, 9999), 800);
        CHECK_INT(tick_until_due(&r, none, 1000), 0);
        bridge_meter_attempt(&route.meter, &(bridge_outcome){.status = 503}, &(cel_http_timings){0}, 1);
        CHECK_INT(tick_until_due(&r, none, 9999), 1801);
        CHECK_INT(tick_until_due(&r, none, 1000), 0);
        route.diverted++; /* a move counts as a response */
        CHECK_INT(tick_until_due(&r, none, 9999), 1801);
        route.meter.inflight = 1;
        CHECK_INT(tick_until_due(&r, none, 9999), 1821);
        route.paused = true;
        CHECK_INT(tick_until_due(&r, none, 9999), 0);
        route.paused = false;
        config.flow.delivery_limit = 20;
        CHECK_INT(tick_until_due(&r, none, 9999), 0);
}

TEST(dropped_bodies_are_fetched_when_only_blocked_events_are_left_and_slowly_if_that_did_not_help)
{
        bridge_route route = {.config = &(bridge_route_config){0}};
        bridge_resubscriber r = {.route = &route};

        route.meter.received = route.meter.in_hand = 1;
        for (unsigned i = 0; i < 100; i++) {
                route.meter.received++;
                CHECK_INT(tick_until_due(&r, dropped, 1), 0);
        }
        CHECK_INT(tick_until_due(&r, dropped, 999), 1);
        CHECK_INT(tick_until_due(&r, dropped, 999), 60);
        CHECK_INT(tick_until_due(&r, (cel_notification_backlog){.lacks_memory = true}, 999), 0);
}

/* An ordered route with one event, whose API does not respond. */
typedef struct silent_route {
        bridge_fleet fleet;
        bridge_route route;
        bridge_inlet inlet;
} silent_route;

static int hold_event(cel_ctx *ctx, const cel_notification *notification, void *stop)
{
        (void)notification;
        return cel_await(ctx, stop, NULL);
}

static int consume_until_stop(cel_ctx *ctx, void *arg)
{
        silent_route *t = arg;
        const cel_notification_listener_options options = {.queues = &(cel_queue){.name = "q"},
                                                           .queues_n = 1,
                                                           .in_order = true,
                                                           .on_notification = hold_event,
                                                           .arg = t->route.source.stop};

        CHECK_INT(cel_notification_listener_open(ctx, t->inlet.transport, &options, &t->inlet.listener), 0);
        CHECK_INT(bridge_resubscriber_start(ctx, &t->route), 0);
        cel_await(ctx, t->route.source.stop, NULL);
        return cel_notification_listener_close(ctx, t->inlet.listener);
}

static unsigned count_failovers(bool is_rabbit, bridge_outlasts outlasts, bool has_event)
{
        const bridge_route_config config = {.name = (char *)"a"};
        fixture f = fixture_new();
        bus b;

        bus_init(&b, &f);
        silent_route t = {.fleet.tasks = f.scope,
                          .route = {.fleet = &t.fleet,
                                    .config = &config,
                                    .source = {.config = &config, .inlets = &t.inlet, .inlets_n = 1},
                                    .meter = {.received = 1, .in_hand = 1}},
                          .inlet = {.source = &t.route.source,
                                    .broker = &(bridge_broker){.is_rabbit = is_rabbit},
                                    .transport = b.transport,
                                    .outlasts = outlasts}};

        CHECK_INT(cel_future_new(&t.route.source.stop), 0);
        cel_task *consumer = fixture_spawn(&f, "consumer", consume_until_stop, &t);

        if (has_event)
                bus_deliver(&b, 0, "{}", NULL);
        for (unsigned s = 0; s < 31 * 60; s++)
                fixture_advance_ms(&f, 1000);
        cel_future_complete(t.route.source.stop, 0, NULL);
        fixture_settle(&f);
        CHECK_RESULT(consumer, 0);
        cel_future_unref(t.route.source.stop);
        bus_fini(&b);
        fixture_free(&f);
        return b.subscriptions[0].resubscriptions;
}

TEST(a_failover_never_closes_the_channel_of_a_queue_that_may_be_auto_delete)
{
        CHECK_INT(count_failovers(true, BRIDGE_OUTLASTS_ALL, true), 1);
        CHECK_INT(count_failovers(true, BRIDGE_OUTLASTS_PERSISTENT, true), 1);
        CHECK_INT(count_failovers(true, BRIDGE_OUTLASTS_NONE, true), 0);
}

TEST(a_failover_spares_the_embedded_broker_and_a_consumer_without_events)
{
        CHECK_INT(count_failovers(false, BRIDGE_OUTLASTS_ALL, true), 0);
        CHECK_INT(count_failovers(true, BRIDGE_OUTLASTS_ALL, false), 0);
}
