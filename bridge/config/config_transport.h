/* SPDX-License-Identifier: Apache-2.0
 *
 * The brokers in a configuration. `transports` maps names to transports. `transport` is the default for
 * routes that name no transport.
 *
 *     transport: rabbit://a,b/          one cluster of two nodes
 *     transports:
 *       nova: rabbit://c/nova
 *       events: [rabbit://d/, rabbit://e/]    two brokers: a route consumes from both */
#ifndef CELADON_BRIDGE_CONFIG_TRANSPORT_H
#define CELADON_BRIDGE_CONFIG_TRANSPORT_H

#include "bridge/yaml/schema.h"

#include <stdint.h>

enum {
        BRIDGE_TRANSPORTS_MAX = 64,
        BRIDGE_BROKERS_MAX = 16, /* per transport */
        BRIDGE_BROKER_NAME_BYTES = 72,
};

/* The name of the top-level `transport`. */
#define BRIDGE_TRANSPORT_DEFAULT "default"

/* One URL: a single broker or a cluster. */
typedef struct bridge_broker_config {
        /* The transport's name, with a number ("events/2") if the transport has several brokers. */
        char name[BRIDGE_BROKER_NAME_BYTES];

        char *url;       /* owned; contains the secrets as read with the file: never print it */
        char *written;   /* owned; with unresolved secret references (transport_url.h): never print it */
        bool is_unknown; /* `url` is made up: see bridge_transport_url_outline() */
} bridge_broker_config;

typedef struct bridge_transport_config {
        char *name;                    /* owned */
        bridge_broker_config *brokers; /* owned; at least one */
        size_t brokers_n;
        uint64_t fingerprint;
} bridge_transport_config;

typedef struct bridge_transports_config {
        bridge_transport_config *all; /* owned; the default transport is first */
        size_t n;
} bridge_transports_config;

/* Read `transport` and `transports` from `root`, the top-level mapping. */
void bridge_read_transports(bridge_decoder *d, const bridge_yaml_node *root, bridge_transports_config *ret);

/* The transport called `name`, or the default transport if `name` is NULL. Reports an error and returns
 * NULL if that transport does not exist. `route` is the route's YAML mapping. */
const bridge_transport_config *bridge_transport_of(bridge_decoder *d,
                                                   const bridge_transports_config *transports,
                                                   const char *name, const bridge_yaml_node *route);

/* Does the transport include the broker with this unresolved URL? */
bool bridge_transport_has(const bridge_transport_config *transport, const char *written);

/* Do the transports have a broker in common? NULL matches any transport. */
bool bridge_transports_meet(const bridge_transport_config *a, const bridge_transport_config *b);

#endif
