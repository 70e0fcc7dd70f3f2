/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/answer.h"
#include "fixture.h"
#include "stub_api.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

/* A request to a server, and what its answer is judged to be. */
typedef struct world {
        fixture f;
        stub_api api;
        int status;
        const char *headers, *body; /* of the answer */
        const char *sent;           /* the body of the request; NULL: none */
        size_t bytes_max;           /* of the body that is kept; 0: the default */
        bridge_route_config config;
        bridge_attempts attempts;
        bridge_outcome outcome;
} world;

static void answer(stub_api *api, unsigned n, char text[STUB_ANSWER_BYTES_MAX])
{
        const world *w = api->arg;

        (void)n;
        stub_api_write(text, w->status, w->headers, w->body);
}

static int send_one(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        cel_auto(cel_http_client) *client = NULL;
        cel_auto(cel_http_response) *response = NULL;
        char url[64];

        snprintf(url, sizeof(url), "http://127.0.0.1:%u/", w->api.port);
        cel_http_request request = {.url = url, .body = w->sent, .body_bytes = w->sent ? strlen(w->sent) : 0};
        int r = cel_http_client_open(ctx, &(cel_http_client_options){.response_bytes_max = w->bytes_max},
                                     &client);
        if (r >= 0)
                r = cel_http_send(ctx, client, &request, &response);
        if (r >= 0)
                bridge_answer_judge(&w->config, NULL, &request, response, &w->attempts, &w->outcome);
        return r;
}

static void judge(world *w, int status, const char *headers, const char *body)
{
        w->f = fixture_new();
        w->status = status;
        w->headers = headers;
        w->body = body;
        w->config.verdicts.body = !w->config.verdicts.answer;
        w->config.to.url = (char[]){"http://h/events"};
        stub_api_start(&w->api, answer, w);
        cel_task *task = fixture_spawn(&w->f, "sender", send_one, w);
        fixture_wait(&w->f, task);
        CHECK_RESULT(task, 0);
        stub_api_stop(&w->api);
        fixture_free(&w->f);
}

TEST(a_limit_may_be_told_by_a_403_with_a_time_or_by_a_body)
{
        static const struct {
                int status;
                const char *headers, *body;
                bridge_class class;
        } cases[] = {
                {403, "Retry-After: 3\r\n", "", BRIDGE_THROTTLE},
                {403, "X-RateLimit-Remaining: 0\r\nX-RateLimit-Reset: 3\r\n", "", BRIDGE_THROTTLE},
                {403, "", "{\"message\": \"You have exceeded a secondary rate limit.\"}", BRIDGE_RETRY},
                {400, "", "{\"__type\": \"ThrottlingException\"}", BRIDGE_RETRY},
                {400, "Retry-After: 3\r\n", "{\"error\": \"no such customer\"}", BRIDGE_REJECT},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {0};

                judge(&w, cases[i].status, cases[i].headers, cases[i].body);
                CHECK_INT(w.outcome.verdict.class, cases[i].class);
                CHECK_INT(w.outcome.verdict.attempts_max, 0);
        }
}

TEST(words_that_a_response_quotes_from_the_event_are_not_a_rate_limit)
{
        world w = {.sent = "{\"line\": \"Rate Limit reached\"}"};

        judge(&w, 400, "", "{\"error\": \"no level in: rate limit reached\"}");
        CHECK_INT(w.outcome.verdict.class, BRIDGE_REJECT);
}

TEST(a_header_goes_before_a_body_and_a_delay_before_retry_after)
{
        world w = {0};

        judge(&w, 200,
              "Content-Type: application/json\r\nCeladon-Verdict: RETRY; delay=7\r\nRetry-After: 3\r\n",
              "{\"status\": \"OK\"}");
        CHECK_INT(w.outcome.verdict.class, BRIDGE_RETRY);
        CHECK_INT(w.outcome.retry_after.ms, 7000);
        CHECK_STR(w.attempts.history.error, "HTTP 200: RETRY");
}

TEST(a_body_is_heard_beside_a_2xx_only_and_a_header_beside_any_status)
{
        world failing = {0}, done = {0};

        judge(&failing, 500, "Content-Type: application/json\r\n", "{\"status\": \"OK\"}");
        CHECK_INT(failing.outcome.verdict.class, BRIDGE_RETRY);
        judge(&done, 409, "Celadon-Verdict: OK\r\n", "");
        CHECK_INT(done.outcome.verdict.class, BRIDGE_OK);
}

static const char as_json[] = "Content-Type: application/json\r\n";

/* Judge a 200 for a route with these settings. */
static void judge_for(world *w, const char *settings, const char *headers, const char *body)
{
        cel_auto(bridge_config) *config = NULL;
        char text[500];

        snprintf(
                text, sizeof(text),
                "{transport: rabbit://h/, routes: [{name: a, from: {queue: q}, to: {url: 'http://h/'}, %s}]}",
                settings);
        CHECK_INT(bridge_config_parse("f", text, strlen(text), NULL, NULL, &config), 0);
        w->config.verdicts = config->routes[0]->verdicts;
        judge(w, 200, headers, body);
}

TEST(a_response_has_the_first_verdict_whose_conditions_hold)
{
        static const char by_code[] =
                "answer: {ok: 'json:/code eq 0', retry: 'json:/code in 7, 8', route: 'json:/code eq 9'}",
                          by_error[] = "answer: {reject: 'json:/error exists'}",
                          by_text[] = "answer: {ok: body eq ok}",
                          by_header[] =
                                  "answer: {retry: headers.x-code gt 200, reject: headers.x-code exists}";
        static const struct {
                const char *settings, *headers, *body;
                bridge_class class;
        } cases[] = {
                {by_code, "", "{\"code\": 0}", BRIDGE_OK},
                {by_code, "", "{\"code\": 0, \"id\": 18446744073709551615, \"t\": \"\\ud83d\\u0000\"}",
                 BRIDGE_OK},
                {by_code, "", "\xEF\xBB\xBF{\"code\": 0}", BRIDGE_OK},
                {by_code, "", "{\"code\": 8}", BRIDGE_RETRY},
                {by_code, "", "{\"code\": 9}", BRIDGE_ROUTE},
                {by_code, "", "{\"code\": 310000}", BRIDGE_REJECT},
                {by_code, "", "{\"x\": 1}", BRIDGE_REJECT},
                {by_code, "", "", BRIDGE_RETRY},
                {by_error, "", "{\"error\": \"no such robot\"}", BRIDGE_REJECT},
                {by_error, "", "{\"id\": 1}", BRIDGE_OK},
                {by_error, "", "", BRIDGE_OK},
                {by_text, "", "ok", BRIDGE_OK},
                {by_text, "Content-Encoding: UTF-8\r\n", "ok", BRIDGE_OK},
                {by_text, "", "no_service", BRIDGE_REJECT},
                {by_header, "X-Code: 241\r\n", "", BRIDGE_RETRY},
                {by_header, "X-Code: 27\r\n", "{", BRIDGE_REJECT},
                {by_header, "", "{", BRIDGE_OK},
                {"body_verdict: true", "Content-Type: text/plain\r\n", "{\"status\": \"RETRY\"}",
                 BRIDGE_RETRY},
                {"body_verdict: true", "Content-Type: text/plain\r\n", "thanks", BRIDGE_OK},
                {"body_verdict: true", as_json, "", BRIDGE_OK},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {0};

                judge_for(&w, cases[i].settings, cases[i].headers, cases[i].body);
                CHECK_INT(w.outcome.verdict.class, cases[i].class);
                CHECK(!w.outcome.verdict.ambiguous);
                CHECK_INT(w.attempts.history.maybe_delivered,
                          cases[i].settings == by_code && !*cases[i].body);
        }
}

TEST(an_event_is_maybe_delivered_after_a_response_that_does_not_deny_its_processing)
{
        static const struct {
                int status;
                const char *body;
                bool is_maybe_delivered;
        } cases[] = {
                {303, "", true},
                {502, "", true},
                {504, "", true},
                {524, "", true},
                {200, "{\"status\": \"created\"}", true},
                {200, "{\"status\": 504}", true},
                {200, "{\"status\": \"RETRY\"}", false},
                {307, "", false},
                {422, "", false},
                {500, "", false},
                {503, "", false},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.config.verdicts.reject_ambiguous = true};

                judge(&w, cases[i].status, "", cases[i].body);
                CHECK_INT(w.attempts.history.maybe_delivered, cases[i].is_maybe_delivered);
                CHECK(w.outcome.verdict.class != BRIDGE_OK && !w.outcome.verdict.ambiguous);
        }
}

TEST(a_failure_that_conditions_find_is_reported_with_the_body_without_secrets)
{
        world w = {0};

        judge_for(&w, "answer: {ok: 'json:/ok eq true'}", "",
                  "{\"ok\": false, \"error\": \"no channel\", \"token\": \"hush\"}");
        CHECK_STR(w.attempts.history.error,
                  "HTTP 200: {\"ok\": false, \"error\": \"no channel\", \"token\": ***}");
}

TEST(a_response_that_cannot_be_read_is_ambiguous)
{
        static const char by_error[] = "answer: {reject: 'json:/error exists'}";
        static const struct {
                const char *settings, *headers, *body;
        } cases[] = {
                {"body_verdict: true", as_json, "{\"status\": \"RETRY\""},
                {"body_verdict: true", as_json, "Warning: x"},
                {"body_verdict: true", "", "{\"status\": \"R\xe9TRY\"}"},
                {"body_verdict: true", "Content-Encoding: br\r\n", "?"},
                {"body_verdict: true", "", "                                        {\"status\": \"RETRY\"}"},
                {"answer: {reject: 'body glob *error*'}", "", "a text that is longer than 32 bytes: error"},
                {"answer: {reject: 'json:/e glob *error*'}", "", "{\"e\": \"\\u0000 error\"}"},
                {by_error, "", "<html>"},
                {by_error, "", "\"error\""},
        };
        char settings[100];

        for (size_t i = 0; i < 2 * sizeof(cases) / sizeof(cases[0]); i++) {
                world w = {.bytes_max = 32};

                snprintf(settings, sizeof(settings), "%s, on_ambiguous: %s", cases[i / 2].settings,
                         i % 2 ? "reject" : "retry");
                judge_for(&w, settings, cases[i / 2].headers, cases[i / 2].body);
                CHECK_INT(w.outcome.verdict.class, i % 2 ? BRIDGE_REJECT : BRIDGE_RETRY);
                CHECK(w.outcome.verdict.ambiguous && w.attempts.history.maybe_delivered);
                CHECK(strstr(w.attempts.history.error, "(the response body "));
        }
}

TEST(of_a_failure_some_headers_and_the_beginning_of_the_body_are_kept)
{
        world w = {0};
        char body[3000];

        memset(body, 'b', sizeof(body) - 1);
        body[sizeof(body) - 1] = '\0';
        judge(&w, 503,
              "X-Request-Id: a\"b\r\nRetry-After: 5\r\nSet-Cookie: session=secret\r\nServer: nginx\r\n",
              body);
        CHECK_STR(w.attempts.history.answer_headers,
                  "{\"retry-after\":\"5\",\"x-request-id\":\"a\\\"b\",\"server\":\"nginx\"}");
        CHECK_INT(w.attempts.history.answer_body_n, BRIDGE_ANSWER_BODY_BYTES);
        CHECK(memcmp(w.attempts.history.answer_body, body, BRIDGE_ANSWER_BODY_BYTES) == 0);
}

TEST(a_header_that_is_too_long_is_left_out_and_those_behind_it_are_not)
{
        world w = {0};
        char headers[1024];

        snprintf(headers, sizeof(headers), "X-Request-Id: %0600d\r\nServer: nginx\r\n", 0);
        judge(&w, 400, headers, "");
        CHECK_STR(w.attempts.history.answer_headers, "{\"server\":\"nginx\"}");
}

TEST(of_a_success_nothing_is_kept)
{
        world w = {0};

        judge(&w, 200, "Server: nginx\r\n", "fine");
        CHECK_STR(w.attempts.history.answer_headers, "");
        CHECK_INT(w.attempts.history.answer_body_n, 0);
}
