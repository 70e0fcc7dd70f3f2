/* SPDX-License-Identifier: Apache-2.0
 *
 * The budget of moves to the retry queue, and the retry of a lone failure. */
#include "worker/test_worker.h"

#define SPENT "WORKER-BUDGET-SPENT"

/* --- The budget ------------------------------------------------------------------------------- */

static int publish_hundred(cel_ctx *ctx, void *arg)
{
        for (unsigned i = 0; i < 100; i++)
                CHECK_INT(publish_message(ctx, arg), 0);
        return 0;
}

static void handle_hundreds(site *s, unsigned hundreds, int result)
{
        s->result = result;
        while (hundreds-- > 0)
                act(s, publish_hundred);
}

/* With two handlers, no failure is retried in place. */
static site *start_two_handlers(int16_t pause_ms)
{
        site *s = with_plain_queue(site_new());

        s->options.concurrency = 2;
        s->options.failure_pause_ms = pause_ms;
        s->log_filter = SPENT;
        start(s);
        return s;
}

TEST(after_1000_moves_each_failure_keeps_its_prefetch_slot_for_the_pause)
{
        static const struct {
                int16_t pause_ms;
                unsigned before_100_ms, after_100_ms, warnings;
        } cases[] = {{0, 1002, 1002, 1}, {100, 1002, 1004, 1}, {CEL_NO_PAUSE, 1100, 1100, 0}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = start_two_handlers(cases[i].pause_ms);

                handle_hundreds(s, 10, CEL_EIO);
                CHECK_INT(count_in_log(s, SPENT), 0);
                handle_hundreds(s, 1, CEL_EIO);
                fixture_advance_ms(&s->f, 99);
                CHECK_INT(s->attempts, cases[i].before_100_ms);
                fixture_advance_ms(&s->f, 1);
                CHECK_INT(s->attempts, cases[i].after_100_ms);
                CHECK_INT(count_in_log(s, "queue events: the budget of 1000"), cases[i].warnings);
                stop(s);
                CHECK_INT(count_ready(s, RETRY) + count_ready(s, POOL), 1100);
                site_free(s);
        }
}

TEST(a_success_earns_four_moves_but_only_up_to_a_full_budget)
{
        site *s = start_two_handlers(0);

        handle_hundreds(s, 1, CEL_HANDLED);
        handle_hundreds(s, 10, CEL_EIO);
        handle_hundreds(s, 1, CEL_HANDLED);
        handle_hundreds(s, 1, CEL_REJECT);
        s->attempts = 0;
        handle_hundreds(s, 5, CEL_EIO);
        CHECK_INT(s->attempts, 400 + 2);
        stop(s);
        site_free(s);
}

static int fail_three_of_four(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        (void)ctx;
        (void)event;
        return ((site *)arg)->attempts++ % 4 ? CEL_EIO : CEL_HANDLED;
}

TEST(three_failures_in_four_brake_only_the_retry_queue)
{
        site *s = with_plain_queue(site_new());

        s->options.concurrency = 2;
        s->options.on_notification = fail_three_of_four;
        start(s);
        for (unsigned i = 0; i < 24; i++)
                act(s, publish_hundred);
        CHECK_INT(s->attempts, 2400);
        advance_seconds(s, 1);
        /* The first success finds a full budget, and the next four earn one move. */
        CHECK_INT(s->attempts, 2400 + 6 + 16 + 1 + 1);
        stop(s);
        site_free(s);
}

TEST(the_retry_queue_has_its_own_budget_which_is_logged_again_only_after_it_was_full)
{
        site *s = start_two_handlers(0);

        for (unsigned outage = 1; outage <= 2; outage++) {
                handle_hundreds(s, 1, CEL_EIO);
                s->attempts = 0;
                advance_seconds(s, 1);
                CHECK_INT(s->attempts, 16 + 1);
                handle_hundreds(s, 1, CEL_HANDLED);
                s->result = CEL_EIO;
                advance_seconds(s, 5);
                CHECK_INT(s->attempts, 16 + 1 + 100 + 5);
                CHECK_INT(count_in_log(s, "queue events.retry: the budget of 16"), outage);
                s->result = CEL_HANDLED;
                advance_seconds(s, 5);
        }
        stop(s);
        CHECK_INT(count_ready(s, RETRY), 0);
        site_free(s);
}

/* --- Lone failures ---------------------------------------------------------------------------- */

/* A stop requeues an event that waits in place. */
static void finish_with(site *s, unsigned in_place, unsigned moved)
{
        stop(s);
        check_queues(s, in_place, 0);
        CHECK_INT(count_ready(s, RETRY), moved);
        site_free(s);
}

TEST(a_lone_failure_is_retried_in_place_only_with_three_handlers_and_not_after_a_timeout)
{
        static const struct {
                unsigned concurrency, sleep_ms, in_place;
        } cases[] = {{3, 50, 1}, {2, 50, 0}, {3, 200, 0}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = with_plain_queue(site_new());

                s->options.concurrency = cases[i].concurrency;
                s->options.attempt_ms = 100;
                s->sleep_ms = cases[i].sleep_ms;
                fail_first_attempts(s, 1);
                fixture_advance_ms(&s->f, 50);
                fixture_advance_ms(&s->f, 50);
                finish_with(s, cases[i].in_place, 1 - cases[i].in_place);
        }
}

TEST(a_lone_failure_is_not_retried_in_place_after_an_attempt_of_20_seconds)
{
        for (unsigned is_long = 0; is_long <= 1; is_long++) {
                site *s = with_plain_queue(site_new());

                s->options.attempt_ms = 1500000;
                s->sleep_ms = 20 * SECOND - 1 + is_long;
                fail_first_attempts(s, 1);
                fixture_advance_ms(&s->f, s->sleep_ms);
                finish_with(s, 1 - is_long, is_long);
        }
}

TEST(a_failure_is_lone_after_two_seconds_and_is_retried_in_place_only_once)
{
        for (unsigned is_lone = 0; is_lone <= 1; is_lone++) {
                site *s = with_plain_queue(site_new());

                fail_first_attempts(s, 1);
                advance_seconds(s, 1);
                fixture_advance_ms(&s->f, SECOND - 1 + is_lone);
                publish(s, 1);
                finish_with(s, is_lone, 2 - is_lone);
        }
}

TEST(only_one_event_at_a_time_is_retried_in_place)
{
        site *s = with_plain_queue(site_new());

        fail_first_attempts(s, 1);
        s->sleep_ms = 2500;
        advance_seconds(s, 3);
        s->sleep_ms = 0;
        publish(s, 1);
        ask_to_stop(s);
        advance_seconds(s, 1);
        finish_with(s, 1, 1);
}

/* Three hopeless events occupy the retry queue. */
static site *occupy_retry_queue(void)
{
        site *s = with_plain_queue(site_new());

        s->log_filter = SPENT;
        fail_first_attempts(s, 3);
        advance_seconds(s, 40);
        return s;
}

TEST(beside_an_occupied_retry_queue_two_failures_for_each_handler_are_retried_in_place)
{
        site *s = occupy_retry_queue();

        s->attempts = 0;
        publish(s, 10);
        CHECK_INT(s->attempts, 4);
        advance_seconds(s, 2);
        CHECK_INT(s->attempts, 2 * 8 + 2);
        finish_with(s, 0, 13);
}

TEST(only_one_group_begins_in_30_seconds)
{
        for (unsigned is_due = 0; is_due <= 1; is_due++) {
                site *s = occupy_retry_queue();

                publish(s, 2);
                advance_seconds(s, 29 + is_due);
                publish(s, 3);
                finish_with(s, is_due ? 3 : 1, is_due ? 5 : 7);
        }
}

TEST(an_attempt_of_a_second_joins_no_group)
{
        for (unsigned is_long = 0; is_long <= 1; is_long++) {
                site *s = occupy_retry_queue();

                s->sleep_ms = SECOND - 1 + is_long;
                publish(s, 3);
                fixture_advance_ms(&s->f, s->sleep_ms);
                finish_with(s, is_long ? 1 : 3, is_long ? 5 : 3);
        }
}

static int check_headers_and_fail_once(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        const bool is_retry = event->attempt == 2;

        ((site *)arg)->attempts++;
        check_header(event->raw, "x-celadon-error", is_retry ? "not yet" : NULL);
        check_header(event->raw, "x-celadon-retry-attempt", is_retry ? "2" : NULL);
        check_header(event->raw, "x-celadon-origin-worker", is_retry ? POOL : NULL);
        return is_retry ? CEL_HANDLED : cel_fail(ctx, CEL_EIO, "not yet");
}

TEST(a_retry_in_place_has_the_headers_of_a_copy)
{
        site *s = with_plain_queue(site_new());

        s->options.on_notification = check_headers_and_fail_once;
        start(s);
        publish(s, 2); /* the second event moves */
        advance_seconds(s, 1);
        CHECK_INT(s->attempts, 4);
        finish_with(s, 0, 0);
}
