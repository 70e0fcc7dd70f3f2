/* SPDX-License-Identifier: Apache-2.0
 *
 * Periodic redeclaration of queues, exchanges and bindings.
 *
 * When an exchange or a binding is deleted, messages stop arriving and the broker notifies no consumer.
 * The exchanges and bindings of consumed queues are therefore redeclared periodically, which changes
 * nothing if they exist.
 *
 * A queue declared without an exchange, such as a dead-letter queue, is also redeclared although it has no
 * consumer. RabbitMQ counts that as use of a classic queue, so a policy with `expires` does not delete the
 * queue and its messages while the connection is up.
 *
 * A consumed queue is only checked, with a passive declare. The broker notifies the consumer when the
 * queue is deleted, but not when the broker loses the queue. After a cluster node dies, RabbitMQ (until
 * 4.2, with Mnesia) lists the node's transient queues and then removes the queues with those names. That
 * also removes a queue that a client has redeclared meanwhile: the queue's process remains, but its
 * consumer receives nothing.
 *
 * Design notes. Upkeep uses a separate channel, so a denied request loses no deliveries. The denied chore
 * is then repeated by the supervisor, with its full error handling.
 *
 * Requests are sent in batches with one reply per batch, so that an idle process rarely wakes up. If the
 * broker denies a batch, it does not name the request, and each request is repeated individually. Requests
 * are also sent individually while queues may have been lost, because only the reply contains a queue's
 * consumer count.
 *
 * With thousands of queues, a round costs the broker seconds. The interval therefore grows with the number
 * of queues, also after startup, when they have just been declared. Only queues that may have been lost
 * are checked earlier: after a reconnect, and when an expected delivery does not arrive. */
#include "amqp/connection.h"
#include "base/random.h"
#include "wire/headers.h"

#include <celadon/log.h>
#include <string.h>

enum {
        UPSET_MS = 60000, /* a broker loses queues only shortly after a node has died */
        AT_ONCE_MAX = 256,
        PROBES_MAX = 4,
        PAUSE_MS = 40000, /* a deletion is noticed within a minute */
        EACH_MS = 22,     /* that also holds for a thousand routes with two queues each */
};

/* The scope of a check. Each value includes the values before it. */
typedef enum reach {
        REACH_DOUBTED,   /* queues consumed on channels that cel__amqp_doubt() marked */
        REACH_TRANSIENT, /* transient queues, which a broker can lose */
        REACH_ALL,
} reach;

/* The active consumer of a queue, or NULL. */
static chore *consumer_of(const cel__amqp_channel *channel, const char *queue)
{
        chore *c = NULL;

        while ((c = chore_about(channel, queue, c)))
                if (c->kind == CHORE_CONSUME && c->wanted && c->done_in == channel->incarnation)
                        break;
        return c;
}

static bool is_to_be_checked(const cel__amqp_channel *channel, const chore *c, reach what)
{
        if (c->kind != CHORE_DECLARE || chore_has(c, ONLY_ONCE) || c->checked_in == channel->amqp->checks ||
            !chore_is_done(channel, c))
                return false;
        if (consumer_of(channel, c->queue))
                return channel->doubted || (!chore_has(c, QUEUE_DURABLE) && what >= REACH_TRANSIENT) ||
                       ((c->exchange || chore_has(c, EXCHANGE_PASSIVE)) && what == REACH_ALL);
        return !c->exchange && !chore_has(c, QUEUE_PASSIVE) && what == REACH_ALL;
}

/* The next chore that this round has not checked. Sets `*channel` to the chore's channel; pass NULL in
 * `*channel` to start. */
static chore *next_unchecked(cel__amqp *amqp, reach what, cel__amqp_channel **channel)
{
        for (unsigned i = *channel ? (*channel)->number : 1; i <= amqp->channels_n; i++) {
                *channel = amqp->channels[i];
                cel__list_for_each (node, &(*channel)->chores) {
                        chore *c = cel__container(node, chore, node);

                        if ((*channel)->open && is_to_be_checked(*channel, c, what))
                                return c;
                }
        }
        return NULL;
}

/* Can the broker lose this queue? Only transient queues are lost, and another client may then have
 * redeclared them. */
static bool may_be_lost(const chore *c)
{
        return !chore_has(c, QUEUE_DURABLE | MADE_DURABLE | QUEUE_PASSIVE | QUEUE_AWAITED | QUEUE_FOUND);
}

/* Does the queue exist without its consumer? A durable queue also looks like this while it has no leader.
 * A durable queue therefore counts only if an expected delivery is missing, because a broker can lose the
 * consumer of any queue. Streams never report consumers, and permissions may forbid checking a queue. */
static bool is_deserted(const cel__amqp_channel *channel, const chore *c)
{
        return c->state.consumers == 0 && !channel->reads_stream && !chore_has(c, QUEUE_UNSEEN) &&
               (may_be_lost(c) || channel->doubted);
}

/* Redeclare and consume the queue on a fresh channel. Remains of the lost queue can conflict with the new
 * queue, and RabbitMQ 4 then closes the connection once. The declaration is therefore tried on a separate
 * connection first. */
static void begin_anew(cel__amqp_channel *channel, chore *c, const chore *consumer)
{
        cel_warn(
                NULL, "TRANSPORT-QUEUE-LOST",
                "%s: the broker has lost queue \"%s\" or its consumer without notice; trying to consume again",
                channel->amqp->name, c->queue);
        channel_consumer_ended(channel, amqp_cstring_bytes(consumer->tag));
        channel->ended = true;
        c->alone = true;
        channel_attention(channel);
}

static int check_alone(cel_ctx *ctx, cel__amqp_channel *own, cel__amqp_channel *channel, chore *c)
{
        if (unavailable_check(ctx, own->amqp, c->queue) != REQUEST_SEND)
                return own->amqp->stream ? 0 : CEL_ECLOSED;
        int r = requests_make(ctx, own, c, consumer_of(channel, c->queue) != NULL);

        if (r >= 0)
                c->traits &= ~QUEUE_UNAVAILABLE;
        bool refused = r == CEL_ECLOSED && own->close_code < 0;
        bool lost = refused ? own->close_code == CEL_ENOTFOUND && own->asked == AMQP_QUEUE_DECLARE_METHOD
                            : r >= 0 && is_deserted(channel, c);
        const chore *consumer = consumer_of(channel, c->queue); /* may have ended during the wait */
        if (consumer && lost) {
                begin_anew(channel, c, consumer);
                if (channel->options.on_lost && (refused || may_be_lost(c)))
                        channel->options.on_lost(channel->options.arg, c->queue);
        } else if (consumer && own->close_code == CEL_EAGAIN) {
                chore_note_unavailable(channel, c); /* a busy queue keeps its consumer */
        } else if (refused) {
                c->retry_ms =
                        CHORE_RETRY_MS_MIN; /* as after a failure, so that its channel loses no deliveries */
                chore_redo(c);
                channel_attention(channel);
        }
        return refused ? 0 : r;
}

static int64_t pause_ms(unsigned n, unsigned each_ms)
{
        int64_t turns_ms = (int64_t)n * each_ms;

        return turns_ms > PAUSE_MS ? turns_ms : PAUSE_MS;
}

int64_t cel__amqp_upkeep_ms(unsigned n, unsigned each_ms)
{
        int64_t ms = pause_ms(n, each_ms);

        return ms + (int64_t)cel__random_below((uint64_t)ms / 4);
}

cel_time upkeep_due(const cel__amqp *amqp)
{
        return cel_time_add_ms(amqp->kept_at, cel__amqp_upkeep_ms(atomic_load(&chores_declared_n), EACH_MS));
}

static int check_each(cel_ctx *ctx, cel__amqp *amqp, cel__amqp_channel *own, reach what)
{
        cel__amqp_channel *channel = NULL;
        chore *c;
        int r = 0;

        amqp->checks++;
        while (r >= 0 && (c = next_unchecked(amqp, what, &channel))) {
                c->checked_in = amqp->checks;
                c->refs++; /* the owner may end the chore during the wait */
                r = own->open ? 0 : channel_open(ctx, own);
                if (r >= 0)
                        r = check_alone(ctx, own, channel, c);
                chore_unref(c);
        }
        return r;
}

/* Send the requests of a batch of chores without waiting for replies. Returns the number of chores. */
static int ask_for_some(cel_ctx *ctx, cel__amqp_channel *own, cel__amqp_channel **channel)
{
        int n = 0, r = 0;
        chore *c;

        own->unanswered = true;
        while (r >= 0 && n < AT_ONCE_MAX && (c = next_unchecked(own->amqp, REACH_ALL, channel))) {
                c->checked_in = own->amqp->checks;
                r = requests_make(ctx, own, c, consumer_of(*channel, c->queue) != NULL);
                n++;
        }
        own->unanswered = false;
        return r < 0 ? r : n;
}

/* Also returns CEL_ECLOSED if the broker denied a request and closed the channel. */
static int check_all(cel_ctx *ctx, cel__amqp_channel *own)
{
        const amqp_basic_qos_t nothing = {0}; /* its reply follows all earlier requests */
        cel__amqp_channel *channel = NULL;
        int r = channel_open(ctx, own);

        while (r >= 0 && (r = ask_for_some(ctx, own, &channel)) > 0)
                r = channel_request(ctx, own, AMQP_BASIC_QOS_METHOD, &nothing, AMQP_BASIC_QOS_OK_METHOD);
        return r;
}

/* Run a round of checks on a separate channel. With `alone`, requests are not batched. */
static int check_some(cel_ctx *ctx, cel__amqp *amqp, reach what, bool alone)
{
        cel__amqp_channel *own, *first = NULL;
        int r = CEL_ECLOSED;

        amqp->checks++;
        if (!next_unchecked(amqp, what, &first) ||
            cel__amqp_channel_open(ctx, amqp, &(cel__amqp_channel_options){0}, &own) < 0)
                return 0;
        if (own->number > amqp->channel_max)
                r = 0;
        else if (!alone)
                r = check_all(ctx, own);
        if (r == CEL_ECLOSED && amqp->stream)
                r = check_each(ctx, amqp, own, what);
        cel__amqp_channel_close(own);
        return r;
}

/* A probe gets a message if the other consumers end or are full at that moment. A quorum queue can requeue that message behind later messages. */
static bool needs_order(const cel__amqp_channel *channel, const chore *c)
{
        cel__field single;

        return channel->options.in_order ||
               (c->arguments && cel__headers_find(c->arguments, "x-single-active-consumer", &single));
}

/* The channel's first consumed queue that may be a quorum queue and that tolerates a probe, or NULL. */
static const chore *find_probed(const cel__amqp_channel *channel)
{
        cel__list_for_each (node, &channel->chores) {
                const chore *c = cel__container(node, chore, node);

                if (c->kind == CHORE_DECLARE && !may_be_lost(c) && !channel->reads_stream && channel->open &&
                    consumer_of(channel, c->queue) && !needs_order(channel, c) &&
                    !unavailable_is_silent(channel->amqp, c->queue))
                        return c;
        }
        return NULL;
}

/* Detect a network partition. An idle consumer on a partitioned node notices nothing, and a stale leader
 * still replies to a passive declare. But a new consumer of a quorum queue needs a majority. A few queues
 * therefore briefly get a second consumer, with the lowest priority. Without a reply,
 * channel_request() ends the connection, and the reconnect goes to another node. */
static int probe_majority(cel_ctx *ctx, cel__amqp *amqp)
{
        amqp_table_entry_t priority = {.key = amqp_cstring_bytes("x-priority"),
                                       .value = {.kind = AMQP_FIELD_KIND_I32, .value.i32 = INT16_MIN}};
        cel__amqp_channel *own;
        unsigned left = PROBES_MAX;

        if (!cel__amqp_has_room(amqp) ||
            cel__amqp_channel_open(ctx, amqp, &(cel__amqp_channel_options){.prefetch = 1}, &own) < 0)
                return 0;
        int r = channel_open(ctx, own);
        for (unsigned i = 0; i < amqp->channels_n && left > 0 && r >= 0; i++) {
                amqp->probed = amqp->probed % amqp->channels_n + 1;
                const chore *c = find_probed(amqp->channels[amqp->probed]);

                if (!c)
                        continue;
                const amqp_basic_consume_t consume = {.queue = amqp_cstring_bytes(c->queue),
                                                      .arguments = {1, &priority}};
                r = channel_request(ctx, own, AMQP_BASIC_CONSUME_METHOD, &consume,
                                    AMQP_BASIC_CONSUME_OK_METHOD);
                left--;
        }
        cel__amqp_channel_close(own);
        return r == CEL_ECLOSED && amqp->stream ? 0 : r; /* a denial is a reply too */
}

int upkeep(cel_ctx *ctx, cel__amqp *amqp)
{
        cel_time now = cel_ctx_now(ctx);
        /* The number of declarations may have grown since upkeep_due() was called. */
        bool all = now.ns >=
                   cel_time_add_ms(amqp->kept_at, pause_ms(atomic_load(&chores_declared_n), EACH_MS)).ns;
        bool upset = now.ns < cel_time_add_ms(amqp->upset_at, UPSET_MS).ns;

        if (all)
                amqp->kept_at = now;
        int r = all || upset ? check_some(ctx, amqp, all ? REACH_ALL : REACH_TRANSIENT, upset) : 0;
        bool probes = all && amqp->on_stall && amqp->tags_used > 0 && cel__amqp_may_move(amqp);
        return r >= 0 && probes ? probe_majority(ctx, amqp) : r;
}

void cel__amqp_doubt(cel__amqp_channel *channel)
{
        channel->doubted = channel->amqp->doubts = true;
        conn_attention(channel->amqp);
}

int upkeep_doubted(cel_ctx *ctx, cel__amqp *amqp)
{
        amqp->doubts = false;
        int r = check_some(ctx, amqp, REACH_DOUBTED, true);

        for (unsigned i = 1; i <= amqp->channels_n; i++)
                amqp->channels[i]->doubted = false;
        return r;
}
