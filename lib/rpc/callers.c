/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A reply goes from the frame handler straight to the caller that waits: it is decoded on the loop's
 * hub, looked up by its message id, and the caller's wait is finished, whatever kind of ctx that has. The calls are
 * under a mutex because their callers may be threads.
 *
 * A broker may forget the consumer of the reply queue, or the queue, and tell nobody. All replies are lost then, while the connection is fine. So
 * when a call has waited for some time, and no other has had a reply meanwhile, the bus looks after the queue.
 *
 * What a broker has left of a queue that it lost expires some time, and then deletes whatever has its name. So after a loss there is another
 * queue, with another name, for further calls. The one before is kept up for the replies that are on their way to it, until it is lost
 * again.
 *
 * A thread of an oslo.messaging server retries a reply to a missing queue for a minute. So after an unanswered call, a closing transport
 * lets its reply queue expire instead of deleting it. */
#include "rpc/callers.h"
#include "base/buf.h"
#include "base/hash.h"
#include "base/table.h"
#include "wire/body.h"
#include "wire/failure.h"
#include "wire/reply.h"

#include <celadon/log.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        BUCKETS = 4096,
        CALLS_MAX = 100000,
        SILENCE_MS = 3000,   /* a call waits so long before it doubts the reply queue; then twice as long */
        DOUBT_MS_MIN = 5000, /* between two doubts, whoever has them */
        UNANSWERED_MAX = 3,  /* calls in a row without a reply suggest a network partition, */
        UNANSWERED_MS_MIN = 10000, /* if there is so much time between the first and the last */
};

typedef struct reply_queue {
        char name[256];               /* "" before it is made */
        _Atomic(void *) subscription; /* the driver's; NULL: the queue is not consumed */
} reply_queue;

struct callers {
        cel__transport_part part;
        const cel__driver *driver;
        void *bus;
        cel__errands *errands; /* a reference */
        _Atomic unsigned refs;
        callers_counts counts;

        /* The reply queue. */
        cel__driver_settings settings;
        reply_queue queues[2];
        _Atomic(reply_queue *) now; /* one of `queues`: new calls name it, on whatever thread */
        reply_queue *before;        /* the other: kept for replies that are on their way, or being made */
        bool renews;                /* another one is being made */
        bool is_lost;               /* `now` is lost or unavailable, and has no replacement yet */
        _Atomic unsigned arrived;   /* how many messages it has brought */

        pthread_mutex_t mutex; /* of all below */
        _Atomic bool closed;   /* set on the loop, under the mutex */
        cel_task *replies;     /* a reference: of the errand that made the reply queue; NULL: none did */
        cel_time doubted_at;   /* the reply queue, the last time */
        struct {
                unsigned n, arrived; /* calls since `arrived` was this */
                cel_time since;
        } unanswered;
        bool may_get_late_reply; /* a call has ended without its reply */
        unsigned calls_n;
        cel__list calls[BUCKETS];
};

/* --- Life ------------------------------------------------------------------------------------- */

static callers *callers_ref(callers *c)
{
        atomic_fetch_add(&c->refs, 1);
        return c;
}

callers *callers_unref(callers *c)
{
        if (c && atomic_fetch_sub(&c->refs, 1) == 1) {
                cel__errands_unref(c->errands);
                pthread_mutex_destroy(&c->mutex);
                free(c);
        }
        return NULL;
}

callers_counts *callers_get_counts(callers *c)
{
        return &c->counts;
}

unsigned callers_waiting(callers *c)
{
        pthread_mutex_lock(&c->mutex);
        unsigned n = c->calls_n;
        pthread_mutex_unlock(&c->mutex);
        return n;
}

const char *callers_reply_queue(const callers *c)
{
        return c->now->name;
}

bool callers_are_blocked(callers *c)
{
        pthread_mutex_lock(&c->mutex);
        bool blocked = !c->closed && c->driver->get_stats && c->driver->get_stats(c->bus).blocked;
        pthread_mutex_unlock(&c->mutex);
        return blocked;
}

static void finish_call_locked(pending_call *call, int status)
{
        call->done = true;
        call->status = status;
        if (call->wait)
                cel__wait_finish(call->wait, 0);
        else if (call->sending)
                cel__interrupt_raise(call->sending);
}

/* --- Failures --------------------------------------------------------------------------------- */

#define BUILTINS "builtins"

/* A remote error, as a ctx keeps it. */
typedef struct remote {
        cel__error_detail detail;
        cel_remote_error error;
        json_t *json; /* owned; what `error` points to is in it */
} remote;

static void remote_free(cel__error_detail *detail)
{
        remote *r = cel__container(detail, remote, detail);

        json_decref(r->json);
        free(r);
}

/* Read a failure as it was sent.
 * Owns:   *ret_detail is a reference of yours.
 * Errors: CEL_EDECODE, with a sentence in `why`; CEL_ENOMEM. */
static int remote_read(const char *text, size_t n, cel__error_detail **ret_detail, char *why,
                       size_t why_bytes)
{
        remote *made = calloc(1, sizeof(*made));

        if (!made)
                return CEL_ENOMEM;
        int r = cel__failure_decode(text, n, &made->error, &made->json, why, why_bytes);
        if (r < 0) {
                free(made);
                return r;
        }
        if (strcmp(made->error.module, "exceptions") == 0) /* as Python 2 calls them */
                made->error.module = BUILTINS;
        made->detail.refs = 1;
        made->detail.free = remote_free;
        *ret_detail = &made->detail;
        return 0;
}

/* Record CEL_EREMOTE with this detail, which nobody else has and which is taken, in the ctx. `allowed_modules` ends with NULL, or is
 * NULL. */
static void remote_fail(cel_ctx *ctx, cel__error_detail *detail, const char *const *allowed_modules)
{
        remote *r = cel__container(detail, remote, detail);

        r->error.allowed = strcmp(r->error.module, BUILTINS) == 0;
        for (const char *const *m = allowed_modules; m && *m; m++)
                r->error.allowed |= strcmp(r->error.module, *m) == 0;
        cel_fail(ctx, CEL_EREMOTE, "%s: %s", r->error.class_name, r->error.message);
        cel__ctx_set_error_detail(ctx, CEL_EREMOTE, detail);
}

const cel_remote_error *cel_remote_error_of(const cel_ctx *ctx)
{
        cel__error_detail *detail = cel__ctx_error_detail(ctx, CEL_EREMOTE);

        return detail ? &cel__container(detail, remote, detail)->error : NULL;
}

/* --- Replies ---------------------------------------------------------------------------------- */

/* The ids are ours, and random: any part of them is a hash. */
static cel__list *bucket_of(callers *c, const char *msg_id)
{
        uint64_t bits;

        memcpy(&bits, msg_id, sizeof(bits));
        return cel__table_at(c->calls, cel__hash_word(bits, 0));
}

static pending_call *find_call_locked(callers *c, const char *msg_id)
{
        if (strlen(msg_id) != CEL__UUID_BYTES - 1)
                return NULL;
        cel__list_for_each (node, bucket_of(c, msg_id)) {
                pending_call *found = cel__container(node, pending_call, node);

                if (strcmp(found->msg_id, msg_id) == 0)
                        return found;
        }
        return NULL;
}

/* The outcome of a reply, for its call. */
typedef struct outcome {
        int status;
        json_t *result;            /* owned */
        cel__error_detail *detail; /* a reference */
        char *text;                /* owned; the whole reply; NULL: it is none, or memory is out */
        bool is_reply;
        char why[256];
} outcome;

/* Give the outcome to whoever waits for it, who takes what it owns then. */
static void hand_over(callers *c, const char *msg_id, outcome *o)
{
        pthread_mutex_lock(&c->mutex);
        pending_call *call = find_call_locked(c, msg_id);
        if (call && !call->done) {
                if (call->as_text && o->is_reply) { /* whatever the reply says, the call has its text */
                        call->text = CEL_TAKE(o->text);
                        o->status = call->text ? 0 : CEL_ENOMEM;
                }
                call->result = CEL_TAKE(o->result);
                call->detail = CEL_TAKE(o->detail);
                memcpy(call->why, o->why, sizeof(call->why));
                finish_call_locked(call, o->status);
        } else {
                c->counts.replies_late++;
        }
        pthread_mutex_unlock(&c->mutex);
}

/* The method is still at work: whoever waits begins anew. */
static void hand_sign_of_life(callers *c, const char *msg_id)
{
        pthread_mutex_lock(&c->mutex);
        pending_call *call = find_call_locked(c, msg_id);
        if (call)
                call->signs++;
        if (call && call->wait)
                cel__wait_finish(call->wait, 0);
        pthread_mutex_unlock(&c->mutex);
}

static void note_invalid_reply(callers *c, const char *why)
{
        c->counts.replies_invalid++;
        cel_error(NULL, "RPC-REPLY-INVALID", "queue %s: a message is not a reply: %s", callers_reply_queue(c),
                  why);
}

/* `result` is the caller's alone, on whatever thread that is. Takes it, and `text`, which may be NULL. */
static void take_reply(callers *c, const cel__reply *reply, json_t *result, char *text)
{
        outcome o = {.result = result, .text = text, .is_reply = true};

        if (reply->failure) { /* nested text may be wrong, too; the caller is told, and not left waiting */
                int r = remote_read(reply->failure, reply->failure_bytes, &o.detail, o.why, sizeof(o.why));

                o.status = r < 0 ? r : CEL_EREMOTE;
                if (r == CEL_EDECODE)
                        note_invalid_reply(c, o.why);
        }
        if (reply->ending)
                hand_over(c, reply->msg_id, &o);
        else
                hand_sign_of_life(c, reply->msg_id);
        json_decref(o.result);
        free(o.text);
        cel__error_detail_unref(o.detail);
}

/* Read a reply and hand it over. A message that is none, but says whom it was for, is that call's failure. */
static int open_reply(callers *c, const void *body, size_t n, char *why, size_t why_bytes)
{
        outcome o = {0};
        cel__envelope envelope;
        cel__reply reply;
        json_t *result;
        int r = cel__reply_open(body, n, &envelope, &reply, &result, why, why_bytes);
        bool is_message = reply.msg_id;

        if (r >= 0) {
                cel__envelope_keep_text(&envelope);
                take_reply(c, &reply, result, CEL_TAKE(envelope.unescaped));
        } else if (is_message) {
                note_invalid_reply(c, why);
                o.status = r;
                snprintf(o.why, sizeof(o.why), "%s", why);
                if (*reply.msg_id)
                        hand_over(c, reply.msg_id, &o);
        }
        cel__envelope_fini(&envelope);
        return is_message ? 0 : r;
}

static void on_reply(void *arg, const cel__delivery *arrived)
{
        callers *c = arg;
        cel__delivery delivery = *arrived;
        const void *body = NULL;
        char why[256] = "";
        cel__buf plain;
        size_t n = 0;

        c->arrived++;
        cel__plain_init(&plain, NULL);
        int r = delivery.message ? cel__body_plain(delivery.message, &plain, &body, &n, why, sizeof(why))
                                 : CEL_EDECODE;
        if (r >= 0)
                r = open_reply(c, body, n, why, sizeof(why));
        if (r < 0)
                note_invalid_reply(c, !delivery.message ? delivery.refused : *why ? why : cel_error_text(r));
        cel__buf_fini(&plain);
        c->driver->settle(&delivery, r >= 0 ? CEL_SETTLE_ACK : CEL_SETTLE_REJECT);
}

/* --- The reply queue -------------------------------------------------------------------------- */

/* Returns whether the queue was consumed. */
static bool leave_reply_queue(const callers *c, reply_queue *queue, bool lets_expire)
{
        void *subscription = atomic_exchange(&queue->subscription, NULL);

        if (!subscription)
                return false;
        if (!c->settings.transient_kept && !lets_expire)
                c->driver->delete_queue(subscription, queue->name);
        c->driver->unsubscribe(subscription);
        return true;
}

static void on_queue_lost(void *arg, const char *queue);

/* An errand: make a queue with a name of its own, and use it from then on. A queue that has a name already was tried before. */
static int open_reply_queue(cel_ctx *ctx, void *arg)
{
        enum { NAMES_MAX = 64 };
        callers *c = arg;
        reply_queue *next = c->before;
        cel_queue queue = {.name = next->name,
                           .durable = c->settings.transient_durable,
                           .expires_ms = c->settings.transient_expires_ms,
                           .arguments = c->settings.transient_arguments,
                           .as_it_is = true};
        cel__subscription_options options = {.queues = &queue,
                                             .queues_n = 1,
                                             .acks_may_wait = true, /* a reply that comes twice is dropped */
                                             .outlasts_stop = true,
                                             .if_unavailable = CEL__UNAVAILABLE_FAILS,
                                             .on_lost = on_queue_lost,
                                             .on_delivery = on_reply,
                                             .arg = c};
        void *subscription = NULL;
        int r = CEL_EAGAIN;

        /* With use_queue_manager, a new name can belong to an earlier process's queue on a lost node. */
        for (unsigned n = 0; r == CEL_EAGAIN && n < NAMES_MAX; n++) {
                r = *next->name && n == 0 ? 0
                                          : cel__driver_name_queue(ctx, c->driver, c->bus, "reply_",
                                                                   next->name, sizeof(next->name));
                if (r >= 0)
                        r = c->driver->subscribe(ctx, c->bus, &options, &subscription);
        }
        c->renews = false;
        if (r < 0)
                return r;
        if (c->closed) { /* while this waited */
                c->driver->unsubscribe(subscription);
                return CEL_ECLOSED;
        }
        next->subscription = subscription;
        c->is_lost = false;
        c->before = atomic_exchange(&c->now, next);
        return 0;
}

static void unref_callers(void *arg)
{
        callers_unref(arg);
}

/* `ret_task` as that of cel__errands_start(). */
static int start_errand(callers *c, cel_task_fn fn, cel_task **ret_task)
{
        int r = cel__errands_start(c->errands, fn, callers_ref(c), unref_callers, ret_task);

        if (r < 0)
                callers_unref(c);
        return r;
}

/* After a failure, the next call that misses its reply tries again. */
static void replace_lost_queue(callers *c)
{
        if (c->is_lost && !c->renews)
                c->renews = start_errand(c, open_reply_queue, NULL) >= 0;
}

/* Until there is another one, calls go on with the queue that is declared again. */
static void on_queue_lost(void *arg, const char *queue)
{
        callers *c = arg;

        c->is_lost |= strcmp(queue, c->now->name) == 0;
        if (leave_reply_queue(c, c->before, false))
                c->before->name[0] = '\0';
        replace_lost_queue(c);
}

/* An errand. */
static int doubt_reply_queue(cel_ctx *ctx, void *arg)
{
        callers *c = arg;

        (void)ctx;
        replace_lost_queue(c);
        if (c->now->subscription)
                c->driver->doubt(c->now->subscription);
        return 0;
}

static void doubt_locked(callers *c, cel_time now)
{
        if (c->closed || !c->driver->doubt || now.ns < cel_time_add_ms(c->doubted_at, DOUBT_MS_MIN).ns)
                return;
        c->doubted_at = now;
        start_errand(c, doubt_reply_queue,
                     NULL); /* if that fails, the next call that waits for long tries again */
}

/* An errand. */
static int report_missing_replies(cel_ctx *ctx, void *arg)
{
        const callers *c = arg;

        (void)ctx;
        c->driver->miss_replies(c->bus);
        return 0;
}

void callers_note_unanswered(callers *c, cel_time now)
{
        pthread_mutex_lock(&c->mutex);
        if (c->unanswered.n == 0 || c->unanswered.arrived != c->arrived) {
                c->unanswered.n = 0;
                c->unanswered.arrived = c->arrived;
                c->unanswered.since = now;
        }
        if (++c->unanswered.n >= UNANSWERED_MAX &&
            now.ns >= cel_time_add_ms(c->unanswered.since, UNANSWERED_MS_MIN).ns && c->driver->miss_replies &&
            start_errand(c, report_missing_replies, NULL) >= 0)
                c->unanswered.n = 0;
        pthread_mutex_unlock(&c->mutex);
}

static int fail_callers(cel_ctx *ctx, int r)
{
        return cel_fail(ctx, r, "%s", r == CEL_ECLOSED ? "the transport is closed" : cel_error_text(r));
}

int callers_await_replies(cel_ctx *ctx, callers *c)
{
        cel_task *task = NULL;
        bool failed;
        int r = 0;

        if (c->now->subscription)
                return 0;
        pthread_mutex_lock(&c->mutex);
        if (c->closed)
                r = CEL_ECLOSED;
        else if (c->replies && cel__errand_has_failed(c->replies)) /* and its callers had left */
                c->replies = cel_task_unref(c->replies);
        if (r >= 0 && !c->replies)
                r = start_errand(c, open_reply_queue, &c->replies);
        if (r >= 0)
                task = cel_task_ref(c->replies);
        pthread_mutex_unlock(&c->mutex);
        if (r < 0)
                return fail_callers(ctx, r);

        r = cel__errands_await(ctx, c->errands, cel_task_ref(task), &failed);
        pthread_mutex_lock(&c->mutex);
        if (failed && c->replies == task) /* the next call tries again */
                c->replies = cel_task_unref(c->replies);
        pthread_mutex_unlock(&c->mutex);
        cel_task_unref(task);
        return r;
}

/* --- One for each transport -------------------------------------------------------------------- */

/* The transport is being closed: nobody gets a reply any more. */
static void on_transport_close(cel__transport_part *part)
{
        callers *c = cel__container(part, callers, part);

        pthread_mutex_lock(&c->mutex);
        bool lets_expire = (c->may_get_late_reply || c->calls_n > 0) && c->settings.transient_expires_ms > 0;
        c->closed = true;
        for (size_t i = 0; i < CEL__TABLE_BUCKETS(c->calls); i++)
                cel__list_for_each (node, &c->calls[i])
                        finish_call_locked(cel__container(node, pending_call, node), CEL_ECLOSED);
        c->replies = cel_task_unref(c->replies);
        pthread_mutex_unlock(&c->mutex);
        leave_reply_queue(c, c->before, lets_expire);
        leave_reply_queue(c, c->now, lets_expire);
        callers_unref(c);
}

int callers_of(cel_transport *transport, callers **ret_callers)
{
        cel__transport_part *part = cel__transport_get_part(transport);

        if (!part) {
                callers *c = calloc(1, sizeof(*c));

                if (!c)
                        return CEL_ENOMEM;
                c->part.on_close = on_transport_close;
                c->driver = cel__transport_driver(transport);
                c->bus = cel__transport_bus(transport);
                c->errands = cel__errands_ref(cel__transport_errands(transport));
                c->refs = 1;
                c->settings = *cel__transport_settings(transport);
                c->now = &c->queues[0];
                c->before = &c->queues[1];
                pthread_mutex_init(&c->mutex, NULL);
                cel__table_init(c->calls);
                part = cel__transport_set_part(transport, &c->part);
                if (part != &c->part) /* another was quicker */
                        callers_unref(c);
        }
        *ret_callers = callers_ref(cel__container(part, callers, part));
        return 0;
}

/* --- Calls ------------------------------------------------------------------------------------ */

cel__errands *callers_errands(const callers *c)
{
        return c->errands;
}

int callers_expect(cel_ctx *ctx, callers *c, const char *const *allowed_modules, pending_call *call)
{
        int r = 0;

        memset(call, 0, sizeof(*call));
        call->allowed_modules = allowed_modules;
        cel__list_init(&call->node);
        cel__uuid_hex(call->msg_id);
        pthread_mutex_lock(&c->mutex);
        if (c->closed)
                r = CEL_ECLOSED;
        else if (c->calls_n == CALLS_MAX)
                r = CEL_EFULL;
        if (r >= 0) {
                c->calls_n++;
                cel__list_append(bucket_of(c, call->msg_id), &call->node);
                call->expected = true;
        }
        pthread_mutex_unlock(&c->mutex);
        if (r == CEL_EFULL)
                return cel_fail(ctx, r, "too many calls: %d are already waiting for replies (fixed limit)",
                                CALLS_MAX);
        return r < 0 ? fail_callers(ctx, r) : 0;
}

void callers_note_sending(callers *c, pending_call *call, cel__interrupt *sending)
{
        pthread_mutex_lock(&c->mutex);
        call->sending = sending;
        pthread_mutex_unlock(&c->mutex);
}

bool callers_is_done(callers *c, const pending_call *call)
{
        pthread_mutex_lock(&c->mutex);
        bool done = call->done;
        pthread_mutex_unlock(&c->mutex);
        return done;
}

/* Wait for the reply, a sign of life, or the end of the ctx's patience, with an eye on the reply queue. What comes while nobody waits, between
 * two times, counts too. With the mutex held on entry and exit; it is released meanwhile. */
static int await_watchfully_locked(cel_ctx *ctx, callers *c, pending_call *call)
{
        cel_time deadline = cel_ctx_deadline(ctx);

        for (int64_t ms = SILENCE_MS;; ms *= 2) {
                CEL_WITHIN_MS(ctx, ms);
                unsigned arrived = c->arrived, signs = call->signs;
                cel__wait wait;

                cel__wait_begin(&wait, ctx, "reply");
                call->wait = &wait;
                pthread_mutex_unlock(&c->mutex);
                int r = cel__wait_block(&wait);
                pthread_mutex_lock(&c->mutex);
                call->wait = NULL;
                if (call->done || call->signs != signs)
                        return 0;
                if (r != CEL_ETIMEDOUT || cel_ctx_now(ctx).ns >= deadline.ns)
                        return r;
                if (arrived == c->arrived)
                        doubt_locked(c, cel_ctx_now(ctx));
        }
}

static void leave_table_locked(callers *c, pending_call *call)
{
        cel__list_remove(&call->node);
        c->calls_n--;
        c->may_get_late_reply |= call->maybe_delivered && !call->done;
        call->expected = false;
}

int callers_await(cel_ctx *ctx, callers *c, pending_call *call, int64_t monitor_ms)
{
        int r = 0;

        pthread_mutex_lock(&c->mutex);
        while (!call->done && r >= 0) {
                CEL_WITHIN_MS(ctx, monitor_ms > 0 ? monitor_ms : INT64_MAX);

                r = await_watchfully_locked(ctx, c, call);
        }
        bool done = call->done;
        if (done) /* even if it came at the last moment */
                r = call->status;
        leave_table_locked(c, call);
        pthread_mutex_unlock(&c->mutex);
        if (r == CEL_EREMOTE)
                remote_fail(ctx, CEL_TAKE(call->detail), call->allowed_modules);
        else if (done && r < 0)
                cel_fail(ctx, r, "%s",
                         r == CEL_ECLOSED ? "the transport is closed"
                         : *call->why     ? call->why
                                          : cel_error_text(r));
        return r;
}

void callers_forget(callers *c, pending_call *call)
{
        if (call->expected) {
                pthread_mutex_lock(&c->mutex);
                leave_table_locked(c, call);
                pthread_mutex_unlock(&c->mutex);
        }
        json_decref(call->result);
        free(call->text);
        cel__error_detail_unref(call->detail);
}
