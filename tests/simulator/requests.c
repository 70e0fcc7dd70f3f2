/* SPDX-License-Identifier: Apache-2.0
 *
 * What has to be true of each request to the API. The rules are promises of the manual. */
#include "simulation.h"

#include "base/hash.h"

#include <stdio.h>
#include <string.h>

enum { PAUSE_SLACK_MS = 1000 };

static bool may_be_out_of_order(unsigned n)
{
        return excused(EXCUSE_ORDER_MEMORY, sim.was_short_of_memory) ||
               excused(EXCUSE_ORDER_MEM_MAX,
                       sim.has_reached_mem_max && sim.plan.is_quorum && sim.plan.stated_limit != NO_LIMIT) ||
               excused(EXCUSE_ORDER_TRANSIENT, sim.plan.is_auto_delete && !sim.plan.is_gentle) ||
               excused(EXCUSE_ORDER_REPLAY, sim.events[n].was_replayed);
}

static void check_order(unsigned n, const instance *from)
{
        unsigned before = n - 1;

        while (before > 0 &&
               (sim.events[before].key != sim.events[n].key ||
                sim.events[before].host != sim.events[n].host || sim.events[before].is_unsendable))
                before--;
        if (before > 0 && !ledger_has_left(before, 0) && !may_be_out_of_order(before) &&
            !may_be_out_of_order(n) && !excused(EXCUSE_ORDER_DESTROYED, sim.events[n].is_excused))
                fail("event " MARK " has overtaken " MARK ", which has the same key", n, before);
        if (sim.events[n].is_taken_back[from->place] && !may_be_out_of_order(n))
                fail("event " MARK
                     " is sent by a bridge from which the broker took it back while it was frozen",
                     n);
}

/* --- Idempotency-Key -------------------------------------------------------------------------- */

static bool has_had_key(const history *h, uint64_t key)
{
        for (unsigned i = 0; i < h->keys_n; i++)
                if (h->keys[i] == key)
                        return true;
        return false;
}

/* An event without an id gets a random key. Only the delivery of a message that records no attempt may bring another one. With `split`,
 * the key stays the same even if the client repeats its request. */
static void check_random_key(const request *rq, unsigned n)
{
        history *h = &sim.events[n].routes[rq->route];
        uint64_t key = cel__hash_text(rq->key, 0);

        if (has_had_key(h, key) || h->keys_n == IDEMPOTENCY_KEYS_MAX)
                return;
        for (unsigned other = 1; other <= sim.plan.events_n; other++)
                if (has_had_key(&sim.events[other].routes[rq->route], key))
                        fail("event " MARK " has the Idempotency-Key of " MARK, n, other);
        h->keys[h->keys_n++] = key;
        if (h->keys_n > (sim.plan.has_split ? 1 : sim.events[n].untried_n))
                fail("event " MARK " has changed its Idempotency-Key to %s", n, rq->key);
}

/* The same events in the same order have the same key, and other events have another one. */
static void check_batch_key(const request *rq)
{
        history *h = &sim.events[rq->events[0]].routes[rq->route];
        uint64_t key = cel__hash_text(rq->key, 0), batch = 0;

        for (const unsigned *n = rq->events; *n; n++)
                batch = cel__hash_bytes(n, sizeof(*n), batch);
        if (h->batch != 0 &&
            (batch == h->batch ? key != h->batch_key && sim.plan.has_ids : key == h->batch_key))
                fail("the batch that begins with " MARK " has the wrong Idempotency-Key %s", rq->events[0],
                     rq->key);
        h->batch = batch;
        h->batch_key = key;
}

static void check_key(const request *rq)
{
        if (!*rq->key)
                fail("event " MARK " has no Idempotency-Key", rq->events[0]);
        else if (sim.plan.has_batches)
                check_batch_key(rq);
        else if (!plan_has_id(rq->events[0]))
                check_random_key(rq, rq->events[0]);
        else if (strcmp(rq->key, plan_event_id(rq->events[0]).text) != 0)
                fail("event " MARK " has the Idempotency-Key %s instead of its id", rq->events[0], rq->key);
}

/* --- Requests --------------------------------------------------------------------------------- */

/* A batch that was formed before the pause is still sent and halved. A route that ends still makes the calls that it has acknowledged. */
static void check_pause(const request *rq)
{
        const instance *from = rq->from;
        int64_t since_ms = from->paused_ms > from->thawed_ms ? from->paused_ms : from->thawed_ms;

        if (rq->route != 0 || plan_diverts(rq->events[0]) || from->paused_ms == 0)
                return;
        if (world_now_ms() > since_ms + PAUSE_SLACK_MS + (sim.plan.has_batches ? TIMEOUT_MS : 0) &&
            !excused(EXCUSE_PAUSED_CALL, plan_has_calls() && (from->is_stopping || from->reloaded_ms > 0)))
                fail("event " MARK " is sent by a route that is paused", rq->events[0]);
}

/* May the bridge have forgotten a `_unique_id` that it has handled? */
static bool may_have_forgotten(const instance *bridge)
{
        return excused(EXCUSE_FORGOTTEN, sim.had_severe_fault || bridge->reloaded_ms != 0);
}

/* Only a delivery by the broker may cause an execution. An RPC server that acknowledges first also drops duplicates. */
static void check_call(const request *rq)
{
        const call *c = &sim.events[rq->events[0]].call;
        bool drops_duplicates = sim.plan.source == FROM_RPC_CALLS && !sim.plan.acks_after_reply;

        if (c->executed_n >= c->delivered_n ||
            (drops_duplicates && c->executed_by == rq->from && !may_have_forgotten(rq->from)))
                fail("the call " MARK " is sent again, although the API may have executed it", rq->events[0]);
}

static void check_duplicate(const request *rq, unsigned n)
{
        const plan *p = &sim.plan;
        const history *h = &sim.events[n].routes[rq->route];

        if (p->is_gentle && h->is_delivered && p->source <= FROM_NOTIFICATIONS &&
            !excused(EXCUSE_FILE_REPLAY, sim.events[n].was_replayed_from_file))
                fail("event " MARK " comes twice, although nothing has gone wrong", n);
        if (p->source == FROM_NOTIFICATIONS && h->delivered_by == rq->from && p->routes_n == 1 &&
            !p->is_ordered && !may_have_forgotten(rq->from) &&
            !excused(EXCUSE_REPUBLISHED, sim.events[n].was_republished))
                fail("event " MARK " is sent again by the bridge that has had its 200", n);
}

void requests_check(const request *rq)
{
        check_key(rq);
        check_pause(rq);
        if (rq->call_number > 0)
                check_call(rq);
        for (const unsigned *n = rq->events; *n; n++) {
                const event *e = &sim.events[*n];

                if (sim.plan.is_ordered)
                        check_order(*n, rq->from);
                if (e->is_unsendable)
                        fail("event " MARK " is sent, although it is unreadable or does not match", *n);
                check_duplicate(rq, *n);
        }
}

void requests_check_result(unsigned n, const cel_message *result)
{
        const history *h = &sim.events[n].routes[0];
        const char *id = result->message_id ? result->message_id : "";

        if (!h->is_delivered)
                fail("the response to " MARK " is published, although it is not a success", n);
        if (plan_has_id(n) ? strcmp(id, plan_event_id(n).text) != 0
                           : h->keys_n < IDEMPOTENCY_KEYS_MAX && !has_had_key(h, cel__hash_text(id, 0)))
                fail("the response to " MARK
                     " has the message_id \"%s\" instead of the event's Idempotency-Key",
                     n, id);
}
