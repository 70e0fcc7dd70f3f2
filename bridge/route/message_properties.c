/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/message_properties.h"

#include "bridge/letter/parked.h"
#include "bridge/request/prepare.h"
#include "bridge/route/journal.h"
#include "bridge/route/queue_type.h"
#include "bridge/route/source.h"
#include "bridge/text/wall_time.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        PERSISTENT = 2,
        CHECK_MS_MAX = 2000, /* a shutdown waits for the probe */
};

int64_t bridge_expiry_ms(const cel_ctx *ctx, const bridge_route *route, const cel_notification *event)
{
        const cel_message *message = event->raw;
        cel_time came = cel_notification_came(event);
        int64_t ms;

        if (route->config->on_expired == BRIDGE_EXPIRED_DELIVER)
                return 0;
        if (bridge_is_parked(message)) /* a parked copy has no `expiration` of its own */
                return cel_headers_get_int(message->headers, BRIDGE_EXPIRES_MS, &ms) == 0 ? ms : 0;
        /* In RabbitMQ, 0 means "only if a consumer is ready". This consumer was, so the event is delivered. */
        if (!message->expiration || !bridge_parse_count(message->expiration, &ms) || ms <= 0 ||
            ms > INT64_MAX / 2)
                return 0;
        return bridge_time_of_day_ms() + ms - (came.ns ? (cel_ctx_now(ctx).ns - came.ns) / CEL_NS_PER_MS : 0);
}

bool bridge_has_expired(const bridge_delivery *d)
{
        return d->expires_ms > 0 && d->expires_ms <= bridge_time_of_day_ms();
}

void bridge_log_missing_id(cel_ctx *ctx, bridge_route *route, const bridge_event *event)
{
        if (route->missing_id_logged || bridge_event_has_id(route->config, event))
                return;
        route->missing_id_logged = true;
        cel_info(ctx, "BRIDGE-NO-MESSAGE-ID",
                 "route=%s an event has no message_id, so its Idempotency-Key is random and changes if the "
                 "broker redelivers the event; take the key from a field, as in headers: {Idempotency-Key: "
                 "\"{json:/id}\"}",
                 route->config->name);
}

/* --- Transient events ------------------------------------------------------------------------- */

/* A reload may remove the route during the check. */
typedef struct transient_check {
        bridge_fleet *fleet;   /* borrowed */
        bridge_broker *broker; /* a reference */
        char queue[256];
        char route[];
} transient_check;

/* A probe costs a channel, and RabbitMQ closes the connection of a user that exceeds max-channels. So only one probe runs at a time, and none after
 * a probe has lost its connection. A further route waits for its next event. */
static int check_transient_queue(cel_ctx *ctx, void *arg)
{
        cel_auto_free transient_check *check = arg;
        bridge_fleet *fleet = check->fleet;
        CEL_WITHIN_MS(ctx, CHECK_MS_MAX);
        cel_transport *transport = check->broker->transport;
        cel_transport_stats before = cel_transport_get_stats(transport);
        int type = bridge_probe_queue_type(ctx, transport, check->queue);
        cel_transport_stats after = cel_transport_get_stats(transport);
        bridge_route *route = bridge_names_get(&fleet->by_name, check->route);

        if (type < 0 && route)
                route->is_transient_checked = false;
        if (type == BRIDGE_QUEUE_CLASSIC && bridge_may_log(fleet->journal, BRIDGE_LOG_NOT_DURABLE))
                cel_warn(
                        NULL, "BRIDGE-NOT-DURABLE",
                        "route=%s an event in the classic queue %s is not persistent, so a broker restart loses "
                        "such events; publish with delivery_mode 2 to a durable queue, or use a quorum queue",
                        check->route, check->queue);
        fleet->forbids_transient_check = (before.connected && !after.connected) ||
                                         after.reconnects > before.reconnects;
        bridge_broker_put(ctx, &fleet->brokers, check->broker);
        return 0;
}

static bridge_broker *find_broker(const bridge_delivery *d)
{
        const bridge_source *source = bridge_route_main_source(d->route);

        for (size_t i = 0; i < source->inlets_n; i++)
                if (source->inlets[i].transport == d->transport)
                        return source->inlets[i].broker;
        return NULL;
}

void bridge_warn_of_transient_event(cel_ctx *ctx, const bridge_delivery *d)
{
        bridge_route *route = d->route;
        bridge_fleet *fleet = route->fleet;

        if (d->message->delivery_mode == PERSISTENT || route->is_transient_checked || !d->message->queue ||
            !fleet || !fleet->tasks || cel_future_done(route->stop) || fleet->forbids_transient_check)
                return;
        bridge_broker *broker = find_broker(d);
        if (!broker || !broker->is_rabbit)
                return;
        size_t name_bytes = strlen(route->config->name) + 1;
        transient_check *check = malloc(sizeof(*check) + name_bytes);
        if (!check)
                return;
        *check = (transient_check){.fleet = fleet, .broker = broker};
        snprintf(check->queue, sizeof(check->queue), "%s", d->message->queue);
        memcpy(check->route, route->config->name, name_bytes);
        if (cel_spawn(ctx, fleet->tasks, "transient check", check_transient_queue, check, NULL) < 0) {
                free(check);
                return;
        }
        broker->refs++;
        fleet->forbids_transient_check = true;
        route->is_transient_checked = true;
}
