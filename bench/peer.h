/* SPDX-License-Identifier: Apache-2.0
 *
 * What the programs that use librabbitmq alone share. There is nothing to rescue in a benchmark: any failure
 * ends it. */
#ifndef CEL_BENCH_PEER_H
#define CEL_BENCH_PEER_H

#if __has_include(<rabbitmq-c/amqp.h>) /* since librabbitmq 0.12 */
#include <rabbitmq-c/amqp.h>
#else
#include <amqp.h>
#endif

enum { PEER_CHANNEL = 1 };

/* A connection to the broker at `url` (amqp://user:password@host:port/vhost) with PEER_CHANNEL open. */
amqp_connection_state_t peer_connect(const char *url);

/* Start a consumer that acknowledges its messages. */
void peer_consume(amqp_connection_state_t conn, const char *queue, uint16_t prefetch);

/* End the program with a sentence unless `reply` is good; `what` says what it is the reply to. */
void peer_expect(amqp_rpc_reply_t reply, const char *what);

/* The same for calls that return a status. */
void peer_expect_ok(int status, const char *what);

#endif
