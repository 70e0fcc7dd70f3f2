/* SPDX-License-Identifier: Apache-2.0
 *
 * A service puts its events into the store itself: its own connection is nothing that Celadon could mend. Clients ask any bridge. */
#include "simulation.h"

#include "base/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        AGAIN_MS = 2000,
        SPLIT_MAX = 20,  /* events in one request */
        REPLY_MS = 6000, /* for a reply to arrive, with one reconnect on a quick network */
        QUICK_NETWORK_MS = 30,
        BLIP_MS = 20 * 1000, /* until a bridge has recovered from a lost connection or a reload */
        PATIENCE_MS = 2 * TIMEOUT_MS + 5000, /* a request may wait for room, and then for the broker */
};

/* Replace the "@" of `text` by spaces, which is quicker than encoding them as JSON. Returns the result, which is yours. */
static char *insert_padding(const char *text, size_t bytes)
{
        size_t head = strcspn(text, "@"), tail = strlen(text + head);
        char *body = malloc(head + bytes + tail);

        cel_assert(body);
        memset(mempcpy(body, text, head), ' ', bytes);
        memcpy(body + head + bytes, text + head + 1, tail);
        return body;
}

/* A notification is the text of its JSON within an envelope. All that tells two events apart stands behind the padding. Returns the body,
 * which is yours. */
static char *make_body(unsigned n)
{
        const event *e = &sim.events[n];
        json_t *value = json_pack("{s:{s:o, s:o, s:i, s:o*, s:s*}}", "payload", "padding", json_string("@"),
                                  "event", json_sprintf(MARK, n), "key", plan_key_in_body(e), "call",
                                  plan_has_calls() ? json_sprintf("~%u", e->call.number) : NULL, "id",
                                  sim.plan.has_split ? plan_event_id(n).text : NULL);

        if (sim.plan.source == FROM_NOTIFICATIONS && !e->is_garbled) {
                json_object_update_new(value, json_pack("{s:o, s:o, s:s, s:s, s:s, s:s}", "message_id",
                                                        json_string(plan_event_id(n).text), "_unique_id",
                                                        json_sprintf("unique-%s", plan_event_id(n).text),
                                                        "event_type", "order", "publisher_id", "shop",
                                                        "priority", "INFO", "_context_auth_token", TOKEN));
                cel_auto_free char *inner = json_dumps(value, 0);

                json_decref(value);
                value = json_pack("{s:s, s:s}", "oslo.version", "2.0", "oslo.message", inner);
        }
        cel_auto_free char *text = json_dumps(value, 0);
        char *body = insert_padding(text, e->padding_bytes);

        json_decref(value);
        if (e->is_garbled)
                *body = '?';
        return body;
}

/* The array of the events from `first` to `last`. Returns the body, which is yours. */
static char *make_array(unsigned first, unsigned last)
{
        char *array = NULL;
        size_t bytes;
        FILE *out = open_memstream(&array, &bytes);

        cel_assert(out);
        for (unsigned n = first; n <= last; n++) {
                cel_auto_free char *element = make_body(n);

                fprintf(out, "%s%s", n == first ? "[" : ",\n", element);
        }
        fputs("]", out);
        fclose(out);
        return array;
}

/* --- A service -------------------------------------------------------------------------------- */

void senders_declare(host *h, bool is_otherwise)
{
        const plan *p = &sim.plan;
        cel_auto(cel_headers) *arguments = NULL;
        cel_queue_state state;

        cel_assert(cel_headers_new(&arguments) >= 0);
        if (p->is_quorum)
                cel_headers_set_str(arguments, "x-queue-type", "quorum");
        if (p->is_quorum && p->queue_limit != NO_LIMIT)
                cel_headers_set_int(arguments, "x-delivery-limit", p->queue_limit);
        if (p->is_ordered && !p->is_alone)
                cel_headers_set_bool(arguments, "x-single-active-consumer", true);
        if (is_otherwise)
                cel_headers_set_int(arguments, "x-max-length", 10 * PLANNED_EVENTS_MAX);
        broker_begin(&h->broker);
        if (p->source == FROM_QUEUE || is_otherwise)
                vhost_declare_queue(&h->broker.vhost,
                                    &(cel_queue){.name = SOURCE_QUEUE,
                                                 .durable = true,
                                                 .auto_delete = p->is_auto_delete,
                                                 .arguments = arguments},
                                    &state);
        if (p->source == FROM_BINDING || p->source == FROM_NOTIFICATIONS)
                vhost_declare_exchange(&h->broker.vhost, "shop", "topic",
                                       (p->source == FROM_BINDING || p->is_quorum) != is_otherwise, false);
        broker_commit(&h->broker);
}

void senders_declare_dead_letters(host *h, unsigned route, unsigned limit)
{
        cel_auto(cel_headers) *arguments = NULL;
        char name[NAME_BYTES];
        cel_queue_state state;

        snprintf(name, sizeof(name), "celadon.dead.%s", route_names[route]);
        cel_assert(cel_headers_new(&arguments) >= 0 &&
                   cel_headers_set_str(arguments, "x-queue-type", "quorum") >= 0);
        if (limit > 0)
                cel_headers_set_int(arguments, "x-delivery-limit", limit);
        broker_begin(&h->broker);
        vhost_declare_queue(&h->broker.vhost,
                            &(cel_queue){.name = name, .durable = true, .arguments = arguments}, &state);
        broker_commit(&h->broker);
}

/* The headers that the event's past has left. Returns the headers, which are yours, or NULL for a fresh event. */
static cel_headers *make_headers(unsigned n)
{
        past p = sim.events[n].past;
        cel_headers *headers = NULL;

        if (p == PAST_FRESH)
                return NULL;
        cel_assert(cel_headers_new(&headers) >= 0);
        cel_headers_set_str(headers, "x-celadon-origin-exchange", "shop");
        cel_headers_set_str(headers, "x-celadon-origin-routing-key", "notifications.info");
        cel_headers_set_str(headers, "x-celadon-origin-queue", p == PAST_DIVERTED ? "first" : SOURCE_QUEUE);
        cel_headers_set_str(headers, p == PAST_MOVED ? "x-celadon-idempotency-key" : "x-celadon-origin-key",
                            plan_event_id(n).text);
        if (p != PAST_DIVERTED)
                cel_headers_set_str(headers, "x-celadon-route", route_names[0]);
        if (p == PAST_PARKED || p == PAST_MOVED)
                cel_headers_set_int(headers, "x-celadon-attempts", 1);
        if (p == PAST_PARKED)
                cel_headers_set_str(headers, "x-celadon-parked-because", "breaker");
        if (p == PAST_REPLAYED)
                cel_headers_set_int(headers, "x-celadon-replays", 1);
        if (p == PAST_MOVED)
                cel_headers_set_str(headers, "x-celadon-reason", "http_status");
        else
                cel_headers_set_int(headers, "x-celadon-not-before", 0);
        return headers;
}

static void publish_event(unsigned n, const char *body)
{
        static const char *const pasts[PASTS] = {"", " (parked)", " (replayed)", " (moved)", " (diverted)"};
        cel_auto(cel_headers) *headers = make_headers(n);
        bool is_direct = sim.plan.source == FROM_QUEUE || headers;
        host *h = &sim.hosts[sim.events[n].host];
        const event_id id = plan_event_id(n);
        const cel_message message = {
                .exchange = is_direct ? "" : "shop",
                .routing_key = is_direct ? SOURCE_QUEUE : "notifications.info",
                .content_type = "application/json",
                .message_id = sim.plan.has_ids && sim.plan.source != FROM_NOTIFICATIONS ? id.text : NULL,
                .delivery_mode = 2,
                .headers = headers,
                .body = body,
                .body_bytes = strlen(body)};

        if (h->downs > 0)
                return;
        senders_declare(h, false);
        broker_begin(&h->broker);
        int r = store_publish(&h->broker.vhost.store, &message, true);

        tell("service", "publishes " MARK "%s%s", n, pasts[sim.events[n].past],
             r < 0 ? ", and no queue takes it" : "");
        broker_commit(&h->broker);
        if (r >= 0)
                ledger_note_accepted(n);
}

/* --- Clients ---------------------------------------------------------------------------------- */

int senders_post(cel_ctx *ctx, const char *socket, const char *path, const char *fields, const char *body,
                 char ret_response[RESPONSE_BYTES_MAX])
{
        cel_auto(cel_stream) *stream = NULL;
        CEL_WITHIN_MS(ctx, PATIENCE_MS);
        size_t n = (size_t)snprintf(
                ret_response, RESPONSE_BYTES_MAX,
                "%s %s HTTP/1.1\r\nHost: localhost\r\n%sConnection: close\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n",
                body ? "POST" : "GET", path, fields, body ? strlen(body) : 0);
        int r = cel_unix_connect(ctx, socket, &stream);

        if (r >= 0 && cel_stream_write_all(ctx, stream, ret_response, n) >= 0 && body)
                cel_stream_write_all(ctx, stream, body, strlen(body));
        for (n = 0;
             r >= 0 && (r = cel_stream_read(ctx, stream, ret_response + n, RESPONSE_BYTES_MAX - 1 - n)) > 0;)
                n += (size_t)r;
        ret_response[n] = '\0';
        return r;
}

/* The API has executed the call in good time. Was the world calm enough that its reply has to arrive? */
static bool is_reply_due(unsigned n, int64_t began_ms)
{
        const plan *p = &sim.plan;
        int64_t succeeded_ms = sim.events[n].call.succeeded_ms;

        return succeeded_ms > 0 && succeeded_ms + REPLY_MS <= began_ms + TIMEOUT_MS &&
               !sim.had_severe_fault && (sim.blips_ms[1] == 0 || sim.blips_ms[1] + BLIP_MS < began_ms) &&
               p->network_ms_max <= QUICK_NETWORK_MS && p->large_percent == 0;
}

static void take_answer(unsigned n, unsigned last, const instance *bridge, int64_t began_ms,
                        const char *answer)
{
        int status = *answer ? (int)strtol(answer + strlen("HTTP/1.1 "), NULL, 10) : 0;
        const char *body = strstr(answer, "\r\n\r\n"), *rest = body ? body : "";
        unsigned named = ledger_find_mark(&rest);

        tell("client", "%s answers " MARK " with %d %s", bridge->party.name, n, status,
             body ? body + strlen("\r\n\r\n") : "");
        if (body && strstr(body, "HTTP/1.1 "))
                fail("the request for " MARK " has two answers", n);
        if (named != n && (named != 0 || status == 200))
                fail("the caller of " MARK " has the answer to " MARK, n, named);
        if (status / 100 == 4 && status != 408 && status != 429 && !sim.events[n].is_bad &&
            !(plan_has_calls() && sim.events[n].got_4xx))
                fail("the request for " MARK " is blamed, and nothing is wrong with it", n);
        if (sim.plan.is_gentle && !bridge->is_stopping && bridge->ready_ms < began_ms && status != 202 &&
            !plan_has_calls())
                fail("the request for " MARK " has failed, although nothing has gone wrong", n);
        if (status != 200 && is_reply_due(n, began_ms))
                fail("the API has executed the call " MARK ", and its reply has not reached the caller", n);
        for (unsigned each = n; each <= last; each++) {
                if (status == 202)
                        ledger_note_accepted(each);
                if (strstr(answer, "\"stored\":\"no\"") && sim.events[n].call.number == 1 &&
                    sim.plan.source == FROM_MESSAGES && ledger_count_copies(each) > 0)
                        fail("event " MARK
                             " is in a queue, although its client was told that it is not stored",
                             each);
        }
        sim.events[n].is_answered = plan_has_calls() &&
                                    (status == 200 || (status > 0 && sim.events[n].is_bad));
}

/* The request has the events from `n` to `last`. */
static void request_events(cel_ctx *ctx, unsigned n, unsigned last, const char *body)
{
        const instance *bridge = sim.bridges[draw_below(&sim.dice, sim.plan.bridges_n)];
        int64_t began_ms = world_now_ms();
        char answer[RESPONSE_BYTES_MAX], fields[40 + ID_BYTES] = "";

        if (!bridge)
                return;
        for (unsigned each = n; each <= last; each++)
                sim.events[each].may_have_duplicate |= sim.events[n].call.number > 1;
        tell("client", "sends " MARK " to %s", n, bridge->party.name);
        if (sim.plan.has_ids)
                snprintf(fields, sizeof(fields), "Idempotency-Key: %s\r\n", plan_event_id(n).text);
        int r = senders_post(ctx, bridge->socket, "/in", fields, body, answer);

        if (bridge->is_killed)
                return;
        if (r == CEL_ETIMEDOUT && !*answer && bridge->thawed_ms < began_ms)
                fail("%s has not answered the request for " MARK " within %d ms", bridge->party.name, n,
                     PATIENCE_MS);
        take_answer(n, last, bridge, began_ms, answer);
}

/* --- Either ----------------------------------------------------------------------------------- */

int senders_send(cel_ctx *ctx, void *unused)
{
        (void)unused;
        while (cel_semaphore_acquire(ctx, sim.turns) >= 0) {
                unsigned n = (unsigned)++sim.totals.events;

                while (sim.plan.has_split && sim.totals.events - n + 1 < SPLIT_MAX &&
                       cel_semaphore_try_acquire(sim.turns) >= 0)
                        sim.totals.events++;
                unsigned last = (unsigned)sim.totals.events;

                do {
                        sim.events[n].call = (call){.number = sim.events[n].call.number + 1};
                        cel_auto_free char *body = sim.plan.has_split ? make_array(n, last) : make_body(n);

                        if (sim.plan.source <= FROM_NOTIFICATIONS)
                                publish_event(n, body);
                        else
                                request_events(ctx, n, last, body);
                } while (!sim.events[n].is_accepted && !sim.events[n].is_answered &&
                         cel_sleep_ms(ctx, AGAIN_MS) >= 0);
        }
        return 0;
}
