/* SPDX-License-Identifier: Apache-2.0 */
#include "schedule/zone.h"
#include "script_folder.h"

#include <celadon/error.h>
#include <string.h>

enum { HEADER_BYTES = 44, FOOTER_AT = 2 * HEADER_BYTES + 6, JULY_2030_S = 1909094400, HOUR_S = 3600 };

/* A file without transitions, with one type of UTC+1, and with this rule. Returns its size. */
static size_t make_file(const char *rule, uint8_t ret_file[256])
{
        memset(ret_file, 0, 256);
        snprintf((char *)ret_file, HEADER_BYTES, "TZif2");
        ret_file[HEADER_BYTES + 39] = 1;
        ret_file[FOOTER_AT - 4] = HOUR_S >> 8;
        ret_file[FOOTER_AT - 3] = HOUR_S & 0xff;
        return FOOTER_AT + (size_t)snprintf((char *)ret_file + FOOTER_AT, 256 - FOOTER_AT, "\n%s\n", rule);
}

static cel__zone_period period_in_july(const char *rule)
{
        uint8_t file[256];
        cel__zone *zone;

        CHECK_INT(cel__zone_parse(file, make_file(rule, file), &zone), 0);
        const cel__zone_period period = cel__zone_period_at(zone, JULY_2030_S);

        free(zone);
        return period;
}

static void check_refused(const char *zones, const char *name, const char *cause)
{
        char why[512] = "";
        cel__zone *zone;

        setenv("TZDIR", zones, 1);
        const int r = cel__zone_load(name, &zone, why, sizeof(why));

        unsetenv("TZDIR");
        CHECK_INT(r, CEL_EINVAL);
        if (!strstr(why, cause))
                CHECK_STR(why, cause);
}

TEST(a_rule_gives_the_changes_of_each_year)
{
        const cel__zone_period summer = period_in_july("CET-1CEST,M3.5.0,M10.5.0/3");

        CHECK_INT(summer.offset, 2 * HOUR_S);
        CHECK_INT(summer.begin, 1901149200); /* March 31, 01:00 UTC */
        CHECK_INT(summer.end, 1919293200);   /* October 27, 01:00 UTC */
        CHECK_INT(period_in_july("<-02>2<-01>,M3.5.0/-1,M10.5.0/0").begin, summer.begin);
        CHECK_INT(period_in_july("<+1030>-10:30<+11>-11,M10.1.0,M4.1.0").offset, 10 * HOUR_S + 1800);
}

TEST(without_yearly_changes_the_last_offset_holds_forever)
{
        static const char *const rules[] = {"", "CET-1", "GMT0BST,0/0,J365/25"};

        for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++) {
                CHECK_INT(period_in_july(rules[i]).offset, HOUR_S);
                CHECK_INT(period_in_july(rules[i]).end, INT64_MAX);
        }
}

TEST(a_rule_of_an_unknown_form_is_refused_instead_of_ignored)
{
        static const char *const rules[] = {"CET-1CEST,J79/24,J263/24",
                                            "CET-1CEST",
                                            "CET-1CEST,M13.5.0,M10.5.0",
                                            "CET-1CEST,M3.6.0,M10.5.0",
                                            "CET-1CEST,M3.5.0,M10.5.7",
                                            "CET-25",
                                            "CET"};
        uint8_t file[256];
        cel__zone *zone;

        for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
                CHECK_INT(cel__zone_parse(file, make_file(rules[i], file), &zone), CEL_EINVAL);
}

TEST(each_truncation_of_a_real_file_is_refused)
{
        static uint8_t file[8192];
        FILE *stream = fopen("/usr/share/zoneinfo/Europe/Berlin", "re");
        cel__zone *zone;

        CHECK(stream);
        const size_t bytes = fread(file, 1, sizeof(file), stream);

        fclose(stream);
        for (size_t n = 0; n < bytes; n++)
                CHECK_INT(cel__zone_parse(file, n, &zone), CEL_EINVAL);
        CHECK_INT(cel__zone_parse(file, bytes, &zone), 0);
        free(zone);
}

TEST(only_the_name_of_a_zone_is_accepted)
{
        static const char *const names[] = {"Europe/Bielefeld", "Europe",         "Europe/Berlin/Mitte",
                                            "Europe/../CET",    "/etc/localtime", "localtime",
                                            "right/UTC",        "+01:00",         ""};

        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
                check_refused("", names[i], "is unknown");
}

TEST(missing_zone_files_are_told_apart_from_a_damaged_file)
{
        fill_folder("echo text >Damaged");
        check_refused(folder, "Europe/Berlin", "install the system's package tzdata");
        check_refused(folder, "Damaged", "damaged");
}
