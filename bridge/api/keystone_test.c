/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/api/keystone.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

static const bridge_keystone_config by_password = {.username = (char *)"bridge",
                                                   .user_domain_name = (char *)"Default",
                                                   .password = (char *)"env:PW",
                                                   .project_name = (char *)"service",
                                                   .service_type = (char *)"events",
                                                   .interface = (char *)"internal",
                                                   .region_name = (char *)"two"};

static void check_request(const bridge_keystone_config *config, const char *expected)
{
        bridge_text body = {.bytes_max = 4096};

        bridge_keystone_put_request(config, "p\"w", &body);
        CHECK_INT(body.error, 0);
        CHECK_STR(body.bytes, expected);
        bridge_text_fini(&body);
}

TEST(a_request_for_a_token_has_a_password_and_a_project_or_an_application_credential)
{
        bridge_keystone_config config = by_password;

        check_request(&config, "{\"auth\":{\"identity\":{\"methods\":[\"password\"],\"password\":{\"user\":{"
                               "\"name\":\"bridge\",\"domain\":{\"name\":\"Default\"},\"password\":"
                               "\"p\\\"w\"}}},\"scope\":{\"project\":{\"name\":\"service\",\"domain\":{"
                               "\"name\":\"Default\"}}}}}");
        config.project_name = NULL;
        config.project_id = (char *)"0815";
        check_request(&config, "{\"auth\":{\"identity\":{\"methods\":[\"password\"],\"password\":{\"user\":{"
                               "\"name\":\"bridge\",\"domain\":{\"name\":\"Default\"},\"password\":"
                               "\"p\\\"w\"}}},\"scope\":{\"project\":{\"id\":\"0815\"}}}}");
        config = (bridge_keystone_config){.application_credential_id = (char *)"abc"};
        check_request(&config, "{\"auth\":{\"identity\":{\"methods\":[\"application_credential\"],"
                               "\"application_credential\":{\"id\":\"abc\",\"secret\":\"p\\\"w\"}}}}");
        config = (bridge_keystone_config){.application_credential_name = (char *)"mine",
                                          .username = (char *)"bridge",
                                          .user_domain_name = (char *)"Default"};
        check_request(&config, "{\"auth\":{\"identity\":{\"methods\":[\"application_credential\"],"
                               "\"application_credential\":{\"user\":{\"name\":\"bridge\",\"domain\":{"
                               "\"name\":\"Default\"}},\"name\":\"mine\",\"secret\":\"p\\\"w\"}}}}");
}

static const cel_time asked = {.ns = 7 * CEL_NS_PER_MS};

#define ENDPOINT(interface, region, url)                                                          \
        "{\"interface\": \"" interface "\", \"region\": \"" region "\", \"region_id\": \"" region \
        "\", \"url\": \"" url "\"}"
#define CATALOG                                                                                              \
        "[{\"type\": \"compute\", \"endpoints\": [" ENDPOINT(                                                \
                "internal", "two",                                                                           \
                "http://nova/") "]},"                                                                        \
                                " {\"type\": \"events\", \"endpoints\": [" ENDPOINT(                         \
                                        "public", "two",                                                     \
                                        "http://public/") ", " ENDPOINT("internal", "one",                   \
                                                                        "http://one/") ", " ENDPOINT("inter" \
                                                                                                     "nal",  \
                                                                                                     "two",  \
                                                                                                     "http:" \
                                                                                                     "//"    \
                                                                                                     "two:"  \
                                                                                                     "80/"   \
                                                                                                     "v1//") "]}]"
#define ANSWER(issued, expires, catalog) \
        "{\"token\": {" issued "\"expires_at\": \"" expires "\", \"catalog\": " catalog "}}"
#define ISSUED "\"issued_at\": \"2026-11-24T20:00:00.000000Z\", "

static int read_answer(const bridge_keystone_config *config, int status, const char *body, char *why,
                       bridge_token **ret_token)
{
        int64_t now_ms = INT64_C(1795550400000) - 60 * 1000; /* 2026-11-24T19:59:00Z */

        return bridge_keystone_read(config, status, "secret", body, strlen(body), asked, now_ms, why,
                                    ret_token);
}

TEST(a_token_is_renewed_five_minutes_early_by_a_clock_that_need_not_be_keystones)
{
        bridge_token *token = NULL;
        char why[256] = "";

        CHECK_INT(read_answer(&by_password, 201, ANSWER(ISSUED, "2026-11-24T21:00:00.000000Z", CATALOG), why,
                              &token),
                  0);
        CHECK_STR(token->value, "secret");
        CHECK_INT(token->expires_at.ns, asked.ns + 3600 * 1000 * CEL_NS_PER_MS);
        CHECK_INT(token->renew_at.ns, asked.ns + 3300 * 1000 * CEL_NS_PER_MS);
        bridge_token_unref(token);
        CHECK_INT(read_answer(&by_password, 201, ANSWER("", "2026-11-24T20:00:00Z", CATALOG), why, &token),
                  0);
        CHECK_INT(token->expires_at.ns, asked.ns + 60 * 1000 * CEL_NS_PER_MS);
        CHECK_INT(token->renew_at.ns, asked.ns + 30 * 1000 * CEL_NS_PER_MS); /* half of a short life */
        bridge_token_unref(token);
}

TEST(the_endpoint_is_that_of_the_service_the_interface_and_the_region)
{
        bridge_keystone_config config = by_password;
        bridge_token *token = NULL;
        char why[256] = "";
        const char *answer = ANSWER(ISSUED, "2026-11-24T21:00:00Z", CATALOG);

        CHECK_INT(read_answer(&config, 201, answer, why, &token), 0);
        CHECK_STR(token->endpoint, "http://two:80/v1");
        bridge_token_unref(token);
        config.region_name = NULL;
        CHECK_INT(read_answer(&config, 201, answer, why, &token), 0);
        CHECK_STR(token->endpoint, "http://one");
        bridge_token_unref(token);
        config.service_type = NULL;
        CHECK_INT(read_answer(&config, 201, answer, why, &token), 0);
        CHECK(!token->endpoint);
        bridge_token_unref(token);
}

TEST(what_is_no_token_is_refused_with_a_reason)
{
        static const struct {
                int status;
                const char *body, *why;
        } answers[] = {
                {401, "{\"error\": {\"message\": \"no such user\"}}",
                 "Keystone returned HTTP 401: no such user"},
                {502, "<html>", "Keystone returned HTTP 502"},
                {201, "<html>", "Keystone's response is not JSON, or is longer than 1 MiB (fixed limit)"},
                {201, "{}", "Keystone's response has no expiry time for the token"},
                {201, ANSWER(ISSUED, "soon", CATALOG),
                 "Keystone's response has no expiry time for the token"},
                {201, ANSWER(ISSUED, "2026-11-24T20:00:00Z", CATALOG), "Keystone's token has expired"},
                {201, ANSWER(ISSUED, "2026-11-24T21:00:00Z", "[]"),
                 "the catalog has no internal endpoint of type events in region two"},
                {201,
                 ANSWER(ISSUED, "2026-11-24T21:00:00Z",
                        "[{\"type\": \"events\", \"endpoints\": [" ENDPOINT("internal", "two",
                                                                            "http://a:b@c/") "]}]"),
                 "the endpoint in the catalog must not contain a user name or password, which would appear in logs; "
                 "send "
                 "an Authorization header instead"},
                {201,
                 ANSWER(ISSUED, "2026-11-24T21:00:00Z",
                        "[{\"type\": \"events\", \"endpoints\": [" ENDPOINT("internal", "two",
                                                                            "http://h/?a=") "]}]"),
                 "the endpoint in the catalog has a ? or #"},
        };

        for (size_t i = 0; i < sizeof(answers) / sizeof(answers[0]); i++) {
                bridge_token *token = NULL;
                char why[256] = "";

                CHECK_INT(read_answer(&by_password, answers[i].status, answers[i].body, why, &token),
                          CEL_EAUTH);
                CHECK_STR(why, answers[i].why);
                CHECK(!token);
        }
}

TEST(an_answer_without_its_header_has_no_token)
{
        const char *body = ANSWER(ISSUED, "2026-11-24T21:00:00Z", CATALOG);
        bridge_token *token = NULL;
        char why[256] = "";

        CHECK_INT(bridge_keystone_read(&by_password, 201, NULL, body, strlen(body), asked, 0, why, &token),
                  CEL_EAUTH);
        CHECK_STR(why, "Keystone's response has no valid X-Subject-Token");
}

TEST(a_token_may_have_8_kib)
{
        const char *body = ANSWER(ISSUED, "2026-11-24T21:00:00Z", CATALOG);

        for (int bytes = 8192; bytes <= 8193; bytes++) {
                char value[8200], why[256] = "";
                bridge_token *token = NULL;

                snprintf(value, sizeof(value), "%0*d", bytes, 0);
                CHECK_INT(bridge_keystone_read(&by_password, 201, value, body, strlen(body), asked, 0, why,
                                               &token),
                          bytes == 8192 ? 0 : CEL_EAUTH);
                CHECK_STR(why,
                          bytes == 8192 ? "" : "Keystone's token is larger than the fixed limit of 8 KiB");
                bridge_token_unref(token);
        }
}
