/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/sample.h"

#include "base/base64.h"
#include "base/json.h"
#include "bridge/event/redact_context.h"
#include "bridge/text/json.h"
#include "bridge/text/lenient_input.h"
#include "bridge/text/slices.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct {
        const char *name;
        size_t offset; /* of a const char * in cel_message */
} properties[] = {
        {"exchange", offsetof(cel_message, exchange)},
        {"routing_key", offsetof(cel_message, routing_key)},
        {"content_type", offsetof(cel_message, content_type)},
        {"content_encoding", offsetof(cel_message, content_encoding)},
        {"correlation_id", offsetof(cel_message, correlation_id)},
        {"reply_to", offsetof(cel_message, reply_to)},
        {"expiration", offsetof(cel_message, expiration)},
        {"message_id", offsetof(cel_message, message_id)},
        {"type", offsetof(cel_message, type)},
        {"app_id", offsetof(cel_message, app_id)},
        {"queue", offsetof(cel_message, queue)},
};

enum { PROPERTIES = sizeof(properties) / sizeof(properties[0]) };

static const char **property(cel_message *message, size_t i)
{
        return (const char **)((char *)message + properties[i].offset);
}

static int complain(char why[BRIDGE_SAMPLE_WHY_BYTES], const char *name, const char *what)
{
        snprintf(why, BRIDGE_SAMPLE_WHY_BYTES, "\"%.64s\" is not %s", name, what);
        return CEL_EINVAL;
}

static int read_header(cel_headers *headers, const char *name, const json_t *value, char *why)
{
        int r = cel_headers_set_json(headers, name, value);

        if (r == CEL_ETOOBIG)
                return complain(why, name,
                                "a valid header: all headers together may have 64 KiB (fixed limit)");
        return r == CEL_EINVAL
                       ? complain(
                                 why, name,
                                 "a valid header: a name has 1 to 255 bytes, and lists nest at most 16 levels deep (fixed limit)")
                       : r;
}

static int read_headers(bridge_sample *sample, json_t *object, char *why)
{
        const char *name;
        json_t *value;
        int r;

        if (!object)
                return 0;
        if (!json_is_object(object))
                return complain(why, "headers", "an object");
        r = cel_headers_new(&sample->headers);
        json_object_foreach (object, name, value) {
                if (r >= 0)
                        r = read_header(sample->headers, name, value, why);
        }
        sample->message.headers = sample->headers;
        return r;
}

static int read_properties(bridge_sample *sample, char *why)
{
        cel_message *message = &sample->message;

        for (size_t i = 0; i < PROPERTIES; i++) {
                const json_t *value = json_object_get(sample->json, properties[i].name);

                if (value && !json_is_string(value))
                        return complain(why, properties[i].name, "a string");
                *property(message, i) = json_string_value(value);
        }
        const json_t *timestamp = json_object_get(sample->json, "timestamp");
        if (timestamp && !json_is_integer(timestamp))
                return complain(why, "timestamp", "a number of seconds since 1970");
        message->has_timestamp = timestamp;
        message->timestamp = timestamp ? (uint64_t)json_integer_value(timestamp) : 0;
        const json_t *priority = json_object_get(sample->json, "priority");
        if (priority && (!json_is_integer(priority) || json_integer_value(priority) < 0 ||
                         json_integer_value(priority) > UINT8_MAX))
                return complain(why, "priority", "a number from 0 to 255");
        message->has_priority = priority;
        message->priority = (uint8_t)json_integer_value(priority);
        message->redelivered = json_is_true(json_object_get(sample->json, "redelivered"));
        return 0;
}

static int read_base64(bridge_sample *sample, const char *base64, char *why)
{
        size_t n = strlen(base64);

        sample->body = malloc(n + 1);
        if (!sample->body)
                return CEL_ENOMEM;
        int bytes = cel__base64_decode(base64, n, (unsigned char *)sample->body, n);
        if (bytes < 0)
                return complain(why, "body_base64", "base64");
        sample->message.body = sample->body;
        sample->message.body_bytes = (size_t)bytes;
        return 0;
}

/* `text` is all of the sample, if that is JSON. */
static int read_body(bridge_sample *sample, const char *text, size_t n, char *why)
{
        const json_t *body = json_object_get(sample->json, "body");
        const char *base64 = json_string_value(json_object_get(sample->json, "body_base64"));

        if (!body)
                return base64 ? read_base64(sample, base64, why) : complain(why, "body_base64", "a string");
        if (json_is_string(body)) {
                sample->message.body = json_string_value(body);
                sample->message.body_bytes = json_string_length(body);
                return 0;
        }
        bridge_text json = {.bytes_max = SIZE_MAX / 2};

        if (bridge_member_find(text, n, "body", &text, &n))
                bridge_put_compact(&json, text, n, CEL__JSON_LEVELS_MAX);
        else
                bridge_put_slices(&json, body);
        sample->body = json.bytes;
        sample->message.body = json.bytes;
        sample->message.body_bytes = json.n;
        return json.error;
}

static bool tells_more(const json_t *json)
{
        return json_object_get(json, "routing_key") &&
               (json_object_get(json, "body") || json_object_get(json, "body_base64"));
}

/* The text is the body. What people typed as JSON is that; all else is what it is, byte for byte. */
static int take_whole(bridge_sample *sample, const char *text, size_t n, const json_t *typed)
{
        *sample = (bridge_sample){.message = {.body = text, .body_bytes = n}};
        if (!typed)
                return 0;
        sample->body = json_dumps(typed, JSON_COMPACT);
        sample->message.body = sample->body;
        sample->message.body_bytes = sample->body ? strlen(sample->body) : 0;
        return sample->body ? 0 : CEL_ENOMEM;
}

int bridge_sample_init(bridge_sample *sample, const char *text, size_t n, char why[BRIDGE_SAMPLE_WHY_BYTES])
{
        char problem[BRIDGE_TYPED_WHY_BYTES];
        cel__json_reader reader;
        bool is_strict;
        int r;

        cel__json_reader_init(&reader, text, n, CEL__JSON_PYTHON, CEL__JSON_LEVELS_MAX);
        json_t *strict = cel__json_load(&reader);
        bridge_sample s = {.json = strict};

        *why = '\0';
        if (reader.error == CEL_ENOMEM)
                return CEL_ENOMEM;
        if (!strict)
                s.json = bridge_read_typed_json(text, n, &is_strict, problem);
        if (!tells_more(s.json)) {
                bool is_typed = !strict && (json_is_object(s.json) || json_is_array(s.json));

                r = take_whole(sample, text, n, is_typed ? s.json : NULL);
                json_decref(s.json);
                return r;
        }
        r = read_properties(&s, why);
        if (r >= 0)
                r = read_headers(&s, json_object_get(s.json, "headers"), why);
        if (r >= 0)
                r = read_body(&s, text, strict ? n : 0, why);
        if (r >= 0)
                *sample = s;
        else
                bridge_sample_fini(&s);
        return r;
}

/* --- Writing ---------------------------------------------------------------------------------- */

static int set(json_t *object, const char *name, json_t *value)
{
        return json_object_set_new(object, name, value) < 0 ? CEL_ENOMEM : 0;
}

/* A text; one that is no UTF-8 is left out. */
static int set_text(json_t *object, const char *name, const char *text)
{
        json_t *value = text ? json_string(text) : NULL;

        return value ? set(object, name, value) : 0;
}

static int write_header(json_t *object, const cel_headers *headers, const char *name)
{
        json_t *value;
        int r = cel_headers_get_json(headers, name, &value);

        return r < 0 ? r : set(object, name, value);
}

static int write_headers(json_t *object, const cel_headers *headers)
{
        json_t *all = json_object();
        char name[256];
        size_t at = 0;
        int r = set(object, "headers", all);

        while (r >= 0 && cel_headers_next(headers, &at, name))
                if (*name)
                        r = write_header(all, headers, name);
        return r;
}

static int write_body(json_t *object, const cel_message *message)
{
        bridge_text base64 = {.bytes_max = SIZE_MAX / 2};
        json_t *text = json_stringn(message->body ? message->body : "", message->body_bytes);

        if (text)
                return set(object, "body", text);
        bridge_text_put_base64(&base64, message->body, message->body_bytes);
        int r = base64.error < 0 ? CEL_ENOMEM : set(object, "body_base64", json_string(base64.bytes));
        bridge_text_fini(&base64);
        return r;
}

int bridge_sample_write(const cel_message *message, const char *route, json_t **ret_json)
{
        cel_message copy = *message;
        json_t *object = json_object();
        int r = object ? set_text(object, "route", route) : CEL_ENOMEM;

        if (r >= 0 && !message->routing_key)
                r = set_text(object, "routing_key", "");
        for (size_t i = 0; i < PROPERTIES && r >= 0; i++)
                r = set_text(object, properties[i].name, *property(&copy, i));
        if (r >= 0 && message->has_timestamp)
                r = set(object, "timestamp", json_integer((json_int_t)message->timestamp));
        if (r >= 0 && message->has_priority)
                r = set(object, "priority", json_integer(message->priority));
        if (r >= 0 && message->redelivered)
                r = set(object, "redelivered", json_true());
        if (r >= 0)
                r = write_headers(object, message->headers);
        if (r >= 0)
                r = write_body(object, message);
        if (r < 0)
                json_decref(object);
        else
                *ret_json = object;
        return r;
}

int bridge_sample_hide_tokens(cel_message *message, char **ret_body)
{
        bridge_text shown = {.bytes_max = SIZE_MAX / 2};

        *ret_body = NULL;
        int r = bridge_is_oslo_body(message->body, message->body_bytes);
        if (r <= 0)
                return r;
        if (!bridge_hide_tokens(message->body, message->body_bytes, "\"***\"", &shown))
                return 0;
        *ret_body = shown.bytes;
        message->body = shown.bytes;
        message->body_bytes = shown.n;
        return shown.error;
}

void bridge_sample_fini(bridge_sample *sample)
{
        cel_headers_free(sample->headers);
        json_decref(sample->json);
        free(sample->body);
}
