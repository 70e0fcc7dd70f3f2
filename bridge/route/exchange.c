/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/exchange.h"

#include "base/broker_error.h"
#include "bridge/route/needs.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The pace of lib/driver/rabbit_bind.c, which polls for the routes that have started. */
enum {
        POLL_MS = 200,
        POLL_MS_EACH = 100, /* for each missing exchange of the broker */
        LATE_AFTER_MS = 10 * 60 * 1000,
        LATE_POLL_MS = 10 * 1000,
};

/* --- The table -------------------------------------------------------------------------------- */

static void exchange_free(void *arg)
{
        bridge_exchange *exchange = arg;

        cel_mutex_free(exchange->probing);
        cel_mutex_free(exchange->polling);
        free(exchange);
}

static bridge_exchange *add_exchange(bridge_exchanges *exchanges, const char *name)
{
        size_t name_bytes = strlen(name) + 1;
        bridge_exchange *exchange = calloc(1, sizeof(*exchange) + name_bytes);
        void **entry = NULL;

        if (!exchange)
                return NULL;
        memcpy(exchange->name, name, name_bytes);
        if (cel_mutex_new(&exchange->probing) >= 0 && cel_mutex_new(&exchange->polling) >= 0)
                entry = bridge_names_at(&exchanges->by_name, name);
        if (!entry) {
                exchange_free(exchange);
                return NULL;
        }
        *entry = exchange;
        return exchange;
}

bridge_exchange *bridge_exchange_hold(bridge_exchanges *exchanges, const char *name)
{
        bridge_exchange *exchange = bridge_names_get(&exchanges->by_name, name);

        if (!exchange)
                exchange = add_exchange(exchanges, name);
        if (exchange)
                exchange->refs++;
        return exchange;
}

void bridge_exchange_release(bridge_exchanges *exchanges, bridge_exchange *exchange)
{
        if (!exchange || --exchange->refs > 0)
                return;
        bridge_names_drop(&exchanges->by_name, exchange->name);
        exchange_free(exchange);
}

void bridge_exchanges_fini(bridge_exchanges *exchanges)
{
        bridge_names_fini(&exchanges->by_name, exchange_free);
}

void bridge_exchange_forget(bridge_exchange *exchange)
{
        if (exchange)
                exchange->facts = (bridge_exchange_facts){0};
}

bool bridge_exchange_is_missing(const bridge_exchange *exchange)
{
        return exchange && exchange->facts.state == BRIDGE_EXCHANGE_MISSING;
}

/* --- The probe -------------------------------------------------------------------------------- */

const char *bridge_builtin_exchange_type(const char *name)
{
        static const struct {
                const char *name, *type;
        } builtins[] = {
                {"amq.direct", "direct"}, {"amq.fanout", "fanout"}, {"amq.headers", "headers"},
                {"amq.match", "headers"}, {"amq.topic", "topic"},   {"amq.rabbitmq.trace", "topic"},
        };

        for (size_t i = 0; i < sizeof(builtins) / sizeof(builtins[0]); i++)
                if (strcmp(builtins[i].name, name) == 0)
                        return builtins[i].type;
        return NULL;
}

/* Redeclare the existing exchange as a topic exchange. The broker names the first setting that differs, and compares the type first, then the
 * durability. */
static int compare_exchange(const bridge_looker *l, const char *name, bool expects_durable,
                            bridge_exchange_facts *facts)
{
        int r = bridge_look_declare(l, &(cel_queue){.exchange = name, .durable = expects_durable});
        cel__broker_setting type;

        if (r < 0 && r != CEL_ECONFLICT)
                return bridge_needs_is_refusal(r) ? 0 : r;
        if (r < 0 && bridge_look_differs(l, "type")) {
                if (cel__broker_error_setting(cel_ctx_error_text(l->ctx, r), &type))
                        snprintf(facts->type, sizeof(facts->type), "%.63s", type.value);
                return 0;
        }
        bool is_durable = r < 0 && bridge_look_differs(l, "durable") ? !expects_durable : expects_durable;

        snprintf(facts->type, sizeof(facts->type), "topic");
        facts->durability = is_durable ? BRIDGE_DURABLE : BRIDGE_TRANSIENT;
        return 0;
}

static int learn_facts(cel_ctx *ctx, cel_transport *transport, bridge_exchange *exchange,
                       bool expects_durable)
{
        const bridge_looker l = {.ctx = ctx, .transport = transport};
        int r = cel_transport_inspect_exchange(ctx, transport, exchange->name);
        bridge_exchange_facts facts = {.state = r >= 0 ? BRIDGE_EXCHANGE_EXISTS : BRIDGE_EXCHANGE_MISSING};

        if (r >= 0)
                r = compare_exchange(&l, exchange->name, expects_durable, &facts);
        if (r < 0 && r != CEL_ENOTFOUND)
                return r;
        if (strncmp(exchange->name, "amq.", 4) == 0) /* only RabbitMQ itself declares these names */
                facts.durability = BRIDGE_DURABLE;
        exchange->facts = facts;
        exchange->probed_at = cel_ctx_now(ctx);
        return 0;
}

int bridge_exchange_probe(cel_ctx *ctx, cel_transport *transport, bridge_exchange *exchange,
                          bool expects_durable)
{
        int r = cel_mutex_lock(ctx, exchange->probing);

        if (r < 0)
                return r;
        if (exchange->facts.state == BRIDGE_EXCHANGE_UNKNOWN)
                r = learn_facts(ctx, transport, exchange, expects_durable);
        cel_mutex_unlock(ctx, exchange->probing);
        return bridge_exchange_is_missing(exchange) ? CEL_ENOTFOUND : r;
}

/* --- The poller ------------------------------------------------------------------------------- */

static int64_t poll_interval_ms(cel_time now, const bridge_exchanges *exchanges,
                                const bridge_exchange *exchange)
{
        int64_t own_ms = now.ns < cel_time_add_ms(exchange->probed_at, LATE_AFTER_MS).ns ? POLL_MS
                                                                                         : LATE_POLL_MS;
        int64_t shared_ms = (int64_t)exchanges->polled_n * POLL_MS_EACH;

        return own_ms > shared_ms ? own_ms : shared_ms;
}

int bridge_exchange_await(cel_ctx *ctx, cel_transport *transport, bridge_exchanges *exchanges,
                          bridge_exchange *exchange)
{
        int r = cel_mutex_lock(ctx, exchange->polling);

        if (r < 0)
                return r;
        exchanges->polled_n++;
        while (r >= 0 && bridge_exchange_is_missing(exchange)) {
                r = cel_sleep_ms(ctx, poll_interval_ms(cel_ctx_now(ctx), exchanges, exchange));
                if (r >= 0 && cel_transport_inspect_exchange(ctx, transport, exchange->name) != CEL_ENOTFOUND)
                        bridge_exchange_forget(exchange); /* the next probe reports any other error */
        }
        exchanges->polled_n--;
        cel_mutex_unlock(ctx, exchange->polling);
        return r;
}
