/* SPDX-License-Identifier: Apache-2.0 */
#include "run.h"

#include "../world/world.h"
#include "api.h"
#include "bridge/bridge.h"

#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LOOK_MS = 1000 };

static const char bus_url[] = "memory://weather";

typedef struct scene {
        history *history;
        api api;
        cel_transport *bus;
        bridge_options bridge;
        int64_t until_ms;
} scene;

void write_configuration(const load *l, char text[CONFIGURATION_BYTES])
{
        snprintf(text, CONFIGURATION_BYTES,
                 "transport: %s\n"
                 "routes:\n"
                 "  - name: api\n"
                 "    from: {queue: events}\n"
                 "    to: {url: \"http://127.0.0.1/\", timeout: %ds}\n"
                 "    concurrency: %u\n"
                 "    dead_letter: {queue: dead}\n"
                 "%s",
                 bus_url, ANSWER_MS_MAX / 1000, l->places,
                 l->order ? "    order: key\n    order_key: \"{json:/key}\"\n" : "");
}

/* --- Around the bridge ------------------------------------------------------------------------ */

static int publish(cel_ctx *ctx, void *arg)
{
        const scene *s = arg;
        const history *h = s->history;
        char body[64];
        int r = 0;

        for (size_t i = 0; i < h->events_n && r >= 0; i++) {
                cel_message message = {.routing_key = "events",
                                       .content_type = "application/json",
                                       .delivery_mode = 2,
                                       .body = body};

                message.body_bytes =
                        (size_t)sprintf(body, "{\"event\":%zu,\"key\":\"%u\"}", i, h->events[i].key);
                r = world_sleep_until_ms(ctx, h->events[i].at_ms);
                if (r >= 0)
                        r = cel_publish(ctx, s->bus, &message, CEL_PUBLISH_MANDATORY);
        }
        return r;
}

static int take_dead_letters(cel_ctx *ctx, void *arg)
{
        const scene *s = arg;
        const cel_queue queue = {.name = "dead", .durable = true};
        cel_delivery *delivery;
        cel_consumer *consumer;
        int r = cel_consumer_open(ctx, s->bus, &(cel_consumer_options){.queue = &queue, .prefetch = 1},
                                  &consumer);

        if (r < 0)
                return r;
        while ((r = cel_consumer_receive(ctx, consumer, &delivery)) >= 0) {
                size_t n = strtoul((const char *)cel_delivery_message(delivery)->body + sizeof("{\"event\""),
                                   NULL, 10);

                history_note_dead_letter(s->history, &s->history->events[n], world_now_ms());
                cel_delivery_settle(delivery, CEL_SETTLE_ACK);
        }
        cel_consumer_close(ctx, consumer);
        return r;
}

static int run_bridge(cel_ctx *ctx, void *arg)
{
        const scene *s = arg;

        return bridge_run(ctx, &s->bridge);
}

static int play(cel_ctx *ctx, scene *s, cel_scope *scope)
{
        cel_auto(cel_task) *bridge = NULL;
        int r = cel_transport_declare_queue(ctx, s->bus, &(cel_queue){.name = "events", .durable = true});

        if (r >= 0)
                r = cel_spawn(ctx, scope, "bridge", run_bridge, s, &bridge);
        if (r >= 0)
                r = cel_spawn(ctx, scope, "letters", take_dead_letters, s, NULL);
        if (r >= 0)
                r = cel_spawn(ctx, scope, "sender", publish, s, NULL);
        while (r >= 0 && s->history->left > 0 && world_now_ms() < s->until_ms) {
                if (cel_future_done(cel_task_future(bridge)))
                        return cel_await(ctx, cel_task_future(bridge), NULL);
                r = cel_sleep_ms(ctx, LOOK_MS);
        }
        return r;
}

static int run(cel_ctx *ctx, void *arg)
{
        scene *s = arg;
        cel_auto(cel_transport) *bus = NULL;
        cel_scope *scope;
        int r = cel_transport_open(ctx, bus_url, &bus);

        if (r >= 0)
                r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);
        if (r < 0)
                return r;
        s->bus = bus;
        s->api.connections = scope;
        r = play(ctx, s, scope);
        s->api.connections = NULL;
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        return r;
}

/* --- The whole -------------------------------------------------------------------------------- */

static void print_error(const char *line, void *unused)
{
        (void)unused;
        fprintf(stderr, "%s\n", line);
}

static void print_log(cel_log_level level, const char *line, void *unused)
{
        (void)level, (void)unused;
        world_tell("    %s", line + strcspn(line, " ") + 1);
}

static void ignore_log(cel_log_level level, const char *line, void *unused)
{
        (void)level, (void)line, (void)unused;
}

int bridge_run_in_weather(history *h, const weather *w, int64_t until_ms, uint64_t seed, bool tells)
{
        scene s = {.history = h, .api = {.weather = *w, .history = h, .tells = tells}, .until_ms = until_ms};
        char text[CONFIGURATION_BYTES];

        write_configuration(h->load, text);
        if (bridge_config_parse("weather.yaml", text, strlen(text), print_error, NULL, &s.bridge.config) < 0)
                return CEL_EINVAL;
        cel_log_set_sink(tells ? print_log : ignore_log, NULL);
        world_begin(seed, api_accept, &s.api);
        return world_run("weather", run, &s);
}
