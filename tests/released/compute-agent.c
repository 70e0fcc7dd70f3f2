/* SPDX-License-Identifier: Apache-2.0
 *
 * A small cloud's agent, as Nova's compute is one: it boots instances when it is asked to, has other agents boot them, tells the
 * world by notifications, and counts what it has every few seconds. The same agent is there in Python: examples/agent/. `make demo`
 * has this one beside a bridge and an API.
 *
 *     build/examples/compute-agent --url bus:///tmp/cloud.db --host compute-1
 *     build/celadon call --url bus:///tmp/cloud.db --topic demo boot '{"name": "web-1"}'
 *
 * It prints "ready" once it consumes. */
#include "agent/instances.h"

#include <getopt.h>
#include <signal.h>
#include <stdio.h>

enum { AUDIT_PERIOD_MS = 5000, BOOT_MS_MAX = 10 * 1000 };

typedef struct agent {
        const char *url, *host, *database, *memcached;
        instances *instances;
        cel_notifier *notifier;
        cel_rpc_client *agents;
        cel_rpc_server *server;
} agent;

/* --- Methods: each request has a task of its own ---------------------------------------------- */

static int tell(cel_ctx *ctx, const agent *a, const char *event_type, const char *name, const char *state)
{
        return cel_notify(ctx, a->notifier, "info", event_type,
                          json_pack("{s:s, s:s, s:s}", "display_name", name, "host", a->host, "state", state),
                          NULL);
}

static int boot(cel_ctx *ctx, cel_request *request)
{
        const agent *a = cel_request_endpoint_arg(request);
        const char *name = cel_request_str(request, "name");

        if (!name)
                return cel_request_fail(request, "ValueError", "builtins", "boot needs a name");
        int r = tell(ctx, a, "compute.instance.create.start", name, "building");
        if (r < 0)
                return r;
        CEL_WITHIN_MS(ctx, BOOT_MS_MAX);
        int status =
                cel_process_run(ctx, (const char *const[]){"sleep", "0.1", NULL}); /* the hypervisor's part */
        if (status < 0)
                return status; /* not done in time, and it does not run any more */
        if (status > 0)
                return cel_fail(ctx, CEL_EIO, "%s has not booted: the command has exit status %d", name,
                                status);
        r = instances_put(ctx, a->instances, name, "active");
        if (r >= 0)
                r = tell(ctx, a, "compute.instance.create.end", name, "active");
        return r < 0 ? r : cel_request_reply(request, json_string("active"));
}

static int state(cel_ctx *ctx, cel_request *request)
{
        const agent *a = cel_request_endpoint_arg(request);
        const char *name = cel_request_str(request, "name");
        char found[STATE_BYTES];

        if (!name)
                return cel_request_fail(request, "ValueError", "builtins", "state needs a name");
        int r = instances_get(ctx, a->instances, name, found);
        return r < 0 ? r : cel_request_reply(request, r > 0 ? json_string(found) : json_null());
}

/* Have another agent boot it, and forget it here. */
static int move(cel_ctx *ctx, cel_request *request)
{
        const agent *a = cel_request_endpoint_arg(request);
        const char *name = cel_request_str(request, "name"), *host = cel_request_str(request, "host");

        if (!name || !host)
                return cel_request_fail(request, "ValueError", "builtins", "move needs a name and a host");
        int r = cel_rpc_call(ctx, a->agents, &(cel_rpc_options){.server = host}, "boot",
                             json_pack("{s:s}", "name", name), NULL);
        if (r >= 0)
                r = instances_remove(ctx, a->instances, name);
        return r < 0 ? r : cel_request_reply(request, json_string("active"));
}

/* --- What it does unasked --------------------------------------------------------------------- */

static int audit(cel_ctx *ctx, void *arg)
{
        const agent *a = arg;
        int n = instances_count(ctx, a->instances);

        if (n < 0)
                return n;
        return cel_notify(ctx, a->notifier, "info", "compute.audit",
                          json_pack("{s:s, s:i}", "host", a->host, "instances", n), NULL);
}

static int heed_reloads(cel_ctx *ctx, void *arg)
{
        const agent *a = arg;
        cel_auto(cel_signal_watch) *watch = NULL;
        int r = cel_signal_watch_new(ctx, (const int[]){SIGHUP, 0}, &watch);

        while (r >= 0 && (r = cel_signal_wait(ctx, watch)) >= 0) {
                cel_rpc_server_reset(a->server);
                puts("ready");
                fflush(stdout);
        }
        return r;
}

/* --- Start and end ---------------------------------------------------------------------------- */

/* Requests and the audit, until SIGTERM. */
static int serve(cel_ctx *ctx, agent *a)
{
        const cel_periodic_options every = {.name = "audit",
                                            .run = audit,
                                            .arg = a,
                                            .period_ms = AUDIT_PERIOD_MS,
                                            .first_ms = AUDIT_PERIOD_MS};
        cel_scope *scope;

        int r = cel_rpc_server_start(ctx, a->server);
        if (r >= 0)
                r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);
        if (r < 0)
                return r;
        r = cel_periodic_start(ctx, scope, &every, NULL);
        if (r >= 0)
                r = cel_spawn(ctx, scope, "reloads", heed_reloads, a, NULL);
        if (r >= 0) {
                puts("ready");
                fflush(stdout);
                r = cel_rpc_server_run(ctx, a->server);
        }
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        return r;
}

static int run(cel_ctx *ctx, void *arg)
{
        agent *a = arg;
        static const cel_method methods[] = {{.name = "boot", .fn = boot},
                                             {.name = "state", .fn = state},
                                             {.name = "move", .fn = move},
                                             {0}};
        const cel_endpoint endpoint = {.methods = methods, .arg = a};
        const cel_rpc_server_options options = {.endpoints = &endpoint, .endpoints_n = 1};
        const cel_target target = {.topic = "demo", .server = a->host};
        const cel_notifier_options notify = {.exchange = "demo",
                                             .topics = (const char *const[]){"demo-events", NULL},
                                             .publisher_id = a->host};
        cel_auto(cel_transport) *bus = NULL;

        int r = cel_transport_open(ctx, a->url, &bus);
        if (r >= 0)
                r = cel_notifier_new(ctx, bus, &notify, &a->notifier);
        if (r >= 0)
                r = cel_rpc_client_new(ctx, bus, &(cel_target){.topic = "demo"}, NULL, &a->agents);
        if (r >= 0)
                r = cel_rpc_server_new(ctx, bus, &target, &options, &a->server);
        if (r >= 0)
                r = instances_open(ctx, a->database, a->memcached, a->host, &a->instances);
        if (r >= 0)
                r = serve(ctx, a);
        cel_rpc_server_free(a->server);
        cel_rpc_client_free(a->agents);
        cel_notifier_free(a->notifier);
        instances_free(a->instances);
        return r;
}

int main(int argc, char **argv)
{
        agent a = {.url = "rabbit://", .host = "compute-1", .database = ":memory:"};
        const char **const values[] = {&a.url, &a.host, &a.database, &a.memcached};
        static const struct option flags[] = {{"url", required_argument, NULL, 0},
                                              {"host", required_argument, NULL, 1},
                                              {"database", required_argument, NULL, 2},
                                              {"memcached", required_argument, NULL, 3},
                                              {0}};
        int flag;

        while ((flag = getopt_long(argc, argv, "", flags, NULL)) != -1) {
                if (flag == '?') {
                        fputs("usage: compute-agent [--url URL] [--host NAME] [--database FILE] [--memcached "
                              "SERVERS]\n",
                              stderr);
                        return 64;
                }
                *values[flag] = optarg;
        }
        return cel_main(run, &a);
}
