/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/event/jq_program.h"
#include "fixture.h"
#include "test.h"

#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* Where the build has put it: above the tests. Returns false if there is none. */
static bool find_worker(void)
{
        char path[PATH_MAX];
        ssize_t n = readlink("/proc/self/exe", path, sizeof(path) - 32);

        path[n > 0 ? n : 0] = '\0';
        for (unsigned i = 0; i < 2; i++)
                if (strrchr(path, '/'))
                        *strrchr(path, '/') = '\0';
        strcat(path, "/celadon-jq");
        setenv("CELADON_JQ", path, 1);
        return access(path, X_OK) == 0;
}

typedef struct world {
        fixture f;
        bridge_jq *jq;
        const char *text;
        size_t bytes_max;
        char *made;
        size_t made_n;
        char why[BRIDGE_JQ_WHY_BYTES];
} world;

static void world_init(world *w, const char *program)
{
        *w = (world){.f = fixture_new(), .bytes_max = 1000};
        CHECK_INT(bridge_jq_new(program, &w->jq), 0);
}

static void world_fini(world *w)
{
        free(w->made);
        bridge_jq_free(w->jq);
        fixture_free(&w->f);
}

static int run(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        return bridge_jq_run(ctx, w->jq, w->text, strlen(w->text), w->bytes_max, w->why, &w->made,
                             &w->made_n);
}

static cel_task *begin(world *w, const char *text)
{
        free(CEL_TAKE(w->made));
        w->text = text;
        return fixture_spawn(&w->f, "event", run, w);
}

static void check_gives(world *w, const char *text, const char *expected)
{
        cel_task *task = begin(w, text);

        fixture_wait(&w->f, task);
        CHECK_RESULT(task, 0);
        CHECK_STR(w->made, expected);
        CHECK_INT(w->made_n, strlen(expected));
}

static void check_refuses(world *w, const char *text, const char *why)
{
        cel_task *task = begin(w, text);

        fixture_wait(&w->f, task);
        CHECK_RESULT(task, CEL_EINVAL);
        CHECK_STR(w->why, why);
        CHECK(!w->made);
}

TEST(a_program_is_run_over_one_event_after_the_other)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "{id: .payload.id, n: (.n + 1)}");
        check_gives(&w, "{\"payload\": {\"id\": \"a\"}, \"n\": 1}", "{\"id\":\"a\",\"n\":2}");
        check_gives(&w, "{\"payload\": {\"id\": \"b\\u0000\"}, \"n\": 41}", "{\"id\":\"b\\u0000\",\"n\":42}");
        world_fini(&w);
}

TEST(integers_keep_all_their_digits)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "{ids: [.ids[] | select(. > 1)] | sort, text: \"order \\(.ids[0])\", n: (.n + 1)}");
        check_gives(&w, "{\"ids\": [1234567890123456790, 1234567890123456789, 1], \"n\": 1}",
                    "{\"ids\":[1234567890123456789,1234567890123456790],\"text\":\"order "
                    "1234567890123456790\",\"n\":2}");
        world_fini(&w);
}

TEST(an_event_gives_exactly_one_value_or_is_refused_with_the_reason)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "if .a then .a[] else error(\"no a: \" + .b) end");
        check_gives(&w, "{\"a\": [null]}", "null");
        check_refuses(&w, "{\"a\": []}", "the jq program produced no output");
        check_refuses(&w, "{\"a\": [1, 2]}", "the jq program produced more than one value");
        check_refuses(&w, "{\"b\": \"x\"}", "no a: x");
        check_refuses(&w, "{\"b\": 1}", "string (\"no a: \") and number (1) cannot be added");
        check_refuses(&w, "{", "the event cannot be parsed as JSON");
        check_gives(&w, "{\"a\": [3]}", "3"); /* none of these was its end */
        world_fini(&w);
}

TEST(a_program_that_never_ends_is_ended_and_the_next_event_has_another)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "def f: f; if .loop then f else . end");
        check_gives(&w, "{}", "{}");
        check_refuses(
                &w, "{\"loop\": true}",
                "celadon-jq exited; it may have exceeded 1 s of CPU time or its memory limit (both are fixed)");
        check_gives(&w, "{\"a\":1}", "{\"a\":1}");
        world_fini(&w);
}

TEST(one_that_wants_all_memory_ends_itself_and_nobody_else)
{
        world w;

        if (!find_worker())
                return;
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
        return; /* it may have all that there is */
#endif
        world_init(&w, "if .n then [] | .[100000000] = 1 else . end");
        cel_task *task = begin(&w, "{\"n\": 1}");

        fixture_wait(&w.f, task);
        CHECK_RESULT(task, CEL_EFULL);
        CHECK_STR(w.why, "the jq program exceeded its fixed memory limit of 1 GiB");
        check_gives(&w, "{}", "{}");
        world_fini(&w);
}

/* Signal the newest child. */
static void signal_worker(int number)
{
        char path[64];
        int pid = 0;

        snprintf(path, sizeof(path), "/proc/self/task/%d/children", (int)getpid());
        FILE *children = fopen(path, "r");
        CHECK(children != NULL);
        CHECK_INT(fscanf(children, "%d", &pid), 1);
        while (fscanf(children, "%d", &pid) ==
               1) /* the killed worker of an earlier test may still be listed first */
                ;
        fclose(children);
        CHECK_INT(kill(pid, number), 0);
}

TEST(a_process_that_somebody_else_ends_costs_no_event)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, ".n");
        check_gives(&w, "{\"n\": 1}", "1");
        signal_worker(SIGKILL);
        check_gives(&w, "{\"n\": 2}", "2");
        world_fini(&w);
}

TEST(a_process_may_stand_still_for_a_while_but_not_for_ever)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, ".n");
        check_gives(&w, "{\"n\": 1}", "1");
        signal_worker(SIGSTOP);
        cel_task *task = begin(&w, "{\"n\": 2}");
        fixture_advance_ms(&w.f, BRIDGE_JQ_MS_MAX - 1);
        CHECK_PENDING(task);
        fixture_advance_ms(&w.f, 1);
        CHECK_RESULT(task, CEL_EINVAL);
        CHECK_STR(w.why, "the jq program ran for more than 10000 ms (fixed limit)");
        check_gives(&w, "{\"n\": 3}", "3");
        world_fini(&w);
}

TEST(what_is_too_large_is_not_read)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "\"x\" * .n");
        w.bytes_max = 10;
        check_gives(&w, "{\"n\": 8}", "\"xxxxxxxx\"");
        check_refuses(&w, "{\"n\": 9}", "the jq program's output exceeds 10 bytes (max_message)");
        world_fini(&w);
}

TEST(a_program_sees_no_environment)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "[env, $ENV]");
        check_gives(&w, "{}", "[{},{}]");
        world_fini(&w);
}

TEST(who_is_cancelled_leaves_nothing_half_said)
{
        world w;

        if (!find_worker())
                return;
        world_init(&w, "def f: f; if .loop then f else . end");
        check_gives(&w, "{}", "{}");
        cel_task *task = begin(&w, "{\"loop\": true}");
        CHECK_PENDING(task);
        cel_task_cancel(task);
        fixture_settle(&w.f);
        CHECK_RESULT(task, CEL_ECANCELED);
        check_gives(&w, "{\"b\": 2}", "{\"b\":2}");
        world_fini(&w);
}

TEST(a_program_is_checked_without_running_it)
{
        char why[BRIDGE_JQ_WHY_BYTES];

        if (!find_worker())
                return;
        CHECK_INT(bridge_jq_check("def f: f; f", why), 0);
        char *text;
        size_t n;
        CHECK_INT(bridge_jq_try(".a", "{\"a\": 1}", 8, why, &text, &n), 0);
        CHECK_STR(text, "1");
        CHECK_INT(n, 1);
        free(text);
        CHECK_INT(bridge_jq_try(".a", "[]", 2, why, &text, &n), CEL_EINVAL);
        CHECK_STR(why, "Cannot index array with string \"a\"");
        CHECK_INT(bridge_jq_check(".a |", why), CEL_EINVAL);
        CHECK(strstr(why, "is not a valid jq program: syntax error, unexpected") == why &&
              strstr(why, "line 1"));
        CHECK_INT(bridge_jq_check(".a | nosuch", why), CEL_EINVAL);
        CHECK(strstr(why, "nosuch") != NULL);
        setenv("CELADON_JQ", "/nonexistent/celadon-jq", 1);
        CHECK_INT(bridge_jq_check(".", why), CEL_ENOSUPPORT);
        CHECK_STR(why, "requires celadon-jq, which was not found at /nonexistent/celadon-jq");
}

static void ignore_signal(int number)
{
        (void)number;
}

/* A socket with a timeout returns EINTR even with SA_RESTART. */
TEST(signals_do_not_fail_a_check)
{
        const struct itimerspec each_ms = {.it_value.tv_nsec = CEL_NS_PER_MS,
                                           .it_interval.tv_nsec = CEL_NS_PER_MS};
        char why[BRIDGE_JQ_WHY_BYTES];
        timer_t timer;

        if (!find_worker())
                return;
        signal(SIGURG, ignore_signal);
        CHECK_INT(timer_create(CLOCK_MONOTONIC,
                               &(struct sigevent){.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGURG},
                               &timer),
                  0);
        timer_settime(timer, 0, &each_ms, NULL);
        int r = bridge_jq_check(".", why);

        timer_delete(timer);
        signal(SIGURG, SIG_DFL);
        CHECK_INT(r, 0);
}
