/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The ledger believes the store and the API, and no bridge. An event that a bridge has in hand is still in the store. So an event
 * can only be lost when a message leaves the store, in whatever way: a trigger notes that, and the check follows the commit. */
#include "simulation.h"

#include "base/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ATTEMPTS_MIN = 3 }; /* before an event that the API would take may be given up */

static const char schema[] =
        "ALTER TABLE messages ADD event INTEGER AS (CAST(substr(body, instr(body, x'23') + 1, 4) AS INTEGER));"
        "CREATE INDEX messages_by_event ON messages(event);"
        "CREATE TABLE gone(event INTEGER PRIMARY KEY);"
        "CREATE TRIGGER note_gone AFTER DELETE ON messages WHEN old.event > 0 BEGIN INSERT OR IGNORE INTO gone VALUES(old.event); END;";

static struct {
        sql_statement gone, forget_gone, queues;
        bool is_excusing;
        unsigned finished_n; /* the first so many events are */
} ledger = {.gone.text = "SELECT event FROM gone",
            .forget_gone.text = "DELETE FROM gone",
            .queues.text = "SELECT name FROM messages JOIN queues ON queues.id = queue WHERE event = ?"};

unsigned ledger_find_mark(const char **text)
{
        const char *mark = strchr(*text, '#');
        char *end;

        if (!mark)
                return 0;
        unsigned n = (unsigned)strtoul(mark + 1, &end, 10);

        if (*end != '#' || n == 0 || n > sim.plan.events_n)
                fail("nobody has sent an event %.20s", mark);
        *text = end + 1;
        return n;
}

/* --- Where an event is ------------------------------------------------------------------------ */

typedef enum whereabouts { NOWHERE, WAITING, DEAD, DELIVERED } whereabouts;

/* Queues of a route's own end with its name. */
static whereabouts locate(unsigned n, unsigned route)
{
        sql *db = &sim.broker.vhost.store.db;
        whereabouts found = NOWHERE;
        int r;

        if (sim.events[n].is_delivered[route])
                return DELIVERED;
        for (r = sql_query(db, &ledger.queues, "i", (int64_t)n); r > 0; r = sql_next(db, &ledger.queues)) {
                const char *queue = sql_text(&ledger.queues, 0);
                bool is_dead = strstr(queue, ".dead."), is_own = is_dead || strstr(queue, ".park.for.");

                if (found != DEAD && (!is_own || queue[strlen(queue) - 1] == (char)('a' + route)))
                        found = is_dead ? DEAD : WAITING;
        }
        cel_assert(r == 0);
        return found;
}

static void check_safe(unsigned n, const char *when)
{
        const event *e = &sim.events[n];

        for (unsigned route = 0; e->is_accepted && !e->is_excused && route < sim.plan.routes_n; route++) {
                whereabouts place = locate(n, route);

                if (place == NOWHERE)
                        fail("event " MARK
                             " is lost for route %c: %s, and it is not delivered, parked or a dead letter",
                             n, 'a' + route, when);
                if (place == DEAD && !e->is_bad && e->requests_n[route] < ATTEMPTS_MIN)
                        fail("event " MARK " is a dead letter of route %c, which the API would have taken", n,
                             'a' + route);
        }
}

static void check_gone(void)
{
        sql *db = &sim.broker.vhost.store.db;
        bool any = false;

        for (int r = sql_query(db, &ledger.gone, ""); r > 0; r = sql_next(db, &ledger.gone)) {
                unsigned n = (unsigned)sql_int(&ledger.gone, 0);

                any = true;
                sim.events[n].is_excused |= ledger.is_excusing;
                tell("broker", "a copy of " MARK " leaves its queue", n);
                check_safe(n, "it has left its queue");
        }
        if (any)
                sql_run(db, &ledger.forget_gone, "");
}

void ledger_excuse(bool is_excusing)
{
        ledger.is_excusing = is_excusing;
}

void ledger_note_accepted(unsigned n)
{
        sim.events[n].is_accepted = true;
        check_safe(n, "its sender was told that it is in a queue");
}

static bool has_left(unsigned n, unsigned route)
{
        return sim.events[n].is_excused || locate(n, route) >= DEAD;
}

static bool is_finished(unsigned n)
{
        const event *e = &sim.events[n];

        if (plan_has_calls())
                return e->is_answered;
        for (unsigned route = 0; route < sim.plan.routes_n; route++)
                if (!e->is_accepted || !has_left(n, route))
                        return false;
        return true;
}

unsigned ledger_find_unfinished(void)
{
        while (ledger.finished_n < sim.plan.events_n && is_finished(ledger.finished_n + 1))
                ledger.finished_n++;
        return ledger.finished_n < sim.plan.events_n ? ledger.finished_n + 1 : 0;
}

/* --- Requests --------------------------------------------------------------------------------- */

static void check_order(unsigned n, const instance *from)
{
        unsigned before = n - 1;

        while (before > 0 && (sim.events[before].key != sim.events[n].key || sim.events[before].is_garbled))
                before--;
        if (before > 0 && !has_left(before, 0) && !sim.events[n].is_excused)
                fail("event " MARK " has overtaken " MARK ", which has the same key", n, before);
        if (sim.events[n].is_taken_back[from->place])
                fail("event " MARK
                     " is sent by a bridge from which the broker took it back while it was frozen",
                     n);
}

void ledger_note_request(unsigned n, unsigned route, const instance *from)
{
        if (sim.plan.is_ordered && !sim.was_short_of_memory) /* then no order is promised */
                check_order(n, from);
        if (sim.plan.is_gentle && sim.events[n].is_delivered[route] && sim.plan.source <= FROM_NOTIFICATIONS)
                fail("event " MARK " comes twice, although nothing has gone wrong", n);
        sim.events[n].requests_n[route]++;
}

/* --- What the broker tells -------------------------------------------------------------------- */

static void note_delivery(void *peer, const cel_message *message)
{
        const cable *c = peer;
        const char *body = message->body;
        unsigned n = ledger_find_mark(&body);

        if (n == 0)
                return;
        tell("broker", "gives " MARK " to %s%s", n, c->owner->party.name,
             message->redelivered ? " again" : "");
        sim.events[n].given_on[c->owner->place] = c->number;
        sim.events[n].is_taken_back[c->owner->place] = false;
}

static void note_silence(void *peer)
{
        const cable *c = peer;
        unsigned place = c->owner->place;

        tell("broker", "has not heard %s for two heartbeats, and ends the connection", c->owner->party.name);
        for (unsigned n = 1; n <= sim.plan.events_n; n++)
                sim.events[n].is_taken_back[place] |= sim.events[n].given_on[place] == c->number &&
                                                      c->owner->party.frozen_until_ms > 0;
}

static void tell_refusal(void *peer, const char *text)
{
        tell("broker", "refuses %s: %s", ((const cable *)peer)->owner->party.name, text);
}

void ledger_open(void)
{
        cel_assert(sql_script(&sim.broker.vhost.store.db, schema) >= 0);
        sim.broker.on_commit = check_gone;
        sim.broker.on_delivery = note_delivery;
        sim.broker.on_silence = note_silence;
        sim.broker.on_refusal = tell_refusal;
}

void ledger_close(void)
{
        sql_finalize(&ledger.gone);
        sql_finalize(&ledger.forget_gone);
        sql_finalize(&ledger.queues);
}
