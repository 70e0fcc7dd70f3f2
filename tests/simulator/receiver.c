/* SPDX-License-Identifier: Apache-2.0
 *
 * The API. An event counts as delivered when the API has decided to accept it, whether the response arrives or not. */
#include "simulation.h"

#include "base/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_BYTES_MAX = 8192, BODY_BYTES_MAX = 2048 };

typedef struct response {
        int status;
        int statuses[BATCH_MAX]; /* of each event; 0: the API has skipped it */
        bool is_shared;          /* several events have one status */
        bool has_retry_after;
        char body[BODY_BYTES_MAX];
} response;

/* --- Reading ---------------------------------------------------------------------------------- */

/* The rest of a line that begins with `prefix`; else NULL. */
static const char *after(const char *line, const char *prefix)
{
        return strncasecmp(line, prefix, strlen(prefix)) == 0 ? line + strlen(prefix) : NULL;
}

static void read_path(const char *path, request *rq)
{
        cel_auto_free char *name = strndup(path, strcspn(path, " /"));

        rq->route = plan_find_route(name);
        rq->variant = (unsigned)strtoul(path + strlen(name) + 1, NULL, 10);
}

static int read_headers(cel_ctx *ctx, cel_stream *stream, request *rq, size_t *ret_body_bytes)
{
        for (;;) {
                cel_auto_free char *line = NULL;
                const char *rest;

                if (cel_stream_read_line(ctx, stream, LINE_BYTES_MAX, &line) < 0 || !line)
                        return CEL_ECLOSED;
                line[strcspn(line, "\r")] = '\0';
                if (!*line)
                        return 0;
                if ((rest = after(line, "POST /")))
                        read_path(rest, rq);
                if ((rest = after(line, "Content-Length: ")))
                        *ret_body_bytes = strtoul(rest, NULL, 10);
                rq->is_redelivered |= after(line, "X-Celadon-Redelivered: 1") != NULL;
                rq->is_maybe_delivered |= after(line, "X-Celadon-Maybe-Delivered: 1") != NULL;
                if ((rest = after(line, "Idempotency-Key: ")))
                        snprintf(rq->key, sizeof(rq->key), "%s", rest);
        }
}

/* Parsing the padding would take most of a run's time. */
static void shorten_padding(char *body)
{
        for (char *at = body; (at = strstr(at, "  "));) {
                const char *rest = at + strspn(at, " ");

                memmove(at + 1, rest, strlen(rest) + 1);
        }
}

static int read_request(cel_ctx *ctx, cel_stream *stream, request *rq)
{
        size_t body_bytes = 0;
        int r = read_headers(ctx, stream, rq, &body_bytes);

        if (r < 0)
                return r;
        cel_auto_free char *body = calloc(1, body_bytes + 1);
        const char *rest = body;

        r = cel_stream_read_exactly(ctx, stream, body, body_bytes);
        if (r < 0)
                return r;
        shorten_padding(body);
        json_t *json = json_loads(body, 0, NULL);

        for (size_t i = 0; (rq->events[i] = ledger_find_mark(&rest)); i++)
                cel_assert(i < BATCH_MAX);
        if (!json || rq->events[0] == 0 || !strstr(body, "\"key\"") || !strstr(body, "\"padding\"") ||
            strstr(body, TOKEN))
                fail("the body of a request is damaged, or has a token: %.300s", body);
        json_decref(json);
        const call *c = ledger_find_call(rq->events[0], body);

        rq->call_number = c ? c->number : 0;
        return 0;
}

/* --- Deciding --------------------------------------------------------------------------------- */

/* A batch goes by the tenant of its first event. */
static api_state state_for(const request *rq)
{
        return sim.api != API_WELL ? sim.api : sim.tenants[sim.events[rq->events[0]].key];
}

/* 0: the API may accept the event. */
static int lasting_status(const event *e)
{
        return e->is_mended                  ? 0
               : e->is_bad && e->status == 0 ? 400
               : e->is_bad || e->is_poison   ? e->status
                                             : 0;
}

static int choose_status(event *e)
{
        if (lasting_status(e))
                return lasting_status(e);
        if (e->refusals_left == 0 || e->is_mended)
                return 200;
        e->refusals_left--;
        return e->status ? e->status : e->refusals_left % 2 ? 502 : 500;
}

/* One status for all events of the request. */
static void decide_together(const request *rq, int status, response *rs)
{
        for (const unsigned *n = rq->events; *n && status == 200; n++)
                if (sim.events[*n].is_bad && !sim.events[*n].is_mended)
                        status = lasting_status(&sim.events[*n]);
        for (const unsigned *n = rq->events; *n && status == 200; n++) {
                status = choose_status(&sim.events[*n]);
                rs->has_retry_after = status == 503 && sim.events[*n].is_locked;
        }
        rs->has_retry_after |= status == 429;
        rs->status = status;
        rs->is_shared = rq->events[1] != 0;
        for (size_t i = 0; rq->events[i]; i++)
                rs->statuses[i] = status;
        snprintf(rs->body, sizeof(rs->body), "\"" MARK "\"", rq->events[0]);
}

/* `body_verdict`: the event's status is in the body of a 200, behind values that strict readers of JSON reject. */
static void decide_in_body(const request *rq, response *rs)
{
        rs->status = 200;
        rs->statuses[0] = choose_status(&sim.events[rq->events[0]]);
        snprintf(rs->body, sizeof(rs->body),
                 "{\"row\": 18446744073709551615, \"note\": \"\\u0000\\ud800\", \"event\": \"" MARK
                 "\", \"status\": %d}",
                 rq->events[0], rs->statuses[0]);
}

/* `per_item`: a status for each event. Items with ids come in any order, and now and then the last item is skipped. */
static void decide_each(const request *rq, response *rs)
{
        FILE *body = fmemopen(rs->body, sizeof(rs->body), "w");
        bool has_ids = draw_below(&sim.dice, 2) && sim.plan.has_ids;
        unsigned n = 0;

        while (rq->events[n])
                n++;
        unsigned first = has_ids ? draw_below(&sim.dice, n) : 0;
        unsigned told_n = n > 1 && draw_below(&sim.dice, 16) == 0 ? n - 1 : n;

        rs->status = draw_below(&sim.dice, 2) ? 200 : 207;
        for (unsigned k = 0; k < told_n; k++) {
                unsigned i = (first + k) % n;

                rs->statuses[i] = choose_status(&sim.events[rq->events[i]]);
                fputs(k == 0 ? "[{" : ", {", body);
                if (has_ids)
                        fprintf(body, "\"id\": \"%s\", ", plan_event_id(rq->events[i]).text);
                fprintf(body, "\"status\": %d}", rs->statuses[i]);
        }
        fputs("]", body);
        fclose(body);
}

static void decide(const request *rq, response *rs)
{
        int status = state_for(rq) == API_FAILING         ? 503
                     : state_for(rq) == API_THROTTLING    ? 429
                     : sim.api_status                     ? sim.api_status
                     : rq->events[sim.plan.api_batch_max] ? 413
                                                          : 200;

        if (status != 200 || !sim.plan.has_body_verdicts)
                decide_together(rq, status, rs);
        else if (sim.plan.has_batches)
                decide_each(rq, rs);
        else
                decide_in_body(rq, rs);
}

/* --- Responding ------------------------------------------------------------------------------- */

static int write_response(cel_ctx *ctx, cel_stream *stream, const request *rq, const response *rs)
{
        char text[200 + BODY_BYTES_MAX], retry_after[40];

        snprintf(retry_after, sizeof(retry_after), "Retry-After: %d\r\n", RETRY_AFTER_MS / 1000);
        int n = snprintf(text, sizeof(text),
                         "HTTP/1.1 %d \r\n%sContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
                         rs->status,
                         rs->has_retry_after     ? retry_after
                         : rs->status / 100 == 3 ? "Location: /elsewhere\r\n"
                                                 : "",
                         strlen(rs->body), rs->body);

        if (state_for(rq) != API_BREAKING_OFF)
                return cel_stream_write_all(ctx, stream, text, (size_t)n);
        cel_stream_write_all(ctx, stream, text, (size_t)(n - 1 - draw_up_to(&sim.dice, n - 1)));
        return CEL_ECLOSED;
}

const attempt *attempts_next(const attempt *a, unsigned route)
{
        for (size_t i = a ? (size_t)(a - sim.attempts) + 1 : 0; i < sim.attempts_n; i++)
                if (sim.attempts[i].route == route)
                        return &sim.attempts[i];
        return NULL;
}

bool attempts_was_read(const attempt *a)
{
        return a->is_complete && a->from->thawed_ms < a->began_ms && !sim.was_short_of_memory;
}

/* Add the request's events to sim.attempts. Returns the index of the first. */
static size_t begin_attempts(const request *rq)
{
        static size_t capacity;
        size_t first = sim.attempts_n;

        for (const unsigned *n = rq->events; *n; n++) {
                tell("API", "%s sends " MARK " for route %s", rq->from->party.name, *n,
                     route_names[rq->route]);
                sim.attempts = store_grow(sim.attempts, sim.attempts_n, &capacity, sizeof(attempt));
                cel_assert(sim.attempts);
                sim.attempts[sim.attempts_n++] = (attempt){.event = *n,
                                                           .route = rq->route,
                                                           .from = rq->from,
                                                           .began_ms = world_now_ms(),
                                                           .ended_ms = INT64_MAX};
        }
        return first;
}

/* Returns 0 if another request can follow. */
static int handle_request(cel_ctx *ctx, cel_stream *stream, const request *rq)
{
        call *c = &sim.events[rq->events[0]].call;
        response rs = {0};
        size_t first = begin_attempts(rq);

        requests_check(rq);
        retries_check(rq);
        bridges_check_variant(rq);
        truth_check_request(rq);
        decide(rq, &rs);
        bool hangs = state_for(rq) == API_HANGING;

        if (rq->call_number > 0 && rs.status != 401 && rs.status != 408 &&
            rs.status != 503) { /* these three deny an execution */
                c->executed_n++;
                c->executed_by = rq->from;
        }
        if (hangs)
                cel_stream_read(ctx, stream, rs.body, 1); /* until the bridge times out */
        else
                world_sleep_until_ms(ctx, world_now_ms() + draw_up_to(&sim.dice, sim.plan.answer_ms_max));
        for (size_t i = 0; rq->events[i]; i++)
                sim.attempts[first + i].ended_ms = world_now_ms();
        if (hangs || state_for(rq) == API_HANGING || state_for(rq) == API_HANGING_UP ||
            state_for(rq) == API_AWAY)
                return CEL_ECLOSED;
        for (size_t i = 0; rq->events[i]; i++) {
                event *e = &sim.events[rq->events[i]];
                attempt *a = &sim.attempts[first + i];

                a->status = rs.statuses[i];
                a->is_shared = rs.is_shared;
                a->has_retry_after = rs.has_retry_after;
                a->is_complete = state_for(rq) != API_BREAKING_OFF;
                tell("API", "answers " MARK " with %d", rq->events[i], rs.statuses[i]);
                e->routes[rq->route].is_delivered |= rs.statuses[i] == 200;
                if (rs.statuses[i] == 200)
                        e->routes[rq->route].delivered_by = rq->from;
                e->got_4xx |= rs.status / 100 == 4;
        }
        if (rq->call_number == c->number && rs.status == 200 && c->succeeded_ms == 0)
                c->succeeded_ms = world_now_ms();
        return write_response(ctx, stream, rq, &rs);
}

void receiver_serve(cel_ctx *ctx, cel_stream *stream, const instance *from)
{
        for (;;) {
                request rq = {.from = from};

                if (read_request(ctx, stream, &rq) < 0 || handle_request(ctx, stream, &rq) < 0)
                        return;
        }
}
