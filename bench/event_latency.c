/* SPDX-License-Identifier: Apache-2.0
 *
 * How long an event is on its way, at a steady rate: from before it is published until it is there, which is in the end of a
 * bridge, or in the hands of the least that can consume it.
 *
 *     event_latency URL EXCHANGE KEY QUEUE EVENTS PER-SECOND sink       prints a port, waits for a line, then publishes; the
 *                                                                       events come back as POST requests to that port
 *     event_latency URL EXCHANGE KEY QUEUE EVENTS PER-SECOND consumer   publishes and consumes them itself
 *
 * Prints p50 and p99 in microseconds, of which the first tenth warms up and does not count, and how many events a second were
 * brought, from the first to the last of them. */
#include "events.h"
#include "sink.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { PREFETCH = 128, WARM_UP = 10 };

typedef struct run {
        char **argv; /* from the URL on */
        long events;
        double per_second;
        double *published, *took; /* seconds, for each event */
        long remaining;
} run;

static double seconds_now(void)
{
        struct timespec t;

        clock_gettime(CLOCK_MONOTONIC, &t);
        return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

/* Not before its time; when this program is late, several at once. */
static void wait_until(double seconds)
{
        struct timespec t = {(time_t)seconds, (long)((seconds - (double)(time_t)seconds) * 1e9)};

        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL);
}

/* Returns the open connection: closing it now could lose the last events, which are not confirmed. */
static void *publish_all(void *arg)
{
        run *r = arg;
        amqp_connection_state_t conn = peer_connect(r->argv[0]);
        double begun = seconds_now();

        for (long i = 0; i < r->events; i++) {
                wait_until(begun + (double)i / r->per_second);
                r->published[i] = seconds_now();
                events_publish(conn, r->argv[1], r->argv[2], i);
        }
        return conn;
}

static bool arrived(long number, void *arg)
{
        run *r = arg;

        if (number < r->events && r->took[number] == 0) {
                r->took[number] = seconds_now() - r->published[number];
                r->remaining--;
        }
        return true;
}

/* They come in the order in which they were published. */
static void consume_all(run *r)
{
        amqp_connection_state_t conn = peer_connect(r->argv[0]);

        peer_consume(conn, r->argv[3], PREFETCH);
        for (long i = 0; i < r->events; i++) {
                amqp_envelope_t envelope;

                amqp_maybe_release_buffers(conn);
                peer_expect(amqp_consume_message(conn, &envelope, NULL, 0), "wait for a message");
                arrived(i, r);
                peer_expect_ok(amqp_basic_ack(conn, PEER_CHANNEL, envelope.delivery_tag, 0), "acknowledge");
                amqp_destroy_envelope(&envelope);
        }
        peer_expect(amqp_connection_close(conn, AMQP_REPLY_SUCCESS), "close");
        amqp_destroy_connection(conn);
}

static int compare(const void *a, const void *b)
{
        double x = *(const double *)a, y = *(const double *)b;

        return (x > y) - (x < y);
}

static void print_results(run *r)
{
        long skipped = r->events / WARM_UP, n = r->events - skipped;
        double *took = r->took + skipped, ended = 0;

        for (long i = 0; i < r->events; i++)
                if (r->published[i] + r->took[i] > ended)
                        ended = r->published[i] + r->took[i];
        qsort(took, (size_t)n, sizeof(*took), compare);
        printf("%.1f %.1f %.1f\n", took[n / 2] * 1e6, took[n * 99 / 100] * 1e6,
               (double)r->events / (ended - r->published[0]));
}

int main(int argc, char **argv)
{
        pthread_t publisher;
        void *publishing;
        int fd = -1;

        if (argc != 8) {
                fprintf(stderr, "usage: %s URL EXCHANGE KEY QUEUE EVENTS PER-SECOND sink|consumer\n",
                        argv[0]);
                return 2;
        }
        run r = {.argv = argv + 1, .events = atol(argv[5]), .per_second = atof(argv[6])};
        r.remaining = r.events;
        r.published = calloc((size_t)r.events, sizeof(double));
        r.took = calloc((size_t)r.events, sizeof(double));
        if (!r.published || !r.took)
                return 1;
        amqp_connection_state_t conn = peer_connect(argv[1]);
        events_declare(conn, argv[2], argv[3], argv[4]);
        amqp_connection_close(conn, AMQP_REPLY_SUCCESS);
        amqp_destroy_connection(conn);
        if (strcmp(argv[7], "sink") == 0) {
                printf("%d\n", sink_listen(0, &fd));
                fflush(stdout);
                getchar();
        }
        pthread_create(&publisher, NULL, publish_all, &r);
        if (fd >= 0)
                sink_serve(fd, &r.remaining, 0, arrived, &r);
        else
                consume_all(&r);
        pthread_join(publisher, &publishing);
        amqp_connection_close(publishing, AMQP_REPLY_SUCCESS);
        amqp_destroy_connection(publishing);
        print_results(&r);
        return 0;
}
