/* SPDX-License-Identifier: Apache-2.0
 *
 * A listener's failed notifications on their way to QUEUE.dead, and the declaration of a missing queue, with the simulated broker. */
#include "test_site.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EVENTS = 200, ROUNDS = 20 };

typedef enum fate { SUCCEEDS, FAILS, REQUEUES, KEEPS, KEEPS_AND_REJECTS, FATES_N } fate;

static struct {
        uint64_t random;
        bool has_faults;
        fate fates[EVENTS];
        unsigned attempts[EVENTS], copies[EVENTS];
} ledger;

static bool happens(double share)
{
        return world_chance(&ledger.random) < share;
}

static int handle_by_fate(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        const int number = atoi(event->message_id);
        const fate what = ledger.fates[number];
        int r = cel_sleep_ms(ctx, (int64_t)(world_chance(&ledger.random) * 500));

        (void)unused;
        if (r < 0)
                return r;
        ledger.attempts[number]++;
        if (what == KEEPS || what == KEEPS_AND_REJECTS)
                cel_notification_keep(event, "the payload is invalid");
        if (what == FAILS)
                return cel_fail(ctx, CEL_EIO, "the database is down");
        return what == REQUEUES ? CEL_REQUEUE : what == KEEPS_AND_REJECTS ? CEL_REJECT : CEL_HANDLED;
}

static int count_copy(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        (void)ctx, (void)unused;
        ledger.copies[atoi(event->message_id)]++;
        return CEL_PASSED_ON;
}

static cel_notification_listener *listen_to(cel_ctx *ctx, cel_transport *transport, const char *name,
                                            cel_notification_fn handler)
{
        const cel_queue queue = {.name = name, .passive = true};
        const cel_notification_listener_options options = {.queues = &queue,
                                                           .queues_n = 1,
                                                           .queues_are_notifications = true,
                                                           .concurrency = 4,
                                                           .on_notification = handler};
        cel_notification_listener *listener;

        CHECK_INT(cel_notification_listener_open(ctx, transport, &options, &listener), 0);
        return listener;
}

/* The queue's ready messages. -1: the queue does not exist. */
static int64_t count(const char *queue)
{
        cel_queue_state state;

        broker_begin(&site.broker);
        int r = store_inspect(&site.broker.vhost.store, queue, &state);
        broker_commit(&site.broker);
        return r < 0 ? -1 : (int64_t)state.messages;
}

/* Send the events to the queue `events`, and draw their fates. */
static void begin_ledger(cel_ctx *ctx, uint64_t seed)
{
        const cel_queue queue = {.name = "events", .durable = true};

        memset(&ledger, 0, sizeof(ledger));
        ledger.random = seed;
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &queue), 0);
        for (unsigned i = 0; i < EVENTS; i++) {
                char body[100];

                snprintf(body, sizeof(body),
                         "{\"priority\": \"INFO\", \"event_type\": \"x\", \"message_id\": \"%u\"}", i);
                ledger.fates[i] = (fate)(world_chance(&ledger.random) * FATES_N);
                const cel_message event = {.routing_key = "events", .body = body, .body_bytes = strlen(body)};
                CHECK_INT(cel_publish(ctx, site.bus, &event, 0), 0);
        }
}

static void run_listener(cel_ctx *ctx, cel_transport *transport, const char *queue,
                         cel_notification_fn handler)
{
        cel_notification_listener *listener = listen_to(ctx, transport, queue, handler);

        CHECK_INT(cel_sleep_ms(ctx, SECONDS(120)), 0);
        CHECK_INT(cel_notification_listener_close(ctx, listener), 0);
        CHECK_INT(cel_sleep_ms(ctx, SECONDS(1)), 0);
        CHECK_INT(count(queue), 0);
}

/* Each failed event must have a dead letter, and no other event. Without faults, nothing is repeated. */
static void balance(cel_ctx *ctx)
{
        run_listener(ctx, site.bus, "events", handle_by_fate);
        run_listener(ctx, site.bus, "events.dead", count_copy);
        for (unsigned i = 0; i < EVENTS; i++) {
                CHECK(ledger.attempts[i] >= 1);
                CHECK_INT(ledger.copies[i] > 0, ledger.fates[i] != SUCCEEDS);
                CHECK(ledger.has_faults || (ledger.attempts[i] == 1 && ledger.copies[i] <= 1));
        }
}

WORLD_TEST(each_failed_notification_gets_one_dead_letter)
{
        begin_ledger(ctx, 1);
        balance(ctx);
}

/* A crash before a late confirm loses the copy. */
static broker_fate draw_fate_of_copy(void *peer, const cel_message *message)
{
        (void)peer, (void)message;
        return (broker_fate){.is_nacked = happens(0.1), .confirm_ms = happens(0.3) ? 700 : 0};
}

static void close_within(cel_ctx *ctx, cel_notification_listener *listener, int64_t ms)
{
        CEL_WITHIN_MS(ctx, ms);

        cel_notification_listener_close(ctx, listener);
}

WORLD_TEST(no_failed_notification_is_lost_in_crashes_alarms_nacks_and_stops)
{
        const unsigned seed = test_seed();

        printf("# CEL_TEST_SEED=%u\n", seed);
        begin_ledger(ctx, seed);
        ledger.has_faults = true;
        site.broker.on_publish = draw_fate_of_copy;
        for (unsigned round = 0; round < ROUNDS; round++) {
                cel_notification_listener *listener = listen_to(ctx, site.bus, "events", handle_by_fate);

                site.broker.full_queue = happens(0.2) ? "events.dead" : NULL;
                broker_set_alarm(&site.broker, happens(0.2));
                CHECK_INT(cel_sleep_ms(ctx, (int64_t)(world_chance(&ledger.random) * 2000)), 0);
                if (happens(0.5))
                        broker_crash(&site.broker);
                close_within(ctx, listener, happens(0.5) ? 100 : SECONDS(30));
                broker_set_alarm(&site.broker, false);
        }
        site.broker.full_queue = NULL;
        site.broker.on_publish = NULL;
        balance(ctx);
}

WORLD_TEST(copies_need_no_channel_above_max_channels)
{
        begin_ledger(ctx, 1);
        ledger.has_faults = true; /* the refused channel ends the connection */
        cel_notification_listener *listener = listen_to(ctx, site.bus, "events", handle_by_fate);

        site.broker.channels_max = site.broker.channels_n;
        CHECK_INT(cel_sleep_ms(ctx, SECONDS(300)), 0);
        CHECK_INT(count("events"), 0);
        CHECK_INT(cel_notification_listener_close(ctx, listener), 0);
        site.broker.channels_max = UINT16_MAX;
        balance(ctx);
}

WORLD_TEST(a_listener_without_permissions_leaves_its_failed_notifications_in_their_queue)
{
        cel_transport *reader;

        begin_ledger(ctx, 1);
        ledger.has_faults = true; /* the stop requeues the failed notifications */
        CHECK_INT(cel_transport_open(ctx, "rabbit://reader:guest@127.0.0.1/?rabbit_login_method=PLAIN",
                                     &reader),
                  0);
        cel_notification_listener *listener = listen_to(ctx, reader, "events", handle_by_fate);

        CHECK_INT(cel_sleep_ms(ctx, SECONDS(120)), 0);
        CHECK_INT(cel_notification_listener_close(ctx, listener), 0);
        cel_transport_close(ctx, reader);
        CHECK_INT(count("events.dead"), -1);
        balance(ctx);
}

/* --- A queue that a publish has found missing ------------------------------------------------- */

/* How many ms the declaration takes, if the caller has `within_ms`. */
static int64_t time_declaration(cel_ctx *ctx, const char *name, const char *type, int64_t within_ms)
{
        cel_auto(cel_headers) *arguments = NULL;
        const int64_t began_ms = world_now_ms();
        CEL_WITHIN_MS(ctx, within_ms);

        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-queue-type", type), 0);
        const cel_queue queue = {.name = name, .durable = true, .arguments = arguments};

        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &queue), 0);
        cel_transport_forget_queue(site.bus, &queue);
        return world_now_ms() - began_ms;
}

static void find_missing(cel_ctx *ctx, const char *name)
{
        CHECK_INT(cel_publish(ctx, site.bus, &(cel_message){.routing_key = name}, 0), CEL_EUNROUTABLE);
}

WORLD_TEST(only_the_first_declaration_of_a_missing_quorum_queue_waits_until_the_queue_is_saved)
{
        find_missing(ctx, "new");
        CHECK(time_declaration(ctx, "other", "quorum", SECONDS(10)) < 200);
        CHECK(time_declaration(ctx, "new", "quorum", SECONDS(10)) >= 1000);
        CHECK(time_declaration(ctx, "new", "quorum", SECONDS(10)) < 200);

        find_missing(ctx, "classic");
        CHECK(time_declaration(ctx, "classic", "classic", SECONDS(10)) < 200);

        find_missing(ctx, "hasty");
        const int64_t ms = time_declaration(ctx, "hasty", "quorum", 800);

        CHECK(ms >= 390 && ms < 600);
}
