/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/letter/copy.h"
#include "bridge/letter/parked.h"
#include "test.h"

#include <stdlib.h>

#define NOW_MS INT64_C(1780000000000)

static cel_headers *parked(int64_t not_before_ms)
{
        cel_headers *headers;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_NOT_BEFORE, not_before_ms), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_FIRST_MS, NOW_MS - 5000), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_AGE_MS, 4000), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_ATTEMPTS, 7), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_COUNTED, 4), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_BLAMED, 2), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_PARKED_MS, NOW_MS - 2000), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_MAYBE, 1), 0);
        CHECK_INT(cel_headers_set_str(headers, BRIDGE_BECAUSE, "breaker"), 0);
        return headers;
}

TEST(what_was_known_of_an_event_comes_back_with_it)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS + 3000);
        bridge_attempts attempts = {
                .since = {4000 * CEL_NS_PER_MS}}; /* the clock began after the first attempt */

        CHECK_INT(bridge_park_restore(&(cel_message){.headers = headers}, NOW_MS, 60000, &attempts), 3000);
        CHECK_INT(attempts.history.n, 7);
        CHECK_INT(attempts.history.counted, 4);
        CHECK_INT(attempts.history.blamed, 2);
        CHECK_INT(attempts.history.last_failed.ns, 2000 * CEL_NS_PER_MS);
        CHECK(attempts.history.maybe_delivered);
        CHECK(attempts.history.first_ms == NOW_MS - 5000);
        CHECK_INT(attempts.history.age_ms, 4000);
        CHECK_INT(attempts.delay, BRIDGE_DELAY_BREAKER);

        cel_headers_remove(headers, BRIDGE_BECAUSE); /* as parked by an older version, without this header */
        attempts = (bridge_attempts){0};
        CHECK_INT(bridge_park_restore(&(cel_message){.headers = headers}, NOW_MS, 60000, &attempts), 3000);
        CHECK_INT(attempts.history.n, 7);
}

TEST(a_parked_event_is_for_the_route_that_parked_it_and_any_other_for_all)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS);
        const cel_message message = {.headers = headers};
        cel_auto_free char *route = NULL;

        CHECK_INT(bridge_parked_for(&message, &route), 0);
        CHECK(!route);
        CHECK_INT(cel_headers_set_str(headers, BRIDGE_PARKED_FOR, "billing"), 0);
        CHECK_INT(bridge_parked_for(&message, &route), 0);
        CHECK_STR(route, "billing");
        cel_headers_remove(headers,
                           BRIDGE_NOT_BEFORE); /* an operator has republished a dead letter by hand */
        free(route);
        CHECK_INT(bridge_parked_for(&message, &route), 0);
        CHECK(!route);
}

TEST(an_event_that_was_not_parked_brings_nothing)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS);
        bridge_attempts attempts = {0};

        cel_headers_remove(headers, BRIDGE_NOT_BEFORE); /* as a dead letter that was published again */
        CHECK_INT(bridge_park_restore(&(cel_message){.headers = headers}, NOW_MS, 60000, &attempts), 0);
        CHECK_INT(bridge_park_restore(&(cel_message){0}, NOW_MS, 60000, &attempts), 0);
        CHECK_INT(attempts.history.n, 0);
}

TEST(a_clock_that_was_set_makes_no_wait_longer_and_no_event_older_or_younger)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS + 3000);
        bridge_attempts attempts = {0};
        cel_message message = {.headers = headers};

        CHECK_INT(bridge_park_restore(&message, NOW_MS - 86400000, 60000, &attempts), 60000);
        CHECK(attempts.history.first_ms == NOW_MS - 86400000);
        CHECK_INT(bridge_park_restore(&message, NOW_MS + 86400000, 60000, &attempts), 0);
        CHECK_INT(attempts.history.age_ms, 4000);
}

TEST(a_clock_that_was_set_back_makes_an_event_wait_for_no_longer_than_its_rungs_had_left)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS + 3000);
        bridge_attempts attempts = {0};
        cel_message message = {.headers = headers};

        CHECK_INT(cel_headers_set_int(headers, BRIDGE_LEFT_MS, 3000), 0);
        CHECK_INT(bridge_park_restore(&message, NOW_MS - 86400000, 60000, &attempts), 3000);
        CHECK_INT(bridge_park_restore(&message, NOW_MS + 1000, 60000, &attempts), 2000);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_LEFT_MS, 0), 0);
        CHECK_INT(bridge_park_restore(&message, NOW_MS - 86400000, 60000, &attempts), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_LEFT_MS, INT64_MAX), 0);
        CHECK_INT(bridge_park_restore(&message, NOW_MS - 86400000, 60000, &attempts), 60000);
}

TEST(an_event_that_was_sent_back_early_waits_for_the_rest_of_its_time)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS + 50000);
        json_t *deaths = json_pack("[{s:s, s:I}]", "reason", "expired", "time", (json_int_t)(NOW_MS / 1000));
        bridge_attempts attempts = {0};
        cel_message message = {.headers = headers};

        CHECK_INT(cel_headers_set_int(headers, BRIDGE_LEFT_MS, 0), 0);
        CHECK_INT(cel_headers_set_json(headers, "x-death", deaths), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_PARKED_MS, NOW_MS - 1000), 0);
        CHECK_INT(bridge_park_restore(&message, NOW_MS, 60000, &attempts), 50000);
        CHECK(attempts.cut_short);
        CHECK_INT(bridge_park_restore(&message, NOW_MS - 3600000, 60000, &attempts), 51000); /* set back */

        /* By this clock its time is over: the broker's is behind. */
        attempts.cut_short = false;
        CHECK_INT(bridge_park_restore(&message, NOW_MS + 50000, 60000, &attempts), 0);
        CHECK(!attempts.cut_short);
        json_decref(deaths);
}

TEST(numbers_that_make_no_sense_are_brought_to_sense)
{
        cel_auto(cel_headers) *headers = parked(INT64_MIN);
        bridge_attempts attempts = {0};

        CHECK_INT(cel_headers_set_int(headers, BRIDGE_ATTEMPTS, -1), 0);
        CHECK_INT(cel_headers_set_str(headers, BRIDGE_COUNTED, "many"), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_BLAMED, INT64_MAX), 0);
        CHECK_INT(bridge_park_restore(&(cel_message){.headers = headers}, NOW_MS, 60000, &attempts), 0);
        CHECK_INT(attempts.history.n, 0);
        CHECK_INT(attempts.history.counted, 0);
        CHECK_INT(attempts.history.blamed, INT32_MAX);
}

static void check_text(const cel_headers *headers, const char *name, const char *expected)
{
        cel_auto_free char *text = NULL;

        CHECK_INT(cel_headers_get_str(headers, name, &text), expected ? 0 : CEL_ENOTFOUND);
        if (expected)
                CHECK_STR(text, expected);
}

TEST(an_event_that_comes_back_looks_as_it_did_before)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS);
        cel_message message = {.exchange = "", .routing_key = "q", .queue = "q", .headers = headers};
        bridge_origin origin;

        CHECK_INT(cel_headers_set_str(headers, "x-celadon-origin-exchange", "nova"), 0);
        CHECK_INT(bridge_origin_init(&origin, &message), 0);
        CHECK_STR(origin.message.exchange, "nova");
        CHECK_STR(origin.message.routing_key, "");
        CHECK_STR(origin.message.queue, "q");
        bridge_origin_fini(&origin);
}

TEST(a_copy_says_where_its_event_came_from_at_first)
{
        cel_auto(cel_headers) *once = NULL, *twice = NULL, *own = NULL;
        cel_message message = {.exchange = "nova", .routing_key = "key", .queue = "q", .expiration = "5"};

        CHECK_INT(cel_headers_new(&own), 0);
        CHECK_INT(cel_headers_set_str(own, "CC", "elsewhere"), 0);
        CHECK_INT(cel_headers_set_str(own, "mine", "kept"), 0);
        message.headers = own;
        CHECK_INT(bridge_copy_headers(&message, true, &once), 0);
        check_text(once, "mine", "kept");
        check_text(once, "CC", NULL);
        check_text(once, "x-celadon-origin-exchange", "nova");
        check_text(once, "x-celadon-origin-expiration", "5");
        check_text(once, "x-celadon-origin-user-id", NULL);

        CHECK_INT(cel_headers_set_int(once, BRIDGE_NOT_BEFORE, NOW_MS), 0);
        message = (cel_message){.exchange = "", .routing_key = "q", .queue = "q", .headers = once};
        CHECK_INT(bridge_copy_headers(&message, false, &twice), 0);
        check_text(twice, "x-celadon-origin-exchange", "nova");
        check_text(twice, "x-celadon-origin-routing-key", "key");
        check_text(twice, "x-celadon-origin-expiration", "5");
        check_text(twice, "mine", NULL);
}

TEST(an_event_waits_without_its_priority_and_has_it_when_it_comes_back)
{
        cel_auto(cel_headers) *headers = parked(NOW_MS);
        bridge_origin origin;

        CHECK_INT(cel_headers_set_int(headers, BRIDGE_PRIORITY, 7), 0);
        CHECK_INT(bridge_origin_init(&origin, &(cel_message){.headers = headers}), 0);
        CHECK(origin.message.has_priority && origin.message.priority == 7);
        bridge_origin_fini(&origin);
        cel_headers_remove(headers, BRIDGE_PRIORITY); /* as parked by an older version */
        CHECK_INT(bridge_origin_init(&origin,
                                     &(cel_message){.headers = headers, .priority = 3, .has_priority = true}),
                  0);
        CHECK(origin.message.has_priority && origin.message.priority == 3);
        bridge_origin_fini(&origin);
}
