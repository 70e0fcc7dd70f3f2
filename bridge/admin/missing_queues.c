/* SPDX-License-Identifier: Apache-2.0
 *
 * With `declare: false`, a task polls the brokers for the queues that the configuration uses. So an operator learns of a missing queue
 * before an event needs that queue. Each poll also binds the delay queues again, and counts as use of a classic queue under an `expires`
 * policy.
 *
 * A reload can free the configuration during any wait, so a poll works on copies of the names. */
#include "bridge/admin/watch.h"

#include "bridge/config/declarations.h"
#include "bridge/route/park.h"
#include "bridge/route/predeclared.h"
#include "bridge/text/json.h"

#include <string.h>
#include <sys/param.h>

enum {
        /* Between two polls. The broker logs an error for each missing queue, and a poll of thousands of queues takes seconds. */
        PAUSE_MS_MIN = 10 * 1000,
        PAUSE_MS_MAX = 60 * 1000,
        PAUSE_FACTOR = 10,

        QUEUE_MS_MAX = 5000,
        LOG_LINES_MAX = 20, /* in one poll; later polls log the other queues */
};

typedef struct queue_poll {
        cel_ctx *ctx;
        bridge_watch *watch;
        bridge_broker *broker; /* that is being polled */
        json_t *missing;       /* becomes watch->missing_queues */
        unsigned log_lines;
} queue_poll;

/* --- Results ---------------------------------------------------------------------------------- */

/* Returns the key for watch->missing_queues, as a JSON string. */
static json_t *name_subject(const queue_poll *poll, const char *kind, const char *name, const char *broker)
{
        const bridge_transports_config *transports = &poll->watch->fleet->generation->config->transports;
        bool several = transports->n > 1 || transports->all->brokers_n > 1;

        return bridge_json_printf("%s %s%s%s", kind, name, several ? " at broker " : "",
                                  several ? broker : "");
}

/* Takes `subject`. `result` is the result of a passive declare or a bind. Other errors than CEL_ENOTFOUND leave the subject's state unchanged. */
static void record_result(queue_poll *poll, json_t *subject, bool is_in_definitions, int result)
{
        json_auto_t *owned = subject;
        const char *key = json_string_value(owned);
        const json_t *before = json_object_get(poll->watch->missing_queues, key);
        bool is_logged = json_is_true(json_object_get(before, "is_logged"));

        if (result >= 0 && is_logged)
                cel_info(NULL, "BRIDGE-QUEUE-FOUND", "%s exists now", key);
        if (result >= 0)
                json_object_del(poll->watch->missing_queues, key);
        if (!key || result >= 0 || (result != CEL_ENOTFOUND && !before) ||
            json_object_get(poll->missing, key))
                return;
        json_t *note = bridge_json_printf("%s is missing, and the bridge has \"declare: false\": %s", key,
                                          is_in_definitions ? BRIDGE_IMPORT_REMEDY
                                                            : "the queue's owner has to declare it");
        if (note && !is_logged && poll->log_lines++ < LOG_LINES_MAX) {
                cel_error(NULL, "BRIDGE-QUEUE-MISSING", "%s", json_string_value(note));
                is_logged = true;
        }
        json_object_set_new(poll->missing, key,
                            json_pack("{s:o, s:b}", "note", note, "is_logged", is_logged));
}

/* --- Polling ---------------------------------------------------------------------------------- */

static int poll_queue(queue_poll *poll, const char *name, bool is_in_definitions)
{
        CEL_WITHIN_MS(poll->ctx, QUEUE_MS_MAX);
        int r = bridge_require_queue(poll->ctx, poll->broker->transport, name);

        record_result(poll, name_subject(poll, "queue", name, poll->broker->name), is_in_definitions, r);
        return r;
}

static int poll_park_queue(const cel_queue *queue, void *arg)
{
        queue_poll *poll = arg;

        if (poll_queue(poll, queue->name, true) < 0)
                return 0;
        CEL_WITHIN_MS(poll->ctx, QUEUE_MS_MAX);
        int r = bridge_bind_queue(poll->ctx, poll->broker->transport, queue);

        record_result(poll, name_subject(poll, "exchange", queue->exchange, poll->broker->name), true, r);
        return 0;
}

/* `queues` maps each name to whether the definitions have that queue. `name` may be NULL. */
static void list_queue(json_t *queues, const bridge_fleet *fleet, const char *url, const char *name)
{
        if (name)
                json_object_set_new(queues, name,
                                    json_boolean(bridge_find_declaration(fleet->generation->config, url, name)
                                                         .is_predeclared));
}

/* The URL of `broker` in the route's transport, or NULL if the route does not use that broker. */
static const char *find_url(const bridge_route_config *route, const bridge_broker *broker)
{
        const bridge_transport_config *transport = route->from.transport;

        for (size_t i = 0; i < transport->brokers_n; i++)
                if (strcmp(transport->brokers[i].written, broker->written) == 0)
                        return transport->brokers[i].url;
        return NULL;
}

static void poll_broker(cel_ctx *ctx, bridge_broker *broker, void *arg)
{
        queue_poll *poll = arg;
        const bridge_fleet *fleet = poll->watch->fleet;
        json_auto_t *queues = json_object();
        json_t *is_in_definitions;
        const char *name;

        for (size_t i = 0; i < fleet->routes_n; i++) {
                const bridge_route_config *route = fleet->routes[i]->config;
                const char *url = find_url(route, broker);

                if (!url)
                        continue;
                list_queue(queues, fleet, url, route->from.queue);
                list_queue(queues, fleet, url, route->from.clock_queue);
                list_queue(queues, fleet, url, route->dead_letter_queue);
                list_queue(queues, fleet, url, route->dead_letter_copy);
                list_queue(queues, fleet, url, route->from.response_queue);
                if (route->from.shared || route->flow.isolation_key)
                        json_object_set_new(queues, fleet->routes[i]->own_queue, json_true());
                for (size_t j = 0; j < route->flow.diversions_n; j++)
                        list_queue(queues, fleet, url, route->flow.diversions[j].queue);
        }
        poll->broker = broker;
        bridge_park_each_queue(&fleet->park, poll_park_queue, poll);
        json_object_foreach (queues, name, is_in_definitions)
                if (!cel_ctx_canceled(ctx) && bridge_broker_is_ready(broker))
                        poll_queue(poll, name, json_is_true(is_in_definitions));
}

static void poll_target_queues(queue_poll *poll)
{
        for (size_t i = 0; i < bridge_entries_n(poll->watch->entries) && !cel_ctx_canceled(poll->ctx); i++) {
                const bridge_entry *entry = bridge_entries_get(poll->watch->entries, i);

                if (!entry->config->queue || !cel_transport_get_stats(entry->outlet->transport).publishes)
                        continue;
                bool is_in_definitions = bridge_find_declaration(poll->watch->fleet->generation->config,
                                                                 entry->config->transport->brokers->url,
                                                                 entry->config->queue)
                                                 .is_predeclared;
                json_t *subject = name_subject(poll, "queue", entry->config->queue,
                                               entry->config->transport->brokers->name);
                CEL_WITHIN_MS(poll->ctx, QUEUE_MS_MAX);

                record_result(poll, subject, is_in_definitions, bridge_entry_require_queue(poll->ctx, entry));
        }
}

int bridge_watch_missing_queues(cel_ctx *ctx, void *arg)
{
        bridge_watch *watch = arg;

        for (int64_t pause_ms = 0; cel_sleep_ms(ctx, pause_ms) >= 0;) {
                queue_poll poll = {.ctx = ctx, .watch = watch, .missing = json_object()};
                cel_time begun = cel_ctx_now(ctx);

                poll_target_queues(&poll);
                bridge_brokers_each(ctx, &watch->fleet->brokers, poll_broker, &poll);
                json_decref(watch->missing_queues);
                watch->missing_queues = poll.missing;
                pause_ms = PAUSE_FACTOR * bridge_ms_between(begun, cel_ctx_now(ctx));
                pause_ms = MIN(MAX(pause_ms, PAUSE_MS_MIN), PAUSE_MS_MAX);
        }
        json_decref(CEL_TAKE(watch->missing_queues));
        return 0;
}
