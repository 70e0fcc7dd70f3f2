/* SPDX-License-Identifier: Apache-2.0
 *
 * Delayed messages on their way through the step queues of the simulated broker. */
#include "failing_malloc.h"
#include "test_site.h"

#include "driver/unavailable.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DAYS(n) SECONDS((n)*INT64_C(24) * 60 * 60)

enum { DECLARED_MS = 10000 };

static void declare(cel_ctx *ctx, const char *name)
{
        const cel_queue queue = {.name = name, .durable = true};

        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &queue), 0);
        cel_transport_forget_queue(site.bus, &queue);
}

static int publish_on(cel_ctx *ctx, cel_transport *transport, const char *queue, int64_t delay_ms)
{
        return cel_publish_delayed(ctx, transport, &(cel_message){.routing_key = queue, .delivery_mode = 2},
                                   delay_ms);
}

static void publish(cel_ctx *ctx, const char *queue, int64_t delay_ms)
{
        CHECK_INT(publish_on(ctx, site.bus, queue, delay_ms), 0);
}

/* The queue's ready messages, without a connection. -1: the queue does not exist. */
static int64_t count(const char *queue)
{
        cel_queue_state state;

        broker_begin(&site.broker);
        int r = store_inspect(&site.broker.vhost.store, queue, &state);
        broker_commit(&site.broker);
        return r < 0 ? -1 : (int64_t)state.messages;
}

static void delete_exchange(const char *name)
{
        broker_begin(&site.broker);
        vhost_delete_exchange(&site.broker.vhost, name);
        broker_commit(&site.broker);
}

static int compare_times(const void *a, const void *b)
{
        const int64_t first = *(const int64_t *)a, second = *(const int64_t *)b;

        return (first > second) - (first < second);
}

/* Each message has its own destination, whose count is the ledger. No program runs while the messages wait. */
WORLD_TEST_WITHIN(delays_of_up_to_100_days_are_punctual_through_crashes, DAYS(101))
{
        enum { MESSAGES = 40, LATE_MS_MAX = 1000 + 26 }; /* the rounding, and a millisecond for each hop */
        const unsigned seed = test_seed();
        int64_t delays_ms[MESSAGES] = {1, CEL_DELAY_MS_MAX, DAYS(98) - 1000}, due_ms[MESSAGES],
                checks_ms[2 * MESSAGES];
        uint64_t state = seed;
        char queues[MESSAGES][16];

        printf("# CEL_TEST_SEED=%u\n", seed);
        for (size_t i = 0; i < MESSAGES; i++) {
                if (delays_ms[i] == 0)
                        delays_ms[i] = 1 +
                                       (int64_t)(world_chance(&state) * (double)(CEL_DELAY_MS_MAX >> i % 20));
                snprintf(queues[i], sizeof(queues[i]), "jobs-%zu", i);
                declare(ctx, queues[i]);
        }
        for (size_t i = 0; i < MESSAGES; i++) {
                due_ms[i] = world_now_ms() + delays_ms[i];
                publish(ctx, queues[i], delays_ms[i]);
                checks_ms[2 * i] = due_ms[i] - 1;
                checks_ms[2 * i + 1] = world_now_ms() + delays_ms[i] + LATE_MS_MAX;
        }
        cel_transport_close(ctx, site.bus);
        qsort(checks_ms, sizeof(checks_ms) / sizeof(*checks_ms), sizeof(*checks_ms), compare_times);
        for (size_t check = 0; check < sizeof(checks_ms) / sizeof(*checks_ms); check++) {
                CHECK_INT(world_sleep_until_ms(ctx, checks_ms[check]), 0);
                if (world_chance(&state) < 0.3)
                        broker_crash(&site.broker);
                for (size_t i = 0; i < MESSAGES; i++)
                        if (world_now_ms() < due_ms[i] || world_now_ms() >= due_ms[i] + LATE_MS_MAX)
                                CHECK_INT(count(queues[i]), world_now_ms() >= due_ms[i]);
        }
        for (size_t i = 0; i < MESSAGES; i++)
                CHECK_INT(count(queues[i]), 1);
        CHECK_INT(count("celadon.delay.unroutable"), 0);
        CHECK_INT(cel_transport_open(ctx, SITE_URL, &site.bus), 0);
}

WORLD_TEST(a_publish_declares_only_the_steps_of_its_delay)
{
        declare(ctx, "orders");
        publish(ctx, "orders", 0);
        CHECK_INT(publish_on(ctx, site.bus, "missing", SECONDS(600)), CEL_EUNROUTABLE);
        CHECK_INT(count("celadon.delay.unroutable"), -1);
        CHECK_INT(count("celadon.delay.queue.missing"), -1);

        publish(ctx, "orders", SECONDS(604));
        CHECK_INT(count("celadon.delay.10m"), 1);
        CHECK_INT(count("celadon.delay.3s"), 0);
        CHECK_INT(count("celadon.delay.1s"), 0);
        CHECK_INT(count("celadon.delay.queue.orders"), 0);
        CHECK_INT(count("celadon.delay.2s"), -1);
}

WORLD_TEST(a_declaration_of_a_delay_needs_no_destination_and_publishes_nothing)
{
        CHECK_INT(cel_transport_declare_delay(ctx, site.bus, "orders", 0), 0);
        CHECK_INT(count("celadon.delay.queue.orders"), -1);
        CHECK_INT(cel_transport_declare_delay(ctx, site.bus, "orders", SECONDS(5)), 0);
        CHECK_INT(count("celadon.delay.5s"), 0);
        CHECK_INT(count("celadon.delay.queue.orders"), 0);
        CHECK_INT(count("orders"), -1);
}

WORLD_TEST(a_deleted_destination_loses_nothing_and_blocks_no_other_destination)
{
        enum { STUCK = 32 }; /* after which RabbitMQ dead-letters no further message of a queue */

        declare(ctx, "retired");
        declare(ctx, "orders");
        for (unsigned i = 0; i < STUCK; i++)
                publish(ctx, "retired", SECONDS(5));
        broker_delete_queue(&site.broker, "retired");
        cel_sleep_ms(ctx, DECLARED_MS + 1);
        CHECK_INT(publish_on(ctx, site.bus, "retired", SECONDS(5)), CEL_EUNROUTABLE);
        publish(ctx, "orders", SECONDS(5));
        cel_sleep_ms(ctx, SECONDS(6));
        CHECK_INT(count("orders"), 1);

        declare(ctx, "retired");
        cel_sleep_ms(ctx, SECONDS(600));
        CHECK_INT(count("retired"), STUCK);
}

WORLD_TEST(a_frozen_destination_delays_no_publish)
{
        declare(ctx, "frozen");
        declare(ctx, "orders");
        broker_silence_queues(&site.broker, "frozen", BROKER_QUEUE_BUSY);
        const int64_t began_ms = world_now_ms();

        publish(ctx, "frozen", SECONDS(1));
        publish(ctx, "orders", SECONDS(1));
        CHECK(world_now_ms() - began_ms < 100);
        broker_silence_queues(&site.broker, NULL, BROKER_QUEUE_BUSY);
        cel_sleep_ms(ctx, SECONDS(2));
        CHECK_INT(count("frozen"), 1);
        CHECK_INT(count("orders"), 1);
}

/* A worker's health check inspects its queue, so the connection may already know that the destination is unavailable. */
static void check_unavailable_destinations(cel_ctx *ctx)
{
        static const broker_silence faults[] = {BROKER_NODE_STOPPED, BROKER_QUEUE_BUSY, BROKER_NODE_CRASHED};

        declare(ctx, "lost");
        for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
                broker_silence_queues(&site.broker, "lost", faults[i]);
                {
                        CEL_WITHIN_MS(ctx, SECONDS(30));
                        CHECK(cel_transport_inspect_queue(ctx, site.bus, "lost", &(cel_queue_state){0}) < 0);
                }
                CHECK(cel__transport_is_unavailable(site.bus, "lost"));
                {
                        CEL_WITHIN_MS(ctx, 100);
                        publish(ctx, "lost", SECONDS(1));
                }
                broker_silence_queues(&site.broker, NULL, faults[i]);
                cel_sleep_ms(ctx, DECLARED_MS + SECONDS(1));
                CHECK_INT(count("lost"), (int64_t)i + 1);
        }
}

WORLD_TEST(an_unavailable_destination_delays_no_publish)
{
        check_unavailable_destinations(ctx);
}

WORLD_TEST(an_unavailable_destination_fails_no_publish_with_the_bridges_limited_wait)
{
        cel__transport_limit_queue_wait(site.bus, CEL__QUEUE_WAIT_MS);
        check_unavailable_destinations(ctx);
}

WORLD_TEST(a_deleted_start_or_first_step_is_declared_again_immediately)
{
        declare(ctx, "orders");
        CHECK_INT(cel_transport_declare_delay(ctx, site.bus, "orders", SECONDS(1)), 0);
        broker_delete_queue(&site.broker, "celadon.delay.1s");
        publish(ctx, "orders", SECONDS(1));
        delete_exchange("celadon.delay.start");
        publish(ctx, "orders", SECONDS(1));
        cel_sleep_ms(ctx, SECONDS(2));
        CHECK_INT(count("orders"), 2);
}

WORLD_TEST(a_message_whose_later_step_was_deleted_is_kept_as_unroutable)
{
        declare(ctx, "orders");
        publish(ctx, "orders", SECONDS(4));
        broker_delete_queue(&site.broker, "celadon.delay.1s");
        publish(ctx, "orders", SECONDS(4)); /* relies on the recent declaration */
        cel_sleep_ms(ctx, DECLARED_MS + 1);
        CHECK_INT(count("celadon.delay.unroutable"), 2);

        publish(ctx, "orders", SECONDS(4));
        cel_sleep_ms(ctx, SECONDS(5));
        CHECK_INT(count("orders"), 1);
}

WORLD_TEST(a_reconnect_repeats_the_declarations)
{
        declare(ctx, "orders");
        CHECK_INT(cel_transport_declare_delay(ctx, site.bus, "orders", SECONDS(4)), 0);
        const int64_t began_ms = world_now_ms();

        broker_delete_queue(&site.broker, "celadon.delay.1s");
        broker_crash(&site.broker);
        while (cel_transport_get_stats(site.bus).reconnects == 0)
                CHECK_INT(cel_sleep_ms(ctx, 100), 0);
        publish(ctx, "orders", SECONDS(4));
        CHECK(world_now_ms() - began_ms < DECLARED_MS);
        cel_sleep_ms(ctx, SECONDS(5));
        CHECK_INT(count("orders"), 1);
}

/* --- Failed allocations ----------------------------------------------------------------------- */

/* The publisher is a party of its own, so that the broker's allocations never fail. */
static struct {
        party party;
        unsigned turns_left; /* until the turn in which an allocation fails; 0: none fails */
        int64_t allocation;
        bool is_failing, has_failed, has_ended;
        unsigned confirmed, failed, unknown;
} publisher;

static void count_allocations(party *p, bool begins)
{
        (void)p;
        if (begins && publisher.turns_left > 0 && --publisher.turns_left == 0) {
                publisher.is_failing = true;
                failing_malloc_begin(publisher.allocation);
        } else if (!begins && publisher.is_failing) {
                publisher.is_failing = false;
                publisher.has_failed = failing_malloc_end();
        }
}

/* Returns whether the allocation with this number was reached in this turn of the publish. */
static bool publish_with_failure(cel_ctx *ctx, unsigned turn, int64_t allocation)
{
        cel_transport *transport;

        CHECK_INT(cel_transport_open(ctx, SITE_URL, &transport), 0);
        CHECK_INT(cel_transport_ready(ctx, transport), 0);
        publisher.turns_left = turn;
        publisher.allocation = allocation;
        publisher.has_failed = false;
        count_allocations(NULL, true);
        int r = publish_on(ctx, transport, "orders", SECONDS(1));
        count_allocations(NULL, false);
        publisher.turns_left = 0;

        CHECK(r >= 0 || publisher.has_failed);
        publisher.confirmed += r >= 0;
        publisher.unknown += r == CEL_EUNKNOWN;
        publisher.failed += r < 0;
        cel_transport_close(ctx, transport);
        return publisher.has_failed;
}

static int publish_with_each_failure(cel_ctx *ctx, void *unused)
{
        enum { TURNS_MAX = 40 }; /* more than a publish with its declarations has */

        (void)unused;
        for (unsigned turn = 1; turn <= TURNS_MAX; turn++)
                for (int64_t allocation = 1; publish_with_failure(ctx, turn, allocation);)
                        allocation++;
        publisher.has_ended = true;
        return 0;
}

WORLD_TEST(after_any_failed_allocation_a_confirmed_message_arrives)
{
        declare(ctx, "orders");
        publisher.party = (party){.name = "publisher", .on_turn = count_allocations};
        world_join(&publisher.party, publish_with_each_failure, NULL);
        while (!publisher.has_ended)
                CHECK_INT(cel_sleep_ms(ctx, SECONDS(1)), 0);
        cel_sleep_ms(ctx, SECONDS(2));
        CHECK(publisher.failed > 20);
        CHECK(count("orders") >= publisher.confirmed);
        CHECK(count("orders") <= publisher.confirmed + publisher.unknown);
}
