/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/gate.h"

#include "base/random.h"
#include "bridge/route/journal.h"
#include "bridge/route/source.h"
#include "bridge/yaml/schema.h"

#include <stdio.h>
#include <string.h>

enum { NO_MEMORY_WAIT_MS = 100, BUDGET_WAIT_MS = 500, LOOK_MS = 1000, TOLD_MS = 60 * 1000 };

/* --- Changes ---------------------------------------------------------------------------------- */

void bridge_gate_wake(bridge_route *route)
{
        cel_event_set(route->changed);
        cel_event_clear(route->changed); /* who waits now is woken all the same */
}

/* The source of several routes rests while none of them can send. One whose API is away asks with what it has parked, if there is any: else all
 * others would get copies of what comes meanwhile. */
static void rest_sharer(bridge_route *route, bool rests)
{
        bridge_sharers *sharers = route->sharers;

        if (route->rests == rests)
                return;
        route->rests = rests;
        if (!sharers)
                return;
        if (rests && ++sharers->resting == sharers->n)
                bridge_source_pause(route->shared_source, true);
        else if (!rests && sharers->resting-- == sharers->n)
                bridge_source_pause(route->shared_source, false);
}

void bridge_gate_shut(bridge_route *route, bridge_shut why)
{
        if (route->shut == 0) {
                bridge_source_pause(&route->source, true);
                rest_sharer(route, true);
        }
        route->shut |= why;
}

void bridge_gate_reopen(bridge_route *route, bridge_shut why)
{
        if ((route->shut & why) == 0)
                return;
        route->shut &= ~(unsigned)why;
        if (route->shut > 0)
                return;
        bridge_source_pause(&route->source, false);
        if (route->breaker.state == BRIDGE_BREAKER_CLOSED)
                rest_sharer(route, false);
}

/* The route takes new events when one may go, unless it has some that wait for that already. Somebody has to look when the time has come. */
static void take_or_not(bridge_route *route, cel_time now)
{
        bool is_attended = !route->fleet || route->breaker_task;

        if (route->fresh > 0 || (is_attended && now.ns < bridge_breaker_until(&route->breaker).ns))
                bridge_gate_shut(route, BRIDGE_SHUT_BREAKER);
        else
                bridge_gate_reopen(route, BRIDGE_SHUT_BREAKER);
}

static void follow_breaker(cel_ctx *ctx, bridge_route *route, cel_time now);

static int64_t ms_until(cel_ctx *ctx, cel_time until)
{
        return until.ns == CEL_TIME_NEVER.ns
                       ? INT64_MAX
                       : (until.ns - cel_ctx_now(ctx).ns + CEL_NS_PER_MS - 1) / CEL_NS_PER_MS;
}

/* Until something changes, or `until`. */
static int wait_for_change(cel_ctx *ctx, const bridge_route *route, cel_time until)
{
        CEL_WITHIN_MS(ctx, ms_until(ctx, until));

        return cel_event_wait(ctx, route->changed);
}

/* When the breaker's task is to look again, if nothing changes before. */
static cel_time next_look(const bridge_route *route, cel_time now)
{
        cel_time until = bridge_breaker_until(&route->breaker);

        if (now.ns < until.ns)
                return until;
        if (route->breaker.state == BRIDGE_BREAKER_HALF_OPEN || (route->rests && !route->shut))
                return cel_time_add_ms(now, LOOK_MS);
        return CEL_TIME_NEVER;
}

/* The route's task from when its breaker opens until it is closed: when the time has come, the source goes on. */
static int attend_breaker(cel_ctx *ctx, void *arg)
{
        bridge_route *route = arg;
        int r = 0;

        while (r != CEL_ECANCELED && !cel_future_done(route->stop) &&
               route->breaker.state != BRIDGE_BREAKER_CLOSED) {
                r = wait_for_change(ctx, route, next_look(route, cel_ctx_now(ctx)));
                if (r == CEL_ETIMEDOUT && !route->shut && route->meter.in_hand == 0)
                        rest_sharer(route, false); /* nothing that was parked has come to ask with */
                follow_breaker(ctx, route, cel_ctx_now(ctx));
        }
        return 0;
}

/* Have that task run. A route that stops does not take events again. */
static void begin_to_attend(cel_ctx *ctx, bridge_route *route)
{
        if (!route->fleet || !route->fleet->tasks || cel_future_done(route->stop) ||
            (route->breaker_task && !cel_future_done(cel_task_future(route->breaker_task))))
                return;
        route->breaker_task = cel_task_unref(route->breaker_task);
        if (cel_spawn(ctx, route->fleet->tasks, route->config->name, attend_breaker, route,
                      &route->breaker_task) < 0)
                route->breaker_task = NULL; /* the next event finds out when the time has come */
}

/* The route that tells the log of this one's trouble. One that is its server's is told by one route, until the server has answered one of them. */
static const bridge_route *teller_of(const bridge_route *route)
{
        bridge_server *server = route->of_server ? route->server : NULL;

        if (server && !server->teller)
                server->teller = route;
        return server ? server->teller : route;
}

static void tell_opening(cel_ctx *ctx, bridge_route *route, cel_time now)
{
        const bridge_breaker *breaker = &route->breaker;
        const bridge_route *teller = teller_of(route);
        int64_t ms = (bridge_breaker_until(breaker).ns - now.ns) / CEL_NS_PER_MS;
        unsigned others_n = route->of_server && route->server ? route->server->refs - 1 : 0;
        char others[64] = "";

        /* The teller may be this route as it was before a reload. */
        route->opening_told |= strcmp(teller->config->name, route->config->name) == 0;
        if (breaker->rests.ns == CEL_TIME_NEVER.ns) {
                cel_error(ctx, "BRIDGE-ROUTE-DISABLED",
                          "route=%s sends nothing until it is probed or the configuration is read again: %s",
                          route->config->name, breaker->why);
                return;
        }
        if (teller != route || !bridge_may_log(route->journal, BRIDGE_LOG_ROUTE_OPEN))
                return;
        if (others_n > 0)
                snprintf(others, sizeof(others), "; %u more lead%s to this server", others_n,
                         others_n == 1 ? "s" : "");
        if (now.ns < breaker->rests.ns || breaker->is_certain || breaker->missed > 0)
                cel_warn(ctx, "BRIDGE-ROUTE-OPEN", "route=%s sends nothing for %s: %s%s", route->config->name,
                         bridge_duration(ms > 0 ? ms : 0).text, breaker->why, others);
        else if (bridge_breaker_is_away(breaker))
                cel_warn(
                        ctx, "BRIDGE-ROUTE-OPEN",
                        "route=%s the API takes nothing, and is asked with one event at a time: %s; no event is "
                        "given up for that%s",
                        route->config->name, breaker->why, others);
        else
                cel_warn(ctx, "BRIDGE-ROUTE-OPEN",
                         "route=%s %s; other events go on, and tell whether that is the event's fault or the "
                         "credentials'",
                         route->config->name, breaker->why);
}

/* Do and say what has changed at the breaker. */
static void follow_breaker(cel_ctx *ctx, bridge_route *route, cel_time now)
{
        const bridge_breaker *breaker = &route->breaker;
        bool has_changed = bridge_breaker_update(&route->breaker, now);

        if (has_changed && breaker->state == BRIDGE_BREAKER_OPEN) {
                begin_to_attend(ctx, route);
                tell_opening(ctx, route, now);
        }
        take_or_not(route, now);
        if (!has_changed)
                return;
        if (breaker->state == BRIDGE_BREAKER_CLOSED) {
                rest_sharer(route, route->shut > 0);
                if (route->opening_told && bridge_may_log(route->journal, BRIDGE_LOG_ROUTE_CLOSED))
                        cel_info(ctx, "BRIDGE-ROUTE-CLOSED", "route=%s sends as before, after %s",
                                 route->config->name,
                                 bridge_duration((now.ns - breaker->opened_at.ns) / CEL_NS_PER_MS).text);
                route->opening_told = false;
        }
        bridge_journal_change(route->journal);
        bridge_gate_wake(route);
}

/* --- The operator ----------------------------------------------------------------------------- */

void bridge_gate_pause(cel_ctx *ctx, bridge_route *route, bool pause)
{
        if (route->paused == pause)
                return;
        route->paused = pause;
        if (pause) {
                bridge_gate_shut(route, BRIDGE_SHUT_OPERATOR);
                cel_info(ctx, "BRIDGE-ROUTE-PAUSED", "route=%s sends nothing until it is resumed",
                         route->config->name);
        } else {
                bridge_gate_reopen(route, BRIDGE_SHUT_OPERATOR);
                cel_info(ctx, "BRIDGE-ROUTE-RESUMED", "route=%s", route->config->name);
        }
        bridge_journal_change(route->journal);
        bridge_gate_wake(route);
}

bool bridge_gate_probe(cel_ctx *ctx, bridge_route *route)
{
        if (route->breaker.state != BRIDGE_BREAKER_OPEN)
                return false;
        bridge_breaker_probe(&route->breaker);
        follow_breaker(ctx, route, cel_ctx_now(ctx));
        bridge_gate_wake(route);
        return true;
}

/* --- Neighbours ------------------------------------------------------------------------------- */

/* A route has come or gone that may say something else of the server's rate than the others. */
static void agree_on_rate(bridge_server *server, const bridge_route_config *config)
{
        const bridge_flow_config *lowest = NULL;

        for (const bridge_route *route = config->flow.rate_of_server ? server->routes : NULL; route;
             route = route->neighbour) {
                const bridge_flow_config *flow = &route->config->flow;

                if (flow->rate_of_server && (!lowest || flow->rate_per_second < lowest->rate_per_second))
                        lowest = flow;
        }
        if (lowest)
                bridge_pace_set(&server->pace, lowest->rate_per_second, lowest->rate_burst);
}

void bridge_gate_join(bridge_route *route)
{
        route->neighbour = route->server->routes;
        route->neighbour_at = &route->server->routes;
        if (route->neighbour)
                route->neighbour->neighbour_at = &route->neighbour;
        route->server->routes = route;
        agree_on_rate(route->server, route->config);
}

void bridge_gate_part(bridge_route *route)
{
        if (route->server->teller == route)
                route->server->teller = NULL;
        *route->neighbour_at = route->neighbour;
        if (route->neighbour)
                route->neighbour->neighbour_at = route->neighbour_at;
        agree_on_rate(route->server, route->config);
}

void bridge_gate_heed(cel_ctx *ctx, bridge_route *route)
{
        bridge_breaker *breaker = &route->breaker;
        bool is_reached = route->server->unreachable < BRIDGE_UNREACHABLE_MAX;

        if (is_reached && breaker->missed == 0)
                return;
        if (!is_reached && breaker->missed < BRIDGE_UNREACHABLE_MAX)
                snprintf(breaker->why, sizeof(breaker->why), "%s", route->server->why);
        route->of_server |= !is_reached;
        bridge_breaker_hear_others(breaker, is_reached, cel_ctx_now(ctx));
        follow_breaker(ctx, route, cel_ctx_now(ctx));
        bridge_gate_wake(route);
}

/* --- Before an attempt ------------------------------------------------------------------------ */

bridge_hindrance bridge_gate_hindrance(const bridge_route *route, const bridge_wait *wait, cel_time now)
{
        const bridge_breaker *breaker = &route->breaker;
        const bridge_attempts *attempts = wait->attempts;
        bool is_away = bridge_breaker_is_away(breaker), is_refused = attempts->refused.ns > 0;
        cel_time due = bridge_breaker_due(breaker, attempts, now);

        if (route->paused)
                return (bridge_hindrance){BRIDGE_DELAY_PAUSED, CEL_TIME_NEVER};
        if (now.ns < wait->not_before.ns)
                return (bridge_hindrance){wait->delay, wait->not_before};
        if (now.ns < due.ns)
                return (bridge_hindrance){is_away || now.ns < breaker->rests.ns ? BRIDGE_DELAY_BREAKER
                                                                                : BRIDGE_DELAY_RATE,
                                          due};

        /* New events ask first whether the API is back. */
        if (is_away && is_refused && route->fresh > 0)
                return (bridge_hindrance){BRIDGE_DELAY_BREAKER, CEL_TIME_NEVER};

        /* The requests under way will tell whether the event is to blame, at no cost. */
        if (!is_away && bridge_breaker_doubts(breaker, attempts) && route->share.taken > wait->slot.held)
                return (bridge_hindrance){BRIDGE_DELAY_RETRY, CEL_TIME_NEVER};

        /* Refused events have a quarter of the slots, so that they hold up nobody; unless most of them are taken now. */
        if (is_refused && route->repeats > 0 && 4 * (route->repeats + 1) > route->config->concurrency &&
            !bridge_breaker_cures(breaker))
                return (bridge_hindrance){BRIDGE_DELAY_CONCURRENCY, CEL_TIME_NEVER};
        return (bridge_hindrance){BRIDGE_DELAY_CONCURRENCY, now};
}

/* Take what a request needs once nothing hinders it: a time of the written rate, a slot, and room in the budget for retries. Returns false if
 * the event has to wait, and *ret_why says for what. */
static bool claim_turn(bridge_route *route, bridge_wait *wait, cel_time now, bridge_hindrance *ret_why)
{
        bridge_pace *pace = route->config->flow.rate_of_server ? &route->server->pace : &route->pace;
        bool is_retry = wait->retry &&
                        route->breaker.state == BRIDGE_BREAKER_CLOSED; /* questions are few as it is */

        *ret_why = bridge_gate_hindrance(route, wait, now);
        if (now.ns < ret_why->until.ns) {
                wait->paced &= now.ns < wait->not_before.ns; /* a time of the rate that has passed is lost */
                return false;
        }
        if (!wait->paced && pace->interval_ns > 0) {
                wait->not_before = bridge_pace_due(pace, now);
                wait->delay = BRIDGE_DELAY_RATE;
                wait->paced = wait->not_before.ns <=
                              wait->held_until.ns; /* else it waits elsewhere, and takes nobody's time */
                if (wait->paced)
                        bridge_pace_take(pace, wait->not_before);
        }
        if (now.ns >= wait->not_before.ns) {
                if (!wait->slot.held && !bridge_slot_take(&route->share, &wait->slot))
                        return false;
                if (!route->server || bridge_retry_budget_take(&route->server->budget, now, is_retry))
                        return true;
                wait->not_before = cel_time_add_ms(now, BUDGET_WAIT_MS + cel__random() % BUDGET_WAIT_MS);
                wait->delay = BRIDGE_DELAY_RETRY;
        }
        *ret_why = (bridge_hindrance){wait->delay, wait->not_before};
        return false;
}

static void set_out(bridge_route *route, bridge_wait *wait, cel_time now)
{
        wait->paced = false;
        wait->trial = route->config->flow.concurrency_min > 0 && bridge_limit_is_trial(&route->server->limit);
        wait->went = now;
        wait->repeats = wait->attempts->refused.ns > 0;
        route->repeats += wait->repeats;
        bridge_breaker_go(&route->breaker, wait->attempts, now);
        if (bridge_breaker_is_away(&route->breaker)) /* refused events wait for who asks first */
                bridge_gate_wake(route);
}

/* The event cannot go: must it wait elsewhere? Then `wait` says why, and for how long. */
static bool is_for_later(const bridge_route *route, bridge_wait *wait, bridge_hindrance why, cel_time now)
{
        bool is_known = why.until.ns != CEL_TIME_NEVER.ns,
             too_long = is_known && why.until.ns > wait->held_until.ns;
        bool needs_slot = why.until.ns <= now.ns, moves = wait->moves && !wait->paced && !needs_slot;

        /* Half of the places are for events that do not wait for another attempt. For the rate and for a slot all wait alike. */
        bool is_crowded = wait->attempts->refused.ns > 0 && !wait->nowhere_else &&
                          why.delay != BRIDGE_DELAY_RATE && !needs_slot &&
                          2 * (route->waiting + 1) > route->config->concurrency;

        /* The API's own rate comes round sooner than any rung ends. */
        if (why.delay == BRIDGE_DELAY_RATE && now.ns >= wait->not_before.ns && !moves)
                return false;
        if (!moves && !too_long && !is_crowded && now.ns < wait->held_until.ns)
                return false;
        wait->delay = why.delay;
        if (wait->delay == BRIDGE_DELAY_RETRY && (moves || !too_long))
                wait->delay = moves ? BRIDGE_DELAY_SHARED : BRIDGE_DELAY_CROWDED;

        /* When nobody knows how long: until its own time, or the shortest. What moves waits for the route in the route's own queue. */
        cel_time until = moves || !is_known ? wait->not_before : why.until;
        wait->later_ms = until.ns > now.ns ? (until.ns - now.ns) / CEL_NS_PER_MS + 1 : 1;

        /* After a rough wait it comes back when its rung ends, and needs no place to wait for the rest. */
        if (wait->is_rough && !moves && route->park)
                wait->later_ms = bridge_park_rung_ms(route->park, wait->later_ms);
        return true;
}

static void wait_for_slot(cel_ctx *ctx, bridge_route *route, bridge_wait *wait)
{
        CEL_WITHIN_MS(ctx, ms_until(ctx, wait->held_until));

        if (bridge_slot_wait(ctx, &route->share, route->stop, &wait->slot) == CEL_ENOMEM)
                wait_for_change(ctx, route, cel_time_add_ms(cel_ctx_now(ctx), NO_MEMORY_WAIT_MS));
}

/* Wait until the event may go, or something has changed. A new event that waits for the API tells the source that no more are needed. */
static void wait_here(cel_ctx *ctx, bridge_route *route, const bridge_wait *wait, bridge_hindrance why,
                      cel_time now)
{
        bool is_held = now.ns < wait->held_until.ns && wait->held_until.ns < why.until.ns;
        bool is_refused = wait->attempts->refused.ns > 0;
        bool is_doubted = why.delay == BRIDGE_DELAY_RETRY && why.until.ns == CEL_TIME_NEVER.ns;
        bool is_fresh = !is_refused &&
                        (why.delay == BRIDGE_DELAY_BREAKER || why.delay == BRIDGE_DELAY_RATE) &&
                        now.ns >= wait->not_before.ns;

        route->waiting += is_refused;
        route->fresh += is_fresh;
        route->doubted += is_doubted;
        if (is_fresh) {
                bridge_breaker_want(&route->breaker, now);
                take_or_not(route, now);
        }
        wait_for_change(ctx, route, is_held ? wait->held_until : why.until);
        route->waiting -= is_refused;
        route->fresh -= is_fresh;
        route->doubted -= is_doubted;
}

/* Each round finds the one reason to wait, and until when, and then acts. After a wait all is looked at again. */
bridge_turn bridge_gate_enter(cel_ctx *ctx, bridge_route *route, bridge_wait *wait)
{
        bridge_turn turn = BRIDGE_TURN_STOP;
        bridge_hindrance why;

        while (!cel_ctx_canceled(ctx) && (wait->accepted || !cel_future_done(route->stop))) {
                cel_time now = cel_ctx_now(ctx);

                if (claim_turn(route, wait, now, &why)) {
                        set_out(route, wait, now);
                        turn = BRIDGE_TURN_GO;
                        break;
                }
                bridge_slot_give(&route->share, &wait->slot); /* others may use it meanwhile */
                if (cel_future_done(route->stop))
                        break;
                if (is_for_later(route, wait, why, now)) {
                        turn = BRIDGE_TURN_LATER;
                        break;
                }
                if (why.until.ns <= now.ns)
                        wait_for_slot(ctx, route, wait);
                else
                        wait_here(ctx, route, wait, why, now);
        }
        if (turn == BRIDGE_TURN_STOP)
                bridge_slot_give(&route->share, &wait->slot);
        if (route->shut & BRIDGE_SHUT_BREAKER)
                take_or_not(route, cel_ctx_now(ctx));
        return turn;
}

/* --- After an attempt ------------------------------------------------------------------------- */

/* Why the breaker opens, if it does. */
static void note_why_it_opens(bridge_route *route, const bridge_attempts *attempts,
                              const bridge_outcome *outcome)
{
        bridge_breaker *breaker = &route->breaker;
        const char *why = outcome->verdict.why ? bridge_failure_text(outcome->verdict.why) : attempts->error;

        if (breaker->state != BRIDGE_BREAKER_CLOSED && bridge_breaker_is_away(breaker))
                return;
        if (outcome->verdict.no_connection)
                snprintf(breaker->why, sizeof(breaker->why), "not reached %d times in a row: %.240s",
                         BRIDGE_UNREACHABLE_MAX, why);
        else if (outcome->retry_after.given && outcome->verdict.class == BRIDGE_THROTTLE)
                snprintf(breaker->why, sizeof(breaker->why), "answered %d with Retry-After", outcome->status);
        else if (outcome->status > 0)
                snprintf(breaker->why, sizeof(breaker->why), "answered %d: %.280s", outcome->status, why);
        else
                snprintf(breaker->why, sizeof(breaker->why), "%.*s", BRIDGE_BREAKER_WHY_BYTES - 1, why);
}

/* The API has refused an event again, and taken others meanwhile. */
static void tell_refusals(cel_ctx *ctx, bridge_route *route, const bridge_attempts *attempts)
{
        cel_time now = cel_ctx_now(ctx), *told = &route->meter.refusals_told;

        route->meter.refusals++;
        if ((told->ns > 0 && now.ns - told->ns < TOLD_MS * CEL_NS_PER_MS) ||
            !bridge_may_log(route->journal, BRIDGE_LOG_ROUTE_FAILING))
                return;
        *told = now;
        cel_warn(
                ctx, "BRIDGE-ROUTE-FAILING",
                "route=%s the API refuses %llu event%s (%s) and takes all others: the fault is in the event%s, "
                "which will be in %s if the API goes on to refuse %s",
                route->config->name, (unsigned long long)route->meter.refusals,
                route->meter.refusals == 1 ? "" : "s", attempts->error, route->meter.refusals == 1 ? "" : "s",
                route->config->dead_letter_queue, route->meter.refusals == 1 ? "it" : "them");
        route->meter.refusals = 0;
}

/* An outage is told when it begins and when it ends, not for each event; and not each time where some events fail and others do not. */
static void note_failure(cel_ctx *ctx, bridge_route *route, const bridge_attempts *attempts,
                         const bridge_outcome *outcome, const bridge_blame *blame, bridge_step step)
{
        const bridge_verdict *verdict = &outcome->verdict;
        bool has_meaning = outcome->status > 0 && !verdict->said && verdict->why;
        cel_time now = cel_ctx_now(ctx), *told = &route->meter.failure_told;

        bridge_journal_failure(route, attempts, bridge_class_names[verdict->class]);
        if (blame->is_passed && attempts->blamed == 2 && !blame->is_away)
                tell_refusals(ctx, route, attempts);
        route->of_server = verdict->no_connection || bridge_server_was_overloaded(outcome);
        if (route->failures++ > 0 && route->told)
                return;
        route->told = false;
        if (told->ns > 0 && now.ns - told->ns < TOLD_MS * CEL_NS_PER_MS)
                return;
        *told = now;
        route->told = teller_of(route) == route;
        if (route->told && bridge_may_log(route->journal, BRIDGE_LOG_ROUTE_FAILING))
                cel_warn(ctx, "BRIDGE-ROUTE-FAILING", "route=%s %s%s%s%s", route->config->name,
                         attempts->error, has_meaning ? ": " : "", has_meaning ? verdict->why : "",
                         step == BRIDGE_STEP_AGAIN ? "; trying again" : "");
}

/* What the request says about the server is for all routes to it. */
static void tell_server(cel_ctx *ctx, bridge_route *route, const bridge_wait *wait,
                        const bridge_outcome *outcome)
{
        bridge_server *server = route->server;
        bool was_away = server->unreachable >= BRIDGE_UNREACHABLE_MAX;

        if (route->config->flow.concurrency_min > 0)
                bridge_server_measure(server, cel_ctx_now(ctx), wait->went, outcome);
        bridge_server_hear(server, outcome);
        if (was_away == (server->unreachable >= BRIDGE_UNREACHABLE_MAX))
                return;
        snprintf(server->why, sizeof(server->why), "route %.40s: %.100s", route->config->name,
                 route->breaker.why);
        for (bridge_route *other = server->routes; other; other = other->neighbour)
                if (other != route)
                        bridge_gate_heed(ctx, other);
}

/* What follows from the outcome of a request: for the route, for its server, and for the event. */
static bridge_decision judge_outcome(cel_ctx *ctx, bridge_route *route, const bridge_wait *wait,
                                     bridge_attempts *attempts, bridge_outcome *outcome)
{
        cel_time now = cel_ctx_now(ctx);
        bool is_taken = outcome->verdict.class == BRIDGE_OK;

        if (!is_taken && outcome->chance == 0) /* costs a system call */
                outcome->chance = cel__random();
        if (!is_taken)
                note_why_it_opens(route, attempts, outcome);
        outcome->trial = wait->trial && bridge_server_was_overloaded(outcome);
        bridge_blame blame = bridge_breaker_hear(&route->breaker, attempts, outcome,
                                                 bridge_asked_ms(route->config, outcome), wait->went, now);
        if (route->server && !outcome->shared)
                tell_server(ctx, route, wait, outcome);
        bridge_decision decision = bridge_decide(route->config, attempts, outcome, &blame,
                                                 (now.ns - wait->went.ns) / CEL_NS_PER_MS, outcome->chance);

        if (!is_taken)
                note_failure(ctx, route, attempts, outcome, &blame, decision.step);
        else if (route->failures > 0 && route->told &&
                 bridge_may_log(route->journal, BRIDGE_LOG_ROUTE_RECOVERED))
                cel_info(ctx, "BRIDGE-ROUTE-RECOVERED", "route=%s delivers again, after %llu failed attempts",
                         route->config->name, (unsigned long long)route->failures);
        if (is_taken)
                route->failures = 0;
        follow_breaker(ctx, route, now);
        return decision;
}

bridge_decision bridge_gate_leave(cel_ctx *ctx, bridge_route *route, bridge_wait *wait,
                                  bridge_attempts *attempts, bridge_outcome *outcome)
{
        bridge_decision decision = outcome ? judge_outcome(ctx, route, wait, attempts, outcome)
                                           : (bridge_decision){0};

        route->repeats -= wait->repeats;
        bridge_slot_give(&route->share, &wait->slot);

        /* Refused events may wait for this slot, and doubted ones for this answer. A breaker that was open already may have a new time now. */
        if ((wait->repeats && route->waiting > 0) ||
            cel_ctx_now(ctx).ns < bridge_breaker_until(&route->breaker).ns ||
            (route->doubted > 0 && (route->share.taken == 0 || decision.step == BRIDGE_STEP_DONE)))
                bridge_gate_wake(route);
        return decision;
}
