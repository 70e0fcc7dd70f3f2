/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. What is always true, under the mutex, of waits that nobody has decided yet:
 *   a receiver waits  =>  the ring is empty and no sender waits
 *   a sender waits    =>  the ring is full and no receiver waits
 * but that one cel_select() may wait as both. An item moves when the wait of the other side is decided: a
 * receiver that timed out a moment before is passed over, so an item is never handed to somebody who has
 * left. */
#include "rt/channel.h"
#include "base/assert.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

enum { ITEM_BYTES_MAX = 4096, ITEMS_MAX = 1000000 };

int cel_channel_new(size_t item_bytes, size_t items_max, cel_channel **ret_channel)
{
        if (item_bytes == 0 || item_bytes > ITEM_BYTES_MAX || items_max > ITEMS_MAX)
                return CEL_EINVAL;
        cel_channel *channel = malloc(sizeof(*channel) + item_bytes * items_max);
        if (!channel)
                return CEL_ENOMEM;
        *channel = (cel_channel){.refs = 1, .item_bytes = item_bytes, .items_max = items_max};
        pthread_mutex_init(&channel->mutex, NULL);
        cel__list_init(&channel->senders);
        cel__list_init(&channel->receivers);
        *ret_channel = channel;
        return 0;
}

cel_channel *cel_channel_ref(cel_channel *channel)
{
        atomic_fetch_add_explicit(&channel->refs, 1, memory_order_relaxed);
        return channel;
}

cel_channel *cel_channel_unref(cel_channel *channel)
{
        if (!channel || atomic_fetch_sub(&channel->refs, 1) > 1)
                return NULL;
        if (!cel__list_empty(&channel->senders) || !cel__list_empty(&channel->receivers))
                cel__misuse(
                        "a channel was freed while a task or thread waited on it: each waiter must hold a reference");
        pthread_mutex_destroy(&channel->mutex);
        free(channel);
        return NULL;
}

static void *ring_slot(cel_channel *channel, size_t i)
{
        return channel->ring + (channel->first + i) % channel->items_max * channel->item_bytes;
}

static int send_locked(cel_channel *channel, const void *item)
{
        if (channel->closed)
                return CEL_ECLOSED;
        cel__waiter *receiver = cel__waiters_pick(&channel->receivers);
        if (receiver) {
                memcpy(receiver->item, item, channel->item_bytes);
                return 1;
        }
        if (channel->n == channel->items_max)
                return 0;
        memcpy(ring_slot(channel, channel->n++), item, channel->item_bytes);
        return 1;
}

static int receive_locked(cel_channel *channel, void *ret_item)
{
        cel__waiter *sender;

        if (channel->n == 0) { /* with items_max 0, senders wait although the ring is "empty" */
                sender = cel__waiters_pick(&channel->senders);
                if (!sender)
                        return channel->closed ? CEL_ECLOSED : 0;
                memcpy(ret_item, sender->item, channel->item_bytes);
                return 1;
        }
        memcpy(ret_item, ring_slot(channel, 0), channel->item_bytes);
        channel->first = (channel->first + 1) % channel->items_max;
        channel->n--;
        sender = cel__waiters_pick(&channel->senders);
        if (sender)
                memcpy(ring_slot(channel, channel->n++), sender->item, channel->item_bytes);
        return 1;
}

/* Wait in `list`, with the mutex held; it is released. */
static int wait_in(cel_ctx *ctx, cel_channel *channel, cel__list *list, void *item, const char *where)
{
        cel__waiter waiter = {.item = item};
        int r = cel__waiters_wait(list, &waiter, ctx, &channel->mutex, where);

        return r < 0 ? r : waiter.status;
}

int cel_channel_send(cel_ctx *ctx, cel_channel *channel, const void *item)
{
        int begun = cel__ctx_begin(ctx, "channel send");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&channel->mutex);
        int r = send_locked(channel, item);
        if (r != 0) {
                pthread_mutex_unlock(&channel->mutex);
                return r < 0 ? cel__ctx_bare(ctx, r) : 0;
        }
        return wait_in(ctx, channel, &channel->senders, (void *)(uintptr_t)item, "channel send");
}

int cel_channel_receive(cel_ctx *ctx, cel_channel *channel, void *ret_item)
{
        int begun = cel__ctx_begin(ctx, "channel receive");
        if (begun < 0)
                return begun;
        pthread_mutex_lock(&channel->mutex);
        int r = receive_locked(channel, ret_item);
        if (r != 0) {
                pthread_mutex_unlock(&channel->mutex);
                return r < 0 ? cel__ctx_bare(ctx, r) : 0;
        }
        return wait_in(ctx, channel, &channel->receivers, ret_item, "channel receive");
}

int cel_channel_try_send(cel_channel *channel, const void *item)
{
        pthread_mutex_lock(&channel->mutex);
        int r = send_locked(channel, item);
        pthread_mutex_unlock(&channel->mutex);
        return r < 0 ? r : r == 0 ? CEL_EAGAIN : 0;
}

int cel_channel_try_receive(cel_channel *channel, void *ret_item)
{
        pthread_mutex_lock(&channel->mutex);
        int r = receive_locked(channel, ret_item);
        pthread_mutex_unlock(&channel->mutex);
        return r < 0 ? r : r == 0 ? CEL_EAGAIN : 0;
}

void cel_channel_close(cel_channel *channel)
{
        pthread_mutex_lock(&channel->mutex);
        channel->closed = true;
        cel__waiters_wake(&channel->senders, CEL_ECLOSED);
        cel__waiters_wake(&channel->receivers, CEL_ECLOSED);
        pthread_mutex_unlock(&channel->mutex);
}

size_t cel_channel_items(cel_channel *channel)
{
        pthread_mutex_lock(&channel->mutex);
        size_t n = channel->n;
        pthread_mutex_unlock(&channel->mutex);
        return n;
}

/* --- Select ----------------------------------------------------------------------------------- */

/* Design notes. A select that must wait stands in the list of every channel it names, with one wait: whoever
 * picks it there decides the wait with that case's index, and all others find it decided and pass on. So
 * exactly one case happens, and it happens in the hands of the peer.
 *
 * Looking at all channels and standing in all lists is one step: it holds the locks of all channels, taken in
 * the order of their addresses. That is why a select never has to decide its own wait and a peer's at the same
 * time, which two selects that face each other could only try, fail and try again. */

/* The channels of a select, each once, by address. */
typedef struct lock_set {
        cel_channel *channels[CEL_SELECT_MAX]; /* borrowed */
        unsigned n;
} lock_set;

static void lock_set_add(lock_set *set, cel_channel *channel)
{
        unsigned place = set->n;

        while (place > 0 && (uintptr_t)set->channels[place - 1] > (uintptr_t)channel)
                place--;
        if (place > 0 && set->channels[place - 1] == channel)
                return;
        for (unsigned i = set->n++; i > place; i--)
                set->channels[i] = set->channels[i - 1];
        set->channels[place] = channel;
}

static void lock_all(cel_select_case cases[], unsigned n, lock_set *ret_set)
{
        ret_set->n = 0;
        for (unsigned i = 0; i < n; i++)
                if (cases[i].channel)
                        lock_set_add(ret_set, cases[i].channel);
        for (unsigned i = 0; i < ret_set->n; i++)
                pthread_mutex_lock(&ret_set->channels[i]->mutex);
}

static void unlock_all(lock_set *set)
{
        for (unsigned i = 0; i < set->n; i++)
                pthread_mutex_unlock(&set->channels[i]->mutex);
}

/* The mistake in these cases, or NULL. */
static const char *complaint(const cel_select_case cases[], unsigned n)
{
        bool any = false;

        if (n > CEL_SELECT_MAX)
                return "there are too many cases (fixed limit)";
        for (unsigned i = 0; i < n; i++) {
                if (!cases[i].channel)
                        continue;
                if (!cases[i].send_item == !cases[i].ret_item)
                        return "a case must either send or receive";
                any = true;
        }
        return any ? NULL : "no case has a channel";
}

/* Do the case if that needs no waiting; its channel is locked. */
static bool try_case_locked(cel_select_case *c)
{
        int r = c->send_item ? send_locked(c->channel, c->send_item)
                             : receive_locked(c->channel, c->ret_item);

        if (r == 0)
                return false;
        c->status = r < 0 ? r : 0;
        return true;
}

/* With all channels locked: do the first case that needs no waiting, or stand in line for all. Returns its
 * index, or CEL_EAGAIN. */
static int try_or_enlist_locked(cel_select_case cases[], unsigned n, cel__waiter waiters[], cel__wait *wait)
{
        for (unsigned i = 0; i < n; i++)
                if (cases[i].channel && try_case_locked(&cases[i]))
                        return (int)i;
        for (unsigned i = 0; i < n; i++) {
                cel_select_case *c = &cases[i];

                if (!c->channel)
                        continue;
                waiters[i] =
                        (cel__waiter){.wait = wait,
                                      .index = (int)i,
                                      .item = c->send_item ? (void *)(uintptr_t)c->send_item : c->ret_item};
                cel__list_append(c->send_item ? &c->channel->senders : &c->channel->receivers,
                                 &waiters[i].node);
        }
        return CEL_EAGAIN;
}

static void leave(const cel_select_case *c, cel__waiter *waiter)
{
        pthread_mutex_lock(&c->channel->mutex);
        cel__list_remove(&waiter->node);
        pthread_mutex_unlock(&c->channel->mutex);
}

int cel_try_select(cel_select_case cases[], unsigned n)
{
        if (complaint(cases, n))
                return CEL_EINVAL;
        for (unsigned i = 0; i < n; i++) {
                if (!cases[i].channel)
                        continue;
                pthread_mutex_lock(&cases[i].channel->mutex);
                bool happened = try_case_locked(&cases[i]);
                pthread_mutex_unlock(&cases[i].channel->mutex);
                if (happened)
                        return (int)i;
        }
        return CEL_EAGAIN;
}

int cel_select(cel_ctx *ctx, cel_select_case cases[], unsigned n)
{
        cel__waiter waiters[CEL_SELECT_MAX];
        cel__wait wait;
        lock_set set;
        const char *wrong = complaint(cases, n);

        if (wrong)
                return cel_fail(ctx, CEL_EINVAL, "cel_select() takes 1 to %d cases, and %s", CEL_SELECT_MAX,
                                wrong);
        int begun = cel__ctx_begin(ctx, "select");
        if (begun < 0)
                return begun;
        int r = cel_try_select(cases, n);
        if (r != CEL_EAGAIN)
                return r;

        cel__wait_begin(&wait, ctx, "select");
        lock_all(cases, n, &set);
        r = try_or_enlist_locked(cases, n, waiters, &wait);
        unlock_all(&set);
        if (r != CEL_EAGAIN)
                return r;
        r = cel__wait_block(&wait);
        for (unsigned i = 0; i < n; i++)
                if (cases[i].channel)
                        leave(&cases[i], &waiters[i]);
        if (r >= 0)
                cases[r].status = waiters[r].status;
        return r;
}
