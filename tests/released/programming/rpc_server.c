/* SPDX-License-Identifier: Apache-2.0
 *
 * A server that divides; rpc_call.c asks it.
 *     build/examples/programming/rpc_server rabbit://guest:guest@127.0.0.1/ */
#include <celadon/celadon.h>
#include <stdio.h>

/* Runs in a task of its own for each request. */
static int divide(cel_ctx *ctx, cel_request *request)
{
        double number = cel_request_real(request, "number", 0), by = cel_request_real(request, "by", 0);

        (void)ctx;
        printf("%g / %g\n", number, by);
        fflush(stdout);
        if (by == 0)
                return cel_request_fail(request, "ZeroDivisionError", "builtins", "division by zero");
        return cel_request_reply(request, json_real(number / by));
}

static int serve(cel_ctx *ctx, void *url)
{
        static const cel_method methods[] = {{.name = "divide", .fn = divide}, {0}};
        const cel_target target = {.topic = "calc", .server = "host-1"};
        cel_auto(cel_transport) *bus = NULL;
        cel_auto(cel_rpc_server) *server = NULL; /* freed before the bus */

        int r = cel_transport_open(ctx, url, &bus);
        if (r >= 0)
                r = cel_rpc_server_open(ctx, bus, &target, methods, &server);
        if (r < 0)
                return r;
        return cel_rpc_server_run(ctx, server); /* until SIGTERM; then it ends what it has begun */
}

int main(int argc, char **argv)
{
        return cel_main(serve, argc > 1 ? argv[1] : "rabbit://");
}
