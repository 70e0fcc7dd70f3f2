/* SPDX-License-Identifier: Apache-2.0
 *
 * A broker in memory that speaks AMQP 0-9-1 as RabbitMQ 3.10 does, as far as Celadon asks for it, and has its faults on command. Every login
 * is right, the user "reader" has only read permission, and there is one virtual host. tests/functional/test_world_broker.py compares it with a real one.
 *
 * All of it is for the tasks of one loop. */
#ifndef CEL_TESTS_WORLD_BROKER_H
#define CEL_TESTS_WORLD_BROKER_H

#include "vhost.h"

#include <celadon/stream.h>
#include <celadon/sync.h>

/* How the broker treats one published message. */
typedef struct broker_fate {
        bool is_nacked;     /* no queue stores the message */
        int64_t confirm_ms; /* delay of its publisher confirm; a crash before then loses the message */
        unsigned label;     /* for on_confirm() */
} broker_fate;

/* Why messages are requeued, or why a consumer ends. A client has chosen all causes but the first. */
typedef enum broker_cause { BROKER_IMPOSED, BROKER_NACKED, BROKER_CANCELLED, BROKER_CLOSED } broker_cause;

typedef enum broker_silence {
        BROKER_QUEUE_BUSY,   /* requests wait without a limit */
        BROKER_NODE_CRASHED, /* requests are refused after 75 s, as on RabbitMQ 4.3 */
        BROKER_NODE_STOPPED, /* requests are refused immediately */
} broker_silence;

typedef struct broker {
        vhost vhost;
        int64_t commit_ms; /* for a quorum queue to commit a channel's acknowledgements */

        /* Of the current transaction, for the callbacks. */
        broker_cause cause;
        void *requester; /* the peer that has chosen `cause` */

        /* Faults that last until somebody takes them back. */
        bool has_alarm;            /* see broker_set_alarm() */
        bool is_full;              /* the store does not grow */
        bool takes_no_connections; /* a limit is reached */
        bool takes_no_channels;
        unsigned channels_max, channels_n; /* of all connections, as a user's max-channels */
        bool is_frozen;                    /* the broker only sends heartbeats */
        const char *silent_queues;         /* see broker_silence_queues() */
        broker_silence silence;
        const char *full_queue; /* borrowed; its messages are refused; NULL: there is none */

        /* For who watches it; each may be NULL. `peer` is that of broker_serve(). */
        void (*on_commit)(struct broker *b);
        void (*on_delivery)(void *peer, const cel_message *message);
        broker_fate (*on_publish)(void *peer, const cel_message *message); /* outside of a transaction */
        void (*on_return)(void *peer, unsigned label);
        void (*on_confirm)(void *peer, unsigned label, bool is_ack, bool is_multiple);
        void (*on_settle)(void *peer, int64_t message,
                          cel_settlement how); /* `message`: the store's number */
        void (*on_consume)(void *peer, const char *queue, unsigned prefetch, const cel_headers *arguments);
        void (*on_requeue)(void *peer, int64_t message, bool drops_ack);
        void (*on_silence)(void *peer); /* two heartbeats were missed: the connection ends */
        void (*on_refusal)(void *peer, const char *text);

        /* The rest is for broker.c. */
        cel_clock *clock;  /* borrowed */
        cel_event *sooner; /* owned; something is due sooner than was known */
        cel_event *calm;   /* owned; set while there is no alarm */
        int64_t sweep_ms;  /* when broker_keep_time() wakes next */
        cel__list connections, consumers;
        int64_t consumers_made;
} broker;

void broker_open(cel_ctx *ctx, broker *b);
void broker_close(broker *b);

/* A task that expires messages and queues and sends late confirms, until it is cancelled. `arg` is the broker. */
int broker_keep_time(cel_ctx *ctx, void *arg);

/* The store's time. */
int64_t broker_now_ms(const broker *b);

/* Serve one client until its connection ends; then `stream` is closed. */
void broker_serve(cel_ctx *ctx, broker *b, cel_stream *stream, void *peer);

/* Whoever uses b->vhost himself does so between these two. The second one sends what is to be delivered. */
void broker_begin(broker *b);
void broker_commit(broker *b);

/* --- Faults ----------------------------------------------------------------------------------- */

/* End all connections at once, and lose what is not durable or not yet on disk. */
void broker_crash(broker *b);

/* While there is an alarm, nothing more is read from a connection that publishes. */
void broker_set_alarm(broker *b, bool has_alarm);

/* The queues that match the shell pattern reply to no queue.declare, basic.consume or basic.cancel. Their messages still flow. `pattern` is
 * borrowed; NULL ends the fault. */
void broker_silence_queues(broker *b, const char *pattern, broker_silence silence);

/* Its consumers are told. */
void broker_delete_queue(broker *b, const char *name);

/* The queue's consumers get nothing more, and what they have goes back. Nobody is told. */
void broker_forget_consumers(broker *b, const char *queue);

/* Close the channels that hold messages of this queue. */
void broker_close_holders(broker *b, const char *queue);

/* `consumer_timeout` has passed. Until RabbitMQ 4.2, that is broker_close_holders(). With vhost.has_4_3_timeouts, a quorum queue requeues only each
 * consumer's oldest message, cancels the consumer, and activates the next consumer at once. Classic queues and consumers with x-consumer-timeout
 * are exempt. */
void broker_time_out_consumers(broker *b, const char *queue);

#endif
