/* SPDX-License-Identifier: Apache-2.0
 *
 * cel_worker_run() and its dead letters, on memory://. The scripted bus plays a broker that withholds a confirm or denies a publish. */
#include "driver/predeclared.h"
#include "worker/test_worker.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* --- The handler's results -------------------------------------------------------------------- */

TEST(a_handled_event_is_acknowledged)
{
        site *s = site_new();

        start(s);
        publish(s, 10);
        stop(s);
        CHECK_INT(s->attempts, 10);
        check_queues(s, 0, 0);
        CHECK_STR(s->log, "");
        site_free(s);
}

TEST(any_other_result_is_logged_and_retried)
{
        static const int results[] = {CEL_REQUEUE, CEL_PASSED_ON, 200, CEL_EIO, CEL_ECANCELED, -9999};

        for (size_t i = 0; i < sizeof(results) / sizeof(results[0]); i++) {
                site *s = site_new();

                s->result = results[i];
                start(s);
                publish(s, 1);
                CHECK_INT(s->attempts, 1);
                CHECK_INT(count_in_log(s, "WORKER-RETRY"), 1);
                CHECK_INT(count_in_log(s, "id-1"), 1);
                advance_seconds(s, 1);
                CHECK_INT(s->attempts, 2);
                stop(s);
                check_queues(s, 1, 0);
                site_free(s);
        }
}

TEST(the_backoff_doubles_from_1_to_30_seconds_while_the_event_stays_unacknowledged)
{
        static const int seconds[] = {1, 2, 4, 8, 16, 30, 30};
        site *s = site_new_scripted();

        s->result = CEL_EIO;
        start(s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        for (unsigned i = 0; i < sizeof(seconds) / sizeof(seconds[0]); i++) {
                fixture_advance_ms(&s->f, (int64_t)seconds[i] * SECOND - 1);
                CHECK_INT(s->attempts, i + 1);
                fixture_advance_ms(&s->f, 1);
                CHECK_INT(s->attempts, i + 2);
        }
        CHECK_STR(s->scripted->settled, "-");
        s->result = CEL_HANDLED;
        advance_seconds(s, 30);
        CHECK_STR(s->scripted->settled, "a");
        stop(s);
        site_free(s);
}

TEST(the_retries_end_if_the_event_has_not_returned_after_a_lost_channel)
{
        site *s = site_new_scripted();

        s->options.concurrency = 1;
        s->result = CEL_EIO;
        start(s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        s->scripted->incarnation++;
        advance_seconds(s, 60);
        CHECK_INT(s->attempts, 1);
        CHECK_INT(count_in_log(s, "is left to the broker"), 1);

        s->result = CEL_HANDLED; /* the handler is free, and a late redelivery is not a duplicate */
        s->scripted->redelivers = true;
        bus_deliver(s->scripted, 0, EVENT, NULL);
        CHECK_INT(s->attempts, 2);
        CHECK_STR(s->scripted->settled, "/a");
        stop(s);
        site_free(s);
}

TEST(an_event_that_returns_during_its_backoff_keeps_its_handler)
{
        site *s = site_new_scripted();

        s->result = CEL_EIO;
        start(s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        s->scripted->incarnation++;
        s->scripted->redelivers = true;
        bus_deliver(s->scripted, 0, EVENT, NULL);
        CHECK_INT(s->attempts, 1);
        s->result = CEL_HANDLED;
        advance_seconds(s, 1);
        CHECK_INT(s->attempts, 2);
        CHECK_STR(s->scripted->settled, "/a");
        stop(s);
        site_free(s);
}

TEST(a_hanging_handler_is_retried_after_its_deadline_whatever_it_returns)
{
        static const struct {
                int64_t attempt_ms, deadline_ms;
                int result;
        } cases[] = {{0, 20000, CEL_HANDLED}, {50, 50, CEL_REJECT}, {60000, 60000, CEL_ETIMEDOUT}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = site_new();

                s->options.attempt_ms = cases[i].attempt_ms;
                s->sleep_ms = INT32_MAX;
                s->result = cases[i].result;
                start(s);
                publish(s, 1);
                fixture_advance_ms(&s->f, cases[i].deadline_ms - 1);
                CHECK_STR(s->log, "");
                fixture_advance_ms(&s->f, 1);
                CHECK_INT(count_in_log(s, "attempt_ms"), 1);
                s->sleep_ms = cases[i].deadline_ms - 1; /* each attempt has its own deadline */
                s->result = CEL_HANDLED;
                advance_seconds(s, 1);
                fixture_advance_ms(&s->f, s->sleep_ms);
                stop(s);
                CHECK_INT(s->attempts, 2);
                check_queues(s, 0, 0);
                site_free(s);
        }
}

TEST(concurrency_is_also_the_prefetch_count)
{
        for (unsigned concurrency = 0; concurrency <= 2; concurrency += 2) {
                const unsigned expected = concurrency ? concurrency : 4;
                site *s = site_new();

                s->options.concurrency = concurrency;
                s->result = CEL_EIO;
                start(s);
                publish(s, 10);
                CHECK_INT(s->attempts, expected);
                CHECK_INT(count_ready(s, POOL), 10 - expected);
                stop(s);
                site_free(s);
        }
}

TEST(an_event_is_never_dead_lettered_for_its_number_of_deliveries)
{
        site *s = site_new_scripted();

        s->result = CEL_EIO;
        start(s);
        for (unsigned i = 0; i <= 40; i++) { /* each consumer timeout closes the channel */
                s->scripted->incarnation++;
                bus_deliver(s->scripted, 0, EVENT, NULL);
                s->scripted->redelivers = true;
                advance_seconds(s, 2);
        }
        CHECK_INT(count_in_log(s, "attempt 1 of event"), 1); /* one handler has kept the event */
        stop(s);
        CHECK_INT(s->scripted->published_n, 0);
        CHECK_INT(strspn(s->scripted->settled, "/"), 40);
        CHECK_STR(s->scripted->settled + 40, "q");
        site_free(s);
}

/* --- Stops ------------------------------------------------------------------------------------ */

TEST(a_stop_finishes_the_running_attempts_and_starts_no_other_attempt)
{
        static const struct {
                int result;
                unsigned in_pool, dead;
        } cases[] = {{CEL_HANDLED, 6, 0}, {CEL_REJECT, 6, 4}, {CEL_EIO, 10, 0}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = site_new();

                s->sleep_ms = 19000;
                s->result = cases[i].result;
                start(s);
                publish(s, 10);
                ask_to_stop(s);
                advance_seconds(s, 18);
                CHECK_PENDING(s->worker);
                advance_seconds(s, 1);
                CHECK_RESULT(s->worker, 0);
                CHECK_INT(s->attempts, 4);
                CHECK_INT(count_in_log(s, "is retried"), 0);
                check_queues(s, cases[i].in_pool, cases[i].dead);
                site_free(s);
        }
}

TEST(a_stop_ends_a_backoff_and_requeues_only_after_the_consumer_is_cancelled)
{
        site *s = site_new_scripted();

        CHECK_INT(cel_future_new(&s->scripted->agrees), 0);
        s->result = CEL_EIO;
        start(s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        ask_to_stop(s);
        CHECK_STR(s->scripted->settled, "-");
        cel_future_complete(s->scripted->agrees, 0, NULL);
        stop(s);
        CHECK_STR(s->scripted->settled, "q");
        CHECK_INT(s->attempts, 1);
        site_free(s);
}

TEST(a_stop_ends_although_the_broker_does_not_reply)
{
        site *s = site_new_scripted();

        CHECK_INT(cel_future_new(&s->scripted->agrees), 0);
        start(s);
        ask_to_stop(s);
        advance_seconds(s, 24);
        CHECK_PENDING(s->worker);
        advance_seconds(s, 1);
        CHECK(cel_future_done(cel_task_future(s->worker)));
        site_free(s);
}

TEST(a_worker_that_starts_after_the_stop_does_not_wait_for_the_broker)
{
        site *s = site_new_scripted();

        CHECK_INT(cel_future_new(&s->scripted->up), 0);
        ask_to_stop(s);
        start(s);
        CHECK_RESULT(s->worker, 0);
        site_free(s);
}

TEST(a_stop_ends_a_start_that_waits_for_the_broker)
{
        site *s = site_new_scripted();

        CHECK_INT(cel_future_new(&s->scripted->up), 0);
        start(s);
        CHECK_PENDING(s->worker);
        stop(s);
        CHECK_STR(s->log, "");
        site_free(s);
}

TEST(cancellation_requeues_the_event_of_a_handler_that_ignores_the_cancellation)
{
        site *s = site_new();

        s->sleep_ms = SECOND;
        start(s);
        publish(s, 1);
        cel_task_cancel(s->worker);
        fixture_settle(&s->f);
        CHECK_RESULT(s->worker, CEL_ECANCELED);
        check_queues(s, 1, 0);
        site_free(s);
}

/* --- Dead letters ----------------------------------------------------------------------------- */

TEST(a_dead_letter_is_a_persistent_copy_with_the_reason)
{
        static const char *const removed[] = {"CC", "BCC", "x-delivery-count", "x-acquired-count"};
        cel_auto(cel_headers) *headers = NULL;
        cel_auto_free char *dead_at = NULL;
        site *s = site_new();

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "tenant", "7"), 0);
        for (size_t i = 0; i < sizeof(removed) / sizeof(removed[0]); i++)
                CHECK_INT(cel_headers_set_int(headers, removed[i], 1), 0);
        s->message.headers = headers;
        s->message.message_id = "amqp-id";
        s->message.expiration = "60000";
        s->message.user_id = "nova";
        s->message.delivery_mode = 1;
        s->reason = "no such server";
        start(s);
        publish(s, 1);
        stop(s);
        check_queues(s, 0, 1);
        CHECK_INT(count_in_log(s, "no such server"), 1);

        const cel_message *letter = take_first(s, DEAD);
        CHECK_INT(letter->body_bytes, strlen(EVENT));
        CHECK_BYTES(letter->body, EVENT, strlen(EVENT));
        CHECK_STR(letter->message_id, "amqp-id");
        CHECK(letter->delivery_mode == 2 && !letter->expiration && !letter->user_id);
        check_header(letter, "tenant", "7");
        check_header(letter, "x-celadon-error", "no such server");
        check_header(letter, "x-celadon-reason", "rejected");
        CHECK_INT(cel_headers_get_str(letter->headers, "x-celadon-dead-at", &dead_at), 0);
        CHECK_INT(strlen(dead_at), strlen("2026-11-24T15:00:00Z"));
        for (size_t i = 0; i < sizeof(removed) / sizeof(removed[0]); i++)
                check_header(letter, removed[i], NULL);
        act(s, remove_message);
        site_free(s);
}

TEST(a_reason_is_valid_utf8_of_at_most_1000_bytes)
{
        char too_long[1200] = "", cut[1000] = "";

        memset(cut, 'a', 999);
        snprintf(too_long, sizeof(too_long), "%s\xe2\x82\xac and more", cut);
        const char *const cases[][2] = {{too_long, cut},
                                        {"\xff \xc3\xb6 \xc3", "? \xc3\xb6 ?"},
                                        {"", "the handler has rejected the event"}};
        site *s = site_new();

        start(s);
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                s->reason = cases[i][0];
                publish(s, 1);
                check_header(take_first(s, DEAD), "x-celadon-error", cases[i][1]);
                act(s, remove_message);
        }
        stop(s);
        site_free(s);
}

TEST(a_dead_letter_with_full_headers_has_no_reason)
{
        enum { FILLER_BYTES = 64 * 1024 - 50 };
        cel_auto(cel_headers) *headers = NULL;
        cel_auto_free char *filler = calloc(1, FILLER_BYTES + 1);
        site *s = site_new();

        memset(filler, 'a', FILLER_BYTES);
        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "filler", filler), 0);
        CHECK_INT(cel_headers_set_str(headers, "x-celadon-error", "earlier"), 0);
        s->message.headers = headers;
        s->reason = "this reason is too long for the few bytes that are left";
        start(s);
        publish(s, 1);
        stop(s);
        const cel_message *letter = take_first(s, DEAD);
        check_header(letter, "filler", filler);
        check_header(letter, "x-celadon-error", NULL);
        act(s, remove_message);
        check_queues(s, 0, 0);
        site_free(s);
}

TEST(a_message_that_cannot_be_decoded_is_dead_lettered)
{
        static const char *const bodies[] = {"", "not JSON", "[]", "\xff"};
        site *s = site_new();

        start(s);
        for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
                s->message.body = bodies[i];
                s->message.body_bytes = strlen(bodies[i]);
                publish(s, 1);
                const cel_message *letter = take_first(s, DEAD);
                CHECK_INT(letter->body_bytes, strlen(bodies[i]));
                check_header(letter, "x-celadon-reason", "unprocessable");
                act(s, remove_message);
        }
        stop(s);
        CHECK_INT(s->attempts, 0);
        check_queues(s, 0, 0);
        site_free(s);
}

TEST(a_rejected_event_is_acknowledged_only_after_the_confirm)
{
        site *s = site_new_scripted();

        CHECK_INT(cel_future_new(&s->scripted->confirms), 0);
        s->result = CEL_REJECT;
        start(s);
        CHECK_INT(s->scripted->delivery_limit, 1000000000);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        advance_seconds(s, 11);
        CHECK_INT(s->scripted->published_n, 2);
        CHECK_STR(s->scripted->settled, "-");
        cel_future_complete(s->scripted->confirms, 0, NULL);
        fixture_settle(&s->f);
        CHECK_STR(s->scripted->settled, "a");

        s->scripted->redelivers = true; /* a replayed dead letter is not a duplicate */
        bus_deliver(s->scripted, 0, EVENT, NULL);
        CHECK_INT(s->attempts, 2);
        stop(s);
        site_free(s);
}

TEST(a_denied_copy_names_the_permission_and_only_the_publish_is_retried)
{
        site *s = site_new_scripted();

        for (unsigned i = 0; i < 40; i++)
                s->scripted->outcomes[i] = CEL_EACCESS;
        s->result = CEL_REJECT;
        start(s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        advance_seconds(s, 39);
        CHECK_STR(s->scripted->settled, "-");
        CHECK_INT(count_in_log(s, "\"write\" on amq.default"), 2); /* every 30 s */
        advance_seconds(s, 1);
        CHECK_STR(s->scripted->settled, "a");
        CHECK_INT(s->attempts, 1);
        stop(s);
        site_free(s);
}

TEST(a_full_dead_letter_queue_keeps_the_events_in_the_pool_through_a_stop)
{
        cel_auto(cel_headers) *arguments = NULL;
        site *s = site_new();

        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_int(arguments, "x-max-length", 1), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-overflow", "reject-publish"), 0);
        s->queue = (cel_queue){.name = DEAD, .arguments = arguments};
        act(s, declare_queue);
        s->result = CEL_REJECT;
        start(s);
        publish(s, 3);
        advance_seconds(s, 5);
        CHECK_INT(count_in_log(s, "NOTIFICATION-DEAD-LETTER-FAILED"), 2);
        take_first(s, DEAD);
        act(s, remove_message);
        advance_seconds(s, 1);
        ask_to_stop(s);
        advance_seconds(s, 1);
        CHECK_RESULT(s->worker, 0);
        CHECK_INT(s->attempts, 3);
        check_queues(s, 1, 1);
        site_free(s);
}

TEST(a_deleted_dead_letter_queue_is_declared_again)
{
        site *s = site_new();

        s->queue = (cel_queue){.name = DEAD, .expires_ms = SECOND};
        act(s, declare_queue);
        s->result = CEL_REJECT;
        start(s);
        advance_seconds(s, 5);
        CHECK_RESULT(fixture_spawn(&s->f, "actor", inspect_queue, s), CEL_ENOTFOUND);
        publish(s, 3);
        stop(s);
        CHECK_INT(count_in_log(s, "NOTIFICATION-DEAD-QUEUE-GONE"), 1);
        check_queues(s, 0, 3);
        site_free(s);
}

/* --- Warnings --------------------------------------------------------------------------------- */

TEST(a_plain_message_in_a_pool_reaches_the_handler_with_one_warning_per_minute)
{
        site *s = site_new();

        s->message.body = "{\"order\": 17}";
        s->message.body_bytes = strlen(s->message.body);
        start(s);
        for (unsigned minute = 1; minute <= 2; minute++) {
                publish(s, 3);
                CHECK_INT(count_in_log(s, "WORKER-PLAIN-MESSAGE"), minute);
                advance_seconds(s, 60);
        }
        CHECK_INT(s->attempts, 6);
        stop(s);
        site_free(s);
}

static int handle_differently(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        return handle_as_scripted(ctx, event, arg) + 1;
}

TEST(a_second_handler_for_a_queue_is_refused_until_the_first_worker_has_ended)
{
        site *s = with_plain_queue(site_new());

        start(s);
        cel_task *first = s->worker;
        s->options.on_notification = handle_differently;
        start(s);
        CHECK_RESULT(s->worker, CEL_EINVAL);
        CHECK_INT(count_in_log(s, "another handler"), 1);
        publish(s, 4);
        check_queues(s, 0, 0);
        CHECK_INT(s->attempts, 4);

        s->worker = first;
        cancel_worker(s);
        start(s);
        stop(s);
        site_free(s);
}

TEST(a_second_handler_is_also_refused_while_the_first_worker_waits_for_its_broker)
{
        site *s = site_new_scripted();

        CHECK_INT(cel_future_new(&s->scripted->up), 0);
        cel_future *up = s->scripted->up;
        start(s);
        s->options.on_notification = handle_differently;
        start(s);
        CHECK_RESULT(s->worker, CEL_EINVAL);
        ask_to_stop(s);
        s->scripted->up = NULL;
        cel_future_unref(up);
        site_free(s);
}

TEST(workers_that_share_a_queue_for_different_topics_get_a_warning)
{
        static const char *const same[] = {"notifications", NULL}, *const more[] = {"notifications", "audit",
                                                                                    NULL};
        static const struct {
                cel_worker_options second;
                unsigned warnings;
        } cases[] = {
                {{.pool = POOL, .on_notification = handle_as_scripted, .topics = same}, 0},
                {{.pool = "other", .on_notification = handle_differently}, 0},
                {{.pool = POOL, .on_notification = handle_as_scripted, .topics = more}, 1},
                {{.pool = POOL, .on_notification = handle_as_scripted, .exchange = "nova"}, 1},
                {{.queue = POOL, .on_notification = handle_as_scripted}, 1},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = site_new();

                start(s);
                s->options = cases[i].second;
                start(s);
                CHECK_INT(count_in_log(s, "WORKER-QUEUE-SHARED"), cases[i].warnings);
                stop(s);
                site_free(s);
        }
}

TEST(a_stall_is_logged_once_after_failing_events_have_held_every_handler_for_a_minute)
{
        site *s = site_new();

        s->result = CEL_EIO;
        start(s);
        publish(s, 3);
        advance_seconds(s, 100);
        publish(s, 1);
        advance_seconds(s, 59);
        CHECK_INT(count_in_log(s, "WORKER-STALLED"), 0);
        advance_seconds(s, 3); /* the last event fails again after 61 s */
        CHECK_INT(count_in_log(s, "turn on retry_queue"), 1);
        advance_seconds(s, 100);
        s->result = CEL_HANDLED;
        advance_seconds(s, 31);
        CHECK_INT(count_in_log(s, "WORKER-STALLED"), 1);
        CHECK_INT(count_in_log(s, "WORKER-RESUMED"), 1);
        stop(s);
        site_free(s);
}

static int ignore_the_deadline(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        CEL_SHIELDED_MS(ctx, INT32_MAX);

        return handle_as_scripted(ctx, event, arg);
}

TEST(slow_attempts_are_a_stall_only_beyond_their_deadline)
{
        site *s = site_new();

        s->options.on_notification = ignore_the_deadline;
        s->options.retry_queue = CEL_YES;
        s->options.attempt_ms = 100000;
        s->sleep_ms = 110000;
        start(s);
        publish(s, 4);
        advance_seconds(s, 100);
        CHECK_STR(s->log, "");
        advance_seconds(s, 1);
        CHECK_INT(count_in_log(s, "WORKER-STALLED"), 1);
        advance_seconds(s, 9);
        stop(s);
        site_free(s);
}

TEST(a_slow_retry_after_one_failure_is_a_stall_only_beyond_its_deadline)
{
        site *s = site_new();

        s->options.on_notification = ignore_the_deadline;
        s->options.attempt_ms = 100000;
        s->result = CEL_EIO;
        start(s);
        publish(s, 4);
        s->result = CEL_HANDLED;
        s->sleep_ms = 140000;
        advance_seconds(s, 101);
        CHECK_INT(s->attempts, 8);
        CHECK_INT(count_in_log(s, "WORKER-STALLED"), 0);
        advance_seconds(s, 30);
        CHECK_INT(count_in_log(s, "WORKER-STALLED"), 1);
        advance_seconds(s, 10);
        stop(s);
        site_free(s);
}

/* --- Starting --------------------------------------------------------------------------------- */

TEST(an_existing_classic_pool_is_taken_over_with_its_backlog)
{
        site *s = site_new();

        s->queue = (cel_queue){.name = POOL, .exchange = "openstack", .binding_key = "notifications.info"};
        act(s, declare_queue);
        publish(s, 5);
        s->result = CEL_REJECT;
        start(s);
        stop(s);
        check_queues(s, 0, 5);
        site_free(s);
}

static int answer_request(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        site *s = arg;
        const cel_message reply = {.routing_key = event->raw->reply_to, .correlation_id = "1"};

        s->attempts++;
        return cel_publish(ctx, s->transport, &reply, 0);
}

TEST(a_reply_to_a_caller_that_has_left_does_not_fail_the_handler)
{
        site *s = with_plain_queue(site_new());

        s->options.on_notification = answer_request;
        start(s);
        s->message = (cel_message){.routing_key = POOL, .reply_to = "left", .body = "{}", .body_bytes = 2};
        act(s, publish_message);
        advance_seconds(s, 3);
        stop(s);
        CHECK_INT(s->attempts, 1);
        check_queues(s, 0, 0);
        site_free(s);
}

TEST(without_the_permission_to_declare_the_dead_letter_queue_must_exist)
{
        site *s = site_new_scripted();

        cel__transport_forbid_declarations(s->transport);
        s->scripted->inspect_error = CEL_ENOTFOUND;
        start(s);
        CHECK_RESULT(s->worker, CEL_EACCESS);
        CHECK_INT(s->scripted->subscriptions_n, 0);
        s->scripted->inspect_error = 0;
        start(s);
        CHECK_INT(s->scripted->subscriptions_n, 1);
        stop(s);
        site_free(s);
}

static int open_with_prefetch_counts(cel_ctx *ctx, void *arg)
{
        static const size_t counts[] = {3, 4, UINT16_MAX, UINT16_MAX + 1};
        const cel_notification_listener_options options = {
                .pool = POOL, .concurrency = 4, .on_notification = handle_as_scripted, .arg = arg};
        site *s = arg;

        for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
                const cel_worker_binding binding = {.prefetch = counts[i], .attempt_ms = SECOND};
                const bool is_valid = i == 1 || i == 2;
                cel_notification_listener *listener = NULL;

                CHECK_INT(cel_worker_listener_open(ctx, s->transport, &options, &binding, &listener),
                          is_valid ? 0 : CEL_EINVAL);
                if (is_valid)
                        CHECK_INT(cel_notification_listener_close(ctx, listener), 0);
        }
        return 0;
}

TEST(a_bindings_prefetch_count_is_from_the_concurrency_to_65535)
{
        site *s = site_new();

        act(s, open_with_prefetch_counts);
        site_free(s);
}

TEST(invalid_options_are_errors)
{
        char long_name[252] = "";
        site *s = site_new();

        memset(long_name, 'a', sizeof(long_name) - 1);
        const cel_worker_options cases[] = {
                {.on_notification = handle_as_scripted},
                {.on_notification = handle_as_scripted, .pool = ""},
                {.on_notification = handle_as_scripted, .pool = long_name},
                {.pool = POOL},
                {.on_notification = handle_as_scripted, .queue = ""},
                {.on_notification = handle_as_scripted, .queue = long_name + 1},
                {.on_notification = handle_as_scripted, .queue = POOL, .pool = POOL},
                {.on_notification = handle_as_scripted, .queue = POOL, .exchange = "nova"},
                {.on_notification = handle_as_scripted, .queue = POOL, .retry_queue = CEL_NO + 1},
                {.on_notification = handle_as_scripted, .pool = POOL, .declare = CEL_NO},
                {.on_notification = handle_as_scripted, .pool = POOL, .attempt_ms = -1},
                {.on_notification = handle_as_scripted, .pool = POOL, .attempt_ms = INT64_MAX},
                {.on_notification = handle_as_scripted, .pool = POOL, .concurrency = 65536},
                {.on_notification = handle_as_scripted,
                 .pool = POOL,
                 .keys = (const char *const[]){"#", NULL}},
                {.on_notification = handle_as_scripted, .queue = POOL, .quorum = true, .classic = true},
                {.on_notification = handle_as_scripted, .queue = POOL, .failure_pause_ms = -2},
                {.on_notification = handle_as_scripted, .queue = POOL, .failure_pause_ms = 10001},
        };
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                s->options = cases[i];
                start(s);
                CHECK_RESULT(s->worker, CEL_EINVAL);
                CHECK_INT(count_in_log(s, "WORKER-START-FAILED"), i + 1);
        }
        site_free(s);
}

static int check_plain_listeners(cel_ctx *ctx, void *arg)
{
        site *s = arg;
        cel_notification_listener_options options = {
                .on_notification = handle_as_scripted, .arg = s, .pool_dead_letters = true};
        cel_notification_listener *listener;

        CHECK_INT(cel_notification_listener_open(ctx, s->transport, &options, &listener), CEL_EINVAL);
        options.pool = POOL;
        options.pool_dead_letters = false;
        CHECK_INT(cel_notification_listener_open(ctx, s->transport, &options, &listener), 0);
        cel_await(ctx, cel_stop_future(ctx), NULL);
        return cel_notification_listener_close(ctx, listener);
}

TEST(a_plain_listener_copies_only_the_unreadable_ones_of_its_rejected_messages)
{
        site *s = site_new_scripted();

        s->reason = "no such server";
        s->worker = fixture_spawn(&s->f, "listener", check_plain_listeners, s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        bus_deliver(s->scripted, 0, "not JSON", NULL);
        stop(s);
        CHECK_STR(s->scripted->settled, "rr");
        CHECK_INT(s->scripted->published_n, 1);
        site_free(s);
}

static int listen_with_dead_letters(cel_ctx *ctx, void *arg)
{
        site *s = arg;
        const cel_notification_listener_options options = {
                .pool = POOL, .on_notification = handle_as_scripted, .arg = s, .pool_dead_letters = true};
        cel_notification_listener *listener;

        CHECK_INT(cel_notification_listener_open(ctx, s->transport, &options, &listener), 0);
        cel_await(ctx, cel_stop_future(ctx), NULL);
        return cel_notification_listener_close(ctx, listener);
}

TEST(a_listener_with_pool_dead_letters_keeps_rejected_and_undecodable_messages)
{
        site *s = site_new();

        s->reason = "no such server";
        s->worker = fixture_spawn(&s->f, "listener", listen_with_dead_letters, s);
        publish(s, 1);
        s->message.body_bytes--;
        act(s, publish_message);
        stop(s);
        CHECK_INT(s->attempts, 1);
        check_queues(s, 0, 2);
        site_free(s);
}
