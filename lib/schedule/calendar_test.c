/* SPDX-License-Identifier: Apache-2.0
 *
 * tests/functional/test_calendar.py compares random calendars with Python's zoneinfo. */
#include "fixture.h"
#include "schedule/event.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define BERLIN "Europe/Berlin"

static int64_t utc(const char *text)
{
        struct tm date = {0};

        CHECK(strptime(text, "%Y-%m-%d %H:%M", &date));
        return timegm(&date);
}

static cel__calendar parsed(const char *expression, const char *zone)
{
        cel__calendar calendar;

        CHECK_INT(cel__calendar_parse(expression, zone, &calendar, NULL, 0), 0);
        return calendar;
}

/* `expected` has the next slots, each followed by a space. */
static void check_slots(const char *expression, const char *zone, const char *after, const char *expected)
{
        cel__calendar calendar = parsed(expression, zone);
        char slots[512] = "", slot[CEL__SLOT_TEXT_BYTES];

        for (int64_t t = utc(after); strlen(slots) < strlen(expected);) {
                t = cel__calendar_next(&calendar, t);
                cel__format_slot(calendar.zone, t, slot);
                snprintf(slots + strlen(slots), sizeof(slots) - strlen(slots), "%s ", slot);
        }
        free(calendar.zone);
        CHECK_STR(slots, expected);
}

TEST(the_next_slot_is_later_than_the_given_time)
{
        check_slots("0 8 * * mon-fri", NULL, "2027-01-07 08:00",
                    "2027-01-08T08:00:00Z 2027-01-11T08:00:00Z ");
}

TEST(an_interval_counts_from_1970)
{
        check_slots("every 7h", NULL, "1970-01-01 20:59", "1970-01-01T21:00:00Z 1970-01-02T04:00:00Z ");
}

TEST(a_day_that_a_month_lacks_is_left_out)
{
        check_slots("0 0 31 * *", NULL, "2027-01-31 00:00", "2027-03-31T00:00:00Z 2027-05-31T00:00:00Z ");
        check_slots("0 0 29 2 *", BERLIN, "2096-03-01 00:00", "2104-02-29T00:00:00+01:00 ");
}

TEST(a_local_time_before_1970_is_found)
{
        check_slots("* * * * *", "America/St_Johns", "1970-01-01 00:00", "1969-12-31T20:31:00-03:30 ");
}

TEST(fixed_times_that_the_clocks_skip_are_due_once_at_the_change)
{
        check_slots("15,45 2 * * *", BERLIN, "2027-03-27 12:00",
                    "2027-03-28T03:00:00+02:00 2027-03-29T02:15:00+02:00 ");
}

TEST(a_fixed_time_that_the_clocks_repeat_is_due_once)
{
        check_slots("30 2 * * *", BERLIN, "2027-10-30 12:00",
                    "2027-10-31T02:30:00+02:00 2027-11-01T02:30:00+01:00 ");
        check_slots("30 2 * * *", BERLIN, "2027-10-31 01:10", "2027-11-01T02:30:00+01:00 ");
}

TEST(slots_with_a_star_follow_real_time)
{
        check_slots("30 * * * *", BERLIN, "2027-03-28 00:00",
                    "2027-03-28T01:30:00+01:00 2027-03-28T03:30:00+02:00 ");
        check_slots("30 * * * *", BERLIN, "2027-10-31 00:00",
                    "2027-10-31T02:30:00+02:00 2027-10-31T02:30:00+01:00 ");
}

TEST(a_day_that_a_zone_skips_is_due_at_the_change)
{
        check_slots("0 8 30 12 *", "Pacific/Apia", "2011-12-01 00:00", "2011-12-31T00:00:00+14:00 ");
}

/* --- Catching up ------------------------------------------------------------------------------ */

static void check_run(const char *expression, const char *first, unsigned catch_up, const char *slot,
                      int64_t skipped)
{
        const cel__calendar calendar = parsed(expression, NULL);
        const cel__slot_run run =
                cel__calendar_catch_up(&calendar, utc(first), utc("2027-01-15 12:05"), catch_up);

        CHECK_INT(run.first_s, utc(first));
        CHECK_INT(run.slot_s, utc(slot));
        CHECK_INT(run.skipped, skipped);
}

TEST(the_newest_ten_slots_of_the_last_hour_each_get_a_run)
{
        check_run("* * * * *", "2027-01-15 12:05", 0, "2027-01-15 12:05", 0);
        check_run("* * * * *", "2027-01-15 11:56", 0, "2027-01-15 11:56", 0);
        check_run("* * * * *", "2027-01-15 11:55", 0, "2027-01-15 11:56", 1);
        check_run("every 1m", "2027-01-15 09:56", 0, "2027-01-15 11:56", 120);
        check_run("*/15 * * * *", "2027-01-14 11:15", 0, "2027-01-15 11:15", 96);
}

TEST(the_newest_slot_gets_a_run_at_any_age)
{
        check_run("0 8 * * *", "2027-01-01 08:00", 0, "2027-01-15 08:00", 14);
        check_run("0 8 29 2 *", "2024-02-29 08:00", 0, "2024-02-29 08:00", 0);
}

TEST(with_catch_up_that_many_slots_get_a_run_at_any_age)
{
        check_run("0 8 * * *", "2027-01-01 08:00", 3, "2027-01-13 08:00", 12);
        check_run("0 8 * * *", "2027-01-01 08:00", 1000, "2027-01-01 08:00", 0);
        check_run("* * * * *", "2027-01-15 12:04", 1, "2027-01-15 12:05", 1);
}

TEST(an_outage_of_years_leaves_no_gap_and_its_count_is_bounded)
{
        check_run("* * * * *", "1971-01-01 00:00", 0, "2027-01-15 11:56", CEL__SKIPPED_SLOTS_COUNTED_MAX);
        check_run("every 1s", "1970-01-02 00:00", 1, "2027-01-15 12:05", utc("2027-01-14 12:05"));
}

TEST(catching_up_agrees_with_a_list_of_all_due_slots)
{
        static const char *const expressions[] = {"every 7s", "*/7 * * * *", "* 8 * * *", "0 8 * * mon,tue"};
        fixture_random random = fixture_random_new();

        for (unsigned round = 0; round < 400; round++) {
                const cel__calendar calendar = parsed(expressions[round % 4], NULL);
                const unsigned catch_up = fixture_random_below(&random, 2) *
                                          fixture_random_below(&random, 40);
                const unsigned n = 1 + fixture_random_below(&random, 90);
                int64_t slots[100] = {
                        cel__calendar_next(&calendar, fixture_random_below(&random, 2000000000))};
                unsigned own = n - 1;

                for (unsigned i = 0; i < n; i++)
                        slots[i + 1] = cel__calendar_next(&calendar, slots[i]);
                const int64_t now_s = slots[own] +
                                      fixture_random_below(&random, (unsigned)(slots[n] - slots[own]));

                while (own > 0 &&
                       (catch_up ? n - own < catch_up : n - own < 10 && slots[own - 1] > now_s - 3600))
                        own--;
                const cel__slot_run run = cel__calendar_catch_up(&calendar, slots[0], now_s, catch_up);

                CHECK_INT(run.slot_s, slots[own]);
                CHECK_INT(run.skipped, own);
        }
}

TEST(an_event_has_an_id_in_utc_and_a_body_in_local_time)
{
        cel__calendar calendar = parsed("0 8 * * *", BERLIN);
        const cel__slot_run run = {utc("2027-01-04 07:00"), utc("2027-01-06 07:00"), 2};
        cel__slot_event event;
        int64_t skipped = 0;

        CHECK_INT(cel__slot_event_init(&event, "digest", calendar.zone, run), 0);
        CHECK_STR(event.message.message_id, "digest@2027-01-06T07:00:00Z");
        CHECK_STR(
                event.message.body,
                "{\"schedule\":\"digest\",\"slot\":\"2027-01-06T08:00:00+01:00\",\"first_slot\":\"2027-01-04T08:00:00+01:00\"}");
        CHECK_INT(cel_headers_get_int(event.message.headers, "x-skipped-slots", &skipped), 0);
        CHECK_INT(skipped, 2);
        cel__slot_event_fini(&event);
        free(calendar.zone);
}
