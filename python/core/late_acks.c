/* SPDX-License-Identifier: Apache-2.0
 *
 * The log line about events that Python has finished after their connection was lost. One lost connection affects dozens of quick events,
 * so a task counts them for a moment. */
#include "core.h"

enum { COUNT_MS = 500 };

static void log_count(cel_ctx *ctx, late_acks *late)
{
        cel_warn(
                ctx, "NOTIFICATION-ACK-LATE",
                "%u %s acknowledged or rejected after the connection was lost, and will be redelivered by the broker",
                late->n, late->n == 1 ? "event was" : "events were");
        late->n = 0;
}

static int log_soon(cel_ctx *ctx, void *arg)
{
        cel_sleep_ms(ctx, COUNT_MS);
        log_count(ctx, arg);
        return 0;
}

void late_acks_add(cel_ctx *ctx, late_acks *late)
{
        if (late->n++ > 0)
                return;
        if ((!late->scope && cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &late->scope) < 0) ||
            cel_spawn(ctx, late->scope, "late acknowledgements", log_soon, late, NULL) < 0)
                log_count(ctx, late);
}

void late_acks_finish(cel_ctx *ctx, late_acks *late)
{
        if (!late->scope)
                return;
        cel_scope_cancel(late->scope);
        cel_scope_close(ctx, CEL_TAKE(late->scope));
}
