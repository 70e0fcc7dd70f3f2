/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/time_limit.h"

#include "bridge/yaml/values.h"

#include <celadon/error.h>
#include <string.h>

int bridge_name_time_limit(cel_ctx *ctx, int r, int64_t ms, const char *setting)
{
        static const char lead[] = "; the time limit is ";

        if (r != CEL_ETIMEDOUT || strstr(cel_ctx_error_text(ctx, r), lead))
                return r;
        return cel_fail(ctx, r, "%s%s%s (%s)", cel_ctx_error_text(ctx, r), lead, bridge_duration(ms).text,
                        setting ? setting : "fixed");
}
