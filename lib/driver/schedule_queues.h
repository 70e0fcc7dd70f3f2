/* SPDX-License-Identifier: Apache-2.0
 *
 * The event queues of the schedules that were opened on a transport. Their listeners and workers keep the runs from overlapping. The transport
 * remembers a name until its own close. For tasks of the transport's loop. */
#ifndef CEL_DRIVER_SCHEDULE_QUEUES_H
#define CEL_DRIVER_SCHEDULE_QUEUES_H

#include <celadon/transport.h>

/* Errors: CEL_ENOMEM. */
int cel__transport_add_schedule_queue(cel_transport *transport, const char *queue);

/* Accepts a NULL `queue`. */
bool cel__transport_is_schedule_queue(const cel_transport *transport, const char *queue);

#endif
