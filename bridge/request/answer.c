/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/answer.h"

#include "bridge/api/follow.h"
#include "bridge/config/config.h"
#include "bridge/event/message.h"
#include "bridge/request/answer_headers.h"
#include "bridge/request/answer_text.h"
#include "bridge/text/json.h"
#include "bridge/text/text.h"
#include "bridge/text/wall_time.h"
#include "bridge/verdict/said.h"

#include <celadon/error.h>
#include <stdio.h>
#include <string.h>

static bridge_retry_after read_retry_after(const cel_http_response *response)
{
        int64_t now_ms = bridge_time_of_day_ms();
        bridge_retry_after after =
                bridge_read_retry_after(cel_http_response_header(response, "Retry-After"), now_ms);

        if (!after.given)
                after = bridge_read_rate_limit(cel_http_response_header(response, "RateLimit-Remaining"),
                                               cel_http_response_header(response, "RateLimit-Reset"), now_ms);
        if (!after.given)
                after = bridge_read_rate_limit(cel_http_response_header(response, "X-RateLimit-Remaining"),
                                               cel_http_response_header(response, "X-RateLimit-Reset"),
                                               now_ms);
        return after;
}

/* Does the body say that there are too many requests? Some APIs have no better status for that than 400 or 403. */
static bool is_too_fast(const cel_http_response *response)
{
        static const char *const words[] = {"throttl",    "rate limit",        "ratelimit",
                                            "rate_limit", "too many requests", "toomanyrequests"};
        char text[BRIDGE_ANSWER_BODY_BYTES + 1];
        size_t n;
        const char *body = cel_http_response_body(response, &n);

        n = n < sizeof(text) ? n : sizeof(text) - 1;
        memcpy(text, body, n);
        text[n] = '\0';
        for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
                if (strcasestr(text, words[i]))
                        return true;
        return false;
}

/* Conditions see an answer as they see a plain message. What is in a body that is no JSON, or was too large to be kept whole, nobody
 * knows. Returns 1 or 0.
 * Errors: CEL_EDECODE, CEL_ENOMEM. */
static int all_hold(const bridge_conditions *conditions, const bridge_event *answer)
{
        int r = conditions->n > 0;

        for (size_t i = 0; i < conditions->n && r > 0; i++) {
                bool in_json = bridge_condition_demand(conditions->all[i]).field->kind == BRIDGE_FIELD_JSON;

                r = in_json && answer->notification->unreadable
                            ? CEL_EDECODE
                            : bridge_condition_holds(conditions->all[i], answer);
        }
        return r;
}

/* Quote the value that the first condition asks for: that is the API's word. */
static bridge_said quote(const bridge_conditions *conditions, const bridge_event *answer, int held,
                         bridge_class class)
{
        bridge_said said = bridge_said_as(BRIDGE_SAID_UNKNOWN, class, "no JSON", 7);
        bridge_value value;

        if (held < 0 ||
            bridge_field_get(bridge_condition_demand(conditions->all[0]).field, answer, &value) < 0)
                return said;
        said = bridge_said_as(BRIDGE_SAID_CLASS, class, value.text ? value.text : "nothing",
                              value.text ? value.bytes : 7);
        bridge_value_fini(&value);
        return said;
}

/* The first verdict whose conditions hold. An answer that is no success where the route says what one is, is a refusal. */
static bridge_said weigh(const bridge_answer_config *config, const char *body, size_t n)
{
        static const bridge_message plain;
        static const cel_message raw;
        cel__json_reader reader;

        cel__json_reader_init(&reader, body, n, 0, BRIDGE_JSON_DEPTH_MAX);
        int kind = cel__json_check(&reader);
        bool is_readable = n == 0 || kind == CEL__JSON_OBJECT || kind == CEL__JSON_ARRAY;
        cel_notification form = {.body = body,
                                 .body_bytes = n,
                                 .raw = &raw,
                                 .unreadable = is_readable ? NULL : "it is no JSON"};
        bridge_text items = {0};
        bridge_event answer = {.notification = &form, .message = &plain, .items = &items};
        bridge_said said = {.kind = BRIDGE_SAID_NOTHING};

        for (unsigned i = 0; i < BRIDGE_CLASSES_N && said.kind == BRIDGE_SAID_NOTHING; i++) {
                int r = all_hold(&config->of[i], &answer);

                if (r != 0)
                        said = quote(&config->of[i], &answer, r, (bridge_class)i);
        }
        if (said.kind == BRIDGE_SAID_NOTHING && config->of[BRIDGE_OK].n > 0) {
                said = quote(&config->of[BRIDGE_OK], &answer, 1, BRIDGE_REJECT);
                if (n == 0) /* an API that has broken down says as much */
                        said.kind = BRIDGE_SAID_UNKNOWN;
        }
        bridge_text_fini(&items);
        return said;
}

/* A header counts beside any status, for nobody sends it by chance; a body beside a 2xx only. */
static bridge_said listen(const bridge_verdict_config *config, const cel_http_response *response, int status)
{
        bridge_said said = {.kind = BRIDGE_SAID_NOTHING};
        size_t n;
        const char *body = cel_http_response_body(response, &n);

        if (config->body)
                said = bridge_said_in_header(cel_http_response_header(response, "Celadon-Verdict"));
        if (said.kind != BRIDGE_SAID_NOTHING || status < 200 || status > 299)
                return said;
        if (config->body)
                said = bridge_said_in_body(cel_http_response_header(response, "Content-Type"), body, n);
        return config->answer && said.kind == BRIDGE_SAID_NOTHING ? weigh(config->answer, body, n) : said;
}

/* Keep of a response what a dead letter will say of it: a few headers, as a JSON object, and the body's beginning. */
static void keep(const cel_http_response *response, bridge_attempts *attempts)
{
        static const char *const names[] = {
                "retry-after", "content-type", "x-request-id", "x-openstack-request-id", "server", "location",
                NULL};
        bridge_text json = {.bytes_max = BRIDGE_ANSWER_HEADERS_BYTES - 1};
        const char *body = cel_http_response_body(response, &attempts->answer_body_n);

        if (attempts->answer_body_n > sizeof(attempts->answer_body))
                attempts->answer_body_n = sizeof(attempts->answer_body);
        memcpy(attempts->answer_body, body, attempts->answer_body_n);
        bridge_answer_headers_put(&json, response, names);
        snprintf(attempts->answer_headers, sizeof(attempts->answer_headers), "%s",
                 json.n > 0 ? json.bytes : "");
        bridge_text_fini(&json);
}

/* Why does the API refuse the event? It may say so in its body, which a caller gets anyway. */
static void add_text(const bridge_route_config *config, const char *credentials, bridge_attempts *attempts)
{
        char text[BRIDGE_ANSWER_TEXT_BYTES];
        size_t n = strlen(attempts->error);

        if (attempts->caller)
                return;
        bridge_answer_text(&config->to, credentials, attempts->answer_body, attempts->answer_body_n, text);
        if (*text)
                snprintf(attempts->error + n, sizeof(attempts->error) - n, " and said %s", text);
}

void bridge_answer_judge(const bridge_route_config *config, const char *credentials,
                         const cel_http_response *response, bridge_attempts *attempts,
                         bridge_outcome *ret_outcome)
{
        int status = cel_http_response_status(response);
        bridge_said said = listen(&config->verdicts, response, status);
        bool silent = said.kind == BRIDGE_SAID_NOTHING;
        char to[BRIDGE_LED_TO_BYTES];

        *ret_outcome = (bridge_outcome){.status = status,
                                        .verdict = bridge_verdict_of_said(&config->verdicts, status, &said)};
        if (ret_outcome->verdict.class != BRIDGE_OK)
                ret_outcome->retry_after = read_retry_after(response);
        if (ret_outcome->verdict.class != BRIDGE_OK)
                bridge_verdict_soften(&config->verdicts, status, ret_outcome->retry_after.given,
                                      is_too_fast(response), &ret_outcome->verdict);
        if (said.delay_ms > 0 && ret_outcome->verdict.class != BRIDGE_OK)
                ret_outcome->retry_after = (bridge_retry_after){.given = true, .ms = said.delay_ms};
        attempts->status = status;
        *attempts->error = '\0';
        if (ret_outcome->verdict.class == BRIDGE_OK)
                return;
        keep(response, attempts);
        snprintf(attempts->error, sizeof(attempts->error), "answered %d%s%s", status,
                 silent ? "" : " and said ", silent ? "" : said.word);
        if (!silent)
                return;
        if (status / 100 != 3 || !cel_http_response_header(response, "Location")) {
                add_text(config, credentials, attempts);
                return;
        }
        bridge_follow_show(config->to.url, response, to);
        snprintf(attempts->error, sizeof(attempts->error), "answered %d, which leads to %s", status, to);
}

void bridge_answer_judge_item(const bridge_route_config *config, int status, const bridge_said *said,
                              bridge_attempts *attempts, bridge_outcome *ret_outcome)
{
        const bridge_verdict_config *verdicts = &config->verdicts;
        bridge_outcome outcome = {.status = status};

        if (!said) {
                outcome.verdict =
                        (bridge_verdict){.class = verdicts->reject_ambiguous ? BRIDGE_REJECT : BRIDGE_RETRY,
                                         .ambiguous = true,
                                         .why = "the answer says nothing of it"};
                attempts->maybe_delivered = true;
        } else if (said->kind == BRIDGE_SAID_STATUS) { /* as if it had been sent alone */
                outcome.status = said->status;
                outcome.verdict = bridge_verdict_of_status(verdicts, said->status);
        } else {
                outcome.verdict = bridge_verdict_of_said(verdicts, 200, said);
        }
        if (said && said->delay_ms > 0 && outcome.verdict.class != BRIDGE_OK)
                outcome.retry_after = (bridge_retry_after){.given = true, .ms = said->delay_ms};
        attempts->status = outcome.status;
        snprintf(attempts->error, sizeof(attempts->error), "answered %d, and of this event it said %s",
                 status, said ? said->word : "nothing");
        *ret_outcome = outcome;
}

void bridge_answer_judge_failure(cel_ctx *ctx, const bridge_route_config *config, int code,
                                 const cel_http_failure *failure, bridge_attempts *attempts,
                                 bridge_outcome *ret_outcome)
{
        bridge_verdict verdict = bridge_verdict_of_failure(&config->verdicts, code, failure);
        const char *remedy =
                failure->maybe_sent ? "" : bridge_connect_remedy(&config->to.connect, config->to.url, code);

        *ret_outcome = (bridge_outcome){.status = failure->status, .verdict = verdict};
        attempts->maybe_delivered |= verdict.ambiguous;
        attempts->status = failure->status;
        *attempts->answer_headers = '\0'; /* those of an earlier one */
        attempts->answer_body_n = 0;
        if (code == CEL_ETIMEDOUT && attempts->caller) /* who waits for another time */
                snprintf(attempts->error, sizeof(attempts->error), "no answer in time");
        else if (code == CEL_ETIMEDOUT)
                snprintf(attempts->error, sizeof(attempts->error), "no answer within %lld ms%s",
                         (long long)config->to.timeout_ms, remedy);
        else
                snprintf(attempts->error, sizeof(attempts->error), "%s%s", cel_ctx_error_text(ctx, code),
                         remedy);
}
