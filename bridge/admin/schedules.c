/* SPDX-License-Identifier: Apache-2.0
 *
 * The member `schedule` of a route. */
#include "bridge/admin/routes.h"

#include "bridge/route/source.h"
#include "bridge/text/json.h"
#include "schedule/last_run.h"

#include <string.h>

/* A process that is not active may have missed later runs, and so gets no last run. */
static cel__schedule_view get_view(const bridge_route *route)
{
        const cel_schedule *schedule = route && route->source.inlets_n > 0 ? route->source.inlets[0].schedule
                                                                           : NULL;
        cel__schedule_view view = schedule ? cel__schedule_get_view(schedule) : (cel__schedule_view){0};

        if (view.last_run && !cel_schedule_get_stats(schedule).active)
                view.last_run = NULL;
        return view;
}

static json_t *slot_json(const cel__zone *zone, int64_t slot_s)
{
        char text[CEL__SLOT_TEXT_BYTES];

        cel__format_slot(zone, slot_s, text);
        return json_string(text);
}

static json_t *last_run_json(const cel__schedule_view *view)
{
        const json_t *run = view->last_run;

        if (!run)
                return NULL;
        return json_pack("{s:o, s:o, s:s, s:s*, s:I}", "slot",
                         slot_json(view->zone, json_integer_value(json_object_get(run, "slot"))), "ended_at",
                         bridge_json_time(json_integer_value(json_object_get(run, "ended_ms"))), "outcome",
                         bridge_json_member(run, "outcome"), "error",
                         json_string_value(json_object_get(run, "error")), "skipped_slots",
                         json_integer_value(json_object_get(run, "skipped")));
}

bool bridge_last_slot_has_failed(const bridge_route *route)
{
        const json_t *run = get_view(route).last_run;

        return run && strcmp(bridge_json_member(run, "outcome"), "ok") != 0;
}

bool bridge_schedule_is_standby(const bridge_route *route)
{
        return get_view(route).is_standby && route->meter.in_hand == 0;
}

json_t *bridge_schedule_json(const bridge_source_config *from, const bridge_route *route)
{
        const cel_schedule_stats stats = route ? bridge_route_schedule_stats(route) : (cel_schedule_stats){0};
        const cel__schedule_view view = get_view(route);
        const bool knows_next_slot = stats.active || view.is_standby;

        return json_pack("{s:s, s:s*, s:b, s:b, s:o*, s:o*, s:I, s:I, s:o*}", "expression", from->schedule,
                         "timezone", from->timezone, "active", stats.active, "standby", view.is_standby,
                         "next_slot",
                         stats.next_slot_s > 0 ? bridge_json_time(stats.next_slot_s * 1000) : NULL,
                         "next_slot_local", knows_next_slot ? slot_json(view.zone, stats.next_slot_s) : NULL,
                         "overdue_seconds", (json_int_t)stats.overdue_s, "skipped_slots",
                         (json_int_t)stats.skipped_slots, "last_run", last_run_json(&view));
}
