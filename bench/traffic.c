/* SPDX-License-Identifier: Apache-2.0
 *
 * The publisher and the API at the two ends of a bridge, with a ledger of all events. traffic.py runs this program.
 *
 *     traffic URL EXCHANGE KEY notifications|payments|PATTERN-FILE BACKLOG SECONDS PER-SECOND FAIL-PERCENT RESPONSE-MS WARM-UP-SECONDS PORT
 *
 * 1. Publishes BACKLOG events, prints the API's port, and waits for a line of input. PORT 0 selects a free port.
 * 2. Publishes for SECONDS. With PER-SECOND 0, it keeps BACKLOG events ahead of the API. After WARM-UP-SECONDS of that time, unless they are
 *    0, prints a line as in step 3.
 * 3. Prints the number of accepted events, and the seconds since step 2 began. With SECONDS 0, this happens when the API has accepted the
 *    whole backlog.
 * 4. When the API has accepted every event, prints the delays, the ledger and the seconds until 90 %, 99.9 % and all of the backlog.
 *    Then waits for the end of the input. */
#include "events.h"
#include "sink.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { EVENTS_MAX = 64 * 1024 * 1024, LATE_S = 5 };

static const double refill_s = 0.005;

typedef struct traffic {
        amqp_connection_state_t broker;
        const char *exchange, *key;
        events_publish_fn publish;
        long backlog, fail_percent, response_ms;
        double seconds, warm_up_s, per_second, begun_s;
        double *published_s, *delays_s; /* by event number; a delay of 0: not accepted yet */
        atomic_long published, accepted;
        atomic_long total;                  /* 0 until the publisher has reached its last event */
        double most_s, nearly_all_s, all_s; /* until that part of the backlog was accepted */
        long is_serving;
        long failed, duplicates, overtaken;
        long newest[EVENTS_ACCOUNTS]; /* the highest accepted event number of each account */
} traffic;

static double now_s(void)
{
        struct timespec t;

        clock_gettime(CLOCK_MONOTONIC, &t);
        return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

static void sleep_until(double due_s)
{
        struct timespec t = {(time_t)due_s, (long)((due_s - (double)(time_t)due_s) * 1e9)};

        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL);
}

static void print_progress(const traffic *t)
{
        printf("%ld %f\n", (long)t->accepted, now_s() - t->begun_s);
}

static void publish_event(traffic *t, double due_s)
{
        t->published_s[t->published] = due_s;
        t->publish(t->broker, t->exchange, t->key, t->published++);
}

/* Returns the time at which the event was due. Delays count from that time, so that a stalled publisher hides no delay. */
static double await_next_event(const traffic *t)
{
        if (t->per_second > 0) {
                double due_s = t->begun_s + (double)(t->published - t->backlog + 1) / t->per_second;

                sleep_until(due_s);
                return due_s;
        }
        while (t->published - t->accepted >= t->backlog)
                sleep_until(now_s() + refill_s);
        return now_s();
}

static void *run_publisher(void *arg)
{
        traffic *t = arg;

        while (t->total == 0) {
                double due_s = await_next_event(t);

                if (t->warm_up_s > 0 && due_s >= t->begun_s + t->warm_up_s) {
                        t->warm_up_s = 0;
                        print_progress(t);
                }
                if (due_s >= t->begun_s + t->seconds || t->published + 1 == EVENTS_MAX) {
                        t->total = t->published + 1;
                        print_progress(t);
                }
                publish_event(t, due_s);
        }
        return NULL;
}

static void record_backlog_progress(traffic *t)
{
        t->all_s = now_s() - t->begun_s;
        if (t->accepted == t->backlog - t->backlog / 10)
                t->most_s = t->all_s;
        if (t->accepted == t->backlog - t->backlog / 1000)
                t->nearly_all_s = t->all_s;
        if (t->accepted == t->backlog)
                print_progress(t);
}

static bool on_request(long number, void *arg)
{
        traffic *t = arg;
        long *newest = &t->newest[events_account(number)];

        if (number < 0 || number >= t->published) {
                fprintf(stderr, "event %ld was never published\n", number);
                exit(1);
        }
        if (random() % 100 < t->fail_percent) {
                t->failed++;
                return false;
        }
        if (t->delays_s[number] > 0) {
                t->duplicates++;
                return true;
        }
        t->delays_s[number] = now_s() - t->published_s[number];
        if (number < *newest)
                t->overtaken++;
        else
                *newest = number;
        t->is_serving = ++t->accepted != t->total;
        if (t->seconds == 0)
                record_backlog_progress(t);
        return true;
}

static int compare_delays(const void *a, const void *b)
{
        double x = *(const double *)a, y = *(const double *)b;

        return (x > y) - (x < y);
}

/* The percentiles leave out the first tenth of the events, during which Node.js compiles its code. */
static void print_ledger(traffic *t)
{
        long warm_up = t->total / 10, n = t->total - warm_up, late = 0;
        double *delays_s = t->delays_s + warm_up;

        for (long i = 0; i < t->total; i++)
                late += t->delays_s[i] > LATE_S;
        qsort(delays_s, (size_t)n, sizeof(double), compare_delays);
        printf("%ld %f %f %f %ld %ld %ld %ld %f %f %f\n", (long)t->total, delays_s[n / 2],
               delays_s[n * 99 / 100], delays_s[n * 999 / 1000], late, t->failed, t->duplicates, t->overtaken,
               t->most_s, t->nearly_all_s, t->all_s);
}

static bool read_arguments(traffic *t, char **argv)
{
        t->exchange = argv[2];
        t->key = argv[3];
        t->publish = strcmp(argv[4], "payments") == 0 ? events_publish_payment : events_publish;
        if (t->publish == events_publish && strcmp(argv[4], "notifications") != 0)
                events_load_pattern(argv[4]);
        t->backlog = strtol(argv[5], NULL, 10);
        t->seconds = strtod(argv[6], NULL);
        t->per_second = strtod(argv[7], NULL);
        t->fail_percent = strtol(argv[8], NULL, 10);
        t->response_ms = strtol(argv[9], NULL, 10);
        t->warm_up_s = strtod(argv[10], NULL);
        t->total = t->seconds == 0 ? t->backlog : 0;
        return t->backlog >= 0 && t->backlog < EVENTS_MAX && (t->backlog > 0 || t->per_second > 0);
}

int main(int argc, char **argv)
{
        static traffic t;
        pthread_t publisher;
        int listener;

        if (argc != 12 || !read_arguments(&t, argv)) {
                fprintf(stderr,
                        "usage: %s URL EXCHANGE KEY notifications|payments|PATTERN-FILE BACKLOG SECONDS PER-SECOND FAIL-PERCENT RESPONSE-MS WARM-UP-SECONDS PORT\n",
                        argv[0]);
                return 2;
        }
        t.published_s = calloc(EVENTS_MAX, sizeof(double));
        t.delays_s = calloc(EVENTS_MAX, sizeof(double));
        if (!t.published_s || !t.delays_s) {
                perror("allocate the ledger");
                return 1;
        }
        setlinebuf(stdout);
        int port = sink_listen((int)strtol(argv[11], NULL, 10), &listener);
        t.broker = peer_connect(argv[1]);
        while (t.published < t.backlog)
                publish_event(&t, now_s());
        printf("%d\n", port);
        getchar();

        t.begun_s = now_s();
        t.is_serving = true;
        pthread_create(&publisher, NULL, run_publisher, &t);
        sink_serve(listener, &t.is_serving, t.response_ms, on_request, &t);
        pthread_join(publisher, NULL);
        print_ledger(&t);
        while (getchar() != EOF)
                ;
        return 0;
}
