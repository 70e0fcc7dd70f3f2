/* SPDX-License-Identifier: Apache-2.0
 *
 * Offers, with a binding whose attempts the test ends. A step without fixture_settle() plays a thread that is ahead of the loop. */
#include "base/delay_format.h"
#include "worker/test_worker.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RETRIES, SOURCE }; /* the subscriptions of the scripted bus */
enum { EVENTS_MAX = 200, PREFETCH = 100 };

/* An event's body is its number. */
typedef struct event {
        bool is_offered, is_claimed, is_running, may_claim;
        unsigned attempts, successes, rejections;
        cel_future *result; /* owned; of the last attempt */
} event;

typedef struct binding {
        site *site;
        unsigned concurrency;
        cel_worker_binding options;
        cel_notification_listener *listener;
        cel_task *closing;
        bool lacks_memory;
        unsigned published_n, running_n;
        event events[EVENTS_MAX];
        char begun[8 * EVENTS_MAX]; /* the numbers of the attempts' events, each with a space behind it */
} binding;

/* --- The binding ------------------------------------------------------------------------------ */

static event *event_of(binding *b, const cel_notification *notification)
{
        char digits[8];

        snprintf(digits, sizeof(digits), "%.*s", (int)notification->text_bytes, notification->text);
        return &b->events[strtoul(digits, NULL, 10)];
}

static void begin_attempt(binding *b, event *e)
{
        const size_t used = strlen(b->begun);

        CHECK(!e->is_running && e->successes == 0);
        CHECK(++b->running_n <= b->concurrency);
        snprintf(b->begun + used, sizeof(b->begun) - used, "%d ", (int)(e - b->events));
        cel_future_unref(e->result);
        CHECK_INT(cel_future_new(&e->result), 0);
        e->is_running = true;
        e->attempts++;
}

static void claim_offer(binding *b, event *e)
{
        e->is_offered = false;
        e->is_claimed = e->may_claim = true;
        begin_attempt(b, e);
}

static void *on_offer(const cel_notification *notification, void *arg)
{
        binding *b = arg;
        event *e = event_of(b, notification);

        CHECK(!e->is_offered && e->attempts == 0);
        for (const event *earlier = b->events; earlier < e; earlier++)
                CHECK(earlier->is_offered || earlier->attempts > 0); /* or else a claim could overtake it */
        e->is_offered = !b->lacks_memory;
        return e->is_offered ? e : NULL;
}

static bool is_claimed(void *offer)
{
        return ((event *)offer)->is_claimed;
}

static void on_deliver(void *offer, void *arg)
{
        if (!is_claimed(offer))
                claim_offer(arg, offer);
}

static bool on_withdraw(void *offer, void *arg)
{
        (void)arg;
        ((event *)offer)->is_offered = false;
        return !is_claimed(offer);
}

static int on_notification(cel_ctx *ctx, const cel_notification *notification, void *arg)
{
        event *e = event_of(arg, notification);
        void *offer;
        const bool may_claim = cel_worker_may_claim(notification, &offer);

        CHECK(!e->is_offered && offer == (e->is_claimed ? e : NULL));
        e->is_claimed = false;
        e->may_claim = may_claim;
        if (!offer)
                begin_attempt(arg, e);
        return cel_await(ctx, e->result, NULL);
}

static int open_listener(cel_ctx *ctx, void *arg)
{
        binding *b = arg;
        const cel_notification_listener_options options = {
                .queues = &(cel_queue){.name = POOL, .durable = true},
                .queues_n = 1,
                .queues_unchecked = true,
                .concurrency = b->concurrency,
                .on_notification = on_notification,
                .arg = b};
        int r = cel_worker_listener_open(ctx, b->site->transport, &options, &b->options, &b->listener);

        if (r >= 0)
                cel_worker_enable_offers(b->listener, &(cel_worker_offers){.offer = on_offer,
                                                                           .is_claimed = is_claimed,
                                                                           .deliver = on_deliver,
                                                                           .withdraw = on_withdraw});
        return r;
}

static int close_listener(cel_ctx *ctx, void *arg)
{
        return cel_notification_listener_close(ctx, ((binding *)arg)->listener);
}

/* --- Steps ------------------------------------------------------------------------------------ */

static binding *binding_open_with(site *s, unsigned concurrency, cel_worker_binding options)
{
        binding *b = calloc(1, sizeof(*b));

        CHECK(b);
        b->site = with_plain_queue(s);
        b->concurrency = concurrency;
        b->options = options;
        b->options.attempt_ms = 20 * SECOND;
        CHECK_RESULT(fixture_spawn(&s->f, "open", open_listener, b), 0);
        return b;
}

static binding *binding_open(site *s, unsigned concurrency)
{
        return binding_open_with(s, concurrency,
                                 (cel_worker_binding){.retry_queue = true, .prefetch = PREFETCH});
}

/* Spaces fill the body up to `bytes`. */
static void add_event(binding *b, int bytes)
{
        static char body[128 * 1024];
        site *s = b->site;

        s->message.body = body;
        s->message.body_bytes = (size_t)snprintf(body, sizeof(body), "%-*u", bytes, b->published_n++);
        if (s->scripted) {
                bus_deliver(s->scripted, SOURCE, body, NULL);
                return;
        }
        /* publish() would exceed the fixture's number of tasks. */
        CHECK_INT(cel__task_spawn(s->f.scope, "publisher", publish_message, s, NULL), 0);
        fixture_settle(&s->f);
}

static void add_events(binding *b, unsigned n)
{
        while (n-- > 0)
                add_event(b, 0);
}

static unsigned count_offers(const binding *b)
{
        unsigned n = 0;

        for (unsigned i = 0; i < EVENTS_MAX; i++)
                n += b->events[i].is_offered;
        return n;
}

static void end_attempt(binding *b, unsigned number, int result)
{
        event *e = &b->events[number];

        CHECK(e->is_running);
        e->is_running = false;
        e->successes += result == CEL_HANDLED;
        e->rejections += result == CEL_REJECT;
        b->running_n--;
        cel_future_complete(e->result, result, NULL);
}

/* Returns whether the successful attempt has claimed an offer. */
static bool succeed_and_claim(binding *b, unsigned number)
{
        end_attempt(b, number, CEL_HANDLED);
        for (unsigned i = 0; b->events[number].may_claim && i < EVENTS_MAX; i++)
                if (b->events[i].is_offered) {
                        claim_offer(b, &b->events[i]);
                        return true;
                }
        return false;
}

static void settle(binding *b)
{
        fixture_settle(&b->site->f);
}

static void begin_to_close(binding *b)
{
        b->closing = b->closing ? b->closing : fixture_spawn(&b->site->f, "close", close_listener, b);
}

/* The running attempts succeed. */
static void binding_close(binding *b)
{
        begin_to_close(b);
        for (unsigned i = 0; i < EVENTS_MAX; i++)
                if (b->events[i].is_running)
                        CHECK(!succeed_and_claim(b, i));
        settle(b);
        CHECK_RESULT(b->closing, 0);
}

static void binding_free(binding *b)
{
        binding_close(b);
        for (unsigned i = 0; i < EVENTS_MAX; i++) {
                CHECK(!b->events[i].is_offered && !b->events[i].is_claimed);
                cel_future_unref(b->events[i].result);
        }
        site_free(b->site);
        free(b);
}

/* --- Claims ----------------------------------------------------------------------------------- */

TEST(claimed_events_are_acknowledged_only_after_their_own_success_and_add_no_task)
{
        binding *b = binding_open(site_new_scripted(), 2);

        add_events(b, 6);
        CHECK_INT(count_offers(b), 4);
        CHECK(succeed_and_claim(b, 1) && succeed_and_claim(b, 2) && succeed_and_claim(b, 3));
        settle(b);
        CHECK_STR(b->site->scripted->settled, "-aaa--");
        CHECK_STR(b->begun, "0 1 2 3 4 ");
        CHECK_INT(cel_notification_listener_running(b->listener), 2);
        binding_free(b);
}

TEST(a_long_claimed_event_delays_no_acknowledgement_of_another_handler)
{
        binding *b = binding_open(site_new_scripted(), 2);

        add_events(b, 6);
        CHECK(succeed_and_claim(b, 1));
        CHECK(succeed_and_claim(b, 0) && succeed_and_claim(b, 3) && succeed_and_claim(b, 4));
        settle(b);
        CHECK_STR(b->site->scripted->settled, "aa-aa-");
        binding_free(b);
}

TEST(a_handler_that_claims_nothing_gets_the_oldest_offer)
{
        binding *b = binding_open(site_new_scripted(), 2);

        add_events(b, 5);
        end_attempt(b, 0, CEL_HANDLED);
        end_attempt(b, 1, CEL_HANDLED);
        settle(b);
        CHECK_STR(b->begun, "0 1 2 3 ");
        CHECK_STR(b->site->scripted->settled, "aa---");
        CHECK_INT(count_offers(b), 1);
        binding_free(b);
}

TEST(a_claimed_event_that_fails_or_is_rejected_gets_its_copy)
{
        binding *b = binding_open(site_new(), 2);

        add_events(b, 4);
        CHECK(succeed_and_claim(b, 0) && succeed_and_claim(b, 1));
        end_attempt(b, 2, CEL_REQUEUE);
        end_attempt(b, 3, CEL_REJECT);
        settle(b);
        binding_close(b);
        check_queues(b->site, 0, 1);
        CHECK_INT(count_ready(b->site, RETRY), 1);
        binding_free(b);
}

/* --- Which events are offered ----------------------------------------------------------------- */

TEST(at_most_64_events_are_offered)
{
        binding *b = binding_open(site_new(), 2);

        add_events(b, PREFETCH);
        CHECK_INT(count_offers(b), 64);
        CHECK(succeed_and_claim(b, 0));
        settle(b);
        CHECK_INT(count_offers(b), 64);
        binding_free(b);
}

TEST(a_worker_with_one_handler_or_without_a_retry_queue_or_without_spare_prefetch_offers_nothing)
{
        static const struct {
                unsigned concurrency;
                cel_worker_binding options;
        } cases[] = {{1, {.retry_queue = true, .prefetch = PREFETCH}},
                     {2, {.prefetch = PREFETCH}},
                     {2, {.retry_queue = true, .prefetch = 2}}};

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                binding *b = binding_open_with(site_new_scripted(), cases[i].concurrency, cases[i].options);
                bus *scripted = b->site->scripted;

                for (char body[] = "0"; *body < '4'; ++*body)
                        bus_deliver(scripted, scripted->subscriptions_n - 1, body, NULL);
                CHECK_INT(b->running_n, cases[i].concurrency);
                CHECK_INT(count_offers(b), 0);
                binding_free(b);
        }
}

static void add_large_event(binding *b)
{
        add_event(b, 64 * 1024 + 1);
}

static void add_delayed_event(binding *b)
{
        cel_auto(cel_headers) *headers = NULL;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_int(headers, HEADER_DELAY_DUE, 1), 0);
        b->site->message.headers = headers;
        add_events(b, 1);
        b->site->message.headers = NULL;
}

static void add_redelivered_event(binding *b)
{
        redeliver(b->site, SOURCE, 1);
        b->published_n++;
}

TEST(no_offer_passes_a_large_a_delayed_or_a_redelivered_event)
{
        void (*const add[])(binding *) = {add_large_event, add_delayed_event, add_redelivered_event};

        for (size_t i = 0; i < sizeof(add) / sizeof(add[0]); i++) {
                binding *b =
                        binding_open(add[i] == add_redelivered_event ? site_new_scripted() : site_new(), 2);

                add_events(b, 3);
                add[i](b);
                add_events(b, 2);
                CHECK_INT(count_offers(b), 1);
                CHECK(succeed_and_claim(b, 0) && !succeed_and_claim(b, 2));
                settle(b);
                CHECK_STR(b->begun, "0 1 2 3 ");
                CHECK_INT(count_offers(b), 2);
                binding_free(b);
        }
}

TEST(an_event_without_memory_for_its_offer_begins_as_usual)
{
        binding *b = binding_open(site_new_scripted(), 2);

        b->lacks_memory = true;
        add_events(b, 3);
        CHECK(!succeed_and_claim(b, 0));
        settle(b);
        CHECK_STR(b->begun, "0 1 2 ");
        binding_free(b);
}

/* --- Withdrawals ------------------------------------------------------------------------------ */

TEST(a_stop_requeues_the_offers_and_acknowledges_the_claimed_events)
{
        binding *b = binding_open(site_new_scripted(), 2);

        add_events(b, 6);
        CHECK(succeed_and_claim(b, 0) && succeed_and_claim(b, 2));
        cel_notification_listener_stop(b->listener);
        CHECK_INT(count_offers(b), 0);
        binding_close(b);
        CHECK_STR(b->site->scripted->settled, "aaaaqq");
        binding_free(b);
}

TEST(the_offers_of_a_lost_connection_are_withdrawn_after_the_next_attempt)
{
        for (int claims = 0; claims <= 1; claims++) {
                binding *b = binding_open(site_new_scripted(), 2);

                add_events(b, 5);
                b->site->scripted->incarnation++;
                if (claims)
                        CHECK(succeed_and_claim(b, 0));
                else
                        end_attempt(b, 0, CEL_HANDLED);
                settle(b);
                CHECK_STR(b->begun, claims ? "0 1 2 " : "0 1 ");
                CHECK_STR(b->site->scripted->settled, claims ? "/--//" : "/-///");
                binding_free(b);
        }
}

TEST(a_retry_that_waits_for_a_handler_ends_the_claims_and_claims_nothing_itself)
{
        binding *b = binding_open(site_new_scripted(), 2);

        add_events(b, 6);
        bus_deliver(b->site->scripted, RETRIES, "9", NULL);
        add_events(b, 1);
        CHECK(!succeed_and_claim(b, 0));
        settle(b);
        CHECK_STR(b->begun, "0 1 9 ");
        CHECK(!succeed_and_claim(b, 9));
        settle(b);
        end_attempt(b, 1, CEL_HANDLED);
        settle(b);
        CHECK(succeed_and_claim(b, 2));
        CHECK_STR(b->begun, "0 1 9 2 3 4 ");
        binding_free(b);
}

TEST(nothing_is_claimed_while_an_event_of_a_crash_loop_is_rescued)
{
        binding *b = binding_open(site_new_scripted(), 2);

        add_events(b, 4);
        redeliver(b->site, RETRIES, 15);
        CHECK(!succeed_and_claim(b, 0));
        settle(b);
        CHECK_STR(b->begun, "0 1 ");
        advance_seconds(b->site, 1);
        CHECK_STR(b->begun, "0 1 2 ");
        binding_free(b);
}

/* --- A ledger --------------------------------------------------------------------------------- */

static void end_random_attempt(binding *b, fixture_random *random)
{
        unsigned number = 0;

        for (unsigned skipped = fixture_random_below(random, b->running_n);; number++)
                if (b->events[number].is_running && skipped-- == 0)
                        break;
        const unsigned draw = fixture_random_below(random, 40);

        if (draw < 30)
                succeed_and_claim(b, number);
        else
                end_attempt(b, number, draw < 36 ? CEL_HANDLED : draw < 39 ? CEL_REQUEUE : CEL_REJECT);
}

static void take_random_step(binding *b, fixture_random *random)
{
        const unsigned draw = fixture_random_below(random, 100);

        if (draw < 30 && b->published_n < EVENTS_MAX)
                add_event(b, draw == 0 ? 20 * 1024 : 0);
        else if (draw < 85 && b->running_n > 0 && b->published_n > 20)
                end_random_attempt(b, random);
        else if (draw < 97)
                settle(b);
        else
                fixture_advance_ms(&b->site->f, 700);
}

TEST(random_claims_failures_and_a_stop_keep_the_concurrency_and_settle_each_event_once)
{
        fixture_random random = fixture_random_new();

        for (unsigned round = 0; round < 20; round++) {
                binding *b = binding_open(site_new(), 2 + fixture_random_below(&random, 4));
                unsigned successes = 0, rejections = 0;

                add_events(b, fixture_random_below(&random, PREFETCH));
                for (unsigned steps = fixture_random_below(&random, 400); steps > 0; steps--)
                        take_random_step(b, &random);
                cel_notification_listener_stop(b->listener);
                binding_close(b);
                for (unsigned i = 0; i < EVENTS_MAX; i++) {
                        successes += b->events[i].successes;
                        rejections += b->events[i].rejections;
                }
                CHECK_INT(count_ready(b->site, DEAD), rejections);
                CHECK_INT(count_ready(b->site, POOL) + count_ready(b->site, RETRY),
                          b->published_n - successes - rejections);
                binding_free(b);
        }
}
