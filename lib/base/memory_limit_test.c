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

static cel_memory_limit *make(user *u)
{
        cel_memory_limit *limit = NULL;

        CHECK_INT(cel_memory_limit_new(160, &limit), 0);
        cel__memory_waiter_init(&u->waiter, tell);
        return limit;
}

/* One user takes byte after byte until it is refused. Returns the bytes. */
static size_t take_all(cel_memory_limit *limit, user *u)
{
        size_t n = 0;

        for (; cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, n, 1, 0, &u->waiter); n++)
                cel__memory_hold(limit, CEL__MEMORY_HANDLED, 1, 0);
        return n;
}

static void release_all(cel_memory_limit *limit, user *u)
{
        cel__memory_stop_waiting(limit, &u->waiter);
        cel__memory_waiter_fini(&u->waiter);
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, limit->bytes[CEL__MEMORY_HANDLED]);
        cel_memory_limit_free(limit);
}

TEST(each_user_gets_three_quarters_of_the_rest_and_all_stay_within_the_limit)
{
        static const size_t shares[] = {98, 24, 6, 2, 0};
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);
        cel__memory_share most = {.limit = limit}, last = {.limit = limit};

        for (size_t i = 0; i < sizeof(shares) / sizeof(shares[0]); i++)
                CHECK_INT(take_all(limit, &u), shares[i]);
        CHECK(cel__memory_share_grow(&most, 10, &u.waiter));
        CHECK(cel__memory_share_grow(&last, cel_memory_limit_response_max(limit, 0), &u.waiter));
        CHECK(!cel__memory_share_grow(&most, 11, &u.waiter));
        CHECK_INT(cel_memory_limit_bytes(limit), 160);

        cel__memory_share_fini(&last);
        CHECK_INT(u.told, 1);
        cel__memory_share_fini(&most);
        CHECK_INT(u.told, 1); /* it was not refused again */
        release_all(limit, &u);
}

TEST(other_users_leave_freed_memory_to_a_user_that_holds_nothing)
{
        user u = {.told = 0}, starved = {.told = 0};
        cel_memory_limit *limit = make(&u);

        cel__memory_waiter_init(&starved.waiter, tell);
        take_all(limit, &u);
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 70, 0, &starved.waiter));
        /* The starved user may wait forever, so a small user continues. */
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 5, 1, 0, &u.waiter));
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, 28);
        CHECK_INT(starved.told, 1);
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 70, 1, 0, &u.waiter));
        cel__memory_stop_waiting(limit, &starved.waiter);
        CHECK_INT(u.told, 2);
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 70, 0, &starved.waiter));
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 70, 1, 0, &u.waiter));
        release_all(limit, &u);
}

TEST(only_the_largest_scratch_is_reserved)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);

        cel__memory_count_scratch(limit, 60, 1);
        cel__memory_count_scratch(limit, 50, 1);
        CHECK_INT(take_all(limit, &u), 75);
        cel__memory_count_scratch(limit, 60, -1);
        cel__memory_count_scratch(limit, 50, -1);
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 75, 1, 0, &u.waiter));
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 75, 1, 60, &u.waiter));
        release_all(limit, &u);
}

TEST(one_message_waits_and_is_handled_however_large)
{
        user u = {.told = 0};
        cel_memory_limit *limit = make(&u);

        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_WAITING, 0, 1000, 0,
                                   &u.waiter)); /* it is here already */
        cel__memory_hold(limit, CEL__MEMORY_WAITING, 1000, 0);
        CHECK(!cel__memory_may_grow(limit, CEL__MEMORY_WAITING, 0, 1, 0, &u.waiter));
        CHECK(cel__memory_may_grow(limit, CEL__MEMORY_HANDLED, 0, 1, 0, &u.waiter));
        cel__memory_hold(limit, CEL__MEMORY_WAITING, 0, 1000);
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

        CHECK_INT(take_all(limit, &u), 98); /* as many as without spares */
        CHECK(!spares[1].given_up && spares[2].given_up && spares[3].given_up);
        release_all(limit, &u);
}
