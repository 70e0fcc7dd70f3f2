/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/request_memory.h"

#include "bridge/config/request_cost.h"
#include "notify/hooks.h"

#include <sys/param.h>

/* The routes of a shared source are not matched yet, so expect as many copies as for the previous event. */
size_t bridge_memory_measure(const bridge_source *source, const char *body, size_t n, size_t *ret_estimate)
{
        if (source->route)
                return bridge_request_cost(source->config, body, n, ret_estimate);
        size_t expected = MIN(source->copies_n * n, source->fleet->generation->config->memory_bytes_max / 8);

        *ret_estimate = BRIDGE_FLIGHT_BYTES + MAX(expected, 2 * n);
        return 0;
}

void bridge_memory_copy_headers(const cel_notification *n)
{
        cel__notification_recharge(n, 0, cel__notification_header_bytes(n));
}

void bridge_memory_begin(bridge_delivery *d)
{
        d->copy_bytes = cel__notification_estimate(d->notification);
}

bool bridge_memory_begin_shared(bridge_delivery *d, bool takes_estimate, bool has_task)
{
        const cel_notification *n = d->notification;
        size_t body_bytes = n->body ? n->body_bytes : n->text_bytes, copy_bytes;
        size_t bytes =
                bridge_request_cost(d->route->config, n->body ? n->body : n->text, body_bytes, &copy_bytes);

        d->shared->source->copies_n += copy_bytes / MAX(body_bytes, 1);
        bytes += copy_bytes + (has_task ? CEL__TASK_BYTES : 0);
        if (!takes_estimate && !cel__notification_may_grow(n, bytes))
                return false;
        cel__notification_recharge(n, takes_estimate ? cel__notification_estimate(n) : 0, bytes);
        d->copy_bytes = copy_bytes;
        return true;
}

bool bridge_memory_copies_body(const bridge_delivery *d)
{
        const cel_notification *n = d->notification;
        size_t copy_bytes;

        bridge_request_cost(d->route->config, n->body ? n->body : n->text,
                            n->body ? n->body_bytes : n->text_bytes, &copy_bytes);
        return copy_bytes > 0;
}

void bridge_memory_borrow_estimate(bridge_delivery *d)
{
        d->covered_bytes = cel__notification_estimate(d->notification);
}

void bridge_memory_release_estimate(const cel_notification *n)
{
        cel__notification_recharge(n, cel__notification_estimate(n), 0);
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
