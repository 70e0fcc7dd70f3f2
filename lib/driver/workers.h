/* SPDX-License-Identifier: Apache-2.0
 *
 * The running workers of a transport, so that a worker can find other workers of its queue. */
#ifndef CEL_DRIVER_WORKERS_H
#define CEL_DRIVER_WORKERS_H

#include "base/list.h"

#include <celadon/transport.h>

/* The list belongs to lib/worker/worker.c. For tasks of the transport's loop. */
cel__list *cel__transport_workers(cel_transport *transport);

#endif
