/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/history_store.h"

#include "test.h"

#include <stdlib.h>

static void put(bridge_history_store *store, uint64_t lane, unsigned attempts)
{
        bridge_history_store_put(
                store, &(bridge_stored_history){.lane = lane, .expires = {100}, .attempts.n = attempts});
}

/* The attempts of the lane's history; 0: there is no history. */
static unsigned take(bridge_history_store *store, uint64_t lane, int64_t now_ns)
{
        bridge_stored_history *history = bridge_history_store_take(store, lane, (cel_time){now_ns});
        unsigned n = history ? history->attempts.n : 0;

        free(history);
        return n;
}

TEST(a_history_is_taken_once_and_only_by_its_lane_before_it_expires)
{
        bridge_history_store store = {0};

        put(&store, 1, 7);
        put(&store, 2, 8);
        CHECK_INT(take(&store, 1 + BRIDGE_HISTORY_BUCKETS, 99), 0);
        CHECK_INT(take(&store, 1, 99), 7);
        CHECK_INT(take(&store, 1, 99), 0);
        CHECK_INT(take(&store, 2, 100), 0);
        CHECK_INT(store.n, 0);
}

TEST(a_full_store_drops_its_oldest_histories)
{
        enum { MAX = BRIDGE_HISTORY_BUCKETS * BRIDGE_HISTORY_BUCKET_MAX };
        bridge_history_store store = {0};

        for (unsigned lane = 0; lane < 2 * MAX; lane++)
                put(&store, lane, 1);
        CHECK_INT(store.n, MAX);
        CHECK_INT(take(&store, MAX - 1, 1), 0);
        CHECK_INT(take(&store, MAX, 1), 1);
        bridge_history_store_fini(&store);
        CHECK_INT(store.n, 0);
}
