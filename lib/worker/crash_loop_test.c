/* SPDX-License-Identifier: Apache-2.0 */
#include "worker/test_worker.h"

enum { RETRIES, SOURCE, ONLY_SOURCE = 0 }; /* the subscriptions of the scripted bus */

static void advance_polls(site *s, unsigned polls)
{
        while (polls-- > 0)
                fixture_advance_ms(&s->f, 200);
}

static site *start_with_redeliveries(unsigned n, int64_t deliveries, int64_t job_ms)
{
        site *s = with_plain_queue(site_new_scripted());

        s->sleep_ms = job_ms;
        s->options.attempt_ms = job_ms + SECOND;
        start(s);
        while (n-- > 0)
                redeliver(s, SOURCE, deliveries);
        return s;
}

/* --- Turns -------------------------------------------------------------------------------------- */

TEST(suspects_run_one_at_a_time_and_the_last_delivery_skips_the_oldest_suspect)
{
        static const char *const settled[][6] = {
                {"a-----", "aa----", "aaa---", "aaaa--", "aaaaa-", "aaaaaa"},
                {"-a----", "-aa---", "-aaa--", "-aaaa-", "-aaaaa", "aaaaaa"}};

        for (unsigned delivery = 0; delivery < 2; delivery++) {
                site *s = start_with_redeliveries(6, 13 + delivery, SECOND);

                for (unsigned turn = 0; turn < 6; turn++) {
                        for (unsigned polls = 0; polls < 2 && s->attempts == turn; polls++)
                                advance_polls(s, 1);
                        advance_polls(s, 5);
                        CHECK_STR(s->scripted->settled, settled[delivery][turn]);
                        CHECK_INT(s->attempts, turn + 1); /* the acknowledgement has time to leave */
                }
                CHECK_INT(s->scripted->published_n, 0);
                stop(s);
                site_free(s);
        }
}

TEST(events_with_twelve_deliveries_neither_wait_nor_delay_a_suspect)
{
        site *s = start_with_redeliveries(2, 12, SECOND);

        redeliver(s, SOURCE, 13);
        redeliver(s, SOURCE, 12);
        CHECK_INT(s->attempts, 3);
        advance_polls(s, 2);
        CHECK_INT(s->attempts, 4);
        advance_polls(s, 5);
        stop(s);
        site_free(s);
}

TEST(a_suspect_waits_at_most_a_minute_for_a_long_job)
{
        site *s = start_with_redeliveries(2, 13, 100000);

        bus_deliver(s->scripted, SOURCE, "a new event", NULL);
        fixture_settle(&s->f);
        advance_polls(s, 299);
        CHECK_INT(s->attempts, 2);
        advance_polls(s, 1);
        CHECK_INT(s->attempts, 3);
        advance_seconds(s, 100);
        stop(s);
        site_free(s);
}

TEST(a_stop_finishes_the_turn_and_requeues_the_suspects_of_both_queues)
{
        site *s = start_with_redeliveries(2, 13, 5000);

        redeliver(s, RETRIES, 13);
        advance_polls(s, 15);
        ask_to_stop(s);
        advance_polls(s, 15);
        CHECK_RESULT(s->worker, 0);
        CHECK_INT(s->attempts, 1);
        CHECK_STR(s->scripted->settled, "aqq");
        site_free(s);
}

/* The second queue's name is sorted first, so the order does not depend on which worker gets its events first. */
TEST(the_workers_of_one_loop_share_their_turns_in_the_order_of_their_queues)
{
        enum { SECOND_SOURCE = 3 };
        static const char *const settled[][3] = {{"--a", "a-a", "aaa"}, {"a--", "aa-", "aaa"}};

        for (unsigned delivery = 0; delivery < 2; delivery++) {
                site *s = start_with_redeliveries(2, 13 + delivery, SECOND);

                s->options.queue = "audit";
                start(s);
                redeliver(s, SECOND_SOURCE, 13 + delivery);
                for (unsigned turn = 0; turn < 3; turn++) {
                        for (unsigned polls = 0; polls < 2 && s->attempts == turn; polls++)
                                advance_polls(s, 1);
                        advance_polls(s, 5);
                        CHECK_STR(s->scripted->settled, settled[delivery][turn]);
                }
                stop(s);
                site_free(s);
        }
}

/* --- The log ------------------------------------------------------------------------------------ */

TEST(the_first_redelivered_events_of_each_queue_are_logged)
{
        static const struct {
                unsigned concurrency, lines;
        } cases[] = {{4, 16}, {20, 20}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = with_plain_queue(site_new_scripted());

                s->options.concurrency = cases[i].concurrency;
                start(s);
                bus_deliver(s->scripted, SOURCE, "{}", NULL);
                fixture_settle(&s->f);
                CHECK_INT(count_in_log(s, "WORKER-REDELIVERED"), 0);
                for (unsigned n = 0; n < 30; n++)
                        redeliver(s, SOURCE, 12);
                CHECK_INT(count_in_log(s, "WORKER-REDELIVERED"), cases[i].lines);
                redeliver(s, RETRIES, 0);
                CHECK_INT(count_in_log(s, "queue events.retry: event 31 "), 1);
                stop(s);
                site_free(s);
        }
}

/* --- One handler -------------------------------------------------------------------------------- */

/* tests/functional/test_worker_crashes.py has the queues with a limit. */
TEST(without_a_retry_queue_and_a_delivery_limit_no_number_of_deliveries_makes_a_dead_letter)
{
        site *s = with_plain_queue(site_new_scripted());

        s->options.concurrency = 1;
        start(s);
        redeliver(s, ONLY_SOURCE, 15);
        redeliver(s, ONLY_SOURCE, 1000);
        CHECK_STR(s->scripted->settled, "aa");
        CHECK_INT(s->attempts, 2);
        CHECK_INT(s->scripted->published_n, 0);
        stop(s);
        site_free(s);
}
