/* SPDX-License-Identifier: Apache-2.0 */
#include "base/assert.h"
#include "rt/waiters.h"

#include <celadon/log.h>
#include <celadon/sync.h>
#include <stdlib.h>
#include <string.h>

/* --- Mutexes ---------------------------------------------------------------------------------- */

/* Design notes. Unlocking hands the mutex directly to the first waiter, so the mutex is never free while
 * it has waiters. The owner's name is copied, because an owner that forgot to unlock may no longer exist. */

struct cel_mutex {
        pthread_mutex_t mutex; /* guards the fields below */
        cel_ctx *owner;        /* borrowed; NULL: free */
        const char *owner_kind;
        char owner_name[CEL__NAME_BYTES];
        bool is_abandoned; /* the owner has ended, so another task's ctx can have the same address */
        cel__list
                owner_node; /* in owner->mutexes; only the owner, or the hand-over to a waiter, changes that list */
        cel__list waiters;
};

int cel_mutex_new(cel_mutex **ret_mutex)
{
        cel_mutex *mutex = calloc(1, sizeof(*mutex));

        if (!mutex)
                return CEL_ENOMEM;
        pthread_mutex_init(&mutex->mutex, NULL);
        cel__list_init(&mutex->owner_node);
        cel__list_init(&mutex->waiters);
        *ret_mutex = mutex;
        return 0;
}

cel_mutex *cel_mutex_free(cel_mutex *mutex)
{
        if (!mutex)
                return NULL;
        if (mutex->owner)
                cel__misuse("a mutex was freed while %s \"%s\" held it", mutex->owner_kind,
                            mutex->owner_name);
        cel_assert(cel__list_empty(&mutex->waiters));
        pthread_mutex_destroy(&mutex->mutex);
        free(mutex);
        return NULL;
}

static const char *kind_of(const cel_ctx *ctx)
{
        return ctx->loop ? "task" : "thread";
}

static void set_owner_locked(cel_mutex *mutex, cel_ctx *owner)
{
        mutex->owner = owner;
        mutex->is_abandoned = false;
        cel__list_remove(&mutex->owner_node);
        if (!owner)
                return;
        cel__list_append(&owner->mutexes, &mutex->owner_node);
        mutex->owner_kind = kind_of(owner);
        memcpy(mutex->owner_name, owner->name, sizeof(mutex->owner_name));
}

/* Take the mutex if it is free. Returns whether it was free. */
static bool seize_locked(cel_ctx *ctx, cel_mutex *mutex)
{
        if (mutex->owner == ctx && !mutex->is_abandoned)
                cel__misuse("%s \"%s\" locked a mutex that it holds already: it would wait for itself",
                            kind_of(ctx), ctx->name);
        if (mutex->owner)
                return false;
        set_owner_locked(mutex, ctx);
        return true;
}

int cel_mutex_lock(cel_ctx *ctx, cel_mutex *mutex)
{
        cel__waiter waiter = {0};

        int begun = cel__ctx_begin(ctx, "mutex");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&mutex->mutex);
        if (seize_locked(ctx, mutex)) {
                pthread_mutex_unlock(&mutex->mutex);
                return 0;
        }
        return cel__waiters_wait(&mutex->waiters, &waiter, ctx, &mutex->mutex, "mutex");
}

int cel_mutex_try_lock(cel_ctx *ctx, cel_mutex *mutex)
{
        int begun = cel__ctx_begin(ctx, "mutex");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&mutex->mutex);
        bool seized = seize_locked(ctx, mutex);
        pthread_mutex_unlock(&mutex->mutex);
        return seized ? 0 : CEL_EAGAIN;
}

void cel_mutex_unlock(cel_ctx *ctx, cel_mutex *mutex)
{
        pthread_mutex_lock(&mutex->mutex);
        if (!mutex->owner)
                cel__misuse("%s \"%s\" unlocked a mutex that nobody holds", kind_of(ctx), ctx->name);
        if (mutex->owner != ctx)
                cel__misuse("%s \"%s\" unlocked a mutex that %s \"%s\" holds", kind_of(ctx), ctx->name,
                            mutex->owner_kind, mutex->owner_name);
        cel__waiter *next = cel__waiters_pick(&mutex->waiters);
        set_owner_locked(mutex, next ? next->wait->ctx : NULL);
        pthread_mutex_unlock(&mutex->mutex);
}

void cel__mutexes_abandon(cel_ctx *ctx, const char *kind)
{
        if (cel__list_empty(&ctx->mutexes))
                return;
        cel__list_for_each (node, &ctx->mutexes) {
                cel_mutex *mutex = cel__container(node, cel_mutex, owner_node);

                pthread_mutex_lock(&mutex->mutex);
                cel__list_remove(node);
                mutex->is_abandoned = true;
                pthread_mutex_unlock(&mutex->mutex);
        }
        cel_error(
                ctx, "MUTEX-ABANDONED",
                "%s \"%s\" has ended while it holds a mutex, which stays locked: call cel_mutex_unlock() before every "
                "return, or use CEL_LOCKED()",
                kind, ctx->name);
}

/* --- Semaphores ------------------------------------------------------------------------------- */

/* Design notes. No permit is free while there are waiters: a released permit goes directly to the first
 * waiter. */

enum { PERMITS_MAX = 1000000 };

struct cel_semaphore {
        pthread_mutex_t mutex; /* guards the fields below */
        unsigned permits, permits_max;
        cel__list waiters;
};

int cel_semaphore_new(unsigned permits, unsigned permits_max, cel_semaphore **ret_semaphore)
{
        if (permits_max == 0 || permits_max > PERMITS_MAX || permits > permits_max)
                return CEL_EINVAL;
        cel_semaphore *semaphore = calloc(1, sizeof(*semaphore));
        if (!semaphore)
                return CEL_ENOMEM;
        semaphore->permits = permits;
        semaphore->permits_max = permits_max;
        pthread_mutex_init(&semaphore->mutex, NULL);
        cel__list_init(&semaphore->waiters);
        *ret_semaphore = semaphore;
        return 0;
}

cel_semaphore *cel_semaphore_free(cel_semaphore *semaphore)
{
        if (!semaphore)
                return NULL;
        if (!cel__list_empty(&semaphore->waiters))
                cel__misuse("a semaphore was freed while a task or thread waited for a permit");
        pthread_mutex_destroy(&semaphore->mutex);
        free(semaphore);
        return NULL;
}

static bool take_locked(cel_semaphore *semaphore)
{
        if (semaphore->permits == 0)
                return false;
        semaphore->permits--;
        return true;
}

int cel_semaphore_acquire(cel_ctx *ctx, cel_semaphore *semaphore)
{
        cel__waiter waiter = {0};

        int begun = cel__ctx_begin(ctx, "semaphore");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&semaphore->mutex);
        if (take_locked(semaphore)) {
                pthread_mutex_unlock(&semaphore->mutex);
                return 0;
        }
        return cel__waiters_wait(&semaphore->waiters, &waiter, ctx, &semaphore->mutex, "semaphore");
}

int cel_semaphore_try_acquire(cel_semaphore *semaphore)
{
        pthread_mutex_lock(&semaphore->mutex);
        bool taken = take_locked(semaphore);
        pthread_mutex_unlock(&semaphore->mutex);
        return taken ? 0 : CEL_EAGAIN;
}

int cel_semaphore_release(cel_semaphore *semaphore)
{
        int r = 0;

        pthread_mutex_lock(&semaphore->mutex);
        if (semaphore->permits == semaphore->permits_max)
                r = CEL_EFULL;
        else if (!cel__waiters_pick(&semaphore->waiters))
                semaphore->permits++;
        pthread_mutex_unlock(&semaphore->mutex);
        return r;
}

unsigned cel_semaphore_permits(cel_semaphore *semaphore)
{
        pthread_mutex_lock(&semaphore->mutex);
        unsigned permits = semaphore->permits;
        pthread_mutex_unlock(&semaphore->mutex);
        return permits;
}

/* --- Events ----------------------------------------------------------------------------------- */

struct cel_event {
        pthread_mutex_t mutex; /* guards the fields below */
        bool set;
        cel__list waiters; /* only while not set */
};

int cel_event_new(cel_event **ret_event)
{
        cel_event *event = calloc(1, sizeof(*event));

        if (!event)
                return CEL_ENOMEM;
        pthread_mutex_init(&event->mutex, NULL);
        cel__list_init(&event->waiters);
        *ret_event = event;
        return 0;
}

cel_event *cel_event_free(cel_event *event)
{
        if (!event)
                return NULL;
        if (!cel__list_empty(&event->waiters))
                cel__misuse("an event was freed while a task or thread waited for it");
        pthread_mutex_destroy(&event->mutex);
        free(event);
        return NULL;
}

void cel_event_set(cel_event *event)
{
        pthread_mutex_lock(&event->mutex);
        event->set = true;
        cel__waiters_wake(&event->waiters, 0);
        pthread_mutex_unlock(&event->mutex);
}

void cel_event_clear(cel_event *event)
{
        pthread_mutex_lock(&event->mutex);
        event->set = false;
        pthread_mutex_unlock(&event->mutex);
}

bool cel_event_is_set(cel_event *event)
{
        pthread_mutex_lock(&event->mutex);
        bool set = event->set;
        pthread_mutex_unlock(&event->mutex);
        return set;
}

int cel_event_wait(cel_ctx *ctx, cel_event *event)
{
        cel__waiter waiter = {0};

        int begun = cel__ctx_begin(ctx, "event");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&event->mutex);
        if (event->set) {
                pthread_mutex_unlock(&event->mutex);
                return 0;
        }
        return cel__waiters_wait(&event->waiters, &waiter, ctx, &event->mutex, "event");
}

/* --- Conditions ------------------------------------------------------------------------------- */

/* Design notes. A waiter joins the queue before it unlocks the mutex, so it cannot miss the signal for a
 * change made under the mutex. A signal skips waiters that are cancelled or have timed out, so no signal
 * is lost on a waiter that returns an error. */

struct cel_condition {
        pthread_mutex_t mutex; /* guards `waiters`; locked inside the user's mutex */
        cel__list waiters;
};

int cel_condition_new(cel_condition **ret_condition)
{
        cel_condition *condition = calloc(1, sizeof(*condition));

        if (!condition)
                return CEL_ENOMEM;
        pthread_mutex_init(&condition->mutex, NULL);
        cel__list_init(&condition->waiters);
        *ret_condition = condition;
        return 0;
}

cel_condition *cel_condition_free(cel_condition *condition)
{
        if (!condition)
                return NULL;
        if (!cel__list_empty(&condition->waiters))
                cel__misuse("a condition was freed while a task or thread waited for it");
        pthread_mutex_destroy(&condition->mutex);
        free(condition);
        return NULL;
}

int cel_condition_wait(cel_ctx *ctx, cel_condition *condition, cel_mutex *mutex)
{
        cel__wait wait;
        cel__waiter waiter = {.wait = &wait};

        int begun = cel__ctx_begin(ctx, "condition");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&condition->mutex);
        cel__wait_begin(&wait, ctx, "condition");
        cel__list_append(&condition->waiters, &waiter.node);
        pthread_mutex_unlock(&condition->mutex);
        cel_mutex_unlock(ctx, mutex);

        int r = cel__wait_block(&wait);

        pthread_mutex_lock(&condition->mutex);
        cel__list_remove(&waiter.node);
        pthread_mutex_unlock(&condition->mutex);
        ctx->shields++;
        int locked = cel_mutex_lock(ctx, mutex);
        ctx->shields--;
        cel_assert(locked == 0); /* shielded: neither time nor cancellation ends it */
        return r;
}

void cel_condition_signal(cel_condition *condition)
{
        pthread_mutex_lock(&condition->mutex);
        cel__waiters_pick(&condition->waiters);
        pthread_mutex_unlock(&condition->mutex);
}

void cel_condition_broadcast(cel_condition *condition)
{
        pthread_mutex_lock(&condition->mutex);
        cel__waiters_wake(&condition->waiters, 0);
        pthread_mutex_unlock(&condition->mutex);
}
