/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/check_change.h"

#include "bridge/route/prefetch.h"
#include "bridge/text/names.h"

#include <stdio.h>
#include <stdlib.h>

typedef struct comparison {
        bridge_names old_counts;   /* owned; by queue, because the order survives a renamed route */
        bridge_findings *findings; /* borrowed */
} comparison;

typedef struct queue_key {
        char text[BRIDGE_FINDING_BYTES];
} queue_key;

/* The key has the broker's name, because the change may edit the broker's URL. The name "*" stands for any broker. */
static queue_key make_key(const char *broker, const bridge_ordered_queue *queue)
{
        queue_key key;

        snprintf(key.text, sizeof(key.text), "%s %s", broker, queue->name);
        return key;
}

static int store_count(comparison *c, const char *broker, const bridge_ordered_queue *queue)
{
        void **count = bridge_names_at(&c->old_counts, make_key(broker, queue).text);

        if (count && !*count)
                *count = malloc(sizeof(unsigned));
        if (!count || !*count)
                return CEL_ENOMEM;
        *(unsigned *)*count = queue->prefetch;
        return 0;
}

static int remember_count(const bridge_ordered_queue *queue, void *arg)
{
        int r = store_count(arg, queue->broker->name, queue);

        return r < 0 ? r : store_count(arg, "*", queue);
}

static int compare_count(const bridge_ordered_queue *queue, void *arg)
{
        comparison *c = arg;
        const unsigned *old_count =
                bridge_names_get(&c->old_counts, make_key(queue->broker->name, queue).text);

        if (!old_count) /* the change may have renamed the broker */
                old_count = bridge_names_get(&c->old_counts, make_key("*", queue).text);
        if (old_count && *old_count != queue->prefetch)
                bridge_find(
                        c->findings, BRIDGE_WRONG,
                        "route \"%s\": the prefetch count of queue \"%s\" changes from %u to %u, which can reorder the waiting events "
                        "of a quorum queue: install this file only while the queue is empty, or follow "
                        "\"Changing the prefetch count\" in the manual (operations/scaling.md)",
                        queue->route->name, queue->name, *old_count, queue->prefetch);
        return 0;
}

void bridge_check_change(const bridge_config *old, const bridge_config *config, bridge_findings *findings)
{
        comparison c = {.findings = findings};

        if (bridge_each_ordered_queue(old, remember_count, &c) < 0 ||
            bridge_each_ordered_queue(config, compare_count, &c) < 0)
                bridge_find(findings, BRIDGE_WRONG, "cannot compare the prefetch counts: out of memory");
        bridge_names_fini(&c.old_counts, free);
}
