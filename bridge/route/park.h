/* SPDX-License-Identifier: Apache-2.0
 *
 * Events that have to wait for long wait in RabbitMQ: in a ladder of queues, one for each time, from which they come back to
 * the queue that they were taken from. What is known of their attempts travels in their headers, so that no restart of the
 * bridge, and no other bridge that takes them, loses it.
 *
 * For each rung there is a queue <prefix>.park.<time> and a topic exchange of the same name, bound with "#". An event is
 * published there with its source queue's name as routing key; when the queue's x-message-ttl has passed, RabbitMQ
 * dead-letters it to the default exchange, which routes it to the source queue. All events of a queue wait equally long, so
 * none is stuck behind another. So a parked event has no priority either: quorum queues would have those with a higher one before
 * all others, and RabbitMQ 4.0 to 4.2 lets only the next message expire. */
#ifndef CELADON_BRIDGE_PARK_H
#define CELADON_BRIDGE_PARK_H

#include "bridge/route/route.h"

/* Park an event that is to wait for `wait_ms`; one that the route shares with others, for less than the shortest rung in the route's own
 * queue.
 * Waits:  until the broker has confirmed it, however long that takes, or the bridge stops. On success `attempts` has the
 *         proof.
 * Errors: CEL_ETOOBIG: it cannot be parked, because its headers leave no room or its queue is not known; any other: the
 *         bridge stops. */
int bridge_park(cel_ctx *ctx, bridge_route *route, const cel_message *message, int64_t wait_ms,
                bridge_attempts *attempts);

/* Put a copy of an event at the end of the queue that it came from, where RabbitMQ counts anew how often it comes back.
 * Waits:  until the broker has confirmed it. On success `attempts` has the proof.
 * Errors: CEL_ETOOBIG; and as cel_publish(): it is tried once. */
int bridge_park_anew(cel_ctx *ctx, bridge_route *route, const cel_message *message, int64_t wait_ms,
                     bridge_attempts *attempts);

#endif
