/* SPDX-License-Identifier: Apache-2.0
 *
 * When an ordered route closes its channel and consumes again. RabbitMQ then requeues all unacknowledged events in their order, and activates a
 * standby. Each event spends a delivery, so only routes without a delivery limit resubscribe. For memory, which can be often, the
 * configuration must spell out `delivery_limit: none`. */
#ifndef CELADON_BRIDGE_RESUBSCRIBE_H
#define CELADON_BRIDGE_RESUBSCRIBE_H

#include "bridge/route/route.h"

typedef enum bridge_resubscribe_cause {
        BRIDGE_RESUBSCRIBE_NONE,
        BRIDGE_RESUBSCRIBE_SILENCE, /* the API has not responded for 30 minutes, and a standby may reach the API */
        BRIDGE_RESUBSCRIBE_BODIES, /* bodies were dropped at mem_max, and only blocked events are still in memory */
} bridge_resubscribe_cause;

typedef struct bridge_resubscriber {
        const bridge_route *route;   /* borrowed until `stop` is complete */
        cel_future *stop;            /* a reference */
        uint64_t responses, settled; /* of the route, at the last tick */
        unsigned silent_s;           /* with events, but without a response */
        unsigned stalled_s;          /* short of memory, without a settled event */
        bool has_progressed;         /* an event was settled since the last BRIDGE_RESUBSCRIBE_BODIES */
        cel_time stall_logged;
} bridge_resubscriber;

/* Count one second, and decide whether the route resubscribes now. */
bridge_resubscribe_cause bridge_resubscriber_tick(bridge_resubscriber *r, cel_notification_backlog backlog);

/* Start the task that ticks an ordered route until its source stops. The task also logs a stall at mem_max, and ends a consumer that has
 * lost its turn.
 * Errors: as cel_spawn(). */
int bridge_resubscriber_start(cel_ctx *ctx, const bridge_route *route);

#endif
