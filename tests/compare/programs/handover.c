/* SPDX-License-Identifier: Apache-2.0
 *
 * handover URL QUEUE: consumers on two connections alternate. Each consumer closes while it holds an unacknowledged message. */
#include <celadon/celadon.h>
#include <stdio.h>

enum { MESSAGES_PER_CONSUMER = 25, PAUSE_MS = 50 };

static int consume_and_close(cel_ctx *ctx, cel_transport *transport, const char *queue_name)
{
        cel_queue queue = {.name = queue_name, .passive = true};
        cel_consumer *consumer;
        cel_delivery *delivery;

        int r = cel_consumer_open(ctx, transport, &(cel_consumer_options){.queue = &queue, .prefetch = 1},
                                  &consumer);
        if (r < 0)
                return r;
        r = cel_consumer_receive(ctx, consumer, &delivery);
        for (unsigned i = 0; r >= 0 && i < MESSAGES_PER_CONSUMER; i++) {
                const char *id = cel_delivery_message(delivery)->message_id;

                dprintf(1, "begin %s\ndone %s\n", id, id);
                cel_delivery_settle(delivery, CEL_SETTLE_ACK);
                r = cel_consumer_receive(ctx, consumer, &delivery);
        }
        int closed = cel_consumer_close(ctx, consumer);
        if (r < 0)
                return r;
        cel_delivery_settle(delivery, CEL_SETTLE_REQUEUE);
        return closed < 0 ? closed : cel_sleep_ms(ctx, PAUSE_MS);
}

static int alternate(cel_ctx *ctx, void *arg)
{
        char **argv = arg;
        cel_auto(cel_transport) *first = NULL;
        cel_auto(cel_transport) *second = NULL;

        int r = cel_transport_open(ctx, argv[1], &first);
        if (r >= 0)
                r = cel_transport_open(ctx, argv[1], &second);
        dprintf(1, "ready\n");
        for (unsigned i = 0; r >= 0; i++)
                r = consume_and_close(ctx, i % 2 ? second : first, argv[2]);
        return r == CEL_ECANCELED ? 0 : r; /* SIGTERM cancels this task */
}

int main(int argc, char **argv)
{
        return argc == 3 ? cel_main(alternate, argv) : 2;
}
