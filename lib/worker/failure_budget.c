/* SPDX-License-Identifier: Apache-2.0
 *
 * When a worker's failed event leaves its prefetch slot for NAME.retry.
 *
 * Design notes. Each move spends from a budget that successes refill. Without a budget, the event first keeps its prefetch slot for a pause,
 * which limits the failures per second. So nothing has to tell an outage from a bad event. Each queue has its own budget, or else good new
 * events would pay for the endless retries of bad events.
 *
 * A pause in NAME delays good events, and saves at most one call for each event. So NAME is braked only if over four fifths of its events
 * fail. With a higher share, a few ignored events would hide an outage. Retries repeat, so NAME.retry is braked if over one fifth fail.
 *
 * A lone failure is retried once in place, because hopeless events can fill NAME.retry for minutes. A broken connection fails all handlers
 * together, so while NAME.retry is occupied, the same applies to a small group of failures. */
#include "notify/worker.h"

#include <celadon/log.h>
#include <sys/param.h>

enum {
        SOURCE_MOVES_MAX = 1000,
        RETRY_MOVES_MAX = 16,
        MOVE_POINTS = 4,
        SOURCE_SUCCESS_POINTS = 4 * MOVE_POINTS,
        RETRY_SUCCESS_POINTS = 1,
        PAUSE_MS_DEFAULT = 1000,
        LONE_FAILURE_MS = 2000,
        LONE_ATTEMPT_MS_MAX = 20000,   /* both attempts count toward one consumer timeout */
        LONE_FAILURE_HANDLERS_MIN = 3, /* with two handlers, retries could occupy both */
        GROUP_PER_HANDLER = 2,         /* so new events wait for two backoffs */
        GROUP_ATTEMPT_MS_MAX = 1000,
        GROUP_INTERVAL_MS = 30 * 1000,
};

static failure_budget *budget_of(worker *w, const held_event *event)
{
        return event->is_retry ? &w->retry_budget : &w->source_budget;
}

void budget_earn(worker *w, const held_event *handled)
{
        const unsigned points = handled->is_retry ? RETRY_SUCCESS_POINTS : SOURCE_SUCCESS_POINTS;
        failure_budget *budget = budget_of(w, handled);

        budget->debt -= MIN(budget->debt, points);
        if (budget->debt == 0)
                budget->is_logged = false;
}

int budget_spend(cel_ctx *ctx, worker *w, const held_event *failed)
{
        const unsigned moves_max = failed->is_retry ? RETRY_MOVES_MAX : SOURCE_MOVES_MAX;
        const int pause_ms = w->binding.failure_pause_ms ? w->binding.failure_pause_ms : PAUSE_MS_DEFAULT;
        failure_budget *budget = budget_of(w, failed);

        if (pause_ms == CEL_NO_PAUSE)
                return 0;
        if (budget->debt + MOVE_POINTS <= moves_max * MOVE_POINTS) {
                budget->debt += MOVE_POINTS;
                return 0;
        }
        if (!budget->is_logged)
                cel_warn(
                        ctx, "WORKER-BUDGET-SPENT",
                        "queue %s: the budget of %u failures (fixed limit) is spent, so each failed event now keeps "
                        "its prefetch slot for %d ms (failure_pause); this queue's successes refill the budget",
                        failed->is_retry ? w->retry_queue : w->name, moves_max, pause_ms);
        budget->is_logged = true;
        return pause_ms;
}

/* Only a lone failure begins a group, so an outage has at most one group. */
static void begin_group(worker *w, cel_time now)
{
        const bool would_wait = w->retries->running >= w->retries->concurrency;

        if (would_wait && now.ns >= w->next_group.ns)
                w->group_room = GROUP_PER_HANDLER * w->concurrency - 1;
}

static bool joins_group(worker *w, const held_event *failed, cel_time now)
{
        if (w->group_room == 0 || now.ns >= cel_time_add_ms(failed->attempt_began, GROUP_ATTEMPT_MS_MAX).ns)
                return false;
        w->group_room--;
        w->next_group = cel_time_add_ms(now, GROUP_INTERVAL_MS);
        return true;
}

/* Outside a group, retries in place cost at most one prefetch slot. After a long attempt, the retry would keep that slot for too long. */
bool budget_note_first_failure(worker *w, const held_event *failed, cel_time now)
{
        const bool is_lone = now.ns >= w->next_lone_failure.ns;
        const int64_t long_ms = MIN(w->binding.attempt_ms, LONE_ATTEMPT_MS_MAX);
        const bool is_long = now.ns >= cel_time_add_ms(failed->attempt_began, long_ms).ns;

        w->next_lone_failure = cel_time_add_ms(now, LONE_FAILURE_MS);
        if (is_lone)
                w->group_room = 0;
        if (is_long || w->concurrency < LONE_FAILURE_HANDLERS_MIN)
                return false;
        if (!is_lone)
                return joins_group(w, failed, now);
        begin_group(w, now);
        cel__list_for_each (node, &w->held) {
                const held_event *other = cel__container(node, held_event, node);

                if (other != failed && other->has_failed && !other->is_retry)
                        return false;
        }
        return true;
}
