/* SPDX-License-Identifier: Apache-2.0 */
#include "schedule/calendar.h"
#include "test.h"

#include <celadon/schedule.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static cel__calendar parsed(const char *expression)
{
        cel__calendar calendar;
        char why[512] = "";
        int r = cel__calendar_parse(expression, NULL, &calendar, why, sizeof(why));

        CHECK_STR(why, "");
        CHECK_INT(r, 0);
        return calendar;
}

static void check_refused(cel_schedule_options options, const char *cause)
{
        char why[512] = "";

        CHECK_INT(cel_schedule_next(&options, 0, NULL, why, sizeof(why)), CEL_EINVAL);
        if (!strstr(why, cause))
                CHECK_STR(why, cause);
}

TEST(a_field_has_values_ranges_steps_lists_and_names)
{
        const cel__calendar c = parsed("0,7,10-12,20-29/4 */10 1-31/15 Jan,OCT-dec *");

        CHECK_INT(c.sets[CRON_MINUTE], 1 | 1 << 7 | 7 << 10 | 1 << 20 | 1 << 24 | 1 << 28);
        CHECK_INT(c.sets[CRON_HOUR], 1 | 1 << 10 | 1 << 20);
        CHECK_INT(c.sets[CRON_DAY], 1U << 1 | 1U << 16 | 1U << 31);
        CHECK_INT(c.sets[CRON_MONTH], 1 << 1 | 7 << 10);
}

TEST(equal_schedules_have_several_spellings)
{
        static const char *const pairs[][2] = {{"@hourly", "0 * * * *"},
                                               {"@daily", "0 0 * * *"},
                                               {"@midnight", "0 0 * * *"},
                                               {"@annually", "0 0 1 1 *"},
                                               {"@weekly", "0 0 * * sun"},
                                               {"@monthly", "0 0 1 * *"},
                                               {"@yearly", "0 0 1 jan *"},
                                               {"0 0 * * 7", "0 0 * * 0"},
                                               {"0 0 * * fri-sun", "0 0 * * 0,5,6"},
                                               {"0 0 * * sun-tue", "0 0 * * 0-2"},
                                               {" 08\t09  * * * ", "8 9 * * *"}};

        for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
                const cel__calendar a = parsed(pairs[i][0]), b = parsed(pairs[i][1]);

                CHECK_BYTES(a.sets, b.sets, CRON_WEEKDAY * sizeof(a.sets[0]));
                CHECK_INT(a.sets[CRON_WEEKDAY] & 0x7f, b.sets[CRON_WEEKDAY] & 0x7f);
        }
}

TEST(an_interval_has_one_unit)
{
        CHECK_INT(parsed("every 1s").interval_s, 1);
        CHECK_INT(parsed("every 90m").interval_s, 5400);
        CHECK_INT(parsed("every 24h").interval_s, 86400);
}

TEST(pasted_text_reads_like_clean_text)
{
        cel__calendar zoned;

        CHECK_STR(parsed("0\u00a08\u202f*\u3000* \t*\r\n").description, "0 8 * * *");
        CHECK_INT(parsed(" Every\u00a0 5m\n").interval_s, 300);
        CHECK_INT(parsed("\t@DAILY ").sets[CRON_HOUR], 1);
        CHECK_INT(cel__calendar_parse("@daily", " Europe/Berlin\u00a0", &zoned, NULL, 0), 0);
        CHECK_STR(zoned.description, "@daily Europe/Berlin");
        free(zoned.zone);
        check_refused((cel_schedule_options){"@daily", .timezone = "UTC\u200b"},
                      "character 4 of the time zone is U+200B");
}

TEST(a_stored_description_gives_its_calendar)
{
        static const char *const descriptions[] = {"every 5m",      "@daily",
                                                   "0 8 * * mon",   "@daily UTC",
                                                   "@midnight utc", "0 8 * * mon Europe/Berlin"};
        cel__calendar c;

        for (size_t i = 0; i < sizeof(descriptions) / sizeof(descriptions[0]); i++) {
                CHECK_INT(cel__calendar_parse_description(descriptions[i], &c), 0);
                CHECK_STR(c.description, descriptions[i]);
                CHECK_INT(c.zone != NULL, strchr(descriptions[i], '/') != NULL);
                free(c.zone);
        }
        CHECK_INT(cel__calendar_parse_description("@later", &c), CEL_EINVAL);
        CHECK_INT(cel__calendar_parse_description("@daily Nowhere", &c), CEL_EINVAL);
}

TEST(a_refused_expression_names_its_cause)
{
        static const char *const rows[][2] = {
                {NULL, "but has 0"},
                {"* * * *", "but has 4"},
                {"0 0 8 * * *", "but has 6"},
                {"0 8 ? * mon", "day of the month (1 to 31) is \"?\""},
                {"0 8 L * *", "is \"L\""},
                {"0 8 * * 5#2", "day of the week"},
                {"0 8 * * monday", "day of the week"},
                {"60 * * * *", "minute (0 to 59)"},
                {"0 24 * * *", "hour (0 to 23)"},
                {"0 0 0 * *", "day of the month"},
                {"0 0 * 13 *", "month (1 to 12)"},
                {"0 0 * * 8", "day of the week"},
                {"1, * * * *", "use the forms"},
                {"-1 * * * *", "use the forms"},
                {"*/0 * * * *", "use the forms"},
                {"*/ * * * *", "use the forms"},
                {"4294967296 * * * *", "use the forms"},
                {"5/15 * * * *", "a step after one value"},
                {"0 22-2 * * *", "wraps around"},
                {"*/90 * * * *", "a step cannot exceed"},
                {"0 0 30 feb *", "never due"},
                {"0 0 31 2 *", "to switch a schedule off, set \"paused: true\""},
                {"0 22-2/2 * * *", "two ranges with a comma"},
                {"0 8 * * monkey", "use the forms"},
                {"0 8 * monday *", "use the forms"},
                {"@every 2d", "1s to 24h"},
                {"CRON_TZ=UTC", "but has 1"},
                {"0 8 * * * /usr/bin/report", "without seconds, a year or a command"},
                {"0 0 31 4,6 *", "never due"},
                {"0 0 1 * mon", "limits both"},
                {"0 0 */2 * mon", "limits both"},
                {"@reboot", "use @hourly"},
                {"every 0s", "1s to 24h"},
                {"every 25h", "1s to 24h"},
                {"every 1d", "write \"every 24h\""},
                {"every day", "write \"every 24h\""},
                {"every 7d", "use a cron expression"},
                {"every 1d at 8:00", "use a cron expression"},
                {"every month", "use a cron expression"},
                {"every 5 minutes", "write \"every 5m\""},
                {"every 1 min 30 secs", "write \"every 90s\""},
                {"every 1.5h", "a whole number"},
                {"0 8 * * 1\u20135", "character 10 of the schedule is U+2013, a typographic dash"},
                {"\u201c0 8 * * *\u201d", "quotation mark \u201c"},
                {"'every 5m'", "quotation mark '"},
                {"\ufeff@daily", "character 1 of the schedule is U+FEFF"},
                {"0\u00a08\u200b * * *", "character 4 of the schedule is U+200B"},
                {"0 8 * * \x1b", "U+001B"},
                {"0\xa0* * * *", "not UTF-8 at character 2"},
                {"every 5", "1s to 24h"},
                {"every 500ms", "1s to 24h"},
                {"every 1h30m", "write \"every 90m\""},
                {"every 99999999999999999999h", "1s to 24h"}};

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
                check_refused((cel_schedule_options){.expression = rows[i][0]}, rows[i][1]);
}

TEST(the_refusal_of_another_schedulers_spelling_names_a_valid_spelling)
{
        /* The expression, the spelling in its refusal, and the expression with that spelling. */
        static const char *const rows[][3] = {
                {"@every 1h", "every 1h", "every 1h"},
                {"@every 1h30m", "every 90m", "every 90m"},
                {"rate(5 minutes)", "every 5m", "every 5m"},
                {"30s", "every 30s", "every 30s"},
                {"daily", "@daily", "@daily"},
                {"0 8 * * monday", "mon", "0 8 * * mon"},
                {"0 8 * * Tues-Thursday,sat", "Tue-Thu,sat", "0 8 * * Tue-Thu,sat"},
                {"0 8 1 march,sept *", "mar,sep", "0 8 1 mar,sep *"},
                {"0 8 ? * mon", "*", "0 8 * * mon"},
                {"0/5 * * * *", "*/5", "*/5 * * * *"},
                {"5/15 * * * *", "5-59/15", "5-59/15 * * * *"},
                {"0 0 1/2 * *", "*/2", "0 0 */2 * *"},
                {"0 0 * * mon/2", "1-6/2", "0 0 * * 1-6/2"},
                {"0 22-2 * * *", "22-23,0-2", "0 22-23,0-2 * * *"},
                {"0 0 * * fri-mon", "5-6,0-1", "0 0 * * 5-6,0-1"},
                {"CRON_TZ=Asia/Tokyo 0 8 * * *", "0 8 * * *", "0 8 * * *"},
                {"TZ=Asia/Tokyo @daily", "@daily", "@daily"},
                {"0 8 * * mon-fri/2 Asia/Tokyo", "0 8 * * mon-fri/2", "0 8 * * mon-fri/2"}};

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
                char remedy[128];

                snprintf(remedy, sizeof(remedy), "write \"%s\"%s", rows[i][1],
                         strstr(rows[i][0], "Tokyo") ? ", and set \"timezone\" to \"Asia/Tokyo\"" : "");
                check_refused((cel_schedule_options){rows[i][0], .timezone = "UTC"}, remedy);
                parsed(rows[i][2]);
        }
}

TEST(a_long_expression_is_refused_instead_of_cut)
{
        char expression[300];

        snprintf(expression, sizeof(expression), "%-280s*", "* * * * *");
        check_refused((cel_schedule_options){.expression = expression}, "longer than 255");
}

TEST(the_other_options_are_checked_with_the_expression)
{
        char name[202];

        snprintf(name, sizeof(name), "%201s", "x");
        check_refused((cel_schedule_options){"every 5m", .timezone = "UTC"}, "an interval has no time zone");
        check_refused((cel_schedule_options){"@daily", .queue = "digest.clock"}, "reserved");
        check_refused((cel_schedule_options){"@daily", .queue = ""}, "1 to 200 bytes");
        check_refused((cel_schedule_options){"@daily", .name = name}, "1 to 200 bytes");
        check_refused((cel_schedule_options){"@daily", .name = "\xff"}, "UTF-8");
        check_refused((cel_schedule_options){"@daily", .destination = "\xff"}, "UTF-8");
        check_refused((cel_schedule_options){"@daily", .catch_up = 1001}, "at most 1000");
        const cel_schedule_options largest = {"@daily", .queue = "a.clocks", .name = name + 1,
                                              .catch_up = 1000};

        CHECK_INT(cel_schedule_next(&largest, 0, NULL, NULL, 0), 0);
        CHECK_INT(cel_schedule_next(&largest, -1, NULL, NULL, 0), CEL_EINVAL);
        CHECK_INT(cel_schedule_next(&largest, INT64_MAX, NULL, NULL, 0), CEL_EINVAL);
}
