/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/congestion.h"

#include "bridge/flow/circuit_breaker.h"

#include <sys/param.h>

enum { WINDOW_MAX_LEAST = 20, AVERAGE_SAMPLES = 32, RECENT_MS = 60 * 1000, FAILING_MS_MAX = 1000 };
enum { TRIAL_MS = 2000, TRIAL_INTERVAL_MS = 10 * 1000 };

static const double often = 0.1;

static void add_sample(double *average, double sample)
{
        *average += (sample - *average) / AVERAGE_SAMPLES;
}

static bool has_recent_retry_success(const bridge_congestion *congestion, cel_time now)
{
        return congestion->last_retry_success.ns > 0 &&
               bridge_ms_between(congestion->last_retry_success, now) < RECENT_MS;
}

/* Fewer requests do not help against a broken backend, which 500, 502, 504 and timeouts indicate. Some APIs throttle with 400 or 403.
 * Batches that keep failing are split, which would multiply the load on an overloaded API (batch-limit-3-per-s-500 in `make weather`). */
static bool is_rate_limit(const bridge_outcome *outcome)
{
        int status = outcome->status;

        return status == 400 || status == 403 || status == 429 || status == 503 ||
               (outcome->verdict.class == BRIDGE_THROTTLE && status != 502 && status != 504) ||
               (outcome->shared && status == 500);
}

/* A trial ends with the next success. */
static bool is_on_trial(const bridge_congestion *congestion, cel_time last_sent)
{
        return congestion->trial_began.ns > congestion->last_success.ns &&
               bridge_ms_between(congestion->trial_began, last_sent) < TRIAL_MS;
}

void bridge_congestion_init(bridge_congestion *congestion, unsigned concurrency)
{
        unsigned max = MAX(2 * concurrency, WINDOW_MAX_LEAST);

        *congestion = (bridge_congestion){.window = max, .window_max = max};
}

/* A little faster than requests have succeeded, and slower with each failure. */
int64_t bridge_congestion_pace_ms(const bridge_congestion *congestion, cel_time last_sent)
{
        if (congestion->window > 0 && !is_on_trial(congestion, last_sent))
                return 0;
        int64_t failing_ms = MIN(bridge_ms_between(congestion->last_success, last_sent), FAILING_MS_MAX);

        return 1 + MAX((int64_t)(0.75 * congestion->success_interval_ms), failing_ms / 2);
}

void bridge_congestion_succeed(bridge_congestion *congestion, bool is_retry, cel_time now)
{
        congestion->window = MIN(congestion->window + 1, congestion->window_max);
        add_sample(&congestion->success_interval_ms,
                   (double)MIN(bridge_ms_between(congestion->last_success, now), BRIDGE_BRIEF_TRIP_MS));
        congestion->last_success = now;
        if (!is_retry)
                return;
        if (!has_recent_retry_success(congestion, now))
                congestion->retry_success_ratio = 0.4; /* the old average says nothing about these failures */
        add_sample(&congestion->retry_success_ratio, 1);
        congestion->last_retry_success = now;
}

void bridge_congestion_fail(bridge_congestion *congestion, const bridge_outcome *outcome, bool is_fair_retry,
                            cel_time now)
{
        if (is_fair_retry)
                add_sample(&congestion->retry_success_ratio, 0);

        /* If new events use up the whole rate limit, no retry ever succeeds, and good events look like poison messages
         * (limit-1-per-s-403-for-20-per-10s in `make weather`). While requests are spaced, retries get their turn too. */
        if (is_fair_retry && is_rate_limit(outcome) && outcome->verdict.class == BRIDGE_RETRY &&
            !has_recent_retry_success(congestion, now) &&
            bridge_ms_between(congestion->trial_began, now) >= TRIAL_INTERVAL_MS)
                congestion->trial_began = now;
        if (congestion->window > 0 && is_rate_limit(outcome) && congestion->retry_success_ratio > often)
                congestion->window--;
}
