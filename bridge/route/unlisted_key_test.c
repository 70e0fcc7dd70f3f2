/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/letter/parked.h"
#include "bridge/route/unlisted_key.h"
#include "test.h"

#include <stdio.h>

/* An event with the key card.stored, on a route whose `keys` are [order.*]. */
typedef struct scene {
        char *keys[3];
        int64_t ladder[3];
        bridge_route_config config;
        bridge_park_config park;
        bridge_route route;
        cel_message message;
        cel_notification notification;
        bridge_event event;
        bridge_delivery d;
} scene;

static void scene_init(scene *s)
{
        *s = (scene){
                .keys = {(char *)"order.*"},
                .ladder = {10 * 1000, 60 * 1000, 600 * 1000},
                .config.from = {.kind = BRIDGE_FROM_BINDING, .exchange = (char *)"shop", .keys = s->keys},
                .park.ladder = {.ms = s->ladder, .n = 3},
                .route = {.config = &s->config, .park = &s->park},
                .message = {.exchange = "shop", .routing_key = "card.stored"},
                .notification.raw = &s->message,
                .event.notification = &s->notification,
                .d = {.route = &s->route, .message = &s->message}};
}

static bool is_omitted(const scene *s)
{
        return bridge_keys_omit_event(&s->config.from, &s->event);
}

TEST(only_an_event_of_the_routes_own_exchange_is_judged_by_its_key)
{
        scene s;

        scene_init(&s);
        CHECK(is_omitted(&s));
        s.message.routing_key = "order.paid";
        CHECK(!is_omitted(&s));
        s.message.routing_key = "";
        CHECK(is_omitted(&s));
        s.message.exchange = "shop2";
        CHECK(!is_omitted(&s));
        s.message.exchange = "";
        CHECK(!is_omitted(&s));
        s.message.exchange = "shop";
        s.config.from.kind = BRIDGE_FROM_NOTIFICATIONS;
        CHECK(!is_omitted(&s));
}

TEST(an_accepted_event_is_not_judged_again_unless_it_has_the_mark)
{
        cel_auto(cel_headers) *headers = NULL;
        scene s;

        scene_init(&s);
        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_NOT_BEFORE, 0), 0);
        CHECK_INT(cel_headers_set_str(headers, BRIDGE_BECAUSE, "paused"), 0);
        s.message.headers = headers;
        CHECK(is_omitted(&s)); /* a backlog queue has held the event, without an attempt */
        s.event.is_diverted = true;
        CHECK(!is_omitted(&s));
        s.event.is_diverted = false;
        CHECK_INT(cel_headers_set_int(headers, BRIDGE_ATTEMPTS, 1), 0);
        CHECK(!is_omitted(&s));
        cel_headers_remove(headers, BRIDGE_ATTEMPTS);
        s.event.is_replayed = true;
        CHECK(!is_omitted(&s));
        CHECK_INT(cel_headers_set_str(headers, BRIDGE_BECAUSE, "unlisted"), 0);
        CHECK(is_omitted(&s));
}

TEST(the_exchanges_type_decides_whether_keys_filter_and_the_keys_decide_if_it_is_unseen)
{
        static const struct {
                const char *name, *seen_type, *key;
                bool is_filter;
        } rows[] = {
                {"shop", "topic", "orders", true},    {"shop", "direct", "orders", true},
                {"shop", "fanout", "order.*", false}, {"shop", "x-consistent-hash", "1", false},
                {"shop", "", "orders", false},        {"shop", "", "order.*", true},
                {"amq.topic", "", "orders", true},    {"amq.fanout", "", "order.*", false},
        };

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
                bridge_exchange exchange = {0};
                scene s;

                scene_init(&s);
                s.config.from.exchange = (char *)rows[i].name;
                s.keys[0] = (char *)rows[i].key;
                snprintf(exchange.bound_type, sizeof(exchange.bound_type), "%s", rows[i].seen_type);
                CHECK_INT(bridge_keys_are_filter(&s.config.from, &exchange), rows[i].is_filter);
        }
}

TEST(an_unlisted_event_returns_six_times_in_five_minutes)
{
        static const int64_t expected_s[] = {10, 60, 60, 60, 60, 60, 0};
        scene s;

        scene_init(&s);
        for (size_t i = 0; i < sizeof(expected_s) / sizeof(expected_s[0]); i++) {
                CHECK_INT(bridge_unlisted_delay_ms(&s.d, &s.event), expected_s[i] * 1000);
                s.d.attempts.history.age_ms += expected_s[i] * 1000;
        }
}

TEST(an_ordered_event_a_call_and_a_replay_do_not_wait)
{
        scene ordered, call, replay;

        scene_init(&ordered);
        ordered.config.flow.order = BRIDGE_ORDER_KEY;
        CHECK_INT(bridge_unlisted_delay_ms(&ordered.d, &ordered.event), 0);
        scene_init(&call);
        call.message.reply_to = "caller";
        CHECK(bridge_unlisted_delay_ms(&call.d, &call.event) > 0);
        call.config.from.reply = true;
        CHECK_INT(bridge_unlisted_delay_ms(&call.d, &call.event), 0);
        scene_init(&replay);
        replay.event.is_replayed = true;
        CHECK_INT(bridge_unlisted_delay_ms(&replay.d, &replay.event), 0);
}
