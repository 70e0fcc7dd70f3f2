/* SPDX-License-Identifier: Apache-2.0 */
#include "base/memory_limit.h"
#include "test.h"

#include <celadon/log.h>
#include <stdio.h>
#include <string.h>

typedef struct user {
        cel__memory_waiter waiter;
        unsigned told;
} user;

static void tell(cel__memory_waiter *waiter)
{
        cel__container(waiter, user, waiter)->told++;
}

enum { KIB = 1024, MIB = 1024 * KIB, SMALL = 32 * KIB, LARGE = 2 * SMALL };

static cel_memory_limit *make_of(size_t bytes_max, user *u)
{
        cel_memory_limit *limit = NULL;

        CHECK_INT(cel_memory_limit_new(bytes_max, &limit), 0);
        cel__memory_waiter_init(&u->waiter, tell);
        return limit;
}

static cel_memory_limit *make(user *u)
{
        return make_of(160, u);
}

static cel_memory_limit *make_like_bridge(user *u)
{
        cel_memory_limit *limit = make_of(160 * MIB, u);

        limit->is_measured = true;
        return limit;
}

static bool take(cel_memory_limit *limit, user *u, size_t own, size_t bytes)
{
        bool may = cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, own, 0, bytes, &u->waiter);

        cel__memory_hold(limit, CEL__MEMORY_HANDLED, may ? bytes : 0, 0);
        return may;
}

/* A new user takes messages of `bytes` until it is refused. Returns the sum. */
static size_t take_all(cel_memory_limit *limit, user *u, size_t bytes)
{
        size_t own = 0;

        while (take(limit, u, own, bytes))
                own += bytes;
        cel__memory_stop_waiting(limit, &u->waiter);
        return own;
}

static void release_all(cel_memory_limit *limit, user *u)
{
        cel__memory_stop_waiting(limit, &u->waiter);
        cel__memory_waiter_fini(&u->waiter);
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, limit->bytes[CEL__MEMORY_HANDLED]);
        cel__memory_hold(limit, CEL__MEMORY_WAITING, 0, limit->bytes[CEL__MEMORY_WAITING]);
        cel_memory_limit_free(limit);
}

TEST(each_user_gets_nine_tenths_of_the_rest_and_small_messages_get_a_further_sixteenth)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make_like_bridge(&u);

        CHECK_INT((take_all(limit, &u, LARGE) + LARGE) / MIB, 90);
        CHECK_INT((take_all(limit, &u, LARGE) + LARGE) / MIB, 9);
        CHECK_INT(take_all(limit, &u, SMALL) / MIB, 9);
        release_all(limit, &u);
}

TEST(full_users_leave_memory_for_bodies_for_the_largest_message_and_for_all_responses)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make_of(160 * MIB, &u);
        cel__memory_share most = {.limit = limit}, last = {.limit = limit};

        size_t own = take_all(limit, &u, MIB);

        take_all(limit, &u, MIB);
        for (; cel__memory_may_grow(limit, CEL__MEMORY_WAITING, own, 0, MIB, &u.waiter); own += MIB)
                cel__memory_hold(limit, CEL__MEMORY_WAITING, MIB, 0);
        CHECK_INT(limit->bytes[CEL__MEMORY_WAITING], 20 * MIB);
        CHECK(take(limit, &u, 0, cel__memory_message_max(limit)));
        while (take_all(limit, &u, SMALL) > 0)
                ;
        CHECK(cel__memory_share_grow(&most, 10 * MIB, &u.waiter));
        CHECK(cel__memory_share_grow(&last, cel_memory_limit_response_max(limit, 0), &u.waiter));
        CHECK(cel_memory_limit_bytes(limit) <= 160 * MIB);
        cel__memory_share_fini(&last);
        cel__memory_share_fini(&most);
        release_all(limit, &u);
}

TEST(large_first_messages_leave_an_eighth_for_small_first_messages)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make_like_bridge(&u);

        while (take(limit, &u, 0, MIB))
                ;
        CHECK_INT(cel_memory_limit_bytes(limit), 140 * MIB);
        while (take(limit, &u, 0, SMALL))
                ;
        CHECK_INT(cel_memory_limit_bytes(limit), 159 * MIB);
        release_all(limit, &u);
}

TEST(a_first_body_is_kept_only_if_a_copy_would_fit_too)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make_like_bridge(&u);

        CHECK(take(limit, &u, 0, 109 * MIB));
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_WAITING, 0, 0, 15 * MIB, &u.waiter));
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_WAITING, 0, 0, 16 * MIB, &u.waiter));
        release_all(limit, &u);
}

TEST(the_largest_message_may_count_the_body_that_it_already_holds)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make_like_bridge(&u);

        CHECK(take(limit, &u, 0, 100 * MIB));
        CHECK(take(limit, &u, 0, 20 * MIB));
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 20 * MIB, 50 * MIB, &u.waiter));
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, CEL__HANDLER_BYTES);
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 20 * MIB, 50 * MIB, &u.waiter));
        release_all(limit, &u);
}

TEST(large_users_leave_freed_memory_to_a_user_that_holds_nothing)
{
        user u = {.told = 0}, starved = {.told = 0};
        cel_memory_limit *limit = make_like_bridge(&u);

        cel__memory_waiter_init(&starved.waiter, tell);
        take_all(limit, &u, MIB);
        CHECK(!take(limit, &starved, 0, 80 * MIB));
        /* The starved user may wait forever, so a small user continues. */
        CHECK(take(limit, &u, 5 * MIB, MIB));
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, 12 * MIB);
        CHECK_INT(starved.told, 1);
        CHECK(!take(limit, &u, 77 * MIB, MIB));
        cel__memory_stop_waiting(limit, &starved.waiter);
        CHECK_INT(u.told, 2);
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 0, 80 * MIB, &starved.waiter));
        CHECK(take(limit, &u, 77 * MIB, MIB));
        release_all(limit, &u);
}

TEST(one_message_waits_and_is_handled_however_large)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);

        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_WAITING, 0, 0, 1000,
                                   &u.waiter)); /* it is here already */
        cel__memory_hold(limit, CEL__MEMORY_WAITING, 1000, 0);
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_WAITING, 0, 0, 1, &u.waiter));
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 0, 1, &u.waiter));
        release_all(limit, &u);
}

static void keep_line(cel_log_level level, const char *line, void *last)
{
        (void)level;
        snprintf(last, 256, "%s", strstr(line, "bytes): "));
}

TEST(that_there_is_no_room_is_told_every_ten_seconds_with_a_count)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);
        char last[256] = "";

        cel_log_set_sink(keep_line, last);
        cel__memory_note_full(limit, (cel_time){0});
        CHECK(strstr(last, "bytes): 1 messages requeued") == last);
        for (int s = 1; s < 10; s++)
                cel__memory_note_full(limit, (cel_time){s * CEL_NS_PER_S});
        CHECK(strstr(last, "bytes): 1 messages requeued") == last);
        cel__memory_note_full(limit, (cel_time){10 * CEL_NS_PER_S});
        CHECK(strstr(last, "bytes): 10 messages requeued") == last);
        cel_log_set_sink(NULL, NULL);
        cel_memory_limit_free(limit);
}

TEST(one_response_at_a_time_grows_beyond_the_part_of_all)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);
        cel__memory_share first = {.limit = limit}, second = {.limit = limit};

        CHECK(cel__memory_share_grow(&first, 6, &u.waiter));
        CHECK(cel__memory_share_grow(&second, 4, &u.waiter));
        CHECK(cel__memory_share_grow(&second, 5, &u.waiter));
        CHECK(!cel__memory_share_grow(&first, 7, &u.waiter));
        CHECK(cel__memory_share_grow(&second, 20, &u.waiter));
        CHECK_INT(cel_memory_limit_bytes(limit), 26);
        CHECK_INT(u.told, 0);

        cel__memory_share_fini(&second);
        CHECK_INT(u.told, 1);
        CHECK(cel__memory_share_grow(&first, 20, &u.waiter));
        cel__memory_share_fini(&first);
        CHECK_INT(cel_memory_limit_bytes(limit), 0);
        cel_memory_limit_free(limit);
}

typedef struct spare {
        cel__memory_spare spare;
        bool given_up;
} spare;

static void give_up(cel__memory_spare *s)
{
        cel__container(s, spare, spare)->given_up = true;
}

TEST(what_is_kept_for_later_is_given_up_for_messages_the_oldest_first)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);
        spare spares[4] = {{.given_up = false}};

        for (unsigned i = 0; i < 4; i++) {
                cel__memory_spare_init(&spares[i].spare, give_up);
                cel__memory_keep(limit, &spares[i].spare, 40);
        }
        CHECK(spares[0].given_up && !spares[1].given_up); /* there is room for three */
        cel__memory_unkeep(limit, &spares[1].spare);
        CHECK_INT(cel_memory_limit_bytes(limit), 80);

        CHECK_INT(take_all(limit, &u, 1), 99); /* as many as without spares */
        CHECK(!spares[1].given_up && spares[2].given_up && spares[3].given_up);
        release_all(limit, &u);
}
