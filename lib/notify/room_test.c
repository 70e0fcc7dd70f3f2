/* SPDX-License-Identifier: Apache-2.0
 *
 * How much memory a listener has for messages. */
#include "base/memory_limit.h"
#include "notify/hooks.h"
#include "notify/listener.h"
#include "notify/test_listener.h"
#include "test.h"
#include "wire/compress.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void pass_seconds(world *w, unsigned n)
{
        while (n-- > 0)
                fixture_advance_ms(&w->f, 1000);
}

TEST(what_there_is_no_room_for_is_given_back_when_it_is_its_turn)
{
        static const char text[] = "{\"event_type\": \"x\", \"_unique_id\": \"\"}";
        world w;

        world_init_with(&w, 1, 2 * strlen(text), true);
        deliver(&w, "", false); /* handled */
        deliver(&w, "", false);
        deliver(&w, "", false); /* no room */
        deliver(&w, "", false); /* no room */
        CHECK_STR(w.settled, "----");
        open_gate(&w);
        CHECK_STR(w.settled, "aaq-");
        CHECK_INT(w.handled, 2);
        deliver(&w, "", true);
        CHECK_STR(w.settled, "aaqqa"); /* it has come again, so the next one may */
        fixture_advance_ms(&w.f, 1000);
        world_fini(&w);
}

TEST(what_goes_back_for_want_of_room_keeps_its_room_and_its_place)
{
        world w;

        for (unsigned in_order = 0; in_order < 2; in_order++) {
                world_init_as(&w, &(cel_notification_listener_options){.concurrency = 1,
                                                                       .bytes_max = 1,
                                                                       .allow_requeue = true,
                                                                       .in_order = in_order});
                deliver(&w, "one", false);
                deliver(&w, "two", false);
                deliver(&w, "six", false);
                open_gate(&w);
                CHECK_STR(w.settled, "aq-");
                deliver(&w, "ten", false);
                CHECK_STR(w.settled, "aq--");
                deliver(&w, "two", true);
                CHECK_STR(w.settled, "aqq-a");
                pass_seconds(&w, in_order ? 3 : 1); /* "six" goes to somebody else */
                CHECK_STR(w.settled, "aqqqa");
                world_fini(&w);
        }
}

/* A message with this id has room beside one with an empty id, and beside no other. */
static const char large[] = "large";

static void world_init_ordered(world *w)
{
        static const char text[] = "{\"event_type\": \"x\", \"_unique_id\": \"\"}";

        world_init_as(w, &(cel_notification_listener_options){.concurrency = 4,
                                                              .bytes_max = 2 * strlen(text) + strlen(large),
                                                              .allow_requeue = true,
                                                              .in_order = true});
}

TEST(with_an_order_what_has_no_room_keeps_its_place_however_long_it_waits)
{
        world w;

        world_init_ordered(&w);
        deliver(&w, "one", false);
        deliver(&w, large, false);
        deliver(&w, "six", false);
        fixture_advance_ms(&w.f, 20 * 60 * 1000);
        CHECK_STR(w.settled, "---");
        CHECK_INT(w.handled, 1);
        open_gate(&w);
        CHECK_STR(w.settled, "aq-");
        world_fini(&w);
}

/* A listener with an order whose large message has gone back for want of room, and is to come again. */
static void world_init_fetching(world *w)
{
        world_init_ordered(w);
        deliver(w, "one", false);
        deliver(w, large, false);
        open_gate(w);
        CHECK_STR(w->settled, "aq");
}

TEST(with_an_order_nothing_overtakes_what_is_on_its_way_back)
{
        world w;

        world_init_fetching(&w);
        w.answer_ms = 10000;
        pass_seconds(&w, 20); /* the network is slow */
        deliver(&w, "", false);
        pass_seconds(&w, 20);
        deliver(&w, "other", true); /* of the same size */
        CHECK_INT(w.handled, 1);
        deliver(&w, large, true);
        CHECK_STR(w.settled_order, "01423");
        world_fini(&w);
}

TEST(with_an_order_nothing_waits_for_a_queue_that_keeps_no_places)
{
        world w;

        world_init_fetching(&w);
        pass_seconds(&w, 3); /* it has gone to the end of the queue */
        w.hold = true;
        deliver(&w, "two", false);
        deliver(&w, large, false);
        fixture_settle(&w.f);
        deliver(&w, "", false);
        fixture_settle(&w.f);
        CHECK_STR(w.settled, "aqaqa");
        world_fini(&w);
}

TEST(what_is_on_its_way_back_overtakes_nothing_on_a_new_channel)
{
        world w;

        world_init_fetching(&w);
        w.incarnation++;
        deliver(&w, "", true);
        deliver(&w, large, true);
        CHECK_STR(w.settled_order, "0123");
        world_fini(&w);
}

TEST(dropped_bodies_are_fetched_by_a_new_channel_once_the_handlers_have_finished)
{
        world w;

        world_init_as(&w, &(cel_notification_listener_options){
                                  .bytes_max = 1, .in_order = true, .resubscribe_for_bodies = true});
        deliver(&w, "one", false);
        deliver(&w, "two", false);
        deliver(&w, "six", false);
        fixture_advance_ms(&w.f, 20 * 60 * 1000);
        cel_notification_backlog backlog = cel_notification_listener_backlog(w.listener);

        CHECK(backlog.messages == 2 && backlog.lacks_memory && !backlog.needs_resubscribe);
        CHECK_INT(w.incarnation, 0);
        open_gate(&w);
        CHECK_INT(w.incarnation, 1);
        CHECK_INT(cel_notification_listener_backlog(w.listener).messages, 0);
        deliver(&w, "two", true);
        deliver(&w, "six", true);
        CHECK_STR(w.settled, "a//aa");
        world_fini(&w);
}

TEST(there_is_room_for_one_message_however_large)
{
        world w;

        world_init_with(&w, 2, 1, true);
        deliver(&w, "", false);
        deliver(&w, "", false); /* waits although a handler is free */
        CHECK_STR(w.settled, "--");
        CHECK_INT(w.handled, 1);
        open_gate(&w);
        CHECK_STR(w.settled, "aq");
        deliver(&w, "", true);
        CHECK_STR(w.settled, "aqa");
        world_fini(&w);
}

/* --- A limit for several ---------------------------------------------------------------------- */

enum { LARGE_BYTES = 60 * 1000, LIMIT_BYTES = 1000 * 1000 };

static int on_invalid(cel_ctx *ctx, const cel_message *message, int error, const char *why, void *arg)
{
        world *w = arg;

        (void)ctx;
        (void)message;
        CHECK_INT(error, CEL_EFULL);
        snprintf(w->seen, sizeof(w->seen), "%s", why);
        return CEL_HANDLED;
}

static void world_init_with_limit(world *w, size_t bytes_max, cel_memory_limit **memory)
{
        CHECK_INT(cel_memory_limit_new(bytes_max, memory), 0);
        world_init_as(w, &(cel_notification_listener_options){.concurrency = 8,
                                                              .allow_requeue = true,
                                                              .parse_on_demand = true,
                                                              .on_invalid = on_invalid,
                                                              .memory = *memory});
}

static void world_fini_with_limit(world *w, cel_memory_limit *memory)
{
        world_fini(w);
        CHECK_INT(cel_memory_limit_bytes(memory), 0);
        cel_memory_limit_free(memory);
}

/* A notification of about `n` bytes, whose payload is a list of 0 and many `value`, each with a comma. */
static const char *make_long(size_t n, const char *value)
{
        static const char start[] = "{\"oslo.version\": \"2.0\", \"oslo.message\": \"{\\\"payload\\\": [0",
                          end[] = "]}\"}";
        static char text[LIMIT_BYTES];
        char *to = stpcpy(text, start);

        while ((size_t)(to - text) + strlen(value) + sizeof(end) <= n)
                to = stpcpy(to, value);
        strcpy(to, end);
        return text;
}

static void deliver_long(world *w, size_t n, const char *value)
{
        const char *text = make_long(n, value);

        deliver_message(w, &(cel_message){.body = text, .body_bytes = strlen(text)});
}

static const char text_value[] = ",\\\"a text of some length, which is more than others have, by far\\\"";

TEST(what_is_too_much_to_be_handled_waits_and_what_is_too_much_to_wait_goes_back)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        for (unsigned i = 0; i < 5; i++)
                deliver_long(&w, LARGE_BYTES, text_value);
        CHECK_INT(w.handled, 1);
        CHECK_INT(cel_memory_limit_given_back(memory), 1);
        CHECK_STR(w.settled, "-----");
        open_gate(&w);
        CHECK_STR(w.settled, "aaaaq");
        world_fini_with_limit(&w, memory);
}

TEST(a_message_that_waits_for_room_does_not_hold_up_those_that_have_it)
{
        /* Handled; waits; has no room; has the room that the one before it needs. */
        static const size_t bytes[] = {90 * 1000, 20 * 1000, 120 * 1000, 100 * 1000};
        char *texts[4];
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        for (unsigned i = 0; i < 4; i++) {
                texts[i] = strdup(make_long(bytes[i], text_value));
                deliver_message(&w, &(cel_message){.body = texts[i], .body_bytes = strlen(texts[i])});
        }
        CHECK_INT(w.handled, 1);
        CHECK_INT(cel_memory_limit_given_back(memory), 1);
        open_gate(&w);
        CHECK_STR(w.settled, "aaqa");
        world_fini_with_limit(&w, memory);
        for (unsigned i = 0; i < 4; i++)
                free(texts[i]);
}

TEST(the_oldest_message_gets_the_memory_of_the_last_body)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        memory->is_measured = true; /* bodies may take the whole pool */
        cel_notification_listener_pause(w.listener);
        for (unsigned i = 0; i < 5; i++)
                deliver_long(&w, LIMIT_BYTES / 10, text_value);
        CHECK_INT(cel_memory_limit_given_back(memory), 0);
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, LIMIT_BYTES / 4,
                         0); /* blocked handlers of another listener */
        cel_notification_listener_resume(w.listener);
        open_gate(&w);
        CHECK_STR(w.settled, "aaaaq");
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, 0, LIMIT_BYTES / 4);
        world_fini_with_limit(&w, memory);
}

TEST(a_message_that_is_fetched_again_keeps_its_body_although_memory_has_filled)
{
        const char *text = make_long(LARGE_BYTES, text_value);
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, LIMIT_BYTES, 0);
        deliver_message(&w, &(cel_message){.body = text, .body_bytes = strlen(text)});
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, 0, LIMIT_BYTES);
        open_gate(&w);
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, LIMIT_BYTES, 0);
        deliver_message(&w, &(cel_message){.body = text, .body_bytes = strlen(text), .redelivered = true});
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, 0, LIMIT_BYTES);
        fixture_settle(&w.f);
        CHECK_STR(w.settled, "qa");
        world_fini_with_limit(&w, memory);
}

TEST(a_listener_that_handles_nothing_has_room_that_others_do_not_get)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, 76 * 1000, &memory);
        deliver(&w, "", false);
        deliver(&w, "", false);
        deliver(&w, "", false);
        CHECK_INT(w.handled, 2);

        cel_notification_listener *first = w.listener;
        CHECK_RESULT(fixture_spawn(&w.f, "opener", open_listener, &w), 0);
        deliver(&w, "", false);
        deliver(&w, "", false);
        CHECK_INT(w.handled, 3);
        open_gate(&w);
        CHECK_STR(w.settled, "aaaaa");
        CHECK_RESULT(fixture_spawn(&w.f, "closer", close_listener, &w), 0);
        w.listener = first;
        world_fini_with_limit(&w, memory);
}

static void take_whole_share(const cel_notification *n)
{
        cel__notification_recharge(n, 0, LIMIT_BYTES * 3 / 5);
}

TEST(only_bodies_of_up_to_4_kib_are_kept_when_handlers_hold_the_whole_share)
{
        cel_memory_limit *memory;
        world w;

        for (unsigned is_larger = 0; is_larger < 2; is_larger++) {
                world_init_with_limit(&w, LIMIT_BYTES, &memory);
                memory->is_measured = true;
                w.look = take_whole_share;
                deliver(&w, "", false);
                w.look = NULL;
                deliver_long(&w, is_larger ? 5000 : 4000, text_value);
                CHECK_INT(w.handled, 1);
                CHECK_INT(cel_memory_limit_given_back(memory), is_larger);
                open_gate(&w);
                world_fini_with_limit(&w, memory);
        }
}

static bool may_grow;

static void ask_for_a_tenth(const cel_notification *n)
{
        may_grow = cel__notification_may_grow(n, LIMIT_BYTES / 10);
}

TEST(only_the_sole_handler_of_a_listener_may_grow_into_the_reserve)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        memory->is_measured = true;
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, LIMIT_BYTES * 3 / 5, 0);
        w.look = ask_for_a_tenth;
        deliver(&w, "", false);
        CHECK(may_grow);
        deliver(&w, "", false);
        CHECK_INT(w.handled, 2);
        CHECK(!may_grow);
        open_gate(&w);
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, 0, LIMIT_BYTES * 3 / 5);
        world_fini_with_limit(&w, memory);
}

static void parse(const cel_notification *n)
{
        const json_t *message;

        CHECK_INT(cel_notification_parse(n, &message), 0);
}

static void parse_and_forget(const cel_notification *n)
{
        parse(n);
        cel_notification_forget(n);
}

TEST(a_message_whose_json_is_forgotten_makes_room_for_others)
{
        cel_memory_limit *memory;
        world w;

        for (unsigned forgets = 0; forgets < 2; forgets++) {
                world_init_with_limit(&w, 2 * LIMIT_BYTES, &memory);
                w.look = forgets ? parse_and_forget : parse;
                for (unsigned i = 0; i < 8; i++)
                        deliver_long(&w, 700, ",1");
                CHECK_INT(w.handled, 8);
                size_t each = cel_memory_limit_bytes(memory) / 8;
                CHECK(forgets ? each < 20 * 1000 : each > 30 * 1000);
                open_gate(&w);
                world_fini_with_limit(&w, memory);
        }
}

static void fail_to_parse(const cel_notification *n)
{
        const json_t *message;

        CHECK_INT(cel_notification_parse(n, &message), CEL_EFULL);
}

TEST(what_would_take_too_much_to_parse_is_handed_over_unparsed)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        open_gate(&w);
        w.look = fail_to_parse;
        deliver_long(&w, LARGE_BYTES, ",1");
        CHECK_INT(w.handled, 1);
        deliver_long(&w, LARGE_BYTES, ",1.5");
        CHECK_INT(w.handled, 2);
        w.seen[0] = '\0';
        deliver_long(&w, 5 * LARGE_BYTES, ",1"); /* its text alone is too much */
        CHECK(strstr(w.seen, " bytes of memory, and the limit for one message is 391384"));
        CHECK_STR(w.settled, "aaa");
        world_fini_with_limit(&w, memory);
}

TEST(a_compressed_message_counts_with_what_it_says)
{
        const char *text = make_long(LARGE_BYTES, text_value);
        const cel_message plain = {.body = text, .body_bytes = strlen(text)};
        cel_auto(cel_headers) *headers = NULL;
        cel_memory_limit *memory;
        cel_message message;
        cel__buf packed;
        world w;

        cel__buf_init(&packed, 2 * LARGE_BYTES);
        CHECK_INT(cel__compress_message(cel__compression_find("gzip"), &plain, &packed, &headers, &message),
                  0);
        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        deliver_message(&w, &message);
        deliver_message(&w, &message);
        CHECK_INT(w.handled, 1);
        /* The waiting message is charged only for its compressed body. */
        CHECK_INT(cel__buf_used(&cel__intake_first(&w.listener->intake)->plain), 0);
        open_gate(&w);
        CHECK_STR(w.settled, "aa");
        world_fini_with_limit(&w, memory);
        cel__buf_fini(&packed);
}

static unsigned measured_n;

static size_t count_measurement(const char *body, size_t n, void *arg, size_t *ret_estimate)
{
        (void)body, (void)n, (void)arg;
        measured_n++;
        *ret_estimate = 0;
        return LIMIT_BYTES / 3;
}

TEST(a_message_that_waits_for_memory_is_measured_again_only_when_its_charge_fits)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        w.listener->hooks.measure_handler = count_measurement;
        memory->is_measured = true;
        measured_n = 0;
        deliver(&w, "", false);
        deliver(&w, "", false);
        for (unsigned i = 0; i < 5; i++) { /* another listener handles small messages */
                cel__memory_hold(memory, CEL__MEMORY_HANDLED, 100, 0);
                cel__memory_hold(memory, CEL__MEMORY_HANDLED, 0, 100);
                fixture_settle(&w.f);
        }
        CHECK_INT(w.handled, 1);
        CHECK_INT(measured_n, 2);
        open_gate(&w);
        CHECK_STR(w.settled, "aa");
        world_fini_with_limit(&w, memory);
}

/* Charge messages for one of many listeners until the limit refuses. Returns the sixteenths of the limit that the messages hold. */
static size_t fill_limit(cel_memory_limit *limit, cel__memory_use use, size_t each)
{
        while (cel__memory_may_grow(limit, use, 1, 0, each, NULL))
                limit->bytes[use] += each;
        return (limit->bytes[use] + 2 * each) * 16 / limit->bytes_max;
}

TEST(waiting_bodies_and_handlers_leave_memory_for_each_other)
{
        enum { BODY_BYTES = 20 * 1000 };
        cel_memory_limit bodies_first = {.bytes_max = 16 << 20}, handlers_first = bodies_first;

        CHECK_INT(fill_limit(&bodies_first, CEL__MEMORY_WAITING, BODY_BYTES), 4);
        CHECK_INT(fill_limit(&bodies_first, CEL__MEMORY_HANDLED, cel__memory_for_message(BODY_BYTES)), 3);
        CHECK_INT(fill_limit(&handlers_first, CEL__MEMORY_HANDLED, cel__memory_for_message(BODY_BYTES)), 5);
        CHECK_INT(fill_limit(&handlers_first, CEL__MEMORY_WAITING, BODY_BYTES), 2);
}

/* --- Dropped bodies --------------------------------------------------------------------------- */

/* Deliver a large message while another listener holds all memory, which that listener frees after `ms`. The loop has not
 * noticed the free memory yet when this function returns. */
static void deliver_without_memory(world *w, cel_memory_limit *memory, bool redelivered, int64_t ms)
{
        const char *text = make_long(LARGE_BYTES, text_value);

        cel__memory_hold(memory, CEL__MEMORY_HANDLED, LIMIT_BYTES, 0);
        deliver_message(w,
                        &(cel_message){.body = text, .body_bytes = strlen(text), .redelivered = redelivered});
        fixture_advance_ms(&w->f, ms);
        cel__memory_hold(memory, CEL__MEMORY_HANDLED, 0, LIMIT_BYTES);
}

TEST(a_message_that_is_fetched_again_may_wait_for_another_five_minutes)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        deliver_without_memory(&w, memory, false, CEL__INTAKE_MS_MAX - 1);
        open_gate(&w);
        deliver_without_memory(&w, memory, true, CEL__INTAKE_MS_MAX - 1);
        CHECK_STR(w.settled, "q-");
        world_fini_with_limit(&w, memory);
}

static bool is_always_urgent(const cel_message *message, void *arg)
{
        (void)message, (void)arg;
        return true;
}

TEST(an_urgent_message_starts_without_memory_if_no_handler_runs)
{
        cel_memory_limit *memory;
        world w;

        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        w.listener->hooks.is_urgent = is_always_urgent;
        deliver_without_memory(&w, memory, false, 0);
        open_gate(&w);
        deliver_without_memory(&w, memory, true, 0);
        CHECK_STR(w.settled, "qa");
        world_fini_with_limit(&w, memory);
}

TEST(only_a_redelivered_message_can_be_urgent)
{
        world w;

        world_init(&w, 1);
        w.listener->hooks.is_urgent = is_always_urgent;
        cel_notification_listener_pause(w.listener);
        open_gate(&w);
        deliver(&w, "one", false);
        deliver(&w, "two", true);
        CHECK_STR(w.settled, "-a");
        world_fini(&w);
}

TEST(a_listener_does_not_resubscribe_under_a_running_handler_and_does_not_ask_for_that_in_a_pause)
{
        cel_memory_limit *memory;
        world w;

        CHECK_INT(cel_memory_limit_new(LIMIT_BYTES, &memory), 0);
        world_init_as(&w, &(cel_notification_listener_options){
                                  .memory = memory, .in_order = true, .resubscribe_for_bodies = true});
        deliver(&w, "one", false);
        deliver_without_memory(&w, memory, false, 0);
        fixture_settle(&w.f);
        CHECK_INT(w.incarnation, 0);
        CHECK(cel_notification_listener_backlog(w.listener).needs_resubscribe);
        cel_notification_listener_pause(w.listener);
        CHECK(!cel_notification_listener_backlog(w.listener).needs_resubscribe);
        CHECK(!cel_notification_listener_backlog(w.listener).lacks_memory);
        open_gate(&w);
        world_fini_with_limit(&w, memory);
}

TEST(a_dropped_message_is_fetched_again_only_when_its_headers_fit_too)
{
        cel_auto(cel_headers) *headers = NULL;
        cel_memory_limit *memory;
        world w;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_str(headers, "x", make_long(4000, text_value)), 0);
        world_init_with_limit(&w, LIMIT_BYTES, &memory);
        deliver(&w, "one", false);
        w.listener->intake.bytes_max = w.listener->intake.bytes + 1000;
        deliver_message(&w, &(cel_message){.headers = headers, .body = "{}", .body_bytes = 2});
        CHECK_STR(w.settled, "--");
        open_gate(&w);
        CHECK_STR(w.settled, "aq");
        world_fini_with_limit(&w, memory);
}
