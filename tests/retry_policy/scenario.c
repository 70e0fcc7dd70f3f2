/* SPDX-License-Identifier: Apache-2.0 */
#include "scenario.h"

#include <string.h>

/* --- Statuses and defaults -------------------------------------------------------------------- */

const char *status_name(int status)
{
        static char text[12];

        snprintf(text, sizeof(text), "%d", status);
        return status == NO_RESPONSE ? "hangs" : status == UNREACHABLE ? "unreachable" : text;
}

bool status_is_throttling(int status)
{
        return status == 429 || (status >= 502 && status <= 504);
}

bool status_is_rejection(int status)
{
        return status == 303 || status == 400 || status == 422;
}

bool status_has_7_attempts(int status)
{
        return status == 401 || status == 403 || status == 404 || status == 410;
}

unsigned attempts_allowed(const settings *effective, int status)
{
        if (status_is_rejection(status))
                return 1;
        return status_has_7_attempts(status) && effective->max_attempts > 7 ? 7 : effective->max_attempts;
}

int64_t backoff_ms(const settings *effective, unsigned failures)
{
        return smaller(effective->backoff_cap_ms, effective->backoff_base_ms << smaller(failures - 1, 30));
}

static int64_t or_default(int64_t value, int64_t fallback)
{
        return value != 0 ? value : fallback;
}

void scenario_complete(scenario *s)
{
        s->tenants = (unsigned)or_default(s->tenants, 500);
        s->noisy_tenants = (unsigned)or_default(s->noisy_tenants, 1);
        s->balancer.broken = (unsigned)or_default(s->balancer.broken, 1);
        s->success_status = (int)or_default(s->success_status, 204);
        s->latency_ms = or_default(s->latency_ms, 50);
        s->until_ms = or_default(s->until_ms, NEVER);
}

settings scenario_effective_settings(const scenario *s)
{
        settings e = s->settings;

        e.concurrency = (unsigned)or_default(e.concurrency, 16);
        e.max_attempts = (unsigned)or_default(e.max_attempts, 12);
        e.breaker_failures = (unsigned)or_default(e.breaker_failures, 10);
        e.timeout_ms = or_default(e.timeout_ms, 30 * SECOND);
        e.backoff_base_ms = or_default(e.backoff_base_ms, SECOND);
        e.backoff_cap_ms = or_default(e.backoff_cap_ms, HOUR);
        e.order_block_ms = or_default(e.order_block_ms, 5 * MINUTE);
        return e;
}

/* --- The configuration ------------------------------------------------------------------------ */

static double seconds(int64_t ms)
{
        return (double)ms / SECOND;
}

/* The keys that are set, each with `before` in front of it. */
static void print_settings(const settings *s, const char *before, FILE *to)
{
        if (s->concurrency)
                fprintf(to, "%sconcurrency: %u", before, s->concurrency);
        if (s->batch)
                fprintf(to, "%sbatch: {count: %u, linger: %dms}", before, s->batch, LINGER_MS);
        if (s->max_attempts)
                fprintf(to, "%smax_attempts: %u", before, s->max_attempts);
        if (s->max_age_ms)
                fprintf(to, "%smax_age: %gs", before, seconds(s->max_age_ms));
        if (s->holds_nothing)
                fprintf(to, "%shold_max: 0s", before);
        if (s->backoff_base_ms)
                fprintf(to, "%sbackoff: {base: %gs, cap: %gs}", before, seconds(s->backoff_base_ms),
                        seconds(s->backoff_cap_ms));
        if (s->breaker_off)
                fprintf(to, "%sbreaker: off", before);
        else if (s->breaker_open_ms)
                fprintf(to, "%sbreaker: {open: %gs}", before, seconds(s->breaker_open_ms));
        else if (s->breaker_failures)
                fprintf(to, "%sbreaker: {failures: %u}", before, s->breaker_failures);
        if (s->ordered)
                fprintf(to, "%sorder: key%sorder_key: \"{json:/tenant}\"", before, before);
        if (s->order_block_ms)
                fprintf(to, "%sorder_block_max: %gs", before, seconds(s->order_block_ms));
        if (s->isolated)
                fprintf(to, "%sisolation_key: \"{json:/tenant}\"", before);
}

void scenario_configure(const scenario *s, const char *transport, FILE *to)
{
        fprintf(to,
                "transport: %s\n"
                "routes:\n"
                "  - name: api\n"
                "    from: {queue: events}\n"
                "    dead_letter: {queue: dead}\n"
                "    to: {url: \"http://127.0.0.1/\"",
                transport);
        if (s->settings.timeout_ms)
                fprintf(to, ", timeout: %gs", seconds(s->settings.timeout_ms));
        fputs("}", to);
        print_settings(&s->settings, "\n    ", to);
        for (const char *line = s->more_keys; line && *line; line += strspn(line, "\n")) {
                int n = (int)strcspn(line, "\n");

                fprintf(to, "\n    %.*s", n, line);
                line += n;
        }
        fputs("\n", to);
}

/* --- The description -------------------------------------------------------------------------- */

static const char *scope_name(bool one_tenant)
{
        return one_tenant ? " of one tenant" : "";
}

static void describe_stream(const stream *s, FILE *to)
{
        fprintf(to, "%u %s%s", s->n, s->poison_share == 1 ? "poison" : "events", scope_name(s->one_tenant));
        if (s->per_s > 0)
                fprintf(to, " at %.3g/s", s->per_s);
        if (s->burst > 1)
                fprintf(to, " in bursts of %u", s->burst);
        fprintf(to, " %s %.0f s", s->per_s > 0 ? "from" : "at", seconds(s->begin_ms));
        if (s->poison_share > 0 && s->poison_share < 1)
                fprintf(to, " (%.2g%% poison)", 100 * s->poison_share);
        if (s->fails_ms)
                fprintf(to, " (failing for %g s)", seconds(s->fails_ms));
}

static void describe_outage(const outage *o, FILE *to)
{
        fprintf(to, "; %soutage%s at %.0f s for %.0f s", o->spared_share > 0 ? "partial " : "",
                scope_name(o->one_tenant), seconds(o->begin_ms), seconds(o->ms));
        if (o->rollout_ms)
                fprintf(to, ", rolled out in %g s", seconds(o->rollout_ms));
        if (o->repeats)
                fprintf(to, ", %u times", o->repeats + 1);
        fprintf(to, ": %s", status_name(o->status));
        if (o->retry_after_s)
                fprintf(to, ", Retry-After %u", o->retry_after_s);
}

static void describe_faults(const scenario *s, FILE *to)
{
        if (s->poison.status)
                fprintf(to, "; poison%s: %s", scope_name(s->poison.one_tenant),
                        status_name(s->poison.status));
        if (s->poison.latency_ms)
                fprintf(to, " after %g s", seconds(s->poison.latency_ms));
        if (s->poison.retry_after_s)
                fprintf(to, ", Retry-After %u", s->poison.retry_after_s);
        if (s->outage.status)
                describe_outage(&s->outage, to);
        if (s->limit.status)
                fprintf(to, "; limit%s %u/s: %d", scope_name(s->limit.one_tenant), s->limit.per_s,
                        s->limit.status);
        if (s->limit.is_smooth)
                fputs(", evenly spaced", to);
        if (s->limit.is_punitive)
                fputs(", each early request restarts the ban", to);
        if (s->limit.sliding_s)
                fprintf(to, ", counts rejected requests for %u s", s->limit.sliding_s);
        if (s->limit.retry_after_s)
                fprintf(to, ", Retry-After up to %u", s->limit.retry_after_s);
        if (s->flakiness.status)
                fprintf(to, "; %.2g%% at random: %s", 100 * s->flakiness.share,
                        status_name(s->flakiness.status));
        if (s->balancer.status)
                fprintf(to, "; %u of %u backends, per %s: %s", s->balancer.broken, s->balancer.backends,
                        s->balancer.per_connection ? "connection" : "request",
                        status_name(s->balancer.status));
}

void scenario_describe(const scenario *s, FILE *to)
{
        for (unsigned i = 0; i < STREAMS_MAX && s->streams[i].n > 0; i++) {
                fputs(i > 0 ? " + " : "", to);
                describe_stream(&s->streams[i], to);
        }
        if (s->settings.ordered || s->settings.isolated)
                fprintf(to, "; %u tenants", s->tenants);
        if (s->noisy_tenants > 1)
                fprintf(to, ", \"one tenant\" is %u of them", s->noisy_tenants);
        describe_faults(s, to);
        if (s->pool.workers)
                fprintf(to, "; %u workers, backlog %u", s->pool.workers, s->pool.backlog);
        fprintf(to, "; latency %g s", seconds(s->latency_ms));
        if (s->tenant_latency_ms)
                fprintf(to, ", %g s for one tenant", seconds(s->tenant_latency_ms));
        if (s->settings.timeout_ms)
                fprintf(to, "; timeout: %gs", seconds(s->settings.timeout_ms));
        print_settings(&s->settings, "; ", to);
}
