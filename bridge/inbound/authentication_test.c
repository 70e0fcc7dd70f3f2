/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inbound/incoming.h"
#include "fixture.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SECRETS "['env:CELADON_TEST_OLD', 'env:CELADON_TEST_NEW']"

/* RFC 4231, test case 2: HMAC-SHA-256 with the key "Jefe". */
#define SIGNED_BODY "what do ya want for nothing?"
#define SIGNATURE   "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"

typedef struct attempt {
        const char *settings; /* of `from.http` */
        const char *query, *header;
        bridge_problem problem;
} attempt;

static void fail_on_error(const char *line, void *arg)
{
        (void)arg;
        CHECK_STR(line, "");
}

/* Authenticate the attempt's request, and record the problem. */
static int authenticate(cel_ctx *ctx, void *arg)
{
        attempt *a = arg;
        char text[512];
        const char *why = NULL;
        cel_auto(bridge_config) *config = NULL;
        bridge_token_place *places = NULL;
        bridge_http_request request = {0};

        snprintf(text, sizeof(text),
                 "transport: rabbit://h/\nhttp: {listen: '127.0.0.1:1'}\n"
                 "routes: [{name: a, from: {http: {path: /a, %s}}, to: {queue: q}}]\n",
                 a->settings);
        int r = bridge_config_parse("f", text, strlen(text), fail_on_error, NULL, &config);
        if (r < 0)
                return r;
        bridge_entry entry = {.config = &config->entries[0]};
        bridge_incoming in = {.request = &request, .entry = &entry, .body = {.bytes_max = 100}};

        snprintf(text, sizeof(text), "POST /a?%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n\r\n", a->query,
                 a->header);
        bridge_text_puts(&in.body, SIGNED_BODY);
        r = bridge_guard_init(ctx, &entry.guard, &entry.config->guard, "a", &places);
        if (r >= 0)
                r = bridge_http_head_read(text, strlen(text), &request.head, &why);
        bool is_accepted = r >= 0 && bridge_entry_read_query(&in) &&
                           bridge_guard_check_page(&config->http, &in) && bridge_guard_check_head(ctx, &in) &&
                           bridge_guard_check_body(ctx, &in);

        a->problem = in.outcome.problem;
        CHECK_INT(is_accepted, a->problem == BRIDGE_PROBLEM_NONE);
        bridge_incoming_fini(&in);
        bridge_guard_fini(&entry.guard);
        return r;
}

static bridge_problem problem_of(const char *settings, const char *query, const char *header)
{
        attempt a = {.settings = settings, .query = query, .header = header};
        fixture f = fixture_new();

        setenv("CELADON_TEST_OLD", "a+b+c", 1);
        setenv("CELADON_TEST_NEW", "Jefe", 1);
        cel_task *task = fixture_spawn(&f, "authenticate", authenticate, &a);

        fixture_wait(&f, task);
        CHECK_RESULT(task, 0);
        fixture_free(&f);
        return a.problem;
}

#define CHECK_ACCEPTED(...) CHECK_INT(problem_of(__VA_ARGS__), BRIDGE_PROBLEM_NONE)
#define CHECK_DENIED(...)   CHECK_INT(problem_of(__VA_ARGS__), BRIDGE_PROBLEM_CREDENTIALS)

TEST(a_bearer_token_must_equal_one_of_the_secrets)
{
        const char *route = "auth: {bearer: " SECRETS "}";

        CHECK_ACCEPTED(route, "", "Authorization: Bearer a+b+c");
        CHECK_ACCEPTED(route, "", "authorization: bearer  Jefe");
        CHECK_DENIED(route, "", "Authorization: Bearer jefe");
        CHECK_DENIED(route, "", "Authorization: Bearer Jef");
        CHECK_DENIED(route, "", "Authorization: Bearer Jefe2");
        CHECK_DENIED(route, "", "Authorization: Bearer a b c");
        CHECK_DENIED(route, "", "Authorization: Bearer ");
        CHECK_DENIED(route, "", "Authorization: Basic Jefe");
        CHECK_DENIED(route, "", "Accept: */*");
}

TEST(basic_authentication_needs_the_user_name_and_a_password)
{
        const char *route = "auth: {basic: {username: me, password: " SECRETS "}}";

        CHECK_ACCEPTED(route, "", "Authorization: Basic bWU6SmVmZQ=="); /* me:Jefe */
        CHECK_DENIED(route, "", "Authorization: Basic d2U6SmVmZQ==");   /* we:Jefe */
        CHECK_DENIED(route, "", "Authorization: Basic bWU6");           /* me: */
        CHECK_DENIED(route, "", "Authorization: Bearer bWU6SmVmZQ==");
}

TEST(a_header_token_counts_only_in_its_header)
{
        const char *route = "auth: {header: {name: X-Key, value: " SECRETS "}}";

        CHECK_ACCEPTED(route, "", "x-key: Jefe");
        CHECK_DENIED(route, "", "X-Key:");
        CHECK_DENIED(route, "X-Key=Jefe", "X-Other: Jefe");
}

TEST(a_query_token_may_have_a_literal_or_an_encoded_plus)
{
        const char *route = "auth: {query: {name: k, value: " SECRETS "}}";

        CHECK_ACCEPTED(route, "k=a+b+c", "Accept: */*");
        CHECK_ACCEPTED(route, "x=1&k=a%2Bb%2bc", "Accept: */*");
        CHECK_DENIED(route, "k=a+b", "Accept: */*");
        CHECK_DENIED(route, "k=+++++", "Accept: */*");
        CHECK_DENIED(route, "k=Jefe%00x", "Accept: */*");
        CHECK_DENIED(route, "k=", "k: Jefe");
}

TEST(a_signature_must_match_the_body)
{
        const char *route = "signature: {header: X-Signature, secrets: " SECRETS "}";

        CHECK_ACCEPTED(route, "", "X-Signature: " SIGNATURE);
        CHECK_DENIED(route, "", "X-Signature: " SIGNATURE "00");
        CHECK_DENIED(route, "", "X-Signature: 5bdcc146");
        CHECK_DENIED(route, "", "X-Signature:");
        CHECK_DENIED(route, "", "X-Other: " SIGNATURE);
        CHECK_DENIED("signature: {header: X-Signature, secrets: 'env:CELADON_TEST_OLD'}", "",
                     "X-Signature: " SIGNATURE);
}

TEST(a_page_of_another_site_is_rejected)
{
        CHECK_ACCEPTED("method: POST", "", "Sec-Fetch-Site: same-origin");
        CHECK_ACCEPTED("method: POST", "", "Origin: sender.example");
        CHECK_INT(problem_of("method: POST", "", "Origin: https://other.example"), BRIDGE_PROBLEM_FOREIGN);
        CHECK_INT(problem_of("method: POST", "", "Origin: null"), BRIDGE_PROBLEM_FOREIGN);
        CHECK_INT(problem_of("method: POST", "", "Sec-Fetch-Site: cross-site"), BRIDGE_PROBLEM_FOREIGN);
}
