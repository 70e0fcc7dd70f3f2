/* SPDX-License-Identifier: Apache-2.0 */
#include "core.h"

#include <errno.h>
#include <string.h>

#define WORK "celadon.work"

work *work_of(PyObject *capsule)
{
        return PyCapsule_GetPointer(capsule, WORK);
}

void work_unref(work *w)
{
        if (atomic_fetch_sub(&w->refs, 1) > 1)
                return;
        sem_destroy(&w->done);
        free(w->text);
        if (w->free_arg)
                w->free_arg(w->arg);
        free(w);
}

/* Takes the loop's reference. */
static void finish(work *w)
{
        atomic_store(&w->is_done, true);
        sem_post(&w->done);
        port_tell(w);
        work_unref(w);
}

static int run_work(cel_ctx *ctx, void *arg)
{
        work *w = arg;

        w->ctx = ctx;
        w->status = w->canceled ? CEL_ECANCELED : w->run(ctx, w);
        w->ctx = NULL;
        if (w->status < 0)
                w->text = strdup(cel_ctx_error_text(ctx, w->status));
        finish(w);
        return 0;
}

static void forget(PyObject *capsule)
{
        work_unref(work_of(capsule));
}

PyObject *work_start(int (*run)(cel_ctx *, work *), void *arg, void (*free_arg)(void *))
{
        work *w = arg ? calloc(1, sizeof(*w)) : NULL;

        if (!w) {
                if (free_arg)
                        free_arg(arg);
                return PyErr_NoMemory();
        }
        w->run = run;
        w->arg = arg;
        w->free_arg = free_arg;
        sem_init(&w->done, 0, 0);
        atomic_store(&w->refs, 1);
        PyObject *capsule = PyCapsule_New(w, WORK, forget);
        if (!capsule) {
                work_unref(w);
                return NULL;
        }
        atomic_store(&w->refs, 2);
        int r = process_submit(&(cel_job){.run = run_work, .arg = w});
        if (r < 0) { /* what waits for it learns that at once */
                w->status = r;
                w->text = strdup(r == CEL_EAGAIN ? "too many calls are in flight (fixed limit)"
                                                 : cel_error_text(r));
                finish(w);
        }
        return capsule;
}

/* On the loop's thread. Takes a reference. */
static void cancel(void *arg)
{
        work *w = arg;

        w->canceled = true;
        if (w->ctx)
                cel_ctx_cancel(w->ctx);
        work_unref(w);
}

PyObject *work_cancel(PyObject *module, PyObject *capsule)
{
        work *w = work_of(capsule);

        if (!w)
                return NULL;
        atomic_fetch_add(&w->refs, 1);
        if (process_post(cancel, w) < 0) /* then it ends by itself */
                work_unref(w);
        Py_RETURN_NONE;
}

static PyObject *result_of(const work *w)
{
        if (w->handle)
                return Py_BuildValue("(iN)", w->status, PyCapsule_New(w->handle, w->kind, w->forget_handle));
        if (w->status < 0 && w->text) /* the text may have a truncated character */
                return Py_BuildValue("(iN)", w->status, PyUnicode_FromFormat("%s", w->text));
        return Py_BuildValue("(iz)", w->status, w->text);
}

PyObject *work_wait(PyObject *module, PyObject *capsule)
{
        work *w = work_of(capsule);

        while (w) {
                int r;

                if (atomic_load(&w->is_done))
                        return result_of(w);
                Py_BEGIN_ALLOW_THREADS;
                r = sem_wait(&w->done) < 0 ? errno : 0;
                Py_END_ALLOW_THREADS;
                if (r == 0) {
                        sem_post(&w->done); /* for whoever asks again */
                        return result_of(w);
                }
                if (PyErr_CheckSignals() < 0) /* its handler has raised: nobody waits any more */
                        return NULL;
        }
        return NULL;
}
