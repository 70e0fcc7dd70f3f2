/* SPDX-License-Identifier: Apache-2.0
 *
 * Reliefs: further consumers of NAME, which let a worker drain its queue during a resource alarm.
 *
 * Design notes. During an alarm, the broker confirms no copy, so each failed event keeps its task and its prefetch slot. But the alarm may last
 * until NAME is drained. So whenever failed events hold all slots, a relief doubles the slots. The worker's permits still limit the attempts.
 *
 * An alarm can return before the reliefs of the last alarm have finished. Those reliefs get no further events, so their slots do not count. */
#include "notify/worker.h"

#include <sys/param.h>

enum { CHECK_MS = 1000 };

static unsigned count_failed_events(const worker *w)
{
        unsigned n = 0;

        cel__list_for_each (node, &w->held) {
                const held_event *event = cel__container(node, held_event, node);

                n += event->has_failed && !event->is_running && !event->is_retry;
        }
        return n;
}

unsigned relief_count_slots(const worker *w)
{
        unsigned n = 0;

        for (unsigned i = 0; i < w->reliefs_n; i++)
                n += w->reliefs[i]->stopped ? 0 : w->reliefs[i]->concurrency;
        return n;
}

/* The URL can set a prefetch count below the concurrency. */
static unsigned count_usable_slots(const worker *w)
{
        const unsigned of_url = cel__transport_settings(w->transport)->prefetch;

        return of_url && !w->binding.prefetch ? MIN(of_url, w->concurrency) : w->concurrency;
}

static void open_relief(cel_ctx *ctx, worker *w)
{
        const cel_queue queue = {.name = w->name, .passive = true};
        cel_notification_listener_options options = w->shared;

        options.queues = &queue;
        options.concurrency = options.prefetch = MIN(w->concurrency << w->reliefs_n, UINT16_MAX);
        if (listener_open_as(ctx, w->transport, &options,
                             (listener_role){.worker = w, .keeps_prefetch = true},
                             &w->reliefs[w->reliefs_n]) >= 0)
                w->reliefs_n++;
}

static void stop_reliefs(cel_ctx *ctx, const worker *w)
{
        for (unsigned i = 0; i < w->reliefs_n; i++) {
                cel_notification_listener *relief = w->reliefs[i];

                if (!relief->stopped)
                        relief->driver->stop(ctx, relief->subscription);
                relief->stopped = true;
        }
}

/* A relief's events finish first, because a close would requeue them. */
static void close_finished_reliefs(cel_ctx *ctx, worker *w)
{
        for (unsigned i = w->reliefs_n; i-- > 0;) {
                cel_notification_listener *relief = w->reliefs[i];

                if (!relief->stopped || relief->running > 0 || relief->waiting_n > 0)
                        continue;
                w->reliefs[i] = w->reliefs[--w->reliefs_n];
                cel_notification_listener_close(ctx, relief);
        }
}

static void check_slots(cel_ctx *ctx, worker *w)
{
        const bool is_blocked = cel_transport_get_stats(w->transport).blocked;
        const unsigned failed = is_blocked ? count_failed_events(w) : 0;

        /* With a raised prefetch count, events wait for the tasks of the failed events. */
        cel_notification_listener_set_idle_handlers(w->source, failed);
        if (!is_blocked)
                stop_reliefs(ctx, w);
        else if (w->reliefs_n < WORKER_RELIEFS_MAX && failed >= count_usable_slots(w) + relief_count_slots(w))
                open_relief(ctx, w);
        close_finished_reliefs(ctx, w);
}

int relief_watch(cel_ctx *ctx, void *arg)
{
        worker *w = arg;

        while (cel_sleep_ms(ctx, CHECK_MS) >= 0)
                if (w->source && !w->source->consumes_to_the_end)
                        check_slots(ctx, w);
        return 0;
}
