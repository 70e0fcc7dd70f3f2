/* SPDX-License-Identifier: Apache-2.0
 *
 * A worker's redelivered events, which may have crashed the process.
 *
 * Design notes. A crash counts as a delivery for all unacknowledged events, so good events would reach WORKER_DELIVERIES_MAX together with the
 * crashing event. In its last two deliveries, an event is a suspect, and suspects run one at a time. The first of those deliveries completes
 * the suspects ahead of the crashing event. The second skips the oldest suspect, which is now the crashing event, and completes the others.
 *
 * Turns begin so late because they are slow, and a stop counts as a delivery too. Earlier turns would dead-letter the good events of a worker
 * that only restarts often.
 *
 * A classic queue counts no deliveries, and without a retry queue a dead letter would break the order. There, the worker only logs. */
#include "notify/worker.h"

#include <celadon/log.h>
#include <inttypes.h>
#include <sys/param.h>

enum {
        SUSPECT_DELIVERIES = WORKER_DELIVERIES_MAX - 2,
        TURN_POLL_MS = 200,
        TURN_POLLS_MAX = 300, /* a long job must not keep the other suspects until their consumer timeout */
        LOGGED_REDELIVERIES_MIN = 16,
        WARNING_DELIVERIES = 10,
        WARNING_INTERVAL_MS = 60 * 1000,
};

/* --- Turns ------------------------------------------------------------------------------------ */

static const held_event *next_suspect(const worker *w)
{
        int64_t suspects = 0, deliveries = 0;

        cel__list_for_each (node, &w->held) {
                const held_event *event = cel__container(node, held_event, node);

                suspects += event->suspect_deliveries > 0;
                deliveries = MAX(deliveries, event->suspect_deliveries);
        }
        int64_t skipped = (deliveries - SUSPECT_DELIVERIES) % MAX(suspects, 1);
        cel__list_for_each (node, &w->held) {
                const held_event *event = cel__container(node, held_event, node);

                if (event->suspect_deliveries > 0 && skipped-- == 0)
                        return event;
        }
        return NULL;
}

/* The first pause lets the other suspects arrive, and the last pause lets the previous acknowledgement leave. */
void crash_loop_await_turn(cel_ctx *ctx, const job *j)
{
        const int64_t deliveries = cel_notification_delivery_count(&j->notification);
        worker *w = j->listener->worker;

        if (deliveries < SUSPECT_DELIVERIES || deliveries >= WORKER_DELIVERIES_MAX)
                return;
        j->held->suspect_deliveries = deliveries;
        for (unsigned polls = 0; polls < TURN_POLLS_MAX; polls++) {
                if (!retry_pause(ctx, j, TURN_POLL_MS) || w->suspect == j->held)
                        return;
                if (!w->suspect && next_suspect(w) == j->held)
                        w->suspect = j->held;
        }
}

void crash_loop_end_turn(worker *w, const held_event *event)
{
        if (w->suspect == event)
                w->suspect = NULL;
}

/* --- The log ---------------------------------------------------------------------------------- */

/* Any of the concurrent events may be the crashing event. The routing key and the size help to find an event without an id. */
void crash_loop_log_redelivery(cel_ctx *ctx, const job *j)
{
        const cel_notification *event = &j->notification;
        worker *w = j->listener->worker;
        unsigned *logged = j->held->is_retry ? &w->logged_retry_redeliveries : &w->logged_source_redeliveries;
        const unsigned logged_max = MAX(w->concurrency, LOGGED_REDELIVERIES_MIN);

        if (!event->raw->redelivered || *logged >= logged_max)
                return;
        ++*logged;
        cel_info(
                ctx, "WORKER-REDELIVERED",
                "queue %s: event %s (routing key \"%s\", %zu bytes) is redelivered, as after a crash, a stop or a lost connection "
                "(logged for the first %u such events)",
                j->held->is_retry ? w->retry_queue : w->name, job_shown_id(j),
                event->routing_key ? event->routing_key : "", event->raw->body_bytes, logged_max);
}

void crash_loop_warn_of_limit(const job *j)
{
        const int64_t deliveries = cel_notification_delivery_count(&j->notification);
        worker *w = j->listener->worker;

        if (w->binding.retry_queue || deliveries < WARNING_DELIVERIES)
                return;
        const cel_time now = cel_clock_now(j->listener->intake.clock);
        if (now.ns < w->next_limit_warning.ns)
                return;
        w->next_limit_warning = cel_time_add_ms(now, WARNING_INTERVAL_MS);
        cel_warn(
                NULL, "WORKER-DELIVERY-LIMIT",
                "queue %s: %" PRId64
                " deliveries of event %s have ended without a result; if the queue has a "
                "delivery limit (20 by default on RabbitMQ 4) and no dead-letter exchange, further restarts make "
                "RabbitMQ drop the event: set a policy with dead-letter-exchange \"\" and dead-letter-routing-key "
                "\"%s\", as in \"Delivery limit policy\" of docs/reference/workers.md (logged at most once a minute)",
                w->name, deliveries, job_shown_id(j), w->dead_letter_queue);
}
