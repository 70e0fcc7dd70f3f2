/* SPDX-License-Identifier: Apache-2.0
 *
 * The events of a key that is still bound, but that the worker's keys no longer list. */
#include "wire/copy_format.h"
#include "worker/test_worker.h"

enum { WAIT_S = 5 * 60, BACKOFF_S = 30 };

static const char *const old_keys[] = {"created", NULL}, *const new_keys[] = {"paid", NULL};

static void restart(site *s, const char *const *keys)
{
        cancel_worker(s);
        s->options.keys = keys;
        start(s);
}

/* The worker runs with the new keys. */
static site *remove_key(site *s, const char *exchange)
{
        with_plain_queue(s);
        s->options.exchange = s->message.exchange = exchange;
        s->options.keys = old_keys;
        s->message.routing_key = *old_keys;
        start(s);
        restart(s, new_keys);
        return s;
}

static void finish_with(site *s, unsigned attempts, unsigned retries, unsigned dead)
{
        stop(s);
        CHECK_INT(s->attempts, attempts);
        check_queues(s, 0, dead);
        CHECK_INT(has_queue(s, RETRY) ? count_ready(s, RETRY) : 0, retries);
        site_free(s);
}

TEST(an_unlisted_event_waits_five_minutes_in_the_retry_queue_and_then_is_a_dead_letter)
{
        site *s = remove_key(site_new(), "shop");

        publish(s, 5);
        s->message.routing_key = *new_keys;
        publish(s, 1);
        CHECK_INT(s->attempts, 1);
        advance_seconds(s, WAIT_S - 1);
        CHECK_INT(count_ready(s, DEAD), 0);
        advance_seconds(s, 1);
        CHECK_INT(count_ready(s, DEAD), 5);
        CHECK_INT(count_in_log(s, "WORKER-BINDING-KEY"), 1);

        const cel_message *letter = take_first(s, DEAD);

        check_header(letter, HEADER_ORIGIN_ROUTING_KEY, *old_keys);
        check_header(letter, HEADER_ATTEMPTS, NULL);
        act(s, remove_message);
        finish_with(s, 1, 0, 4);
}

TEST(an_unlisted_event_is_copied_only_once_in_30_seconds)
{
        for (unsigned rounds = 0; rounds <= 1; rounds++) {
                site *s = remove_key(site_new(), "shop");
                int64_t since_ms, due_ms;

                publish(s, 1);
                advance_seconds(s, (rounds + 1) * BACKOFF_S - 1);
                stop(s);
                const cel_headers *headers = take_first(s, RETRY)->headers;

                CHECK_INT(cel_headers_get_int(headers, HEADER_UNLISTED_SINCE, &since_ms), 0);
                CHECK_INT(cel_headers_get_int(headers, HEADER_RETRY_DUE, &due_ms), 0);
                CHECK_INT(due_ms - since_ms, rounds * BACKOFF_S * SECOND);
                act(s, remove_message);
                finish_with(s, 0, 0, 0);
        }
}

TEST(a_replica_that_lists_the_key_begins_the_first_attempt)
{
        site *s = remove_key(site_new(), "shop");

        publish(s, 3);
        advance_seconds(s, 2 * BACKOFF_S);
        restart(s, old_keys);
        advance_seconds(s, 1);
        CHECK_INT(s->last_attempt, 1);
        CHECK_STR(s->last_routing_key, *old_keys);
        finish_with(s, 3, 0, 0);
}

TEST(a_clock_that_was_a_day_ahead_does_not_extend_the_wait)
{
        site *s = remove_key(site_new(), "shop");

        s->wall_offset_ms = 24 * 60 * 60 * SECOND;
        publish(s, 1);
        s->wall_offset_ms = 0;
        advance_seconds(s, WAIT_S + 2 * BACKOFF_S);
        finish_with(s, 0, 0, 1);
}

TEST(without_a_retry_queue_an_unlisted_event_is_a_dead_letter_immediately)
{
        site *s = site_new();

        s->options.concurrency = 1;
        publish(remove_key(s, "shop"), 1);
        finish_with(s, 0, 0, 1);
}

TEST(the_retry_of_an_event_that_was_listed_is_not_judged_again)
{
        site *s = site_new();

        s->options.concurrency = 2;
        restart(remove_key(s, "shop"), old_keys);
        s->result = CEL_EIO;
        publish(s, 1);
        s->result = CEL_HANDLED;
        restart(s, new_keys);
        advance_seconds(s, 1);
        finish_with(s, 2, 0, 0);
}

TEST(only_the_events_of_the_workers_topic_or_direct_exchange_are_judged)
{
        static const struct {
                cel_queue exchange;
                bool is_judged;
        } cases[] = {{{.exchange = "shop", .durable = true}, true},
                     {{.exchange = "shop", .auto_delete = true}, true},
                     {{.exchange = "amq.topic", .exchange_passive = true}, true},
                     {{.exchange = "amq.direct", .exchange_passive = true}, true},
                     {{.exchange = "amq.fanout", .exchange_passive = true}, false},
                     {{.exchange = "shop", .fanout = true}, false}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                site *s = site_new();

                s->queue = cases[i].exchange;
                act(s, declare_queue);
                publish(remove_key(s, cases[i].exchange.exchange), 1);
                s->message.exchange = "";
                s->message.routing_key = POOL;
                publish(s, 1);
                finish_with(s, 2 - cases[i].is_judged, cases[i].is_judged, 0);
        }
}
