/* SPDX-License-Identifier: Apache-2.0 */
#include "schedule/event.h"

#include <celadon/error.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int cel__slot_event_init(cel__slot_event *event, const char *name, const cel__zone *zone, cel__slot_run run)
{
        char utc[CEL__SLOT_TEXT_BYTES], slot[CEL__SLOT_TEXT_BYTES], first[CEL__SLOT_TEXT_BYTES];

        cel__format_slot(NULL, run.slot_s, utc);
        cel__format_slot(zone, run.slot_s, slot);
        cel__format_slot(zone, run.first_s, first);
        json_auto_t *body = json_pack("{s:s, s:s, s:s}", "schedule", name, "slot", slot, "first_slot", first);

        *event = (cel__slot_event){.body = json_dumps(body, JSON_COMPACT)};
        snprintf(event->id, sizeof(event->id), "%s@%s", name, utc);
        if (!event->body || cel_headers_new(&event->headers) < 0 ||
            cel_headers_set_int(event->headers, CEL__SKIPPED_SLOTS_HEADER, run.skipped) < 0)
                return CEL_ENOMEM;
        event->message = (cel_message){.message_id = event->id,
                                       .content_type = "application/json",
                                       .delivery_mode = 2,
                                       .headers = event->headers,
                                       .body = event->body,
                                       .body_bytes = strlen(event->body)};
        return 0;
}

void cel__slot_event_fini(cel__slot_event *event)
{
        cel_headers_free(event->headers);
        free(event->body);
}
