/* SPDX-License-Identifier: Apache-2.0
 *
 * The loan: while late retries succeed, NAME.retry borrows the handlers that NAME does not need.
 *
 * Design notes. Any failure ends the loan, so an outage gets the calls of half of the handlers. The loan itself may have exceeded a rate limit,
 * so the next loan then begins only after minutes.
 *
 * The loan has its own subscription. A permanently higher prefetch count would hide more retries from listings and other workers, and each crash
 * or failed start would use a delivery of more retries.
 *
 * A borrowed handler returns only at the end of its attempt. So a worker with a long timeout lends nothing, nor does a worker whose events
 * have recently hung. */
#include "notify/worker.h"

#include <sys/param.h>

enum {
        LOAN_MS = 5000,               /* from the beginning of a late retry that succeeds */
        CALM_MS = 2000,               /* after a failure */
        LONG_CALM_MS = 5 * 60 * 1000, /* after a slow failure, or a failure during a loan */
        POLL_MS = 100,
};

static unsigned count_spare_handlers(cel_ctx *ctx, const worker *w)
{
        const unsigned taken = w->retries->concurrency + w->source->running;

        return cel_ctx_now(ctx).ns < w->loan_until.ns && taken < w->concurrency ? w->concurrency - taken : 0;
}

/* The mark makes the listener count the loan's unsettled events. */
static void on_delivery(void *listener, const cel__delivery *delivery)
{
        cel__delivery extra = *delivery;

        extra.is_extra = true;
        pending_on_delivery(listener, &extra);
}

static int subscribe(cel_ctx *ctx, const worker *w)
{
        const cel__subscription_options options = {
                .queues = &(cel_queue){.name = w->retry_queue, .passive = true},
                .queues_n = 1,
                .prefetch = w->concurrency - w->retries->concurrency,
                .keeps_prefetch = true,
                .on_delivery = on_delivery,
                .arg = w->retries};
        cel__transport_use use;
        CEL_WITHIN_MS(ctx, WORKER_INSPECT_MS);
        int r = cel__transport_enter(ctx, w->transport, &use);

        return r < 0 ? r
                     : cel__transport_leave(ctx, &use,
                                            cel__transport_subscribe(ctx, &use, &options, &w->retries->loan));
}

/* After a cancellation, the listener's close ends the subscription. */
static int run_loan(cel_ctx *ctx, void *arg)
{
        worker *w = arg;
        cel_notification_listener *retries = w->retries;

        if (subscribe(ctx, w) < 0) {
                w->next_loan = cel_time_add_ms(cel_ctx_now(ctx), LONG_CALM_MS);
                w->loan_until = (cel_time){0};
        }
        do
                cel_notification_listener_set_idle_handlers(retries, count_spare_handlers(ctx, w));
        while (cel_ctx_now(ctx).ns < w->loan_until.ns && cel_sleep_ms(ctx, POLL_MS) >= 0);
        if (retries->loan && !cel_ctx_canceled(ctx))
                retries->driver->stop(ctx, retries->loan);
        while (retries->extra_n > 0 && cel_sleep_ms(ctx, POLL_MS) >= 0)
                continue;
        if (retries->loan && !cel_ctx_canceled(ctx))
                retries->driver->unsubscribe(CEL_TAKE(retries->loan));
        cel_notification_listener_set_idle_handlers(retries, 0);
        w->is_lending = false;
        return 0;
}

void loan_note_attempt(cel_ctx *ctx, const job *j, int result)
{
        worker *w = j->listener->worker;
        const held_event *held = j->held;
        const bool is_success = result == CEL_HANDLED;

        if (result < 0 || !w->source || j->listener->draining ||
            (is_success && !held->is_late && !w->is_lending))
                return;
        const cel_time now = cel_ctx_now(ctx);

        if (!is_success) {
                const cel_time slow =
                        cel_time_add_ms(held->attempt_began, MIN(w->binding.attempt_ms, LOAN_MS));
                const int calm_ms = w->is_lending || now.ns >= slow.ns ? LONG_CALM_MS : CALM_MS;

                w->next_loan.ns = MAX(w->next_loan.ns, cel_time_add_ms(now, calm_ms).ns);
                w->loan_until = (cel_time){0};
        } else if (held->is_late && now.ns >= w->next_loan.ns &&
                   w->binding.attempt_ms <= WORKER_SHORT_TIMEOUT_MS) {
                w->loan_until.ns = MAX(w->loan_until.ns, cel_time_add_ms(held->attempt_began, LOAN_MS).ns);
        }
        const unsigned spare = count_spare_handlers(ctx, w);

        cel_notification_listener_set_idle_handlers(w->retries, spare);
        if (spare > 0 && !w->is_lending)
                w->is_lending = cel_spawn(ctx, w->upkeep, "worker", run_loan, w, NULL) >= 0;
}
