/* SPDX-License-Identifier: Apache-2.0
 *
 * A route with batches and its API, for unit tests. */
#ifndef CELADON_BRIDGE_TEST_BATCH_H
#define CELADON_BRIDGE_TEST_BATCH_H

#include "bridge/request/target.h"
#include "bridge/route/batch.h"
#include "bridge/route/retry.h"
#include "fixture.h"
#include "stub_api.h"
#include "test.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

enum { EVENTS_MAX = 32 };

struct world;

typedef struct event {
        struct world *world;
        char key[16], body[64];
        cel_message raw;
        cel_notification notification;
        bridge_delivery d;
        bridge_outcome outcome;
        cel_task *task;
} event;

typedef struct world {
        fixture f;
        stub_api api;
        int statuses[8];     /* of the answers, in their order; 0: other_status */
        int other_status;    /* 0: 200 */
        bool rejoins;        /* an event that a split has left unsent makes its next attempt immediately */
        const char *headers; /* of each response; NULL: a JSON content type */
        const char *body;
        bool garbles; /* the body of each answer */
        bool holds;   /* each answer waits for a turn of `answers` */
        sem_t answers;
        _Atomic unsigned asked;
        bridge_route_config config;
        bridge_route route;
        event events[EVENTS_MAX];
        unsigned events_n;
        unsigned attempts_n, counted, blamed; /* attempts of the next event */
        bridge_history history;               /* the rest of the next event's history */
        char url[64];
        const char *key_prefix;   /* NULL: "id-" */
        int64_t timeout_ms;       /* 0: 1000 */
        unsigned concurrency;     /* 0: 64 */
        unsigned batch_count_max; /* of the events that join */
} world;

static inline void answer(stub_api *api, unsigned n, char text[STUB_ANSWER_BYTES_MAX])
{
        world *w = api->arg;
        int status = n < 8 && w->statuses[n] ? w->statuses[n] : w->other_status;

        atomic_fetch_add(&w->asked, 1);
        if (w->holds)
                sem_wait(&w->answers);
        stub_api_write(text, status ? status : 200,
                       w->headers ? w->headers : "Content-Type: application/json\r\n",
                       w->body ? w->body : "");
        if (w->garbles)
                sprintf(text, "HTTP/1.1 %d \r\nTransfer-Encoding: chunked\r\n\r\nno chunk\r\n", status);
}

static inline int open_client(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return bridge_target_open(ctx, &w->config, NULL, &w->route.target);
}

static inline void world_init(world *w)
{
        w->f = fixture_new();
        sem_init(&w->answers, 0, 0);
        stub_api_start(&w->api, answer, w);
        snprintf(w->url, sizeof(w->url), "http://127.0.0.1:%u/", w->api.port);
        w->config = (bridge_route_config){
                .name = (char *)"a",
                .to = {.url = w->url,
                       .method = (char *)"POST",
                       .timeout_ms = w->timeout_ms ? w->timeout_ms : 1000},
                .attempts_max = 12,
                .retry_after_ms_max = 60 * 1000,
                .concurrency = w->concurrency ? w->concurrency : 64,
                .batch = {.count = 3, .bytes = 1000, .linger_ms = 100, .per_item.is_on = true},
        };
        w->route.config = &w->config;
        CHECK_INT(cel_event_new(&w->route.changed), 0);
        CHECK_INT(cel_future_new(&w->route.stop), 0);
        CHECK_INT(bridge_batcher_new(&w->config, &w->route.batcher), 0);
        CHECK_RESULT(fixture_spawn(&w->f, "opener", open_client, w), 0);
}

static inline void world_fini(world *w)
{
        for (unsigned i = 0; i < w->events_n; i++)
                CHECK(cel_future_done(cel_task_future(w->events[i].task)));
        bridge_target_free(w->route.target);
        bridge_batcher_free(w->route.batcher);
        cel_future_unref(w->route.stop);
        cel_event_free(w->route.changed);
        stub_api_stop(&w->api);
        sem_destroy(&w->answers);
        fixture_free(&w->f);
}

static inline int attempt(cel_ctx *ctx, void *arg)
{
        event *e = arg;
        cel_auto(bridge_request) *request = NULL;
        char why[BRIDGE_WHY_BYTES];
        bridge_event source = {.notification = &e->notification, .route = "a", .key = e->key};
        int r = bridge_request_new(&e->world->config, &source, why, &request);

        e->d.route = &e->world->route;
        e->d.notification = &e->notification;
        e->d.message = &e->raw;
        e->d.request = request;
        if (r < 0)
                return r;
        do
                r = bridge_batch_attempt(ctx, &e->d, &e->outcome);
        while (r == 0 && e->world->rejoins && e->outcome.verdict.class == BRIDGE_FREE);
        return r;
}

/* An event that is sent; it waits for its batch. */
static inline event *join(world *w, const char *body)
{
        event *e = &w->events[w->events_n];

        *e = (event){.world = w, .d.batch_count_max = w->batch_count_max, .d.attempts.history = w->history};
        e->d.attempts.history.n = w->attempts_n;
        e->d.attempts.history.counted = w->counted;
        e->d.attempts.history.blamed = w->blamed;
        snprintf(e->key, sizeof(e->key), "%s%u", w->key_prefix ? w->key_prefix : "id-", ++w->events_n);
        snprintf(e->body, sizeof(e->body), "%s", body);
        memcpy(e->d.attempts.key, e->key, sizeof(e->key));
        e->raw = (cel_message){.body = e->body, .body_bytes = strlen(e->body)};
        e->notification = (cel_notification){
                .message_id = e->key, .text = e->body, .text_bytes = strlen(e->body), .raw = &e->raw};
        e->task = fixture_spawn(&w->f, "event", attempt, e);
        return e;
}

/* All of them have their outcomes. */
static inline void wait_for_all(world *w)
{
        for (unsigned i = 0; i < w->events_n; i++)
                fixture_wait(&w->f, w->events[i].task);
}

static inline void check_outcome(const event *e, int result, int status, bridge_class class)
{
        CHECK_RESULT(e->task, result);
        CHECK_INT(e->outcome.status, status);
        CHECK_INT(e->outcome.verdict.class, class);
        CHECK_INT(e->d.attempts.history.status, status);
}

/* Send two events by a route with these settings. The caller frees the configuration after world_fini(). */
static inline bridge_config *send_two(world *w, const char *settings)
{
        bridge_config *config = NULL;
        char text[500];

        snprintf(
                text, sizeof(text),
                "{transport: rabbit://h/, routes: [{name: a, from: {queue: q}, to: {url: 'http://h/'}, %s}]}",
                settings);
        CHECK_INT(bridge_config_parse("f", text, strlen(text), NULL, NULL, &config), 0);
        world_init(w);
        w->config.verdicts = config->routes[0]->verdicts;
        w->config.discard_rejected = config->routes[0]->discard_rejected;
        w->config.attempts_max = config->routes[0]->attempts_max;
        w->config.batch = config->routes[0]->batch;
        w->config.batch.count = 2;
        join(w, "{\"order\": 71}");
        join(w, "{\"order\": \"o2\"}");
        wait_for_all(w);
        return config;
}

static inline void turn_until_asked(world *w, unsigned n)
{
        while (atomic_load(&w->asked) < n)
                fixture_settle(&w->f);
}

#endif
