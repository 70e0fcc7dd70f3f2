/* SPDX-License-Identifier: Apache-2.0
 *
 * What happens to an event between its source and its acknowledgement. */
#ifndef CELADON_BRIDGE_DELIVERY_H
#define CELADON_BRIDGE_DELIVERY_H

#include "bridge/route/delivery_state.h"
#include "bridge/route/reading.h"

/* Handle one event: returns CEL_HANDLED or CEL_PASSED_ON once it is settled, or CEL_REQUEUE when the bridge stops before that. If it came as
 * an RPC request, `rpc` is what that says, and `cast` is how the server knows it; else both are NULL. */
int bridge_deliver_from(cel_ctx *ctx, bridge_inlet *inlet, const cel_notification *notification,
                        const bridge_rpc_request *rpc, cel_request *cast);

/* The same as a listener calls it: `inlet` is a bridge_inlet. */
int bridge_deliver(cel_ctx *ctx, const cel_notification *notification, void *inlet);

/* Handle a message that is no notification: it becomes a dead letter. Returns as above. */
int bridge_deliver_invalid(cel_ctx *ctx, const cel_message *message, int error, const char *why, void *inlet);

/* Set d->request with bridge_prepare(). If celadon-jq does not start, retry until the route stops or the caller's timeout has passed.
 * Errors: those of bridge_prepare(), except CEL_ESYSTEM. */
int bridge_make_request(cel_ctx *ctx, bridge_delivery *d, const bridge_event *event,
                        bridge_reason *ret_reason);

/* --- For fan_out.h, where several routes get an event ------------------------------------------- */

/* Read what a parked event says of its attempts. Returns how long it still has to wait, which is 0 for any other event. */
int64_t bridge_restore(bridge_delivery *d);

/* Note the event's key where no request is made of it: for its dead letter, or because it waits elsewhere. Also frees the parsed
 * JSON, because a wait follows. */
void bridge_note_key(bridge_delivery *d, const bridge_event *event);

/* Handle it for one route, which it may not match. Returns as bridge_deliver(). */
int bridge_deliver_event(cel_ctx *ctx, bridge_delivery *d, const bridge_event *event);

/* Requeue an event whose copy has failed with `error`. On the event's last delivery, dead-letter the event instead, unless the copy
 * was cancelled or has timed out. Returns as bridge_deliver(). */
int bridge_end_without_copy(cel_ctx *ctx, bridge_delivery *d, int error);

/* Dead-letter an event whose fields cannot be read. Returns as bridge_deliver(), or `error` if the event is not the cause of that error. */
int bridge_dead_letter_unreadable(cel_ctx *ctx, bridge_delivery *d, const bridge_event *event, int error);

/* As bridge_deliver_invalid(), for one of the routes of a source. */
int bridge_deliver_invalid_to(cel_ctx *ctx, bridge_route *route, const bridge_inlet *inlet,
                              const cel_message *message, int error, const char *why);

#endif
