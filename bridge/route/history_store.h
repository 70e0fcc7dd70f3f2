/* SPDX-License-Identifier: Apache-2.0
 *
 * The histories of ordered events between two deliveries. An ordered event is never republished, so no header can carry its history through a
 * consumer timeout, a reconnect or a reload.
 *
 * Design notes. Only the first event of an order key is ever sent, so each key of a queue has at most one history. The next event that is first in
 * that key consumes the history: the event inherits the history if it is a redelivery with the same content, and otherwise the history is dropped.
 * Meanwhile a standby bridge may have settled the event, and an equal event may be first now. So a history is kept only briefly unless the event
 * has an id and no equal event is known. */
#ifndef CELADON_BRIDGE_HISTORY_STORE_H
#define CELADON_BRIDGE_HISTORY_STORE_H

#include "bridge/verdict/attempts.h"

enum {
        BRIDGE_HISTORY_BUCKETS = 256,
        BRIDGE_HISTORY_BUCKET_MAX = 8, /* a further history replaces the bucket's oldest history */
        BRIDGE_HISTORY_MS_MAX = 24 * 60 * 60 * 1000,
        BRIDGE_HISTORY_AMBIGUOUS_MS_MAX = 30 * 1000,
};

/* How an event has held up its order key. */
typedef struct bridge_block_history {
        cel_time since;       /* when the first request was sent; 0: none was sent */
        int status;           /* of most of the event's responses; 0: no attempt got a response */
        unsigned status_lead; /* see bridge_order_note_status() */
        bool is_at_limit;     /* the event has reached order_block_max, and is retried without a limit */
        bool follows_skip;    /* an operator has skipped the previous event of the key */
} bridge_block_history;

typedef struct bridge_stored_history {
        struct bridge_stored_history *next; /* owned; stored earlier */
        uint64_t lane;                      /* hash of the route's name, the queue and the order key */
        uint64_t content;                   /* hash of the event */
        cel_time expires;
        cel_time not_before; /* the end of the event's backoff; 0: none */
        bridge_history attempts;
        bridge_block_history block;
} bridge_stored_history;

/* All zero is an empty store. */
typedef struct bridge_history_store {
        bridge_stored_history *buckets[BRIDGE_HISTORY_BUCKETS]; /* owned */
        unsigned n;
} bridge_history_store;

/* Store a copy. Without memory, the event's history starts again. */
void bridge_history_store_put(bridge_history_store *store, const bridge_stored_history *history);

/* Remove the lane's history. Returns NULL if there is none, or if it has expired.
 * Owns: free() the result. */
bridge_stored_history *bridge_history_store_take(bridge_history_store *store, uint64_t lane, cel_time now);

void bridge_history_store_fini(bridge_history_store *store);

#endif
