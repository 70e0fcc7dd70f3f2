/* SPDX-License-Identifier: Apache-2.0
 *
 * The hint about the prefetch count, for a worker whose handlers mostly wait for deliveries although NAME has a backlog.
 *
 * Design notes. A worker cannot tell a round trip from an empty queue, so a passive declare reads the backlog. A burst can look like a backlog,
 * so two periods in a row must end with a backlog. A worker without a backlog asks the broker at most once a minute. */
#include "notify/worker.h"

#include <celadon/log.h>
#include <sys/param.h>

enum {
        PERIOD_MS = 2000,
        PERIODS = 2,
        SUCCESSES_MIN = 32, /* in a period */
        BACKLOG_MIN = 100,
        PAUSE_MS = 60 * 1000,
        ADVISED_PER_HANDLER = 4,
};

static int64_t measure_busy_ns(const worker *w, const held_event *event, cel_time now)
{
        return now.ns - MAX(event->since.ns, w->usage.began.ns);
}

void prefetch_hint_note_end(cel_ctx *ctx, worker *w, const held_event *event, int result)
{
        if (!w->is_measuring || w->window.is_open)
                return;
        w->usage.successes += result == CEL_HANDLED;
        w->usage.busy_ns += measure_busy_ns(w, event, cel_ctx_now(ctx));
}

/* Were the handlers without an event for over half of the period, and without a window? */
static bool has_mostly_waited(const worker *w, cel_time now)
{
        int64_t busy_ns = w->usage.busy_ns;

        cel__list_for_each (node, &w->held) {
                const held_event *event = cel__container(node, held_event, node);

                if (!event->is_retry)
                        busy_ns += measure_busy_ns(w, event, now);
        }
        return w->usage.successes >= SUCCESSES_MIN && w->window.widened.ns < w->usage.began.ns &&
               !w->window.is_open && busy_ns / w->concurrency < (now.ns - w->usage.began.ns) / 2;
}

/* Returns whether the handlers have mostly waited, or an error. */
static int measure_period(cel_ctx *ctx, worker *w)
{
        w->usage = (work_sample){.began = cel_ctx_now(ctx)};
        w->is_measuring = true;
        int r = cel_sleep_ms(ctx, PERIOD_MS);

        w->is_measuring = false;
        return r < 0 ? r : has_mostly_waited(w, cel_ctx_now(ctx));
}

static int watch_handlers(cel_ctx *ctx, void *arg)
{
        worker *w = arg;

        for (unsigned periods = 0; periods < PERIODS;) {
                cel_queue_state state;
                int r = measure_period(ctx, w);

                if (r < 0)
                        return 0;
                periods = r > 0 ? periods + 1 : 0;
                if (periods == 0)
                        continue;
                r = worker_inspect_queue(ctx, w, w->name, &state);
                if (r >= 0 && state.messages >= BACKLOG_MIN)
                        continue;
                periods = 0;
                /* The broker logs each denial. */
                if (r == CEL_EACCESS || cel_sleep_ms(ctx, PAUSE_MS) < 0)
                        return 0;
        }
        cel_info(
                ctx, "WORKER-PREFETCH-LOW",
                "queue %s has a backlog, but its handlers mostly wait for deliveries: raise the prefetch count "
                "to %u with --prefetch, the option \"prefetch\" or the URL's rabbit_qos_prefetch_count "
                "(logged once)",
                w->name, MIN(ADVISED_PER_HANDLER * w->concurrency, UINT16_MAX));
        return 0;
}

/* Without memory for the task, the worker gives no hint. */
void prefetch_hint_enable(cel_ctx *ctx, worker *w)
{
        if (worker_may_prefetch_more(w))
                cel_spawn(ctx, w->upkeep, "worker", watch_handlers, w, NULL);
}
