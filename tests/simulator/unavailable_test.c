/* SPDX-License-Identifier: Apache-2.0
 *
 * The library and unavailable or missing queues, with the simulated broker and in simulated time. The queues "lost*" become unavailable. */
#include "log_count.h"
#include "test_site.h"

#include "bridge/route/needs.h"
#include "driver/unavailable.h"

#include <celadon/celadon.h>
#include <stdio.h>

static const cel_queue healthy = {.name = "healthy", .durable = true};
static const cel_queue lost = {.name = "lost", .durable = true};

/* --- The site --------------------------------------------------------------------------------- */

static void silence(const char *pattern, broker_silence how)
{
        site.began_ms = world_now_ms();
        broker_silence_queues(&site.broker, pattern, how);
}

static int64_t elapsed_ms(void)
{
        return world_now_ms() - site.began_ms;
}

typedef struct change {
        int64_t after_ms;
        const char *pattern;
        broker_silence how;
        bool freezes;
} change;

static int change_later(cel_ctx *ctx, void *arg)
{
        const change c = *(const change *)arg;

        cel_sleep_ms(ctx, c.after_ms);
        broker_silence_queues(&site.broker, c.pattern, c.how);
        site.broker.is_frozen = c.freezes;
        return 0;
}

static uint64_t reconnects(void)
{
        return cel_transport_get_stats(site.bus).reconnects;
}

static int inspect(cel_ctx *ctx, const char *queue)
{
        return cel_transport_inspect_queue(ctx, site.bus, queue, &(cel_queue_state){0});
}

static void publish(cel_ctx *ctx, const char *queue)
{
        const cel_message message = {.routing_key = queue, .delivery_mode = 2};

        CHECK_INT(cel_publish(ctx, site.bus, &message, CEL_PUBLISH_MANDATORY), 0);
}

static cel_consumer *consume(cel_ctx *ctx, const cel_queue *queue)
{
        cel_consumer *consumer;

        CHECK_INT(cel_consumer_open(ctx, site.bus, &(cel_consumer_options){.queue = queue, .prefetch = 1},
                                    &consumer),
                  0);
        return consumer;
}

/* A consumer with an unacknowledged delivery, which a reconnect would repeat. */
typedef struct job {
        cel_consumer *consumer;
        cel_delivery *delivery;
} job;

static job begin_job(cel_ctx *ctx, const cel_queue *queue)
{
        job j = {.consumer = consume(ctx, queue)};

        publish(ctx, queue->name);
        CHECK_INT(cel_consumer_receive(ctx, j.consumer, &j.delivery), 0);
        return j;
}

static void finish_job(cel_ctx *ctx, job j)
{
        CHECK_INT(cel_delivery_settle(j.delivery, CEL_SETTLE_ACK), 0);
        CHECK_INT(cel_consumer_close(ctx, j.consumer), 0);
}

/* A consumer that has to declare its queue again, while that queue's node is down. */
static cel_consumer *lose_consumer(cel_ctx *ctx, broker_silence how)
{
        job j = begin_job(ctx, &lost);

        silence("lost", how);
        broker_close_holders(&site.broker, "lost");
        cel_delivery_settle(j.delivery, CEL_SETTLE_REQUEUE);
        return j.consumer;
}

/* --- Other queues ----------------------------------------------------------------------------- */

WORLD_TEST(a_long_outage_repeats_no_other_delivery_and_leaks_no_channel)
{
        job other = begin_job(ctx, &healthy), j = {.consumer = lose_consumer(ctx, BROKER_NODE_CRASHED)};
        unsigned channels_n = site.broker.channels_n;

        log_count_begin("TRANSPORT-QUEUE-UNAVAILABLE");
        cel_sleep_ms(ctx, SECONDS(100));
        while (elapsed_ms() < SECONDS(1800)) {
                int64_t before_ms = world_now_ms();

                CHECK_INT(inspect(ctx, "healthy"), 0);
                CHECK(world_now_ms() - before_ms < 100);
                CHECK(site.broker.channels_n <= channels_n + 2); /* a probe, and the redeclarations */
                CHECK(cel__transport_is_unavailable(site.bus, "lost") && !cel_consumer_consumes(j.consumer));
                cel_sleep_ms(ctx, SECONDS(7));
        }
        CHECK_INT(log_count_end(), 1);
        CHECK(!cel__transport_is_unavailable(site.bus, "healthy"));

        silence(NULL, 0);
        CHECK_INT(cel_consumer_receive(ctx, j.consumer, &j.delivery), 0);
        CHECK(elapsed_ms() < SECONDS(3) && !cel__transport_is_unavailable(site.bus, "lost"));
        CHECK_INT(site.broker.channels_n, channels_n);
        finish_job(ctx, j);
        finish_job(ctx, other);
}

WORLD_TEST(twenty_silent_queues_fail_within_40_s_and_are_not_reported_as_missing)
{
        cel__transport_limit_queue_wait(site.bus, CEL__QUEUE_WAIT_MS);
        silence("lost*", BROKER_NODE_CRASHED);
        for (int i = 0; i < 20; i++) {
                char name[32];

                snprintf(name, sizeof(name), "lost%d", i);
                CHECK_INT(inspect(ctx, name), CEL_EAGAIN);
                CHECK(strstr(cel_ctx_error_text(ctx, CEL_EAGAIN), name) && elapsed_ms() >= SECONDS(22));
        }
        CHECK_INT(inspect(ctx, "lost0"), CEL_EAGAIN);
        CHECK_INT(inspect(ctx, "missing"), CEL_ENOTFOUND);
        CHECK(elapsed_ms() < SECONDS(40));

        cel_sleep_ms(ctx, SECONDS(300)); /* no caller needs these queues any more */
        CHECK(!cel__transport_is_unavailable(site.bus, "lost0"));
        CHECK_INT(site.broker.channels_n, 2);
        CHECK_INT(reconnects(), 0);
}

WORLD_TEST(a_stopped_node_fails_a_limited_wait_immediately_and_until_it_returns)
{
        cel__transport_limit_queue_wait(site.bus, CEL__QUEUE_WAIT_MS);
        silence("lost", BROKER_NODE_STOPPED);
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &lost), CEL_EAGAIN);
        CHECK(elapsed_ms() < 100 && cel__transport_is_unavailable(site.bus, "lost"));
        silence(NULL, 0);
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &lost), 0);
        CHECK(!cel__transport_is_unavailable(site.bus, "lost"));
}

WORLD_TEST(cancelling_the_consumer_of_a_busy_queue_keeps_the_connection_and_the_messages)
{
        job other = begin_job(ctx, &healthy), j = {.consumer = consume(ctx, &lost)};

        silence("lost", BROKER_QUEUE_BUSY);
        CHECK_INT(cel_consumer_close(ctx, j.consumer), 0);
        publish(ctx, "lost"); /* goes to the abandoned channel */
        spawn(ctx, change_later, &(change){.after_ms = SECONDS(60)});
        j.consumer = consume(ctx, &lost);
        CHECK_INT(cel_consumer_receive(ctx, j.consumer, &j.delivery), 0);
        finish_job(ctx, j);
        finish_job(ctx, other);
}

WORLD_TEST(a_frozen_nodes_queue_stays_unavailable_after_a_late_reply_to_basic_cancel)
{
        cel__transport_limit_queue_wait(site.bus, CEL__QUEUE_WAIT_MS);
        job other = begin_job(ctx, &healthy);

        for (int64_t reply_ms = SECONDS(10); reply_ms <= SECONDS(30); reply_ms += SECONDS(20)) {
                cel_consumer *consumer = consume(ctx, &lost);

                silence("lost", BROKER_QUEUE_BUSY);
                CHECK_INT(inspect(ctx, "lost"), CEL_EAGAIN);
                spawn(ctx, change_later,
                      &(change){.after_ms = reply_ms, .pattern = "lost", .how = BROKER_NODE_CRASHED});
                CHECK_INT(cel_consumer_close(ctx, consumer), 0);
                while (elapsed_ms() < SECONDS(120)) {
                        CHECK(cel__transport_is_unavailable(site.bus, "lost"));
                        CHECK_INT(inspect(ctx, "lost"), CEL_EAGAIN);
                        cel_sleep_ms(ctx, SECONDS(1));
                }
                silence(NULL, 0);
                cel_sleep_ms(ctx, SECONDS(1));
        }
        finish_job(ctx, other);
}

/* --- Callers that wait ------------------------------------------------------------------------ */

static void send_notification(cel_ctx *ctx)
{
        cel_auto(cel_notifier) *notifier = NULL;
        static unsigned n;
        cel_queue_state state;
        char topic[16], queue[32];

        snprintf(topic, sizeof(topic), "lost%u", n++); /* a sender declares each queue only once */
        snprintf(queue, sizeof(queue), "%s.info", topic);
        CHECK_INT(cel_notifier_new(ctx, site.bus,
                                   &(cel_notifier_options){.publisher_id = "shop",
                                                           .topics = (const char *const[]){topic, NULL}},
                                   &notifier),
                  0);
        CHECK_INT(cel_notify(ctx, notifier, "info", "order.paid", json_object(), NULL), 0);
        CHECK_INT(cel_transport_inspect_queue(ctx, site.bus, queue, &state), 0);
        CHECK_INT(state.messages, 1);
}

static int handle_event(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        (void)ctx, (void)event, (void)unused;
        return CEL_HANDLED;
}

static void note_stall(bool is_stalled, void *flag)
{
        *(bool *)flag = is_stalled;
}

static cel_notification_listener *open_worker(cel_ctx *ctx, bool *is_stalled)
{
        const cel_notification_listener_options options = {
                .queues = &(cel_queue){.name = "lost-jobs", .durable = true},
                .queues_n = 1,
                .concurrency = 1,
                .on_notification = handle_event,
                .arg = is_stalled};
        const cel_worker_binding binding = {.attempt_ms = SECONDS(20), .on_stall = note_stall};
        cel_notification_listener *worker;

        CHECK_INT(cel_worker_listener_open(ctx, site.bus, &options, &binding, &worker), 0);
        return worker;
}

static void start_worker(cel_ctx *ctx)
{
        bool is_stalled;
        cel_notification_listener *worker = open_worker(ctx, &is_stalled);

        CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
}

/* `afterwards` is the pattern of the queues that stay silent. */
static void wait_for_busy_queues(cel_ctx *ctx, const char *afterwards)
{
        void (*const callers[])(cel_ctx *) = {send_notification, start_worker};

        for (int64_t busy_ms = SECONDS(10); busy_ms <= SECONDS(60); busy_ms += SECONDS(50)) {
                for (size_t i = 0; i < 2; i++) {
                        silence("lost*", BROKER_QUEUE_BUSY);
                        spawn(ctx, change_later, &(change){.after_ms = busy_ms, .pattern = afterwards});
                        callers[i](ctx);
                        CHECK(elapsed_ms() >= busy_ms && elapsed_ms() < busy_ms + SECONDS(5));
                        cel_sleep_ms(ctx, SECONDS(180));
                }
        }
}

WORLD_TEST(a_sender_and_a_starting_worker_wait_for_a_busy_queue)
{
        job other = begin_job(ctx, &healthy);

        wait_for_busy_queues(ctx, NULL);
        finish_job(ctx, other);
}

WORLD_TEST(a_sender_and_a_starting_worker_wait_for_a_busy_queue_while_another_queue_is_silent)
{
        job other = begin_job(ctx, &healthy);
        cel_consumer *consumer = lose_consumer(ctx, BROKER_QUEUE_BUSY);

        cel_sleep_ms(ctx, SECONDS(30));
        wait_for_busy_queues(ctx, "lost");
        cel_consumer_close(ctx, consumer);
        finish_job(ctx, other);
}

WORLD_TEST(a_slow_queue_gets_the_whole_wait_after_it_has_replied_to_a_probe)
{
        cel__transport_limit_queue_wait(site.bus, CEL__QUEUE_WAIT_MS);
        silence("lost", BROKER_QUEUE_BUSY);
        CHECK_INT(inspect(ctx, "lost"), CEL_EAGAIN);
        for (int i = 0; i < 2; i++) {
                silence("*", BROKER_QUEUE_BUSY);
                spawn(ctx, change_later, &(change){.after_ms = SECONDS(3), .pattern = "lost"});
                CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &healthy), i == 0 ? CEL_EAGAIN : 0);
                cel_sleep_ms(ctx, SECONDS(4));
        }
}

WORLD_TEST(a_caller_keeps_waiting_while_the_crashed_node_starts)
{
        silence("lost", BROKER_NODE_CRASHED);
        spawn(ctx, change_later,
              &(change){.after_ms = SECONDS(200), .pattern = "lost", .how = BROKER_NODE_STOPPED});
        spawn(ctx, change_later, &(change){.after_ms = SECONDS(210)});
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &lost), 0);
        CHECK(elapsed_ms() >= SECONDS(210));
}

WORLD_TEST(a_stopped_node_is_not_found_for_a_caller_of_the_public_api)
{
        silence("lost", BROKER_NODE_STOPPED);
        CHECK_INT(inspect(ctx, "lost"), CEL_ENOTFOUND);
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &lost), CEL_ENOTFOUND);
}

WORLD_TEST(a_timeout_names_the_silent_queue)
{
        static const char *const asked[] = {"lost", "healthy", "lost"};

        silence("lost", BROKER_NODE_CRASHED);
        for (size_t i = 0; i < 3; i++) {
                CEL_WITHIN_MS(ctx, SECONDS(9));

                CHECK_INT(inspect(ctx, asked[i]), CEL_ETIMEDOUT);
                CHECK(strstr(cel_ctx_error_text(ctx, CEL_ETIMEDOUT), "\"lost\""));
        }
}

WORLD_TEST(a_worker_is_stalled_while_its_queue_is_silent)
{
        bool is_stalled = false;
        cel_notification_listener *worker = open_worker(ctx, &is_stalled);

        silence("lost-jobs", BROKER_NODE_CRASHED);
        broker_crash(&site.broker);
        cel_sleep_ms(ctx, SECONDS(45));
        CHECK(is_stalled);
        silence(NULL, 0);
        cel_sleep_ms(ctx, SECONDS(20));
        CHECK(!is_stalled);
        cel_notification_listener_close(ctx, worker);
}

/* --- RPC -------------------------------------------------------------------------------------- */

static char reply_queue[NAME_BYTES];

static void note_reply_queue(void *peer, const char *queue, unsigned prefetch, const cel_headers *arguments)
{
        (void)peer, (void)prefetch, (void)arguments;
        if (!*reply_queue && strncmp(queue, "reply_", 6) == 0)
                snprintf(reply_queue, sizeof(reply_queue), "%s", queue);
}

static int pong(cel_ctx *ctx, cel_request *request)
{
        (void)ctx;
        return cel_request_reply(request, json_true());
}

static cel_rpc_server *open_server(cel_ctx *ctx)
{
        static const cel_method methods[] = {{.name = "ping", .fn = pong}, {0}};
        cel_rpc_server *server;

        CHECK_INT(cel_rpc_server_open(ctx, site.bus, &(cel_target){.topic = "calc", .server = "host"},
                                      methods, &server),
                  0);
        return server;
}

static void close_server(cel_ctx *ctx, cel_rpc_server *server)
{
        CHECK_INT(cel_rpc_server_drain(ctx, server), 0);
        cel_rpc_server_free(server);
}

/* A call succeeds within `limit_ms` of the fault, and so do all calls of the next minutes. */
static void expect_replies(cel_ctx *ctx, const char *server, int64_t limit_ms)
{
        const cel_rpc_options options = {.server = server, .timeout_ms = SECONDS(4)};
        cel_auto(cel_rpc_client) *client = NULL;

        CHECK_INT(cel_rpc_client_new(ctx, site.bus, &(cel_target){.topic = "calc"}, &options, &client), 0);
        while (cel_rpc_call(ctx, client, NULL, "ping", NULL, NULL) < 0 && elapsed_ms() < limit_ms)
                cel_sleep_ms(ctx, 100);
        CHECK(elapsed_ms() < limit_ms);
        for (int i = 0; i < 20; i++) {
                cel_sleep_ms(ctx, SECONDS(i));
                CHECK_INT(cel_rpc_call(ctx, client, NULL, "ping", NULL, NULL), 0);
        }
}

WORLD_TEST(a_server_starts_with_its_available_queues_and_adds_the_others_later)
{
        for (broker_silence how = BROKER_QUEUE_BUSY; how <= BROKER_NODE_STOPPED; how++) {
                silence("calc", how);
                cel_rpc_server *server = open_server(ctx);

                expect_replies(ctx, "host", SECONDS(30));
                CHECK(!cel_rpc_server_consumes(server));
                silence(NULL, 0);
                expect_replies(ctx, NULL,
                               how == BROKER_NODE_STOPPED ? SECONDS(95)
                                                          : SECONDS(5)); /* a refusal has a backoff */
                close_server(ctx, server);
        }
}

WORLD_TEST(a_server_recovers_without_its_fanout_queue_despite_a_second_reconnect)
{
        cel_rpc_server *server = open_server(ctx);

        silence("calc_fanout_*", BROKER_NODE_CRASHED);
        broker_crash(&site.broker);
        cel_sleep_ms(ctx, SECONDS(15));
        broker_crash(&site.broker);
        expect_replies(ctx, NULL, SECONDS(30));
        close_server(ctx, server);
}

WORLD_TEST(a_client_replaces_its_unavailable_reply_queue)
{
        static char pattern[NAME_BYTES];
        cel_rpc_server *server = open_server(ctx);

        site.broker.on_consume = note_reply_queue;
        silence(NULL, 0);
        expect_replies(ctx, NULL, SECONDS(5));
        for (broker_silence how = BROKER_NODE_CRASHED; how <= BROKER_NODE_STOPPED; how++) {
                memcpy(pattern, reply_queue, sizeof(pattern));
                silence(pattern, how);
                cel_sleep_ms(ctx, SECONDS(5)); /* the previous reply queue returns */
                *reply_queue = '\0';
                broker_delete_queue(&site.broker, pattern);
                site.broker.vhost.takes_no_queues = true; /* after a stop, the first replacement fails */
                cel_sleep_ms(ctx, SECONDS(2));
                site.broker.vhost.takes_no_queues = false;
                expect_replies(ctx, NULL, SECONDS(35));
                CHECK(*reply_queue && strcmp(reply_queue, pattern) != 0);
        }
        close_server(ctx, server);
}

static void silence_second_queue(void *peer, const char *queue, unsigned prefetch,
                                 const cel_headers *arguments)
{
        (void)peer, (void)queue, (void)prefetch, (void)arguments;
        site.broker.on_consume = NULL;
        silence("calc.host", BROKER_QUEUE_BUSY);
}

WORLD_TEST(a_queue_that_falls_silent_between_two_consumers_strands_no_call_of_the_first_queue)
{
        site.broker.on_consume = silence_second_queue;
        cel_rpc_server *server = open_server(ctx);

        expect_replies(ctx, NULL, SECONDS(55)); /* a reconnect, and then the wait for the queue */
        close_server(ctx, server);
}

static unsigned count_queues(void)
{
        sql_statement count = {.text = "SELECT count(*) FROM queues"};

        CHECK_INT(sql_query(&site.broker.vhost.store.db, &count, ""), 1);
        unsigned n = (unsigned)sql_int(&count, 0);
        sql_finalize(&count);
        return n;
}

WORLD_TEST(a_stopping_server_does_not_delete_its_silent_fanout_queue)
{
        cel_rpc_server *server = open_server(ctx);

        silence("calc_fanout_*", BROKER_NODE_CRASHED);
        broker_delete_queue(&site.broker, "calc"); /* the server declares all its queues again */
        cel_sleep_ms(ctx, SECONDS(30));
        close_server(ctx, server);
        cel_sleep_ms(ctx, SECONDS(1));
        CHECK_INT(count_queues(), 3);
}

/* --- The connection --------------------------------------------------------------------------- */

static void await_disconnect(cel_ctx *ctx)
{
        for (uint64_t before = reconnects();
             cel_transport_get_stats(site.bus).connected && reconnects() == before;)
                CHECK_INT(cel_sleep_ms(ctx, 100), 0);
}

WORLD_TEST(a_frozen_broker_is_left_within_35_s_also_after_it_has_opened_a_probe)
{
        cel__transport_limit_queue_wait(site.bus, CEL__QUEUE_WAIT_MS);
        for (int64_t last_reply_ms = 0; last_reply_ms <= SECONDS(20); last_reply_ms += SECONDS(20)) {
                cel_consumer *consumer;

                silence("lost", BROKER_QUEUE_BUSY);
                spawn(ctx, change_later,
                      &(change){.after_ms = last_reply_ms + 500, .pattern = "lost", .freezes = true});
                {
                        CEL_WITHIN_MS(ctx, SECONDS(25));
                        CHECK_INT(cel_consumer_open(ctx, site.bus,
                                                    &(cel_consumer_options){.queue = &lost, .prefetch = 1},
                                                    &consumer),
                                  last_reply_ms == 0 ? CEL_ETIMEDOUT : CEL_EAGAIN);
                }
                await_disconnect(ctx);
                CHECK(elapsed_ms() >= SECONDS(30) && elapsed_ms() < last_reply_ms + SECONDS(35));
                site.broker.is_frozen = false;
                cel_sleep_ms(ctx, SECONDS(180));
        }
}

WORLD_TEST(probes_above_max_channels_cost_one_reconnect_in_30_s_and_no_other_consumer)
{
        cel_consumer *other = consume(ctx, &healthy);

        for (unsigned spare_n = 0; spare_n < 2; spare_n++) {
                uint64_t before = reconnects();
                job j = {.consumer = lose_consumer(ctx, BROKER_NODE_CRASHED)};

                site.broker.channels_max = site.broker.channels_n + spare_n;
                cel_sleep_ms(ctx, SECONDS(300));
                CHECK(reconnects() > before && reconnects() <= before + 10 && cel_consumer_consumes(other));
                silence(NULL, 0);
                CHECK_INT(cel_consumer_receive(ctx, j.consumer, &j.delivery), 0);
                CHECK(elapsed_ms() < SECONDS(3));
                finish_job(ctx, j);
                cel_sleep_ms(ctx, SECONDS(600));
        }
        cel_consumer_close(ctx, other);
}

WORLD_TEST(consumers_return_soon_after_the_broker_has_stopped_counting_the_old_probes)
{
        cel_consumer *other = consume(ctx, &healthy), *consumer = lose_consumer(ctx, BROKER_NODE_CRASHED);

        await_disconnect(ctx); /* the connection is idle */
        site.broker.channels_max = 1;
        cel_sleep_ms(ctx, SECONDS(5));
        uint64_t before = reconnects();
        for (int i = 0; i < 10; i++) {
                cel_consumer *refused;

                CHECK_INT(cel_consumer_open(ctx, site.bus,
                                            &(cel_consumer_options){.queue = &healthy, .prefetch = 1},
                                            &refused),
                          CEL_EFULL);
                cel_sleep_ms(ctx, SECONDS(1));
        }
        CHECK(reconnects() <= before + 2);
        cel_sleep_ms(ctx, SECONDS(45));
        site.broker.channels_max = UINT32_MAX;
        silence(NULL, 0);
        cel_sleep_ms(ctx, SECONDS(120));
        CHECK(cel_consumer_consumes(other) && cel_consumer_consumes(consumer));
        CHECK_INT(inspect(ctx, "healthy"), 0);
        cel_consumer_close(ctx, consumer);
        cel_consumer_close(ctx, other);
}

WORLD_TEST(an_idle_connection_tries_other_nodes_ever_more_rarely)
{
        cel_consumer *consumer = lose_consumer(ctx, BROKER_NODE_CRASHED);

        await_disconnect(ctx);
        CHECK(elapsed_ms() > SECONDS(30) && elapsed_ms() < SECONDS(35));
        cel_sleep_ms(ctx, SECONDS(1500));
        CHECK_INT(reconnects(), 5);
        cel_consumer_close(ctx, consumer);
}

/* --- Faults between two requests -------------------------------------------------------------- */

WORLD_TEST(a_missing_source_counts_as_durable_only_if_the_bridge_declares_it)
{
        bridge_source_config from = {.kind = BRIDGE_FROM_BINDING, .queue = "orders"};
        bridge_outlasts outlasts;

        CHECK_INT(bridge_needs_outlasts(ctx, site.bus, &from, &outlasts), 0);
        CHECK_INT(outlasts, BRIDGE_OUTLASTS_PERSISTENT);
        from.kind = BRIDGE_FROM_QUEUE;
        CHECK_INT(bridge_needs_outlasts(ctx, site.bus, &from, &outlasts), 0);
        CHECK_INT(outlasts, BRIDGE_OUTLASTS_NONE);

        from.kind = BRIDGE_FROM_BINDING;
        CHECK_INT(cel_transport_declare_queue(ctx, site.bus, &(cel_queue){.name = "orders"}), 0);
        CHECK_INT(bridge_needs_outlasts(ctx, site.bus, &from, &outlasts), 0);
        CHECK_INT(outlasts, BRIDGE_OUTLASTS_NONE);
}

/* --- A worker whose broker returns without its data ------------------------------------------- */

static const cel_worker_binding declaring = {
        .attempt_ms = SECONDS(20), .on_stall = note_stall, .quorum = true, .declared_exchange = "shop"};
static bool is_orders_stalled;

static cel_notification_listener *open_orders(cel_ctx *ctx, const cel_worker_binding *binding,
                                              unsigned keys_n)
{
        const cel_notification_target keys[] = {{.exchange = "shop", .topic = "order.*"},
                                                {.exchange = "shop", .topic = "refund.*"}};
        const cel_notification_listener_options options = {
                .queues = &(cel_queue){.name = "orders", .durable = true},
                .queues_n = 1,
                .targets = keys,
                .targets_n = keys_n,
                .concurrency = 1,
                .on_notification = handle_event,
                .arg = &is_orders_stalled};
        cel_notification_listener *worker;

        CHECK_INT(cel_worker_listener_open(ctx, site.bus, &options, binding, &worker), 0);
        return worker;
}

/* As an administrator. With `passive`, returns whether the queue exists. */
static bool declare_in_broker(const char *queue, bool passive)
{
        broker_begin(&site.broker);
        bool exists = vhost_declare_queue(&site.broker.vhost,
                                          &(cel_queue){.name = queue, .durable = true, .passive = passive},
                                          &(cel_queue_state){0});
        broker_commit(&site.broker);
        return exists;
}

static bool has_queue(const char *queue)
{
        return declare_in_broker(queue, true);
}

static void declare_shop(const char *type)
{
        broker_begin(&site.broker);
        CHECK(vhost_declare_exchange(&site.broker.vhost, "shop", type, true, false));
        broker_commit(&site.broker);
}

static void delete_shop(void)
{
        broker_begin(&site.broker);
        vhost_delete_exchange(&site.broker.vhost, "shop");
        broker_commit(&site.broker);
}

static void delete_all_of_orders(void)
{
        broker_delete_queue(&site.broker, "orders");
        broker_delete_queue(&site.broker, "orders.dead");
        delete_shop();
}

static void return_empty(void)
{
        broker_crash(&site.broker);
        delete_all_of_orders();
}

static void check_orders_bound(void)
{
        vhost *v = &site.broker.vhost;

        broker_begin(&site.broker);
        CHECK(vhost_is_quorum(v, "orders") && vhost_is_quorum(v, "orders.dead"));
        CHECK(vhost_routes_to(v, &(cel_message){.exchange = "shop", .routing_key = "order.paid"}, "orders"));
        CHECK(vhost_routes_to(v, &(cel_message){.exchange = "shop", .routing_key = "refund.sent"}, "orders"));
        broker_commit(&site.broker);
}

static void close_after_stall(cel_ctx *ctx, cel_notification_listener *worker)
{
        cel_sleep_ms(ctx, SECONDS(120));
        CHECK(is_orders_stalled && !has_queue("orders"));
        CHECK_INT(cel_transport_inspect_exchange(ctx, site.bus, "shop"), CEL_ENOTFOUND);
        CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
}

WORLD_TEST(a_worker_restores_its_own_queues_and_binds_immediately_after_each_loss)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        log_count_begin("WORKER-QUEUE-RESTORED");
        for (int i = 0; i < 5; i++) {
                return_empty();
                for (int waited_ms = 0; waited_ms < SECONDS(10) && !has_queue("orders"); waited_ms += 100)
                        cel_sleep_ms(ctx, 100);
                cel_sleep_ms(ctx, 100);
                check_orders_bound();
                CHECK(!is_orders_stalled);
                cel_sleep_ms(ctx, SECONDS(30 + i));
                CHECK(cel_notification_listener_consumes(worker));
        }
        CHECK_INT(log_count_end(), 5);
        CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
}

WORLD_TEST(a_restored_queue_waits_for_the_exchange_of_another_program)
{
        declare_shop("topic");
        cel_notification_listener *worker = open_orders(ctx, &(cel_worker_binding){.quorum = true}, 2);

        return_empty();
        cel_sleep_ms(ctx, SECONDS(30));
        CHECK_INT(cel_transport_inspect_exchange(ctx, site.bus, "shop"), CEL_ENOTFOUND);
        declare_shop("topic");
        cel_sleep_ms(ctx, SECONDS(1));
        check_orders_bound();
        CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
}

WORLD_TEST(a_worker_restores_an_existing_exchange_only_if_the_type_stays_the_same)
{
        for (int is_topic = 0; is_topic <= 1; is_topic++) {
                declare_shop(is_topic ? "topic" : "fanout");
                cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

                return_empty();
                cel_sleep_ms(ctx, SECONDS(30));
                CHECK(has_queue("orders"));
                CHECK_INT(cel_transport_inspect_exchange(ctx, site.bus, "shop"),
                          is_topic ? 0 : CEL_ENOTFOUND);
                CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
                delete_all_of_orders();
        }
}

WORLD_TEST(a_denied_restore_is_a_stall_and_is_retried)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        return_empty();
        site.broker.vhost.takes_no_queues = true;
        cel_sleep_ms(ctx, SECONDS(30));
        CHECK(is_orders_stalled);
        CHECK_INT(cel_transport_inspect_exchange(ctx, site.bus, "shop"), CEL_ENOTFOUND);
        site.broker.vhost.takes_no_queues = false;
        cel_sleep_ms(ctx, SECONDS(10));
        check_orders_bound();
        CHECK(!is_orders_stalled);
        CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
}

WORLD_TEST(a_worker_does_not_restore_a_queue_that_its_start_has_found)
{
        CHECK(declare_in_broker("orders", false));
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        return_empty();
        close_after_stall(ctx, worker);
}

WORLD_TEST(a_worker_does_not_restore_a_queue_that_an_administrator_has_replaced)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        broker_delete_queue(&site.broker, "orders");
        cel_sleep_ms(ctx, SECONDS(10));
        CHECK(declare_in_broker("orders", false));
        cel_sleep_ms(ctx, SECONDS(10));
        return_empty();
        close_after_stall(ctx, worker);
}

WORLD_TEST(a_worker_without_keys_does_not_restore_its_queue)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 0);

        return_empty();
        close_after_stall(ctx, worker);
}

WORLD_TEST(a_worker_does_not_restore_its_queue_while_its_dead_letter_queue_exists)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        return_empty();
        CHECK(declare_in_broker("orders.dead", false));
        close_after_stall(ctx, worker);
}

WORLD_TEST(an_earlier_reconnect_does_not_restore_deleted_queues)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        broker_crash(&site.broker);
        cel_sleep_ms(ctx, SECONDS(30));
        delete_all_of_orders();
        close_after_stall(ctx, worker);

        worker = open_orders(ctx, &declaring, 2);
        delete_all_of_orders();
        close_after_stall(ctx, worker);

        worker = open_orders(ctx, &declaring, 2);
        return_empty();
        cel_sleep_ms(ctx, SECONDS(7)); /* between the restore and the next check */
        check_orders_bound();
        delete_all_of_orders();
        close_after_stall(ctx, worker);
}

WORLD_TEST(a_worker_does_not_restore_its_exchange_alone)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        broker_crash(&site.broker);
        delete_shop();
        cel_sleep_ms(ctx, SECONDS(120));
        CHECK_INT(cel_transport_inspect_exchange(ctx, site.bus, "shop"), CEL_ENOTFOUND);
        delete_all_of_orders();
        close_after_stall(ctx, worker);
}

WORLD_TEST(a_stopped_node_causes_no_restore_and_prevents_no_later_restore)
{
        cel_notification_listener *worker = open_orders(ctx, &declaring, 2);

        log_count_begin("WORKER-QUEUE-RESTORED");
        silence("orders*", BROKER_NODE_STOPPED);
        broker_crash(&site.broker);
        cel_sleep_ms(ctx, SECONDS(60));
        CHECK(is_orders_stalled);
        silence(NULL, BROKER_NODE_STOPPED);
        cel_sleep_ms(ctx, SECONDS(120));
        CHECK_INT(log_count_end(), 0);
        return_empty();
        cel_sleep_ms(ctx, SECONDS(10));
        check_orders_bound();
        CHECK_INT(cel_notification_listener_close(ctx, worker), 0);
}
