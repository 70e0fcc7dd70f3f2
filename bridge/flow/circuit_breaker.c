/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/circuit_breaker.h"

#include <sys/param.h>

enum {
        SECOND = 1000,
        MINUTE = 60 * SECOND,

        /* Between first attempts while the breaker is tripped. */
        PACE_ERROR_MS = 20,
        PACE_OVERLOAD_MS = 250,
        PACE_TOO_MANY_FRACTION = 4,
        PACE_TOO_MANY_MS_MAX = 5 * SECOND,
        PACE_LONG_OUTAGE_MS = SECOND,
        LONG_OUTAGE_MS = 10 * MINUTE,
        TIMER_SLACK_MS = 5,

        PROBE_GAP_PRECISION_MS = 100, /* hides the lateness of timers */

        /* These times are fractions of the outage's duration. */
        PROBE_FRACTION = 60,
        RETRY_DELAY_FRACTION = 30,
        REST_FRACTION = 3,
        DELAY_MS_MIN = 10 * SECOND,
        RETRY_DELAY_MS_MAX = 20 * MINUTE,
        REST_MS_MAX = 10 * MINUTE,
};

static int64_t clamp(int64_t value, int64_t min, int64_t max)
{
        return MIN(MAX(value, min), max);
}

static int64_t outage_ms(const bridge_breaker *breaker, cel_time until)
{
        return breaker->failing_since.ns > 0 ? bridge_ms_between(breaker->failing_since, until) : 0;
}

bool bridge_breaker_is_tripped(const bridge_breaker *breaker)
{
        return breaker->consecutive_failures >= MAX(breaker->settings.failures, 1) ||
               breaker->connect_failures >= BRIDGE_UNREACHABLE_MAX;
}

bool bridge_breaker_has_success_since(const bridge_breaker *breaker, const bridge_attempts *attempts)
{
        return bridge_is_retry(attempts) && breaker->last_success.ns > attempts->history.last_failed.ns;
}

/* --- Before a request ------------------------------------------------------------------------- */

/* Requests slow down after 429, because some limiters count rejected requests and never let a constant pace through
 * (limit-counts-rejections-for-5s in `make weather`). */
static int64_t too_many_ms(const bridge_breaker *breaker, cel_time now)
{
        if (breaker->last_failure != BRIDGE_FAILURE_TOO_MANY)
                return 0;
        return clamp(outage_ms(breaker, now) / PACE_TOO_MANY_FRACTION, PACE_OVERLOAD_MS,
                     PACE_TOO_MANY_MS_MAX);
}

bool bridge_breaker_only_probes(const bridge_breaker *breaker)
{
        bool is_silent = breaker->last_failure == BRIDGE_FAILURE_NO_RESPONSE ||
                         breaker->last_failure == BRIDGE_FAILURE_TIMEOUT;

        return bridge_breaker_is_tripped(breaker) && (is_silent || breaker->settings.has_open);
}

bool bridge_breaker_is_probe(const bridge_breaker *breaker, const bridge_attempts *attempts, cel_time now)
{
        if (bridge_breaker_is_tripped(breaker))
                return bridge_breaker_only_probes(breaker) ||
                       (bridge_is_retry(attempts) &&
                        bridge_ms_between(breaker->tripped_at, now) >= BRIDGE_BRIEF_TRIP_MS);
        return bridge_is_retry(attempts) && !bridge_breaker_has_success_since(breaker, attempts) &&
               !attempts->history.keeps_backoff && !attempts->caller && !breaker->settings.off;
}

int64_t bridge_breaker_probe_interval_ms(const bridge_breaker *breaker)
{
        const bridge_breaker_settings *settings = &breaker->settings;
        int64_t failing_ms = outage_ms(breaker, breaker->last_probe);
        int64_t ms = clamp(failing_ms / PROBE_FRACTION, settings->open_ms, settings->cap_ms);

        if (failing_ms >= MINUTE || (settings->has_open && bridge_breaker_is_tripped(breaker)))
                return ms;
        return MIN(ms, MAX(BRIDGE_PROBE_FIRST_MINUTE_MS, too_many_ms(breaker, breaker->last_probe)));
}

int64_t bridge_breaker_retry_delay_ms(const bridge_breaker *breaker, cel_time now)
{
        return clamp(outage_ms(breaker, now) / RETRY_DELAY_FRACTION, DELAY_MS_MIN, RETRY_DELAY_MS_MAX);
}

int64_t bridge_breaker_rest_ms(const bridge_breaker *breaker, cel_time now)
{
        return clamp(outage_ms(breaker, now) / REST_FRACTION, DELAY_MS_MIN, REST_MS_MAX);
}

int64_t bridge_breaker_pace_ms(const bridge_breaker *breaker, cel_time now)
{
        int64_t tripped_ms = bridge_ms_between(breaker->tripped_at, now);

        if (!bridge_breaker_is_tripped(breaker))
                return 0;
        if (breaker->last_failure == BRIDGE_FAILURE_TOO_MANY)
                return too_many_ms(breaker, now);
        if (tripped_ms >= LONG_OUTAGE_MS)
                return PACE_LONG_OUTAGE_MS;
        return breaker->last_failure == BRIDGE_FAILURE_OVERLOAD ? PACE_OVERLOAD_MS : PACE_ERROR_MS;
}

cel_time bridge_breaker_due(const bridge_breaker *breaker, const bridge_attempts *attempts, int64_t pace_ms,
                            cel_time now)
{
        if (now.ns < breaker->paused_until.ns)
                return breaker->paused_until;
        if (!bridge_breaker_is_probe(breaker, attempts, now))
                return cel_time_add_ms(breaker->last_sent, pace_ms);
        if (breaker->last_probe.ns == 0)
                return now;
        return cel_time_add_ms(breaker->last_probe, bridge_breaker_probe_interval_ms(breaker));
}

cel_time bridge_breaker_until(const bridge_breaker *breaker)
{
        if (!bridge_breaker_only_probes(breaker) || breaker->last_probe.ns == 0)
                return breaker->paused_until;
        cel_time probe = cel_time_add_ms(breaker->last_probe, bridge_breaker_probe_interval_ms(breaker));

        return probe.ns > breaker->paused_until.ns ? probe : breaker->paused_until;
}

void bridge_breaker_send(bridge_breaker *breaker, const bridge_attempts *attempts, int64_t pace_ms,
                         cel_time now)
{
        cel_time turn = cel_time_add_ms(breaker->last_sent, pace_ms);

        if (bridge_breaker_is_probe(breaker, attempts, now)) {
                breaker->probes_sent[1] = breaker->probes_sent[0];
                breaker->probes_sent[0] = breaker->last_probe = now;
        } else { /* a timer that fires late does not lower the pace */
                breaker->last_sent = pace_ms > 0 && bridge_ms_between(turn, now) < TIMER_SLACK_MS ? turn
                                                                                                  : now;
        }
}

/* --- After a request -------------------------------------------------------------------------- */

void bridge_breaker_reset(bridge_breaker *breaker, bool is_success, cel_time sent, cel_time now)
{
        if (is_success && sent.ns > breaker->last_success.ns)
                breaker->last_success = sent;
        if (sent.ns < breaker->failing_since.ns) /* the request was in flight when the failures began */
                return;
        if (bridge_breaker_is_tripped(breaker))
                breaker->half_open_until = cel_time_add_ms(now, BRIDGE_BRIEF_TRIP_MS);
        breaker->consecutive_failures = breaker->connect_failures = 0;
        breaker->failing_since = (cel_time){0};
}

/* Raise a count of consecutive failures to `n`. */
static void raise_failures(bridge_breaker *breaker, unsigned *count, unsigned n, cel_time sent, cel_time now)
{
        bool was_tripped = bridge_breaker_is_tripped(breaker);

        if (breaker->settings.off || sent.ns < breaker->last_success.ns) /* a later request has succeeded */
                return;
        if (breaker->consecutive_failures + breaker->connect_failures == 0)
                breaker->failing_since = sent;
        *count = MAX(*count, n);
        if (!was_tripped && bridge_breaker_is_tripped(breaker))
                breaker->tripped_at = breaker->last_probe = now;
}

static bridge_failure_kind classify_failure(const bridge_outcome *outcome)
{
        if (outcome->status == 0)
                return bridge_verdict_is_timeout(&outcome->verdict) ? BRIDGE_FAILURE_TIMEOUT
                                                                    : BRIDGE_FAILURE_NO_RESPONSE;
        if (outcome->status == 429)
                return BRIDGE_FAILURE_TOO_MANY;
        return outcome->verdict.class == BRIDGE_THROTTLE || bridge_status_is_throttle(outcome->status)
                       ? BRIDGE_FAILURE_OVERLOAD
                       : BRIDGE_FAILURE_ERROR;
}

/* An event counts once in a run of failures; a header has its last attempt only to the millisecond. An event that fails again after another
 * event has succeeded may be a poison message, and does not count (run-1000-404 in `make weather`). */
static bool indicates_outage(const bridge_breaker *breaker, const bridge_attempts *attempts)
{
        return !bridge_breaker_has_success_since(breaker, attempts) &&
               (!bridge_is_retry(attempts) || breaker->failing_since.ns == 0 ||
                bridge_ms_between(attempts->history.last_failed, breaker->failing_since) > 1);
}

void bridge_breaker_fail(bridge_breaker *breaker, const bridge_attempts *attempts,
                         const bridge_outcome *outcome, cel_time sent, cel_time now)
{
        breaker->last_failure = classify_failure(outcome);
        if (!outcome->shared && indicates_outage(breaker, attempts))
                raise_failures(breaker, &breaker->consecutive_failures, breaker->consecutive_failures + 1,
                               sent, now);
        if (breaker->failing_since.ns == 0)
                breaker->failing_since = sent;
        breaker->connect_failures = 0;
}

void bridge_breaker_fail_route(bridge_breaker *breaker, const bridge_verdict *verdict, cel_time sent,
                               cel_time now)
{
        breaker->last_failure = BRIDGE_FAILURE_NO_RESPONSE;
        if (verdict->no_connection)
                raise_failures(breaker, &breaker->connect_failures, breaker->connect_failures + 1, sent, now);
        else
                raise_failures(breaker, &breaker->consecutive_failures, breaker->settings.failures, sent,
                               now);
        if (verdict->for_good)
                breaker->paused_until = CEL_TIME_NEVER;
}

/* --- Other inputs, and the reported state ----------------------------------------------------- */

void bridge_breaker_pause(bridge_breaker *breaker, int64_t ms, cel_time now)
{
        cel_time until = cel_time_add_ms(now, ms);

        if (ms > 0 && !breaker->settings.off && until.ns > breaker->paused_until.ns)
                breaker->paused_until = until;
}

void bridge_breaker_set_reachable(bridge_breaker *breaker, bool is_reachable, cel_time now)
{
        if (is_reachable) {
                breaker->connect_failures = 0;
                return;
        }
        breaker->last_failure = BRIDGE_FAILURE_NO_RESPONSE;
        raise_failures(breaker, &breaker->connect_failures, BRIDGE_UNREACHABLE_MAX, now, now);
}

void bridge_breaker_probe(bridge_breaker *breaker)
{
        breaker->paused_until = breaker->last_probe = (cel_time){0};
}

bool bridge_breaker_update(bridge_breaker *breaker, cel_time now)
{
        bridge_breaker_state before = breaker->state;

        if (now.ns < breaker->paused_until.ns || bridge_breaker_is_tripped(breaker))
                breaker->state = BRIDGE_BREAKER_OPEN;
        else
                breaker->state = now.ns < breaker->half_open_until.ns ? BRIDGE_BREAKER_HALF_OPEN
                                                                      : BRIDGE_BREAKER_CLOSED;
        if (breaker->state == before)
                return false;
        if (before == BRIDGE_BREAKER_OPEN)
                breaker->open_ns += now.ns - breaker->open_since.ns;
        if (before == BRIDGE_BREAKER_CLOSED)
                breaker->opened_at = now;
        if (breaker->state == BRIDGE_BREAKER_OPEN)
                breaker->open_since = now;
        return true;
}

int64_t bridge_breaker_probe_gap_ms(const bridge_breaker *breaker, cel_time now)
{
        int64_t begun_ns = MAX(breaker->failing_since.ns, breaker->tripped_at.ns);
        cel_time latest = {MAX(breaker->probes_sent[0].ns, begun_ns)};
        cel_time previous = {MAX(breaker->probes_sent[1].ns, begun_ns)};
        int64_t ms = MAX(bridge_ms_between(previous, latest), bridge_ms_between(latest, now));

        return MAX(ms - ms % PROBE_GAP_PRECISION_MS, bridge_breaker_probe_interval_ms(breaker));
}

int64_t bridge_breaker_open_ns(const bridge_breaker *breaker, cel_time now)
{
        return breaker->open_ns +
               (breaker->state == BRIDGE_BREAKER_OPEN ? now.ns - breaker->open_since.ns : 0);
}
