/* SPDX-License-Identifier: Apache-2.0
 *
 * Requests for a queue that is busy, or whose node is down. As in RabbitMQ, all later frames of the request's channel wait too. */
#include "broker_connection.h"

#include "base/assert.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { CRASH_REFUSAL_MS = 75 * 1000 };

typedef struct held_frame {
        cel__list node; /* in connection->held_frames */
        cel__frame frame;
        uint8_t payload[];
} held_frame;

/* A declaration with `nowait` does not ask the queue for its counts, so only a stopped node affects that declaration. */
static bool needs_silent_queue(const channel *ch, amqp_method_number_t id, const void *method,
                               char ret_queue[NAME_BYTES])
{
        const char *pattern = ch->connection->broker->silent_queues;
        const amqp_queue_declare_t *declare = method;
        amqp_bytes_t queue = amqp_empty_bytes;

        if (id == AMQP_QUEUE_DECLARE_METHOD &&
            (!declare->nowait || ch->connection->broker->silence == BROKER_NODE_STOPPED))
                queue = declare->queue;
        else if (id == AMQP_BASIC_CONSUME_METHOD)
                queue = ((const amqp_basic_consume_t *)method)->queue;
        else if (id == AMQP_BASIC_CANCEL_METHOD && ch->connection->broker->silence == BROKER_QUEUE_BUSY)
                queue = amqp_cstring_bytes(
                        broker_consumed_queue(ch, ((const amqp_basic_cancel_t *)method)->consumer_tag));
        if (!pattern || queue.len == 0)
                return false;
        snprintf(ret_queue, NAME_BYTES, "%.*s", (int)queue.len, (const char *)queue.bytes);
        return fnmatch(pattern, ret_queue, 0) == 0;
}

static int64_t refusal_ms(const channel *ch)
{
        broker_silence silence = ch->connection->broker->silence;

        if (silence == BROKER_QUEUE_BUSY)
                return STORE_NEVER;
        return ch->held_ms + (silence == BROKER_NODE_CRASHED ? CRASH_REFUSAL_MS : 0);
}

static bool has_to_wait(channel *ch, const cel__frame *frame)
{
        const broker *b = ch->connection->broker;
        char queue[NAME_BYTES];
        amqp_method_number_t id;
        amqp_pool_t pool;
        void *method;

        if (!b->silent_queues || ch->is_closing || frame->type != CEL__FRAME_METHOD)
                return false;
        init_amqp_pool(&pool, CEL__FRAME_BYTES_MIN);
        cel_assert(cel__method_decode(frame, &pool, &id, &method) >= 0);
        bool is_silent = needs_silent_queue(ch, id, method, queue);
        empty_amqp_pool(&pool);
        if (ch->held_ms == 0)
                ch->held_ms = broker_now_ms(b);
        return is_silent && broker_now_ms(b) < refusal_ms(ch);
}

bool silent_queue_holds(channel *ch, const cel__frame *frame)
{
        if (!ch->is_held && !has_to_wait(ch, frame)) {
                ch->held_ms = 0;
                return false;
        }
        held_frame *held = malloc(sizeof(*held) + frame->payload_bytes);

        cel_assert(held);
        held->frame = *frame;
        held->frame.payload = memcpy(held->payload, frame->payload, frame->payload_bytes);
        cel__list_append(&ch->connection->held_frames, &held->node);
        ch->is_held = true;
        cel_event_set(ch->connection->broker->sooner);
        return true;
}

bool silent_queue_permits(const channel *ch, amqp_method_number_t id, const void *method)
{
        broker *b = ch->connection->broker;
        char queue[NAME_BYTES];

        if (!needs_silent_queue(ch, id, method, queue))
                return true;
        if (b->silence == BROKER_NODE_STOPPED)
                return vhost_refuse(&b->vhost, AMQP_NOT_FOUND,
                                    "NOT_FOUND - queue '%s' in vhost '/' process is stopped by supervisor",
                                    queue);
        return vhost_refuse(
                &b->vhost, AMQP_NOT_FOUND,
                "NOT_FOUND - failed to perform operation on queue '%s' in vhost '/' due to timeout", queue);
}

int64_t silent_queue_resume(connection *c)
{
        int64_t next_ms = STORE_NEVER;
        cel__list frames;

        cel__list_init(&frames);
        cel__list_move(&c->held_frames, &frames);
        cel__list_for_each (node, &c->channels)
                cel__container(node, channel, node)->is_held = false;
        cel__list_for_each (node, &frames) {
                held_frame *held = cel__container(node, held_frame, node);

                broker_take_frame(c, &held->frame);
                free(held);
        }
        cel__list_for_each (node, &c->channels) {
                const channel *ch = cel__container(node, channel, node);

                if (ch->is_held)
                        next_ms = MIN(next_ms, refusal_ms(ch));
        }
        return next_ms;
}

void silent_queue_drop_frames(connection *c)
{
        cel__list_for_each (node, &c->held_frames)
                free(cel__container(node, held_frame, node));
        cel__list_init(&c->held_frames);
}

void broker_silence_queues(broker *b, const char *pattern, broker_silence silence)
{
        b->silent_queues = pattern;
        b->silence = silence;
        cel_event_set(b->sooner);
}
