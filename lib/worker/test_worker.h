/* SPDX-License-Identifier: Apache-2.0
 *
 * For tests: a worker in simulated time, on memory:// or on a scripted bus. */
#ifndef CEL_WORKER_TEST_WORKER_H
#define CEL_WORKER_TEST_WORKER_H

#include "bus.h"
#include "test.h"

#include <celadon/celadon.h>

#define POOL  "events"
#define RETRY "events.retry"
#define DEAD  "events.dead"
#define EVENT \
        "{\"message_id\": \"id-1\", \"event_type\": \"x\", \"priority\": \"INFO\", \"_unique_id\": \"u\"}"

enum { LOG_BYTES = 32 * 1024, SECOND = 1000 };

typedef struct site {
        fixture f;
        bus *scripted; /* owned; NULL: memory:// */
        cel_transport *transport;
        cel_worker_options options;
        cel_task *worker;
        int64_t wall_offset_ms; /* the wall clock follows the simulated clock, with this error */

        /* The handler sleeps, ignores the result of the sleep, and returns `result`, or else rejects with `reason`. */
        int64_t sleep_ms;
        int result;
        const char *reason;
        unsigned attempts, last_attempt;
        int last_priority; /* -1: none */
        char last_routing_key[256];

        /* The arguments and results of the test's tasks. */
        cel_queue queue;
        cel_message message;
        cel_queue_state state;
        cel_consumer *consumer;
        cel_delivery *taken;
        cel_headers *redelivered_headers[BUS_MESSAGES_MAX]; /* owned */

        const char *log_filter; /* only lines with this text are kept; NULL: all lines */
        char log[LOG_BYTES];
} site;

unsigned count_in_log(const site *s, const char *text);
int handle_as_scripted(cel_ctx *ctx, const cel_notification *event, void *arg);

/* Tasks, whose argument is the site. act() runs a task that must succeed immediately. */
int run_worker(cel_ctx *ctx, void *arg);
int declare_queue(cel_ctx *ctx, void *arg);
int publish_message(cel_ctx *ctx, void *arg);
int inspect_queue(cel_ctx *ctx, void *arg);
int remove_message(cel_ctx *ctx, void *arg);
void act(site *s, cel_task_fn fn);

site *site_new(void);
site *site_new_scripted(void);
site *with_plain_queue(site *s);
void start(site *s);
void ask_to_stop(site *s);
void stop(site *s);

/* Unlike after a stop, the site can start another worker. */
void cancel_worker(site *s);

void site_free(site *s);
void publish(site *s, unsigned n);
unsigned count_ready(site *s, const char *queue);
bool has_queue(site *s, const char *name);

/* On the scripted bus. The message's body and id are its index in `settled`. */
void redeliver(site *s, unsigned subscription, int64_t delivery_count);

/* Start the worker with a failing handler, and publish `n` events. */
void fail_first_attempts(site *s, unsigned n);

/* The ledger of a worker that has ended. */
void check_queues(site *s, unsigned in_pool, unsigned dead);

/* The queue's first message. Borrowed until remove_message(). */
const cel_message *take_first(site *s, const char *queue);

/* NULL: the header must be missing. */
void check_header(const cel_message *message, const char *name, const char *expected);

void advance_seconds(site *s, unsigned seconds);

#endif
