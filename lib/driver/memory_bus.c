/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. Whatever happens to a queue only marks it as restless; memory_bus_settle_down() then goes from queue to queue
 * until nothing is left to do: hand out messages, bury those that have expired or have no room, which may make other queues
 * restless. So dead letters that travel through many queues need no recursion, and they do not travel in circles (death.h). */
#include "base/wall_clock.h"
#include "driver/memory_inside.h"
#include "wire/death.h"
#include "wire/expiration.h"
#include "wire/topic.h"

#include <string.h>

enum {
        MESSAGES_MAX = 1000000,
        BYTES_MAX = 1 << 30,
        CONTENT_BYTES = 512, /* of those messages whose memory is kept for the next ones */
        SPARES_MAX = 256,
        KEPT_MS = 1000, /* after which a dead letter that no queue takes is tried again */
};

cel_time memory_bus_now(memory_bus *bus)
{
        if (bus->now.ns == 0)
                bus->now = cel_clock_now(bus->clock);
        return bus->now;
}

void memory_bus_disturb(memory_bus *bus, memory_queue *queue)
{
        if (!queue->deleted && cel__list_empty(&queue->restless))
                cel__list_append(&bus->restless, &queue->restless);
}

void memory_bus_forget(memory_bus *bus, memory_queue *queue, memory_entry entry)
{
        bus->messages_n--;
        bus->bytes -= entry.content->bytes;
        memory_heap_forget(&queue->heap, entry);
}

/* --- Routing ---------------------------------------------------------------------------------- */

typedef struct routing {
        memory_content *content;
        uint64_t number;
        bool by_itself; /* a dead letter that nobody rejected: it does not go where it has been */
        unsigned taken, refused;
} routing;

/* The sooner of what the message and the queue say. */
static int64_t ttl_of(const memory_content *content, const memory_queue *queue)
{
        int64_t ms = content->expires_ms, queue_ms = queue->policy.ttl_ms;

        return ms == CEL__EXPIRATION_NONE || (queue_ms != POLICY_NONE && queue_ms < ms) ? queue_ms : ms;
}

static unsigned priority_of(const memory_content *content, const memory_queue *queue)
{
        unsigned max = (unsigned)queue->policy.priority_max;

        return content->message.priority < max ? content->message.priority : max;
}

/* Does it have its most messages, and `more`? */
static bool is_full(const memory_queue *queue, size_t more)
{
        int64_t max = queue->policy.length_max;

        return max != POLICY_NONE && queue->heap.n >= (size_t)max + more;
}

static void offer(memory_bus *bus, memory_queue *queue, routing *r)
{
        if (queue->routing == r->number)
                return;
        queue->routing = r->number;
        if (r->by_itself && cel__death_is_circle(&r->content->headers, queue->name))
                return;
        int64_t ttl_ms = ttl_of(r->content, queue);
        memory_entry entry = {.content = r->content,
                              .due = ttl_ms == POLICY_NONE ? CEL_TIME_NEVER
                                                           : cel_time_add_ms(memory_bus_now(bus), ttl_ms)};
        bool full = queue->policy.refuses && is_full(queue, 0);
        if (full || memory_heap_append(&queue->heap, entry, priority_of(r->content, queue)) < 0) {
                r->refused++;
                return;
        }
        r->content->refs++;
        r->taken++;
        bus->messages_n++;
        bus->bytes += r->content->bytes;
        memory_bus_disturb(bus, queue);
}

/* Errors: CEL_ENOTFOUND: no such exchange. */
static int route(memory_bus *bus, routing *r)
{
        const cel_message *message = &r->content->message;

        r->number = ++bus->routings;
        if (!*message->exchange) {
                memory_queue *queue = memory_bus_find_queue(bus, message->routing_key);

                if (queue)
                        offer(bus, queue, r);
                return 0;
        }
        const exchange *e = memory_bus_find_exchange(bus, message->exchange);
        if (!e)
                return CEL_ENOTFOUND;
        cel__list_for_each (node, &e->bindings) {
                const binding *b = cel__container(node, binding, of_exchange);

                if (e->fanout || topic_matches(b->key, message->routing_key))
                        offer(bus, b->queue, r);
        }
        return 0;
}

/* --- Dead letters ----------------------------------------------------------------------------- */

/* The message as a dead letter. */
static int make_letter(memory_bus *bus, const memory_queue *queue, const memory_content *content,
                       const char *reason, memory_content **ret_letter)
{
        const queue_policy *policy = &queue->policy;
        cel_auto(cel_headers) *headers = NULL;
        cel_message letter = content->message;
        cel__death death = {.reason = reason,
                            .queue = queue->name,
                            .exchange = letter.exchange,
                            .routing_key = letter.routing_key,
                            .expiration = letter.expiration,
                            .time_s = (uint64_t)(cel__wall_clock_ns() / CEL_NS_PER_S)};
        int r = cel__death_add(letter.headers, &death, &headers);

        if (r < 0)
                return r;
        letter.headers = headers;
        letter.exchange = policy->dead_letter_exchange;
        letter.routing_key = policy->dead_letter_key ? policy->dead_letter_key : letter.routing_key;
        letter.expiration = NULL;
        return memory_content_new(&bus->contents, &letter, ret_letter);
}

/* An entry that is out of its queue goes where the queue's declaration says for `reason` (death.h). */
static void bury(memory_bus *bus, memory_queue *queue, memory_entry entry, const char *reason)
{
        routing r = {.by_itself = strcmp(reason, CEL__DEATH_REJECTED) != 0};

        if (queue->policy.dead_letter_exchange &&
            make_letter(bus, queue, entry.content, reason, &r.content) >= 0) {
                route(bus, &r);
                memory_content_unref(r.content);
        }
        if (r.taken > 0 || !queue->policy.keeps || !queue->policy.dead_letter_exchange) {
                memory_bus_forget(bus, queue, entry);
                return;
        }
        entry.due = cel_time_add_ms(memory_bus_now(bus), KEPT_MS);
        memory_heap_return(&queue->heap, entry);
}

/* --- Leases ----------------------------------------------------------------------------------- */

static void lease_free(memory_lease *lease)
{
        memory_bus *bus = lease->bus;

        bus->leases_n--;
        memory_content_unref(lease->content);
        memory_queue_unref(lease->queue);
        cel__spares_put(&bus->leases, lease);
}

/* Give the queue's first message to the consumer. Returns false if there is no memory for that. */
static bool lend(memory_bus *bus, memory_queue *queue, memory_consumer *consumer)
{
        memory_lease *lease = cel__spares_get(&bus->leases);

        if (!lease)
                return false;
        memory_entry entry = memory_heap_lend(&queue->heap);
        *lease = (memory_lease){.bus = bus,
                                .consumer = consumer,
                                .queue = queue,
                                .entry = entry,
                                .content = entry.content,
                                .message = entry.content->message};
        lease->message.queue = queue->name;
        lease->message.redelivered = entry.redelivered;
        entry.content->refs++;
        queue->refs++;
        consumer->unsettled++;
        bus->leases_n++;
        if (!queue->policy.single) {
                cel__list_remove(&consumer->node);
                cel__list_append(&queue->consumers, &consumer->node);
        }
        cel__list_append(&consumer->subscriber->arrived, &lease->node);
        consumer->subscriber->on_arrival(consumer->subscriber);
        return true;
}

/* --- What a queue does ------------------------------------------------------------------------ */

/* The consumer whose turn it is; NULL: none takes any at the moment. */
static memory_consumer *next_consumer(const memory_queue *queue)
{
        cel__list_for_each (node, &queue->consumers) {
                memory_consumer *consumer = cel__container(node, memory_consumer, node);
                unsigned prefetch = consumer->subscriber->prefetch;

                if (prefetch == 0 || consumer->unsettled < prefetch)
                        return consumer;
                if (queue->policy.single)
                        return NULL;
        }
        return NULL;
}

/* A message that expires now still reaches whoever takes it now. */
static bool has_expired(memory_bus *bus, const memory_entry *entry, bool wanted)
{
        if (entry->due.ns == CEL_TIME_NEVER.ns)
                return false;
        int64_t late_ns = memory_bus_now(bus).ns - entry->due.ns;
        return late_ns > 0 || (late_ns == 0 && !wanted);
}

static void note_due(memory_bus *bus, cel_time due)
{
        if (due.ns < bus->due.ns)
                bus->due = due;
}

/* Hand out what is wanted, bury what has expired or has no room, look when there is something to do again. */
static void tend(memory_bus *bus, memory_queue *queue)
{
        const memory_entry *first;

        while ((first = memory_heap_first(&queue->heap))) {
                memory_consumer *consumer = next_consumer(queue);

                if (has_expired(bus, first, consumer))
                        bury(bus, queue, memory_heap_lend(&queue->heap), CEL__DEATH_EXPIRED);
                else if (!consumer || !lend(bus, queue, consumer))
                        break;
        }
        while (!queue->policy.refuses && is_full(queue, 1))
                bury(bus, queue, memory_heap_lend(&queue->heap), CEL__DEATH_MAXLEN);
        if ((first = memory_heap_first(&queue->heap)))
                note_due(bus, first->due);
        if (!cel__list_empty(&queue->consumers) || queue->unused_until.ns == CEL_TIME_NEVER.ns)
                return;
        if (queue->unused_until.ns <= memory_bus_now(bus).ns)
                memory_bus_delete_queue(bus, queue);
        else
                note_due(bus, queue->unused_until);
}

void memory_bus_settle_down(memory_bus *bus)
{
        cel__list *node;

        while ((node = cel__list_pop(&bus->restless)))
                tend(bus, cel__container(node, memory_queue, restless));
        bus->now = (cel_time){0};
}

void memory_bus_tick(memory_bus *bus)
{
        bus->due = CEL_TIME_NEVER;
        for (size_t i = 0; i < CEL__TABLE_BUCKETS(bus->queues); i++)
                cel__list_for_each (node, &bus->queues[i])
                        memory_bus_disturb(bus, cel__container(node, memory_queue, node));
        memory_bus_settle_down(bus);
}

/* --- Publishing ------------------------------------------------------------------------------- */

static int publish_content(memory_bus *bus, memory_content *content)
{
        routing r = {.content = content};

        if (content->expires_ms == CEL__EXPIRATION_INVALID)
                return CEL_ECONFLICT;
        if (bus->messages_n >= MESSAGES_MAX || bus->bytes + content->bytes > BYTES_MAX)
                return CEL_EFULL;
        int result = route(bus, &r);
        memory_bus_settle_down(bus);
        return result < 0 ? result : r.refused > 0 ? CEL_ENACK : r.taken == 0 ? CEL_EUNROUTABLE : 0;
}

int memory_bus_publish(memory_bus *bus, const cel_message *message)
{
        memory_content *content;
        int r = memory_content_new(&bus->contents, message, &content);

        if (r < 0)
                return r;
        r = publish_content(bus, content);
        memory_content_unref(content);
        return r;
}

/* --- Consuming -------------------------------------------------------------------------------- */

int memory_bus_consume(memory_bus *bus, memory_subscriber *subscriber, const char *name,
                       memory_consumer *consumer)
{
        memory_queue *queue = memory_bus_find_queue(bus, name);

        if (!queue)
                return CEL_ENOTFOUND;
        queue->refs++;
        *consumer = (memory_consumer){.queue = queue, .subscriber = subscriber};
        cel__list_append(&queue->consumers, &consumer->node);
        memory_bus_disturb(bus, queue);
        memory_bus_settle_down(bus);
        return 0;
}

/* Take the message from its consumer. */
static memory_entry take_back(memory_lease *lease)
{
        lease->consumer->unsettled--;
        lease->consumer = NULL;
        cel__list_remove(&lease->node);
        return lease->entry;
}

static void put_back(memory_lease *lease, bool redelivered)
{
        memory_queue *queue = lease->queue;
        memory_entry entry = take_back(lease);

        entry.redelivered |= redelivered;
        if (queue->deleted) {
                memory_bus_forget(lease->bus, queue, entry);
                return;
        }
        memory_heap_return(&queue->heap, entry);
        memory_bus_disturb(lease->bus, queue);
}

void memory_bus_stop(memory_bus *bus, memory_consumer *consumer)
{
        memory_queue *queue = consumer->queue;

        if (!queue)
                return;
        /* Not if it has stopped, or the queue was deleted. */
        bool was_used = !cel__list_empty(&consumer->node);
        cel__list_remove(&consumer->node);
        cel__list_for_each (node, &consumer->subscriber->arrived) {
                memory_lease *lease = cel__container(node, memory_lease, node);

                if (lease->consumer == consumer) {
                        put_back(lease, false);
                        lease_free(lease);
                }
        }
        bool is_used = !was_used || !cel__list_empty(&queue->consumers);
        if (!is_used && queue->policy.auto_delete)
                memory_bus_delete_queue(bus, queue);
        else if (!is_used)
                memory_bus_note_use(bus, queue);
        memory_bus_settle_down(bus);
}

void memory_bus_leave(memory_bus *bus, memory_consumer *consumer)
{
        if (!consumer->queue)
                return;
        cel__list_for_each (node, &consumer->subscriber->taken) {
                memory_lease *lease = cel__container(node, memory_lease, node);

                if (lease->consumer == consumer)
                        put_back(lease, true);
        }
        memory_bus_stop(bus, consumer);
        memory_queue_unref(consumer->queue);
        consumer->queue = NULL;
}

memory_lease *memory_bus_take(memory_subscriber *subscriber)
{
        cel__list *node = cel__list_pop(&subscriber->arrived);

        if (!node)
                return NULL;
        cel__list_append(&subscriber->taken, node);
        return cel__container(node, memory_lease, node);
}

void memory_lease_drop_message(memory_lease *lease)
{
        lease->read = true;
        if (lease->settled)
                lease_free(lease);
}

static int settle(memory_lease *lease, cel_settlement how)
{
        memory_bus *bus = lease->bus;

        if (!lease->consumer)
                return CEL_ECLOSED;
        if (lease->queue->deleted) /* nobody asks any more */
                how = CEL_SETTLE_ACK;
        switch (how) {
        case CEL_SETTLE_ACK:
                memory_bus_forget(bus, lease->queue, take_back(lease));
                break;
        case CEL_SETTLE_REQUEUE:
                put_back(lease, true);
                break;
        case CEL_SETTLE_REJECT:
                bury(bus, lease->queue, take_back(lease), CEL__DEATH_REJECTED);
                break;
        }
        if (memory_heap_first(&lease->queue->heap)) /* its consumer may take one more */
                memory_bus_disturb(bus, lease->queue);
        memory_bus_settle_down(bus);
        return 0;
}

int memory_lease_settle(memory_lease *lease, cel_settlement how)
{
        int r = settle(lease, how);

        lease->settled = true;
        if (lease->read)
                lease_free(lease);
        return r;
}

/* --- Life ------------------------------------------------------------------------------------- */

void memory_bus_init(memory_bus *bus, cel_clock *clock)
{
        *bus = (memory_bus){.clock = clock,
                            .due = CEL_TIME_NEVER,
                            .leases = {.bytes = sizeof(memory_lease), .n_max = SPARES_MAX},
                            .contents = {.bytes = CONTENT_BYTES, .n_max = SPARES_MAX}};
        cel__table_init(bus->queues);
        cel__list_init(&bus->exchanges);
        cel__list_init(&bus->restless);
}

void memory_bus_fini(memory_bus *bus)
{
        cel__spares_fini(&bus->leases);
        cel__spares_fini(&bus->contents);
}
