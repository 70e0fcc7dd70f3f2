/* SPDX-License-Identifier: Apache-2.0
 *
 * A broker that routes consume from. The object is reference-counted and lives as long as a route uses it,
 * so the routes of a reloaded configuration reuse the existing connections. */
#ifndef CELADON_BRIDGE_BROKER_H
#define CELADON_BRIDGE_BROKER_H

#include "base/unavailable.h"
#include "bridge/config/config.h"
#include "bridge/config/uses.h"
#include "bridge/route/exchange.h"

#include "bridge/text/names.h"

#include <celadon/celadon.h>

/* One transport to a broker. RabbitMQ allows 2,047 channels per connection, and each consumed queue needs
 * a channel. A transport redeclares at most 1,024 queues after a reconnect. Thousands of routes therefore
 * need several links. Several links are also faster, because the broker serves connections in parallel. */
typedef struct bridge_link {
        struct bridge_link *next; /* owned */
        cel_transport *transport; /* owned */
        size_t queues_n;          /* queues consumed through this link */

        /* Maps each dead-letter queue that this link declares to the number of routes that use the queue. */
        bridge_names dead_letters;
} bridge_link;

/* The expiry test: a test message that shows whether a policy expires dead letters. See dead_letter.h. */
typedef struct bridge_expiry {
        char letters[256]; /* a dead-letter queue that the same policies match; "": none */
        char queue[32];    /* the queue of the test message */
        cel_time since;    /* 0: no test message yet */

        /* The reconnect count at `since`. After another reconnect, the peer may be a different broker. */
        uint64_t reconnects;
        bool done;
} bridge_expiry;

/* The results of the probes for the last new dead-letter queue. They spare thousands of new routes the same probes. */
typedef struct bridge_type_probes {
        cel_time until;  /* when the results expire */
        uint64_t source; /* the fingerprint of the route's source */
        int type;        /* that bridge_choose_queue_type() has returned for that source */
        bool default_is_classic;
} bridge_type_probes;

typedef struct bridge_broker {
        struct bridge_broker *next; /* in the fleet's list */
        unsigned refs;
        char name[BRIDGE_BROKER_NAME_BYTES];
        char *written; /* owned; the URL, see transport_url.h: never print it */

        /* `links` is an owned list. `transport` is borrowed from the first link, which lives as long as
         * the broker. */
        bridge_link *links;
        cel_transport *transport;

        struct bridge_due *due; /* owned; see due_queue.h. NULL until a route uses the broker */

        bridge_exchanges exchanges; /* that its inlets hold */
        bridge_type_probes probes;
        bridge_expiry expiry; /* of dead letters */
        bool is_rabbit;       /* other transports have no connections, and need only one link */
        bool has_ladder;      /* the delay queues are declared */

        /* `wanted`: the configuration that is starting uses this broker. `awaiting` (borrowed) is the
         * state of bridge_brokers_await() while that function waits for this broker. */
        bool wanted;
        struct bridge_awaiting *awaiting;
} bridge_broker;

/* Find the broker with this URL in `list`, and a transport for the queues of `route`. Creates the broker
 * if it is missing, and a transport if none has capacity for the queues. A new transport connects in the
 * background.
 * Owns:   the caller gets a reference in *ret_broker. *ret_transport is borrowed until
 *         bridge_broker_part().
 * Waits:  never.
 * Errors: as cel_transport_open(). */
int bridge_broker_get(cel_ctx *ctx, bridge_broker **list, const bridge_broker_config *config,
                      const bridge_route_config *route, bridge_broker **ret_broker,
                      cel_transport **ret_transport);

/* Release the transport of a route that no longer consumes. The transport stops redeclaring the route's
 * dead-letter queues, unless another route uses them.
 * Waits:  at most 2 seconds, to close the transport if no other route uses it. */
void bridge_broker_part(cel_ctx *ctx, bridge_broker *broker, cel_transport *transport,
                        const bridge_route_config *route);

/* The combined state of all transports of the broker. */
cel_transport_stats bridge_broker_stats(const bridge_broker *broker);

/* As cel__transport_each_unavailable(), for all links. */
void bridge_broker_each_unavailable(const bridge_broker *broker, cel__unavailable_fn *fn, void *arg);

/* Release a reference.
 * Waits:  at most 2 seconds, to close the connections if this is the last reference. */
void bridge_broker_put(cel_ctx *ctx, bridge_broker **list, bridge_broker *broker);

/* Wait until the broker is connected, then declare the delay queues.
 * Waits, Errors: as cel_transport_ready(), cel_transport_declare_queue(). */
int bridge_broker_ready(cel_ctx *ctx, bridge_broker *broker, const bridge_park_config *park);

/* Call bridge_broker_ready() concurrently for all wanted brokers. Once one broker is ready, the others get
 * two more seconds, so a broker that is down does not block the start.
 * Errors: as bridge_broker_ready(), if no broker becomes ready. */
int bridge_brokers_await(cel_ctx *ctx, bridge_broker *list, const bridge_park_config *park);

/* Call `fn` for each broker that is ready. `fn` may wait, and the list may change meanwhile. */
void bridge_brokers_each(cel_ctx *ctx, bridge_broker **list,
                         void (*fn)(cel_ctx *ctx, bridge_broker *broker, void *arg), void *arg);

/* Is the broker connected, and are its delay queues declared? */
bool bridge_broker_is_ready(const bridge_broker *broker);

#endif
