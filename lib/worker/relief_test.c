/* SPDX-License-Identifier: Apache-2.0
 *
 * A worker during a resource alarm, in which the broker confirms no copy. */
#include "worker/test_queue.h"

enum { HANDLERS = 4 };

static const queue_event good = {.job_ms = 25}, rejected = {.result = CEL_REJECT};

static void begin_alarm(test_queue *q)
{
        bus *b = q->site->scripted;

        b->blocked = true;
        CHECK_INT(cel_future_new(&b->confirms), 0);
}

static void end_alarm(test_queue *q)
{
        bus *b = q->site->scripted;

        b->blocked = false;
        cel_future_complete(b->confirms, 0, NULL);
        fixture_settle(&q->site->f);
        b->confirms = cel_future_unref(b->confirms);
}

static void add_tenth_of_failures(test_queue *q, unsigned failures, queue_event failing)
{
        while (failures-- > 0) {
                queue_add(q, 1, failing);
                queue_add(q, 9, good);
        }
}

TEST(in_an_alarm_the_good_events_pass_the_failed_events_with_any_prefetch_count)
{
        static const unsigned counts_of_url[] = {0, 1, 16, 100};

        for (size_t i = 0; i < sizeof(counts_of_url) / sizeof(counts_of_url[0]); i++) {
                test_queue *q = queue_new();

                q->site->scripted->settings.prefetch = counts_of_url[i];
                start(q->site);
                begin_alarm(q);
                add_tenth_of_failures(q, 20, rejected);
                queue_run_ms(q, 9 * SECOND);
                CHECK_INT(queue_count(q, EVENT_GONE), 180);
                CHECK(q->most_running <= HANDLERS);
                end_alarm(q);
                queue_run_ms(q, 2 * SECOND);
                CHECK_INT(queue_count_consumers(q), 1);
                CHECK_INT(q->site->scripted->published_n, 20);
                CHECK_INT(q->requeues, 0);
                queue_check_done_once(q);
                queue_free(q);
        }
}

TEST(only_failed_events_in_all_slots_during_an_alarm_add_a_consumer)
{
        enum { ALL_FAILED, FREE_SLOT, LONG_JOB, NO_ALARM, NO_RETRY_QUEUE, CASES_N };

        for (int kind = 0; kind < CASES_N; kind++) {
                test_queue *q = queue_new();

                q->site->options.retry_queue = kind == NO_RETRY_QUEUE ? CEL_NO : CEL_YES;
                start(q->site);
                begin_alarm(q);
                q->site->scripted->blocked = kind != NO_ALARM;
                queue_add(q, HANDLERS - 1, rejected);
                if (kind != FREE_SLOT)
                        queue_add(q, 1, kind == LONG_JOB ? (queue_event){.job_ms = 10000} : rejected);
                queue_run_ms(q, 3 * SECOND);
                CHECK_INT(queue_count_consumers(q), kind == ALL_FAILED ? 2 : 1);
                queue_free(q);
        }
}

/* Each second has only one step of the queue. */
static void run_seconds(test_queue *q, unsigned seconds)
{
        while (seconds-- > 0) {
                queue_run_ms(q, QUEUE_STEP_MS);
                fixture_advance_ms(&q->site->f, SECOND - QUEUE_STEP_MS);
        }
}

TEST(the_slots_double_eight_times_and_a_stop_requeues_their_events)
{
        test_queue *q = queue_new();

        q->site->options.concurrency = 2;
        start(q->site);
        begin_alarm(q);
        queue_add(q, 600, rejected);
        run_seconds(q, 12);
        CHECK_INT(queue_count(q, EVENT_HELD), 2 << 8);
        ask_to_stop(q->site);
        run_seconds(q, 11);
        CHECK_RESULT(q->site->worker, 0);
        CHECK_INT(q->requeues, 2 << 8);
        queue_free(q);
}

TEST(a_worker_that_drains_its_queue_in_an_alarm_is_not_stalled)
{
        test_queue *q = queue_new();

        start(q->site);
        begin_alarm(q);
        queue_add(q, HANDLERS + 1, rejected);
        run_seconds(q, 65);
        CHECK_INT(count_in_log(q->site, "WORKER-STALLED"), 0);
        queue_free(q);
}

TEST(an_alarm_that_returns_before_the_reliefs_have_closed_gets_new_reliefs)
{
        test_queue *q = queue_new();

        start(q->site);
        begin_alarm(q);
        queue_add(q, 3 * HANDLERS, rejected);
        queue_add(q, 1, (queue_event){.job_ms = 15 * SECOND}); /* keeps the last relief open */
        run_seconds(q, 3);
        CHECK_INT(queue_count_consumers(q), 3);
        end_alarm(q);
        queue_run_ms(q, SECOND);
        CHECK_INT(queue_count_consumers(q), 1);

        begin_alarm(q);
        queue_add(q, HANDLERS, rejected);
        const queue_event *last = queue_add(q, 1, good);

        queue_run_ms(q, 3 * SECOND);
        CHECK(last->is_acknowledged);
        queue_free(q);
}
