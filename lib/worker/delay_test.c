/* SPDX-License-Identifier: Apache-2.0
 *
 * Delayed messages on memory://, and a worker's delayed retries. */
#include "base/delay_format.h"
#include "base/wall_clock.h"
#include "notify/worker.h"
#include "worker/test_worker.h"

#include <string.h>

#define EXIT "celadon.delay.queue." POOL

enum { MINUTE = 60 * SECOND, HOUR = 60 * MINUTE };

static int64_t delay_ms;        /* of the next publish, or of the handler's retry */
static unsigned plain_failures; /* of the handler, before it asks for that delay */

static int publish_delayed(cel_ctx *ctx, void *arg)
{
        const site *s = arg;

        return cel_publish_delayed(ctx, s->transport, &s->message, delay_ms);
}

static void check_publish(site *s, int64_t ms, int expected)
{
        delay_ms = ms;
        CHECK_RESULT(fixture_spawn(&s->f, "publisher", publish_delayed, s), expected);
}

static int retry_later(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        const site *s = arg;
        int r = handle_as_scripted(ctx, event, arg);

        if (r == CEL_HANDLED || r == CEL_REJECT)
                return r;
        return s->attempts <= plain_failures ? r : cel_worker_retry_after(event, delay_ms);
}

/* A site whose worker is running, and whose handler asks for a retry after `ms`. */
static site *start_retrying(site *s, int64_t ms, unsigned failures)
{
        delay_ms = ms;
        plain_failures = failures;
        s->options.on_notification = retry_later;
        s->result = CEL_EIO;
        start(s);
        return s;
}

/* The broker adds a millisecond to each delay. */
static void check_next_attempt(site *s, int64_t after_ms, unsigned attempt)
{
        const unsigned before = s->attempts;

        fixture_advance_ms(&s->f, after_ms - 1);
        CHECK_INT(s->attempts, before);
        fixture_advance_ms(&s->f, 2);
        CHECK_INT(s->attempts, before + 1);
        CHECK_INT(s->last_attempt, attempt);
}

/* --- Publishing ------------------------------------------------------------------------------- */

TEST(a_short_delay_overtakes_the_longest_delay_and_neither_is_early)
{
        site *s = with_plain_queue(site_new());

        s->queue = (cel_queue){.name = POOL, .durable = true};
        act(s, declare_queue);
        check_publish(s, CEL_DELAY_MS_MAX, 0);
        check_publish(s, 1500, 0);
        fixture_advance_ms(&s->f, 1499);
        CHECK_INT(count_ready(s, POOL), 0);
        fixture_advance_ms(&s->f, 2);
        CHECK_INT(count_ready(s, POOL), 1);
        fixture_advance_ms(&s->f, CEL_DELAY_MS_MAX - 1502);
        CHECK_INT(count_ready(s, POOL), 1);
        fixture_advance_ms(&s->f, 2);
        CHECK_INT(count_ready(s, POOL), 2);
        site_free(s);
}

TEST(an_invalid_delayed_message_declares_nothing)
{
        site *s = with_plain_queue(site_new());
        const cel_message valid = s->message;
        char long_name[DELAY_DESTINATION_BYTES_MAX + 2] = "";

        check_publish(s, SECOND, CEL_EUNROUTABLE);
        s->queue = (cel_queue){.name = POOL, .durable = true};
        act(s, declare_queue);
        check_publish(s, CEL_DELAY_MS_MAX + 1, CEL_EINVAL);
        s->message.exchange = "openstack";
        check_publish(s, SECOND, CEL_EINVAL);
        s->message = valid;
        s->message.expiration = "5000";
        check_publish(s, SECOND, CEL_EINVAL);
        s->message = valid;
        s->message.has_priority = true;
        s->message.priority = 1;
        check_publish(s, SECOND, CEL_EINVAL);
        s->message = valid;
        s->message.routing_key = NULL;
        check_publish(s, SECOND, CEL_EINVAL);
        s->message.routing_key = memset(long_name, 'x', sizeof(long_name) - 1);
        check_publish(s, SECOND, CEL_EINVAL);
        long_name[DELAY_DESTINATION_BYTES_MAX] = '\0';
        check_publish(s, SECOND, CEL_EUNROUTABLE);

        s->message = valid;
        check_publish(s, -1, 0);
        CHECK_INT(count_ready(s, POOL), 1);
        CHECK(!has_queue(s, EXIT));
        site_free(s);
}

TEST(a_delayed_message_loses_only_the_headers_of_an_earlier_path)
{
        static const char *const removed[] = {"x-first-death-queue", "x-last-death-queue",
                                              "x-celadon-delay-10m", "x-death"};
        site *s = with_plain_queue(site_new());
        cel_auto(cel_headers) *headers = NULL;
        int64_t due_ms;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "x-deathly", "kept"), 0);
        for (size_t i = 0; i < sizeof(removed) / sizeof(removed[0]); i++)
                CHECK_INT(cel_headers_set_str(headers, removed[i], "old"), 0);
        s->message.headers = headers;
        s->queue = (cel_queue){.name = POOL, .durable = true};
        act(s, declare_queue);
        check_publish(s, HOUR, 0);

        const cel_message *waiting = take_first(s, EXIT);
        check_header(waiting, "x-deathly", "kept");
        for (size_t i = 0; i < sizeof(removed) / sizeof(removed[0]); i++)
                check_header(waiting, removed[i], NULL);
        CHECK_INT(cel_headers_get_int(waiting->headers, "x-celadon-delay-due", &due_ms), 0);
        CHECK_INT(due_ms, cel__wall_clock_ms() + HOUR);
        act(s, remove_message);
        site_free(s);
}

/* The warning has one state for the whole process, so this test comes before all others with early events. */
TEST(a_process_warns_once_of_an_event_that_is_over_a_minute_early)
{
        site *s = with_plain_queue(site_new());
        cel_auto(cel_headers) *headers = NULL;

        start(s);
        CHECK_INT(cel_headers_new(&headers), 0);
        s->message.headers = headers;
        CHECK_INT(cel_headers_set_str(headers, "x-celadon-delay-due", "tomorrow"), 0);
        publish(s, 1);
        CHECK_INT(cel_headers_set_int(headers, "x-celadon-delay-due", INT64_MIN), 0);
        publish(s, 1);
        CHECK_INT(cel_headers_set_int(headers, "x-celadon-delay-due", cel__wall_clock_ms() + MINUTE), 0);
        publish(s, 1);
        CHECK_INT(count_in_log(s, "NOTIFICATION-EARLY"), 0);

        s->wall_offset_ms = -SECOND;
        publish(s, 2);
        CHECK_INT(count_in_log(s, "NOTIFICATION-EARLY"), 1);
        CHECK_INT(count_in_log(s, "has arrived 61 s before"), 1);
        CHECK_INT(s->attempts, 5);
        stop(s);
        check_queues(s, 0, 0);
        site_free(s);
}

/* Publish an event that is due in `due_in_ms`, and that RabbitMQ has dead-lettered from the step of 7 days, and then from `last_queue`. */
static void publish_early(site *s, int64_t due_in_ms, const char *reason, const char *last_queue)
{
        json_auto_t *deaths = json_pack("[{ssss}{ssss}]", "queue", last_queue, "reason", "expired", "queue",
                                        "celadon.delay.7d", "reason", reason);
        cel_auto(cel_headers) *headers = NULL;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_json(headers, "x-death", deaths), 0);
        CHECK_INT(cel_headers_set_int(headers, HEADER_DELAY_DUE, cel__wall_clock_ms() + due_in_ms), 0);
        s->message.headers = headers;
        publish(s, 1);
        s->message.headers = NULL;
}

TEST(an_event_that_a_ttl_policy_has_released_waits_for_the_rest_of_its_delay)
{
        site *s = with_plain_queue(site_new());

        start(s);
        publish_early(s, HOUR, "expired", EXIT);
        CHECK_INT(s->attempts, 0);
        CHECK_INT(count_ready(s, EXIT), 1);
        check_next_attempt(s, HOUR, 1);
        stop(s);
        check_queues(s, 0, 0);
        CHECK_INT(count_ready(s, EXIT), 0);
        site_free(s);
}

static int handle_batch(cel_ctx *ctx, const cel_notification *const *events, unsigned n, void *arg)
{
        (void)ctx;
        (void)events;
        ((site *)arg)->attempts += n;
        return CEL_HANDLED;
}

static int listen_to_pairs(cel_ctx *ctx, void *arg)
{
        site *s = arg;
        const cel_notification_listener_options options = {.pool = POOL,
                                                           .on_batch = handle_batch,
                                                           .batch_size = 2,
                                                           .batch_timeout_ms = SECOND,
                                                           .arg = s};
        cel_notification_listener *listener;

        CHECK_INT(cel_notification_listener_open(ctx, s->transport, &options, &listener), 0);
        cel_await(ctx, cel_stop_future(ctx), NULL);
        return cel_notification_listener_close(ctx, listener);
}

TEST(only_the_early_event_of_a_batch_waits_again)
{
        static const char other[] = "{\"event_type\": \"x\", \"priority\": \"INFO\", \"_unique_id\": \"v\"}";
        site *s = site_new();

        s->worker = fixture_spawn(&s->f, "listener", listen_to_pairs, s);
        publish(s, 1);
        s->message.body = other;
        s->message.body_bytes = strlen(other);
        publish_early(s, HOUR, "expired", EXIT);
        CHECK_INT(s->attempts, 1);
        CHECK_INT(count_ready(s, EXIT), 1);
        fixture_advance_ms(&s->f, HOUR + 1);
        advance_seconds(s, 1);
        CHECK_INT(s->attempts, 2);
        stop(s);
        site_free(s);
}

TEST(an_event_that_is_early_for_another_reason_is_handled_immediately)
{
        static const struct {
                int64_t due_in_ms;
                const char *reason, *last_queue;
        } cases[] = {
                {MINUTE, "expired", EXIT},             /* the clocks differ a little */
                {7 * 24 * HOUR + 1, "expired", EXIT},  /* or by more than the whole delay */
                {HOUR, "maxlen", EXIT},                /* a new delay would push out another message */
                {HOUR, "expired", "celadon.delay.1s"}, /* an operator has moved the message */
                {HOUR, "expired", "celadon.delay.queue.other"}, /* or a handler has forwarded it */
                {HOUR, "expired", "orders"},
        };
        site *s = with_plain_queue(site_new());

        start(s);
        for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                publish_early(s, cases[i].due_in_ms, cases[i].reason, cases[i].last_queue);
                CHECK_INT(s->attempts, i + 1);
        }
        stop(s);
        CHECK(!has_queue(s, EXIT));
        site_free(s);
}

/* --- Delayed retries -------------------------------------------------------------------------- */

TEST(a_delayed_retry_keeps_its_attempt_and_counts_toward_max_attempts)
{
        for (unsigned kind = 0; kind < 4; kind++) {
                site *s = kind & 1 ? with_plain_queue(site_new()) : site_new();
                int64_t attempts;

                s->options.retry_queue = kind & 2 ? CEL_YES : CEL_NO;
                s->options.max_attempts = 3;
                publish(start_retrying(s, MINUTE, 0), 1);
                CHECK_INT(count_ready(s, EXIT), 1);
                CHECK_INT(count_in_log(s, "retried after 60 s: the handler has asked for a later retry"), 1);
                check_next_attempt(s, MINUTE, 2);
                CHECK_STR(s->last_routing_key, s->message.routing_key);
                check_next_attempt(s, MINUTE, 3);
                stop(s);
                check_queues(s, 0, 1);
                CHECK_INT(count_ready(s, EXIT), 0);

                const cel_message *letter = take_first(s, DEAD);
                CHECK_INT(cel_headers_get_int(letter->headers, HEADER_ATTEMPTS, &attempts), 0);
                CHECK_INT(attempts, 3);
                check_header(letter, HEADER_RETRY_AFTER, NULL);
                act(s, remove_message);
                site_free(s);
        }
}

TEST(a_long_retry_returns_to_the_retry_queue_if_its_routing_key_would_change)
{
        static const struct {
                int64_t delay_ms;
                bool has_own_key, has_retry_queue;
                const char *exit_queue;
        } cases[] = {
                {5 * MINUTE, true, true, EXIT ".retry"},
                {5 * MINUTE - 1, true, true, EXIT},
                {HOUR, false, true, EXIT},
                {HOUR, true, false, EXIT},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = cases[i].has_own_key ? site_new() : with_plain_queue(site_new());

                s->options.retry_queue = cases[i].has_retry_queue ? CEL_YES : CEL_NO;
                publish(start_retrying(s, cases[i].delay_ms, 0), 1);
                CHECK_INT(count_ready(s, cases[i].exit_queue), 1);
                s->result = CEL_HANDLED;
                check_next_attempt(s, cases[i].delay_ms, 2);
                CHECK_STR(s->last_routing_key, s->message.routing_key);
                stop(s);
                check_queues(s, 0, 0);
                site_free(s);
        }
}

TEST(a_delayed_retry_continues_the_count_of_earlier_failures)
{
        for (cel_choice retry_queue = CEL_YES; retry_queue <= CEL_NO; retry_queue++) {
                site *s = with_plain_queue(site_new());

                s->options.retry_queue = retry_queue;
                publish(start_retrying(s, MINUTE, 2), 1);
                advance_seconds(s, 1 + 2);
                CHECK_INT(s->last_attempt, 3);
                check_next_attempt(s, MINUTE, 4);
                stop(s);
                site_free(s);
        }
}

TEST(a_delayed_retry_lasts_at_least_a_second_and_frees_its_handler)
{
        site *s = with_plain_queue(site_new());

        s->options.concurrency = 1;
        publish(start_retrying(s, -5, 0), 3);
        CHECK_INT(s->attempts, 3);
        fixture_advance_ms(&s->f, SECOND - 1);
        CHECK_INT(s->attempts, 3);
        s->result = CEL_HANDLED;
        fixture_advance_ms(&s->f, 2);
        CHECK_INT(s->attempts, 6);
        stop(s);
        check_queues(s, 0, 0);
        site_free(s);
}

TEST(an_event_that_cannot_be_delayed_gets_the_usual_backoff)
{
        for (cel_choice retry_queue = CEL_YES; retry_queue <= CEL_NO; retry_queue++) {
                site *s = with_plain_queue(site_new());

                s->options.retry_queue = retry_queue;
                publish(start_retrying(s, INT64_MAX, 0), 1);
                CHECK_INT(count_in_log(s, "WORKER-DELAY-FAILED"), 1);
                advance_seconds(s, 1);
                CHECK_INT(s->last_attempt, 2);
                s->result = CEL_HANDLED;
                advance_seconds(s, 1);
                CHECK_INT(s->attempts, 2);
                advance_seconds(s, 1);
                CHECK_INT(s->last_attempt, 3);
                stop(s);
                check_queues(s, 0, 0);
                site_free(s);
        }
}

TEST(a_retry_during_a_stop_is_delayed_and_a_prioritized_event_keeps_its_priority_in_a_header)
{
        site *s = with_plain_queue(site_new());

        s->sleep_ms = SECOND;
        s->message.has_priority = true;
        s->message.priority = 5;
        publish(start_retrying(s, MINUTE, 0), 1);
        ask_to_stop(s);
        advance_seconds(s, 1);
        CHECK_RESULT(s->worker, 0);
        check_queues(s, 0, 0);
        fixture_advance_ms(&s->f, MINUTE + 1);

        const cel_message *returned = take_first(s, POOL);
        cel_message restored = *returned;
        CHECK(!returned->has_priority);
        CHECK(cel__restore_priority(&restored, HEADER_RETRY_PRIORITY));
        CHECK_INT(restored.priority, 5);
        act(s, remove_message);
        site_free(s);
}

TEST(only_a_delayed_retry_of_this_worker_keeps_its_attempt)
{
        static const struct {
                const char *worker;
                bool has_attempt, has_delay;
                unsigned attempt;
        } cases[] = {{POOL, true, true, 7},
                     {"other", true, true, 1},
                     {POOL, false, true, 1},
                     {POOL, true, false, 1}};
        site *s = with_plain_queue(site_new());

        start(s);
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                cel_auto(cel_headers) *headers = NULL;

                CHECK_INT(cel_headers_new(&headers), 0);
                CHECK_INT(cel_headers_set_str(headers, "x-celadon-origin-worker", cases[i].worker), 0);
                if (cases[i].has_attempt)
                        CHECK_INT(cel_headers_set_int(headers, "x-celadon-retry-attempt", 7), 0);
                if (cases[i].has_delay)
                        CHECK_INT(cel_headers_set_int(headers, "x-celadon-retry-after", SECOND), 0);
                s->message.headers = headers;
                publish(s, 1);
                CHECK_INT(s->last_attempt, cases[i].attempt);
        }
        stop(s);
        site_free(s);
}

TEST(a_stale_event_is_not_delayed_because_the_broker_redelivers_it)
{
        site *s = with_plain_queue(site_new_scripted());

        s->options.retry_queue = CEL_NO;
        s->sleep_ms = SECOND;
        redeliver(start_retrying(s, MINUTE, 0), 0, 1);
        s->scripted->incarnation++;
        advance_seconds(s, 5);
        CHECK_INT(s->attempts, 1);
        CHECK_INT(s->scripted->published_n, 0);
        CHECK_INT(count_in_log(s, "WORKER-DELAY-FAILED"), 0);
        stop(s);
        site_free(s);
}

TEST(without_a_confirm_only_the_publish_is_repeated_until_a_stop)
{
        for (unsigned stops = 0; stops < 2; stops++) {
                site *s = with_plain_queue(site_new_scripted());

                s->options.retry_queue = CEL_NO;
                s->options.max_attempts = 2;
                start_retrying(s, HOUR, 0);
                for (unsigned i = 0; i < 6; i++)
                        s->scripted->outcomes[i] = i % 2 ? CEL_EUNKNOWN : CEL_ETIMEDOUT;
                redeliver(s, 0, 1);
                advance_seconds(s, 5);
                CHECK_INT(count_in_log(s, "stays unacknowledged until the broker confirms"), 6);
                advance_seconds(s, stops ? 0 : 1);
                stop(s);
                CHECK_INT(s->attempts, 1);
                CHECK_STR(s->scripted->settled, stops ? "q" : "a");
                site_free(s);
        }
}

/* An alarm may last until this worker has drained its queue. */
TEST(without_a_confirm_the_event_is_retried_in_place_when_it_is_due)
{
        site *s = with_plain_queue(site_new_scripted());

        s->options.retry_queue = CEL_NO;
        start_retrying(s, 5 * SECOND, 0);
        for (unsigned i = 0; i < BUS_MESSAGES_MAX; i++)
                s->scripted->outcomes[i] = CEL_ETIMEDOUT;
        redeliver(s, 0, 1);
        s->result = CEL_HANDLED;
        advance_seconds(s, 5);
        CHECK_INT(s->attempts, 1);
        advance_seconds(s, 1);
        CHECK_INT(s->attempts, 2);
        stop(s);
        CHECK_STR(s->scripted->settled, "a");
        site_free(s);
}

static int listen_until_stop(cel_ctx *ctx, void *arg)
{
        site *s = arg;
        cel_notification_listener *listener;

        CHECK_INT(cel_notification_listener_open(
                          ctx, s->transport,
                          &(cel_notification_listener_options){.on_notification = retry_later, .arg = s},
                          &listener),
                  0);
        cel_await(ctx, cel_stop_future(ctx), NULL);
        return cel_notification_listener_close(ctx, listener);
}

TEST(a_listener_without_allow_requeue_requeues_a_delayed_retry)
{
        site *s = site_new_scripted();

        plain_failures = 0;
        s->result = CEL_EIO;
        s->worker = fixture_spawn(&s->f, "listener", listen_until_stop, s);
        bus_deliver(s->scripted, 0, EVENT, NULL);
        CHECK_STR(s->scripted->settled, "q");
        stop(s);
        site_free(s);
}
