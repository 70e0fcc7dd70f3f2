/* SPDX-License-Identifier: Apache-2.0
 *
 * cel_worker_run(): a worker with a C handler, which runs until the program is asked to stop. */
#include "notify/worker.h"
#include "base/slot_retries.h"
#include "driver/schedule_queues.h"
#include "driver/workers.h"
#include "rt/task.h"

#include <celadon/log.h>
#include <celadon/runtime.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        CONCURRENCY_DEFAULT = 4,
        ATTEMPT_MS_DEFAULT = 20 * 1000,
        ATTEMPT_MS_MAX = 24 * 60 * 60 * 1000,
        SETTLE_MS = 5000, /* at a stop, for the broker, in addition to the last attempt */
        WARNING_INTERVAL_MS = 60 * 1000,
        RETRY_WARNINGS_MAX = 20, /* within that interval */
};

/* One call of cel_worker_run(). */
typedef struct worker_run {
        cel__list node;             /* in cel__transport_workers() */
        cel_worker_options options; /* with the defaults */
        const char *name;           /* borrowed; of the queue or pool */
        bool has_schedule;          /* a schedule publishes to the queue */
        cel_time next_warning;      /* about a plain message in a pool */
        uint64_t failures_n;        /* since the last summary */
        char last_error[REASON_BYTES_MAX + 1];
} worker_run;

/* --- Events ----------------------------------------------------------------------------------- */

/* An earlier attempt may have changed the JSON values. So a retry in place gets new values, as an event from NAME.retry does. */
static int call_with_original_payload(cel_ctx *ctx, const cel_worker_options *o,
                                      const cel_notification *event)
{
        cel_auto(cel_decoded_notification) *decoded = NULL;
        char why[256];

        if (!event->job->held->has_failed || !event->message)
                return o->on_notification(ctx, event, o->arg);
        int r = cel_notification_decode(event->raw, o->queue != NULL, why, sizeof(why), &decoded);
        if (r < 0)
                return cel_fail(ctx, r, "the event cannot be decoded for its retry: %s", cel_error_text(r));
        cel_notification again = *event;

        again.message = cel_decoded_notification_get(decoded)->message;
        again.payload = o->queue ? again.message : cel_decoded_notification_get(decoded)->payload;
        return o->on_notification(ctx, &again, o->arg);
}

/* Returns CEL_HANDLED, CEL_REJECT or an error. The result of a late or cancelled attempt does not count, because the handler may have ignored
 * the error of a wait. */
static int attempt_event(cel_ctx *ctx, const cel_worker_options *o, const cel_notification *event)
{
        CEL_WITHIN_MS(ctx, o->attempt_ms);
        int r = call_with_original_payload(ctx, o, event);

        if (cel_ctx_canceled(ctx))
                return CEL_ECANCELED;
        if (cel_ctx_now(ctx).ns >= cel_ctx_deadline(ctx).ns)
                return cel_fail(ctx, CEL_ETIMEDOUT,
                                "the handler has exceeded its deadline of %" PRId64 " ms (attempt_ms)",
                                o->attempt_ms);
        if (r == CEL_REQUEUE)
                return cel_fail(ctx, CEL_EBUSY, "the handler has %s",
                                event->job->held->retry_after_ms > 0 ? "asked for a later retry"
                                                                     : "returned CEL_REQUEUE");
        if (r > 0 && r != CEL_REJECT)
                return cel_fail(ctx, CEL_EINVAL,
                                "the handler has returned %d; return CEL_HANDLED for a finished event", r);
        return r;
}

/* Does the rule of slot_retries.h apply? A handler that asks for a delay has not begun its work, or knows that the work can be repeated. */
static bool limits_runs(const worker_run *run, const cel_notification *event)
{
        return run->has_schedule && run->options.max_attempts == 0 && event->job->held->retry_after_ms == 0;
}

/* Would the slot's next run, if as long as this run, end after the consumer timeout? Another replica would then begin the count again. */
static bool would_be_redelivered(const worker_run *run, unsigned attempt, int64_t took_ms)
{
        int64_t held_ms = (attempt + 1) * took_ms;

        for (unsigned n = 1; n <= attempt; n++)
                held_ms += cel__slot_backoff_ms(n);
        return run->options.attempt_ms <= CONSUMER_TIMEOUT_MS && held_ms > CONSUMER_TIMEOUT_MS;
}

static bool is_last_attempt(const worker_run *run, const cel_notification *event, int64_t took_ms)
{
        if (limits_runs(run, event))
                return event->attempt >= CEL__SLOT_RUNS_MAX ||
                       would_be_redelivered(run, event->attempt, took_ms);
        return run->options.max_attempts > 0 && event->attempt >= run->options.max_attempts;
}

/* Returns whether another attempt follows. The event stays unacknowledged, because a requeue can count toward the queue's delivery limit. */
static bool back_off(cel_ctx *ctx, const worker_run *run, const cel_notification *event)
{
        if (retry_pause(ctx, event->job,
                        limits_runs(run, event) ? cel__slot_backoff_ms(event->attempt)
                                                : retry_backoff_ms(event->attempt)))
                return true;
        /* The event may never return to this worker, and would keep its handler. */
        if (cel_notification_is_stale(event))
                cel_warn(
                        ctx, "WORKER-RETRY",
                        "queue %s: after attempt %u, event %s is left to the broker, because its channel was closed",
                        run->name, event->attempt, job_shown_id(event->job));
        return false;
}

/* A handler can read such a message in `message`, but most handlers would acknowledge it as an event of another type. */
static void warn_of_plain_message(cel_ctx *ctx, worker_run *run, const cel_notification *event)
{
        if (!run->options.pool || *event->event_type || event->payload ||
            cel_ctx_now(ctx).ns < run->next_warning.ns)
                return;
        run->next_warning = cel_time_add_ms(cel_ctx_now(ctx), WARNING_INTERVAL_MS);
        cel_warn(
                ctx, "WORKER-PLAIN-MESSAGE",
                "pool %s: the handler gets a message with neither event_type nor payload: for plain messages, "
                "set \"queue\" instead of \"pool\" (logged at most once a minute)",
                run->name);
}

static int reject_last_attempt(const cel_notification *event, const char *error)
{
        char reason[REASON_BYTES_MAX + 4]; /* with the whole last character */

        snprintf(reason, sizeof(reason), "attempt %u has failed (max_attempts): %s", event->attempt, error);
        return cel_worker_reject_last_attempt(event, reason);
}

static void log_failure(cel_ctx *ctx, worker_run *run, const cel_notification *event, bool is_stopping,
                        const char *error)
{
        const cel_log_level level = ++run->failures_n <= RETRY_WARNINGS_MAX ? CEL_LOG_WARN : CEL_LOG_DEBUG;
        const int64_t delay_ms = event->job->held->retry_after_ms;
        char outcome[64];

        copy_clean_reason(error, run->last_error);
        if (delay_ms > 0)
                snprintf(outcome, sizeof(outcome), "retried after %" PRId64 " s", (delay_ms - 1) / 1000 + 1);
        else
                snprintf(outcome, sizeof(outcome), "%s",
                         is_stopping ? "requeued, because the worker stops" : "retried later");
        cel_log_if(level, ctx, "WORKER-RETRY",
                   "queue %s: attempt %u of event %s has failed, and the event is %s: %s", run->name,
                   event->attempt, job_shown_id(event->job), outcome, error);
}

static void summarize_failures(cel_ctx *ctx, worker_run *run)
{
        if (run->failures_n > RETRY_WARNINGS_MAX)
                cel_warn(ctx, "WORKER-LOG-SUPPRESSED",
                         "queue %s: %" PRIu64 " more attempts have failed within a minute, "
                         "and are logged only at the level debug; the last error: %s",
                         run->name, run->failures_n - RETRY_WARNINGS_MAX, run->last_error);
        run->failures_n = 0;
}

static int retry_event(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        worker_run *run = arg;
        const cel_worker_options *o = &run->options;

        warn_of_plain_message(ctx, run, event);
        for (;; event->job->notification.attempt++) {
                const cel_time began = cel_ctx_now(ctx);
                int r = attempt_event(ctx, o, event);

                if (r >= 0)
                        return r;
                const char *error = cel_ctx_error_text(ctx, r);
                /* The stop may have caused the failure. */
                const bool is_stopping = event->job->listener->draining || cel_ctx_canceled(ctx);
                const bool counts = !is_stopping || retry_counts_at_stop(event->job);

                if (counts && is_last_attempt(run, event, (cel_ctx_now(ctx).ns - began.ns) / CEL_NS_PER_MS))
                        return reject_last_attempt(event, error);
                cel_worker_note_failure(event, error);
                log_failure(ctx, run, event, !counts, error);
                if (is_stopping || o->retry_queue == CEL_YES || event->job->held->retry_after_ms > 0 ||
                    !back_off(ctx, run, event))
                        return CEL_REQUEUE;
        }
}

/* --- Workers that share a queue --------------------------------------------------------------- */

static bool has_all_topics(const char *const *topics, const char *const *wanted)
{
        for (; *wanted; wanted++) {
                const char *const *topic = topics;

                while (*topic && strcmp(*topic, *wanted) != 0)
                        topic++;
                if (!*topic)
                        return false;
        }
        return true;
}

static bool expects_same_events(const cel_worker_options *a, const cel_worker_options *b)
{
        if (!a->pool != !b->pool)
                return false;
        return !a->pool || (strcmp(a->exchange, b->exchange) == 0 && has_all_topics(a->topics, b->topics) &&
                            has_all_topics(b->topics, a->topics));
}

/* Two workers with one handler and different topics can be intended. */
static int check_shared_queue(cel_ctx *ctx, const cel__list *others, const worker_run *run)
{
        bool has_other_events = false;

        cel__list_for_each (node, others) {
                const worker_run *other = cel__container(node, worker_run, node);

                if (strcmp(other->name, run->name) != 0)
                        continue;
                if (other->options.on_notification != run->options.on_notification)
                        return cel_fail(
                                ctx, CEL_EINVAL,
                                "queue %s has a worker with another handler, and each event would reach "
                                "only one handler: give each handler its own pool or queue, or stop that worker first",
                                run->name);
                has_other_events |= !expects_same_events(&other->options, &run->options);
        }
        if (has_other_events)
                cel_warn(ctx, "WORKER-QUEUE-SHARED",
                         "two workers with different topics share queue %s, so each worker gets only "
                         "a part of the events: give each worker its own pool or queue",
                         run->name);
        return 0;
}

/* --- Starting and stopping -------------------------------------------------------------------- */

static int check_options(cel_ctx *ctx, const cel_worker_options *o)
{
        const char *name = o->queue ? o->queue : o->pool;

        if (!name || !*name)
                return cel_fail(
                        ctx, CEL_EINVAL,
                        "the worker has no queue: set \"queue\", or for oslo.messaging's notifications "
                        "set \"pool\" to a queue name that no other service uses");
        if (o->queue && (o->pool || o->topics))
                return cel_fail(ctx, CEL_EINVAL,
                                "the worker's \"queue\" cannot be combined with \"pool\" or \"topics\"");
        if (o->pool && o->keys)
                return cel_fail(ctx, CEL_EINVAL,
                                "a pool is bound by \"topics\": use \"keys\" only with \"queue\"");
        if (o->queue && o->exchange && (!o->keys || !*o->keys))
                return cel_fail(
                        ctx, CEL_EINVAL,
                        "the worker's \"queue\" would get no event from \"exchange\": set \"keys\" to the "
                        "binding keys, such as \"#\" for all events of a topic exchange");
        if (o->pool && o->declare == CEL_NO)
                return cel_fail(ctx, CEL_EINVAL,
                                "a worker always declares its pool: use \"declare\" only with \"queue\"");
        if ((unsigned)o->declare > CEL_NO || (unsigned)o->retry_queue > CEL_NO)
                return cel_fail(
                        ctx, CEL_EINVAL,
                        "the worker's \"declare\" and \"retry_queue\" must be CEL_YES, CEL_NO or CEL_UNDECIDED");
        if (!o->on_notification)
                return cel_fail(ctx, CEL_EINVAL, "the worker has no handler: set \"on_notification\"");
        if (o->attempt_ms < 0 || o->attempt_ms > ATTEMPT_MS_MAX)
                return cel_fail(ctx, CEL_EINVAL,
                                "the worker's attempt_ms is %" PRId64 ": use 1 to %d, or 0 for the default",
                                o->attempt_ms, ATTEMPT_MS_MAX);
        return 0;
}

/* All replicas consume NAME.retry, so a retry there could overlap another run. */
static int check_schedule_options(cel_ctx *ctx, const cel_worker_options *o)
{
        if (o->concurrency > 1 || o->retry_queue == CEL_YES)
                return cel_fail(ctx, CEL_EINVAL,
                                "queue %s belongs to a schedule, whose runs must not overlap: "
                                "remove the worker's \"concurrency\" and \"retry_queue\"",
                                o->queue);
        return 0;
}

static cel_worker_options with_defaults(cel_worker_options o, bool has_schedule)
{
        static const char *const default_topics[] = {"notifications", NULL};

        if (o.pool && !o.exchange)
                o.exchange = "openstack";
        if (o.pool && !o.topics)
                o.topics = default_topics;
        if (o.concurrency == 0)
                o.concurrency = has_schedule ? 1 : CONCURRENCY_DEFAULT;
        if (o.attempt_ms == 0)
                o.attempt_ms = ATTEMPT_MS_DEFAULT;
        if (o.retry_queue == CEL_UNDECIDED)
                o.retry_queue = o.queue && o.concurrency > 1 ? CEL_YES : CEL_NO;
        return o;
}

/* Owns: the result is yours; NULL: out of memory. */
static cel_notification_target *list_bindings(const cel_worker_options *o, unsigned *ret_n)
{
        unsigned n = 0;

        while (o->keys && o->keys[n])
                n++;
        cel_notification_target *bindings = calloc(n + 1, sizeof(*bindings));
        for (unsigned i = 0; bindings && i < n; i++)
                bindings[i] = (cel_notification_target){.exchange = o->exchange, .topic = o->keys[i]};
        *ret_n = n;
        return bindings;
}

static int open_listener(cel_ctx *ctx, cel_transport *transport, worker_run *run,
                         cel_notification_listener **ret_listener)
{
        const cel_worker_options *o = &run->options;
        unsigned bindings_n;
        cel_auto_free cel_notification_target *bindings = list_bindings(o, &bindings_n);

        if (!bindings)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        const cel_queue queue = {.name = o->queue, .durable = true, .passive = o->declare == CEL_NO};
        const cel_worker_binding binding = {.retry_queue = o->retry_queue == CEL_YES,
                                            .attempt_ms = o->attempt_ms,
                                            .failure_pause_ms = o->failure_pause_ms,
                                            .quorum = o->quorum,
                                            .prefetch = run->has_schedule ? 1 : 0,
                                            .classic = o->classic};
        const cel_notification_listener_options options = {.exchange = o->pool ? o->exchange : NULL,
                                                           .targets = bindings,
                                                           .targets_n = bindings_n,
                                                           .topics = o->topics,
                                                           .pool = o->pool,
                                                           .pool_quorum = true,
                                                           .queues = &queue,
                                                           .queues_n = o->queue ? 1 : 0,
                                                           .concurrency = o->concurrency,
                                                           .on_notification = retry_event,
                                                           .arg = run};

        return cel_worker_listener_open(ctx, transport, &options, &binding, ret_listener);
}

static int interrupt_at_stop(cel_ctx *ctx, void *interrupt)
{
        if (cel_await(ctx, cel_stop_future(ctx), NULL) >= 0 && !cel_ctx_canceled(ctx))
                cel__interrupt_raise(interrupt);
        return 0;
}

/* Each step of the start can wait for the broker. A stop ends that wait with CEL_ECANCELED. */
static int open_unless_stopped(cel_ctx *ctx, cel_transport *transport, worker_run *run,
                               cel_notification_listener **ret_listener)
{
        cel__interrupt interrupt;
        cel_scope *scope;
        char why[512];
        int r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);

        if (r < 0)
                return r;
        cel__interrupt_enter(&interrupt, ctx);
        r = cel_spawn(ctx, scope, "worker", interrupt_at_stop, &interrupt, NULL);
        if (r >= 0)
                r = open_listener(ctx, transport, run, ret_listener);
        snprintf(why, sizeof(why), "%s", r < 0 ? cel_ctx_error_text(ctx, r) : "");
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        cel__interrupt_leave(&interrupt);
        return r < 0 ? cel_fail(ctx, r, "%s", why) : 0;
}

static int await_stop_for_one_interval(cel_ctx *ctx)
{
        CEL_WITHIN_MS(ctx, WARNING_INTERVAL_MS);

        return cel_await(ctx, cel_stop_future(ctx), NULL);
}

static int await_stop(cel_ctx *ctx, worker_run *run)
{
        for (;; summarize_failures(ctx, run)) {
                int r = await_stop_for_one_interval(ctx);

                if (r != CEL_ETIMEDOUT || cel_ctx_now(ctx).ns >= cel_ctx_deadline(ctx).ns)
                        return r;
        }
}

int cel_worker_run(cel_ctx *ctx, cel_transport *transport, const cel_worker_options *options)
{
        const bool has_schedule = cel__transport_is_schedule_queue(transport, options->queue);
        worker_run run = {.options = with_defaults(*options, has_schedule),
                          .has_schedule = has_schedule,
                          .name = options->queue ? options->queue : options->pool};
        cel_notification_listener *listener = NULL;
        int r = check_options(ctx, options);

        if (r >= 0 && has_schedule)
                r = check_schedule_options(ctx, options);
        if (r >= 0)
                r = check_shared_queue(ctx, cel__transport_workers(transport), &run);
        if (r >= 0) { /* before the first wait, because workers can start together */
                cel__list_append(cel__transport_workers(transport), &run.node);
                r = cel_future_done(cel_stop_future(ctx))
                            ? CEL_ECANCELED
                            : open_unless_stopped(ctx, transport, &run, &listener);
                if (r < 0)
                        cel__list_remove(&run.node);
        }
        if (r == CEL_ECANCELED)
                return cel_future_done(cel_stop_future(ctx)) ? 0 : r;
        if (r < 0) { /* the result of a background task may be read only at the program's end */
                cel_error(ctx, "WORKER-START-FAILED", "the worker of queue \"%s\" has not started: %s",
                          run.name ? run.name : "", cel_ctx_error_text(ctx, r));
                return r;
        }
        r = await_stop(ctx, &run);
        cel__list_remove(&run.node);

        CEL_WITHIN_MS(ctx, run.options.attempt_ms + SETTLE_MS);
        int closed = cel_notification_listener_close(ctx, listener);
        summarize_failures(ctx, &run);
        return r < 0 ? r : closed;
}
