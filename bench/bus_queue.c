/* SPDX-License-Identifier: Apache-2.0
 *
 * Messages through a queue that is a file: each is put in, taken out, and deleted, in transactions of their own.
 *
 *     bus_queue celadon URL MESSAGES IN-FLIGHT     published by as many tasks, consumed and acknowledged by one
 *     bus_queue sqlite FILE MESSAGES IN-FLIGHT     the least that SQLite has to do for that: so many rows in a transaction
 *     bus_queue publish FILE SECONDS IN-FLIGHT     only published, with the default durability
 *     bus_queue fill URL QUEUES MESSAGES           declare queues, and put messages into the first that nobody takes
 *
 * Prints messages a second. */
#include <celadon/celadon.h>

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { BODY_BYTES = 500, WARM_UP = 3500 /* messages, as in durable_publishers.py */ };

typedef struct run {
        char **argv; /* from the URL on */
        cel_transport *bus;
        long messages, sent;
        int in_flight;
        double until; /* the end of `publish`; 0: none */
        char queue[64];
} run;

static char body[BODY_BYTES];

static double seconds_now(void)
{
        struct timespec now;

        clock_gettime(CLOCK_MONOTONIC, &now);
        return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* --- Celadon ---------------------------------------------------------------------------------- */

static int publish(cel_ctx *ctx, void *arg)
{
        run *r = arg;
        cel_message message = {.routing_key = r->queue, .body = body, .body_bytes = sizeof(body)};
        int result = 0;

        while (result >= 0 && (r->until > 0 ? seconds_now() < r->until : r->sent < r->messages)) {
                r->sent++;
                result = cel_publish(ctx, r->bus, &message, CEL_PUBLISH_MANDATORY);
        }
        return result;
}

static int consume(cel_ctx *ctx, cel_consumer *consumer, long messages)
{
        cel_delivery *delivery;

        for (long i = 0; i < messages; i++) {
                int r = cel_consumer_receive(ctx, consumer, &delivery);

                if (r < 0)
                        return r;
                cel_delivery_settle(delivery, CEL_SETTLE_ACK);
        }
        return 0;
}

static int through_celadon(cel_ctx *ctx, run *r, cel_transport *far)
{
        const cel_queue queue = {.name = r->queue, .durable = true, .expires_ms = 1000};
        const cel_consumer_options options = {.queue = &queue, .prefetch = 2 * (unsigned)r->in_flight};
        cel_consumer *consumer;
        cel_scope *scope;
        int result = cel_consumer_open(ctx, far, &options, &consumer);

        if (result >= 0)
                result = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);
        if (result < 0)
                return result;
        double begun = seconds_now();
        for (int i = 0; i < r->in_flight && result >= 0; i++)
                result = cel_spawn(ctx, scope, "publisher", publish, r, NULL);
        if (result >= 0)
                result = consume(ctx, consumer, r->messages);
        printf("%.0f\n", (double)r->messages / (seconds_now() - begun));
        cel_scope_close(ctx, scope);
        cel_consumer_close(ctx, consumer);
        return result;
}

/* With a transport for each side, as two processes would have. */
static int run_celadon(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_transport) *near = NULL, *far = NULL;
        run *r = arg;
        int result = cel_transport_open(ctx, r->argv[0], &near);

        if (result >= 0)
                result = cel_transport_open(ctx, r->argv[0], &far);
        r->bus = near;
        snprintf(r->queue, sizeof(r->queue), "bench-%d", (int)getpid());
        return result < 0 ? result : through_celadon(ctx, r, far);
}

static int publish_for_seconds(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_transport) *bus = NULL;
        run *r = arg;
        cel_queue_state state;
        cel_scope *scope;
        char url[4096];

        snprintf(url, sizeof(url), "bus://%s", r->argv[0]);
        snprintf(r->queue, sizeof(r->queue), "bench");
        int result = cel_transport_open(ctx, url, &bus);
        if (result >= 0)
                result = cel_transport_declare_queue(ctx, bus,
                                                     &(cel_queue){.name = r->queue, .durable = true});
        r->bus = bus;
        r->messages = WARM_UP;
        if (result >= 0)
                result = publish(ctx, r);
        if (result >= 0)
                result = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);
        if (result < 0)
                return result;
        double begun = seconds_now();
        r->until = begun + atof(r->argv[1]);
        for (int i = 0; i < r->in_flight && result >= 0; i++)
                result = cel_spawn(ctx, scope, "publisher", publish, r, NULL);
        int closed = cel_scope_close(ctx, scope);
        printf("%.0f\n", (double)(r->sent - WARM_UP) / (seconds_now() - begun));
        if (result < 0 || closed < 0)
                return result < 0 ? result : closed;
        result = cel_transport_inspect_queue(ctx, bus, r->queue, &state);
        return result >= 0 && state.messages != r->sent ? cel_fail(ctx, CEL_EIO, "messages are missing")
                                                        : result;
}

static int fill(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_transport) *bus = NULL;
        run *r = arg;
        cel_scope *scope;
        int result = cel_transport_open(ctx, r->argv[0], &bus);

        r->bus = bus;
        for (long i = 0; i < atol(r->argv[1]) && result >= 0; i++) {
                snprintf(r->queue, sizeof(r->queue), "filled-%ld", i);
                result = cel_transport_declare_queue(ctx, bus,
                                                     &(cel_queue){.name = r->queue,
                                                                  .exchange = "filled",
                                                                  .binding_key = r->queue,
                                                                  .durable = true});
        }
        if (result >= 0)
                result = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);
        for (int i = 0; i < 512 && result >= 0; i++)
                result = cel_spawn(ctx, scope, "publisher", publish, r, NULL);
        return result < 0 ? result : cel_scope_close(ctx, scope);
}

/* --- SQLite alone ----------------------------------------------------------------------------- */

static void must(sqlite3 *db, int r)
{
        if (r == SQLITE_OK || r == SQLITE_DONE)
                return;
        fprintf(stderr, "bus_queue: %s\n", sqlite3_errmsg(db));
        exit(1);
}

static void do_rows(sqlite3 *db, sqlite3_stmt *statement, long from, long n)
{
        must(db, sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL));
        for (long i = from; i < from + n; i++) {
                must(db, sqlite3_bind_int64(statement, 1, i));
                while (sqlite3_step(statement) == SQLITE_ROW)
                        if (sqlite3_column_bytes(statement, 0) != BODY_BYTES)
                                exit(1);
                must(db, sqlite3_reset(statement));
        }
        must(db, sqlite3_exec(db, "COMMIT", NULL, NULL, NULL));
}

static void run_sqlite(const run *r)
{
        sqlite3_stmt *put, *get, *drop;
        sqlite3 *db;

        must(NULL, sqlite3_open(r->argv[0], &db));
        must(db,
             sqlite3_exec(
                     db,
                     "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;"
                     "CREATE TABLE IF NOT EXISTS messages(id INTEGER PRIMARY KEY, queue INTEGER, body BLOB);"
                     "CREATE INDEX IF NOT EXISTS by_queue ON messages(queue, id)",
                     NULL, NULL, NULL));
        must(db, sqlite3_prepare_v2(db, "INSERT INTO messages VALUES(?, 1, zeroblob(500))", -1, &put, NULL));
        must(db, sqlite3_prepare_v2(db, "SELECT body FROM messages WHERE id = ?", -1, &get, NULL));
        must(db, sqlite3_prepare_v2(db, "DELETE FROM messages WHERE id = ?", -1, &drop, NULL));
        double begun = seconds_now();
        for (long i = 1; i <= r->messages; i += r->in_flight) {
                do_rows(db, put, i, r->in_flight);
                do_rows(db, get, i, r->in_flight);
                do_rows(db, drop, i, r->in_flight);
        }
        printf("%.0f\n", (double)r->messages / (seconds_now() - begun));
        sqlite3_finalize(put);
        sqlite3_finalize(get);
        sqlite3_finalize(drop);
        sqlite3_close(db);
}

int main(int argc, char **argv)
{
        run r = {.argv = argv + 2};

        if (argc != 5) {
                fputs("usage: bus_queue celadon|sqlite|publish|fill URL-OR-FILE MESSAGES IN-FLIGHT\n",
                      stderr);
                return 64;
        }
        if (strcmp(argv[1], "fill") == 0) {
                r.messages = atol(argv[4]);
                return cel_main(fill, &r);
        }
        r.messages = atol(argv[3]);
        r.in_flight = atoi(argv[4]);
        if (strcmp(argv[1], "celadon") == 0)
                return cel_main(run_celadon, &r);
        if (strcmp(argv[1], "publish") == 0)
                return cel_main(publish_for_seconds, &r);
        run_sqlite(&r);
        return 0;
}
