/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/members.h"
#include "wire/bytes.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

/* What stands before the member's value, with a name of ours. */
static int begin_member(cel__buf *out, const char *name)
{
        size_t n = strlen(name);
        bool first = cel__buf_used(out) == 0;
        int r = 0;
        uint8_t *start = cel__buf_reserve(out, n + sizeof(", \"\": ") - 1, &r);

        if (!start)
                return r;
        uint8_t *to = first ? cel__put_bytes(start, "{\"", 2) : cel__put_bytes(start, ", \"", 3);
        to = cel__put_bytes(to, name, n);
        to = cel__put_bytes(to, "\": ", 3);
        cel__buf_commit(out, (size_t)(to - start));
        return 0;
}

/* The same with any name. */
static int begin_any_member(cel__buf *out, const char *name)
{
        bool first = cel__buf_used(out) == 0;
        int r = first ? cel__buf_append(out, "{", 1) : cel__buf_append(out, ", ", 2);

        if (r >= 0)
                r = cel__json_write_string(name, strlen(name), out);
        return r < 0 ? r : cel__buf_append(out, ": ", 2);
}

int cel__put_member(cel__buf *out, const char *name, const json_t *value)
{
        int r = begin_member(out, name);

        return r < 0 ? r : cel__json_write(value, out);
}

int cel__put_member_string(cel__buf *out, const char *name, const char *value)
{
        int r = begin_member(out, name);

        if (r < 0)
                return r;
        return value ? cel__json_write_string(value, strlen(value), out) : cel__buf_append(out, "null", 4);
}

int cel__put_member_text(cel__buf *out, const char *name, const char *text, size_t n)
{
        int r = begin_member(out, name);

        return r < 0 ? r : cel__buf_append(out, text, n);
}

int cel__put_members_of(cel__buf *out, const char *object)
{
        size_t n = strlen(object);

        if (n < sizeof("{\"\":0}") - 1 || object[0] != '{' || object[1] != '"' || object[n - 1] != '}')
                return CEL_EINVAL;
        return cel__buf_append(out, object, n - 1);
}

int cel__put_context(cel__buf *out, const json_t *context)
{
        json_t *object = (json_t *)(uintptr_t)context; /* jansson's iterators do not know const */
        int r = 0;

        for (void *at = json_object_iter(object); at && r >= 0; at = json_object_iter_next(object, at)) {
                char name[512];
                const char *key = json_object_iter_key(at);

                if (snprintf(name, sizeof(name), CEL__CONTEXT_PREFIX "%s", key) >= (int)sizeof(name))
                        return CEL_EINVAL;
                r = begin_any_member(out, name);
                if (r >= 0)
                        r = cel__json_write(json_object_iter_value(at), out);
        }
        return r;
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

int cel__put_members_end(cel__buf *out)
{
        return cel__buf_used(out) == 0 ? cel__buf_append(out, "{}", 2) : cel__buf_append(out, "}", 1);
}
