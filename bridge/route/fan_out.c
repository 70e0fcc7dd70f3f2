/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The list of routes is exchanged when a configuration is, between two waits. So it is looked at only while an event finds its
 * routes; these are then counted in `shared`, and none of them is freed before that is 0.
 *
 * A route may have as many events in hand as there are hands free. So one that is slow has half of them at most, two have a third each,
 * and there is always room for the others. */
#include "bridge/route/fan_out.h"

#include "bridge/event/message.h"
#include "bridge/letter/parked.h"
#include "bridge/route/dead_letter.h"
#include "bridge/route/delivery.h"
#include "bridge/route/gate.h"
#include "bridge/route/journal.h"
#include "bridge/route/park.h"
#include "bridge/route/settle.h"
#include "bridge/route/source.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* An event for one of its routes. */
typedef struct part {
        const struct sharing *sharing;
        bridge_route *route;
        bool aside;               /* it goes into the route's own queue, */
        bridge_delay delay;       /* because of this */
        bool is_stray;            /* it is for another route, which is not there */
        bool begun;               /* a task does it */
        int result;               /* as of bridge_deliver() */
        bridge_attempts attempts; /* kept when the route gives the event back: the API may know its key */
} part;

/* An event, and who gets it. */
typedef struct sharing {
        const bridge_event *event;
        bridge_inlet *inlet;
        part *parts; /* owned */
        size_t n;
        bridge_route *doubtful; /* the first that cannot say whether it matches the event; NULL: all can */
        char *only; /* owned; the route for which it was parked or replayed; NULL: it is for all */
} sharing;

/* --- The routes ------------------------------------------------------------------------------- */

static int make_index(bridge_sharers *sharers)
{
        cel_auto_free const bridge_match_config **matches = calloc(sharers->n, sizeof(*matches));

        for (size_t i = 0; matches && i < sharers->n; i++)
                matches[i] = &sharers->routes[i]->config->match;
        return matches ? bridge_match_index_new(matches, sharers->n, &sharers->index) : CEL_ENOMEM;
}

static bool has_source(const bridge_route_config *config, uint64_t fingerprint)
{
        return config->from.shared && config->from.fingerprint == fingerprint;
}

/* Events that nobody matches go to the first route that keeps them, else to the first. */
static bridge_route *find_fallback(const bridge_sharers *sharers)
{
        for (size_t i = 0; i < sharers->n; i++)
                if (sharers->routes[i]->config->on_unmatched == BRIDGE_UNMATCHED_DEAD_LETTER)
                        return sharers->routes[i];
        return sharers->routes[0];
}

int bridge_sharers_new(bridge_route *const *routes, size_t n, uint64_t fingerprint,
                       bridge_sharers **ret_sharers)
{
        size_t its = 0;

        for (size_t i = 0; i < n; i++)
                its += has_source(routes[i]->config, fingerprint);
        bridge_sharers *sharers = calloc(1, sizeof(*sharers) + its * sizeof(bridge_route *));
        if (!sharers)
                return CEL_ENOMEM;
        for (size_t i = 0; i < n; i++)
                if (has_source(routes[i]->config, fingerprint))
                        sharers->routes[sharers->n++] = routes[i];
        sharers->fallback = find_fallback(sharers);
        int r = make_index(sharers);
        if (r < 0) {
                bridge_sharers_free(sharers);
                return r;
        }
        *ret_sharers = sharers;
        return 0;
}

bridge_sharers *bridge_sharers_free(bridge_sharers *sharers)
{
        if (!sharers)
                return NULL;
        bridge_match_index_free(sharers->index);
        free(sharers);
        return NULL;
}

void bridge_sharers_join(bridge_source *source)
{
        bridge_sharers *sharers = source->sharers;

        sharers->resting = 0;
        for (size_t i = 0; i < sharers->n; i++) {
                sharers->routes[i]->shared_source = source;
                sharers->routes[i]->sharers = sharers;
                sharers->resting += sharers->routes[i]->rests;
        }
        bridge_source_pause(source, sharers->resting == sharers->n);
}

/* --- Who gets it ------------------------------------------------------------------------------ */

static int add(sharing *s, bridge_route *route)
{
        part *parts = reallocarray(s->parts, s->n + 1, sizeof(*parts));

        if (!parts)
                return CEL_ENOMEM;
        s->parts = parts;
        s->parts[s->n++] = (part){
                .sharing = s,
                .route = route,
                .attempts = {.transport = s->inlet->transport, .home = route->own_queue, .shared = s->inlet}};
        return 0;
}

/* Of type bridge_match_index_find()'s `fn`. */
static int ask(size_t match, void *arg)
{
        sharing *s = arg;
        bridge_route *route = s->inlet->source->sharers->routes[match];
        bridge_event event = *s->event;

        event.route = route->config->name;
        int r = bridge_match_event(&route->config->match, &event);
        route->has_matched |= r > 0;
        if (r != CEL_EDECODE && r != CEL_EFULL)
                return r > 0 ? add(s, route) : r;
        s->doubtful = s->doubtful ? s->doubtful : route;
        return 0;
}

/* The route for which the event was parked may have another name now. Then the fallback makes a dead letter of the event, which says so. */
static int find_only(sharing *s)
{
        const bridge_sharers *sharers = s->inlet->source->sharers;

        for (size_t i = 0; i < sharers->n; i++)
                if (strcmp(sharers->routes[i]->config->name, s->only) == 0)
                        return add(s, sharers->routes[i]);
        int r = add(s, sharers->fallback);
        if (r >= 0)
                s->parts[0].is_stray = true;
        return r;
}

static int find_routes(sharing *s)
{
        bridge_sharers *sharers = s->inlet->source->sharers;
        int r = bridge_parked_for(s->event->notification->raw, &s->only);

        if (r < 0 || s->only)
                return r < 0 ? r : find_only(s);
        r = bridge_match_index_find(sharers->index, s->event, ask, s);
        if (r >= 0 && s->doubtful) /* one dead letter says it for all */
                r = add(s, s->doubtful);
        if (r < 0 || s->n > 0)
                return r;
        if (!sharers->has_unmatched)
                bridge_journal_change(sharers->fallback->journal);
        sharers->has_unmatched = true;
        return add(s, sharers->fallback);
}

/* --- One route's part ------------------------------------------------------------------------- */

/* Put it into the route's own queue, with what is known of its attempts. Returns CEL_ETOOBIG if it has no room for the headers that this
 * takes. */
static int put_aside(cel_ctx *ctx, part *p, const bridge_event *event)
{
        const cel_message *raw = event->notification->raw;
        bridge_attempts *attempts = &p->attempts;
        bridge_route *route = p->route;

        bridge_note_key(route, event, attempts);
        int64_t wait_ms = bridge_restore(route, raw, attempts);

        attempts->delay = p->delay;
        int r = bridge_park(ctx, route, raw, wait_ms, attempts);

        if (r == CEL_ETOOBIG)
                return r;
        return r < 0 ? bridge_give_back(attempts) : bridge_settle(route, attempts);
}

static int bury_stray(cel_ctx *ctx, bridge_route *route, const bridge_event *event, bridge_attempts *attempts)
{
        bridge_note_key(route, event, attempts);
        attempts->route = event->route;
        snprintf(attempts->error, sizeof(attempts->error),
                 "it waited for route \"%s\", which takes nothing from here any more", event->route);
        return bridge_dead_letter(ctx, route, event->notification->raw, BRIDGE_UNMATCHED, attempts);
}

static int handle(cel_ctx *ctx, part *p, bool aside)
{
        bridge_event event = *p->sharing->event;
        bridge_in_hand in_hand;

        event.route = p->is_stray ? p->sharing->only : p->route->config->name;
        bridge_journal_enter(ctx, p->route, &in_hand, event.notification->raw, &p->attempts);
        int r = p->is_stray ? bury_stray(ctx, p->route, &event, &p->attempts)
                : aside     ? put_aside(ctx, p, &event)
                            : CEL_ETOOBIG;
        if (r == CEL_ETOOBIG)
                r = bridge_deliver_event(ctx, p->route, &event, &p->attempts);
        bridge_journal_leave(ctx, p->route, &in_hand, &p->attempts, r);
        return r;
}

static bool is_back(const part *p)
{
        return p->result < 0 || p->result == CEL_REQUEUE;
}

/* Has the route all that it needs at this broker? Else events wait for that in its own queue. */
static bool has_begun(const bridge_route *route, const bridge_inlet *shared)
{
        const bridge_inlet *own = bridge_own_inlet(route, shared);

        return !own || (own->unneeded && !own->refusal) || bridge_inlet_is_open(own);
}

/* Does the event have to wait, since it came for this route alone, or the route makes no attempt soon? Then *ret_delay says why. */
static bool has_to_wait(const part *p, bridge_delay *ret_delay)
{
        const bridge_inlet *inlet = p->sharing->inlet;
        const bridge_route *route = p->route;
        const struct {
                bool applies;
                bridge_delay delay;
        } causes[] = {
                {p->sharing->only != NULL, BRIDGE_DELAY_ADDRESSED},
                {route->shut & BRIDGE_SHUT_OPERATOR, BRIDGE_DELAY_PAUSED},
                {route->shut > 0, BRIDGE_DELAY_BREAKER},
                {route->from_shared + inlet->source->in_hand >= BRIDGE_FAN_OUT_HANDS, BRIDGE_DELAY_SLOW},
                {!has_begun(route, inlet), BRIDGE_DELAY_OPENING},
        };

        for (size_t i = 0; i < sizeof(causes) / sizeof(causes[0]); i++)
                if (causes[i].applies) {
                        *ret_delay = causes[i].delay;
                        return true;
                }
        return false;
}

static void begin_part(const part *p)
{
        p->route->from_shared++;
        p->sharing->inlet->source->in_hand++;
}

static void end_part(const part *p)
{
        p->sharing->inlet->source->in_hand--;
        if (--p->route->from_shared == 0)
                bridge_gate_wake(p->route); /* who ends it may wait for that */
}

/* A task. What comes back is not over yet: see settle(). */
static int deliver_part(cel_ctx *ctx, void *arg)
{
        part *p = arg;

        p->result = handle(ctx, p, p->aside);
        if (!is_back(p))
                end_part(p);
        return 0;
}

/* --- All of them ------------------------------------------------------------------------------ */

/* Attempts are tasks of their own, so that none of them waits for another; copies are made here. */
static void deliver_parts(cel_ctx *ctx, sharing *s)
{
        cel_scope *scope = NULL;

        for (size_t i = 0; i < s->n; i++) {
                s->parts[i].aside = has_to_wait(&s->parts[i], &s->parts[i].delay);
                begin_part(&s->parts[i]);
        }
        if (s->n > 1)
                cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);
        for (size_t i = 0; i < s->n; i++) {
                part *p = &s->parts[i];

                p->begun = scope && !p->aside && cel_spawn(ctx, scope, "share", deliver_part, p, NULL) >= 0;
        }
        for (size_t i = 0; i < s->n; i++)
                if (!s->parts[i].begun)
                        deliver_part(ctx, &s->parts[i]);
        if (scope)
                cel_scope_close(ctx, scope);
}

/* An event that some routes have and others have given back is put aside for the others, or goes back whole. It may be remembered as handled, because no copy
 * comes back by this source; but somebody may publish a dead letter again. */
static int settle(cel_ctx *ctx, const sharing *s)
{
        size_t back = 0;
        bool is_dead = false, is_safe = true;

        for (size_t i = 0; i < s->n; i++)
                back += is_back(&s->parts[i]);
        for (size_t i = 0; i < s->n; i++) {
                part *p = &s->parts[i];

                if (is_back(p)) {
                        p->delay = BRIDGE_DELAY_GIVEN_BACK;
                        if (back < s->n && is_safe)
                                p->result = handle(ctx, p, true);
                        is_safe &= !is_back(p);
                        end_part(p);
                }
                is_dead |= p->attempts.proof == BRIDGE_PROOF_DEAD_LETTER;
        }
        if (!is_safe)
                return back == s->n ? s->parts[0].result : CEL_REQUEUE;
        return is_dead ? CEL_PASSED_ON : CEL_HANDLED;
}

static int share_event(cel_ctx *ctx, const bridge_event *event, bridge_inlet *inlet)
{
        bridge_enclosed enclosed = {.decoded = NULL}; /* read once for all of them */
        bridge_event shared = *event;
        sharing s = {.event = &shared, .inlet = inlet};

        shared.enclosed = &enclosed;
        int r = find_routes(&s);
        shared.enclosed = NULL;
        bridge_enclosed_fini(&enclosed);
        if (r >= 0) {
                deliver_parts(ctx, &s);
                r = settle(ctx, &s);
        }
        free(s.parts);
        free(s.only);
        return r;
}

int bridge_fan_out(cel_ctx *ctx, const cel_notification *n, void *arg)
{
        bridge_inlet *inlet = arg;
        bridge_reading reading;

        if (!bridge_source_enter(ctx, inlet->source))
                return CEL_REQUEUE;
        int r = bridge_reading_init(&reading, &inlet->source->config->from, n, NULL);
        if (r >= 0)
                r = share_event(ctx, &reading.event, inlet);
        bridge_reading_fini(&reading);
        return r;
}

int bridge_fan_out_invalid(cel_ctx *ctx, const cel_message *message, int error, const char *why, void *arg)
{
        bridge_inlet *inlet = arg;

        if (!bridge_source_enter(ctx, inlet->source))
                return CEL_REQUEUE;
        const sharing s = {.inlet = inlet};
        const part p = {.sharing = &s, .route = inlet->source->sharers->fallback};

        begin_part(&p);
        int r = bridge_deliver_invalid_to(ctx, p.route, inlet, message, error, why);
        end_part(&p);
        return r;
}
