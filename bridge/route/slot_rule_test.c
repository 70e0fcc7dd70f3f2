/* SPDX-License-Identifier: Apache-2.0
 *
 * The default limit of the runs of a schedule's slot: see bridge_limits_runs(). */
#include "bridge/config/test_config.h"
#include "bridge/route/retry.h"

enum { SECOND = 1000, MINUTE = 60 * SECOND, ENDLESS = 30 };

typedef struct slot {
        bridge_config *config; /* owned */
        bridge_attempts attempts;
} slot;

static slot slot_new(const char *from, const char *settings)
{
        char text[512];

        snprintf(text, sizeof(text),
                 "transport: rabbit://\nroutes:\n- {name: a, from: {%s}, to: {url: 'http://api/'}, %s}\n",
                 from, settings);
        return (slot){.config = test_parse_config(text, "")};
}

/* `failure` is a status, or the name of a failure. A schedule has no other events, so each failure looks like an outage. */
static bridge_decision fail_run(slot *s, const char *failure, int64_t took_ms, int64_t retry_after_ms)
{
        const bridge_route_config *route = s->config->routes[0];
        const bridge_diagnosis diagnosis = {.is_failure = true, .retry_delay_ms = 10 * SECOND};
        bridge_outcome outcome = {.status = (int)strtol(failure, NULL, 10),
                                  .retry_after = {.given = retry_after_ms > 0, .ms = retry_after_ms}};

        if (outcome.status > 0)
                outcome.verdict = bridge_verdict_of_status(&route->verdicts, outcome.status);
        else
                CHECK(bridge_verdict_of_failure_named(&route->verdicts, failure, &outcome.verdict));
        return bridge_decide(route, &s->attempts, &outcome, &diagnosis, took_ms, 0);
}

/* Returns the number of runs until the dead letter, or ENDLESS. */
static unsigned count_runs(const char *from, const char *settings, const char *failure, int64_t took_ms,
                           bridge_reason reason)
{
        slot s = slot_new(from, settings);
        bridge_decision decision;

        do
                decision = fail_run(&s, failure, took_ms, 0);
        while (decision.step == BRIDGE_STEP_AGAIN && s.attempts.history.n < ENDLESS);
        CHECK_INT(decision.reason, reason);
        bridge_config_free(s.config);
        return s.attempts.history.n;
}

#define DAILY "schedule: '@daily'"

TEST(only_a_job_that_has_begun_has_few_runs)
{
        static const struct {
                const char *failure;
                int64_t took_ms;
                unsigned runs;
                bridge_reason reason;
        } rows[] = {{"500", 0, 4, BRIDGE_MAX_ATTEMPTS},
                    {"timeout", 10 * MINUTE, 4, BRIDGE_MAX_ATTEMPTS},
                    {"broken", 0, 4, BRIDGE_MAX_ATTEMPTS},
                    {"520", 0, 4, BRIDGE_MAX_ATTEMPTS},
                    {"502", 10 * SECOND, 4, BRIDGE_MAX_ATTEMPTS},
                    {"504", MINUTE, 1, BRIDGE_AMBIGUOUS},
                    {"524", MINUTE, 1, BRIDGE_AMBIGUOUS},
                    {"422", 0, 1, BRIDGE_HTTP_STATUS},
                    {"502", 10 * SECOND - 1, ENDLESS, 0},
                    {"503", MINUTE, ENDLESS, 0},
                    {"429", 0, ENDLESS, 0},
                    {"connect", 0, ENDLESS, 0}};

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
                CHECK_INT(count_runs(DAILY, "", rows[i].failure, rows[i].took_ms, rows[i].reason),
                          rows[i].runs);
}

TEST(the_waits_grow_and_an_outage_between_two_runs_does_not_count)
{
        static const int64_t waits_ms[] = {5 * SECOND, MINUTE, 10 * MINUTE};
        slot s = slot_new(DAILY, "");

        for (size_t i = 0; i < sizeof(waits_ms) / sizeof(waits_ms[0]); i++) {
                CHECK_INT(fail_run(&s, "500", 0, 0).wait_ms, waits_ms[i]);
                CHECK(s.attempts.history.keeps_backoff);
                CHECK_INT(fail_run(&s, "503", 0, 0).step, BRIDGE_STEP_AGAIN);
        }
        CHECK_INT(fail_run(&s, "500", 0, 0).step, BRIDGE_STEP_GIVE_UP);
        bridge_config_free(s.config);
}

TEST(a_retry_after_only_lengthens_a_wait)
{
        slot s = slot_new(DAILY, "");

        CHECK_INT(fail_run(&s, "500", 0, 30 * SECOND).wait_ms, 30 * SECOND);
        CHECK_INT(fail_run(&s, "500", 0, 30 * SECOND).wait_ms, MINUTE);
        bridge_config_free(s.config);
}

TEST(a_setting_for_failures_replaces_or_shortens_the_rule)
{
        static const struct {
                const char *settings;
                unsigned runs;
                bridge_reason reason;
        } rows[] = {{"max_attempts: 6", 6, BRIDGE_MAX_ATTEMPTS},
                    {"breaker: off", 12, BRIDGE_MAX_ATTEMPTS},
                    {"backoff: {base: 2s}", ENDLESS, 0},
                    {"status: {500: retry}", ENDLESS, 0},
                    {"status: {5xx: retry}", ENDLESS, 0},
                    {"profile: never-reject, on_block: wait", ENDLESS, 0},
                    {"status: {409: ok}", 4, BRIDGE_MAX_ATTEMPTS},
                    {"max_age: 5m", 3, BRIDGE_MAX_AGE},
                    {"order_block_max: 30s", 2, BRIDGE_ORDER_BLOCKED}};

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
                CHECK_INT(count_runs(DAILY, rows[i].settings, "500", 0, rows[i].reason), rows[i].runs);
}

TEST(an_ordered_route_without_a_schedule_has_no_such_limit)
{
        CHECK_INT(count_runs("queue: a", "order: queue", "500", 0, 0), ENDLESS);
        CHECK_INT(count_runs("queue: a", "order: queue", "504", 0, 0), ENDLESS);
}
