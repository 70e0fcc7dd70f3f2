/* SPDX-License-Identifier: Apache-2.0
 *
 * The runs of a failing slot in a worker whose queue belongs to a schedule. */
#include "driver/schedule_queues.h"
#include "worker/test_worker.h"

enum { MINUTE_S = 60 };

static site *site_with_schedule(void)
{
        site *s = with_plain_queue(site_new());

        CHECK_INT(cel__transport_add_schedule_queue(s->transport, POOL), 0);
        s->log_filter = "NOTIFICATION-DEAD-LETTER";
        return s;
}

static void check_runs_and_free(site *s, unsigned runs, bool is_dead)
{
        CHECK_INT(s->attempts, runs);
        cancel_worker(s);
        check_queues(s, 0, is_dead);
        site_free(s);
}

TEST(a_failing_slot_has_four_runs_in_eleven_minutes)
{
        static const unsigned waits_s[] = {5, MINUTE_S, 10 * MINUTE_S};
        site *s = site_with_schedule();

        fail_first_attempts(s, 1);
        for (unsigned runs = 1; runs <= 3; runs++) {
                advance_seconds(s, waits_s[runs - 1] - 1);
                CHECK_INT(s->attempts, runs);
                advance_seconds(s, 1);
                CHECK_INT(s->attempts, runs + 1);
        }
        check_runs_and_free(s, 4, true);
}

TEST(a_slot_outlasts_a_short_outage)
{
        site *s = site_with_schedule();

        fail_first_attempts(s, 1);
        advance_seconds(s, 20);
        s->result = CEL_HANDLED;
        advance_seconds(s, MINUTE_S);
        check_runs_and_free(s, 3, false);
}

TEST(max_attempts_restores_the_usual_backoff)
{
        site *s = site_with_schedule();

        s->options.max_attempts = 6;
        fail_first_attempts(s, 1);
        advance_seconds(s, MINUTE_S);
        check_runs_and_free(s, 6, true);
}

static int ask_for_five_retries(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        (void)ctx;
        return ++((site *)arg)->attempts <= 5 ? cel_worker_retry_after(event, SECOND) : CEL_HANDLED;
}

TEST(a_handler_that_asks_for_retries_has_no_limit)
{
        site *s = site_with_schedule();

        s->options.on_notification = ask_for_five_retries;
        fail_first_attempts(s, 1);
        advance_seconds(s, MINUTE_S);
        check_runs_and_free(s, 6, false);
}

TEST(a_long_run_is_the_last_if_another_would_pass_the_consumer_timeout)
{
        static const struct {
                unsigned run_s, timeout_s, runs;
        } rows[] = {{283, 600, 4}, {284, 600, 3}, {579, 600, 2}, {898, 1800, 1}, {898, 1801, 4}};

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
                site *s = site_with_schedule();

                s->sleep_ms = (int64_t)rows[i].run_s * SECOND;
                s->options.attempt_ms = (int64_t)rows[i].timeout_s * SECOND;
                fail_first_attempts(s, 1);
                advance_seconds(s, 4 * rows[i].run_s + 12 * MINUTE_S);
                check_runs_and_free(s, rows[i].runs, true);
        }
}
