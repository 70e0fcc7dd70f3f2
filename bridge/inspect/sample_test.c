/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/sample.h"
#include "test.h"

#include <celadon/base.h>
#include <stdlib.h>
#include <string.h>

static int read_text(const char *text, bridge_sample *sample, char why[BRIDGE_SAMPLE_WHY_BYTES])
{
        return bridge_sample_init(sample, text, strlen(text), why);
}

static void check_body(const char *text, const char *body)
{
        bridge_sample sample;
        char why[BRIDGE_SAMPLE_WHY_BYTES];

        CHECK_INT(read_text(text, &sample, why), 0);
        CHECK_INT(sample.message.body_bytes, strlen(body));
        CHECK(memcmp(sample.message.body, body, strlen(body)) == 0);
        bridge_sample_fini(&sample);
}

TEST(what_tells_nothing_more_is_the_body_byte_for_byte)
{
        check_body("{\"a\" :1}\n", "{\"a\" :1}\n");
        check_body("no json", "no json");
        check_body("", "");
        check_body("{\"body\": 1}", "{\"body\": 1}");
}

TEST(json_is_read_as_people_type_and_save_it)
{
        static const char plain[] = "{\"a\":null,\"b\":true}";

        check_body("{'a': None, 'b': True,}", plain);
        check_body("```json\n{\"a\": null, \"b\": true}\n```\n", plain);
        check_body("\xEF\xBB\xBF{\"a\":null,\"b\":true}", plain);
}

TEST(the_body_of_a_whole_message_is_a_text_json_or_bytes)
{
        check_body("{\"routing_key\": \"k\", \"body\": \"text\"}", "text");
        check_body("{\"routing_key\": \"k\", \"body\": {\"a\": [1, 2]}}", "{\"a\":[1,2]}");
        check_body("{\"routing_key\": \"k\", \"body\": {\"a\": 18446744073709551616, \"b\": 19.90}}",
                   "{\"a\":18446744073709551616,\"b\":19.90}");
        check_body("{\"routing_key\": \"k\", \"body_base64\": \"dGV4dA==\"}", "text");
}

TEST(a_whole_message_has_its_properties_and_headers)
{
        bridge_sample sample;
        char why[BRIDGE_SAMPLE_WHY_BYTES];
        cel_auto_free char *tenant = NULL;
        int64_t number;

        CHECK_INT(read_text("{\"exchange\": \"nova\", \"routing_key\": \"k\", \"message_id\": \"id-1\", "
                            "\"timestamp\": 7,"
                            " \"redelivered\": true, \"headers\": {\"x-tenant\": \"a\", \"n\": 5}, \"body\": "
                            "\"\"}",
                            &sample, why),
                  0);
        CHECK_STR(sample.message.exchange, "nova");
        CHECK_STR(sample.message.routing_key, "k");
        CHECK_STR(sample.message.message_id, "id-1");
        CHECK(sample.message.content_type == NULL);
        CHECK(sample.message.has_timestamp && sample.message.timestamp == 7);
        CHECK(sample.message.redelivered);
        CHECK_INT(cel_headers_get_str(sample.message.headers, "x-tenant", &tenant), 0);
        CHECK_STR(tenant, "a");
        CHECK_INT(cel_headers_get_int(sample.message.headers, "n", &number), 0);
        CHECK_INT(number, 5);
        bridge_sample_fini(&sample);
}

TEST(what_is_wrong_with_a_message_is_told)
{
        static const struct {
                const char *text, *why;
        } bad[] = {
                {"{\"routing_key\": \"k\", \"body_base64\": \"?\"}", "\"body_base64\" is not base64"},
                {"{\"routing_key\": 5, \"body\": \"\"}", "\"routing_key\" is not a string"},
                {"{\"routing_key\": \"k\", \"body\": \"\", \"headers\": []}", "\"headers\" is not an object"},
                {"{\"routing_key\": \"k\", \"body\": \"\", \"priority\": 256}",
                 "\"priority\" is not a number from 0 to 255"},
                {"{\"routing_key\": \"k\", \"body\": \"\", \"headers\": {\"\": 1}}",
                 "\"\" is not a valid header: a name has 1 to 255 bytes, and lists nest at most 16 levels deep (fixed limit)"},
                {"{\"routing_key\": \"k\", \"body\": \"\", \"timestamp\": \"x\"}",
                 "\"timestamp\" is not a number of seconds since 1970"},
        };
        bridge_sample sample;
        char why[BRIDGE_SAMPLE_WHY_BYTES];

        for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
                CHECK_INT(read_text(bad[i].text, &sample, why), CEL_EINVAL);
                CHECK_STR(why, bad[i].why);
        }
}

TEST(what_is_written_is_read_again_as_it_was)
{
        static const char *const bodies[] = {"{\"a\" : 1}", "\xff\x00binary", "a\0b", ""};
        static const size_t bytes[] = {9, 8, 3, 0};
        json_t *more = json_pack("[f, {s:[i, b, n]}]", 12.5, "a", 7, 1), *same;

        for (size_t i = 0; i < sizeof(bytes) / sizeof(bytes[0]); i++) {
                cel_auto(cel_headers) *headers = NULL;
                char why[BRIDGE_SAMPLE_WHY_BYTES];
                cel_auto_free char *tenant = NULL;
                bridge_sample sample;
                json_t *json;

                CHECK_INT(cel_headers_new(&headers), 0);
                CHECK_INT(cel_headers_set_str(headers, "x-tenant", "a"), 0);
                CHECK_INT(cel_headers_set_json(headers, "more", more), 0);
                CHECK_INT(bridge_sample_write(&(cel_message){.exchange = "nova",
                                                             .routing_key = "k",
                                                             .message_id = "id",
                                                             .timestamp = 5,
                                                             .has_timestamp = true,
                                                             .priority = 7,
                                                             .has_priority = true,
                                                             .headers = headers,
                                                             .body = bodies[i],
                                                             .body_bytes = bytes[i]},
                                              "r", &json),
                          0);
                cel_auto_free char *text = json_dumps(json, JSON_COMPACT);
                json_decref(json);
                CHECK_INT(read_text(text, &sample, why), 0);
                CHECK_INT(sample.message.body_bytes, bytes[i]);
                CHECK(bytes[i] == 0 || memcmp(sample.message.body, bodies[i], bytes[i]) == 0);
                CHECK_STR(sample.message.exchange, "nova");
                CHECK_STR(sample.message.message_id, "id");
                CHECK_INT(sample.message.timestamp, 5);
                CHECK_INT(cel_headers_get_str(sample.message.headers, "x-tenant", &tenant), 0);
                CHECK_STR(tenant, "a");
                CHECK(sample.message.has_priority && sample.message.priority == 7);
                CHECK_INT(cel_headers_get_json(sample.message.headers, "more", &same), 0);
                CHECK(json_equal(same, more));
                json_decref(same);
                bridge_sample_fini(&sample);
        }
        json_decref(more);
}
