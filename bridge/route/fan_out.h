/* SPDX-License-Identifier: Apache-2.0
 *
 * One source for several routes: an event goes to each that matches it, and is acknowledged when each of them has its proof (settle.h).
 *
 * None of them holds up the others. So an event waits here for the attempts that can be made at once, and for nothing else. For a route that
 * is paused or whose breaker is open, that has too many in hand, or that has to wait before another attempt, a copy goes into its own queue
 * (park.h), with what is known of the attempts. From there it goes on as any event of a route that has a queue to itself.
 *
 * While none of them can send, the source rests, and events stay where they are. */
#ifndef CELADON_BRIDGE_FAN_OUT_H
#define CELADON_BRIDGE_FAN_OUT_H

#include "bridge/route/source.h"

/* The routes, of `n`, that have the source of this fingerprint: at least one.
 * Owns:   *ret_sharers is yours.
 * Errors: CEL_ENOMEM. */
int bridge_sharers_new(bridge_route *const *routes, size_t n, uint64_t fingerprint,
                       bridge_sharers **ret_sharers);
bridge_sharers *bridge_sharers_free(bridge_sharers *sharers);

/* Tell them that they have this source from now on. Never waits. */
void bridge_sharers_join(bridge_source *source);

/* Events of a source in hand at once; one that three routes get counts three times. */
enum { BRIDGE_FAN_OUT_HANDS = 1024 };

/* As bridge_deliver() and bridge_deliver_invalid(), to all routes that have the source of `inlet`. */
int bridge_fan_out(cel_ctx *ctx, const cel_notification *notification, void *inlet);
int bridge_fan_out_invalid(cel_ctx *ctx, const cel_message *message, int error, const char *why, void *inlet);

#endif
