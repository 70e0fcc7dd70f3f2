/* SPDX-License-Identifier: Apache-2.0
 *
 * A worker's plain queue and retry queue. */
#include "base/wall_clock.h"
#include "notify/worker.h"
#include "worker/test_worker.h"

#include <stdlib.h>
#include <string.h>

enum { RETRIES, SOURCE }; /* the subscriptions of the scripted bus */

/* --- Plain queues ----------------------------------------------------------------------------- */

static int check_event_and_fail_once(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        site *s = arg;

        s->attempts++;
        CHECK_INT(event->text_bytes, s->message.body_bytes);
        CHECK_BYTES(event->text, s->message.body, event->text_bytes);
        CHECK_INT(json_integer_value(json_object_get(event->payload, "order")),
                  strstr(s->message.body, "17}") ? 17 : 0);
        CHECK_STR(event->message_id, "id-17");
        CHECK_STR(event->event_type, "created");
        CHECK_STR(event->routing_key, POOL);
        CHECK_STR(event->raw->reply_to, "caller");
        return event->attempt == 1 ? cel_fail(ctx, CEL_EIO, "not yet") : CEL_HANDLED;
}

TEST(any_body_and_its_properties_survive_a_retry)
{
        static const char *const bodies[] = {"{\"order\": 17}", "{\"order\": ", "",   "text",
                                             "\xff\xfe",        "[1]",          EVENT};
        site *s = with_plain_queue(site_new());

        s->options.on_notification = check_event_and_fail_once;
        s->message.message_id = "id-17";
        s->message.type = "created";
        s->message.reply_to = "caller";
        start(s);
        for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
                s->message.body = bodies[i];
                s->message.body_bytes = strlen(bodies[i]);
                publish(s, 1);
                advance_seconds(s, 1);
                CHECK_INT(s->attempts, 2 * (i + 1));
        }
        stop(s);
        check_queues(s, 0, 0);
        CHECK_INT(count_ready(s, RETRY), 0);
        site_free(s);
}

static int clear_payload_and_fail(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        site *s = arg;
        json_t *payload = json_object_get(event->message, "payload");

        (void)ctx;
        s->attempts++;
        CHECK(event->payload == (s->options.queue ? event->message : payload));
        CHECK_INT(json_integer_value(json_object_get(payload, "order")), 17);
        json_object_clear(payload);
        return CEL_EIO;
}

TEST(no_retry_sees_an_earlier_attempts_changes_to_the_payload)
{
        for (unsigned is_plain = 0; is_plain <= 1; is_plain++)
                for (cel_choice retry_queue = CEL_YES; retry_queue <= CEL_NO; retry_queue++) {
                        site *s = is_plain ? with_plain_queue(site_new()) : site_new();

                        s->options.retry_queue = retry_queue;
                        s->options.on_notification = clear_payload_and_fail;
                        s->message.body = "{\"priority\": \"INFO\", \"payload\": {\"order\": 17}}";
                        s->message.body_bytes = strlen(s->message.body);
                        fail_first_attempts(s, 1);
                        advance_seconds(s, 3);
                        CHECK_INT(s->attempts, 3);
                        stop(s);
                        site_free(s);
                }
}

TEST(without_declare_a_missing_queue_fails_the_start_and_no_queue_is_declared)
{
        site *s = with_plain_queue(site_new());

        s->options.declare = CEL_NO;
        start(s);
        CHECK_RESULT(s->worker, CEL_ENOTFOUND);
        CHECK_INT(count_in_log(s, "queue events does not exist"), 1);
        CHECK(!has_queue(s, DEAD) && !has_queue(s, RETRY) && !has_queue(s, POOL));
        site_free(s);
}

TEST(the_retry_queue_is_the_default_only_for_a_plain_queue_with_several_handlers)
{
        static const struct {
                bool is_plain;
                unsigned concurrency;
                cel_choice choice;
                bool expected;
        } cases[] = {{true, 0, CEL_UNDECIDED, true},  {true, 2, CEL_UNDECIDED, true},
                     {true, 1, CEL_UNDECIDED, false}, {true, 1, CEL_YES, true},
                     {true, 0, CEL_NO, false},        {false, 0, CEL_UNDECIDED, false},
                     {false, 0, CEL_YES, true}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = cases[i].is_plain ? with_plain_queue(site_new()) : site_new();

                s->options.concurrency = cases[i].concurrency;
                s->options.retry_queue = cases[i].choice;
                fail_first_attempts(s, 1);
                advance_seconds(s, 3);
                CHECK_INT(s->last_attempt, 3);
                stop(s);
                CHECK_INT(has_queue(s, RETRY), cases[i].expected);
                CHECK_INT(count_ready(s, cases[i].expected ? RETRY : POOL), 1);
                site_free(s);
        }
}

/* --- Backoff ---------------------------------------------------------------------------------- */

TEST(the_backoff_in_the_retry_queue_doubles_from_1_to_30_seconds)
{
        static const unsigned seconds[] = {1, 2, 4, 8, 16, 30, 30};
        site *s = with_plain_queue(site_new());

        fail_first_attempts(s, 1);
        for (unsigned i = 0; i < sizeof(seconds) / sizeof(seconds[0]); i++) {
                advance_seconds(s, seconds[i] - 1);
                fixture_advance_ms(&s->f, SECOND - 1);
                CHECK_INT(s->attempts, i + 1);
                fixture_advance_ms(&s->f, 1);
                CHECK_INT(s->last_attempt, i + 2);
        }
        stop(s);
        site_free(s);
}

TEST(a_restart_keeps_the_attempt_and_its_time_and_a_wrong_clock_costs_at_most_one_backoff)
{
        static const struct {
                int64_t offset_ms;
                unsigned wait_s;
        } cases[] = {{0, 11}, {-86400000, 16}, {86400000, 1}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = with_plain_queue(site_new());

                fail_first_attempts(s, 1);
                advance_seconds(s, 20); /* attempt 6 is due at 31 s */
                cancel_worker(s);
                s->wall_offset_ms = cases[i].offset_ms;
                start(s);
                advance_seconds(s, cases[i].wait_s - 1);
                CHECK_INT(s->attempts, 5);
                advance_seconds(s, 1);
                CHECK_INT(s->last_attempt, 6);
                stop(s);
                site_free(s);
        }
}

TEST(extreme_retry_headers_delay_an_event_by_at_most_30_seconds)
{
        static const int64_t values[] = {INT64_MIN, 0, INT64_MAX};
        cel_auto(cel_headers) *headers = NULL;
        site *s = with_plain_queue(site_new());

        CHECK_INT(cel_headers_new(&headers), 0);
        s->message.headers = headers;
        s->message.routing_key = RETRY;
        start(s);
        for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
                CHECK_INT(cel_headers_set_int(headers, "x-celadon-retry-attempt", values[i]), 0);
                CHECK_INT(cel_headers_set_int(headers, "x-celadon-retry-due", values[i]), 0);
                CHECK_INT(cel_headers_set_int(headers, "x-celadon-retry-priority", values[i]), 0);
                publish(s, 1);
                advance_seconds(s, 30);
                CHECK_INT(s->attempts, i + 1);
                CHECK_INT(s->last_priority, values[i] == 0 ? 0 : -1);
        }
        stop(s);
        site_free(s);
}

/* --- The log ---------------------------------------------------------------------------------- */

TEST(after_20_failures_a_summary_follows_at_the_end_of_the_minute_or_at_a_stop)
{
        site *s = with_plain_queue(site_new());

        s->options.concurrency = 2;
        s->log_filter = "queue events:";
        start(s);
        for (unsigned minute = 1; minute <= 2; minute++) {
                s->result = CEL_REQUEUE;
                publish(s, 25);
                s->result = CEL_HANDLED;
                advance_seconds(s, 59);
                CHECK_INT(count_in_log(s, "WORKER-RETRY"), 20 * minute);
                CHECK_INT(count_in_log(s, "WORKER-LOG-SUPPRESSED"), minute - 1);
                if (minute == 1)
                        advance_seconds(s, 1);
                else
                        stop(s);
                CHECK_INT(count_in_log(s, "5 more attempts have failed"), minute);
        }
        site_free(s);
}

/* --- max_attempts ----------------------------------------------------------------------------- */

/* Move the message that take_first() has returned to the worker's queue. */
static void replay(site *s, const cel_message *message)
{
        s->message = *message;
        s->message.routing_key = POOL;
        publish(s, 1);
        act(s, remove_message);
}

static void check_three_attempts(cel_choice retry_queue, int64_t sleep_ms, const char *error)
{
        site *s = with_plain_queue(site_new());

        s->options.max_attempts = 3;
        s->options.attempt_ms = SECOND;
        s->options.retry_queue = retry_queue;
        s->sleep_ms = sleep_ms;
        s->result = CEL_REQUEUE;
        start(s);
        publish(s, 1);
        for (unsigned attempts = 3; attempts <= 6; attempts += 3) {
                const int64_t first_failure_ms = cel__wall_clock_ms() + sleep_ms;
                int64_t since_ms;

                CHECK_INT(s->last_attempt, 1);
                advance_seconds(s, 20);
                CHECK_INT(s->attempts, attempts);
                const cel_message *letter = take_first(s, DEAD);
                check_header(letter, "x-celadon-error", error);
                check_header(letter, "x-celadon-attempts", "3");
                check_header(letter, "x-celadon-exhausted", "attempts");
                CHECK_INT(cel_headers_get_int(letter->headers, "x-celadon-retry-since", &since_ms), 0);
                CHECK_INT(since_ms, first_failure_ms);
                replay(s, letter);
        }
        CHECK_INT(count_in_log(s, "queue events: attempt 2 of event"), 2);
        cancel_worker(s);
        check_queues(s, 1, 0);
        site_free(s);
}

TEST(the_last_attempt_leaves_a_dead_letter_with_its_error_and_a_replay_begins_at_attempt_1)
{
        for (cel_choice retry_queue = CEL_YES; retry_queue <= CEL_NO; retry_queue++) {
                check_three_attempts(
                        retry_queue, 0,
                        "attempt 3 has failed (max_attempts): the handler has returned CEL_REQUEUE");
                check_three_attempts(retry_queue, SECOND,
                                     "attempt 3 has failed (max_attempts): the handler has exceeded its "
                                     "deadline of 1000 ms (attempt_ms)");
        }
}

TEST(a_last_attempt_that_fails_during_a_stop_is_requeued)
{
        site *s = with_plain_queue(site_new());

        s->options.max_attempts = 1;
        s->sleep_ms = SECOND;
        fail_first_attempts(s, 1);
        ask_to_stop(s);
        advance_seconds(s, 1);
        CHECK_RESULT(s->worker, 0);
        check_queues(s, 1, 0);
        site_free(s);
}

/* Like a blocking call of cel_offload(), which outlasts the attempt's deadline. */
static int hang_for_12_seconds(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        CEL_SHIELDED_MS(ctx, 13 * SECOND);

        (void)event, (void)arg;
        return cel_sleep_ms(ctx, 12 * SECOND);
}

TEST(at_a_stop_only_an_overdue_attempt_of_a_redelivered_event_counts)
{
        static const struct {
                bool is_redelivered;
                unsigned stop_s, max_attempts, retries, dead;
        } cases[] = {{true, 11, 0, 1, 0}, {true, 11, 1, 0, 1}, {true, 9, 1, 0, 0}, {false, 11, 1, 0, 0}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = with_plain_queue(site_new());

                s->options.attempt_ms = 10 * SECOND;
                s->options.max_attempts = cases[i].max_attempts;
                s->sleep_ms = SECOND;
                if (cases[i].is_redelivered) {
                        start(s);
                        publish(s, 1);
                        cancel_worker(s);
                }
                s->options.on_notification = hang_for_12_seconds;
                start(s);
                publish(s, !cases[i].is_redelivered);
                advance_seconds(s, cases[i].stop_s);
                ask_to_stop(s);
                advance_seconds(s, 3);
                CHECK_RESULT(s->worker, 0);
                check_queues(s, 1 - cases[i].retries - cases[i].dead, cases[i].dead);
                CHECK_INT(count_ready(s, RETRY), cases[i].retries);
                site_free(s);
        }
}

static int check_first_attempt_is_redelivered(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        CHECK_INT(event->attempt, 1);
        CHECK(event->raw->redelivered);
        return handle_as_scripted(ctx, event, arg);
}

TEST(a_moved_redelivery_keeps_its_first_attempt_and_arrives_as_redelivered)
{
        cel_auto(cel_headers) *headers = NULL;
        site *s = with_plain_queue(site_new());

        s->options.on_notification = check_first_attempt_is_redelivered;
        start(s);
        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_int(headers, HEADER_RETRY_ATTEMPT, 1), 0);
        CHECK_INT(cel_headers_set_int(headers, HEADER_RETRY_DUE, INT64_MAX), 0);
        s->message.headers = headers;
        s->message.routing_key = RETRY;
        publish(s, 1);
        CHECK_INT(s->attempts, 0);
        advance_seconds(s, 1);
        CHECK_INT(s->attempts, 1);
        stop(s);
        site_free(s);
}

/* --- Copies ----------------------------------------------------------------------------------- */

TEST(only_the_retry_queue_has_the_priority_in_a_header)
{
        site *s = with_plain_queue(site_new());

        s->message.has_priority = true;
        s->message.priority = 9;
        fail_first_attempts(s, 1);
        advance_seconds(s, 3);
        CHECK_INT(s->last_attempt, 3);
        CHECK_INT(s->last_priority, 9);
        cancel_worker(s);
        const cel_message *copy = take_first(s, RETRY);
        CHECK(!copy->has_priority);
        check_header(copy, "x-celadon-retry-priority", "9");
        replay(s, copy);

        s->result = CEL_REJECT;
        start(s);
        CHECK_INT(s->last_priority, 9);
        const cel_message *letter = take_first(s, DEAD);
        CHECK(letter->has_priority && letter->priority == 9);
        check_header(letter, "x-celadon-retry-priority", NULL);
        check_header(letter, "x-celadon-retry-since", NULL);
        check_header(letter, "x-celadon-attempts", "1");
        s->result = CEL_EIO;
        replay(s, letter);
        advance_seconds(s, 1);
        stop(s);
        check_header(take_first(s, RETRY), "x-celadon-attempts", NULL);
        act(s, remove_message);
        site_free(s);
}

TEST(a_copy_has_the_last_error_and_the_routing_key_survives_a_retry_and_a_replay)
{
        site *s = site_new();

        s->options.retry_queue = CEL_YES;
        fail_first_attempts(s, 1);
        s->result = CEL_REQUEUE;
        advance_seconds(s, 2);
        cancel_worker(s);
        s->message = *take_first(s, RETRY);
        check_header(&s->message, "x-celadon-error", "the handler has returned CEL_REQUEUE");
        check_header(&s->message, "x-celadon-retry-attempt", "3");
        check_header(&s->message, "x-celadon-origin-exchange", "openstack");
        s->message.routing_key = POOL;
        publish(s, 1);
        act(s, remove_message);

        s->result = CEL_REJECT;
        start(s);
        CHECK_INT(s->last_attempt, 1);
        CHECK_STR(s->last_routing_key, "notifications.info");
        const cel_message *letter = take_first(s, DEAD);
        check_header(letter, "x-celadon-origin-routing-key", "notifications.info");
        check_header(letter, "x-celadon-retry-attempt", NULL);
        check_header(letter, "x-celadon-retry-due", NULL);
        act(s, remove_message);
        stop(s);
        site_free(s);
}

TEST(forwarded_headers_of_another_queue_do_not_change_the_routing_key)
{
        cel_auto(cel_headers) *headers = NULL;
        site *s = with_plain_queue(site_new());

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "x-celadon-origin-worker", "other"), 0);
        CHECK_INT(cel_headers_set_str(headers, "x-celadon-origin-routing-key", "other.key"), 0);
        s->message.headers = headers;
        fail_first_attempts(s, 1);
        CHECK_STR(s->last_routing_key, POOL);
        advance_seconds(s, 1);
        CHECK_STR(s->last_routing_key, POOL);
        stop(s);
        site_free(s);
}

TEST(an_event_with_full_headers_leaves_its_prefetch_slot_but_loses_its_count_of_attempts)
{
        enum { FILLER_BYTES = 64 * 1024 - 20 };
        cel_auto(cel_headers) *headers = NULL;
        cel_auto_free char *filler = calloc(1, FILLER_BYTES + 1);
        site *s = with_plain_queue(site_new());

        memset(filler, 'a', FILLER_BYTES);
        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "filler", filler), 0);
        s->message.headers = headers;
        s->options.max_attempts = 3;
        fail_first_attempts(s, 1);
        advance_seconds(s, 3);
        CHECK(s->attempts > 3);
        CHECK_INT(s->last_attempt, 2);
        stop(s);
        CHECK_INT(count_ready(s, RETRY), 1);
        check_queues(s, 0, 0);
        site_free(s);
}

TEST(a_failed_event_is_acknowledged_only_after_the_confirm_and_a_stale_event_is_not_copied)
{
        site *s = with_plain_queue(site_new_scripted());

        CHECK_INT(cel_future_new(&s->scripted->confirms), 0);
        s->result = CEL_EIO;
        start(s);
        bus_deliver(s->scripted, SOURCE, "stale", NULL);
        s->scripted->incarnation++;
        bus_deliver(s->scripted, SOURCE, "current", NULL);
        advance_seconds(s, 5);
        CHECK_INT(s->scripted->published_n, 1);
        CHECK_STR(s->scripted->settled, "/-");
        cel_future_complete(s->scripted->confirms, 0, NULL);
        stop(s);
        CHECK_STR(s->scripted->settled, "/a");
        site_free(s);
}

TEST(denied_copies_are_retried_in_place_and_reported_as_a_stall)
{
        site *s = with_plain_queue(site_new_scripted());

        for (unsigned i = 0; i < 12; i++)
                s->scripted->outcomes[i] = CEL_EACCESS;
        s->options.concurrency = 2;
        s->result = CEL_EIO;
        start(s);
        bus_deliver(s->scripted, SOURCE, "1", NULL);
        bus_deliver(s->scripted, SOURCE, "2", NULL);
        advance_seconds(s, 60);
        CHECK_INT(s->attempts, 12);
        CHECK_INT(count_in_log(s, "\"write\" on amq.default"), 12);
        CHECK_INT(count_in_log(s, "repair the retry queue"), 1);
        CHECK_STR(s->scripted->settled, "--");
        advance_seconds(s, 2);
        CHECK_STR(s->scripted->settled, "aa");
        stop(s);
        site_free(s);
}

/* Only RabbitMQ reveals a TTL: see tests/functional/test_worker_queues.py. */
static int handle_with_unsafe_retry_queue(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        event->job->listener->worker->retry_queue_is_unsafe = true;
        return handle_as_scripted(ctx, event, arg);
}

TEST(with_an_unsafe_retry_queue_even_long_attempts_repeat_in_place_without_a_pause_until_max_attempts)
{
        site *s = with_plain_queue(site_new_scripted());

        s->options.on_notification = handle_with_unsafe_retry_queue;
        s->options.concurrency = 2;
        s->options.max_attempts = 20;
        s->sleep_ms = 20000;
        start(s);
        bus_deliver(s->scripted, SOURCE, "1", NULL);
        bus_deliver(s->scripted, SOURCE, "2", NULL);
        advance_seconds(s, 600);
        CHECK_INT(s->scripted->published_n, 0);
        CHECK_STR(s->scripted->settled, "--");
        CHECK_INT(count_in_log(s, "replace the retry queue"), 1);
        advance_seconds(s, 600);
        CHECK_INT(count_in_log(s, "moved to queue events.dead: attempt 20"), 2);
        CHECK_INT(s->scripted->published_n, 2);
        CHECK_INT(count_in_log(s, "WORKER-BUDGET-SPENT"), 0);
        stop(s);
        site_free(s);
}

TEST(a_failed_event_of_an_unsafe_retry_queue_returns_to_that_queue_without_a_pause)
{
        site *s = with_plain_queue(site_new());

        s->options.on_notification = handle_with_unsafe_retry_queue;
        s->options.concurrency = 200;
        s->message.routing_key = RETRY;
        fail_first_attempts(s, 40); /* more than the budget */
        CHECK_INT(s->attempts, 40);
        CHECK_INT(count_in_log(s, "WORKER-BUDGET-SPENT"), 0);
        stop(s);
        check_queues(s, 0, 0);
        CHECK_INT(count_ready(s, RETRY), 40);
        check_header(take_first(s, RETRY), HEADER_ORIGIN_WORKER, POOL); /* only a copy has this header */
        act(s, remove_message);
        site_free(s);
}

/* --- The delivery limit ----------------------------------------------------------------------- */

TEST(after_15_deliveries_an_event_becomes_a_dead_letter_before_a_neighbour_can_crash_the_process)
{
        for (unsigned subscription = RETRIES; subscription <= SOURCE; subscription++) {
                site *s = with_plain_queue(site_new_scripted());

                start(s);
                redeliver(s, subscription, 15);
                redeliver(s, SOURCE, 12);
                CHECK_STR(s->scripted->settled, "a-");
                CHECK_INT(count_in_log(s, "moved to queue events.dead: 15 deliveries"), 1);
                CHECK_INT(s->attempts, 0);
                advance_seconds(s, 1);
                CHECK_INT(s->attempts, 1);
                CHECK_INT(s->scripted->published_n, 1);
                stop(s);
                site_free(s);
        }
}

TEST(redelivered_retries_share_a_wait_of_one_second_which_repeats_after_five_seconds)
{
        static const struct {
                unsigned after_ms, handled;
        } deliveries[] = {{0, 0}, {999, 0}, {1, 3}, {5000, 4}, {1, 4}, {999, 4}, {1, 7}};
        site *s = with_plain_queue(site_new_scripted());

        s->scripted->redelivers = true;
        start(s);
        for (size_t i = 0; i < sizeof(deliveries) / sizeof(deliveries[0]); i++) {
                fixture_advance_ms(&s->f, deliveries[i].after_ms);
                bus_deliver(s->scripted, RETRIES, "{}", NULL);
                fixture_settle(&s->f);
                CHECK_INT(s->attempts, deliveries[i].handled);
        }
        stop(s);
        site_free(s);
}

TEST(an_exhausted_event_becomes_a_dead_letter_before_an_earlier_retry_can_crash_the_process)
{
        site *s = with_plain_queue(site_new_scripted());

        start(s);
        redeliver(s, RETRIES, 1);
        fixture_advance_ms(&s->f, SECOND - 1);
        redeliver(s, SOURCE, 15);
        fixture_advance_ms(&s->f, SECOND - 1);
        CHECK_STR(s->scripted->settled, "-a");
        CHECK_INT(s->attempts, 0);
        fixture_advance_ms(&s->f, 1);
        CHECK_INT(s->attempts, 1);
        stop(s);
        site_free(s);
}

/* --- Starting and stopping -------------------------------------------------------------------- */

TEST(a_stop_waits_for_a_running_retry)
{
        site *s = with_plain_queue(site_new());

        s->options.concurrency = 2; /* so the retry comes from the retry queue */
        fail_first_attempts(s, 1);
        s->result = CEL_HANDLED;
        s->sleep_ms = 5000;
        advance_seconds(s, 1);
        ask_to_stop(s);
        CHECK_PENDING(s->worker);
        advance_seconds(s, 5);
        CHECK_RESULT(s->worker, 0);
        CHECK_INT(count_ready(s, RETRY), 0);
        check_queues(s, 0, 0);
        site_free(s);
}

TEST(a_worker_without_a_retry_queue_warns_of_waiting_retries_unless_the_check_is_denied)
{
        static const struct {
                unsigned messages;
                int error;
                unsigned warnings;
        } cases[] = {{1, 0, 1}, {0, 0, 0}, {1, CEL_EACCESS, 0}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = site_new_scripted();

                s->scripted->queue_state.messages = cases[i].messages;
                s->scripted->inspect_error = cases[i].error;
                start(s);
                CHECK_INT(s->scripted->subscriptions_n, 1);
                CHECK_INT(count_in_log(s, "WORKER-RETRY-QUEUE-UNREAD"), cases[i].warnings);
                CHECK_INT(count_in_log(s, "\n"), cases[i].warnings);
                stop(s);
                site_free(s);
        }
}

TEST(a_start_that_fails_at_the_source_closes_the_retry_queues_consumer)
{
        site *s = site_new();

        s->options.retry_queue = CEL_YES;
        fail_first_attempts(s, 1);
        advance_seconds(s, 1);
        cancel_worker(s);
        s->options.topics = (const char *const[]){NULL};
        start(s);
        CHECK_RESULT(s->worker, CEL_EINVAL);
        CHECK_INT(count_in_log(s, "no topics"), 1);
        CHECK_INT(count_ready(s, RETRY), 1);
        CHECK_INT(s->state.consumers, 0);
        site_free(s);
}
