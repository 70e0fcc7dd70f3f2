/* SPDX-License-Identifier: Apache-2.0
 *
 * A schedule's expression: a refusal with a cause, or slots that ascend. */
#include "fuzz.h"

#include "schedule/calendar.h"

#include <string.h>

enum { NOW_S = 1800000000, WEEK_S = 7 * 86400 };

#define GAP_S_MAX (INT64_C(9) * 366 * 86400) /* between two leap days */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        cel_auto_free char *expression = strndup((const char *)data, n);
        cel__calendar calendar;
        char why[512] = "";

        if (cel__calendar_parse(expression, NULL, &calendar, why, sizeof(why)) < 0) {
                MUST(*why);
                return 0;
        }
        const int64_t first_s = cel__calendar_next(&calendar, NOW_S);
        const cel__slot_run run =
                cel__calendar_catch_up(&calendar, first_s, first_s + WEEK_S, (unsigned)n % 4);

        MUST(first_s > NOW_S && first_s < NOW_S + GAP_S_MAX);
        MUST(run.slot_s >= first_s && run.slot_s <= first_s + WEEK_S);
        MUST(cel__calendar_next(&calendar, run.slot_s - 1) == run.slot_s);
        MUST((run.skipped > 0) == (run.slot_s > first_s));
        return 0;
}
