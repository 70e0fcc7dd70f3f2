/* SPDX-License-Identifier: Apache-2.0
 *
 * Writes the text of json.dumps() in one pass. The writer accepts only keys of the exact type str, so no two keys can become equal in JSON.
 *
 * Design notes. The writer leaves rare values to Python's encoder: a key of another type, a subclass of a container, NaN, an integer beyond
 * 64 bits, a lone surrogate, and a deep value, which may be a cycle. `simplify` runs Python code that can change the value, so each item has
 * a reference while it is written. */
#include "core.h"

#include <celadon/text.h>
#include <math.h>
#include <string.h>

enum { DEPTH_MAX = 100, SPARE_BYTES = 1000, ESCAPE_BYTES = 6 };

typedef struct output {
        char *bytes; /* owned */
        size_t used, capacity;
        PyObject *simplify; /* borrowed; as `default` of json.dumps() */
} output;

/* Ensure capacity for `n` more bytes. */
static inline bool reserve(output *out, size_t n)
{
        if (n <= out->capacity - out->used)
                return true;
        const size_t capacity = 2 * out->used + n + SPARE_BYTES;
        char *grown = realloc(out->bytes, capacity);

        if (!grown)
                return false;
        out->bytes = grown;
        out->capacity = capacity;
        return true;
}

static inline bool put(output *out, const char *bytes, size_t n)
{
        if (!reserve(out, n))
                return false;
        memcpy(out->bytes + out->used, bytes, n);
        out->used += n;
        return true;
}

static bool put_string(output *out, PyObject *string)
{
        Py_ssize_t n;
        const char *text = PyUnicode_AsUTF8AndSize(string, &n);

        if (!text)
                PyErr_Clear();
        if (!text || n > PY_SSIZE_T_MAX / 8 || !put(out, "\"", 1) || !reserve(out, ESCAPE_BYTES * (size_t)n))
                return false;
        out->used = (size_t)(cel_json_escape(out->bytes + out->used, text, (size_t)n) - out->bytes);
        return put(out, "\"", 1);
}

static bool put_integer(output *out, PyObject *value)
{
        char digits[24], *end = digits + sizeof(digits), *at = end;
        int overflow;
        const long long number = PyLong_AsLongLongAndOverflow(value, &overflow);
        unsigned long long rest = number < 0 ? -(unsigned long long)number : (unsigned long long)number;

        do
                *--at = (char)('0' + rest % 10);
        while (rest /= 10);
        if (number < 0)
                *--at = '-';
        return !overflow && put(out, at, (size_t)(end - at));
}

static bool put_real(output *out, double number)
{
        char *text = isfinite(number) ? PyOS_double_to_string(number, 'r', 0, Py_DTSF_ADD_DOT_0, NULL) : NULL;
        const bool is_written = text && put(out, text, strlen(text));

        PyMem_Free(text);
        return is_written;
}

static bool put_value(output *out, PyObject *value, int depth);

static bool put_item(output *out, PyObject *item, int depth)
{
        Py_INCREF(item);
        const bool is_written = put_value(out, item, depth);
        Py_DECREF(item);
        return is_written;
}

static bool put_object(output *out, PyObject *dict, int depth)
{
        PyObject *key, *item;
        Py_ssize_t at = 0;

        if (!put(out, "{", 1))
                return false;
        for (bool is_first = true; PyDict_Next(dict, &at, &key, &item); is_first = false)
                if (!PyUnicode_CheckExact(key) || (!is_first && !put(out, ", ", 2)) ||
                    !put_string(out, key) || !put(out, ": ", 2) || !put_item(out, item, depth))
                        return false;
        return put(out, "}", 1);
}

static bool put_array(output *out, PyObject *items, PyObject *(*get)(PyObject *, Py_ssize_t), int depth)
{
        if (!put(out, "[", 1))
                return false;
        for (Py_ssize_t i = 0; i < Py_SIZE(items); i++)
                if ((i > 0 && !put(out, ", ", 2)) || !put_item(out, get(items, i), depth))
                        return false;
        return put(out, "]", 1);
}

static bool put_simplified(output *out, PyObject *value, int depth)
{
        if (PyDict_Check(value) || PyList_Check(value) || PyTuple_Check(value))
                return false; /* a subclass may keep its items elsewhere */
        PyObject *simple = PyObject_CallFunctionObjArgs(out->simplify, value, NULL);
        const bool is_written = simple && put_value(out, simple, depth);

        Py_XDECREF(simple);
        return is_written;
}

/* False: the value is rare, memory has run out, or an exception is set. */
static bool put_value(output *out, PyObject *value, int depth)
{
        if (PyUnicode_CheckExact(value))
                return put_string(out, value);
        if (value == Py_None || value == Py_True)
                return put(out, value == Py_None ? "null" : "true", 4);
        if (value == Py_False)
                return put(out, "false", 5);
        if (++depth > DEPTH_MAX)
                return false;
        if (PyDict_CheckExact(value))
                return put_object(out, value, depth);
        if (PyList_CheckExact(value))
                return put_array(out, value, PyList_GetItem, depth);
        if (PyTuple_CheckExact(value))
                return put_array(out, value, PyTuple_GetItem, depth);
        if (PyLong_Check(value))
                return put_integer(out, value);
        if (PyUnicode_Check(value))
                return put_string(out, value);
        if (PyFloat_Check(value))
                return put_real(out, PyFloat_AsDouble(value));
        return put_simplified(out, value, depth);
}

PyObject *json_write(PyObject *module, PyObject *args)
{
        output out = {0};
        PyObject *value, *text = NULL;

        if (!PyArg_UnpackTuple(args, "write_json", 2, 2, &value, &out.simplify))
                return NULL;
        if (put_value(&out, value, 0)) {
                text = PyUnicode_DecodeASCII(out.bytes, (Py_ssize_t)out.used, NULL);
        } else if (!PyErr_Occurred() || PyErr_ExceptionMatches(PyExc_TypeError)) {
                PyErr_Clear(); /* Python's encoder raises that error again, since 3.14 with the item's path */
                text = Py_BuildValue("");
        }
        free(out.bytes);
        return text;
}
