/* SPDX-License-Identifier: Apache-2.0
 *
 * Fill a queue with notifications. Prints the bytes of one body. */
#include "events.h"

#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
        size_t bytes = 0;

        if (argc < 6 || argc > 8) {
                fprintf(stderr, "usage: %s URL EXCHANGE KEY QUEUE EVENTS [FIRST-NUMBER [PATTERN-FILE]]\n",
                        argv[0]);
                return 2;
        }
        const char *exchange = argv[2], *key = argv[3], *queue = argv[4];
        long n = atol(argv[5]), first = argc >= 7 ? atol(argv[6]) : 0;
        amqp_connection_state_t conn = peer_connect(argv[1]);

        if (argc == 8)
                events_load_pattern(argv[7]);
        events_declare(conn, exchange, key, queue);
        for (long i = 0; i < n; i++)
                bytes = events_publish(conn, exchange, key, first + i);

        /* The answer to one more request comes after everything before it has reached the queue. */
        events_declare(conn, exchange, key, queue);
        printf("%zu\n", bytes);
        peer_expect(amqp_connection_close(conn, AMQP_REPLY_SUCCESS), "close");
        amqp_destroy_connection(conn);
        return 0;
}
