/* SPDX-License-Identifier: Apache-2.0
 *
 * Notifications: who sends them, who listens, and what is given back. */
#include "suite.h"

#include <stdio.h>
#include <string.h>

typedef struct listening {
        cel_notification_listener *listener;
        cel_event *news;
        unsigned given_back_first; /* so many are */
        bool pool_temporary;
        char seen[512]; /* "priority event_type, …" */
} listening;

static int on_notification(cel_ctx *ctx, const cel_notification *n, void *arg)
{
        listening *l = arg;

        (void)ctx;
        if (l->given_back_first > 0) {
                l->given_back_first--;
                return CEL_REQUEUE;
        }
        snprintf(l->seen + strlen(l->seen), sizeof(l->seen) - strlen(l->seen), "%s %s%s, ", n->priority,
                 n->event_type, n->raw->redelivered ? " again" : "");
        cel_event_set(l->news);
        return CEL_HANDLED;
}

static void listen(suite *s, listening *l, const char *name, const char *pool)
{
        const char *const topics[] = {name, NULL};
        cel_notification_listener_options options = {.exchange = name,
                                                     .topics = topics,
                                                     .pool = pool,
                                                     .allow_requeue = true,
                                                     .concurrency = 1,
                                                     .prefetch = 1,
                                                     .on_notification = on_notification,
                                                     .arg = l,
                                                     .pool_temporary = l->pool_temporary};

        l->seen[0] = '\0';
        EXPECT(cel_event_new(&l->news) >= 0);
        EXPECT_CODE(cel_notification_listener_open(s->ctx, s->bus, &options, &l->listener), 0);
}

static void expect_seen(suite *s, listening *l, const char *expected)
{
        while (strlen(l->seen) < strlen(expected)) {
                EXPECT_CODE(cel_event_wait(s->ctx, l->news), 0);
                cel_event_clear(l->news);
        }
        EXPECT(strcmp(l->seen, expected) == 0);
        EXPECT_CODE(cel_notification_listener_close(s->ctx, l->listener), 0);
        cel_event_free(l->news);
}

static void notify(suite *s, const char *name, const char *priority, const char *event_type)
{
        const char *const topics[] = {name, NULL};
        const cel_notifier_options options = {.exchange = name, .topics = topics, .publisher_id = "test"};
        cel_auto(cel_notifier) *notifier = NULL;

        EXPECT_CODE(cel_notifier_new(s->ctx, s->bus, &options, &notifier), 0);
        EXPECT_CODE(cel_notify(s->ctx, notifier, priority, event_type, json_pack("{s:i}", "n", 1), NULL), 0);
}

CASE(a_notification_reaches_one_listener_and_every_pool)
{
        const char *name = suite_name("topic");
        listening shared = {0}, pool = {0};

        listen(s, &shared, name, NULL);
        listen(s, &pool, name, suite_name("pool"));
        notify(s, name, "info", "compute.instance.create.end");
        expect_seen(s, &shared, "INFO compute.instance.create.end, ");
        expect_seen(s, &pool, "INFO compute.instance.create.end, ");
}

CASE(a_temporary_pool_goes_with_the_listener_that_made_it)
{
        const char *name = suite_name("topic"), *pool = suite_name("pool");
        listening temporary = {.pool_temporary = true}, lasting = {0};
        cel_queue_state state;

        listen(s, &temporary, name, pool);
        notify(s, name, "info", "one");
        expect_seen(s, &temporary, "INFO one, ");
        while (cel_transport_inspect_queue(s->ctx, s->bus, pool, &state) >=
               0) /* another channel may be faster */
                ;
        listen(s, &lasting, name, pool);
        expect_seen(s, &lasting, "");
        listen(s, &temporary, name, pool);
        expect_seen(s, &temporary, "");
        EXPECT(look_at(s, pool).consumers == 0);
}

CASE(a_notification_that_is_given_back_comes_again)
{
        const char *name = suite_name("topic");
        listening l = {.given_back_first = 1};

        listen(s, &l, name, NULL);
        notify(s, name, "error", "volume.delete");
        expect_seen(s, &l, "ERROR volume.delete again, ");
}

/* Without a wait for the bus it is a race, which is why there are several rounds. */
CASE(a_listener_with_an_order_has_given_all_back_when_it_is_closed)
{
        const cel_queue queue = {.name = declare_queue(s, (cel_queue){0}), .passive = true};
        const cel_notification_listener_options options = {
                .queues = &queue, .queues_n = 1, .in_order = true, .on_notification = on_notification};
        cel_notification_listener *listener;
        suite next = *s;

        EXPECT_CODE(cel_transport_open(s->ctx, s->url, &next.bus), 0);
        for (unsigned round = 0; round < 10; round++) {
                EXPECT_CODE(cel_notification_listener_open(s->ctx, s->bus, &options, &listener), 0);
                cel_notification_listener_pause(listener);
                send_to(s, queue.name, "in hand");
                await_messages(s, queue.name, 0);
                EXPECT_CODE(cel_notification_listener_close(s->ctx, listener), 0);
                EXPECT(look_at(&next, queue.name).messages == 1);
                EXPECT_TEXTS(queue.name, "in hand");
        }
        cel_transport_close(s->ctx, next.bus);
}
