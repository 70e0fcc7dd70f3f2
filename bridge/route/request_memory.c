/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/request_memory.h"

#include "bridge/event/redact_context.h"
#include "notify/hooks.h"

#include <sys/param.h>

enum {
        FLIGHT_BYTES = 8 * 1024,           /* a request and its connection */
        COPIED_BODY_BYTES_MAX = 16 * 1024, /* a connection copies such a body */
        UNSEARCHED_BYTES_MAX = 4 * 1024,   /* such a body is not searched for secrets twice */
};

static bool may_redact(const bridge_route_config *route, const char *body, size_t n)
{
        bridge_text nowhere = {.bytes_max = 0};

        if (route->to.context)
                return false;
        return n <= UNSEARCHED_BYTES_MAX ? bridge_source_kinds[route->from.kind].has_notifications
                                         : bridge_hide_tokens(body, n, BRIDGE_NO_TOKEN, &nowhere);
}

/* A request keeps one copy. A batch has its own copy, and compresses that copy. */
static size_t count_copies(const bridge_route_config *route, const char *body, size_t n)
{
        const bridge_target_config *to = &route->to;
        bool changes = to->transform.jq || !bridge_transform_is_empty(&to->transform) ||
                       to->cloudevents.mode != BRIDGE_CLOUDEVENTS_OFF || may_redact(route, body, n);

        return route->batch.count > 0 ? 1U + changes + to->compresses : changes || to->compresses;
}

static size_t measure_request(const bridge_route_config *route, const char *body, size_t n,
                              size_t *ret_copy_bytes)
{
        size_t in_flight = FLIGHT_BYTES + (n <= COPIED_BODY_BYTES_MAX ? n : 0);
        unsigned window = route->flow.prefetch ? route->flow.prefetch
                                               : route->concurrency + route->flow.lane_depth;

        *ret_copy_bytes = count_copies(route, body, n) * n;
        if (route->flow.order != BRIDGE_ORDER_NONE && window > route->concurrency) /* most events wait */
                return in_flight * route->concurrency / window;
        return in_flight;
}

/* The routes of a shared source are not matched yet, so expect as many copies as for the previous event. */
size_t bridge_memory_measure(const bridge_source *source, const char *body, size_t n, size_t *ret_estimate)
{
        if (source->route)
                return measure_request(source->config, body, n, ret_estimate);
        size_t expected = MIN(source->copies_n * n, source->fleet->generation->config->memory_bytes_max / 8);

        *ret_estimate = FLIGHT_BYTES + MAX(expected, 2 * n);
        return 0;
}

void bridge_memory_begin(bridge_delivery *d)
{
        d->copy_bytes = cel__notification_estimate(d->notification);
}

bool bridge_memory_begin_shared(bridge_delivery *d, bool is_first, bool has_task)
{
        const cel_notification *n = d->notification;
        bridge_source *source = d->shared->source;
        size_t body_bytes = n->body ? n->body_bytes : n->text_bytes, copy_bytes;
        size_t bytes =
                measure_request(d->route->config, n->body ? n->body : n->text, body_bytes, &copy_bytes);

        source->copies_n = (is_first ? 0 : source->copies_n) + copy_bytes / MAX(body_bytes, 1);
        bytes += copy_bytes + (has_task ? CEL__TASK_BYTES : 0);
        if (!is_first && !cel__notification_may_grow(n, bytes))
                return false;
        cel__notification_recharge(n, is_first ? cel__notification_estimate(n) : 0, bytes);
        d->copy_bytes = copy_bytes;
        return true;
}

static void set_charge(bridge_delivery *d, size_t bytes)
{
        if (bytes != d->copy_bytes)
                cel__notification_recharge(d->notification, d->copy_bytes, bytes);
        d->copy_bytes = bytes;
}

void bridge_memory_cover_lane(bridge_delivery *d)
{
        size_t left = d->copy_bytes;

        for (bridge_place *place = d->block.place.before; place && left > 0; place = place->before) {
                bridge_delivery *earlier = cel__container(place, bridge_delivery, block.place);
                size_t covered = MIN(left, earlier->copy_bytes);

                set_charge(earlier, earlier->copy_bytes - covered);
                earlier->covered_bytes += covered;
                left -= covered;
        }
}

/* A batch makes its copies later, so its events keep their estimates. */
void bridge_memory_update(bridge_delivery *d)
{
        size_t bytes = d->request ? bridge_request_copy_bytes(d->request) : 0;

        if (!d->request || !d->route->batcher)
                set_charge(d, bytes - MIN(bytes, d->covered_bytes));
}
