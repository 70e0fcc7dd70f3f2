/* SPDX-License-Identifier: Apache-2.0
 *
 * A worker: a listener that retries its handler, and runs until the program is asked to stop. */
#include "notify/listener.h"

#include <celadon/log.h>
#include <celadon/runtime.h>
#include <celadon/worker.h>
#include <inttypes.h>
#include <sys/param.h>

enum {
        CONCURRENCY_DEFAULT = 4,
        ATTEMPT_MS_DEFAULT = 20 * 1000,
        ATTEMPT_MS_MAX = 24 * 60 * 60 * 1000,
        BACKOFF_MS_MIN = 1000,
        BACKOFF_MS_MAX = 30 * 1000,
        SETTLE_MS = 5000, /* at a stop, for the broker, in addition to the last attempt */
};

typedef struct worker {
        cel_worker_options options; /* with the defaults */
        /* Owned. Completes when the listener closes. An event that was requeued earlier would be redelivered to this worker. */
        cel_future *closing;
} worker;

/* Returns CEL_HANDLED, CEL_REJECT or an error. The result of a late or cancelled attempt does not count, because the handler may have ignored
 * the error of a wait. */
static int attempt_event(cel_ctx *ctx, const cel_worker_options *o, const cel_notification *event)
{
        CEL_WITHIN_MS(ctx, o->attempt_ms);
        int r = o->on_notification(ctx, event, o->arg);

        if (cel_ctx_canceled(ctx))
                return CEL_ECANCELED;
        if (cel_ctx_now(ctx).ns >= cel_ctx_deadline(ctx).ns)
                return cel_fail(ctx, CEL_ETIMEDOUT,
                                "the handler has exceeded its deadline of %" PRId64 " ms (attempt_ms)",
                                o->attempt_ms);
        if (r == CEL_REQUEUE)
                return cel_fail(ctx, CEL_EBUSY, "the handler has returned CEL_REQUEUE");
        if (r > 0 && r != CEL_REJECT)
                return cel_fail(ctx, CEL_EINVAL,
                                "the handler has returned %d; return CEL_HANDLED for a finished event", r);
        return r;
}

/* Returns whether another attempt follows. */
static bool back_off(cel_ctx *ctx, const worker *w, const cel_notification *event, int ms)
{
        CEL_WITHIN_MS(ctx, ms);

        if (cel_await(ctx, w->closing, NULL) != CEL_ETIMEDOUT || cel_future_done(w->closing))
                return false;
        if (!cel_notification_is_stale(event))
                return true;
        /* The event may never return to this worker, and would keep its handler. */
        cel_warn(ctx, "WORKER-RETRY", "event %s is left to the broker, because its channel was closed",
                 job_shown_id(event->job));
        return false;
}

/* The event stays unacknowledged between attempts, because a requeue can count toward the queue's delivery limit. */
static int retry_event(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        const worker *w = arg;
        const char *id = job_shown_id(event->job);

        for (int ms = BACKOFF_MS_MIN;; ms = MIN(2 * ms, BACKOFF_MS_MAX)) {
                int r = attempt_event(ctx, &w->options, event);

                if (r >= 0)
                        return r;
                if (cel_future_done(w->closing) || cel_ctx_canceled(ctx)) {
                        cel_warn(ctx, "WORKER-RETRY", "event %s is requeued, because the worker stops: %s",
                                 id, cel_ctx_error_text(ctx, r));
                        return CEL_REQUEUE;
                }
                cel_warn(ctx, "WORKER-RETRY", "event %s is retried in %d s: %s", id, ms / 1000,
                         cel_ctx_error_text(ctx, r));
                if (!back_off(ctx, w, event, ms))
                        return CEL_REQUEUE;
        }
}

static int listen_until_stopped(cel_ctx *ctx, cel_transport *transport, worker *w)
{
        const cel_notification_listener_options options = {.exchange = w->options.exchange,
                                                           .topics = w->options.topics,
                                                           .pool = w->options.pool,
                                                           .pool_quorum = true,
                                                           .pool_dead_letters = true,
                                                           .concurrency = w->options.concurrency,
                                                           .prefetch = w->options.concurrency,
                                                           .allow_requeue = true,
                                                           .on_notification = retry_event,
                                                           .arg = w};
        cel_future *stop = cel_stop_future(ctx);
        cel_notification_listener *listener;

        if (cel_future_done(stop))
                return 0;
        int r = cel_notification_listener_open(ctx, transport, &options, &listener);
        if (r < 0)
                return r == CEL_ECANCELED && cel_future_done(stop) ? 0 : r;
        r = cel_await(ctx, stop, NULL);
        cel_future_complete(w->closing, 0, NULL);
        CEL_WITHIN_MS(ctx, w->options.attempt_ms + SETTLE_MS);
        int closed = cel_notification_listener_close(ctx, listener);
        return r < 0 ? r : closed;
}

int cel_worker_run(cel_ctx *ctx, cel_transport *transport, const cel_worker_options *options)
{
        worker w = {.options = *options};

        if (!options->pool || !*options->pool)
                return cel_fail(
                        ctx, CEL_EINVAL,
                        "the worker has no pool: set \"pool\" to a queue name that no other service uses");
        if (!options->on_notification)
                return cel_fail(ctx, CEL_EINVAL, "the worker has no handler: set \"on_notification\"");
        if (options->attempt_ms < 0 || options->attempt_ms > ATTEMPT_MS_MAX)
                return cel_fail(ctx, CEL_EINVAL,
                                "the worker's attempt_ms is %" PRId64 ": use 1 to %d, or 0 for the default",
                                options->attempt_ms, ATTEMPT_MS_MAX);
        if (options->concurrency == 0)
                w.options.concurrency = CONCURRENCY_DEFAULT;
        if (options->attempt_ms == 0)
                w.options.attempt_ms = ATTEMPT_MS_DEFAULT;
        if (cel_future_new(&w.closing) < 0)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        int r = listen_until_stopped(ctx, transport, &w);
        cel_future_unref(w.closing);
        return r;
}
