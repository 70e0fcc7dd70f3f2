/* SPDX-License-Identifier: Apache-2.0
 *
 *     simulate --seeds N | --seconds N   new seeds, from a random one on, or from --from SEED, up to the first that fails, or --failures N
 *     simulate --seed N                  one, with its whole story
 *
 * Each seed has a process of its own, so that a crash is one more failure with a story. */
#include "simulation.h"

#include "base/assert.h"

#include <errno.h>
#include <ftw.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
        CPU_S_MAX = 200, /* for one seed: then somebody spins */

        LAST_LINES = 40,  /* of a story, which are shown whatever they say */
        EVENT_LINES = 30, /* the first ones about the event that failed */
};

static struct {
        const char *program; /* argv[0] */
        totals *last;        /* shared with the process of each seed */
        totals all;
        unsigned seeds_n, failures_n;
        unsigned excused_seeds[EXCUSES_N];
        uint64_t slowest_seed;
        long slowest_s; /* of CPU time, which CPU_S_MAX limits */
} batch;

/* Of a story, its plan, its faults, what it says of the event that its last line names, and its end. */
static void print_gist(FILE *story)
{
        cel_auto_free char *line = NULL;
        char mark[8] = "FAILED";
        size_t capacity = 0, lines_n = 0, told = 0;

        for (rewind(story); getline(&line, &capacity, story) > 0; lines_n++)
                if (strstr(line, "  FAILED  ") && strchr(line, '#'))
                        snprintf(mark, sizeof(mark), "%.6s", strchr(line, '#'));
        for (rewind(story); getline(&line, &capacity, story) > 0; lines_n--)
                if (lines_n <= LAST_LINES || strstr(line, "  plan  ") || strstr(line, "  fault  ") ||
                    (strstr(line, mark) && told++ < EVENT_LINES))
                        fputs(line, stdout);
}

static int remove_entry(const char *path, const struct stat *about, int kind, struct FTW *place)
{
        (void)about, (void)kind, (void)place;
        return remove(path);
}

/* exit() has the leak sanitizer look, if this is built with it. */
static _Noreturn void run_in_child(uint64_t seed, const char *folder, FILE *story)
{
        if (story)
                cel_assert(dup2(fileno(story), STDOUT_FILENO) >= 0);
        cel_assert(dup2(STDOUT_FILENO, STDERR_FILENO) >= 0 && chdir(folder) == 0);
        setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_S_MAX, CPU_S_MAX + 1});
        signal(SIGPIPE, SIG_IGN);
        clearenv(); /* the run must not depend on the environment, or on the program's name */
        program_invocation_short_name = (char *)"celadon";
        *batch.last = simulation_run(seed);
        exit(0);
}

static void run_seed(uint64_t seed, bool tells_all)
{
        char folder[] = P_tmpdir "/celadon-world-XXXXXX";
        FILE *story = tells_all ? NULL : fdopen(memfd_create("story", 0), "w+");
        struct rusage usage;
        int status;

        *batch.last = (totals){0};
        cel_assert(mkdtemp(folder) && (story || tells_all));
        pid_t child = fork();
        if (child == 0)
                run_in_child(seed, folder, story);
        cel_assert(child > 0 && wait4(child, &status, 0, &usage) == child);
        if (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec >= batch.slowest_s) {
                batch.slowest_s = usage.ru_utime.tv_sec + usage.ru_stime.tv_sec;
                batch.slowest_seed = seed;
        }
        nftw(folder, remove_entry, 1, FTW_DEPTH | FTW_PHYS);
        if (status != 0 && story)
                print_gist(story);
        if (status != 0)
                printf("seed %llu has failed%s%s; for its whole story, run: %s --seed %llu\n\n",
                       (unsigned long long)seed, WIFSIGNALED(status) ? ": " : "",
                       WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "", batch.program,
                       (unsigned long long)seed);
        if (story)
                fclose(story);
        batch.seeds_n++;
        batch.failures_n += status != 0;
        batch.all.events += batch.last->events;
        batch.all.faults += batch.last->faults;
        batch.all.virtual_ms += batch.last->virtual_ms;
        for (excuse i = 0; i < EXCUSES_N; i++) {
                batch.all.excuses[i] += batch.last->excuses[i];
                batch.excused_seeds[i] += batch.last->excuses[i] > 0;
        }
}

static void print_excuses(void)
{
        static const char *const texts[] = {
#define EXCUSE(name, text) text,
#include "excuses.def"
#undef EXCUSE
        };

        puts("   times  seeds  excuse");
        for (excuse i = 0; i < EXCUSES_N; i++)
                printf("%8llu %6u  %s\n", (unsigned long long)batch.all.excuses[i], batch.excused_seeds[i],
                       texts[i]);
}

static double seconds_now(void)
{
        return (double)cel_clock_now(cel_clock_system()).ns / 1e9;
}

/* The number behind `name`; `otherwise` if that is not among the arguments. */
static uint64_t option(char **argv, const char *name, uint64_t otherwise)
{
        for (; argv[0] && argv[1]; argv += 2) {
                char *end;
                uint64_t value = strtoull(argv[1], &end, 10);

                if (strcmp(argv[0], name) == 0 && end != argv[1] && !*end)
                        return value;
        }
        return otherwise;
}

/* The linker starts the program here, because main() is that of `celadon`, which operator.c calls. */
int __wrap_main(int argc, char **argv); /* NOLINT(bugprone-reserved-identifier) */
int __wrap_main(int argc, char **argv)  /* NOLINT(bugprone-reserved-identifier) */
{
        uint64_t seed = option(argv + 1, "--seed", UINT64_MAX), seeds = option(argv + 1, "--seeds", 0),
                 seconds = option(argv + 1, "--seconds", 0);
        double began = seconds_now();
        uint32_t any = 0;

        (void)argc;
        setvbuf(stdout, NULL, _IOLBF, 0);
        batch.program = argv[0];
        batch.last = mmap(NULL, sizeof(totals), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        cel_assert(batch.last != MAP_FAILED && getrandom(&any, sizeof(any), 0) > 0);
        const char *given = getenv("CEL_TEST_SEED");
        uint64_t from = option(argv + 1, "--from", given ? strtoull(given, NULL, 0) : any);

        if (seed != UINT64_MAX)
                run_seed(seed, true);
        else if (seeds > 0 || seconds > 0)
                printf("seeds from %llu on\n", (unsigned long long)from);
        while (seed == UINT64_MAX && batch.failures_n < option(argv + 1, "--failures", 1) &&
               (batch.seeds_n < seeds || seconds_now() - began < (double)seconds))
                run_seed(from++, false);
        if (batch.seeds_n == 0) {
                fputs("usage: simulate --seeds N [--from SEED] | --seconds N [--from SEED] | --seed N, with numbers for N and SEED\n",
                      stderr);
                return 2;
        }
        double took = seconds_now() - began;

        if (batch.failures_n == 0)
                print_excuses();
        printf("%u seeds in %.0f s, %u failed; in a second: %.0f events, %.0f faults, %.2f virtual hours\n",
               batch.seeds_n, took, batch.failures_n, (double)batch.all.events / took,
               (double)batch.all.faults / took, (double)batch.all.virtual_ms / 3.6e6 / took);
        if (batch.slowest_s > 0)
                printf("the slowest seed was %llu, with %ld s of CPU time\n",
                       (unsigned long long)batch.slowest_seed, batch.slowest_s);
        return batch.failures_n > 0;
}
