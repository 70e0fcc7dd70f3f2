/* SPDX-License-Identifier: Apache-2.0 */
#include "instances.h"

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { QUERIES_MAX = 1000, NAME_BYTES = 100, KEY_BYTES = 250 };

struct instances {
        const char *host;     /* borrowed */
        cel_memcached *cache; /* NULL: there is none */
        sqlite3 *database;
        cel_pool *thread; /* for SQLite, which blocks */
};

/* On the heap: whoever has asked may give up before the thread is done with it. */
typedef struct query {
        sqlite3 *database;
        const char *sql;
        char name[NAME_BYTES], state[STATE_BYTES];
        char why[100];
        int number;
} query;

static int run_query(void *arg)
{
        query *q = arg;
        sqlite3_stmt *statement = NULL;

        sqlite3_prepare_v2(q->database, q->sql, -1, &statement, NULL);
        sqlite3_bind_text(statement, 1, q->name, -1, SQLITE_STATIC);
        sqlite3_bind_text(statement, 2, q->state, -1, SQLITE_STATIC);
        int r = sqlite3_step(statement);
        if (r == SQLITE_ROW) {
                q->number = sqlite3_column_int(statement, 0);
                snprintf(q->state, sizeof(q->state), "%s", sqlite3_column_text(statement, 1));
        } else if (r != SQLITE_DONE) {
                snprintf(q->why, sizeof(q->why), "%s", sqlite3_errmsg(q->database));
        }
        sqlite3_finalize(statement);
        return r == SQLITE_ROW || r == SQLITE_DONE ? 0 : CEL_EIO;
}

/* Returns the number in the first row, or 0. `state` goes in, and what the row has comes out. */
static int ask(cel_ctx *ctx, instances *s, const char *sql, const char *name, char state[STATE_BYTES])
{
        query *q = calloc(1, sizeof(*q));
        int result;

        if (!q)
                return cel_fail(ctx, CEL_ENOMEM, "no memory for a query");
        q->database = s->database;
        q->sql = sql;
        snprintf(q->name, sizeof(q->name), "%s", name);
        snprintf(q->state, sizeof(q->state), "%s", state);
        int r = cel_offload(ctx, s->thread, run_query, q, free, &result);
        if (r < 0)
                return r;
        r = result < 0 ? cel_fail(ctx, result, "the database: %s", q->why) : q->number;
        memcpy(state, q->state, STATE_BYTES);
        free(q);
        return r;
}

static const char *key_of(const instances *s, const char *name, char key[KEY_BYTES])
{
        snprintf(key, KEY_BYTES, "%s.%s", s->host, name);
        return key;
}

static int change(cel_ctx *ctx, instances *s, const char *sql, const char *name, const char *state)
{
        char key[KEY_BYTES], copy[STATE_BYTES];

        snprintf(copy, sizeof(copy), "%s", state);
        int r = ask(ctx, s, sql, name, copy);
        if (r >= 0 && s->cache)
                cel_memcached_delete(ctx, s->cache, key_of(s, name, key));
        return r;
}

int instances_put(cel_ctx *ctx, instances *s, const char *name, const char *state)
{
        return change(ctx, s, "REPLACE INTO instances VALUES (?, ?)", name, state);
}

int instances_remove(cel_ctx *ctx, instances *s, const char *name)
{
        return change(ctx, s, "DELETE FROM instances WHERE name = ?", name, "");
}

int instances_count(cel_ctx *ctx, instances *s)
{
        return ask(ctx, s, "SELECT count(*), '' FROM instances", "", (char[STATE_BYTES]){0});
}

int instances_get(cel_ctx *ctx, instances *s, const char *name, char state[STATE_BYTES])
{
        cel_auto_free cel_memcached_value *cached = NULL;
        char key[KEY_BYTES];

        key_of(s, name, key);
        if (s->cache && cel_memcached_get(ctx, s->cache, key, &cached) > 0) {
                snprintf(state, STATE_BYTES, "%s", cached->data);
                return 1;
        }
        int r = ask(ctx, s, "SELECT 1, state FROM instances WHERE name = ?", name, strcpy(state, ""));
        if (r > 0 && s->cache)
                cel_memcached_set(ctx, s->cache, key, state, strlen(state), 0);
        return r;
}

instances *instances_free(instances *s)
{
        if (!s)
                return NULL;
        cel_pool_free(s->thread);
        cel_memcached_free(s->cache);
        sqlite3_close(s->database);
        free(s);
        return NULL;
}

int instances_open(cel_ctx *ctx, const char *database, const char *memcached, const char *host,
                   instances **ret_instances)
{
        instances *s = calloc(1, sizeof(*s));

        if (!s)
                return cel_fail(ctx, CEL_ENOMEM, "no memory for instances");
        s->host = host;
        int r = cel_pool_new(cel_ctx_runtime(ctx), "database", 1, QUERIES_MAX, &s->thread);
        if (r >= 0 && memcached)
                r = cel_memcached_open(ctx, &(cel_memcached_options){.servers = memcached}, &s->cache);
        if (r >= 0 && sqlite3_open(database, &s->database) != SQLITE_OK)
                r = cel_fail(ctx, CEL_EIO, "%s cannot be opened", database);
        if (r >= 0)
                r = ask(ctx, s, "CREATE TABLE IF NOT EXISTS instances (name TEXT PRIMARY KEY, state TEXT)",
                        "", (char[STATE_BYTES]){0});
        if (r < 0) {
                instances_free(s);
                return r;
        }
        *ret_instances = s;
        return 0;
}
