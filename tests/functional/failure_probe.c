/* SPDX-License-Identifier: Apache-2.0
 *
 * The C handlers of test_failure_table.py: `failure_probe URL HANDLER`. Each message names the way in which its handler fails. */
#include <celadon/celadon.h>
#include <stdio.h>
#include <string.h>

enum { HUGE_BYTES = 18 << 20 };

static bool is(const char *failure, const char *name)
{
        return strcmp(failure, name) == 0;
}

static const char *text_of(const char *failure)
{
        static char text[HUGE_BYTES + 1];
        size_t n = 0;

        if (strstr(failure, "latin-1"))
                return "caf\xe9 is busy";
        if (strstr(failure, "empty"))
                return "";
        if (strstr(failure, "all-bytes")) {
                for (; n < UINT8_MAX; n++)
                        text[n] = (char)(n + 1);
        } else if (strstr(failure, "huge")) { /* a limit of 511 bytes splits a character */
                for (; n < HUGE_BYTES; n++)
                        text[n] = "中"[n % 3];
        }
        text[n] = '\0';
        return n > 0 ? text : "the disk is full";
}

/* The method ignores the results of cel_request_fail() and its relatives. */
static int on_request(cel_ctx *ctx, cel_request *request)
{
        const char *failure = cel_request_str(request, "failure"), *text = text_of(failure);

        fprintf(stderr, "attempt %s\n", failure);
        if (is(failure, "none"))
                return cel_request_reply(request, NULL);
        if (is(failure, "positive"))
                return 1;
        if (is(failure, "unencodable-result"))
                return cel_request_reply(request, json_string_nocheck("caf\xe9"));
        if (strstr(failure, "-message"))
                cel_request_fail(request, "ValueError", "builtins", "%s", text);
        else if (strstr(failure, "-class"))
                cel_request_fail(request, text, text, "the disk is full");
        else if (strstr(failure, "-json"))
                cel_request_fail_text(request, text);
        else
                return cel_fail(ctx, CEL_EIO, "%s", text);
        return 0;
}

static int on_event(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        const char *failure = json_string_value(json_object_get(event->payload, "failure"));

        (void)unused;
        fprintf(stderr, "attempt %s\n", failure);
        if (is(failure, "none") || event->raw->redelivered)
                return CEL_HANDLED;
        return cel_fail(ctx, CEL_EIO, "%s", text_of(failure));
}

static int serve_requests(cel_ctx *ctx, cel_transport *bus)
{
        static const cel_method methods[] = {{.name = "run", .fn = on_request}, {0}};
        static const cel_endpoint endpoint = {.methods = methods, .ack_late = true};
        cel_auto(cel_rpc_server) *server = NULL;
        int r = cel_rpc_server_new(ctx, bus, &(cel_target){.topic = "jobs", .server = "host"},
                                   &(cel_rpc_server_options){.endpoints = &endpoint, .endpoints_n = 1},
                                   &server);

        return r < 0 ? r : cel_rpc_server_run(ctx, server);
}

static int listen_for_events(cel_ctx *ctx, cel_transport *bus, bool allow_requeue)
{
        const cel_notification_listener_options options = {
                .pool = "jobs", .allow_requeue = allow_requeue, .on_notification = on_event};
        cel_future *stop = cel_stop_future(ctx);
        cel_notification_listener *listener;
        int r = cel_notification_listener_open(ctx, bus, &options, &listener);

        if (r < 0)
                return r;
        cel_await(ctx, stop, NULL);
        return cel_notification_listener_close(ctx, listener);
}

static int run(cel_ctx *ctx, void *arg)
{
        char **argv = arg;
        const cel_worker_options worker = {.queue = "jobs",
                                           .max_attempts = 1,
                                           .failure_pause_ms = CEL_NO_PAUSE,
                                           .on_notification = on_event};
        cel_transport *bus;
        int r = cel_transport_open(ctx, argv[1], &bus);

        if (r < 0)
                return r;
        if (is(argv[2], "worker"))
                r = cel_worker_run(ctx, bus, &worker);
        else if (strstr(argv[2], "listener"))
                r = listen_for_events(ctx, bus, is(argv[2], "listener"));
        else
                r = serve_requests(ctx, bus);
        cel_transport_close(ctx, bus);
        return r;
}

int main(int argc, char **argv)
{
        return argc == 3 ? cel_main(run, argv) : 2;
}
