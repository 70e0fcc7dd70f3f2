/* SPDX-License-Identifier: Apache-2.0
 *
 * How an event leaves the bridge. All of it goes through here, so that what is promised can be read, and is checked, at
 * one place:
 *
 *     I1  An event is acknowledged only with a proof, which bridge_settle() requires. The proofs are: the verdict OK; a safe copy in
 *         another queue (parked, diverted or dead-lettered); no match; an error reply to the caller; `on_reject: discard`; and
 *         `on_expired: discard`. Each route of a shared source needs its own proof (fan_out.h). On a route with a response queue,
 *         the verdict OK is a proof only when the response is safe in that queue (response_queue.h).
 *     I2  Nothing is acknowledged because the bridge stops, fails or cannot read it: bridge_give_back().
 *     I3  A copy is safe when the broker has confirmed the persistent, mandatory copy, and has not returned it.
 *         bridge_publish_copy() publishes the copies of a delivery. due_queue.c and attempt.c call cel_publish() themselves,
 *         for returning events and for replies.
 *     I4  A copy that is not safe is published again and again by bridge_publish_until_safe(), and the event stays
 *         unacknowledged; those in hand fill up, so intake comes to rest.
 *     I5  An event is settled on the channel that brought it, or not at all: the listener's driver sees to it.
 *     I6  An event is parked instead of being held beyond hold_max. The exceptions have BRIDGE_HOLD_ALWAYS: ordered events, calls,
 *         and events that are too large to park.
 *     I7  An event is requeued only because the bridge stops, cannot hold the event, or has lost its channel. A requeue is never a retry.
 *     I8  What RabbitMQ delivers again is acknowledged unsent only if it surely is an event that was answered well: the listener sees to
 *         it, by lib/intake/deduplicate.c. When in doubt, it is sent again. */
#ifndef CELADON_BRIDGE_SETTLE_H
#define CELADON_BRIDGE_SETTLE_H

#include "bridge/route/delivery_state.h"

/* Publish a copy of an event, persistent and mandatory; most by d->transport.
 * Waits:  until the broker has confirmed it, the deadline or cancellation. On success the delivery has `proof`.
 * Errors: as cel_publish(). */
int bridge_publish_copy(cel_ctx *ctx, bridge_delivery *d, cel_transport *transport, cel_message copy,
                        bridge_proof proof);

/* What has to be at the broker before an event is settled: its parked copy, its dead letter, its reply, or its response. All pointers are borrowed. */
typedef struct bridge_outgoing {
        bridge_proof proof;                                              /* which of the four it is */
        int (*publish)(cel_ctx *ctx, const struct bridge_outgoing *out); /* one try */
        bool once;                                                       /* there is no second try */
        const char *queue;                                               /* for the log */
        const cel_message *message;
        bridge_delivery *delivery;
        bridge_reason reason; /* of a dead letter */
} bridge_outgoing;

/* Try until it is safe, or another try is of no use. The log says once that copies fail, until one is safe again.
 * Waits:  for that, however long it takes, or until the route stops.
 * Errors: that of the last try. */
int bridge_publish_until_safe(cel_ctx *ctx, const bridge_outgoing *out);

/* Acknowledge. Returns what the listener's handler returns for that. */
int bridge_settle(const bridge_delivery *d);

/* Give back, without proof of anything. Returns likewise. */
int bridge_give_back(const bridge_delivery *d);

/* Wait before another try at what the broker or this machine could not do, after try number `n`, from 1 on: as the route waits between
 * attempts, but for 100 ms at least and 30 s at most. Returns true to try again, false when the route stops. */
bool bridge_back_off(cel_ctx *ctx, const bridge_route *route, unsigned n);

#endif
