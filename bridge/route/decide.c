/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/decide.h"

#include "bridge/verdict/retry_after.h"

enum {
        FREE_IN_A_ROW_MAX = 3,
        OUTAGE_PART = 40, /* of an outage, that an event waits which is not to blame */
        OUTAGE_WAIT_MS_MIN = 10 * 1000,
        OUTAGE_WAIT_MS_MAX = 20 * 60 * 1000,
};

static bridge_reason rejection(const bridge_outcome *outcome)
{
        if (outcome->verdict.ambiguous)
                return BRIDGE_AMBIGUOUS;
        if (outcome->verdict.said)
                return BRIDGE_VERDICT;
        if (outcome->status == 0)
                return BRIDGE_UNPROCESSABLE;
        if (outcome->status >= 300 && outcome->status <= 399)
                return BRIDGE_REDIRECT;
        return outcome->status == 410 ? BRIDGE_GONE : BRIDGE_HTTP_STATUS;
}

static bridge_decision give_up(bridge_reason reason)
{
        return (bridge_decision){.step = BRIDGE_STEP_GIVE_UP, .reason = reason};
}

/* The class that counts: one free attempt too many is one like any other. */
static bridge_class effective_class(bridge_attempts *attempts, const bridge_outcome *outcome)
{
        bridge_class class = outcome->verdict.class;

        if (class == BRIDGE_RETRY && outcome->trial) /* the bridge is to blame */
                class = BRIDGE_FREE;
        if (class != BRIDGE_FREE) {
                attempts->free_in_a_row = 0;
                return class;
        }
        if (attempts->free_in_a_row == FREE_IN_A_ROW_MAX)
                return BRIDGE_RETRY;
        attempts->free_in_a_row++;
        return BRIDGE_FREE;
}

int64_t bridge_asked_ms(const bridge_route_config *config, const bridge_outcome *outcome)
{
        int64_t ms = outcome->retry_after.given ? outcome->retry_after.ms : 0;

        return ms < config->retry_after_ms_max ? ms : config->retry_after_ms_max;
}

/* Up to a tenth of `ms`, so that a crowd that was told the same does not come back as a crowd. */
static int64_t tenth_by_chance(int64_t ms, uint32_t random)
{
        return (int64_t)((uint64_t)(ms / 10 + 1) * random >> 32);
}

static int64_t within(int64_t ms, int64_t min, int64_t max)
{
        ms = ms > min ? ms : min;
        return ms < max ? ms : max;
}

/* The wait after an attempt. One that is not the event's fault says nothing about the next one, so that wait does not double for ever. */
static int64_t own_wait_ms(const bridge_route_config *config, const bridge_attempts *attempts,
                           const bridge_blame *blame, uint32_t random)
{
        const bridge_durations *schedule = &config->schedule;
        bool is_own = blame->is_passed && !blame->is_away;
        unsigned n = is_own ? attempts->blamed : attempts->n - attempts->excused;
        int64_t cap = config->backoff_ms_cap;

        if (schedule->n > 0)
                return bridge_wait_about_ms(schedule->ms[n < schedule->n ? n - 1 : schedule->n - 1], random);
        if (!is_own) {
                int64_t ms = within(blame->away_ms / OUTAGE_PART, OUTAGE_WAIT_MS_MIN, OUTAGE_WAIT_MS_MAX);

                cap = within(ms, config->backoff_ms_base, cap);
        }
        return bridge_wait_ms(config->backoff_ms_base, cap, n, random);
}

static bridge_decision again(const bridge_route_config *config, const bridge_attempts *attempts,
                             const bridge_outcome *outcome, const bridge_blame *blame, bridge_class class,
                             uint32_t random)
{
        bridge_decision decision = {.step = BRIDGE_STEP_AGAIN,
                                    .is_to_blame = blame->is_passed ||
                                                   (config->flow.has_block_max && !blame->is_away),
                                    .is_rough = !blame->is_passed && config->schedule.n == 0};
        int64_t asked = bridge_asked_ms(config, outcome);

        if (class != BRIDGE_FREE || attempts->free_in_a_row > 1)
                decision.wait_ms = own_wait_ms(config, attempts, blame, random);
        if (asked > decision.wait_ms) {
                decision.wait_ms = asked + tenth_by_chance(asked, random);
                decision.is_rough = false;
        }
        return decision;
}

static bool counts(const bridge_route_config *config, const bridge_outcome *outcome,
                   const bridge_blame *blame)
{
        bool may_be_away = outcome->verdict.no_connection || outcome->verdict.attempts_max == BRIDGE_DOUBTFUL;

        if (config->has_attempts_max)
                return !blame->is_away || !may_be_away;
        return blame->is_first || (blame->is_passed && !blame->is_away);
}

/* Count a RETRY. Is it the last one, and why? */
static bool is_last(const bridge_route_config *config, bridge_attempts *attempts,
                    const bridge_outcome *outcome, const bridge_blame *blame, bridge_reason *ret_reason)
{
        unsigned own = outcome->verdict.attempts_max, max = config->attempts_max;

        if (!counts(config, outcome, blame))
                return false;
        *ret_reason = BRIDGE_MAX_ATTEMPTS;
        if (own > 0 && (own < max || (own == BRIDGE_DOUBTFUL && !blame->is_passed))) {
                max = own; /* also where fewer are allowed: they do not speak for the route */
                if (outcome->status > 0)
                        *ret_reason = rejection(outcome);
        }
        return ++attempts->counted >= max;
}

bridge_decision bridge_decide(const bridge_route_config *config, bridge_attempts *attempts,
                              const bridge_outcome *outcome, const bridge_blame *blame, int64_t took_ms,
                              uint32_t random)
{
        bridge_class class = effective_class(attempts, outcome);
        bridge_reason reason;

        attempts->n++;
        if (class == BRIDGE_AUTH && outcome->verdict.attempts_max > 0)
                class = BRIDGE_RETRY;
        if (outcome->verdict.no_connection && blame->is_away)
                class = BRIDGE_ROUTE;
        switch (class) {
        case BRIDGE_OK:
                return (bridge_decision){.step = BRIDGE_STEP_DONE};
        case BRIDGE_REJECT:
                return give_up(rejection(outcome));
        case BRIDGE_AUTH:
        case BRIDGE_ROUTE:
                attempts->excused++;
                return (bridge_decision){.step = BRIDGE_STEP_AGAIN}; /* when the breaker lets it go */
        case BRIDGE_RETRY:
                if (is_last(config, attempts, outcome, blame, &reason))
                        return give_up(reason);
                break;
        case BRIDGE_THROTTLE:
        case BRIDGE_FREE:
        case BRIDGE_CLASSES_N:
                break;
        }

        bridge_decision decision = again(config, attempts, outcome, blame, class, random);
        attempts->age_ms += took_ms + decision.wait_ms;
        if (attempts->age_ms > config->age_ms_max)
                return give_up(BRIDGE_MAX_AGE);
        return decision;
}
