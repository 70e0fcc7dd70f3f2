/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/admin/advice.h"

#include "bridge/route/journal.h"
#include "bridge/text/json.h"
#include "bridge/yaml/checks.h"

static bool is_open(const bridge_route *route)
{
        return route->breaker.state == BRIDGE_BREAKER_OPEN;
}

/* The server also counts the connection failures of routes without a circuit breaker. */
static bool is_unreachable(const bridge_route *route)
{
        return route->server && route->server->unreachable >= BRIDGE_UNREACHABLE_MAX;
}

/* The blocked key with the most events whose first event is not suspect, or NULL. */
static const bridge_blocked_key *find_unexplained_key(const bridge_route *route, const bridge_stall *stall)
{
        for (size_t i = 0; i < stall->keys_n && i < BRIDGE_BLOCKED_KEYS_MAX && !route->paused; i++)
                if (!bridge_event_is_suspect(stall->keys[i].first))
                        return &stall->keys[i];
        return NULL;
}

static bool can_divert(const bridge_delivery *event)
{
        return event->route->config->flow.order == BRIDGE_ORDER_KEY && !event->block.divert_queue;
}

static bool is_slot(const bridge_delivery *event)
{
        return event->route->config->from.schedule != NULL;
}

static void put_blocked_route(bridge_text *text, const bridge_route *route)
{
        bridge_text_printf(text, "route %s is blocked%s", route->config->name,
                           route->stoppers > 0 ? " and has stopped consuming" : "");
}

static void put_blocking_event(bridge_text *text, bridge_blocked_key key, cel_time now, bool with_details)
{
        const bridge_delivery *event = key.first;
        const bridge_history *history = &event->attempts.history;
        int64_t seconds = bridge_ms_between(event->block.history.since, now) / 1000;

        bridge_text_printf(text, "%s for %s",
                           is_slot(event) ? "a slot has held up the schedule"
                                          : "an event has held up its key",
                           bridge_duration(seconds * 1000).text);
        if (!with_details)
                return;
        bridge_text_printf(text, " (id=%s", bridge_log_text(bridge_shown_key(event)).text);
        if (!is_slot(event))
                bridge_text_printf(text, " order_key=%s waiting=%u",
                                   bridge_log_text(event->block.order_key).text, key.waiting);
        bridge_text_printf(text, " attempts=%u; last response: %s)", history->n,
                           *history->error ? history->error : "none");
}

static void put_skip_command(bridge_text *text, const bridge_delivery *event)
{
        const char *id = bridge_shown_key(event);

        bridge_text_puts(text, "celadon bridge skip CONFIG --route ");
        bridge_text_put_shell(text, event->route->config->name);
        bridge_text_puts(text, *id == '-' ? " -- " : " ");
        bridge_text_put_shell(text, id);
}

/* The command ends the note, so that an operator can copy the command. */
static void put_skip_advice(bridge_text *text, const bridge_delivery *event)
{
        bridge_text_puts(text, is_slot(event) ? "dead-letter the slot, so that later slots run: "
                                              : "dead-letter the event, leaving a gap in its key: ");
        put_skip_command(text, event);
}

static void put_retry_after(bridge_text *text, int64_t left_ms)
{
        bridge_text_printf(
                text,
                "the API's Retry-After pauses the whole route for another %s; if the API locks single records, "
                "\"status: {429: retry, 503: retry}\" prevents such pauses, but the API then gets more requests, "
                "and these failures can count toward max_attempts (see \"Retry-After\" in guides/retries.md)",
                bridge_duration((left_ms + 999) / 1000 * 1000).text);
}

/* The rest of an event's wait if only a Retry-After can explain that wait, or else 0. Outside an outage, a backoff is at most order_block_max. */
static int64_t own_retry_after_ms(const bridge_delivery *event, cel_time now)
{
        const bridge_route_config *config = event->route->config;

        if (!event->is_attempting || event->wait.not_before.ns == CEL_TIME_NEVER.ns ||
            event->attempts.history.status != 429 || is_open(event->route))
                return 0;
        int64_t left_ms = bridge_ms_between(now, event->wait.not_before);
        return left_ms > config->flow.block_ms_max ? left_ms : 0;
}

/* `key` may be NULL. Returns false if a bad event could be the cause too. */
static bool put_api_advice(bridge_text *text, const bridge_route *route, const bridge_blocked_key *key,
                           cel_time now)
{
        int64_t own_ms = key ? own_retry_after_ms(key->first, now) : 0;
        cel_time paused_until = route->breaker.paused_until;

        if (paused_until.ns == CEL_TIME_NEVER.ns) {
                bridge_text_puts(text,
                                 "the route is disabled; check \"to.url\", then reload or probe the route");
        } else if (paused_until.ns > now.ns) {
                put_retry_after(text, bridge_ms_between(now, paused_until));
        } else if (is_unreachable(route)) {
                bridge_text_puts(
                        text,
                        "the latest requests did not reach the API; restore the API, or stop this bridge if another bridge can reach the API");
        } else if (own_ms > 0) {
                bridge_text_printf(text, "the API's Retry-After holds up %s for another %s",
                                   is_slot(key->first) ? "the schedule" : "a key",
                                   bridge_duration((own_ms + 999) / 1000 * 1000).text);
        } else {
                bridge_text_puts(text, "first check whether the API is down");
                return false;
        }
        return true;
}

static json_t *finish_note(bridge_text *text)
{
        json_t *note = text->error == 0 ? bridge_json_text(text->bytes) : NULL;

        bridge_text_fini(text);
        return note;
}

json_t *bridge_skip_command(const bridge_delivery *event)
{
        bridge_text text = {.bytes_max = SIZE_MAX / 2};

        put_skip_command(&text, event);
        return finish_note(&text);
}

bool bridge_event_is_suspect(const bridge_delivery *event)
{
        const bridge_history *history = &event->attempts.history;

        return history->blamed > 1 && history->status > 0 && !bridge_status_is_throttle(history->status) &&
               event->route->breaker.consecutive_failures == 0 && !is_open(event->route) &&
               !is_unreachable(event->route);
}

json_t *bridge_suspect_event_note(bridge_blocked_key key, cel_time now, bool with_details)
{
        bridge_text text = {.bytes_max = SIZE_MAX / 2};

        put_blocked_route(&text, key.first->route);
        bridge_text_puts(&text, ": ");
        put_blocking_event(&text, key, now, with_details);
        if (with_details) {
                if (can_divert(key.first))
                        bridge_text_puts(&text, "; if the API refuses the whole key, use \"divert\"");
                bridge_text_puts(&text, "; to ");
                put_skip_advice(&text, key.first);
        }
        return finish_note(&text);
}

bool bridge_api_may_be_down(const bridge_route *route, const bridge_stall *stall)
{
        return is_open(route) || find_unexplained_key(route, stall);
}

json_t *bridge_api_note(const bridge_route *route, const bridge_stall *stall, cel_time now, bool with_details)
{
        const bridge_blocked_key *key = find_unexplained_key(route, stall);
        bridge_text text = {.bytes_max = SIZE_MAX / 2};

        if (is_open(route))
                bridge_text_printf(&text, "the circuit breaker of route %s is open", route->config->name);
        else
                put_blocked_route(&text, route);
        bridge_text_puts(&text, ": ");
        bool is_cause_known = put_api_advice(&text, route, key, now);

        if (is_open(route) && stall->cause)
                bridge_text_printf(&text, "; blocked keys stall all other keys, because %s", stall->cause);
        else if (key && stall->keys_n > 1)
                bridge_text_printf(&text, "; %u keys are blocked", stall->keys_n);
        if (is_cause_known)
                return finish_note(&text);
        if (!key) {
                if (with_details)
                        bridge_text_printf(&text, " (%s)", route->breaker_why);
                return finish_note(&text);
        }
        bridge_text_puts(&text, "; ");
        put_blocking_event(&text, *key, now, with_details);
        if (with_details) {
                bridge_text_printf(&text, "; only if a healthy API keeps refusing the %s, ",
                                   is_slot(key->first) ? "slot" : "event");
                if (can_divert(key->first))
                        bridge_text_puts(&text, "\"divert\" the key, or ");
                put_skip_advice(&text, key->first);
        }
        return finish_note(&text);
}
