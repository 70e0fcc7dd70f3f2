/* SPDX-License-Identifier: Apache-2.0
 *
 * A worker is stalled if failing or hanging events have held all its handlers, or all its prefetch slots, for a minute. A worker is also
 * stalled while its plain queue is missing. */
#include "base/log_subject.h"
#include "notify/worker.h"

#include <celadon/log.h>
#include <limits.h>

enum { STALL_MS = 60 * 1000 };

static bool is_late(const worker *w, cel_time attempt_began, cel_time now)
{
        return now.ns > cel_time_add_ms(attempt_began, w->binding.attempt_ms).ns;
}

/* A slow attempt within its deadline is ordinary work, also as the retry after a short outage. A binding retries in place within one call of
 * its handler, so only the time of the last failure limits the start of that retry. */
static bool is_stuck(const worker *w, const held_event *event, cel_time now)
{
        const cel_time limit = cel_time_add_ms(event->since, STALL_MS);

        if (now.ns < limit.ns)
                return false;
        if (!event->has_failed)
                return event->is_running && is_late(w, event->attempt_began, now);
        return !event->is_running || w->stall == STALL_BAD_EVENTS || event->failed_at.ns >= limit.ns ||
               is_late(w, cel_time_add_ms(event->failed_at, retry_backoff_ms(UINT_MAX)), now);
}

static const char *remedy_for_stall(const worker *w, unsigned in_handlers)
{
        if (w->retry_queue_is_unsafe)
                return "repair the handler or the service that it needs, and replace the retry queue as the error "
                       "WORKER-RETRY-QUEUE-TTL at the start says";
        if (in_handlers < w->concurrency)
                return "repair the retry queue or dead-letter queue that does not accept their copies";
        if (w->binding.retry_queue)
                return "restart the worker, and give each blocking call of the handler a timeout";
        return "repair the handler or the service that it needs, reject the events that can never succeed, "
               "or turn on retry_queue so that other events overtake failing events";
}

void stall_check(cel_ctx *ctx, worker *w)
{
        const cel_time now = cel_ctx_now(ctx);
        unsigned in_handlers = 0, in_prefetch_slots = 0;

        cel__list_for_each (node, &w->held) {
                const held_event *event = cel__container(node, held_event, node);

                if (is_stuck(w, event, now)) {
                        in_handlers += event->is_running;
                        in_prefetch_slots += !event->is_retry;
                }
        }
        stall_cause stall = STALL_NONE;
        if (w->lacks_queue)
                stall = STALL_MISSING_QUEUE;
        else if (in_handlers >= w->concurrency || in_prefetch_slots >= w->concurrency + relief_count_slots(w))
                stall = STALL_BAD_EVENTS;
        if (stall == w->stall)
                return;
        if (w->binding.on_stall && (stall == STALL_NONE || w->stall == STALL_NONE))
                w->binding.on_stall(stall != STALL_NONE, w->arg);
        w->stall = stall;
        cel__log_subject = stall == STALL_BAD_EVENTS ? w->name : NULL;
        if (stall == STALL_MISSING_QUEUE)
                cel_error(ctx, "WORKER-STALLED",
                          "queue %s was deleted, or its node is down, so new events may be lost: restore the "
                          "queue and its bindings, or restart the worker if its own options declare both; on "
                          "bus://, always restart the worker",
                          w->name);
        else if (stall == STALL_BAD_EVENTS)
                cel_error(
                        ctx, "WORKER-STALLED",
                        "queue %s: failing or hanging events have held every handler for a minute (concurrency %u), "
                        "so all other events wait: %s",
                        w->name, w->concurrency, remedy_for_stall(w, in_handlers));
        else
                cel_info(ctx, "WORKER-RESUMED", "queue %s: the worker is no longer stalled", w->name);
        cel__log_subject = NULL;
}
