/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/test_config.h"
#include "bridge/route/dead_letter.h"
#include "bus.h"

/* An event that the API has rejected, on a route whose broker the test controls. */
typedef struct rejection {
        fixture f;
        bus broker;
        bridge_config *config;
        bridge_route route;
        cel_message message;
        bridge_delivery delivery;
} rejection;

static void rejection_init(rejection *t, const char *settings)
{
        char text[512];

        snprintf(
                text, sizeof(text),
                "transport: memory://\nroutes: [{name: a, from: {queue: q}, to: {url: 'http://127.0.0.1:1/'}, %s}]\n",
                settings);
        *t = (rejection){
                .f = fixture_new(),
                .config = test_parse_config(text, ""),
                .message = {.queue = "q", .content_type = "application/json", .body = "{}", .body_bytes = 2}};
        bus_init(&t->broker, &t->f);
        t->route.config = t->config->routes[0];
        CHECK_INT(cel_future_new(&t->route.stop), 0);
        t->delivery = (bridge_delivery){
                .route = &t->route, .message = &t->message, .transport = t->broker.transport};
}

static void rejection_fini(rejection *t)
{
        bus_fini(&t->broker);
        fixture_free(&t->f);
        cel_future_unref(t->route.stop);
        bridge_config_free(t->config);
}

static int dead_letter(cel_ctx *ctx, void *delivery)
{
        return bridge_dead_letter(ctx, delivery, BRIDGE_HTTP_STATUS);
}

TEST(an_event_waits_for_the_confirm_of_its_dead_letter_but_only_10_seconds_for_that_of_the_copy)
{
        rejection t;

        rejection_init(&t, "dead_letter: {copy: alerts}");
        CHECK_INT(cel_future_new(&t.broker.confirms), 0);
        cel_task *event = fixture_spawn(&t.f, "event", dead_letter, &t.delivery);
        cel_future *first_confirm = t.broker.confirms;

        fixture_advance_ms(&t.f, 60000);
        CHECK_INT(t.broker.published_n, 1);
        CHECK_INT(cel_future_new(&t.broker.confirms), 0);
        cel_future_complete(first_confirm, 0, NULL);
        fixture_settle(&t.f);
        cel_future_unref(first_confirm);
        CHECK_STR(bus_last(&t.broker)->routing_key, "alerts");
        fixture_advance_ms(&t.f, 9999);
        CHECK_PENDING(event);
        fixture_advance_ms(&t.f, 1);
        CHECK_RESULT(event, CEL_PASSED_ON);
        CHECK_INT(t.broker.published_n, 2);
        rejection_fini(&t);
}
