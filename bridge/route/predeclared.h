/* SPDX-License-Identifier: Apache-2.0
 *
 * `declare: false` at the top of a configuration: an administrator has imported the bridge's queues and exchanges. These functions replace
 * the declarations.
 *
 *     config/config_declare.c      refuses the routes that need declarations
 *     admin/missing_queues.c       reports missing queues, and restores the bindings of the delay queues
 *     inspect/check_definitions.c  compares the broker with the definitions */
#ifndef CELADON_BRIDGE_PREDECLARED_H
#define CELADON_BRIDGE_PREDECLARED_H

#include <celadon/transport.h>

#define BRIDGE_IMPORT_REMEDY "import the output of `celadon bridge definitions`"

/* Make every declaration on this transport fail with CEL_EACCESS, so that no probe reaches the broker. */
void bridge_forbid_declarations(cel_transport *transport);

/* Check that a queue exists. A queue that the user may not see counts as existing.
 * Waits, Errors: as cel_transport_inspect_queue(). */
int bridge_require_queue(cel_ctx *ctx, cel_transport *transport, const char *name);

/* Bind a queue to its exchange, which needs no configure permission.
 * Waits:  for the broker, the deadline or cancellation.
 * Errors: CEL_ENOTFOUND: the queue or the exchange is missing; as cel_transport_declare_queue(). */
int bridge_bind_queue(cel_ctx *ctx, cel_transport *transport, const cel_queue *queue);

#endif
