/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A string that is made a value of takes three allocations. So the strings that every message has are only found, and copied
 * into one piece of memory. */
#include "wire/explain.h"
#include "wire/json_text.h"

#include <stdlib.h>
#include <string.h>

/* Say why the reader has failed. Returns the error as this folder has it. */
static int explain_failure(const cel__json_reader *reader, const char *what, char *why, size_t why_bytes)
{
        if (reader->error == CEL_ENOMEM)
                return CEL_ENOMEM;
        if (reader->error == CEL_ETOOBIG)
                cel__explain(why, why_bytes, "%s is nested deeper than %d levels (fixed limit)", what,
                             CEL__JSON_DEPTH_MAX);
        else
                cel__explain(why, why_bytes, "%s is not JSON: %s", what, reader->why);
        return CEL_EDECODE;
}

int cel__json_read(const char *text, size_t n, const char *what, json_t **ret_json, char *why,
                   size_t why_bytes)
{
        cel__json_reader reader;

        cel__json_reader_init(&reader, text, n, CEL__JSON_PYTHON, CEL__JSON_DEPTH_MAX);
        json_t *json = ret_json ? cel__json_load(&reader) : NULL;
        if (ret_json ? !json : cel__json_check(&reader) < 0)
                return explain_failure(&reader, what, why, why_bytes);
        if (ret_json)
                *ret_json = json;
        return 0;
}

/* --- Members ---------------------------------------------------------------------------------- */

/* Take what is wanted of the member that the reader is at, and go to its end. False: the reader has failed, or else memory is out. */
static inline bool pick_member(cel__json_reader *reader, const cel__picking *p)
{
        cel_auto_free char *copy = NULL;
        size_t n;
        const char *name = cel__json_said(&reader->name, &n, &copy);
        cel__member *m = p->members, *end = m + p->members_n;

        if (!name)
                return false;
        while (m < end && (m->name_n != n || memcmp(m->name, name, n) != 0))
                m++;
        if (m < end)
                m->found = reader->value;
        if (m < end && m->value) {
                json_decref(*m->value);
                return (*m->value = cel__json_make(reader));
        }
        size_t prefix_n = p->prefix && *p->prefix ? strlen(p->prefix) : 0;
        if (!p->prefix || n < prefix_n || (prefix_n > 0 && memcmp(name, p->prefix, prefix_n) != 0))
                return !reader->is_open || cel__json_finish(reader);
        if (!*p->others)
                *p->others = json_object();
        return json_object_setn_new_nocheck(*p->others, name + prefix_n, n - prefix_n,
                                            cel__json_make(reader)) == 0;
}

static int keep_texts(const cel__picking *p)
{
        cel__member *end = p->members + p->members_n;
        size_t bytes = 0;

        for (const cel__member *m = p->members; m < end; m++)
                bytes += m->text && cel__json_is_text(&m->found) ? cel__json_bytes(&m->found) + 1 : 0;
        if (bytes == 0)
                return 0;
        free(*p->texts);
        char *to = *p->texts = malloc(bytes);
        if (!to)
                return CEL_ENOMEM;
        for (cel__member *m = p->members; m < end; m++)
                if (m->text && cel__json_is_text(&m->found)) {
                        *m->text = to;
                        m->text_n = cel__json_unescape(&m->found, to);
                        to += m->text_n + 1;
                }
        return 0;
}

int cel__json_pick(const char *text, size_t n, const char *what, const cel__picking *picking, char *why,
                   size_t why_bytes)
{
        cel__json_reader reader;

        cel__json_reader_init(&reader, text, n, CEL__JSON_PYTHON, CEL__JSON_DEPTH_MAX);
        bool is_object = cel__json_next(&reader) && reader.value.kind == CEL__JSON_OBJECT;
        while (cel__json_next(&reader))
                if (is_object && reader.name.kind && !pick_member(&reader, picking) && reader.error == 0)
                        return CEL_ENOMEM;
        if (reader.error < 0)
                return explain_failure(&reader, what, why, why_bytes);
        if (is_object)
                return keep_texts(picking);
        cel__explain(why, why_bytes, "%s is JSON, but not an object", what);
        return CEL_EDECODE;
}

bool cel__json_salvage(const char *text, size_t n, const cel__picking *picking)
{
        cel__json_reader reader, string;
        bool has_string = false;

        cel__json_reader_init(&reader, text, n, CEL__JSON_OUTLINE, 1);
        while (cel__json_next(&reader)) {
                cel__json_reader_init(&string, reader.value.begin, cel__json_bytes(&reader.value),
                                      CEL__JSON_PYTHON, 0);
                if (reader.name.kind && reader.value.kind == CEL__JSON_STRING &&
                    cel__json_check(&string) >= 0)
                        has_string |= pick_member(&reader, picking);
        }
        keep_texts(picking);
        return has_string;
}

int cel__json_check_texts(const cel__member *members, size_t n, size_t required_n, const char *what,
                          char *why, size_t why_bytes)
{
        for (size_t i = 0; i < n; i++) {
                bool absent = members[i].found.kind == CEL__JSON_NONE ||
                              members[i].found.kind == CEL__JSON_NULL;

                if (absent ? i < required_n : !cel__json_is_text(&members[i].found)) {
                        cel__explain(why, why_bytes, "not %s: its %s is %s", what, members[i].name,
                                     absent ? "missing" : "not a string");
                        return CEL_EDECODE;
                }
        }
        return 0;
}
