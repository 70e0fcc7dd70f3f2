/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/admission.h"

#include "bridge/route/message_properties.h"
#include "bridge/route/test_route.h"

#include <string.h>

/* The route has `concurrency: 16`, `hold_max: 5s`, and delay queues of 10 s and 60 s. */
typedef struct situation {
        const char *expected;
        int64_t backoff_ms, held_ms, retry_after_ms;
        unsigned retries_waiting, redeliveries;
        bool has_slot, is_quick, has_turn, is_approximate, is_shared, is_ordered, is_acknowledged_call;
        bool is_paused, is_stopping, is_skipped, has_expired, has_eta, is_too_large;
} situation;

static const situation situations[] = {
        {"send", .has_slot = true},
        {"send", .has_slot = true, .held_ms = 20000},
        {"wait concurrency 10000", .has_slot = false},
        {"wait concurrency 10000", .is_shared = true},
        {"park concurrency 1 ages 0", .held_ms = 10000},

        {"wait retry 5000", .backoff_ms = 5000, .has_slot = true},
        {"park retry 5002 ages 0", .backoff_ms = 5001},
        {"park retry 2001 ages 0", .backoff_ms = 2000, .held_ms = 4000},
        {"park retry 10000 ages -5000", .backoff_ms = 15000, .is_approximate = true},
        {"wait retry 2000", .backoff_ms = 2000, .retries_waiting = 7},
        {"park crowded 2001 ages 0", .backoff_ms = 2000, .retries_waiting = 8},
        {"wait retry 50", .backoff_ms = 50, .is_quick = true, .retries_waiting = 8, .held_ms = 5000},
        {"wait retry 50", .backoff_ms = 50, .is_quick = true, .is_shared = true},
        {"park shared 2001 ages 0", .backoff_ms = 2000, .is_shared = true},
        {"wait rate 8000", .backoff_ms = 8000, .has_turn = true, .is_shared = true, .retries_waiting = 8},
        {"wait retry 60000", .backoff_ms = 90000, .is_ordered = true, .retries_waiting = 8},

        {"wait eta 2000", .backoff_ms = 2000, .has_eta = true, .has_slot = true, .retries_waiting = 7},
        {"park eta 2001 ages 0", .backoff_ms = 2000, .has_eta = true, .retries_waiting = 8},
        {"park eta 90001 ages 0", .backoff_ms = 90000, .has_eta = true},
        {"wait eta 5000", .backoff_ms = 90000, .has_eta = true, .is_too_large = true},

        {"wait breaker 3000", .retry_after_ms = 3000},
        {"park breaker 30001 ages 0", .retry_after_ms = 30000},
        {"wait paused 5000", .is_paused = true, .has_slot = true},
        {"park paused 1 ages 0", .is_paused = true, .held_ms = 5000},
        {"wait paused 60000", .is_paused = true, .is_ordered = true},

        {"wait retry 2000", .backoff_ms = 2000, .redeliveries = 1},
        {"park retry 2001 ages 0", .backoff_ms = 2000, .redeliveries = 2},
        {"park breaker 3001 ages 0", .retry_after_ms = 3000, .redeliveries = 2},
        {"send", .has_slot = true, .redeliveries = 2},
        {"wait concurrency 10000", .redeliveries = 2},
        {"wait retry 2000", .backoff_ms = 2000, .is_ordered = true, .redeliveries = 2},

        {"requeue", .is_stopping = true, .has_slot = true},
        {"send", .is_stopping = true, .is_acknowledged_call = true, .has_slot = true},
        {"requeue", .is_stopping = true, .is_acknowledged_call = true},
        {"give up skipped", .is_skipped = true, .is_ordered = true, .is_paused = true},
        {"requeue", .is_skipped = true, .is_ordered = true, .is_stopping = true},
        {"give up expired", .has_expired = true, .has_slot = true},
        {"send", .has_expired = true, .is_acknowledged_call = true, .has_slot = true},
};

static void describe(bridge_admission a, cel_time now, char *text, size_t size)
{
        if (a.action == BRIDGE_WAIT)
                snprintf(text, size, "wait %s %d", bridge_delay_name(a.delay),
                         (int)bridge_ms_between(now, a.until));
        else if (a.action == BRIDGE_PARK)
                snprintf(text, size, "park %s %d ages %d", bridge_delay_name(a.delay), (int)a.park_ms,
                         (int)a.ages_ms);
        else if (a.action == BRIDGE_GIVE_UP)
                snprintf(text, size, "give up %s", bridge_reason_name(a.reason));
        else
                snprintf(text, size, "%s", a.action == BRIDGE_SEND ? "send" : "requeue");
}

static void check_situation(const situation *s)
{
        const cel_time now = {100 * CEL_NS_PER_S};
        const bridge_park_config park = {.ladder = {.ms = (int64_t[]){10000, 60000}, .n = 2}};
        cel_auto(cel_headers) *headers = NULL;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_int(headers, "x-delivery-count", s->redeliveries), 0);
        const cel_message message = {.headers = headers, .redelivered = s->redeliveries > 0};
        bridge_route_config config = {.concurrency = 16, .hold_ms_max = 5000};
        bridge_route route = {.park = &park, .paused = s->is_paused, .retries_waiting = s->retries_waiting};
        bridge_caller caller = {.accepted = true};
        char text[64];

        test_route_init(&route, &config, 5000, 60000);
        bridge_delivery d = {
                .route = &route,
                .message = &message,
                .notification = &(cel_notification){.raw = &message},
                .expires_ms = s->has_expired,
                .block.skip = s->is_skipped ? route.stop : NULL,
                .wait = {.not_before = cel_time_add_ms(now, s->backoff_ms),
                         .delay = s->has_turn ? BRIDGE_DELAY_RATE : BRIDGE_DELAY_RETRY,
                         .hold = s->is_shared ? BRIDGE_HOLD_BRIEFLY : BRIDGE_HOLD_UP_TO_MAX,
                         .held_until = {now.ns + (config.hold_ms_max - s->held_ms) * CEL_NS_PER_MS},
                         .is_approximate = s->is_approximate,
                         .has_turn = s->has_turn},
                .flight.slot.held = s->has_slot,
                .attempts = {.history.last_failed = {s->backoff_ms > 0},
                             .caller = s->is_acknowledged_call ? &caller : NULL}};

        if (s->is_quick)
                d.wait.quick_until = d.wait.not_before;
        if (s->has_eta) {
                d.wait.delay = BRIDGE_DELAY_ETA;
                d.attempts.history.last_failed = (cel_time){0};
        }
        if (s->is_too_large)
                d.wait.hold = BRIDGE_HOLD_ALWAYS;
        if (s->is_ordered) {
                config.flow.order = BRIDGE_ORDER_KEY;
                d.wait.hold = BRIDGE_HOLD_ALWAYS;
                d.wait.held_until = CEL_TIME_NEVER;
        }
        bridge_breaker_pause(&route.breaker, s->retry_after_ms, now);
        if (s->is_stopping)
                cel_future_complete(route.stop, 0, NULL);
        describe(bridge_admission_decide(&d, now), now, text, sizeof(text));
        test_route_fini(&route);
        CHECK_STR(text, s->expected);
}

TEST(each_situation_has_its_decision)
{
        for (size_t i = 0; i < sizeof(situations) / sizeof(situations[0]); i++)
                check_situation(&situations[i]);
}

/* The wait at 2027-01-01T00:00:00Z. `task` NULL: the message lacks that header. */
static int64_t eta_wait_ms(const char *task, const char *eta)
{
        cel_auto(cel_headers) *headers = NULL;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "eta", eta), 0);
        if (task)
                CHECK_INT(cel_headers_set_str(headers, "task", task), 0);
        return bridge_eta_wait_ms(&(cel_message){.headers = headers}, INT64_C(1798761600000));
}

TEST(only_a_celery_task_with_a_valid_future_eta_waits)
{
        CHECK_INT(eta_wait_ms("shop.paid", "2027-01-01T00:00:05.000001+00:00"), 5001);
        CHECK_INT(eta_wait_ms("shop.paid", "2027-01-01T01:00:05+01:00"), 5000);
        CHECK_INT(eta_wait_ms("shop.paid", "2027-01-01T00:00:05"), 5000);
        CHECK_INT(eta_wait_ms("shop.paid", "9999-12-31T23:59:59+00:00"), INT64_C(30) * 24 * 3600 * 1000);
        CHECK_INT(eta_wait_ms("shop.paid", "2026-12-31T23:59:59+00:00"), 0);
        CHECK_INT(eta_wait_ms("shop.paid", "tomorrow"), 0);
        CHECK_INT(eta_wait_ms(NULL, "2027-01-01T00:00:05+00:00"), 0); /* such as a parcel's arrival */
        CHECK_INT(bridge_eta_wait_ms(&(cel_message){0}, 0), 0);
}
