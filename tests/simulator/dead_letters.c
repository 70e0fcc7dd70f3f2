/* SPDX-License-Identifier: Apache-2.0
 *
 * An event becomes a dead letter only where the route's settings and the manual say so. Each rule here is a rule of the manual, applied to
 * the requests that the API has seen (sim.attempts). The rules believe no count of the bridge.
 *
 * The API cannot always know what a bridge has seen. A bridge that is frozen or out of memory may miss a response, and the duplicates of an
 * event have separate counts. In doubt an attempt counts, so the check never fails a correct bridge. */
#include "simulation.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

/* The defaults and limits of the manual. */
enum {
        ATTEMPTS_DEFAULT = 12,
        ATTEMPTS_OF_BAD_DEPLOYMENT = 7,
        AGE_S_DEFAULT = 24 * 3600,
        ORDER_BLOCK_S_DEFAULT = 5 * 60,
        SPARE_DELIVERIES = 2, /* below `delivery_limit` */
};

bool dead_letters_is_final(int status)
{
        return status == 300 || status == 302 || status == 303 || status == 400 || status == 413 ||
               status == 422;
}

static bool may_mean_bad_deployment(int status)
{
        return status == 301 || status == 307 || status == 308 || status == 401 || status == 403 ||
               status == 404;
}

static bool is_throttle(int status)
{
        return status == 429 || (status >= 502 && status <= 504);
}

static bool may_have_failed(const attempt *a)
{
        return a->status != 200 || !attempts_was_read(a);
}

/* The bridge's connections that the API has refused since the event was first delivered. Each may have been an attempt of the event. */
static unsigned count_refused_connections(unsigned n)
{
        return sim.refused_connections - sim.events[n].refused_connections_before;
}

/* --- Attempts --------------------------------------------------------------------------------- */

/* A batch that is rejected as a whole says nothing about one of its events. */
static bool was_rejected(unsigned n, unsigned route)
{
        for (const attempt *a = NULL; (a = attempts_next(a, route));)
                if (a->event == n && dead_letters_is_final(a->status) && !a->is_shared)
                        return true;
        return false;
}

/* Has the API accepted another event of the route, and of the same tenant, between these times? */
static bool has_accepted_another(unsigned n, unsigned route, int64_t from_ms, int64_t to_ms)
{
        for (const attempt *a = NULL; (a = attempts_next(a, route));)
                if (a->status == 200 && a->ended_ms >= from_ms && a->ended_ms <= to_ms &&
                    (!sim.plan.has_tenants || sim.events[a->event].key == sim.events[n].key))
                        return true;
        return false;
}

/* "Which attempts count" in the manual. */
static bool has_used_its_attempts(unsigned n, unsigned route)
{
        bool is_auto = sim.plan.max_attempts == 0;
        unsigned limit = is_auto ? ATTEMPTS_DEFAULT : sim.plan.max_attempts;
        unsigned counted = is_auto ? 0 : count_refused_connections(n);
        bool knows_previous = retries_has_one_history(n, route) && !sim.had_clock_jump;
        const attempt *previous = NULL; /* in doubt, the first */

        for (const attempt *a = NULL; (a = attempts_next(a, route));) {
                if (a->event != n || !may_have_failed(a))
                        continue;
                int64_t read_ms = MAX(a->ended_ms, a->from->thawed_ms);

                if (!is_throttle(a->status) || !attempts_was_read(a))
                        counted += !is_auto || !previous ||
                                   has_accepted_another(n, route, previous->began_ms, read_ms);
                if (may_mean_bad_deployment(a->status))
                        limit = MIN(limit, ATTEMPTS_OF_BAD_DEPLOYMENT);
                if (!previous || (knows_previous && attempts_was_read(a) && !a->is_shared))
                        previous = a;
        }
        return counted >= limit;
}

/* --- Time ------------------------------------------------------------------------------------- */

/* The events of a failing tenant also age while they wait for the tenant's circuit breaker. */
static bool ages_with(unsigned n, const attempt *a)
{
        return a->event == n || (sim.plan.has_tenants && sim.events[a->event].key == sim.events[n].key);
}

/* Had the event failed by `at_ms`, and could its next backoff have ended more than `limit_s` after its first delivery? */
static bool has_failed_for(unsigned n, unsigned route, int64_t at_ms, unsigned limit_s)
{
        bool has_failed = count_refused_connections(n) > 0 || sim.was_short_of_memory;

        for (const attempt *a = NULL; (a = attempts_next(a, route));)
                has_failed |= ages_with(n, a) && a->began_ms <= at_ms && may_have_failed(a);
        return has_failed && at_ms + BACKOFF_MS_MAX >= sim.events[n].first_given_ms + limit_s * INT64_C(1000);
}

/* An event's age is the sum of its attempts and backoffs. A pause, an open circuit breaker or a jump of the clock adds nothing. The events of a
 * tenant that is gone also grow old while they are blocked. */
static bool has_grown_old(unsigned n, unsigned route)
{
        unsigned limit_s = sim.plan.max_age_s > 0 ? sim.plan.max_age_s : AGE_S_DEFAULT;
        int64_t age_ms = 0;
        int64_t backoff_ms = BACKOFF_MS_BASE << (sim.events[n].past == PAST_PARKED); /* after one attempt */

        if (sim.plan.has_tenants || sim.plan.has_batches || sim.had_freeze || sim.was_short_of_memory ||
            count_refused_connections(n) > 0) {
                if (has_failed_for(n, route, world_now_ms(), limit_s))
                        return true;
                /* A backoff that is cut short still counts in full. The cause is a jump of the clock, or the end of a route
                 * with a shared source. */
                if (!sim.had_clock_jump && sim.plan.routes_n == 1)
                        return false;
        }
        for (const attempt *a = NULL; (a = attempts_next(a, route));) {
                if (a->event != n)
                        continue;
                age_ms += MIN(a->ended_ms - a->began_ms, TIMEOUT_MS) +
                          (a->has_retry_after ? BACKOFF_MS_MAX : backoff_ms);
                backoff_ms = MIN(2 * backoff_ms, BACKOFF_MS_MAX);
        }
        return age_ms >= limit_s * INT64_C(1000);
}

static bool has_blocked_too_long(unsigned n, int64_t at_ms)
{
        if (sim.plan.order_block_max_s > 0)
                return has_failed_for(n, 0, at_ms, sim.plan.order_block_max_s);
        return has_failed_for(n, 0, at_ms, ORDER_BLOCK_S_DEFAULT) &&
               has_accepted_another(n, 0, sim.events[n].first_given_ms, at_ms);
}

/* After `order_blocked`, a bridge dead-letters each event of that key at its first failure, until an event of the key succeeds. */
static bool has_failing_key(const instance *bridge, unsigned n)
{
        bool is_failing = false;

        for (const attempt *a = NULL; (a = attempts_next(a, 0));)
                if (a->from == bridge && sim.events[a->event].key == sim.events[n].key)
                        is_failing = may_have_failed(a) &&
                                     (is_failing ||
                                      has_blocked_too_long(a->event, MIN(MAX(a->ended_ms, bridge->thawed_ms),
                                                                         world_now_ms())));
        return is_failing;
}

/* --- Reasons ---------------------------------------------------------------------------------- */

/* An unordered event is dead-lettered on its last delivery only if its copy has failed. */
static bool may_have_no_last_copy(const event *e)
{
        return !sim.plan.is_ordered && e->delivery_count_max >= plan_assumed_limit() &&
               (e->nacked_ms > 0 || sim.had_harmful_fault || sim.was_short_of_memory);
}

static bool is_allowed(const instance *from, unsigned n, unsigned route, const char *reason)
{
        const event *e = &sim.events[n];

        if (strcmp(reason, "unmatched") == 0 || strcmp(reason, "unprocessable") == 0)
                return e->is_unsendable;
        if (strcmp(reason, "http_status") == 0 || strcmp(reason, "redirect") == 0 ||
            strcmp(reason, "verdict") == 0)
                return was_rejected(n, route) || has_used_its_attempts(n, route);
        /* A route adopts the queue's own limit if that limit is lower. */
        if (strcmp(reason, "order_blocked") == 0 && sim.plan.is_ordered &&
            e->delivery_count_max >= MIN(plan_assumed_limit(), sim.plan.queue_limit) - SPARE_DELIVERIES)
                return true;
        if (sim.plan.on_block != ON_BLOCK_DEAD_LETTER)
                return false;
        if (strcmp(reason, "max_attempts") == 0)
                return has_used_its_attempts(n, route) || may_have_no_last_copy(e);
        if (strcmp(reason, "max_age") == 0)
                return has_grown_old(n, route);
        return strcmp(reason, "order_blocked") == 0 && sim.plan.is_ordered &&
               (has_blocked_too_long(n, world_now_ms()) || has_failing_key(from, n));
}

int64_t dead_letters_read_time_ms(unsigned n, const cel_headers *headers)
{
        cel_auto_free char *dead_at = NULL;
        const char *fraction = NULL;
        struct tm time = {0};

        if (cel_headers_get_str(headers, "x-celadon-dead-at", &dead_at) == 0)
                fraction = strptime(dead_at, "%Y-%m-%dT%H:%M:%S.", &time);
        if (!fraction)
                fail("the dead letter of " MARK " has no valid x-celadon-dead-at", n);
        return timegm(&time) * 1000 + strtol(fraction, NULL, 10);
}

void dead_letters_check(const instance *from, unsigned n, const cel_message *letter)
{
        cel_auto_free char *reason = NULL, *route = NULL;

        if (cel_headers_get_str(letter->headers, "x-celadon-reason", &reason) < 0 ||
            cel_headers_get_str(letter->headers, "x-celadon-route", &route) < 0 ||
            strcmp(strrchr(letter->routing_key, '.') + 1, route) != 0)
                fail("the dead letter of " MARK " lacks its reason, or does not name the route of its queue",
                     n);
        truth_check_dead_letter(n, plan_find_route(route), letter);
        if (strcmp(reason, "skipped") == 0
                    ? !progress_was_skipped(letter)
                    : !plan_has_calls() && !is_allowed(from, n, plan_find_route(route), reason))
                fail("event " MARK
                     " is a dead letter of route %s with the reason %s, which its requests do not justify",
                     n, route, reason);
}
