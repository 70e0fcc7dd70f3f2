/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/order.h"

#include "base/hash.h"
#include "bridge/route/gate.h"
#include "bridge/yaml/schema.h"

#include <string.h>

/* --- Lost connections ------------------------------------------------------------------------- */

/* Does the broker that it came from have it again, whatever has become of the connection? */
static bool outlasts(const bridge_route *route, const cel_message *message, const bridge_attempts *attempts)
{
        bool own = route->own_queue && attempts->home && strcmp(attempts->home, route->own_queue) == 0;
        bridge_outlasts needed = message->delivery_mode == 2 ? BRIDGE_OUTLASTS_PERSISTENT
                                                             : BRIDGE_OUTLASTS_ALL;

        for (size_t i = 0; i < route->source.inlets_n; i++) {
                const bridge_inlet *inlet = &route->source.inlets[i];

                if (inlet->transport == attempts->transport && inlet->own == own)
                        return inlet->outlasts >= needed;
        }
        return false;
}

bool bridge_order_is_lost(const bridge_route *route, const cel_notification *n,
                          const bridge_attempts *attempts)
{
        return route->config->flow.order != BRIDGE_ORDER_NONE && cel_notification_is_stale(n) &&
               outlasts(route, n->raw, attempts);
}

/* --- Places ----------------------------------------------------------------------------------- */

/* Returns 1, or 0 if the event has no key: then it has no order either. */
static int make_lane_key(const bridge_route *route, const bridge_event *event, uint64_t *ret_key,
                         char why[BRIDGE_TEMPLATE_WHY_BYTES])
{
        const bridge_flow_config *flow = &route->config->flow;
        bridge_text text = {.bytes_max = BRIDGE_TEMPLATE_BYTES_MAX};

        if (flow->order == BRIDGE_ORDER_QUEUE) {
                *ret_key = 0;
                return 1;
        }
        int r = bridge_template_render(flow->order_key, event, &text, why);
        if (r >= 0 && text.n > 0) {
                *ret_key = cel__hash_bytes(text.bytes, text.n, 0);
                r = 1;
        }
        bridge_text_fini(&text);
        return r;
}

int bridge_order_enter(cel_ctx *ctx, bridge_route *route, const bridge_event *event, bridge_place *place,
                       bridge_attempts *attempts)
{
        uint64_t key = 0;

        *place = (bridge_place){0};
        if (route->config->flow.order == BRIDGE_ORDER_NONE)
                return 0;
        int r = make_lane_key(route, event, &key, attempts->error);
        if (r <= 0)
                return r;
        if (!bridge_lanes_enter(route->lanes, key, place)) {
                bridge_event_forget(event); /* its request wants it again, but that may be long after */
                r = cel_future_new(&place->turn);
                if (r >= 0)
                        r = cel_await(ctx, place->turn, NULL);
                place->turn = cel_future_unref(place->turn);
        }
        if (r >= 0 && bridge_order_is_lost(route, event->notification, attempts))
                r = CEL_ECANCELED;
        if (r < 0)
                bridge_order_leave(route, place);
        return r < 0 ? r : 0;
}

void bridge_order_leave(bridge_route *route, bridge_place *place)
{
        if (!place->taken)
                return;
        bridge_place *next = bridge_lanes_leave(route->lanes, place);
        if (next && next->turn)
                cel_future_complete(next->turn, 0, NULL);
}

/* --- Blocks ----------------------------------------------------------------------------------- */

static void stop_route(cel_ctx *ctx, bridge_route *route, bridge_block *block)
{
        if (block->stops)
                return;
        block->stops = true;
        if (route->stoppers++ == 0)
                bridge_gate_shut(route, BRIDGE_SHUT_ORDER);
        cel_error(ctx, "BRIDGE-ORDER-STOP",
                  "route=%s an event has blocked its key for %s; the route takes no more until it is through",
                  route->config->name, bridge_duration(block->ms).text);
}

void bridge_order_block(cel_ctx *ctx, bridge_route *route, bridge_block *block, bridge_decision *decision)
{
        const bridge_flow_config *flow = &route->config->flow;

        if (flow->order == BRIDGE_ORDER_NONE || decision->step != BRIDGE_STEP_AGAIN ||
            !decision->is_to_blame) /* then the whole route waits, and that blocks nobody */
                return;
        if (decision->wait_ms <= flow->block_ms_max - block->ms) {
                block->ms += decision->wait_ms;
                return;
        }
        switch ((bridge_on_block)flow->on_block) {
        case BRIDGE_BLOCK_DEAD_LETTER:
                *decision = (bridge_decision){.step = BRIDGE_STEP_GIVE_UP, .reason = BRIDGE_ORDER_BLOCKED};
                break;
        case BRIDGE_BLOCK_STOP:
                stop_route(ctx, route, block);
                if (decision->wait_ms > flow->block_ms_max)
                        decision->wait_ms = flow->block_ms_max;
        }
}

void bridge_order_unblock(bridge_route *route, bridge_block *block)
{
        if (block->stops && --route->stoppers == 0)
                bridge_gate_reopen(route, BRIDGE_SHUT_ORDER);
}
