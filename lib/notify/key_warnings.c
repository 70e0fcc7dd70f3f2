/* SPDX-License-Identifier: Apache-2.0
 *
 * Warns of a worker's binding keys that do not suit the type of their exchange.
 *
 * Design notes. RabbitMQ names the type of an existing exchange when it denies a topic exchange's declaration. That probe needs the configure
 * permission, and can log an error in the broker. So all keys of an exchange share one probe, and ordinary literal keys need no probe. */
#include "base/binding_key.h"
#include "base/broker_error.h"
#include "notify/worker.h"

#include <celadon/log.h>
#include <string.h>

typedef enum exchange_type { EXCHANGE_TOPIC_OR_UNKNOWN, EXCHANGE_DIRECT, EXCHANGE_OTHER } exchange_type;

static exchange_type probe_exchange(cel_ctx *ctx, const worker *w, const char *name)
{
        cel__broker_setting setting;
        CEL_WITHIN_MS(ctx, WORKER_INSPECT_MS);
        int r = cel__transport_compare_exchange(ctx, w->transport, name);

        if (r != CEL_ECONFLICT || !cel__broker_error_setting(cel_ctx_error_text(ctx, r), &setting) ||
            strcmp(setting.name, "type") != 0)
                return EXCHANGE_TOPIC_OR_UNKNOWN;
        return strcmp(setting.value, "direct") == 0 ? EXCHANGE_DIRECT : EXCHANGE_OTHER;
}

/* "order*" is meant as a pattern too, but "c#" and "#general" are names. */
static bool has_wildcard(const char *key)
{
        for (const char *at = key; (at = strchr(at, '#')); at++)
                if ((at == key || at[-1] == '.') && (!at[1] || at[1] == '.'))
                        return true;
        return strchr(key, '*');
}

static void warn_of_topic_key(cel_ctx *ctx, const worker *w, const char *key)
{
        const char *advice = key ? cel__binding_key_advice(key) : NULL;

        if (advice)
                cel_warn(ctx, "WORKER-BINDING-KEY",
                         "queue %s: the key \"%s\" may not match the intended events: %s", w->name, key,
                         advice);
}

/* All `bindings` have the same exchange. */
static void warn_of_bindings(cel_ctx *ctx, const worker *w, const cel_notification_target *bindings,
                             unsigned n)
{
        const char *pattern = NULL;
        bool has_advice = false;

        for (unsigned i = 0; i < n; i++) {
                if (!pattern && has_wildcard(bindings[i].topic))
                        pattern = bindings[i].topic;
                has_advice |= cel__binding_key_advice(bindings[i].topic) != NULL;
        }
        if (!pattern && !has_advice)
                return;
        const exchange_type type = probe_exchange(ctx, w, bindings->exchange);

        if (type == EXCHANGE_DIRECT && pattern)
                cel_warn(
                        ctx, "WORKER-BINDING-KEY",
                        "queue %s: %s is a direct exchange, which has no wildcards, so a key such as \"%s\" matches "
                        "only that exact text: list each routing key, or use a topic exchange",
                        w->name, bindings->exchange, pattern);
        for (unsigned i = 0; i < n && type == EXCHANGE_TOPIC_OR_UNKNOWN; i++)
                warn_of_topic_key(ctx, w, bindings[i].topic);
}

void key_warnings_log(cel_ctx *ctx, const worker *w, const cel_notification_listener_options *options)
{
        const cel_notification_target *targets = options->targets;

        if (options->pool) { /* a pool's topics are the first words of its binding keys */
                for (unsigned i = 0; i < options->targets_n; i++)
                        warn_of_topic_key(ctx, w, targets[i].topic);
                for (const char *const *topic = options->topics; topic && *topic; topic++)
                        warn_of_topic_key(ctx, w, *topic);
                return;
        }
        for (unsigned first = 0, end = 0; first < options->targets_n; first = end) {
                while (end < options->targets_n &&
                       strcmp(targets[end].exchange, targets[first].exchange) == 0)
                        end++;
                warn_of_bindings(ctx, w, targets + first, end - first);
        }
}
