/* SPDX-License-Identifier: Apache-2.0
 *
 * Remote calls: one service with two servers, and its callers. */
#include "suite.h"

#include <string.h>

typedef struct service {
        cel_target target;
        cel_method methods[6];
        cel_rpc_server *servers[2];
        cel_rpc_client *client;
        cel_future *gate; /* what "wait" waits for */
        unsigned noted;   /* how often "note" was called */
        cel_event *news;  /* set when that was */
} service;

static int add(cel_ctx *ctx, cel_request *q)
{
        (void)ctx;
        return cel_request_reply(q, json_integer(cel_request_int(q, "a", 0) + cel_request_int(q, "b", 0)));
}

static int echo(cel_ctx *ctx, cel_request *q)
{
        json_t *both =
                json_pack("{s:O, s:O}", "args", cel_request_args(q), "context", cel_request_context(q));

        (void)ctx;
        return cel_request_reply(q, both);
}

static int complain(cel_ctx *ctx, cel_request *q)
{
        (void)ctx;
        return cel_request_fail(q, "NotFound", "nova.exception", "there is no %s",
                                cel_request_str(q, "what"));
}

static service *of_request(const cel_request *q)
{
        return cel_request_endpoint_arg(q);
}

static int wait_for_gate(cel_ctx *ctx, cel_request *q)
{
        int r = cel_await(ctx, of_request(q)->gate, NULL);

        return r < 0 ? r : cel_request_reply(q, json_string("waited"));
}

static int note(cel_ctx *ctx, cel_request *q)
{
        (void)ctx;
        of_request(q)->noted++;
        cel_event_set(of_request(q)->news);
        return 0;
}

static void serve(suite *s, service *v, unsigned servers)
{
        static const cel_method methods[] = {
                {.name = "add", .fn = add},           {.name = "echo", .fn = echo},
                {.name = "complain", .fn = complain}, {.name = "wait", .fn = wait_for_gate},
                {.name = "note", .fn = note},         {0}};
        static const char *const names[] = {"h1", "h2"};
        static cel_endpoint endpoint;

        *v = (service){.target = {.exchange = suite_name("service"), .topic = suite_name("topic")}};
        endpoint = (cel_endpoint){.methods = methods, .arg = v};
        EXPECT(cel_future_new(&v->gate) >= 0 && cel_event_new(&v->news) >= 0);
        for (unsigned i = 0; i < servers; i++) {
                const cel_target target = {
                        .exchange = v->target.exchange, .topic = v->target.topic, .server = names[i]};

                EXPECT_CODE(cel_rpc_server_new(
                                    s->ctx, s->bus, &target,
                                    &(cel_rpc_server_options){.endpoints = &endpoint, .endpoints_n = 1},
                                    &v->servers[i]),
                            0);
                EXPECT_CODE(cel_rpc_server_start(s->ctx, v->servers[i]), 0);
        }
        EXPECT_CODE(cel_rpc_client_new(s->ctx, s->bus, &v->target, NULL, &v->client), 0);
}

static void end(suite *s, service *v)
{
        cel_rpc_client_free(v->client);
        for (unsigned i = 0; i < 2 && v->servers[i]; i++) {
                EXPECT_CODE(cel_rpc_server_drain(s->ctx, v->servers[i]), 0);
                cel_rpc_server_free(v->servers[i]);
        }
        cel_future_unref(v->gate);
        cel_event_free(v->news);
}

static void expect_sum(suite *s, service *v, const cel_rpc_options *options)
{
        json_t *result = NULL;

        EXPECT_CODE(cel_rpc_call(s->ctx, v->client, options, "add", json_pack("{s:i, s:i}", "a", 2, "b", 3),
                                 &result),
                    0);
        EXPECT(json_integer_value(result) == 5);
        json_decref(result);
}

CASE(a_call_returns_what_the_method_returned)
{
        service v;

        serve(s, &v, 1);
        for (int i = 0; i < 20; i++)
                expect_sum(s, &v, NULL);
        expect_sum(s, &v, &(cel_rpc_options){.server = "h1"});
        end(s, &v);
}

CASE(arguments_and_context_arrive_as_they_are)
{
        static const char text[] = "{\"text\": \"Gr\\u00fcn \\\"\\u0001\\\\\", \"list\": [1, -2.5, null, "
                                   "true, {}], \"big\": 9007199254740993}";
        json_t *args = json_loads(text, 0, NULL), *context = json_pack("{s:s}", "user", "ann"),
               *result = NULL;
        service v;

        serve(s, &v, 1);
        EXPECT_CODE(cel_rpc_call(s->ctx, v.client, &(cel_rpc_options){.context = context}, "echo",
                                 json_incref(args), &result),
                    0);
        EXPECT(json_equal(json_object_get(result, "args"), args));
        EXPECT(strcmp(json_string_value(json_object_get(json_object_get(result, "context"), "user")),
                      "ann") == 0);
        EXPECT(json_object_get(result, "args") != args); /* nobody shares anything with the other side */
        json_decref(result);
        json_decref(args);
        json_decref(context);
        end(s, &v);
}

CASE(what_comes_back_is_the_callers_to_change)
{
        json_t *result = NULL;
        service v;

        serve(s, &v, 1);
        for (int i = 0; i < 2; i++) {
                EXPECT_CODE(cel_rpc_call(s->ctx, v.client, NULL, "echo", NULL, &result), 0);
                json_t *context = json_object_get(result, "context");
                EXPECT(json_is_object(context) && json_object_size(context) == 0);
                EXPECT(json_object_set_new(context, "user", json_string("ann")) == 0);
                json_decref(result);
        }
        end(s, &v);
}

CASE(an_error_comes_with_its_class)
{
        service v;

        serve(s, &v, 1);
        EXPECT_CODE(cel_rpc_call(s->ctx, v.client, NULL, "complain", json_pack("{s:s}", "what", "x"), NULL),
                    CEL_EREMOTE);
        const cel_remote_error *error = cel_remote_error_of(s->ctx);
        EXPECT(error && strcmp(error->class_name, "NotFound") == 0 &&
               strcmp(error->module, "nova.exception") == 0);
        EXPECT(strcmp(error->message, "there is no x") == 0);
        EXPECT_CODE(cel_rpc_call(s->ctx, v.client, NULL, "nothing", NULL, NULL), CEL_EREMOTE);
        end(s, &v);
}

CASE(a_call_ends_at_its_timeout)
{
        service v;

        serve(s, &v, 1);
        EXPECT_CODE(cel_rpc_call(s->ctx, v.client, &(cel_rpc_options){.timeout_ms = 50}, "wait", NULL, NULL),
                    CEL_ETIMEDOUT);
        EXPECT_CODE(cel_rpc_call(s->ctx, v.client, &(cel_rpc_options){.server = "nobody", .timeout_ms = 50},
                                 "add", NULL, NULL),
                    CEL_ETIMEDOUT);
        EXPECT_CODE(cel_rpc_call(s->ctx, v.client,
                                 &(cel_rpc_options){.server = "nobody", .mandatory = CEL_YES}, "add", NULL,
                                 NULL),
                    CEL_EUNROUTABLE);
        cel_future_complete(v.gate, 0, NULL);
        end(s, &v);
}

static void await_notes(suite *s, service *v, unsigned n)
{
        while (v->noted < n) {
                EXPECT_CODE(cel_event_wait(s->ctx, v->news), 0);
                cel_event_clear(v->news);
        }
}

CASE(a_cast_reaches_one_server_and_a_fanout_all)
{
        service v;

        serve(s, &v, 2);
        EXPECT_CODE(cel_rpc_cast(s->ctx, v.client, NULL, "note", NULL), 0);
        await_notes(s, &v, 1);
        EXPECT_CODE(cel_rpc_cast(s->ctx, v.client, &(cel_rpc_options){.fanout = CEL_YES}, "note", NULL), 0);
        await_notes(s, &v, 3);
        expect_sum(s, &v, NULL); /* behind them: there were no more */
        EXPECT(v.noted == 3);
        end(s, &v);
}

CASE(a_fanout_cast_ignores_mandatory)
{
        cel_rpc_options options = {.mandatory = CEL_YES};
        service v;

        serve(s, &v, 0);
        EXPECT_CODE(cel_rpc_cast(s->ctx, v.client, &options, "note", NULL), CEL_EUNROUTABLE);
        options.fanout = CEL_YES;
        for (int i = 0; i < 3; i++) /* the second cast declares the fanout exchange */
                EXPECT_CODE(cel_rpc_cast(s->ctx, v.client, &options, "note", NULL), 0);
        end(s, &v);
}

CASE(a_paused_server_holds_the_prefetch_count_of_each_queue)
{
        enum { CONCURRENCY = 4, PREFETCH = CONCURRENCY + 64, CASTS = PREFETCH + 2, QUEUES = 3 };
        const cel_rpc_options destinations[QUEUES] = {{0}, {.server = "h1"}, {.fanout = CEL_YES}};
        service v;

        serve(s, &v, 1);
        cel_rpc_server *server = v.servers[0];

        EXPECT_CODE(cel_rpc_server_drain(s->ctx, server), 0); /* only a start sets the prefetch count */
        cel_rpc_server_set_concurrency(server, CONCURRENCY);
        cel_rpc_server_pause(server);
        EXPECT_CODE(cel_rpc_server_start(s->ctx, server), 0);
        for (int i = 0; i < QUEUES * CASTS; i++)
                EXPECT_CODE(cel_rpc_cast(s->ctx, v.client, &destinations[i % QUEUES], "note", NULL), 0);
        while (cel_rpc_server_get_stats(server).waiting < QUEUES * PREFETCH)
                EXPECT_CODE(cel_sleep_ms(s->ctx, 1), 0);
        await_messages(s, v.target.topic, CASTS - PREFETCH);
        EXPECT(cel_rpc_server_get_stats(server).waiting == QUEUES * PREFETCH && v.noted == 0);
        cel_rpc_server_resume(server);
        await_notes(s, &v, QUEUES * CASTS);
        end(s, &v);
}

static int call_wait(cel_ctx *ctx, void *arg)
{
        service *v = arg;
        json_t *result = NULL;
        int r = cel_rpc_call(ctx, v->client, NULL, "wait", NULL, &result);

        if (r >= 0 && strcmp(json_string_value(result), "waited") != 0)
                r = CEL_EPROTO;
        json_decref(result);
        return r;
}

CASE(a_server_that_drains_answers_what_it_has_begun)
{
        cel_auto(cel_task) *caller = NULL;
        cel_scope *scope;
        service v;

        serve(s, &v, 1);
        EXPECT_CODE(cel_scope_open(s->ctx, CEL_SCOPE_COLLECT_ALL, &scope), 0);
        EXPECT_CODE(cel_spawn(s->ctx, scope, "caller", call_wait, &v, &caller), 0);
        while (cel_rpc_server_get_stats(v.servers[0]).running == 0)
                EXPECT_CODE(cel_sleep_ms(s->ctx, 1), 0);
        EXPECT_CODE(cel_rpc_server_stop(s->ctx, v.servers[0]), 0);
        cel_future_complete(v.gate, 0, NULL);
        EXPECT_CODE(cel_task_await(s->ctx, caller), 0);
        EXPECT_CODE(cel_scope_close(s->ctx, scope), 0);
        end(s, &v);
}

CASE(a_request_is_a_message_that_anybody_can_read)
{
        cel_auto(cel_rpc_client) *client = NULL;
        const char *topic = suite_name("topic");
        const cel_target target = {.exchange = topic, .topic = topic};

        declare_queue(s, (cel_queue){.name = topic, .exchange = topic, .binding_key = topic});
        EXPECT_CODE(cel_rpc_client_new(s->ctx, s->bus, &target, NULL, &client), 0);
        EXPECT_CODE(cel_rpc_cast(s->ctx, client, NULL, "note", json_pack("{s:i}", "n", 1)), 0);
        cel_consumer *consumer = consume(s, topic, 1);
        cel_delivery *delivery;
        EXPECT_CODE(cel_consumer_receive(s->ctx, consumer, &delivery), 0);
        const cel_message *message = cel_delivery_message(delivery);
        EXPECT(strcmp(message->content_type, "application/json") == 0);
        json_t *envelope = json_loadb(message->body, message->body_bytes, 0, NULL);
        json_t *request = json_loads(json_string_value(json_object_get(envelope, "oslo.message")), 0, NULL);
        EXPECT(strcmp(json_string_value(json_object_get(request, "method")), "note") == 0);
        EXPECT(json_integer_value(json_object_get(json_object_get(request, "args"), "n")) == 1);
        json_decref(envelope);
        json_decref(request);
        settle(delivery, CEL_SETTLE_ACK);
        stop(s, consumer);
}
