/* SPDX-License-Identifier: Apache-2.0
 *
 * The bus in memory itself: exchanges, queues, and who has which message. It does what RabbitMQ does with the same
 * declarations. It knows neither loops nor locks: memory.c has those, and calls all of this for one thread at a time. */
#ifndef CEL_DRIVER_MEMORY_BUS_H
#define CEL_DRIVER_MEMORY_BUS_H

#include "base/table.h"
#include "driver/memory_queue.h"
#include "wire/policy.h"

#include <celadon/consumer.h>

enum { MEMORY_BUCKETS = 256 };

typedef struct memory_bus {
        cel_clock *clock;                 /* borrowed */
        cel__list queues[MEMORY_BUCKETS]; /* of memory_queue, by the hash of their names */
        cel__list exchanges;              /* of memory_exchange */
        cel__list restless;               /* of memory_queue.restless: where something may have to happen */
        unsigned queues_n, exchanges_n, bindings_n;
        size_t messages_n, bytes; /* in all queues, and with consumers */
        cel__spares leases, contents;
        size_t leases_n; /* with consumers, or still to be settled in vain */
        uint64_t routings;
        cel_time now; /* while something happens; 0: it is to be looked up */
        cel_time due; /* call memory_bus_tick() then: something expires */
} memory_bus;

typedef struct memory_queue memory_queue;

/* One queue, consumed by a subscriber. */
typedef struct memory_consumer {
        cel__list node;      /* in the queue's list; alone once it has ended */
        memory_queue *queue; /* a reference; NULL before it consumes */
        struct memory_subscriber *subscriber;
        unsigned unsettled;
} memory_consumer;

/* Who consumes, and what came for it. */
typedef struct memory_subscriber {
        unsigned prefetch;                                        /* of each consumer; 0: any number */
        void (*on_arrival)(struct memory_subscriber *subscriber); /* `arrived` is not empty */
        cel__list arrived;                                        /* of memory_lease.node */
        cel__list taken;                                          /* likewise: handed over, and unsettled */
} memory_subscriber;

/* A message with a consumer. It is freed once its taker has done with both the message and the settlement, which may belong
 * to different deliveries. */
typedef struct memory_lease {
        cel__list node;
        memory_bus *bus;           /* borrowed */
        memory_consumer *consumer; /* borrowed; NULL: too late to settle it */
        memory_queue *queue;       /* a reference */
        memory_entry entry;
        memory_content *content; /* a reference */
        cel_message message;     /* as its taker sees it */
        bool read, settled;
} memory_lease;

void memory_bus_init(memory_bus *bus, cel_clock *clock);

/* Delete all that is there. Leases are settled in vain from now on. */
void memory_bus_clear(memory_bus *bus);

/* When it is clear and no lease is left. */
void memory_bus_fini(memory_bus *bus);

/* Something expires, or may have. */
void memory_bus_tick(memory_bus *bus);

/* As cel_transport_declare_queue(). On failure `why` is a sentence.
 * Errors: CEL_ENOTFOUND, CEL_ECONFLICT, CEL_EACCESS (the default exchange), CEL_EFULL, CEL_ENOSUPPORT, CEL_ENOMEM. */
int memory_bus_declare(memory_bus *bus, const cel_queue *queue, char *why, size_t why_bytes);

/* As cel_transport_inspect_queue(). */
int memory_bus_inspect(memory_bus *bus, const char *name, cel_queue_state *ret_state);

/* Delete a queue, if it is there, with what is in it. */
void memory_bus_delete(memory_bus *bus, const char *name);

/* Give a copy of a message to the queues that it is for.
 * Errors: as memory_content_new(); CEL_ENOTFOUND (no such exchange), CEL_EUNROUTABLE (no queue takes it), CEL_ENACK (one is full),
 *         CEL_EFULL (the bus is), CEL_ECONFLICT (its expiration is no number), CEL_ENOMEM. */
int memory_bus_publish(memory_bus *bus, const cel_message *message);

/* Consume a queue.
 * Errors: CEL_ENOTFOUND. */
int memory_bus_consume(memory_bus *bus, memory_subscriber *subscriber, const char *queue,
                       memory_consumer *consumer);

/* Consume no more. What nobody has taken goes back; what is taken can still be settled. */
void memory_bus_stop(memory_bus *bus, memory_consumer *consumer);

/* Stop, and take back what is unsettled. */
void memory_bus_leave(memory_bus *bus, memory_consumer *consumer);

/* Take what came first; NULL: nothing is there. */
memory_lease *memory_bus_take(memory_subscriber *subscriber);

/* Its message is not needed any more. */
void memory_lease_drop_message(memory_lease *lease);

/* Errors: CEL_ECLOSED: too late. */
int memory_lease_settle(memory_lease *lease, cel_settlement how);

#endif
