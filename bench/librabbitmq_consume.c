/* SPDX-License-Identifier: Apache-2.0
 *
 * The least that anything on RabbitMQ has to do: consume and acknowledge, in batches, in a blocking loop on
 * librabbitmq. Prints the seconds from the first message to the last acknowledgement, then waits for SIGTERM.
 */
#include "peer.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static double seconds_now(void)
{
        struct timespec t;

        clock_gettime(CLOCK_MONOTONIC, &t);
        return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

/* Consume `n` messages, with one acknowledgement for each `batch`; returns the seconds it took. */
static double consume(amqp_connection_state_t conn, long n, long batch)
{
        double start = 0;

        for (long i = 0; i < n; i++) {
                amqp_envelope_t envelope;

                amqp_maybe_release_buffers(conn);
                peer_expect(amqp_consume_message(conn, &envelope, NULL, 0), "wait for a message");
                if (i == 0)
                        start = seconds_now();
                if ((i + 1) % batch == 0 || i + 1 == n)
                        peer_expect_ok(amqp_basic_ack(conn, PEER_CHANNEL, envelope.delivery_tag, 1),
                                       "acknowledge");
                amqp_destroy_envelope(&envelope);
        }
        return seconds_now() - start;
}

int main(int argc, char **argv)
{
        sigset_t ending;
        int which;

        if (argc != 5) {
                fprintf(stderr, "usage: %s URL QUEUE EVENTS PREFETCH\n", argv[0]);
                return 2;
        }
        sigemptyset(&ending);
        sigaddset(&ending, SIGTERM);
        sigprocmask(SIG_BLOCK, &ending, NULL);

        amqp_connection_state_t conn = peer_connect(argv[1]);
        uint16_t prefetch = (uint16_t)atoi(argv[4]);

        peer_consume(conn, argv[2], prefetch);
        printf("%.6f\n", consume(conn, atol(argv[3]), prefetch < 4 ? 1 : prefetch / 4));
        fflush(stdout);
        sigwait(&ending, &which);

        peer_expect(amqp_connection_close(conn, AMQP_REPLY_SUCCESS), "close");
        amqp_destroy_connection(conn);
        return 0;
}
