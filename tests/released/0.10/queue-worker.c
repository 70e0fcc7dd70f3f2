/* SPDX-License-Identifier: Apache-2.0
 *
 * A complete worker for the plain queue "orders", with messages such as {"order": 17}:
 *     build/examples/queue-worker rabbit://guest:guest@127.0.0.1/ */
#include <celadon/celadon.h>
#include <stdio.h>

static int print_order(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        const json_t *order = json_object_get(event->payload, "order");

        (void)unused;
        if (!json_is_integer(order))
                return cel_notification_reject(event, "the body has no order number"); /* to orders.dead */
        if (printf("order %lld\n", json_integer_value(order)) < 0 || fflush(stdout) != 0)
                return cel_fail(ctx, CEL_EIO, "cannot write to standard output"); /* to orders.retry */
        return CEL_HANDLED;                                                       /* acknowledged */
}

static int work(cel_ctx *ctx, void *url)
{
        const cel_worker_options options = {.queue = "orders", .on_notification = print_order};
        cel_transport *bus;

        int r = cel_transport_open(ctx, url, &bus);
        if (r < 0)
                return r;
        r = cel_worker_run(ctx, bus, &options); /* until SIGTERM or ^C */
        cel_transport_close(ctx, bus);
        return r;
}

int main(int argc, char **argv)
{
        return cel_main(work, argc > 1 ? argv[1] : "rabbit://");
}
