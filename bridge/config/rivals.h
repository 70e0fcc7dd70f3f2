/* SPDX-License-Identifier: Apache-2.0
 *
 * Which routes of a configuration may be in the way of one more: those that have its name, or a queue in common with it. No other needs
 * to be compared with it. */
#ifndef CELADON_BRIDGE_RIVALS_H
#define CELADON_BRIDGE_RIVALS_H

#include "bridge/config/config.h"
#include "bridge/text/names.h"

typedef struct bridge_rivals {
        bridge_names names;
        size_t n; /* routes */
} bridge_rivals;

/* From now on `route` may be in the way of others. It is borrowed, and gets the next number, from 0 on.
 * Errors: CEL_ENOMEM. */
int bridge_rivals_add(bridge_rivals *rivals, const bridge_route_config *route);

/* The number of the first one from `first` on that may be in the way of `route`; rivals->n: there is none. */
size_t bridge_rivals_next(const bridge_rivals *rivals, const bridge_route_config *route, size_t first);

void bridge_rivals_fini(bridge_rivals *rivals);

#endif
