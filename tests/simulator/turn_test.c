/* SPDX-License-Identifier: Apache-2.0
 *
 * Two replicas take turns on one queue, in simulated time. Each replica uses its turn as an ordered route does. */
#include "bridge/route/turn.h"
#include "notify/hooks.h"
#include "test_site.h"

#define SOURCE     "orders"
#define TURN_QUEUE "celadon.park.turn." SOURCE

static const bridge_park_config park = {.prefix = (char *)"celadon"};
static const cel_queue source = {.name = SOURCE, .passive = true};

typedef struct replica {
        cel_transport *bus;
        bridge_turn *turn;
        cel_notification_listener *listener;
} replica;

static replica first, second;

static int ignore_event(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        (void)ctx, (void)event, (void)unused;
        return 0;
}

static int start_on_queue(cel_ctx *ctx, replica *r, const cel_queue *queue)
{
        const cel_notification_listener_options options = {.queues = queue,
                                                           .queues_n = 1,
                                                           .in_order = true,
                                                           .long_consumer_timeout = true,
                                                           .on_notification = ignore_event};

        CHECK_INT(cel_transport_open(ctx, SITE_URL, &r->bus), 0);
        CHECK_INT(bridge_turn_open(ctx, r->bus, &park, "route", SOURCE, &r->turn), 0);
        CHECK(r->turn != NULL);
        return cel__listener_open(
                ctx, r->bus, &options,
                (cel__listener_hooks){.turn = {bridge_turn_grant, r->turn, bridge_turn_get_priority}},
                &r->listener);
}

static void start(cel_ctx *ctx, replica *r)
{
        CHECK_INT(start_on_queue(ctx, r, &source), 0);
}

/* The broker refuses a stream's consumer on the source. */
static int start_refused(cel_ctx *ctx, replica *r)
{
        cel_auto(cel_headers) *arguments = NULL;

        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-queue-type", "stream"), 0);
        return start_on_queue(ctx, r, &(cel_queue){.name = SOURCE, .passive = true, .arguments = arguments});
}

static void stop(cel_ctx *ctx, replica *r)
{
        if (!r->bus)
                return;
        CEL_WITHIN_MS(ctx, SECONDS(5));

        if (r->listener)
                cel_notification_listener_close(ctx, r->listener);
        bridge_turn_close(ctx, r->turn);
        cel_transport_close(ctx, r->bus);
        *r = (replica){0};
}

static void stop_all(cel_ctx *ctx)
{
        stop(ctx, &first);
        stop(ctx, &second);
}

static void declare_source(cel_ctx *ctx)
{
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &(cel_queue){.name = SOURCE, .durable = true}),
                  0);
}

static unsigned count_consumers(cel_ctx *ctx)
{
        cel_queue_state state;

        CHECK_INT(cel_transport_inspect_queue(ctx, site.bus, SOURCE, &state), 0);
        return state.consumers;
}

/* Returns the source's highest number of consumers meanwhile. */
static unsigned pass_seconds(cel_ctx *ctx, int seconds)
{
        unsigned highest = 0;

        for (int i = 0; i < seconds; i++) {
                CHECK_INT(cel_sleep_ms(ctx, SECONDS(1)), 0);
                if (bridge_turn_take_loss(first.turn))
                        cel_notification_listener_resubscribe(first.listener);
                if (bridge_turn_take_loss(second.turn))
                        cel_notification_listener_resubscribe(second.listener);
                unsigned n = count_consumers(ctx);

                highest = n > highest ? n : highest;
        }
        return highest;
}

static void check_active(cel_ctx *ctx, const replica *active)
{
        const replica *other = active == &first ? &second : &first;

        CHECK_INT(bridge_turn_get_state(active->turn), BRIDGE_TURN_ACTIVE);
        CHECK_INT(bridge_turn_get_state(other->turn), other->bus ? BRIDGE_TURN_STANDBY : BRIDGE_TURN_NONE);
        CHECK_INT(count_consumers(ctx), 1);
}

static void check_one_is_active(cel_ctx *ctx)
{
        check_active(ctx, bridge_turn_get_state(first.turn) == BRIDGE_TURN_ACTIVE ? &first : &second);
}

static void start_both(cel_ctx *ctx)
{
        declare_source(ctx);
        start(ctx, &first);
        check_active(ctx, &first);
        start(ctx, &second);
        check_active(ctx, &first);
}

WORLD_TEST(the_first_replica_keeps_its_turn_until_it_stops)
{
        cel_queue_state tokens;

        start_both(ctx);
        CHECK_INT(pass_seconds(ctx, 200), 1);
        check_active(ctx, &first);
        CHECK(cel_notification_listener_consumes(second.listener)); /* a standby is ready */
        stop(ctx, &first);
        pass_seconds(ctx, 2);
        check_active(ctx, &second);
        stop_all(ctx);
        CHECK_INT(cel_transport_inspect_queue(ctx, site.bus, TURN_QUEUE, &tokens), 0);
        CHECK_INT(tokens.messages, 1);
}

WORLD_TEST(a_standby_waits_through_an_alarm_and_takes_over_in_an_alarm)
{
        start_both(ctx);
        broker_set_alarm(&site.broker, true);
        CHECK_INT(pass_seconds(ctx, 120), 1);
        check_active(ctx, &first);
        stop(ctx, &first);
        pass_seconds(ctx, 5);
        check_active(ctx, &second);
        broker_set_alarm(&site.broker, false);
        stop_all(ctx);
}

/* The alarm may last until the source is consumed. */
WORLD_TEST(a_first_start_in_an_alarm_consumes_without_a_token_and_a_later_replica_waits)
{
        declare_source(ctx);
        broker_set_alarm(&site.broker, true);
        start(ctx, &first);
        CHECK_INT(pass_seconds(ctx, 25), 0);
        CHECK_INT(pass_seconds(ctx, 10), 1);
        start(ctx, &second);
        CHECK_INT(pass_seconds(ctx, 60), 1);
        CHECK_INT(bridge_turn_get_state(first.turn), BRIDGE_TURN_UNAVAILABLE);
        broker_set_alarm(&site.broker, false);
        CHECK_INT(pass_seconds(ctx, 10), 1);
        check_active(ctx, &first);
        stop_all(ctx);
}

WORLD_TEST(a_takeover_waits_ten_seconds_at_most_for_the_sources_last_consumer)
{
        cel_consumer *leftover;

        start_both(ctx);
        CHECK_INT(cel_consumer_open(ctx, site.bus, &(cel_consumer_options){.queue = &source, .prefetch = 1},
                                    &leftover),
                  0);
        stop(ctx, &first);
        CHECK_INT(pass_seconds(ctx, 9), 1);
        CHECK_INT(pass_seconds(ctx, 3), 2);
        cel_consumer_close(ctx, leftover);
        stop_all(ctx);
}

WORLD_TEST(one_replica_consumes_after_a_broker_restart_or_a_deletion_of_the_turn_queue)
{
        start_both(ctx);
        broker_crash(&site.broker);
        CHECK_INT(pass_seconds(ctx, 10), 1);
        check_one_is_active(ctx);
        for (int i = 0; i < 3; i++) {
                broker_delete_queue(&site.broker, TURN_QUEUE);
                CHECK_INT(pass_seconds(ctx, 10), 1);
                check_one_is_active(ctx);
        }
        stop_all(ctx);
}

WORLD_TEST(a_replica_whose_tokens_do_not_return_ends_its_turn)
{
        declare_source(ctx);
        start(ctx, &first);
        broker_forget_consumers(&site.broker, TURN_QUEUE);
        start(ctx, &second);
        pass_seconds(ctx, 40);
        check_active(ctx, &second);
        stop_all(ctx);
}

WORLD_TEST(a_consumer_that_ends_hands_the_turn_over_unless_it_keeps_the_turn)
{
        start_both(ctx);
        bridge_turn_keep(first.turn);
        cel_notification_listener_resubscribe(first.listener);
        CHECK_INT(pass_seconds(ctx, 5), 1);
        check_active(ctx, &first);
        cel_notification_listener_resubscribe(first.listener);
        CHECK_INT(pass_seconds(ctx, 5), 1);
        check_active(ctx, &second);
        stop(ctx, &first);
        cel_notification_listener_resubscribe(second.listener);
        CHECK_INT(pass_seconds(ctx, 5), 1);
        check_active(ctx, &second);
        stop_all(ctx);
}

WORLD_TEST(a_replica_that_has_the_turn_at_its_start_fails_if_its_consumer_is_refused)
{
        declare_source(ctx);
        CHECK_INT(start_refused(ctx, &first), CEL_ECONFLICT);
        stop_all(ctx);
}

WORLD_TEST(a_replica_whose_consumer_is_refused_after_a_takeover_keeps_the_turn_and_is_never_ready)
{
        declare_source(ctx);
        start(ctx, &first);
        CHECK_INT(start_refused(ctx, &second), 0);
        stop(ctx, &first);
        pass_seconds(ctx, 2);
        for (int i = 0; i < 120; i++) {
                CHECK_INT(pass_seconds(ctx, 1), 0);
                CHECK_INT(bridge_turn_get_state(second.turn), BRIDGE_TURN_ACTIVE);
                CHECK(!cel_notification_listener_consumes(second.listener));
        }
        stop_all(ctx);
}

WORLD_TEST(a_consumer_that_starts_again_without_a_refused_timeout_keeps_the_turn)
{
        site.broker.vhost.has_4_3_timeouts = true;
        start_both(ctx);
        CHECK_INT(pass_seconds(ctx, 5), 1);
        check_active(ctx, &first);
        stop_all(ctx);
}

WORLD_TEST(replicas_consume_without_an_unavailable_turn_queue_and_take_turns_when_it_returns)
{
        declare_source(ctx);
        broker_silence_queues(&site.broker, TURN_QUEUE, BROKER_NODE_STOPPED);
        start(ctx, &first);
        start(ctx, &second);
        CHECK_INT(pass_seconds(ctx, 45), 2);
        CHECK_INT(bridge_turn_get_state(first.turn), BRIDGE_TURN_UNAVAILABLE);
        broker_silence_queues(&site.broker, NULL, BROKER_NODE_STOPPED);
        pass_seconds(ctx, 60);
        check_one_is_active(ctx);
        stop_all(ctx);
}

WORLD_TEST(a_denied_turn_queue_or_too_long_a_name_means_no_turns)
{
        char long_name[241] = "";
        cel_transport *reader;
        bridge_turn *turn;

        CHECK_INT(cel_transport_open(ctx, "rabbit://reader:guest@127.0.0.1/?rabbit_login_method=PLAIN",
                                     &reader),
                  0);
        CHECK_INT(bridge_turn_open(ctx, reader, &park, "route", SOURCE, &turn), 0);
        CHECK(turn == NULL);
        cel_transport_close(ctx, reader);
        memset(long_name, 'q', sizeof(long_name) - 1);
        CHECK_INT(bridge_turn_open(ctx, site.bus, &park, "route", long_name, &turn), 0);
        CHECK(turn == NULL);
}
