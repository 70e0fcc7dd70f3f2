/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/tracing/span.h"
#include "test.h"

#include <jansson.h>
#include <string.h>

#define TRACE "0af7651916cd43dd8448eb211c80319c"

static const bridge_span example = {
        .parent = "00-" TRACE "-b7ad6b7169203331-01",
        .traceparent = "00-" TRACE "-00f067aa0ba902b7-01",
        .tracestate = "shop=1",
        .start_ns = 1700000000000000001,
        .end_ns = 1700000000000000002,
        .method = "PUT",
        .url = "https://api.example.com/secret?token=secret",
        .route = "shop",
        .queue = "orders",
        .event_id = "order-17",
        .attempt = 3,
        .outcome = &(const bridge_outcome){.status = 500, .verdict.class = BRIDGE_RETRY},
};

/* The span as jansson reads it from a whole request. Each attribute becomes a member, which is a number for an intValue. */
static json_t *decode(const bridge_span *span)
{
        bridge_text text = {.bytes_max = 4096};
        json_t *decoded, *attribute;
        size_t i;

        bridge_spans_put_head(&text, "a \"service\"");
        bridge_span_put(&text, span);
        bridge_text_puts(&text, BRIDGE_SPANS_TAIL);
        json_auto_t *request = json_loads(text.bytes, JSON_REJECT_DUPLICATES, NULL);
        bridge_text_fini(&text);
        CHECK_INT(json_unpack(request, "{s:[{s:[{s:[O!]}]}]}", "resourceSpans", "scopeSpans", "spans",
                              &decoded),
                  0);
        json_array_foreach (json_object_get(decoded, "attributes"), i, attribute) {
                const char *key, *string = NULL, *integer = NULL;

                CHECK_INT(json_unpack(attribute, "{s:s,s:{s?s,s?s}}", "key", &key, "value", "stringValue",
                                      &string, "intValue", &integer),
                          0);
                json_object_set_new(decoded, key,
                                    string ? json_string(string)
                                           : json_loads(integer, JSON_DECODE_ANY, NULL));
        }
        json_object_del(decoded, "attributes");
        return decoded;
}

static void check_contains(const bridge_span *span, const char *expected)
{
        json_auto_t *decoded = decode(span);
        cel_auto_free char *text = json_dumps(decoded, JSON_COMPACT);

        for (char *quote = text; (quote = strchr(quote, '"'));)
                *quote = '\'';
        if (!strstr(text, expected))
                fail_msg("%s lacks %s", text, expected);
}

TEST(a_span_has_exactly_these_members)
{
        check_contains(&example,
                       "{'traceId':'" TRACE "','spanId':'00f067aa0ba902b7','parentSpanId':'b7ad6b7169203331',"
                       "'flags':769,'traceState':'shop=1','kind':3,'name':'PUT',"
                       "'startTimeUnixNano':'1700000000000000001','endTimeUnixNano':'1700000000000000002',"
                       "'status':{'code':2},'http.request.method':'PUT','url.full':'https://api.example.com',"
                       "'server.address':'api.example.com','server.port':443,'http.request.resend_count':2,"
                       "'http.response.status_code':500,'error.type':'500','celadon.route':'shop',"
                       "'celadon.queue':'orders','celadon.event.id':'order-17','celadon.attempt':3,"
                       "'celadon.verdict':'retry'}");
}

TEST(a_status_that_the_route_accepts_is_not_an_error)
{
        bridge_span span = example;

        span.attempt = 1;
        span.outcome = &(bridge_outcome){.status = 409, .verdict.class = BRIDGE_OK};
        check_contains(&span, "02','http.request.method'");
        check_contains(&span, "443,'http.response.status_code':409,'celadon.route'");
}

TEST(a_request_without_a_response_has_an_error_type_and_no_status_code)
{
        bridge_span span = example;

        span.outcome = &(bridge_outcome){.verdict = {.class = BRIDGE_RETRY, .why = "timeout"}};
        check_contains(&span, "resend_count':2,'error.type':'timeout'");
        span.outcome = NULL;
        check_contains(&span, "resend_count':2,'error.type':'canceled'");
}

TEST(only_the_origin_of_a_url_is_exported)
{
        bridge_span span = example;

        span.url = "http://[::1]:8080/secret";
        check_contains(&span, "'http://[::1]:8080','server.address':'::1','server.port':8080,");
        span.url = "HTTP://api?secret:1";
        check_contains(&span, "'HTTP://api','server.address':'api','server.port':80,");
        span.url = "/secret?next=http://secret";
        check_contains(&span, "'http.request.method':'PUT','http.request.resend_count'");
}

TEST(any_bytes_in_a_span_become_valid_json_text)
{
        static const char *const members[] = {"traceState", "celadon.queue", "celadon.event.id"};
        bridge_span span = example;

        span.tracestate = span.queue = span.event_id = "\"}\\\n\x01ë\xff";
        json_auto_t *decoded = decode(&span);
        for (size_t i = 0; i < sizeof(members) / sizeof(members[0]); i++)
                CHECK_STR(json_string_value(json_object_get(decoded, members[i])), "\"}\\\n\x01ë\uFFFD");
}

TEST(a_child_has_version_00_a_new_id_and_only_known_flags)
{
        char first[BRIDGE_TRACEPARENT_BYTES + 1], second[BRIDGE_TRACEPARENT_BYTES + 1];

        bridge_trace_make_child("cc-" TRACE "-b7ad6b7169203331-ff-more", first);
        bridge_trace_make_child(first, second);
        CHECK(bridge_trace_is_parent(first));
        CHECK_BYTES(first, "00-" TRACE "-", BRIDGE_SPAN_ID_AT);
        CHECK_STR(first + BRIDGE_SPAN_ID_AT + BRIDGE_SPAN_ID_DIGITS, "-03");
        CHECK(strcmp(first, second) != 0);
        CHECK(bridge_trace_is_sampled("00-" TRACE "-b7ad6b7169203331-0b"));
        CHECK(!bridge_trace_is_sampled("00-" TRACE "-b7ad6b7169203331-1a"));
}
