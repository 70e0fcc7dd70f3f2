/* SPDX-License-Identifier: Apache-2.0
 *
 * `divert`: reading the key, and the checks that involve the routes that consume the divert queues. */
#include "bridge/config/sections.h"

#include "bridge/config/uses.h"
#include "bridge/yaml/checks.h"

#include <stdlib.h>
#include <string.h>

void bridge_read_divert(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                        void *target)
{
        const bridge_schema_field key_field = {.key = field->key, .max = BRIDGE_TEMPLATE_BYTES_MAX};
        const bridge_schema_field queue_field = {.key = field->key, .check = bridge_check_queue};
        bridge_flow_config *flow = target;

        if (!bridge_check_map(d, field, node) || node->children_n == 0)
                return;
        flow->diversions = bridge_new(d, node->children_n, sizeof(*flow->diversions));
        for (const bridge_yaml_node *entry = node->first; entry && flow->diversions; entry = entry->next) {
                bridge_diversion *diversion = &flow->diversions[flow->diversions_n++];

                *diversion = (bridge_diversion){.line = entry->line, .column = entry->column};
                bridge_read_text(d, &key_field, entry->key, &diversion->key);
                diversion->key_bytes = strlen(entry->key->text);
                if (bridge_yaml_is_null(entry) || (entry->kind == BRIDGE_YAML_TEXT && !*entry->text))
                        bridge_report_node(d->report, entry->key,
                                           "\"divert\" names no queue for %s; write {ORDER_KEY: QUEUE}",
                                           bridge_quote_openly(entry->key->text).text);
                else
                        bridge_read_text(d, &queue_field, entry, &diversion->queue);
        }
}

/* --- The bridge's own queues ------------------------------------------------------------------ */

/* Add the route's dead-letter and response queues to `own`, by bridge_queue_at_broker(). */
static int add_own_queues(bridge_names *own, const bridge_route_config *route)
{
        const bridge_transport_config *transport = route->from.transport;
        char *queues[] = {route->dead_letter_queue, route->dead_letter_copy, route->from.response_queue};

        for (size_t i = 0; i < sizeof(queues) / sizeof(queues[0]); i++)
                for (size_t j = 0; queues[i] && j < transport->brokers_n; j++) {
                        void **place = bridge_names_at(
                                own, bridge_queue_at_broker(&transport->brokers[j], queues[i]).text);

                        if (!place)
                                return CEL_ENOMEM;
                        *place = queues[i];
                }
        return 0;
}

static void check_entries(bridge_decoder *d, const bridge_names *own, const char *park_prefix,
                          const bridge_route_config *route)
{
        const bridge_transport_config *transport = route->from.transport;

        for (size_t i = 0; i < route->flow.diversions_n; i++) {
                const bridge_diversion *diversion = &route->flow.diversions[i];
                bool is_own = strncmp(diversion->queue, park_prefix, strlen(park_prefix)) == 0;

                for (size_t j = 0; j < transport->brokers_n && !is_own; j++)
                        is_own = bridge_names_get(
                                own, bridge_queue_at_broker(&transport->brokers[j], diversion->queue).text);
                if (is_own)
                        bridge_report_at(
                                d->report, diversion->line, diversion->column,
                                "\"divert\" names %s, which is a dead-letter, delay, backlog or response queue of the bridge; choose another queue",
                                bridge_quote_openly(diversion->queue).text);
                if (!bridge_template_can_produce(route->flow.order_key, diversion->key))
                        bridge_warn_node(
                                d, &(bridge_yaml_node){.line = diversion->line},
                                "\"order_key\" never produces the \"divert\" key %s, so no event is diverted; copy the key from celadon top",
                                bridge_quote_openly(diversion->key).text);
        }
}

/* --- The routes that consume divert queues ---------------------------------------------------- */

/* A route in the depth-first search along the diversions. */
typedef struct vertex {
        const bridge_route_config *route;
        bridge_names *consumers; /* of vertex, by bridge_queue_at_broker() */
        struct vertex *parent;
        size_t edges_done; /* a route has one edge for each diversion at each broker */
        bool is_on_path;
} vertex;

static int add_consumer(const char *queue, void *arg)
{
        vertex *v = arg;
        const bridge_transport_config *transport = v->route->from.transport;

        for (size_t i = 0; i < transport->brokers_n; i++) {
                void **place = bridge_names_at(v->consumers,
                                               bridge_queue_at_broker(&transport->brokers[i], queue).text);

                if (!place)
                        return CEL_ENOMEM;
                *place = v;
        }
        return 0;
}

static bool has_match(const bridge_match_config *match)
{
        return match->event_types || match->publisher_ids || match->priorities || match->conditions_n > 0;
}

/* `consumer` is NULL if no route consumes the divert queue. */
static void warn_of_consumer(bridge_decoder *d, const bridge_route_config *route,
                             const bridge_diversion *diversion, const bridge_route_config *consumer)
{
        const bridge_yaml_node at = {.line = diversion->line, .column = diversion->column};
        bridge_quoted queue = bridge_quote_openly(diversion->queue);

        if (!consumer || consumer->flow.order == BRIDGE_ORDER_NONE)
                bridge_warn_node(d, &at,
                                 "no ordered route consumes the divert queue %s; consume that queue with "
                                 "\"order: queue\", in this bridge or in another",
                                 queue.text);
        else if (has_match(&consumer->match))
                bridge_warn_node(d, &at,
                                 "route \"%s\" delivers only the matching events of the divert queue %s; "
                                 "remove its \"match\"",
                                 consumer->name, queue.text);
        else if (bridge_source_kinds[route->from.kind].has_notifications !=
                 bridge_source_kinds[consumer->from.kind].has_notifications)
                bridge_warn_node(
                        d, &at,
                        "only one of the routes \"%s\" and \"%s\" consumes \"notifications\", so the "
                        "API gets another body for a diverted event; use one kind of source for both",
                        route->name, consumer->name);
}

/* Follow the next edge of `v`. Returns the vertex at which the search continues; NULL: the search has ended. */
static vertex *follow_diversion(bridge_decoder *d, vertex *v)
{
        const bridge_transport_config *transport = v->route->from.transport;

        v->is_on_path = v->edges_done < v->route->flow.diversions_n * transport->brokers_n;
        if (!v->is_on_path)
                return CEL_TAKE(v->parent);
        const bridge_diversion *diversion = &v->route->flow.diversions[v->edges_done / transport->brokers_n];
        const bridge_broker_config *broker = &transport->brokers[v->edges_done++ % transport->brokers_n];
        vertex *next = bridge_names_get(v->consumers, bridge_queue_at_broker(broker, diversion->queue).text);

        if (bridge_source_takes_from(&v->route->from, diversion->queue) || (next && next->is_on_path)) {
                bridge_report_at(d->report, diversion->line, diversion->column,
                                 "\"divert\" forms a loop: events in queue %s can return to route \"%s\"; "
                                 "choose another queue",
                                 bridge_quote_openly(diversion->queue).text, v->route->name);
                return v;
        }
        warn_of_consumer(d, v->route, diversion, next ? next->route : NULL);
        if (!next)
                return v;
        next->parent = v;
        return next;
}

void bridge_check_diversions(bridge_decoder *d, const bridge_config *config)
{
        bridge_names consumers = {0}, own = {0};
        size_t first = 0;

        while (first < config->routes_n && config->routes[first]->flow.diversions_n == 0)
                first++;
        if (first == config->routes_n)
                return;
        cel_auto_free vertex *vertices = calloc(config->routes_n, sizeof(*vertices));
        int r = vertices ? 0 : CEL_ENOMEM;

        for (size_t i = 0; i < config->routes_n && r >= 0; i++) {
                vertices[i] = (vertex){.route = config->routes[i], .consumers = &consumers};
                r = bridge_source_each_queue(&config->routes[i]->from, add_consumer, &vertices[i]);
                if (r >= 0)
                        r = add_own_queues(&own, config->routes[i]);
        }
        for (size_t i = first; i < config->routes_n && r >= 0; i++)
                check_entries(d, &own, bridge_park_name(&config->park, "").text, config->routes[i]);
        for (size_t i = first; i < config->routes_n && r >= 0; i++)
                for (vertex *v = &vertices[i]; v;)
                        v = follow_diversion(d, v);
        d->out_of_memory |= r < 0;
        bridge_names_fini(&consumers, NULL);
        bridge_names_fini(&own, NULL);
}
