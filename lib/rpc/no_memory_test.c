/* SPDX-License-Identifier: Apache-2.0 */
#include "failing_malloc.h"
#include "rpc_world.h"
#include "test.h"

enum { BUSY = 8 }; /* running handlers, which use up the loop's spare tasks */

TEST(after_any_failed_allocation_a_cast_is_handled_or_requeued)
{
        bool has_failed = true;

        for (int64_t allocation = 1; has_failed; allocation++) {
                world w;

                world_init(&w);
                world_start(&w);
                for (unsigned i = 0; i < BUSY; i++)
                        world_ask(&w, "slow", "");
                failing_malloc_begin(allocation);
                world_ask(&w, "add", "");
                has_failed = failing_malloc_end();
                CHECK_STR(w.bus.settled + BUSY, w.called > BUSY ? "a" : "q");
                CHECK(has_failed || w.called == BUSY + 1);
                world_open_gate(&w);
                world_fini(&w);
        }
}
