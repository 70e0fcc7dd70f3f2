/* SPDX-License-Identifier: Apache-2.0
 *
 * The broker's callbacks. They decide when and how each message is confirmed, record what the checks need, and add each delivery, nack,
 * return and confirm of an event to the story. */
#include "simulation.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

static const instance *owner_of(void *peer)
{
        return ((const cable *)peer)->owner;
}

static host *host_of(void *peer)
{
        return ((const cable *)peer)->host;
}

/* 0: the message has no event. */
static unsigned event_in(const cel_message *message)
{
        const char *body = message->body;

        return message->body_bytes > 0 ? ledger_find_mark(&body) : 0;
}

/* --- Publishing ------------------------------------------------------------------------------- */

/* A disk syncs several messages together, so their confirms are due at the same tick. */
static int64_t draw_confirm_delay_ms(void)
{
        int64_t tick_ms = sim.plan.confirm_ms_max / 4 + 1, now_ms = world_now_ms();
        int64_t due_ms = now_ms + draw_up_to(&sim.dice, sim.plan.confirm_ms_max);

        return (due_ms + tick_ms - 1) / tick_ms * tick_ms - now_ms;
}

/* The message is returned, at best while an earlier message for the same queue still waits for its confirm. */
static void delete_doomed_queue(host *h, char queue[NAME_BYTES], bool follows_unconfirmed)
{
        if (sim.doomed_queues_n == 0 || !*queue || (!follows_unconfirmed && draw_below(&sim.dice, 8) > 0))
                return;
        sim.doomed_queues_n--;
        tell("fault", "a queue is deleted: %s", queue);
        ledger_excuse(true);
        broker_delete_queue(&h->broker, queue);
        ledger_excuse(false);
        *queue = '\0';
}

/* Another bridge has parked events of a route that is retired now. They are enough to stall a delay queue that returns events itself.
 * That happens once in a run, since bridges retry these events to its end. */
static void park_orphans(host *h, const char *exchange)
{
        enum { ORPHANS = 33 };
        static bool is_done;
        const cel_message orphan = {.exchange = exchange,
                                    .routing_key = "retired",
                                    .delivery_mode = 2,
                                    .body = "{}",
                                    .body_bytes = 2};

        if (!sim.awaits_orphans || is_done || !strstr(exchange, ".park.delay."))
                return;
        is_done = true;
        tell("fault", "%s gets %d events whose queue is deleted", exchange, ORPHANS);
        broker_begin(&h->broker);
        for (unsigned i = 0; i < ORPHANS; i++)
                store_publish(&h->broker.vhost.store, &orphan, false);
        broker_commit(&h->broker);
}

/* Returns whether the message is lost with its connection. */
static bool cut_doomed_publisher(cable *c)
{
        if (!sim.is_publisher_doomed)
                return false;
        sim.is_publisher_doomed = false;
        tell("fault", "a connection ends: cable %u of %s", c->number, c->owner->party.name);
        faults_note_blip();
        network_cut(c, true, true);
        return true;
}

static void check_published(const cable *c, unsigned n, const cel_message *message)
{
        bool is_dead_letter = strstr(message->routing_key, ".dead.");
        int64_t attempts;
        bool is_moved = cel_headers_get_int(message->headers, "x-celadon-attempts", &attempts) == 0 ||
                        strcmp(message->routing_key, DIVERTED) == 0;
        event *e = &sim.events[n];

        /* A bridge that moves an event holds one copy. An inbound route publishes an event again if the confirm is lost. */
        e->may_have_duplicate |=
                !sim.plan.is_gentle &&
                (sim.plan.routes_n > 1 || (is_moved ? ledger_count_copies(n) > 1 : e->was_republished));
        /* A bridge repeats a move whose confirm it has lost with the connection. */
        e->may_have_duplicate |= is_moved && e->mover == c->owner && e->moved_on != c->number &&
                                 !sim.plan.is_gentle;
        e->mover = is_moved ? c->owner : NULL;
        e->moved_on = c->number;
        e->was_republished = true;
        if (c->host != &sim.hosts[e->host])
                fail("event " MARK " is published to another broker than the one that it came from", n);
        if (strcmp(message->routing_key, RESULTS_QUEUE) == 0)
                requests_check_result(n, message);
        else if (c->owner->command && !is_dead_letter)
                operator_note_replay(c->owner->command, n, message);
        else if (!c->owner->command && is_dead_letter)
                dead_letters_check(c->owner, n, message);
        else if (!c->owner->command)
                retries_check_parked(n, message);
        if (!c->owner->command && is_dead_letter)
                e->dead_letter_ms = world_now_ms();
        e->was_parked |= is_moved && !is_dead_letter;
}

static broker_fate decide_fate(void *peer, const cel_message *message)
{
        static struct {
                char queue[NAME_BYTES];
                int64_t confirmed_ms;
        } last;
        broker_fate fate = {.label = event_in(message), .confirm_ms = draw_confirm_delay_ms()};
        call *c = ledger_find_call(fate.label, fate.label ? message->body : "");
        char queue[NAME_BYTES] = "";
        host *h = host_of(peer);

        park_orphans(h, message->exchange);
        broker_begin(&h->broker);
        vhost_find_target(&h->broker.vhost, message, queue);
        broker_commit(&h->broker);
        delete_doomed_queue(h, queue, strcmp(queue, last.queue) == 0 && last.confirmed_ms > world_now_ms());
        fate.is_nacked = draw_below(&sim.dice, 100) < h->nack_percent || cut_doomed_publisher(peer);
        if (h->slow_queue && strcmp(queue, h->slow_queue) == 0)
                fate.confirm_ms += h->slow_until_ms - world_now_ms();
        memcpy(last.queue, queue, NAME_BYTES);
        last.confirmed_ms = world_now_ms() + fate.confirm_ms;
        if (fate.label == 0)
                return fate;
        tell(host_of(peer)->name, "%s publishes " MARK " to %s", owner_of(peer)->party.name, fate.label,
             *queue ? queue : "no queue");
        check_published(peer, fate.label, message);
        if (c && sim.plan.source == FROM_PLAIN_CALLS && strcmp(queue, SOURCE_QUEUE) == 0 && !fate.is_nacked &&
            ++c->published_n > 1)
                fail("the call " MARK " is published twice", fate.label);
        return fate;
}

static void tell_return(void *peer, unsigned n)
{
        if (n > 0)
                tell(host_of(peer)->name, "returns " MARK " to %s", n, owner_of(peer)->party.name);
}

static void note_confirm(void *peer, unsigned n, bool is_ack, bool is_multiple)
{
        if (n == 0)
                return;
        tell(host_of(peer)->name, "%s " MARK " to %s%s", is_ack ? "confirms" : "nacks", n,
             owner_of(peer)->party.name, is_multiple ? ", with multiple" : "");
        if (!is_ack)
                sim.events[n].nacked_ms = world_now_ms();
}

/* --- Consuming -------------------------------------------------------------------------------- */

/* A bridge must not mistake a replayed event that is redelivered for a duplicate of the event that it has dead-lettered.
 * The number of cuts is limited: a cut duplicates the events that are being parked, and each duplicate could cause another cut. */
static void cut_under_replayed(cable *c)
{
        static unsigned cuts_left = 8;

        if (sim.plan.is_gentle || c->is_silent || cuts_left == 0 || draw_below(&sim.dice, 16) > 0)
                return;
        cuts_left--;
        tell("fault", "a connection ends: cable %u of %s", c->number, c->owner->party.name);
        network_cut(c, true, true);
}

static void note_delivery(void *peer, const cel_message *message)
{
        cable *c = peer;
        unsigned n = event_in(message);
        event *e = &sim.events[n];
        int64_t attempts = 0, replays = 0, count = 0;

        if (n == 0)
                return;
        tell(host_of(peer)->name, "gives " MARK " to %s%s", n, c->owner->party.name,
             message->redelivered ? " again" : "");
        if (c->owner->command) {
                operator_note_delivery(c->owner->command, n, message);
                return;
        }
        if (e->first_given_ms == 0) {
                e->first_given_ms = world_now_ms();
                e->refused_connections_before = sim.refused_connections;
        }
        cel_headers_get_int(message->headers, "x-delivery-count", &count);
        e->delivery_count_max = MAX(e->delivery_count_max, count);
        e->last_given_ms = world_now_ms();
        e->given_on[c->owner->place] = c->number;
        e->is_taken_back[c->owner->place] = false;
        e->was_redelivered |= message->redelivered;
        retries_note_delivery(n, message);
        cel_headers_get_int(message->headers, "x-celadon-attempts", &attempts);
        cel_headers_get_int(message->headers, "x-celadon-replays", &replays);
        e->untried_n += attempts == 0 && replays == 0;
        if (ledger_find_call(n, message->body))
                e->call.delivered_n++;
        if (replays > 0 && !message->redelivered &&
            !sim.plan.is_quorum) /* no delivery limit can drop other events for that */
                cut_under_replayed(c);
}

/* Once in a run, a bridge is stopped while its channel may hold acknowledgements back. */
static void stop_in_burst(instance *bridge)
{
        enum { BURST = 32 };
        static int64_t began_ms;
        static unsigned acks_n;
        static bool is_done;

        if (world_now_ms() >= began_ms + sim.plan.commit_ms) {
                began_ms = world_now_ms();
                acks_n = 0;
        }
        if (++acks_n < BURST || is_done || bridge->is_stopping || !sim.plan.is_quorum || sim.plan.is_alone ||
            sim.plan.source > FROM_NOTIFICATIONS)
                return;
        is_done = true;
        tell("fault", "a bridge is stopped in a burst of acknowledgements: %s", bridge->party.name);
        faults_note_blip();
        bridges_stop(bridge);
}

static void note_settlement(void *peer, int64_t message, cel_settlement how)
{
        if (how == CEL_SETTLE_ACK) {
                if (owner_of(peer)->command)
                        operator_note_ack(owner_of(peer)->command, host_of(peer), message);
                else
                        stop_in_burst(((cable *)peer)->owner);
                return;
        }
        unsigned n = ledger_find_event(host_of(peer), message);

        if (n == 0)
                return;
        tell(host_of(peer)->name, "%s %s " MARK, owner_of(peer)->party.name,
             how == CEL_SETTLE_REQUEUE ? "requeues" : "rejects", n);
}

static void note_requeue(void *peer, int64_t message, bool drops_ack)
{
        broker_cause cause = host_of(peer)->broker.cause;
        unsigned n = ledger_find_event(host_of(peer), message);

        if (n > 0 && cause == BROKER_CLOSED)
                tell(host_of(peer)->name, "%s closes the channel of " MARK, owner_of(peer)->party.name, n);
        if (n > 0 && cause == BROKER_CLOSED && drops_ack)
                requeues_check_dropped_ack(owner_of(peer), n);
        if (n > 0 && !owner_of(peer)->command)
                requeues_note(owner_of(peer), n, cause);
}

static void note_consumer(void *peer, const char *queue, unsigned prefetch, const cel_headers *arguments)
{
        if (!owner_of(peer)->command)
                requeues_check_consumer(peer, queue, prefetch, arguments);
}

/* --- Connections ------------------------------------------------------------------------------ */

static void note_silence(void *peer)
{
        const cable *c = peer;
        unsigned place = c->owner->place;

        tell(host_of(peer)->name, "has not heard %s for two heartbeats, and ends the connection",
             c->owner->party.name);
        /* A bridge that reads old bytes between two freezes takes them for a sign of life, and cannot know that the cable is silent. */
        if (c->is_silent)
                return;
        for (unsigned n = 1; n <= sim.plan.events_n; n++)
                sim.events[n].is_taken_back[place] |= sim.events[n].given_on[place] == c->number &&
                                                      c->owner->party.frozen_until_ms > 0;
}

static void tell_refusal(void *peer, const char *text)
{
        tell(host_of(peer)->name, "refuses %s: %s", owner_of(peer)->party.name, text);
}

void queueing_watch_broker(broker *b)
{
        b->on_publish = decide_fate;
        b->on_return = tell_return;
        b->on_confirm = note_confirm;
        b->on_delivery = note_delivery;
        b->on_settle = note_settlement;
        b->on_requeue = note_requeue;
        b->on_consume = note_consumer;
        b->on_silence = note_silence;
        b->on_refusal = tell_refusal;
}
