/* SPDX-License-Identifier: Apache-2.0
 *
 * Finds a TTL on an existing NAME.retry, which is a common name for the delay queue of another consumer. Without a dead-letter routing key, an
 * expired copy has the routing key NAME.retry, and usually reaches no queue.
 *
 * Design notes. AMQP cannot read a queue's arguments. But RabbitMQ refuses a declaration that differs from the queue, and quotes one difference.
 * So each declaration adopts the last difference, until the broker agrees. A policy stays invisible. */
#include "base/broker_error.h"
#include "notify/worker.h"

#include <celadon/log.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
        DECLARATIONS_MAX = 24,
        NO_TTL = -1,
        /* A retry can wait for hours, but hardly for a day. Retries in place would cost more, because hopeless events stall the worker. */
        SAFE_TTL_MS_MIN = 24 * 60 * 60 * 1000,
};

/* The broker quotes values of all types alike, and an exchange's name can resemble another type. */
static int adopt_setting(const cel__broker_setting *setting, cel_queue *queue, cel_headers *arguments)
{
        const bool is_true = strcmp(setting->value, "true") == 0;
        char *end;
        const int64_t number = strtoll(setting->value, &end, 10);

        if (strcmp(setting->name, "auto_delete") == 0) {
                queue->auto_delete = is_true;
                /* The transport never declares a quorum queue as auto-delete. */
                return cel_headers_set_str(arguments, "x-queue-type", "classic");
        }
        if (strcmp(setting->name, "durable") == 0)
                queue->durable = is_true;
        else if (!setting->is_set)
                cel_headers_remove(arguments, setting->name);
        else if (strcmp(setting->name, "x-single-active-consumer") == 0)
                return cel_headers_set_bool(arguments, setting->name, is_true);
        else if (*end || strcmp(setting->name, "x-dead-letter-exchange") == 0)
                return cel_headers_set_str(arguments, setting->name, setting->value);
        else
                return cel_headers_set_int(arguments, setting->name, number);
        return 0;
}

/* The result is NO_TTL for a queue with a dead-letter routing key, and without configure permission. Long names cut the broker's text off, and
 * an unreadable TTL counts as 0. So does the TTL that an unreadable dead-letter exchange may hide. */
static int find_ttl(cel_ctx *ctx, const worker *w, int64_t *ret_ttl_ms)
{
        cel_auto(cel_headers) *arguments = NULL;
        int r = copy_queue_arguments(&arguments);
        cel_queue queue = {.name = w->retry_queue, .durable = true, .arguments = arguments};

        *ret_ttl_ms = NO_TTL;
        for (int i = 0; i < DECLARATIONS_MAX && r >= 0; i++) {
                r = queue_declare_exactly(ctx, w->transport, queue);
                if (r != CEL_ECONFLICT)
                        return r == CEL_ENOMEM ? r : 0;
                const char *text = cel_ctx_error_text(ctx, r);
                cel__broker_setting setting = {0};
                const bool is_readable = cel__broker_error_setting(text, &setting);

                if (cel__broker_error_differs(text, "x-dead-letter-routing-key")) {
                        *ret_ttl_ms = NO_TTL;
                        return 0;
                }
                if (cel__broker_error_differs(text, "x-message-ttl"))
                        *ret_ttl_ms = strtoll(setting.value, NULL, 10);
                if (!is_readable && cel__broker_error_differs(text, "x-dead-letter-exchange"))
                        *ret_ttl_ms = MAX(*ret_ttl_ms, 0);
                if (!is_readable)
                        return 0;
                r = adopt_setting(&setting, &queue, arguments);
        }
        return r;
}

int retry_ttl_check(cel_ctx *ctx, worker *w)
{
        int64_t ttl_ms = NO_TTL;

        if (cel__transport_driver(w->transport) == &cel__rabbit_driver && find_ttl(ctx, w, &ttl_ms) < 0)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        if (ttl_ms == NO_TTL)
                return 0;
        w->retry_queue_is_unsafe = ttl_ms < SAFE_TTL_MS_MIN;
        cel_error(
                ctx, "WORKER-RETRY-QUEUE-TTL",
                "queue %s has a TTL that can lose events, %s; copies that already wait there can still expire: "
                "stop that queue's other publishers, let the workers drain the queue, stop the workers, move any "
                "remaining messages to queue %s with `celadon bus move`, and delete the empty retry queue",
                w->retry_queue,
                w->retry_queue_is_unsafe ? "so new events that fail are retried in place"
                                         : "but still gets failed events, because the TTL is a day or more",
                w->name);
        return 0;
}
