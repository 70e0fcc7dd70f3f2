/* SPDX-License-Identifier: Apache-2.0
 *
 * What is asked of a channel by several at once: the test answers as the broker. */
#include "amqp/test_connection.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

enum { MESSAGES = 3, TEXT_BYTES = 400 };

enum {
        AT_ONCE_MS = 5000,
        SOON_MS = 45000,   /* all is looked after, each alone */
        MINUTE_MS = 60000, /* and from then on the broker answers once for all */
};

typedef struct world {
        test_connection connection;
        cel__amqp_channel channel;
        unsigned consumers;           /* that the broker says a queue has */
        amqp_method_number_t refuses; /* over which it closes the channel, once */
        const cel_queue *forgotten;   /* by whoever declared it, just before that; NULL: none */
} world;

typedef struct question {
        world *w;
        int64_t within_ms;
        cel_queue_state state;
} question;

static int inspect(cel_ctx *ctx, void *arg)
{
        question *q = arg;
        CEL_WITHIN_MS(ctx, q->within_ms);

        return cel__amqp_inspect(ctx, &q->w->channel, "q", &q->state);
}

static int supervise(cel_ctx *ctx, void *arg)
{
        bool retry = false;

        return channels_reconcile(ctx, arg, &retry);
}

static void world_init(world *w)
{
        w->consumers = 0;
        w->refuses = 0;
        w->forgotten = NULL;
        test_connection_init(&w->connection);
        test_channel_init(&w->connection, &w->channel, 1);
        w->connection.amqp.channels[1] = &w->channel;
        w->connection.amqp.channels_n = 1;
}

static void world_fini(world *w)
{
        channel_abandon_chores(&w->channel);
        free(w->connection.amqp.channels[2]); /* that of upkeep(), if there was one */
        test_connection_fini(&w->connection);
}

/* The broker tells the queue's state to whoever has asked. */
static void answer_all(world *w)
{
        amqp_queue_declare_ok_t ok = {.message_count = MESSAGES};
        amqp_method_number_t id;
        amqp_pool_t pool;
        uint16_t number;
        void *method;

        init_amqp_pool(&pool, 1024);
        while (test_connection_next(&w->connection, &pool, &number, &id, &method)) {
                expectation *expected = &w->channel.expected;

                CHECK_INT(id, AMQP_QUEUE_DECLARE_METHOD);
                expected->on_method(expected->arg, &ok);
                *expected->met = true;
                cel__wait_finish(expected->wait, 0);
                fixture_settle(&w->connection.f);
        }
        empty_amqp_pool(&pool);
}

TEST(who_looks_at_a_queue_and_leaves_takes_the_answer_from_nobody_else)
{
        world w;

        world_init(&w);
        question hasty = {.w = &w, .within_ms = 10}, patient = {.w = &w, .within_ms = 1000};
        fixture *f = &w.connection.f;
        fixture_actor *first = fixture_act(f, FIXTURE_TASK, "first", inspect, &hasty);
        fixture_actor *second = fixture_act(f, FIXTURE_TASK, "second", inspect, &patient);
        fixture_actor *supervisor = fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        fixture_advance_ms(f, 10);
        CHECK_DONE(first, CEL_ETIMEDOUT);
        CHECK_WAITS(second);
        answer_all(&w);
        CHECK_DONE(second, 0);
        CHECK_INT(patient.state.messages, MESSAGES);
        CHECK_DONE(supervisor, 0);
        CHECK_INT(w.channel.chores_n, 0);
        test_connection_fini(&w.connection);
}

/* --- Consumers that the broker ends ----------------------------------------------------------- */

static int consume(cel_ctx *ctx, void *arg)
{
        return cel__amqp_consume(ctx, &((world *)arg)->channel, "q", NULL);
}

/* The broker grants what was asked for, which is this. */
static void grant(world *w, amqp_method_number_t wanted)
{
        expectation *expected = &w->channel.expected;
        amqp_method_number_t id;
        amqp_pool_t pool;
        uint16_t number;
        void *method;

        init_amqp_pool(&pool, 1024);
        CHECK(test_connection_next(&w->connection, &pool, &number, &id, &method));
        CHECK_INT(id, wanted);
        *expected->met = true;
        cel__wait_finish(expected->wait, 0);
        empty_amqp_pool(&pool);
        fixture_settle(&w->connection.f);
}

static void count_declared(void *arg, const char *queue, bool survived)
{
        (void)queue;
        (void)survived;
        ++*(unsigned *)arg;
}

static int declare_unbound(cel_ctx *ctx, void *arg)
{
        return cel__amqp_declare(ctx, &((world *)arg)->channel,
                                 &(cel_queue){.name = "q", .exchange_awaited = true});
}

TEST(who_has_closed_a_channel_or_its_connection_is_not_told_of_a_late_answer)
{
        enum { NOTHING, CHANNEL, CONNECTION };

        for (int closed = NOTHING; closed <= CONNECTION; closed++) {
                unsigned told = 0;
                world w;

                world_init(&w);
                w.channel.options = (cel__amqp_channel_options){.on_declared = count_declared, .arg = &told};
                fixture_act(&w.connection.f, FIXTURE_TASK, "owner", declare_unbound, &w);
                fixture_act(&w.connection.f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
                w.connection.amqp.closing = closed == CONNECTION;
                if (closed == CHANNEL)
                        cel__amqp_channel_close(&w.channel);
                grant(&w, AMQP_QUEUE_DECLARE_METHOD);
                if (closed == CHANNEL)
                        grant(&w, AMQP_CHANNEL_CLOSE_METHOD);
                CHECK_INT(told, closed == NOTHING);
                world_fini(&w);
        }
}

TEST(a_consumer_that_the_broker_ended_is_begun_anew_on_a_fresh_channel)
{
        amqp_basic_cancel_t cancel = {.consumer_tag = amqp_cstring_bytes("1")};
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_actor *consumer = fixture_act(f, FIXTURE_TASK, "consumer", consume, &w);
        fixture_actor *supervisor = fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        grant(&w, AMQP_BASIC_CONSUME_METHOD);
        CHECK_DONE(consumer, 0);
        CHECK_DONE(supervisor, 0);

        CHECK_INT(channel_on_method(&w.channel, AMQP_BASIC_CANCEL_METHOD, &cancel), 0);
        supervisor = fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        grant(&w, AMQP_CHANNEL_CLOSE_METHOD); /* else the tag would be in use */
        grant(&w, AMQP_CHANNEL_OPEN_METHOD);
        grant(&w, AMQP_BASIC_CONSUME_METHOD);
        CHECK_DONE(supervisor, 0);
        CHECK(cel__amqp_channel_is_settled(&w.channel));

        /* If the broker ends it at once again, it is not asked again at once. */
        CHECK_INT(channel_on_method(&w.channel, AMQP_BASIC_CANCEL_METHOD, &cancel), 0);
        supervisor = fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        CHECK_DONE(supervisor, 0);
        CHECK(!cel__amqp_channel_is_settled(&w.channel));
        fixture_advance_ms(f, 250);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        grant(&w, AMQP_CHANNEL_CLOSE_METHOD);
        grant(&w, AMQP_CHANNEL_OPEN_METHOD);
        grant(&w, AMQP_BASIC_CONSUME_METHOD);
        CHECK(cel__amqp_channel_is_settled(&w.channel));
        world_fini(&w);
}

TEST(only_a_refusal_of_basic_consume_removes_the_consumers_timeout_argument)
{
        for (uint16_t is_refusal = 0; is_refusal < 2; is_refusal++) {
                amqp_channel_close_t close = {.reply_code = AMQP_PRECONDITION_FAILED,
                                              .class_id = is_refusal ? AMQP_BASIC_CLASS : 0,
                                              .method_id = is_refusal ? (uint16_t)AMQP_BASIC_CONSUME_METHOD
                                                                      : 0};
                world w;

                world_init(&w);
                w.channel.options.long_consumer_timeout = true;
                fixture_actor *consumer = fixture_act(&w.connection.f, FIXTURE_TASK, "consumer", consume, &w);
                fixture_act(&w.connection.f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
                CHECK_INT(channel_on_method(&w.channel, AMQP_CHANNEL_CLOSE_METHOD, &close), 0);
                cel__buf_clear(&w.connection.amqp.out, 0);
                fixture_settle(&w.connection.f);
                grant(&w, AMQP_CHANNEL_OPEN_METHOD);
                grant(&w, AMQP_BASIC_CONSUME_METHOD);
                CHECK_DONE(consumer, 0);
                CHECK_INT(chore_has(chore_about(&w.channel, "q", NULL), LONG_TIMEOUT), !is_refusal);
                world_fini(&w);
        }
}

/* --- What somebody deletes -------------------------------------------------------------------- */

static int declare(cel_ctx *ctx, void *arg)
{
        return cel__amqp_declare(ctx, &((world *)arg)->channel,
                                 &(cel_queue){.name = "q", .exchange = "e", .binding_key = "k"});
}

static const cel_queue graves = {.name = "graves", .durable = true};

static int declare_alone(cel_ctx *ctx, void *arg)
{
        return cel__amqp_declare(ctx, &((world *)arg)->channel, &graves);
}

static int consume_graves(cel_ctx *ctx, void *arg)
{
        return cel__amqp_consume(ctx, &((world *)arg)->channel, "graves", NULL);
}

static int look_after(cel_ctx *ctx, void *arg)
{
        return upkeep(ctx, arg);
}

static bool is_answered(amqp_method_number_t id, const void *method)
{
        switch (id) {
        case AMQP_QUEUE_DECLARE_METHOD:
                return !((const amqp_queue_declare_t *)method)->nowait;
        case AMQP_EXCHANGE_DECLARE_METHOD:
                return !((const amqp_exchange_declare_t *)method)->nowait;
        case AMQP_QUEUE_BIND_METHOD:
                return !((const amqp_queue_bind_t *)method)->nowait;
        default:
                return id != AMQP_CHANNEL_CLOSE_OK_METHOD;
        }
}

static void refuse(world *w, uint16_t on)
{
        amqp_channel_close_t close = {.reply_code = 404, .reply_text = amqp_cstring_bytes("no queue")};

        w->refuses = 0;
        if (w->forgotten)
                cel__amqp_forget(&w->channel, w->forgotten);
        CHECK_INT(channel_on_method(w->connection.amqp.channels[on], AMQP_CHANNEL_CLOSE_METHOD, &close), 0);
        fixture_settle(&w->connection.f);
}

static void answer(world *w, uint16_t on, amqp_method_number_t id)
{
        const amqp_queue_declare_ok_t ok = {.consumer_count = w->consumers};
        expectation *expected = &w->connection.amqp.channels[on]->expected;

        if (id == AMQP_QUEUE_DECLARE_METHOD)
                expected->on_method(expected->arg, &ok);
        *expected->met = true;
        cel__wait_finish(expected->wait, 0);
        fixture_settle(&w->connection.f);
}

/* What the broker is asked for on a channel, and grants, as text. */
static const char *granted(world *w, uint16_t on, char text[TEXT_BYTES])
{
        amqp_method_number_t id;
        amqp_pool_t pool;
        uint16_t number;
        void *method;

        init_amqp_pool(&pool, 1024);
        text[0] = '\0';
        while (test_connection_next(&w->connection, &pool, &number, &id, &method)) {
                CHECK_INT(number, on);
                strcat(strcat(text, amqp_method_name(id)), " ");
                if (id == w->refuses)
                        refuse(w, on);
                else if (is_answered(id, method))
                        answer(w, on, id);
        }
        empty_amqp_pool(&pool);
        return text;
}

TEST(what_is_consumed_is_declared_again_on_a_channel_of_its_own)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        fixture_actor *idle = fixture_act(f, FIXTURE_TASK, "idle", look_after, &w.connection.amqp);
        CHECK_DONE(idle, 0);
        CHECK_STR(granted(&w, 1, text), ""); /* nobody consumes it */

        fixture_act(f, FIXTURE_TASK, "consume", consume, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        w.consumers = 1;
        fixture_actor *checks = fixture_act(f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text), "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD "
                                        "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD ");
        CHECK_DONE(checks, 0);
        CHECK(cel__amqp_channel_is_settled(&w.channel));
        world_fini(&w);
}

/* A queue is declared and consumed, and whatever else was asked for before is done. */
static void begin_to_consume(world *w)
{
        fixture *f = &w->connection.f;
        char text[TEXT_BYTES];

        fixture_act(f, FIXTURE_TASK, "declare", declare, w);
        fixture_act(f, FIXTURE_TASK, "consume", consume, w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w->connection.amqp);
        granted(w, 1, text);
}

/* The same, and for longer than a broker takes to lose a queue. */
static void consume_for_long(world *w)
{
        begin_to_consume(w);
        w->consumers = 1;
        fixture_advance_ms(&w->connection.f, MINUTE_MS);
}

TEST(in_quiet_times_the_broker_answers_once_for_all)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        consume_for_long(&w);
        fixture_actor *checks =
                fixture_act(&w.connection.f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text),
                  "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD "
                  "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD AMQP_BASIC_QOS_METHOD ");
        CHECK_DONE(checks, 0);
        CHECK(cel__amqp_channel_is_settled(&w.channel));
        world_fini(&w);
}

TEST(each_is_asked_for_alone_once_the_broker_has_refused_one_of_many)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        consume_for_long(&w);
        w.refuses = AMQP_BASIC_QOS_METHOD; /* in truth it is one before that */
        fixture_actor *checks =
                fixture_act(&w.connection.f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text),
                  "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD AMQP_EXCHANGE_DECLARE_METHOD "
                  "AMQP_QUEUE_BIND_METHOD AMQP_BASIC_QOS_METHOD AMQP_CHANNEL_CLOSE_OK_METHOD "
                  "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD AMQP_EXCHANGE_DECLARE_METHOD "
                  "AMQP_QUEUE_BIND_METHOD ");
        CHECK_DONE(checks, 0);
        world_fini(&w);
}

TEST(a_queue_without_an_exchange_is_declared_again_though_nobody_consumes_it)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        fixture_advance_ms(f, SOON_MS);
        fixture_actor *checks = fixture_act(f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text), "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD ");
        CHECK_DONE(checks, 0);
        world_fini(&w);
}

TEST(a_queue_that_is_forgotten_while_it_is_looked_for_is_not_declared_again)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        fixture_advance_ms(f, SOON_MS);
        w.refuses = AMQP_QUEUE_DECLARE_METHOD;
        w.forgotten = &graves;
        fixture_actor *checks = fixture_act(f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        granted(&w, 2, text);
        CHECK_DONE(checks, 0);
        CHECK(cel__list_empty(&w.channel.todo));
        world_fini(&w);
}

TEST(a_durable_queue_is_not_looked_for_while_it_is_consumed)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        fixture_act(f, FIXTURE_TASK, "consume", consume_graves, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        CHECK_STR(granted(&w, 1, text), "AMQP_QUEUE_DECLARE_METHOD AMQP_BASIC_CONSUME_METHOD ");
        fixture_actor *idle = fixture_act(f, FIXTURE_TASK, "idle", look_after, &w.connection.amqp);
        CHECK_DONE(idle, 0);
        world_fini(&w);
}

static int declare_for_passive_binding(cel_ctx *ctx, void *arg)
{
        cel_queue queue = graves;

        queue.exchange_passive = queue.exchange_awaited = true;
        return cel__amqp_declare(ctx, &((world *)arg)->channel, &queue);
}

TEST(the_queue_of_a_passive_binding_is_checked_while_it_is_consumed)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_for_passive_binding, &w);
        fixture_act(f, FIXTURE_TASK, "consume", consume_graves, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        fixture_advance_ms(f, SOON_MS);
        fixture_act(f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text), "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD ");
        world_fini(&w);
}

TEST(a_queue_that_knows_nothing_of_its_consumer_is_consumed_anew)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        begin_to_consume(&w);
        CHECK(cel__amqp_channel_is_settled(&w.channel));
        fixture_actor *checks = fixture_act(f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        granted(&w, 2, text);
        CHECK_DONE(checks, 0);
        CHECK(!cel__amqp_channel_is_settled(&w.channel));
        CHECK(w.channel.ended);
        world_fini(&w);
}

static int look_where_doubted(cel_ctx *ctx, void *arg)
{
        return upkeep_doubted(ctx, arg);
}

TEST(what_brings_nothing_to_somebody_who_waits_is_looked_for_alone_and_once)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        begin_to_consume(&w);
        w.consumers = 1;
        cel__amqp_doubt(&w.channel);
        CHECK(w.connection.amqp.doubts);
        fixture_act(f, FIXTURE_TASK, "look", look_where_doubted, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text), "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD "
                                        "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD ");
        CHECK(cel__amqp_channel_is_settled(&w.channel));
        fixture_actor *again = fixture_act(f, FIXTURE_TASK, "again", look_where_doubted, &w.connection.amqp);
        CHECK_DONE(again, 0);
        world_fini(&w);
}

/* Somebody waits in vain for what a durable queue is to bring, which knows nothing of its consumer. */
static void check_deserted(bool is_stream, bool is_consumed_anew)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        fixture_act(f, FIXTURE_TASK, "consume", consume_graves, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        w.channel.reads_stream = is_stream;
        cel__amqp_doubt(&w.channel);
        fixture_act(f, FIXTURE_TASK, "look", look_where_doubted, &w.connection.amqp);
        granted(&w, 2, text);
        CHECK_INT(w.channel.ended, is_consumed_anew);
        world_fini(&w);
}

TEST(a_durable_queue_that_knows_nothing_of_its_consumer_is_consumed_anew_if_somebody_waits)
{
        check_deserted(false, true);
}

TEST(a_stream_knows_nothing_of_its_consumers_and_is_left_alone)
{
        check_deserted(true, false);
}

/* What the broker is asked for so long after a durable queue, a transient one that is consumed and `others` more were declared. */
static void check_looked_after(int64_t ms, unsigned others, const char *expected)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        begin_to_consume(&w);
        w.consumers = 1;
        atomic_fetch_add(&chores_declared_n, others);
        fixture_advance_ms(f, ms);
        fixture_actor *checks = fixture_act(f, FIXTURE_TASK, "checks", look_after, &w.connection.amqp);
        CHECK_STR(granted(&w, 2, text), expected);
        CHECK_DONE(checks, 0);
        atomic_fetch_sub(&chores_declared_n, others);
        world_fini(&w);
}

TEST(all_is_looked_after_within_a_minute_and_what_a_broker_loses_before_that)
{
        check_looked_after(AT_ONCE_MS, 0,
                           "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD "
                           "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD ");
        check_looked_after(SOON_MS, 0,
                           "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD AMQP_QUEUE_DECLARE_METHOD "
                           "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD ");
}

TEST(thousands_of_queues_are_looked_after_later_also_for_the_first_time)
{
        enum { THOUSANDS = 10000 };

        check_looked_after(SOON_MS, THOUSANDS,
                           "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD "
                           "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD ");
        check_looked_after(MINUTE_MS, THOUSANDS, "");
        check_looked_after(THOUSANDS / 1000 * MINUTE_MS, THOUSANDS,
                           "AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD AMQP_QUEUE_DECLARE_METHOD "
                           "AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD AMQP_BASIC_QOS_METHOD ");
}

static void ignore(void *arg, cel__amqp_delivery *delivery)
{
        (void)arg;
        (void)delivery;
}

/* What the broker is asked for on a fresh channel, after a queue was declared on the one before. */
static void check_asked_again(void (*on_delivery)(void *arg, cel__amqp_delivery *delivery),
                              const char *expected)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        w.channel.options.on_delivery = on_delivery;
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        CHECK_STR(granted(&w, 1, text), "AMQP_QUEUE_DECLARE_METHOD ");
        w.channel.ended = true;
        channel_attention(&w.channel);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        CHECK_STR(granted(&w, 1, text), expected);
        world_fini(&w);
}

TEST(a_fresh_channel_declares_again_only_what_may_be_consumed_there)
{
        check_asked_again(NULL, "AMQP_CHANNEL_CLOSE_METHOD AMQP_CHANNEL_OPEN_METHOD ");
        check_asked_again(ignore,
                          "AMQP_CHANNEL_CLOSE_METHOD AMQP_CHANNEL_OPEN_METHOD AMQP_QUEUE_DECLARE_METHOD ");
}

/* --- What the broker refuses ------------------------------------------------------------------ */

static int declare_badly(cel_ctx *ctx, void *arg)
{
        return cel__amqp_declare(ctx, &((world *)arg)->channel,
                                 &(cel_queue){.name = "q", .durable = true, .as_it_is = true});
}

static void refuse_over(world *w, amqp_method_number_t id, uint16_t code, const char *text)
{
        amqp_channel_close_t close = {.reply_code = code,
                                      .reply_text = amqp_cstring_bytes(text),
                                      .class_id = (uint16_t)(id >> 16),
                                      .method_id = (uint16_t)(id & 0xffff)};

        CHECK_INT(channel_on_method(&w->channel, AMQP_CHANNEL_CLOSE_METHOD, &close), 0);
        fixture_settle(&w->connection.f);
}

/* There is no such queue, and there cannot be one with these settings. Returns how often the broker is asked, 10 times at most. */
static unsigned refuse_settings(world *w)
{
        amqp_method_number_t id;
        amqp_pool_t pool;
        unsigned asked = 0;
        uint16_t number;
        void *method;

        init_amqp_pool(&pool, 1024);
        while (asked < 10 && test_connection_next(&w->connection, &pool, &number, &id, &method)) {
                if (id == AMQP_QUEUE_DECLARE_METHOD) {
                        bool passive = ((const amqp_queue_declare_t *)method)->passive;

                        asked++;
                        refuse_over(w, id, passive ? 404 : 406, passive ? "no queue" : "invalid property");
                } else if (id == AMQP_CHANNEL_OPEN_METHOD) {
                        answer(w, number, id);
                }
        }
        empty_amqp_pool(&pool);
        return asked;
}

TEST(settings_that_the_broker_refuses_are_an_error_and_not_tried_without_end)
{
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;
        fixture_actor *declares = fixture_act(f, FIXTURE_TASK, "declare", declare_badly, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        CHECK_INT(refuse_settings(&w), 3); /* it is declared, looked for, and declared */
        CHECK_DONE(declares, CEL_ECONFLICT);
        world_fini(&w);
}

static int declare_for_all(cel_ctx *ctx, void *arg)
{
        return cel__amqp_declare(
                ctx, &((world *)arg)->channel,
                &(cel_queue){.name = "q", .exchange = "e", .binding_key = "k", .as_it_is = true});
}

/* The exchange is there with other settings, and so is the queue, unless somebody has deleted it. */
static void supervise_beside_others(world *w, bool queue_is_there)
{
        amqp_method_number_t id;
        amqp_pool_t pool;
        uint16_t number;
        void *method;

        fixture_act(&w->connection.f, FIXTURE_TASK, "supervisor", supervise, &w->connection.amqp);
        init_amqp_pool(&pool, 1024);
        while (test_connection_next(&w->connection, &pool, &number, &id, &method)) {
                bool queue = id == AMQP_QUEUE_DECLARE_METHOD, exchange = id == AMQP_EXCHANGE_DECLARE_METHOD;
                bool passive = queue      ? ((const amqp_queue_declare_t *)method)->passive
                               : exchange ? ((const amqp_exchange_declare_t *)method)->passive
                                          : false;

                if ((queue || exchange) && passive != (exchange || queue_is_there))
                        refuse_over(w, id, passive ? 404 : 406, passive ? "not found" : "inequivalent arg");
                else if (is_answered(id, method))
                        answer(w, number, id);
        }
        empty_amqp_pool(&pool);
}

TEST(a_deleted_queue_is_bound_again_at_once_to_an_exchange_with_other_settings)
{
        world w;

        world_init(&w);
        w.channel.options.on_delivery = ignore;
        fixture_actor *declares = fixture_act(&w.connection.f, FIXTURE_TASK, "declare", declare_for_all, &w);
        supervise_beside_others(&w, true);
        CHECK_DONE(declares, 0);
        fixture_advance_ms(&w.connection.f, 250); /* a fresh channel is not replaced before */
        w.channel.ended = true;
        channel_attention(&w.channel);
        supervise_beside_others(&w, false);
        CHECK(cel__amqp_channel_is_settled(&w.channel));
        world_fini(&w);
}

/* --- What is to be done ----------------------------------------------------------------------- */

TEST(what_is_done_is_not_looked_at_again_for_each_that_is_added)
{
        world w;

        world_init(&w);
        begin_to_consume(&w);
        CHECK_INT(w.channel.chores_n, 2);
        CHECK(cel__list_empty(&w.channel.todo));
        world_fini(&w);
}

TEST(a_fresh_channel_declares_and_consumes_in_the_order_in_which_it_was_asked_for)
{
        amqp_basic_cancel_t cancel = {.consumer_tag = amqp_cstring_bytes("2")};
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        w.channel.options.on_delivery = ignore;
        fixture *f = &w.connection.f;
        fixture_act(f, FIXTURE_TASK, "declare", declare_alone, &w);
        fixture_act(f, FIXTURE_TASK, "consume", consume_graves, &w);
        begin_to_consume(&w);
        CHECK_INT(channel_on_method(&w.channel, AMQP_BASIC_CANCEL_METHOD, &cancel), 0);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        CHECK_STR(granted(&w, 1, text),
                  "AMQP_CHANNEL_CLOSE_METHOD AMQP_CHANNEL_OPEN_METHOD "
                  "AMQP_QUEUE_DECLARE_METHOD AMQP_BASIC_CONSUME_METHOD "
                  "AMQP_QUEUE_DECLARE_METHOD AMQP_EXCHANGE_DECLARE_METHOD AMQP_QUEUE_BIND_METHOD "
                  "AMQP_BASIC_CONSUME_METHOD ");
        world_fini(&w);
}

/* --- The probe for a network partition -------------------------------------------------------- */

static void ignore_stall(void *arg, cel__amqp *amqp, const char *why)
{
        (void)arg, (void)amqp, (void)why;
}

static int declare_with_single_active_consumer(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_headers) *arguments = NULL;
        cel_queue queue = graves;

        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_bool(arguments, "x-single-active-consumer", true), 0);
        queue.arguments = arguments;
        return cel__amqp_declare(ctx, &((world *)arg)->channel, &queue);
}

static bool is_probed(int (*declare_queue)(cel_ctx *ctx, void *arg), bool in_order)
{
        char text[TEXT_BYTES];
        world w;

        world_init(&w);
        fixture *f = &w.connection.f;

        w.connection.amqp.on_stall = ignore_stall;
        w.channel.options.in_order = in_order;
        fixture_act(f, FIXTURE_TASK, "declare", declare_queue, &w);
        fixture_act(f, FIXTURE_TASK, "consume", consume_graves, &w);
        fixture_act(f, FIXTURE_TASK, "supervisor", supervise, &w.connection.amqp);
        granted(&w, 1, text);
        fixture_advance_ms(f, MINUTE_MS);
        fixture_act(f, FIXTURE_TASK, "upkeep", look_after, &w.connection.amqp);
        granted(&w, 2, text);
        world_fini(&w);
        return strstr(text, "AMQP_BASIC_CONSUME_METHOD");
}

TEST(an_ordered_queue_and_a_queue_with_a_single_active_consumer_are_not_probed)
{
        CHECK(is_probed(declare_alone, false));
        CHECK(!is_probed(declare_alone, true));
        CHECK(!is_probed(declare_with_single_active_consumer, false));
}
