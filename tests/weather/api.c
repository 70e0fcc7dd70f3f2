/* SPDX-License-Identifier: Apache-2.0 */
#include "api.h"

#include "../world/world.h"
#include "base/assert.h"

#include <celadon/clock.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REQUEST_BYTES_MAX = 8192 };

typedef struct connection {
        api *api;
        cel_stream *stream; /* owned */
} connection;

/* Read a whole request. Returns the event that it has; NULL: there is none, because the client or the API has closed. */
static event *read_request(cel_ctx *ctx, const connection *c)
{
        char text[REQUEST_BYTES_MAX + 1], *body = NULL, *end = NULL;
        int64_t idle_ms = c->api->weather.idle_ms;
        int64_t now_ms = world_now_ms(), until_ms = weather_reachable_until_ms(&c->api->weather, now_ms);
        CEL_WITHIN_MS(ctx, until_ms == NEVER ? INT64_MAX : until_ms - now_ms);

        for (size_t n = 0; !end;) {
                int r = cel_stream_read(ctx, c->stream, text + n, REQUEST_BYTES_MAX - n);

                if (r <= 0 || (idle_ms > 0 && world_now_ms() - now_ms >= idle_ms))
                        return NULL;
                n += (size_t)r;
                text[n] = '\0';
                body = strstr(text, "\r\n\r\n{\"event\":");
                end = body ? strchr(body, '}') : NULL;
        }
        return &c->api->history->events[strtoul(strchr(body, ':') + 1, NULL, 10)];
}

static void tell(const api *a, const event *e, answer given)
{
        char status[16];

        if (!a->tells)
                return;
        snprintf(status, sizeof(status), "%d", given.status);
        world_tell("event %td%s: %s after %lld ms", e - a->history->events,
                   weather_refuses(&a->weather, e) ? ", a bad one" : "",
                   given.status == SILENCE ? "silence" : status, (long long)given.delay_ms);
}

static int write_answer(cel_ctx *ctx, const connection *c, answer given)
{
        char text[200], retry_after[40] = "";

        if (given.retry_after_s > 0)
                snprintf(retry_after, sizeof(retry_after), "Retry-After: %u\r\n", given.retry_after_s);
        int n = snprintf(text, sizeof(text), "HTTP/1.1 %d \r\n%s%s\r\n", given.status, retry_after,
                         given.status == 204 ? "" : "Content-Length: 0\r\n");
        return cel_stream_write_all(ctx, c->stream, text, (size_t)n);
}

/* Returns 0 if another one can come. */
static int answer_request(cel_ctx *ctx, const connection *c, event *e)
{
        int64_t began_ms = world_now_ms();
        char byte;
        answer given = weather_answer(&c->api->weather, began_ms, e);

        history_note_request(c->api->history, began_ms);
        tell(c->api, e, given);
        if (given.status == UNREACHABLE)
                return CEL_ECLOSED;
        int r = cel_sleep_ms(ctx, given.delay_ms);
        if (r < 0)
                return r;
        history_note_answer(c->api->history, e, began_ms, world_now_ms(), given.status);
        if (given.status != SILENCE)
                return write_answer(ctx, c, given);
        cel_stream_read(ctx, c->stream, &byte, 1); /* until the client has enough */
        return CEL_ECLOSED;
}

static int serve(cel_ctx *ctx, void *arg)
{
        connection *c = arg;
        event *e;

        while ((e = read_request(ctx, c)) && answer_request(ctx, c, e) >= 0)
                ;
        cel_stream_unref(c->stream);
        free(c);
        return 0;
}

int api_accept(cel_ctx *ctx, void *arg, uint16_t port, int fd)
{
        api *a = arg;

        (void)port;
        if (!a->connections)
                return ECONNREFUSED;
        if (weather_reachable_until_ms(&a->weather, world_now_ms()) <= world_now_ms()) {
                history_note_request(a->history, world_now_ms());
                if (a->tells)
                        world_tell("nobody is there");
                return ECONNREFUSED;
        }
        connection *c = malloc(sizeof(*c));

        cel_assert(c && cel_stream_from_fd(fd, "client", &c->stream) >= 0);
        c->api = a;
        cel_assert(cel_spawn(ctx, a->connections, "api", serve, c, NULL) >= 0);
        return 0;
}
