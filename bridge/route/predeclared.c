/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/predeclared.h"

#include "driver/predeclared.h"

#include <celadon/error.h>

void bridge_forbid_declarations(cel_transport *transport)
{
        cel__transport_forbid_declarations(transport);
}

int bridge_require_queue(cel_ctx *ctx, cel_transport *transport, const char *name)
{
        cel_queue_state state;
        int r = cel_transport_inspect_queue(ctx, transport, name, &state);

        if (r == CEL_ENOTFOUND)
                return cel_fail(ctx, r, "queue \"%s\" is missing: " BRIDGE_IMPORT_REMEDY, name);
        /* RabbitMQ 4.2.6 and 4.3.0 require the configure permission for a passive declare. */
        return r == CEL_EACCESS ? 0 : r;
}

int bridge_bind_queue(cel_ctx *ctx, cel_transport *transport, const cel_queue *queue)
{
        int r = cel__transport_bind(ctx, transport, queue);

        if (r == CEL_ENOTFOUND)
                return cel_fail(ctx, r, "queue \"%s\" or its exchange is missing: " BRIDGE_IMPORT_REMEDY,
                                queue->name);
        return r;
}
