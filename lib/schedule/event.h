/* SPDX-License-Identifier: Apache-2.0
 *
 * The event of a slot. Its id, header and body are a stored format. */
#ifndef CEL_SCHEDULE_EVENT_H
#define CEL_SCHEDULE_EVENT_H

#include "schedule/calendar.h"
#include "schedule/queues.h"

#include <celadon/message.h>

#define CEL__SKIPPED_SLOTS_HEADER "x-skipped-slots"

typedef struct cel__slot_event {
        cel_message message; /* points to the other members; has no routing key */
        char id[CEL__SCHEDULE_NAME_BYTES_MAX + 1 + CEL__SLOT_TEXT_BYTES];
        cel_headers *headers; /* owned */
        char *body;           /* owned */
} cel__slot_event;

/* `name` is the schedule's name. A NULL zone is UTC.
 * Owns:   call cel__slot_event_fini(), also after an error.
 * Errors: CEL_ENOMEM. */
int cel__slot_event_init(cel__slot_event *event, const char *name, const cel__zone *zone, cel__slot_run run);
void cel__slot_event_fini(cel__slot_event *event);

#endif
