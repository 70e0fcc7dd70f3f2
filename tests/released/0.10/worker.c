/* SPDX-License-Identifier: Apache-2.0
 *
 * A worker to copy: add each new server of nova to an inventory, unless the inventory has that server. worker.py is the same service in Python.
 *
 *     export TRANSPORT_URL=rabbit://guest:guest@127.0.0.1/ API_URL=http://127.0.0.1:8080/servers POOL=inventory-events
 *     build/examples/worker
 *
 * Give each service its own POOL, because the workers of one pool share its events. Rejected events go to the queue POOL.dead. */
#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CONCURRENCY = 4, REQUEST_MS = 10000, STOP_MS = 25000 };
enum { NAME_BYTES_MAX = 64, URL_BYTES_MAX = 1024 };
enum { PERMANENT_FAILURE = CEL_EDECODE }; /* an error that cel_http_send() never returns */

typedef struct worker {
        const char *transport_url, *api_url, *pool;
        cel_http_client *http; /* borrowed */
} worker;

/* Returns the status if it is 2xx or `also_expected`, and otherwise an error. */
static int send_request(cel_ctx *ctx, const worker *w, const cel_http_request *request, int also_expected)
{
        cel_auto(cel_http_response) *response = NULL;
        CEL_WITHIN_MS(ctx, REQUEST_MS);

        int r = cel_http_send(ctx, w->http, request, &response);
        if (r < 0)
                return r;
        int status = cel_http_response_status(response);
        if (status / 100 == 2 || status == also_expected)
                return status;
        return cel_fail(ctx, status == 400 || status == 422 ? PERMANENT_FAILURE : CEL_EIO,
                        "the %s has failed with HTTP %d", request->method, status);
}

/* Returns 1 if the inventory has the server, 0 if the server is missing, or an error. */
static int look_up_server(cel_ctx *ctx, const worker *w, const json_t *name)
{
        static const char safe_in_url[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-";
        size_t length = json_string_length(name); /* 0 unless it is a string */
        char url[URL_BYTES_MAX];

        if (length == 0 || length > NAME_BYTES_MAX || strspn(json_string_value(name), safe_in_url) != length)
                return cel_fail(ctx, PERMANENT_FAILURE,
                                "a name must have 1 to 64 letters, digits or hyphens");
        if (snprintf(url, sizeof(url), "%s/%s", w->api_url, json_string_value(name)) >= URL_BYTES_MAX)
                return cel_fail(ctx, CEL_EINVAL, "API_URL is too long");
        int r = send_request(ctx, w, &(cel_http_request){.method = "GET", .url = url}, 404);
        return r < 0 ? r : r != 404;
}

/* Only CEL_HANDLED acknowledges the event. */
static int handle_event(cel_ctx *ctx, const worker *w, const cel_notification *event)
{
        if (!*event->event_type && !event->payload)
                return cel_fail(ctx, PERMANENT_FAILURE,
                                "not a notification: a plain message needs a worker with \"queue\"");
        if (strcmp(event->event_type, "compute.instance.create.end") != 0)
                return CEL_HANDLED;
        const json_t *name = json_object_get(event->payload, "instance_id");
        int r = look_up_server(ctx, w, name);
        if (r != 0)
                return r < 0 ? r : CEL_HANDLED;

        json_auto_t *server = json_pack("{s:s}", "name", json_string_value(name));
        cel_auto_free char *body = json_dumps(server, 0);
        if (!body)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        const cel_http_request post = {.method = "POST",
                                       .url = w->api_url,
                                       .headers = &(cel_http_header){"Content-Type", "application/json"},
                                       .headers_n = 1,
                                       .body = body,
                                       .body_bytes = strlen(body)};
        r = send_request(ctx, w, &post, 409); /* another handler has created the server since the GET */
        return r < 0 ? r : CEL_HANDLED;
}

/* A permanent failure makes the event a dead letter. The worker retries any other failure. */
static int on_event(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        const worker *w = arg;
        int r = handle_event(ctx, w, event);

        return r == PERMANENT_FAILURE ? cel_notification_reject(event, cel_ctx_error_text(ctx, r)) : r;
}

static int on_exists(cel_ctx *ctx, cel_request *request)
{
        int r = look_up_server(ctx, cel_request_endpoint_arg(request), cel_request_arg(request, "name"));

        return r < 0 ? r : cel_request_reply(request, json_boolean(r));
}

static int serve_and_consume(cel_ctx *ctx, worker *w, cel_transport *bus)
{
        static const cel_method methods[] = {{.name = "exists", .fn = on_exists}, {0}};
        const cel_endpoint endpoint = {.methods = methods, .ack_late = true, .arg = w};
        const cel_rpc_server_options options = {
                .endpoints = &endpoint, .endpoints_n = 1, .concurrency = CONCURRENCY};
        const cel_worker_options events = {.exchange = "nova",
                                           .pool = w->pool,
                                           .concurrency = CONCURRENCY,
                                           .on_notification = on_event,
                                           .arg = w};
        char host[256] = "";
        const cel_target target = {.topic = "inventory", .server = host};
        cel_auto(cel_rpc_server) *server = NULL;

        gethostname(host, sizeof(host) - 1);
        int r = cel_rpc_server_new(ctx, bus, &target, &options, &server);
        if (r < 0)
                return r;
        r = cel_rpc_server_start(ctx, server);
        if (r >= 0)
                r = cel_worker_run(ctx, bus, &events); /* until SIGTERM or ^C */
        CEL_WITHIN_MS(ctx, STOP_MS);
        int drained = cel_rpc_server_drain(ctx, server);
        return r < 0 ? r : drained;
}

/* The worker stops first, then the RPC server, the transport, and finally the HTTP client that the handlers need. */
static int run_worker(cel_ctx *ctx, void *arg)
{
        worker *w = arg;
        cel_auto(cel_http_client) *http = NULL;
        cel_transport *bus = NULL;

        if (!w->transport_url || !w->api_url || !w->pool)
                return cel_fail(ctx, CEL_EINVAL,
                                "set the environment variables TRANSPORT_URL, API_URL and POOL");
        int r = cel_http_client_open(ctx, NULL, &http);
        if (r >= 0)
                r = cel_transport_open(ctx, w->transport_url, &bus);
        if (r < 0)
                return r;
        w->http = http;
        r = serve_and_consume(ctx, w, bus);
        cel_transport_close(ctx, bus);
        return r;
}

int main(void)
{
        worker w = {.transport_url = getenv("TRANSPORT_URL"),
                    .api_url = getenv("API_URL"),
                    .pool = getenv("POOL")};

        return cel_main(run_worker, &w);
}
