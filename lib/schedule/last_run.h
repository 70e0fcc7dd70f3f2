/* SPDX-License-Identifier: Apache-2.0
 *
 * The outcome of a schedule's newest finished slot, which the schedule's state keeps in the member `last_run`.
 *
 * Design notes. One process can run a slot while another process holds the state. So the runner publishes a report, {"last_run": {…}}, to the
 * clock queue. A report has no `version`, so it is never taken for a state, and version 0.17 drops it. The holder keeps the report
 * unacknowledged until its next regular write of the state. A report therefore causes no write, and survives the holder's crash.
 *
 * A run is a JSON object with `slot` in seconds and `ended_ms`, both since 1970. Its other members are the runner's. All this is a stored format. */
#ifndef CEL_SCHEDULE_LAST_RUN_H
#define CEL_SCHEDULE_LAST_RUN_H

#include "schedule/calendar.h"

#include <celadon/schedule.h>
#include <jansson.h>

/* Is `run` valid, and is it the later slot or the later run of the same slot? Both may be NULL. A slot after `slot_s_max` is invalid, because
 * that slot would hide all runs until its time. */
bool cel__run_replaces(const json_t *run, const json_t *known, int64_t slot_s_max);

/* This needs no open schedule, because a stopping process closes its schedule before its last run ends.
 * Waits:  for the publisher confirm.
 * Errors: as cel_publish(). */
int cel__schedule_report_run(cel_ctx *ctx, cel_transport *transport, const char *clock_queue, json_t *run);

/* The pointers are borrowed until the caller waits. */
typedef struct cel__schedule_view {
        bool is_standby;        /* the process consumes the clock queue, but has no state */
        const json_t *last_run; /* NULL: none is recorded. Only the active process has the current value */
        const cel__zone *zone;
} cel__schedule_view;

cel__schedule_view cel__schedule_get_view(const cel_schedule *schedule);

#endif
