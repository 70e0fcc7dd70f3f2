/* SPDX-License-Identifier: Apache-2.0
 *
 * memory://NAME: a bus within one process, for tests.
 *
 * Design notes. The owner of an awaited queue or exchange is in this process, and takes it as it finds it: so it is declared at once.
 * Messages for a subscription wait until its loop has run its ready tasks, or gets a letter from another thread: so publishing never
 * runs a consumer. */
#include "driver/driver.h"
#include "driver/memory_shared.h"
#include "rt/ctx.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        HANDED_IN_TURN_MAX = 256,    /* to one subscription, before others have their turn */
        PUBLISHED_IN_TURN_MAX = 256, /* likewise, by all who publish through one transport */
};

typedef struct transport {
        memory_member *member; /* owned */
        memory_shared *shared; /* borrowed from there */
        cel__loop *loop;       /* borrowed */
        unsigned listening;    /* subscriptions that are open */
        unsigned published;    /* under the mutex */
} transport;

typedef struct subscription {
        memory_subscriber subscriber;
        transport *transport;  /* borrowed; it outlives all that is open */
        memory_shared *shared; /* a reference */
        cel__loop *loop;       /* borrowed */
        void (*on_delivery)(void *arg, const cel__delivery *delivery);
        void *arg; /* borrowed */
        cel__deferred due;
        cel__mail mail;
        bool mailed; /* under the mutex */
        bool handing;
        bool gone; /* it is freed by whoever still has it on the way */
        unsigned consumers_n;
        memory_consumer consumers[];
} subscription;

/* --- Opening ---------------------------------------------------------------------------------- */

static int memory_check(const cel__url *url, char *why, size_t why_bytes)
{
        const cel__url_host *host = &url->hosts[0];
        static const char *const options[] = {NULL};

        if (url->hosts_n > 1 || host->port != 0 || host->user || host->password ||
            (url->virtual_host && *url->virtual_host)) {
                snprintf(why, why_bytes, "a bus in memory has a name and nothing else, as in memory://test");
                return CEL_EINVAL;
        }
        return cel__url_check_options(url, options, why, why_bytes);
}

static int memory_open(cel_ctx *ctx, cel__url *url, void **ret_bus)
{
        const char *name = url->hosts_n > 0 ? url->hosts[0].name : "";
        transport *t = calloc(1, sizeof(*t));

        if (!t)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        int r = memory_shared_join(name, ctx->loop, &t->member);
        if (r < 0) {
                free(t);
                return r == CEL_ECONFLICT
                               ? cel_fail(ctx, r, "memory://%s is used by a runtime with another clock", name)
                               : cel_fail(ctx, r, "%s", cel_error_text(r));
        }
        t->shared = t->member->shared;
        t->loop = ctx->loop;
        *ret_bus = t;
        return 0;
}

static int memory_ready(cel_ctx *ctx, void *bus)
{
        (void)bus;
        return cel__ctx_begin(ctx, "ready");
}

static void memory_free(void *bus)
{
        transport *t = bus;

        cel__driver_check_end(t->loop, t->listening);
        memory_shared_leave(t->member);
        free(t);
}

static void memory_close(cel_ctx *ctx, void *bus)
{
        (void)ctx;
        memory_free(bus);
}

/* --- Declaring -------------------------------------------------------------------------------- */

static int begin_on_loop(cel_ctx *ctx, const transport *t)
{
        int r = cel__driver_check_loop(ctx, t->loop);

        return r < 0 ? r : cel__ctx_begin(ctx, "declare");
}

static int fail_about(cel_ctx *ctx, const cel_queue *queue, int r, const char *why)
{
        return cel_fail(ctx, r, "%s \"%s\": %s", queue->name ? "queue" : "exchange",
                        queue->name ? queue->name : queue->exchange, *why ? why : cel_error_text(r));
}

static int memory_declare(cel_ctx *ctx, void *bus, const cel_queue *queue)
{
        transport *t = bus;
        char why[512] = "";
        int r = begin_on_loop(ctx, t);

        if (r < 0)
                return r;
        memory_shared_lock(t->shared);
        r = memory_bus_declare(&t->shared->bus, queue, why, sizeof(why));
        memory_shared_unlock(t->shared);
        return r < 0 ? fail_about(ctx, queue, r, why) : 0;
}

static int memory_inspect(cel_ctx *ctx, void *bus, const char *name, cel_queue_state *ret_state)
{
        transport *t = bus;
        int r = begin_on_loop(ctx, t);

        if (r < 0)
                return r;
        memory_shared_lock(t->shared);
        r = memory_bus_inspect(&t->shared->bus, name, ret_state);
        memory_shared_unlock(t->shared);
        return r < 0 ? cel_fail(ctx, r, "there is no queue \"%s\"", name) : 0;
}

/* --- Publishing ------------------------------------------------------------------------------- */

static int explain(cel_ctx *ctx, const cel_message *message, int r)
{
        const char *exchange = message->exchange ? message->exchange : "";
        const char *key = message->routing_key ? message->routing_key : "";

        switch (r) {
        case CEL_ENOTFOUND:
                return cel_fail(ctx, r, "no exchange '%s'", exchange);
        case CEL_EUNROUTABLE:
                return cel_fail(ctx, r, "no queue is bound to exchange \"%s\" with key \"%s\"", exchange,
                                key);
        case CEL_ENACK:
                return cel_fail(ctx, r, "a queue for exchange \"%s\", key \"%s\" is full", exchange, key);
        case CEL_ECONFLICT:
                return cel_fail(ctx, r, "invalid expiration '%s'", message->expiration);
        case CEL_EINVAL:
                return cel_fail(ctx, r, "a string of the message is longer than 255 bytes");
        default:
                return r < 0 ? cel_fail(ctx, r, "%s", cel_error_text(r)) : r;
        }
}

static int memory_publish(cel_ctx *ctx, void *bus, const cel_message *message, unsigned flags)
{
        memory_shared *shared = ((transport *)bus)->shared;
        int r = cel__ctx_begin(ctx, "publish");

        if (r < 0)
                return r;
        memory_shared_lock(shared);
        bool turn_ends = ++((transport *)bus)->published % PUBLISHED_IN_TURN_MAX == 0;
        r = memory_bus_publish(&shared->bus, message);
        memory_shared_unlock(shared);
        if (turn_ends) /* nothing here waits, but others have to run; the transport may be gone then */
                cel_yield(ctx);
        return r == CEL_EUNROUTABLE && !(flags & CEL_PUBLISH_MANDATORY) ? 0 : explain(ctx, message, r);
}

/* --- Consuming -------------------------------------------------------------------------------- */

static memory_lease *take(subscription *s)
{
        memory_shared_lock(s->shared);
        memory_lease *lease = s->gone ? NULL : memory_bus_take(&s->subscriber);
        memory_shared_unlock(s->shared);
        return lease;
}

/* Whoever has it on the way may be the last. */
static void free_if_gone(subscription *s)
{
        memory_shared *shared = s->shared;

        memory_shared_lock(shared);
        if (s->gone && !s->mailed && !s->handing) {
                shared->refs--;
                free(s);
        }
        memory_shared_unlock(shared);
}

static void hand_over_one(const subscription *s, memory_lease *lease)
{
        cel__delivery delivery = {.message = &lease->message,
                                  .queue = lease->message.queue,
                                  .content = lease,
                                  .ticket = {.channel = lease}};

        s->on_delivery(s->arg, &delivery);
}

static void hand_over(subscription *s)
{
        memory_lease *lease = NULL;

        s->handing = true;
        for (unsigned n = 0; n < HANDED_IN_TURN_MAX && (lease = take(s)); n++)
                hand_over_one(s, lease);
        s->handing = false;
        if (s->gone)
                free_if_gone(s);
        else if (lease) /* there may be more */
                cel__loop_defer(s->loop, &s->due);
}

static void on_due(cel__deferred *due)
{
        hand_over(cel__container(due, subscription, due));
}

static void on_subscription_mail(cel__mail *mail)
{
        subscription *s = cel__container(mail, subscription, mail);

        memory_shared_lock(s->shared);
        s->mailed = false;
        memory_shared_unlock(s->shared);
        if (s->gone)
                free_if_gone(s);
        else
                hand_over(s);
}

/* With the mutex held. */
static void on_arrival(memory_subscriber *subscriber)
{
        subscription *s = cel__container(subscriber, subscription, subscriber);

        if (cel__loop_is_here(s->loop)) {
                cel__loop_defer(s->loop, &s->due);
        } else if (!s->mailed) {
                s->mailed = true;
                cel__loop_send(s->loop, &s->mail);
        }
}

static void memory_unsubscribe(void *arg)
{
        subscription *s = arg;

        memory_shared_lock(s->shared);
        for (unsigned i = 0; i < s->consumers_n; i++)
                memory_bus_leave(&s->shared->bus, &s->consumers[i]);
        s->gone = true;
        memory_shared_unlock(s->shared);
        cel__list_remove(&s->due.node);
        s->transport->listening--;
        free_if_gone(s);
}

/* What exists and is not durable is used as it is, as RabbitMQ's driver does. */
static int declare_as_it_is(memory_shared *shared, const cel_queue *queue, char *why, size_t why_bytes)
{
        int r = memory_bus_declare(&shared->bus, queue, why, why_bytes);
        cel_queue transient = *queue;

        if (r != CEL_ECONFLICT || !queue->durable || queue->arguments ||
            !strstr(why, "inequivalent arg 'durable'"))
                return r;
        transient.durable = false;
        return memory_bus_declare(&shared->bus, &transient, why, why_bytes);
}

/* Nothing is delivered before everything is declared. */
static int consume_all_locked(subscription *s, const cel__subscription_options *options,
                              const cel_queue **ret_refused, char *why, size_t why_bytes)
{
        int r = 0;

        for (unsigned i = 0; i < options->queues_n && r >= 0; i++) {
                *ret_refused = &options->queues[i];
                r = declare_as_it_is(s->shared, &options->queues[i], why, why_bytes);
        }
        for (unsigned i = 0; i < options->queues_n && r >= 0; i++) {
                *ret_refused = &options->queues[i];
                if (!cel__driver_came_before(options, i))
                        r = memory_bus_consume(&s->shared->bus, &s->subscriber, options->queues[i].name,
                                               &s->consumers[s->consumers_n++]);
        }
        return r;
}

static int memory_subscribe(cel_ctx *ctx, void *bus, const cel__subscription_options *options,
                            void **ret_subscription)
{
        transport *t = bus;
        const cel_queue *refused = NULL;
        char why[512] = "";
        int r = begin_on_loop(ctx, t);

        if (r < 0)
                return r;
        subscription *s = calloc(1, sizeof(*s) + options->queues_n * sizeof(s->consumers[0]));
        if (!s)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        s->subscriber = (memory_subscriber){.prefetch = options->prefetch, .on_arrival = on_arrival};
        cel__list_init(&s->subscriber.arrived);
        cel__list_init(&s->subscriber.taken);
        s->transport = t;
        s->shared = t->shared;
        s->loop = t->loop;
        s->on_delivery = options->on_delivery;
        s->arg = options->arg;
        s->due.run = on_due;
        cel__list_init(&s->due.node);
        s->mail.deliver = on_subscription_mail;
        t->listening++;
        memory_shared_lock(t->shared);
        t->shared->refs++;
        r = consume_all_locked(s, options, &refused, why, sizeof(why));
        memory_shared_unlock(t->shared);
        if (r < 0) {
                memory_unsubscribe(s);
                return fail_about(ctx, refused, r, why);
        }
        *ret_subscription = s;
        return 0;
}

static int memory_stop(cel_ctx *ctx, void *arg)
{
        subscription *s = arg;

        (void)ctx;
        memory_shared_lock(s->shared);
        for (unsigned i = 0; i < s->consumers_n; i++)
                memory_bus_stop(&s->shared->bus, &s->consumers[i]);
        memory_shared_unlock(s->shared);
        return 0;
}

static void memory_delete_queue(void *arg, const char *queue)
{
        subscription *s = arg;

        memory_shared_lock(s->shared);
        memory_bus_delete(&s->shared->bus, queue);
        memory_shared_unlock(s->shared);
}

/* --- Settling --------------------------------------------------------------------------------- */

static memory_shared *shared_of(const memory_lease *lease)
{
        return cel__container(lease->bus, memory_shared, bus);
}

static bool memory_is_stale(const cel__delivery *delivery)
{
        const memory_lease *lease = delivery->ticket.channel;
        memory_shared *shared = shared_of(lease);

        memory_shared_lock(shared);
        bool stale = !lease->consumer;
        memory_shared_unlock(shared);
        return stale;
}

static void memory_drop_message(cel__delivery *delivery)
{
        memory_lease *lease = delivery->content;

        delivery->content = NULL;
        delivery->message = NULL;
        if (!lease)
                return;
        memory_shared *shared = shared_of(lease);
        memory_shared_lock(shared);
        memory_lease_drop_message(lease);
        memory_shared_unlock(shared);
}

static int memory_settle(cel__delivery *delivery, cel_settlement how)
{
        memory_lease *lease = delivery->ticket.channel;
        memory_shared *shared = shared_of(lease);

        memory_shared_lock(shared);
        if (delivery->content)
                memory_lease_drop_message(delivery->content);
        int r = memory_lease_settle(lease, how);
        memory_shared_unlock(shared);
        *delivery = (cel__delivery){0};
        return r;
}

const cel__driver cel__memory_driver = {
        .scheme = "memory",
        .check = memory_check,
        .open = memory_open,
        .ready = memory_ready,
        .close = memory_close,
        .free = memory_free,
        .declare = memory_declare,
        .inspect = memory_inspect,
        .publish = memory_publish,
        .subscribe = memory_subscribe,
        .stop = memory_stop,
        .delete_queue = memory_delete_queue,
        .unsubscribe = memory_unsubscribe,
        .is_stale = memory_is_stale,
        .drop_message = memory_drop_message,
        .settle = memory_settle,
};
