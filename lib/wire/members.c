/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/members.h"
#include "wire/bytes.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

void cel__members_init(cel__members *object, const cel__buf *out)
{
        enum { USUAL_BYTES = 1000 }; /* most messages take no more, so their buffer need not grow */

        object->error = 0;
        cel__buf_init(&object->text, out->bytes_max);
        cel__buf_reserve(&object->text, USUAL_BYTES, NULL);
}

int cel__members_finish(cel__members *object, int version, cel__buf *out)
{
        cel__buf *text = &object->text;
        int r = object->error < 0 ? object->error : cel__buf_append(text, "}", 1);

        if (r >= 0)
                r = version == 2
                            ? cel__envelope_wrap((const char *)cel__buf_head(text), cel__buf_used(text), out)
                            : cel__buf_append(out, cel__buf_head(text), cel__buf_used(text));
        cel__buf_fini(text);
        return r;
}

/* Put what stands before a member's value. False: the object has failed. */
static bool begin_member(cel__members *object, const char *name)
{
        size_t n = strlen(name);
        bool first = cel__buf_used(&object->text) == 0;
        uint8_t *start = object->error < 0 ? NULL
                                           : cel__buf_reserve(&object->text, n + sizeof(", \"\": ") - 1,
                                                              &object->error);

        if (!start)
                return false;
        uint8_t *to = first ? cel__put_bytes(start, "{\"", 2) : cel__put_bytes(start, ", \"", 3);
        to = cel__put_bytes(to, name, n);
        to = cel__put_bytes(to, "\": ", 3);
        cel__buf_commit(&object->text, (size_t)(to - start));
        return true;
}

void cel__put_member(cel__members *object, const char *name, const json_t *value, const char *json)
{
        if (begin_member(object, name))
                object->error = value ? cel__json_write(value, &object->text)
                                      : cel__buf_append(&object->text, json, strlen(json));
}

void cel__put_member_bytes(cel__members *object, const char *name, const char *string, size_t n)
{
        if (begin_member(object, name))
                object->error = string ? cel__json_write_string(string, n, &object->text)
                                       : cel__buf_append(&object->text, "null", 4);
}

void cel__put_member_string(cel__members *object, const char *name, const char *string)
{
        cel__put_member_bytes(object, name, string, string ? strlen(string) : 0);
}

void cel__put_members_of(cel__members *object, const char *other)
{
        size_t n = strlen(other);
        bool is_object = n >= sizeof("{\"\":0}") - 1 && other[0] == '{' && other[1] == '"' &&
                         other[n - 1] == '}';

        object->error = is_object ? cel__buf_append(&object->text, other, n - 1) : CEL_EINVAL;
}

void cel__put_context(cel__members *object, const json_t *context)
{
        json_t *members = (json_t *)(uintptr_t)context, *value; /* jansson's iterators do not know const */
        int r = context && !json_is_object(context) ? CEL_EINVAL : object->error;
        const char *key;

        json_object_foreach (members, key, value) {
                char name[512];
                size_t n = (size_t)snprintf(name, sizeof(name), CEL__CONTEXT_PREFIX "%s", key);

                if (r >= 0)
                        r = n < sizeof(name) ? cel__buf_append(&object->text, ", ", 2) : CEL_EINVAL;
                if (r >= 0)
                        r = cel__json_write_string(name, n, &object->text);
                if (r >= 0)
                        r = cel__buf_append(&object->text, ": ", 2);
                if (r >= 0)
                        r = cel__json_write(value, &object->text);
        }
        object->error = r;
}

int cel__get_context(const json_t *message, json_t **ret_context)
{
        static const char prefix[] = CEL__CONTEXT_PREFIX;
        json_t *object = (json_t *)(uintptr_t)message, *context = NULL;

        for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at)) {
                const char *key = json_object_iter_key(at);

                if (strncmp(key, prefix, sizeof(prefix) - 1) != 0)
                        continue;
                if (!context)
                        context = json_object();
                if (json_object_set_nocheck(context, key + sizeof(prefix) - 1, json_object_iter_value(at)) <
                    0) {
                        json_decref(context);
                        return CEL_ENOMEM;
                }
        }
        *ret_context = context;
        return 0;
}
