/* SPDX-License-Identifier: Apache-2.0
 *
 * What a route knows of its API, and what follows: how much may go now, and whose fault a refusal is. Times come as arguments and nothing
 * waits here; gate.h does.
 *
 *  1. A refused event is to blame once the API has taken another one since. Until then its refusals say nothing about it.
 *  2. When ten different events are refused in a row, the API is away: it gets one question at a time, and new events ask first.
 *  3. If refused events are mostly taken when they come again, the API had too much. Then as many go in a second as were taken, and more and more:
 *     quickly the first time, slowly if it happens again; unless that does not help, as where requests fail by chance.
 *  4. If they are mostly refused again, the fault is theirs, and nobody else waits for them.
 *  5. What is certain about the route (its credentials, a certificate, an API that is not reached) stops it at once, and is no event's fault.
 *
 * For people and programs a breaker is OPEN while the API is away or wants to be left alone, HALF-OPEN from the success after that until there is
 * no limit any more, else CLOSED. */
#ifndef CELADON_BRIDGE_BREAKER_H
#define CELADON_BRIDGE_BREAKER_H

#include "bridge/verdict/attempts.h"

#include <celadon/clock.h>

enum { BRIDGE_BREAKER_MEMORY_S = 6, BRIDGE_BREAKER_WHY_BYTES = 320, BRIDGE_UNREACHABLE_MAX = 5 };

typedef enum bridge_breaker_state {
        BRIDGE_BREAKER_CLOSED,
        BRIDGE_BREAKER_OPEN,
        BRIDGE_BREAKER_HALF_OPEN,
        BRIDGE_BREAKER_STATES,
} bridge_breaker_state;

typedef struct bridge_breaker {
        /* Between two questions: in the first minute with new events, then at least, and at most. */
        int64_t haste_ms, question_ms_min, question_ms_max;

        /* Of the requests that were taken: when the latest began, and when the last one ended. */
        cel_time succeeded, heard;

        /* Different events that were refused since then, and when the first of those requests began. */
        unsigned refused;
        cel_time since;

        unsigned missed; /* requests in a row that did not reach the API */
        bool is_certain; /* the last trouble is the route's own */
        bool is_barred;  /* the API has answered 401, and taken nothing since */

        /* The part of refused events that are taken when they come again, as far as is remembered. */
        double cured;

        /* Requests a second, 0: no limit; by which part of that it grows in the next second; whether events have waited for it in this one. */
        double rate, growth;
        bool is_wanted;
        cel_time next; /* when the next one may go */
        cel_time cut;  /* when the rate was lowered last */
        double most;   /* the most that the API had taken in one second before that cut */

        /* How often in a row that did not help; as it does not, the rate is left alone until then. */
        unsigned vain;
        cel_time free_until;

        /* What was taken in each of the last seconds. */
        int64_t second;
        unsigned taken[BRIDGE_BREAKER_MEMORY_S];

        cel_time asked; /* the last question */
        cel_time back;  /* the end of the last outage */
        cel_time rests; /* until then the API wants nothing */

        bridge_breaker_state state;
        cel_time opened_at;                 /* when it was closed last */
        cel_time open_since;                /* OPEN */
        int64_t open_ns;                    /* before that, ever */
        char why[BRIDGE_BREAKER_WHY_BYTES]; /* it opened last */
} bridge_breaker;

/* What a refusal says about its event. */
typedef struct bridge_blame {
        bool is_first;   /* the event has never been refused before */
        bool is_passed;  /* the API has taken another event since */
        bool is_away;    /* the API takes nothing */
        int64_t away_ms; /* for so long */
} bridge_blame;

/* `has_open`: somebody has written `breaker.open`, and means that the API is not asked any sooner. */
void bridge_breaker_init(bridge_breaker *breaker, int64_t open_ms, int64_t cap_ms, bool has_open);

/* Does the API take nothing? */
bool bridge_breaker_is_away(const bridge_breaker *breaker);

/* Are refused events mostly taken when they come again? */
bool bridge_breaker_cures(const bridge_breaker *breaker);

/* Was the event refused, and nobody knows yet whether that is its fault? Callers do not wait until that is known. */
bool bridge_breaker_doubts(const bridge_breaker *breaker, const bridge_attempts *attempts);

/* When may an event with these attempts go? At `now` or before: it may. */
cel_time bridge_breaker_due(const bridge_breaker *breaker, const bridge_attempts *attempts, cel_time now);

/* It goes. bridge_breaker_hear() is told when its request has ended. */
void bridge_breaker_go(bridge_breaker *breaker, const bridge_attempts *attempts, cel_time now);

/* An event must wait for its turn by the rate. */
void bridge_breaker_want(bridge_breaker *breaker, cel_time now);

/* A request that began at `went` has ended. `asked_ms`: the API wants nothing for so long, 0: it has not said so. A refusal is noted in
 * `attempts`, too. */
bridge_blame bridge_breaker_hear(bridge_breaker *breaker, bridge_attempts *attempts,
                                 const bridge_outcome *outcome, int64_t asked_ms, cel_time went,
                                 cel_time now);

/* Other routes have found out that the API cannot be reached, or that it can again. */
void bridge_breaker_hear_others(bridge_breaker *breaker, bool is_reached, cel_time now);

/* Somebody wants to know whether the API is back: the next question goes now. */
void bridge_breaker_probe(bridge_breaker *breaker);

/* Bring `state` up to date. Returns whether it has changed. */
bool bridge_breaker_update(bridge_breaker *breaker, cel_time now);

/* When it lets a request go again; CEL_TIME_NEVER: an operator must. */
cel_time bridge_breaker_until(const bridge_breaker *breaker);

/* How long it has been open, in all. */
int64_t bridge_breaker_open_ns(const bridge_breaker *breaker, cel_time now);

#endif
