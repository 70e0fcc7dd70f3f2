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
        int r = cel_http_client_open(ctx, NULL, &client);
        if (r >= 0)
                r = cel_http_send(ctx, client, &(cel_http_request){.url = url}, &response);
        if (r >= 0)
                bridge_answer_judge(&w->config, NULL, response, &w->attempts, &w->outcome);
        return r;
}

static void judge(world *w, int status, const char *headers, const char *body)
{
        w->f = fixture_new();
        w->status = status;
        w->headers = headers;
        w->body = body;
        w->config.verdicts.body = true;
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

TEST(a_header_goes_before_a_body_and_a_delay_before_retry_after)
{
        world w = {0};

        judge(&w, 200,
              "Content-Type: application/json\r\nCeladon-Verdict: RETRY; delay=7\r\nRetry-After: 3\r\n",
              "{\"status\": \"OK\"}");
        CHECK_INT(w.outcome.verdict.class, BRIDGE_RETRY);
        CHECK_INT(w.outcome.retry_after.ms, 7000);
        CHECK_STR(w.attempts.error, "answered 200 and said RETRY");
}

TEST(a_body_is_heard_beside_a_2xx_only_and_a_header_beside_any_status)
{
        world failing = {0}, done = {0};

        judge(&failing, 500, "Content-Type: application/json\r\n", "{\"status\": \"OK\"}");
        CHECK_INT(failing.outcome.verdict.class, BRIDGE_RETRY);
        judge(&done, 409, "Celadon-Verdict: OK\r\n", "");
        CHECK_INT(done.outcome.verdict.class, BRIDGE_OK);
}

/* What a route makes of a 2xx with this body. */
static void check_body(const char *answer, const char *body, bridge_class class, const char *error)
{
        bridge_config *config = NULL;
        char text[500];
        world w = {0};

        snprintf(text, sizeof(text),
                 "{transport: rabbit://h/, routes: [{name: a, from: {queue: q}, to: {url: 'http://h/'}, "
                 "answer: %s}]}",
                 answer);
        CHECK_INT(bridge_config_parse("f", text, strlen(text), NULL, NULL, &config), 0);
        w.config.verdicts = config->routes[0]->verdicts;
        judge(&w, 200, "", body);
        CHECK_INT(w.outcome.verdict.class, class);
        CHECK_STR(w.attempts.error, error);
        bridge_config_free(config);
}

TEST(a_body_has_the_first_verdict_whose_conditions_hold)
{
        static const char by_code[] =
                "{ok: 'json:/code eq 0', retry: 'json:/code in 7, 8', route: 'json:/code eq 9'}";
        static const char by_error[] = "{reject: 'json:/error exists'}", by_text[] = "{ok: body eq ok}";

        check_body(by_code, "{\"code\": 0}", BRIDGE_OK, "");
        check_body(by_code, "{\"code\": 8}", BRIDGE_RETRY, "answered 200 and said 8");
        check_body(by_code, "{\"code\": 9}", BRIDGE_ROUTE, "answered 200 and said 9");
        check_body(by_code, "{\"code\": 310000}", BRIDGE_REJECT, "answered 200 and said 310000");
        check_body(by_code, "{\"x\": 1}", BRIDGE_REJECT, "answered 200 and said nothing");
        check_body(by_code, "<html>", BRIDGE_RETRY, "answered 200 and said no JSON");
        check_body(by_code, "", BRIDGE_RETRY, "answered 200 and said nothing");
        check_body(by_error, "{\"error\": \"no such robot\"}", BRIDGE_REJECT,
                   "answered 200 and said no such robot");
        check_body(by_error, "{\"id\": 1}", BRIDGE_OK, "");
        check_body(by_error, "", BRIDGE_OK, "");
        check_body(by_text, "ok", BRIDGE_OK, "");
        check_body(by_text, "no_service", BRIDGE_REJECT, "answered 200 and said no_service");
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
        CHECK_STR(w.attempts.answer_headers,
                  "{\"retry-after\":\"5\",\"x-request-id\":\"a\\\"b\",\"server\":\"nginx\"}");
        CHECK_INT(w.attempts.answer_body_n, BRIDGE_ANSWER_BODY_BYTES);
        CHECK(memcmp(w.attempts.answer_body, body, BRIDGE_ANSWER_BODY_BYTES) == 0);
}

TEST(a_header_that_is_too_long_is_left_out_and_those_behind_it_are_not)
{
        world w = {0};
        char headers[1024];

        snprintf(headers, sizeof(headers), "X-Request-Id: %0600d\r\nServer: nginx\r\n", 0);
        judge(&w, 400, headers, "");
        CHECK_STR(w.attempts.answer_headers, "{\"server\":\"nginx\"}");
}

TEST(of_a_success_nothing_is_kept)
{
        world w = {0};

        judge(&w, 200, "Server: nginx\r\n", "fine");
        CHECK_STR(w.attempts.answer_headers, "");
        CHECK_INT(w.attempts.answer_body_n, 0);
}

static void judge_item(world *w, const bridge_said *said)
{
        bridge_answer_judge_item(&w->config, 207, said, &w->attempts, &w->outcome);
}

TEST(an_item_is_judged_as_if_it_had_been_sent_alone)
{
        static const bridge_said missing = {.kind = BRIDGE_SAID_STATUS, .status = 404, .word = "404"};
        static const bridge_said reject = {.kind = BRIDGE_SAID_CLASS, .class = BRIDGE_REJECT, .word = "DROP"};
        static const bridge_said odd = {.kind = BRIDGE_SAID_UNKNOWN, .word = "?"};
        world w = {0};

        judge_item(&w, &missing);
        CHECK_INT(w.outcome.status, 404);
        CHECK_INT(w.outcome.verdict.attempts_max, BRIDGE_DOUBTFUL);
        judge_item(&w, &reject);
        CHECK_INT(w.outcome.status, 207);
        CHECK_INT(w.outcome.verdict.class, BRIDGE_REJECT);
        CHECK(w.outcome.verdict.said);
        judge_item(&w, &odd);
        CHECK_INT(w.outcome.verdict.class, BRIDGE_RETRY);
        CHECK(!w.attempts.maybe_delivered);
}

TEST(an_item_of_which_nothing_is_said_may_have_been_acted_on)
{
        world w = {0};

        judge_item(&w, NULL);
        CHECK_INT(w.outcome.verdict.class, BRIDGE_RETRY);
        CHECK(w.outcome.verdict.ambiguous && w.attempts.maybe_delivered);
        w.config.verdicts.reject_ambiguous = true;
        judge_item(&w, NULL);
        CHECK_INT(w.outcome.verdict.class, BRIDGE_REJECT);
}
