/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/notification.h"
#include "wire/members.h"

#include <strings.h>

const char *const cel__priorities[CEL__PRIORITIES_N + 1] = {"audit", "debug",    "info",   "warn",
                                                            "error", "critical", "sample", NULL};

int cel__priority_find(const char *name)
{
        for (int i = 0; i < CEL__PRIORITIES_N; i++)
                if (strcasecmp(cel__priorities[i], name) == 0)
                        return i;
        return -1;
}

int cel__notification_read(cel__envelope *envelope, const cel_message *raw, bool with_values,
                           cel_notification *ret_notification, char *why, size_t why_bytes)
{
        cel_notification n = {.text = envelope->text, .text_bytes = envelope->text_bytes, .raw = raw};
        cel__member members[] = {
                {CEL__MEMBER("publisher_id"), .text = &n.publisher_id},
                {CEL__MEMBER("event_type"), .text = &n.event_type},
                {CEL__MEMBER("priority"), .text = &n.priority},
                {CEL__MEMBER("message_id"), .text = &n.message_id},
                {CEL__MEMBER("timestamp"), .text = &n.timestamp},
                {CEL__MEMBER("_unique_id"), .text = &n.unique_id},
                {CEL__MEMBER("_context_request_id"), .text = &n.request_id},
        };
        enum {
                MEMBERS_N = sizeof(members) / sizeof(members[0]),
                STRICT_N = 5, /* these must not be anything else */
        };
        const cel__picking picking = {members, MEMBERS_N, .prefix = with_values ? "" : NULL,
                                      .others = &envelope->values};

        for (size_t i = 0; i < MEMBERS_N; i++)
                *members[i].text = "";
        if (with_values && !(envelope->values = json_object()))
                return CEL_ENOMEM;
        int r = cel__envelope_pick(envelope, picking, why, why_bytes);
        if (r >= 0)
                r = cel__json_check_texts(members, STRICT_N, 0, "a notification", why, why_bytes);
        if (r < 0)
                return r;
        n.message = envelope->values;
        n.payload = json_object_get(n.message, "payload");
        *ret_notification = n;
        return 0;
}

int cel__notification_encode(const cel__notification *notification, int version, cel__buf *out)
{
        const cel__notification *n = notification;
        cel__members object;

        cel__members_init(&object, out);
        if (n->text) {
                cel__put_members_of(&object, n->text);
        } else {
                cel__put_member_string(&object, "message_id", n->message_id);
                cel__put_member_string(&object, "publisher_id", n->publisher_id);
                cel__put_member_string(&object, "event_type", n->event_type);
                cel__put_member_string(&object, "priority", n->priority);
                cel__put_member(&object, "payload", n->payload, "null");
                cel__put_member_string(&object, "timestamp", n->timestamp);
        }
        if (n->unique_id)
                cel__put_member_string(&object, "_unique_id", n->unique_id);
        cel__put_context(&object, n->context);
        return cel__members_finish(&object, version, out);
}
