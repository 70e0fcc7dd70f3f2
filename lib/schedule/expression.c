/* SPDX-License-Identifier: Apache-2.0
 *
 * The parser of a schedule's expression. It refuses the forms that cron's dialects read differently. */
#include "schedule/calendar.h"

#include <celadon/error.h>
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MINUTE_S = 60, HOUR_S = 3600, DAY_S = 86400, EXPRESSION_BYTES = 256, NAME_LETTERS = 3, SUNDAY = 7 };

static const struct field {
        const char *title, *names;
        int min, max;
} fields[CRON_FIELDS_N] = {{"minute", "", 0, 59},
                           {"hour", "", 0, 23},
                           {"day of the month", "", 1, 31},
                           {"month", "janfebmaraprmayjunjulaugsepoctnovdec", 1, 12},
                           {"day of the week", "sunmontuewedthufrisat", 0, SUNDAY}};

static const char *const shorthands[][2] = {{"@hourly", "0 * * * *"},
                                            {"@daily", "0 0 * * *"},
                                            {"@weekly", "0 0 * * 0"},
                                            {"@monthly", "0 0 1 * *"},
                                            {"@yearly", "0 0 1 1 *"}};

CEL_PRINTF(3, 4) static int refuse(char *why, size_t why_bytes, const char *format, ...)
{
        va_list arguments;

        va_start(arguments, format);
        vsnprintf(why, why_bytes, format, arguments);
        va_end(arguments);
        return CEL_EINVAL;
}

/* Returns -1 for anything but a value of the field. */
static int read_value(const struct field *f, const char **at)
{
        for (const char *name = f->names; *name; name += NAME_LETTERS)
                if (strncasecmp(*at, name, NAME_LETTERS) == 0) {
                        *at += NAME_LETTERS;
                        return f->min + (int)(name - f->names) / NAME_LETTERS;
                }
        long value = isdigit((unsigned char)**at) ? strtol(*at, (char **)at, 10) : -1;
        return value >= f->min && value <= f->max ? (int)value : -1;
}

/* Adds one item of a list to `set`. Returns NULL, or the remedy for a malformed item. */
static const char *read_item(const struct field *f, const char **at, uint64_t *set)
{
        int first = f->min, last = f->max;
        long step = 1;
        bool is_range = **at == '*';

        if (is_range)
                ++*at;
        else
                first = last = read_value(f, at);
        if (!is_range && **at == '-') {
                ++*at;
                last = read_value(f, at);
                if (f == &fields[CRON_WEEKDAY] && last == 0 && first > 0)
                        last = SUNDAY; /* sat-sun */
                is_range = true;
        }
        bool has_step = **at == '/' && isdigit((unsigned char)(*at)[1]);

        if (has_step)
                step = strtol(*at + 1, (char **)at, 10);
        if (first < 0 || last < 0 || step < 1 || (**at && **at != ','))
                return "use the forms *, 2, 2-5, */2, 2-6/2 or 2,5";
        if (has_step && !is_range)
                return "cron's dialects differ on a step after one value, so write a range before the step, as in 2-6/2";
        if (last < first)
                return "cron's dialects differ on a range that wraps around, so write two ranges with a comma";
        if (step > f->max)
                return "a step cannot exceed its field, so use the next field, or an interval such as \"every 90m\"";
        for (long value = first; value <= last; value += step)
                *set |= UINT64_C(1) << value;
        return NULL;
}

static int parse_field(const struct field *f, const char *word, uint64_t *set, char *why, size_t why_bytes)
{
        for (const char *at = word;; at++) {
                const char *remedy = read_item(f, &at, set);

                if (remedy)
                        return refuse(why, why_bytes, "the schedule's %s (%d to %d) is \"%s\"; %s", f->title,
                                      f->min, f->max, word, remedy);
                if (!*at)
                        return 0;
        }
}

static bool has_a_date(const cel__calendar *c)
{
        static const int days[] = {31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};

        for (int month = 1; month <= 12; month++)
                if (cel__calendar_has(c, CRON_MONTH, month) &&
                    __builtin_ctzll(c->sets[CRON_DAY]) <= days[month - 1])
                        return true;
        return false;
}

static int parse_cron(const char *expression, cel__calendar *c, char *why, size_t why_bytes)
{
        char copy[EXPRESSION_BYTES], *words[CRON_FIELDS_N], *rest = NULL;
        int n = 0;

        snprintf(copy, sizeof(copy), "%s", expression);
        for (char *word = strtok_r(copy, " \t", &rest); word; word = strtok_r(NULL, " \t", &rest), n++)
                if (n < CRON_FIELDS_N)
                        words[n] = word;
        if (n != CRON_FIELDS_N)
                return refuse(
                        why, why_bytes,
                        "the schedule needs five fields (minute, hour, day, month, weekday), but has %d; write \"0 3 * * *\", or an interval such as \"every 30s\"",
                        n);
        for (int i = 0; i < CRON_FIELDS_N; i++)
                if (parse_field(&fields[i], words[i], &c->sets[i], why, why_bytes) < 0)
                        return CEL_EINVAL;
        c->sets[CRON_WEEKDAY] |= c->sets[CRON_WEEKDAY] >> SUNDAY;
        c->has_fixed_time = *words[CRON_MINUTE] != '*' && *words[CRON_HOUR] != '*';
        if (strcmp(words[CRON_DAY], "*") != 0 && strcmp(words[CRON_WEEKDAY], "*") != 0)
                return refuse(
                        why, why_bytes,
                        "the schedule limits both the day of the month and the day of the week, which can mean \"and\" or \"or\"; set one of them to *");
        if (!has_a_date(c))
                return refuse(why, why_bytes,
                              "the schedule is never due, because its months have no such day");
        return 0;
}

static int parse_shorthand(const char *expression, cel__calendar *c, char *why, size_t why_bytes)
{
        for (size_t i = 0; i < sizeof(shorthands) / sizeof(shorthands[0]); i++)
                if (strcmp(expression, shorthands[i][0]) == 0)
                        return parse_cron(shorthands[i][1], c, why, why_bytes);
        return refuse(why, why_bytes,
                      "the schedule \"%s\" is unknown; use @hourly, @daily, @weekly, @monthly or @yearly",
                      expression);
}

static int parse_interval(const char *text, cel__calendar *c, char *why, size_t why_bytes)
{
        char *unit = NULL;
        long count = isdigit((unsigned char)*text) ? strtol(text, &unit, 10) : 0;

        if (count > 0 && count <= DAY_S && *unit && !unit[1])
                c->interval_s = count * (*unit == 's'   ? 1
                                         : *unit == 'm' ? MINUTE_S
                                         : *unit == 'h' ? HOUR_S
                                                        : 0);
        if (c->interval_s < 1 || c->interval_s > DAY_S)
                return refuse(
                        why, why_bytes,
                        "the schedule's interval must be 1s to 24h, as in \"every 30s\", \"every 5m\" or \"every 6h\"");
        return 0;
}

int cel__calendar_parse(const char *expression, const char *timezone, cel__calendar *ret_calendar, char *why,
                        size_t why_bytes)
{
        *ret_calendar = (cel__calendar){0};
        expression = expression ? expression : "";
        if (strlen(expression) >= EXPRESSION_BYTES)
                return refuse(why, why_bytes, "the schedule is longer than %d bytes", EXPRESSION_BYTES - 1);
        bool is_interval = strncmp(expression, "every ", strlen("every ")) == 0;

        if (is_interval && timezone)
                return refuse(why, why_bytes,
                              "an interval has no time zone; remove \"timezone\", or use a cron expression");
        if (is_interval)
                return parse_interval(expression + strlen("every "), ret_calendar, why, why_bytes);
        int r = *expression == '@' ? parse_shorthand(expression, ret_calendar, why, why_bytes)
                                   : parse_cron(expression, ret_calendar, why, why_bytes);

        if (r < 0 || !timezone || strcmp(timezone, "UTC") == 0)
                return r;
        return cel__zone_load(timezone, &ret_calendar->zone, why, why_bytes);
}
