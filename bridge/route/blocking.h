/* SPDX-License-Identifier: Apache-2.0
 *
 * The events that block an ordered route: their history across deliveries, and the operator's requests to skip or retry them. retry.h decides when
 * an event has blocked its key for too long. */
#ifndef CELADON_BRIDGE_BLOCKING_H
#define CELADON_BRIDGE_BLOCKING_H

#include "bridge/route/order.h"

enum { BRIDGE_BLOCKING_MS = 60 * 1000 }; /* an event that has held up its key for so long is blocking */

/* --- The delivery's side ---------------------------------------------------------------------- */

/* The event is first in its key. Restore its history and the rest of its backoff if this process has had the event before. */
void bridge_block_begin(bridge_delivery *d, cel_time now);

/* End the event's backoff now. */
void bridge_block_cut_backoff(bridge_delivery *d, cel_time now);

/* The delivery ends. Store the history of an event that is not settled, and report to an operator who waits for a skip. */
void bridge_block_end(bridge_delivery *d, cel_time now);

/* --- The operator's side ---------------------------------------------------------------------- */

/* Iterate over the route's blocking events. `after` is NULL at first. Returns NULL at the end. The result is valid until the caller waits. */
bridge_delivery *bridge_blocking_next(const bridge_route *route, const bridge_delivery *after, cel_time now);

/* For how long the route's oldest blocking event has held up its key; 0: no event is blocking. */
int64_t bridge_blocked_ms(const bridge_route *route, cel_time now);

/* Ask every failing event of an ordered route for an immediate retry. Returns false if there is no such event. Wake the route afterwards. */
bool bridge_blocking_retry(const bridge_route *route);

typedef enum bridge_skip_result {
        BRIDGE_SKIP_DEAD_LETTERED,
        BRIDGE_SKIP_DELIVERED, /* the request in flight succeeded */
        BRIDGE_SKIP_REQUEUED,
        BRIDGE_SKIP_DIVERTED,
        BRIDGE_SKIP_TOO_EARLY, /* the event has been sent, but is not blocking yet */
        BRIDGE_SKIP_NOT_SENT,  /* the event waits for its first request */
        BRIDGE_SKIP_UNKNOWN_ID,
        BRIDGE_SKIP_NO_EVENTS,
        BRIDGE_SKIP_AMBIGUOUS,
        BRIDGE_SKIP_PENDING, /* the event is not settled yet; the skip stays in force for this delivery */
        BRIDGE_SKIP_RESULTS,
} bridge_skip_result;

/* Dead-letter the blocking event with this id. Returns a bridge_skip_result. A reload may free `route` meanwhile.
 * Waits:  for the request in flight, and for the dead letter's publisher confirm.
 * Errors: CEL_ENOMEM. */
int bridge_blocking_skip(cel_ctx *ctx, bridge_route *route, const char *id);

#endif
