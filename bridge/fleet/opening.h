/* SPDX-License-Identifier: Apache-2.0
 *
 * How a source comes to take events: at once, after that of the route which it takes the place of, or as soon as the broker no longer
 * refuses it. A refusal is its own affair: no other route waits for it. */
#ifndef CELADON_BRIDGE_OPENING_H
#define CELADON_BRIDGE_OPENING_H

#include "bridge/route/route.h"

/* A source that does nothing yet: `fleet`, `config` (with a reference) and `stop` (a reference) are set. `own` is the kind of its
 * route's own queue; NULL: the route has none.
 * Owns:   free what is in it with bridge_source_fini() in any case.
 * Waits:  never.
 * Errors: CEL_ENOMEM, as bridge_broker_get(). */
int bridge_source_init(cel_ctx *ctx, bridge_source *source, const bridge_kind *own);

/* After its end.
 * Waits:  to take leave of a broker that nobody else needs. */
void bridge_source_fini(cel_ctx *ctx, bridge_source *source);

/* Have what the source needs of each broker, and take events from all of them; from those that refuse that, or have not come yet, as soon as
 * they do. An inlet that cannot be opened says why in `refusal`, a sentence that says what is to be done. `alone`: there is only one broker,
 * and nothing to do without it.
 * Waits:  for the brokers, the deadline or cancellation.
 * Errors: no refusal, but what else cel_notification_listener_open() fails with; the ctx has the text. The source is to be ended then, too. */
int bridge_source_start(cel_ctx *ctx, bridge_source *source, bool alone);

/* Take no more, and end what is in hand. `stop` is complete.
 * Waits:  for what is in hand, at most for `drain_ms`. */
void bridge_source_end(cel_ctx *ctx, bridge_source *source, int64_t drain_ms);

/* Open an inlet's listener. `options` say of what, and who handles that, if not those who handle all events. The rest is the same for all.
 * Waits, Errors: as cel_notification_listener_open(). */
int bridge_inlet_listen(cel_ctx *ctx, bridge_inlet *inlet, cel_notification_listener_options options);

/* Why no broker gives a source any events; NULL: one does, or will when it is back. */
const char *bridge_source_refusal(const bridge_source *source);

/* The same for all that a route takes events from: why no broker gives it any; NULL: one does, or will when it is back. */
const char *bridge_route_refusal(const bridge_route *route);

/* Is it refused because nobody has declared its queue or exchange yet? */
bool bridge_route_awaits_owner(const bridge_route *route);

typedef enum bridge_unavailable {
        BRIDGE_UNAVAILABLE_NONE,
        BRIDGE_UNAVAILABLE_SOURCE,
        BRIDGE_UNAVAILABLE_OUTPUT, /* a dead-letter queue or the response queue */
} bridge_unavailable;

/* The unavailable queue that keeps a refused route from starting. */
bridge_unavailable bridge_route_find_unavailable(const bridge_route *route);

/* Does at least one broker give it events? */
bool bridge_route_is_open(const bridge_route *route);

/* Log why inlets are not open. */
void bridge_tell_refusals(const bridge_source *source);

/* The task of an inlet that is not open yet: it opens it when the route before has ended, or the broker has come, and tries again and
 * again what is refused. `inlet` is a bridge_inlet. */
int bridge_open_later(cel_ctx *ctx, void *inlet);

#endif
