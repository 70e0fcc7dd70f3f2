/* SPDX-License-Identifier: Apache-2.0
 *
 * The inside of a cel_memory_limit. All users of a limit are on one loop. A limit that is NULL allows everything.
 *
 * Design notes. Listeners and RPC servers draw on one pool. The pool is the limit without a reserve, which fits one message of the largest size.
 * Only a user's first message may take the reserve. A user also leaves a ninth as much free as it holds, so one user cannot take the whole pool.
 *
 * A handler of the public API is charged up to 85 times its body, so handlers and waiting bodies also leave memory for each other, and all messages
 * leave memory for responses. The bridge's handlers are charged what they hold, and its responses share the reserve. Otherwise a route could not use
 * half of the limit. */
#ifndef CEL_BASE_MEMORY_LIMIT_H
#define CEL_BASE_MEMORY_LIMIT_H

#include "base/list.h"

#include <celadon/clock.h>
#include <celadon/memory_limit.h>
#include <stdbool.h>

enum { CEL__HANDLER_BYTES = 16 * 1024 }; /* a stack and a request, whatever the message */
enum { CEL__TASK_BYTES = 12 * 1024 };    /* of these, the handler's stack and state */

typedef enum cel__memory_use {
        CEL__MEMORY_WAITING, /* messages that have come: their bodies */
        CEL__MEMORY_HANDLED, /* messages, and all that is made of them */
        CEL__MEMORY_RESPONSES,
        CEL__MEMORY_SPARE, /* what can be given up: it has the room that messages leave */
        CEL__MEMORY_USES_N,
} cel__memory_use;

/* Who wants to know when something becomes free: once for each time that it was refused. */
typedef struct cel__memory_waiter {
        cel__list node;                                     /* in limit->waiting while it waits */
        void (*on_free)(struct cel__memory_waiter *waiter); /* must not take or free anything at once */
} cel__memory_waiter;

/* What one response holds of it. */
typedef struct cel__memory_share {
        cel_memory_limit *limit; /* borrowed */
        size_t bytes;
} cel__memory_share;

/* Something that is kept for later, and can be given up at any time. */
typedef struct cel__memory_spare {
        cel__list node; /* in limit->spares while it is kept */
        size_t bytes;
        void (*on_give_up)(struct cel__memory_spare *spare); /* free it soon, unless it is needed by then */
} cel__memory_spare;

struct cel_memory_limit {
        size_t bytes_max, bytes[CEL__MEMORY_USES_N];
        uint64_t given_back;
        uint64_t told;     /* of those */
        cel_time quiet;    /* until then, no more is told */
        cel__list waiting; /* of cel__memory_waiter.node */
        cel__list spares;  /* of cel__memory_spare.node; the one that was kept first is given up first */
        /* The one that may grow although the others have all of their part; NULL: none does. */
        const cel__memory_share *beyond;
        const cel__memory_waiter *starved; /* a waiting user that holds nothing; NULL: none */
        size_t wanted;                     /* the free memory that `starved` needs */
        bool is_measured;                  /* listeners have a measure_handler; see the design notes */
        size_t untrimmed;                  /* bytes that were charged since the last malloc_trim() */
};

void cel__memory_waiter_init(cel__memory_waiter *waiter, void (*on_free)(cel__memory_waiter *waiter));
void cel__memory_waiter_fini(cel__memory_waiter *waiter);

/* --- Messages --------------------------------------------------------------------------------- */

/* What one takes while it is handled: with a body of `n` bytes when decompressed, and nothing parsed. */
size_t cel__memory_for_message(size_t n);

/* The most that one may take. */
size_t cel__memory_message_max(const cel_memory_limit *limit);

/* May a user that holds `own` bytes raise a message's charge from `charged` to `bytes`? If not, `waiter` is told when memory is freed, and must
 * then call cel__memory_stop_waiting(). `waiter` may be NULL. */
bool cel__memory_may_grow(cel_memory_limit *limit, cel__memory_use use, size_t own, size_t charged,
                          size_t bytes, cel__memory_waiter *waiter);

/* Could the only user of a measured limit of `bytes_max` handle `count` messages that are charged `each` bytes? */
bool cel__memory_fits(size_t bytes_max, size_t count, size_t each);

/* Other users need not leave memory to `waiter` any more. */
void cel__memory_stop_waiting(cel_memory_limit *limit, cel__memory_waiter *waiter);

/* A message is not kept. Tells so, every ten seconds at most. */
void cel__memory_note_full(cel_memory_limit *limit, cel_time now);

/* So many more bytes are held, or fewer. */
void cel__memory_hold(cel_memory_limit *limit, cel__memory_use use, size_t more, size_t fewer);

/* --- Responses -------------------------------------------------------------------------------- */

/* May it hold `bytes` from now on, which is more than before? If not, `waiter` is told. One at a time always may, so that
 * those that have begun come to an end. */
bool cel__memory_share_grow(cel__memory_share *share, size_t bytes, cel__memory_waiter *waiter);
void cel__memory_share_fini(cel__memory_share *share);

/* --- Spares ----------------------------------------------------------------------------------- */

void cel__memory_spare_init(cel__memory_spare *spare, void (*on_give_up)(cel__memory_spare *spare));

/* Keep its `bytes` for as long as messages leave room: that may be over at once. */
void cel__memory_keep(cel_memory_limit *limit, cel__memory_spare *spare, size_t bytes);

/* It is needed, or gone. Fine if it is not kept. */
void cel__memory_unkeep(cel_memory_limit *limit, cel__memory_spare *spare);

#endif
