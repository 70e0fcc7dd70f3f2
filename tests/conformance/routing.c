/* SPDX-License-Identifier: Apache-2.0
 *
 * Exchanges: which queues get a message. */
#include "suite.h"

#include <string.h>

CASE(a_topic_exchange_knows_patterns)
{
        static const struct {
                const char *pattern;
                const char *got[6];
        } bound[] = {{"a.b", {"a.b"}},
                     {"a.*", {"a.b", "a."}},
                     {"a.#", {"a", "a.b", "a.b.c", "a."}},
                     {"#", {"a", "a.b", "a.b.c", "a.", ""}},
                     {"#.c", {"a.b.c"}},
                     {"", {""}}};
        static const char *const keys[] = {"a", "a.b", "a.b.c", "a.", ""};
        enum { QUEUES = sizeof(bound) / sizeof(bound[0]) };
        const char *exchange = suite_name("topic"), *queues[QUEUES];

        for (size_t i = 0; i < QUEUES; i++)
                queues[i] = declare_queue(s, (cel_queue){.exchange = exchange,
                                                         .auto_delete = true,
                                                         .binding_key = bound[i].pattern});
        for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
                send_by(s, exchange, keys[i], keys[i]);
        for (size_t i = 0; i < QUEUES; i++) {
                cel_consumer *consumer = consume(s, queues[i], 10);

                for (size_t j = 0; bound[i].got[j]; j++)
                        settle(receive(s, consumer, bound[i].got[j]), CEL_SETTLE_ACK);
                EXPECT(look_at(s, queues[i]).messages == 0);
                stop(s, consumer);
        }
}

CASE(a_fanout_reaches_every_queue_whatever_its_key)
{
        const char *exchange = suite_name("fanout"), *queues[3];

        for (int i = 0; i < 3; i++)
                queues[i] = declare_queue(
                        s, (cel_queue){.exchange = exchange, .fanout = true, .binding_key = "key"});
        send_by(s, exchange, "another", "all");
        for (int i = 0; i < 3; i++)
                EXPECT_TEXTS(queues[i], "all");
}

CASE(a_queue_with_several_bindings_gets_a_message_once)
{
        const char *exchange = suite_name("topic"), *queue = suite_name("queue");
        static const char *const keys[] = {"a.*", "*.b", "*.b"};

        for (int i = 0; i < 3; i++)
                declare_queue(s, (cel_queue){.name = queue,
                                             .exchange = exchange,
                                             .auto_delete = true,
                                             .binding_key = keys[i]});
        send_by(s, exchange, "a.b", "once");
        send_by(s, exchange, "a.c", "too");
        EXPECT_TEXTS(queue, "once", "too");
}

CASE(who_wants_to_know_is_told_that_no_queue_takes_a_message)
{
        const char *exchange = suite_name("topic");
        cel_message message = {.exchange = exchange, .routing_key = "a"};

        EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus,
                                                &(cel_queue){.exchange = exchange, .auto_delete = true}),
                    0);
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, CEL_PUBLISH_MANDATORY), CEL_EUNROUTABLE);
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), 0);
        message = (cel_message){.routing_key = exchange};
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, CEL_PUBLISH_MANDATORY), CEL_EUNROUTABLE);
        const char *queue =
                declare_queue(s, (cel_queue){.exchange = exchange, .auto_delete = true, .binding_key = "a"});
        message = (cel_message){.exchange = exchange, .routing_key = "a", .body = "text", .body_bytes = 4};
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, CEL_PUBLISH_MANDATORY), 0);
        cel_consumer *consumer = consume(s, queue, 1);
        settle(receive(s, consumer, "text"), CEL_SETTLE_ACK);
        stop(s, consumer);
}

CASE(a_persistent_message_for_a_missing_queue_fails_unless_it_is_a_reply)
{
        const char *missing = suite_name("missing");
        const struct {
                cel_message message;
                int result;
        } cases[] = {
                {{.routing_key = missing}, CEL_EUNROUTABLE},
                {{.routing_key = missing, .exchange = "", .delivery_mode = 2}, CEL_EUNROUTABLE},
                {{.routing_key = missing, .correlation_id = "1", .reply_to = "me"}, CEL_EUNROUTABLE},
                {{.routing_key = missing, .delivery_mode = 1}, 0},
                {{.routing_key = missing, .correlation_id = "1"}, CEL_EUNROUTABLE},
                {{.routing_key = "amq.gen-gone"}, 0},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
                EXPECT_CODE(cel_publish(s->ctx, s->bus, &cases[i].message, 0), cases[i].result);
}

CASE(the_reply_to_a_caller_that_has_left_is_not_an_error)
{
        const cel_message request = {.routing_key = declare_queue(s, (cel_queue){0}),
                                     .reply_to = suite_name("left"),
                                     .body = "m",
                                     .body_bytes = 1};
        cel_message reply = {.routing_key = request.reply_to, .correlation_id = "1"};
        const cel_message traced = {.routing_key = suite_name("missing"), .correlation_id = "1"};
        cel_consumer *consumer = consume(s, request.routing_key, 1);

        EXPECT_CODE(cel_publish(s->ctx, s->bus, &request, 0), 0);
        settle(receive(s, consumer, "m"), CEL_SETTLE_ACK);
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &reply, 0), 0);
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &traced, 0), CEL_EUNROUTABLE);
        reply.correlation_id = NULL;
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &reply, 0), CEL_EUNROUTABLE);
        stop(s, consumer);
}

CASE(a_message_is_persistent_unless_its_publisher_makes_it_transient)
{
        cel_message message = {.routing_key = declare_queue(s, (cel_queue){0}), .body = "m", .body_bytes = 1};
        cel_consumer *consumer = consume(s, message.routing_key, 1);

        for (; message.delivery_mode <= 2; message.delivery_mode++) {
                EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), 0);
                cel_delivery *delivery = receive(s, consumer, "m");
                EXPECT(cel_delivery_message(delivery)->delivery_mode == (message.delivery_mode == 1 ? 1 : 2));
                settle(delivery, CEL_SETTLE_ACK);
        }
        stop(s, consumer);
}

CASE(an_exchange_that_is_not_there_is_an_error)
{
        const cel_message message = {.exchange = suite_name("nothing"), .routing_key = "a"};

        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), CEL_ENOTFOUND);
        EXPECT(strstr(cel_ctx_error_text(s->ctx, CEL_ENOTFOUND), message.exchange));
}

CASE(what_is_no_expiration_is_refused)
{
        const cel_message message = {.routing_key = declare_queue(s, (cel_queue){0}), .expiration = "soon"};

        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), CEL_ECONFLICT);
}
