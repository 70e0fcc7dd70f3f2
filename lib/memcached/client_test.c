/* SPDX-License-Identifier: Apache-2.0
 *
 * How the client handles misbehaving servers. The server here is a fake that returns each key as its value.
 * tests/functional/test_memcached.py uses the real memcached. */
#include "base/sanitizers.h"
#include "fixture.h"
#include "test.h"

#include <celadon/celadon.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#ifdef CEL__TSAN
enum { CROWD = 200 }; /* it takes 6 ms for each task */
#else
enum { CROWD = 1000 };
#endif
enum { MANY = 1000, SILENT_MS = 1000, RETRY_MS = 1000 };

typedef struct world {
        fixture f;
        char path[64];
        cel_listener *listener;
        const char *version; /* NULL: the server never responds */
        const char *says;    /* the response to any request, followed by a close; NULL: normal responses */
        cel_event *speaks;
        unsigned connections, connections_most, connected_n, deleted_n;
        cel_memcached *cache;
} world;

/* --- The server ------------------------------------------------------------------------------- */

static int answer(cel_ctx *ctx, world *w, cel_stream *stream, const char *line)
{
        char key[300], text[400];

        if (!w->version)
                return 0;
        if (strcmp(line, "version") == 0) {
                snprintf(text, sizeof(text), "VERSION %s\r\n", w->version);
                return cel_stream_write_all(ctx, stream, text, strlen(text));
        }
        int r = cel_event_wait(ctx, w->speaks);
        if (r < 0)
                return r;
        if (w->says) {
                cel_stream_write_all(ctx, stream, w->says, strlen(w->says));
                return CEL_ECLOSED;
        }
        if (strncmp(line, "md ", 3) == 0) {
                w->deleted_n++;
                return cel_stream_write_all(ctx, stream, "HD\r\n", 4);
        }
        CHECK_INT(sscanf(line, "mg %299s", key), 1);
        snprintf(text, sizeof(text), "VA %zu f7 c8\r\n%s\r\n", strlen(key), key);
        return cel_stream_write_all(ctx, stream, text, strlen(text));
}

typedef struct guest {
        world *w;
        cel_stream *stream;
} guest;

static int serve(cel_ctx *ctx, void *arg)
{
        guest g = *(guest *)arg;
        int r = 1;

        free(arg);
        g.w->connected_n++;
        if (++g.w->connections > g.w->connections_most)
                g.w->connections_most = g.w->connections;
        while (r > 0) {
                cel_auto_free char *line = NULL;

                r = cel_stream_read_line(ctx, g.stream, 400, &line);
                if (r > 0 && (r = answer(ctx, g.w, g.stream, line)) == 0)
                        r = 1;
        }
        g.w->connections--;
        cel_stream_unref(g.stream);
        return 0;
}

static int accept_all(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);

        while (r >= 0) {
                guest *g = calloc(1, sizeof(*g));

                g->w = w;
                r = cel_accept(ctx, w->listener, &g->stream);
                if (r >= 0)
                        r = cel_spawn(ctx, scope, "guest", serve, g, NULL);
                else
                        free(g);
        }
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        return 0;
}

static int listen_here(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_unix_listen(ctx, w->path, &w->listener);
}

static void start_server(world *w)
{
        CHECK_RESULT(fixture_spawn(&w->f, "listen", listen_here, w), 0);
        fixture_spawn(&w->f, "server", accept_all, w);
}

static void stop_server(world *w)
{
        cel_listener_close(w->listener);
        w->listener = cel_listener_unref(w->listener);
        fixture_settle(&w->f);
}

/* --- The client ------------------------------------------------------------------------------- */

static int open_cache(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return cel_memcached_open(ctx,
                                  &(cel_memcached_options){.servers = w->path,
                                                           .connections_max = 2,
                                                           .silent_ms_max = SILENT_MS,
                                                           .retry_ms = RETRY_MS,
                                                           .value_bytes_max = 1000},
                                  &w->cache);
}

static void world_init(world *w)
{
        static unsigned n;

        *w = (world){.f = fixture_new(), .version = "1.6.18"};
        snprintf(w->path, sizeof(w->path), "/tmp/celadon-memcached-test-%d-%u", (int)getpid(), n++);
        CHECK_INT(cel_event_new(&w->speaks), 0);
        cel_event_set(w->speaks);
        start_server(w);
        CHECK_RESULT(fixture_spawn(&w->f, "open", open_cache, w), 0);
}

static void world_fini(world *w)
{
        cel_memcached_free(w->cache);
        if (w->listener)
                stop_server(w);
        fixture_free(&w->f);
        cel_event_free(w->speaks);
}

/* A task that gets one key; its result is 1 only if the value is that key's. */
typedef struct getter {
        world *w;
        char key[32];
        int64_t within_ms; /* 0: no deadline */
        char text[300];    /* of the error */
        cel_task *task;
} getter;

static int get(cel_ctx *ctx, void *arg)
{
        getter *g = arg;
        cel_auto_free cel_memcached_value *value = NULL;
        CEL_WITHIN_MS(ctx, g->within_ms ? g->within_ms : INT64_MAX);

        int r = cel_memcached_get(ctx, g->w->cache, g->key, &value);
        if (r < 0)
                snprintf(g->text, sizeof(g->text), "%s", cel_ctx_error_text(ctx, r));
        if (r > 0 && (strcmp(value->data, g->key) != 0 || value->flags != 7 || value->cas != 8))
                return CEL_EDECODE;
        return r;
}

static void begin(getter *g, world *w, const char *key, int64_t within_ms)
{
        *g = (getter){.w = w, .within_ms = within_ms};
        snprintf(g->key, sizeof(g->key), "%s", key);
        g->task = fixture_spawn(&w->f, key, get, g);
}

/* Get a key now; the clock does not move. */
static int get_now(world *w, const char *key, char text[300])
{
        getter g;

        begin(&g, w, key, 0);
        CHECK(cel_future_done(cel_task_future(g.task)));
        if (text)
                memcpy(text, g.text, 300);
        return cel_task_future(g.task)->status;
}

/* --- Order ------------------------------------------------------------------------------------ */

TEST(a_request_that_is_cancelled_leaves_the_others_their_answers)
{
        world w;
        getter g[5];

        world_init(&w);
        cel_event_clear(w.speaks);
        for (int i = 0; i < 5; i++)
                begin(&g[i], &w, (const char *[]){"a", "bb", "ccc", "dddd", "eeeee"}[i], i == 3 ? 10 : 0);
        cel_task_cancel(g[0].task);
        cel_task_cancel(g[2].task);
        fixture_advance_ms(&w.f, 10);
        CHECK_RESULT(g[0].task, CEL_ECANCELED);
        CHECK_RESULT(g[2].task, CEL_ECANCELED);
        CHECK_RESULT(g[3].task, CEL_ETIMEDOUT);
        CHECK_STR(g[3].text, "no response from memcached: deadline passed");
        cel_event_set(w.speaks);
        fixture_settle(&w.f);
        CHECK_RESULT(g[1].task, 1);
        CHECK_RESULT(g[4].task, 1);
        CHECK_INT(get_now(&w, "later", NULL), 1);
        CHECK_INT(w.connected_n, 1);
        world_fini(&w);
}

typedef struct storm {
        world *w;
        fixture_random random;
        unsigned begun, hits, given_up;
} storm;

/* Get one key after the other, each with a deadline of its own. */
static int get_in_storm(cel_ctx *ctx, void *arg)
{
        storm *s = arg;
        int r = 0;

        while (s->begun < MANY) {
                getter g = {.w = s->w, .within_ms = 1 + fixture_random_below(&s->random, 5)};

                snprintf(g.key, sizeof(g.key), "key-%u", s->begun++);
                r = get(ctx, &g);
                if (r != 1 && r != CEL_ETIMEDOUT)
                        return cel_fail(ctx, CEL_EDECODE, "%s: %d", g.key, r);
                s->hits += r == 1;
                s->given_up += r != 1;
        }
        return 0;
}

TEST(nobody_gets_the_answer_of_another_however_many_give_up)
{
        enum { TASKS = 40 };
        world w;
        cel_task *tasks[TASKS];

        world_init(&w);
        storm s = {.w = &w, .random = fixture_random_new()};
        cel_event_clear(w.speaks);
        for (int i = 0; i < TASKS; i++)
                tasks[i] = fixture_spawn(&w.f, "get", get_in_storm, &s);
        while (cel_scope_tasks(w.f.scope) > 1) { /* the server's goes on */
                (fixture_random_below(&s.random, 2) ? cel_event_set : cel_event_clear)(w.speaks);
                fixture_advance_ms(&w.f, 1);
        }
        for (int i = 0; i < TASKS; i++)
                CHECK_RESULT(tasks[i], 0);
        CHECK(s.hits > 0 && s.given_up > 0);
        world_fini(&w);
}

/* --- The pool --------------------------------------------------------------------------------- */

typedef struct crowd {
        world *w;
        unsigned n, hits;
} crowd;

static int get_one_of_many(cel_ctx *ctx, void *arg)
{
        crowd *c = arg;
        getter g = {.w = c->w};

        snprintf(g.key, sizeof(g.key), "key-%u", c->n++);
        int r = get(ctx, &g);
        c->hits += r == 1;
        return r;
}

static int get_many(cel_ctx *ctx, void *arg)
{
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);

        for (int i = 0; i < CROWD && r >= 0; i++)
                r = cel_spawn(ctx, scope, "one", get_one_of_many, arg, NULL);
        int closed = cel_scope_close(ctx, scope);
        return r < 0 ? r : closed;
}

TEST(a_thousand_tasks_share_as_many_connections_as_they_may)
{
        world w;
        crowd c = {.w = &w};

        world_init(&w);
        fixture_wait(&w.f, fixture_spawn(&w.f, "many", get_many, &c));
        CHECK_INT(c.hits, CROWD);
        CHECK_INT(w.connections_most, 2);
        world_fini(&w);
}

TEST(who_waits_for_a_place_waits_no_longer_than_the_deadline)
{
        world w;
        crowd c = {.w = &w};
        getter late;

        world_init(&w);
        cel_event_clear(w.speaks);
        cel_task *many = fixture_spawn(&w.f, "many", get_many, &c);
        begin(&late, &w, "late", 10);
        fixture_advance_ms(&w.f, 10);
        CHECK_RESULT(late.task, CEL_ETIMEDOUT);
        CHECK_STR(late.text, "no connection to memcached was available: deadline passed");
        cel_event_set(w.speaks);
        fixture_wait(&w.f, many);
        CHECK_INT(c.hits, CROWD);
        world_fini(&w);
}

/* --- Servers that fail ------------------------------------------------------------------------ */

TEST(a_server_that_hangs_costs_one_timeout)
{
        world w;
        getter g[5];
        char expected[300];

        world_init(&w);
        CHECK_INT(get_now(&w, "key", NULL), 1);
        cel_event_clear(w.speaks);
        w.version = NULL;
        for (int i = 0; i < 5; i++)
                begin(&g[i], &w, "key", 0);
        fixture_advance_ms(&w.f, SILENT_MS - 1);
        CHECK_PENDING(g[0].task);
        fixture_advance_ms(&w.f, 1);
        snprintf(expected, sizeof(expected), "memcached %s has not responded for %d ms (silent_ms_max)",
                 w.path, SILENT_MS);
        for (int i = 0; i < 5; i++) {
                CHECK_RESULT(g[i].task, CEL_ETIMEDOUT);
                CHECK_STR(g[i].text, expected);
        }
        for (int i = 0; i < 40; i++) {
                CHECK_INT(get_now(&w, "key", NULL), CEL_ECONNECT);
                fixture_advance_ms(&w.f, 250);
        }
        CHECK(w.connected_n > 3 && w.connected_n < 10);
        CHECK_INT(w.connections_most, 1);

        w.version = "1.6.18";
        cel_event_set(w.speaks);
        fixture_advance_ms(&w.f, SILENT_MS);
        fixture_advance_ms(&w.f, 2 * RETRY_MS);
        CHECK_INT(get_now(&w, "key", NULL), 1);
        world_fini(&w);
}

TEST(more_requests_give_a_server_that_hangs_no_more_time)
{
        world w;
        getter g[5];

        world_init(&w);
        CHECK_INT(get_now(&w, "key", NULL), 1);
        cel_event_clear(w.speaks);
        for (int i = 0; i < 5; i++) {
                begin(&g[i], &w, "key", 0);
                fixture_advance_ms(&w.f, SILENT_MS / 5);
        }
        for (int i = 0; i < 5; i++)
                CHECK_RESULT(g[i].task, CEL_ETIMEDOUT);
        world_fini(&w);
}

/* Get a key at the time when the server would count as silent, had it not responded to the previous request. */
static int get_late(cel_ctx *ctx, void *arg)
{
        int r = cel_sleep_ms(ctx, SILENT_MS);

        return r < 0 ? r : get(ctx, arg);
}

TEST(a_server_that_had_nothing_to_answer_was_not_silent)
{
        world w;
        getter late = {.w = &w, .key = "late"};

        world_init(&w);
        late.task = fixture_spawn(&w.f, "late", get_late, &late);
        CHECK_INT(get_now(&w, "key", NULL), 1);
        fixture_advance_ms(&w.f, SILENT_MS);
        CHECK_RESULT(late.task, 1);
        CHECK_INT(w.connected_n, 1);
        world_fini(&w);
}

TEST(all_who_find_a_server_away_wait_for_the_same_attempt)
{
        world w;
        getter g[5];

        world_init(&w);
        w.version = NULL;
        for (int i = 0; i < 5; i++) {
                begin(&g[i], &w, "key", 0);
                fixture_advance_ms(&w.f, 100);
        }
        fixture_advance_ms(&w.f, SILENT_MS - 500);
        for (int i = 0; i < 5; i++)
                CHECK_RESULT(g[i].task, CEL_ECONNECT);
        CHECK_INT(w.connected_n, 1);
        world_fini(&w);
}

TEST(a_server_that_is_away_is_asked_by_one_connection_now_and_then)
{
        world w;
        char text[300];

        world_init(&w);
        CHECK_INT(get_now(&w, "key", NULL), 1);
        stop_server(&w);
        CHECK_INT(get_now(&w, "key", text), CEL_ECONNECT);
        CHECK(strstr(text, "No such file") || strstr(text, "refused"));
        start_server(&w);
        CHECK_INT(get_now(&w, "key", NULL), CEL_ECONNECT);
        fixture_advance_ms(&w.f, RETRY_MS / 2 - 1);
        CHECK_INT(w.connected_n, 1);
        fixture_advance_ms(&w.f, RETRY_MS + 1);
        CHECK_INT(w.connected_n, 2);
        CHECK_INT(get_now(&w, "key", NULL), 1);
        CHECK_INT(w.connected_n, 2);
        world_fini(&w);
}

/* Check the result of a request to which the server responds with `words`, and then closes the connection. */
static void check_last_words(const char *words, int expected, const char *expected_text)
{
        world w;
        char text[300];

        world_init(&w);
        w.says = words;
        CHECK_INT(get_now(&w, "key", text), expected);
        if (!strstr(text, expected_text))
                fail_msg("\"%s\" has no \"%s\"", text, expected_text);
        w.says = NULL;
        CHECK_INT(get_now(&w, "key", NULL), 1);
        world_fini(&w);
}

TEST(a_connection_that_ends_is_told_and_replaced)
{
        check_last_words("", CEL_EUNKNOWN, "the server closed the connection");
        check_last_words("VA 100 f0 c1\r\nhalf of", CEL_EUNKNOWN, "the server closed the connection");
}

TEST(what_makes_no_sense_ends_the_connection)
{
        check_last_words("nonsense\r\n", CEL_EPROTO, "unexpected response \"nonsense\"");
        check_last_words("HD\r\n", CEL_EPROTO, "unexpected response \"HD\"");
        check_last_words("ERROR\r\n", CEL_EPROTO, "unexpected response \"ERROR\"");
        check_last_words("CLIENT_ERROR bad data chunk\r\n", CEL_EPROTO, "bad data chunk");
        check_last_words("VA 3 f0 c1\r\ntoo long\r\n", CEL_EPROTO, "unexpected response \"VA 3 f0 c1\"");
        check_last_words("VA -1 f0 c1\r\n", CEL_EPROTO, "unexpected response");
}

TEST(a_server_that_refuses_is_quoted)
{
        check_last_words("SERVER_ERROR out of memory\r\n", CEL_EREMOTE, "SERVER_ERROR out of memory");
}

TEST(a_value_that_is_too_big_is_passed_over)
{
        char words[1200];

        snprintf(words, sizeof(words), "VA 1001 f0 c1\r\n%1001d\r\n", 0);
        check_last_words(words, CEL_ETOOBIG, "the value of \"key\" has 1001 bytes");
}

TEST(a_server_without_todays_meta_commands_is_named)
{
        world w;
        char text[300];

        world_init(&w);
        w.version = "1.6.9";
        CHECK_INT(get_now(&w, "key", text), CEL_EVERSION);
        CHECK(strstr(text, "memcached 1.6.9 is too old"));
        w.version = "some proxy";
        fixture_advance_ms(&w.f, 2 * RETRY_MS);
        CHECK_INT(get_now(&w, "key", text), 1);
        world_fini(&w);
}

/* --- Bad input -------------------------------------------------------------------------------- */

typedef struct attempt {
        world *w;
        const cel_memcached_options *options;
        cel_memcached_request *request;
        char text[512];
} attempt;

static int try_options(cel_ctx *ctx, void *arg)
{
        attempt *a = arg;
        cel_auto(cel_memcached) *cache = NULL;
        int r = cel_memcached_open(ctx, a->options, &cache);

        snprintf(a->text, sizeof(a->text), "%s", cel_ctx_error_text(ctx, r));
        return r;
}

static void check_options(const cel_memcached_options *options, const char *expected)
{
        fixture f = fixture_new();
        attempt a = {.options = options};

        CHECK_RESULT(fixture_spawn(&f, "open", try_options, &a), expected ? CEL_EINVAL : 0);
        if (expected && !strstr(a.text, expected))
                fail_msg("\"%s\" has no \"%s\"", a.text, expected);
        fixture_free(&f);
}

TEST(options_that_cannot_be_are_named)
{
        char long_name[1000];

        memset(long_name, 'x', sizeof(long_name));
        long_name[sizeof(long_name) - 1] = '\0';
        check_options(&(cel_memcached_options){.servers = "a,b:1,[::1],[::1]:2,/run/m,unix:/m,inet6:[::1]:3"},
                      NULL);
        check_options(&(cel_memcached_options){.servers = " a , b "}, NULL);
        check_options(&(cel_memcached_options){.servers = ""}, "the list has an empty entry");
        check_options(&(cel_memcached_options){.servers = "a,,b"}, "the list has an empty entry");
        check_options(&(cel_memcached_options){.servers = "a b"}, "\"a b\": the entry contains a space");
        check_options(&(cel_memcached_options){.servers = "::1"}, "\"::1\": an IPv6 address needs brackets");
        check_options(&(cel_memcached_options){.servers = "fe80:0:0:1"}, "an IPv6 address needs brackets");
        check_options(&(cel_memcached_options){.servers = "a:1:x"},
                      "the weight must be a number from 1 to 65535");
        check_options(&(cel_memcached_options){.servers = "[::1]:1:0"},
                      "the weight must be a number from 1 to 65535");
        check_options(&(cel_memcached_options){.servers = "a:1:2"}, "only the placement KETAMA_WEIGHTED");
        check_options(&(cel_memcached_options){.servers = "a:1:2,[::1]:1:3",
                                               .placement = CEL_MEMCACHED_KETAMA_WEIGHTED},
                      NULL);
        check_options(&(cel_memcached_options){.username = "u"},
                      "username and password: set both or neither");
        check_options(&(cel_memcached_options){.username = "u", .password = "a b"}, "without spaces");
        check_options(&(cel_memcached_options){.servers = "[::1"}, "the bracket is not closed");
        check_options(&(cel_memcached_options){.servers = "a,b:x"}, "\"b:x\": the port must be a number");
        check_options(&(cel_memcached_options){.servers = "a:65536"}, "the port must be a number");
        check_options(&(cel_memcached_options){.servers = ":1"}, "the host name is missing");
        check_options(&(cel_memcached_options){.servers = long_name}, "the entry is too long");
        check_options(&(cel_memcached_options){.connections_max = 65}, "1 to 64, not 65");
        check_options(&(cel_memcached_options){.silent_ms_max = -1}, "silent_ms_max");
        check_options(&(cel_memcached_options){.value_bytes_max = 63}, "value_bytes_max");
        check_options(&(cel_memcached_options){.placement = (cel_memcached_placement)9},
                      "9 is not a valid value");
}

static int try_request(cel_ctx *ctx, void *arg)
{
        attempt *a = arg;
        int r = cel_memcached_send(ctx, a->w->cache, a->request, 1);

        snprintf(a->text, sizeof(a->text), "%s", cel_ctx_error_text(ctx, r));
        return r;
}

static void check_refused(world *w, cel_memcached_request request, int expected, const char *expected_text)
{
        attempt a = {.w = w, .request = &request};

        CHECK_RESULT(fixture_spawn(&w->f, "request", try_request, &a), expected);
        if (!strstr(a.text, expected_text))
                fail_msg("\"%s\" has no \"%s\"", a.text, expected_text);
}

TEST(requests_that_no_server_takes_are_not_sent)
{
        world w;
        char key[252];

        world_init(&w);
        memset(key, 'k', 251);
        key[251] = '\0';
        check_refused(&w, (cel_memcached_request){.key = key}, CEL_EINVAL,
                      "must have 1 to 250 bytes, not 251");
        check_refused(&w, (cel_memcached_request){.key = ""}, CEL_EINVAL, "must have 1 to 250 bytes, not 0");
        key[187] = '\0';
        key[100] = ' ';
        key[10] = '\n';
        check_refused(&w, (cel_memcached_request){.key = key}, CEL_EINVAL,
                      "must have 1 to 186 bytes if there are spaces");
        check_refused(&w,
                      (cel_memcached_request){
                              .command = CEL_MEMCACHED_ADD, .key = "k", .data = "", .data_bytes = 1001},
                      CEL_ETOOBIG, "has 1001 bytes, more than value_bytes_max");
        check_refused(&w, (cel_memcached_request){.command = (cel_memcached_command)99, .key = "k"},
                      CEL_EINVAL, "no command 99");
        CHECK_INT(w.connected_n, 0);
        world_fini(&w);
}

TEST(a_value_that_cannot_be_set_leaves_no_older_one)
{
        world w;

        world_init(&w);
        check_refused(&w,
                      (cel_memcached_request){
                              .command = CEL_MEMCACHED_SET, .key = "a\nb", .data = "", .data_bytes = 1001},
                      CEL_ETOOBIG, "the value of \"a b\" has 1001 bytes, more than value_bytes_max");
        CHECK_INT(w.deleted_n, 1);
        world_fini(&w);
}
