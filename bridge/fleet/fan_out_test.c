/* SPDX-License-Identifier: Apache-2.0
 *
 * Routes that share a source, on an in-memory bus. The test acts as the source: it passes events to the routes, and checks how they are
 * settled. */
#include "bridge/fleet/fan_out.h"

#include "bridge/fleet/fleet.h"
#include "bridge/letter/parked.h"
#include "bridge/route/consumer_control.h"
#include "bridge/route/journal.h"
#include "bridge/route/source.h"
#include "fixture.h"
#include "notify/listener.h"
#include "stub_api.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

#define FROM "from: {notifications: {pool: events}}, "

/* `all` matches every event. `some` matches one event type, and has a separate API. `last` dead-letters unmatched events. */
#define SOME "- {name: some, " FROM "match: {event_type: some}, to: {url: 'http://127.0.0.1:%2$u/some'}}\n"
#define ALL  "- {name: all, " FROM "to: {url: 'http://127.0.0.1:%1$u/all'}}\n"
#define LAST                                                                            \
        "- {name: last, " FROM "match: {event_type: last}, on_unmatched: dead_letter, " \
        "to: {url: 'http://127.0.0.1:%1$u/last'}}\n"

typedef struct world {
        fixture f;
        stub_api api, some;
        char config[2048];
        bridge_journal journal;
        bridge_fleet fleet;
        job *job; /* has the charge of each event; NULL: events are not charged */
} world;

/* --- The API ---------------------------------------------------------------------------------- */

static void answer(stub_api *api, unsigned n, char text[STUB_ANSWER_BYTES_MAX])
{
        (void)api;
        (void)n;
        stub_api_write(text, 200, "", "");
}

/* How often a route has sent a request. */
static unsigned asked(world *w, const char *route)
{
        stub_api *api = strcmp(route, "some") == 0 ? &w->some : &w->api;
        char start[64];
        unsigned n = 0;

        snprintf(start, sizeof(start), "POST /%s ", route);
        for (unsigned i = 0; i < stub_api_requests_n(api); i++)
                n += strncmp(api->requests[i], start, strlen(start)) == 0;
        return n;
}

static void await_delivered(world *w, const bridge_route *route, unsigned n)
{
        while (route->delivered < n)
                cel__loop_turn(cel__runtime_loop(w->f.runtime), true);
}

/* --- The routes ------------------------------------------------------------------------------- */

static int start(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        bridge_config *config;

        CHECK_INT(bridge_config_parse("test", w->config, strlen(w->config), NULL, NULL, &config), 0);
        CHECK_INT(bridge_fleet_open(ctx, config, &w->fleet), 0);
        CHECK_INT(bridge_journal_init(ctx, &w->journal), 0);
        w->fleet.journal = &w->journal;
        return bridge_fleet_start(ctx, &w->fleet);
}

static int stop(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        bridge_fleet_drain(ctx, &w->fleet, NULL);
        bridge_fleet_close(ctx, &w->fleet);
        bridge_journal_fini(&w->journal);
        return 0;
}

static void world_init(world *w, const char *routes)
{
        char format[1024];

        *w = (world){.f = fixture_new()};
        stub_api_start(&w->api, answer, w);
        stub_api_start(&w->some, answer, w);
        snprintf(format, sizeof(format), "transport: memory://fan-out\nroutes:\n%s", routes);
        snprintf(w->config, sizeof(w->config), format, w->api.port, w->some.port);
        cel_task *task = fixture_spawn(&w->f, "start", start, w);
        fixture_wait(&w->f, task);
        CHECK_RESULT(task, 0);
        CHECK_INT(w->fleet.shared.n, 1);
}

static void world_fini(world *w)
{
        fixture_wait(&w->f, fixture_spawn(&w->f, "stop", stop, w));
        stub_api_stop(&w->api);
        stub_api_stop(&w->some);
        fixture_free(&w->f);
}

static bridge_route *find(const world *w, const char *name)
{
        return bridge_fleet_find(&w->fleet, name, strlen(name));
}

/* --- Events ----------------------------------------------------------------------------------- */

typedef struct event {
        world *w;
        const char *type, *only; /* the route that the event is addressed to; NULL: all */
} event;

static int share(cel_ctx *ctx, void *arg)
{
        const event *e = arg;
        cel_auto(cel_headers) *headers = NULL;

        CHECK_INT(cel_headers_new(&headers), 0);
        if (e->only) {
                CHECK_INT(cel_headers_set_int(headers, BRIDGE_NOT_BEFORE, 1), 0);
                CHECK_INT(cel_headers_set_str(headers, BRIDGE_PARKED_FOR, e->only), 0);
        }
        const cel_message raw = {.body = "{}", .body_bytes = 2, .headers = headers};
        const cel_notification n = {.message_id = "id",
                                    .event_type = e->type,
                                    .text = "{}",
                                    .text_bytes = 2,
                                    .raw = &raw,
                                    .job = e->w->job};
        return bridge_fan_out(ctx, &n, &e->w->fleet.shared.all[0].source->inlets[0]);
}

/* Pass an event to the routes, and return how the source may settle it. */
static int result_of(world *w, const char *type, const char *only)
{
        event e = {w, type, only};
        cel_task *task = fixture_spawn(&w->f, "event", share, &e);

        fixture_wait(&w->f, task);
        return cel_task_future(task)->status;
}

TEST(an_event_goes_to_each_route_that_matches_it)
{
        world w;

        world_init(&w, SOME ALL LAST);
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(result_of(&w, "other", NULL), CEL_HANDLED);
        CHECK_INT(asked(&w, "some"), 1);
        CHECK_INT(asked(&w, "all"), 2);
        CHECK_INT(asked(&w, "last"), 0);
        world_fini(&w);
}

TEST(what_nobody_matches_goes_to_the_first_route_that_keeps_it)
{
        world w;

        world_init(&w, SOME LAST);
        CHECK_INT(result_of(&w, "other", NULL), CEL_PASSED_ON);
        CHECK_INT(find(&w, "last")->dead, 1);
        CHECK_INT(bridge_fleet_totals(&w.fleet).delivered, 0);
        world_fini(&w);
}

TEST(what_nobody_matches_or_keeps_is_acknowledged_and_counted_once)
{
        world w;

        world_init(&w, SOME "- {name: more, " FROM
                            "match: {event_type: more}, to: {url: 'http://127.0.0.1:%1$u/'}}\n");
        CHECK_INT(result_of(&w, "other", NULL), CEL_HANDLED);
        CHECK_INT(bridge_fleet_totals(&w.fleet).unmatched, 1);
        world_fini(&w);
}

TEST(an_event_is_acknowledged_when_each_of_its_routes_has_its_answer)
{
        world w;

        world_init(&w, SOME ALL);
        event e = {&w, "some", NULL};

        pthread_mutex_lock(&w.some.mutex); /* this API does not respond */
        cel_task *task = fixture_spawn(&w.f, "event", share, &e);
        await_delivered(&w, find(&w, "all"), 1);
        CHECK_PENDING(task);
        pthread_mutex_unlock(&w.some.mutex);
        fixture_wait(&w.f, task);
        CHECK_RESULT(task, CEL_HANDLED);
        CHECK_INT(find(&w, "some")->delivered, 1);
        world_fini(&w);
}

/* --- Events for one route --------------------------------------------------------------------- */

TEST(an_event_that_waited_for_one_route_goes_to_no_other)
{
        world w;

        world_init(&w, SOME ALL LAST);
        CHECK_INT(result_of(&w, "some", "all"), CEL_HANDLED);
        CHECK_INT(find(&w, "all")->meter.delayed[BRIDGE_DELAY_ADDRESSED], 1); /* in the backlog queue */
        await_delivered(&w, find(&w, "all"), 1);
        CHECK_INT(asked(&w, "some"), 0);
        world_fini(&w);
}

TEST(an_event_that_waited_for_a_route_that_is_gone_is_a_dead_letter)
{
        world w;

        world_init(&w, SOME ALL LAST);
        CHECK_INT(result_of(&w, "some", "gone"), CEL_PASSED_ON);
        CHECK_INT(find(&w, "last")->dead, 1);
        CHECK_STR(w.journal.failures[0].key, "id");
        CHECK_INT(bridge_fleet_totals(&w.fleet).delivered, 0);
        world_fini(&w);
}

#define KEYED "headers: {Idempotency-Key: '{route}-{message_id}'}}}\n"

/* Check the idempotency key of the first event that a route's API received. */
static void check_key(world *w, const char *route, const char *expected)
{
        char key[256];

        await_delivered(w, find(w, route), 1);
        stub_api_header(strcmp(route, "some") == 0 ? &w->some : &w->api, 0, "Idempotency-Key", key);
        CHECK_STR(key, expected);
}

TEST(a_key_has_the_name_of_the_route_that_an_event_waits_for)
{
        world w;

        world_init(&w, "- {name: some, " FROM "to: {url: 'http://127.0.0.1:%2$u/some', " KEYED
                       "- {name: all, " FROM "to: {url: 'http://127.0.0.1:%1$u/all', " KEYED);
        bridge_route_pause(NULL, find(&w, "some"), true);
        bridge_route_pause(NULL, find(&w, "all"), true);
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(bridge_fleet_totals(&w.fleet).parked, 2);
        bridge_route_pause(NULL, find(&w, "some"), false);
        bridge_route_pause(NULL, find(&w, "all"), false);
        check_key(&w, "some", "some-id");
        check_key(&w, "all", "all-id");

        CHECK_INT(result_of(&w, "some", "gone"), CEL_PASSED_ON);
        CHECK_STR(w.journal.failures[0].key, "gone-id");
        world_fini(&w);
}

TEST(a_route_that_cannot_send_gets_a_copy_and_the_others_go_on)
{
        world w;

        world_init(&w, SOME ALL);
        bridge_route_pause(NULL, find(&w, "all"), true);
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(asked(&w, "some"), 1);
        CHECK_INT(find(&w, "all")->meter.delayed[BRIDGE_DELAY_PAUSED], 1);
        CHECK_INT(asked(&w, "all"), 0);
        bridge_route_pause(NULL, find(&w, "all"), false);
        await_delivered(&w, find(&w, "all"), 1);
        world_fini(&w);
}

/* The route's backlog queue exists, but has no consumer. */
static int declare_own_queue(cel_ctx *ctx, void *arg)
{
        bridge_route *route = arg;

        route->source.inlets[0].unneeded = false;
        return bridge_own_declare(ctx, &route->source.inlets[0]);
}

TEST(an_event_waits_for_a_route_whose_own_queue_is_still_to_be_opened)
{
        world w;

        world_init(&w, SOME ALL);
        CHECK_RESULT(fixture_spawn(&w.f, "declare", declare_own_queue, find(&w, "all")), 0);
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(find(&w, "all")->meter.delayed[BRIDGE_DELAY_OPENING], 1);
        CHECK_INT(find(&w, "some")->delivered, 1);
        world_fini(&w);
}

/* --- Requeueing ------------------------------------------------------------------------------- */

static void stop_taking(const bridge_route *route)
{
        cel_future_complete(route->stop, 0, NULL);
}

TEST(an_event_that_no_route_has_had_goes_back_whole)
{
        world w;

        world_init(&w, SOME ALL);
        stop_taking(find(&w, "some"));
        stop_taking(find(&w, "all"));
        CHECK_INT(result_of(&w, "some", NULL), CEL_REQUEUE);
        CHECK_INT(bridge_fleet_totals(&w.fleet).parked, 0);
        world_fini(&w);
}

TEST(what_one_route_gives_back_is_put_aside_for_it_if_others_have_theirs)
{
        world w;

        world_init(&w, SOME ALL);
        stop_taking(find(&w, "some"));
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(find(&w, "some")->meter.delayed[BRIDGE_DELAY_GIVEN_BACK], 1);
        CHECK_INT(find(&w, "all")->delivered, 1);
        world_fini(&w);
}

/* A route's backlog queue that rejects every message. */
static int declare_full_queue(cel_ctx *ctx, void *arg)
{
        cel_auto(cel_headers) *arguments = NULL;
        cel_transport *bus;

        (void)arg;
        CHECK_INT(cel_headers_new(&arguments), 0);
        CHECK_INT(cel_headers_set_int(arguments, "x-max-length", 0), 0);
        CHECK_INT(cel_headers_set_str(arguments, "x-overflow", "reject-publish"), 0);
        const cel_queue queue = {.name = "celadon.park.for.some", .durable = true, .arguments = arguments};
        CHECK_INT(cel_transport_open(ctx, "memory://fan-out", &bus), 0);
        CHECK_INT(cel_transport_declare_queue(ctx, bus, &queue), 0);
        cel_transport_close(ctx, bus);
        return 0;
}

TEST(an_event_goes_back_whole_if_one_route_could_not_have_its_copy)
{
        world w;

        world_init(&w, SOME ALL);
        CHECK_RESULT(fixture_spawn(&w.f, "full", declare_full_queue, NULL), 0);
        stop_taking(find(&w, "some"));
        CHECK_INT(result_of(&w, "some", NULL), CEL_REQUEUE);
        CHECK_INT(find(&w, "some")->parked, 0);
        CHECK_INT(find(&w, "all")->delivered, 1); /* it gets the event again, with the same key */
        world_fini(&w);
}

/* --- Limits on unacknowledged events ---------------------------------------------------------- */

/* One route holds this many events, and the other routes hold none. */
static void hold(const world *w, bridge_route *route, unsigned n)
{
        route->from_shared = n;
        w->fleet.shared.all[0].source->in_hand = n;
}

TEST(a_slow_route_has_half_of_the_hands_at_most)
{
        world w;

        world_init(&w, SOME ALL);
        bridge_route *slow = find(&w, "some"), *other = find(&w, "all");

        hold(&w, slow, BRIDGE_FAN_OUT_HANDS / 2 - 1);
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(slow->parked, 0);
        hold(&w, slow, BRIDGE_FAN_OUT_HANDS / 2);
        CHECK_INT(result_of(&w, "some", NULL), CEL_HANDLED);
        CHECK_INT(slow->meter.delayed[BRIDGE_DELAY_SLOW], 1);
        CHECK_INT(other->parked, 0);
        CHECK_INT(slow->from_shared, BRIDGE_FAN_OUT_HANDS / 2);
        hold(&w, slow, 0);
        world_fini(&w);
}

/* --- Memory ----------------------------------------------------------------------------------- */

enum { LIMIT_BYTES = 1000 * 1000, ESTIMATE_BYTES = 100 * 1000 };

static bool is_never_stale(const cel__delivery *delivery)
{
        (void)delivery;
        return false;
}

/* Share an event while other sources hold `others_bytes`. Returns the event's charge after all routes have finished. */
static size_t share_charged(world *w, size_t others_bytes)
{
        cel_notification_listener listener = {.driver = &(cel__driver){.is_stale = is_never_stale}};
        cel__intake *intake = &listener.intake;
        job j = {.listener = &listener, .arrival.intake = intake, .estimate = ESTIMATE_BYTES};

        CHECK_INT(cel_memory_limit_new(LIMIT_BYTES, &intake->memory), 0);
        cel__memory_hold(intake->memory, CEL__MEMORY_HANDLED, others_bytes, 0);
        cel__arrival_hold(&j.arrival, CEL__MEMORY_HANDLED, j.estimate);
        w->job = &j;
        CHECK_INT(result_of(w, "some", NULL), CEL_HANDLED);
        w->job = NULL;
        size_t bytes = j.arrival.bytes;

        cel__memory_hold(intake->memory, CEL__MEMORY_HANDLED, 0, others_bytes + bytes);
        cel_memory_limit_free(intake->memory);
        return bytes;
}

TEST(neither_the_estimate_nor_the_copy_of_a_finished_route_stays_charged)
{
        world w;

        world_init(&w, SOME ALL);
        size_t without_copy = share_charged(&w, 0);

        CHECK(without_copy < ESTIMATE_BYTES);
        world_fini(&w);
        world_init(&w,
                   SOME "- {name: all, " FROM "to: {url: 'http://127.0.0.1:%1$u/all', compression: gzip}}\n");
        CHECK_INT(share_charged(&w, 0), without_copy);
        CHECK_INT(asked(&w, "all"), 1);
        world_fini(&w);
}

TEST(the_estimate_goes_to_the_first_route_that_is_not_paused)
{
        world w;

        world_init(&w, SOME ALL);
        bridge_route_pause(NULL, find(&w, "some"), true);
        share_charged(&w, LIMIT_BYTES - ESTIMATE_BYTES);
        CHECK_INT(find(&w, "all")->meter.delayed[BRIDGE_DELAY_SLOW], 0);
        CHECK_INT(asked(&w, "all"), 1);
        world_fini(&w);
}
