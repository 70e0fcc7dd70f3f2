/* SPDX-License-Identifier: Apache-2.0
 *
 * The queues that a configuration uses. */
#ifndef CELADON_BRIDGE_USES_H
#define CELADON_BRIDGE_USES_H

#include "bridge/config/config.h"
#include "bridge/text/names.h"

/* The name of the queue for events that are parked for so long, and of its exchange: see park.h. */
typedef struct bridge_rung_name {
        char text[256];
} bridge_rung_name;

bridge_rung_name bridge_park_rung_name(const bridge_park_config *config, int64_t ms);

/* The name of <prefix>.park.<what>, and of its exchange. With a duration it is a delay queue of version 0.2. */
#define BRIDGE_PARK_DUE     "due"
#define BRIDGE_PARK_OVERDUE "overdue"
bridge_rung_name bridge_park_name(const bridge_park_config *config, const char *what);

/* The name of the queue for events that are parked for one of the routes that share a source: see park.h. */
bridge_rung_name bridge_park_own_name(const bridge_park_config *config, const char *route);

/* The delay for a wait: the longest that does not exceed the wait, or else the shortest. */
int64_t bridge_park_rung_ms(const bridge_park_config *config, int64_t wait_ms);

/* What is wanted of a queue. */
typedef struct bridge_queue_use {
        const char *name;
        const bridge_route_config
                *route;    /* borrowed; NULL: it is a rung of the ladder, or that of a route from HTTP */
        bool consumed;     /* a route takes events from it, */
        int64_t hold_ms;   /* and may hold one for so long, */
        bool ordered;      /* and keeps an order */
        bool filled;       /* inbound requests or an API's responses become messages in it */
        bool clock;        /* it holds the state of a schedule, and also counts as filled */
        bool diverted;     /* it is a divert queue */
        bool paused;       /* its route has `paused: true`, and opens no consumer */
        bool held;         /* it holds what nobody is to take at once: dead letters, parked events */
        int64_t park_ms;   /* the latter, for at least so long; 0: it holds dead letters */
        bool due, overdue; /* it is the queue of that name: see park.h */
        bool spare;        /* it need not exist: a route's own queue, or a delay queue of version 0.2 */
} bridge_queue_use;

static inline bool bridge_is_dead_letter_queue(const bridge_queue_use *use)
{
        return use->held && use->park_ms == 0;
}

/* Does the name end as that of a queue with a schedule's state? */
bool bridge_is_clock_queue_name(const char *name);

typedef struct bridge_uses {
        bridge_queue_use *all; /* owned, and each of n names */
        size_t n, size;
        bridge_names by_name; /* of each queue its first use */
} bridge_uses;

/* Those at one broker, given by its URL as it was written; NULL: at all of them. `config` may be NULL.
 * Owns:   bridge_uses_fini() it in any case.
 * Errors: CEL_ENOMEM. */
int bridge_uses_init(bridge_uses *uses, const bridge_config *config, const char *broker);
void bridge_uses_fini(bridge_uses *uses);

/* Is this the first use of its queue? Several routes may use one. */
bool bridge_uses_is_first(const bridge_uses *uses, size_t i);

/* How a queue is used, or by nobody. */
bridge_queue_use bridge_uses_find(const bridge_uses *uses, const char *name);

#endif
