/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/admin/watch.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

/* Does /failed-events have `text`, if the route's oldest event has failed? */
static bool says(bridge_route *route, cel_time now, const char *text)
{
        static bridge_failed_event events[BRIDGE_FAILED_EVENTS_MAX] = {
                {.latest = {.route = "a", .key = "k", .what = "retry"}, .number = 1}};
        bridge_fleet fleet = {.routes = &route, .routes_n = 1};
        const bridge_watch watch = {.fleet = &fleet, .journal = {.failed_events = events, .failures_n = 1}};
        json_auto_t *json = bridge_failed_events_json(&watch, now);
        cel_auto_free char *all = json_dumps(json, 0);

        return strstr(all, text) != NULL;
}

TEST(an_event_that_shares_the_probes_counts_down_only_its_own_backoff)
{
        const cel_time now = {.ns = 1};
        const bridge_route_config config = {.name = (char *)"a"};
        bridge_route route = {.config = &config,
                              .breaker = {.settings = {.failures = 5, .open_ms = 5000, .cap_ms = 5000},
                                          .last_probe = now,
                                          .failing_since = now}};
        bridge_delivery d = {
                .route = &route, .attempts = {.key = "k", .history.last_failed = now}, .is_attempting = true};
        bridge_delivery other = d;

        route.control.breaker = &route.breaker;
        route.meter.oldest = &d;
        CHECK(says(&route, now, "\"next_attempt_in_seconds\": 0.5") && !says(&route, now, "is_minimum"));
        d.newer = &other;
        CHECK(says(&route, now, "a probe, which other") && !says(&route, now, "next_attempt"));
        d.wait.not_before = cel_time_add_ms(now, 250);
        CHECK(says(&route, now, "\"next_attempt_in_seconds\": 0.25") && says(&route, now, "is_minimum"));
}
