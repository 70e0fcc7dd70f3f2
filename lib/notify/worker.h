/* SPDX-License-Identifier: Apache-2.0
 *
 * The inside of a worker. Only worker.c is specific to C; language bindings share the other files:
 *
 *     worker.c           cel_worker_run(): deadlines, retries in place, and the stop
 *     worker_listener.c  declares the queues, and opens a listener for NAME and for NAME.retry
 *     retry.c            calls the handler, and moves a failed event to NAME.retry
 *     stall.c            reports that bad events hold all handlers */
#ifndef CEL_NOTIFY_WORKER_H
#define CEL_NOTIFY_WORKER_H

#include "notify/listener.h"

#include <celadon/sync.h>
#include <celadon/worker.h>

typedef struct cel__worker {
        cel_worker_binding binding;
        void *arg;                /* borrowed; for the binding's callbacks */
        cel_transport *transport; /* borrowed */
        unsigned concurrency;
        char name[QUEUE_NAME_BYTES], dead_letter_queue[QUEUE_NAME_BYTES];
        char retry_queue[QUEUE_NAME_BYTES]; /* "": the name would be too long */

        cel_notification_listener *source;  /* borrowed; owns the worker; NULL during the start */
        cel_notification_listener *retries; /* owned; NULL without a retry queue */
        cel_semaphore *handlers;            /* owned; `concurrency` permits for both listeners */
        cel_future *stopping;               /* owned */
        cel_scope *upkeep;                  /* owned; of the periodic tasks */
        cel_time attempts_resume;           /* no attempt starts earlier: see reject_exhausted() */

        cel__list held; /* of held_event.node */
        bool is_stalled;
} worker;

/* An event of a worker, for as long as the event has a task. */
typedef struct held_event {
        cel__list node;
        cel_time since, attempt_began, failed_at;
        bool is_retry;     /* from NAME.retry */
        bool is_running;   /* in the handler */
        bool has_failed;   /* or was rejected */
        char *error;       /* owned; of the last attempt; NULL: unknown */
        char *routing_key; /* owned; from the headers of a copy; NULL: none */
} held_event;

/* --- worker_listener.c ------------------------------------------------------------------------ */

/* The worker that stops and closes with this listener, or NULL. */
worker *worker_owned_by(const cel_notification_listener *listener);

/* End each backoff, and start no further attempt. */
void worker_stop(worker *w);

/* Close the retry queue's listener, and free the worker. Waits, Errors: as cel_notification_listener_close(). */
int worker_close(cel_ctx *ctx, worker *w);

/* --- retry.c ---------------------------------------------------------------------------------- */

/* The backoff after the attempt with this number, which is at least 1. */
int retry_backoff_ms(unsigned attempt);

/* Wait for `ms`, or until the worker stops. Returns false after a stop or a cancellation, and for a stale event. */
bool retry_pause(cel_ctx *ctx, const job *j, int64_t ms);

/* Handle a valid or invalid job, including its copy for NAME.retry or NAME.dead. Returns as a handler does, but never CEL_REJECT. */
int worker_handle(cel_ctx *ctx, job *j);

/* --- stall.c ---------------------------------------------------------------------------------- */

/* Report the beginning or the end of a stall. */
void stall_check(cel_ctx *ctx, worker *w);

#endif
