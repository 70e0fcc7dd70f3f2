/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/target.h"
#include "fixture.h"
#include "stub_api.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A route to a server that hands out tokens as well: those are asked for at /token. */
typedef struct world {
        fixture f;
        stub_api api;
        bridge_route_config config;
        bridge_target *target;
        const char *good;         /* the header that the API takes */
        int refusal;              /* what it says to others */
        const char *refusal_body; /* NULL: none */
        int token_status;         /* what /token says */
        unsigned tokens, sent;    /* requests */
        char url[80], token_url[80];
        int status; /* of the last response */
        char text[256];
} world;

static void answer(stub_api *api, unsigned n, char text[STUB_ANSWER_BYTES_MAX])
{
        world *w = api->arg;
        char body[128];

        if (strncmp(api->requests[n], "POST /token ", 12) == 0) {
                snprintf(body, sizeof(body), "{\"access_token\": \"t%u\", \"token_type\": \"Bearer\"}",
                         ++w->tokens);
                stub_api_write(text, w->token_status, "", body);
                return;
        }
        w->sent++;
        stub_api_write(text, strstr(api->requests[n], w->good) ? 200 : w->refusal, "",
                       w->refusal_body ? w->refusal_body : "");
}

static int open_target(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return bridge_target_open(ctx, &w->config, NULL, &w->target);
}

static int send_event(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        cel_auto(cel_http_response) *response = NULL;
        const char *unfollowed;
        cel_http_request request = {.method = "POST", .url = w->config.to.url};
        int r = bridge_target_send(ctx, w->target, &request, &response, &unfollowed);

        w->status = response ? cel_http_response_status(response) : 0;
        snprintf(w->text, sizeof(w->text), "%s", r < 0 ? cel_ctx_error_text(ctx, r) : "");
        return r;
}

static int send_now(world *w)
{
        cel_task *task = fixture_spawn(&w->f, "event", send_event, w);

        fixture_wait(&w->f, task);
        return cel_task_future(task)->status;
}

static void world_init(world *w, const bridge_auth_config *auth)
{
        *w = (world){.f = fixture_new(),
                     .good = "Authorization: Bearer t1\r\n",
                     .refusal = 401,
                     .token_status = 200};
        stub_api_start(&w->api, answer, w);
        snprintf(w->url, sizeof(w->url), "http://127.0.0.1:%u/e", w->api.port);
        snprintf(w->token_url, sizeof(w->token_url), "http://127.0.0.1:%u/token", w->api.port);
        setenv("CELADON_TEST_TARGET", "hush", 1);
        w->config = (bridge_route_config){
                .name = (char *)"a", .concurrency = 4, .to = {.url = w->url, .auth = *auth}};
        if (auth->kind == BRIDGE_AUTH_OAUTH2)
                w->config.to.auth.oauth2 =
                        (bridge_oauth2_config){.token_url = w->token_url,
                                               .client_id = (char *)"me",
                                               .client_secret = (char *)"env:CELADON_TEST_TARGET"};
        CHECK_RESULT(fixture_spawn(&w->f, "open", open_target, w), 0);
}

static void world_fini(world *w)
{
        bridge_target_free(w->target);
        fixture_free(&w->f);
        stub_api_stop(&w->api);
        unsetenv("CELADON_TEST_TARGET");
}

static const bridge_auth_config oauth2 = {.kind = BRIDGE_AUTH_OAUTH2};

TEST(a_token_is_got_before_the_first_request_and_serves_the_others)
{
        world w;

        world_init(&w, &oauth2);
        for (int i = 0; i < 3; i++) {
                CHECK_INT(send_now(&w), 0);
                CHECK_INT(w.status, 200);
        }
        CHECK_INT(w.tokens, 1);
        CHECK_INT(w.sent, 3);
        world_fini(&w);
}

TEST(a_refused_token_is_replaced_and_the_request_sent_again)
{
        world w;

        world_init(&w, &oauth2);
        w.good = "Authorization: Bearer t2\r\n";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 200);
        CHECK_INT(w.tokens, 2);
        CHECK_INT(w.sent, 2);
        world_fini(&w);
}

TEST(a_403_renews_the_token_each_time_that_this_helps)
{
        world w;

        world_init(&w, &oauth2);
        w.refusal = 403;
        w.good = "Authorization: Bearer t2\r\n";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 200);
        w.good = "Authorization: Bearer t3\r\n";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 200);
        world_fini(&w);
}

TEST(a_401_renews_the_token_under_every_profile)
{
        for (const char *const *profile = bridge_profiles; *profile; profile++) {
                world w;

                world_init(&w, &oauth2);
                w.config.verdicts.profile = (char *)*profile;
                w.good = "Authorization: Bearer t2\r\n";
                CHECK_INT(send_now(&w), 0);
                CHECK_INT(w.status, 200);
                world_fini(&w);
        }
}

TEST(lasting_401s_cost_one_renewal_with_a_rule_for_4xx_and_none_with_a_rule_for_401)
{
        bridge_status_rule rules[] = {{400, 499, BRIDGE_RETRY}, {401, 401, BRIDGE_RETRY}};

        for (size_t rules_n = 1; rules_n <= 2; rules_n++) {
                world w;

                world_init(&w, &oauth2);
                w.config.verdicts = (bridge_verdict_config){.rules = rules, .rules_n = rules_n};
                w.good = "nothing";
                for (int i = 0; i < 4; i++) {
                        CHECK_INT(send_now(&w), 0);
                        fixture_advance_ms(&w.f, 15 * 1000);
                }
                CHECK_INT(w.tokens, rules_n == 1 ? 2 : 1);
                world_fini(&w);
        }
}

TEST(forbidden_events_cost_one_token_a_minute)
{
        world w;

        world_init(&w, &oauth2);
        w.refusal = 403;
        for (int i = 0; i < 6; i++) { /* accepted events in between change nothing */
                w.good = i % 2 ? "Bearer" : "nothing";
                CHECK_INT(send_now(&w), 0);
        }
        CHECK_INT(w.tokens, 2);
        fixture_advance_ms(&w.f, 60 * 1000);
        w.good = "Authorization: Bearer t3\r\n";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 200);
        world_fini(&w);
}

TEST(a_400_that_quotes_the_page_of_nginx_is_not_a_tls_failure)
{
        world w;

        world_init(&w, &oauth2);
        w.good = "nothing";
        w.refusal = 400;
        w.refusal_body = "<html>\r\n<head><title>400 No required SSL certificate was sent</title>";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 400);
        world_fini(&w);
}

TEST(a_token_is_replaced_once_for_one_attempt)
{
        world w;

        world_init(&w, &oauth2);
        w.good = "nothing";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 401);
        CHECK_INT(w.tokens, 2);
        CHECK_INT(w.sent, 2);
        world_fini(&w);
}

TEST(what_refuses_a_token_is_an_answer_with_the_verdict_auth)
{
        bridge_status_rule rule = {400, 400, BRIDGE_AUTH};
        world w;

        world_init(&w, &oauth2);
        w.good = "nothing";
        w.refusal = 400;
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.sent, 1);
        w.config.verdicts = (bridge_verdict_config){.rules = &rule, .rules_n = 1};
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.sent, 3);
        CHECK_INT(w.tokens, 2);
        world_fini(&w);
}

TEST(without_a_token_nothing_is_sent)
{
        world w;

        world_init(&w, &oauth2);
        w.token_status = 500;
        CHECK_INT(send_now(&w), CEL_EAUTH);
        CHECK_STR(w.text, "no credentials: the token endpoint returned HTTP 500");
        CHECK_INT(w.sent, 0);
        w.token_status = 200;
        w.good = "Authorization: Bearer t2\r\n";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 200);
        world_fini(&w);
}

/* The next login comes after exactly `ms`, and is denied. */
static void check_login_after(world *w, int64_t ms)
{
        unsigned logins = w->tokens;

        fixture_advance_ms(&w->f, ms - 1);
        CHECK_INT(send_now(w), CEL_EAUTH);
        CHECK_INT(w->tokens, logins);
        fixture_advance_ms(&w->f, 1);
        CHECK_INT(send_now(w), CEL_EAUTH);
        CHECK_INT(w->tokens, logins + 1);
}

TEST(denied_logins_are_repeated_with_a_backoff)
{
        static const int64_t waits_ms[] = {2000, 8000, 30000, 60000, 60000};
        world w;

        world_init(&w, &oauth2);
        w.token_status = 401;
        CHECK_INT(send_now(&w), CEL_EAUTH);
        for (size_t i = 0; i < sizeof(waits_ms) / sizeof(waits_ms[0]); i++)
                check_login_after(&w, waits_ms[i]);
        world_fini(&w);
}

TEST(a_changed_secret_ends_the_login_backoff_and_a_success_resets_it)
{
        world w;

        world_init(&w, &oauth2);
        w.token_status = 400;
        CHECK_INT(send_now(&w), CEL_EAUTH);
        w.token_status = 200;
        w.good = "Bearer";
        CHECK_INT(send_now(&w), CEL_EAUTH);
        CHECK_STR(w.text, "no credentials: the token endpoint returned HTTP 400");
        setenv("CELADON_TEST_TARGET", "rotated", 1);
        CHECK_INT(send_now(&w), 0);

        w.token_status = 400;
        w.good = "nothing";
        CHECK_INT(send_now(&w), CEL_EAUTH); /* the API's 401 would count as an attempt */
        check_login_after(&w, 2000);
        world_fini(&w);
}

TEST(a_header_that_is_refused_and_stays_the_same_is_not_sent_twice)
{
        world w;

        world_init(&w, &(bridge_auth_config){.kind = BRIDGE_AUTH_HEADER,
                                             .header = (char *)"X-Key",
                                             .secret = (char *)"env:CELADON_TEST_TARGET"});
        w.good = "X-Key: hush\r\n";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 200);
        w.good = "nothing";
        CHECK_INT(send_now(&w), 0);
        CHECK_INT(w.status, 401);
        CHECK_INT(w.sent, 2);
        world_fini(&w);
}
