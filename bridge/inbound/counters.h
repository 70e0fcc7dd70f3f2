/* SPDX-License-Identifier: Apache-2.0
 *
 * The counters, histograms and operator state of an inbound route. They survive a reload that changes the route. */
#ifndef CELADON_BRIDGE_COUNTERS_H
#define CELADON_BRIDGE_COUNTERS_H

#include "bridge/inbound/problem.h"
#include "bridge/route/meter.h"

enum { BRIDGE_ANSWERS_MAX = 64 }; /* distinct pairs of status and problem; a service may return any status */

typedef enum bridge_answer_phase {
        BRIDGE_ANSWER_BODY,   /* reading the request body */
        BRIDGE_ANSWER_BROKER, /* waiting for the broker or a reply */
        BRIDGE_ANSWER_TOTAL,
        BRIDGE_ANSWER_PHASES,
} bridge_answer_phase;

extern const char *const bridge_answer_phase_names[BRIDGE_ANSWER_PHASES];

typedef struct bridge_answer_count {
        int status;
        bridge_problem problem; /* BRIDGE_PROBLEM_NONE: a success, or a service's response */
        uint64_t n;
} bridge_answer_count;

typedef struct bridge_tally {
        unsigned refs;
        bool paused;           /* by the operator */
        bool refused;          /* a denial by the broker was logged, so the recovery will be logged too */
        bool failing;          /* the latest response was a 5xx, and not because of a pause */
        unsigned inflight;     /* requests without a response yet */
        uint64_t unmatched;    /* requests and elements that `on_unmatched: ack` has dropped */
        uint64_t dropped;      /* requests with a 2xx response whose messages were all dropped */
        uint32_t delay_steps;  /* a bit for each of cel__delay_steps that a published message has needed */
        char refusal[256];     /* the status and reason of the latest refused request, or "" */
        int64_t refused_at_ms; /* since 1970 */

        uint64_t consecutive_refusals; /* since the last accepted request */
        bridge_answer_count answers[BRIDGE_ANSWERS_MAX];
        unsigned answers_n;
        bridge_histogram phases[BRIDGE_ANSWER_PHASES];
        bridge_histogram *of_all; /* borrowed; the totals of all routes, including removed routes */
} bridge_tally;

/* `of_all` points to BRIDGE_ANSWER_PHASES histograms that receive every measurement too.
 * Owns: the first reference is yours. NULL: out of memory. */
bridge_tally *bridge_tally_new(bridge_histogram *of_all);
void bridge_tally_unref(bridge_tally *tally); /* accepts NULL */

void bridge_tally_answer(bridge_tally *tally, int status, bridge_problem problem);

/* Record the duration of a phase. */
void bridge_tally_phase(bridge_tally *tally, bridge_answer_phase phase, cel_time begun, cel_time now);

/* The number of responses whose status starts with `digit`; 0 counts all responses. */
uint64_t bridge_tally_count(const bridge_tally *tally, int digit);

#endif
