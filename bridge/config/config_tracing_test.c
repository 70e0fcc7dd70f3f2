/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/config_tracing.h"
#include "bridge/config/test_config.h"

#include <stdlib.h>

#define CONFIG(tracing)      \
        "tracing: {" tracing \
        "}\ntransport: memory://\nroutes: [{name: a, from: {queue: q}, to: {url: 'http://api/'}}]\n"
#define WITH_HEADERS(headers) CONFIG("endpoint: 'http://c', headers: {" headers "}")

TEST(the_path_for_traces_is_appended_to_the_endpoint_once)
{
        static const char *const cases[][2] = {
                {CONFIG("endpoint: 'http://c:4318'"), "http://c:4318/v1/traces"},
                {CONFIG("endpoint: 'https://c/otlp/'"), "https://c/otlp/v1/traces"},
                {CONFIG("endpoint: 'http://c/v1/traces/'"), "http://c/v1/traces"},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                cel_auto(bridge_config) *config = test_parse_config(cases[i][0], "");

                CHECK_STR(config->tracing->url, cases[i][1]);
                CHECK_STR(config->tracing->service_name, "celadon");
                CHECK_INT(config->warnings_n, 0);
        }
}

TEST(the_port_of_grpc_causes_a_warning)
{
        cel_auto(bridge_config) *config = test_parse_config(CONFIG("endpoint: 'http://c:4317/'"), "");

        CHECK_INT(config->warnings_n, 1);
}

TEST(a_header_for_the_collector_is_a_secret_reference_or_contains_references)
{
        setenv("CELADON_TEST_TRACING", "hush {=}", 1);
        cel_auto(bridge_config) *config = test_parse_config(
                WITH_HEADERS(
                        "A: 'env:CELADON_TEST_TRACING', B: 'Bearer {env:CELADON_TEST_TRACING}!', C: hush"),
                "");

        CHECK_INT(config->tracing->headers_n, 4);
        CHECK_STR(config->tracing->headers[1].value, "hush {=}");
        CHECK_STR(config->tracing->headers[2].value, "Bearer hush {=}!");
        CHECK_STR(config->tracing->headers[3].value, "hush");
        CHECK(!strstr(config->redacted, "hush"));
}

TEST(an_invalid_tracing_section_is_reported_without_its_secrets)
{
        static const char *const cases[][2] = {
                {CONFIG("service_name: a"), "\"endpoint\""},
                {CONFIG("endpoint: 'c:4318'"), "must begin with http://"},
                {CONFIG("endpoint: 'http://me:hush@c'"), "password"},
                {CONFIG("endpoint: 'http://c?key=hush'"), "query"},
                {CONFIG("endpoint: 'http://c', ca_file: /proc/self/status"), "use https://"},
                {CONFIG("endpoint: 'https://c', ca_file: /proc/self/status"), "certificate"},
                {WITH_HEADERS("content-type: hush"), "set by the bridge"},
                {WITH_HEADERS("A: 'hush {event_type}'"), "invalid placeholder"},
                {WITH_HEADERS("A: 'hush {env:A'"), "invalid placeholder"},
                {WITH_HEADERS("A: 'file:/nonexistent'"), "the secret of header \"A\""},
                {WITH_HEADERS("A: 'env:CELADON_TEST_TRACING'"), "header \"A\""},
        };
        char errors[TEST_LINES_BYTES];

        setenv("CELADON_TEST_TRACING", "hush\r\nB: hush", 1);
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                CHECK(!test_try_config(cases[i][0], errors));
                if (!strstr(errors, cases[i][1]) || strstr(errors, "hush"))
                        fail_msg("case %zu: %s", i, errors);
        }
}
