/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/event/field.h"

#include "bridge/event/message.h"
#include "bridge/text/json.h"
#include "bridge/yaml/schema.h"

#include <celadon/error.h>
#include <celadon/json.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

static const char *const names[BRIDGE_FIELD_NAMES_N] = {
        [BRIDGE_FIELD_EVENT_TYPE] = "event_type",
        [BRIDGE_FIELD_PUBLISHER_ID] = "publisher_id",
        [BRIDGE_FIELD_PRIORITY] = "priority",
        [BRIDGE_FIELD_MESSAGE_ID] = "message_id",
        [BRIDGE_FIELD_TIMESTAMP] = "timestamp",
        [BRIDGE_FIELD_EXCHANGE] = "exchange",
        [BRIDGE_FIELD_ROUTING_KEY] = "routing_key",
        [BRIDGE_FIELD_QUEUE] = "queue",
        [BRIDGE_FIELD_ROUTE] = "route",
        [BRIDGE_FIELD_KEY] = "key",
        [BRIDGE_FIELD_METHOD] = "method",
        [BRIDGE_FIELD_NAMESPACE] = "namespace",
        [BRIDGE_FIELD_VERSION] = "version",
        [BRIDGE_FIELD_BODY] = "body",
};

static bool begins_with(const char *text, size_t n, const char *prefix)
{
        return n >= strlen(prefix) && memcmp(text, prefix, strlen(prefix)) == 0;
}

static int parse_header(const char *name, size_t n, bridge_field *ret_field, char *why, size_t why_bytes)
{
        if (n == 0 || n > 255) {
                snprintf(why, why_bytes, "needs a header's name of 1 to 255 bytes, as in headers.x-tenant");
                return CEL_EINVAL;
        }
        char *header = strndup(name, n);

        if (!header)
                return CEL_ENOMEM;
        *ret_field = (bridge_field){.kind = BRIDGE_FIELD_HEADER, .header = header};
        return 0;
}

static int parse_json(const char *pointer, size_t n, bridge_field *ret_field, char *why, size_t why_bytes)
{
        bridge_field field = {.kind = BRIDGE_FIELD_JSON};
        const char *problem = NULL;
        int r = bridge_pointer_parse(pointer, n, &field.pointer, &problem);

        if (r == CEL_EINVAL)
                snprintf(why, why_bytes, "has a JSON pointer that %s", problem);
        if (r >= 0)
                *ret_field = field;
        return r;
}

static int parse_name(const char *name, size_t n, bridge_field *ret_field, char *why, size_t why_bytes)
{
        char word[64];

        for (unsigned i = 0; i < BRIDGE_FIELD_NAMES_N; i++)
                if (strlen(names[i]) == n && memcmp(names[i], name, n) == 0) {
                        *ret_field = (bridge_field){.kind = (bridge_field_kind)i};
                        return 0;
                }
        snprintf(word, sizeof(word), "%.*s", n < sizeof(word) ? (int)n : 0, name);
        const char *meant = bridge_suggest(word, names, BRIDGE_FIELD_NAMES_N);

        if (meant)
                snprintf(why, why_bytes, "is not known, did you mean %s?", meant);
        else
                snprintf(why, why_bytes,
                         "is not known, write event_type, publisher_id, priority, message_id, timestamp, "
                         "exchange, routing_key, queue, route, key, method, namespace, version, body, "
                         "headers.NAME or json:/POINTER");
        return CEL_EINVAL;
}

int bridge_field_parse(const char *text, size_t n, bridge_field *ret_field, char *why, size_t why_bytes)
{
        if (begins_with(text, n, "headers."))
                return parse_header(text + 8, n - 8, ret_field, why, why_bytes);
        if (begins_with(text, n, "json:"))
                return parse_json(text + 5, n - 5, ret_field, why, why_bytes);
        return parse_name(text, n, ret_field, why, why_bytes);
}

void bridge_field_fini(bridge_field *field)
{
        free(field->header);
        bridge_pointer_fini(&field->pointer);
        *field = (bridge_field){0};
}

static const char *name_value(bridge_field_kind kind, const bridge_event *event)
{
        const cel_notification *n = event->notification;

        switch (kind) {
        case BRIDGE_FIELD_EVENT_TYPE:
                return n->event_type;
        case BRIDGE_FIELD_PUBLISHER_ID:
                return n->publisher_id;
        case BRIDGE_FIELD_PRIORITY:
                return n->priority;
        case BRIDGE_FIELD_MESSAGE_ID:
                return n->message_id;
        case BRIDGE_FIELD_TIMESTAMP:
                return n->timestamp;
        case BRIDGE_FIELD_EXCHANGE:
                return n->raw->exchange;
        case BRIDGE_FIELD_ROUTING_KEY:
                return n->raw->routing_key;
        case BRIDGE_FIELD_QUEUE:
                return n->raw->queue;
        case BRIDGE_FIELD_ROUTE:
                return event->route;
        case BRIDGE_FIELD_KEY:
                return event->key;
        case BRIDGE_FIELD_METHOD:
                return event->rpc ? event->rpc->method : NULL;
        case BRIDGE_FIELD_NAMESPACE:
                return event->rpc ? event->rpc->name_space : NULL;
        case BRIDGE_FIELD_VERSION:
                return event->rpc ? event->rpc->version : NULL;
        case BRIDGE_FIELD_BODY:
        case BRIDGE_FIELD_HEADER:
        case BRIDGE_FIELD_JSON:
                break;
        }
        return NULL;
}

/* Numbers and truth values as JSON writes them; strings without quotes. jansson needs memory even to write a number. */
static int take_json(const json_t *json, bridge_value *value)
{
        if (!json || json_is_null(json))
                return 0;
        value->json = json;
        if (json_is_string(json)) {
                value->text = json_string_value(json);
                value->bytes = json_string_length(json);
        } else if (!json_is_object(json) && !json_is_array(json)) {
                size_t n = json_dumpb(json, value->number, sizeof(value->number) - 1, JSON_ENCODE_ANY);

                if (n == 0 || n >= sizeof(value->number))
                        return CEL_ENOMEM;
                value->number[n] = '\0';
                bridge_json_shorten(value->number);
                value->text = value->number;
                value->bytes = strlen(value->number);
        }
        return 0;
}

/* The name that a header has, if it differs by case only. AMQP tells such names apart, people and HTTP do not. */
static bool find_name(const cel_headers *headers, const char *name, char ret_name[256])
{
        size_t at = 0;

        while (cel_headers_next(headers, &at, ret_name))
                if (strcasecmp(ret_name, name) == 0)
                        return true;
        return false;
}

/* Numbers of all types, lists and tables are as JSON has them. */
static int get_header(const cel_headers *headers, const char *name, bridge_value *value)
{
        int r = cel_headers_get_str(headers, name, &value->copy);
        char other[256];

        if (r == CEL_ENOTFOUND && find_name(headers, name, other)) {
                name = other;
                r = cel_headers_get_str(headers, name, &value->copy);
        }
        if (r == CEL_ENOSUPPORT) {
                r = cel_headers_get_json(headers, name, &value->owned);
                r = r < 0 ? r : take_json(value->owned, value);
        } else if (r >= 0) {
                value->text = value->copy;
                value->bytes = strlen(value->copy);
        }
        return r == CEL_ENOMEM ? r : 0;
}

/* What is not in the message may be in the notification that it encloses. */
static int get_enclosed(const bridge_field *field, const bridge_event *event, bridge_value *value)
{
        bridge_enclosed own = {.decoded = NULL}, *enclosed = event->enclosed ? event->enclosed : &own;
        int r = 0;

        if (value->json || !event->message || !event->message->is_notification)
                return 0;
        if (!enclosed->decoded)
                r = bridge_enclosed_read(event->notification, enclosed);
        if (enclosed->decoded) {
                const cel_notification *n = cel_decoded_notification_get(enclosed->decoded);

                value->owned = json_incref(bridge_pointer_get(&field->pointer, n->message));
                r = take_json(value->owned, value);
                value->source = enclosed == &own ? NULL : n->text;
                value->source_n = enclosed == &own ? 0 : n->text_bytes;
        }
        bridge_enclosed_fini(&own);
        return r;
}

const char *bridge_event_text(const bridge_event *event, size_t *ret_n)
{
        const cel_notification *n = event->notification;

        *ret_n = event->message ? n->body_bytes : n->text_bytes;
        return event->message ? n->body : n->text;
}

int bridge_field_get(const bridge_field *field, const bridge_event *event, bridge_value *ret_value)
{
        const json_t *message;

        *ret_value = (bridge_value){0};
        if (field->kind == BRIDGE_FIELD_JSON) {
                int r = cel_notification_parse(event->notification, &message);

                if (r >= 0)
                        r = take_json(bridge_pointer_get(&field->pointer, message), ret_value);
                if (r < 0)
                        return r;
                ret_value->source = bridge_event_text(event, &ret_value->source_n);
                return get_enclosed(field, event, ret_value);
        } else if (field->kind == BRIDGE_FIELD_HEADER) {
                return get_header(event->notification->raw->headers, field->header, ret_value);
        } else if (field->kind == BRIDGE_FIELD_BODY) {
                ret_value->text = bridge_event_text(event, &ret_value->bytes);
                ret_value->text = ret_value->bytes > 0 ? ret_value->text : NULL;
        } else {
                const char *text = name_value(field->kind, event);

                ret_value->text = text && *text ? text : NULL;
                ret_value->bytes = text ? strlen(text) : 0;
        }
        return 0;
}

void bridge_value_fini(bridge_value *value)
{
        json_decref(value->owned);
        free(value->copy);
        *value = (bridge_value){0};
}

json_t *bridge_value_exact(const bridge_field *field, const bridge_value *value)
{
        const char *text = value->source;
        size_t n = value->source_n;

        /* Integers, and strings that are no number too large for jansson, are exact as they are. */
        if (json_is_integer(value->json) ||
            (json_is_string(value->json) && !strchr("-0123456789", *value->text)))
                text = NULL;
        return text && bridge_pointer_find(&field->pointer, &text, &n) ? bridge_slice(text, n)
                                                                       : cel_json_ref(value->json);
}
