/* SPDX-License-Identifier: Apache-2.0 */
#include "schedule/last_run.h"

#include <celadon/error.h>
#include <stdlib.h>
#include <string.h>

enum { RUN_BYTES_MAX = 8192 };

static int64_t number(const json_t *run, const char *name)
{
        return json_integer_value(json_object_get(run, name));
}

static bool is_valid(const json_t *run, int64_t slot_s_max)
{
        return number(run, "slot") > 0 && number(run, "slot") <= slot_s_max && number(run, "ended_ms") > 0 &&
               number(run, "ended_ms") / 1000 <= CEL__CALENDAR_S_MAX &&
               json_dumpb(run, NULL, 0, JSON_COMPACT) <= RUN_BYTES_MAX;
}

bool cel__run_replaces(const json_t *run, const json_t *known, int64_t slot_s_max)
{
        if (!is_valid(run, slot_s_max))
                return false;
        if (!is_valid(known, slot_s_max))
                return true;
        const char *member = number(run, "slot") != number(known, "slot") ? "slot" : "ended_ms";

        return number(run, member) > number(known, member);
}

int cel__schedule_report_run(cel_ctx *ctx, cel_transport *transport, const char *clock_queue, json_t *run)
{
        json_auto_t *report = json_pack("{s:O}", "last_run", run);
        cel_auto_free char *body = json_dumps(report, JSON_COMPACT);

        if (!body)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        const cel_message message = {.routing_key = clock_queue,
                                     .content_type = "application/json",
                                     .delivery_mode = 2,
                                     .body = body,
                                     .body_bytes = strlen(body)};

        return cel_publish(ctx, transport, &message, CEL_PUBLISH_MANDATORY);
}
