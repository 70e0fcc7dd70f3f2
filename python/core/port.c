/* SPDX-License-Identifier: Apache-2.0
 *
 * A port tells an event loop of Python's which work is done: one descriptor for all that the loop waits for.
 *
 * Design notes. Work may be done before or while somebody asks to be told. Both sides change work.port in one step, and whoever comes
 * second puts the work into the port's list: when it is done, work.port is &told and stays so. */
#include "core.h"

#include <pthread.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define PORT "celadon.port"

struct port {
        _Atomic unsigned refs; /* Python's, and one for each work that has it */
        pthread_mutex_t mutex;
        work *first, **end; /* references; done, and not taken yet */
        int fd;             /* readable while there is a first one */
};

static port told;

static void port_unref(port *p)
{
        if (atomic_fetch_sub(&p->refs, 1) > 1)
                return;
        for (work *next, *w = p->first; w; w = next) { /* nobody has taken them */
                next = w->next;
                work_unref(w);
        }
        pthread_mutex_destroy(&p->mutex);
        close(p->fd);
        free(p);
}

/* Takes a reference to each. */
static void push(port *p, work *w)
{
        pthread_mutex_lock(&p->mutex);
        if (!p->first)
                eventfd_write(p->fd, 1);
        w->next = NULL;
        *p->end = w;
        p->end = &w->next;
        pthread_mutex_unlock(&p->mutex);
        port_unref(p);
}

void port_tell(work *w)
{
        port *p = atomic_exchange(&w->port, &told);

        if (!p)
                return;
        atomic_fetch_add(&w->refs, 1);
        push(p, w);
}

static work *take_all_done(port *p)
{
        pthread_mutex_lock(&p->mutex);
        work *first = p->first;
        p->first = NULL;
        p->end = &p->first;
        eventfd_read(p->fd, &(eventfd_t){0});
        pthread_mutex_unlock(&p->mutex);
        return first;
}

static port *port_of(PyObject *capsule)
{
        return PyCapsule_GetPointer(capsule, PORT);
}

static void forget(PyObject *capsule)
{
        port_unref(port_of(capsule));
}

PyObject *port_new(PyObject *module, PyObject *unused)
{
        port *p = calloc(1, sizeof(*p));

        if (!p)
                return PyErr_NoMemory();
        p->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (p->fd < 0) {
                free(p);
                return PyErr_SetFromErrno(PyExc_OSError);
        }
        atomic_store(&p->refs, 1);
        pthread_mutex_init(&p->mutex, NULL);
        p->end = &p->first;
        PyObject *capsule = PyCapsule_New(p, PORT, forget);
        if (!capsule)
                port_unref(p);
        return capsule;
}

PyObject *port_fileno(PyObject *module, PyObject *capsule)
{
        port *p = port_of(capsule);

        return p ? PyLong_FromLong(p->fd) : NULL;
}

PyObject *port_follow(PyObject *module, PyObject *args)
{
        PyObject *work_capsule, *port_capsule;
        port *none = NULL;
        long key;

        if (!PyArg_ParseTuple(args, "OOl", &work_capsule, &port_capsule, &key))
                return NULL;
        work *w = work_of(work_capsule);
        port *p = w ? port_of(port_capsule) : NULL;
        if (!p)
                return NULL;
        w->key = key;
        atomic_fetch_add(&p->refs, 1);
        if (!atomic_compare_exchange_strong(&w->port, &none, p)) { /* it is done already */
                atomic_fetch_add(&w->refs, 1);
                push(p, w);
        }
        Py_RETURN_NONE;
}

PyObject *port_take(PyObject *module, PyObject *capsule)
{
        port *p = port_of(capsule);
        PyObject *keys = p ? PyList_New(0) : NULL;

        for (work *next, *w = keys ? take_all_done(p) : NULL; w; w = next) {
                PyObject *key = PyLong_FromLong(w->key);

                if (!keys || !key || PyList_Append(keys, key) < 0)
                        Py_CLEAR(keys);
                Py_XDECREF(key);
                next = w->next;
                work_unref(w);
        }
        return keys;
}
