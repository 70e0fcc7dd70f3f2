/* SPDX-License-Identifier: Apache-2.0
 *
 * The worker's goals, with random events, outages, restarts and clock jumps: every good event is handled, and every bad event is kept. Bad
 * events hardly delay good events, and an outage gets a limited number of calls. */
#include "worker/test_worker.h"

#include <stdio.h>
#include <string.h>

/* --- No loss ---------------------------------------------------------------------------------- */

enum { ROUNDS = 6, EVENTS = 120, ATTEMPT_MS = 2000, STEP_MS = 250, PATIENCE_S = 3600 };
enum { RESTARTS_MAX = 10 }; /* fewer than the deliveries that make a dead letter */

typedef enum event_kind { GOOD, FLAKY, REJECTED, FAILING, HANGING, KINDS_N } event_kind;

typedef struct ledger {
        site *site;             /* borrowed */
        fixture_random *random; /* borrowed */
        event_kind kinds[EVENTS];
        unsigned finished[EVENTS]; /* how often each event was handled or rejected */
        unsigned of_kind[KINDS_N];
        unsigned running;
        bool has_outage, is_repaired;
} ledger;

static int result_for(const ledger *l, event_kind kind, unsigned attempt)
{
        if (l->has_outage || kind == FAILING || (kind == FLAKY && attempt < 3))
                return CEL_EIO;
        return kind == REJECTED ? CEL_REJECT : CEL_HANDLED;
}

static int handle_by_kind(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        ledger *l = arg;
        const json_int_t number = json_integer_value(json_object_get(event->message, "payload"));
        const event_kind kind = l->is_repaired ? GOOD : l->kinds[number];

        l->running++;
        CHECK(l->running <= l->site->options.concurrency);
        int r = cel_sleep_ms(ctx, kind == HANGING ? INT32_MAX : fixture_random_below(l->random, 400));
        l->running--;
        if (r >= 0)
                r = result_for(l, kind, event->attempt);
        l->finished[number] += r >= 0;
        return r;
}

static int publish_events(cel_ctx *ctx, void *arg)
{
        ledger *l = arg;

        for (unsigned i = 0; i < EVENTS; i++) {
                char body[100];

                snprintf(body, sizeof(body),
                         "{\"event_type\": \"x\", \"_unique_id\": \"%u\", \"payload\": %u}", i, i);
                const cel_message message = {.routing_key = POOL, .body = body, .body_bytes = strlen(body)};
                CHECK_INT(cel_publish(ctx, l->site->transport, &message, CEL_PUBLISH_MANDATORY), 0);
                cel_sleep_ms(ctx, fixture_random_below(l->random, 500));
        }
        return 0;
}

static void choose_events(ledger *l)
{
        const unsigned good_percent = fixture_random_below(l->random, 90);

        for (unsigned i = 0; i < EVENTS; i++) {
                bool is_good = fixture_random_below(l->random, 100) < good_percent;

                l->kinds[i] = is_good ? GOOD : (event_kind)fixture_random_below(l->random, KINDS_N);
                l->of_kind[l->kinds[i]]++;
        }
}

static void disturb_while_publishing(ledger *l)
{
        site *s = l->site;
        cel_task *publisher = fixture_spawn(&s->f, "publisher", publish_events, l);

        for (unsigned restarts = 0; !cel_future_done(cel_task_future(publisher));) {
                unsigned fault = fixture_random_below(l->random, 40);

                if (fault == 0)
                        l->has_outage = !l->has_outage;
                if (fault == 1)
                        s->wall_offset_ms = (int64_t)fixture_random_below(l->random, 200000000) - 100000000;
                if (fault == 2 && restarts++ < RESTARTS_MAX) {
                        cancel_worker(s);
                        start(s);
                }
                fixture_advance_ms(&s->f, STEP_MS);
        }
        l->has_outage = false;
}

/* Wait for all events of the kinds up to `last`. */
static void await_events(ledger *l, event_kind last)
{
        unsigned seconds = 0;

        for (unsigned i = 0; i < EVENTS; i++) {
                while (l->kinds[i] <= last && l->finished[i] == 0) {
                        CHECK(seconds++ < PATIENCE_S);
                        advance_seconds(l->site, 1);
                }
        }
}

static void run_round(fixture_random *random, bool is_pool)
{
        site *s = site_new();
        ledger l = {.site = s, .random = random};

        s->options = (cel_worker_options){.pool = is_pool ? POOL : NULL,
                                          .queue = is_pool ? NULL : POOL,
                                          .retry_queue = is_pool ? CEL_YES : CEL_UNDECIDED,
                                          .concurrency = 2 + fixture_random_below(random, 7),
                                          .attempt_ms = ATTEMPT_MS,
                                          .on_notification = handle_by_kind,
                                          .arg = &l};
        choose_events(&l);
        start(s);
        disturb_while_publishing(&l);
        await_events(&l, REJECTED);
        cancel_worker(s);
        CHECK_INT(count_ready(s, POOL) + count_ready(s, RETRY), l.of_kind[FAILING] + l.of_kind[HANGING]);

        l.is_repaired = true;
        start(s);
        await_events(&l, HANGING);
        stop(s);
        for (unsigned i = 0; i < EVENTS; i++)
                CHECK_INT(l.finished[i], 1);
        check_queues(s, 0, l.of_kind[REJECTED]);
        CHECK_INT(count_ready(s, RETRY), 0);
        site_free(s);
}

TEST(every_good_event_is_handled_and_every_bad_event_is_kept_until_a_repair)
{
        fixture_random random = fixture_random_new();

        cel_log_set_level(CEL_LOG_ERROR);
        for (unsigned round = 0; round < ROUNDS; round++)
                run_round(&random, round % 2 == 1);
        cel_log_set_level(CEL_LOG_INFO);
}

/* --- Delays and calls ------------------------------------------------------------------------- */

enum { CALL_MS = 5, BACKLOG = 2000, BOTH_BUDGETS = 1000 + 16, OUTAGE_S = 60 };

/* A backlog of BACKLOG events. A body is "good", "bad", or "flaky" for an event that fails once. */
typedef struct backlog {
        site *site; /* owned */
        fixture_random random;
        unsigned bad_in_a_row, bad_percent; /* at the beginning; of the remaining events */
        int64_t call_ms;
        unsigned good_events, handled, failed_calls;
} backlog;

static int handle_by_body(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        backlog *b = arg;
        const bool fails = *event->text == 'b' || (*event->text == 'f' && event->attempt == 1);

        cel_sleep_ms(ctx, b->call_ms);
        b->failed_calls += fails;
        b->handled += !fails;
        return fails ? CEL_EIO : CEL_HANDLED;
}

static void set_body(site *s, const char *body)
{
        s->message.body = body;
        s->message.body_bytes = strlen(body);
}

static int publish_backlog(cel_ctx *ctx, void *arg)
{
        backlog *b = arg;

        for (unsigned i = 0; i < BACKLOG; i++) {
                bool is_good = i >= b->bad_in_a_row &&
                               fixture_random_below(&b->random, 100) >= b->bad_percent;

                b->good_events += is_good;
                set_body(b->site, is_good ? "good" : "bad");
                CHECK_INT(publish_message(ctx, b->site), 0);
        }
        return 0;
}

static site *start_with_backlog(backlog *b)
{
        site *s = b->site = with_plain_queue(site_new());

        s->options.concurrency = 3 + fixture_random_below(&b->random, 6);
        s->options.on_notification = handle_by_body;
        s->options.arg = b;
        s->log_filter = "WORKER-STALLED";
        start(s);
        CHECK_RESULT(fixture_spawn(&s->f, "publisher", publish_backlog, b), 0);
        return s;
}

static void finish_backlog(const backlog *b, unsigned published)
{
        site *s = b->site;

        cancel_worker(s);
        CHECK_INT(count_ready(s, POOL) + count_ready(s, RETRY), published - b->handled);
        CHECK_STR(s->log, "");
        site_free(s);
}

static void advance_calls(site *s, unsigned calls)
{
        while (calls-- > 0)
                fixture_advance_ms(&s->f, CALL_MS);
}

TEST(bad_events_within_the_budget_delay_good_events_and_a_lone_retry_by_at_most_a_second)
{
        backlog b = {.random = fixture_random_new(), .call_ms = CALL_MS};

        b.bad_in_a_row = 100 + fixture_random_below(&b.random, 800);
        b.bad_percent = fixture_random_below(&b.random, 71);
        site *s = start_with_backlog(&b);
        advance_calls(s, BACKLOG / s->options.concurrency + SECOND / CALL_MS);
        CHECK_INT(b.handled, b.good_events);

        advance_seconds(s, 2);
        set_body(s, "flaky");
        publish(s, 1);
        advance_calls(s, 2 + SECOND / CALL_MS);
        CHECK_INT(b.handled, b.good_events + 1);
        finish_backlog(&b, BACKLOG + 1);
}

/* The good events are the events that the handler ignores. */
TEST(beyond_the_budgets_an_outage_gets_one_call_a_second_for_each_prefetch_slot)
{
        backlog b = {.random = fixture_random_new()};

        b.bad_percent = 100 - fixture_random_below(&b.random, 8);
        site *s = start_with_backlog(&b);
        const unsigned slots = s->options.concurrency + s->options.concurrency / 2;

        for (unsigned second = 1; second <= OUTAGE_S; second++) {
                CHECK(b.failed_calls <= BOTH_BUDGETS + 4 * b.handled + slots * second);
                advance_seconds(s, 1);
        }
        CHECK(b.failed_calls > OUTAGE_S);
        finish_backlog(&b, BACKLOG);
}
