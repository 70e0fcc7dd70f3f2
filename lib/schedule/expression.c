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

static const char *const no_names[] = {NULL};
static const char *const months[] = {"january",  "february", "march",  "april",     "may",
                                     "june",     "july",     "august", "september", "october",
                                     "november", "december", NULL};
static const char *const weekdays[] = {"sunday",   "monday", "tuesday",  "wednesday",
                                       "thursday", "friday", "saturday", NULL};

static const struct field {
        const char *title;
        const char *const *names; /* an expression has their first three letters */
        int min, max;
} fields[CRON_FIELDS_N] = {{"minute", no_names, 0, 59},
                           {"hour", no_names, 0, 23},
                           {"day of the month", no_names, 1, 31},
                           {"month", months, 1, 12},
                           {"day of the week", weekdays, 0, SUNDAY}};

static const struct shorthand {
        const char *name, *cron; /* the name follows an @ */
} shorthands[] = {{"hourly", "0 * * * *"},  {"daily", "0 0 * * *"},   {"midnight", "0 0 * * *"},
                  {"weekly", "0 0 * * 0"},  {"monthly", "0 0 1 * *"}, {"yearly", "0 0 1 1 *"},
                  {"annually", "0 0 1 1 *"}};

CEL_PRINTF(3, 4) static int refuse(char *why, size_t why_bytes, const char *format, ...)
{
        va_list arguments;

        va_start(arguments, format);
        vsnprintf(why, why_bytes, format, arguments);
        va_end(arguments);
        return CEL_EINVAL;
}

/* The rest of `text` after a prefix in any letter case, or NULL. */
static const char *after_prefix(const char *text, const char *prefix)
{
        return strncasecmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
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

/* One item of a field's list. */
typedef struct item {
        int first, last;
        long step;
        bool is_range, has_step;
} item;

/* Returns -1 for anything but a value of the field. */
static int read_value(const struct field *f, const char **at)
{
        for (int i = 0; f->names[i]; i++)
                if (strncasecmp(*at, f->names[i], NAME_LETTERS) == 0) {
                        *at += NAME_LETTERS;
                        return f->min + i;
                }
        long value = isdigit((unsigned char)**at) ? strtol(*at, (char **)at, 10) : -1;
        return value >= f->min && value <= f->max ? (int)value : -1;
}

/* Returns false for a malformed item. */
static bool read_item(const struct field *f, const char **at, item *ret_item)
{
        item it = {.first = f->min, .last = f->max, .step = 1, .is_range = **at == '*'};

        if (it.is_range)
                ++*at;
        else
                it.first = it.last = read_value(f, at);
        if (!it.is_range && **at == '-') {
                ++*at;
                it.last = read_value(f, at);
                if (f == &fields[CRON_WEEKDAY] && it.last == 0 && it.first > 0)
                        it.last = SUNDAY; /* sat-sun */
                it.is_range = true;
        }
        it.has_step = **at == '/' && isdigit((unsigned char)(*at)[1]);
        if (it.has_step)
                it.step = strtol(*at + 1, (char **)at, 10);
        *ret_item = it;
        return it.first >= 0 && it.last >= 0 && it.step >= 1 && (!**at || **at == ',');
}

static bool begins_name(const struct field *f, const char *text, size_t letters)
{
        for (int i = 0; f->names[i]; i++)
                if (strncasecmp(text, f->names[i], letters) == 0)
                        return true;
        return false;
}

/* Shorten the names in a field, and replace Quartz's question mark. */
static void respell_field(const struct field *f, const char *word, char *ret_word)
{
        while (*word) {
                size_t letters = 0;

                while (isalpha((unsigned char)word[letters]))
                        letters++;
                if (letters == 0) {
                        *ret_word++ = (char)(*word == '?' ? '*' : *word);
                        word++;
                        continue;
                }
                const bool is_long = letters > NAME_LETTERS && begins_name(f, word, letters);

                ret_word = mempcpy(ret_word, word, is_long ? NAME_LETTERS : letters);
                word += letters;
        }
        *ret_word = '\0';
}

static int refuse_malformed_field(const struct field *f, const char *word, char *why, size_t why_bytes)
{
        char spelling[EXPRESSION_BYTES];

        respell_field(f, word, spelling);
        if (strcmp(spelling, word) != 0)
                return refuse(why, why_bytes, "write \"%s\"", spelling);
        return refuse(why, why_bytes, "use the forms *, 2, 2-5, */2, 2-6/2 or 2,5");
}

/* `why` gets only the remedy. */
static int check_item(const struct field *f, item it, char *why, size_t why_bytes)
{
        static const char lone_step[] = "cron's dialects differ on a step after one value, so write";
        static const char wrap[] = "cron's dialects differ on a range that wraps around, so write";
        const int end = f == &fields[CRON_WEEKDAY] && it.first < SUNDAY ? SUNDAY - 1 : f->max;

        if (it.step > f->max)
                return refuse(
                        why, why_bytes,
                        "a step cannot exceed its field, so use the next field, or an interval such as \"every 90m\"");
        if (it.has_step && !it.is_range && it.first == f->min)
                return refuse(why, why_bytes, "%s \"*/%ld\"", lone_step, it.step);
        if (it.has_step && !it.is_range)
                return refuse(why, why_bytes, "%s \"%d-%d/%ld\"", lone_step, it.first, end, it.step);
        if (it.last < it.first && it.has_step)
                return refuse(why, why_bytes, "%s two ranges with a comma", wrap);
        if (it.last < it.first)
                return refuse(why, why_bytes, "%s \"%d-%d,%d-%d\"", wrap, it.first, end, f->min, it.last);
        return 0;
}

static int parse_field(const struct field *f, const char *word, uint64_t *set, char *why, size_t why_bytes)
{
        for (const char *at = word;; at++) {
                char remedy[2 * EXPRESSION_BYTES];
                item it;
                int r = read_item(f, &at, &it) ? check_item(f, it, remedy, sizeof(remedy))
                                               : refuse_malformed_field(f, word, remedy, sizeof(remedy));

                if (r < 0)
                        return refuse(why, why_bytes, "the schedule's %s (%d to %d) is \"%s\"; %s", f->title,
                                      f->min, f->max, word, remedy);
                for (long value = it.first; value <= it.last; value += it.step)
                        *set |= UINT64_C(1) << value;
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
                        "the schedule needs five fields (minute, hour, day, month, weekday), but has %d; %swrite \"0 3 * * *\", or an interval such as \"every 30s\"",
                        n, n > CRON_FIELDS_N ? "without seconds, a year or a command, " : "");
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
                return refuse(
                        why, why_bytes,
                        "the schedule is never due, because its months have no such day; to switch a schedule off, "
                        "set \"paused: true\" in its route, stop its worker, or remove it from Django's SCHEDULES");
        return 0;
}

static const struct shorthand *find_shorthand(const char *name)
{
        for (size_t i = 0; i < sizeof(shorthands) / sizeof(shorthands[0]); i++)
                if (strcasecmp(name, shorthands[i].name) == 0)
                        return &shorthands[i];
        return NULL;
}

static int parse_shorthand(const char *name, cel__calendar *c, char *why, size_t why_bytes)
{
        const struct shorthand *shorthand = find_shorthand(name);

        if (shorthand)
                return parse_cron(shorthand->cron, c, why, why_bytes);
        return refuse(why, why_bytes,
                      "the schedule \"@%s\" is unknown; use @hourly, @daily, @weekly, @monthly or @yearly, "
                      "or an interval such as \"every 1m\"",
                      name);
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

static bool is_interval_length(int64_t seconds)
{
        return seconds >= 1 && seconds <= DAY_S;
}

static int refuse_interval(int64_t seconds, char *why, size_t why_bytes)
{
        if (!is_interval_length(seconds))
                return refuse(
                        why, why_bytes,
                        "the schedule's interval must be a whole number with one unit (s, m or h), from 1s to 24h, as in \"every 90m\"; for a longer interval or a time of day, use a cron expression such as \"0 3 * * mon\"");
        const int unit_s = seconds % HOUR_S == 0 ? HOUR_S : seconds % MINUTE_S == 0 ? MINUTE_S : 1;

        return refuse(
                why, why_bytes,
                "an interval is the word \"every\" and a number with one unit (s, m or h); write \"every %" PRId64
                "%c\"",
                seconds / unit_s,
                unit_s == HOUR_S     ? 'h'
                : unit_s == MINUTE_S ? 'm'
                                     : 's');
}

static int parse_interval(const char *text, cel__calendar *c, char *why, size_t why_bytes)
{
        const int64_t seconds = read_duration(text);

        if (!is_interval_length(seconds) || !has_one_unit(text))
                return refuse_interval(seconds, why, why_bytes);
        c->interval_s = seconds;
        return 0;
}

/* --- The spellings of other schedulers -------------------------------------------------------- */

/* Such as "@every 1h", "rate(5 minutes)" and "5m". */
static int check_other_intervals(const char *words, char *why, size_t why_bytes)
{
        const char *after_every = after_prefix(words, "@every "), *after_rate = after_prefix(words, "rate(");
        const char *start = after_every ? after_every : after_rate ? after_rate : words;
        char duration[EXPRESSION_BYTES];

        snprintf(duration, sizeof(duration), "%.*s", (int)strcspn(start, ")"), start);
        const int64_t seconds = read_duration(duration);

        return start != words || seconds > 0 ? refuse_interval(seconds, why, why_bytes) : 0;
}

/* Is the word like "UTC" or "Europe/Berlin", and unlike any field? */
static bool is_like_zone(const char *word)
{
        const char *slash = strchr(word, '/');

        return strcasecmp(word, "UTC") == 0 ||
               (slash && isalpha((unsigned char)*word) && isalpha((unsigned char)slash[1]));
}

/* Such as "CRON_TZ=Europe/Berlin 0 8 * * *" and "0 8 * * * Europe/Berlin". */
static int check_no_zone(const char *words, char *why, size_t why_bytes)
{
#define ZONE_REMEDY "the schedule contains a time zone; write \"%.*s\", and set \"timezone\" to \"%.*s\""
        const char *zone = after_prefix(words, "CRON_TZ=");
        const char *first_space = strchr(words, ' '), *last_space = strrchr(words, ' ');

        if (!zone)
                zone = after_prefix(words, "TZ=");
        if (zone && first_space)
                return refuse(why, why_bytes, ZONE_REMEDY, EXPRESSION_BYTES, first_space + 1,
                              (int)(first_space - zone), zone);
        if (last_space && is_like_zone(last_space + 1))
                return refuse(why, why_bytes, ZONE_REMEDY, (int)(last_space - words), words, EXPRESSION_BYTES,
                              last_space + 1);
        return 0;
#undef ZONE_REMEDY
}

static int check_other_spellings(const char *words, char *why, size_t why_bytes)
{
        if (find_shorthand(words))
                return refuse(why, why_bytes, "the schedule \"%s\" lacks an @; write \"@%s\"", words, words);
        int r = check_other_intervals(words, why, why_bytes);

        return r < 0 ? r : check_no_zone(words, why, why_bytes);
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
        const char *interval = after_prefix(words, "every ");

        if (interval && timezone)
                return refuse(why, why_bytes,
                              "an interval has no time zone; remove \"timezone\", or use a cron expression");
        if (interval)
                return parse_interval(interval, ret_calendar, why, why_bytes);
        if (check_other_spellings(words, why, why_bytes) < 0)
                return CEL_EINVAL;
        int r = *words == '@' ? parse_shorthand(words + 1, ret_calendar, why, why_bytes)
                              : parse_cron(words, ret_calendar, why, why_bytes);

        if (r < 0 || !timezone || strcasecmp(zone, "UTC") == 0)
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
