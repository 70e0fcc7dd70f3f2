/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/test_config.h"

/* A configuration with one route, or two, that have these sources. */
typedef struct world {
        bridge_config *config;
        char errors[4096];
} world;

static void parse(world *w, const char *from, const char *second)
{
        char yaml[4096];
        int n = snprintf(yaml, sizeof(yaml),
                         "transport: rabbit://h/\nroutes:\n- name: a\n  to: {url: 'http://h/'}\n  %s\n",
                         from);

        if (second)
                snprintf(yaml + n, sizeof(yaml) - (size_t)n, "- name: b\n  to: {url: 'http://h/'}\n  %s\n",
                         second);
        bridge_config_free(w->config);
        *w = (world){0};
        w->config = test_try_config(yaml, w->errors);
}

static void check_refused(const char *from, const char *second, const char *errors)
{
        world w = {0};

        parse(&w, from, second);
        CHECK_STR(w.errors, errors);
}

static const bridge_source_config *accept(world *w, const char *from)
{
        parse(w, from, NULL);
        CHECK_STR(w->errors, "");
        return &w->config->routes[0]->from;
}

TEST(a_route_can_take_from_a_queue_that_is_there)
{
        world w = {0};
        const bridge_source_config *from = accept(&w, "from: {queue: orders}");

        CHECK_INT(from->kind, BRIDGE_FROM_QUEUE);
        CHECK_STR(from->queue, "orders");
        bridge_config_free(w.config);
}

TEST(a_route_can_bind_a_queue_of_its_own)
{
        world w = {0};
        const bridge_source_config *from =
                accept(&w, "from: {binding: {exchange: shop, keys: [order.*, refund.#], queue: mine, "
                           "quorum: true, declare_exchange: true}}");

        CHECK_INT(from->kind, BRIDGE_FROM_BINDING);
        CHECK_STR(from->exchange, "shop");
        CHECK_STR(from->queue, "mine");
        CHECK_STR(from->keys[0], "order.*");
        CHECK_STR(from->keys[1], "refund.#");
        CHECK(!from->keys[2] && from->quorum && from->declare_exchange);
        from = accept(&w, "from: {binding: {exchange: amq.topic, queue: mine}}");
        CHECK_STR(from->keys[0], "#");
        CHECK(!from->keys[1] && !from->quorum && !from->declare_exchange);
        bridge_config_free(w.config);
}

TEST(a_route_has_one_source)
{
        check_refused("from: {}", NULL,
                      "f:5:9: \"from\" has no source; specify \"notifications\", \"queue\", \"binding\", "
                      "\"rpc\" or \"schedule\"\n");
        check_refused(
                "from: {queue: q, notifications: {}}", NULL,
                "f:5:17: \"from\" has \"notifications\" and \"queue\", but a route has one source; add a "
                "separate route for each source\n");
        check_refused("from: {que: q}", NULL,
                      "f:5:10: unknown key \"que\" in \"from\", did you mean \"queue\"?\n");
        check_refused("from: {binding: {queue: amq.q}}", NULL,
                      "f:5:27: \"queue\" is \"amq.q\", but names that begin with \"amq.\" are reserved by "
                      "the broker; choose another name\n"
                      "f:5:19: missing required key \"exchange\" in \"binding\"\n");
}

TEST(a_plain_message_has_no_priority_to_match)
{
        check_refused("match: {priority: info}\n  from: {queue: q}", NULL,
                      "f:5:21: \"priority\" applies only to a route that consumes \"notifications\"; remove "
                      "it\n");
}

TEST(two_routes_may_not_take_from_one_queue_whatever_their_kinds)
{
        check_refused(
                "from: {queue: q}", "from: {binding: {exchange: x, queue: q}}",
                "f:8:9: routes \"a\" and \"b\" would compete for the messages of queue \"q\"; give each "
                "route its own queue, or give both routes the same \"from\"\n");
        check_refused("from: {queue: notifications.info}", "from: {notifications: {}}",
                      "f:8:9: routes \"a\" and \"b\" would compete for the messages of queue "
                      "\"notifications.info\"; give each route its own \"pool\", or give both routes the "
                      "same \"from\"\n");
        check_refused(
                "from: {queue: celadon.dead.b}", "from: {queue: q}",
                "f:6:3: dead letters of route \"b\" go to \"celadon.dead.b\", which route \"a\" consumes; "
                "choose another \"dead_letter\" queue, or publish copies of the dead letters with "
                "\"dead_letter: {copy: QUEUE}\"\n");
}

TEST(a_route_can_serve_a_topic_and_each_method_has_a_url)
{
        world w = {0};
        const bridge_source_config *from = accept(
                &w,
                "from: {rpc: {topic: compute, server: b, exchange: nova, namespace: n, version: '2.1', ack: "
                "after_reply, context: true, failures: {404: nova.exception.NotFound, 410: Gone}}}");

        CHECK_INT(from->kind, BRIDGE_FROM_RPC);
        CHECK_STR(from->topic, "compute");
        CHECK_STR(from->server, "b");
        CHECK_STR(from->exchange, "nova");
        CHECK_STR(from->name_space, "n");
        CHECK_STR(from->version, "2.1");
        CHECK(from->ack_after_reply && from->send_context);
        CHECK_INT(from->failures.n, 2);
        CHECK_INT(from->failures.all[0].status, 404);
        CHECK_STR(from->failures.all[0].module, "nova.exception");
        CHECK_STR(from->failures.all[0].class_name, "NotFound");
        CHECK_STR(from->failures.all[1].module, "");
        CHECK_STR(from->failures.all[1].class_name, "Gone");
        CHECK(w.config->routes[0]->to.url_template);
        CHECK_STR(w.config->routes[0]->to.url, "http://h/");
        CHECK(w.config->routes[0]->verdicts.reject_ambiguous);
        from = accept(&w, "from: {rpc: {topic: compute, server: b}}\n  on_ambiguous: retry");
        CHECK(!from->name_space && !from->version && !from->ack_after_reply);
        CHECK(!w.config->routes[0]->verdicts.reject_ambiguous);
        bridge_config_free(w.config);
}

TEST(calls_are_in_no_batch)
{
        check_refused("batch: {}\n  from: {queue: q, reply: true}", NULL,
                      "f:5:10: an RPC or request/reply route handles each call separately and immediately; "
                      "remove \"batch\"\n");
        check_refused("order: queue\n  from: {rpc: {topic: t, server: s}}", NULL,
                      "f:5:10: an RPC or request/reply route handles each call separately and immediately; "
                      "remove \"order\"\n");
}

TEST(a_queue_can_be_answered)
{
        world w = {0};

        CHECK(accept(&w, "from: {queue: q, reply: true}")->reply);
        CHECK(w.config->routes[0]->verdicts.reject_ambiguous);
        CHECK(!accept(&w, "from: {queue: q}")->reply);
        CHECK(!w.config->routes[0]->verdicts.reject_ambiguous);
        bridge_config_free(w.config);
        check_refused("from: {notifications: {}, reply: true}", NULL,
                      "f:5:36: \"reply\" applies only to \"queue\" and \"binding\"; remove it\n");
}

TEST(what_is_wrong_about_rpc_is_told)
{
        check_refused("from: {rpc: {topic: t, server: s, version: 2, ack: late}}", NULL,
                      "f:5:46: \"version\" is \"2\"; use major.minor in quotes, such as \"1.0\"\n"
                      "f:5:54: \"ack\" is \"late\"; use before or after_reply\n");
        check_refused("from: {rpc: {topic: t, server: s, failures: {200: X, 404: a., 405: .b}}}", NULL,
                      "f:5:48: \"200\" is not an error status; use 300 to 599\n"
                      "f:5:61: \"a.\" is not a class name; use a Python exception class such as "
                      "nova.exception.InstanceNotFound\n"
                      "f:5:70: \".b\" is not a class name; use a Python exception class such as "
                      "nova.exception.InstanceNotFound\n");
        check_refused(
                "from: {rpc: {topic: t, server: s}}", "from: {queue: t.s}",
                "f:8:9: routes \"a\" and \"b\" would compete for the messages of queue \"t.s\"; give each "
                "route its own queue\n");
        check_refused(
                "from: {queue: t}", "from: {rpc: {topic: t, server: s}}",
                "f:8:9: routes \"a\" and \"b\" would compete for the messages of queue \"t\"; give each "
                "route its own \"topic\"\n");
}
