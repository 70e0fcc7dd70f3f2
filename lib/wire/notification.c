/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/notification.h"
#include "wire/members.h"

#include <string.h>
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

static int put_told(const cel__notification *n, cel__buf *out)
{
        if (n->text)
                return cel__put_members_of(out, n->text);

        int r = cel__put_member_string(out, "message_id", n->message_id);
        if (r >= 0)
                r = cel__put_member_string(out, "publisher_id", n->publisher_id);
        if (r >= 0)
                r = cel__put_member_string(out, "event_type", n->event_type);
        if (r >= 0)
                r = cel__put_member_string(out, "priority", n->priority);
        if (r >= 0)
                r = cel__put_member(out, "payload", n->payload);
        if (r >= 0)
                r = cel__put_member_string(out, "timestamp", n->timestamp);
        return r;
}

static int put_notification(const cel__notification *n, cel__buf *out)
{
        int r = put_told(n, out);

        if (r >= 0 && n->unique_id)
                r = cel__put_member_string(out, "_unique_id", n->unique_id);
        if (r >= 0 && n->context)
                r = cel__put_context(out, n->context);
        return r < 0 ? r : cel__put_members_end(out);
}

int cel__notification_encode(const cel__notification *notification, int version, cel__buf *out)
{
        cel__buf inner;

        if (notification->context && !json_is_object(notification->context))
                return CEL_EINVAL;
        cel__buf_init(&inner, out->bytes_max);
        int r = put_notification(notification, &inner);
        if (r >= 0 && version == 2)
                r = cel__envelope_wrap((const char *)cel__buf_head(&inner), cel__buf_used(&inner), out);
        else if (r >= 0)
                r = cel__buf_append(out, cel__buf_head(&inner), cel__buf_used(&inner));
        cel__buf_fini(&inner);
        return r;
}
