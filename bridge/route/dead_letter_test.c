/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/test_config.h"
#include "bridge/route/dead_letter.h"
#include "bridge/route/queue_type.h"
#include "bus.h"
#include "log_count.h"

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
                "transport: rabbit://127.0.0.1:1/\nroutes: [{name: a, from: {queue: q}, to: {url: 'http://127.0.0.1:1/'}, %s}]\n",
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

TEST(a_deleted_dead_letter_queue_is_declared_again_before_the_next_try)
{
        rejection t;

        rejection_init(&t, "dead_letter: {queue: dead}");
        t.broker.outcomes[0] = CEL_EUNROUTABLE;
        log_count_begin("BRIDGE-DEAD-LETTER-QUEUE");
        cel_task *event = fixture_spawn(&t.f, "event", dead_letter, &t.delivery);

        CHECK_INT(log_count_end(), 1);
        CHECK_PENDING(event);
        CHECK_STR(t.broker.declared[0], " dead");
        fixture_advance_ms(&t.f, 1000);
        CHECK_RESULT(event, CEL_PASSED_ON);
        CHECK_INT(t.broker.published_n, 2);
        CHECK_INT(t.route.meter.dead[BRIDGE_HTTP_STATUS], 1);
        rejection_fini(&t);
}

TEST(a_deleted_queue_for_copies_is_declared_again_for_the_next_dead_letter)
{
        rejection t;

        rejection_init(&t, "dead_letter: {copy: alerts}");
        t.broker.outcomes[1] = CEL_EUNROUTABLE;
        CHECK_RESULT(fixture_spawn(&t.f, "event", dead_letter, &t.delivery), CEL_PASSED_ON);
        CHECK_STR(t.broker.declared[0], " alerts");
        rejection_fini(&t);
}

TEST(a_route_discards_only_for_the_reasons_that_its_settings_name)
{
        static const bool is_rejection[BRIDGE_REASONS_N] = {[BRIDGE_HTTP_STATUS] = true,
                                                            [BRIDGE_REDIRECT] = true,
                                                            [BRIDGE_GONE] = true,
                                                            [BRIDGE_VERDICT] = true};
        const bridge_route_config keeps = {0}, discards_rejected = {.discard_rejected = true},
                                  discards_expired = {.on_expired = BRIDGE_EXPIRED_DISCARD};

        for (bridge_reason reason = 0; reason < BRIDGE_REASONS_N; reason++) {
                CHECK(!bridge_discards(&keeps, reason));
                CHECK_INT(bridge_discards(&discards_rejected, reason), is_rejection[reason]);
                CHECK_INT(bridge_discards(&discards_expired, reason), reason == BRIDGE_EXPIRED);
        }
}

static int expire(cel_ctx *ctx, void *delivery)
{
        return bridge_give_up(ctx, delivery, BRIDGE_EXPIRED);
}

TEST(an_expired_event_is_discarded_on_a_route_that_keeps_rejected_events)
{
        rejection t;

        rejection_init(&t, "on_expired: discard");
        CHECK_RESULT(fixture_spawn(&t.f, "event", expire, &t.delivery), CEL_HANDLED);
        CHECK_INT(t.route.discarded, 1);
        CHECK_INT(t.broker.published_n, 0);
        rejection_fini(&t);
}

/* The first declaration conflicts, because another bridge has just declared that queue. */
static int declare_two_queues(cel_ctx *ctx, void *arg)
{
        rejection *t = arg;
        bridge_route_config config = *t->route.config;
        bridge_type_probes probes = {
                .until = CEL_TIME_NEVER, .source = config.from.fingerprint, .type = BRIDGE_QUEUE_AUTO};

        config.from.shared = true; /* so `probes` has the source's type */
        CHECK_INT(cel_future_new(&t->broker.up), 0);
        cel_future_complete(t->broker.up, CEL_ECONFLICT, NULL);
        bridge_dead_letter_declare(ctx, t->broker.transport, &config, &probes);
        t->broker.up = cel_future_unref(t->broker.up);
        config.dead_letter_queue = (char *)"second";
        return bridge_dead_letter_declare(ctx, t->broker.transport, &config, &probes);
}

/* The virtual host's default type may be quorum, whose default delivery limit drops dead letters. */
TEST(a_new_dead_letter_queue_lifts_the_delivery_limit_even_after_a_conflict)
{
        rejection t;

        rejection_init(&t, "dead_letter: {queue: first}");
        t.broker.inspect_error = CEL_ENOTFOUND;
        CHECK_RESULT(fixture_spawn(&t.f, "start", declare_two_queues, &t), 0);
        CHECK_INT(t.broker.delivery_limit, BRIDGE_DELIVERY_LIMIT_NONE);
        rejection_fini(&t);
}

/* --- Policies with message-ttl ---------------------------------------------------------------- */

static int check_for_ttl(cel_ctx *ctx, void *broker)
{
        bridge_expiry_look(ctx, broker, NULL);
        return 0;
}

static int delete_trial_queue(cel_ctx *ctx, void *broker)
{
        bridge_expiry_end(ctx, broker, NULL);
        return 0;
}

TEST(the_log_warns_once_when_the_trial_message_has_expired)
{
        static const struct {
                unsigned messages, warnings;
        } checks[] = {{1, 0}, {1, 0}, {0, 1}, {0, 0}};
        fixture f = fixture_new();
        bus b;

        bus_init(&b, &f);
        b.only_counts = true;
        bridge_broker broker = {.transport = b.transport, .expiry.letters = "dead"};

        for (size_t i = 0; i < sizeof(checks) / sizeof(checks[0]); i++) {
                b.queue_state.messages = checks[i].messages;
                log_count_begin("BRIDGE-DEAD-LETTER-TTL");
                CHECK_RESULT(fixture_spawn(&f, "check", check_for_ttl, &broker), 0);
                CHECK_INT(log_count_end(), checks[i].warnings);
                CHECK_INT(b.published_n, 1);
        }
        bus_fini(&b);
        fixture_free(&f);
}

TEST(the_trial_queue_delays_a_shutdown_by_a_second_at_most)
{
        fixture f = fixture_new();
        bus b;

        bus_init(&b, &f);
        bridge_broker broker = {.transport = b.transport, .expiry = {.queue = "trial", .since = {1}}};

        CHECK_INT(cel_future_new(&b.up), 0);
        cel_task *shutdown = fixture_spawn(&f, "shutdown", delete_trial_queue, &broker);

        CHECK_PENDING(shutdown);
        fixture_advance_ms(&f, 1000);
        CHECK_RESULT(shutdown, 0);
        bus_fini(&b);
        fixture_free(&f);
}
