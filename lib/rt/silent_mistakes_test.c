/* SPDX-License-Identifier: Apache-2.0
 *
 * Each of these mistakes gets one log line, and the correct program gets none. */
#include "death.h"
#include "log_count.h"
#include "test.h"

#include <celadon/executor.h>
#include <celadon/periodic.h>
#include <celadon/sync.h>
#include <signal.h>
#include <unistd.h>

/* --- Mutexes ---------------------------------------------------------------------------------- */

static int forget_to_unlock(cel_ctx *ctx, void *mutex)
{
        return cel_mutex_lock(ctx, mutex);
}

static int hold_for_a_millisecond(cel_ctx *ctx, void *mutex)
{
        int r;

        CEL_LOCKED(ctx, mutex, &r);
        return r < 0 ? r : cel_sleep_ms(ctx, 1);
}

/* An abandoned mutex cannot be freed, so it stays reachable for the leak check. */
static cel_mutex *make_lasting_mutex(void)
{
        static cel_mutex *mutexes[8];
        static unsigned n;

        CHECK(n < sizeof(mutexes) / sizeof(mutexes[0]));
        CHECK_INT(cel_mutex_new(&mutexes[n]), 0);
        return mutexes[n++];
}

TEST_BOTH(a_block_scoped_lock_unlocks_only_if_it_has_locked)
{
        fixture f = fixture_new();
        cel_auto(cel_mutex) *mutex = NULL;

        CHECK_INT(cel_mutex_new(&mutex), 0);
        log_count_begin("MUTEX-ABANDONED");
        fixture_actor *first = fixture_act(&f, kind, "first", hold_for_a_millisecond, mutex);
        fixture_actor *canceled = fixture_act(&f, kind, "canceled", hold_for_a_millisecond, mutex);
        fixture_actor *last = fixture_act(&f, kind, "last", hold_for_a_millisecond, mutex);
        fixture_cancel(canceled);
        CHECK_INT(fixture_actor_wait(&f, canceled), CEL_ECANCELED);
        fixture_advance_ms(&f, 1);
        CHECK_DONE(first, 0);
        CHECK_WAITS(last);
        fixture_advance_ms(&f, 1);
        CHECK_DONE(last, 0);
        fixture_free(&f);
        CHECK_INT(log_count_end(), 0);
}

TEST_BOTH(a_waiter_that_gets_a_mutex_and_ends_with_it_is_named)
{
        fixture f = fixture_new();
        cel_mutex *mutex = make_lasting_mutex();

        log_count_begin("\"forgetful\" has ended while it holds a mutex");
        fixture_spawn(&f, "first", hold_for_a_millisecond, mutex);
        fixture_act(&f, kind, "forgetful", forget_to_unlock, mutex);
        fixture_advance_ms(&f, 1);
        fixture_free(&f);
        CHECK_INT(log_count_end(), 1);
}

TEST(a_task_in_the_memory_of_an_ended_owner_waits_for_the_mutex)
{
        fixture f = fixture_new();
        cel_mutex *mutex = make_lasting_mutex();

        log_count_begin("MUTEX-ABANDONED");
        CHECK_INT(cel__task_spawn(f.scope, "forgetful", forget_to_unlock, mutex, NULL), 0);
        fixture_settle(&f);
        cel_task *innocent = fixture_spawn(&f, "innocent", hold_for_a_millisecond, mutex);
        fixture_advance_ms(&f, 1000);
        CHECK_PENDING(innocent);
        fixture_free(&f);
        CHECK_INT(log_count_end(), 1);
}

/* --- Executors -------------------------------------------------------------------------------- */

typedef struct jobs {
        cel_executor_options options;
        cel_job list[3]; /* ends with {0} */
} jobs;

static int run_jobs(cel_ctx *ctx, void *arg)
{
        const jobs *j = arg;
        cel_executor *executor;

        CHECK_INT(cel_executor_open(ctx, &j->options, &executor), 0);
        for (const cel_job *job = j->list; job->run; job++)
                CHECK_INT(cel_executor_submit(ctx, executor, job), 0);
        int r = cel_executor_drain(ctx, executor);
        cel_executor_close(ctx, executor);
        return r;
}

static unsigned count_lines_of_jobs(const char *text, jobs j)
{
        fixture f = fixture_new();

        log_count_begin(text);
        fixture_wait(&f, fixture_spawn(&f, "submitter", run_jobs, &j));
        fixture_free(&f);
        return log_count_end();
}

TEST(a_job_that_ends_with_a_mutex_is_named_by_its_executor)
{
        for (cel_executor_kind kind = CEL_EXECUTOR_GREEN; kind <= CEL_EXECUTOR_THREADS; kind++) {
                const jobs j = {{.name = "disks", .kind = kind},
                                {{.run = forget_to_unlock, .arg = make_lasting_mutex()}}};

                CHECK_INT(count_lines_of_jobs("a job of executor \"disks\" has ended", j), 1);
        }
}

static int unlock(cel_ctx *ctx, void *mutex)
{
        cel_mutex_unlock(ctx, mutex);
        return 0;
}

TEST(a_later_job_of_a_single_thread_may_unlock_a_mutex)
{
        cel_auto(cel_mutex) *mutex = NULL;

        CHECK_INT(cel_mutex_new(&mutex), 0);
        const jobs j = {{.kind = CEL_EXECUTOR_THREADS, .concurrency = 1},
                        {{.run = forget_to_unlock, .arg = mutex}, {.run = unlock, .arg = mutex}}};

        CHECK_INT(count_lines_of_jobs("MUTEX-ABANDONED", j), 0);
}

static int sleep_for_a_millisecond(cel_ctx *ctx, void *unused)
{
        (void)unused;
        return cel_sleep_ms(ctx, 1);
}

#if !defined(CEL__ASAN) /* in that build, UBSan reports the NULL pointer first */
static void report_crash(int signal_number)
{
        static const char text[] = "own crash handler";

        _exit(write(STDERR_FILENO, text, strlen(text)) < 0 ? 0 : signal_number);
}

static void wait_in_inline_job(void *crash_handler)
{
        jobs j = {{.name = "quick", .kind = CEL_EXECUTOR_INLINE}, {{.run = sleep_for_a_millisecond}}};

        signal(SIGSEGV, *(sighandler_t *)crash_handler);
        cel_main(run_jobs, &j);
}

TEST(an_inline_job_that_waits_aborts_with_the_remedy)
{
        char text[8192];

        death_of(wait_in_inline_job, &(sighandler_t){SIG_DFL}, text, sizeof(text));
        CHECK(strstr(text, "inline executor \"quick\""));
        CHECK(strstr(text, "CEL_EXECUTOR_GREEN"));
}

TEST(an_ignored_sigsegv_is_not_a_crash_handler)
{
        char text[8192];

        death_of(wait_in_inline_job, &(sighandler_t){SIG_IGN}, text, sizeof(text));
        CHECK(strstr(text, "inline executor \"quick\""));
}

TEST(the_fault_of_an_inline_job_reaches_the_crash_handler_of_the_program)
{
        char text[8192];

        death_of(wait_in_inline_job, &(sighandler_t){report_crash}, text, sizeof(text));
        CHECK(strstr(text, "own crash handler"));
}
#endif

/* --- Periodic tasks --------------------------------------------------------------------------- */

static int count_down(cel_ctx *ctx, void *count)
{
        int left = --*(int *)count;

        if (left == 4)
                cel_fail(ctx, CEL_EIO, "an error that this run has handled");
        return left == 3 ? CEL_EIO : left;
}

static int run_periodically(cel_ctx *ctx, void *count)
{
        const cel_periodic_options options = {
                .name = "report", .run = count_down, .arg = count, .period_ms = 1};
        cel_scope *scope;

        CHECK_INT(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope), 0);
        CHECK_INT(cel_periodic_start(ctx, scope, &options, NULL), 0);
        return cel_scope_close(ctx, scope);
}

TEST(a_periodic_task_that_returns_1_logs_its_end)
{
        int count = 4;

        log_count_begin("INFO PERIODIC-ENDED [report]");
        CHECK_INT(cel_main(run_periodically, &count), 0);
        CHECK_INT(log_count_end(), 1);
        CHECK_INT(count, 1);
}

TEST(a_failed_run_does_not_log_the_error_text_of_an_earlier_run)
{
        int count = 5;

        log_count_begin("this run has handled");
        CHECK_INT(cel_main(run_periodically, &count), 0);
        CHECK_INT(log_count_end(), 0);
}

/* --- Open scopes ------------------------------------------------------------------------------ */

typedef struct ending {
        int result;
        bool cancels, closes;
        unsigned lines;
        cel_scope *scope;
} ending;

static int outlive_first_task(cel_ctx *ctx, void *unused)
{
        CEL_SHIELDED_MS(ctx, INT32_MAX);

        while (!ctx->runtime->ending)
                sleep_for_a_millisecond(ctx, unused);
        return 0;
}

static int end_first_task(cel_ctx *ctx, void *arg)
{
        ending *e = arg;

        CHECK_INT(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &e->scope), 0);
        for (int i = 0; i < 2; i++)
                CHECK_INT(cel_spawn(ctx, e->scope, "audit",
                                    e->closes ? sleep_for_a_millisecond : outlive_first_task, NULL, NULL),
                          0);
        if (e->cancels)
                cel_scope_cancel(e->scope);
        if (e->closes) {
                cel_scope_close(ctx, CEL_TAKE(e->scope));
                CHECK(cel__list_empty(&ctx->runtime->open_scopes));
        }
        return e->result;
}

TEST(a_failed_first_task_names_a_task_that_keeps_the_program_alive)
{
        ending endings[] = {
                {.result = CEL_EIO, .lines = 1},      {.result = 1, .lines = 1},           {.result = 0},
                {.result = CEL_EIO, .cancels = true}, {.result = CEL_EIO, .closes = true},
        };

        for (size_t i = 0; i < sizeof(endings) / sizeof(endings[0]); i++) {
                log_count_begin("SCOPE-LEFT-OPEN task \"main\" has failed, but task \"audit\"");
                CHECK_INT(cel_main(end_first_task, &endings[i]), endings[i].result != 0);
                CHECK_INT(log_count_end(), endings[i].lines);
                cel__scope_free(endings[i].scope);
        }
}
