/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/tap.h"

#include "base/random.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { COPIES_MAX = 10000, UNUSED_MS_MAX = 60 * 1000 };

/* --- To a route ------------------------------------------------------------------------------- */

static bridge_address address_at(const char *exchange, const char *key)
{
        bridge_address address = {.exchange = exchange};

        snprintf(address.routing_key, sizeof(address.routing_key), "%s", key);
        return address;
}

typedef struct choice {
        const char *priority; /* NULL: any */
        bridge_address address;
} choice;

/* Take the first binding whose key ends with the priority. */
static int choose(const char *exchange, const char *key, void *arg)
{
        choice *c = arg;
        const char *end = strrchr(key, '.');

        if (c->priority && (!end || strcasecmp(end + 1, c->priority) != 0))
                return 0;
        c->address = address_at(exchange, key);
        return 1;
}

int bridge_address_of(const bridge_route_config *route, const char *asked, const char *priority,
                      bridge_address *ret_address, char *why, size_t why_bytes)
{
        const bridge_source_kind *kind = &bridge_source_kinds[route->from.kind];
        const char *const priorities[] = {priority ? priority : "info", "info", NULL};
        size_t i = kind->has_notifications ? 0 : 2;
        choice c = {.priority = priorities[i]};

        if (kind->has_requests) {
                snprintf(why, why_bytes, "the route serves RPC calls; use `celadon call`");
                return CEL_EINVAL;
        }
        if (!bridge_kinds[route->from.kind]->each_binding) {
                *ret_address = address_at("", route->from.queue);
                return 0;
        }
        while (!bridge_kinds[route->from.kind]->each_binding(&route->from, choose, &c))
                c.priority = priorities[++i];
        if (asked && !kind->has_notifications) {
                c.address = address_at(c.address.exchange, asked);
        } else if (!kind->has_notifications && strpbrk(c.address.routing_key, "*#")) {
                snprintf(why, why_bytes,
                         "the binding key \"%s\" has wildcards: specify the routing key to send with",
                         c.address.routing_key);
                return CEL_EINVAL;
        }
        *ret_address = c.address;
        return 0;
}

/* --- Beside a route --------------------------------------------------------------------------- */

typedef struct tap {
        cel_queue *bindings; /* owned, their exchanges and keys too */
        unsigned n;
} tap;

static int add_binding(const char *exchange, const char *key, void *arg)
{
        tap *t = arg;
        cel_queue *bindings = realloc(t->bindings, (t->n + 1) * sizeof(*bindings));

        if (!bindings)
                return CEL_ENOMEM;
        t->bindings = bindings;
        cel_queue *added = &bindings[t->n++];
        *added = (cel_queue){
                .exchange = strdup(exchange), .binding_key = strdup(key), .exchange_passive = true};
        return added->exchange && added->binding_key ? 0 : CEL_ENOMEM;
}

/* Durable, because RabbitMQ is to have no others one day; and gone with its consumer, or soon after a crash. */
static int listen_with(cel_ctx *ctx, cel_transport *transport, tap *t, const cel_headers *arguments,
                       cel_notification_listener_options options, cel_notification_listener **ret_listener)
{
        char name[64];

        snprintf(name, sizeof(name), "celadon.tail.%08x%08x", cel__random(), cel__random());
        for (unsigned i = 0; i < t->n; i++) {
                t->bindings[i].name = name;
                t->bindings[i].durable = t->bindings[i].auto_delete = true;
                t->bindings[i].expires_ms = UNUSED_MS_MAX;
                t->bindings[i].arguments = arguments;
        }
        options.queues = t->bindings;
        options.queues_n = t->n;
        return cel_notification_listener_open(ctx, transport, &options, ret_listener);
}

static void tap_fini(tap *t)
{
        for (unsigned i = 0; i < t->n; i++) {
                free((char *)t->bindings[i].exchange);
                free((char *)t->bindings[i].binding_key);
        }
        free(t->bindings);
}

int bridge_tap_open(cel_ctx *ctx, cel_transport *transport, const bridge_route_config *route,
                    cel_notification_fn on_message, void *arg, cel_notification_listener **ret_listener)
{
        const bridge_kind *kind = bridge_kinds[route->from.kind];
        cel_auto(cel_headers) *arguments = NULL;
        tap t = {0};

        if (!kind->each_binding)
                return cel_fail(ctx, CEL_ENOSUPPORT,
                                "route \"%s\" consumes queue \"%s\", whose bindings the bridge does not "
                                "manage: AMQP delivers each message to one consumer only, so a second "
                                "consumer would divert messages from the bridge",
                                route->name, route->from.queue);
        int r = cel_headers_new(&arguments);
        if (r >= 0)
                r = cel_headers_set_int(arguments, "x-max-length", COPIES_MAX);
        if (r >= 0) /* whatever the virtual host's default is: others do not go with their consumer */
                r = cel_headers_set_str(arguments, "x-queue-type", "classic");
        if (r >= 0)
                r = kind->each_binding(&route->from, add_binding, &t);
        r = r < 0 ? cel_fail(ctx, r, "%s", cel_error_text(r))
                  : listen_with(ctx, transport, &t, arguments,
                                (cel_notification_listener_options){.allow_requeue = true,
                                                                    .concurrency = 1,
                                                                    .on_notification = on_message,
                                                                    .arg = arg},
                                ret_listener);
        tap_fini(&t);
        return r;
}
