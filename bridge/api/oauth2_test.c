/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/api/oauth2.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bridge_oauth2_config config = {.client_id = (char *)"id:1", .scope = (char *)"a b"};

static void check_request(const char *secret, const char *body_expected, const char *authorization_expected)
{
        bridge_text body = {.bytes_max = 4096}, authorization = {.bytes_max = 4096};

        bridge_oauth2_put_request(&config, secret, &body, &authorization);
        CHECK_INT(body.error, 0);
        CHECK_INT(authorization.error, 0);
        CHECK_STR(body.bytes, body_expected);
        CHECK_STR(authorization.bytes ? authorization.bytes : "", authorization_expected);
        bridge_text_fini(&body);
        bridge_text_fini(&authorization);
}

TEST(the_secret_is_sent_by_http_basic_or_in_the_body)
{
        config.secret_in_body = 0;
        check_request("s&t", "grant_type=client_credentials&scope=a%20b",
                      "Basic aWQlM0ExOnMlMjZ0"); /* id%3A1:s%26t */
        config.secret_in_body = 1;
        check_request("s&t", "grant_type=client_credentials&scope=a%20b&client_id=id%3A1&client_secret=s%26t",
                      "");
        config.audience = (char *)"https://api/";
        check_request(
                "s",
                "grant_type=client_credentials&scope=a%20b&audience=https%3A%2F%2Fapi%2F&client_id=id%3A1"
                "&client_secret=s",
                "");
        config.audience = NULL;
        config.secret_in_body = 0;
        config.resource = (char *)"https://api/";
        config.fields = &(cel_http_header){"tenant id", "a&b"};
        config.fields_n = 1;
        check_request(
                "s",
                "grant_type=client_credentials&scope=a%20b&resource=https%3A%2F%2Fapi%2F&tenant%20id=a%26b",
                "Basic aWQlM0ExOnM=");
        config.resource = NULL;
        config.fields_n = 0;
}

static const cel_time asked = {.ns = 5 * CEL_NS_PER_MS};

static bridge_token *check_good(int status, const char *body, const char *value)
{
        bridge_token *token = NULL;
        char why[256] = "";

        CHECK_INT(bridge_oauth2_read(status, body, strlen(body), asked, why, &token), 0);
        CHECK_STR(why, "");
        CHECK_STR(token->value, value);
        return token;
}

TEST(a_token_is_renewed_when_four_fifths_of_its_life_have_passed)
{
        bridge_token *token =
                check_good(200, "{\"access_token\": \"t\", \"token_type\": \"bearer\", \"expires_in\": 100}",
                           "Bearer t");

        CHECK_INT(token->renew_at.ns, asked.ns + 80 * 1000 * CEL_NS_PER_MS);
        CHECK_INT(token->expires_at.ns, asked.ns + 100 * 1000 * CEL_NS_PER_MS);
        bridge_token_unref(token);
        token = check_good(200,
                           "{\"access_token\": \"t\", \"token_type\": \"Bearer\", \"expires_in\": \"10\"}",
                           "Bearer t");
        CHECK_INT(token->renew_at.ns, asked.ns + 8 * 1000 * CEL_NS_PER_MS);
        bridge_token_unref(token);
}

TEST(a_token_whose_life_is_not_told_is_good_until_it_is_refused)
{
        bridge_token *token =
                check_good(200, "{\"access_token\": \"t\", \"token_type\": \"Bearer\"}", "Bearer t");

        CHECK_INT(token->renew_at.ns, CEL_TIME_NEVER.ns);
        CHECK_INT(token->expires_at.ns, CEL_TIME_NEVER.ns);
        bridge_token_unref(token);
}

TEST(a_bearer_token_is_one_whatever_its_issuer_calls_it)
{
        static const char *const bodies[] = {"{\"access_token\": \"t\"}",
                                             "{\"access_token\": \"t\", \"token_type\": \"BearerToken\"}",
                                             "{\"access_token\": \"t\", \"token_type\": \"jwt-bearer\"}"};

        for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++)
                bridge_token_unref(check_good(201, bodies[i], "Bearer t"));
}

TEST(a_token_may_have_8_kib)
{
        for (int bytes = 8192; bytes <= 8193; bytes++) {
                char body[8300], why[256] = "";
                bridge_token *token = NULL;
                int n = snprintf(body, sizeof(body), "{\"access_token\": \"%0*d\"}", bytes, 0);

                CHECK_INT(bridge_oauth2_read(200, body, (size_t)n, asked, why, &token),
                          bytes == 8192 ? 0 : CEL_EAUTH);
                CHECK_STR(
                        why,
                        bytes == 8192
                                ? ""
                                : "the token endpoint's response has a token that is larger than the fixed limit of 8 KiB");
                bridge_token_unref(token);
        }
}

TEST(what_is_no_token_is_refused_with_a_reason_that_quotes_none)
{
        static const struct {
                int status;
                const char *body, *why;
        } answers[] = {
                {400, "{\"error\": \"invalid_client\"}",
                 "the token endpoint returned HTTP 400: invalid_client"},
                {400, "{\"error\": \"a\\nb\"}", "the token endpoint returned HTTP 400"},
                {503, "<html>", "the token endpoint returned HTTP 503"},
                {200, "<html>",
                 "the token endpoint's response is not JSON, or is longer than 1 MiB (fixed limit)"},
                {200, "[]", "the token endpoint's response has no access_token"},
                {200, "{\"access_token\": 1, \"token_type\": \"Bearer\"}",
                 "the token endpoint's response has no access_token"},
                {200, "{\"access_token\": \"t\", \"token_type\": \"dpop\"}",
                 "the token endpoint's response has a token that is not a bearer token"},
                {200, "{\"access_token\": \"t\", \"token_type\": \"Bearer\", \"expires_in\": 0}",
                 "the token endpoint's response has a token that has expired"},
                {200, "{\"access_token\": \"t\", \"token_type\": \"Bearer\", \"expires_in\": \"soon\"}",
                 "the token endpoint's response has a token that has expired"},
                {200, "{\"access_token\": \"t\\r\\nX: y\", \"token_type\": \"Bearer\"}",
                 "the token endpoint's response has a token that is not a valid HTTP header value"},
        };

        for (size_t i = 0; i < sizeof(answers) / sizeof(answers[0]); i++) {
                bridge_token *token = NULL;
                char why[256] = "";

                CHECK_INT(bridge_oauth2_read(answers[i].status, answers[i].body, strlen(answers[i].body),
                                             asked, why, &token),
                          CEL_EAUTH);
                CHECK_STR(why, answers[i].why);
                CHECK(!token);
        }
}
