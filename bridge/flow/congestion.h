/* SPDX-License-Identifier: Apache-2.0
 *
 * The congestion window, which finds a rate limit that has no Retry-After: see "Congestion window" in docs/reference/retry-rules.md.
 *
 * The window limits the requests in flight. A success adds 1. A rate-limit status subtracts 1 while retries often succeed; otherwise the
 * failures are the events' own. So the window closes only when more than half of the requests are throttled. A closed window spaces the requests.
 * So does a trial, which finds out whether a 403 is a rate limit although no retry has succeeded. */
#ifndef CELADON_BRIDGE_CONGESTION_H
#define CELADON_BRIDGE_CONGESTION_H

#include "bridge/verdict/attempts.h"

typedef struct bridge_congestion {
        unsigned window, window_max;
        cel_time last_success, last_retry_success, trial_began;
        double retry_success_ratio, success_interval_ms; /* moving averages */
} bridge_congestion;

void bridge_congestion_init(bridge_congestion *congestion, unsigned concurrency);

/* Is the window less than half open? */
static inline bool bridge_is_congested(const bridge_congestion *congestion)
{
        return 2 * congestion->window < congestion->window_max;
}

/* The least time between the request that was sent at `last_sent` and the next request; 0: no limit. */
int64_t bridge_congestion_pace_ms(const bridge_congestion *congestion, cel_time last_sent);

void bridge_congestion_succeed(bridge_congestion *congestion, bool is_retry, cel_time now);

/* `is_fair_retry`: the request was a retry, and the API has accepted another event since the previous attempt. */
void bridge_congestion_fail(bridge_congestion *congestion, const bridge_outcome *outcome, bool is_fair_retry,
                            cel_time now);

#endif
