/* SPDX-License-Identifier: Apache-2.0
 *
 * What settle.h promises for events holds for letters: one is acknowledged only once its event is confirmed in its own queue
 * and was not returned (replay_one()); nothing else is acknowledged here.
 *
 * A round goes over one dead-letter queue. Letters come as fast as RabbitMQ sends them, to a task of their own; those that pass wait for
 * their turn, the others are held, without their bodies, so that they do not come again. Both are unacknowledged until they are replayed
 * or the round ends, so whatever happens to this process, RabbitMQ has them. Of those that wait, the first BYTES_MAX keep their bodies;
 * the others go back when these are through, as many at a time, and come again.
 *
 * A copy to the end of the queue instead of holding would go round a queue of any length; but a letter would then be published
 * and acknowledged for not being wanted, and its headers would have to tell one round from the next. So LETTERS_MAX bounds what
 * is held, and a round that comes to that bound says so.
 *
 * RabbitMQ does not tell a consumer that its queue is empty: a round ends when no letter from before its start has come for
 * QUIET_MS. Each letter that was replayed names the run, so one that comes back as a dead letter is known without any clock. */
#include "bridge/inspect/replay.h"

#include "base/random.h"
#include "bridge/inspect/brokers.h"
#include "bridge/letter/copy.h"
#include "bridge/letter/letter.h"
#include "bridge/route/route.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        LETTERS_MAX = 10000, /* unacknowledged at once */
        BYTES_MAX = 64 * 1024 * 1024,
        QUIET_MS = 2000,
        ASK_AGAIN_MS = 1000, /* RabbitMQ waits a quarter of that for an answer */
        CONNECT_MS_MAX = 60 * 1000,
        CONFIRM_MS_MAX = 30 * 1000,
        CLOSE_MS_MAX = 10 * 1000,
        ROUND_MS_MAX = 20 * 60 * 1000, /* RabbitMQ takes back after 30 minutes what is not acknowledged */
        JUDGED_MIN = 20,               /* so many are replayed before those that come back are weighed */
        RETURNED_PERCENT_MAX = 20,
};

/* Letters in the order in which they came. */
typedef struct ring {
        struct {
                cel_delivery *delivery; /* owned */
                size_t bytes;
        } * letters; /* owned; from `first` on, and round */
        unsigned first, n;
        size_t bytes;
} ring;

typedef struct replay {
        const bridge_replay_options *options; /* borrowed */
        bridge_replay_totals *totals;         /* borrowed */
        cel_transport *transport;             /* borrowed; of the broker whose turn it is */
        cel_rate *rate;                       /* owned */
        char run[32];
        int64_t started_ms; /* since 1970 */

        /* Of the round. */
        cel_consumer *consumer; /* owned */
        cel_scope *scope;       /* owned; of the task that takes them */
        cel_event *news;        /* owned; it has taken some, or has failed */
        int error;              /* with which it has failed; 0: it has not */
        char problem[400];      /* likewise */
        unsigned max;           /* unacknowledged letters */
        cel_delivery **held;    /* owned, and each of held_n */
        unsigned held_n;
        ring waiting;    /* with their bodies */
        ring later;      /* without */
        unsigned coming; /* of the latter, these are on their way again */
        cel_time quiet_until, end_at;
} replay;

static int fail_as_lost(cel_ctx *ctx)
{
        return cel_fail(ctx, CEL_ECLOSED,
                        "the connection was lost, and RabbitMQ has taken all letters back: run this again; "
                        "the last one may be delivered twice, with the same Idempotency-Key");
}

/* --- Letters that wait ------------------------------------------------------------------------ */

static void ring_put(const replay *p, ring *l, cel_delivery *delivery, size_t bytes)
{
        unsigned at = (l->first + l->n++) % p->max;

        l->letters[at].delivery = delivery;
        l->letters[at].bytes = bytes;
        l->bytes += bytes;
}

static cel_delivery *ring_take(const replay *p, ring *l)
{
        unsigned at = l->first;

        l->first = (at + 1) % p->max;
        l->n--;
        l->bytes -= l->letters[at].bytes;
        return l->letters[at].delivery;
}

static void give_back_all(const replay *p, ring *l)
{
        while (l->n > 0)
                cel_delivery_settle(ring_take(p, l), CEL_SETTLE_REQUEUE);
        free(l->letters);
        *l = (ring){0};
}

static bool is_lost_ring(const ring *l)
{
        return l->n > 0 && cel_delivery_is_stale(l->letters[l->first].delivery);
}

/* --- Letters that come ------------------------------------------------------------------------ */

static void hold_letter(replay *p, cel_delivery *delivery)
{
        cel_delivery_drop_message(delivery);
        p->held[p->held_n++] = delivery;
}

/* It stays in its queue: held until the end of the round, or as a copy if it might not survive that. */
static void keep_letter(cel_ctx *ctx, replay *p, cel_delivery *delivery)
{
        const cel_message *letter = cel_delivery_message(delivery);

        if (bridge_letter_renew(ctx, p->transport, letter->queue, letter, p->run))
                cel_delivery_settle(delivery, CEL_SETTLE_ACK);
        else
                hold_letter(p, delivery);
}

/* Once the connection was lost, all of them come again, and would be counted twice. */
static bool is_lost(const replay *p)
{
        return (p->held_n > 0 && cel_delivery_is_stale(p->held[0])) || is_lost_ring(&p->waiting) ||
               is_lost_ring(&p->later);
}

/* Is it to be replayed? Counts it, if not. */
static bool is_wanted(cel_ctx *ctx, replay *p, const bridge_letter *letter)
{
        if (strcmp(letter->run, p->run) == 0) {
                p->totals->returned++;
                return false;
        }
        bool later = letter->dead_ms >= p->started_ms;
        if (!later)
                p->quiet_until = cel_time_add_ms(cel_ctx_now(ctx), QUIET_MS);
        if (!later && bridge_letter_passes(&p->options->filter, letter))
                return true;
        p->totals->others++;
        return false;
}

/* Have it wait for its turn; those that come again are in front of others that went back. */
static void put_in_turn(replay *p, cel_delivery *delivery)
{
        size_t bytes = cel_delivery_message(delivery)->body_bytes;

        if (p->waiting.n == 0 || p->waiting.bytes + bytes <= BYTES_MAX) {
                ring_put(p, &p->waiting, delivery, bytes);
                return;
        }
        cel_delivery_drop_message(delivery);
        ring_put(p, &p->later, delivery, bytes);
}

static int sort_readable(cel_ctx *ctx, replay *p, cel_delivery *delivery)
{
        bridge_letter letter;

        if (bridge_letter_is_renewed(cel_delivery_message(delivery), p->run)) { /* it was counted */
                hold_letter(p, delivery);
                return 0;
        }
        int r = bridge_letter_init(&letter, cel_delivery_message(delivery));
        if (r < 0) {
                hold_letter(p, delivery);
                return cel_fail(ctx, r, "%s", cel_error_text(r));
        }
        bool wanted = is_wanted(ctx, p, &letter);
        if (wanted && !p->options->dry_run) {
                put_in_turn(p, delivery);
        } else {
                keep_letter(ctx, p, delivery);
                if (wanted) {
                        p->totals->replayed++;
                        p->options->on_letter(p->options->arg, &letter, NULL);
                }
        }
        bridge_letter_fini(&letter);
        return 0;
}

/* Put a letter where it belongs. */
static int sort_letter(cel_ctx *ctx, replay *p, cel_delivery *delivery)
{
        if (is_lost(p) ||
            p->held_n + p->waiting.n + p->later.n == p->max) { /* more than were to come: the same */
                cel_delivery_settle(delivery, CEL_SETTLE_REQUEUE);
                return fail_as_lost(ctx);
        }
        p->coming -= p->coming > 0;
        if (cel_delivery_message(delivery))
                return sort_readable(ctx, p, delivery);
        p->totals->others++;
        hold_letter(p, delivery);
        return 0;
}

/* Is there a reason to stop? Then totals->end is it. */
static bool is_enough(cel_ctx *ctx, replay *p)
{
        bridge_replay_totals *t = p->totals;

        if (p->options->limit > 0 && t->replayed >= p->options->limit)
                t->end = BRIDGE_REPLAY_LIMIT;
        else if (t->replayed >= JUDGED_MIN && t->returned * 100 > t->replayed * RETURNED_PERCENT_MAX)
                t->end = BRIDGE_REPLAY_RETURNED;
        else if (p->held_n == p->max)
                t->end = BRIDGE_REPLAY_FULL;
        else if (cel_ctx_now(ctx).ns >= p->end_at.ns)
                t->end = BRIDGE_REPLAY_LATE;
        return t->end != BRIDGE_REPLAY_DONE;
}

/* A task of its own, so that bodies that are not wanted do not pile up while others are published. */
static int take_in(cel_ctx *ctx, void *arg)
{
        replay *p = arg;
        cel_delivery *delivery;
        int r = 0;

        while (r >= 0 && !is_enough(ctx, p)) {
                r = cel_consumer_receive(ctx, p->consumer, &delivery);
                if (r >= 0)
                        r = sort_letter(ctx, p, delivery);
                if (r < 0)
                        snprintf(p->problem, sizeof(p->problem), "%s", cel_ctx_error_text(ctx, r));
                p->error = r;
                cel_event_set(p->news);
        }
        return 0;
}

/* --- Letters that go -------------------------------------------------------------------------- */

/* A request to stop waits for it: or else nobody would know whether the broker has it. */
static int publish_revived(cel_ctx *ctx, const replay *p, const cel_message *message,
                           const bridge_letter *letter)
{
        cel_auto(cel_headers) *headers = NULL;
        cel_message event = *message;
        CEL_SHIELDED_MS(ctx, CONFIRM_MS_MAX);

        if (!*letter->queue)
                return cel_fail(ctx, CEL_EINVAL, "it does not say which queue it came from");
        int r = bridge_letter_revive(letter, message, p->run, &headers);
        if (r < 0)
                return cel_fail(ctx, r, "its headers: %s", cel_error_text(r));
        event.exchange = "";
        event.routing_key = letter->queue;
        event.headers = headers;
        event.delivery_mode = 2;
        event.expiration = NULL;
        event.user_id = NULL;
        return cel_publish(ctx, p->transport, &event, CEL_PUBLISH_MANDATORY);
}

/* Is this letter the only one that fails so? */
static bool is_its_own(int code)
{
        return code == CEL_EUNROUTABLE || code == CEL_ENACK || code == CEL_ETOOBIG || code == CEL_EINVAL ||
               code == CEL_ECONFLICT;
}

static int replay_one(cel_ctx *ctx, replay *p, cel_delivery *delivery)
{
        bridge_letter letter;
        int r = bridge_letter_init(&letter, cel_delivery_message(delivery));

        if (r < 0) {
                hold_letter(p, delivery);
                return cel_fail(ctx, r, "%s", cel_error_text(r));
        }
        r = publish_revived(ctx, p, cel_delivery_message(delivery), &letter);
        if (r >= 0) {
                p->totals->replayed++;
                if (cel_delivery_settle(delivery, CEL_SETTLE_ACK) < 0)
                        r = fail_as_lost(ctx);
        } else {
                hold_letter(p, delivery);
        }
        if (is_its_own(r)) {
                p->totals->failed++;
                if (r == CEL_EUNROUTABLE)
                        cel_fail(ctx, r, "there is no queue \"%s\"", letter.queue);
                p->options->on_letter(p->options->arg, &letter, cel_ctx_error_text(ctx, r));
                r = 0;
        }
        bridge_letter_fini(&letter);
        return r;
}

static int replay_next(cel_ctx *ctx, replay *p)
{
        int r = cel_rate_wait(ctx, p->rate);

        if (r < 0)
                return r;
        if (is_lost(p))
                return fail_as_lost(ctx);
        r = replay_one(ctx, p, ring_take(p, &p->waiting));
        p->quiet_until = cel_time_add_ms(cel_ctx_now(ctx), QUIET_MS);
        return r;
}

/* --- The round -------------------------------------------------------------------------------- */

/* Have those come again whose bodies there is room for now. */
static void fetch_again(cel_ctx *ctx, replay *p)
{
        size_t bytes = 0;

        do {
                bytes += p->later.letters[p->later.first].bytes;
                cel_delivery_settle(ring_take(p, &p->later), CEL_SETTLE_REQUEUE);
                p->coming++;
        } while (p->later.n > 0 && bytes + p->later.letters[p->later.first].bytes <= BYTES_MAX);
        p->quiet_until = cel_time_add_ms(cel_ctx_now(ctx), QUIET_MS);
}

/* Wait until some have come. Returns false if it has been quiet for long enough. */
static bool await_news(cel_ctx *ctx, replay *p)
{
        int64_t ms = (p->quiet_until.ns - cel_ctx_now(ctx).ns) / CEL_NS_PER_MS;
        CEL_WITHIN_MS(ctx, ms > 0 ? ms : 0);

        int r = cel_event_wait(ctx, p->news);
        cel_event_clear(p->news);
        return r != CEL_ETIMEDOUT;
}

static int go_through(cel_ctx *ctx, replay *p)
{
        int r = 0;

        p->quiet_until = cel_time_add_ms(cel_ctx_now(ctx), QUIET_MS);
        p->end_at = cel_time_add_ms(cel_ctx_now(ctx), ROUND_MS_MAX);
        while (r >= 0 && !is_enough(ctx, p)) {
                if (cel_ctx_canceled(ctx))
                        return CEL_ECANCELED;
                if (p->error < 0)
                        return cel_fail(ctx, p->error, "%s", p->problem);
                if (p->waiting.n > 0) {
                        r = replay_next(ctx, p);
                } else if (p->later.n > 0 && p->coming == 0) {
                        fetch_again(ctx, p);
                } else if (!await_news(ctx, p)) {
                        if (p->later.n == 0)
                                return 0;
                        p->coming = 0; /* somebody else has them */
                }
        }
        return r;
}

static int open_round(cel_ctx *ctx, replay *p, const bridge_route_config *route)
{
        const cel_queue queue = {.name = route->dead_letter_queue, .durable = true, .as_it_is = true};
        CEL_WITHIN_MS(ctx, CONNECT_MS_MAX);

        int r = cel_consumer_open(ctx, p->transport,
                                  &(cel_consumer_options){.queue = &queue, .prefetch = LETTERS_MAX},
                                  &p->consumer);
        if (r < 0)
                return r;
        p->max = cel_consumer_prefetch(p->consumer);
        p->held = calloc(p->max, sizeof(*p->held));
        p->waiting.letters = calloc(p->max, sizeof(*p->waiting.letters));
        p->later.letters = calloc(p->max, sizeof(*p->later.letters));
        if (!p->held || !p->waiting.letters || !p->later.letters || cel_event_new(&p->news) < 0)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &p->scope);
        return r < 0 ? r : cel_spawn(ctx, p->scope, "letters", take_in, p, NULL);
}

/* Closing gives back all that is not acknowledged; before that, acknowledgements have arrived. */
static void close_round(cel_ctx *ctx, replay *p)
{
        CEL_SHIELDED_MS(ctx, CLOSE_MS_MAX);

        if (p->scope) {
                cel_scope_cancel(p->scope);
                cel_scope_close(ctx, CEL_TAKE(p->scope));
        }
        if (p->consumer)
                cel_consumer_close(ctx, CEL_TAKE(p->consumer));
        for (unsigned i = 0; i < p->held_n; i++)
                cel_delivery_settle(p->held[i], CEL_SETTLE_REQUEUE);
        give_back_all(p, &p->waiting);
        give_back_all(p, &p->later);
        free(CEL_TAKE(p->held));
        p->held_n = 0;
        p->news = cel_event_free(p->news);
        p->error = 0;
        p->coming = 0;
}

static int run_round(cel_ctx *ctx, replay *p, const bridge_route_config *route)
{
        int r = open_round(ctx, p, route);

        if (r >= 0)
                r = go_through(ctx, p);
        char text[400];
        if (r < 0) /* closing may fail, too, and that is not what matters */
                snprintf(text, sizeof(text), "queue %s: %.300s", route->dead_letter_queue,
                         cel_ctx_error_text(ctx, r));
        close_round(ctx, p);
        return r < 0 ? cel_fail(ctx, r, "%s", text) : 0;
}

/* --- All of them ------------------------------------------------------------------------------ */

/* Is the queue of this route to be gone through? Of routes that share one, the first stands for all. */
static bool is_asked_for(const replay *p, const bridge_config *config, size_t i)
{
        const char *only = p->options->filter.route;

        for (size_t j = 0; j < i && !only; j++)
                if (strcmp(config->routes[j]->dead_letter_queue, config->routes[i]->dead_letter_queue) == 0)
                        return false;
        return !only || strcmp(only, config->routes[i]->name) == 0;
}

/* Which routes' queues have dead letters? Most of thousands have none, and to wait for some would take two seconds each. Returns whether all
 * have some. */
static bool find_letters(cel_ctx *ctx, replay *p, const bridge_config *config, bool *has)
{
        bool all = true;

        for (size_t i = 0; i < config->routes_n; i++) {
                cel_queue_state queue = {0};

                if (has[i] || !is_asked_for(p, config, i))
                        continue;
                int r = cel_transport_inspect_queue(ctx, p->transport, config->routes[i]->dead_letter_queue,
                                                    &queue);
                p->totals->found += queue.messages;
                has[i] = r < 0 || queue.messages > 0; /* if it is not there, opening it will say so */
                all &= has[i];
        }
        return all;
}

/* The letters at one broker. */
static int replay_at(cel_ctx *ctx, cel_transport *transport, const bridge_config *config, void *arg)
{
        replay *p = arg;
        cel_auto_free bool *has_letters = calloc(config->routes_n, sizeof(*has_letters));
        int r = 0;

        if (!has_letters)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        p->transport = transport;
        /* A quorum queue that does not answer RabbitMQ at once counts as empty. */
        if (!find_letters(ctx, p, config, has_letters) && cel_sleep_ms(ctx, ASK_AGAIN_MS) >= 0)
                find_letters(ctx, p, config, has_letters);
        for (size_t i = 0; i < config->routes_n && r >= 0 && p->totals->end == BRIDGE_REPLAY_DONE; i++)
                if (has_letters[i])
                        r = run_round(ctx, p, config->routes[i]);
        return r < 0 ? r : p->totals->end != BRIDGE_REPLAY_DONE;
}

int bridge_replay(cel_ctx *ctx, const bridge_config *config, const bridge_replay_options *options,
                  bridge_replay_totals *totals)
{
        replay p = {.options = options, .totals = totals, .started_ms = bridge_time_of_day_ms()};
        /* Turns that were missed while others came in are not made up for. */
        int r = cel_rate_new(cel_ctx_runtime(ctx), options->rate, 1000, options->rate / 100 + 1, &p.rate);

        *totals = (bridge_replay_totals){0};
        if (r < 0)
                return cel_fail(ctx, r, "%s", cel_error_text(r));
        snprintf(p.run, sizeof(p.run), "%08x%08x", cel__random(), cel__random());
        r = bridge_each_broker(ctx, config, options->filter.route, replay_at, &p);
        cel_rate_free(p.rate);
        return r;
}
