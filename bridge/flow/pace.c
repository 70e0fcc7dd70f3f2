/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/pace.h"

void bridge_pace_set(bridge_pace *pace, double per_second, unsigned burst)
{
        pace->burst = burst;
        pace->interval_ns = per_second > 0 ? (int64_t)((double)CEL_NS_PER_S / per_second + 0.999)
                                           : 0; /* not too many */
}

cel_time bridge_pace_due(const bridge_pace *pace, cel_time now)
{
        int64_t ns = pace->next.ns - (int64_t)(pace->burst - 1) * pace->interval_ns;

        return pace->interval_ns > 0 && ns > now.ns ? (cel_time){ns} : now;
}

void bridge_pace_take(bridge_pace *pace, cel_time due)
{
        int64_t from = pace->next.ns > due.ns ? pace->next.ns : due.ns;

        pace->next.ns = from + pace->interval_ns;
}

/* --- Retries ---------------------------------------------------------------------------------- */

static bool has_room(const bridge_retry_budget *budget, int64_t second)
{
        uint64_t requests = 1, retries = 1;

        for (unsigned i = 0; i < BRIDGE_RETRY_BUDGET_S; i++) {
                if (budget->seconds[i].second <= second - BRIDGE_RETRY_BUDGET_S)
                        continue;
                requests += budget->seconds[i].requests;
                retries += budget->seconds[i].retries;
        }
        return retries <= (uint64_t)budget->per_second * BRIDGE_RETRY_BUDGET_S ||
               100 * retries <= budget->percent * requests;
}

bool bridge_retry_budget_take(bridge_retry_budget *budget, cel_time now, bool retry)
{
        int64_t second = now.ns / CEL_NS_PER_S;
        unsigned i = (unsigned)(second % BRIDGE_RETRY_BUDGET_S);

        if (retry && !has_room(budget, second)) {
                budget->exhausted++;
                return false;
        }
        if (budget->seconds[i].second != second) {
                budget->seconds[i].second = second;
                budget->seconds[i].requests = budget->seconds[i].retries = 0;
        }
        budget->seconds[i].requests++;
        budget->seconds[i].retries += retry;
        return true;
}
