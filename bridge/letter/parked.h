/* SPDX-License-Identifier: Apache-2.0
 *
 * The headers that carry an event's retry state while it is parked (waits in a delay queue or in its route's backlog queue), and the
 * functions that read them when the event returns. route/park.h writes these headers. */
#ifndef CELADON_BRIDGE_PARKED_H
#define CELADON_BRIDGE_PARKED_H

#include "bridge/verdict/attempts.h"

#include <celadon/message.h>

#define BRIDGE_NOT_BEFORE "x-celadon-not-before" /* the next attempt, as Unix time in ms */
#define BRIDGE_PARKED_MS  "x-celadon-parked-ms"  /* when the event was parked, as Unix time */
#define BRIDGE_LEFT_MS    "x-celadon-left-ms"    /* the delay that remains after the delay queue */
#define BRIDGE_FIRST_MS   "x-celadon-first-ms"   /* the first attempt, as Unix time */
#define BRIDGE_LAST_MS    "x-celadon-last-ms"    /* the start of the last attempt, as Unix time */
#define BRIDGE_EXPIRES_MS "x-celadon-expires-ms" /* the expiry, as Unix time; only with `on_expired` */
#define BRIDGE_AGE_MS     "x-celadon-age-ms"     /* the time that counts toward max_age */
#define BRIDGE_COUNTED    "x-celadon-counted"
#define BRIDGE_BLAMED     "x-celadon-blamed"
#define BRIDGE_ATTRIBUTED "x-celadon-attributed"
#define BRIDGE_DOUBTED    "x-celadon-doubted" /* attempts that older versions counted separately */
#define BRIDGE_ATTEMPTS   "x-celadon-attempts"
#define BRIDGE_MAYBE      "x-celadon-maybe-delivered"
#define BRIDGE_PARKED_FOR "x-celadon-route"          /* the route that parked the event */
#define BRIDGE_BECAUSE    "x-celadon-parked-because" /* the reason, from BRIDGE_DELAYS */
#define BRIDGE_PRIORITY   "x-celadon-priority"       /* the event's priority; a parked message has none */
#define BRIDGE_KEPT_KEY   "x-celadon-origin-key"     /* Idempotency-Key */
#define BRIDGE_RETURN_TO  "x-celadon-return-to"      /* the source queue; only in a delay queue */
#define BRIDGE_LETTER_KEY "x-celadon-idempotency-key"

/* Was this message parked? Its original exchange and routing key are then in its headers. */
bool bridge_is_parked(const cel_message *message);

/* May the API have processed the event? Another process may have sent an event that RabbitMQ redelivers. */
bool bridge_may_be_delivered(const cel_message *message, const bridge_attempts *attempts);

/* Get the route that parked or replayed the message. If several routes share the source, only that route processes the message.
 * Owns:   *ret_route is yours; NULL: the message is for all routes.
 * Errors: CEL_ENOMEM. */
int bridge_parked_for(const cel_message *message, char **ret_route);

/* Restore `attempts` from a parked event's headers, and return the remaining delay in ms. For any other event, change nothing and return 0.
 * `now_ms` is Unix time. The result is at most `wait_ms_max`, even if the clock was set back. */
int64_t bridge_park_restore(const cel_message *message, int64_t now_ms, int64_t wait_ms_max,
                            bridge_attempts *attempts);

/* Remove the retry state from the headers of a message that is republished but not parked. */
void bridge_park_erase(cel_headers *headers);

#endif
