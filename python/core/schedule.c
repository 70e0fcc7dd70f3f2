/* SPDX-License-Identifier: Apache-2.0
 *
 * The schedule of a worker, which publishes the slots to the worker's queue. Only the loop may read the library's statistics, so a task copies
 * them for Python's threads. */
#include "core.h"

#include <string.h>

enum { COPY_MS = 500 };

struct schedule {
        char *expression, *destination; /* owned */
        char *timezone;                 /* owned; NULL: UTC */
        unsigned catch_up;
        cel_schedule *publisher; /* owned; NULL: closed */
        cel_scope *scope;        /* owned; of copy_stats() */
        worker_state *state;     /* borrowed */
};

void schedule_free(schedule *s)
{
        if (!s)
                return;
        free(s->expression);
        free(s->destination);
        free(s->timezone);
        free(s);
}

schedule *schedule_new(PyObject *options)
{
        const char *expression, *zone, *destination;
        unsigned catch_up;

        if (!PyArg_Parse(options, "(szIs)", &expression, &zone, &catch_up, &destination))
                return NULL;
        schedule *s = malloc(sizeof(*s));
        if (s) {
                *s = (schedule){.expression = strdup(expression),
                                .destination = strdup(destination),
                                .timezone = zone ? strdup(zone) : NULL,
                                .catch_up = catch_up};
                if (s->expression && s->destination && (s->timezone || !zone))
                        return s;
        }
        schedule_free(s);
        PyErr_NoMemory();
        return NULL;
}

static int copy_stats(cel_ctx *ctx, void *arg)
{
        const schedule *s = arg;

        while (s->publisher) {
                const cel_schedule_stats stats = cel_schedule_get_stats(s->publisher);

                s->state->schedule_is_active = stats.active;
                s->state->schedule_overdue_s = stats.overdue_s;
                s->state->skipped_slots = stats.skipped_slots;
                if (cel_sleep_ms(ctx, COPY_MS) < 0)
                        break;
        }
        return 0;
}

int schedule_open(cel_ctx *ctx, schedule *s, cel_transport *transport, const char *queue, bool declares,
                  worker_state *state)
{
        const cel_schedule_options options = {.expression = s->expression,
                                              .timezone = s->timezone,
                                              .queue = queue,
                                              .destination = s->destination,
                                              .catch_up = s->catch_up,
                                              .passive = !declares};
        int r = cel_schedule_open(ctx, transport, &options, &s->publisher);

        s->state = state;
        if (r >= 0)
                r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &s->scope);
        return r < 0 ? r : cel_spawn(ctx, s->scope, "schedule", copy_stats, s, NULL);
}

void schedule_close(cel_ctx *ctx, schedule *s)
{
        if (!s || !s->publisher)
                return;
        cel_schedule *publisher = CEL_TAKE(s->publisher);

        s->state->schedule_is_active = false;
        s->state->schedule_overdue_s = 0;
        if (s->scope) {
                cel_scope_cancel(s->scope);
                cel_scope_close(ctx, CEL_TAKE(s->scope));
        }
        cel_schedule_close(ctx, publisher);
}

PyObject *schedule_next_slot(PyObject *module, PyObject *args)
{
        cel_schedule_options options = {0};
        long long after_s;
        int64_t slot_s;
        char why[512];

        if (!PyArg_ParseTuple(args, "szL|s", &options.expression, &options.timezone, &after_s,
                              &options.queue))
                return NULL;
        if (cel_schedule_next(&options, after_s, &slot_s, why, sizeof(why)) < 0)
                return PyErr_Format(PyExc_ValueError, "%s", why);
        return PyLong_FromLongLong(slot_s);
}
