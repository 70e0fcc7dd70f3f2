/* SPDX-License-Identifier: Apache-2.0
 *
 * The parser of a schedule's expression. It refuses the forms that cron's dialects read differently. */
#include "base/utf8.h"
#include "schedule/calendar.h"

#include <celadon/error.h>
#include <ctype.h>
#include <inttypes.h>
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

/* --- Typed and pasted text -------------------------------------------------------------------- */

/* Unicode's White_Space, which includes the non-breaking spaces. */
static bool is_blank(uint32_t c)
{
        return (c >= '\t' && c <= '\r') || c == ' ' || c == 0x85 || c == 0xa0 || c == 0x1680 ||
               (c >= 0x2000 && c <= 0x200a) || c == 0x2028 || c == 0x2029 || c == 0x202f || c == 0x205f ||
               c == 0x3000;
}

static bool is_quote(uint32_t c)
{
        return c == '"' || c == '\'' || c == '`' || c == 0xab || c == 0xbb || (c >= 0x2018 && c <= 0x201f);
}

static bool is_dash(uint32_t c)
{
        return (c >= 0x2010 && c <= 0x2015) || c == 0x2212;
}

/* Copies the words of `text` with one space between them. A refusal names a character by its number, because the character may be invisible. */
static int copy_words(const char *title, const char *text, char ret_words[EXPRESSION_BYTES], char *why,
                      size_t why_bytes)
{
        const size_t bytes = strlen(text);
        size_t n = 0;
        bool follows_blank = false;
        uint32_t c;

        if (bytes >= EXPRESSION_BYTES)
                return refuse(why, why_bytes, "the %s is longer than %d bytes", title, EXPRESSION_BYTES - 1);
        for (size_t at = 0, step, position = 1; at < bytes; at += step, position++) {
                step = cel__utf8_read((const uint8_t *)text + at, bytes - at, &c);
                if (step == 0)
                        return refuse(why, why_bytes,
                                      "the %s is not UTF-8 at character %zu; type the %s again", title,
                                      position, title);
                if (is_quote(c))
                        return refuse(
                                why, why_bytes,
                                "the %s contains the quotation mark %.*s; remove the quotation marks from the value",
                                title, (int)step, text + at);
                if (!is_blank(c) && (c < ' ' || c > '~'))
                        return refuse(
                                why, why_bytes, "character %zu of the %s is U+%04" PRIX32 ", %s", position,
                                title, c,
                                is_dash(c)
                                        ? "a typographic dash; write \"-\""
                                        : "which is not printable ASCII, and may be invisible; remove or replace the character");
                if (!is_blank(c)) {
                        if (follows_blank && n > 0)
                                ret_words[n++] = ' ';
                        ret_words[n++] = (char)c;
                }
                follows_blank = is_blank(c);
        }
        ret_words[n] = '\0';
        return 0;
}

/* --- Cron ------------------------------------------------------------------------------------- */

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
        for (char *word = strtok_r(copy, " ", &rest); word; word = strtok_r(NULL, " ", &rest), n++)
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
                if (strcasecmp(expression, shorthands[i][0]) == 0)
                        return parse_cron(shorthands[i][1], c, why, why_bytes);
        return refuse(why, why_bytes,
                      "the schedule \"%s\" is unknown; use @hourly, @daily, @weekly, @monthly or @yearly",
                      expression);
}

/* --- Intervals -------------------------------------------------------------------------------- */

/* The seconds of a unit's name or of its beginning, or 0. */
static int read_unit(const char **at)
{
        static const struct {
                const char *name;
                int seconds;
        } units[] = {{"seconds", 1},    {"secs", 1},     {"minutes", MINUTE_S}, {"mins", MINUTE_S},
                     {"hours", HOUR_S}, {"hrs", HOUR_S}, {"days", DAY_S}};
        const char *word = *at;

        while (isalpha((unsigned char)**at))
                ++*at;
        for (size_t i = 0; *at > word && i < sizeof(units) / sizeof(units[0]); i++)
                if (strncasecmp(word, units[i].name, (size_t)(*at - word)) == 0)
                        return units[i].seconds;
        return 0;
}

/* The seconds of a time as people write it, such as "1h30m", "5 minutes" or "day", or 0. */
static int64_t read_duration(const char *at)
{
        int64_t total_s = 0;

        while (*at) {
                const long count = isdigit((unsigned char)*at) ? strtol(at, (char **)&at, 10) : 1;

                at += *at == ' ';
                const int unit_s = read_unit(&at);

                if (unit_s == 0 || count > DAY_S)
                        return 0;
                total_s += (int64_t)count * unit_s;
                at += *at == ' ';
        }
        return total_s;
}

static bool has_one_unit(const char *text)
{
        const char *unit = text + strspn(text, "0123456789");

        return unit > text && strlen(unit) == 1 && strchr("smh", *unit);
}

static int parse_interval(const char *text, cel__calendar *c, char *why, size_t why_bytes)
{
        const int64_t seconds = read_duration(text);

        if (seconds < 1 || seconds > DAY_S)
                return refuse(
                        why, why_bytes,
                        "the schedule's interval must be a whole number with one unit (s, m or h), from 1s to 24h, as in \"every 90m\"; for a longer interval or a time of day, use a cron expression such as \"0 3 * * mon\"");
        if (has_one_unit(text)) {
                c->interval_s = seconds;
                return 0;
        }
        const int unit_s = seconds % HOUR_S == 0 ? HOUR_S : seconds % MINUTE_S == 0 ? MINUTE_S : 1;

        return refuse(
                why, why_bytes,
                "the schedule's interval needs a number with one unit (s, m or h); write \"every %" PRId64
                "%c\"",
                seconds / unit_s,
                unit_s == HOUR_S     ? 'h'
                : unit_s == MINUTE_S ? 'm'
                                     : 's');
}

/* --- Calendars -------------------------------------------------------------------------------- */

int cel__calendar_parse(const char *expression, const char *timezone, cel__calendar *ret_calendar, char *why,
                        size_t why_bytes)
{
        char words[EXPRESSION_BYTES] = "", zone[EXPRESSION_BYTES] = "";

        *ret_calendar = (cel__calendar){0};
        if (copy_words("schedule", expression ? expression : "", words, why, why_bytes) < 0 ||
            copy_words("time zone", timezone ? timezone : "", zone, why, why_bytes) < 0)
                return CEL_EINVAL;
        snprintf(ret_calendar->description, sizeof(ret_calendar->description), "%s%s%s", words,
                 timezone ? " " : "", zone);
        const bool is_interval = strncasecmp(words, "every ", strlen("every ")) == 0;

        if (is_interval && timezone)
                return refuse(why, why_bytes,
                              "an interval has no time zone; remove \"timezone\", or use a cron expression");
        if (is_interval)
                return parse_interval(words + strlen("every "), ret_calendar, why, why_bytes);
        int r = *words == '@' ? parse_shorthand(words, ret_calendar, why, why_bytes)
                              : parse_cron(words, ret_calendar, why, why_bytes);

        if (r < 0 || !timezone || strcmp(zone, "UTC") == 0)
                return r;
        return cel__zone_load(zone, &ret_calendar->zone, why, why_bytes);
}

int cel__calendar_parse_description(const char *description, cel__calendar *ret_calendar)
{
        char expression[CEL__DESCRIPTION_BYTES];

        if (cel__calendar_parse(description, NULL, ret_calendar, NULL, 0) >= 0)
                return 0;
        snprintf(expression, sizeof(expression), "%s", description);
        char *space = strrchr(expression, ' ');

        if (!space)
                return CEL_EINVAL;
        *space = '\0';
        return cel__calendar_parse(expression, space + 1, ret_calendar, NULL, 0);
}
