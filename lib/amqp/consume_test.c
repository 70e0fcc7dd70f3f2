/* SPDX-License-Identifier: Apache-2.0
 *
 * Settling what came. */
#include "amqp/test_connection.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

enum { DELIVERIES_MAX = 8, FRAME_BYTES = 4096 };

typedef struct world {
        test_connection connection;
        cel__amqp_channel channel;
        cel__amqp_delivery came[DELIVERIES_MAX + 1]; /* by tag */
        uint64_t last_tag;
} world;

static void on_delivery(void *arg, cel__amqp_delivery *delivery)
{
        world *w = arg;

        w->came[delivery->tag] = *delivery;
}

static void world_init(world *w)
{
        memset(w, 0, sizeof(*w));
        test_connection_init(&w->connection);
        test_channel_init(&w->connection, &w->channel, 1);
        w->channel.options = (cel__amqp_channel_options){.on_delivery = on_delivery, .arg = w};
}

static void world_fini(world *w)
{
        for (unsigned i = 1; i <= DELIVERIES_MAX; i++)
                cel__content_free(w->came[i].content);
        arrivals_fini(&w->channel.arrivals);
        test_connection_fini(&w->connection);
}

/* The broker delivers a message without a body. */
static void deliver(world *w)
{
        amqp_basic_deliver_t method = {.delivery_tag = ++w->last_tag,
                                       .consumer_tag = amqp_cstring_bytes("1"),
                                       .exchange = amqp_cstring_bytes("x"),
                                       .routing_key = amqp_cstring_bytes("k")};
        size_t consumed;
        cel__frame frame;
        cel__buf buf;

        cel__buf_init(&buf, FRAME_BYTES);
        CHECK_INT(cel__frame_put_content(&buf, 1, &(cel_message){.exchange = "x"}, FRAME_BYTES), 0);
        CHECK_INT(cel__frame_parse(cel__buf_head(&buf), cel__buf_used(&buf), FRAME_BYTES, &frame, &consumed),
                  1);
        consume_on_deliver(&w->channel, &method);
        CHECK_INT(consume_on_content_frame(&w->channel, &frame), 0);
        CHECK_INT(w->came[w->last_tag].tag, w->last_tag);
        cel__buf_fini(&buf);
}

static int settle(world *w, uint64_t tag, cel_settlement how)
{
        return cel__amqp_settle(&w->came[tag], how);
}

/* What is sent when the turn ends, such as "ack 1, ack 3 and before". */
static const char *sent(world *w, char text[200])
{
        const char *comma = "";
        amqp_method_number_t id;
        amqp_pool_t pool;
        uint16_t channel;
        void *method;

        init_amqp_pool(&pool, 1024);
        while (!cel__list_empty(&w->connection.amqp.acking))
                CHECK_INT(channel_put_acks_locked(&w->channel), 0);
        text[0] = '\0';
        while (test_connection_next(&w->connection, &pool, &channel, &id, &method)) {
                size_t n = strlen(text);
                const amqp_basic_ack_t *ack = method;
                const amqp_basic_nack_t *nack = method;

                if (id == AMQP_BASIC_ACK_METHOD)
                        snprintf(text + n, 200 - n, "%sack %d%s", comma, (int)ack->delivery_tag,
                                 ack->multiple ? " and before" : "");
                else if (id == AMQP_BASIC_NACK_METHOD)
                        snprintf(text + n, 200 - n, "%snack %d", comma, (int)nack->delivery_tag);
                else
                        snprintf(text + n, 200 - n, "%s%s", comma, amqp_method_name(id));
                comma = ", ";
        }
        empty_amqp_pool(&pool);
        return text;
}

TEST(one_acknowledgement_is_sent_as_it_is_and_several_of_a_turn_as_one)
{
        char text[200];
        world w;

        world_init(&w);
        deliver(&w);
        settle(&w, 1, CEL_SETTLE_ACK);
        CHECK_STR(sent(&w, text), "ack 1");
        for (uint64_t tag = 2; tag <= 4; tag++) {
                deliver(&w);
                settle(&w, tag, CEL_SETTLE_ACK);
        }
        CHECK_STR(sent(&w, text), "ack 4 and before");
        CHECK_STR(sent(&w, text), "");
        world_fini(&w);
}

TEST(no_acknowledgement_speaks_for_a_delivery_that_is_not_settled)
{
        char text[200];
        world w;

        world_init(&w);
        for (int i = 0; i < 4; i++)
                deliver(&w);
        settle(&w, 1, CEL_SETTLE_ACK);
        settle(&w, 4, CEL_SETTLE_ACK);
        settle(&w, 3, CEL_SETTLE_ACK);
        CHECK_STR(sent(&w, text), "ack 1, ack 3, ack 4");
        for (int i = 0; i < 4; i++)
                deliver(&w);
        settle(&w, 8, CEL_SETTLE_ACK);
        settle(&w, 7, CEL_SETTLE_ACK);
        settle(&w, 5, CEL_SETTLE_ACK);
        settle(&w, 2, CEL_SETTLE_ACK);
        CHECK_STR(sent(&w, text), "ack 5 and before, ack 7, ack 8");
        settle(&w, 6, CEL_SETTLE_ACK);
        CHECK_STR(sent(&w, text), "ack 6");
        world_fini(&w);
}

TEST(what_is_given_back_is_not_acknowledged)
{
        char text[200];
        world w;

        world_init(&w);
        for (uint64_t tag = 1; tag <= 3; tag++) {
                deliver(&w);
                settle(&w, tag, tag == 2 ? CEL_SETTLE_REQUEUE : CEL_SETTLE_ACK);
        }
        CHECK_STR(sent(&w, text), "ack 1, nack 2, ack 3");
        world_fini(&w);
}

TEST(what_is_given_back_is_not_acknowledged_with_what_came_later)
{
        char text[200];
        world w;

        world_init(&w);
        for (int i = 0; i < 3; i++)
                deliver(&w);
        settle(&w, 2, CEL_SETTLE_ACK);
        settle(&w, 3, CEL_SETTLE_ACK);
        settle(&w, 1, CEL_SETTLE_REQUEUE);
        CHECK_STR(sent(&w, text), "ack 2, ack 3, nack 1");
        world_fini(&w);
}

TEST(a_channel_that_went_down_has_nothing_to_acknowledge)
{
        char text[200];
        world w;

        world_init(&w);
        deliver(&w);
        deliver(&w);
        settle(&w, 2, CEL_SETTLE_REQUEUE);
        settle(&w, 1, CEL_SETTLE_ACK);
        channel_down_locked(&w.channel, "gone");
        CHECK_STR(sent(&w, text), "nack 2");
        w.channel.open = true;
        w.channel.incarnation++;
        w.last_tag = 2;
        deliver(&w);
        CHECK_INT(settle(&w, 3, CEL_SETTLE_ACK), 0);
        CHECK_STR(sent(&w, text), "ack 3");
        world_fini(&w);
}

TEST(what_a_closing_channel_gives_back_needs_no_word)
{
        char text[200];
        world w;

        world_init(&w);
        for (int i = 0; i < 3; i++)
                deliver(&w);
        w.channel.closing = true;
        settle(&w, 1, CEL_SETTLE_REQUEUE);
        settle(&w, 2, CEL_SETTLE_ACK); /* and not "and before" */
        settle(&w, 3, CEL_SETTLE_REJECT);
        CHECK_STR(sent(&w, text), "ack 2, nack 3");
        world_fini(&w);
}
