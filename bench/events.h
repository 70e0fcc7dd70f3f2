/* SPDX-License-Identifier: Apache-2.0
 *
 * Notifications as Nova sends them: oslo.messaging's second format, persistent. All are different and of one size; the
 * message_id of number n is n in 32 hexadecimal digits. If CELADON_BENCH_TRACEPARENT is set, each message has that `traceparent` header. */
#ifndef CEL_BENCH_EVENTS_H
#define CEL_BENCH_EVENTS_H

#include "peer.h"

#include <stddef.h>

/* Declare the exchange as a notification listener does, and bind the queue, which must exist. */
void events_declare(amqp_connection_state_t conn, const char *exchange, const char *key, const char *queue);

/* Publish notification `number`; returns the bytes of its body. */
size_t events_publish(amqp_connection_state_t conn, const char *exchange, const char *key, long number);

/* Make events_publish() send this file instead. The id replaces each run of 32 `#`. A body without an envelope also gets the AMQP
 * property `message_id`. */
void events_load_pattern(const char *path);

/* As events_publish(), for a payment: plain JSON of 500 bytes with `message_id` and `account`. */
size_t events_publish_payment(amqp_connection_state_t conn, const char *exchange, const char *key,
                              long number);

typedef size_t (*events_publish_fn)(amqp_connection_state_t conn, const char *exchange, const char *key,
                                    long number);

enum { EVENTS_ACCOUNTS = 1000 };

/* The account of payment `number`, which is pseudo-random. */
unsigned events_account(long number);

#endif
