/* SPDX-License-Identifier: Apache-2.0
 *
 * Flow control in front of an API whose responses the test chooses. */
#ifndef CELADON_BRIDGE_TEST_CONTROL_H
#define CELADON_BRIDGE_TEST_CONTROL_H

#include "bridge/flow/control.h"
#include "test.h"

enum { TIMEOUT = -1, UNREACHABLE = -2, TIMEOUT_MS = 30000 };

typedef struct api {
        bridge_breaker breaker;
        bridge_attribution attribution;
        bridge_control control;
        cel_time now;
} api;

static inline void api_init(api *a)
{
        *a = (api){.breaker.settings = {.failures = 10, .open_ms = 5000, .cap_ms = 60000},
                   .now = {1000 * CEL_NS_PER_S}};
        bridge_control_init(&a->control, &a->breaker, &a->attribution, 16, TIMEOUT_MS, false);
}

static inline void pass_ms(api *a, int64_t ms)
{
        a->now = cel_time_add_ms(a->now, ms);
        bridge_breaker_update(&a->breaker, a->now);
}

static inline bridge_diagnosis finish(api *a, bridge_attempts *event, const bridge_sent *sent, int status,
                                      unsigned in_flight)
{
        static const bridge_verdict_config defaults;
        bridge_outcome outcome = {.status = status > 0 ? status : 0};

        if (status > 0)
                outcome.verdict = bridge_verdict_of_status(&defaults, status);
        else
                CHECK(bridge_verdict_of_failure_named(&defaults, status == TIMEOUT ? "timeout" : "connect",
                                                      &outcome.verdict));
        bridge_diagnosis diagnosis =
                bridge_control_record(&a->control, event, &outcome, sent, in_flight, a->now);

        if (diagnosis.is_failure) {
                event->history.last_failed = sent->at;
                event->history.blamed += event->history.blamed == 0 || diagnosis.is_suspect;
        }
        if (outcome.verdict.class == BRIDGE_OK)
                bridge_attribution_note_delivery(&a->attribution, event, a->now);
        event->history.n++;
        pass_ms(a, 0);
        return diagnosis;
}

/* One request of 1 ms. */
static inline bridge_diagnosis attempt(api *a, bridge_attempts *event, int status)
{
        bridge_sent sent = bridge_control_send(&a->control, event, 1, a->now);

        pass_ms(a, 1);
        return finish(a, event, &sent, status, 1);
}

static inline void new_events(api *a, unsigned n, int status)
{
        for (unsigned i = 0; i < n; i++)
                attempt(a, &(bridge_attempts){0}, status);
}

/* Each event gets `status` `failures` times, and then succeeds. */
static inline void succeed_on_retry(api *a, unsigned events, unsigned failures, int status)
{
        for (unsigned i = 0; i < events; i++) {
                bridge_attempts event = {0};

                for (unsigned n = 0; n < failures; n++)
                        attempt(a, &event, status);
                attempt(a, &event, 204);
        }
}

#endif
