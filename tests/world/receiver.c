/* SPDX-License-Identifier: Apache-2.0
 *
 * An event counts as delivered when the API has decided to take it, whether its answer arrives or not. */
#include "simulation.h"

#include "base/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_BYTES_MAX = 8192, BATCH_MAX = 8 };

typedef struct request {
        unsigned route;
        unsigned events[BATCH_MAX + 1]; /* the last one is 0 */
} request;

static int read_request(cel_ctx *ctx, cel_stream *stream, request *ret_request)
{
        size_t body_bytes = 0;

        for (bool is_head = true; is_head;) {
                cel_auto_free char *line = NULL;
                int r = cel_stream_read_line(ctx, stream, LINE_BYTES_MAX, &line);

                if (r < 0 || !line)
                        return CEL_ECLOSED;
                if (strncmp(line, "POST /", strlen("POST /")) == 0)
                        ret_request->route = (unsigned)(line[strlen("POST /")] - 'a');
                if (strncasecmp(line, "Content-Length:", strlen("Content-Length:")) == 0)
                        body_bytes = strtoul(strchr(line, ':') + 1, NULL, 10);
                is_head = *line && *line != '\r';
        }
        cel_auto_free char *body = calloc(1, body_bytes + 1);
        const char *rest = body;
        int r = cel_stream_read_exactly(ctx, stream, body, body_bytes);

        if (r < 0)
                return r;
        json_t *json = json_loads(body, 0, NULL);

        for (size_t i = 0; (ret_request->events[i] = ledger_find_mark(&rest)); i++)
                cel_assert(i < BATCH_MAX);
        if (!json || ret_request->events[0] == 0 || !strstr(body, "\"key\"") ||
            !strstr(body, "\"padding\"") || strstr(body, TOKEN))
                fail("the body of a request is damaged, or has a token: %.300s", body);
        json_decref(json);
        return 0;
}

static int choose_status(const request *rq)
{
        int status = sim.api == API_FAILING ? 503 : sim.api == API_THROTTLING ? 429 : 200;

        for (const unsigned *n = rq->events; *n && status == 200; n++)
                if (sim.events[*n].is_bad)
                        status = 400;
        for (const unsigned *n = rq->events; *n && status == 200; n++)
                if (sim.events[*n].refusals_left > 0)
                        status = sim.events[*n].refusals_left-- % 2 ? 500 : 502;
        return status;
}

/* Returns 0 if another one can come. */
static int answer_request(cel_ctx *ctx, cel_stream *stream, const instance *from, const request *rq)
{
        int status = choose_status(rq);
        char text[200];

        for (const unsigned *n = rq->events; *n; n++) {
                tell("API", "%s sends " MARK " for route %c", from->party.name, *n, 'a' + rq->route);
                ledger_note_request(*n, rq->route, from);
        }
        if (sim.api == API_HANGING)
                cel_stream_read(ctx, stream, text, 1); /* until the bridge has enough */
        else
                world_sleep_until_ms(ctx, world_now_ms() + draw_up_to(&sim.dice, sim.plan.answer_ms_max));
        if (sim.api == API_HANGING || sim.api == API_HANGING_UP || sim.api == API_AWAY)
                return CEL_ECLOSED;
        for (const unsigned *n = rq->events; *n; n++) {
                tell("API", "answers " MARK " with %d", *n, status);
                sim.events[*n].is_delivered[rq->route] |= status == 200;
        }
        int n = snprintf(
                text, sizeof(text),
                "HTTP/1.1 %d \r\n%sContent-Type: application/json\r\nContent-Length: 8\r\n\r\n\"" MARK "\"",
                status, status == 429 ? "Retry-After: 20\r\n" : "", rq->events[0]);
        if (sim.api != API_BREAKING_OFF)
                return cel_stream_write_all(ctx, stream, text, (size_t)n);
        cel_stream_write_all(ctx, stream, text, (size_t)(n - 1 - draw_up_to(&sim.dice, n - 1)));
        return CEL_ECLOSED;
}

void receiver_serve(cel_ctx *ctx, cel_stream *stream, const instance *from)
{
        request rq = {0};

        while (read_request(ctx, stream, &rq) >= 0 && answer_request(ctx, stream, from, &rq) >= 0)
                ;
}
