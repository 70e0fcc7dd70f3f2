/* SPDX-License-Identifier: Apache-2.0
 *
 * What the broker in memory keeps: exchanges, queues and messages, in the store of lib/bus. Here is what RabbitMQ 3.10 has beside that: things
 * that are not durable, declarations that have to be equivalent, delivery limits, and its words for a refusal.
 *
 * All functions but the first two are called between store_begin() and store_end(). Those that return a bool return false for a refusal. */
#ifndef CEL_TESTS_WORLD_VHOST_H
#define CEL_TESTS_WORLD_VHOST_H

#include "bus/store.h"

enum { NAME_BYTES = 256, VHOST_STATEMENTS_MAX = 20 };

typedef struct vhost {
        store store;
        bool has_4_3_timeouts; /* see broker_time_out_consumers() */
        bool takes_no_queues;  /* its limit is reached */
        struct {
                const char *queue; /* borrowed; NULL: there is no policy */
                int64_t delivery_limit;
        } policy;           /* applies when the queue is created */
        int64_t requeues_n; /* in all queues */
        struct {
                uint16_t code;
                char text[NAME_BYTES];
        } refusal; /* the last one */
        sql_statement statements[VHOST_STATEMENTS_MAX];
} vhost;

void vhost_open(vhost *v);
void vhost_close(vhost *v);

/* Say in v->refusal what is refused; `code` is AMQP's. Returns false. */
bool vhost_refuse(vhost *v, uint16_t code, const char *format, ...) CEL_PRINTF(3, 4);

/* `type` NULL: only look for it. */
bool vhost_declare_exchange(vhost *v, const char *name, const char *type, bool durable, bool auto_delete);
void vhost_set_alternate_exchange(vhost *v, const char *name,
                                  const cel_headers *arguments); /* if `arguments` has one */
void vhost_delete_exchange(vhost *v, const char *name);

/* Of `queue`, these count: name, passive, durable, auto_delete and arguments. */
bool vhost_declare_queue(vhost *v, const cel_queue *queue, cel_queue_state *ret_state);

/* Bind, or unbind. */
bool vhost_bind(vhost *v, const char *queue, const char *exchange, const char *key, bool is_bound);

/* Bind with `key`, or at a headers exchange with `arguments`. */
bool vhost_bind_with(vhost *v, const char *queue, const char *exchange, const char *key,
                     const cel_headers *arguments);

bool vhost_is_quorum(vhost *v, const char *queue);

/* Is this an auto-delete queue whose consumers are all cancelled? */
bool vhost_is_abandoned(vhost *v, int64_t queue);

/* May a consumer with these arguments have the queue? */
bool vhost_may_consume(vhost *v, const char *queue, const cel_headers *arguments);

/* Would the message go to this queue? */
bool vhost_routes_to(vhost *v, const cel_message *message, const char *queue);

/* The first queue that the message would go to. Returns false if there is none. */
bool vhost_find_target(vhost *v, const cel_message *message, char ret_queue[NAME_BYTES]);

/* The highest number of a stored message. Needs no transaction. */
int64_t vhost_last_message(vhost *v);

/* The messages with numbers above `last_before` reach the disk at `synced_ms`. Needs no transaction. */
void vhost_sync_later(vhost *v, int64_t last_before, int64_t synced_ms);

/* An SQL condition on a row of `messages`: a crash at the time that is bound to ?1 would lose it. A message that was delivered is on
 * disk, as in a quorum queue. */
#define VHOST_UNSYNCED "(synced_ms > ?1 AND lease IS NULL AND NOT returned)"

void vhost_lose_unsynced(vhost *v);

/* Add `n` to the delivery count of each message of a quorum queue, and to the queue's delivery limit. */
void vhost_add_deliveries(vhost *v, const char *queue, int64_t n);

/* Raise the delivery counts of a quorum queue's messages alike, until the highest count is `left` below the queue's limit. */
void vhost_spend_deliveries(vhost *v, const char *queue, int64_t left);

/* Call this before a requeue. A quorum queue puts the message behind earlier requeues, and ahead of new messages. Returns false if the consumer
 * no longer holds the message. */
bool vhost_prepare_requeue(vhost *v, int64_t consumer, int64_t message);

/* How often a message of a quorum queue has been given back; 0 in any other queue. Needs no transaction. */
int64_t vhost_delivery_count(vhost *v, int64_t message);

/* Forget what a restart loses: queues and exchanges that are not durable, and messages of classic queues that are not persistent. */
void vhost_lose_transient(vhost *v);

#endif
