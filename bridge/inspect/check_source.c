/* SPDX-License-Identifier: Apache-2.0
 *
 * doctor's checks of a source queue in RabbitMQ: its consumers, its lifetime, its bindings and their exchanges. */
#include "bridge/inspect/look.h"
#include "bridge/inspect/queue_settings.h"
#include "bridge/inspect/traps.h"
#include "bridge/route/needs.h"
#include "bridge/route/source_checks.h"
#include "bridge/text/json.h"

#include <stdio.h>
#include <string.h>

#define NEEDS_MANAGEMENT "this check needs the management API (--management)"

static void name_active_consumer(const bridge_looking *l, const char *name, const json_t *queue)
{
        for (size_t i = 0; i < json_array_size(l->view.consumers); i++) {
                const json_t *consumer = json_array_get(l->view.consumers, i);
                const json_t *channel = json_object_get(consumer, "channel_details");

                if (strcmp(bridge_json_member(json_object_get(consumer, "queue"), "name"), name) != 0 ||
                    !json_is_true(json_object_get(consumer, "active")) ||
                    !*bridge_json_member(channel, "peer_host"))
                        continue;
                bridge_find(
                        l->findings, BRIDGE_FINE,
                        "queue \"%s\": the active consumer connects from host %s, port %lld; unacknowledged events there: %lld",
                        name, bridge_json_member(channel, "peer_host"),
                        (long long)json_integer_value(json_object_get(channel, "peer_port")),
                        (long long)json_integer_value(json_object_get(queue, "messages_unacknowledged")));
                return;
        }
        bridge_find(l->findings, BRIDGE_UNSEEN, "queue \"%s\": which consumer is active: %s", name,
                    l->view.queues ? "the management API does not report that yet" : NEEDS_MANAGEMENT);
}

static void judge_consumers(const bridge_looking *l, const bridge_queue_use *use, const json_t *queue,
                            unsigned consumers)
{
        bool is_single = bridge_has_single_active_consumer(queue);

        if (is_single && consumers > 0)
                name_active_consumer(l, use->name, queue);
        if (is_single || !use->ordered)
                return;
        if (!json_object_get(queue, "arguments"))
                bridge_find(
                        l->findings, BRIDGE_UNSEEN,
                        "route \"%s\": whether queue \"%s\" has a single active consumer, as ordering requires: " NEEDS_MANAGEMENT,
                        use->route->name, use->name);
        else if (consumers > 1)
                bridge_find(
                        l->findings, BRIDGE_WRONG,
                        "route \"%s\": queue \"%s\" has %u consumers and no single active consumer, so events are delivered out of order: stop the other consumers until the queue is declared again with x-single-active-consumer",
                        use->route->name, use->name, consumers);
        else
                bridge_find(
                        l->findings, BRIDGE_RISK,
                        "route \"%s\": queue \"%s\" has no single active consumer, so a second consumer that takes no turns would break the order: follow \"Adding a single active consumer\" in the manual (operations/rabbitmq.md)",
                        use->route->name, use->name);
}

/* An existing queue is used unchanged, so the configuration does not prove that the queue has the argument. The route's own check reports a
 * source that spells out single_active_consumer. */
static void judge_declaration(const bridge_looking *l, const bridge_queue_use *use, const json_t *queue)
{
        const bridge_declaration declaration = bridge_look_up_declaration(l, use->name);

        if (declaration.options.single_active_consumer && !use->route->from.single_active_consumer &&
            json_object_get(queue, "arguments") && !bridge_has_single_active_consumer(queue))
                bridge_find(
                        l->findings, BRIDGE_RISK,
                        "route \"%s\": queue \"%s\" has no single active consumer, so a second consumer that takes no turns would break the order; route \"%s\" does not change an existing queue: move to a new queue, as in the manual (operations/rabbitmq.md)",
                        use->route->name, use->name, declaration.route);
}

static void judge_lifetime(const bridge_looking *l, const bridge_queue_use *use, const json_t *queue)
{
        const bridge_source_config *from = &use->route->from;
        const json_t *auto_delete = json_object_get(queue, "auto_delete");

        if (auto_delete ? json_is_true(auto_delete) : from->auto_delete)
                bridge_find(
                        l->findings, BRIDGE_RISK,
                        "queue \"%s\": it is auto-delete, so RabbitMQ deletes it with its messages when the last bridge stops, restarts or reconnects: declare it without auto-delete",
                        use->name);
        else if (!auto_delete && json_is_false(json_object_get(queue, "durable")) &&
                 bridge_source_kinds[from->kind].is_foreign)
                bridge_find(
                        l->findings, BRIDGE_RISK,
                        "queue \"%s\": it is not durable and may be auto-delete, so a restart of the broker or the bridge can lose its messages: declare it durable and without auto-delete",
                        use->name);
}

void bridge_look_at_bindings(const bridge_looking *l)
{
        for (size_t i = 0; i < json_array_size(l->view.bindings); i++) {
                const json_t *binding = json_array_get(l->view.bindings, i);
                bridge_queue_use use = bridge_uses_find(&l->uses, bridge_json_member(binding, "destination"));

                /* Bindings to other exchanges, and bindings with arguments, are an operator's. */
                if (use.consumed && !use.spare && use.route->from.kind == BRIDGE_FROM_BINDING &&
                    strcmp(bridge_json_member(binding, "destination_type"), "queue") == 0 &&
                    strcmp(bridge_json_member(binding, "source"), use.route->from.exchange) == 0 &&
                    json_object_size(json_object_get(binding, "arguments")) == 0)
                        bridge_judge_binding(
                                l->findings, use.route, l->config->transport,
                                json_string_value(json_object_get(l->view.overview, "address_seen")),
                                use.route->from.exchange, bridge_json_member(binding, "routing_key"));
        }
}

static bool is_transient_exchange(const json_t *exchange)
{
        return json_is_false(json_object_get(exchange, "durable"));
}

bridge_exchange *bridge_look_up_exchange(bridge_looking *l, const char *name)
{
        bridge_exchange *exchange = bridge_exchange_hold(&l->exchanges, name);
        const json_t *reported = json_object_get(l->view.exchanges_named, name);
        const char *type = reported ? bridge_json_member(reported, "type")
                                    : bridge_builtin_exchange_type(name);

        if (exchange && type && l->is_rabbit) {
                exchange->facts.state = BRIDGE_EXCHANGE_EXISTS;
                exchange->facts.durability = is_transient_exchange(reported) ? BRIDGE_TRANSIENT
                                                                             : BRIDGE_DURABLE;
                snprintf(exchange->facts.type, sizeof(exchange->facts.type), "%s", type);
        }
        return exchange;
}

static void report_transient_exchange(const bridge_looking *l, const char *name)
{
        if (!bridge_is_version_at_least(l->view.version, 4, 3))
                bridge_find(
                        l->findings, BRIDGE_RISK,
                        "exchange \"%s\" is transient: before RabbitMQ 4.3, a broker restart can delete the exchange with its bindings, and confirmed events are lost until the queue is bound again; "
                        "have the exchange's owner declare it durable (in oslo.messaging services, set amqp_durable_queues or rabbit_quorum_queue)",
                        name);
}

/* Only pools and from.binding count, because notifiers bind the shared queues themselves before they publish. */
static void judge_source_exchange(const bridge_looking *l, const bridge_source_config *from)
{
        const bridge_exchange *exchange =
                bridge_dedicated_queue(from) ? bridge_names_get(&l->exchanges.by_name, from->exchange) : NULL;

        if (!exchange || exchange->facts.state != BRIDGE_EXCHANGE_EXISTS)
                return;
        if (!*exchange->facts.type && from->kind == BRIDGE_FROM_BINDING)
                bridge_find(l->findings, BRIDGE_UNSEEN,
                            "exchange \"%s\": whether its type fits the binding keys: " NEEDS_MANAGEMENT,
                            exchange->name);
        if (exchange->facts.durability == BRIDGE_DURABILITY_UNSEEN)
                bridge_find(l->findings, BRIDGE_UNSEEN,
                            "exchange \"%s\": whether it is durable: " NEEDS_MANAGEMENT, exchange->name);
        else if (exchange->facts.durability == BRIDGE_TRANSIENT)
                report_transient_exchange(l, exchange->name);
}

void bridge_look_at_exchanges(const bridge_looking *l)
{
        for (size_t i = 0; l->config && i < l->config->routes_n; i++)
                judge_source_exchange(l, &l->config->routes[i]->from);

        /* Only the management API knows the exchanges behind from.queue. */
        for (size_t i = 0; i < json_array_size(l->view.bindings); i++) {
                const json_t *binding = json_array_get(l->view.bindings, i);
                const char *exchange = bridge_json_member(binding, "source");
                bridge_queue_use use = bridge_uses_find(&l->uses, bridge_json_member(binding, "destination"));

                if (use.consumed && bridge_source_kinds[use.route->from.kind].is_foreign &&
                    strcmp(bridge_json_member(binding, "destination_type"), "queue") == 0 &&
                    is_transient_exchange(json_object_get(l->view.exchanges_named, exchange)))
                        report_transient_exchange(l, exchange);
        }
}

int bridge_look_at_source(cel_ctx *ctx, const bridge_looking *l, const bridge_queue_use *use, bool all)
{
        const json_t *queue = json_object_get(l->view.queues_named, use->name);
        json_auto_t *probed = NULL;
        cel_queue_state state; /* the management API's counts are some seconds old */
        CEL_WITHIN_MS(ctx, BRIDGE_LOOK_MS_MAX);
        int r = cel_transport_inspect_queue(ctx, l->transport, use->name, &state);

        if (r == CEL_EACCESS && queue) {
                state.consumers = (unsigned)json_integer_value(json_object_get(queue, "consumers"));
                r = 0;
        }
        /* An ordered route adopts the delivery limit that it can probe. */
        if (r >= 0 && (!queue || (use->ordered && bridge_queue_is(queue, "quorum"))))
                r = bridge_probe_source_queue(ctx, l->transport, use->route, use->name, &probed);
        queue = queue ? queue : probed;
        if (r < 0)
                return bridge_needs_is_refusal(r) || r == CEL_EAGAIN ? 0
                                                                     : r; /* the route's check reports both */
        if (all) {
                judge_consumers(l, use, queue, state.consumers);
                judge_lifetime(l, use, queue);
        } else if (use->ordered) {
                judge_declaration(l, use, queue);
        }
        if (use->ordered && bridge_queue_is(queue, "quorum"))
                bridge_judge_route_limit(l->findings, use->route, use->name,
                                         bridge_setting(queue, "x-delivery-limit", l->view.major),
                                         bridge_probed_limit(probed));
        return 0;
}
