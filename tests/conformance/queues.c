/* SPDX-License-Identifier: Apache-2.0
 *
 * Queues: what becomes of messages between those who send and those who take them. */
#include "suite.h"

#include "driver/driver.h"

#include <stdio.h>
#include <string.h>

/* --- Order and settling ----------------------------------------------------------------------- */

CASE(messages_come_as_they_were_sent)
{
        cel_auto(cel_headers) *headers = NULL;
        const char *queue = declare_queue(s, (cel_queue){0});
        cel_auto_free char *text = NULL;
        int64_t number = 0;

        EXPECT(cel_headers_new(&headers) >= 0 && cel_headers_set_str(headers, "text", "Grün") >= 0 &&
               cel_headers_set_int(headers, "number", INT64_C(-5000000000)) >= 0);
        const cel_message message = {.routing_key = queue,
                                     .content_type = "text/plain",
                                     .headers = headers,
                                     .correlation_id = "correlation",
                                     .reply_to = "reply",
                                     .message_id = "id",
                                     .type = "type",
                                     .app_id = "app",
                                     .timestamp = 1234567890,
                                     .has_timestamp = true,
                                     .delivery_mode = 2,
                                     .body = "a\0b",
                                     .body_bytes = 3};
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), 0);

        cel_consumer *consumer = consume(s, queue, 1);
        cel_delivery *delivery = receive(s, consumer, "a");
        const cel_message *m = cel_delivery_message(delivery);
        EXPECT(m->body_bytes == 3 && memcmp(m->body, "a\0b", 3) == 0);
        EXPECT(strcmp(m->exchange, "") == 0 && strcmp(m->routing_key, queue) == 0 &&
               strcmp(m->queue, queue) == 0);
        EXPECT(strcmp(m->content_type, "text/plain") == 0 && strcmp(m->correlation_id, "correlation") == 0);
        EXPECT(strcmp(m->reply_to, "reply") == 0 && strcmp(m->message_id, "id") == 0);
        EXPECT(strcmp(m->type, "type") == 0 && strcmp(m->app_id, "app") == 0);
        EXPECT(m->has_timestamp && m->timestamp == 1234567890 && m->delivery_mode == 2 && !m->has_priority);
        EXPECT(!m->content_encoding && !m->expiration && !m->user_id && !m->redelivered);
        EXPECT(cel_headers_get_str(m->headers, "text", &text) >= 0 && strcmp(text, "Grün") == 0);
        EXPECT(cel_headers_get_int(m->headers, "number", &number) >= 0 && number == INT64_C(-5000000000));
        settle(delivery, CEL_SETTLE_ACK);
        stop(s, consumer);
}

CASE(messages_come_in_their_order)
{
        enum { MANY = 300 };
        const char *queue = declare_queue(s, (cel_queue){0});
        cel_consumer *consumer = consume(s, queue, 10);
        char text[16];

        for (int i = 0; i < MANY; i++) {
                snprintf(text, sizeof(text), "%d", i);
                send_to(s, queue, text);
        }
        for (int i = 0; i < MANY; i++) {
                snprintf(text, sizeof(text), "%d", i);
                settle(receive(s, consumer, text), CEL_SETTLE_ACK);
        }
        stop(s, consumer);
        EXPECT(look_at(s, queue).messages == 0);
}

CASE(what_is_given_back_comes_again_first_and_says_so)
{
        const char *queue = declare_queue(s, (cel_queue){0});

        send_to(s, queue, "one");
        send_to(s, queue, "two");
        send_to(s, queue, "three");
        cel_consumer *consumer = consume(s, queue, 1);
        cel_delivery *one = receive(s, consumer, "one");
        EXPECT(!cel_delivery_message(one)->redelivered);
        settle(one, CEL_SETTLE_REQUEUE);
        one = receive(s, consumer, "one");
        EXPECT(cel_delivery_message(one)->redelivered);
        settle(one, CEL_SETTLE_ACK);
        settle(receive(s, consumer, "two"), CEL_SETTLE_ACK);
        stop(s, consumer);
        EXPECT_TEXTS(queue, "three");
}

CASE(what_a_consumer_leaves_unsettled_comes_again_in_its_place)
{
        const char *queue = declare_queue(s, (cel_queue){0});
        cel_delivery *taken[2];

        send_to(s, queue, "one");
        send_to(s, queue, "two");
        send_to(s, queue, "three");
        cel_consumer *consumer = consume(s, queue, 3);
        taken[0] = receive(s, consumer, "one");
        taken[1] = receive(s, consumer, "two");
        EXPECT(!cel_delivery_is_stale(taken[0]));
        settle(taken[1], CEL_SETTLE_ACK);
        stop(s, consumer);
        EXPECT(strncmp(cel_delivery_message(taken[0])->body, "one", 3) == 0);
        cel_delivery_settle(taken[0], CEL_SETTLE_REQUEUE); /* in vain, or in time: all the same */
        EXPECT_TEXTS(queue, "one", "three");
}

CASE(a_message_may_be_dropped_before_it_is_given_back)
{
        const char *queue = declare_queue(s, (cel_queue){0});

        send_to(s, queue, "one");
        cel_consumer *consumer = consume(s, queue, 1);
        cel_delivery *delivery = receive(s, consumer, "one");
        cel_delivery_drop_message(delivery);
        EXPECT(!cel_delivery_message(delivery));
        settle(delivery, CEL_SETTLE_REQUEUE);
        stop(s, consumer);
        EXPECT_TEXTS(queue, "one");
}

CASE(nobody_gets_more_than_may_be_unsettled)
{
        const char *queue = declare_queue(s, (cel_queue){0});
        cel_delivery *delivery, *none;

        for (int i = 0; i < 5; i++)
                send_to(s, queue, "text");
        cel_consumer *consumer = consume(s, queue, 2);
        delivery = receive(s, consumer, "text");
        settle(receive(s, consumer, "text"), CEL_SETTLE_ACK);
        cel_delivery *third = receive(s, consumer, "text");
        await_messages(s, queue, 2);
        EXPECT(cel_consumer_try_receive(consumer, &none) == CEL_EAGAIN);
        settle(delivery, CEL_SETTLE_ACK);
        settle(third, CEL_SETTLE_ACK);
        settle(receive(s, consumer, "text"), CEL_SETTLE_ACK);
        settle(receive(s, consumer, "text"), CEL_SETTLE_ACK);
        stop(s, consumer);
}

CASE(consumers_of_one_queue_share_its_messages)
{
        const char *queue = declare_queue(s, (cel_queue){0});
        cel_consumer *consumers[2] = {consume(s, queue, 5), consume(s, queue, 5)};

        EXPECT(look_at(s, queue).consumers == 2);
        for (int i = 0; i < 10; i++)
                send_to(s, queue, "text");
        for (int i = 0; i < 10; i++)
                settle(receive(s, consumers[i % 2], "text"), CEL_SETTLE_ACK);
        stop(s, consumers[0]);
        stop(s, consumers[1]);
        EXPECT(look_at(s, queue).messages == 0 && look_at(s, queue).consumers == 0);
}

static int receive_within_20_ms(cel_ctx *ctx, cel_consumer *consumer)
{
        cel_delivery *delivery;
        CEL_WITHIN_MS(ctx, 20);

        return cel_consumer_receive(ctx, consumer, &delivery);
}

CASE(who_waits_in_vain_leaves_at_the_deadline)
{
        const char *queue = declare_queue(s, (cel_queue){0});
        cel_consumer *consumer = consume(s, queue, 1);

        EXPECT_CODE(receive_within_20_ms(s->ctx, consumer), CEL_ETIMEDOUT);
        send_to(s, queue, "late");
        settle(receive(s, consumer, "late"), CEL_SETTLE_ACK);
        stop(s, consumer);
}

/* --- Dead letters and limits ------------------------------------------------------------------ */

/* A queue whose dead letters go to `*ret_letters`, with an argument more unless it is NULL. */
static const char *declare_mortal(suite *s, const char *argument, int64_t value, const char **ret_letters)
{
        cel_auto(cel_headers) *arguments = NULL;

        *ret_letters = declare_queue(s, (cel_queue){.name = suite_name("letters")});
        EXPECT(cel_headers_new(&arguments) >= 0 &&
               cel_headers_set_str(arguments, "x-dead-letter-exchange", "") >= 0 &&
               cel_headers_set_str(arguments, "x-dead-letter-routing-key", *ret_letters) >= 0 &&
               (!argument || cel_headers_set_int(arguments, argument, value) >= 0));
        return declare_queue(s, (cel_queue){.arguments = arguments});
}

/* The letter's text, the queue that it died in, and why. */
static void expect_letter(suite *s, const char *letters, const char *text, const char *queue,
                          const char *reason)
{
        cel_auto_free char *died_in = NULL, *died_of = NULL;
        cel_consumer *consumer = consume(s, letters, 1);
        cel_delivery *letter = receive(s, consumer, text);
        const cel_message *m = cel_delivery_message(letter);

        EXPECT(cel_headers_get_str(m->headers, "x-first-death-queue", &died_in) >= 0 &&
               strcmp(died_in, queue) == 0);
        EXPECT(cel_headers_get_str(m->headers, "x-first-death-reason", &died_of) >= 0 &&
               strcmp(died_of, reason) == 0);
        EXPECT(!m->expiration && !m->redelivered);
        settle(letter, CEL_SETTLE_ACK);
        stop(s, consumer);
}

CASE(what_is_rejected_becomes_a_dead_letter)
{
        const char *letters, *queue = declare_mortal(s, NULL, 0, &letters);

        send_to(s, queue, "bad");
        cel_consumer *consumer = consume(s, queue, 1);
        settle(receive(s, consumer, "bad"), CEL_SETTLE_REJECT);
        expect_letter(s, letters, "bad", queue, "rejected");
        stop(s, consumer);
        EXPECT(look_at(s, queue).messages == 0);
}

CASE(what_is_rejected_where_no_dead_letters_are_kept_is_gone)
{
        const char *queue = declare_queue(s, (cel_queue){0});

        send_to(s, queue, "bad");
        cel_consumer *consumer = consume(s, queue, 1);
        settle(receive(s, consumer, "bad"), CEL_SETTLE_REJECT);
        stop(s, consumer);
        EXPECT(look_at(s, queue).messages == 0);
}

CASE(a_message_that_nobody_takes_in_time_becomes_a_dead_letter)
{
        const char *letters, *queue = declare_mortal(s, NULL, 0, &letters);
        const cel_message message = {
                .routing_key = queue, .expiration = "30", .body = "old", .body_bytes = 3};

        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), 0);
        expect_letter(s, letters, "old", queue, "expired");
}

CASE(a_queue_may_say_how_long_its_messages_live)
{
        const char *letters, *queue = declare_mortal(s, "x-message-ttl", 30, &letters);

        send_to(s, queue, "old");
        expect_letter(s, letters, "old", queue, "expired");
}

CASE(a_dead_letter_does_not_go_round)
{
        cel_auto(cel_headers) *arguments = NULL;
        const char *queue = suite_name("round");

        EXPECT(cel_headers_new(&arguments) >= 0 &&
               cel_headers_set_str(arguments, "x-dead-letter-exchange", "") >= 0 &&
               cel_headers_set_int(arguments, "x-message-ttl", 0) >= 0);
        declare_queue(s, (cel_queue){.name = queue, .arguments = arguments});
        send_to(s, queue, "text"); /* which expires at once, and would go where it came from */
        await_messages(s, queue, 0);
}

CASE(a_queue_that_is_full_drops_its_first_message)
{
        const char *letters, *queue = declare_mortal(s, "x-max-length", 2, &letters);

        send_to(s, queue, "one");
        send_to(s, queue, "two");
        send_to(s, queue, "three");
        expect_letter(s, letters, "one", queue, "maxlen");
        EXPECT_TEXTS(queue, "two", "three");
}

CASE(a_queue_may_refuse_what_it_has_no_room_for)
{
        cel_auto(cel_headers) *arguments = NULL;
        const char *queue = suite_name("full");
        const cel_message message = {.routing_key = queue, .body = "two", .body_bytes = 3};

        EXPECT(cel_headers_new(&arguments) >= 0 && cel_headers_set_int(arguments, "x-max-length", 1) >= 0 &&
               cel_headers_set_str(arguments, "x-overflow", "reject-publish") >= 0);
        declare_queue(s, (cel_queue){.name = queue, .arguments = arguments});
        send_to(s, queue, "one");
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), CEL_ENACK);
        EXPECT_TEXTS(queue, "one");
}

CASE(what_is_urgent_comes_first)
{
        const char *queue = declare_with(s, "x-max-priority", 5);
        static const struct {
                const char *text;
                uint8_t priority;
        } sent[] = {{"low", 1}, {"none", 0}, {"high", 5}, {"low too", 1}, {"higher than there is", 9}};

        for (size_t i = 0; i < sizeof(sent) / sizeof(sent[0]); i++) {
                const cel_message message = {.routing_key = queue,
                                             .has_priority = true,
                                             .priority = sent[i].priority,
                                             .body = sent[i].text,
                                             .body_bytes = strlen(sent[i].text)};
                EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), 0);
        }
        EXPECT_TEXTS(queue, "high", "higher than there is", "low", "low too", "none");
}

/* --- Life ------------------------------------------------------------------------------------- */

enum { UNUSED_MS = 50 };

/* Declare it, have it used, and wait until it is gone. */
static void expect_end(suite *s, cel_queue queue, bool consumed)
{
        cel_queue_state state;
        int r;

        queue.name = declare_queue(s, queue);
        cel_transport_forget_queue(s->bus, &queue); /* or else it would be declared again */
        if (consumed)
                stop(s, consume(s, queue.name, 1));
        while ((r = cel_transport_inspect_queue(s->ctx, s->bus, queue.name, &state)) >= 0)
                EXPECT_CODE(cel_sleep_ms(s->ctx, 2 * UNUSED_MS), 0); /* to look at it is to use it */
        EXPECT(r == CEL_ENOTFOUND);
}

CASE(a_queue_that_nobody_uses_ends)
{
        expect_end(s, (cel_queue){.expires_ms = UNUSED_MS}, false);
}

CASE(a_queue_may_end_with_its_last_consumer)
{
        expect_end(s, (cel_queue){.auto_delete = true}, true);
}

CASE(what_is_declared_otherwise_is_a_conflict)
{
        const char *queue = declare_with(s, "x-max-length", 7);
        const char *exchange = suite_name("exchange");
        const cel_queue other = {.name = queue, .expires_ms = 60000};

        EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &other), CEL_ECONFLICT);
        const char *why = cel_ctx_error_text(s->ctx, CEL_ECONFLICT);
        EXPECT(strstr(why, "x-max-length") || strstr(why, "durable")); /* where no queue is transient */
        declare_queue(s, (cel_queue){.exchange = exchange, .fanout = true});
        EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &(cel_queue){.exchange = exchange}),
                    CEL_ECONFLICT);
        EXPECT(strstr(cel_ctx_error_text(s->ctx, CEL_ECONFLICT), "type"));
}

CASE(what_is_there_is_used_as_it_is_by_whoever_says_so)
{
        const char *queue = declare_with(s, "x-max-length", 7);
        const char *exchange = suite_name("exchange");

        declare_queue(s, (cel_queue){.exchange = exchange, .fanout = true});
        declare_queue(s, (cel_queue){.name = queue, .exchange = exchange, .durable = true, .as_it_is = true});
        send_by(s, exchange, "any", "bound");
        EXPECT_TEXTS(queue, "bound");
}

CASE(a_queue_is_bound_once_its_exchange_is_there)
{
        const char *exchange = suite_name("exchange");
        const char *queue = declare_queue(
                s, (cel_queue){.exchange = exchange, .binding_key = "k", .exchange_awaited = true});
        const cel_message message = {
                .exchange = exchange, .routing_key = "k", .body = "one", .body_bytes = 3};
        int r;

        declare_queue(s, (cel_queue){.exchange = exchange});
        while ((r = cel_publish(s->ctx, s->bus, &message, CEL_PUBLISH_MANDATORY)) == CEL_EUNROUTABLE)
                EXPECT_CODE(cel_sleep_ms(s->ctx, 20), 0);
        EXPECT_CODE(r, 0);
        EXPECT_TEXTS(queue, "one");
}

CASE(who_looks_for_what_is_not_there_is_told)
{
        const char *name = suite_name("nothing");
        cel_queue_state state;
        const cel_queue queue = {.name = name, .passive = true};
        const cel_queue exchange = {.exchange = name, .exchange_passive = true};

        EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &queue), CEL_ENOTFOUND);
        EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &exchange), CEL_ENOTFOUND);
        EXPECT_CODE(cel_transport_inspect_queue(s->ctx, s->bus, name, &state), CEL_ENOTFOUND);
        EXPECT_CODE(cel_transport_inspect_exchange(s->ctx, s->bus, name), CEL_ENOTFOUND);
}

CASE(passive_calls_neither_delete_nor_add_a_binding)
{
        static const char *const keys[] = {"bound", "unbound"};
        const char *exchange = suite_name("exchange");
        const char *name = declare_queue(s, (cel_queue){.exchange = exchange, .binding_key = "bound"});

        for (unsigned i = 0; i < 4; i++) {
                const cel_queue queue = {.name = name,
                                         .exchange = exchange,
                                         .binding_key = keys[i % 2],
                                         .passive = true,
                                         .exchange_passive = i < 2,
                                         .as_it_is = true};
                cel_consumer *consumer;

                EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &queue), 0);
                cel_transport_forget_queue(s->bus, &queue);
                EXPECT_CODE(cel_consumer_open(s->ctx, s->bus,
                                              &(cel_consumer_options){.queue = &queue, .prefetch = 1},
                                              &consumer),
                            0);
                stop(s, consumer);
        }
        EXPECT_CODE(cel_transport_inspect_exchange(s->ctx, s->bus, exchange), 0);
        EXPECT_CODE(cel_transport_may_bind(s->ctx, s->bus, name, exchange), 0);
        for (unsigned i = 0; i < 2; i++) {
                const cel_message message = {
                        .exchange = exchange, .routing_key = keys[i], .body = "one", .body_bytes = 3};

                EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, CEL_PUBLISH_MANDATORY),
                            i == 0 ? 0 : CEL_EUNROUTABLE);
        }
        EXPECT_TEXTS(name, "one");
}

CASE(only_rabbitmq_has_a_refusal_for_a_missing_queue)
{
        const cel_queue queue = {.name = suite_name("missing"), .passive = true};

        EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &queue), CEL_ENOTFOUND);
        const cel_refusal *refusal = cel_refusal_of(s->ctx);

        if (strncmp(s->url, "rabbit:", strlen("rabbit:")) == 0)
                EXPECT(refusal && refusal->what == CEL_REFUSED_QUEUE &&
                       strcmp(refusal->queue, queue.name) == 0);
        else
                EXPECT(!refusal);
}

CASE(an_exchange_is_found_whatever_its_settings)
{
        const char *exchange = suite_name("exchange");

        declare_queue(s, (cel_queue){.exchange = exchange, .fanout = true, .durable = true});
        EXPECT_CODE(cel_transport_inspect_exchange(s->ctx, s->bus, exchange), 0);
}

CASE(a_bus_says_whether_it_refuses_transient_queues)
{
        const char *name = suite_name("transient");
        const cel_queue queue = {.name = name, .expires_ms = 60000};
        bool refuses = true;

        EXPECT_CODE(cel_transport_refuses_transient(s->ctx, s->bus, &refuses), 0);
        if (!refuses)
                EXPECT_CODE(cel_transport_declare_queue(s->ctx, s->bus, &queue), 0);
}

CASE_FOR(what_is_durable_outlives_its_users, true)
{
        cel_auto(cel_headers) *arguments = NULL;
        const char *queue = suite_name("durable");

        EXPECT(cel_headers_new(&arguments) >= 0 && cel_headers_set_int(arguments, "x-expires", 60000) >= 0);
        declare_queue(s, (cel_queue){.name = queue, .durable = true, .arguments = arguments});
        const cel_message message = {
                .routing_key = queue, .delivery_mode = 2, .body = "kept", .body_bytes = 4};
        EXPECT_CODE(cel_publish(s->ctx, s->bus, &message, 0), 0);
        cel_transport_close(s->ctx, s->bus);
        EXPECT_CODE(cel_transport_open(s->ctx, s->url, &s->bus), 0);
        EXPECT_TEXTS(queue, "kept");
}

/* After a burst of acknowledgements, RabbitMQ's driver closes a channel late. */
CASE(a_successor_does_not_overtake_the_unsettled_message_of_a_closed_consumer)
{
        enum { BURST = 40 };
        const char *queue = declare_queue(s, (cel_queue){0});
        suite successor = *s;

        EXPECT_CODE(cel_transport_open(s->ctx, s->url, &successor.bus), 0);
        for (unsigned i = 0; i < BURST; i++)
                send_to(s, queue, "acknowledged");
        send_to(s, queue, "unsettled");
        send_to(s, queue, "later");
        cel_consumer *consumer = consume(s, queue, 1);
        for (unsigned i = 0; i < BURST; i++)
                settle(receive(s, consumer, "acknowledged"), CEL_SETTLE_ACK);
        cel_delivery *unsettled = receive(s, consumer, "unsettled");
        stop(s, consumer);
        expect_texts(&successor, queue, (const char *const[]){"unsettled", "later", NULL});
        cel_delivery_settle(unsettled, CEL_SETTLE_REQUEUE);
        cel_transport_close(s->ctx, successor.bus);
}

CASE(the_prefetch_count_of_the_url_overrides_that_of_a_consumer)
{
        const char *queue = declare_queue(s, (cel_queue){0});
        suite other = *s;
        char url[1024];

        snprintf(url, sizeof(url), "%s%srabbit_qos_prefetch_count=3", s->url,
                 strchr(s->url, '?') ? "&" : "?");
        EXPECT_CODE(cel_transport_open(s->ctx, url, &other.bus), 0);
        for (int i = 0; i < 5; i++)
                send_to(s, queue, "a");
        cel_consumer *consumer = consume(&other, queue, 1);
        cel_delivery *deliveries[3];

        for (int i = 0; i < 3; i++)
                deliveries[i] = receive(&other, consumer, "a");
        await_messages(s, queue, 2);
        stop(&other, consumer);
        for (int i = 0; i < 3; i++)
                cel_delivery_settle(deliveries[i], CEL_SETTLE_REQUEUE);
        cel_transport_close(s->ctx, other.bus);
}
