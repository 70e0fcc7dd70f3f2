/* SPDX-License-Identifier: Apache-2.0
 *
 * Restores a worker's plain queue on a broker that has returned without its data. An exchange drops the events of a missing queue silently.
 *
 * Design notes. Each condition prevents a wrong declaration:
 *
 * - Only the worker that has created the queue knows the queue's type and arguments. An import of definitions skips an existing queue, so
 *   another worker's declaration would replace an administrator's quorum queue with a classic queue.
 * - A worker without keys knows no binding, so its new queue would only hide the loss.
 * - Without a reconnect, or while NAME.dead exists, an operator or a policy has deleted the queue.
 * - A topic exchange in place of a fanout exchange would drop events. */
#include "base/broker_error.h"
#include "driver/predeclared.h"
#include "notify/worker.h"

#include <celadon/log.h>
#include <stdio.h>
#include <stdlib.h>

struct own_queue {
        uint64_t reconnects; /* of the transport, when the queue last existed */
        bool is_missing;
        bool restores_exchange;
        unsigned bindings_n;
        struct {
                char exchange[QUEUE_NAME_BYTES], key[QUEUE_NAME_BYTES];
        } bindings[];
};

static uint64_t count_reconnects(const worker *w)
{
        return cel_transport_get_stats(w->transport).reconnects;
}

static bool is_queue_missing(cel_ctx *ctx, const worker *w, const char *name)
{
        cel_queue_state state;
        CEL_WITHIN_MS(ctx, WORKER_INSPECT_MS);
        int r = cel_transport_inspect_queue(ctx, w->transport, name, &state);

        return r == CEL_ENOTFOUND && !cel__broker_error_is_unavailable(cel_ctx_error_text(ctx, r));
}

/* The transport binds only after the consumer's backoff, and the exchange would drop events meanwhile. The transport also logs and retries a
 * binding that fails here. */
static void bind_immediately(cel_ctx *ctx, const worker *w)
{
        const struct own_queue *own = w->own_queue;
        int r = own->restores_exchange ? plain_queue_declare_exchange(ctx, w) : 0;

        for (unsigned i = 0; i < own->bindings_n && r >= 0; i++)
                r = cel__transport_bind(ctx, w->transport,
                                        &(cel_queue){.name = w->name,
                                                     .exchange = own->bindings[i].exchange,
                                                     .binding_key = own->bindings[i].key});
}

/* The start declares a missing exchange. An existing exchange must equal that declaration. */
static bool can_restore_exchange(cel_ctx *ctx, const worker *w)
{
        if (!*w->declared_exchange)
                return false;
        int r = cel__transport_compare_exchange(ctx, w->transport, w->declared_exchange);

        return r >= 0 || r == CEL_ENOTFOUND;
}

int restore_enable(cel_ctx *ctx, worker *w, const cel_notification_target *bindings, unsigned n)
{
        struct own_queue *own = calloc(1, sizeof(*own) + n * sizeof(own->bindings[0]));

        if (!own)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        own->reconnects = count_reconnects(w);
        own->bindings_n = n;
        for (unsigned i = 0; i < n; i++) {
                snprintf(own->bindings[i].exchange, QUEUE_NAME_BYTES, "%s", bindings[i].exchange);
                snprintf(own->bindings[i].key, QUEUE_NAME_BYTES, "%s", bindings[i].topic);
        }
        own->restores_exchange = can_restore_exchange(ctx, w);
        w->own_queue = own;
        return 0;
}

void restore_note_queue(worker *w)
{
        if (!w->own_queue)
                return;
        w->own_queue->reconnects = count_reconnects(w);
        if (w->own_queue->is_missing) /* another program has replaced the queue */
                free(CEL_TAKE(w->own_queue));
}

/* The declarations have no deadline, because no later check would finish a restore that has declared NAME. */
bool restore_missing_queue(cel_ctx *ctx, worker *w)
{
        struct own_queue *own = w->own_queue;
        const uint64_t reconnects = count_reconnects(w);

        if (!own)
                return false;
        own->is_missing = true;
        if (reconnects == own->reconnects || !is_queue_missing(ctx, w, w->dead_letter_queue) ||
            plain_queue_declare(ctx, w, &(cel_queue){.name = w->name, .durable = true}) < 0)
                return false;
        own->is_missing = false;
        own->reconnects = reconnects;
        cel_error(ctx, "WORKER-QUEUE-RESTORED",
                  "the broker has lost the queues %s and %s with their messages, so the worker declares both "
                  "queues again, and binds its keys. Bindings that were added by hand are lost: add those "
                  "bindings again, and have the producers repeat the lost events",
                  w->name, w->dead_letter_queue);
        bind_immediately(ctx, w);
        /* After a failure, the next dead letter declares its queue. */
        copy_queue_declare(ctx, w->transport, w->dead_letter_queue);
        return true;
}
