/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/event/message.h"
#include "fixture.h"
#include "test.h"

#include <string.h>

TEST(a_plain_message_reads_as_an_event_by_its_properties)
{
        const cel_message raw = {.type = "order.created",
                                 .app_id = "shop",
                                 .message_id = "m-1",
                                 .timestamp = 1764000000,
                                 .has_timestamp = true,
                                 .body = "x",
                                 .body_bytes = 1};
        const cel_notification came = {
                .event_type = "", .priority = "", .text = "x", .text_bytes = 1, .raw = &raw};
        bridge_message message;

        bridge_message_init(&message, &came);
        CHECK_STR(message.form.event_type, "order.created");
        CHECK_STR(message.form.publisher_id, "shop");
        CHECK_STR(message.form.message_id, "m-1");
        CHECK_STR(message.form.timestamp, "2025-11-24T16:00:00Z");
        CHECK_STR(message.form.priority, "");
        CHECK(message.form.text == came.text && message.form.raw == &raw);
}

TEST(properties_that_did_not_come_are_empty)
{
        cel_message raw = {0};
        const cel_notification came = {.raw = &raw};
        bridge_message message;

        bridge_message_init(&message, &came);
        CHECK_STR(message.form.event_type, "");
        CHECK_STR(message.form.message_id, "");
        CHECK_STR(message.form.timestamp, "");
        raw.has_timestamp = true;
        raw.timestamp = UINT64_MAX; /* no date */
        bridge_message_init(&message, &came);
        CHECK_STR(message.form.timestamp, "");
}

/* What a field of a plain message with this body is; "" for nothing. */
static void check_field(const char *body, const char *type, const char *name, const char *expected)
{
        const cel_message raw = {.body = body, .body_bytes = strlen(body), .type = type};
        cel_auto(cel_decoded_notification) *decoded = NULL;
        bridge_message message;
        bridge_field field;
        bridge_value value;
        char why[256];

        CHECK_INT(cel_notification_decode(&raw, true, why, sizeof(why), &decoded), 0);
        CHECK_INT(bridge_message_init(&message, cel_decoded_notification_get(decoded)), 0);
        CHECK_INT(bridge_field_parse(name, strlen(name), &field, why, sizeof(why)), 0);
        const bridge_event event = {
                .kind = BRIDGE_EVENT_PLAIN, .notification = &message.form, .message = &message};

        CHECK_INT(bridge_field_get(&field, &event, &value), 0);
        CHECK_STR(value.text ? value.text : "", expected);
        bridge_value_fini(&value);
        bridge_field_fini(&field);
        bridge_message_fini(&message);
}

TEST(a_notification_in_any_queue_has_its_fields)
{
        static const char
                bare[] = "{\"event_type\": \"a.b\", \"message_id\": \"m\", \"publisher_id\": \"p\", "
                         "\"payload\": {\"n\": 5}}",
                enclosed[] = "{\"oslo.version\": \"2.0\", \"oslo.message\": \"{\\\"event_type\\\": "
                             "\\\"a.b\\\", \\\"message_id\\\": \\\"m\\\", \\\"publisher_id\\\": \\\"p\\\", "
                             "\\\"payload\\\": {\\\"n\\\": 5}}\"}";
        const char *const both[] = {bare, enclosed};

        for (size_t i = 0; i < 2; i++) {
                check_field(both[i], NULL, "event_type", "a.b");
                check_field(both[i], "own", "event_type", "own");
                check_field(both[i], NULL, "publisher_id", "p");
                check_field(both[i], NULL, "message_id", "m");
                check_field(both[i], NULL, "json:/payload/n", "5");
                check_field(both[i], NULL, "json:/payload/no", "");
        }
        check_field(enclosed, NULL, "json:/oslo.version", "2.0");
        check_field(enclosed, "own", "json:/payload/n", "5");
        char spaced[sizeof(enclosed) + 1];

        snprintf(spaced, sizeof(spaced), "{\n%s", enclosed + 1);
        check_field(spaced, "own", "json:/payload/n", "5");
        check_field(enclosed, NULL, "body", enclosed);
        check_field("{\"event_type\": 5}", NULL, "event_type", "");
        check_field("event_type", NULL, "event_type", "");
}

static int read_deep(cel_ctx *ctx, void *arg)
{
        char text[400] = "{\"event_type\": \"a.b\", \"payload\": ";
        size_t n = strlen(text);

        (void)ctx;
        (void)arg;
        memset(text + n, '[', 63);
        memset(text + n + 63, ']', 63);
        text[n + 126] = '}';
        check_field(text, NULL, "event_type", "a.b");
        check_field(text, NULL, "json:/payload/no", "");
        return 0;
}

TEST(a_deep_notification_is_read_on_a_tasks_stack)
{
        fixture f = fixture_new();

        CHECK_RESULT(fixture_spawn(&f, "deep", read_deep, NULL), 0);
        fixture_free(&f);
}
