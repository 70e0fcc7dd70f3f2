/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/event/redact_context.h"
#include "bridge/text/secret_names.h"
#include "test.h"

#include <jansson.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* The memory estimate must agree with the redaction, also for the text in an envelope. */
static void check_estimate(const char *text)
{
        json_auto_t *envelope = json_pack("{s:s, s:s}", "oslo.version", "2.0", "oslo.message", text);
        cel_auto_free char *wrapped = json_dumps(envelope, 0);

        for (int i = 0; i < 2; i++, text = wrapped) {
                bridge_text out = {.bytes_max = SIZE_MAX / 2};

                CHECK_INT(bridge_has_tokens(text, strlen(text)),
                          bridge_hide_tokens(text, strlen(text), BRIDGE_NO_TOKEN, &out));
                bridge_text_fini(&out);
        }
}

static void check_hidden(const char *text, const char *expected)
{
        bridge_text out = {.bytes_max = SIZE_MAX / 2};

        CHECK_INT(bridge_hide_tokens(text, strlen(text), BRIDGE_NO_TOKEN, &out), expected != NULL);
        if (expected)
                CHECK_STR(out.bytes, expected);
        bridge_text_fini(&out);
        check_estimate(text);
}

TEST(a_token_is_hidden_wherever_a_release_of_oslo_messaging_puts_it)
{
        check_hidden("{\"a\": \"x\", \"_context_auth_token\": \"gAAA\\\"\", \"_context_user\":\"u\", \"b\" : "
                     "1.50}",
                     "{\"a\": \"x\", \"_context_auth_token\": null, \"_context_user\":\"u\", \"b\" : 1.50}");
        check_hidden("{\"_context\": {\"user\": \"u\", \"auth_token\" : \"gAAA\", \"auth_token_info\": "
                     "{\"token\": 1}}, \"token\": 2}",
                     "{\"_context\": {\"user\": \"u\", \"auth_token\" : null, \"auth_token_info\": null}, "
                     "\"token\": 2}");
        check_hidden("{\"_context_trace_info\": {\"hmac_key\": \"k\", \"base_id\": 1}}",
                     "{\"_context_trace_info\": {\"hmac_key\": null, \"base_id\": 1}}");
        check_hidden("{\"oslo.version\": \"2.0\", \"oslo.message\": \"{\\\"_context_auth_token\\\": "
                     "\\\"gAAA\\\", \\\"n\\\": 1.50}\"}",
                     "{\"oslo.version\": \"2.0\", \"oslo.message\": \"{\\\"_context_auth_token\\\": null, "
                     "\\\"n\\\": 1.50}\"}");
        check_hidden("{\"_contextoken\": 1}", "{\"_contextoken\": null}");
        check_hidden("\"{\\\"_context_token\\\": 1}\"", "\"{\\\"_context_token\\\": null}\"");
        check_hidden("[{\"x\": {\"_context_password\": [1, {\"a\": \"]\"}]}}]",
                     "[{\"x\": {\"_context_password\": null}}]");
}

TEST(a_name_tells_a_secret_anywhere_and_in_any_case)
{
        static const char *const names[] = {"auth",     "x_Token",       "SECRET",   "my_passwd",
                                            "cookies",  "ApiKey",        "api-key2", "x_api_key",
                                            "hmac_key", "X-Signature-1", "creds",    "a_ttoken"};

        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
                if (!bridge_is_secret(names[i], strlen(names[i])))
                        CHECK_STR(names[i], "a secret");
        CHECK(!bridge_is_secret("", 0));
        CHECK(!bridge_is_secret("user_id@{\xff", 10));
        CHECK(!bridge_is_secret("x_token", strlen("x_toke")));
}

TEST(what_has_no_token_is_left_alone)
{
        check_hidden("", NULL);
        check_hidden("{\"token\": \"mine\", \"_context_user\": \"u\"}", NULL);
        check_hidden("{\"_context_auth_token\": null, \"_context_user\": {\"id\": 1}, \"password\": \"p\"}",
                     NULL);
        check_hidden("{\"text\": \"about _context_auth_token\"}", NULL);
}

TEST(a_body_is_from_oslo_messaging_only_if_it_has_the_members_of_that_format)
{
        static const struct {
                const char *body;
                int is_oslo;
        } cases[] = {
                {"{\"oslo.message\": \"{}\"}", 1},
                {"[{\"a\": {\"_context_user\" : \"u\"}}]", 1},
                {"{\"event_type\": \"x\", \"payload\": {\"a\": \"}\"}, \"_context\": {}}", 1},
                {"{\"_context\": {\"a\": {}}, \"method\": \"m\"}", 1},
                {"{\"v\": \"{\\\"_context\\\": {}, \\\"method\\\": \\\"m\\\"}\"}", 1},
                {"a 5\" disk: {\"event_type\": \"x\", \"_context\": {\"auth_token\": \"t", 1},
                {"", 0},
                {"{\"_context\": {\"credit_cents\": 1250}}", 0},
                {"{\"_context\": {\"method\": \"card\"}}", 0},
                {"{\"method\": \"card\", \"metadata\": {\"_context\": {}}}", 0},
                {"[{\"method\": \"card\"}, {\"_context\": {}}]", 0},
                {"{\"_contextData\": {}, \"method\": \"card\"}", 0},
                {"{\"_context\": {}, \"methods\": [\"method\", \"oslo.message\", \"_context_x\"]}", 0},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
                if (bridge_is_oslo_body(cases[i].body, strlen(cases[i].body)) != cases[i].is_oslo)
                        CHECK_STR(cases[i].body, cases[i].is_oslo ? "from oslo.messaging" : "plain");
}

TEST(what_is_no_json_is_not_read_beyond_its_end)
{
        static const char whole[] =
                "{\"_context\": {\"a\": \"\\\"_context_token\\\": 1\"}, \"_context_token\": \"x\"}";

        for (size_t n = 0; n < sizeof(whole); n++) {
                char *part = strndup(whole, n);
                bridge_text out = {.bytes_max = SIZE_MAX / 2};

                bridge_hide_tokens(part, n, BRIDGE_NO_TOKEN, &out);
                CHECK_INT(out.error, 0);
                CHECK(bridge_is_oslo_body(part, n) >= 0);
                bridge_text_fini(&out);
                free(part);
        }
}

TEST(an_envelope_that_is_truncated_anywhere_loses_its_token)
{
        static const char whole[] = "{\"oslo.message\": \"{\\\"_context_auth_token\\\": \\\"QQQQ\\\", "
                                    "\\\"a\\\": \\\"é\\ud83d\\ude00\\\"}\"}";

        for (size_t n = strcspn(whole, "Q") + 1; n < sizeof(whole); n++) {
                bridge_text out = {.bytes_max = SIZE_MAX / 2};

                CHECK(bridge_hide_tokens(whole, n, BRIDGE_NO_TOKEN, &out) && !strchr(out.bytes, 'Q'));
                bridge_text_fini(&out);
        }
        check_hidden("[\"{\\\"_context_token\\\": 1, \\", "[\"{\\\"_context_token\\\": null, \\");
}

/* JSON nested in strings, to several levels: `{"_context": {"a": "…"}}`. */
static char *nest(int texts)
{
        json_t *json = json_string("{\"_context_token\": 1}");

        for (int i = 0; i < texts; i++) {
                json_t *outer = json_pack("{s:o}", "a", json);
                char *text = json_dumps(outer, 0);

                json_decref(outer);
                json = json_string(text);
                free(text);
        }
        char *text = strdup(json_string_value(json));
        json_decref(json);
        return text;
}

TEST(texts_within_texts_are_read_to_a_depth_that_a_stack_has_room_for)
{
        for (int texts = 0; texts < 12; texts++) {
                char *text = nest(texts);
                bridge_text out = {.bytes_max = SIZE_MAX / 2};

                CHECK_INT(bridge_hide_tokens(text, strlen(text), BRIDGE_NO_TOKEN, &out), texts <= 4);
                CHECK_INT(bridge_is_oslo_body(text, strlen(text)), texts <= 4);
                check_estimate(text);
                bridge_text_fini(&out);
                free(text);
        }
}

TEST(a_deep_context_takes_no_longer_than_a_long_one)
{
        enum { DEPTH = 200 * 1000 };
        static const char begin[] = "{\"_context\":", level[] = "{\"a\":";
        bridge_text text = {.bytes_max = SIZE_MAX / 2}, out = text;

        bridge_text_puts(&text, begin);
        for (int i = 0; i < DEPTH; i++) /* a quadratic algorithm would take minutes */
                bridge_text_puts(&text, level);
        CHECK(!bridge_hide_tokens(text.bytes, text.n, BRIDGE_NO_TOKEN, &out));
        CHECK_INT(bridge_is_oslo_body(text.bytes, text.n), 0);
        bridge_text_puts(&text, "{\"_context\": {}, \"method\": 1}");
        CHECK_INT(bridge_is_oslo_body(text.bytes, text.n), 1);
        bridge_text_fini(&text);
}
