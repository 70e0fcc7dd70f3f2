/* SPDX-License-Identifier: Apache-2.0
 *
 * Offers: a binding's handler that has succeeded may claim a waiting event, and begin it without a round trip to this thread.
 *
 * Design notes. An offered job stays in the intake, so every rule for a waiting event still holds. Code that requeues a waiting job
 * must call job_give_back(), which first withdraws the offer.
 *
 * A claimed job gets no task. Each claim belongs to one success, and the task of each success continues with the oldest claimed job, and
 * keeps its permit. So a claim adds neither a task nor a permit, and the ordinary path settles each event.
 *
 * Events begin in their order. So a free handler gets the oldest offer, and nothing is offered while an earlier event is on its way to the
 * binding.
 *
 * Only an event that no rule could delay, move or reject before its first attempt is offered. */
#include "base/delay_format.h"
#include "notify/worker.h"
#include "rt/task.h"

enum {
        OFFERS_MAX = 64,            /* which also limits the successes that wait for their acknowledgement */
        BODY_BYTES_MAX = 64 * 1024, /* the binding copies each event */
};

static job *job_of_offer(cel__list *node)
{
        return cel__container(node, job, offer_node);
}

static bool is_ordinary(const job *j)
{
        const cel_message *message = j->arrival.delivery.message;
        int64_t due_ms;

        return message && !message->redelivered && j->message_bytes <= BODY_BYTES_MAX &&
               cel_headers_get_int(message->headers, HEADER_DELAY_DUE, &due_ms) < 0 &&
               !copy_has_returned(j) && !binding_keys_may_omit(j->listener->worker, message);
}

static bool offer_job(cel_notification_listener *listener, job *j)
{
        const worker *w = listener->worker;

        /* No memory is charged for the decompressed body of a waiting job. No offer passes that job, so there is only one. */
        if (!is_ordinary(j) || job_decode(j) < 0 || !j->valid || cel__buf_used(&j->arrival.plain) > 0)
                return false;
        cel_notification event = j->notification;

        event.routing_key = event.raw->routing_key;
        event.attempt = 1;
        j->offer = w->offers.offer(&event, w->arg);
        if (!j->offer)
                return false;
        cel__list_append(&listener->offered, &j->offer_node);
        listener->offered_n++;
        return true;
}

/* A claim must not pass an attempt that waits for a permit, or for the rescue of an event in a crash loop. */
static bool may_offer(const cel_notification_listener *listener)
{
        const worker *w = worker_owned_by(listener);

        return w && w->offers.offer && !listener->draining && !listener->intake.paused &&
               w->awaiting_permits == 0 && cel_clock_now(listener->intake.clock).ns >= w->attempts_resume.ns;
}

void offers_extend(cel_notification_listener *listener)
{
        cel__list *waiting = &listener->intake.waiting, *next = waiting->next;

        if (next == waiting || !may_offer(listener))
                return;
        if (listener->unstarted > 0) { /* an earlier event has not reached the binding yet */
                cel__intake_begin_soon(&listener->intake);
                return;
        }
        const job *last = listener->offered_n > 0 ? job_of_offer(listener->offered.previous) : NULL;

        if (last && last->is_waiting) {
                /* An urgent job is ahead of the offers, and endless claims would leave it no task. */
                if (!cel__container(next, job, arrival.node)->offer)
                        return;
                next = last->arrival.node.next;
        }
        while (next != waiting && listener->offered_n < OFFERS_MAX &&
               offer_job(listener, cel__container(next, job, arrival.node)))
                next = next->next;
}

static void unlist(job *j)
{
        cel__list_remove(&j->offer_node);
        j->listener->offered_n--;
}

bool offers_withdraw(job *j)
{
        if (!j->offer)
                return true;
        const worker *w = j->listener->worker;

        if (!w->offers.withdraw(j->offer, w->arg)) {
                if (j->is_waiting)
                        job_begin(j);
                return false;
        }
        j->offer = NULL;
        unlist(j);
        return true;
}

/* The newest offer comes first, so that no claim passes a withdrawn offer. */
void offers_withdraw_all(const worker *w)
{
        if (!w->source)
                return;
        for (cel__list *node = w->source->offered.previous; node != &w->source->offered;) {
                job *j = job_of_offer(node);

                node = node->previous;
                offers_withdraw(j);
        }
}

bool offers_begin(job *j)
{
        cel_notification_listener *listener = j->listener;
        const worker *w = listener->worker;

        if (!j->offer)
                return false;
        if (w->offers.is_claimed(j->offer) || listener->driver->is_stale(&j->arrival.delivery))
                return !offers_withdraw(j);
        /* Without a permit, the job waits in a task of its own, and no claim may pass the job. */
        if (cel_semaphore_permits(w->handlers) == 0 ||
            cel__task_spawn(listener->scope, "event", batch_work_claimed, listener, NULL) < 0) {
                offers_withdraw_all(w);
                return j->offer != NULL;
        }
        cel_semaphore_try_acquire(w->handlers);
        listener->running++;
        w->offers.deliver(j->offer, w->arg);
        job_begin(j);
        return true;
}

job *offers_take_claimed(cel_notification_listener *listener)
{
        job *j = listener->offered_n > 0 ? job_of_offer(listener->offered.next) : NULL;

        if (!j || !listener->worker->offers.is_claimed(j->offer))
                return NULL;
        if (j->is_waiting)
                job_begin(j);
        unlist(j);
        cel__intake_drop_stale(&listener->intake); /* the broker redelivers those events */
        if (listener->waiting_n > 0)
                cel__intake_begin_soon(&listener->intake);
        return j;
}

void cel_worker_enable_offers(cel_notification_listener *listener, const cel_worker_offers *offers)
{
        worker *w = worker_owned_by(listener);

        /* A crash repeats several finished events, which would break an order. */
        if (!w || !w->binding.retry_queue || w->concurrency == 1)
                return;
        /* After a lost connection, events wait even without spare prefetch. The manual promises that this setting turns claims off. */
        if (w->binding.prefetch == w->concurrency)
                return;
        /* An offered job skips the filters of a notification, and the memory charge of a handler. */
        if (listener->reading >= CEL__READ_AS_IS && !listener->intake.memory)
                w->offers = *offers;
}

bool cel_worker_may_claim(const cel_notification *event, void **ret_offer)
{
        job *j = event->job;

        *ret_offer = CEL_TAKE(j->offer);
        return worker_owned_by(j->listener) != NULL;
}
