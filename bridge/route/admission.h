/* SPDX-License-Identifier: Apache-2.0
 *
 * Admission control around each attempt. admission.c makes an event wait for its backoff, the circuit breaker, the rate and a slot. feedback.c
 * applies the attempt's outcome to the route and to the event. */
#ifndef CELADON_BRIDGE_ADMISSION_H
#define CELADON_BRIDGE_ADMISSION_H

#include "bridge/route/retry.h"
#include "bridge/route/route.h"

typedef enum bridge_turn {
        BRIDGE_TURN_GO,    /* make an attempt, then call bridge_complete_attempt() */
        BRIDGE_TURN_STOP,  /* requeue the event */
        BRIDGE_TURN_LATER, /* move the event to a delay queue for `later_ms`, unless the event has expired */
        BRIDGE_TURN_TOO_OLD,  /* the event has reached max_age while its isolation key was failing */
        BRIDGE_TURN_OPERATOR, /* the operator wants the event skipped, or retried now: see blocking.h */
} bridge_turn;

/* The state of one event between its attempts. */
typedef struct bridge_wait {
        const bridge_attempts *attempts; /* borrowed */
        const cel_notification *ordered; /* borrowed; the event, if its route is ordered */
        struct bridge_block *block;      /* borrowed; NULL: the event has no order key */
        struct bridge_tenant *tenant;    /* borrowed; NULL: the route has no isolation_key */

        cel_time not_before; /* the end of the backoff, or the event's turn by the rate */
        bridge_delay
                delay; /* the reason for `not_before`; after BRIDGE_TURN_LATER, the reason to move the event */
        cel_time held_until; /* the end of hold_max */
        int64_t later_ms;
        int64_t ages_ms; /* after BRIDGE_TURN_LATER, the time that the move adds to the event's age */

        bool is_approximate; /* as in bridge_decision */
        bool nowhere_else;   /* the event cannot be moved to another queue */
        bool moves; /* the source is shared: the event waits in memory only for a slot and for the rate */
        bool from_own_queue; /* the event has been moved aside before */
        bool accepted;       /* the event cannot be requeued, so it is sent even while the route stops */
        bool retry;          /* the attempt counts against the retry budget */
        bool paced;          /* `not_before` is reserved in the rate */
        bool had_grace;      /* see bridge_tenant_grace_end() */
        bridge_slot slot, tenant_slot;

        /* The attempt in flight. */
        bridge_sent sent, tenant_sent;
        bool trial;   /* see bridge_limit_is_trial() */
        bool hanging; /* the last request of the event's isolation key had timed out */
} bridge_wait;

/* Why an event cannot be sent, and until when. */
typedef struct bridge_wait_reason {
        bridge_delay delay;
        cel_time until; /* CEL_TIME_NEVER: unknown; not in the future: the event needs at most a slot */
} bridge_wait_reason;

bridge_wait_reason bridge_find_wait_reason(const bridge_route *route, const bridge_wait *wait, cel_time now);

/* Waits: until the event may be sent, must be moved, or the route stops. */
bridge_turn bridge_admit(cel_ctx *ctx, bridge_route *route, bridge_wait *wait);

/* Release the attempt's slots and decide what follows. `outcome` is NULL if no request was made. Never waits. */
bridge_decision bridge_complete_attempt(cel_ctx *ctx, bridge_route *route, bridge_wait *wait,
                                        bridge_attempts *attempts, bridge_outcome *outcome);

#endif
