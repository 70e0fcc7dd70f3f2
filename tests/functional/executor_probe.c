/* SPDX-License-Identifier: Apache-2.0
 *
 * An RPC server with a thread executor, for test_c_executors.py: `executor_probe URL default|concurrency_max|ack_late`.
 *
 * The method `work` prints its argument `n`, and waits until the probe has received SIGUSR2. After SIGTERM, the drain expires immediately. */
#include <celadon/celadon.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

enum { THREADS = 4 };

typedef struct probe {
        const char *url, *setting;
        cel_signal_watch *watch;
        cel_event *released;
        cel_executor *executor;
} probe;

static int work(cel_ctx *ctx, cel_request *request)
{
        const probe *p = cel_request_endpoint_arg(request);

        fprintf(stderr, "started %" PRId64 "\n", cel_request_int(request, "n", -1));
        return cel_event_wait(ctx, p->released);
}

static int release_at_signal(cel_ctx *ctx, void *arg)
{
        const probe *p = arg;
        int r = cel_signal_wait(ctx, p->watch);

        cel_event_set(p->released);
        return r;
}

static int serve(cel_ctx *ctx, cel_transport *bus, probe *p)
{
        const cel_method methods[] = {
                {.name = "work",
                 .fn = work,
                 .concurrency_max = strcmp(p->setting, "concurrency_max") == 0 ? THREADS : 0},
                {0}};
        const cel_endpoint endpoint = {.methods = methods,
                                       .executor = p->executor,
                                       .ack_late = strcmp(p->setting, "ack_late") == 0,
                                       .arg = p};
        const cel_rpc_server_options options = {.endpoints = &endpoint, .endpoints_n = 1, .ping = true};
        cel_future *stop = cel_stop_future(ctx);
        cel_auto(cel_rpc_server) *server = NULL;
        int r = cel_rpc_server_new(ctx, bus, &(cel_target){.topic = "jobs", .server = "host"}, &options,
                                   &server);

        if (r >= 0)
                r = cel_rpc_server_start(ctx, server);
        if (r < 0)
                return r;
        fputs("ready\n", stderr);
        cel_await(ctx, stop, NULL);
        r = cel_rpc_server_stop(ctx, server);
        fputs("stopped\n", stderr);
        CEL_WITHIN_MS(ctx, -1000); /* the drain must not wait for a timer, which SIGUSR2 could overtake */
        cel_rpc_server_drain(ctx, server);
        return r;
}

static int run(cel_ctx *ctx, void *arg)
{
        const cel_executor_options options = {.kind = CEL_EXECUTOR_THREADS, .concurrency = THREADS};
        probe *p = arg;
        cel_transport *bus;
        cel_scope *scope;

        if (cel_event_new(&p->released) < 0 ||
            cel_signal_watch_new(ctx, (const int[]){SIGUSR2, 0}, &p->watch) < 0 ||
            cel_executor_open(ctx, &options, &p->executor) < 0 || cel_transport_open(ctx, p->url, &bus) < 0 ||
            cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope) < 0 ||
            cel_spawn(ctx, scope, "release", release_at_signal, p, NULL) < 0)
                return 2;
        int r = serve(ctx, bus, p);
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        cel_executor_close(ctx, p->executor);
        cel_signal_watch_free(p->watch);
        cel_event_free(p->released);
        cel_transport_close(ctx, bus);
        return r;
}

int main(int argc, char **argv)
{
        return argc == 3 ? cel_main(run, &(probe){.url = argv[1], .setting = argv[2]}) : 2;
}
