/* SPDX-License-Identifier: Apache-2.0
 *
 * Replies to the messages of requests. They come to a queue of the bridge's own, one for each broker, and find their call by its
 * correlation_id. RabbitMQ's amq.rabbitmq.reply-to cannot be used: it wants the message published on the channel that consumes. */
#ifndef CELADON_BRIDGE_REPLIES_H
#define CELADON_BRIDGE_REPLIES_H

#include "base/list.h"
#include "base/uuid.h"
#include "bridge/entry/room.h"
#include "bridge/route/journal.h"

#include <celadon/consumer.h>
#include <celadon/future.h>
#include <celadon/task.h>

/* A call that waits for its reply. */
typedef struct bridge_reply_wait {
        cel__list node;                 /* in replies->waits */
        struct bridge_replies *replies; /* borrowed */
        char id[CEL__UUID_BYTES];       /* its correlation_id */
        cel_future *came;               /* owned; complete when there is a delivery */
        cel_delivery *delivery;         /* owned */
} bridge_reply_wait;

/* All replies from one broker. Empty has its `journal`, and `waits` as a list. */
typedef struct bridge_replies {
        bridge_journal *journal; /* borrowed */
        char queue[16 + CEL__UUID_BYTES];
        cel_consumer *consumer; /* owned; NULL: nobody has needed it */
        cel_mutex *opening;     /* owned */
        cel_scope *tasks;       /* owned */
        cel__list waits;        /* of calls; the oldest first, as replies mostly come */
        bool is_doubted; /* a call has waited for long: the broker may have lost the queue, or forgotten its consumer */
} bridge_replies;

/* Have replies come, unless they do: to a queue with another name if that before is lost, or on a node of a cluster that is down.
 * Waits:  as cel_consumer_open().
 * Errors: likewise; CEL_ENOMEM. */
int bridge_replies_open(cel_ctx *ctx, cel_transport *transport, bridge_replies *replies);

/* Waits: for the broker, but not long. */
void bridge_replies_close(cel_ctx *ctx, bridge_replies *replies);

/* Owns:   bridge_reply_wait_end() it in any case.
 * Errors: CEL_ENOMEM. */
int bridge_reply_wait_begin(bridge_replies *replies, bridge_reply_wait *ret_wait);
void bridge_reply_wait_end(bridge_reply_wait *wait);

/* Await the reply, and room for its body.
 * Owns:   the message is borrowed from `wait`.
 * Waits:  for both, the deadline or cancellation.
 * Errors: CEL_ETIMEDOUT, CEL_ECANCELED, CEL_ENOMEM; CEL_EFULL: the reply has come, and found no room in time. */
int bridge_reply_await(cel_ctx *ctx, bridge_reply_wait *wait, bridge_room_share *share,
                       const cel_message **ret_reply);

#endif
