/* SPDX-License-Identifier: Apache-2.0
 *
 * Iteration over the brokers of a configuration, for commands that inspect one broker at a time. */
#ifndef CELADON_BRIDGE_BROKERS_H
#define CELADON_BRIDGE_BROKERS_H

#include "bridge/config/config.h"
#include "bridge/text/findings.h"

#include <celadon/transport.h>

/* The part of a configuration that concerns one broker. */
typedef struct bridge_part {
        const char *broker;   /* borrowed; its name; NULL: the configuration has one broker */
        bridge_config config; /* only this broker's routes and `transport`; the rest is borrowed */
} bridge_part;

/* Get the part for broker `i`, counting from 0 the brokers that routes use.
 * Owns:   call bridge_part_fini() on *ret_part if this returns 1.
 * Errors: 0: there is no broker `i`; CEL_ENOMEM. */
int bridge_part_init(bridge_part *ret_part, const bridge_config *config, size_t i);
void bridge_part_fini(bridge_part *part);

/* Connect to a broker in order to read its queues.
 * Owns:   *ret_transport must be NULL. The transport is yours even after an error.
 * Waits:  at most 30 s.
 * Errors: as cel_transport_open() and cel_transport_ready(). */
int bridge_connect_to_read(cel_ctx *ctx, const char *url, cel_transport **ret_transport);

/* As cel_transport_open(). A request for an unavailable queue fails with CEL_EAGAIN, within the time limit of a check. */
int bridge_open_for_checks(cel_ctx *ctx, const char *url, cel_transport **ret_transport);

/* Connect to each broker that `route` consumes from, and call `fn`. If `route` is NULL, use the brokers of all outbound routes.
 * `fn` returns 1 to skip the remaining brokers.
 * Waits:  at most 30 s for each connection, and as `fn`.
 * Errors: CEL_ECANCELED ends the iteration. After any other error the iteration continues, and returns the last error. */
int bridge_each_broker(cel_ctx *ctx, const bridge_config *config, const char *route,
                       int (*fn)(cel_ctx *ctx, cel_transport *transport, const bridge_config *config,
                                 void *arg),
                       void *arg);

/* Is the transport's node cut off from the majority of the bridge's quorum queues? If so, that is reported as unseen. `config` may be NULL.
 * `node` begins the finding.
 * Waits:  at most 5 s. */
bool bridge_report_isolated_node(cel_ctx *ctx, cel_transport *transport, const bridge_config *config,
                                 const char *node, bridge_findings *findings);

/* Log in at each host of a RabbitMQ URL, with one finding for each host. `config` may be NULL.
 * Owns:   *ret_transport and *ret_url must be NULL. They become the transport and the URL of the first usable host, and are yours even
 *         after an error. An isolated node is the last choice, and sets *ret_isolated. Free the URL with bridge_transport_url_free().
 * Waits:  at most 15 s for each host.
 * Errors: CEL_ECONNECT: no host is usable; CEL_ECANCELED; CEL_ENOMEM. */
int bridge_try_hosts(cel_ctx *ctx, const char *url, const bridge_config *config, bridge_findings *findings,
                     cel_transport **ret_transport, char **ret_url, bool *ret_isolated);

#endif
