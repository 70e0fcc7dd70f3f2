/* SPDX-License-Identifier: Apache-2.0
 *
 * The attempts of a worker's event, and the retry queue.
 *
 * Design notes. A failed event keeps its prefetch slot for a second, which limits the failures per second. The event then moves to the end of
 * NAME.retry, which a second listener consumes. So new events never wait for a backoff, and nothing has to tell an outage from a bad event.
 *
 * The retry queue has no TTL and no dead-letter exchange. Its listener holds an event until the event is due. Each earlier event is due
 * within the longest backoff, so the order of the queue costs at most that time. */
#include "base/wall_clock.h"
#include "notify/worker.h"

#include <celadon/log.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/param.h>

enum { BACKOFF_MS_MIN = 1000, BACKOFF_MS_MAX = 30 * 1000, DOUBLINGS_MAX = 5 };

enum {
        /* Below RabbitMQ 4's default limit of 20, which drops the event. Each copy starts a new count, so an outage does not reach this limit. */
        DELIVERIES_MAX = 15,
        RESCUE_MS =
                1000, /* for the dead letter of such an event, before another event can crash the process */
};

/* --- Backoff ---------------------------------------------------------------------------------- */

int retry_backoff_ms(unsigned attempt)
{
        return MIN(BACKOFF_MS_MIN << MIN(attempt - 1, DOUBLINGS_MAX), BACKOFF_MS_MAX);
}

/* The broker redelivers a stale event, so a copy of that event would be a duplicate. */
bool retry_pause(cel_ctx *ctx, const job *j, int64_t ms)
{
        if (ms > 0) {
                CEL_WITHIN_MS(ctx, ms);

                cel_await(ctx, j->listener->worker->stopping, NULL);
        }
        return !j->listener->draining && !cel_ctx_canceled(ctx) &&
               !cel_notification_is_stale(&j->notification);
}

static int64_t wall_ms(void)
{
        return cel__wall_clock_ns() / CEL_NS_PER_MS;
}

/* The backoff before the job's attempt, without the second in the prefetch slot. */
static int64_t queued_backoff_ms(const job *j)
{
        return retry_backoff_ms(j->notification.attempt - 1) - BACKOFF_MS_MIN;
}

/* --- The retry queue -------------------------------------------------------------------------- */

/* Read the attempt of a job from NAME.retry. Returns the rest of its backoff, which another host's clock cannot extend. */
static int64_t resume_job(job *j)
{
        const cel_message *message = j->notification.raw;
        int64_t attempt = 2, due_ms = 0, now_ms = wall_ms();

        cel_headers_get_int(message->headers, HEADER_RETRY_ATTEMPT, &attempt);
        cel_headers_get_int(message->headers, HEADER_RETRY_DUE, &due_ms);
        j->notification.attempt = (unsigned)MIN(MAX(attempt, 2), INT_MAX);
        int64_t rest_ms = MIN(MAX(due_ms, now_ms) - now_ms, queued_backoff_ms(j));

        /* This event may have crashed the process, and the source queue delivers its exhausted events later. */
        return message->redelivered ? MAX(rest_ms, RESCUE_MS) : rest_ms;
}

/* A header that does not fit is left out, because the event would otherwise keep its prefetch slot. */
static int move_to_retry_queue(cel_ctx *ctx, const job *j)
{
        cel_auto(cel_headers) *headers = NULL;
        char error[REASON_BYTES_MAX + 1];

        if (copy_headers(j, &headers) < 0)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        copy_clean_reason(j->held->error ? j->held->error : "the handler has failed", error);
        cel_headers_set_int(headers, HEADER_RETRY_ATTEMPT, j->notification.attempt);
        cel_headers_set_int(headers, HEADER_RETRY_DUE, wall_ms() + queued_backoff_ms(j));
        cel_headers_set_str(headers, HEADER_ERROR, error);
        return copy_publish(ctx, j, j->listener->worker->retry_queue, headers);
}

/* --- Attempts --------------------------------------------------------------------------------- */

static int call_handler(cel_ctx *ctx, const job *j)
{
        const cel__endpoint *endpoint = &j->listener->endpoints.list[0];

        j->held->attempt_began = cel_ctx_now(ctx);
        j->held->is_running = true;
        int r = endpoint->on_notification(ctx, &j->notification, endpoint->arg);
        j->held->is_running = false;
        return r;
}

static int call_handler_in_turn(cel_ctx *ctx, const job *j)
{
        const worker *w = j->listener->worker;

        if (cel_semaphore_acquire(ctx, w->handlers) < 0)
                return CEL_ECANCELED;
        int64_t pause_ms = (w->attempts_resume.ns - cel_ctx_now(ctx).ns) / CEL_NS_PER_MS;
        int r = retry_pause(ctx, j, pause_ms) ? call_handler(ctx, j) : CEL_ECANCELED;

        cel_semaphore_release(w->handlers);
        return r;
}

/* Other attempts pause. A neighbour with fewer deliveries could crash the process before each copy, until the broker drops this event. */
static int reject_exhausted(cel_ctx *ctx, const job *j)
{
        j->listener->worker->attempts_resume = cel_time_add_ms(cel_ctx_now(ctx), RESCUE_MS);
        return cel_notification_reject(
                &j->notification,
                "15 deliveries have ended without a result, as in a crash loop (fixed limit)");
}

/* The loop repeats only if the retry queue has not accepted the copy. */
static int attempt_with_retry_queue(cel_ctx *ctx, job *j)
{
        for (int64_t ms = j->held->is_retry ? resume_job(j) : 0;; ms = queued_backoff_ms(j)) {
                if (cel_notification_delivery_count(&j->notification) >= DELIVERIES_MAX)
                        return reject_exhausted(ctx, j);
                int r = retry_pause(ctx, j, ms) ? call_handler_in_turn(ctx, j) : CEL_ECANCELED;
                if (r != CEL_REQUEUE)
                        return r;
                if (!retry_pause(ctx, j, BACKOFF_MS_MIN))
                        return CEL_ECANCELED;
                j->notification.attempt++;
                r = move_to_retry_queue(ctx, j);
                if (r >= 0)
                        return CEL_PASSED_ON;
                if (r != CEL_ECANCELED)
                        cel_error(
                                ctx, "WORKER-RETRY-QUEUE-FAILED",
                                "event %s is retried in place, because queue %s has not accepted its copy: %s%s",
                                job_shown_id(j), j->listener->worker->retry_queue, cel_ctx_error_text(ctx, r),
                                copy_remedy(r));
        }
}

/* Add the members that only a worker's event has. */
static void complete_event(job *j)
{
        cel_notification *event = &j->notification;

        if (copy_has_returned(j))
                cel_headers_get_str(event->raw->headers, HEADER_ORIGIN_ROUTING_KEY, &j->held->routing_key);
        event->routing_key = j->held->routing_key ? j->held->routing_key : event->raw->routing_key;
        event->attempt = 1;
        if (j->listener->reading < CEL__READ_AS_IS)
                return;
        event->payload = event->message;
        event->message_id = event->raw->message_id ? event->raw->message_id : "";
        event->event_type = event->raw->type ? event->raw->type : "";
}

int worker_handle(cel_ctx *ctx, job *j)
{
        worker *w = j->listener->worker;
        held_event held = {.since = cel_ctx_now(ctx), .is_retry = j->listener->consumes_retries};
        int r = CEL_REJECT;

        j->held = &held;
        cel__list_append(&w->held, &held.node);
        if (j->valid) {
                complete_event(j);
                r = w->binding.retry_queue ? attempt_with_retry_queue(ctx, j) : call_handler(ctx, j);
        }
        if (r == CEL_REJECT) {
                held.has_failed = true;
                r = job_dead_letter(ctx, j);
                if (r == CEL_PASSED_ON && w->binding.on_dead_letter)
                        w->binding.on_dead_letter(w->arg);
        }
        cel__list_remove(&held.node);
        j->held = NULL;
        free(held.error);
        free(held.routing_key);
        return r;
}

void cel_worker_note_failure(const cel_notification *event, const char *error)
{
        held_event *held = event->job ? event->job->held : NULL;

        if (held) {
                held->has_failed = true;
                held->failed_at = cel_clock_now(event->job->listener->intake.clock);
                copy_keep_reason(&held->error, error);
        }
}
