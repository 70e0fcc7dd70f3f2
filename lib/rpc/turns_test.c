/* SPDX-License-Identifier: Apache-2.0
 *
 * Who begins when, while the server is paused. */
#include "base/memory_limit.h"
#include "rpc_world.h"
#include "test.h"

enum { MINUTE_MS = 60 * 1000 };

static int stop(cel_ctx *ctx, void *arg)
{
        return cel_rpc_server_stop(ctx, ((world *)arg)->server);
}

static int drain(cel_ctx *ctx, void *arg)
{
        CEL_WITHIN_MS(ctx, 1000);

        return cel_rpc_server_drain(ctx, ((world *)arg)->server);
}

static void resume(world *w)
{
        cel_rpc_server_resume(w->server);
        fixture_settle(&w->f);
}

TEST(a_paused_server_begins_nothing_until_it_is_resumed)
{
        world w;

        world_init(&w);
        w.options.concurrency = 4;
        world_start(&w);
        world_ask(&w, "slow", CALL);
        cel_rpc_server_pause(w.server);
        cel_rpc_server_pause(w.server);
        world_ask(&w, "add", CALL);
        world_ask(&w, "add", "");
        world_ask(&w, "no_such_method", CALL);
        CHECK_STR(w.bus.settled, "a---");
        world_open_gate(&w); /* who runs goes on, and its place stays free */
        CHECK_INT(w.called, 1);
        CHECK_INT(w.bus.published_n, 1);
        CHECK_STR(w.bus.settled, "a---");
        CHECK_INT(cel_rpc_server_get_stats(w.server).waiting, 3);
        resume(&w);
        CHECK_INT(w.called, 3);
        CHECK_INT(w.bus.published_n, 3);
        CHECK_STR(w.bus.settled, "aaaa");
        CHECK_INT(w.bus.settled[world_ask(&w, "add", "")], 'a');
        CHECK_INT(w.called, 4);
        world_fini(&w);
}

TEST(a_server_begins_more_at_once_when_it_may)
{
        world w;

        world_init(&w);
        w.options.concurrency = 1;
        world_start(&w);
        for (int i = 0; i < 4; i++)
                world_ask(&w, "slow", CALL);
        CHECK_INT(w.called, 1);
        cel_rpc_server_set_concurrency(w.server, 3);
        fixture_settle(&w.f);
        CHECK_INT(w.called, 3);
        cel_rpc_server_set_concurrency(w.server, 1); /* those that run go on */
        world_ask(&w, "add", CALL);
        CHECK_INT(w.called, 3);
        CHECK_INT(w.bus.published_n, 0);
        world_open_gate(&w);
        CHECK_INT(w.called, 5);
        CHECK_INT(w.bus.published_n, 5);
        world_fini(&w);
}

TEST(a_server_that_is_resumed_begins_no_more_than_it_has_places_for)
{
        world w;

        world_init(&w);
        w.options.concurrency = 3;
        world_start(&w);
        cel_rpc_server_pause(w.server);
        for (int i = 0; i < 4; i++)
                world_ask(&w, "few", "");
        world_ask(&w, "slow", "");
        world_ask(&w, "slow", "");
        resume(&w);
        CHECK_STR(w.bus.settled, "aa--a-"); /* two at once are few */
        world_open_gate(&w);
        CHECK_STR(w.bus.settled, "aaaaaa");
        world_fini(&w);
}

TEST(a_paused_server_answers_no_ping_and_takes_no_copy)
{
        world w;

        world_init(&w);
        w.options.ping = true;
        world_start(&w);
        cel_rpc_server_pause(w.server);
        world_ask(&w, "oslo_rpc_server_ping", CALL);
        world_ask(&w, "add", ", \"_unique_id\": \"u1\"");
        CHECK_INT(w.bus.settled[world_ask(&w, "add", ", \"_unique_id\": \"u1\"")], 'a');
        CHECK_INT(w.bus.published_n, 0);
        resume(&w);
        CHECK_INT(w.bus.published_n, 1);
        CHECK_INT(w.called, 1);
        world_fini(&w);
}

TEST(a_request_whose_caller_gives_up_while_the_server_is_paused_is_dropped)
{
        world w;

        world_init(&w);
        world_start(&w);
        cel_rpc_server_pause(w.server);
        unsigned late = bus_deliver(&w.bus, 0, "{\"method\": \"add\"" CALL "}", "500");
        unsigned longer = bus_deliver(&w.bus, 0, "{\"method\": \"add\"" CALL "}", "5000");
        fixture_advance_ms(&w.f, 500);
        CHECK_INT(w.bus.settled[late], '-');
        resume(&w);
        CHECK_INT(w.called, 1);
        CHECK_INT(w.bus.settled[late], 'a');
        CHECK_INT(w.bus.settled[longer], 'a');
        CHECK_INT(cel_rpc_server_get_stats(w.server).expired_dropped, 1);

        cel_rpc_server_pause(w.server); /* and nobody has to resume it for that */
        late = bus_deliver(&w.bus, 0, "{\"method\": \"add\"" CALL "}", "500");
        fixture_advance_ms(&w.f, 5 * MINUTE_MS);
        CHECK_INT(w.bus.settled[late], 'a');
        CHECK_INT(w.called, 1);
        CHECK_INT(cel_rpc_server_get_stats(w.server).expired_dropped, 2);
        world_fini(&w);
}

TEST(what_a_paused_server_has_kept_for_five_minutes_is_given_back_if_it_is_a_call_and_handled_if_it_is_a_cast)
{
        world w;

        world_init(&w);
        w.options.concurrency = 2;
        w.endpoints[0].casts_ack_late = true;
        world_start(&w);
        cel_rpc_server_pause(w.server);
        unsigned call = world_ask(&w, "slow", CALL ", \"_unique_id\": \"u1\"");
        for (int i = 0; i < 3; i++)
                world_ask(&w, "slow", "");
        fixture_advance_ms(&w.f, 5 * MINUTE_MS - 1);
        CHECK_STR(w.bus.settled, "----");
        CHECK_INT(w.called, 0);
        fixture_advance_ms(&w.f, 1);
        CHECK_INT(w.called, 2);
        CHECK_STR(w.bus.settled, "q--q"); /* no more at once than may be */
        CHECK_INT(w.bus.settled[call], 'q');
        world_ask(&w, "slow", "");
        world_open_gate(&w);
        CHECK_STR(w.bus.settled, "qaaq-");
        CHECK_INT(w.called, 2);
        CHECK_INT(cel_rpc_server_get_stats(w.server).waiting, 1);
        world_fini(&w);
}

TEST(casts_of_a_method_that_is_full_are_given_back_after_five_minutes_also_by_a_paused_server)
{
        world w;

        world_init(&w);
        world_start(&w);
        cel_rpc_server_pause(w.server);
        for (int i = 0; i < 3; i++)
                world_ask(&w, "few", "");
        fixture_advance_ms(&w.f, 5 * MINUTE_MS);
        CHECK_INT(w.called, 2);
        CHECK_STR(w.bus.settled, "aaq");
        world_fini(&w);
}

TEST(casts_for_whose_bytes_there_is_no_room_are_given_back_after_five_minutes_also_by_a_paused_server)
{
        world w;

        world_init(&w);
        w.options.bytes_max = 100; /* two of these */
        world_start(&w);
        cel_rpc_server_pause(w.server);
        for (int i = 0; i < 3; i++)
                world_ask(&w, "few", "");
        fixture_advance_ms(&w.f, 5 * MINUTE_MS);
        CHECK_INT(w.called, 2);
        CHECK_STR(w.bus.settled, "aaq");
        world_fini(&w);
}

TEST(room_is_kept_for_a_request_that_goes_back_for_want_of_it)
{
        world w;

        world_init(&w);
        w.options.bytes_max = 50; /* one of these */
        world_start(&w);
        world_ask(&w, "slow", "");
        world_ask(&w, "add", "");
        world_open_gate(&w);
        CHECK_STR(w.bus.settled, "aq");
        world_ask(&w, "few", ""); /* which another client sends meanwhile */
        CHECK_STR(w.bus.settled, "aq-");
        w.bus.redelivers = true;
        world_ask(&w, "add", "");
        CHECK_STR(w.bus.settled, "aqqa");
        fixture_advance_ms(&w.f, 1000); /* "few" goes to another server */
        w.bus.redelivers = false;
        world_ask(&w, "few", "");
        CHECK_STR(w.bus.settled, "aqqaa");
        world_fini(&w);
}

TEST(a_request_that_expired_for_want_of_room_keeps_none_from_the_next)
{
        world w;

        world_init(&w);
        w.options.bytes_max = 50; /* one of these */
        world_start(&w);
        world_ask(&w, "slow", "");
        bus_deliver(&w.bus, 0, "{\"method\": \"add\"" CALL "}", "500");
        world_ask(&w, "few", "");
        fixture_advance_ms(&w.f, 500);
        CHECK_STR(w.bus.settled, "a--");
        world_open_gate(&w);
        CHECK_STR(w.bus.settled, "aaq");
        world_fini(&w);
}

TEST(what_others_hold_leaves_no_room_until_they_let_go_of_it)
{
        cel_memory_limit *limit = NULL;
        world w;

        CHECK_INT(cel_memory_limit_new(100 * 1000, &limit), 0); /* two of these */
        world_init(&w);
        w.options.memory = limit;
        world_start(&w);
        cel_rpc_server_pause(w.server);
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 40 * 1000, 0);
        world_ask(&w, "few", ""); /* the first one may use what others leave */
        world_ask(&w, "few", "");
        CHECK_STR(w.bus.settled, "--");
        CHECK_INT(cel_memory_limit_given_back(limit), 1);
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, 1000); /* not enough */
        fixture_settle(&w.f);
        CHECK_STR(w.bus.settled, "--");
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, 39 * 1000);
        fixture_settle(&w.f);
        CHECK_STR(w.bus.settled, "-q");
        resume(&w);
        CHECK_STR(w.bus.settled, "aq");
        world_fini(&w);
        CHECK_INT(cel_memory_limit_bytes(limit), 0);
        cel_memory_limit_free(limit);
}

TEST(a_server_reports_a_lack_of_memory_unless_it_is_paused)
{
        enum { LIMIT_BYTES = 100 * 1000 };
        cel_memory_limit *limit = NULL;
        world w;

        CHECK_INT(cel_memory_limit_new(LIMIT_BYTES, &limit), 0);
        world_init(&w);
        w.options.memory = limit;
        world_start(&w);
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, LIMIT_BYTES, 0);
        CHECK(!cel_rpc_server_get_stats(w.server).lacks_memory);
        world_ask(&w, "few", "");
        CHECK(cel_rpc_server_get_stats(w.server).lacks_memory);
        cel_rpc_server_pause(w.server);
        CHECK(!cel_rpc_server_get_stats(w.server).lacks_memory);
        resume(&w);
        cel__memory_hold(limit, CEL__MEMORY_HANDLED, 0, LIMIT_BYTES);
        fixture_settle(&w.f);
        CHECK(!cel_rpc_server_get_stats(w.server).lacks_memory);
        world_fini(&w);
        cel_memory_limit_free(limit);
}

TEST(a_call_that_needs_too_much_memory_is_rejected_and_its_caller_told)
{
        cel_memory_limit *limit = NULL;
        world w;

        CHECK_INT(cel_memory_limit_new(1000, &limit), 0);
        world_init(&w);
        w.options.memory = limit;
        world_start(&w);
        CHECK_INT(w.bus.settled[world_ask(&w, "add", CALL)], 'r');
        world_check_failure(
                &w, "ValueError", "builtins",
                "it needs 18228 bytes of memory, and the limit for one message is 16756; a message may use three eighths "
                "of the memory limit (mem_max in the bridge), and its body has a fixed limit of 128 MiB");
        CHECK_INT(cel_rpc_server_get_stats(w.server).handled, 0);
        world_fini(&w);
        CHECK_INT(cel_memory_limit_bytes(limit), 0);
        cel_memory_limit_free(limit);
}

TEST(what_waited_in_a_paused_server_for_a_connection_that_went_away_is_let_go)
{
        world w;

        world_init(&w);
        w.endpoints[0].ack_late = true;
        world_start(&w);
        cel_rpc_server_pause(w.server);
        world_ask(&w, "add", "");
        w.bus.incarnation++;
        resume(&w);
        CHECK_INT(w.called, 0); /* the bus has given it to somebody else, or will */
        cel_rpc_server_pause(w.server);
        world_ask(&w, "add", "");
        w.bus.incarnation++;
        fixture_advance_ms(&w.f, 5 * MINUTE_MS);
        CHECK_INT(w.called, 0);
        CHECK_STR(w.bus.settled, "//");
        world_fini(&w);
}

TEST(a_paused_server_stops_and_drains_and_is_paused_when_it_starts_again)
{
        world w;

        world_init(&w);
        world_start(&w);
        unsigned runs = world_ask(&w, "slow", CALL);
        cel_rpc_server_pause(w.server);
        unsigned call = world_ask(&w, "add", CALL), cast = world_ask(&w, "add", "");
        CHECK_RESULT(fixture_spawn(&w.f, "stopper", stop, &w), 0);
        CHECK_INT(w.bus.settled[call], 'q');
        CHECK_INT(w.bus.settled[cast], 'q');
        cel_task *drainer = fixture_spawn(&w.f, "drainer", drain, &w);
        CHECK_PENDING(drainer);
        world_open_gate(&w);
        CHECK_RESULT(drainer, 0);
        CHECK_INT(w.bus.settled[runs], 'a');
        CHECK_INT(w.called, 1);

        CHECK_RESULT(fixture_spawn(&w.f, "starter", world_start_server, &w), 0);
        bus_deliver(&w.bus, 1, "{\"method\": \"add\"}", NULL);
        CHECK_INT(w.called, 1);
        resume(&w);
        CHECK_INT(w.called, 2);
        world_fini(&w);
}

TEST(a_paused_server_that_is_freed_gives_back_what_waits)
{
        world w;

        world_init(&w);
        world_start(&w);
        cel_rpc_server_pause(w.server);
        world_ask(&w, "add", "");
        world_fini(&w);
        CHECK_STR(w.bus.settled, "q");
        CHECK_INT(w.called, 0);
}

TEST(a_server_consumes_from_its_start_to_its_stop_while_the_bus_is_there_also_if_it_is_paused)
{
        world w;

        world_init(&w);
        CHECK_RESULT(fixture_spawn(&w.f, "maker", world_make_server, &w), 0);
        CHECK(!cel_rpc_server_consumes(w.server));
        CHECK_RESULT(fixture_spawn(&w.f, "starter", world_start_server, &w), 0);
        CHECK(cel_rpc_server_consumes(w.server));
        w.bus.away = true;
        CHECK(!cel_rpc_server_consumes(w.server));
        w.bus.away = false;
        cel_rpc_server_pause(w.server);
        CHECK(cel_rpc_server_consumes(w.server));
        CHECK_RESULT(fixture_spawn(&w.f, "stopper", stop, &w), 0);
        CHECK(!cel_rpc_server_consumes(w.server));
        world_fini(&w);
}
