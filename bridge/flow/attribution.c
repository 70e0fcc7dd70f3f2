/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/attribution.h"

#include <sys/param.h>

/* A period ends when both have been reached. */
enum { PERIOD_MS = 60 * 1000, PERIOD_DELIVERIES = 100 };

/* An outage causes any number of failures, which must not keep poison messages alive for long. Suspect failures do not come from an
 * outage, and have no such limit (order-limit-counts-rejections in `make weather`). */
enum { TOLERANCE = 3, FAILURES_MAX = 16 };

void bridge_attribution_note_delivery(bridge_attribution *attribution, const bridge_attempts *attempts,
                                      cel_time now)
{
        if (attribution->deliveries < PERIOD_DELIVERIES)
                attribution->deliveries++;
        else if (bridge_ms_between(attribution->period_began, now) >= PERIOD_MS)
                *attribution = (bridge_attribution){.failures_max[1] = attribution->failures_max[0],
                                                    .period_began = now};
        unsigned failures = MAX(MIN(attempts->history.n, FAILURES_MAX), attempts->history.blamed);

        attribution->failures_max[0] = MAX(attribution->failures_max[0], failures);
}

bridge_diagnosis bridge_attribute_failure(const bridge_attribution *attribution,
                                          const bridge_breaker *breaker, const bridge_attempts *attempts,
                                          bool is_congested, cel_time now)
{
        bool is_closed = !bridge_breaker_is_tripped(breaker) && now.ns >= breaker->half_open_until.ns;
        bool is_suspect = is_closed && !is_congested && bridge_breaker_has_success_since(breaker, attempts);
        unsigned tolerated = TOLERANCE * MAX(attribution->failures_max[0], attribution->failures_max[1]);

        return (bridge_diagnosis){.is_failure = true,
                                  .is_suspect = is_suspect,
                                  .is_attributed = is_suspect && attempts->history.blamed >= tolerated,
                                  .has_history = attribution->period_began.ns > 0 ||
                                                 attribution->deliveries == PERIOD_DELIVERIES,
                                  .tolerated = tolerated};
}
