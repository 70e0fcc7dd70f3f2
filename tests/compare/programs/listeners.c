/* SPDX-License-Identifier: Apache-2.0
 *
 * listeners URL HANDLER_MS QUEUE...: one listener for each queue. All listeners share a memory limit. */
#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>

enum { LISTENERS_MAX = 4, MEMORY_BYTES = 16 * 1024 * 1024 };

static int on_message(cel_ctx *ctx, const cel_notification *notification, void *arg)
{
        const int64_t *handler_ms = arg;

        dprintf(1, "begin %s\n", notification->raw->message_id);
        cel_sleep_ms(ctx, *handler_ms);
        dprintf(1, "done %s\n", notification->raw->message_id);
        return CEL_HANDLED;
}

static int listen_to_queues(cel_ctx *ctx, void *arg)
{
        char **argv = arg;
        int64_t handler_ms = strtol(argv[2], NULL, 10);
        cel_future *stop = cel_stop_future(ctx);
        cel_auto(cel_transport) *transport = NULL;
        cel_queue queue = {.passive = true};
        cel_notification_listener_options options = {
                .queues = &queue, .queues_n = 1, .on_notification = on_message, .arg = &handler_ms};
        cel_notification_listener *listeners[LISTENERS_MAX];
        unsigned n = 0;

        int r = cel_memory_limit_new(MEMORY_BYTES, &options.memory);
        if (r >= 0)
                r = cel_transport_open(ctx, argv[1], &transport);
        while (r >= 0 && argv[3 + n]) {
                queue.name = argv[3 + n];
                r = cel_notification_listener_open(ctx, transport, &options, &listeners[n]);
                n += r >= 0;
        }
        if (r >= 0) {
                dprintf(1, "ready\n");
                r = cel_await(ctx, stop, NULL);
        }
        while (n > 0) {
                int closed = cel_notification_listener_close(ctx, listeners[--n]);

                r = r < 0 ? r : closed;
        }
        cel_memory_limit_free(options.memory);
        return r;
}

int main(int argc, char **argv)
{
        return argc > 3 && argc <= 3 + LISTENERS_MAX ? cel_main(listen_to_queues, argv) : 2;
}
