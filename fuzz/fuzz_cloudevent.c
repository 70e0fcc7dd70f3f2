/* SPDX-License-Identifier: Apache-2.0
 *
 * A structured CloudEvent: what is read of it can be a header, and its data is inside of it or decoded. */
#include "bridge/event/cloudevents.h"
#include "fuzz.h"

#include <stdlib.h>
#include <string.h>

static void check_attributes(const bridge_cloudevent *ce)
{
        for (size_t i = 0; i < ce->attributes_n; i++) {
                MUST(strncmp(ce->attributes[i].name, "ce-", 3) == 0 && ce->attributes[i].name[3]);
                MUST(*ce->attributes[i].value);
                MUST(!bridge_has_control(ce->attributes[i].value, strlen(ce->attributes[i].value)));
        }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        const char *text = (const char *)data;
        json_t *whole = json_loadb(text, n, JSON_ALLOW_NUL, NULL);
        cel_message raw = {.content_type = "application/cloudevents+json", .body = text, .body_bytes = n};
        cel_notification came = {.body = text, .body_bytes = n, .text = text, .text_bytes = n, .raw = &raw};
        bridge_cloudevent_in in;

        if (whole && bridge_cloudevent_read(&came, &in) > 0) {
                char *owned = NULL;
                bridge_data found;

                check_attributes(&in.attributes);
                if (bridge_cloudevent_data(&in, text, n, &found, &owned) >= 0 &&
                    found.kind != BRIDGE_DATA_NONE && !owned)
                        MUST(found.bytes >= text && found.bytes + found.n <= text + n);
                free(owned);
                bridge_cloudevent_in_fini(&in);
        }
        json_decref(whole);
        return 0;
}
