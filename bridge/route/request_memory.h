/* SPDX-License-Identifier: Apache-2.0
 *
 * The part of mem_max that an event's request uses. The listener starts an event only if an estimate of the request's copies of the body fits.
 * These functions later correct that charge. None of them waits. */
#ifndef CELADON_BRIDGE_REQUEST_MEMORY_H
#define CELADON_BRIDGE_REQUEST_MEMORY_H

#include "bridge/route/delivery_state.h"

/* The measure_handler of notify/hooks.h. */
size_t bridge_memory_measure(const bridge_source *source, const char *body, size_t n, size_t *ret_estimate);

/* The handler keeps a copy of the event's headers until the event is settled. */
void bridge_memory_copy_headers(const cel_notification *n);

/* A delivery from a listener of the route's own begins: move the estimate to the delivery. */
void bridge_memory_begin(bridge_delivery *d);

/* Charge one route's request for an event of a shared source. Returns false if the memory is lacking. One route may take the event's estimate,
 * and always has the memory. */
bool bridge_memory_begin_shared(bridge_delivery *d, bool takes_estimate, bool has_task);

/* Would the route's request keep a copy of the body? */
bool bridge_memory_copies_body(const bridge_delivery *d);

/* If no route has taken the estimate, one route at a time may borrow the estimate for its request. Release the estimate after the last route. */
void bridge_memory_borrow_estimate(bridge_delivery *d);
void bridge_memory_release_estimate(const cel_notification *n);

/* The event waits behind other events of its order key. Only one request of a key exists at a time, so this event's estimate also covers the
 * earlier events. */
void bridge_memory_cover_lane(bridge_delivery *d);

/* The request was made, compressed or freed: charge the bytes that the request has now. */
void bridge_memory_update(bridge_delivery *d);

#endif
