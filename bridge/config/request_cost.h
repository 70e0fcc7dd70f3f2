/* SPDX-License-Identifier: Apache-2.0
 *
 * The memory that a route's settings make a request cost. Delivery charges this cost, and capacity.c checks mem_max against this cost. */
#ifndef CELADON_BRIDGE_REQUEST_COST_H
#define CELADON_BRIDGE_REQUEST_COST_H

#include "bridge/config/config.h"

enum { BRIDGE_FLIGHT_BYTES = 8 * 1024 }; /* a request and its connection */

/* Returns the fixed cost of the request for a body of `n` bytes. `ret_copy_bytes` is the further cost of the request's copies of the body. */
size_t bridge_request_cost(const bridge_route_config *route, const char *body, size_t n,
                           size_t *ret_copy_bytes);

#endif
