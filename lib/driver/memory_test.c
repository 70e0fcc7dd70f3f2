/* SPDX-License-Identifier: Apache-2.0
 *
 * What needs a clock in the test's hand, and more loops than one. All else is in tests/conformance. */
#include "base/sanitizers.h"
#include "fixture.h"
#include "test.h"

#include <celadon/consumer.h>
#include <celadon/rpc_server.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MESSAGES = 100 };

typedef struct world {
        fixture f;
        cel_transport *transport;
        cel_consumer *consumer;
        cel_delivery *taken;
        cel_queue queue; /* what is declared, consumed, looked at */
        cel_message message;
        cel_queue_state state;
} world;

static int open_transport(cel_ctx *ctx, void *arg)
{
        return cel_transport_open(ctx, "memory://test", &((world *)arg)->transport);
}

static int declare(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_transport_declare_queue(ctx, w->transport, &w->queue);
}

static int publish(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_publish(ctx, w->transport, &w->message, CEL_PUBLISH_MANDATORY);
}

static int publish_many(cel_ctx *ctx, void *arg)
{
        int r = 0;

        for (int i = 0; i < MESSAGES && r >= 0; i++)
                r = publish(ctx, arg);
        return r;
}

static int inspect(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_transport_inspect_queue(ctx, w->transport, w->queue.name, &w->state);
}

static int consume(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_consumer_open(ctx, w->transport,
                                 &(cel_consumer_options){.queue = &w->queue, .prefetch = 10}, &w->consumer);
}

static int receive(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_consumer_receive(ctx, w->consumer, &w->taken);
}

static int receive_many(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        int r = 0;

        for (int i = 0; i < MESSAGES && r >= 0; i++) {
                r = receive(ctx, w);
                if (r >= 0)
                        r = cel_delivery_settle(w->taken, CEL_SETTLE_ACK);
        }
        return r;
}

static int stop(cel_ctx *ctx, void *arg)
{
        return cel_consumer_close(ctx, ((world *)arg)->consumer);
}

static void act(world *w, cel_task_fn fn)
{
        CHECK_RESULT(fixture_spawn(&w->f, "actor", fn, w), 0);
}

/* With a queue "q", and a message for it. */
static void world_init(world *w)
{
        memset(w, 0, sizeof(*w));
        w->f = fixture_new();
        w->queue = (cel_queue){.name = "q"};
        w->message = (cel_message){.routing_key = "q"};
        act(w, open_transport);
        act(w, declare);
}

static void world_fini(world *w)
{
        cel_transport_free(w->transport);
        fixture_free(&w->f);
}

static void check_waiting(world *w, const char *queue, unsigned messages)
{
        w->queue.name = queue;
        act(w, inspect);
        CHECK_INT(w->state.messages, messages);
}

TEST(a_message_expires_when_the_test_says_so)
{
        world w;

        world_init(&w);
        w.message.expiration = "50";
        act(&w, publish);
        fixture_advance_ms(&w.f, 49);
        check_waiting(&w, "q", 1);
        fixture_advance_ms(&w.f, 1);
        check_waiting(&w, "q", 0);
        world_fini(&w);
}

/* As the bridge parks events. */
TEST(a_dead_letter_waits_until_there_is_a_queue_for_it)
{
        static const char *const texts[][2] = {{"x-dead-letter-exchange", ""},
                                               {"x-dead-letter-strategy", "at-least-once"},
                                               {"x-overflow", "reject-publish"},
                                               {"x-queue-type", "quorum"}};
        cel_auto(cel_headers) *arguments = NULL;
        world w;

        world_init(&w);
        CHECK_INT(cel_headers_new(&arguments), 0);
        for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
                CHECK_INT(cel_headers_set_str(arguments, texts[i][0], texts[i][1]), 0);
        CHECK_INT(cel_headers_set_int(arguments, "x-message-ttl", 60000), 0);
        w.queue = (cel_queue){.name = "parked",
                              .exchange = "parked",
                              .binding_key = "#",
                              .durable = true,
                              .arguments = arguments};
        act(&w, declare);
        w.message = (cel_message){.exchange = "parked", .routing_key = "late"};
        act(&w, publish);
        fixture_advance_ms(&w.f, 60000);
        check_waiting(&w, "parked", 1);
        w.queue = (cel_queue){.name = "late"};
        act(&w, declare);
        fixture_advance_ms(&w.f, 1000);
        check_waiting(&w, "parked", 0);
        check_waiting(&w, "late", 1);
        world_fini(&w);
}

TEST(what_is_settled_after_its_consumer_has_left_is_settled_in_vain)
{
        world w;

        world_init(&w);
        act(&w, consume);
        act(&w, publish);
        act(&w, receive);
        CHECK(!cel_delivery_is_stale(w.taken));
        act(&w, stop);
        CHECK(cel_delivery_is_stale(w.taken));
        check_waiting(&w, "q", 1);
        cel_transport_free(CEL_TAKE(w.transport)); /* and the bus with it: but for this delivery */
        CHECK_INT(cel_delivery_settle(w.taken, CEL_SETTLE_ACK), CEL_ECLOSED);
        fixture_free(&w.f);
}

TEST(a_bus_ends_with_its_last_transport)
{
        cel_transport *first;
        world w;

        world_init(&w);
        act(&w, publish);
        first = w.transport;
        act(&w, open_transport);
        cel_transport_free(first);
        check_waiting(&w, "q", 1);
        cel_transport_free(w.transport);
        act(&w, open_transport);
        CHECK_RESULT(fixture_spawn(&w.f, "inspector", inspect, &w), CEL_ENOTFOUND);
        world_fini(&w);
}

TEST(messages_expire_also_when_the_first_transport_has_left)
{
        cel_auto(cel_headers) *arguments = NULL;
        world w;

        world_init(&w);
        cel_transport *first = w.transport;
        act(&w, open_transport);
        act(&w, consume);
        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-dead-letter-exchange", ""), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-dead-letter-routing-key", "q"), 0);
        w.queue = (cel_queue){.name = "wait", .arguments = arguments};
        act(&w, declare);
        w.message = (cel_message){.routing_key = "wait", .expiration = "50"};
        act(&w, publish);
        cel_transport_free(first);
        cel_task *receiver = fixture_spawn(&w.f, "receiver", receive, &w);
        fixture_advance_ms(&w.f, 49);
        CHECK_PENDING(receiver);
        fixture_advance_ms(&w.f, 1);
        CHECK_RESULT(receiver, 0);
        CHECK_INT(cel_delivery_settle(w.taken, CEL_SETTLE_ACK), 0);
        act(&w, stop);
        world_fini(&w);
}

TEST(consumers_of_one_queue_take_strict_turns)
{
        cel_consumer *consumers[2];
        world w;

        world_init(&w);
        for (int i = 0; i < 2; i++) {
                act(&w, consume);
                consumers[i] = w.consumer;
        }
        for (int i = 0; i < 20; i++) {
                w.consumer = consumers[i % 2];
                act(&w, publish);
                act(&w, receive);
                CHECK_INT(cel_delivery_settle(w.taken, CEL_SETTLE_ACK), 0);
        }
        for (int i = 0; i < 2; i++) {
                w.consumer = consumers[i];
                act(&w, stop);
        }
        world_fini(&w);
}

TEST(what_is_not_durable_cannot_be_declared_durable_but_can_be_consumed)
{
        world w;

        world_init(&w);
        w.queue = (cel_queue){.exchange = "e"};
        act(&w, declare);
        w.queue.durable = true;
        CHECK_RESULT(fixture_spawn(&w.f, "exchange", declare, &w), CEL_ECONFLICT);
        w.queue = (cel_queue){.name = "q", .durable = true};
        CHECK_RESULT(fixture_spawn(&w.f, "queue", declare, &w), CEL_ECONFLICT);
        act(&w, consume);
        act(&w, stop);
        world_fini(&w);
}

TEST(a_full_queue_keeps_no_message_from_other_queues)
{
        cel_auto(cel_headers) *arguments = NULL;
        world w;

        world_init(&w);
        w.queue = (cel_queue){.name = "q", .exchange = "e", .binding_key = "#"};
        act(&w, declare);
        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_int(arguments, "x-max-length", 0), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-overflow", "reject-publish"), 0);
        w.queue = (cel_queue){.name = "full", .exchange = "e", .binding_key = "#", .arguments = arguments};
        act(&w, declare);
        w.message.exchange = "e";
        CHECK_RESULT(fixture_spawn(&w.f, "publisher", publish, &w), CEL_ENACK);
        check_waiting(&w, "q", 1);
        check_waiting(&w, "full", 0);
        world_fini(&w);
}

/* Sanitizers need larger stacks, and that of threads lets no child of a fork start one. */
#if !defined(CEL__ASAN) && !defined(CEL__TSAN)

/* Use a bus that has no queue yet from its beginning to its end. */
static int use_new_bus(cel_ctx *ctx, void *arg)
{
        static const cel_task_fn steps[] = {consume, publish_many, receive_many, stop};
        world *w = arg;
        int r = open_transport(ctx, w);

        w->queue = (cel_queue){.name = "q", .auto_delete = true};
        w->message = (cel_message){.routing_key = "q"};
        if (r >= 0 && inspect(ctx, w) != CEL_ENOTFOUND)
                r = CEL_ECONFLICT;
        for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]) && r >= 0; i++)
                r = steps[i](ctx, w);
        cel_transport_free(w->transport);
        return r;
}

static int run_on_new_bus(size_t stack_bytes)
{
        cel_auto(cel_runtime) *runtime = NULL;
        int r = cel_runtime_new(
                &(cel_runtime_options){.stack_bytes = stack_bytes, .watchdog_ms = CEL_WATCHDOG_OFF},
                &runtime);

        return r < 0 ? r : cel_runtime_run(runtime, "user", use_new_bus, &(world){0});
}

TEST(the_smallest_stack_is_enough_for_sqlite)
{
        CHECK_INT(run_on_new_bus(16384), 0);
}

TEST(the_child_of_a_fork_has_buses_of_its_own)
{
        int status;
        world w;

        world_init(&w);
        cel__loop_leave(cel__runtime_loop(w.f.runtime));
        pid_t child = fork();
        if (child == 0) /* without an exit of its own: what it has inherited would count as a leak */
                _exit(execl(run_on_new_bus(0) == 0 ? "/bin/true" : "/bin/false", "child", NULL));
        cel__loop_adopt(cel__runtime_loop(w.f.runtime));
        CHECK_INT(waitpid(child, &status, 0), child);
        CHECK_INT(status, 0);
        check_waiting(&w, "q", 0);
        world_fini(&w);
}

#endif

TEST(a_thread_may_publish)
{
        world w;

        world_init(&w);
        act(&w, consume);
        cel_task *receiver = fixture_spawn(&w.f, "receiver", receive_many, &w);
        fixture_actor *publisher = fixture_act(&w.f, FIXTURE_THREAD, "publisher", publish_many, &w);
        CHECK_INT(fixture_actor_wait(&w.f, publisher), 0);
        fixture_wait(&w.f, receiver);
        CHECK_RESULT(receiver, 0);
        act(&w, stop);
        world_fini(&w);
}

TEST(a_runtime_with_another_clock_is_told_so)
{
        world w, other = {0};

        world_init(&w);
        cel__loop_leave(cel__runtime_loop(w.f.runtime));
        other.f = fixture_new();
        CHECK_RESULT(fixture_spawn(&other.f, "opener", open_transport, &other), CEL_ECONFLICT);
        fixture_free(&other.f);
        cel__loop_adopt(cel__runtime_loop(w.f.runtime));
        world_fini(&w);
}

/* --- Several loops ---------------------------------------------------------------------------- */

enum { LOOPS = 3 };

static const char *const names[LOOPS] = {"a", "b", "c"};

typedef struct part {
        const char *takes, *sends; /* queues */
} part;

static int converse(cel_ctx *ctx, world *w)
{
        int r = consume(ctx, w);

        if (r < 0)
                return r;
        r = publish_many(ctx, w);
        if (r >= 0)
                r = receive_many(ctx, w);
        int stopped = stop(ctx, w);
        return r < 0 ? r : stopped;
}

static int take_part(cel_ctx *ctx, void *arg)
{
        const part *p = arg;
        world w = {.queue = {.name = p->takes}, .message = {.routing_key = p->sends}};
        int r = open_transport(ctx, &w);

        if (r < 0)
                return r;
        r = converse(ctx, &w);
        cel_transport_close(ctx, w.transport);
        return r;
}

/* Each loop sends to the next one. */
static int talk(cel_ctx *ctx, world *w)
{
        part parts[LOOPS];
        cel_scope *scope;
        int r = 0;

        for (int i = 0; i < LOOPS && r >= 0; i++) {
                w->queue = (cel_queue){.name = names[i]};
                parts[i] = (part){.takes = names[i], .sends = names[(i + 1) % LOOPS]};
                r = declare(ctx, w);
        }
        if (r >= 0)
                r = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);
        if (r < 0)
                return r;
        for (int i = 0; i < LOOPS && r >= 0; i++)
                r = cel_spawn_on(ctx, scope, i, "part", take_part, &parts[i], NULL);
        int closed = cel_scope_close(ctx, scope);
        return r < 0 ? r : closed;
}

static int talk_within_a_minute(cel_ctx *ctx, void *unused)
{
        world w = {0};
        CEL_WITHIN_MS(ctx, 60000);

        int r = open_transport(ctx, &w);
        if (r < 0)
                return r;
        r = talk(ctx, &w);
        cel_transport_close(ctx, w.transport);
        (void)unused;
        return r;
}

TEST(transports_of_several_loops_share_a_bus)
{
        cel_auto(cel_runtime) *runtime = NULL;

        CHECK_INT(cel_runtime_new(&(cel_runtime_options){.loops = LOOPS}, &runtime), 0);
        CHECK_INT(cel_runtime_run(runtime, "talk", talk_within_a_minute, NULL), 0);
}

/* --- Calls between loops ---------------------------------------------------------------------- */

typedef struct service {
        cel_future *started, *done;
} service;

static int echo(cel_ctx *ctx, cel_request *request)
{
        (void)ctx;
        return cel_request_reply(request, cel_json_ref(cel_request_args(request)));
}

static const cel_target target = {.topic = "t", .server = "h"};

static int serve(cel_ctx *ctx, void *arg)
{
        static const cel_method methods[] = {{.name = "echo", .fn = echo}, {0}};
        cel_auto(cel_transport) *transport = NULL;
        cel_auto(cel_rpc_server) *server = NULL;
        const service *s = arg;
        int r = cel_transport_open(ctx, "memory://test", &transport);

        if (r >= 0)
                r = cel_rpc_server_open(ctx, transport, &target, methods, &server);
        cel_future_complete(s->started, r, NULL);
        if (r >= 0)
                r = cel_await(ctx, s->done, NULL);
        return r < 0 ? r : cel_rpc_server_drain(ctx, server);
}

/* What comes back is the caller's own, and changed at once, while the server may still let go of it. */
static int call_many(cel_ctx *ctx, cel_rpc_client *client)
{
        int r = 0;

        for (int i = 0; i < MESSAGES && r >= 0; i++) {
                json_t *result;

                r = cel_rpc_call(ctx, client, NULL, "echo", json_pack("{s:[i]}", "list", i), &result);
                if (r < 0)
                        return r;
                json_t *list = json_object_get(result, "list");
                json_array_append_new(list, json_true());
                if (json_integer_value(json_array_get(list, 0)) != i || json_array_size(list) != 2)
                        r = CEL_EPROTO;
                json_decref(result);
        }
        return r;
}

static int call_another_loop(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_transport) *transport = NULL;
        cel_auto(cel_rpc_client) *client = NULL;
        const service *s = arg;
        cel_scope *scope;
        CEL_WITHIN_MS(ctx, 60000);

        int r = cel_transport_open(ctx, "memory://test", &transport);
        if (r >= 0)
                r = cel_rpc_client_new(ctx, transport, &target, NULL, &client);
        if (r >= 0)
                r = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);
        if (r < 0)
                return r;
        r = cel_spawn_on(ctx, scope, 1, "server", serve, arg, NULL);
        if (r >= 0)
                r = cel_await(ctx, s->started, NULL);
        if (r >= 0)
                r = call_many(ctx, client);
        cel_future_complete(s->done, 0, NULL);
        int closed = cel_scope_close(ctx, scope);
        return r < 0 ? r : closed;
}

TEST(a_call_to_another_loop_shares_nothing_that_changes)
{
        cel_auto(cel_runtime) *runtime = NULL;
        service s;

        CHECK_INT(cel_future_new(&s.started), 0);
        CHECK_INT(cel_future_new(&s.done), 0);
        CHECK_INT(cel_runtime_new(&(cel_runtime_options){.loops = 2}, &runtime), 0);
        CHECK_INT(cel_runtime_run(runtime, "caller", call_another_loop, &s), 0);
        cel_future_unref(s.started);
        cel_future_unref(s.done);
}
