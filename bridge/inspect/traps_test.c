/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/traps.h"

#include "bridge/inspect/management.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

typedef struct told {
        char lines[2048];
} told;

static void on_finding(bridge_gravity gravity, const char *line, void *arg)
{
        told *t = arg;
        size_t n = strlen(t->lines);

        snprintf(t->lines + n, sizeof(t->lines) - n, "%s: %s\n", bridge_gravity_name(gravity), line);
}

static unsigned count(const bridge_findings *findings)
{
        return findings->n[BRIDGE_WRONG] + findings->n[BRIDGE_RISK];
}

static unsigned judge(const bridge_queue_use *use, const char *queue, int major, told *t)
{
        json_t *json = json_loads(queue, 0, NULL);
        bridge_findings findings = {.on_finding = on_finding, .arg = t};

        CHECK(json);
        *t = (told){0};
        bridge_judge_queue(&findings, use, json, major);
        bridge_judge_counts(&findings, use, json, json_integer_value(json_object_get(json, "messages")),
                            json_integer_value(json_object_get(json, "consumers")));
        json_decref(json);
        return count(&findings);
}

static const bridge_queue_use source = {.name = "q", .consumed = true, .hold_ms = 60000};

#define CHECK_TOLD(t, part) CHECK(strstr((t).lines, part) != NULL)

TEST(a_sound_queue_is_no_finding)
{
        told t;

        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"messages\": 9, "
                        "\"arguments\": {}}",
                        3, &t),
                  0);
        CHECK_INT(judge(&(bridge_queue_use){.name = "d", .held = true},
                        "{\"type\": \"classic\", \"durable\": true, \"consumers\": 0, \"messages\": 0}", 4,
                        &t),
                  0);
        CHECK_STR(t.lines, "");
}

TEST(what_deletes_dead_letters_and_parked_events_is_told_with_what_keeps_them)
{
        const bridge_queue_use dead = {.name = "celadon.dead.x", .held = true};
        const bridge_queue_use parked = {.name = "celadon.park.1m", .held = true, .park_ms = 60000};
        told t;

        CHECK_INT(judge(&dead,
                        "{\"durable\": true, \"policy\": \"all\", \"effective_policy_definition\": "
                        "{\"message-ttl\": 3600000, \"expires\": 7200000}}",
                        3, &t),
                  2);
        CHECK_TOLD(t, "after 2h without use, it is deleted by the policy \"all\": rabbitmqctl set_policy");
        CHECK_TOLD(t, "after 1h, dead letters are deleted by the policy \"all\": rabbitmqctl set_policy "
                      "--priority 100 --apply-to queues celadon '^celadon\\.'");
        CHECK_INT(
                judge(&parked,
                      "{\"type\": \"quorum\", \"durable\": true, \"arguments\": {\"x-message-ttl\": 60000}, "
                      "\"effective_policy_definition\": {\"message-ttl\": 3600000}}",
                      3, &t),
                0);
        CHECK_INT(
                judge(&parked,
                      "{\"type\": \"quorum\", \"durable\": true, \"arguments\": {\"x-message-ttl\": 60000}, "
                      "\"effective_policy_definition\": {\"message-ttl\": 1000}}",
                      3, &t),
                1);
        CHECK_TOLD(t, "after 1s, delayed events are retried too early");
}

TEST(a_policy_that_deletes_what_waits_in_a_source_is_a_risk)
{
        told t;

        CHECK_INT(judge(&source,
                        "{\"durable\": true, \"consumers\": 1, \"policy\": \"all\", "
                        "\"effective_policy_definition\": {\"message-ttl\": 120000, \"expires\": 600000}}",
                        3, &t),
                  2);
        CHECK_TOLD(t, "risk: queue \"q\": after 10m without use, it is deleted by the policy \"all\"");
        CHECK_TOLD(t, "risk: queue \"q\": after 2m, events that wait during an API outage are deleted by the "
                      "policy \"all\": rabbitmqctl set_policy --priority 100 --apply-to queues keep-q '^q$'");
        CHECK_INT(judge(&source,
                        "{\"durable\": true, \"consumers\": 1, \"arguments\": {\"x-message-ttl\": 120000}}",
                        3, &t),
                  0);
}

TEST(a_route_misses_what_a_stream_gets_while_it_is_away)
{
        told t;

        CHECK_INT(judge(&source, "{\"type\": \"stream\", \"durable\": true, \"consumers\": 1}", 4, &t), 1);
        CHECK_TOLD(t, "wrong: queue \"q\": it is a stream");
        CHECK_INT(judge(&(bridge_queue_use){.name = "s"}, "{\"type\": \"stream\", \"consumers\": 1}", 4, &t),
                  0);
}

TEST(a_quorum_queue_of_rabbitmq_4_drops_what_came_back_20_times)
{
        told t;

        CHECK_INT(judge(&source, "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1}", 4, &t), 1);
        CHECK_TOLD(t, "risk: queue \"q\": a quorum queue with delivery-limit 20 (RabbitMQ 4's default)");
        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, "
                        "\"effective_policy_definition\": "
                        "{\"delivery-limit\": 3}}",
                        3, &t),
                  1);
        CHECK_TOLD(t, "delivery-limit 3 and");
        CHECK_TOLD(t, "set delivery-limit to 1000000000, or a dead-letter-exchange, by policy");
        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                        "{\"x-delivery-limit\": 20}, \"effective_policy_definition\": {\"delivery-limit\": "
                        "1000000000}}",
                        4, &t),
                  1);
        CHECK_TOLD(t, "set a dead-letter-exchange by policy; the limit comes from the queue argument");
        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                        "{\"x-delivery-limit\": -1}}",
                        4, &t),
                  0);
        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                        "{\"x-delivery-limit\": -1}}",
                        3, &t),
                  1);
        CHECK_TOLD(t, "drops messages that are requeued once");
        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                        "{\"x-delivery-limit\": 1000000000}}",
                        4, &t),
                  0);
}

TEST(a_quorum_queue_drops_dead_letters_that_are_looked_at_if_its_limit_is_below_that_of_their_renewal)
{
        const bridge_queue_use letters = {.name = "q", .held = true};
        const bridge_queue_use parked = {.name = "q", .held = true, .park_ms = 1000};
        static const char few[] =
                "{\"type\": \"quorum\", \"durable\": true, \"arguments\": {\"x-delivery-limit\": 9}}";
        told t;

        CHECK_INT(judge(&letters, few, 4, &t), 1);
        CHECK_TOLD(
                t,
                "delivery-limit 9 and no dead-letter exchange drops messages that are requeued that often, for example by");
        CHECK_INT(judge(&parked, few, 4, &t), 0);
        CHECK_INT(judge(&letters, "{\"type\": \"quorum\", \"durable\": true}", 4, &t), 0);
}

TEST(delayed_retries_break_an_order)
{
        const bridge_queue_use ordered = {.name = "q", .consumed = true, .ordered = true};
        static const char queue[] =
                "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                "{\"x-delivery-limit\": 1000000000}, \"effective_policy_definition\": "
                "{\"delayed-retry-type\": \"all\"}}";
        told t;

        CHECK_INT(judge(&source, queue, 4, &t), 0);
        CHECK_INT(judge(&ordered, queue, 4, &t), 1);
        CHECK_TOLD(t, "with delayed-retry-type all, requeued events are overtaken");
        CHECK_INT(judge(&(bridge_queue_use){.name = "dead", .held = true}, queue, 4, &t), 1);
        CHECK_TOLD(t, "are hidden from the next command");
}

static unsigned judge_replicas(const bridge_queue_use *use, const char *members, const char *nodes)
{
        json_auto_t *queue =
                json_pack("{s:s, s:o}", "type", "quorum", "members", json_loads(members, 0, NULL));
        json_auto_t *cluster = json_loads(nodes, 0, NULL);
        told t = {0};
        bridge_findings findings = {.on_finding = on_finding, .arg = &t};

        bridge_judge_replicas(&findings, use, queue, cluster);
        return count(&findings);
}

TEST(one_replica_is_a_risk_only_in_a_cluster)
{
        CHECK_INT(judge_replicas(&source, "[\"a\"]", "[{}, {}, {}]"), 1);
        CHECK_INT(judge_replicas(&source, "[\"a\"]", "[{}]"), 0);
        CHECK_INT(judge_replicas(&source, "[\"a\", \"b\", \"c\"]", "[{}, {}, {}]"), 0);
        CHECK_INT(judge_replicas(&(bridge_queue_use){.name = "foreign"}, "[\"a\"]", "[{}, {}, {}]"), 0);
}

TEST(two_replicas_are_a_risk_only_if_the_cluster_has_a_third_node)
{
        CHECK_INT(judge_replicas(&source, "[\"a\", \"b\"]", "[{}, {}, {}]"), 1);
        CHECK_INT(judge_replicas(&source, "[\"a\", \"b\"]", "[{}, {}]"), 0);
        CHECK_INT(judge_replicas(&source, "[\"a\", \"b\", \"c\"]", "[{}, {}, {}, {}, {}]"), 0);
}

TEST(unknown_replicas_are_not_a_risk)
{
        CHECK_INT(judge_replicas(&source, "[]", "[{}, {}, {}]"), 0);
}

TEST(a_consumer_timeout_that_is_too_short_is_wrong)
{
        told t;

        CHECK_INT(
                judge(&source,
                      "{\"durable\": true, \"consumers\": 1, \"arguments\": {\"x-consumer-timeout\": 60000}}",
                      3, &t),
                1);
        CHECK_TOLD(t, "wrong: queue \"q\": consumer-timeout is 1m, but its route may hold an event for 1m: "
                      "set consumer-timeout to at least 11m");
}

static void check_circle(const char *queues, const char *expected)
{
        json_t *json = json_loads(queues, 0, NULL), *named = bridge_name_queues(json);
        told t = {0};
        bridge_findings findings = {.on_finding = on_finding, .arg = &t};

        CHECK(json && named);
        bridge_judge_circle(&findings, &source, named);
        CHECK_INT(count(&findings), *expected ? 1 : 0);
        CHECK_TOLD(t, expected);
        json_decref(named);
        json_decref(json);
}

#define DEAD_TO(name, to)    \
        "{\"name\": \"" name \
        "\", \"arguments\": {\"x-dead-letter-exchange\": \"\", \"x-dead-letter-routing-key\": \"" to "\"}}"

TEST(a_circle_of_dead_letters_is_found_however_long_it_is)
{
        check_circle("[" DEAD_TO("q", "q") "]", "wrong: queue \"q\": it dead-letters to itself");
        check_circle("[" DEAD_TO("b", "q") ", " DEAD_TO("a", "b") ", " DEAD_TO("q", "a") "]",
                     "risk: queue \"q\": messages that it dead-letters to \"a\" return to it");
        check_circle("[" DEAD_TO("q", "a") ", " DEAD_TO("a", "b") ", " DEAD_TO("b", "a") "]", "");
        check_circle("[" DEAD_TO("q", "gone") "]", "");
        check_circle("[]", "");
}

TEST(dead_lettering_at_most_once_is_a_risk)
{
        told t;

        CHECK_INT(judge(&source,
                        "{\"durable\": true, \"consumers\": 1, \"arguments\": {\"x-dead-letter-exchange\": "
                        "\"x\"}}",
                        3, &t),
                  1);
        CHECK_TOLD(t, "risk: queue \"q\": it dead-letters at most once");
        CHECK_INT(judge(&source,
                        "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                        "{\"x-dead-letter-exchange\": "
                        "\"x\", \"x-dead-letter-strategy\": \"at-least-once\", \"x-overflow\": "
                        "\"reject-publish\"}}",
                        3, &t),
                  0);
        CHECK_INT(
                judge(&source,
                      "{\"type\": \"quorum\", \"durable\": true, \"consumers\": 1, \"arguments\": "
                      "{\"x-dead-letter-exchange\": "
                      "\"x\", \"x-dead-letter-strategy\": \"at-least-once\", \"x-overflow\": "
                      "\"reject-publish\"}, \"effective_policy_definition\": {\"overflow\": \"drop-head\"}}",
                      3, &t),
                1);
}

TEST(mirrors_queues_that_do_not_last_and_those_that_drop_are_risks)
{
        told t;

        CHECK_INT(judge(&source,
                        "{\"durable\": false, \"consumers\": 1, \"arguments\": {\"x-max-length\": 5}, "
                        "\"effective_policy_definition\": {\"ha-mode\": \"all\"}}",
                        3, &t),
                  3);
        CHECK_TOLD(t, "classic mirrored");
        CHECK_TOLD(t, "not durable");
        CHECK_TOLD(t, "drops the oldest");
}

TEST(queues_of_notifiers_that_nobody_reads_grow_for_ever)
{
        static const bridge_queue_use known = {.name = "versioned_notifications.error"},
                                      plain = {.name = "notifications.info"}, other = {.name = "other"};
        told t;

        CHECK(bridge_is_notification_queue("notifications.info"));
        CHECK(!bridge_is_notification_queue("notifications.info.x"));
        CHECK_INT(judge(&known, "{\"durable\": true, \"consumers\": 0, \"messages\": 1234}", 3, &t), 1);
        CHECK_TOLD(t, "wrong: queue \"versioned_notifications.error\": 1234 messages, and no consumer");
        CHECK_INT(judge(&known, "{\"durable\": true, \"consumers\": 0, \"messages\": 1}", 3, &t), 1);
        CHECK_TOLD(t, "wrong: queue \"versioned_notifications.error\": 1 messages, and no consumer");
        CHECK_INT(judge(&plain, "{\"durable\": true, \"consumers\": 0, \"messages\": 3}", 3, &t), 1);
        CHECK_TOLD(t, "wrong: queue \"notifications.info\": 3 messages, and no consumer");
        CHECK_INT(judge(&known, "{\"durable\": true, \"consumers\": 1, \"messages\": 1234}", 3, &t), 0);
        CHECK_INT(judge(&known,
                        "{\"durable\": true, \"consumers\": 0, \"messages\": 1234, "
                        "\"effective_policy_definition\": {\"max-length\": 10000}}",
                        3, &t),
                  0);
        CHECK_INT(judge(&other, "{\"durable\": true, \"consumers\": 0, \"messages\": 2}", 3, &t), 1);
        CHECK_TOLD(
                t,
                "risk: queue \"other\": 2 messages, and no consumer: the queue may belong to another configuration or program; check that its consumer is running");
        CHECK_INT(judge(&source, "{\"durable\": true, \"consumers\": 0, \"messages\": 2}", 3, &t), 1);
        CHECK_TOLD(t, "is the bridge running?");
}

TEST(nodes_that_take_no_messages_or_do_not_see_each_other_are_wrong)
{
        told t = {0};
        bridge_findings findings = {.on_finding = on_finding, .arg = &t};
        json_t *nodes = json_loads(
                "[{\"name\": \"a\", \"mem_alarm\": true, \"disk_free_alarm\": false, \"partitions\": []}, "
                "{\"name\": \"b\", \"disk_free_alarm\": true, \"partitions\": [\"a\"]}, {}]",
                0, NULL);

        bridge_judge_nodes(&findings, nodes);
        CHECK_INT(count(&findings), 3);
        CHECK_TOLD(t, "wrong: RabbitMQ's node a has a memory alarm");
        CHECK_TOLD(t, "wrong: RabbitMQ's node b has a disk alarm");
        CHECK_TOLD(t, "wrong: RabbitMQ's node b is in a network partition");
        json_decref(nodes);
}

TEST(an_unreachable_node_is_a_risk_and_explains_a_queue_without_statistics)
{
        told t = {0};
        bridge_findings findings = {.on_finding = on_finding, .arg = &t};
        json_auto_t *nodes = json_pack("[{s:s, s:b}]", "name", "a", "running", true);
        json_auto_t *reported = json_pack("{s:{}}", "effective_policy_definition");
        json_auto_t *unreported = json_object();

        CHECK(!bridge_queue_is_cut_off(unreported, nodes));
        json_array_append_new(nodes, json_pack("{s:s, s:b}", "name", "b", "running", false));
        CHECK(bridge_queue_is_cut_off(unreported, nodes) && !bridge_queue_is_cut_off(reported, nodes));
        bridge_judge_nodes(&findings, nodes);
        CHECK_INT(count(&findings), 1);
        CHECK_TOLD(t, "risk: RabbitMQ's node b is down");
}

TEST(quorum_queues_of_several_nodes_want_a_rabbitmq_that_finds_their_new_leader)
{
        static const struct {
                const char *version;
                unsigned members, findings;
        } cases[] = {{"3.8.9", 3, 0},  {"3.8.10", 3, 1}, {"3.10.8", 3, 1}, {"3.10.8", 1, 0},
                     {"3.12.4", 3, 1}, {"3.12.5", 3, 0}, {"4.0.1", 3, 0},  {"", 3, 0}};
        told t = {0};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                json_t *queues = json_loads(
                        cases[i].members == 1
                                ? "[{\"type\": \"quorum\", \"members\": [\"a\"]}]"
                                : "[{}, {\"type\": \"quorum\", \"members\": [\"a\", \"b\", \"c\"]}]",
                        0, NULL);

                bridge_findings findings = {.on_finding = on_finding, .arg = &t};

                bridge_judge_version(&findings, cases[i].version, queues);
                CHECK_INT(count(&findings), cases[i].findings);
                json_decref(queues);
        }
        CHECK_TOLD(t, "risk: RabbitMQ 3.10.8: when the node");
}
