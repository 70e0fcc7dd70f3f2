/* SPDX-License-Identifier: Apache-2.0
 *
 * When the faults have ended, every event is settled within the bound of its route's settings, or the route is shown as blocked. A bridge's
 * `/routes` has to name an ordered event that keeps failing. If the settings put no bound on that event, the operator then skips it.
 * The broker's consumer timeout is a setting, so it outlasts the faults. */
#include "simulation.h"

#include "base/hash.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        /* A route is blocked after a minute. Each of two bridges counts its own minute, and the third minute is for a failover. */
        HIDDEN_MS_MAX = 3 * 60 * 1000,
        POLL_MS = 10 * 1000,
        SKIPS_MAX = 256,
};

static struct {
        unsigned event;   /* the first event that is not settled */
        int64_t since_ms; /* since when it is the first */
        int64_t shown_ms; /* when a bridge last named it, or else when it first failed; 0: it has not failed */
        int64_t polled_ms;
} oldest;

static struct {
        uint64_t ids[SKIPS_MAX]; /* hashes */
        unsigned n;
} skips;

/* --- The admin API ---------------------------------------------------------------------------- */

/* The first route as the bridge's admin API shows it; NULL if the bridge does not respond. */
static json_t *fetch_route(cel_ctx *ctx, const instance *bridge)
{
        char path[40], response[RESPONSE_BYTES_MAX];

        if (!bridge || bridge->has_ended)
                return NULL;
        snprintf(path, sizeof(path), "/routes/%s", route_names[0]);
        senders_post(ctx, bridge->admin_socket, path, "", NULL, response);
        const char *body = strstr(response, "\r\n\r\n");

        return body ? json_loads(body, 0, NULL) : NULL;
}

static bool has_text(const json_t *object, const char *name, const char *text)
{
        const char *value = json_string_value(json_object_get(object, name));

        return value && strcmp(value, text) == 0;
}

static void skip(cel_ctx *ctx, const instance *bridge, const json_t *blocking)
{
        const char *id = json_string_value(json_object_get(blocking, "id"));
        char path[40], body[IDEMPOTENCY_KEY_BYTES + 16], response[RESPONSE_BYTES_MAX];

        if (!id || skips.n == SKIPS_MAX)
                return;
        skips.ids[skips.n++] = cel__hash_text(id, 0);
        snprintf(path, sizeof(path), "/routes/%s/skip", route_names[0]);
        snprintf(body, sizeof(body), "{\"id\": \"%s\"}", id);
        tell("operator", "skips %s at %s", id, bridge->party.name);
        senders_post(ctx, bridge->admin_socket, path, "", body, response);
        tell("operator", "has skipped %s: %.12s", id, response);
}

void progress_skip_any(cel_ctx *ctx, const instance *bridge, uint64_t *dice)
{
        json_auto_t *route = fetch_route(ctx, bridge);
        const json_t *blocking = json_object_get(route, "blocking");

        skip(ctx, bridge, json_array_get(blocking, draw_below(dice, (unsigned)json_array_size(blocking))));
}

bool progress_was_skipped(const cel_message *letter)
{
        cel_auto_free char *id = NULL;

        cel_headers_get_str(letter->headers, "x-celadon-idempotency-key", &id);
        for (unsigned i = 0; id && i < skips.n; i++)
                if (skips.ids[i] == cel__hash_text(id, 0))
                        return true;
        return false;
}

/* --- The check -------------------------------------------------------------------------------- */

/* The default policy cannot recognize a poison message while all keys are blocked, and then waits for max_age. An event without an id loses its
 * history at each failover. */
static bool needs_operator(void)
{
        return sim.plan.on_block != ON_BLOCK_DEAD_LETTER ||
               (sim.plan.max_attempts == 0 && sim.plan.order_block_max_s == 0) ||
               (sim.plan.bridges_n > 1 && sim.plan.consumer_timeout_s > 0 && !sim.plan.has_ids);
}

static bool has_key_of(const json_t *blocking, unsigned n)
{
        char key[16];

        snprintf(key, sizeof(key), "%u", plan_key_in_body(&sim.events[n]));
        return has_text(blocking, "order_key", key);
}

static bool has_failed_since(unsigned n, int64_t since_ms)
{
        for (size_t i = sim.attempts_n; i-- > 0 && sim.attempts[i].began_ms >= since_ms;)
                if (sim.attempts[i].event == n && sim.attempts[i].status > 200)
                        return true;
        return false;
}

/* A poison message can also block after its dead letter exists, as a duplicate or after a replay. */
static bool has_key_of_poison(const json_t *blocking)
{
        for (unsigned n = 1; n <= sim.plan.events_n; n++)
                if (sim.events[n].is_poison && has_key_of(blocking, n) &&
                    has_failed_since(n, world_now_ms() - HIDDEN_MS_MAX))
                        return true;
        return false;
}

/* Skip the poison messages that need an operator. Returns whether the bridge shows why event `n` is not settled. */
static bool inspect_bridge(cel_ctx *ctx, const instance *bridge, unsigned n)
{
        json_auto_t *route = fetch_route(ctx, bridge);
        const json_t *all = json_object_get(route, "blocking");
        bool is_shown = has_text(route, "state", "open");

        for (size_t i = 0; i < json_array_size(all); i++) {
                const json_t *blocking = json_array_get(all, i);

                is_shown |= has_text(route, "state", "blocked") && has_key_of(blocking, n);
                if (needs_operator() && has_key_of_poison(blocking))
                        skip(ctx, bridge, blocking);
        }
        return is_shown;
}

static void check_shown(cel_ctx *ctx, unsigned n)
{
        bool is_shown = false;

        for (unsigned place = 0; place < sim.plan.bridges_n; place++)
                is_shown |= inspect_bridge(ctx, sim.bridges[place], n);
        if (oldest.shown_ms == 0 && !has_failed_since(n, oldest.since_ms))
                return;
        if (oldest.shown_ms == 0 || is_shown)
                oldest.shown_ms = world_now_ms();
        if (world_now_ms() - oldest.shown_ms > HIDDEN_MS_MAX && !ledger_has_left(n, 0))
                fail("progress: event " MARK " blocks its key, and no bridge has shown that for %d minutes",
                     n, HIDDEN_MS_MAX / 60000);
}

/* After an outage, `max_attempts: auto` tolerates up to 48 failures before a poison message's 12 attempts begin to count. */
static bool is_tolerated(unsigned n)
{
        return sim.events[n].is_poison && !sim.plan.is_ordered && sim.plan.max_attempts == 0;
}

static int settle_ms_max(unsigned n)
{
        return is_tolerated(n) ? 2 * RECOVERY_MS : RECOVERY_MS;
}

/* NULL: the route has sent no event of this tenant. */
static const attempt *find_last_attempt(unsigned key, unsigned route)
{
        const attempt *last = NULL;

        for (const attempt *a = NULL; (a = attempts_next(a, route));)
                if (sim.events[a->event].key == key && (!last || a->ended_ms > last->ended_ms))
                        last = a;
        return last;
}

/* With `isolation_key`, a poison message can get all probes of a quiet tenant.
 * If the event waits for such a rival, repair the API for that rival, and return true. */
static bool remove_rival(unsigned n)
{
        for (unsigned route = 0; route < sim.plan.routes_n && sim.plan.has_tenants; route++) {
                const attempt *last = find_last_attempt(sim.events[n].key, route);

                if (!last)
                        continue;
                event *rival = &sim.events[last->event];

                if (excused(EXCUSE_QUIET_TENANT,
                            !sim.events[n].is_poison && rival->is_poison && !rival->is_mended)) {
                        rival->is_mended = true;
                        return true;
                }
        }
        return false;
}

void progress_check(cel_ctx *ctx, unsigned n)
{
        if (n != oldest.event) {
                oldest.event = n;
                oldest.since_ms = oldest.polled_ms = world_now_ms();
                oldest.shown_ms = 0;
        }
        if (n == 0)
                return;
        /* Two bridges that share a quiet route may never attribute the failures. Only max_age is a bound then, so the API is repaired. */
        if (is_tolerated(n) && sim.plan.bridges_n > 1 && world_now_ms() - oldest.since_ms > RECOVERY_MS)
                sim.events[n].is_mended = true;
        if (world_now_ms() - oldest.since_ms > settle_ms_max(n) && remove_rival(n))
                oldest.since_ms = world_now_ms();
        if (world_now_ms() - oldest.since_ms > settle_ms_max(n))
                fail("progress: event " MARK " is stranded in %s, after %d minutes without a fault", n,
                     ledger_find_queue(n), settle_ms_max(n) / 60000);
        if (sim.plan.is_ordered && world_now_ms() - oldest.polled_ms >= POLL_MS) {
                oldest.polled_ms = world_now_ms();
                check_shown(ctx, n);
        }
}
