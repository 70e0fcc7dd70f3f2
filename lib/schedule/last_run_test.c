/* SPDX-License-Identifier: Apache-2.0 */
#include "schedule/last_run.h"
#include "test.h"

#include <string.h>

enum { SLOT_S_MAX = 100 };

static bool replaces(const char *run, const char *known)
{
        json_auto_t *a = json_loads(run, 0, NULL), *b = json_loads(known, 0, NULL);

        return cel__run_replaces(a, b, SLOT_S_MAX);
}

TEST(the_later_slot_wins_and_then_the_later_run)
{
        CHECK(replaces("{\"slot\":5,\"ended_ms\":1}", ""));
        CHECK(replaces("{\"slot\":6,\"ended_ms\":1}", "{\"slot\":5,\"ended_ms\":2}"));
        CHECK(!replaces("{\"slot\":4,\"ended_ms\":3}", "{\"slot\":5,\"ended_ms\":2}"));
        CHECK(replaces("{\"slot\":5,\"ended_ms\":3}", "{\"slot\":5,\"ended_ms\":2}"));
        CHECK(!replaces("{\"slot\":5,\"ended_ms\":2}", "{\"slot\":5,\"ended_ms\":2}"));
}

TEST(a_slot_in_the_future_hides_no_run)
{
        CHECK(!replaces("{\"slot\":101,\"ended_ms\":1}", ""));
        CHECK(replaces("{\"slot\":5,\"ended_ms\":1}", "{\"slot\":101,\"ended_ms\":2}"));
}

TEST(a_malformed_or_large_run_is_ignored)
{
        char large[10000] = "{\"slot\":5,\"ended_ms\":1,\"error\":\"";

        memset(large + strlen(large), 'x', 9000);
        CHECK(!replaces(strcat(large, "\"}"), ""));
        CHECK(!replaces("", "") && !replaces("[]", "") && !replaces("{\"slot\":\"5\",\"ended_ms\":1}", ""));
        CHECK(!replaces("{\"slot\":5,\"ended_ms\":9223372036854775807}", ""));
}
