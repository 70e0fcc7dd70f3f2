/* SPDX-License-Identifier: Apache-2.0
 *
 * The statistics that only a worker's listener knows. The loop writes them, and any Python thread reads them, also after the worker's end. */
#include "core.h"

#define WORKER_STATE "celadon.worker_state"

worker_state *worker_state_of(PyObject *capsule)
{
        worker_state *state = PyCapsule_GetPointer(capsule, WORKER_STATE);

        if (state)
                state->refs++;
        return state;
}

void worker_state_unref(worker_state *state)
{
        if (state && atomic_fetch_sub(&state->refs, 1) == 1)
                free(state);
}

static void release_capsule(PyObject *capsule)
{
        worker_state_unref(PyCapsule_GetPointer(capsule, WORKER_STATE));
}

PyObject *worker_state_new(PyObject *module, PyObject *unused)
{
        worker_state *state = calloc(1, sizeof(*state));

        if (!state)
                return PyErr_NoMemory();
        state->refs = 1;
        PyObject *capsule = PyCapsule_New(state, WORKER_STATE, release_capsule);
        if (!capsule)
                free(state);
        return capsule;
}

PyObject *worker_state_read(PyObject *module, PyObject *capsule)
{
        worker_state *state = PyCapsule_GetPointer(capsule, WORKER_STATE);

        return state ? Py_BuildValue("(kN)", atomic_load(&state->dead_letters),
                                     PyBool_FromLong(state->is_stalled))
                     : NULL;
}

PyObject *worker_state_read_schedule(PyObject *module, PyObject *capsule)
{
        worker_state *state = PyCapsule_GetPointer(capsule, WORKER_STATE);

        return state ? Py_BuildValue("(iLK)", (int)state->schedule_is_active,
                                     atomic_load(&state->schedule_overdue_s),
                                     atomic_load(&state->skipped_slots))
                     : NULL;
}
