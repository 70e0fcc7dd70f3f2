/* SPDX-License-Identifier: Apache-2.0 */
#include "failing_malloc.h"
#include "rpc_world.h"
#include "test.h"

TEST(after_any_failed_allocation_a_cast_is_handled_or_requeued)
{
        bool has_failed = true;

        for (int64_t allocation = 1; has_failed; allocation++) {
                world w;

                world_init(&w);
                world_start(&w);
                failing_malloc_begin(allocation);
                world_ask(&w, "add", "");
                has_failed = failing_malloc_end();
                CHECK_STR(w.bus.settled, w.called > 0 ? "a" : "q");
                CHECK(has_failed || w.called == 1);
                world_fini(&w);
        }
}
