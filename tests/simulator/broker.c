/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. Each method is one transaction of the store. A published message is in its queues immediately, but counts as on disk only
 * when its publisher confirm is due: see broker_fate. Confirms that are due together are sent as one, with `multiple`, unless an earlier
 * message of the channel is still unconfirmed. Then they overtake that message one by one, as in RabbitMQ.
 *
 * A channel passes COMMANDS_MAX acknowledgements to a quorum queue. It holds further acknowledgements back until the queue has committed
 * the first ones, and drops them if it closes before that. */
#include "broker_connection.h"

#include "base/assert.h"
#include "rt/runtime.h"
#include "wire/content.h"

#include <celadon/task.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
        CHANNELS_MAX = 2047,
        COMMANDS_MAX = 32,
        FRAME_BYTES_MAX = 128 * 1024,
        BODY_BYTES_MAX = 128 * 1024 * 1024,
        BUFFER_BYTES_MAX = 1024 * 1024 * 1024,
        READ_BYTES = 16 * 1024,
        PROTOCOL_HEADER_BYTES = 8,
        HEARTBEAT_S = 60,
        HANDSHAKE_MS = 10 * 1000,
};

static const int64_t epoch_ms = INT64_C(1893456000000); /* the store wants a time of day */

typedef struct consumer {
        cel__list node; /* in broker->consumers, until its channel closes */
        channel *channel;
        int64_t number, queue; /* the store's */
        unsigned unacked_n;
        bool is_cancelled, has_own_timeout, is_quorum;
        char tag[NAME_BYTES], queue_name[NAME_BYTES];
} consumer;

typedef struct delivery {
        cel__list node;
        consumer *consumer;
        uint64_t tag;
        int64_t message; /* the store's number */
        bool has_pending_ack;
} delivery;

typedef struct confirm {
        cel__list node;
        uint64_t tag;
        int64_t due_ms;
        unsigned label;
        bool is_ack;
} confirm;

static void *allocate(size_t bytes)
{
        void *memory = calloc(1, bytes);

        cel_assert(memory);
        return memory;
}

/* --- Sending ---------------------------------------------------------------------------------- */

static void send_method(connection *c, uint16_t number, amqp_method_number_t id, const void *method)
{
        cel_assert(cel__frame_put_method(&c->out, number, id, method) >= 0);
        cel_event_set(c->has_output);
}

static void send_message(const channel *ch, amqp_method_number_t id, const void *method,
                         const cel_message *message)
{
        send_method(ch->connection, ch->number, id, method);
        cel_assert(cel__frame_put_content(&ch->connection->out, ch->number, message, FRAME_BYTES_MAX) >= 0);
}

/* In AMQP the answer to a request has the next number. */
static bool send_empty_answer(connection *c, uint16_t number, amqp_method_number_t request, bool nowait)
{
        if (!nowait)
                send_method(c, number, request + 1, &(amqp_queue_declare_ok_t){0});
        return true;
}

static void deliver(broker *b, consumer *to, int64_t message_number)
{
        cel_auto(cel_headers) *headers = NULL;
        cel_auto_free packet *p = NULL;
        channel *ch = to->channel;

        if (store_fetch(&b->vhost.store, to->number, message_number, BODY_BYTES_MAX, &p) <= 0)
                return; /* its consumer has left in the same transaction */
        delivery *d = allocate(sizeof(*d));
        cel_message message = p->message;
        int64_t count = message.redelivered ? vhost_delivery_count(&b->vhost, message_number) : 0;

        *d = (delivery){.consumer = to, .tag = ++ch->delivered, .message = message_number};
        cel__list_append(&ch->unacked, &d->node);
        to->unacked_n++;
        if (count > 0) {
                cel_assert(cel_headers_copy(message.headers, &headers) >= 0 &&
                           cel_headers_set_int(headers, "x-delivery-count", count) >= 0);
                message.headers = headers;
        }
        send_message(ch, AMQP_BASIC_DELIVER_METHOD,
                     &(amqp_basic_deliver_t){.consumer_tag = amqp_cstring_bytes(to->tag),
                                             .delivery_tag = d->tag,
                                             .redelivered = message.redelivered,
                                             .exchange = amqp_cstring_bytes(message.exchange),
                                             .routing_key = amqp_cstring_bytes(message.routing_key)},
                     &message);
        if (b->on_delivery)
                b->on_delivery(ch->connection->peer, &message);
}

/* --- Publisher confirms ----------------------------------------------------------------------- */

int64_t broker_now_ms(const broker *b)
{
        return epoch_ms + cel_clock_now(b->clock).ns / CEL_NS_PER_MS;
}

/* Returns when the channel's next confirm is due. */
static int64_t send_due_confirms(channel *ch)
{
        const broker *b = ch->connection->broker;
        int64_t now = broker_now_ms(b), next_ms = STORE_NEVER;
        bool covers_earlier = false;

        cel__list_for_each (node, &ch->unconfirmed) {
                confirm *c = cel__container(node, confirm, node);
                const confirm *next =
                        node->next == &ch->unconfirmed ? NULL : cel__container(node->next, confirm, node);

                if (c->due_ms > now) {
                        next_ms = c->due_ms < next_ms ? c->due_ms : next_ms;
                        continue;
                }
                bool is_covered = next_ms == STORE_NEVER && next && next->due_ms <= now &&
                                  next->is_ack == c->is_ack;

                if (!is_covered)
                        send_method(ch->connection, ch->number,
                                    c->is_ack ? AMQP_BASIC_ACK_METHOD : AMQP_BASIC_NACK_METHOD,
                                    &(amqp_basic_nack_t){.delivery_tag = c->tag, .multiple = covers_earlier});
                if (b->on_confirm)
                        b->on_confirm(ch->connection->peer, c->label, c->is_ack,
                                      is_covered || covers_earlier);
                covers_earlier = is_covered;
                cel__list_remove(node);
                free(c);
        }
        return next_ms;
}

static void confirm_later(channel *ch, const broker_fate *fate, bool is_ack)
{
        broker *b = ch->connection->broker;
        confirm *c = allocate(sizeof(*c));

        *c = (confirm){.tag = ++ch->published,
                       .due_ms = broker_now_ms(b) + fate->confirm_ms,
                       .label = fate->label,
                       .is_ack = is_ack};
        cel__list_append(&ch->unconfirmed, &c->node);
        if (send_due_confirms(ch) < b->sweep_ms)
                cel_event_set(b->sooner);
}

/* --- Settling --------------------------------------------------------------------------------- */

static void prepare_requeue(broker *b, const delivery *d)
{
        if (vhost_prepare_requeue(&b->vhost, d->consumer->number, d->message) && b->on_requeue)
                b->on_requeue(d->consumer->channel->connection->peer, d->message, d->has_pending_ack);
}

static void settle_delivery(broker *b, delivery *d, cel_settlement how)
{
        consumer *c = d->consumer;

        if (b->on_settle)
                b->on_settle(c->channel->connection->peer, d->message, how);
        if (how == CEL_SETTLE_REQUEUE)
                prepare_requeue(b, d);
        cel_assert(store_settle(&b->vhost.store, c->queue, c->number, d->message, how) >= 0);
        c->unacked_n--;
        cel__list_remove(&d->node);
        free(d);
}

/* Returns when the channel's next commit is due. */
static int64_t commit_due_acks(broker *b, channel *ch)
{
        if (broker_now_ms(b) < ch->commit_ms)
                return ch->commands_n > COMMANDS_MAX ? ch->commit_ms : STORE_NEVER;
        cel__list_for_each (node, &ch->unacked)
                if (cel__container(node, delivery, node)->has_pending_ack)
                        settle_delivery(b, cel__container(node, delivery, node), CEL_SETTLE_ACK);
        ch->commands_n = 0;
        return STORE_NEVER;
}

/* Count an acknowledgement for a quorum queue. Returns whether the channel holds the acknowledgement back. */
static bool holds_ack_back(broker *b, channel *ch)
{
        if (ch->commands_n++ == 0)
                ch->commit_ms = broker_now_ms(b) + b->commit_ms;
        if (ch->commands_n == COMMANDS_MAX + 1)
                cel_event_set(b->sooner);
        return ch->commands_n > COMMANDS_MAX;
}

/* --- Transactions ----------------------------------------------------------------------------- */

void broker_begin(broker *b)
{
        cel_assert(store_begin(&b->vhost.store, broker_now_ms(b)) >= 0);
}

/* Errors: as store_end(), when the store is full. */
static int try_commit(broker *b)
{
        store *s = &b->vhost.store;
        int r = store_end(s, 0);

        for (size_t i = 0; i < s->grants_n; i++)
                cel__list_for_each (node, &b->consumers)
                        if (cel__container(node, consumer, node)->number == s->grants[i].consumer)
                                deliver(b, cel__container(node, consumer, node), s->grants[i].message);
        if (s->due_ms < b->sweep_ms)
                cel_event_set(b->sooner);
        if (b->on_commit)
                b->on_commit(b);
        return r;
}

void broker_commit(broker *b)
{
        cel_assert(try_commit(b) >= 0);
}

int broker_keep_time(cel_ctx *ctx, void *arg)
{
        broker *b = arg;
        int r = 0;

        while (r != CEL_ECANCELED) {
                int64_t next_ms = STORE_NEVER;

                cel__list_for_each (c, &b->connections) {
                        int64_t resume_ms = silent_queue_resume(cel__container(c, connection, node));

                        next_ms = MIN(next_ms, resume_ms);
                }
                broker_begin(b);
                cel_assert(store_sweep(&b->vhost.store) >= 0);
                cel__list_for_each (c, &b->connections)
                        cel__list_for_each (ch, &cel__container(c, connection, node)->channels) {
                                int64_t confirm_ms = send_due_confirms(cel__container(ch, channel, node));
                                int64_t commit_ms = commit_due_acks(b, cel__container(ch, channel, node));

                                next_ms = MIN(next_ms, confirm_ms);
                                next_ms = MIN(next_ms, commit_ms);
                        }
                broker_commit(b);
                b->sweep_ms = MIN(next_ms, b->vhost.store.due_ms);
                cel_event_clear(b->sooner);
                CEL_WITHIN_MS(ctx, b->sweep_ms == STORE_NEVER ? INT64_MAX : b->sweep_ms - broker_now_ms(b));
                r = cel_event_wait(ctx, b->sooner);
        }
        return 0;
}

/* --- Closing ---------------------------------------------------------------------------------- */

static void leave_queue(broker *b, const consumer *c)
{
        cel__list_for_each (node, &c->channel->unacked)
                if (cel__container(node, delivery, node)->consumer == c)
                        prepare_requeue(b, cel__container(node, delivery, node));
        cel_assert(store_leave(&b->vhost.store, c->queue, c->number) >= 0);
}

/* Its consumers end, and what they have goes back. */
static void empty_channel(channel *ch)
{
        cel__list_for_each (node, &ch->connection->broker->consumers) {
                consumer *c = cel__container(node, consumer, node);

                if (c->channel == ch) {
                        leave_queue(ch->connection->broker, c);
                        cel__list_remove(node);
                        free(c);
                }
        }
        cel__list_for_each (node, &ch->unacked)
                free(cel__container(node, delivery, node));
        cel__list_init(&ch->unacked);
        cel__list_for_each (node, &ch->unconfirmed)
                free(cel__container(node, confirm, node));
        cel__list_init(&ch->unconfirmed);
        ch->content = cel__content_free(ch->content);
}

static void free_channel(channel *ch)
{
        empty_channel(ch);
        ch->connection->broker->channels_n--;
        cel__list_remove(&ch->node);
        free(ch);
}

static void free_channels(connection *c)
{
        silent_queue_drop_frames(c);
        cel__list_for_each (node, &c->channels)
                free_channel(cel__container(node, channel, node));
}

/* Tell the client the last refusal. One with a code from 500 on costs the connection, any other the channel. */
static void close_over(connection *c, channel *ch, amqp_method_number_t request)
{
        broker *b = c->broker;
        const amqp_channel_close_t close = {.reply_code = b->vhost.refusal.code,
                                            .reply_text = amqp_cstring_bytes(b->vhost.refusal.text),
                                            .class_id = (uint16_t)(request >> 16),
                                            .method_id = (uint16_t)request};

        if (b->on_refusal)
                b->on_refusal(c->peer, b->vhost.refusal.text);
        if (close.reply_code < 500) {
                send_method(c, ch->number, AMQP_CHANNEL_CLOSE_METHOD, &close);
                ch->is_closing = true;
                empty_channel(ch);
                return;
        }
        send_method(c, 0, AMQP_CONNECTION_CLOSE_METHOD,
                    &(amqp_connection_close_t){close.reply_code, close.reply_text, close.class_id,
                                               close.method_id});
        c->is_closing = true;
        free_channels(c);
}

/* --- Requests --------------------------------------------------------------------------------- */

typedef struct name {
        char text[NAME_BYTES];
} name;

static name name_of(amqp_bytes_t bytes)
{
        name n;

        snprintf(n.text, sizeof(n.text), "%.*s", (int)bytes.len,
                 bytes.len > 0 ? (const char *)bytes.bytes : "");
        return n;
}

/* Valid until the next call. */
static const cel_headers *headers_of(amqp_table_t table)
{
        enum { LENGTH_BYTES = 4 };
        static uint8_t bytes[CEL__FRAME_BYTES_MIN];
        static cel_headers headers;
        size_t n = 0;

        cel_assert(amqp_encode_table((amqp_bytes_t){sizeof(bytes), bytes}, &table, &n) >= 0);
        cel_assert(cel__headers_borrow(&headers, bytes + LENGTH_BYTES, n - LENGTH_BYTES) >= 0);
        return &headers;
}

static bool declare_exchange(const channel *ch, const amqp_exchange_declare_t *m)
{
        vhost *v = &ch->connection->broker->vhost;
        name exchange = name_of(m->exchange);

        if (!vhost_declare_exchange(v, exchange.text, m->passive ? NULL : name_of(m->type).text, m->durable,
                                    m->auto_delete))
                return false;
        vhost_set_alternate_exchange(v, exchange.text, headers_of(m->arguments));
        return send_empty_answer(ch->connection, ch->number, AMQP_EXCHANGE_DECLARE_METHOD, m->nowait);
}

static bool declare_queue(const channel *ch, const amqp_queue_declare_t *m)
{
        name queue = name_of(m->queue);
        cel_queue_state state;

        if (!vhost_declare_queue(&ch->connection->broker->vhost,
                                 &(cel_queue){.name = queue.text,
                                              .passive = m->passive,
                                              .durable = m->durable,
                                              .auto_delete = m->auto_delete,
                                              .arguments = headers_of(m->arguments)},
                                 &state))
                return false;
        if (!m->nowait)
                send_method(ch->connection, ch->number, AMQP_QUEUE_DECLARE_OK_METHOD,
                            &(amqp_queue_declare_ok_t){m->queue, state.messages, state.consumers});
        return true;
}

static void delete_queue(broker *b, const char *queue)
{
        cel__list_for_each (node, &b->consumers) {
                consumer *c = cel__container(node, consumer, node);

                if (c->is_cancelled || strcmp(c->queue_name, queue) != 0)
                        continue;
                c->is_cancelled = true;
                send_method(c->channel->connection, c->channel->number, AMQP_BASIC_CANCEL_METHOD,
                            &(amqp_basic_cancel_t){amqp_cstring_bytes(c->tag), true});
        }
        cel_assert(store_delete(&b->vhost.store, queue) >= 0);
}

static consumer *find_consumer(const channel *ch, amqp_bytes_t tag)
{
        cel__list_for_each (node, &ch->connection->broker->consumers) {
                consumer *c = cel__container(node, consumer, node);

                if (c->channel == ch && !c->is_cancelled && strcmp(c->tag, name_of(tag).text) == 0)
                        return c;
        }
        return NULL;
}

const char *broker_consumed_queue(const channel *ch, amqp_bytes_t tag)
{
        const consumer *c = find_consumer(ch, tag);

        return c ? c->queue_name : "";
}

static bool add_consumer(channel *ch, const amqp_basic_consume_t *m)
{
        broker *b = ch->connection->broker;

        if (find_consumer(ch, m->consumer_tag))
                return vhost_refuse(&b->vhost, AMQP_NOT_ALLOWED,
                                    "NOT_ALLOWED - attempt to reuse consumer tag '%s'",
                                    name_of(m->consumer_tag).text);
        if (!vhost_may_consume(&b->vhost, name_of(m->queue).text, headers_of(m->arguments)))
                return false;
        consumer *c = allocate(sizeof(*c));
        cel__field timeout;

        *c = (consumer){.channel = ch, .number = ++b->consumers_made};
        c->has_own_timeout = cel__headers_find(headers_of(m->arguments), "x-consumer-timeout", &timeout);
        memcpy(c->tag, name_of(m->consumer_tag).text, NAME_BYTES);
        memcpy(c->queue_name, name_of(m->queue).text, NAME_BYTES);
        c->is_quorum = vhost_is_quorum(&b->vhost, c->queue_name);
        if (b->on_consume)
                b->on_consume(ch->connection->peer, c->queue_name, ch->prefetch, headers_of(m->arguments));
        cel__list_append(&b->consumers, &c->node);
        cel_assert(store_consume(&b->vhost.store, c->queue_name, c->number,
                                 ch->prefetch ? ch->prefetch : STORE_UNSETTLED_MAX, &c->queue) >= 0);
        send_method(ch->connection, ch->number, AMQP_BASIC_CONSUME_OK_METHOD,
                    &(amqp_basic_consume_ok_t){m->consumer_tag});
        return true;
}

static bool cancel_consumer(const channel *ch, const amqp_basic_cancel_t *m)
{
        broker *b = ch->connection->broker;
        consumer *c = find_consumer(ch, m->consumer_tag);

        if (c) {
                c->is_cancelled = true;
                cel_assert(store_stop(&b->vhost.store, c->queue, c->number) >= 0);
                if (vhost_is_abandoned(&b->vhost, c->queue))
                        delete_queue(b, c->queue_name);
                else if (c->unacked_n == 0)
                        leave_queue(b, c);
        }
        send_method(ch->connection, ch->number, AMQP_BASIC_CANCEL_OK_METHOD,
                    &(amqp_basic_cancel_ok_t){m->consumer_tag});
        return true;
}

static bool settle(channel *ch, uint64_t tag, bool multiple, cel_settlement how)
{
        broker *b = ch->connection->broker;
        const delivery *last = NULL;

        commit_due_acks(b, ch);
        cel__list_for_each (node, &ch->unacked)
                if (cel__container(node, delivery, node)->tag == tag)
                        last = cel__container(node, delivery, node);
        if (!last || last->has_pending_ack)
                return vhost_refuse(&b->vhost, AMQP_PRECONDITION_FAILED,
                                    "PRECONDITION_FAILED - unknown delivery tag %llu",
                                    (unsigned long long)tag);
        bool is_held_back = how == CEL_SETTLE_ACK && last->consumer->is_quorum && holds_ack_back(b, ch);

        cel__list_for_each (node, &ch->unacked) {
                delivery *d = cel__container(node, delivery, node);

                if ((multiple ? d->tag > tag : d->tag != tag) || d->has_pending_ack)
                        continue;
                d->has_pending_ack = is_held_back;
                if (!is_held_back)
                        settle_delivery(b, d, how);
        }
        return true;
}

static void block_connection(connection *c)
{
        if (!c->is_blocked)
                send_method(c, 0, AMQP_CONNECTION_BLOCKED_METHOD,
                            &(amqp_connection_blocked_t){amqp_cstring_bytes("low on memory")});
        c->is_blocked = true;
}

static bool begin_message(channel *ch, const amqp_basic_publish_t *m)
{
        connection *c = ch->connection;

        ch->is_publishing = true;
        ch->is_mandatory = m->mandatory;
        memcpy(ch->exchange, name_of(m->exchange).text, NAME_BYTES);
        memcpy(ch->key, name_of(m->routing_key).text, NAME_BYTES);
        if (c->broker->has_alarm)
                block_connection(c);
        return true;
}

/* A passive declaration needs no permission. */
static bool is_permitted(const connection *c, amqp_method_number_t id, const void *method)
{
        const amqp_queue_declare_t *declare = method;
        const amqp_basic_publish_t *publish = method;
        bool declares = id == AMQP_QUEUE_DECLARE_METHOD && !declare->passive;

        if (!c->is_read_only || !(declares || id == AMQP_BASIC_PUBLISH_METHOD))
                return true;
        name object = name_of(declares ? declare->queue : publish->exchange);

        return vhost_refuse(&c->broker->vhost, AMQP_ACCESS_REFUSED,
                            "ACCESS_REFUSED - access to %s '%s' in vhost '/' refused for user 'reader'",
                            declares ? "queue" : "exchange", *object.text ? object.text : "amq.default");
}

/* Returns false for a refusal. */
static bool answer_on_channel(channel *ch, amqp_method_number_t id, const void *method)
{
        const amqp_queue_bind_t *bind = method;
        const amqp_queue_unbind_t *unbind = method;
        const amqp_queue_delete_t *queue_delete = method;
        const amqp_basic_ack_t *ack = method;
        const amqp_basic_nack_t *nack = method;
        connection *c = ch->connection;
        vhost *v = &c->broker->vhost;

        switch (id) {
        case AMQP_CONFIRM_SELECT_METHOD:
                ch->confirms = true;
                return send_empty_answer(c, ch->number, id, false);
        case AMQP_BASIC_QOS_METHOD:
                ch->prefetch = ((const amqp_basic_qos_t *)method)->prefetch_count;
                return send_empty_answer(c, ch->number, id, false);
        case AMQP_EXCHANGE_DECLARE_METHOD:
                return declare_exchange(ch, method);
        case AMQP_EXCHANGE_DELETE_METHOD:
                vhost_delete_exchange(v, name_of(((const amqp_exchange_delete_t *)method)->exchange).text);
                return send_empty_answer(c, ch->number, id, false);
        case AMQP_QUEUE_DECLARE_METHOD:
                return declare_queue(ch, method);
        case AMQP_QUEUE_DELETE_METHOD:
                delete_queue(c->broker, name_of(queue_delete->queue).text);
                return send_empty_answer(c, ch->number, id, queue_delete->nowait);
        case AMQP_QUEUE_BIND_METHOD:
                return vhost_bind_with(v, name_of(bind->queue).text, name_of(bind->exchange).text,
                                       name_of(bind->routing_key).text, headers_of(bind->arguments)) &&
                       send_empty_answer(c, ch->number, id, bind->nowait);
        case AMQP_QUEUE_UNBIND_METHOD:
                return vhost_bind(v, name_of(unbind->queue).text, name_of(unbind->exchange).text,
                                  name_of(unbind->routing_key).text, false) &&
                       send_empty_answer(c, ch->number, id, false);
        case AMQP_BASIC_CONSUME_METHOD:
                return add_consumer(ch, method);
        case AMQP_BASIC_CANCEL_METHOD:
                return cancel_consumer(ch, method);
        case AMQP_BASIC_PUBLISH_METHOD:
                return begin_message(ch, method);
        case AMQP_BASIC_ACK_METHOD:
                return settle(ch, ack->delivery_tag, ack->multiple, CEL_SETTLE_ACK);
        case AMQP_BASIC_NACK_METHOD:
                return settle(ch, nack->delivery_tag, nack->multiple,
                              nack->requeue ? CEL_SETTLE_REQUEUE : CEL_SETTLE_REJECT);
        default:
                cel__misuse("the broker in memory does not know %s", amqp_method_name(id));
        }
}

static bool answer_on_connection(connection *c, amqp_method_number_t id, const void *method)
{
        const amqp_connection_start_ok_t *start = method;

        switch (id) {
        case AMQP_CONNECTION_START_OK_METHOD:
                c->is_read_only =
                        memmem(start->response.bytes, start->response.len, "\0reader", sizeof("\0reader"));
                send_method(c, 0, AMQP_CONNECTION_TUNE_METHOD,
                            &(amqp_connection_tune_t){CHANNELS_MAX, FRAME_BYTES_MAX, HEARTBEAT_S});
                return true;
        case AMQP_CONNECTION_TUNE_OK_METHOD:
                c->heartbeat_ms = ((const amqp_connection_tune_ok_t *)method)->heartbeat * 1000;
                return true;
        case AMQP_CONNECTION_OPEN_METHOD:
                c->is_open = !c->broker->takes_no_connections;
                return c->is_open
                               ? send_empty_answer(c, 0, id, false)
                               : vhost_refuse(
                                         &c->broker->vhost, AMQP_NOT_ALLOWED,
                                         "NOT_ALLOWED - access to vhost '/' refused for user 'guest': connection limit (0) is reached");
        case AMQP_CONNECTION_CLOSE_METHOD:
        case AMQP_CONNECTION_CLOSE_OK_METHOD:
                free_channels(c);
                c->is_over = true;
                return send_empty_answer(c, 0, id, id == AMQP_CONNECTION_CLOSE_OK_METHOD);
        default:
                cel__misuse("the broker in memory does not know %s", amqp_method_name(id));
        }
}

static bool open_channel(connection *c, uint16_t number)
{
        if (c->broker->takes_no_channels || c->broker->channels_n >= c->broker->channels_max)
                return vhost_refuse(
                        &c->broker->vhost, AMQP_NOT_ALLOWED,
                        "NOT_ALLOWED - number of channels opened for user 'guest' has reached the maximum allowed user limit of (0)");
        channel *ch = allocate(sizeof(*ch));

        *ch = (channel){.connection = c, .number = number};
        cel__list_init(&ch->unacked);
        cel__list_init(&ch->unconfirmed);
        cel__list_append(&c->channels, &ch->node);
        c->broker->channels_n++;
        return send_empty_answer(c, number, AMQP_CHANNEL_OPEN_METHOD, false);
}

/* `ch` is NULL if no channel with this number is open. When both sides close a channel at once, each still answers the other. */
static bool answer_method(connection *c, uint16_t number, channel *ch, amqp_method_number_t id,
                          const void *method)
{
        if (c->is_closing && id != AMQP_CONNECTION_CLOSE_METHOD && id != AMQP_CONNECTION_CLOSE_OK_METHOD)
                return true;
        if (number == 0)
                return answer_on_connection(c, id, method);
        if (!ch)
                return id == AMQP_CHANNEL_OPEN_METHOD
                               ? open_channel(c, number)
                               : vhost_refuse(&c->broker->vhost, AMQP_CHANNEL_ERROR,
                                              "CHANNEL_ERROR - expected 'channel.open'");
        if (id == AMQP_CHANNEL_CLOSE_METHOD || id == AMQP_CHANNEL_CLOSE_OK_METHOD) {
                if (ch->is_closing == (id == AMQP_CHANNEL_CLOSE_OK_METHOD))
                        free_channel(ch);
                return send_empty_answer(c, number, id, id == AMQP_CHANNEL_CLOSE_OK_METHOD);
        }
        if (ch->is_closing)
                return true;
        if (id == AMQP_CHANNEL_OPEN_METHOD)
                return vhost_refuse(&c->broker->vhost, AMQP_CHANNEL_ERROR,
                                    "CHANNEL_ERROR - second 'channel.open' seen");
        return is_permitted(c, id, method) && silent_queue_permits(ch, id, method) &&
               answer_on_channel(ch, id, method);
}

/* --- Messages --------------------------------------------------------------------------------- */

/* SQLite takes no limit below the size that a database has. */
static void limit_store(broker *b, bool is_limited)
{
        const char *pragma = is_limited ? "PRAGMA max_page_count = 1" : "PRAGMA max_page_count = 1000000";

        cel_assert(!b->is_full || sql_script(&b->vhost.store.db, pragma) >= 0);
}

static void store_message(channel *ch, cel_message *message)
{
        connection *c = ch->connection;
        broker *b = c->broker;

        message->exchange = ch->exchange;
        message->routing_key = ch->key;
        const broker_fate fate = b->on_publish ? b->on_publish(c->peer, message) : (broker_fate){0};
        int64_t last_before = vhost_last_message(&b->vhost);

        limit_store(b, true);
        broker_begin(b);
        int r = fate.is_nacked || (b->full_queue && vhost_routes_to(&b->vhost, message, b->full_queue))
                        ? CEL_ENACK
                        : store_publish(&b->vhost.store, message, ch->is_mandatory);
        if (r == CEL_ENOTFOUND && !vhost_declare_exchange(&b->vhost, ch->exchange, NULL, false, false))
                close_over(c, ch, AMQP_BASIC_PUBLISH_METHOD);
        if (r == CEL_ECONFLICT &&
            !vhost_refuse(&b->vhost, AMQP_PRECONDITION_FAILED,
                          "PRECONDITION_FAILED - invalid expiration '%s'", message->expiration))
                close_over(c, ch, AMQP_BASIC_PUBLISH_METHOD);
        bool is_stored = try_commit(b) >= 0 && r != CEL_ENACK;

        limit_store(b, false);
        if (fate.confirm_ms > 0)
                vhost_sync_later(&b->vhost, last_before, broker_now_ms(b) + fate.confirm_ms);
        if (r == CEL_EUNROUTABLE && b->on_return)
                b->on_return(c->peer, fate.label);
        if (r == CEL_EUNROUTABLE)
                send_message(ch, AMQP_BASIC_RETURN_METHOD,
                             &(amqp_basic_return_t){AMQP_NO_ROUTE, amqp_cstring_bytes("NO_ROUTE"),
                                                    amqp_cstring_bytes(ch->exchange),
                                                    amqp_cstring_bytes(ch->key)},
                             message);
        if (ch->confirms && !ch->is_closing)
                confirm_later(ch, &fate, is_stored);
}

static void take_content(channel *ch, const cel__frame *frame)
{
        cel_assert(ch->is_publishing && (frame->type == CEL__FRAME_HEADER) == !ch->content);
        int r = ch->content ? cel__content_add_body(ch->content, frame)
                            : cel__content_new_from_header(frame, BODY_BYTES_MAX, &ch->content);

        cel_assert(r >= 0);
        if (r == 0)
                return;
        cel_auto(cel__content) *content = CEL_TAKE(ch->content);

        ch->is_publishing = false;
        store_message(ch, &content->message);
}

/* --- Connections ------------------------------------------------------------------------------ */

void broker_take_frame(connection *c, const cel__frame *frame)
{
        channel *ch = NULL;
        amqp_method_number_t id;
        amqp_pool_t pool;
        void *method;

        cel__list_for_each (node, &c->channels)
                if (cel__container(node, channel, node)->number == frame->channel)
                        ch = cel__container(node, channel, node);
        if (c->broker->is_frozen || (ch && silent_queue_holds(ch, frame)))
                return;
        if (frame->type != CEL__FRAME_METHOD) {
                if (ch && !ch->is_closing)
                        take_content(ch, frame);
                return;
        }
        init_amqp_pool(&pool, CEL__FRAME_BYTES_MIN);
        cel_assert(cel__method_decode(frame, &pool, &id, &method) >= 0);
        c->broker->requester = c->peer;
        c->broker->cause = id == AMQP_BASIC_NACK_METHOD     ? BROKER_NACKED
                           : id == AMQP_BASIC_CANCEL_METHOD ? BROKER_CANCELLED
                           : id == AMQP_CHANNEL_CLOSE_METHOD || id == AMQP_CONNECTION_CLOSE_METHOD
                                   ? BROKER_CLOSED
                                   : BROKER_IMPOSED;
        broker_begin(c->broker);
        if (!answer_method(c, frame->channel, ch, id, method))
                close_over(c, ch, id);
        broker_commit(c->broker);
        c->broker->cause = BROKER_IMPOSED;
        empty_amqp_pool(&pool);
}

static void greet(connection *c)
{
        amqp_table_entry_t version = {
                amqp_cstring_bytes("version"),
                {.kind = AMQP_FIELD_KIND_UTF8, .value.bytes = amqp_cstring_bytes("3.10.8")}};

        cel__buf_consume(&c->in, PROTOCOL_HEADER_BYTES);
        c->has_greeted = true;
        send_method(c, 0, AMQP_CONNECTION_START_METHOD,
                    &(amqp_connection_start_t){0,
                                               9,
                                               {1, &version},
                                               amqp_cstring_bytes("PLAIN AMQPLAIN"),
                                               amqp_cstring_bytes("en_US")});
}

/* Take the next frame, or wait for more bytes. Returns below 0 when the connection has ended. */
static int read_on(cel_ctx *ctx, connection *c)
{
        cel__frame frame;
        size_t n;

        if (c->is_blocked)
                return cel_event_wait(ctx, c->broker->calm);
        if (!c->has_greeted && cel__buf_used(&c->in) >= PROTOCOL_HEADER_BYTES)
                greet(c);
        int r = c->has_greeted ? cel__frame_parse(cel__buf_head(&c->in), cel__buf_used(&c->in),
                                                  FRAME_BYTES_MAX, &frame, &n)
                               : 0;

        cel_assert(r >= 0);
        if (r > 0) {
                broker_take_frame(c, &frame);
                cel__buf_consume(&c->in, n);
                return 0;
        }
        CEL_WITHIN_MS(ctx, !c->is_open || c->is_closing ? HANDSHAKE_MS
                           : c->heartbeat_ms > 0        ? 2 * c->heartbeat_ms
                                                        : INT64_MAX);
        r = cel_stream_read(ctx, c->stream, cel__buf_reserve(&c->in, READ_BYTES, NULL), READ_BYTES);
        if (r > 0)
                cel__buf_commit(&c->in, (size_t)r);
        if (r == CEL_ETIMEDOUT && c->is_open && c->broker->on_silence)
                c->broker->on_silence(c->peer);
        return r == 0 ? CEL_ECLOSED : r;
}

/* Write what there is, or a heartbeat when there has been nothing for half of one. */
static int write_frames(cel_ctx *ctx, void *arg)
{
        connection *c = arg;
        int r = 0;

        while (r >= 0 && (!c->is_over || cel__buf_used(&c->out) > 0)) {
                cel__buf bytes = c->out;

                cel__buf_init(&c->out, BUFFER_BYTES_MAX);
                cel_event_clear(c->has_output);
                r = cel_stream_write_all(ctx, c->stream, cel__buf_head(&bytes), cel__buf_used(&bytes));
                cel__buf_fini(&bytes);
                CEL_WITHIN_MS(ctx, c->heartbeat_ms > 0 ? c->heartbeat_ms / 2 : INT64_MAX);
                if (r >= 0 && !c->is_over)
                        r = cel_event_wait(ctx, c->has_output);
                if (r == CEL_ETIMEDOUT)
                        r = cel__frame_put_heartbeat(&c->out);
        }
        return 0;
}

void broker_serve(cel_ctx *ctx, broker *b, cel_stream *stream, void *peer)
{
        connection c = {.broker = b, .peer = peer, .stream = stream};
        cel_scope *writer;
        int r = 0;

        cel__list_append(&b->connections, &c.node);
        cel__list_init(&c.channels);
        cel__list_init(&c.held_frames);
        cel__buf_init(&c.in, BUFFER_BYTES_MAX);
        cel__buf_init(&c.out, BUFFER_BYTES_MAX);
        cel_assert(cel_event_new(&c.has_output) >= 0 &&
                   cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &writer) >= 0);
        cel_spawn(ctx, writer, "frames", write_frames, &c, NULL);
        while (r >= 0 && !c.is_over)
                r = read_on(ctx, &c);
        broker_begin(b);
        free_channels(&c);
        broker_commit(b);
        cel__list_remove(&c.node);
        cel_event_set(c.has_output);
        if (r < 0)
                cel_scope_cancel(writer);
        cel_scope_close(ctx, writer);
        cel_stream_close(stream);
        cel_event_free(c.has_output);
        cel__buf_fini(&c.in);
        cel__buf_fini(&c.out);
}

void broker_open(cel_ctx *ctx, broker *b)
{
        *b = (broker){.clock = cel__runtime_clock(cel_ctx_runtime(ctx)), .channels_max = UINT32_MAX};
        vhost_open(&b->vhost);
        cel__list_init(&b->connections);
        cel__list_init(&b->consumers);
        cel_assert(cel_event_new(&b->sooner) >= 0 && cel_event_new(&b->calm) >= 0);
        cel_event_set(b->calm);
}

void broker_close(broker *b)
{
        cel_event_free(b->sooner);
        cel_event_free(b->calm);
        vhost_close(&b->vhost);
}

/* --- Faults ----------------------------------------------------------------------------------- */

void broker_crash(broker *b)
{
        broker_begin(b);
        vhost_lose_unsynced(&b->vhost);
        cel__list_for_each (node, &b->connections) {
                connection *c = cel__container(node, connection, node);

                c->is_over = true;
                free_channels(c);
                cel_stream_close(c->stream);
        }
        vhost_lose_transient(&b->vhost);
        broker_commit(b);
}

void broker_set_alarm(broker *b, bool has_alarm)
{
        b->has_alarm = has_alarm;
        if (has_alarm)
                cel_event_clear(b->calm);
        else
                cel_event_set(b->calm);
        cel__list_for_each (node, &b->connections) {
                connection *c = cel__container(node, connection, node);

                if (c->is_blocked && !has_alarm)
                        send_method(c, 0, AMQP_CONNECTION_UNBLOCKED_METHOD,
                                    &(amqp_connection_unblocked_t){0});
                c->is_blocked &= has_alarm;
        }
}

void broker_delete_queue(broker *b, const char *queue)
{
        broker_begin(b);
        delete_queue(b, queue);
        broker_commit(b);
}

void broker_forget_consumers(broker *b, const char *queue)
{
        broker_begin(b);
        cel__list_for_each (node, &b->consumers)
                if (strcmp(cel__container(node, consumer, node)->queue_name, queue) == 0)
                        leave_queue(b, cel__container(node, consumer, node));
        broker_commit(b);
}

static channel *find_holder(const broker *b, const char *queue)
{
        cel__list_for_each (node, &b->consumers) {
                const consumer *c = cel__container(node, consumer, node);

                if (c->unacked_n > 0 && strcmp(c->queue_name, queue) == 0)
                        return c->channel;
        }
        return NULL;
}

void broker_close_holders(broker *b, const char *queue)
{
        broker_begin(b);
        for (channel *ch; (ch = find_holder(b, queue));) {
                vhost_refuse(&b->vhost, AMQP_PRECONDITION_FAILED,
                             "PRECONDITION_FAILED - delivery acknowledgement on channel %u timed out",
                             ch->number);
                close_over(ch->connection, ch, 0);
        }
        broker_commit(b);
}

static void expire_oldest_delivery(broker *b, consumer *c)
{
        const delivery *d = cel__container(c->channel->unacked.next, delivery, node);

        while (d->consumer != c)
                d = cel__container(d->node.next, delivery, node);
        c->is_cancelled = true;
        prepare_requeue(b, d);
        cel_assert(store_stop(&b->vhost.store, c->queue, c->number) >= 0);
        cel_assert(store_settle(&b->vhost.store, c->queue, c->number, d->message, CEL_SETTLE_REQUEUE) >= 0);
        send_method(c->channel->connection, c->channel->number, AMQP_BASIC_CANCEL_METHOD,
                    &(amqp_basic_cancel_t){amqp_cstring_bytes(c->tag), true});
}

void broker_time_out_consumers(broker *b, const char *queue)
{
        if (!b->vhost.has_4_3_timeouts) {
                broker_close_holders(b, queue);
                return;
        }
        broker_begin(b);
        cel__list_for_each (node, &b->consumers) {
                consumer *c = cel__container(node, consumer, node);

                if (c->unacked_n > 0 && !c->is_cancelled && !c->has_own_timeout &&
                    strcmp(c->queue_name, queue) == 0 && vhost_is_quorum(&b->vhost, queue))
                        expire_oldest_delivery(b, c);
        }
        broker_commit(b);
}
