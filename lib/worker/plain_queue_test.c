/* SPDX-License-Identifier: Apache-2.0
 *
 * The bindings and consumers of a worker's plain queue. tests/functional/test_worker_queues.py has the cases that need RabbitMQ. */
#include "worker/test_worker.h"

#include <string.h>

static void publish_with_key(site *s, const char *key, int expected)
{
        s->message.exchange = s->options.exchange;
        s->message.routing_key = key;
        CHECK_RESULT(fixture_spawn(&s->f, "actor", publish_message, s), expected);
}

TEST(keys_bind_the_queue_in_memory_and_a_removed_key_reaches_no_handler)
{
        static const char *const exchanges[] = {"missing", "openstack"};

        for (size_t i = 0; i < sizeof(exchanges) / sizeof(exchanges[0]); i++) {
                site *s = with_plain_queue(site_new());

                s->options.quorum = true;
                s->options.exchange = exchanges[i];
                s->options.keys = (const char *const[]){"order.*", "refund", NULL};
                start(s);
                publish_with_key(s, "order.paid", 0);
                CHECK_STR(s->last_routing_key, "order.paid");
                publish_with_key(s, "other", CEL_EUNROUTABLE);
                cancel_worker(s);

                s->options.keys = (const char *const[]){"other", NULL};
                s->options.declare = CEL_NO;
                start(s);
                publish_with_key(s, "other", 0);
                publish_with_key(s, "refund", 0);
                CHECK_INT(s->attempts, 2);
                stop(s);
                site_free(s);
        }
}

TEST(invalid_bindings_fail_the_start_before_any_declaration)
{
        static const char *too_many[1025 + 1];
        char too_long[256 + 1] = "";
        site *s = with_plain_queue(site_new());

        memset(too_long, 'a', sizeof(too_long) - 1);
        for (unsigned i = 0; i < 1025; i++)
                too_many[i] = "key";
        const char *const valid[] = {"key", NULL}, *const long_key[] = {"key", too_long, NULL};
        const struct {
                const char *exchange;
                const char *const *keys;
        } cases[] = {{NULL, valid},       {"", valid},        {too_long, valid}, {"shop", NULL},
                     {"shop", valid + 1}, {"shop", long_key}, {"shop", too_many}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                s->options.exchange = cases[i].exchange;
                s->options.keys = cases[i].keys;
                start(s);
                CHECK_RESULT(s->worker, CEL_EINVAL);
                CHECK(!has_queue(s, POOL));
        }
        site_free(s);
}

static void check_key_warning(site *s, const char *key, const char *advice)
{
        const char *const keys[] = {"refund", key, NULL};

        s->options.exchange = "openstack";
        s->options.keys = s->options.queue ? keys : NULL;
        s->options.topics = s->options.pool ? keys : NULL;
        s->log_filter = "WORKER-BINDING-KEY";
        start(s);
        CHECK_INT(count_in_log(s, "WORKER-BINDING-KEY"), advice != NULL);
        CHECK(!advice || strstr(s->log, advice));
        stop(s);
        site_free(s);
}

TEST(a_key_or_topic_that_probably_matches_no_event_causes_a_warning)
{
        static const struct {
                const char *wrong, *advice, *right;
        } cases[] = {{"order?", "whole word", "order.*"},
                     {"#paid", "whole word", "#.paid"},
                     {".*", "match everything", "#"},
                     {"sensors/+/heat", "MQTT", "image/svg+xml"},
                     {"paid,sent", "a comma", "paid"},
                     {"paid, sent", "a comma", "Shop.Order, Shop"},
                     {"Order.#, Refund.#", "a comma", "*.*"},
                     {"order.paid order.sent", "a space", "us.New York.#"},
                     {" Order", "a space", "Order"},
                     {"order ", "a space", "order"},
                     {"order.paid\n", "line break", "order.paid"}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                check_key_warning(with_plain_queue(site_new()), cases[i].wrong, cases[i].advice);
                check_key_warning(with_plain_queue(site_new()), cases[i].right, NULL);
        }
        check_key_warning(site_new(), "notifications,audit", "a comma");
}

TEST(a_star_inside_a_word_fails_the_start_before_any_declaration)
{
        static const char *const wrong[] = {"order*", "*paid", "order.**", "a.b*c.d", "Order.*, Refund.*"};

        for (size_t i = 0; i < 2 * sizeof(wrong) / sizeof(wrong[0]); i++) {
                const char *const keys[] = {"refund.*", wrong[i / 2], NULL};
                site *s = i % 2 ? site_new() : with_plain_queue(site_new());

                s->options.exchange = "openstack";
                s->options.keys = s->options.queue ? keys : NULL;
                s->options.topics = s->options.pool ? keys : NULL;
                start(s);
                CHECK_RESULT(s->worker, CEL_EINVAL);
                CHECK(strstr(s->log, wrong[i / 2]));
                CHECK(!has_queue(s, POOL) && !has_queue(s, DEAD));
                site_free(s);
        }
}

TEST(a_missing_queue_is_a_stall_until_the_queue_is_found_again)
{
        static const struct {
                int inspect_error;
                unsigned stalls, resumes;
        } steps[] = {{CEL_ECLOSED, 0, 0}, {CEL_ENOTFOUND, 1, 0}, {CEL_ECLOSED, 1, 0}, {0, 1, 1}};
        site *s = with_plain_queue(site_new_scripted());

        start(s);
        for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
                s->scripted->away = steps[i].inspect_error != 0;
                s->scripted->inspect_error = steps[i].inspect_error;
                advance_seconds(s, 6);
                CHECK_INT(count_in_log(s, "WORKER-STALLED"), steps[i].stalls);
                CHECK_INT(count_in_log(s, "WORKER-RESUMED"), steps[i].resumes);
        }
        stop(s);
        site_free(s);
}

TEST(only_a_timeout_above_30_minutes_overrides_the_consumer_timeout)
{
        for (unsigned excess_ms = 0; excess_ms <= 1; excess_ms++) {
                site *s = with_plain_queue(site_new_scripted());

                s->options.attempt_ms = 30 * 60 * SECOND + excess_ms;
                start(s);
                for (unsigned i = 0; i < 2; i++)
                        CHECK_INT(s->scripted->subscriptions[i].options.long_consumer_timeout, excess_ms);
                stop(s);
                site_free(s);
        }
}
