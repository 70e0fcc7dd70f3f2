/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A line lives as long as its transaction: the next one may find another queue under its name, and other
 * consumers. Consumers are looked up only when there is something to give them, and take turns, beginning anywhere. */
#include "bus/line.h"
#include "base/random.h"

#include <stdlib.h>
#include <string.h>

/* --- Lines ------------------------------------------------------------------------------------ */

static line *find_line(store *s, int64_t queue)
{
        cel__list_for_each (node, cel__table_at(s->lines, (uint64_t)queue)) {
                line *l = cel__container(node, line, node);

                if (l->queue == queue)
                        return l;
        }
        return NULL;
}

/* Returns false if there is no memory for it. */
static bool copy_text(const sql_statement *statement, int column, char **ret_copy)
{
        const char *text = sql_text(statement, column);

        *ret_copy = text ? strdup(text) : NULL;
        return *ret_copy || !text;
}

static void free_takers(line *l)
{
        free(l->takers);
        l->takers = NULL;
        l->takers_n = 0;
        l->looked = false;
}

/* Count in the file what they have been given. */
static int forget_takers(store *s, line *l)
{
        int r = 0;

        for (size_t i = 0; i < l->takers_n && r >= 0; i++)
                if (l->takers[i].given > 0)
                        r = store_exec(s, CONSUMER_COUNT, "iii", l->takers[i].given, l->queue,
                                       l->takers[i].consumer);
        free_takers(l);
        return r < 0 ? r : 0;
}

void line_free(store *s, line *l)
{
        if (s->last == l)
                s->last = NULL;
        cel__list_remove(&l->node);
        free_takers(l);
        free(l->name);
        policy_fini(&l->policy);
        free(l);
}

/* From the row that `statement` has. */
static line *read_line(store *s, const sql_statement *statement)
{
        line *l = calloc(1, sizeof(*l));

        if (!l)
                return NULL;
        cel__list_init(&l->node);
        l->queue = sql_int(statement, 0);
        l->policy = (queue_policy){.durable = !(sql_int(statement, 2) & TRANSIENT),
                                   .auto_delete = sql_int(statement, 2) & AUTO_DELETE,
                                   .expires_ms = sql_int(statement, 3),
                                   .ttl_ms = sql_int(statement, 4),
                                   .length_max = sql_int(statement, 5),
                                   .priority_max = sql_int(statement, 6),
                                   .refuses = sql_int(statement, 7),
                                   .single = sql_int(statement, 8),
                                   .keeps = sql_int(statement, 9)};
        if (copy_text(statement, 1, &l->name) && copy_text(statement, 10, &l->policy.dead_letter_exchange) &&
            copy_text(statement, 11, &l->policy.dead_letter_key))
                return l;
        line_free(s, l);
        return NULL;
}

/* Keep what `statement` has found, unless it is kept already. */
static int keep_line(store *s, sql_statement *statement, line **ret_line)
{
        line *l = find_line(s, sql_int(statement, 0));

        if (!l) {
                l = read_line(s, statement);
                if (l)
                        cel__list_append(cel__table_at(s->lines, (uint64_t)l->queue), &l->node);
        }
        sql_end(statement);
        if (!l)
                return store_refuse(s, CEL_ENOMEM, "out of memory");
        *ret_line = l;
        return 1;
}

int line_by_id(store *s, int64_t queue, line **ret_line)
{
        sql_statement *by_id = &s->statements[QUEUE_BY_ID];
        line *l = find_line(s, queue);

        if (l) {
                *ret_line = l;
                return 1;
        }
        int r = sql_query(&s->db, by_id, "i", queue);
        return r > 0 ? keep_line(s, by_id, ret_line) : r;
}

int line_by_name(store *s, const char *name, line **ret_line)
{
        sql_statement *by_name = &s->statements[QUEUE_BY_NAME];
        int r;

        if (s->last && strcmp(s->last->name, name) == 0) {
                *ret_line = s->last;
                return 1;
        }
        r = sql_query(&s->db, by_name, "t", name);
        if (r > 0)
                r = keep_line(s, by_name, ret_line);
        if (r > 0)
                s->last = *ret_line;
        return r;
}

int line_require(store *s, const char *name, line **ret_line)
{
        int r = line_by_name(s, name, ret_line);

        return r == 0 ? store_refuse(s, CEL_ENOTFOUND, "no queue '%s' on bus %s", name, s->db.file) : r;
}

void lines_free(store *s)
{
        for (size_t i = 0; i < CEL__TABLE_BUCKETS(s->lines); i++)
                cel__list_for_each (node, &s->lines[i])
                        line_free(s, cel__container(node, line, node));
}

/* --- Consumers with room ---------------------------------------------------------------------- */

static int list_takers(store *s, line *l)
{
        sql_statement *list = &s->statements[CONSUMERS_OF_QUEUE];
        size_t capacity = 0;
        int r;

        for (r = sql_query(&s->db, list, "i", l->queue); r > 0; r = sql_next(&s->db, list)) {
                taker *more = store_grow(l->takers, l->takers_n, &capacity, sizeof(*more));

                if (!more) {
                        sql_end(list);
                        return store_refuse(s, CEL_ENOMEM, "out of memory");
                }
                l->takers = more;
                l->takers[l->takers_n++] = (taker){
                        .consumer = sql_int(list, 0), .process = sql_int(list, 1), .room = sql_int(list, 2)};
                if (l->policy.single) /* the oldest gets all */
                        return sql_end(list);
        }
        return r;
}

static int look_at_queue(store *s, line *l)
{
        int64_t one;

        if (l->looked)
                return 0;
        int r = store_ask(s, MESSAGE_IS_READY, "i", l->queue, &one);
        l->backlog = r > 0;
        if (r >= 0)
                r = list_takers(s, l);
        if (r < 0)
                return r;
        l->next = 0;
        if (l->takers_n > 1)
                l->next = s->stands_in ? s->turns[l->queue % STORE_BUCKETS] : cel__random_below(l->takers_n);
        l->looked = true;
        return 0;
}

int line_has_backlog(store *s, line *l)
{
        int r = look_at_queue(s, l);

        return r < 0 ? r : l->backlog;
}

int line_take_place(store *s, line *l, taker **ret_taker)
{
        int r = look_at_queue(s, l);

        for (size_t i = 0; i < l->takers_n && r >= 0; i++) {
                taker *t = &l->takers[(l->next + i) % l->takers_n];

                if (t->room <= 0)
                        continue;
                t->room--;
                t->given++;
                l->next = (l->next + i + 1) % l->takers_n;
                if (l->takers_n > 1)
                        s->turns[l->queue % STORE_BUCKETS] = l->next;
                *ret_taker = t;
                return 1;
        }
        return r < 0 ? r : 0;
}

int line_grant(store *s, const taker *t, int64_t message)
{
        store_grant *more = store_grow(s->grants, s->grants_n, &s->grants_capacity, sizeof(*more));

        if (!more)
                return store_refuse(s, CEL_ENOMEM, "out of memory");
        s->grants = more;
        s->grants[s->grants_n++] =
                (store_grant){.process = t->process, .consumer = t->consumer, .message = message};
        return 1;
}

/* --- Giving out ------------------------------------------------------------------------------- */

/* Write down whose the messages are that have been granted from number `from` on; one statement for those that came one behind
 * the other. */
static int lease_granted(store *s, size_t from)
{
        int r = 0;

        for (size_t i = from, n; i < s->grants_n && r >= 0; i += n) {
                const store_grant *first = &s->grants[i];

                for (n = 1; i + n < s->grants_n && first[n].consumer == first->consumer; n++)
                        if (first[n].message != first->message + (int64_t)n)
                                break;
                r = store_exec(s, MESSAGES_LEASE, "iii", first->consumer, first->message,
                               first->message + (int64_t)n - 1);
        }
        return r;
}

/* Give what is ready to whoever has room, up to a message that has expired. Returns 0 when there is no more to be done. */
static int give_out(store *s, line *l)
{
        sql_statement *ready = &s->statements[MESSAGES_READY];
        size_t from = s->grants_n;
        int64_t expired = 0;
        taker *t;
        int r = sql_query(&s->db, ready, "i", l->queue);

        while (r > 0) {
                int64_t message = sql_int(ready, 0), due_ms = sql_int(ready, 1);

                if (due_ms && due_ms <= s->now_ms) {
                        expired = message;
                        break;
                }
                r = line_take_place(s, l, &t);
                if (r > 0)
                        r = line_grant(s, t, message);
                if (r <= 0)
                        break;
                r = sql_next(&s->db, ready);
        }
        sql_end(ready);
        if (r >= 0)
                r = lease_granted(s, from);
        if (r >= 0 && expired)
                r = message_die(s, l, expired, "expired");
        return r < 0 ? r : expired != 0;
}

/* The oldest go first. */
static int shorten(store *s, line *l)
{
        int64_t ready = 0, message;
        int r = store_ask(s, MESSAGES_READY_COUNT, "i", l->queue, &ready);

        for (; ready > l->policy.length_max && r >= 0; ready--) {
                r = store_ask(s, MESSAGES_READY, "i", l->queue, &message);
                if (r > 0)
                        r = message_die(s, l, message, "maxlen");
        }
        return r < 0 ? r : 0;
}

static int settle_line(store *s, line *l)
{
        int r = l->disturbed ? forget_takers(s, l) : 0; /* places may have become free */

        if (l->disturbed && r >= 0)
                do
                        r = give_out(s, l);
                while (r > 0);
        l->disturbed = false;
        if (l->grown && r >= 0)
                r = shorten(s, l);
        l->grown = false;
        return r;
}

/* A message that leaves one queue may come to another, so this ends when a round finds nothing to do. */
int lines_settle(store *s)
{
        bool busy;

        do {
                busy = false;
                for (size_t i = 0; i < CEL__TABLE_BUCKETS(s->lines); i++)
                        cel__list_for_each (node, &s->lines[i]) {
                                line *l = cel__container(node, line, node);

                                if (!l->disturbed && !l->grown)
                                        continue;
                                int r = settle_line(s, l);
                                if (r < 0)
                                        return r;
                                busy = true;
                        }
        } while (busy);
        for (size_t i = 0; i < CEL__TABLE_BUCKETS(s->lines); i++)
                cel__list_for_each (node, &s->lines[i]) {
                        int r = forget_takers(s, cel__container(node, line, node));

                        if (r < 0)
                                return r;
                }
        return 0;
}
