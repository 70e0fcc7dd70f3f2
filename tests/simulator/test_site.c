/* SPDX-License-Identifier: Apache-2.0 */
#include "test_site.h"

test_site site;

static int accept_client(cel_ctx *ctx, void *unused, uint16_t port, int fd)
{
        cel_stream *stream;

        (void)ctx, (void)unused, (void)port;
        CHECK_INT(cel_stream_from_fd(fd, "client", &stream), 0);
        CHECK_INT(cel_channel_try_send(site.accepted, &stream), 0);
        return 0;
}

static int serve_client(cel_ctx *ctx, void *stream)
{
        broker_serve(ctx, &site.broker, stream, NULL);
        cel_stream_unref(stream);
        return 0;
}

void spawn(cel_ctx *ctx, cel_task_fn fn, void *arg)
{
        CHECK_INT(cel_spawn(ctx, site.tasks, "site", fn, arg, NULL), 0);
}

static int serve_clients(cel_ctx *ctx, void *unused)
{
        cel_stream *stream;

        (void)unused;
        while (cel_channel_receive(ctx, site.accepted, &stream) >= 0)
                spawn(ctx, serve_client, stream);
        return 0;
}

static int run_site(cel_ctx *ctx, void *unused)
{
        (void)unused;
        broker_open(ctx, &site.broker);
        CHECK_INT(cel_channel_new(sizeof(cel_stream *), 16, &site.accepted), 0);
        CHECK_INT(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &site.tasks), 0);
        spawn(ctx, serve_clients, NULL);
        spawn(ctx, broker_keep_time, &site.broker);
        CHECK_INT(cel_transport_open(ctx, SITE_URL, &site.bus), 0);
        {
                CEL_WITHIN_MS(ctx, site.limit_ms);
                site.run(ctx);
        }
        site.broker.is_frozen = false;
        cel_transport_close(ctx, site.bus);
        cel_sleep_ms(ctx, SECONDS(1));
        cel_scope_cancel(site.tasks);
        cel_scope_close(ctx, site.tasks);
        cel_channel_unref(site.accepted);
        broker_close(&site.broker);
        return 0;
}

void run_in_world(void (*run)(cel_ctx *ctx), int64_t limit_ms)
{
        CHECK(!world_party());
        if (!site.run)
                world_begin(1, accept_client, NULL);
        site.run = run;
        site.limit_ms = limit_ms;
        CHECK_INT(world_run("test", run_site, NULL), 0);
}
