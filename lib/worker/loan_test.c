/* SPDX-License-Identifier: Apache-2.0
 *
 * Retries that borrow idle handlers. */
#include "worker/test_worker.h"

enum { EVENTS = 100, JOB_MS = 400, STEP_MS = 100 };

static void advance_steps(site *s, unsigned seconds)
{
        for (unsigned i = 0; i < seconds * SECOND / STEP_MS; i++)
                fixture_advance_ms(&s->f, STEP_MS);
}

static unsigned count_attempts(site *s, unsigned seconds)
{
        s->attempts = 0;
        advance_steps(s, seconds);
        return s->attempts;
}

static int publish_events(cel_ctx *ctx, void *arg)
{
        for (unsigned i = 0; i < EVENTS; i++)
                CHECK_INT(publish_message(ctx, arg), 0);
        return 0;
}

/* Returns five seconds after the end of an outage. */
static site *recover(int64_t attempt_ms)
{
        site *s = with_plain_queue(site_new());

        s->options.attempt_ms = attempt_ms;
        s->log_filter = "WORKER-STALLED";
        fail_first_attempts(s, 0);
        act(s, publish_events);
        advance_steps(s, 5);
        s->result = CEL_HANDLED;
        s->sleep_ms = JOB_MS;
        advance_steps(s, 5);
        return s;
}

TEST(late_retries_that_succeed_use_all_handlers_unless_the_timeout_is_long)
{
        for (unsigned is_long = 0; is_long <= 1; is_long++) {
                site *s = recover(60 * SECOND + is_long);

                CHECK_INT(count_attempts(s, 2), is_long ? 10 : 20);
                advance_steps(s, 30);
                stop(s);
                CHECK_INT(count_ready(s, RETRY), 0);
                site_free(s);
        }
}

TEST(after_a_failure_during_a_loan_retries_keep_to_half_of_the_handlers)
{
        site *s = recover(0);

        s->result = CEL_EIO;
        advance_steps(s, 1);
        s->result = CEL_HANDLED;
        advance_steps(s, 5);
        CHECK_INT(count_attempts(s, 2), 10);
        cancel_worker(s);
        site_free(s);
}

TEST(after_a_timeout_retries_keep_to_half_of_the_handlers)
{
        site *s = with_plain_queue(site_new());

        s->options.attempt_ms = SECOND;
        s->log_filter = "WORKER-STALLED";
        s->sleep_ms = 2 * SECOND;
        fail_first_attempts(s, 0);
        act(s, publish_events);
        advance_steps(s, 60);
        s->result = CEL_HANDLED;
        s->sleep_ms = JOB_MS;
        advance_steps(s, 8);
        CHECK_INT(count_attempts(s, 2), 10);
        cancel_worker(s);
        site_free(s);
}

TEST(during_a_loan_new_events_get_their_handlers_back_after_one_job)
{
        site *s = recover(0);

        publish(s, 10);
        advance_steps(s, 1);
        const unsigned retries = count_ready(s, RETRY);

        CHECK(count_attempts(s, 1) >= 8);
        CHECK(retries - count_ready(s, RETRY) <= 6);
        CHECK_INT(count_ready(s, POOL), 0);
        cancel_worker(s);
        site_free(s);
}

TEST(the_loan_ends_with_its_subscription_five_seconds_after_the_last_late_retry)
{
        site *s = recover(0);

        count_ready(s, RETRY);
        CHECK_INT(s->state.consumers, 2);
        advance_steps(s, 15);
        CHECK_INT(count_ready(s, RETRY), 0);
        CHECK_INT(s->state.consumers, 1);
        stop(s);
        site_free(s);
}

TEST(a_punctual_retry_that_succeeds_begins_no_loan)
{
        site *s = with_plain_queue(site_new());

        fail_first_attempts(s, 2);
        advance_steps(s, 4);
        s->result = CEL_HANDLED;
        CHECK_INT(count_attempts(s, 4), 2);
        CHECK_INT(count_ready(s, RETRY), 0);
        CHECK_INT(s->state.consumers, 1);
        stop(s);
        site_free(s);
}

TEST(a_stop_during_a_loan_finishes_the_borrowed_attempts_and_loses_nothing)
{
        site *s = recover(0);
        const unsigned ready = count_ready(s, RETRY);

        ask_to_stop(s);
        CHECK_INT(count_attempts(s, 1), 0);
        CHECK_RESULT(s->worker, 0);
        CHECK_INT(count_ready(s, RETRY), ready);
        site_free(s);
}

TEST(a_cancellation_during_a_loan_requeues_the_borrowed_events)
{
        site *s = recover(0);
        const unsigned ready = count_ready(s, RETRY);

        cancel_worker(s);
        CHECK_INT(count_ready(s, RETRY), ready + 4);
        site_free(s);
}
