/* SPDX-License-Identifier: Apache-2.0
 *
 * A time zone's file: a refusal, or periods that contain their time, and slots that ascend. */
#include "fuzz.h"

#include "schedule/calendar.h"

static void check_calendar(const char *expression, cel__zone *zone, int64_t time_s)
{
        char text[CEL__SLOT_TEXT_BYTES];
        cel__calendar calendar;

        MUST(cel__calendar_parse(expression, NULL, &calendar, NULL, 0) == 0);
        calendar.zone = zone;
        const int64_t slot_s = cel__calendar_next(&calendar, time_s);

        MUST(slot_s > time_s);
        cel__format_slot(zone, slot_s, text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        static const int64_t times_s[] = {0, 1800000000, 4000000000, CEL__CALENDAR_S_MAX};
        cel__zone *zone;

        if (cel__zone_parse(data, n, &zone) < 0)
                return 0;
        for (size_t i = 0; i < sizeof(times_s) / sizeof(times_s[0]); i++) {
                const cel__zone_period period = cel__zone_period_at(zone, times_s[i]);
                const int64_t before_change_s = period.end < CEL__CALENDAR_S_MAX ? period.end - 1
                                                                                 : times_s[i];

                MUST(period.begin <= times_s[i] && times_s[i] < period.end);
                check_calendar("30 2 * * *", zone, before_change_s);
                check_calendar("*/20 * * * *", zone, before_change_s);
        }
        free(zone);
        return 0;
}
