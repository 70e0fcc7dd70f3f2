/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/declarations.h"
#include "bridge/config/test_config.h"

#define START  "transport: rabbit://\nroutes:\n"
#define TARGET "to: {url: 'http://api/'}"

static bridge_config *try_route(const char *from, const char *settings, char errors[TEST_LINES_BYTES])
{
        char text[1024];

        snprintf(text, sizeof(text), START "- {name: digest, from: {%s}, " TARGET ", %s}\n", from, settings);
        return test_try_config(text, errors);
}

/* A second error would name a setting that the file does not have. */
static void check_one_error(const char *errors, const char *expected)
{
        if (!strstr(errors, expected))
                CHECK_STR(errors, expected);
        CHECK_STR(strchr(errors, '\n'), "\n");
}

TEST(a_schedule_is_an_ordered_route_with_two_quorum_queues_and_without_warnings)
{
        char errors[TEST_LINES_BYTES];
        cel_auto(bridge_config) *config = try_route("schedule: '0 8 * * mon-fri', timezone: UTC", "", errors);
        bridge_findings findings = {0};

        CHECK_STR(errors, "");
        const bridge_route_config *route = config->routes[0];

        CHECK_STR(route->from.queue, "celadon.schedule.digest");
        CHECK_STR(route->from.clock_queue, "celadon.schedule.digest.clock");
        CHECK_INT(route->flow.order, BRIDGE_ORDER_QUEUE);
        CHECK_INT(route->flow.prefetch, 1);
        CHECK_INT(route->flow.delivery_limit, 0);
        CHECK_INT(route->to.timeout_ms, 10 * 60 * 1000);
        CHECK(bridge_find_declaration(config, "rabbit://", route->from.clock_queue).options.quorum);
        CHECK(bridge_find_declaration(config, "rabbit://", route->dead_letter_queue).options.quorum);
        bridge_judge_order(config, &findings);
        CHECK_INT(findings.n[BRIDGE_RISK], 0);
        CHECK_INT(config->warnings_n, 0);
}

TEST(schedules_with_one_expression_have_different_sources_and_keep_their_timeouts)
{
        cel_auto(bridge_config) *config = test_parse_config(
                START "- {name: a, from: {schedule: every 5m}, " TARGET "}\n"
                      "- {name: a.b, from: {schedule: every 5m}, to: {url: 'http://api/', timeout: 2m}}\n",
                "");

        CHECK(config->routes[0]->from.fingerprint != config->routes[1]->from.fingerprint);
        CHECK(!config->routes[0]->from.shared);
        CHECK_INT(config->routes[1]->to.timeout_ms, 2 * 60 * 1000);
}

TEST(a_schedule_refuses_each_setting_that_would_overlap_or_filter_its_slots)
{
        static const char *const settings[] = {
                "concurrency: 2",
                "prefetch: 2",
                "batch: {count: 2}",
                "order: none",
                "order_key: '{json:/slot}'",
                "lane_depth: 2",
                "isolation_key: '{json:/slot}'",
                "divert: {a: b}",
                "strict: true",
                "on_unmatched: ack",
                "match: {event_type: a}",
        };

        for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
                char errors[TEST_LINES_BYTES], remedy[64];

                snprintf(remedy, sizeof(remedy), "; remove \"%.*s\"", (int)strcspn(settings[i], ":"),
                         settings[i]);
                CHECK(!try_route("schedule: every 1s", settings[i], errors));
                check_one_error(errors, remedy);
        }
}

TEST(a_schedule_accepts_the_settings_of_failures_and_pauses)
{
        static const char *const settings[] = {
                "max_attempts: 3, max_age: 1h, backoff: {base: 2s}",
                "profile: never-reject, on_block: wait, order_block_max: 1m",
                "on_block: stop, delivery_limit: 50",
                "rate: {per_hour: 1}",
                "breaker: off, on_reject: discard",
                "paused: true, dead_letter: {queue: dead, copy: alerts}",
        };

        for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
                char errors[TEST_LINES_BYTES];
                cel_auto(bridge_config) *config =
                        try_route("schedule: every 1s, catch_up: 1000", settings[i], errors);

                CHECK_STR(errors, "");
                CHECK_INT(config->warnings_n, 0);
        }
}

TEST(an_invalid_source_with_a_schedule_gets_one_error)
{
        static const char *const cases[][2] = {
                {"schedule: '5/15 * * * *'", "5/15"},
                {"schedule: '@daily', timezone: Europe/Atlantis", "Europe/Atlantis"},
                {"schedule: '@daily', catch_up: 0", "catch_up"},
                {"schedule: '@daily', reply: true", "reply"},
                {"schedule: '@daily', queue: a", "one source"},
                {"queue: a, timezone: UTC", "remove \"timezone\""},
                {"queue: a, catch_up: 1", "remove \"catch_up\""},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                char errors[TEST_LINES_BYTES];

                CHECK(!try_route(cases[i][0], "", errors));
                check_one_error(errors, cases[i][1]);
        }
}

TEST(a_get_needs_a_schedule_and_has_no_body_to_change)
{
        static const char *const cases[][3] = {
                {"schedule: '@daily'", "", NULL},
                {"queue: a", "", "needs a \"schedule\""},
                {"schedule: '@daily'", "cloudevents: structured", "a GET has no body"},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                char text[512], errors[TEST_LINES_BYTES];

                snprintf(text, sizeof(text),
                         START "- {name: a, from: {%s}, to: {url: 'http://api/', method: get, %s}}\n",
                         cases[i][0], cases[i][1]);
                cel_auto(bridge_config) *config = test_try_config(text, errors);

                if (cases[i][2])
                        check_one_error(errors, cases[i][2]);
                else
                        CHECK_STR(config->routes[0]->to.method, "GET");
        }
}

#define ROUTE(name) "routes:\n- {name: " name ", from: {schedule: every 1s}, " TARGET "}\n"

TEST(a_schedule_refuses_a_name_or_a_transport_that_would_break_its_queues)
{
        static const char *const cases[][2] = {
                {"transport: rabbit://\n" ROUTE("a.clock"), ".clock"},
                {"transport: ['rabbit://one/', 'rabbit://two/']\n" ROUTE("a"), "one broker"},
                {"transport: rabbit://one/?rabbit_qos_prefetch_count=2\n" ROUTE("a"), "pile up"},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                char errors[TEST_LINES_BYTES];

                CHECK(!test_try_config(cases[i][0], errors));
                check_one_error(errors, cases[i][1]);
        }
        bridge_config_free(test_parse_config(
                "transport: rabbit://one,two/?rabbit_qos_prefetch_count=1\n" ROUTE("a.clocks"), ""));
}
