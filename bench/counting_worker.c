/* SPDX-License-Identifier: Apache-2.0
 *
 * C's worker with its default options, for bench/interfaces: `counting_worker URL EVENTS` prints its events per second, and its CPU µs per
 * event. The first tenth of the events is not measured. */
#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

typedef struct meter {
        const char *url; /* borrowed */
        long events, count;
        double began_s, began_cpu_s;
} meter;

static double read_seconds(clockid_t clock)
{
        struct timespec now;

        clock_gettime(clock, &now);
        return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static int count_event(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        meter *m = arg;
        const long unmeasured = m->events / 10;

        (void)ctx;
        if (!json_object_get(event->payload, "message_id"))
                return cel_notification_reject(event, "the body has no message_id");
        m->count++;
        if (m->count == unmeasured) {
                m->began_s = read_seconds(CLOCK_MONOTONIC);
                m->began_cpu_s = read_seconds(CLOCK_PROCESS_CPUTIME_ID);
        } else if (m->count == m->events) {
                const double measured = (double)(m->events - unmeasured);

                printf("%f %f\n", measured / (read_seconds(CLOCK_MONOTONIC) - m->began_s),
                       (read_seconds(CLOCK_PROCESS_CPUTIME_ID) - m->began_cpu_s) * 1e6 / measured);
                fflush(stdout);
        }
        return CEL_HANDLED;
}

static int work(cel_ctx *ctx, void *arg)
{
        const cel_worker_options options = {.queue = "events", .on_notification = count_event, .arg = arg};
        const meter *m = arg;
        cel_transport *transport;

        int r = cel_transport_open(ctx, m->url, &transport);
        if (r < 0)
                return r;
        r = cel_worker_run(ctx, transport, &options);
        cel_transport_close(ctx, transport);
        return r;
}

int main(int argc, char **argv)
{
        if (argc != 3) {
                fprintf(stderr, "usage: %s URL EVENTS\n", argv[0]);
                return 2;
        }
        meter m = {.url = argv[1], .events = strtol(argv[2], NULL, 10)};

        return cel_main(work, &m);
}
