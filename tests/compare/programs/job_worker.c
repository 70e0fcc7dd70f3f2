/* SPDX-License-Identifier: Apache-2.0
 *
 * job_worker URL FOLDER: job_worker.py in C. */
#include <celadon/celadon.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int handle_event(cel_ctx *ctx, const cel_notification *event, void *unused)
{
        const char *name = event->raw->message_id;
        bool is_broken = access("repaired", F_OK) != 0;

        (void)unused;
        fprintf(stderr, "begin %s\n", name);
        while (strstr(name, "long") && access(name, F_OK) != 0)
                if (cel_sleep_ms(ctx, 50) < 0)
                        return CEL_ECANCELED;
        if (is_broken && strstr(name, "rejected"))
                return cel_notification_reject(event, "hopeless");
        if (is_broken && strstr(name, "failing"))
                return cel_fail(ctx, CEL_EIO, "planned failure");
        fprintf(stderr, "done %s %s %d %u\n", name, event->routing_key, event->raw->priority, event->attempt);
        return CEL_HANDLED;
}

static int run_worker(cel_ctx *ctx, void *url)
{
        const cel_worker_options options = {.queue = "orders",
                                            .quorum = true,
                                            .exchange = "amq.topic",
                                            .keys = (const char *[]){"#", NULL},
                                            .attempt_ms = 3600 * 1000,
                                            .on_notification = handle_event};
        cel_transport *transport;
        int r = cel_transport_open(ctx, url, &transport);

        if (r < 0)
                return r;
        r = cel_worker_run(ctx, transport, &options);
        cel_transport_close(ctx, transport);
        return r;
}

int main(int argc, char **argv)
{
        return argc == 3 && chdir(argv[2]) == 0 ? cel_main(run_worker, argv[1]) : 64;
}
