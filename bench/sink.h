/* SPDX-License-Identifier: Apache-2.0
 *
 * The least of an HTTP server that a bridge can send to: it reads requests on kept connections, says 204 or 500 to each, and
 * tells which event it was. */
#ifndef CEL_BENCH_SINK_H
#define CEL_BENCH_SINK_H

#include <stdbool.h>

/* Called for each request with the number in its body's message_id. Returns true for a 204, and false for a 500. */
typedef bool (*sink_fn)(long number, void *arg);

/* Listen on 127.0.0.1 at `port`, or with 0 at a free port. Returns the port. */
int sink_listen(int port, int *ret_fd);

/* Serve until on_request() has counted `*remaining` down to 0. on_request() and the response follow a request after `delay_ms`. */
void sink_serve(int fd, const long *remaining, long delay_ms, sink_fn on_request, void *arg);

#endif
