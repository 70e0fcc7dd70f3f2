/* SPDX-License-Identifier: Apache-2.0
 *
 * The bridge in all weathers of an API, beside an ideal sender:
 *
 *     weather [--load LOAD] [--seed N] [--pairs N] [--trace | --held | --ideal] [WEATHER…]
 *
 * LOAD and WEATHER are globs. A cell of the table is "ok" if the goal is met under all loads, else the worst figure. --pairs adds N weathers
 * of two troubles each, drawn by the seeds from --seed on, and shows those that miss a goal; "pair-17" is one of them. Without WEATHER and
 * --pairs, all weathers and 100 pairs are tried.
 *
 * --trace  prints one run: the time in seconds, each event, its answer, and the bridge's log
 * --held   runs what has to go on holding, and fails if it does not
 * --ideal  judges the ideal sender in place of the bridge, and fails if that misses a goal: then nobody could meet it */
#include "goals.h"
#include "run.h"

#include "base/assert.h"

#include <fnmatch.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum { RUNS_MAX = 20000, RUN_S_MAX = 300, PAIRS = 100 };

/* What the bridge has learned: `make test` tries all goals of these. */
static const struct {
        const char *weather, *load;
} held[] = {
        {"well", "*"},
        {"slow", "*"},
        {"refuses-10%-422", "*"},
        {"refuses-10%-500", "steady-1"},
        {"refuses-50%-401", "bursts"},
        {"refuses-1%-404", "order"},
        {"down-10s-*", "bursts"},
        {"down-10min-503", "steady"},
        {"down-2h-unreachable", "steady"},
        {"limit-429", "bursts"},
        {"limit-403-says-1s", "steady-1"},
        {"flapping-404", "steady"},
        {"fails-20%-by-chance", "steady"},
        {"fails-20%-by-chance", "bursts"},
        {"*-deployed", "steady"},
        {"ends-idle", "steady"},
        {"pair-6", "steady"},    /* outages while there is a limit */
        {"pair-63", "bursts-1"}, /* an outage that begins with a 401 on a quiet route */
        {"pair-70", "order"},    /* a limit, with 403, after an outage */
};

typedef struct run {
        weather weather;
        const load *load;
        uint64_t seed;
        bool drawn; /* one of many pairs */
        pid_t process;
        bool over; /* the process has ended */
        bool done; /* and the bridge did what it should */
        score scores[GOALS];
} run;

typedef struct options {
        const char *load;
        uint64_t seed;
        unsigned pairs;
        bool traces, held, ideal;
} options;

/* --- One run ---------------------------------------------------------------------------------- */

static void judge_run(run *r, const options *o)
{
        enum { AFTERWARDS_MS = 4000 * 1000 }; /* for what a bridge still has when the ideal sender is done */
        history real, ideal;

        history_begin(&real, r->load, &r->weather, r->seed);
        history_begin(&ideal, r->load, &r->weather, r->seed);
        ideal_run(&ideal, r->weather);
        r->done = o->ideal || bridge_run_in_weather(&real, &r->weather, ideal.settled_ms + AFTERWARDS_MS,
                                                    r->seed, o->traces) >= 0;
        judge(o->ideal ? &ideal : &real, &ideal, &r->weather, r->scores);
        history_end(&real);
        history_end(&ideal);
}

/* --- The table -------------------------------------------------------------------------------- */

static bool misses(const run *r)
{
        for (goal g = 0; g < GOALS; g++)
                if (r->scores[g].applies && !r->scores[g].met)
                        return true;
        return !r->done;
}

static void print_head(void)
{
        printf("%-24s", "");
        for (goal g = 0; g < GOALS; g++)
                printf("%11s", goal_names[g]);
        puts("  missed with");
}

/* The runs of one weather, by the worst. */
static void print_row(const run *first, size_t n)
{
        char text[WEATHER_TEXT_BYTES];
        bool met = true;

        printf("%-24s", first->weather.name);
        for (goal g = 0; g < GOALS; g++) {
                const score *worst = &first->scores[g];

                for (size_t i = 1; i < n; i++)
                        if (is_worse(g, &first[i].scores[g], worst))
                                worst = &first[i].scores[g];
                write_score(g, worst, text);
                printf("%11s", !worst->applies ? "-" : worst->met ? "ok" : text);
        }
        for (size_t i = 0; i < n; i++) {
                if (misses(&first[i]))
                        printf("%s%s%s", met ? "  " : " ", first[i].load->name,
                               first[i].done ? "" : " (DIED)");
                met = met && !misses(&first[i]);
        }
        if (first->weather.troubles_n > 1) {
                weather_describe(&first->weather, text);
                printf("  (%s)", text);
        }
        puts("");
        fflush(stdout);
}

static void trace(run *r, const options *o)
{
        char text[CONFIGURATION_BYTES], says[WEATHER_TEXT_BYTES];

        write_configuration(r->load, text);
        weather_describe(&r->weather, says);
        printf("weather %s (%s), load %s, seed %llu\n%s\n", r->weather.name, says, r->load->name,
               (unsigned long long)r->seed, text);
        judge_run(r, o);
        puts("");
        print_head();
        print_row(r, 1);
}

/* --- All runs --------------------------------------------------------------------------------- */

static run *runs; /* shared by all processes */
static size_t runs_n, shown_n;

/* Print each weather of which all runs are over, in their order. Of many pairs, those that miss a goal. */
static void show(void)
{
        for (size_t n = 0; shown_n < runs_n; shown_n += n, n = 0) {
                const run *first = &runs[shown_n];

                for (; shown_n + n < runs_n && strcmp(first->weather.name, first[n].weather.name) == 0; n++)
                        if (!first[n].over)
                                return;
                if (!first->drawn || misses(first))
                        print_row(first, n);
        }
}

/* In a process of its own, for each has one world. */
static void start(run *r, const options *o)
{
        pid_t process = fork();

        cel_assert(process >= 0);
        if (process > 0) {
                r->process = process;
                return;
        }
        alarm(RUN_S_MAX); /* which ends it, should time not go on */
        judge_run(r, o);
        _exit(0);
}

static void await_one(void)
{
        pid_t process = wait(NULL);

        for (size_t i = 0; i < runs_n; i++)
                runs[i].over |= runs[i].process == process;
        show();
}

static void print_pairs(void)
{
        size_t n = 0, missed = 0, lost = 0, good = 0;

        for (size_t i = 0; i < runs_n; i++)
                if (runs[i].drawn) {
                        n++;
                        missed += misses(&runs[i]);
                        lost += (size_t)runs[i].scores[GIVEN_UP].value;
                        good += runs[i].scores[GIVEN_UP].of;
                }
        if (n > 0)
                printf("%zu pairs: %zu miss a goal; %zu of %zu good events given up\n", n, missed, lost,
                       good);
}

/* As many at once as there are processors. Returns whether all goals are met. */
static bool play_all(const options *o)
{
        size_t processors = (size_t)sysconf(_SC_NPROCESSORS_ONLN);
        const run *missed = NULL;

        print_head();
        for (size_t i = 0; i < runs_n; i++) {
                if (i >= processors)
                        await_one();
                start(&runs[i], o);
        }
        while (shown_n < runs_n)
                await_one();
        print_pairs();
        for (size_t i = runs_n; i-- > 0;)
                missed = misses(&runs[i]) ? &runs[i] : missed;
        if (missed)
                printf("\nTo see one of them: make weather WEATHER='%s' LOAD=%s SEED=%llu TRACE=1\n",
                       missed->weather.name, missed->load->name, (unsigned long long)missed->seed);
        return !missed;
}

/* --- Which runs ------------------------------------------------------------------------------- */

static run *add_run(const weather *w, const load *l, uint64_t seed)
{
        run *r = &runs[runs_n++];

        cel_assert(runs_n <= RUNS_MAX);
        *r = (run){.weather = *w, .load = l, .seed = seed};
        for (unsigned i = 0; i < TROUBLES_MAX; i++)
                r->weather.troubles[i].dice = seed;
        return r;
}

static void add_loads(const weather *w, const char *glob, uint64_t seed)
{
        for (size_t i = 0; i < loads_n; i++)
                if (fnmatch(glob, loads[i].name, 0) == 0)
                        add_run(w, &loads[i], seed);
}

static void add_weathers(const char *glob, const options *o)
{
        unsigned long long pair;
        size_t n, before = runs_n;
        const weather *all = weather_all(&n);

        for (size_t i = 0; i < n; i++)
                if (fnmatch(glob, all[i].name, 0) == 0)
                        add_loads(&all[i], o->load, o->seed);
        if (sscanf(glob, "pair-%llu", &pair) == 1) {
                weather w = weather_pair(pair);

                add_loads(&w, o->load, pair);
        }
        if (runs_n > before)
                return;
        fprintf(stderr, "no weather is called \"%s\" and has a load \"%s\"\n", glob, o->load);
        exit(2);
}

/* Each pair has one load. */
static void add_pairs(const options *o)
{
        for (uint64_t seed = o->seed; seed < o->seed + o->pairs; seed++) {
                const load *l = &loads[seed % loads_n];
                weather w = weather_pair(seed);

                if (fnmatch(o->load, l->name, 0) == 0)
                        add_run(&w, l, seed)->drawn = true;
        }
}

/* --- Options ---------------------------------------------------------------------------------- */

static void read_options(int argc, char **argv, options *o)
{
        static const struct option known[] = {{"load", required_argument, NULL, 'l'},
                                              {"seed", required_argument, NULL, 's'},
                                              {"pairs", required_argument, NULL, 'p'},
                                              {"trace", no_argument, NULL, 't'},
                                              {"held", no_argument, NULL, 'h'},
                                              {"ideal", no_argument, NULL, 'i'},
                                              {0}};
        int option;

        while ((option = getopt_long(argc, argv, "", known, NULL)) >= 0) {
                if (option == '?')
                        exit(2);
                if (option == 'l')
                        o->load = optarg;
                if (option == 's')
                        o->seed = strtoull(optarg, NULL, 10);
                if (option == 'p')
                        o->pairs = (unsigned)strtoul(optarg, NULL, 10);
                o->traces |= option == 't';
                o->held |= option == 'h';
                o->ideal |= option == 'i';
        }
}

int main(int argc, char **argv)
{
        options o = {.load = "*", .seed = 1};

        read_options(argc, argv, &o);
        runs = mmap(NULL, RUNS_MAX * sizeof(*runs), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1,
                    0);
        cel_assert(runs != MAP_FAILED);
        for (size_t i = 0; o.held && i < sizeof(held) / sizeof(held[0]); i++) {
                o.load = held[i].load;
                add_weathers(held[i].weather, &o);
        }
        for (int i = optind; i < argc; i++)
                add_weathers(argv[i], &o);
        if (runs_n == 0 && o.pairs == 0) {
                add_weathers("*", &o);
                o.pairs = PAIRS;
        }
        add_pairs(&o);
        if (o.traces) {
                trace(&runs[0], &o);
                return 0;
        }
        return play_all(&o) || !(o.held || o.ideal) ? 0 : 1;
}
