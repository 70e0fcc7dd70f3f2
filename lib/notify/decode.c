/* SPDX-License-Identifier: Apache-2.0 */
#include "notify/decode.h"

#include "wire/body.h"
#include "wire/notification.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int open_notification(const cel_message *message, const void *body, size_t n, cel__reading how,
                             cel__on_demand *on_demand, cel__envelope *ret_envelope,
                             cel_notification *ret_notification, char *why, size_t why_bytes)
{
        bool is_later = how == CEL__READ_ON_DEMAND;

        if (on_demand->too_large && !is_later)
                return CEL_EFULL;
        int r = cel__envelope_open(body, n, ret_envelope, why, why_bytes);
        if (r < 0)
                return r;
        r = cel__notification_read(ret_envelope, message, !is_later, ret_notification, why, why_bytes);
        if (r < 0) {
                cel__envelope_fini(ret_envelope);
                return r;
        }
        on_demand->envelope = ret_envelope;
        ret_notification->on_demand = is_later ? on_demand : NULL;
        return 0;
}

/* --- Messages that are taken as they are ------------------------------------------------------ */

static bool looks_like_json(const char *text, size_t n)
{
        const char *first = n > 0 ? cel__json_skip_space(text, text + n) : NULL;

        return first && first < text + n && (*first == '{' || *first == '[');
}

/* `why` says already why it has no text, if it has none. */
static int open_as_is(const cel_message *message, const char *body, size_t n, cel__on_demand *on_demand,
                      cel__envelope *ret_envelope, cel_notification *ret_notification, char *why,
                      size_t why_bytes)
{
        bool is_text = !*why, is_json = is_text && looks_like_json(body, n);
        bool is_unparsed = is_json && on_demand->too_large;
        const cel_message unwrapped = cel__body_of_value(message);
        json_t *json = NULL;

        if (is_json && !is_unparsed &&
            cel__json_read(body, n, "the body", &json, why, why_bytes) == CEL_ENOMEM)
                return CEL_ENOMEM;
        if (is_text && !is_json)
                snprintf(why, why_bytes, "the body is no JSON object or array");
        *ret_envelope = (cel__envelope){.version = 1, .values = json};
        on_demand->envelope = ret_envelope;
        *ret_notification = (cel_notification){
                .publisher_id = "",
                .event_type = "",
                .priority = "",
                .message_id = "",
                .timestamp = "",
                .unique_id = "",
                .request_id = "",
                .message = json,
                .text = unwrapped.body,
                .text_bytes = unwrapped.body_bytes,
                .raw = message,
                .on_demand = is_unparsed ? on_demand : NULL,
                .body = is_text ? body : NULL,
                .body_bytes = is_text ? n : 0,
                .coding = is_text && body == unwrapped.body ? NULL : cel__text_coding(message),
                .unreadable = json || is_unparsed ? NULL : why};
        return 0;
}

/* --- Both ------------------------------------------------------------------------------------- */

int cel__notification_body(const cel_message *message, cel__reading how, cel__buf *plain,
                           const void **ret_body, size_t *ret_n, char *why, size_t why_bytes)
{
        if (how != CEL__READ_AS_IS)
                return cel__body_plain(message, plain, ret_body, ret_n, why, why_bytes);
        const cel_message unwrapped = cel__body_of_value(message);
        *ret_body = unwrapped.body;
        *ret_n = unwrapped.body_bytes;
        int r = cel__text_find(&unwrapped, plain, ret_body, ret_n, why, why_bytes);
        if (r < 0 && !*why)
                snprintf(why, why_bytes, "the body cannot be read: %s", cel_error_text(r));
        return r == CEL_ENOMEM ? r : 0;
}

size_t cel__notification_cost(cel__reading how, const void *body, size_t n)
{
        return how == CEL__READ_AS_IS && !looks_like_json(body, n) ? 0 : cel__json_cost(body, n);
}

int cel__notification_open(const cel_message *message, const void *body, size_t n, cel__reading how,
                           cel__on_demand *on_demand, cel__envelope *ret_envelope,
                           cel_notification *ret_notification, char *why, size_t why_bytes)
{
        return how == CEL__READ_AS_IS ? open_as_is(message, body, n, on_demand, ret_envelope,
                                                   ret_notification, why, why_bytes)
                                      : open_notification(message, body, n, how, on_demand, ret_envelope,
                                                          ret_notification, why, why_bytes);
}

int cel_notification_parse(const cel_notification *notification, const json_t **ret_message)
{
        const cel__on_demand *on_demand = notification->on_demand;

        *ret_message = notification->message;
        if (!on_demand)
                return 0;
        if (on_demand->too_large)
                return CEL_EFULL;
        json_t **parsed = &on_demand->envelope->values;
        if (!*parsed) /* it has been read before, so only memory can fail */
                cel__json_read(notification->text, notification->text_bytes, "", parsed, NULL, 0);
        *ret_message = *parsed;
        return *parsed ? 0 : CEL_ENOMEM;
}

void cel_notification_forget(const cel_notification *notification)
{
        cel__on_demand *on_demand = notification->on_demand;

        if (!on_demand)
                return;
        json_decref(on_demand->envelope->values);
        on_demand->envelope->values = NULL;
        if (on_demand->on_forget)
                on_demand->on_forget(on_demand);
}

/* --- Without a listener ----------------------------------------------------------------------- */

struct cel_decoded_notification {
        cel__buf plain;
        cel__envelope envelope;
        cel__on_demand on_demand;
        cel_notification notification;
        char why[256];
};

int cel_notification_decode(const cel_message *message, bool as_is, char *why, size_t why_bytes,
                            cel_decoded_notification **ret_decoded)
{
        cel__reading how = as_is ? CEL__READ_AS_IS : CEL__READ_PARSED;
        cel_decoded_notification *d = calloc(1, sizeof(*d));
        const void *body;
        size_t n;

        if (!d)
                return CEL_ENOMEM;
        cel__buf_init(&d->plain, CEL__PLAIN_BYTES_MAX);
        int r = cel__notification_body(message, how, &d->plain, &body, &n, d->why, sizeof(d->why));
        if (r >= 0)
                r = cel__notification_open(message, body, n, how, &d->on_demand, &d->envelope,
                                           &d->notification, d->why, sizeof(d->why));

        if (r >= 0) {
                *ret_decoded = d;
                return 0;
        }
        snprintf(why, why_bytes, "%s", *d->why ? d->why : cel_error_text(r));
        cel__buf_clear(&d->plain, 0);
        free(d);
        return r;
}

const cel_notification *cel_decoded_notification_get(const cel_decoded_notification *decoded)
{
        return &decoded->notification;
}

cel_decoded_notification *cel_decoded_notification_free(cel_decoded_notification *decoded)
{
        if (decoded) {
                cel__envelope_fini(&decoded->envelope);
                cel__buf_clear(&decoded->plain, 0);
                free(decoded);
        }
        return NULL;
}
