/* SPDX-License-Identifier: Apache-2.0
 *
 * Finds the source queues for which delayed messages may wait.
 *
 * Design notes. On the embedded broker, a delayed message waits in its destination's exit queue. On RabbitMQ, the message waits in step queues,
 * which all destinations share. So there the result means only that the destination has an exit queue, and that a step has messages.
 *
 * A publisher declares only the queues that it needs, and RabbitMQ logs an error for each passive declare of a missing queue. So the poll covers
 * only the destinations of this configuration's inbound routes, and rarely repeats the check of a missing queue. */
#include "bridge/admin/watch.h"

#include "base/delay_format.h"

#include <stdio.h>

enum {
        QUEUE_MS_MAX = 5 * 1000,

        /* How long a queue counts as missing, unless this bridge publishes to that queue. */
        EXIT_MISSING_MS = 30 * 1000,
        STEP_MISSING_MS = 5 * 60 * 1000,
};

typedef struct delay_poll {
        const bridge_broker *broker;
        json_t *missing; /* borrowed; see `missing_delay_queues` */
} delay_poll;

/* Returns the number of ready messages, or -1 if the queue has no count. `is_used`: this bridge has published to the queue. */
static int64_t count_messages(cel_ctx *ctx, const delay_poll *p, const char *queue, bool is_used,
                              int64_t missing_ms)
{
        const json_int_t now_ms = cel_ctx_now(ctx).ns / CEL_NS_PER_MS;
        char key[BRIDGE_BROKER_NAME_BYTES + 300];
        cel_queue_state state;

        snprintf(key, sizeof(key), "%s\n%s\n%d", p->broker->name, queue, is_used);
        if (now_ms < json_integer_value(json_object_get(p->missing, key)))
                return -1;
        CEL_WITHIN_MS(ctx, QUEUE_MS_MAX);
        int r = cel_transport_inspect_queue(ctx, p->broker->transport, queue, &state);

        if (r < 0 && p->broker->is_rabbit)
                json_object_set_new_nocheck(p->missing, key, json_integer(now_ms + missing_ms));
        return r < 0 ? -1 : (int64_t)state.messages;
}

/* The used steps come first, so that a busy bridge checks no missing step. */
static bool has_step_with_messages(cel_ctx *ctx, const delay_poll *p, uint32_t used_steps)
{
        for (int is_used = 1; is_used >= 0; is_used--)
                for (unsigned i = 0; i < DELAY_STEPS_N; i++)
                        if ((used_steps >> i & 1) == (unsigned)is_used &&
                            count_messages(ctx, p, cel__delay_steps[i].queue, is_used, STEP_MISSING_MS) > 0)
                                return true;
        return false;
}

/* Map each polled destination to whether this bridge has delayed a message for it. The result is a copy, because a reload can free the routes. */
static json_t *list_destinations(const bridge_watch *watch, const bridge_broker *broker,
                                 const bridge_backlog *backlog, uint32_t *ret_used_steps)
{
        json_t *destinations = json_object();

        *ret_used_steps = 0;
        for (size_t i = 0; i < bridge_entries_n(watch->entries); i++) {
                const bridge_entry *entry = bridge_entries_get(watch->entries, i);
                const char *queue = entry->config->queue;

                if (!bridge_entry_has_delay(entry->config) || !bridge_backlog_find(backlog, broker, queue))
                        continue;
                *ret_used_steps |= entry->tally->delay_steps;
                if (!json_is_true(json_object_get(destinations, queue)))
                        json_object_set_new_nocheck(destinations, queue,
                                                    json_boolean(entry->tally->delay_steps));
        }
        return destinations;
}

void bridge_poll_delayed_messages(cel_ctx *ctx, const bridge_watch *watch, const bridge_broker *broker,
                                  bridge_backlog *backlog)
{
        const delay_poll p = {.broker = broker, .missing = watch->missing_delay_queues};
        uint32_t used_steps;
        json_auto_t *destinations = list_destinations(watch, broker, backlog, &used_steps);
        bool has_checked_steps = !broker->is_rabbit, have_steps_messages = false;
        const char *queue;
        json_t *is_used;

        json_object_foreach (destinations, queue, is_used) {
                char exit_queue[256];

                snprintf(exit_queue, sizeof(exit_queue), DELAY_EXIT_PREFIX "%s", queue);
                const int64_t n = count_messages(ctx, &p, exit_queue, json_is_true(is_used), EXIT_MISSING_MS);

                if (n == 0 && !has_checked_steps) {
                        have_steps_messages = has_step_with_messages(ctx, &p, used_steps);
                        has_checked_steps = true;
                }
                const size_t at = (size_t)(bridge_backlog_find(backlog, broker, queue) - backlog->queues);

                backlog->queues[at].may_have_delayed = n > 0 || (n == 0 && have_steps_messages);
        }
}
