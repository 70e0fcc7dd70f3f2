/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The ledger believes the store and the API, and no bridge. An event that a bridge has in hand is still in the store. So an event
 * can only be lost when a message leaves the store, in whatever way: a trigger notes that, and the check follows the commit. A message
 * that is not on disk yet does not count, so an acknowledgement before the publisher confirm fails without a crash. */
#include "simulation.h"

#include "base/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* An event's mark is behind its padding, which would be slow to search. */
#define TAIL "substr(body, -1000)"

static const char schema[] =
        "ALTER TABLE messages ADD event INTEGER AS (CAST(substr(" TAIL ", instr(" TAIL
        ", x'23') + 1, 4) AS INTEGER));"
        "CREATE INDEX messages_by_event ON messages(event);"
        "CREATE TABLE gone(event INTEGER, queue INTEGER, at_limit INTEGER);"
        "CREATE TRIGGER note_gone AFTER DELETE ON messages WHEN old.event > 0 BEGIN INSERT INTO gone VALUES(old.event, old.queue,"
        " old.returns > (SELECT delivery_limit FROM queues WHERE id = old.queue)); END;";

/* Each broker's store needs its own. */
typedef struct statements {
        sql_statement gone, forget_gone, queues, event, copies;
} statements;

static struct {
        statements of_host[HOSTS_MAX];
        bool is_excusing;
        unsigned finished_n; /* the first so many events are */
} ledger;

static sql *db_of(host *h)
{
        return &h->broker.vhost.store.db;
}

static statements *statements_of(const host *h)
{
        return &ledger.of_host[h - sim.hosts];
}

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

/* 0 if the query has no row. */
static unsigned query_number(host *h, sql_statement *query, int64_t argument)
{
        if (sql_query(db_of(h), query, "i", argument) <= 0)
                return 0;
        unsigned n = (unsigned)sql_int(query, 0);

        sql_end(query);
        return n;
}

unsigned ledger_find_event(host *h, int64_t message)
{
        return query_number(h, &statements_of(h)->event, message);
}

unsigned ledger_count_copies(unsigned n)
{
        host *h = &sim.hosts[sim.events[n].host];

        return query_number(h, &statements_of(h)->copies, n);
}

call *ledger_find_call(unsigned n, const char *body)
{
        const char *number = strchr(body, '~');

        return number && strtoul(number + 1, NULL, 10) == sim.events[n].call.number ? &sim.events[n].call
                                                                                    : NULL;
}

/* --- Where an event is ------------------------------------------------------------------------ */

/* COMPLETE: the API has accepted the event, and its response is stored if the route asks for that; or the operator has purged the event. */
typedef enum whereabouts { NOWHERE, WAITING, DEAD, COMPLETE } whereabouts;

static char waits_in[NAME_BYTES]; /* the queue in which locate() last found an event that is WAITING */

/* The name of a route's dead-letter queue or backlog queue ends with the route's name. */
static whereabouts locate(unsigned n, unsigned route)
{
        const event *e = &sim.events[n];
        host *h = &sim.hosts[e->host];
        sql_statement *query = &statements_of(h)->queues;
        whereabouts found = NOWHERE;
        int r;

        if ((e->routes[route].is_delivered && !sim.plan.has_results) || e->routes[route].is_purged)
                return COMPLETE;
        for (r = sql_query(db_of(h), query, "ii", broker_now_ms(&h->broker), (int64_t)n); r > 0;
             r = sql_next(db_of(h), query)) {
                const char *queue = sql_text(query, 0);
                bool is_dead = strstr(queue, ".dead."), is_own = is_dead || strstr(queue, ".park.for.");

                if (found >= DEAD ||
                    (is_own && !e->is_unsendable && plan_find_route(strrchr(queue, '.') + 1) != route))
                        continue;
                found = is_dead ? DEAD : strcmp(queue, RESULTS_QUEUE) == 0 ? COMPLETE : WAITING;
                if (found == WAITING)
                        snprintf(waits_in, sizeof(waits_in), "%s", queue);
        }
        cel_assert(r == 0);
        return found;
}

const char *ledger_find_queue(unsigned n)
{
        for (unsigned route = 0; route < sim.plan.routes_n; route++)
                if (locate(n, route) == WAITING)
                        return waits_in;
        return "no queue";
}

static void check_safe(unsigned n, const char *when)
{
        const event *e = &sim.events[n];

        for (unsigned route = 0; e->is_accepted && route < sim.plan.routes_n; route++)
                if (locate(n, route) == NOWHERE && !excused(EXCUSE_DESTROYED, e->is_excused))
                        fail("event " MARK
                             " is lost for route %s: it %s, and it is not delivered, parked or a dead letter",
                             n, route_names[route], when);
}

/* `queue` NULL: the message was deleted with its queue. */
static bool may_vanish(const broker *b, unsigned n, const char *queue, bool is_at_limit)
{
        if (ledger.is_excusing)
                return true;
        if (!queue)
                return sim.plan.is_auto_delete && requeues_may_auto_delete(b);
        if (is_at_limit && strstr(queue, ".dead."))
                return excused(EXCUSE_DELIVERY_LIMIT, operator_may_have_dropped(n));
        return is_at_limit && strcmp(queue, SOURCE_QUEUE) == 0 && requeues_may_drop(n);
}

static void check_gone(broker *b)
{
        host *h = cel__container(b, host, broker);
        statements *s = statements_of(h);
        bool any = false;

        for (int r = sql_query(db_of(h), &s->gone, ""); r > 0; r = sql_next(db_of(h), &s->gone)) {
                unsigned n = (unsigned)sql_int(&s->gone, 0);
                bool is_at_limit = sql_int(&s->gone, 1);
                const char *queue = sql_text(&s->gone, 2);
                const char *how = !queue        ? "is deleted with its queue"
                                  : is_at_limit ? "is dropped at the delivery limit"
                                                : "leaves its queue";

                any = true;
                sim.events[n].is_excused |= may_vanish(b, n, queue, is_at_limit);
                tell(h->name, "a copy of " MARK " %s", n, how);
                check_safe(n, how);
        }
        if (any)
                sql_run(db_of(h), &s->forget_gone, "");
}

void ledger_excuse(bool is_excusing)
{
        ledger.is_excusing = is_excusing;
}

void ledger_note_accepted(unsigned n)
{
        sim.events[n].is_accepted = true;
        check_safe(n, "was confirmed to its sender");
}

bool ledger_has_left(unsigned n, unsigned route)
{
        return sim.events[n].is_excused || locate(n, route) >= DEAD;
}

static bool is_finished(unsigned n)
{
        const event *e = &sim.events[n];

        if (plan_has_calls())
                return e->is_answered;
        if (e->is_accepted && sim.tenants[e->key] != API_WELL)
                return true; /* for now */
        for (unsigned route = 0; route < sim.plan.routes_n; route++)
                if (!e->is_accepted || !ledger_has_left(n, route))
                        return false;
        return true;
}

void ledger_reopen(void)
{
        ledger.finished_n = 0;
}

void ledger_mend_api(void)
{
        tell("API", "is mended, and accepts all events so far");
        for (unsigned n = 1; n <= sim.totals.events; n++)
                sim.events[n].is_mended = true;
        ledger_reopen();
}

unsigned ledger_find_unfinished(void)
{
        while (ledger.finished_n < sim.plan.events_n && is_finished(ledger.finished_n + 1))
                ledger.finished_n++;
        return ledger.finished_n < sim.plan.events_n ? ledger.finished_n + 1 : 0;
}

void ledger_open(void)
{
        for (host *h = sim.hosts; h < sim.hosts + sim.plan.hosts_n; h++) {
                *statements_of(h) = (statements){
                        .gone.text = /* the copies that may have an excuse come first */
                        "SELECT event, at_limit, name FROM gone LEFT JOIN queues ON id = queue ORDER BY name IS NOT NULL, NOT at_limit, event",
                        .forget_gone.text = "DELETE FROM gone",
                        .copies.text = "SELECT count(*) FROM messages WHERE event = ?",
                        .event.text = "SELECT event FROM messages WHERE id = ?",
                        .queues.text =
                                "SELECT name FROM messages JOIN queues ON queues.id = queue WHERE NOT " VHOST_UNSYNCED
                                " AND event = ?2"};
                cel_assert(sql_script(db_of(h), schema) >= 0);
                h->broker.on_commit = check_gone;
        }
}

void ledger_close(void)
{
        for (statements *s = ledger.of_host; s < ledger.of_host + sim.plan.hosts_n; s++) {
                sql_finalize(&s->gone);
                sql_finalize(&s->forget_gone);
                sql_finalize(&s->queues);
                sql_finalize(&s->event);
                sql_finalize(&s->copies);
        }
}
