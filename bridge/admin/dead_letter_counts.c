/* SPDX-License-Identifier: Apache-2.0
 *
 * The dead letters that wait in queues, for /status.
 *
 * Only the dead letters of a strict route are a warning, because an operator may keep other dead letters for weeks. A strict route's queue gets
 * no command, because even a read can reorder that queue. */
#include "bridge/admin/watch.h"

#include "bridge/text/json.h"
#include "bridge/text/text.h"

#include <string.h>
#include <sys/param.h>

enum { QUEUES_NAMED = 3 };

/* The queues with dead letters, of the strict routes or of the other routes. */
typedef struct queue_group {
        const bridge_backlog_queue *longest[QUEUES_NAMED + 1]; /* borrowed; the longest queue first */
        size_t queues_n;
        uint64_t messages;
} queue_group;

static void add_to_group(queue_group *group, const bridge_backlog_queue *queue)
{
        size_t at = MIN(group->queues_n, QUEUES_NAMED + 1);

        for (; at > 0 && group->longest[at - 1]->state.messages < queue->state.messages; at--)
                if (at <= QUEUES_NAMED)
                        group->longest[at] = group->longest[at - 1];
        if (at <= QUEUES_NAMED)
                group->longest[at] = queue;
        group->queues_n++;
        group->messages += queue->state.messages;
}

/* Map the dead-letter queues of strict routes to the name of the first such route. Returns false if out of memory. */
static bool map_strict_routes(const bridge_fleet *fleet, bridge_names *routes)
{
        for (size_t i = fleet->routes_n; i-- > 0;) {
                const bridge_route_config *config = fleet->routes[i]->config;

                if (!config->flow.strict)
                        continue;
                void **route = bridge_names_at(routes, config->dead_letter_queue);
                if (!route)
                        return false;
                *route = config->name;
        }
        return true;
}

/* The last note counts the remaining queues. That count is never 1. */
static void add_strict_notes(const queue_group *group, const bridge_names *routes, json_t *notes)
{
        size_t named_n = group->queues_n > QUEUES_NAMED + 1 ? QUEUES_NAMED : group->queues_n;

        for (size_t i = 0; i < named_n; i++) {
                const char *queue = group->longest[i]->name, *route = bridge_names_get(routes, queue);
                unsigned long long count = group->longest[i]->state.messages;

                json_array_append_new(
                        notes,
                        bridge_json_printf(
                                "queue %s of the strict route %s has %llu dead letter%s: if more arrive, hold the senders before you "
                                "read or replay any (see \"Dead letters are growing\" in TROUBLESHOOTING.md)",
                                queue, route, count, count == 1 ? "" : "s"));
        }
        if (named_n < group->queues_n)
                json_array_append_new(notes,
                                      json_sprintf("%zu more queues of strict routes have dead letters",
                                                   group->queues_n - named_n));
}

/* `--route` would hide the other routes of a shared dead-letter queue. Without a flag, the command reads the queues of strict routes too. */
static json_t *summary_command(const bridge_fleet *fleet, const char *queue)
{
        bridge_text text = {.bytes_max = SIZE_MAX / 2};
        const char *route = NULL;
        bool has_strict = false;
        size_t routes_n = 0;

        for (size_t i = 0; i < fleet->routes_n; i++) {
                const bridge_route_config *config = fleet->routes[i]->config;

                has_strict |= config->flow.strict;
                if (strcmp(config->dead_letter_queue, queue) == 0 && routes_n++ == 0)
                        route = config->name;
        }
        if (!route) /* a reload has removed the route since the last poll */
                return NULL;
        bridge_text_puts(&text, "celadon bridge dead-letters summary CONFIG");
        if (routes_n == 1 || has_strict) {
                bridge_text_puts(&text, routes_n == 1 ? " --route " : " --queue ");
                bridge_text_put_shell(&text, routes_n == 1 ? route : queue);
        }
        json_t *command = text.error == 0 ? bridge_json_text(text.bytes) : NULL;
        bridge_text_fini(&text);
        return command;
}

/* An incomplete count is a minimum. A minimum of 0 would look like empty queues, and is omitted. */
static json_t *group_json(const bridge_fleet *fleet, const queue_group *group, bool is_complete)
{
        json_t *messages = is_complete || group->messages > 0 ? json_integer((json_int_t)group->messages)
                                                              : NULL;
        json_t *queues = json_array();

        for (size_t i = 0; i < group->queues_n && i < QUEUES_NAMED; i++) {
                const bridge_backlog_queue *queue = group->longest[i];

                json_array_append_new(queues, json_pack("{s:o, s:s*, s:I, s:o*}", "name",
                                                        bridge_json_text(queue->name), "broker",
                                                        *queue->broker ? queue->broker : NULL, "messages",
                                                        (json_int_t)queue->state.messages, "command",
                                                        summary_command(fleet, queue->name)));
        }
        return json_pack("{s:b, s:o*, s:I, s:o}", "complete", is_complete, "messages", messages,
                         "queues_count", (json_int_t)group->queues_n, "queues", queues);
}

json_t *bridge_watch_find_dead_letters(const bridge_watch *watch, json_t *notes, size_t *omitted_n)
{
        queue_group strict = {0}, others = {0};
        bridge_names strict_routes = {0};
        bool is_complete = watch->backlog.has_all_dead_letters ||
                           (watch->stage == BRIDGE_RUNNING && watch->fleet->routes_n == 0);
        bool is_mapped = map_strict_routes(watch->fleet, &strict_routes);

        for (size_t i = 0; is_mapped && i < watch->backlog.n; i++) {
                const bridge_backlog_queue *queue = &watch->backlog.queues[i];

                if (queue->state.messages > 0 && strcmp(queue->use, "dead_letter") == 0)
                        add_to_group(bridge_names_get(&strict_routes, queue->name) ? &strict : &others,
                                     queue);
        }
        add_strict_notes(&strict, &strict_routes, notes);
        *omitted_n += strict.queues_n - MIN(strict.queues_n, QUEUES_NAMED + 1);
        bridge_names_fini(&strict_routes, NULL);
        return is_mapped ? group_json(watch->fleet, &others, is_complete) : NULL;
}
