/* SPDX-License-Identifier: Apache-2.0
 *
 * A route's circuit: whether the route consumes events, by its circuit breaker, by the operator and by the other routes to its server. Nothing
 * waits here. Routes to one server share only whether the server is reachable. */
#ifndef CELADON_BRIDGE_CONSUMER_CONTROL_H
#define CELADON_BRIDGE_CONSUMER_CONTROL_H

#include "bridge/route/route.h"

/* Set up the route's flow control from its configuration. */
void bridge_circuit_init(bridge_route *route);

/* Act on a change of the circuit breaker: log the change, apply the window, and suspend or resume consuming. */
void bridge_circuit_update(cel_ctx *ctx, bridge_route *route);

/* Stop consuming while first attempts wait for the circuit breaker, and while the breaker allows no request. */
void bridge_circuit_regulate_intake(bridge_route *route, cel_time now);

/* Stop consuming for this reason, or withdraw the reason. */
void bridge_route_suspend(bridge_route *route, bridge_shut why);
void bridge_route_resume(bridge_route *route, bridge_shut why);

/* Wake every task that waits in bridge_route_wait(). */
void bridge_route_wake(bridge_route *route);

/* Errors: CEL_ETIMEDOUT at `until`, CEL_ECANCELED. */
int bridge_route_wait(cel_ctx *ctx, const bridge_route *route, cel_time until);

/* The milliseconds until a time, rounded up, for CEL_WITHIN_MS(). */
int64_t bridge_ms_until(cel_ctx *ctx, cel_time until);

/* Begin or end the operator's pause. Requests in flight finish. */
void bridge_route_pause(cel_ctx *ctx, bridge_route *route, bool pause);

/* Allow the next request now. Returns false if no circuit breaker of the route or of its isolation keys is open, and no ordered event is failing. */
bool bridge_route_probe(cel_ctx *ctx, bridge_route *route);

/* Add the route to the list of its server's routes, or remove the route. */
void bridge_circuit_join(bridge_route *route);
void bridge_circuit_leave(bridge_route *route);

/* Adopt what other routes know of the server's reachability. */
void bridge_circuit_follow_server(cel_ctx *ctx, bridge_route *route);

/* The route that logs this route's failures. One route logs an outage of a server for all routes to the server. */
const bridge_route *bridge_circuit_reporter(const bridge_route *route);

#endif
