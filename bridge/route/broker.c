/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/broker.h"

#include "bridge/config/config_source.h"
#include "bridge/config/transport_url.h"
#include "bridge/route/due_queue.h"
#include "bridge/route/park.h"
#include "bridge/route/predeclared.h"
#include "driver/unavailable.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
        OTHERS_MS_MAX = 2000,

        /* A link can serve 500 routes with two queues each: see backlog_queue.c. */
        LINK_QUEUES_MAX = 1000,
};

/* --- Links ------------------------------------------------------------------------------------ */

static size_t count_consumed_queues(const bridge_route_config *route)
{
        return bridge_source_count_queues(&route->from) + (route->from.clock_queue != NULL);
}

static void link_free(cel_ctx *ctx, bridge_link *link)
{
        if (link->transport)
                cel_transport_close(ctx, link->transport);
        bridge_names_fini(&link->dead_letters, NULL);
        free(link);
}

static int add_link(cel_ctx *ctx, bridge_broker *broker, bridge_link **ret_link)
{
        bridge_link *link = calloc(1, sizeof(*link)), **last = &broker->links;
        int r = link ? bridge_transport_open(ctx, broker->written, &link->transport)
                     : cel_fail(ctx, CEL_ENOMEM, "out of memory");

        if (r < 0) {
                free(link);
                return r;
        }
        while (*last)
                last = &(*last)->next;
        *last = *ret_link = link;
        return 0;
}

static int join_link(cel_ctx *ctx, bridge_broker *broker, const bridge_route_config *route,
                     cel_transport **ret_transport)
{
        size_t queues_n = count_consumed_queues(route);
        bridge_link *link = broker->links;
        int r = 0;

        while (link && broker->is_rabbit && link->queues_n > 0 && link->queues_n + queues_n > LINK_QUEUES_MAX)
                link = link->next;
        if (!link)
                r = add_link(ctx, broker, &link);
        if (r < 0)
                return r;
        void **users = bridge_names_at(&link->dead_letters, route->dead_letter_queue);

        if (!users)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        *users = (char *)*users + 1;
        if (route->is_predeclared)
                bridge_forbid_declarations(link->transport);
        link->queues_n += queues_n;
        *ret_transport = link->transport;
        return 0;
}

void bridge_broker_part(cel_ctx *ctx, bridge_broker *broker, cel_transport *transport,
                        const bridge_route_config *route)
{
        bridge_link **at = &broker->links;

        while ((*at)->transport != transport)
                at = &(*at)->next;
        bridge_link *link = *at;
        void **users = bridge_names_at(&link->dead_letters, route->dead_letter_queue);

        *users = (char *)*users - 1;
        if (!*users) { /* the last user is gone: the queue stays, but is no longer redeclared */
                bridge_names_drop(&link->dead_letters, route->dead_letter_queue);
                cel_transport_forget_queue(transport,
                                           &(cel_queue){.name = route->dead_letter_queue, .durable = true});
                if (route->dead_letter_copy)
                        cel_transport_forget_queue(
                                transport, &(cel_queue){.name = route->dead_letter_copy, .durable = true});
        }
        link->queues_n -= count_consumed_queues(route);
        if (link->queues_n > 0 || link == broker->links)
                return;
        *at = link->next;
        link_free(ctx, link);
}

cel_transport_stats bridge_broker_stats(const bridge_broker *broker)
{
        cel_transport_stats all = {.connected = true};

        for (const bridge_link *link = broker->links; link; link = link->next) {
                cel_transport_stats stats = cel_transport_get_stats(link->transport);

                all.connected &= stats.connected;
                all.blocked |= stats.blocked;
                all.reconnects += stats.reconnects;
        }
        return all;
}

void bridge_broker_each_unavailable(const bridge_broker *broker, cel__unavailable_fn *fn, void *arg)
{
        for (const bridge_link *link = broker->links; link; link = link->next)
                cel__transport_each_unavailable(link->transport, fn, arg);
}

/* --- Brokers ---------------------------------------------------------------------------------- */

static void broker_free(cel_ctx *ctx, bridge_broker *broker)
{
        bridge_due_stop(ctx, broker);
        while (broker->links) {
                bridge_link *link = broker->links;

                broker->links = link->next;
                link_free(ctx, link);
        }
        bridge_transport_url_free(broker->written);
        free(broker);
}

static int broker_new(cel_ctx *ctx, const bridge_broker_config *config, bridge_broker **ret_broker)
{
        bridge_broker *broker = calloc(1, sizeof(*broker));
        bridge_link *link;

        if (!broker)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        broker->is_rabbit = bridge_transport_url_is_rabbit(config->url);
        broker->written = strdup(config->written);
        int r = broker->written ? add_link(ctx, broker, &link) : cel_fail(ctx, CEL_ENOMEM, "out of memory");
        if (r < 0) {
                broker_free(ctx, broker);
                return r;
        }
        broker->transport = link->transport;
        *ret_broker = broker;
        return 0;
}

int bridge_broker_get(cel_ctx *ctx, bridge_broker **list, const bridge_broker_config *config,
                      const bridge_route_config *route, bridge_broker **ret_broker,
                      cel_transport **ret_transport)
{
        bridge_broker *broker = *list;

        while (broker && strcmp(broker->written, config->written) != 0)
                broker = broker->next;
        if (!broker) {
                int r = broker_new(ctx, config, &broker);

                if (r < 0)
                        return r;
                broker->next = *list;
                *list = broker;
        }
        broker->refs++;
        int r = join_link(ctx, broker, route, ret_transport);
        if (r < 0) {
                bridge_broker_put(ctx, list, broker);
                return r;
        }
        snprintf(broker->name, sizeof(broker->name), "%s", config->name); /* a reload can rename the broker */
        broker->wanted = true;
        /* A policy for all queues with the prefix "celadon." also matches the queue of the expiry test. A
         * dead-letter queue with another name may have its own policy, so the test would say nothing about
         * it. */
        if (broker->is_rabbit && strncmp(route->dead_letter_queue, "celadon.", 8) == 0)
                snprintf(broker->expiry.letters, sizeof(broker->expiry.letters), "%s",
                         route->dead_letter_queue);
        *ret_broker = broker;
        return 0;
}

void bridge_broker_put(cel_ctx *ctx, bridge_broker **list, bridge_broker *broker)
{
        bridge_broker **at = list;

        if (!broker || --broker->refs > 0)
                return;
        while (*at != broker)
                at = &(*at)->next;
        *at = broker->next;
        broker_free(ctx, broker);
}

int bridge_broker_ready(cel_ctx *ctx, bridge_broker *broker, const bridge_park_config *park)
{
        int r = cel_transport_ready(ctx, broker->transport);

        if (r >= 0 && !broker->has_ladder) {
                broker->has_ladder = true; /* set first, so that concurrent callers do not declare the
                                            * queues too */
                r = bridge_park_declare(ctx, broker->transport, park);
                if (r == CEL_ENOTFOUND && park->is_predeclared) /* only the events that need the queue wait */
                        r = 0;
                broker->has_ladder = r >= 0;
        }
        return r;
}

bool bridge_broker_is_ready(const bridge_broker *broker)
{
        return broker->has_ladder && bridge_broker_stats(broker).connected;
}

/* --- All brokers ------------------------------------------------------------------------------ */

/* Accepts NULL. */
static bridge_broker *broker_ref(bridge_broker *broker)
{
        if (broker)
                broker->refs++;
        return broker;
}

void bridge_brokers_each(cel_ctx *ctx, bridge_broker **list,
                         void (*fn)(cel_ctx *ctx, bridge_broker *broker, void *arg), void *arg)
{
        bridge_broker *broker = broker_ref(*list);

        while (broker) {
                if (bridge_broker_is_ready(broker))
                        fn(ctx, broker, arg);
                bridge_broker *next = broker_ref(broker->next);
                bridge_broker_put(ctx, list, broker);
                broker = next;
        }
}

typedef struct bridge_awaiting {
        const bridge_park_config *park; /* borrowed */
        cel_event *news;                /* owned; set when a broker becomes ready or fails */
        unsigned left, ready;
        int error; /* of the last broker that failed */
        char why[400];
} bridge_awaiting;

static int get_ready(cel_ctx *ctx, void *arg)
{
        bridge_broker *broker = arg;
        bridge_awaiting *a = broker->awaiting;
        int r = bridge_broker_ready(ctx, broker, a->park);

        a->left--;
        a->ready += r >= 0;
        if (r < 0) {
                a->error = r;
                snprintf(a->why, sizeof(a->why), "%s: %.300s", broker->name, cel_ctx_error_text(ctx, r));
        }
        cel_event_set(a->news);
        return 0;
}

static int await_some(cel_ctx *ctx, bridge_awaiting *a)
{
        cel_time until = CEL_TIME_NEVER;

        while (a->left > 0) {
                cel_time now = cel_ctx_now(ctx);

                if (a->ready > 0 && until.ns == CEL_TIME_NEVER.ns)
                        until = cel_time_add_ms(now, OTHERS_MS_MAX);
                CEL_WITHIN_MS(ctx, until.ns == CEL_TIME_NEVER.ns ? INT64_MAX
                                                                 : (until.ns - now.ns) / CEL_NS_PER_MS + 1);
                int r = cel_event_wait(ctx, a->news);

                cel_event_clear(a->news);
                if (r < 0)
                        return r == CEL_ETIMEDOUT && a->ready > 0 ? 0 : r;
        }
        return a->ready > 0 ? 0 : cel_fail(ctx, a->error, "%s", a->why);
}

static int await_all(cel_ctx *ctx, bridge_broker *list, bridge_awaiting *a)
{
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);

        if (r < 0)
                return r;
        for (bridge_broker *broker = list; broker && r >= 0; broker = broker->next) {
                if (!broker->wanted)
                        continue;
                broker->awaiting = a;
                r = cel_spawn(ctx, scope, broker->name, get_ready, broker, NULL);
                a->left += r >= 0;
        }
        if (r >= 0)
                r = await_some(ctx, a);
        char why[400];
        snprintf(why, sizeof(why), "%s",
                 cel_ctx_error_text(ctx, r)); /* save it before cancelling the other tasks changes it */
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        return r < 0 ? cel_fail(ctx, r, "%s", why) : 0;
}

int bridge_brokers_await(cel_ctx *ctx, bridge_broker *list, const bridge_park_config *park)
{
        bridge_awaiting a = {.park = park};
        bridge_broker *last = NULL;
        unsigned wanted = 0;

        for (bridge_broker *broker = list; broker; broker = broker->next)
                if (broker->wanted) {
                        last = broker;
                        wanted++;
                }
        if (wanted < 2)
                return last ? bridge_broker_ready(ctx, last, park) : 0;
        int r = cel_event_new(&a.news);
        if (r >= 0)
                r = await_all(ctx, list, &a);
        cel_event_free(a.news);
        return r;
}
