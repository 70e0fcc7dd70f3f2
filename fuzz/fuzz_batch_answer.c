/* SPDX-License-Identifier: Apache-2.0
 *
 * The response to a batch: each result is valid JSON inside the body, and goes to one event at most. A failure that the bridge finds by
 * itself has an error status, and a result inside the body. */
#include "fuzz.h"

#include "bridge/verdict/failures.h"
#include "bridge/verdict/said.h"

static void check_failures(const char *body, size_t n)
{
        static const char first[] = "{\"id\": \"a\", \"error\": {\"code\": 7}}", second[] = "{\"id\": \"b\"}";
        bridge_item items[] = {{.event = first, .event_bytes = sizeof(first) - 1},
                               {.event = second, .event_bytes = sizeof(second) - 1}};

        bridge_find_refusal(body, n, items);
        if (bridge_find_failures(200, body, n, false, items, 2) != BRIDGE_FAILURES_ASSIGNED)
                return;
        for (const bridge_item *item = items; item < items + 2; item++) {
                MUST(item->status == 0 || (item->status >= 400 && item->status <= 599));
                MUST(item->result.begin >= body && item->result.end <= body + n);
        }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        static const char *const ids[] = {"a", "b", "a", ""};
        cel__json body = bridge_body_json((const char *)data, n);
        const cel__json *taken[4];
        bridge_results results;

        check_failures((const char *)data, n);
        if (bridge_results_init(&results, &body, NULL, NULL) < 0)
                return 0;
        if (!bridge_results_are_known(&results, ids, 4))
                bridge_results_choose(&results, ids, 4, true);
        for (size_t i = 0; i < 4; i++) {
                taken[i] = bridge_results_take(&results, i, ids[i]);
                if (!taken[i])
                        continue;
                MUST(taken[i]->kind && taken[i]->begin > body.begin && taken[i]->end < body.end);
                for (size_t j = 0; j < i; j++)
                        MUST(taken[j] != taken[i]);
                bridge_said_in_json(taken[i]);
        }
        bridge_results_fini(&results);
        return 0;
}
