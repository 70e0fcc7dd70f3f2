/* SPDX-License-Identifier: Apache-2.0
 *
 * Bindings to exchanges that another service owns.
 *
 * Design notes. Declaring the exchange for its owner is unsafe: a transient exchange stops a service with
 * durable exchanges from starting, and vice versa. The binding therefore waits until the owner declares
 * the exchange. RabbitMQ does not announce new exchanges. A bind to a missing exchange closes the channel
 * and is logged. One task per transport therefore polls, once per exchange, on a dedicated channel:
 * several times a second at first, and less often after some minutes. Polls are at least PAUSE_MS apart
 * across all exchanges and transports of the process.
 *
 * Messages that a service sends before the binding exists reach only the service's own queues. After a
 * broker restart that gap is avoidable: an exchange that vanished was transient, so it is redeclared
 * immediately with the same properties. There are two exceptions. The broker may have lost all its data,
 * including durable queues. Or the broker has a new version, which may make the service declare its
 * exchange differently.
 *
 * A *passive* binding (`exchange_passive`) is to an exchange of any type that must exist. That exchange is
 * never redeclared. While the binding is missing, it is reported like a queue that could not be restored.
 *
 * Each binding is renewed periodically, because the broker does not announce a deletion. Passive bindings come in thousands, so they are
 * renewed in batches with one reply. The broker does not name the binding that has failed, so the bindings of a failed batch are renewed
 * individually. */
#include "base/broker_error.h"
#include "driver/rabbit.h"
#include "rt/ctx.h"
#include "rt/runtime.h"
#include "rt/task.h"

#include <celadon/log.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        LOOK_MS = 200,  /* a Celadon notifier gives listeners 2 s to find its new exchange */
        PAUSE_MS = 100, /* each poll costs the broker 3 ms */
        HURRY_MS = 10 * 60 * 1000,
        LATE_LOOK_MS = 10000,
        UPKEEP_MS_EACH = 100, /* per binding: a binding can be deleted, and RabbitMQ 4.3 is slow to check
                               * one */
        PASSIVE_UPKEEP_MS_EACH = 22, /* a deletion among 2,000 bindings is noticed within a minute */
        BATCH_MAX = 64,              /* a poll for a missing exchange waits for the batch in flight */
        EARLY_MS_MAX = 10000,        /* a renewal may be so early, to join a batch */
};

/* The numbers of bindings in all transports of the process. Many bindings of one kind must not slow the upkeep of the other kind. */
static atomic_uint bindings_n, passive_bindings_n;
/* When any transport last started to poll for a missing exchange. */
static _Atomic int64_t looked_at_ns;

struct rabbit_binding {
        cel__list node;     /* in bus->bindings */
        cel__list of_owner; /* in its owner's list */
        unsigned refs;      /* one for the lists, and one per request in progress */
        bool bound, survived;
        bool passive;
        bool fanout;
        bool batchable; /* passive, and its last attempt has succeeded */
        int refused;    /* the broker's last error, already logged; 0: none */
        /* The broker's version at the last successful bind; "": never bound. */
        char version[CEL__AMQP_VERSION_BYTES];
        cel_time since;               /* when the wait for the exchange began; 0: not waiting */
        cel_time due;                 /* the next attempt; 0: immediately; never: after the queue is
                                       * declared */
        char *queue, *exchange, *key; /* owned */
};

/* --- Lifecycle -------------------------------------------------------------------------------- */

static atomic_uint *counter_of(const rabbit_binding *b)
{
        return b->passive ? &passive_bindings_n : &bindings_n;
}

static void binding_unref(rabbit_binding *b)
{
        if (--b->refs > 0)
                return;
        atomic_fetch_sub(counter_of(b), 1);
        free(b->queue);
        free(b->exchange);
        free(b->key);
        free(b);
}

static rabbit_binding *binding_new(const cel_queue *queue)
{
        rabbit_binding *b = calloc(1, sizeof(*b));

        if (!b)
                return NULL;
        b->refs = 1;
        b->passive = queue->exchange_passive;
        atomic_fetch_add(counter_of(b), 1);
        b->fanout = queue->fanout;
        b->queue = strdup(queue->name);
        b->exchange = strdup(queue->exchange);
        b->key = strdup(queue->binding_key ? queue->binding_key : "");
        if (b->queue && b->exchange && b->key)
                return b;
        binding_unref(b);
        return NULL;
}

static bool is_same(const rabbit_binding *b, const cel_queue *queue)
{
        return strcmp(b->queue, queue->name) == 0 && strcmp(b->exchange, queue->exchange) == 0 &&
               strcmp(b->key, queue->binding_key ? queue->binding_key : "") == 0;
}

/* Record when the wait for the exchange began; 0 ends the wait. */
static void set_awaiting(rabbit *bus, rabbit_binding *b, cel_time since)
{
        bus->awaiting_n -= b->since.ns != 0;
        b->since = since;
        bus->awaiting_n += b->since.ns != 0;
}

void rabbit_unbind(rabbit *bus, cel__list *owner, const cel_queue *queue)
{
        cel__list_for_each (node, owner) {
                rabbit_binding *b = cel__container(node, rabbit_binding, of_owner);

                if (queue && !is_same(b, queue))
                        continue;
                set_awaiting(bus, b, (cel_time){0});
                cel__list_remove(&b->node);
                cel__list_remove(&b->of_owner);
                binding_unref(b);
        }
}

/* --- Binding ---------------------------------------------------------------------------------- */

static int looking_channel(cel_ctx *ctx, rabbit *bus)
{
        return bus->binds ? 0
                          : cel__amqp_channel_open(ctx, bus->consuming, &(cel__amqp_channel_options){0},
                                                   &bus->binds);
}

/* The broker no longer allows transient queues, so its services now use durable exchanges. Restore no
 * exchange. */
static void restore_none(const rabbit *bus)
{
        cel__list_for_each (node, &bus->bindings)
                cel__container(node, rabbit_binding, node)->survived = false;
}

/* Should the exchange be redeclared? Only if it existed at the last bind, vanished in a broker restart,
 * and its owner would declare it as before. */
static bool is_to_be_restored(cel_ctx *ctx, rabbit *bus, const rabbit_binding *b)
{
        char version[CEL__AMQP_VERSION_BYTES];
        bool refuses;

        cel__amqp_get_version(bus->consuming, version);
        if (!b->survived || b->passive || !*b->version || strcmp(version, b->version) != 0)
                return false;
        bus->tried_transient = false;
        if (rabbit_refuses_transient(ctx, bus, &refuses) < 0 || bus->closed)
                return false;
        if (refuses)
                restore_none(bus);
        return !refuses;
}

/* RabbitMQ's reply text says whether the exchange or the queue is missing. A missing queue is redeclared
 * by its consumer. */
static bool lacks_exchange(const cel_ctx *ctx, int r)
{
        const cel_refusal *refusal = r == CEL_ENOTFOUND ? cel_refusal_of(ctx) : NULL;

        return refusal && cel__broker_error_states(refusal->reason, CEL__BROKER_NO_EXCHANGE);
}

/* Returns 0 if the queue is bound. Sets *ret_no_exchange also on failure. */
static int try_to_bind(cel_ctx *ctx, rabbit *bus, const rabbit_binding *b, bool *ret_no_exchange)
{
        const cel_queue exchange = {.exchange = b->exchange,
                                    .fanout = b->fanout,
                                    .auto_delete = bus->settings.auto_delete,
                                    .as_it_is = true};
        int r = looking_channel(ctx, bus);

        if (r >= 0)
                r = cel__amqp_bind(ctx, bus->binds, b->queue, b->exchange, b->key);
        *ret_no_exchange = lacks_exchange(ctx, r);
        if (!*ret_no_exchange || bus->closed || !is_to_be_restored(ctx, bus, b))
                return r;
        r = cel__amqp_declare_once(ctx, bus->binds, &exchange);
        if (r >= 0 && !bus->closed)
                r = cel__amqp_bind(ctx, bus->binds, b->queue, b->exchange, b->key);
        *ret_no_exchange = lacks_exchange(ctx, r);
        if (r >= 0)
                cel_info(
                        NULL, "TRANSPORT-EXCHANGE-RESTORED",
                        "exchange \"%s\" was lost in the broker's restart: the exchange is declared again, and "
                        "queue \"%s\" is bound to it",
                        b->exchange, b->queue);
        return r;
}

static void tell_awaited(const rabbit_binding *b)
{
        cel_warn(
                NULL, "TRANSPORT-EXCHANGE-AWAITED",
                "exchange \"%s\" does not exist yet: queue \"%s\" will miss messages that the service sends right after declaring the exchange; if the service uses durable queues, set \"durable\" in the route, or amqp_durable_queues=true in the URL, to have the exchange declared now",
                b->exchange, b->queue);
}

/* Does a binding of `queue` wait for this exchange? With a NULL `queue`, any binding counts. */
static bool is_awaited(const rabbit *bus, const char *exchange, const char *queue)
{
        if (bus->awaiting_n == 0)
                return false;
        cel__list_for_each (node, &bus->bindings) {
                const rabbit_binding *b = cel__container(node, rabbit_binding, node);

                if (b->since.ns != 0 && strcmp(b->exchange, exchange) == 0 &&
                    (!queue || strcmp(b->queue, queue) == 0))
                        return true;
        }
        return false;
}

/* The exchange of `tried` is missing, and so are all its bindings. Postpone all of them until the next poll. */
static void await_exchange(cel_ctx *ctx, rabbit *bus, const rabbit_binding *tried)
{
        const char *exchange = tried->exchange;
        cel_time now = cel_ctx_now(ctx);
        bool told = false;

        cel__list_for_each (node, &bus->bindings) {
                rabbit_binding *b = cel__container(node, rabbit_binding, node);

                told |= !b->passive && b->since.ns != 0 && strcmp(b->exchange, exchange) == 0;
        }
        cel__list_for_each (node, &bus->bindings) {
                rabbit_binding *b = cel__container(node, rabbit_binding, node);

                if (b->due.ns == CEL_TIME_NEVER.ns || strcmp(b->exchange, exchange) != 0)
                        continue;
                if (tried->passive && !b->passive && b->due.ns == 0)
                        continue; /* its own attempt may restore the exchange */
                b->bound = false;
                if (b->passive && b->since.ns == 0 && !is_awaited(bus, exchange, b->queue))
                        cel_warn(
                                NULL, "TRANSPORT-NOT-RESTORED",
                                "queue \"%s\": no exchange \"%s\": the queue misses messages until the exchange's owner has declared the exchange; trying again",
                                b->queue, exchange);
                if (!b->passive && !told)
                        tell_awaited(b);
                told |= !b->passive;
                if (b->since.ns == 0)
                        set_awaiting(bus, b, now);
                b->due = cel_time_add_ms(now, now.ns - b->since.ns < HURRY_MS * CEL_NS_PER_MS ? LOOK_MS
                                                                                              : LATE_LOOK_MS);
        }
}

/* The exchange exists: the other bindings that wait for it are due immediately. */
static void note_exchange(const rabbit *bus, const char *exchange)
{
        if (bus->awaiting_n == 0) /* the usual case; avoids a scan of thousands of bindings */
                return;
        cel__list_for_each (node, &bus->bindings) {
                rabbit_binding *b = cel__container(node, rabbit_binding, node);

                if (!b->bound && b->since.ns != 0 && strcmp(b->exchange, exchange) == 0)
                        b->due = (cel_time){0};
        }
}

static cel_time next_renewal(cel_ctx *ctx, const rabbit_binding *b)
{
        unsigned each_ms = b->passive ? PASSIVE_UPKEEP_MS_EACH : UPKEEP_MS_EACH;

        return cel_time_add_ms(cel_ctx_now(ctx), cel__amqp_upkeep_ms(atomic_load(counter_of(b)), each_ms));
}

static void note_bound(cel_ctx *ctx, rabbit *bus, rabbit_binding *b)
{
        bool awaited = b->since.ns != 0;

        set_awaiting(bus, b, (cel_time){0});
        bool is_found = awaited && !is_awaited(bus, b->exchange, b->queue); /* the queue's last missing key */

        if (b->passive && (is_found || b->refused))
                cel_info(NULL, "TRANSPORT-RESTORED", "queue \"%s\" is usable again", b->queue);
        else if (is_found)
                cel_info(NULL, "TRANSPORT-EXCHANGE-FOUND",
                         "exchange \"%s\" exists now: queue \"%s\" is bound to it", b->exchange, b->queue);
        b->refused = 0;
        if (b->bound) {
                b->survived = false; /* if the exchange vanishes now, it was deleted on purpose */
                b->batchable = b->passive;
                b->due = next_renewal(ctx, b);
        }
        cel__amqp_get_version(bus->consuming, b->version);
        note_exchange(bus, b->exchange);
}

static void note_unbound(cel_ctx *ctx, rabbit *bus, rabbit_binding *b, int r, bool no_exchange)
{
        bool awaits_queue = r == CEL_ENOTFOUND && !no_exchange && !b->passive;
        bool refused = !no_exchange && !awaits_queue && r != CEL_ECLOSED && r != CEL_ECANCELED;

        b->bound = false;
        b->due = cel_time_add_ms(cel_ctx_now(ctx), refused ? LATE_LOOK_MS : LOOK_MS);
        if (no_exchange)
                await_exchange(ctx, bus, b);
        else if (awaits_queue)
                b->due = CEL_TIME_NEVER;
        if (refused && b->refused != r && !b->passive)
                cel_warn(NULL, "TRANSPORT-NOT-BOUND", "%s; trying again", cel_ctx_error_text(ctx, r));
        else if (refused && b->refused != r && *b->version) /* the caller reports a failed first attempt */
                cel_warn(NULL, "TRANSPORT-NOT-RESTORED", "%s; trying again", cel_ctx_error_text(ctx, r));
        b->refused = refused ? r : 0;
}

/* Try to bind. Returns 0 if the queue is bound, or if the binding waits for a missing exchange or queue. */
static int make(cel_ctx *ctx, rabbit *bus, rabbit_binding *b)
{
        bool no_exchange;

        b->bound = true; /* cleared if the queue is redeclared during the wait */
        b->batchable = false;
        b->refs++;
        int r = try_to_bind(ctx, bus, b, &no_exchange);

        if (!bus->closed && !cel__list_empty(&b->node)) { /* the binding is still wanted */
                if (r >= 0)
                        note_bound(ctx, bus, b);
                else
                        note_unbound(ctx, bus, b, r, no_exchange);
        }
        binding_unref(b);
        return r == CEL_ENOTFOUND ? 0 : r;
}

/* --- Renewing in batches ---------------------------------------------------------------------- */

static bool joins_batch(const rabbit_binding *b, cel_time now)
{
        return b->bound && b->batchable && b->due.ns <= cel_time_add_ms(now, EARLY_MS_MAX).ns;
}

/* Renew `first` and further bindings that are nearly due. They get the same due time, so that they stay together. */
static int renew_batch(cel_ctx *ctx, rabbit *bus, rabbit_binding *first, cel_time now)
{
        rabbit_binding *members[BATCH_MAX] = {first};
        cel__amqp_binding batch[BATCH_MAX] = {0};
        unsigned n = 1;

        cel__list_for_each (node, &bus->bindings) {
                rabbit_binding *b = cel__container(node, rabbit_binding, node);

                if (b != first && n < BATCH_MAX && joins_batch(b, now))
                        members[n++] = b;
        }
        for (unsigned i = 0; i < n; i++) {
                rabbit_binding *b = members[i];

                b->refs++;
                batch[i] = (cel__amqp_binding){.queue = b->queue, .exchange = b->exchange, .key = b->key};
        }
        int r = cel__amqp_bind_batch(ctx, bus->binds, batch, n);
        cel_time due = next_renewal(ctx, first);

        for (unsigned i = 0; i < n; i++) {
                if (r < 0)
                        members[i]->batchable = false;
                else if (members[i]->bound) /* cleared if the queue was redeclared during the wait */
                        members[i]->due = due;
                binding_unref(members[i]);
        }
        return r;
}

/* --- The task --------------------------------------------------------------------------------- */

/* The binding that is due first. NULL if there is none, or if all bindings wait for their queues. */
static rabbit_binding *next(const rabbit *bus)
{
        rabbit_binding *first = NULL;

        cel__list_for_each (node, &bus->bindings) {
                rabbit_binding *b = cel__container(node, rabbit_binding, node);

                if (b->due.ns != CEL_TIME_NEVER.ns && (!first || b->due.ns < first->due.ns))
                        first = b;
        }
        return first;
}

/* Is the next attempt a poll for an exchange that may still be missing? */
static bool is_look(const rabbit_binding *b)
{
        return b->since.ns != 0 && b->due.ns != 0;
}

static cel_time due_at(const rabbit_binding *b)
{
        cel_time rested = cel_time_add_ms((cel_time){atomic_load(&looked_at_ns)}, PAUSE_MS);

        return is_look(b) && b->due.ns < rested.ns ? rested : b->due;
}

static int await_news(cel_ctx *ctx, rabbit *bus, cel_time until)
{
        int64_t ms = (until.ns - cel_ctx_now(ctx).ns) / CEL_NS_PER_MS + 1;
        CEL_WITHIN_MS(ctx, ms);

        cel_event_clear(bus->unbound);
        bus->binder_wakes = until;
        int r = cel_event_wait(ctx, bus->unbound);
        bus->binder_wakes = (cel_time){0};
        return r == CEL_ETIMEDOUT ? 0 : r;
}

static int bind_all(cel_ctx *ctx, void *arg)
{
        rabbit *bus = arg;
        rabbit_binding *b;
        int r = 0;

        while (!bus->closed && r != CEL_ECANCELED && (b = next(bus))) {
                cel_time now = cel_ctx_now(ctx), due = due_at(b);

                if (due.ns > now.ns) {
                        r = await_news(ctx, bus, due);
                        continue;
                }
                if (is_look(b))
                        atomic_store(&looked_at_ns, now.ns);
                r = joins_batch(b, now) ? renew_batch(ctx, bus, b, now) : make(ctx, bus, b);
        }
        bus->binder = cel_task_unref(bus->binder);
        rabbit_unref(bus);
        return 0;
}

/* Start or wake the task, so that it handles a binding at `due`. */
static void rouse(rabbit *bus, cel_time due)
{
        if (bus->binder) {
                if (due.ns < bus->binder_wakes.ns)
                        cel_event_set(bus->unbound);
                return;
        }
        bus->refs++;
        if (cel__task_spawn_on(cel__runtime_system_scope(bus->loop->runtime), bus->loop, NULL, "bindings",
                               bind_all, bus, &bus->binder) < 0)
                rabbit_unref(bus); /* out of memory: the next declaration tries again */
}

void rabbit_bind_again(rabbit *bus, cel__list *owner, const char *queue, bool survived)
{
        bool found = false;

        cel__list_for_each (node, owner) {
                rabbit_binding *b = cel__container(node, rabbit_binding, of_owner);

                if (strcmp(b->queue, queue) != 0)
                        continue;
                b->bound = false;
                b->survived = survived;
                b->due = (cel_time){0};
                found = true;
        }
        if (found)
                rouse(bus, (cel_time){0});
}

bool rabbit_lacks_binding(cel__list *owner)
{
        cel__list_for_each (node, owner) {
                const rabbit_binding *b = cel__container(node, rabbit_binding, of_owner);

                /* `bound` alone is also true during an attempt. */
                if (b->passive && (!b->bound || b->due.ns == 0 || b->since.ns != 0 || b->refused))
                        return true;
        }
        return false;
}

/* Add a binding, replacing an identical earlier binding. Returns NULL if out of memory. */
static rabbit_binding *add(rabbit *bus, cel__list *owner, const cel_queue *queue)
{
        rabbit_unbind(bus, owner, queue);
        rabbit_binding *b = binding_new(queue);
        if (!b)
                return NULL;
        cel__list_append(&bus->bindings, &b->node);
        cel__list_append(owner, &b->of_owner);
        return b;
}

int rabbit_bind_later(cel_ctx *ctx, rabbit *bus, cel__list *owner, const cel_queue *queue)
{
        rabbit_binding *b = add(bus, owner, queue);

        if (!b)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        b->due = CEL_TIME_NEVER;
        return 0;
}

int rabbit_bind(cel_ctx *ctx, rabbit *bus, cel__list *owner, const cel_queue *queue)
{
        bool awaited = !queue->exchange_passive &&
                       is_awaited(bus, queue->exchange, NULL); /* known to be missing */
        rabbit_binding *b = add(bus, owner, queue);
        int r = 0;

        if (!b)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        b->refs++;
        if (awaited) {
                set_awaiting(bus, b, cel_ctx_now(ctx));
                b->due = cel_time_add_ms(b->since, LOOK_MS);
        } else {
                r = make(ctx, bus, b);
        }
        if (r >= 0 && !bus->closed && b->due.ns != CEL_TIME_NEVER.ns)
                rouse(bus, b->due);
        binding_unref(b);
        return r;
}
