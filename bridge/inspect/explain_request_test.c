/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/explain.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char form[] = "Content-Type: application/x-www-form-urlencoded",
                  json[] = "Content-Type: application/json";

/* NULL: the route is invalid. */
static bridge_config *parse_route(const char *to)
{
        bridge_config *config = NULL;
        char text[1024];

        snprintf(
                text, sizeof(text),
                "{transport: rabbit://h/, http: {listen: '127.0.0.1:1'}, routes: [{name: a, from: {http: '/{p}'}, to: {exchange: e, %s}}]}",
                to);
        bridge_config_parse("f", text, strlen(text), NULL, NULL, &config);
        return config;
}

/* Check that the JSON of the request's message, or of its error response, contains `expected`. */
static void check_request(const char *to, const char *header, const char *body, const char *expected)
{
        cel_auto(bridge_config) *config = parse_route(to);
        bridge_explained_request request = {.line = "POST /EU",
                                            .headers = (const char *[]){header, NULL},
                                            .body = body,
                                            .body_bytes = strlen(body)};
        json_auto_t *result = NULL;

        CHECK(config != NULL);
        CHECK(bridge_explain_request(config, &request, &result) >= 0);
        cel_auto_free char *text = json_dumps(result, JSON_COMPACT);
        if (!strstr(text, expected))
                CHECK_STR(text, expected);
}

TEST(inbound_templates_have_the_filters_of_outbound_templates)
{
        check_request("routing_key: 'order.{path.p|lower}'", json, "{}", "\"order.eu\"");
        check_request("headers: {a: '{{{json:/a|b64}}}'}", json, "{\"a\": \"x\"}", "\"a\":\"{eA==}\"");
        check_request("headers: {a: '{json:/a|json}'}", json, "{\"a\": [1, 19.90]}", "\"a\":\"[1,19.90]\"");
        check_request("headers: {a: '{json:/a|required}'}", json, "{}", "no value for {json:/a|required}");
        check_request("properties: {type: '{json:/a|required}'}", json, "{}",
                      "no value for {json:/a|required}");
}

TEST(a_json_value_is_inserted_as_written_and_an_object_counts_as_missing)
{
        static const char to[] = "routing_key: k, headers: {a: '<{json:/a|default:\"none\"}>'}";

        check_request(to, json, "{\"a\": 19.90}", "<19.90>");
        check_request(to, json, "{\"a\": 123456789012345678901234567890}",
                      "<123456789012345678901234567890>");
        check_request(to, json, "{\"a\": {\"b\": 1}}", "<none>");
        check_request(to, json, "{\"a\": \"\\u0000\"}", "<none>");
        check_request(to, json, "{\"a\": \"\\n\"}", "control character");
}

TEST(a_client_cannot_add_a_word_to_the_routing_key_even_through_a_filter)
{
        check_request("routing_key: '{json:/a|url}'", json, "{\"a\": \"eu.paid\"}", "contains a dot");
        check_request("routing_key: '{json:/a|json}'", json, "{\"a\": [1.5]}", "contains a dot");
        check_request("routing_key: '{form.a}'", form, "a=eu%2Epaid", "contains a dot");
        check_request("routing_key: '{json:/a|default:\"x.y\"}'", json, "{}", "\"x.y\"");
        check_request("routing_key: 's.{event_type|lower}', properties: {type: A.b}", json, "{}",
                      "\"s.a.b\"");
        check_request("routing_key: '{event_type}.s', properties: {type: A.b}", json, "{}", "contains a dot");
}

TEST(a_field_of_a_form_is_decoded_like_a_query_parameter)
{
        static const char to[] = "headers: {a: '<{form.a b}>'}";

        check_request(to, form, "a=1&a+b=SM+1%2F2&a+b=2", "<SM 1/2>");
        check_request(to, form, "&&a+b&a+b=%00&%61%20b=x=y", "<x=y>");
        check_request(to, form, "a+bc=1&=&", "<>");
        check_request(to, form, "", "<>");
        check_request(to, json, "a+b=1", "<>");
        check_request(to, form, "a+b=%0A", "control character");
        check_request(to, form, "a+b=%FF", "invalid UTF-8");
}

TEST(a_header_that_only_sounds_secret_causes_a_warning_but_a_credential_is_unreadable)
{
        static const char to[] = "headers: {a: '{headers.paypal-auth-algo}'}";
        cel_auto(bridge_config) *config = parse_route(to);

        CHECK(config && config->warnings_n == 1);
        check_request(to, "PayPal-Auth-Algo: RSA", "", "\"a\":\"RSA\"");
        CHECK(!parse_route("headers: {a: '{headers.AUTHORIZATION|b64}'}"));
        CHECK(!parse_route("headers: {a: '{headers.proxy-authorization}'}"));
        CHECK(!parse_route("transform: {set: {/a: '{headers.Cookie}'}}"));
        CHECK(!parse_route("headers: {a: '{query.token}'}"));
}

TEST(escaped_braces_do_not_make_a_constant_message_id_valid)
{
        CHECK(!parse_route("properties: {message_id: '{{id}}'}"));
}
