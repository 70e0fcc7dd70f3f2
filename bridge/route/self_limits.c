/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/self_limits.h"

#include "bridge/route/journal.h"
#include "bridge/route/source.h"
#include "bridge/yaml/schema.h"

#include <stdio.h>
#include <sys/param.h>

enum { NOTICEABLE_WAIT_MS = 1000, LOG_INTERVAL_MS = 60 * 1000 };

static const char in_flight[] = "requests in flight";
static const char throttled[] = "more than half of the recent requests were throttled";

/* Is the number of requests in flight limited to less than `concurrency`? */
static bool find_window_limit(const bridge_route *route, bridge_self_limit *ret)
{
        const bridge_slow_start *start = &route->control.slow_start;
        unsigned congestion_window = route->control.congestion.window;
        const bridge_slots *slots = route->share.slots;
        unsigned window = route->share.max;

        if (route->config->flow.concurrency_min > 0 && slots->max < window)
                *ret = (bridge_self_limit){"adaptive_concurrency", slots->max, in_flight,
                                           "adaptive concurrency has not found spare capacity at the API",
                                           "concurrency"};
        else if (window >= route->config->concurrency ||
                 (start->is_starting && slots->waiting == 0 && window <= congestion_window))
                return false;
        else if (congestion_window < start->limit && !bridge_breaker_is_tripped(&route->breaker))
                *ret = (bridge_self_limit){"window", window, in_flight, throttled, "breaker"};
        else if (start->is_starting)
                *ret = (bridge_self_limit){"slow_start", window, in_flight,
                                           "more requests might not finish within the route's timeout",
                                           "concurrency"};
        else
                *ret = (bridge_self_limit){
                        "window", window, in_flight,
                        "the API seems overloaded: responses slowed down, then requests timed out",
                        "timeout"};
        return true;
}

static const char *explain_pace(const bridge_route *route)
{
        if (bridge_breaker_is_tripped(&route->breaker))
                return "the circuit breaker is open";
        return route->control.congestion.window == 0 ? throttled
                                                     : "a retry got a status that may mean a rate limit";
}

/* On a quiet route the probes are the retries of a few events, so their backoffs may space the probes further than the breaker does. */
static bridge_self_limit describe_probes(const bridge_breaker *breaker, cel_time now)
{
        int64_t gap_ms = bridge_breaker_probe_gap_ms(breaker, now);
        bool is_tripped = bridge_breaker_is_tripped(breaker);
        bool is_backoff = !is_tripped && gap_ms > bridge_breaker_probe_interval_ms(breaker);

        return (bridge_self_limit){"probe", (double)gap_ms / 1000, "seconds between probes",
                                   is_tripped ? "the circuit breaker is open"
                                              : "no request has succeeded since an event failed",
                                   is_tripped   ? "breaker.open"
                                   : is_backoff ? "backoff"
                                                : "breaker"};
}

/* A probe is an event's request. An ordered route parks no event, so it sends no probe while it holds no event. */
static bool sends_probes(const bridge_route *route)
{
        const bridge_breaker *breaker = &route->breaker;

        if (route->lanes && route->meter.inflight + bridge_route_held(route) == 0)
                return false;
        return bridge_breaker_is_tripped(breaker) ||
               (breaker->failing_since.ns > 0 && breaker->last_probe.ns > breaker->failing_since.ns);
}

size_t bridge_route_limits(const bridge_route *route, cel_time now,
                           bridge_self_limit ret[BRIDGE_SELF_LIMITS_MAX])
{
        const bridge_breaker *breaker = &route->breaker;
        int64_t pace_ms = bridge_breaker_only_probes(breaker) ? 0
                                                              : bridge_control_pace_ms(&route->control, now);
        size_t n = 0;

        if (now.ns < breaker->paused_until.ns && breaker->paused_until.ns != CEL_TIME_NEVER.ns)
                ret[n++] = (bridge_self_limit){"retry_after",
                                               (double)(breaker->paused_until.ns - now.ns) / 1e9,
                                               "seconds left", "the API sent Retry-After", "retry_after_max"};
        if (pace_ms > 0)
                ret[n++] = (bridge_self_limit){"pace", 1000.0 / (double)pace_ms, "requests per second",
                                               explain_pace(route), "breaker"};
        if (sends_probes(route))
                ret[n++] = describe_probes(breaker, now);
        return n + find_window_limit(route, &ret[n]);
}

bool bridge_log_is_due(cel_time *last, cel_time now)
{
        if (last->ns > 0 && now.ns < cel_time_add_ms(*last, LOG_INTERVAL_MS).ns)
                return false;
        *last = now;
        return true;
}

void bridge_log_self_limit(cel_ctx *ctx, bridge_route *route, cel_time since)
{
        const bridge_breaker *breaker = &route->breaker;
        cel_time now = cel_ctx_now(ctx);
        bridge_self_limit limits[BRIDGE_SELF_LIMITS_MAX];
        bool is_growing = route->control.slow_start.is_starting || route->config->flow.concurrency_min > 0;

        /* BRIDGE-ROUTE-OPEN names the limits of an open breaker. */
        if (breaker->state == BRIDGE_BREAKER_OPEN ||
            (is_growing && now.ns < cel_time_add_ms(since, NOTICEABLE_WAIT_MS).ns) ||
            bridge_route_limits(route, now, limits) == 0 || !bridge_log_is_due(&route->limit_logged, now) ||
            !bridge_may_log(route->journal, BRIDGE_LOG_ROUTE_LIMITED))
                return;
        cel_info(ctx, "BRIDGE-ROUTE-LIMITED",
                 "route=%s limits itself to %.4g %s: %s; \"%s\" changes this limit", route->config->name,
                 limits[0].value, limits[0].unit, limits[0].cause, limits[0].key);
}

static const char *counting_rule(const bridge_route *route, const bridge_breaker *breaker)
{
        if (route->config->has_attempts_max && breaker->connect_failures == 0)
                return "RETRY verdicts still count toward the configured max_attempts, except for statuses that may mean a bad deployment, such as 404";
        return "retries do not count toward max_attempts";
}

bridge_open_text bridge_describe_open(const bridge_route *route, const bridge_breaker *breaker, cel_time now)
{
        const bridge_route_config *config = route->config;
        bool can_isolate = !config->flow.isolation_key && config->flow.order == BRIDGE_ORDER_NONE &&
                           config->batch.count == 0 && !bridge_source_has_callers(&config->from) &&
                           breaker->last_failure != BRIDGE_FAILURE_NO_RESPONSE;
        const char *advice = can_isolate ? "; if one tenant is the cause, set isolation_key" : "";
        bridge_duration_text interval = bridge_duration(bridge_breaker_probe_interval_ms(breaker));
        bridge_open_text open;

        if (breaker->paused_until.ns == CEL_TIME_NEVER.ns)
                snprintf(open.text, sizeof(open.text), "no requests until an operator probes the route");
        else if (now.ns < breaker->paused_until.ns)
                snprintf(open.text, sizeof(open.text), "no requests for %s (retry_after_max)%s",
                         bridge_duration((breaker->paused_until.ns - now.ns) / CEL_NS_PER_MS).text, advice);
        else if (bridge_breaker_only_probes(breaker))
                snprintf(open.text, sizeof(open.text),
                         "one probe every %s, at growing intervals (breaker.open); %s%s%s", interval.text,
                         counting_rule(route, breaker),
                         breaker->last_failure == BRIDGE_FAILURE_TIMEOUT ? "; check timeout and concurrency"
                                                                         : "",
                         advice);
        else
                snprintf(
                        open.text, sizeof(open.text),
                        "first attempts are limited to %d per second and retries to one every %s, both slowing over time (breaker); %s%s",
                        (int)MAX(1000 / bridge_breaker_pace_ms(breaker, now), 1), interval.text,
                        counting_rule(route, breaker), advice);
        return open;
}
