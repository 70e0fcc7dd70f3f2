/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/config.h"
#include "test.h"

#include <celadon/error.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* A whole configuration around a piece of one. Pieces begin in line 2, column 1. */
#define TRANSPORT "transport: rabbit://guest:guest@127.0.0.1:5672/\n"
#define ROUTE(rest)                                                                                         \
        TRANSPORT                                                                                           \
        "routes:\n- {name: a, from: {notifications: {shared_queues: true}}, to: {url: 'http://h/'},\n" rest \
        "}\n"
#define FROM(rest) \
        TRANSPORT "routes:\n- {name: a, to: {url: 'http://h/'}, from: {notifications:\n" rest "}}\n"
#define TO(rest) \
        TRANSPORT "routes:\n- {name: a, from: {notifications: {shared_queues: true}}, to:\n" rest "}\n"
#define TWO(first, second) \
        TRANSPORT "routes:\n- {to: {url: 'http://h/'}, " first "}\n- {to: {url: 'http://h/'}, " second "}\n"

typedef struct fixture {
        bridge_config *config;
        char lines[16384]; /* the errors, each with a newline */
        unsigned lines_n;
        int result;
} fixture;

static void on_error(const char *line, void *arg)
{
        fixture *f = arg;
        size_t used = strlen(f->lines);

        f->lines_n++;
        snprintf(f->lines + used, sizeof(f->lines) - used, "%s\n", line);
}

static void fixture_parse(fixture *f, const char *text)
{
        *f = (fixture){0};
        f->result = bridge_config_parse("f", text, strlen(text), on_error, f, &f->config);
}

static void fixture_free(fixture *f)
{
        f->config = bridge_config_free(f->config);
}

typedef struct bad_snippet {
        const char *text;
        const char *errors;
} bad_snippet;

static void check_refused(const bad_snippet *snippets, size_t n)
{
        for (size_t i = 0; i < n; i++) {
                fixture f;

                fixture_parse(&f, snippets[i].text);
                CHECK_STR(f.lines, snippets[i].errors);
                CHECK_INT(f.result, CEL_EINVAL);
                CHECK(!f.config);
        }
}

#define CHECK_REFUSED(snippets) check_refused(snippets, sizeof(snippets) / sizeof((snippets)[0]))

/* Parsing must succeed. */
static void check_accepted(const char *text)
{
        fixture f;

        fixture_parse(&f, text);
        CHECK_STR(f.lines, "");
        CHECK_INT(f.result, 0);
        fixture_free(&f);
}

static const char whole[] =
        "transport: rabbit://guest:guest@127.0.0.1:5672/\n"
        "drain: 10s\n"
        "routes:\n"
        "  - name: instances\n"
        "    from:\n"
        "      notifications: {exchange: nova, topics: [notifications, versioned], priorities: [info, "
        "error],\n"
        "                      pool: celadon, durable: true, auto_delete: true}\n"
        "    match: {event_type: \"compute.instance.*\", priority: [info, ERR*]}\n"
        "    to: {url: \"http://127.0.0.1:8080/events\", method: PUT, timeout: 2.5s,\n"
        "         headers: {X-Source: celadon, Authorization: Bearer x}, ca_file: /etc/passwd}\n"
        "    concurrency: 32\n"
        "    max_attempts: 5\n"
        "    max_age: 72h\n"
        "    retry_after_max: 0s\n"
        "    hold_max: 0s\n"
        "    breaker: {open: 1s, cap: 1h}\n"
        "    backoff: {base: 250ms, cap: 2m}\n"
        "    max_message: 1MiB\n"
        "    dead_letter: {queue: graveyard}\n";

TEST(every_key_arrives_in_its_member)
{
        const bridge_route_config *route;
        fixture f;

        fixture_parse(&f, whole);
        CHECK_STR(f.lines, "");
        CHECK_INT(f.result, 0);
        CHECK_STR(f.config->transport, "rabbit://guest:guest@127.0.0.1:5672/");
        CHECK_INT(f.config->drain_ms, 10000);
        CHECK_INT(f.config->routes_n, 1);
        route = f.config->routes[0];
        CHECK_STR(route->name, "instances");
        CHECK_STR(route->from.exchange, "nova");
        CHECK_STR(route->from.topics[1], "versioned");
        CHECK(!route->from.topics[2]);
        CHECK_STR(route->from.priorities[0], "info");
        CHECK_STR(route->from.priorities[1], "error");
        CHECK(!route->from.priorities[2]);
        CHECK_STR(route->from.pool, "celadon");
        CHECK(route->from.durable);
        CHECK(route->from.auto_delete);
        CHECK_STR(route->match.event_types[0], "compute.instance.*");
        CHECK(!route->match.publisher_ids);
        CHECK_STR(route->match.priorities[1], "ERR*");
        CHECK_STR(route->to.url, "http://127.0.0.1:8080/events");
        CHECK_STR(route->to.method, "PUT");
        CHECK_INT(route->to.timeout_ms, 2500);
        CHECK_INT(route->to.headers_n, 2);
        CHECK_STR(route->to.headers[1].name, "Authorization");
        CHECK_STR(route->to.headers[1].value, "Bearer x");
        CHECK_STR(route->to.connect.ca_file, "/etc/passwd");
        CHECK_INT(route->concurrency, 32);
        CHECK_INT(route->attempts_max, 5);
        CHECK_INT(route->age_ms_max, 72 * 3600 * 1000);
        CHECK_INT(route->retry_after_ms_max, 0);
        CHECK_INT(route->hold_ms_max, 0);
        CHECK_INT(route->open_ms_base, 1000);
        CHECK_INT(route->open_ms_cap, 3600 * 1000);
        CHECK_INT(route->backoff_ms_base, 250);
        CHECK_INT(route->backoff_ms_cap, 120000);
        CHECK_INT(route->message_bytes_max, 1048576);
        CHECK_STR(route->dead_letter_queue, "graveyard");
        fixture_free(&f);
}

TEST(defaults_fill_what_is_left_out_and_pass_every_check)
{
        const bridge_route_config *route;
        fixture f;

        fixture_parse(&f, TO("{url: 'https://[::1]:8443/x?y=z'}"));
        CHECK_STR(f.lines, "");
        route = f.config->routes[0];
        CHECK_INT(f.config->drain_ms, 30000);
        CHECK_STR(route->from.exchange, "openstack");
        CHECK_STR(route->from.topics[0], "notifications");
        CHECK(!route->from.topics[1]);
        CHECK_STR(route->from.priorities[0], "audit");
        CHECK_STR(route->from.priorities[6], "sample");
        CHECK(!route->from.priorities[7]);
        CHECK(!route->from.pool);
        CHECK(!route->from.durable);
        CHECK(!route->from.auto_delete);
        CHECK(!route->match.event_types);
        CHECK_STR(route->to.method, "POST");
        CHECK_INT(route->to.timeout_ms, 30000);
        CHECK_INT(route->to.headers_n, 0);
        CHECK(!route->to.connect.ca_file);
        CHECK_INT(route->concurrency, 16);
        CHECK_INT(route->attempts_max, 12);
        CHECK_INT(route->age_ms_max, 24 * 3600 * 1000);
        CHECK_INT(route->retry_after_ms_max, 3600 * 1000);
        CHECK_INT(route->hold_ms_max, 60000);
        CHECK_INT(route->open_ms_base, 5000);
        CHECK_INT(route->open_ms_cap, 60 * 1000);
        CHECK_INT(route->backoff_ms_base, 1000);
        CHECK_INT(route->backoff_ms_cap, 3600 * 1000);
        CHECK_INT(route->message_bytes_max, 16777216);
        CHECK_STR(route->dead_letter_queue, "celadon.dead.a");
        CHECK_INT(bridge_route_hold_ms_max(route), 60000 + 30000);
        fixture_free(&f);
}

TEST(values_at_their_limits_are_accepted)
{
        check_accepted("drain: 0s\n" ROUTE(""));
        check_accepted(ROUTE("breaker: {open: 10m}")); /* above the default of `cap` */
        check_accepted("drain: 10m\n" ROUTE("concurrency: 20000, max_attempts: 1, max_message: 128MiB"));
        check_accepted(
                TRANSPORT
                "routes:\n- {name: a, from: {notifications: {shared_queues: true}}, to: {url: 'http://h/', timeout: 1ms},\n"
                "concurrency: 1, max_attempts: 1000, backoff: {base: 1ms, cap: 1ms}, max_message: 1}\n");
}

TEST(an_unknown_key_is_named_with_the_one_that_was_meant)
{
        static const bad_snippet snippets[] = {
                {TO("{url: 'http://h/',\nurls: x}"),
                 "f:5:1: unknown key \"urls\" in \"to\", did you mean \"url\"?\n"},
                {"transpots: x\n" ROUTE(""),
                 "f:1:1: unknown key \"transpots\" at the top, did you mean \"transports\"?\n"},
                {ROUTE("match: {payload: x}"), "f:4:9: unknown key \"payload\" in \"match\". Known keys: "
                                               "event_type, publisher_id, priority\n"},
                {ROUTE("backoff: {max: 1s}"),
                 "f:4:11: unknown key \"max\" in \"backoff\". Known keys: base, cap, schedule\n"},
                {ROUTE("dead_letter: {name: x}"),
                 "f:4:15: unknown key \"name\" in \"dead_letter\". Known keys: queue, copy\n"},
                {FROM("{topic: [a]}"),
                 "f:4:2: unknown key \"topic\" in \"notifications\", did you mean \"topics\"?\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_key_from_another_tool_gets_the_name_of_our_key)
{
        static const bad_snippet snippets[] = {
                {ROUTE("retries: 3"),
                 "f:4:1: unknown key \"retries\" in a route; set \"max_attempts\" in the route, which "
                 "includes the first attempt, or \"max_age\" to limit the time\n"},
                {FROM("{prefetch: 10}"),
                 "f:4:2: unknown key \"prefetch\" in \"notifications\"; set "
                 "\"concurrency\" in the route: the prefetch count follows from it\n"},
                {"DLQ: x\n" ROUTE(""),
                 "f:1:1: unknown key \"DLQ\" at the top; set \"dead_letter: {queue: NAME}\" in the route\n"},
                {ROUTE("circuit-breaker: {}"),
                 "f:4:1: unknown key \"circuit-breaker\" in a route; set \"breaker\" in the route\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_key_at_the_wrong_place_is_told_where_it_belongs)
{
        static const bad_snippet snippets[] = {
                {ROUTE("timeout: 3s"), "f:4:1: unknown key \"timeout\" in a route; it belongs in \"to\"\n"},
                {ROUTE("context: true"),
                 "f:4:1: unknown key \"context\" in a route; it belongs in \"from.rpc\" or \"to\"\n"},
                {ROUTE("url: 'http://h/'"),
                 "f:4:1: unknown key \"url\" in a route; it belongs in \"to\" or \"to.proxy\"\n"},
                {ROUTE("exchange: e"),
                 "f:4:1: unknown key \"exchange\" in a route; it belongs in \"from.notifications\" or \"from.binding\" or \"from.rpc\"\n"},
                {"url: x\n" ROUTE(""),
                 "f:1:1: unknown key \"url\" at the top; it belongs in \"http\" or \"routes.to\" or \"routes.to.proxy\"\n"},
                {ROUTE("pool: p"),
                 "f:4:1: unknown key \"pool\" in a route; it belongs in \"from.notifications\"\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(verdicts_can_be_changed_by_profile_and_by_status)
{
        const bridge_verdict_config *verdicts;
        fixture f;

        fixture_parse(&f, ROUTE("profile: knative, status: {404: reject, '409': ok, 5xx: retry}"));
        CHECK_STR(f.lines, "");
        verdicts = &f.config->routes[0]->verdicts;
        CHECK_STR(verdicts->profile, "knative");
        CHECK_INT(verdicts->rules_n, 3);
        CHECK_INT(bridge_verdict_of_status(verdicts, 404).class, BRIDGE_REJECT);
        CHECK_INT(bridge_verdict_of_status(verdicts, 409).class, BRIDGE_OK);
        CHECK_INT(bridge_verdict_of_status(verdicts, 503).class, BRIDGE_RETRY);
        CHECK_INT(bridge_verdict_of_status(verdicts, 408).class, BRIDGE_RETRY);
        fixture_free(&f);
}

TEST(a_verdict_that_there_is_not_is_refused_with_those_that_there_are)
{
        static const bad_snippet snippets[] = {
                {ROUTE("profile: native"),
                 "f:4:10: \"profile\" is \"native\"; use default, knative, standard-webhooks, eventgrid, any-non-2xx or never-reject\n"},
                {ROUTE("status: {404: drop}"), "f:4:15: the verdict on status 404 is \"drop\"; use "
                                               "ok, retry, free, throttle, auth, "
                                               "reject or route\n"},
                {ROUTE("status: {404: [ok]}"),
                 "f:4:15: the verdict on status 404 must be text, not a list\n"},
                {ROUTE("status: {6xx: ok, 99: ok, 4x4: ok, 40x: ok}"),
                 "f:4:10: \"6xx\" is not an HTTP status; use 200 to 599, or 2xx, 3xx, 4xx or 5xx\n"
                 "f:4:19: \"99\" is not an HTTP status; use 200 to 599, or 2xx, 3xx, 4xx or 5xx\n"
                 "f:4:27: \"4x4\" is not an HTTP status; use 200 to 599, or 2xx, 3xx, 4xx or 5xx\n"
                 "f:4:36: \"40x\" is not an HTTP status; use 200 to 599, or 2xx, 3xx, 4xx or 5xx\n"},
                {ROUTE("breaker: {open: 2s, cap: 1s}"), "f:4:10: \"open\" (2s) is above \"cap\" (1s); lower "
                                                        "\"open\" or raise \"cap\"\n"},
                {ROUTE("status: 404"), "f:4:9: \"status\" must be a mapping, not text\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_misspelt_key_is_not_missing_as_well)
{
        static const bad_snippet snippets[] = {
                {TRANSPORT "routes:\n- {nam: a, from: {notifications: {}}, to: {url: 'http://h/'}}\n",
                 "f:3:4: unknown key \"nam\" in a route, did you mean \"name\"?\n"},
                {TO("{urls: 'http://h/'}"), "f:4:2: unknown key \"urls\" in \"to\", did you mean \"url\"?\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_missing_key_is_reported_where_it_should_be)
{
        static const bad_snippet snippets[] = {
                {"drain: 1s\n", "f:1:1: missing required key \"transport\" at the top\n"
                                "f:1:1: missing required key \"routes\" at the top\n"},
                {TRANSPORT "routes:\n  - match: {}\n", "f:3:5: missing required key \"name\" in a route\n"
                                                       "f:3:5: missing required key \"from\" in a route\n"
                                                       "f:3:5: missing required key \"to\" in a route\n"},
                {TRANSPORT "routes:\n- name: a\n  from: {}\n  to: {method: PUT}\n",
                 "f:4:9: \"from\" has no source; specify \"notifications\", \"queue\", \"binding\", \"rpc\" or \"schedule\"\n"
                 "f:5:7: missing required key \"url\" in \"to\"\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_key_without_a_value_is_not_a_default)
{
        static const bad_snippet snippets[] = {
                {TRANSPORT "routes:\n", "f:2:8: \"routes\" has no value; it is required\n"},
                {ROUTE("match: "),
                 "f:4:8: \"match\" has no value; add its settings below it, or use {} for the defaults\n"},
                {FROM("{pool: ~}"), "f:4:8: \"pool\" has no value; specify a value or remove the key\n"},
                {"---\n", "f:2:1: the configuration file is empty; add a transport and routes\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_node_of_the_wrong_kind_is_refused)
{
        static const bad_snippet snippets[] = {
                {"just text", "f:1:1: the configuration must be a mapping, not text\n"},
                {"- a\n", "f:1:1: the configuration must be a mapping, not a list\n"},
                {"transport: {}\n"
                 "routes: {}\n",
                 "f:1:12: \"transport\" must be text, not a mapping\n"
                 "f:2:9: \"routes\" must be a list, not a mapping; begin each of its items with \"- \"\n"},
                {TRANSPORT "routes: []\n", "f:2:9: \"routes\" has 0 items; it must have 1 to 10000\n"},
                {TRANSPORT "routes: [a, [b]]\n",
                 "f:2:10: each item of \"routes\" must be a mapping, not text\n"
                 "f:2:13: each item of \"routes\" must be a mapping, not a list\n"},
                {TO("http://h/"), "f:4:1: \"to\" must be a mapping, not text; use {url: …}\n"},
                {TO("{url: [x]}"), "f:4:7: \"url\" must be text, not a list\n"},
                {FROM("{topics: {a: b}}"),
                 "f:4:10: \"topics\" must be a list, not a mapping; begin each of its items with \"- \"\n"},
                {TO("{url: 'http://h/', headers: [X-A]}"),
                 "f:4:29: \"headers\" must be a mapping, not a list\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(numbers_durations_and_sizes_have_their_ranges)
{
        static const bad_snippet snippets[] = {
                {"drain: 11m\n" ROUTE(""), "f:1:8: \"drain\" is \"11m\"; it must be between 0s and 10m\n"},
                {"drain: 30\n" ROUTE(""),
                 "f:1:8: \"drain\" is \"30\"; use a duration in whole milliseconds, such as 500ms, "
                 "1.5s, 2m or 1h\n"},
                {TO("{url: 'http://h/', timeout: 0ms}"),
                 "f:4:29: \"timeout\" is \"0ms\"; it must be between 1ms and 10m\n"},
                {ROUTE("concurrency: 20001"),
                 "f:4:14: \"concurrency\" is \"20001\"; use a whole number from 1 to 20000\n"},
                {ROUTE("max_attempts: 0"),
                 "f:4:15: \"max_attempts\" is \"0\"; use a whole number from 1 to 1000\n"},
                {ROUTE("max_message: 129MiB"),
                 "f:4:14: \"max_message\" is \"129MiB\"; it must be between 1B and 128MiB\n"},
                {"mem_max: 7MiB\n" ROUTE(""),
                 "f:1:10: \"mem_max\" is \"7MiB\"; it must be between 8MiB and 16384MiB\n"},
                {ROUTE("backoff: {cap: 24.1h}"),
                 "f:4:16: \"cap\" is \"24.1h\"; it must be between 1ms and 24h\n"},
                {ROUTE("backoff: {base: 2h}"),
                 "f:4:17: \"base\" (2h) is above \"cap\" (1h); lower \"base\" or raise \"cap\"\n"},
                {ROUTE("backoff: {cap: 500ms}"),
                 "f:4:16: \"base\" (1s) is above \"cap\" (500ms); lower \"base\" or raise \"cap\"\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(names_of_routes_queues_and_topics_follow_their_rules)
{
        static const bad_snippet snippets[] = {
                {TRANSPORT "routes:\n- {name: a b, from: {notifications: {}}, to: {url: 'http://h/'}}\n",
                 "f:3:10: \"name\" is \"a b\"; use 1 to 64 characters from A-Z a-z 0-9 _ . -\n"},
                {TRANSPORT "routes:\n- {name: '', from: {notifications: {}}, to: {url: 'http://h/'}}\n",
                 "f:3:10: \"name\" must not be empty\n"},
                {TRANSPORT
                 "routes:\n- {name: a1234567890123456789012345678901234567890123456789012345678901234, "
                 "from: {notifications: {shared_queues: true}}, to: {url: 'http://h/'}}\n",
                 "f:3:10: \"name\" is \"a1234567890123456789012345678901234567890123456789012345678...\"; "
                 "use 1 to 64 characters from A-Z a-z 0-9 _ . -\n"},
                {ROUTE("dead_letter: {queue: amq.x}"),
                 "f:4:22: \"queue\" is \"amq.x\", but names that begin with \"amq.\" are reserved by the "
                 "broker; choose another name\n"},
                {FROM("{pool: amq.x}"),
                 "f:4:8: \"pool\" is \"amq.x\", but names that begin with \"amq.\" are reserved "
                 "by the broker; choose another name\n"},
                {FROM("{topics: [a, a]}"), "f:4:14: \"topics\" has \"a\" twice; remove one\n"},
                {FROM("{priorities: [info, warning]}"),
                 "f:4:21: a priority is \"warning\"; use audit, debug, info, warn, error, critical or sample\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_topic_leaves_room_for_the_longest_priority)
{
        char topic[300], text[1024], error[256];
        fixture f;

        memset(topic, 't', sizeof(topic));
        topic[246] = '\0';
        snprintf(text, sizeof(text), FROM("{topics: [%s], pool: p}"), topic);
        check_accepted(text);
        topic[246] = 't';
        topic[247] = '\0';
        snprintf(text, sizeof(text), FROM("{topics: [%s], pool: p}"), topic);
        snprintf(error, sizeof(error),
                 "f:4:11: a topic has 247 bytes; the fixed maximum is 246, so that <topic>.critical "
                 "is a valid queue name\n");
        fixture_parse(&f, text);
        CHECK_STR(f.lines, error);
}

TEST(a_url_is_http_with_a_host_and_without_credentials)
{
#define NO_IPV6 "f:4:7: \"url\" has no IPv6 address between [ and ]; use a URL such as http://[::1]:8080/\n"
#define BAD_HOST                                                                       \
        "f:4:7: \"url\" has an invalid character in its host name; use only letters, " \
        "digits, - and .\n"
        static const bad_snippet snippets[] = {
                {TO("{url: 'ftp://h/'}"), "f:4:7: \"url\" must begin with http:// or https://\n"},
                {TO("{url: h}"), "f:4:7: \"url\" must begin with http:// or https://\n"},
                {TO("{url: 'http://user:secret@h/'}"),
                 "f:4:7: \"url\" must not contain a user name or password, which would appear in logs; "
                 "send an Authorization header instead\n"},
                {TO("{url: 'http:///x'}"),
                 "f:4:7: \"url\" has no host; use a URL such as http://host:8080/\n"},
                {TO("{url: 'http://'}"), "f:4:7: \"url\" has no host; use a URL such as http://host:8080/\n"},
                {TO("{url: 'http://:80/'}"),
                 "f:4:7: \"url\" has no host; use a URL such as http://host:8080/\n"},
                {TO("{url: 'http://?x'}"),
                 "f:4:7: \"url\" has no host; use a URL such as http://host:8080/\n"},
                {TO("{url: 'http://[]/'}"), NO_IPV6},
                {TO("{url: 'http://[::1/'}"), NO_IPV6},
                {TO("{url: 'http://[::g]/'}"), NO_IPV6},
                {TO("{url: 'http://[127.0.0.1]/'}"), NO_IPV6},
                {TO("{url: 'http://[fe80::1%25eth0]/'}"), NO_IPV6},
                {TO("{url: 'http://[0000:0000:0000:0000:0000:0000:0000:0000:0000:0000]/'}"), NO_IPV6},
                {TO("{url: 'http://h%41/'}"), BAD_HOST},
                {TO("{url: 'http://h*/'}"), BAD_HOST},
                {TO("{url: 'http://a,b:80/'}"), BAD_HOST},
                {TO("{url: 'http://a]/'}"), BAD_HOST},
                {TO("{url: 'http://h:0/'}"),
                 "f:4:7: \"url\" has a port that is not a number from 1 to 65535; use a URL "
                 "such as http://host:8080/\n"},
                {TO("{url: 'http://h:/'}"),
                 "f:4:7: \"url\" has a port that is not a number from 1 to 65535; use a URL "
                 "such as http://host:8080/\n"},
                {TO("{url: 'http://h:65536'}"),
                 "f:4:7: \"url\" has a port that is not a number from 1 to 65535; use a URL "
                 "such as http://host:8080/\n"},
                {TO("{url: 'http://[::1]x/'}"),
                 "f:4:7: \"url\" has a port that is not a number from 1 to 65535; use a URL "
                 "such as http://host:8080/\n"},
                {TO("{url: 'http://h/a b'}"),
                 "f:4:7: \"url\" has a space or another character that is not allowed in a URL;"
                 " percent-encode it\n"},
                {TO("{url: 'http://h\\x'}"),
                 "f:4:7: \"url\" has a space or another character that is not allowed in a URL;"
                 " percent-encode it\n"},
                {TO("{url: 'http://h/\xC3\xA9'}"),
                 "f:4:7: \"url\" has a space or another character that is not allowed in a "
                 "URL; percent-encode it\n"},
                {TO("{url: 'http://h/', method: GET}"),
                 "f:4:28: \"method\" is \"GET\", which sends no body, and so needs a \"schedule\"; use POST, PUT, PATCH or DELETE\n"},
                {TO("{url: 'http://h/{key}', method: DELETE, transform: {drop: [/a]}}"),
                 "f:4:52: \"transform\" applies to the request body, but a DELETE with a placeholder in its URL or headers has no body; remove the setting "
                 "or use another method\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(TO("{url: 'HTTPS://h.example:65535/a@b?c=d@e'}"));
        check_accepted(TO("{url: 'http://h'}"));
        check_accepted(TO("{url: 'http://my_host-1.example.:80?%41'}"));
        check_accepted(TO("{url: 'http://[::ffff:127.0.0.1]:80/'}"));
}

TEST(headers_are_well_formed_and_not_the_bridges_own)
{
        static const bad_snippet snippets[] = {
                {TO("{url: 'http://h/', headers: {host: x}}"),
                 "f:4:30: header \"host\" is set by the bridge itself; remove it\n"},
                {TO("{url: 'http://h/', headers: {expect: 100-continue}}"),
                 "f:4:30: header \"expect\" is set by the bridge itself; remove it\n"},
                {TO("{url: 'http://h/', headers: {Idempotency-Key: x}}"),
                 "f:4:47: header \"Idempotency-Key\" is the same for every event, so the API would treat "
                 "all events as duplicates of the first: use a field that identifies the event, such as "
                 "{json:/order}, or remove the header\n"},
                {TO("{url: 'http://h/', headers: {X Y: z}}"),
                 "f:4:30: header \"X Y\" is not a valid header name; use only letters, digits and -\n"},
                {TO("{url: 'http://h/', headers: {'': z}}"),
                 "f:4:30: header \"\" is not a valid header name; use only letters, digits and -\n"},
                {TO("{url: 'http://h/', headers: {X-A: \"secret\\r\\nHost: x\"}}"),
                 "f:4:35: header \"X-A\" has a control character such as CR or LF in its value; remove it\n"},
                {TO("{url: 'http://h/', headers: {X-A: }}"),
                 "f:4:35: header \"X-A\" must have a string as its value\n"},
                {TO("{url: 'http://h/', headers: {X-A: [x]}}"),
                 "f:4:35: header \"X-A\" must have a string as its value\n"},
                {TO("{url: 'http://h/', headers: {X-A: x, x-a: y}}"),
                 "f:4:38: header \"x-a\" occurs twice, in different letter case; remove one\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(TO("{url: 'http://h/', headers: {X-Empty: '', X_~!: \"a\\tb\"}}"));
        check_accepted(TO("{url: 'http://h/', headers: {}}"));
}

/* Headers of `total` bytes in all, names and values: seven of 8,200 bytes, and a last one. */
static void check_headers_of(size_t total, const char *errors)
{
        enum { BIG = 8192, NAME = 2 };
        static char text[80 * 1024], value[BIG + 1];
        size_t n = (size_t)snprintf(text, sizeof(text),
                                    TRANSPORT "routes:\n- {name: a, from: {notifications: {pool: p}}, to: "
                                              "{url: 'http://h/', headers:\n{");
        size_t left = total;
        fixture f;

        memset(value, 'x', BIG);
        for (int i = 0; left > 0; i++) {
                size_t bytes = left > NAME + BIG ? BIG : left - NAME;

                n += (size_t)snprintf(text + n, sizeof(text) - n, "h%d: %.*s, ", i, (int)bytes, value);
                left -= NAME + bytes;
        }
        snprintf(text + n, sizeof(text) - n, "}}}\n");
        fixture_parse(&f, text);
        CHECK_STR(f.lines, errors);
        fixture_free(&f);
}

TEST(all_headers_together_fit_into_a_request_with_the_bridges_own)
{
        check_headers_of(61440, "");
        check_headers_of(
                61441,
                "f:4:1: the names and values in \"headers\" total 61441 bytes; the fixed maximum is 61440"
                "\n");
}

TEST(a_template_is_refused_where_it_is_wrong_and_nothing_of_it_is_quoted)
{
        static const bad_snippet snippets[] = {
                {TO("{url: 'http://h/{json:/payload/id}/{evnt_type}'}"),
                 "f:4:37: \"url\" is not a valid template: this field is not known, did you mean "
                 "event_type?\n"},
                {TO("{url: 'http://h/a?x={route|upper}'}"),
                 "f:4:28: \"url\" is not a valid template: unknown filter. Known filters: url, json, b64, "
                 "lower, default, required, or\n"},
                {TO("{url: 'http://{headers.host}/'}"),
                 "f:4:7: \"url\" has a placeholder in its scheme, host or port, which must be literal so "
                 "that an event cannot choose the server\n"},
                {TO("{url: 'http://h:{json:/port}/'}"),
                 "f:4:7: \"url\" has a placeholder in its scheme, host or port, which must be literal so "
                 "that an event cannot choose the server\n"},
                {TO("{url: '{json:/url}'}"),
                 "f:4:7: \"url\" has a placeholder in its scheme, host or port, which must be literal so "
                 "that an event cannot choose the server\n"},
                {TO("{url: 'http://h{route}/'}"),
                 "f:4:7: \"url\" has a placeholder in its scheme, host or port, which must be literal so "
                 "that an event cannot choose the server\n"},
                {TO("{url: 'http://h/{route}#x'}"),
                 "f:4:7: \"url\" has placeholders and a fragment (#); remove the fragment, which is never sent"
                 "\n"},
                {TO("{url: 'http://h/a{{b'}"),
                 "f:4:7: \"url\" has a space or another character that is not allowed in a URL;"
                 " percent-encode it\n"},
                {TO("{url: 'http://h/', headers: {A: 'b\xC3\xA9{secret}'}}"),
                 "f:4:37: a header's value is not a valid template: this field is not known; use "
                 "event_type, publisher_id, priority, message_id, correlation_id, timestamp, exchange, "
                 "routing_key, queue, route, key, method, namespace, version, body, headers.NAME or "
                 "json:/POINTER\n"},
                {TO("{url: 'http://h/', headers: {A: 'b}'}}"),
                 "f:4:35: a header's value is not a valid template: a } has no { before it; use }} for a "
                 "literal brace\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(TO("{url: 'http://h/{route}?{key}', headers: {A: '{{\"a\": {json:/x|json}}}'}}"));
}

TEST(a_secret_is_named_and_never_quoted)
{
        static const bad_snippet snippets[] = {
                {TO("{url: 'http://h/', signature: {}}"),
                 "f:4:31: missing required key \"secrets\" in \"signature\"\n"},
                {TO("{url: 'http://h/', signature: {secrets: []}}"),
                 "f:4:41: \"secrets\" has 0 items; it must have 1 to 4\n"},
                {TO("{url: 'http://h/', signature: {secrets: hush}}"),
                 "f:4:41: a secret must not be a literal value; use file:PATH, env:NAME or "
                 "credential:NAME\n"},
                {TO("{url: 'http://h/', signature: {secrets: ['file:/no/such', 'env:CELADON_TEST_NO']}}"),
                 "f:4:42: a secret cannot be read from /no/such: No such file or directory\n"
                 "f:4:59: a secret cannot be read: the environment variable CELADON_TEST_NO is not set\n"},
                {TO("{url: 'http://h/', signature: {secrets: 'env:PATH'}}"),
                 "f:4:41: a secret is not a Standard Webhooks key, which is whsec_ followed by 24 to 64 "
                 "bytes in base64\n"},
                {TO("{url: 'http://h/', headers: {Webhook-ID: x}}"),
                 "f:4:30: header \"Webhook-ID\" is set by the bridge itself; remove it\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(match_may_be_a_list_of_conditions)
{
        static const bad_snippet snippets[] = {
                {ROUTE("match: []"), "f:4:8: \"match\" has 0 items; it must have 1 to 64\n"},
                {ROUTE("match: [{event_type: x}]"),
                 "f:4:9: each item of \"match\" must be text, not a mapping\n"},
                {ROUTE("match: {event_type: \"a,\\tb\"}"),
                 "f:4:21: \"event_type\" contains a control character (0x09); remove it\n"},
                {ROUTE("match: ['event_type is x']"), "f:4:21: \"match\": unknown operator, did you mean "
                                                      "\"in\"? Known operators: eq, ne, glob, regex, "
                                                      "in, exists, gt, lt\n"},
                {ROUTE("match: [event_type eq x, queue eq]"),
                 "f:4:34: \"match\": a value is missing here; specify a value, or \"\" for an empty string\n"},
                {ROUTE("on_unmatched: drop"),
                 "f:4:15: \"on_unmatched\" is \"drop\"; use ack or dead_letter\n"},
        };
        fixture f;

        CHECK_REFUSED(snippets);
        fixture_parse(&f,
                      ROUTE("match: [event_type glob a.*, json:/payload/n gt 5], on_unmatched: dead_letter"));
        CHECK_STR(f.lines, "");
        CHECK_INT(f.config->routes[0]->match.conditions_n, 2);
        CHECK_INT(f.config->routes[0]->on_unmatched, BRIDGE_UNMATCHED_DEAD_LETTER);
        fixture_free(&f);
}

TEST(a_transport_is_a_url_that_can_be_opened)
{
        static const bad_snippet snippets[] = {
                {"transport: ''\n"
                 "routes: x\n",
                 "f:1:12: \"transport\" must not be empty\n"
                 "f:2:9: \"routes\" must be a list, not text\n"},
                {"transport: localhost\n"
                 "routes: x\n",
                 "f:1:12: \"transport\" is invalid: no scheme, such as \"rabbit://\", at the beginning\n"
                 "f:2:9: \"routes\" must be a list, not text\n"},
                {"routes: x\n"
                 "transport: rabit://h/\n",
                 "f:2:12: \"transport\" is invalid: unsupported scheme \"rabit://\"; the supported URLs are rabbit://user:password@host:5672/vhost, bus:///path/to/file.db and memory://name\nf:1:9: \"routes\" must be a list, not text\n"},
                {"transport: rabbit://h:70000/\n"
                 "routes: x\n",
                 "f:1:12: \"transport\" is invalid: port \"70000\" is not a number from 1 to 65535\n"
                 "f:2:9: \"routes\" must be a list, not text\n"},
                {"transport: rabbit://guest:secret@h/?ssll=true\n"
                 "routes: x\n",
                 "f:1:12: \"transport\" is invalid: unknown option \"ssll\"; did you mean \"ssl\"?\n"
                 "f:2:9: \"routes\" must be a list, not text\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_ca_file_can_be_read)
{
        static const bad_snippet snippets[] = {
                {TO("{url: 'https://h/', ca_file: /no/such.pem}"),
                 "f:4:30: \"ca_file\" is \"/no/such.pem\", which cannot be read: No such file or "
                 "directory\n"},
                {TO("{url: 'https://h/', ca_file: /}"),
                 "f:4:30: \"ca_file\" is \"/\", which cannot be read: it is not a regular file\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_transports_password_is_in_no_error)
{
        static const char *const texts[] = {
                "transport: //guest:secret@h/",
                "transport: rabit://guest:secret@h/",
                "transport: rabbit://guest:secret@h:70000/?ssll=1",
                "transport: rabbit://guest:1,a?secret=b@h/",
                "transport: \"rabbit://guest:secret@h/\\n\"",
                "transport rabbit://guest:secret@h/",
                "{transport rabbit://guest:secret@h/}",
                "{transport:rabbit://guest:secret@h/}",
                "{rabbit://guest:secret@h/: 1}",
                "{transport: rabbit://guest:x,secret@h/}",
                "{transport: rabbit://guest:x, rabbit://guest:secret@h/: 1, rabbit://guest:secret@h/: 1}",
                "transport: {rabbit://guest:secret@h/}",
                "transport: [rabbit://guest:secret@h/, rabbit://guest:secret@h/]",
                "transport: rabbit://guest:secret@h/: x",
                "transport: 'rabbit://guest:secret@h/",
                "transport: !rabbit://guest:secret@h/ x",
                "drain: rabbit://guest:secret@h/",
                TO("{url: rabbit://guest:secret@h/, method: rabbit://guest:secret@h/, timeout: "
                   "rabbit://guest:secret@h/}"),
                FROM("{durable: rabbit://guest:secret@h/, pool: 'amq.rabbit://guest:secret@h/', "
                     "priorities: [rabbit://guest:secret@h/]}"),
        };

        for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
                fixture f;

                fixture_parse(&f, texts[i]);
                CHECK_INT(f.result, CEL_EINVAL);
                CHECK(f.lines_n > 0);
                CHECK(!strstr(f.lines, "secret"));
        }
}

TEST(a_message_may_not_be_held_until_rabbitmq_closes_the_channel)
{
        static const bad_snippet snippets[] = {
                {TRANSPORT "routes:\n- {name: a, from: {notifications: {pool: p}}, hold_max: 15m,\n"
                           "   to: {url: 'http://h/', timeout: 5.001m}}\n",
                 "f:3:57: this route may hold a message unacknowledged for 20m0.06s (\"hold_max\" plus "
                 "\"timeout\") after up to 5m of waiting, but RabbitMQ's consumer_timeout closes the "
                 "channel after 30m: lower \"hold_max\" plus \"timeout\" to 20m at most\n"},
                {ROUTE("hold_max: 16m"), "f:4:11: \"hold_max\" is \"16m\"; it must be between 0s and 15m\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(TRANSPORT "routes:\n- {name: a, from: {notifications: {pool: p}}, hold_max: 15m,\n"
                                 "   to: {url: 'http://h/', timeout: 5m}}\n"); /* 20m */
}

TEST(a_schedule_has_all_the_waits_and_one_attempt_more)
{
        static const bad_snippet snippets[] = {
                {ROUTE("backoff: {schedule: [1s], cap: 1s}"),
                 "f:4:32: \"schedule\" already sets every retry delay; remove \"base\" and \"cap\"\n"},
                {ROUTE("backoff: {schedule: []}"),
                 "f:4:21: \"schedule\" has 0 items; it must have 1 to 100\n"},
                {ROUTE("backoff: {schedule: 1s}"),
                 "f:4:21: \"schedule\" must be a list, not text; enclose it in [ ]\n"},
                {ROUTE("backoff: {schedule: [1s, soon, [1s], 25h]}"),
                 "f:4:26: \"schedule\" is \"soon\"; use a duration in whole milliseconds, such as 500ms, "
                 "1.5s, 2m "
                 "or 1h\n"
                 "f:4:32: each item of \"schedule\" must be text, not a list\n"
                 "f:4:38: \"schedule\" is \"25h\"; it must be between 1ms and 24h\n"},
        };
        fixture f;

        CHECK_REFUSED(snippets);
        fixture_parse(&f, ROUTE("backoff: {schedule: [5s, 5m, 24h]}"));
        CHECK_STR(f.lines, "");
        CHECK_INT(f.config->routes[0]->schedule.n, 3);
        CHECK_INT(f.config->routes[0]->schedule.ms[1], 300000);
        CHECK_INT(f.config->routes[0]->attempts_max, 4);
        fixture_free(&f);
        fixture_parse(&f, ROUTE("max_attempts: 9, backoff: {schedule: [5s]}"));
        CHECK_INT(f.config->routes[0]->attempts_max, 9);
        fixture_free(&f);
}

TEST(a_ladder_goes_up)
{
        static const bad_snippet snippets[] = {
                {"park: {ladder: [1s, 1m, 1m]}\n" ROUTE(""),
                 "f:1:16: \"ladder\" has 1m after 1m; list the delays in ascending order\n"},
                {"park: {ladder: [1s, 2s, 3s, 4s, 5s, 6s, 7s, 8s, 9s]}\n" ROUTE(""),
                 "f:1:16: \"ladder\" has 9 items; it must have 1 to 8\n"},
                {"park: {prefix: amq.park}\n" ROUTE(""),
                 "f:1:16: \"prefix\" is \"amq.park\", but names that begin with \"amq.\" are "
                 "reserved by the broker; choose another name\n"},
        };
        fixture f;

        CHECK_REFUSED(snippets);
        fixture_parse(&f, ROUTE(""));
        CHECK_STR(f.config->park.prefix, "celadon");
        CHECK_INT(f.config->park.ladder.n, 5);
        CHECK_INT(f.config->park.ladder.ms[4], 6 * 3600 * 1000);
        fixture_free(&f);
        fixture_parse(&f, "park: {prefix: mine, ladder: [1s, 2m]}\n" ROUTE(""));
        CHECK_STR(f.lines, "");
        CHECK_STR(f.config->park.prefix, "mine");
        CHECK_INT(f.config->park.ladder.n, 2);
        CHECK_INT(f.config->park.ladder.ms[1], 120000);
        fixture_free(&f);
}

TEST(a_priority_that_no_event_of_the_route_has_is_refused)
{
        static const bad_snippet snippets[] = {
                {ROUTE("match: {priority: warning}"),
                 "f:4:19: \"priority\" is \"warning\", which matches none of this route's \"priorities\"; "
                 "remove it or add it to \"priorities\"\n"},
                {TRANSPORT "routes:\n- {name: a, from: {notifications: {priorities: [info, error]}}, to: "
                           "{url: 'http://h/'},\n"
                           "match: {priority: [INFO, 'warn', 'e?ror', 'x*']}}\n",
                 "f:4:26: \"priority\" is \"warn\", which matches none of this route's \"priorities\"; "
                 "remove it or add it to \"priorities\"\n"
                 "f:4:43: \"priority\" is \"x*\", which matches none of this route's \"priorities\"; remove "
                 "it or add it to \"priorities\"\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(ROUTE("match: {priority: '*'}"));
        check_accepted(ROUTE("match: {priority: [Warn, CRIT*]}"));
}

TEST(two_routes_may_not_take_from_one_queue)
{
        static const bad_snippet snippets[] = {
                {TWO("name: a, from: {notifications: {shared_queues: true}}",
                     "name: b, from: {notifications: {exchange: nova, shared_queues: true}}"),
                 "f:4:43: routes \"a\" and \"b\" would compete for the messages of queue "
                 "\"notifications.audit\"; give each route its own \"pool\", or give both routes the "
                 "same \"from\"\n"},
                {TWO("name: a, from: {notifications: {topics: [x, y], priorities: [info, error], shared_queues: true}}",
                     "name: b, from: {notifications: {topics: [z, y], priorities: [warn, error], shared_queues: true}}"),
                 "f:4:43: routes \"a\" and \"b\" would compete for the messages of queue \"y.error\"; give "
                 "each route its own \"pool\", or give both routes the same \"from\"\n"},
                {TWO("name: a, from: {notifications: {pool: p, topics: [x]}}",
                     "name: b, from: {notifications: {pool: p, topics: [y]}}"),
                 "f:4:43: routes \"a\" and \"b\" would compete for the messages of queue \"p\"; give each "
                 "route its own \"pool\", or give both routes the same \"from\"\n"},
                {TWO("name: a, from: {notifications: {pool: notifications.info}}",
                     "name: b, from: {notifications: {shared_queues: true}}"),
                 "f:4:43: routes \"a\" and \"b\" would compete for the messages of queue "
                 "\"notifications.info\"; give each route its own \"pool\", or give both routes the "
                 "same \"from\"\n"},
                {TWO("name: a, from: {notifications: {shared_queues: true}}",
                     "name: a, from: {notifications: {pool: p}}"),
                 "f:4:34: two routes are named \"a\"; route names must be unique\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(TWO("name: a, from: {notifications: {shared_queues: true}}",
                           "name: b, from: {notifications: {pool: p}}"));
        check_accepted(TWO("name: a, from: {notifications: {pool: q}}",
                           "name: b, from: {notifications: {pool: p}}"));
        check_accepted(TWO("name: a, from: {notifications: {priorities: [info], shared_queues: true}}",
                           "name: b, from: {notifications: {priorities: [error], shared_queues: true}}"));
        check_accepted(TWO("name: a, from: {notifications: {topics: [a], shared_queues: true}}",
                           "name: b, from: {notifications: {topics: [a.info], shared_queues: true}}"));
}

TEST(a_dead_letter_may_not_come_back_as_a_notification)
{
        static const bad_snippet snippets[] = {
                {FROM("{pool: celadon.dead.a}"),
                 "f:3:3: dead letters of route \"a\" go to \"celadon.dead.a\", which route \"a\" consumes; "
                 "choose another \"dead_letter\" queue\n"},
                {ROUTE("dead_letter: {queue: notifications.error}"),
                 "f:4:22: dead letters of route \"a\" go to \"notifications.error\", which route \"a\" "
                 "consumes; choose another \"dead_letter\" queue\n"},
                {TWO("name: a, from: {notifications: {pool: p}}, dead_letter: {queue: q}",
                     "name: b, from: {notifications: {pool: q}}"),
                 "f:4:3: dead letters of route \"a\" go to \"q\", which route \"b\" consumes; choose "
                 "another \"dead_letter\" queue\n"},
        };

        CHECK_REFUSED(snippets);
        check_accepted(TWO("name: a, from: {notifications: {pool: p}}, dead_letter: {queue: d}",
                           "name: b, from: {notifications: {pool: q}}, dead_letter: {queue: d}"));
}

TEST(all_errors_are_reported_but_no_more_than_twenty)
{
        char text[8192];
        size_t n;
        fixture f;

        fixture_parse(&f, "drain: x\ndrain: 1s\nroutes: [{nam: a}]\n");
        CHECK_INT(f.lines_n, 6);
        n = (size_t)snprintf(text, sizeof(text), TRANSPORT);
        for (int i = 0; i < 30; i++)
                n += (size_t)snprintf(text + n, sizeof(text) - n, "key%d: x\n", i);
        fixture_parse(&f, text);
        CHECK_INT(f.result, CEL_EINVAL);
        CHECK_INT(f.lines_n, 20);
}

TEST(a_syntax_error_stops_with_its_position)
{
        static const bad_snippet snippets[] = {
                {TRANSPORT "routes:\n\t- name: a\n",
                 "f:3:1: not valid YAML: found a tab; indent with spaces\n"},
                {"", "f:1:1: the configuration file is empty; add a transport and routes\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(a_file_that_cannot_be_read_says_why)
{
        fixture f = {0};

        CHECK_INT(bridge_config_load("/no/such/file.yaml", on_error, &f, &f.config), CEL_EINVAL);
        CHECK_STR(f.lines, "/no/such/file.yaml: cannot be read: No such file or directory\n");
        f.lines[0] = '\0';
        CHECK_INT(bridge_config_load("/", on_error, &f, &f.config), CEL_EINVAL);
        CHECK_STR(f.lines, "/: cannot be read: Is a directory\n");
        f.lines[0] = '\0';
        CHECK_INT(bridge_config_load("/dev/zero", on_error, &f, &f.config), CEL_EINVAL);
        CHECK_STR(f.lines,
                  "/dev/zero: cannot be read: the file has more than 16777216 bytes (fixed limit)\n");
        CHECK(!f.config);
}

TEST(a_file_is_read_and_named_in_its_errors)
{
        char path[] = "/tmp/celadon-config-XXXXXX", expected[128];
        int fd = mkstemp(path);
        fixture f = {0};

        CHECK(fd >= 0);
        CHECK_INT(write(fd, whole, sizeof(whole) - 1), sizeof(whole) - 1);
        CHECK_INT(bridge_config_load(path, on_error, &f, &f.config), 0);
        CHECK_STR(f.config->routes[0]->name, "instances");
        fixture_free(&f);
        CHECK_INT(write(fd, "drain: x\n", 9), 9);
        close(fd);
        CHECK_INT(bridge_config_load(path, on_error, &f, &f.config), CEL_EINVAL);
        snprintf(expected, sizeof(expected), "%s:20:1: duplicate key \"drain\", first defined at 2:1\n",
                 path);
        CHECK_STR(f.lines, expected);
        unlink(path);
}

TEST(a_notification_matches_when_every_key_does)
{
        static char *event_types[] = {(char *)"compute.instance.*", (char *)"volume.*", NULL};
        static char *priorities[] = {(char *)"info", NULL};
        bridge_match_config all = {0};
        bridge_match_config some = {.event_types = event_types, .priorities = priorities};

        CHECK(bridge_match(&all, "anything", "nova.host", "INFO"));
        CHECK(bridge_match(&all, NULL, NULL, NULL));
        CHECK(bridge_match(&some, "compute.instance.create.end", "", "INFO"));
        CHECK(bridge_match(&some, "volume.create", "", "info"));
        CHECK(!bridge_match(&some, "image.create", "", "info"));
        CHECK(!bridge_match(&some, "volume.create", "", "ERROR"));
        CHECK(!bridge_match(&some, NULL, NULL, NULL));
        CHECK(!bridge_match(&some, "VOLUME.create", "", "info"));
}

TEST(routes_with_the_same_source_share_it)
{
        fixture f;

        fixture_parse(&f, TWO("name: a, from: {notifications: {topics: [x], pool: p}}",
                              "name: b, from: {notifications: {pool: p, topics: [x]}}") /* in another order */
                      "- {name: c, from: {queue: q}, to: {url: 'http://h/'}}\n");
        CHECK(f.config->routes[0]->from.shared && f.config->routes[1]->from.shared);
        CHECK(f.config->routes[0]->from.fingerprint == f.config->routes[1]->from.fingerprint);
        CHECK(!f.config->routes[2]->from.shared);
        fixture_free(&f);
}

TEST(a_source_is_not_shared_where_one_route_would_stop_the_other)
{
        static const bad_snippet snippets[] = {
                {TWO("name: a, order: queue, from: {notifications: {pool: p}}",
                     "name: b, from: {notifications: {pool: p}}"),
                 "f:4:43: routes \"a\" and \"b\" have the same \"from\", and the \"order\" of \"a\" would "
                 "make one route wait for the other; give each route its own \"pool\"\n"},
                {TWO("name: a, from: {queue: q, reply: true}", "name: b, from: {queue: q, reply: true}"),
                 "f:4:43: routes \"a\" and \"b\" would reply to the same calls, but a caller accepts only "
                 "one reply; give each route its own queue\n"},
        };

        CHECK_REFUSED(snippets);
}

TEST(routes_that_change_keep_no_others_in_memory)
{
        static const char text[] = TRANSPORT "routes:\n"
                                             "- {name: a, from: {queue: a}, to: {url: 'http://h/'}}\n"
                                             "- {name: b, from: {queue: b}, to: {url: 'http://h/'}}\n";
        bridge_config *config = NULL;

        CHECK_INT(bridge_config_parse("f", text, strlen(text), NULL, NULL, &config), 0);
        const bridge_route_config *kept = config->routes[1];
        const bridge_memory *common = config->common;
        bridge_memory_ref(kept->memory);
        bridge_config_free(config);
        CHECK_INT(common->refs, 1); /* the other route is gone */
        CHECK_STR(kept->name, "b");
        CHECK_STR(kept->from.transport->name, "default");
        bridge_memory_unref(kept->memory);
}
