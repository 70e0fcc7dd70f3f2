/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/history_store.h"

#include <stdlib.h>

static bridge_stored_history *unlink_history(bridge_history_store *store, bridge_stored_history **at)
{
        bridge_stored_history *history = *at;

        *at = history->next;
        store->n--;
        return history;
}

void bridge_history_store_put(bridge_history_store *store, const bridge_stored_history *history)
{
        bridge_stored_history **at = &store->buckets[history->lane % BRIDGE_HISTORY_BUCKETS];
        bridge_stored_history *copy = malloc(sizeof(*copy));

        if (!copy)
                return;
        *copy = *history;
        copy->next = *at;
        *at = copy;
        store->n++;
        for (unsigned i = 0; *at && i < BRIDGE_HISTORY_BUCKET_MAX; i++)
                at = &(*at)->next;
        if (*at)
                free(unlink_history(store, at));
}

bridge_stored_history *bridge_history_store_take(bridge_history_store *store, uint64_t lane, cel_time now)
{
        bridge_stored_history **at = &store->buckets[lane % BRIDGE_HISTORY_BUCKETS];

        while (*at && (*at)->lane != lane)
                at = &(*at)->next;
        if (!*at)
                return NULL;
        bridge_stored_history *history = unlink_history(store, at);

        if (now.ns < history->expires.ns)
                return history;
        free(history);
        return NULL;
}

void bridge_history_store_fini(bridge_history_store *store)
{
        for (unsigned i = 0; i < BRIDGE_HISTORY_BUCKETS; i++)
                while (store->buckets[i])
                        free(unlink_history(store, &store->buckets[i]));
}
