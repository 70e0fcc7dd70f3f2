/* SPDX-License-Identifier: Apache-2.0 */
#include "driver/driver.h"
#include "driver/predeclared.h"
#include "fixture.h"
#include "test.h"

#include <celadon/transport.h>
#include <stdio.h>
#include <string.h>

static void check_why(const char *url, int code, const char *expected)
{
        char why[512] = "untouched";

        CHECK_INT(cel_transport_check_url(url, why, sizeof(why)), code);
        CHECK_STR(why, expected);
}

TEST(a_url_that_can_be_opened_has_nothing_wrong)
{
        check_why("rabbit://", 0, "untouched");
        check_why("rabbit://guest:p%40ss@h1:5672,h2,[::1]:65535/v?ssl=true&heartbeat_timeout_threshold=0", 0,
                  "untouched");
        check_why("bus:///tmp/x.db?synchronous=full", 0, "untouched");
        check_why("bus://", 0, "untouched");
        check_why("bus://?rabbit_qos_prefetch_count=65535", 0, "untouched");
        check_why("memory://test?rabbit_qos_prefetch_count=0", 0, "untouched");
        check_why("RABBIT+x://h/?rabbit_login_method=PLAIN", 0, "untouched");
}

TEST(a_url_that_cannot_be_opened_says_why)
{
        check_why(
                "rabit://h", CEL_ENOSUPPORT,
                "unsupported scheme \"rabit://\"; the supported URLs are rabbit://user:password@host:5672/vhost, bus:///path/to/file.db and memory://name");
        check_why("bus://x.db", CEL_EINVAL,
                  "a bus:// URL names a file, not a host; use bus:///path/to/file.db, with three slashes");
        check_why("bus:///x.db?sinchronous=full", CEL_EINVAL,
                  "unknown option \"sinchronous\"; did you mean \"synchronous\"?");
        check_why("bus:///x.db?synchronous=of", CEL_EINVAL, "synchronous \"of\" is not one of normal, full");
        check_why("bus:///x.db?rabbit_qos_prefetch_count=65536", CEL_EINVAL,
                  "option rabbit_qos_prefetch_count: \"65536\" is not a number from 0 to 65535");
        check_why("memory://test?rabbit_qos_prefetch_count=-1", CEL_EINVAL,
                  "option rabbit_qos_prefetch_count: \"-1\" is not a number from 0 to 65535");
        check_why(NULL, CEL_EINVAL,
                  "it is empty; specify a URL such as rabbit://user:password@host:5672/vhost");
        check_why("localhost", CEL_EINVAL, "no scheme, such as \"rabbit://\", at the beginning");
        check_why("rabbit://h:70000/", CEL_EINVAL, "port \"70000\" is not a number from 1 to 65535");
        check_why("rabbit://h:notaport/", CEL_EINVAL,
                  "host 1: the port is not a number from 1 to 65535; if this is part of a password, write "
                  "its special "
                  "characters as %XX");
        check_why("rabbit://h/?ssll=true", CEL_EINVAL, "unknown option \"ssll\"; did you mean \"ssl\"?");
        check_why("rabbit://h/?ssl=maybe", CEL_EINVAL, "option ssl: \"maybe\" is neither true nor false");
        check_why("rabbit://h/?rabbit_login_method=plain", CEL_EINVAL,
                  "rabbit_login_method \"plain\" is not one of AMQPLAIN, PLAIN, EXTERNAL");
        check_why("rabbit://h/?ssl_enforce_hostname_verification=false", CEL_EINVAL,
                  "ssl_enforce_hostname_verification cannot be false: the broker's name is always verified");
}

TEST(a_password_is_never_told)
{
        static const char *const urls[] = {
                "rabit://guest:secret@h/",
                "rabbit://guest:secret@h:70000/",
                "rabbit://guest:secret@h/?ssll=1",
                "rabbit://guest:1,b?secret=c@h/",
                "rabbit://guest:1,b/c?ssl=secret@h/",
                "rabbit://guest:1,b/c?secret@h/&x=y",
                "rabbit://guest:pass?secret@h/",
        };

        for (size_t i = 0; i < sizeof(urls) / sizeof(urls[0]); i++) {
                char why[512] = "";

                CHECK(cel_transport_check_url(urls[i], why, sizeof(why)) < 0);
                CHECK(*why && !strstr(why, "secret"));
        }
}

/* --- Durable ---------------------------------------------------------------------------------- */

static int is_durable(cel_ctx *ctx, void *arg)
{
        cel_transport *transport;
        int r = cel_transport_open(ctx, arg, &transport);

        if (r < 0)
                return r;
        r = cel_transport_is_durable(transport);
        cel_transport_free(transport);
        return r;
}

TEST(a_transport_knows_whether_shared_queues_are_durable)
{
        static const struct {
                const char *url;
                bool durable;
        } all[] = {{"rabbit://127.0.0.1:1/", false},
                   {"rabbit://127.0.0.1:1/?amqp_durable_queues=true", true},
                   {"rabbit://127.0.0.1:1/?rabbit_quorum_queue=true", true},
                   {"rabbit://127.0.0.1:1/?rabbit_transient_quorum_queue=true", false}};
        fixture f = fixture_new();

        for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
                CHECK_RESULT(fixture_spawn(&f, "opener", is_durable, (void *)(uintptr_t)all[i].url),
                             all[i].durable);
        fixture_free(&f);
}

/* --- How it stands ---------------------------------------------------------------------------- */

static int get_stats(cel_ctx *ctx, void *arg)
{
        cel_transport *transport;
        int r = cel_transport_open(ctx, "rabbit://127.0.0.1:1/", &transport);

        if (r < 0)
                return r;
        *(cel_transport_stats *)arg = cel_transport_get_stats(transport);
        cel_transport_free(transport);
        return r;
}

TEST(a_transport_that_nobody_answers_is_not_connected)
{
        cel_transport_stats stats = {.connected = true, .blocked = true, .reconnects = 1};
        fixture f = fixture_new();

        CHECK_RESULT(fixture_spawn(&f, "opener", get_stats, &stats), 0);
        CHECK(!stats.connected && !stats.blocked);
        CHECK_INT(stats.reconnects, 0);
        fixture_free(&f);
}

/* --- Whose ctx -------------------------------------------------------------------------------- */

static int open_transport(cel_ctx *ctx, void *arg)
{
        return cel_transport_open(ctx, "rabbit://127.0.0.1:1/", arg);
}

static int declare(cel_ctx *ctx, void *arg)
{
        return cel_transport_declare_queue(ctx, arg, &(cel_queue){.name = "q"});
}

static int subscribe(cel_ctx *ctx, void *arg)
{
        static const cel_queue queue = {.name = "q"};
        cel_transport *transport = arg;
        void *subscription;

        return cel__transport_driver(transport)->subscribe(
                ctx, cel__transport_bus(transport),
                &(cel__subscription_options){.queues = &queue, .queues_n = 1, .prefetch = 1}, &subscription);
}

TEST(consuming_and_declaring_are_for_tasks_of_the_transports_loop)
{
        fixture f = fixture_new();
        cel_transport *transport;

        CHECK_RESULT(fixture_spawn(&f, "opener", open_transport, &transport), 0);
        CHECK_DONE(fixture_act(&f, FIXTURE_THREAD, "thread", declare, transport), CEL_ENOSUPPORT);
        CHECK_DONE(fixture_act(&f, FIXTURE_THREAD, "thread", subscribe, transport), CEL_ENOSUPPORT);
        cel_transport_free(transport);
        fixture_free(&f);
}

static int declare_after_the_ban(cel_ctx *ctx, void *arg)
{
        static const struct {
                cel_queue queue;
                int result;
        } cases[] = {
                {{.name = "new"}, CEL_EACCESS},
                {{.name = "old"}, CEL_EACCESS},
                {{.exchange = "new"}, CEL_EACCESS},
                {{.name = "new", .exchange = "new"}, CEL_EACCESS},
                {{.name = "new", .exchange = "old", .exchange_passive = true}, CEL_EACCESS},
                {{.name = "old", .passive = true, .exchange = "new"}, CEL_EACCESS},
                {{.name = "old", .passive = true}, 0},
                {{.exchange = "old", .exchange_passive = true}, 0},
                {{.name = "old", .passive = true, .exchange = "old", .exchange_passive = true}, 0},
                {{.name = "new", .passive = true}, CEL_ENOTFOUND},
                {{.exchange = "new", .exchange_passive = true}, CEL_ENOTFOUND},
        };
        cel_transport *transport;

        (void)arg;
        CHECK_INT(cel_transport_open(ctx, "memory://ban", &transport), 0);
        CHECK_INT(cel_transport_declare_queue(ctx, transport, &(cel_queue){.name = "old", .exchange = "old"}),
                  0);
        cel__transport_forbid_declarations(transport);
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                int r = cel_transport_declare_queue(ctx, transport, &cases[i].queue);

                CHECK_INT(r, cases[i].result);
                if (r == CEL_EACCESS)
                        CHECK(strstr(cel_ctx_error_text(ctx, r),
                                     cases[i].queue.name ? cases[i].queue.name : cases[i].queue.exchange));
        }
        cel_transport_close(ctx, transport);
        return 0;
}

TEST(a_transport_that_forbids_declarations_allows_only_passive_declares)
{
        fixture f = fixture_new();

        CHECK_RESULT(fixture_spawn(&f, "declarer", declare_after_the_ban, NULL), 0);
        fixture_free(&f);
}

/* --- Asked to stop ---------------------------------------------------------------------------- */

static int be_ready(cel_ctx *ctx, void *arg)
{
        cel_stop_future(ctx); /* a program that has this may look at it only later */
        return cel_transport_ready(ctx, arg);
}

static int send_one(cel_ctx *ctx, void *arg)
{
        return cel_publish(ctx, arg, &(cel_message){.routing_key = "q"}, 0);
}

TEST(a_program_that_is_to_stop_ends_its_wait_for_a_broker_unless_it_has_something_to_send)
{
        fixture f = fixture_new();
        cel_transport *transport;

        CHECK_RESULT(fixture_spawn(&f, "opener", open_transport, &transport), 0);
        fixture_actor *connecting = fixture_act(&f, FIXTURE_TASK, "connecting", be_ready, transport);
        fixture_actor *listening = fixture_act(&f, FIXTURE_TASK, "listening", subscribe, transport);
        fixture_actor *sending = fixture_act(&f, FIXTURE_TASK, "sending", send_one, transport);
        CHECK_WAITS(connecting);
        CHECK_WAITS(listening);
        cel_stop(f.runtime);
        fixture_settle(&f);
        CHECK_DONE(connecting, CEL_ECANCELED);
        CHECK_DONE(listening, CEL_ECANCELED);
        CHECK_WAITS(sending);
        fixture_actor *late = fixture_act(&f, FIXTURE_TASK, "late", be_ready, transport);
        CHECK_WAITS(late);
        fixture_cancel(late);
        fixture_cancel(sending);
        fixture_settle(&f);
        cel_transport_free(transport);
        fixture_free(&f);
}
