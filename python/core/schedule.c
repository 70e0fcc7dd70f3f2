/* SPDX-License-Identifier: Apache-2.0
 *
 * The schedule of a worker, which publishes the slots to the worker's queue. */
#include "core.h"

#include <string.h>

struct schedule {
        char *expression, *destination; /* owned */
        char *timezone;                 /* owned; NULL: UTC */
        unsigned catch_up;
        cel_schedule *publisher; /* owned; NULL: closed */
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
        const char *expression, *timezone, *destination;
        unsigned catch_up;

        if (!PyArg_Parse(options, "(szIs)", &expression, &timezone, &catch_up, &destination))
                return NULL;
        schedule *s = malloc(sizeof(*s));
        if (s) {
                *s = (schedule){.expression = strdup(expression),
                                .destination = strdup(destination),
                                .timezone = timezone ? strdup(timezone) : NULL,
                                .catch_up = catch_up};
                if (s->expression && s->destination && (s->timezone || !timezone))
                        return s;
        }
        schedule_free(s);
        PyErr_NoMemory();
        return NULL;
}

int schedule_open(cel_ctx *ctx, schedule *s, cel_transport *transport, const char *queue, bool declares)
{
        const cel_schedule_options options = {.expression = s->expression,
                                              .timezone = s->timezone,
                                              .queue = queue,
                                              .catch_up = s->catch_up,
                                              .passive = !declares};

        return cel_schedule_open(ctx, transport, &options, &s->publisher);
}

void schedule_close(cel_ctx *ctx, schedule *s)
{
        if (s)
                cel_schedule_close(ctx, CEL_TAKE(s->publisher));
}

PyObject *schedule_next_slot(PyObject *module, PyObject *args)
{
        cel_schedule_options options = {0};
        long long after_s;
        int64_t slot_s;
        char why[512];

        if (!PyArg_ParseTuple(args, "szL", &options.expression, &options.timezone, &after_s))
                return NULL;
        if (cel_schedule_next(&options, after_s, &slot_s, why, sizeof(why)) < 0)
                return PyErr_Format(PyExc_ValueError, "%s", why);
        return PyLong_FromLongLong(slot_s);
}
