/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A success costs a few additions; what is worked out is worked out when something went wrong, or when events wait.
 *
 * Nobody can tell an API with a limit from one that refuses some events by one answer. The second answer to the same event tells: `cured` is
 * the part of refused events that were taken later. The figures here were chosen by `make weather`, which has the cases that each is for. */
#include "bridge/flow/breaker.h"

#include <string.h>

enum {
        AWAY = 10, /* different events, refused in a row */
        FIRST_MINUTE_MS = 60 * 1000,
        HASTE_MS = 500,
        QUESTION_PART = 60, /* of the time that the API has been away, between two questions */
        NEW_PART = 5,       /* of that, for which refused events leave a question to new ones */
        TURN_MS = 10,       /* events whose turns are closer than this go together */
        OUTAGE_MS =
                5000, /* so long without a success: then the API gets more and more, and not all at once */
        RATE_FIRST = 8,
        RATE_MAX = 100 * 1000, /* beyond this there is no limit */
        STEADY_S = 10,         /* after the rate was lowered */
        VAIN_MAX = 3,          /* so often it is lowered in a row, if refusals go on all the same, */
        FREE_MS = 60 * 1000,   /* and then not for so long */
        QUIET_S =
                60, /* without a success: then one answer is enough to show that the credentials are refused */
        SECONDS_MAX = 64, /* that the rate is worked out for after a long silence */
};

/* How many events `cured` remembers, roughly. How much goes after too much: of what was taken, and at least of what went. */
static const double memory = 32, less = 0.95, least = 0.7, growth_first = 0.01;

void bridge_breaker_init(bridge_breaker *breaker, int64_t open_ms, int64_t cap_ms, bool has_open)
{
        *breaker = (bridge_breaker){.haste_ms = has_open ? open_ms / 2 : HASTE_MS,
                                    .question_ms_min = open_ms,
                                    .question_ms_max = cap_ms,
                                    .cured = 0.5};
}

/* --- Time passes ------------------------------------------------------------------------------ */

/* Count the seconds that have passed. In each of them a rate that is too low grows, unless the API wants nothing. */
static void tick(bridge_breaker *breaker, cel_time now)
{
        int64_t second = now.ns / CEL_NS_PER_S;

        if (second - breaker->second > SECONDS_MAX)
                breaker->second = second - SECONDS_MAX;
        while (breaker->second < second) {
                breaker->second++;
                breaker->taken[breaker->second % BRIDGE_BREAKER_MEMORY_S] = 0;
                if (breaker->rate == 0 || breaker->second <= breaker->rests.ns / CEL_NS_PER_S)
                        continue;
                if (breaker->growth >= 1 ||
                    (breaker->is_wanted && breaker->second > breaker->cut.ns / CEL_NS_PER_S + STEADY_S)) {
                        breaker->rate *= 1 + breaker->growth;
                        breaker->growth = breaker->growth < 0.5 ? 2 * breaker->growth : 1;
                }
                if (breaker->rate > RATE_MAX)
                        breaker->rate = 0;
                breaker->is_wanted = false;
        }
}

/* --- How much ----------------------------------------------------------------------------------- */

/* Is there a limit only because the API has just come back? */
static bool is_after_outage(const bridge_breaker *breaker)
{
        return breaker->rate > 0 && breaker->back.ns > breaker->cut.ns;
}

/* `went`: a request that began then was too much. The first such one may have failed by chance, on a route that had little to send: so that
 * limit doubles each second, as after an outage. Only the next one stays. */
static void slow_down(bridge_breaker *breaker, cel_time went, cel_time now)
{
        double rate = 0;

        if ((breaker->cut.ns > 0 && now.ns < breaker->cut.ns + CEL_NS_PER_S) ||
            now.ns < breaker->free_until.ns)
                return;
        for (size_t i = 0; i < BRIDGE_BREAKER_MEMORY_S; i++)
                rate = breaker->taken[i] > rate ? breaker->taken[i] : rate;

        /* The last cut did not help, although no more goes since than the API has taken; or the API takes less for it, which
         * one with a limit does not; or nothing at all. */
        bool is_vain = breaker->rate > 0 &&
                       (breaker->rate <= rate || rate < less * breaker->most ||
                        breaker->succeeded.ns < breaker->cut.ns) &&
                       went.ns > breaker->cut.ns && now.ns < breaker->cut.ns + STEADY_S * CEL_NS_PER_S;
        breaker->vain = is_vain ? breaker->vain + 1 : 0;
        breaker->most = rate;
        if (breaker->vain == VAIN_MAX) {
                breaker->rate = 0;
                breaker->free_until = cel_time_add_ms(now, FREE_MS);
                return;
        }
        bool is_first = breaker->rate == 0;
        double rate_min = is_first ? RATE_FIRST : 1;

        if (!is_first && (breaker->growth < 1 || is_after_outage(breaker))) {
                rate = breaker->rate < rate ? breaker->rate : rate;
                rate = less * rate > least * breaker->rate ? rate : least / less * breaker->rate;
        }
        breaker->rate = less * rate > rate_min ? less * rate : rate_min;
        breaker->growth = is_first ? 1 : growth_first;
        breaker->cut = now;
}

bool bridge_breaker_is_away(const bridge_breaker *breaker)
{
        return breaker->refused >= AWAY || breaker->missed >= BRIDGE_UNREACHABLE_MAX;
}

bool bridge_breaker_cures(const bridge_breaker *breaker)
{
        return breaker->cured >= 0.5;
}

/* Has another event been taken since this one was refused? */
static bool has_passed(const bridge_breaker *breaker, const bridge_attempts *attempts)
{
        return attempts->refused.ns > 0 &&
               (breaker->succeeded.ns > attempts->refused.ns || attempts->blamed > 1);
}

bool bridge_breaker_doubts(const bridge_breaker *breaker, const bridge_attempts *attempts)
{
        return attempts->refused.ns > 0 && !attempts->caller && !has_passed(breaker, attempts);
}

/* When the next question may go, if there is a reason to ask. */
static cel_time next_question(const bridge_breaker *breaker)
{
        int64_t away_ms = (breaker->asked.ns - breaker->since.ns) / CEL_NS_PER_MS;
        int64_t ms = bridge_breaker_is_away(breaker) ? breaker->haste_ms : HASTE_MS;

        if (breaker->asked.ns == 0)
                return breaker->asked;
        if (away_ms >= FIRST_MINUTE_MS || breaker->is_certain || breaker->missed > 0) {
                ms = away_ms / QUESTION_PART;
                ms = ms > breaker->question_ms_min ? ms : breaker->question_ms_min;
                ms = ms < breaker->question_ms_max ? ms : breaker->question_ms_max;
        }
        return cel_time_add_ms(breaker->asked, ms);
}

static bool is_question(const bridge_breaker *breaker, const bridge_attempts *attempts)
{
        return bridge_breaker_is_away(breaker) || bridge_breaker_doubts(breaker, attempts);
}

cel_time bridge_breaker_due(const bridge_breaker *breaker, const bridge_attempts *attempts, cel_time now)
{
        cel_time due = now;

        if (now.ns < breaker->rests.ns)
                return breaker->rests;
        if (is_question(breaker, attempts))
                due = attempts->refused.ns > 0 && bridge_breaker_is_away(breaker)
                              ? cel_time_add_ms(next_question(breaker), breaker->haste_ms / NEW_PART)
                              : next_question(breaker);
        else if (breaker->rate > 0)
                due = breaker->next;
        return due.ns > now.ns ? due : now;
}

void bridge_breaker_go(bridge_breaker *breaker, const bridge_attempts *attempts, cel_time now)
{
        if (is_question(breaker, attempts))
                breaker->asked = now;
        if (breaker->rate == 0)
                return;
        int64_t turn_ns = (int64_t)(CEL_NS_PER_S / breaker->rate);
        int64_t late_ns = turn_ns > TURN_MS * CEL_NS_PER_MS ? turn_ns : TURN_MS * CEL_NS_PER_MS;
        if (breaker->next.ns < now.ns - late_ns)
                breaker->next.ns = now.ns - late_ns;
        breaker->next.ns += turn_ns;
}

void bridge_breaker_want(bridge_breaker *breaker, cel_time now)
{
        if (breaker->rate == 0)
                return;
        tick(breaker, now);
        breaker->is_wanted = true;
}

/* --- Whose fault -------------------------------------------------------------------------------- */

static void begin_trouble(bridge_breaker *breaker, cel_time went)
{
        if (breaker->refused == 0 && breaker->missed == 0)
                breaker->since = went;
}

/* The API works. After an outage it gets little at first, and twice as much each second. An answer that was on its way when the trouble began
 * does not say that it has ended. */
static void end_trouble(bridge_breaker *breaker, cel_time went, cel_time now)
{
        bool is_trouble = breaker->refused > 0 || breaker->missed > 0;
        bool was_outage = bridge_breaker_is_away(breaker) &&
                          now.ns - breaker->since.ns >= OUTAGE_MS * CEL_NS_PER_MS;

        if (is_trouble && went.ns < breaker->since.ns)
                return;
        if (was_outage) {
                breaker->back = breaker->next = now;
                breaker->rate = RATE_FIRST;
                breaker->growth = 1;
        }
        breaker->refused = breaker->missed = 0;
        breaker->is_certain = false;
        breaker->heard = now;
}

static void hear_success(bridge_breaker *breaker, const bridge_attempts *attempts, cel_time went,
                         cel_time now)
{
        bool was_refused = attempts->refused.ns > 0;
        cel_time back = breaker->back;

        breaker->taken[breaker->second % BRIDGE_BREAKER_MEMORY_S]++;
        if (was_refused)
                breaker->cured += (1 - breaker->cured) / memory;
        end_trouble(breaker, went, now);
        if (was_refused && breaker->back.ns == back.ns && attempts->refused_last.ns >= back.ns &&
            attempts->refused_last.ns > breaker->cut.ns)
                slow_down(breaker, attempts->refused_last, now);
        if (went.ns > breaker->succeeded.ns)
                breaker->succeeded = went;
        breaker->is_barred = false;
}

/* `is_shared`: the refusal was told of another event of the request. */
static bridge_blame hear_refusal(bridge_breaker *breaker, bridge_attempts *attempts, cel_time went,
                                 cel_time now, int64_t asked_ms, bool is_shared)
{
        bridge_blame blame = {.is_first = attempts->refused.ns == 0,
                              .is_passed = has_passed(breaker, attempts)};
        bool is_new = blame.is_first || (attempts->refused_last.ns <= breaker->heard.ns &&
                                         (!blame.is_passed || bridge_breaker_cures(breaker)));

        if (went.ns >= breaker->succeeded.ns && is_new && !is_shared) {
                begin_trouble(breaker, went);
                if (++breaker->refused == AWAY)
                        breaker->asked = now;
        }
        breaker->missed = 0;
        blame.is_away = bridge_breaker_is_away(breaker);
        if (blame.is_away)
                blame.away_ms = (now.ns - breaker->since.ns) / CEL_NS_PER_MS;
        if (!blame.is_first && !blame.is_away && breaker->succeeded.ns > attempts->refused_last.ns)
                breaker->cured -= breaker->cured / memory;

        /* Without a limit so far, the event's next answer decides: by then it is known how much the API takes in a second. */
        if (went.ns >= breaker->back.ns && !blame.is_away &&
            ((breaker->cured > 0.5 && breaker->rate > 0) || asked_ms > 0))
                slow_down(breaker, went, now);
        if (asked_ms > 0 && breaker->rests.ns < cel_time_add_ms(now, asked_ms).ns)
                breaker->rests = cel_time_add_ms(now, asked_ms);
        attempts->blamed += blame.is_first || (blame.is_passed && !blame.is_away);
        if (blame.is_first)
                attempts->refused = went;
        attempts->refused_last = now;
        return blame;
}

/* The fault is the route's, and no event's. */
static void hear_route_fault(bridge_breaker *breaker, cel_time went, cel_time now, bool for_good)
{
        if (for_good)
                breaker->rests = CEL_TIME_NEVER;
        if (went.ns < breaker->succeeded.ns) /* which says nothing about the time after that */
                return;
        begin_trouble(breaker, went);
        breaker->refused = breaker->refused > AWAY ? breaker->refused : AWAY;
        breaker->is_certain = true;
        breaker->asked = now;
}

/* So many requests in a row have not reached the API. */
static void hear_miss(bridge_breaker *breaker, cel_time went, cel_time now, unsigned missed)
{
        if (went.ns < breaker->succeeded.ns)
                return;
        begin_trouble(breaker, went);
        if (missed >= BRIDGE_UNREACHABLE_MAX && !bridge_breaker_is_away(breaker))
                breaker->asked = now;
        breaker->missed = breaker->missed > missed ? breaker->missed : missed;
}

bridge_blame bridge_breaker_hear(bridge_breaker *breaker, bridge_attempts *attempts,
                                 const bridge_outcome *outcome, int64_t asked_ms, cel_time went, cel_time now)
{
        const bridge_verdict *verdict = &outcome->verdict;
        bridge_class class = verdict->class;

        tick(breaker, now);
        if (class == BRIDGE_AUTH &&
            (breaker->heard.ns == 0 || now.ns - breaker->heard.ns >= QUIET_S * CEL_NS_PER_S))
                breaker->is_barred = true; /* on a quiet route ten events do not come soon */
        if (class == BRIDGE_OK)
                hear_success(breaker, attempts, went, now);
        else if (verdict->no_connection)
                hear_miss(breaker, went, now, breaker->missed + 1);
        else if (class == BRIDGE_ROUTE || (class == BRIDGE_AUTH && verdict->attempts_max == 0))
                hear_route_fault(breaker, went, now, verdict->for_good);
        else if (class == BRIDGE_REJECT && outcome->status > 0)
                end_trouble(breaker, went,
                            now); /* the event is to blame whatever others do, and the API works */
        else if (class != BRIDGE_FREE && (class != BRIDGE_REJECT || verdict->ambiguous) && !outcome->trial)
                return hear_refusal(breaker, attempts, went, now, class == BRIDGE_THROTTLE ? asked_ms : 0,
                                    outcome->shared);
        return (bridge_blame){.is_away = verdict->no_connection && bridge_breaker_is_away(breaker)};
}

void bridge_breaker_hear_others(bridge_breaker *breaker, bool is_reached, cel_time now)
{
        if (is_reached)
                breaker->missed = 0;
        else
                hear_miss(breaker, now, now, BRIDGE_UNREACHABLE_MAX);
}

void bridge_breaker_probe(bridge_breaker *breaker)
{
        breaker->rests = breaker->asked = (cel_time){0};
}

/* --- What is shown ------------------------------------------------------------------------------ */

cel_time bridge_breaker_until(const bridge_breaker *breaker)
{
        cel_time question = bridge_breaker_is_away(breaker) ? next_question(breaker) : (cel_time){0};

        return question.ns > breaker->rests.ns ? question : breaker->rests;
}

bool bridge_breaker_update(bridge_breaker *breaker, cel_time now)
{
        bridge_breaker_state before = breaker->state;

        if (before == BRIDGE_BREAKER_CLOSED && breaker->refused < AWAY && breaker->missed == 0 &&
            now.ns >= breaker->rests.ns && !breaker->is_barred)
                return false;
        tick(breaker, now);
        if (now.ns < breaker->rests.ns || breaker->is_barred || bridge_breaker_is_away(breaker))
                breaker->state = BRIDGE_BREAKER_OPEN;
        else if (before != BRIDGE_BREAKER_CLOSED && is_after_outage(breaker))
                breaker->state = BRIDGE_BREAKER_HALF_OPEN;
        else
                breaker->state = BRIDGE_BREAKER_CLOSED;
        if (before == BRIDGE_BREAKER_OPEN && breaker->state != BRIDGE_BREAKER_OPEN)
                breaker->open_ns += now.ns - breaker->open_since.ns;
        if (before != BRIDGE_BREAKER_OPEN && breaker->state == BRIDGE_BREAKER_OPEN)
                breaker->open_since = now;
        if (before == BRIDGE_BREAKER_CLOSED && breaker->state != before)
                breaker->opened_at = now;
        return breaker->state != before;
}

int64_t bridge_breaker_open_ns(const bridge_breaker *breaker, cel_time now)
{
        return breaker->open_ns +
               (breaker->state == BRIDGE_BREAKER_OPEN ? now.ns - breaker->open_since.ns : 0);
}
