/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/traps_delayed.h"

#include "bridge/config/test_config.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

typedef struct scene {
        bridge_broker_view view;
        bridge_findings findings;
        char lines[4096];
} scene;

static void on_finding(bridge_gravity gravity, const char *line, void *arg)
{
        scene *s = arg;
        size_t n = strlen(s->lines);

        snprintf(s->lines + n, sizeof(s->lines) - n, "%s: %s\n", bridge_gravity_name(gravity), line);
}

/* `text` is JSON with single quotes. */
static json_t *load_json(const char *text)
{
        char copy[1024];

        snprintf(copy, sizeof(copy), "%s", text);
        for (char *quote = copy; (quote = strchr(quote, '\''));)
                *quote = '"';
        json_t *json = json_loads(copy, 0, NULL);
        CHECK(json);
        return json;
}

static void scene_init(scene *s, const char *queues)
{
        *s = (scene){.view.queues = load_json(queues), .findings = {.on_finding = on_finding, .arg = s}};
        s->view.queues_named = bridge_name_queues(s->view.queues);
}

static json_t *list_queues(const char *delay)
{
        char lines[TEST_LINES_BYTES], text[256];

        snprintf(
                text, sizeof(text),
                "transport: rabbit://a@h/\nhttp: {listen: '127.0.0.1:80'}\nroutes: [{name: a, from: {http: /a}, to: {queue: q%s%s}}]\n",
                delay ? ", delay: " : "", delay ? delay : "");
        cel_auto(bridge_config) *config = test_try_config(text, lines);
        CHECK(config);
        return bridge_list_delayed_queues(config);
}

/* Returns the number of risks. `definition` is that of a policy for `pattern`; NULL: the policies are hidden. */
static unsigned judge_policy(scene *s, const char *queues, const char *delay, const char *pattern,
                             const char *definition)
{
        json_auto_t *needed = list_queues(delay);

        scene_init(s, queues);
        if (definition)
                s->view.policies = json_pack("[{s:s, s:s, s:s, s:o}]", "name", "p", "pattern", pattern,
                                             "apply-to", "queues", "definition", load_json(definition));
        CHECK_INT(bridge_judge_delayed_policies(&s->findings, &s->view, needed), 0);
        bridge_broker_view_fini(&s->view);
        return s->findings.n[BRIDGE_RISK];
}

TEST(a_fixed_delay_needs_its_steps_and_a_template_needs_all_steps)
{
        json_auto_t *none = list_queues(NULL), *zero = list_queues("0"), *fixed = list_queues("10m100ms"),
                    *any = list_queues("'{query.in}'");
        json_auto_t *expected = load_json("{'celadon.delay.10m': true, 'celadon.delay.1s': true, "
                                          "'celadon.delay.queue.q': true, 'celadon.delay.unroutable': true}");

        CHECK(json_object_size(none) == 0 && json_object_size(zero) == 0);
        CHECK(json_equal(fixed, expected));
        CHECK_INT(json_object_size(any), 28);
}

TEST(each_harmful_setting_of_a_policy_is_one_risk)
{
        static const struct {
                const char *pattern, *definition, *words; /* without words, the policy is harmless */
        } cases[] = {
                {".*", "{'expires': 60000}", "deletes the queue"},
                {"56d", "{'expires': 60000}",
                 "\"celadon.delay.56d\": \"expires\" is set by the policy \"p\""},
                {"queue.q", "{'expires': 60000}", "rabbitmqctl set_policy"},
                {"10m", "{'message-ttl': 599999}", "arrive early"},
                {"10m", "{'message-ttl': 600000}", NULL},
                {"queue.q", "{'message-ttl': 1}", NULL},
                {"unroutable", "{'message-ttl': 600000}", "deletes the delayed messages"},
                {".*", "{'max-length': 5}", "refuses"},
                {".*", "{'max-length-bytes': 5}", "exclude the queues"},
                {".*", "{'max-length': 1000000000, 'overflow': 'reject-publish'}", NULL},
                {".*", "{'overflow': 'drop-head'}", "at most once"},
                {"unroutable", "{'overflow': 'drop-head'}", NULL},
                {"^q$", "{'expires': 60000}", NULL},
        };
        scene s;

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                CHECK_INT(judge_policy(&s, "[]", "10m", cases[i].pattern, cases[i].definition),
                          cases[i].words != NULL);
                if (!cases[i].words || !strstr(s.lines, cases[i].words))
                        CHECK_STR(s.lines, cases[i].words ? cases[i].words : "");
        }
}

TEST(a_policy_counts_only_where_delays_are_used)
{
        scene s;

        CHECK_INT(judge_policy(&s, "[{'name': 'celadon.delay.mine'}]", NULL, ".*", "{'expires': 1}"), 0);
        CHECK_INT(judge_policy(&s, "[{'name': 'celadon.delay.1s'}]", NULL, ".*", "{'expires': 1}"), 1);
        CHECK_INT(judge_policy(
                          &s, "[{'name': 'celadon.delay.1s', 'effective_policy_definition': {'expires': 1}}]",
                          NULL, NULL, NULL),
                  1);
        CHECK_INT(s.findings.n[BRIDGE_UNSEEN], 0);
        CHECK_INT(judge_policy(&s, "[]", "10m", NULL, NULL), 0);
        CHECK_INT(s.findings.n[BRIDGE_UNSEEN], 1);
}

TEST(overdue_messages_are_a_risk_only_with_a_visible_cause)
{
        static const struct {
                const char *queues, *words; /* without words, there is no risk */
                size_t backlogs;
        } cases[] = {
                {"[{'name': 'celadon.delay.queue.q', 'messages': 31}, {'name': 'q'}]", NULL, 0},
                {"[{'name': 'celadon.delay.queue.q', 'messages': 32}, {'name': 'q'}]", NULL, 1},
                {"[{'name': 'celadon.delay.queue.q', 'messages': 0}]", NULL, 0},
                {"[{'name': 'celadon.delay.queue.q', 'messages': 40}]", "\"q\" does not exist", 0},
                {"[{'name': 'celadon.delay.queue.q', 'messages': 1}, {'name': 'q', 'messages': 5, "
                 "'arguments': {'x-max-length': 5, 'x-overflow': 'reject-publish'}}]",
                 "\"q\" is full", 0},
                {"[{'name': 'celadon.delay.queue.q', 'messages': 1}, {'name': 'q', 'messages': 5, 'messages_unacknowledged': 1, "
                 "'arguments': {'x-max-length': 5, 'x-overflow': 'reject-publish'}}]",
                 NULL, 0},
                {"[{'name': 'celadon.delay.queue.q', 'messages': 1}, {'name': 'q', 'messages': 5, "
                 "'arguments': {'x-max-length': 5, 'x-overflow': 'drop-head'}}]",
                 NULL, 0},
                {"[{'name': 'celadon.delay.1s', 'messages': 900, 'messages_dlx': 31}]", NULL, 0},
                {"[{'name': 'celadon.delay.1s', 'messages': 900, 'messages_dlx': 32}]", NULL, 1},
                {"[{'name': 'celadon.delay.2s', 'messages': 1, 'messages_dlx': 1}]",
                 "the exchange of that name", 0},
                {"[{'name': 'celadon.delay.unroutable', 'messages': 1}]", "bus move", 0},
                {"[{'name': 'celadon.delay.unroutable'}, {'name': 'q', 'messages_dlx': 99}]", NULL, 0},
        };
        scene s;

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                scene_init(&s, cases[i].queues);
                s.view.exchanges = load_json("[{'name': 'celadon.delay.1s'}]");
                s.view.exchanges_named = bridge_name_queues(s.view.exchanges);
                json_auto_t *backlogs = bridge_judge_delayed_counts(&s.findings, &s.view);

                CHECK_INT(s.findings.n[BRIDGE_RISK], cases[i].words != NULL);
                CHECK(!cases[i].words || strstr(s.lines, cases[i].words));
                CHECK_INT(json_object_size(backlogs), cases[i].backlogs);
                bridge_broker_view_fini(&s.view);
        }
}

TEST(a_backlog_is_a_risk_unless_it_shrinks)
{
        json_auto_t *backlogs =
                load_json("{'celadon.delay.1s': 50, 'celadon.delay.2s': 50, 'celadon.delay.3s': 50, "
                          "'celadon.delay.queue.q': 50}");
        scene s;

        scene_init(
                &s,
                "[{'name': 'celadon.delay.1s', 'messages_dlx': 49}, {'name': 'celadon.delay.2s', 'messages_dlx': 50}, "
                "{'name': 'celadon.delay.queue.q', 'messages': 60}]");
        bridge_update_backlogs(backlogs, &s.view);
        bridge_judge_backlogs(&s.findings, backlogs, 12000);
        CHECK_INT(s.findings.n[BRIDGE_RISK], 2);
        CHECK(strstr(
                s.lines,
                "\"celadon.delay.2s\": 50 delayed messages are overdue, and that number has not fallen for 12s, so the step"));
        CHECK(strstr(
                s.lines,
                "\"celadon.delay.queue.q\": 60 delayed messages are overdue, and that number has not fallen for 12s: check"));
        bridge_broker_view_fini(&s.view);
}
