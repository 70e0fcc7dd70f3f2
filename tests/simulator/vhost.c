/* SPDX-License-Identifier: Apache-2.0 */
#include "vhost.h"

#include "base/assert.h"
#include "base/list.h"
#include "bus/line.h"
#include "wire/amqp_frame.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

/* A message that is requeued too often is dropped. No queue here reaches its delivery limit and has a dead-letter exchange.
 *
 * With at-least-once dead-lettering, the store marks an expired message that no queue takes as STUCK (-1), until something is declared.
 * RabbitMQ has 32 dead letters of a queue in flight at most. So 32 stuck messages block (-2) all other messages of their queue. */
static const char more_schema[] =
        "ALTER TABLE exchanges ADD durable INTEGER DEFAULT 1;"
        "ALTER TABLE exchanges ADD alternate TEXT;"
        "ALTER TABLE queues ADD durable INTEGER;"
        "ALTER TABLE queues ADD quorum INTEGER;"
        "ALTER TABLE queues ADD delivery_limit INTEGER;"
        "ALTER TABLE queues ADD arguments BLOB;"
        "ALTER TABLE messages ADD returns INTEGER DEFAULT 0;"
        "ALTER TABLE messages ADD synced_ms INTEGER DEFAULT 0;"
        "CREATE TRIGGER count_returns AFTER UPDATE OF lease ON messages"
        " WHEN old.lease > 0 AND new.lease IS NULL AND (SELECT quorum FROM queues WHERE id = new.queue) BEGIN"
        " UPDATE messages SET returns = returns + 1 WHERE id = new.id;"
        " DELETE FROM messages WHERE id = new.id AND returns > (SELECT delivery_limit FROM queues WHERE id = new.queue);"
        " END;"
        "CREATE VIEW stalled AS SELECT queue FROM messages WHERE aged AND lease = -1 GROUP BY queue HAVING count(*) >= 32;"
        "CREATE TRIGGER stall AFTER UPDATE OF lease ON messages WHEN new.lease = -1 AND new.queue IN stalled BEGIN"
        " UPDATE messages SET lease = -2, aged = 1 WHERE queue = new.queue AND lease IS NULL;"
        " END;"
        "CREATE TRIGGER join_stalled AFTER INSERT ON messages WHEN new.due IS NOT NULL AND new.lease IS NULL AND new.queue IN stalled BEGIN"
        " UPDATE messages SET lease = -2, aged = 1 WHERE id = new.id;"
        " END;"
        "CREATE TRIGGER end_stall AFTER UPDATE OF lease ON messages WHEN old.lease = -1 BEGIN"
        " UPDATE messages SET lease = NULL, aged = 0, due = max(due, new.due + 1) WHERE aged AND queue = new.queue AND lease = -2;"
        " END;";

enum { HEADER_KEY_BYTES = 2 * NAME_BYTES };

enum {
        FIND_EXCHANGE,
        ADD_EXCHANGE,
        SET_ALTERNATE,
        DROP_EXCHANGE,
        DROP_BINDINGS,
        DROP_BINDING,
        FIND_QUEUE,
        DESCRIBE_QUEUE,
        USE_QUEUE,
        TRANSIENT_QUEUE,
        RETURNS,
        LAST_MESSAGE,
        SYNC_LATER,
        DROP_UNSYNCED,
        ADD_RETURNS,
        RAISE_LIMIT,
        SPARE_DELIVERIES,
        RANK_REQUEUE,
        ABANDONED,
};

static const char *const texts[VHOST_STATEMENTS_MAX] = {
        [FIND_EXCHANGE] = "SELECT kind, durable, auto_delete, alternate FROM exchanges WHERE name = ?",
        [ADD_EXCHANGE] = "INSERT INTO exchanges(name, kind, durable, auto_delete) VALUES(?, ?, ?, ?)",
        [SET_ALTERNATE] = "UPDATE exchanges SET alternate = ? WHERE name = ?",
        [DROP_EXCHANGE] = "DELETE FROM exchanges WHERE name = ?",
        [DROP_BINDINGS] = "DELETE FROM bindings WHERE exchange = ?",
        [DROP_BINDING] =
                "DELETE FROM bindings WHERE exchange = ? AND key = ? AND queue = (SELECT id FROM queues WHERE name = ?)",
        [FIND_QUEUE] = "SELECT durable, auto_delete, quorum, arguments FROM queues WHERE name = ?",
        [DESCRIBE_QUEUE] =
                "UPDATE queues SET durable = ?, quorum = ?, delivery_limit = ?, arguments = ? WHERE name = ?",
        [USE_QUEUE] = "UPDATE queues SET due = ? + expires_ms WHERE name = ? AND due IS NOT NULL",
        [TRANSIENT_QUEUE] = "SELECT name FROM queues WHERE NOT durable LIMIT 1",
        [RETURNS] = "SELECT returns FROM messages WHERE id = ?",
        [LAST_MESSAGE] = "SELECT max(id) FROM messages",
        [SYNC_LATER] = "UPDATE messages SET synced_ms = ? WHERE id > ?",
        [DROP_UNSYNCED] = ("DELETE FROM messages WHERE " VHOST_UNSYNCED),
        [ADD_RETURNS] =
                "UPDATE messages SET returns = returns + ?, returned = 1 WHERE queue = (SELECT id FROM queues WHERE name = ? AND quorum)",
        [RAISE_LIMIT] = "UPDATE queues SET delivery_limit = delivery_limit + ? WHERE name = ?",
        [SPARE_DELIVERIES] =
                "SELECT min(delivery_limit - returns) FROM messages JOIN queues ON queues.id = queue WHERE name = ? AND delivery_limit < 100",
        [RANK_REQUEUE] =
                "UPDATE messages SET rank = iif((SELECT quorum FROM queues WHERE id = queue), ?, rank) WHERE id = ? AND lease = ?",
        [ABANDONED] =
                "SELECT 1 FROM queues WHERE id = ?1 AND auto_delete AND NOT EXISTS (SELECT 1 FROM consumers WHERE queue = ?1 AND room > 0)",
};

/* Run one of these statements, or begin a query: then true says that there is a row. */
#define RUN(v, name, ...)   expect(v, sql_run(&(v)->store.db, &(v)->statements[name], __VA_ARGS__))
#define QUERY(v, name, ...) (expect(v, sql_query(&(v)->store.db, &(v)->statements[name], __VA_ARGS__)) > 0)

static int expect(const vhost *v, int r)
{
        if (r < 0)
                cel__misuse("the broker's store has failed: %s", v->store.db.why);
        return r;
}

/* --- Routing ---------------------------------------------------------------------------------- */

/* A binding of a headers exchange has at most one header here, and is stored with the key NAME=VALUE. Without a header, the key is empty. */
static void make_header_key(const cel_headers *headers, const char *name, char ret_key[HEADER_KEY_BYTES])
{
        cel_auto_free char *value = NULL;

        cel_headers_get_str(headers, name, &value);
        snprintf(ret_key, HEADER_KEY_BYTES, "%s=%s", name, value ? value : "");
}

/* RabbitMQ ignores the arguments that begin with "x-", unless x-match is all-with-x. */
static void make_binding_key(const cel_headers *arguments, char ret_key[HEADER_KEY_BYTES])
{
        cel_auto_free char *match = NULL;
        char name[NAME_BYTES];
        const bool counts_x = cel_headers_get_str(arguments, "x-match", &match) >= 0 &&
                              strcmp(match, "all-with-x") == 0;

        *ret_key = '\0';
        for (size_t at = 0; cel_headers_next(arguments, &at, name);) {
                if (strcmp(name, "x-match") == 0 || (!counts_x && strncmp(name, "x-", 2) == 0))
                        continue;
                cel_assert(!*ret_key);
                make_header_key(arguments, name, ret_key);
        }
}

/* Returns whether this is a headers exchange. `ret_alternate` is empty without an alternate exchange. */
static bool find_headers_exchange(vhost *v, const char *name, char ret_alternate[NAME_BYTES])
{
        sql_statement *found = &v->statements[FIND_EXCHANGE];

        if (!QUERY(v, FIND_EXCHANGE, "t", name))
                return false;
        const bool is_headers = strcmp(sql_text(found, 0), "headers") == 0;

        snprintf(ret_alternate, NAME_BYTES, "%s", sql_has(found, 3) ? sql_text(found, 3) : "");
        sql_end(found);
        return is_headers;
}

/* At a headers exchange, only the first matching key counts. */
static int route_by_headers(store *s, const char *exchange, const cel_headers *headers)
{
        char name[NAME_BYTES], key[HEADER_KEY_BYTES];
        int r = store_route(s, exchange, "");

        for (size_t at = 0; r >= 0 && s->targets_n == 0 && cel_headers_next(headers, &at, name);) {
                make_header_key(headers, name, key);
                r = store_route(s, exchange, key);
        }
        return r;
}

static int route_message(store *s, const cel_message *m)
{
        const char *exchange = m->exchange ? m->exchange : "";
        char alternate[NAME_BYTES];

        if (!*exchange || !find_headers_exchange(cel__container(s, vhost, store), exchange, alternate))
                return store_route(s, exchange, m->routing_key ? m->routing_key : "");
        int r = route_by_headers(s, exchange, m->headers);
        return r >= 0 && s->targets_n == 0 && *alternate ? route_by_headers(s, alternate, m->headers) : r;
}

/* --- Opening and closing ---------------------------------------------------------------------- */

void vhost_open(vhost *v)
{
        *v = (vhost){0};
        expect(v, store_open(&v->store, NULL, &(sql_options){0}));
        expect(v, sql_script(&v->store.db, more_schema));
        v->store.route = route_message;
        for (size_t i = 0; i < VHOST_STATEMENTS_MAX; i++)
                v->statements[i].text = texts[i];
}

void vhost_close(vhost *v)
{
        for (size_t i = 0; i < VHOST_STATEMENTS_MAX; i++)
                sql_finalize(&v->statements[i]);
        store_close(&v->store);
}

/* --- Refusals --------------------------------------------------------------------------------- */

bool vhost_refuse(vhost *v, uint16_t code, const char *format, ...)
{
        va_list arguments;

        va_start(arguments, format);
        vsnprintf(v->refusal.text, sizeof(v->refusal.text), format, arguments);
        va_end(arguments);
        v->refusal.code = code;
        return false;
}

static bool refuse_missing(vhost *v, const char *what, const char *name)
{
        return vhost_refuse(v, AMQP_NOT_FOUND, "NOT_FOUND - no %s '%s' in vhost '/'", what, name);
}

/* A setting of a queue or an exchange, as it is asked for and as it is; NULL: there is none. */
static bool is_equivalent(vhost *v, const char *what, const char *name, const char *setting,
                          const char *received, const char *current)
{
        char values[NAME_BYTES];

        if (received && current ? strcmp(received, current) == 0 : received == current)
                return true;
        if (!received)
                snprintf(values, sizeof(values), "none but current is the value '%s'", current);
        else if (!current)
                snprintf(values, sizeof(values), "the value '%s' but current is none", received);
        else
                snprintf(values, sizeof(values), "'%s' but current is '%s'", received, current);
        return vhost_refuse(
                v, AMQP_PRECONDITION_FAILED,
                "PRECONDITION_FAILED - inequivalent arg '%s' for %s '%s' in vhost '/': received %s", setting,
                what, name, values);
}

static const char *truth(bool value)
{
        return value ? "true" : "false";
}

/* --- Exchanges -------------------------------------------------------------------------------- */

bool vhost_declare_exchange(vhost *v, const char *name, const char *type, bool durable, bool auto_delete)
{
        sql_statement *found = &v->statements[FIND_EXCHANGE];

        if (!QUERY(v, FIND_EXCHANGE, "t", name)) {
                if (!type)
                        return refuse_missing(v, "exchange", name);
                RUN(v, ADD_EXCHANGE, "ttii", name, type, (int64_t)durable, (int64_t)auto_delete);
                return true;
        }
        bool is_same = !type || (is_equivalent(v, "exchange", name, "type", type, sql_text(found, 0)) &&
                                 is_equivalent(v, "exchange", name, "durable", truth(durable),
                                               truth(sql_int(found, 1))) &&
                                 is_equivalent(v, "exchange", name, "auto_delete", truth(auto_delete),
                                               truth(sql_int(found, 2))));
        sql_end(found);
        return is_same;
}

void vhost_set_alternate_exchange(vhost *v, const char *name, const cel_headers *arguments)
{
        cel_auto_free char *alternate = NULL;

        if (cel_headers_get_str(arguments, "alternate-exchange", &alternate) >= 0)
                RUN(v, SET_ALTERNATE, "tt", alternate, name);
}

void vhost_delete_exchange(vhost *v, const char *name)
{
        RUN(v, DROP_BINDINGS, "t", name);
        RUN(v, DROP_EXCHANGE, "t", name);
}

/* --- Queues ----------------------------------------------------------------------------------- */

static bool has_same_argument(vhost *v, const cel_queue *queue, const cel_headers *arguments,
                              const char *name)
{
        cel_auto_free char *received = NULL, *current = NULL;

        cel_headers_get_str(queue->arguments, name, &received);
        cel_headers_get_str(arguments, name, &current);
        bool is_default = strcmp(name, "x-queue-type") == 0 &&
                          (!received || strcmp(received, "classic") == 0) &&
                          (!current || strcmp(current, "classic") == 0);
        return is_default || is_equivalent(v, "queue", queue->name, name, received, current);
}

/* The arguments are compared in RabbitMQ's order, since a refusal names the first one that differs. */
static bool is_same_queue(vhost *v, const cel_queue *queue, const sql_statement *found)
{
        static const char *const names[] = {"x-dead-letter-exchange",
                                            "x-dead-letter-routing-key",
                                            "x-dead-letter-strategy",
                                            "x-expires",
                                            "x-max-length",
                                            "x-max-priority",
                                            "x-overflow",
                                            "x-single-active-consumer",
                                            "x-queue-type",
                                            "x-delivery-limit",
                                            "x-message-ttl"};
        cel_headers arguments = {0};
        size_t n;
        const void *bytes = sql_blob(found, 3, &n);
        bool is_same = is_equivalent(v, "queue", queue->name, "durable", truth(queue->durable),
                                     truth(sql_int(found, 0))) &&
                       is_equivalent(v, "queue", queue->name, "auto_delete", truth(queue->auto_delete),
                                     truth(sql_int(found, 1)));

        if (bytes)
                expect(v, cel__headers_borrow(&arguments, bytes, n));
        if (is_same && !sql_int(found, 2)) /* of a classic queue, these are first */
                is_same = has_same_argument(v, queue, &arguments, "x-expires") &&
                          has_same_argument(v, queue, &arguments, "x-message-ttl");
        for (size_t i = 0; is_same && i < sizeof(names) / sizeof(names[0]); i++)
                is_same = has_same_argument(v, queue, &arguments, names[i]);
        return is_same;
}

static bool create_queue(vhost *v, const cel_queue *queue)
{
        cel_auto_free char *type = NULL;
        int64_t limit = INT64_MAX;
        size_t n = 0;
        const void *arguments = queue->arguments ? cel__headers_bytes(queue->arguments, &n) : NULL;
        bool is_quorum = cel_headers_get_str(queue->arguments, "x-queue-type", &type) >= 0 &&
                         strcmp(type, "quorum") == 0;

        if (v->takes_no_queues)
                return vhost_refuse(
                        v, AMQP_PRECONDITION_FAILED,
                        "PRECONDITION_FAILED - cannot declare queue '%s': queue limit in vhost '/' (0) is reached",
                        queue->name);
        if (type && !is_quorum && strcmp(type, "classic") != 0)
                return vhost_refuse(
                        v, AMQP_PRECONDITION_FAILED,
                        "PRECONDITION_FAILED - invalid arg 'x-queue-type' for queue '%s' in vhost '/'",
                        queue->name);
        if (is_quorum && (queue->auto_delete || !queue->durable))
                return vhost_refuse(v, AMQP_PRECONDITION_FAILED,
                                    "PRECONDITION_FAILED - invalid property '%s' for queue '%s' in vhost '/'",
                                    queue->auto_delete ? "auto-delete" : "non-durable", queue->name);
        if (store_declare(&v->store, queue, false) < 0)
                return vhost_refuse(v, AMQP_PRECONDITION_FAILED, "PRECONDITION_FAILED - %s", v->store.db.why);
        cel_headers_get_int(queue->arguments, "x-delivery-limit", &limit);
        if (v->policy.queue && strcmp(queue->name, v->policy.queue) == 0)
                limit = MIN(limit, v->policy.delivery_limit);
        RUN(v, DESCRIBE_QUEUE, "iiibt", (int64_t)queue->durable, (int64_t)is_quorum, limit, arguments, n,
            queue->name);
        return true;
}

bool vhost_declare_queue(vhost *v, const cel_queue *queue, cel_queue_state *ret_state)
{
        sql_statement *found = &v->statements[FIND_QUEUE];
        bool is_there = QUERY(v, FIND_QUEUE, "t", queue->name);
        bool is_good = is_there         ? queue->passive || is_same_queue(v, queue, found)
                       : queue->passive ? refuse_missing(v, "queue", queue->name)
                                        : create_queue(v, queue);

        if (is_there)
                sql_end(found);
        if (is_good) {
                RUN(v, USE_QUEUE, "it", v->store.now_ms, queue->name);
                expect(v, store_inspect(&v->store, queue->name, ret_state));
        }
        return is_good;
}

bool vhost_bind(vhost *v, const char *queue, const char *exchange, const char *key, bool is_bound)
{
        const cel_queue binding = {.name = queue,
                                   .exchange = exchange,
                                   .binding_key = key,
                                   .exchange_passive = true,
                                   .as_it_is = true};
        cel_queue_state state;

        if (!is_bound)
                RUN(v, DROP_BINDING, "ttt", exchange, key, queue);
        else if (!vhost_declare_exchange(v, exchange, NULL, false, false))
                return false;
        else if (store_inspect(&v->store, queue, &state) < 0)
                return refuse_missing(v, "queue", queue);
        else
                expect(v, store_declare(&v->store, &binding, false));
        return true;
}

bool vhost_bind_with(vhost *v, const char *queue, const char *exchange, const char *key,
                     const cel_headers *arguments)
{
        char alternate[NAME_BYTES], header_key[HEADER_KEY_BYTES];

        if (!find_headers_exchange(v, exchange, alternate))
                return vhost_bind(v, queue, exchange, key, true);
        make_binding_key(arguments, header_key);
        return vhost_bind(v, queue, exchange, header_key, true);
}

bool vhost_is_quorum(vhost *v, const char *queue)
{
        if (!QUERY(v, FIND_QUEUE, "t", queue))
                return false;
        bool is_quorum = sql_int(&v->statements[FIND_QUEUE], 2);

        sql_end(&v->statements[FIND_QUEUE]);
        return is_quorum;
}

bool vhost_is_abandoned(vhost *v, int64_t queue)
{
        bool is_abandoned = QUERY(v, ABANDONED, "i", queue);

        sql_end(&v->statements[ABANDONED]);
        return is_abandoned;
}

static bool lacks_argument(vhost *v, const char *queue, const cel_headers *arguments, const char *name)
{
        cel__field field;

        return !cel__headers_find(arguments, name, &field) ||
               vhost_refuse(
                       v, AMQP_PRECONDITION_FAILED,
                       "PRECONDITION_FAILED - invalid arg '%s' for queue '%s' in vhost '/' of queue type rabbit_%s_queue",
                       name, queue, vhost_is_quorum(v, queue) ? "quorum" : "classic");
}

bool vhost_may_consume(vhost *v, const char *queue, const cel_headers *arguments)
{
        if (!QUERY(v, FIND_QUEUE, "t", queue))
                return refuse_missing(v, "queue", queue);
        sql_end(&v->statements[FIND_QUEUE]);
        return lacks_argument(v, queue, arguments, "x-stream-offset") &&
               (!v->has_4_3_timeouts || vhost_is_quorum(v, queue) ||
                lacks_argument(v, queue, arguments, "x-consumer-timeout"));
}

/* --- Messages --------------------------------------------------------------------------------- */

bool vhost_routes_to(vhost *v, const cel_message *message, const char *queue)
{
        line *l;

        if (route_message(&v->store, message) < 0 || line_by_name(&v->store, queue, &l) <= 0)
                return false;
        for (size_t i = 0; i < v->store.targets_n; i++)
                if (v->store.targets[i] == l->queue)
                        return true;
        return false;
}

bool vhost_find_target(vhost *v, const cel_message *message, char ret_queue[NAME_BYTES])
{
        line *l;

        if (route_message(&v->store, message) < 0 || v->store.targets_n == 0 ||
            line_by_id(&v->store, v->store.targets[0], &l) <= 0)
                return false;
        snprintf(ret_queue, NAME_BYTES, "%s", l->name);
        return true;
}

static int64_t take_number(sql_statement *query)
{
        int64_t n = sql_int(query, 0);

        sql_end(query);
        return n;
}

int64_t vhost_last_message(vhost *v)
{
        cel_assert(QUERY(v, LAST_MESSAGE, ""));
        return take_number(&v->statements[LAST_MESSAGE]);
}

void vhost_sync_later(vhost *v, int64_t last_before, int64_t synced_ms)
{
        RUN(v, SYNC_LATER, "ii", synced_ms, last_before);
}

void vhost_lose_unsynced(vhost *v)
{
        RUN(v, DROP_UNSYNCED, "i", v->store.now_ms);
}

void vhost_add_deliveries(vhost *v, const char *queue, int64_t n)
{
        RUN(v, ADD_RETURNS, "it", n, queue);
        RUN(v, RAISE_LIMIT, "it", n, queue);
}

void vhost_spend_deliveries(vhost *v, const char *queue, int64_t left)
{
        cel_assert(QUERY(v, SPARE_DELIVERIES, "t", queue));
        int64_t n = take_number(&v->statements[SPARE_DELIVERIES]) - left;

        if (n > 0)
                RUN(v, ADD_RETURNS, "it", n, queue);
}

bool vhost_prepare_requeue(vhost *v, int64_t consumer, int64_t message)
{
        return RUN(v, RANK_REQUEUE, "iii", INT32_MIN + v->requeues_n++, message, consumer) > 0;
}

int64_t vhost_delivery_count(vhost *v, int64_t message)
{
        cel_assert(QUERY(v, RETURNS, "i", message));
        return take_number(&v->statements[RETURNS]);
}

void vhost_lose_transient(vhost *v)
{
        char name[NAME_BYTES];

        while (QUERY(v, TRANSIENT_QUEUE, "")) {
                snprintf(name, sizeof(name), "%s", sql_text(&v->statements[TRANSIENT_QUEUE], 0));
                sql_end(&v->statements[TRANSIENT_QUEUE]);
                expect(v, store_delete(&v->store, name));
        }
        expect(v,
               sql_script(
                       &v->store.db,
                       "DELETE FROM bindings WHERE exchange IN (SELECT name FROM exchanges WHERE NOT durable);"
                       "DELETE FROM exchanges WHERE NOT durable;"
                       "DELETE FROM messages WHERE delivery_mode <> 2 AND queue IN (SELECT id FROM queues WHERE NOT quorum)"));
}
