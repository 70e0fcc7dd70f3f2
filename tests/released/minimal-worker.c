/* SPDX-License-Identifier: Apache-2.0
 *
 * A complete worker, for the events of programming/notify.c:
 *     build/examples/minimal-worker rabbit://guest:guest@127.0.0.1/ */
#include <celadon/celadon.h>
#include <stdio.h>

static int print_disk(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        const char *disk = json_string_value(json_object_get(event->payload, "disk"));

        (void)unused;
        if (!disk)
                return cel_notification_reject(event, "the payload has no disk"); /* to backups.dead */
        if (printf("%s: %s\n", event->event_type, disk) < 0 || fflush(stdout) != 0)
                return cel_fail(ctx, CEL_EIO, "cannot write to standard output"); /* retried */
        return CEL_HANDLED;                                                       /* acknowledged */
}

static int work(cel_ctx *ctx, void *url)
{
        const cel_worker_options options = {.pool = "backups", .on_notification = print_disk};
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
