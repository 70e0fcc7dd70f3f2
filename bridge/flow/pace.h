/* SPDX-License-Identifier: Apache-2.0
 *
 * A rate: so many requests a second, evenly spread, and `burst` at once after a while without any. Who is told when to go has
 * taken that time, so nobody who waits has to look twice; times come as arguments, and nothing waits here. */
#ifndef CELADON_BRIDGE_PACE_H
#define CELADON_BRIDGE_PACE_H

#include <celadon/clock.h>
#include <stdbool.h>

typedef struct bridge_pace {
        int64_t interval_ns; /* 0: no limit */
        unsigned burst;
        cel_time next; /* when the next one would go if there were no bursts */
} bridge_pace;

/* The rate from now on; what was taken stays taken. `per_second` 0: no limit, as in a pace that is all zero. `burst` is at least 1. */
void bridge_pace_set(bridge_pace *pace, double per_second, unsigned burst);

/* When may the next one go? `now` or later. */
cel_time bridge_pace_due(const bridge_pace *pace, cel_time now);

/* Take that time: a request goes then. */
void bridge_pace_take(bridge_pace *pace, cel_time due);

/* --- Retries --------------------------------------------------------------------------------------
 *
 * How many requests to an API may be retries: a share of all in the last 10 s, and some in any case. So an API that fails is
 * not asked twice as much as one that does not. */

enum { BRIDGE_RETRY_BUDGET_S = 10 };

typedef struct bridge_retry_budget {
        unsigned percent, per_second; /* the share, and what is allowed in any case */
        struct {
                int64_t second;
                unsigned requests, retries;
        } seconds[BRIDGE_RETRY_BUDGET_S];
        uint64_t exhausted; /* how often a retry had to wait for it, ever */
} bridge_retry_budget;

/* A request goes: if it is a retry, is there room for it? Else the request is not counted and has to wait. */
bool bridge_retry_budget_take(bridge_retry_budget *budget, cel_time now, bool retry);

#endif
