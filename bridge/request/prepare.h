/* SPDX-License-Identifier: Apache-2.0
 *
 * From an event that a route takes to the request that is sent of it, or to the reason why none is. */
#ifndef CELADON_BRIDGE_PREPARE_H
#define CELADON_BRIDGE_PREPARE_H

#include "bridge/event/jq_program.h"
#include "bridge/request/request.h"
#include "bridge/verdict/attempts.h"

/* Find the key by which an API knows an event again, Idempotency-Key: the same for every attempt, in parked copies and in dead letters.
 *
 *     1. the key that it has had already
 *     2. what the route says: the template of the header Idempotency-Key
 *     3. of a CloudEvent: its source and its id, which tell it from others only together
 *     4. its message_id, else oslo.messaging's _unique_id
 *     5. a random one
 *
 * Never a hash of what the event says: two equal orders are two.
 * Errors: CEL_EINVAL: it cannot be a header's value, and `why` says so; CEL_ENOMEM. */
int bridge_event_key(const bridge_route_config *route, const bridge_event *event,
                     char ret_key[BRIDGE_KEY_BYTES_MAX + 1], char why[BRIDGE_WHY_BYTES]);

/* Does the event get a key that is not random? */
bool bridge_event_has_id(const bridge_route_config *route, const bridge_event *event);

/* Build an event's request: check the size, run the jq program, and apply the route's settings. Every kind of event and `explain` use this
 * function. `attempts` gets the event's key. `jq` runs the route's program; `explain` has neither `ctx` nor `jq`.
 * Owns:   *ret_request is yours; it borrows `route`, `attempts` and the contents of `event`.
 * Waits:  for the jq program.
 * Errors: CEL_EINVAL: the event becomes a dead letter for *ret_reason, and attempts->history.error says why; CEL_EFULL: the route reads a
 *         body that is too large to parse; CEL_ESYSTEM: celadon-jq does not start; CEL_ECANCELED, CEL_ENOMEM. */
int bridge_prepare(cel_ctx *ctx, bridge_jq *jq, const bridge_route_config *route, const bridge_event *event,
                   bridge_attempts *attempts, bridge_reason *ret_reason, bridge_request **ret_request);

#endif
