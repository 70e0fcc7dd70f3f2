/* SPDX-License-Identifier: Apache-2.0
 *
 * For a program whose queues and exchanges an administrator declares. */
#ifndef CEL_DRIVER_PREDECLARED_H
#define CEL_DRIVER_PREDECLARED_H

#include <celadon/transport.h>

/* From now on cel_transport_declare_queue() fails with CEL_EACCESS, as for a user without configure permission, but sends nothing to the
 * broker. Passive declares still work. Consumers are not affected, and have to set `passive` themselves. */
void cel__transport_forbid_declarations(cel_transport *transport);

/* Bind an existing queue to an existing exchange. The binding is not restored after a reconnect. The embedded broker is left unchanged.
 * Waits:  for the broker, the deadline or cancellation.
 * Errors: CEL_ENOTFOUND: the queue or the exchange is missing; as cel_transport_declare_queue(). */
int cel__transport_bind(cel_ctx *ctx, cel_transport *transport, const cel_queue *binding);

#endif
