/* SPDX-License-Identifier: Apache-2.0 */
#include "notify/decode.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

enum { BODY_BYTES_MAX = 4096 };

typedef struct opened {
        int r;
        cel__on_demand on_demand;
        cel__arrival arrival;
        cel_notification notification;
} opened;

static void open_as(opened *o, const cel_message *message, cel__reading how)
{
        cel__arrival_init(&o->arrival, NULL, &(cel__delivery){.message = message});
        CHECK_INT(cel__notification_unpack(&o->arrival, how), 0);
        o->r = cel__notification_open(&o->arrival, how, &o->on_demand, &o->notification);
}

static void check_same(const cel_notification *a, const cel_notification *b)
{
        const json_t *message;

        CHECK_STR(a->publisher_id, b->publisher_id);
        CHECK_STR(a->event_type, b->event_type);
        CHECK_STR(a->priority, b->priority);
        CHECK_STR(a->message_id, b->message_id);
        CHECK_STR(a->timestamp, b->timestamp);
        CHECK_STR(a->unique_id, b->unique_id);
        CHECK_STR(a->request_id, b->request_id);
        CHECK_INT(a->text_bytes, b->text_bytes);
        CHECK_BYTES(a->text, b->text, a->text_bytes);
        CHECK_INT(cel_notification_parse(a, &message), 0);
        CHECK(json_equal(message, b->message));
}

/* `inner` is left unparsed, and it comes to the same. */
static void check_on_demand(const char *inner)
{
        cel__buf body;
        opened left = {0}, parsed = {0};

        cel__buf_init(&body, BODY_BYTES_MAX);
        CHECK_INT(cel__envelope_wrap(inner, strlen(inner), &body), 0);
        const cel_message message = {.body = (const char *)cel__buf_head(&body),
                                     .body_bytes = cel__buf_used(&body)};
        open_as(&left, &message, CEL__READ_ON_DEMAND);
        open_as(&parsed, &message, CEL__READ_PARSED);
        CHECK_INT(left.r, parsed.r);
        CHECK_STR(left.arrival.why, parsed.arrival.why);
        if (left.r >= 0) {
                CHECK(!left.notification.message);
                check_same(&left.notification, &parsed.notification);
                cel_notification_forget(&left.notification);
                CHECK(!left.arrival.envelope.values);
                check_same(&left.notification, &parsed.notification);
        }
        cel__arrival_fini(&left.arrival);
        cel__arrival_fini(&parsed.arrival);
        cel__buf_fini(&body);
}

TEST(a_notification_that_is_parsed_on_demand_is_the_same)
{
        char long_text[700];

        check_on_demand("{\"event_type\": \"a.b\", \"message_id\": \"1\", \"priority\": \"INFO\", "
                        "\"publisher_id\": null, "
                        "\"timestamp\": \"t\", \"_unique_id\": \"u\", \"_context_request_id\": \"req-1\", "
                        "\"payload\": {\"event_type\": [1, {\"a\": true}]}}");
        check_on_demand("{}");
        check_on_demand("{\"event_type\": \"a\", \"event_type\": null}");
        check_on_demand("{\"event_type\": \"a \\\" b\"}");
        check_on_demand("{\"payload\": 1.5}");
        check_on_demand("{\"_unique_id\": 5}");
        check_on_demand("{\"event_type\": 5}");
        check_on_demand("{\"event_type\": \"a\"");
        memset(long_text, 'x', sizeof(long_text));
        memcpy(long_text, "{\"event_type\": \"", 16);
        memcpy(long_text + sizeof(long_text) - 3, "\"}", 3);
        check_on_demand(long_text);
}

TEST(a_notification_that_is_too_large_to_be_parsed_has_its_strings_whatever_is_in_it)
{
        static const char body[] = "{\"payload\": [0.5, NaN], \"event_type\": \"\\u00f6\"}";
        const cel_message message = {.body = body, .body_bytes = strlen(body)};
        opened o = {.on_demand.too_large = true};
        const json_t *json;

        open_as(&o, &message, CEL__READ_ON_DEMAND);
        CHECK_INT(o.r, 0);
        CHECK_STR(o.notification.event_type, "\xc3\xb6");
        CHECK_INT(cel_notification_parse(&o.notification, &json), CEL_EFULL);
        cel__arrival_fini(&o.arrival);
        open_as(&o, &message, CEL__READ_PARSED);
        CHECK_INT(o.r, CEL_EFULL);
}

TEST(a_message_that_is_taken_as_it_is_and_parsed_on_demand_is_the_same)
{
        static const char *const bodies[] = {
                "{\"a\": [1, NaN]}", "\xef\xbb\xbf[1]", "{\"a\": 1", "5", "text", ""};

        for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
                const cel_message message = {.body = bodies[i], .body_bytes = strlen(bodies[i])};
                opened left = {0}, parsed = {0};
                const json_t *json;

                open_as(&left, &message, CEL__READ_AS_IS_ON_DEMAND);
                open_as(&parsed, &message, CEL__READ_AS_IS);
                CHECK(!left.notification.message && !left.arrival.envelope.values);
                CHECK_INT(cel_notification_parse(&left.notification, &json), 0);
                CHECK(i < 2 ? json_equal(json, parsed.notification.message) : !json);
                CHECK_INT(left.notification.unreadable != NULL, i >= 2);
                CHECK_STR(left.arrival.why, parsed.arrival.why);
                cel__arrival_fini(&left.arrival);
                cel__arrival_fini(&parsed.arrival);
        }
}
