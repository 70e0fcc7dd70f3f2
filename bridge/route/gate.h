/* SPDX-License-Identifier: Apache-2.0
 *
 * Where a route's events wait: each for its own time, and all of them for the API, by what flow/breaker.h knows of it. While none may go the
 * source is paused, so that the route takes no more.
 *
 * What one route learns of its server is for the others to it as well: that it cannot be reached. What the API says to one route, such as a
 * Retry-After, is for that route alone. */
#ifndef CELADON_BRIDGE_GATE_H
#define CELADON_BRIDGE_GATE_H

#include "bridge/route/decide.h"
#include "bridge/route/route.h"

typedef enum bridge_turn {
        BRIDGE_TURN_GO,    /* make an attempt, and leave with its outcome */
        BRIDGE_TURN_STOP,  /* the bridge stops: give it back */
        BRIDGE_TURN_LATER, /* its turn comes too late to hold it here: wait elsewhere, for `later_ms` */
} bridge_turn;

typedef struct bridge_wait {
        /* The event's own time, and what it waits for until then; with BRIDGE_TURN_LATER, why it has to wait elsewhere. */
        cel_time not_before;
        bridge_delay delay;

        /* Do not hold the event past this. */
        cel_time held_until;

        const bridge_attempts *attempts; /* borrowed */

        bool is_rough;     /* as of a bridge_decision */
        bool nowhere_else; /* the event cannot be parked */
        bool moves;        /* it waits here for a slot and for the rate, and elsewhere for all else */
        bool accepted;     /* it cannot be given back: it goes even when the route stops, if it can at once */
        bool retry;        /* it counts against the retry budget */
        bool paced;        /* `not_before` is a time that was taken of the rate */
        bridge_slot slot;

        /* When it went; as one that had been refused; and whether the server's limit was a trial, see bridge_limit_is_trial(). */
        cel_time went;
        bool repeats, trial;

        int64_t later_ms;
} bridge_wait;

/* Be one of the routes to its server; or no longer. Never waits. */
void bridge_gate_join(bridge_route *route);
void bridge_gate_part(bridge_route *route);

/* Heed what other routes have learned of the server: they ask one that is not reached together, and not each by itself. Never waits. */
void bridge_gate_heed(cel_ctx *ctx, bridge_route *route);

/* Take no events for this reason, or not for this one any more: for all of them, see bridge_shut. Never waits. */
void bridge_gate_shut(bridge_route *route, bridge_shut why);
void bridge_gate_reopen(bridge_route *route, bridge_shut why);

/* Wait for an event's turn, and for a slot. After BRIDGE_TURN_GO comes an attempt, and then bridge_gate_leave(). */
bridge_turn bridge_gate_enter(cel_ctx *ctx, bridge_route *route, bridge_wait *wait);

/* The attempt is over, and others may have its slot. What follows for the event is returned; for the route, the breaker may open or close.
 * NULL: there was no attempt after all. */
bridge_decision bridge_gate_leave(cel_ctx *ctx, bridge_route *route, bridge_wait *wait,
                                  bridge_attempts *attempts, bridge_outcome *outcome);

/* Why an event cannot go, and until when. */
typedef struct bridge_hindrance {
        bridge_delay delay;
        cel_time until; /* CEL_TIME_NEVER: nobody knows; now: it waits for a slot, if for anything */
} bridge_hindrance;

bridge_hindrance bridge_gate_hindrance(const bridge_route *route, const bridge_wait *wait, cel_time now);

/* The operator's pause: nothing is taken or sent, also no attempt that is due, whatever the breaker does; requests under way
 * end. Or its end. The same twice is fine. */
void bridge_gate_pause(cel_ctx *ctx, bridge_route *route, bool pause);

/* The operator does not want to wait: if the breaker is open, the next request goes now. The only way back from a
 * ROUTE for good, beside a reload. Returns whether it was open. */
bool bridge_gate_probe(cel_ctx *ctx, bridge_route *route);

/* The route stops: wake all who wait. */
void bridge_gate_wake(bridge_route *route);

#endif
