/* SPDX-License-Identifier: Apache-2.0 */
#include "weather.h"

#include "../world/world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { S = 1000, MIN = 60 * S, HOUR = 60 * MIN, OUTAGE_BEGINS_MS = 300 * S, QUICK_MS = 50 };

/* --- Troubles --------------------------------------------------------------------------------- */

/* Part of the requests fails for `ms`, every `period_ms`, `n` times. */
static trouble down_often(int status, double part, int64_t begin_ms, int64_t ms, int64_t period_ms,
                          unsigned n)
{
        trouble t = {.kind = DOWN, .status = status, .part = part, .spans_n = n};

        t.delay_ms = status == SILENCE ? ANSWER_MS_MAX : status == UNREACHABLE ? 10 : QUICK_MS;
        for (unsigned i = 0; i < n; i++) {
                t.spans[i].begin_ms = begin_ms + i * period_ms;
                t.spans[i].end_ms = t.spans[i].begin_ms + ms;
        }
        return t;
}

static trouble down(int status, int64_t begin_ms, int64_t ms)
{
        return down_often(status, 1, begin_ms, ms, 0, 1);
}

static trouble flapping(int status)
{
        return down_often(status, 1, MIN, MIN, 2 * MIN, 30);
}

static trouble limit(int status, unsigned retry_after_s)
{
        return (trouble){.kind = LIMIT,
                         .status = status,
                         .delay_ms = QUICK_MS,
                         .per_s = 10,
                         .retry_after_s = retry_after_s};
}

static trouble refusal(double share, int status)
{
        return (trouble){
                .kind = REFUSAL, .status = status, .delay_ms = QUICK_MS, .share = share, .until_ms = NEVER};
}

static trouble moods(double share, int status)
{
        return (trouble){.kind = MOODS, .status = status, .delay_ms = QUICK_MS, .share = share, .dice = 7};
}

static trouble slowness(void)
{
        return (trouble){.kind = SLOWNESS, .status = 204, .delay_ms = 2 * S};
}

/* --- The list --------------------------------------------------------------------------------- */

enum { WEATHERS_MAX = 100 };
static weather weathers[WEATHERS_MAX];
static size_t weathers_n;

static __attribute__((format(printf, 3, 4))) weather *add(int64_t ms, trouble t, const char *format, ...)
{
        weather *w = &weathers[weathers_n++];
        va_list args;

        va_start(args, format);
        vsnprintf(w->name, sizeof(w->name), format, args);
        va_end(args);
        w->ms = ms;
        w->troubles[0] = t;
        w->troubles_n = 1;
        return w;
}

static const char *name_of(int status)
{
        static char text[8];

        snprintf(text, sizeof(text), "%d", status);
        return status == SILENCE ? "silence" : status == UNREACHABLE ? "unreachable" : text;
}

static void add_refusals(void)
{
        static const int percents[] = {1, 10, 50}, statuses[] = {400, 401, 403, 404, 409, 422, 500};

        for (size_t i = 0; i < sizeof(percents) / sizeof(percents[0]); i++)
                for (size_t j = 0; j < sizeof(statuses) / sizeof(statuses[0]); j++)
                        add(90 * MIN, refusal(percents[i] / 100.0, statuses[j]), "refuses-%d%%-%d",
                            percents[i], statuses[j]);
}

static void add_outages(void)
{
        static const struct {
                const char *name;
                int64_t ms;
        } lengths[] = {{"10s", 10 * S}, {"10min", 10 * MIN}, {"2h", 2 * HOUR}, {"20h", 20 * HOUR}};
        static const int statuses[] = {UNREACHABLE, 502, 503, 500, 404, SILENCE};

        for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++)
                for (size_t j = 0; j < sizeof(statuses) / sizeof(statuses[0]); j++)
                        add(lengths[i].ms + 15 * MIN, down(statuses[j], OUTAGE_BEGINS_MS, lengths[i].ms),
                            "down-%s-%s", lengths[i].name, name_of(statuses[j]));
}

static void add_limits(void)
{
        static const int statuses[] = {429, 503, 403};

        for (size_t i = 0; i < sizeof(statuses) / sizeof(statuses[0]); i++) {
                add(40 * MIN, limit(statuses[i], 0), "limit-%d", statuses[i]);
                add(40 * MIN, limit(statuses[i], 1), "limit-%d-says-1s", statuses[i]);
        }
}

static void add_others(void)
{
        trouble first = refusal(1, 404), crash = refusal(0.003, 500);

        first.until_ms = 5 * S + 100; /* of a burst */
        crash.delay_ms = 10 * S;
        add(HOUR, flapping(503), "flapping-503");
        add(HOUR, flapping(404), "flapping-404");
        add(40 * MIN, down_often(401, 1, OUTAGE_BEGINS_MS, 30 * S, 20 * MIN, 2), "token-expires");
        add(15 * MIN, down(404, OUTAGE_BEGINS_MS, 30 * S), "badly-deployed");
        add(15 * MIN, down_often(404, 0.5, OUTAGE_BEGINS_MS, 30 * S, 0, 1), "half-deployed");
        add(15 * MIN, (trouble){.kind = DOWN}, "ends-idle")->idle_ms = S / 2;
        add(30 * MIN, moods(0.01, 500), "fails-1%%-by-chance");
        add(30 * MIN, moods(0.2, 503), "fails-20%%-by-chance");
        add(10 * MIN, first, "first-100-refused");
        add(90 * MIN, crash, "crashes-it");
}

const weather *weather_all(size_t *ret_n)
{
        if (weathers_n == 0) {
                add(15 * MIN, (trouble){.kind = DOWN}, "well");
                add(15 * MIN, slowness(), "slow");
                add_refusals();
                add_outages();
                add_limits();
                add_others();
        }
        *ret_n = weathers_n;
        return weathers;
}

/* --- Pairs ------------------------------------------------------------------------------------ */

static int draw(uint64_t *seed, const int *of, size_t n)
{
        return of[(size_t)(world_chance(seed) * (double)n)];
}
#define DRAW(seed, ...) \
        draw(seed, (const int[]){__VA_ARGS__}, sizeof((const int[]){__VA_ARGS__}) / sizeof(int))

static trouble draw_trouble(uint64_t *seed)
{
        int kind = DRAW(seed, 0, 1, 2, 3, 4, 5), begin_ms = (int)(100 * S + world_chance(seed) * 1900 * S);

        switch (kind) {
        case 0:
                return refusal(DRAW(seed, 1, 10, 50) / 100.0, DRAW(seed, 400, 401, 403, 404, 409, 422, 500));
        case 1:
                return down(DRAW(seed, UNREACHABLE, 502, 503, 500, 404, SILENCE), begin_ms,
                            DRAW(seed, 10, 600, 7200) * S);
        case 2:
                return down(401, begin_ms, DRAW(seed, 5, 60, 600) * S);
        case 3:
                return flapping(DRAW(seed, 503, 500, 404));
        case 4:
                return limit(DRAW(seed, 429, 503, 403), (unsigned)DRAW(seed, 0, 1));
        default:
                return slowness();
        }
}

weather weather_pair(uint64_t seed)
{
        weather w = {.ms = 40 * MIN, .troubles_n = 2};
        uint64_t state = seed;

        snprintf(w.name, sizeof(w.name), "pair-%llu", (unsigned long long)seed);
        trouble a = draw_trouble(&state), b = draw_trouble(&state);
        w.troubles[0] = a.kind <= b.kind ? a : b;
        w.troubles[1] = a.kind <= b.kind ? b : a;
        for (unsigned i = 0; i < 2; i++)
                for (unsigned j = 0; j < w.troubles[i].spans_n; j++)
                        if (w.troubles[i].spans[j].end_ms > w.ms)
                                w.ms = w.troubles[i].spans[j].end_ms;
        w.ms += 15 * MIN;
        return w;
}

/* --- In words --------------------------------------------------------------------------------- */

static int describe(const trouble *t, char *to, size_t bytes)
{
        long long begin_s = t->spans[0].begin_ms / S, end_s = t->spans[0].end_ms / S;

        switch (t->kind) {
        case DOWN:
                if (t->spans_n == 0)
                        return snprintf(to, bytes, "takes all");
                return snprintf(to, bytes, "%s from %lld to %lld s%s: %s", t->part < 1 ? "half down" : "down",
                                begin_s, end_s, t->spans_n > 1 ? " and again" : "", name_of(t->status));
        case LIMIT:
                return snprintf(to, bytes, "takes %u a second: %d%s", t->per_s, t->status,
                                t->retry_after_s > 0 ? " for 1 s" : "");
        case MOODS:
                return snprintf(to, bytes, "fails by chance, %.3g %%: %d", 100 * t->share, t->status);
        case REFUSAL:
                return snprintf(to, bytes, "refuses %.3g %%: %d", 100 * t->share, t->status);
        case SLOWNESS:
                return snprintf(to, bytes, "takes 2 s for each");
        }
        return 0;
}

void weather_describe(const weather *w, char text[WEATHER_TEXT_BYTES])
{
        int n = describe(&w->troubles[0], text, WEATHER_TEXT_BYTES / 2);

        if (w->troubles_n > 1) {
                n += sprintf(text + n, "; ");
                describe(&w->troubles[1], text + n, WEATHER_TEXT_BYTES / 2 - 2);
        }
}

/* --- Answers ---------------------------------------------------------------------------------- */

static const span *span_at(const trouble *t, int64_t now_ms)
{
        for (unsigned i = 0; i < t->spans_n; i++)
                if (t->spans[i].begin_ms <= now_ms && now_ms < t->spans[i].end_ms)
                        return &t->spans[i];
        return NULL;
}

static bool is_over(trouble *t, int64_t now_ms)
{
        if (t->second != now_ms / S)
                t->count = 0;
        t->second = now_ms / S;
        return ++t->count > t->per_s;
}

static bool refuses(const trouble *t, const event *e)
{
        return t->kind == REFUSAL && e->luck < t->share && e->at_ms < t->until_ms;
}

static bool has_a_say(trouble *t, int64_t now_ms, const event *e)
{
        switch (t->kind) {
        case DOWN:
                return span_at(t, now_ms) && world_chance(&t->dice) < t->part;
        case LIMIT:
                return is_over(t, now_ms);
        case MOODS:
                return world_chance(&t->dice) < t->share;
        case REFUSAL:
                return refuses(t, e);
        case SLOWNESS:
                return true;
        }
        return false;
}

answer weather_answer(weather *w, int64_t now_ms, const event *e)
{
        for (unsigned i = 0; i < w->troubles_n; i++) {
                const trouble *t = &w->troubles[i];

                if (has_a_say(&w->troubles[i], now_ms, e))
                        return (answer){t->status, t->delay_ms, t->retry_after_s};
        }
        return (answer){.status = 204, .delay_ms = QUICK_MS};
}

int64_t weather_reachable_until_ms(const weather *w, int64_t now_ms)
{
        int64_t first_ms = NEVER;

        for (unsigned i = 0; i < w->troubles_n; i++)
                for (unsigned j = 0; w->troubles[i].status == UNREACHABLE && j < w->troubles[i].spans_n;
                     j++) {
                        const span *s = &w->troubles[i].spans[j];

                        if (s->end_ms > now_ms && s->begin_ms < first_ms)
                                first_ms = s->begin_ms;
                }
        return first_ms;
}

bool weather_refuses(const weather *w, const event *e)
{
        for (unsigned i = 0; i < w->troubles_n; i++)
                if (refuses(&w->troubles[i], e))
                        return true;
        return false;
}

bool weather_is_down_between(const weather *w, int64_t begin_ms, int64_t end_ms)
{
        for (unsigned i = 0; i < w->troubles_n; i++)
                for (unsigned j = 0; j < w->troubles[i].spans_n; j++)
                        if (w->troubles[i].spans[j].begin_ms < end_ms &&
                            w->troubles[i].spans[j].end_ms > begin_ms)
                                return true;
        return false;
}

/* --- Loads ------------------------------------------------------------------------------------ */

const load loads[] = {
        {"steady", .pause_ms = S, .burst = 1, .places = 64},
        {"steady-1", .pause_ms = S, .burst = 1, .places = 1},
        {"bursts", .first_ms = 5 * S, .pause_ms = 10 * MIN, .burst = 300, .places = 64},
        {"bursts-1", .first_ms = 5 * S, .pause_ms = 10 * MIN, .burst = 300, .places = 1},
        {"order", .pause_ms = S, .burst = 1, .places = 64, .order = true},
        {"hourly", .first_ms = 100 * S, .pause_ms = HOUR, .burst = 1, .places = 16, .more_ms = 20 * HOUR},
};
const size_t loads_n = sizeof(loads) / sizeof(loads[0]);

event *load_events(const load *l, const weather *w, uint64_t seed, size_t *ret_n)
{
        int64_t bursts = (w->ms + l->more_ms - l->first_ms + l->pause_ms - 1) / l->pause_ms;
        size_t n = (size_t)bursts * l->burst;
        event *events = calloc(n, sizeof(*events));

        for (size_t i = 0; events && i < n; i++) {
                double luck = world_chance(&seed);

                events[i] = (event){.at_ms = l->first_ms + (int64_t)(i / l->burst) * l->pause_ms +
                                             (int64_t)(i % l->burst),
                                    .luck = luck,
                                    .key = (unsigned)(world_chance(&seed) * KEYS),
                                    .refused_ms = NEVER,
                                    .taken_ms = NEVER,
                                    .dead_ms = NEVER};
        }
        *ret_n = n;
        return events;
}
