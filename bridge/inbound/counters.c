/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inbound/counters.h"

#include "base/leak_check.h"

#include <stdlib.h>

enum { DIGITS = 5 }; /* status classes: 1xx to 5xx */

const char *const bridge_answer_phase_names[BRIDGE_ANSWER_PHASES] = {
        [BRIDGE_ANSWER_BODY] = "body",
        [BRIDGE_ANSWER_BROKER] = "broker",
        [BRIDGE_ANSWER_TOTAL] = "total",
};

bridge_tally *bridge_tally_new(bridge_histogram *of_all)
{
        bridge_tally *tally = calloc(1, sizeof(*tally));

        if (tally)
                *tally = (bridge_tally){.refs = 1, .of_all = of_all};
        return tally;
}

void bridge_tally_unref(bridge_tally *tally)
{
        if (!tally || --tally->refs > 0)
                return;
        cel_check_zero(tally->inflight);
        free(tally);
}

void bridge_tally_answer(bridge_tally *tally, int status, bridge_problem problem)
{
        unsigned i = 0;

        while (i < tally->answers_n &&
               (tally->answers[i].status != status || tally->answers[i].problem != problem))
                i++;
        if (i == tally->answers_n) {
                /* The table is nearly full. Count the status as the x00 of its class, as RFC 9110 treats unknown statuses. The last slots are reserved
                 * for these. */
                if (i >= BRIDGE_ANSWERS_MAX - DIGITS && (problem || status % 100 != 0)) {
                        bridge_tally_answer(tally, status / 100 * 100, BRIDGE_PROBLEM_NONE);
                        return;
                }
                tally->answers[tally->answers_n++] =
                        (bridge_answer_count){.status = status, .problem = problem};
        }
        tally->answers[i].n++;
}

void bridge_tally_phase(bridge_tally *tally, bridge_answer_phase phase, cel_time begun, cel_time now)
{
        int64_t us = (now.ns - begun.ns) / 1000;

        bridge_histogram_add(&tally->phases[phase], bridge_request_bounds_us, us);
        bridge_histogram_add(&tally->of_all[phase], bridge_request_bounds_us, us);
}

uint64_t bridge_tally_count(const bridge_tally *tally, int digit)
{
        uint64_t n = 0;

        for (unsigned i = 0; i < tally->answers_n; i++)
                n += digit == 0 || tally->answers[i].status / 100 == digit ? tally->answers[i].n : 0;
        return n;
}
