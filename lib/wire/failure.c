/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/failure.h"
#include "wire/members.h"

#include <string.h>

/* --- Encoding --------------------------------------------------------------------------------- */

/* How long `text` is without "_Remote" at its end, which it has. */
static size_t without_remote(const char *text)
{
        static const char suffix[] = "_Remote";
        size_t n = strlen(text), suffix_n = sizeof(suffix) - 1;

        return n > suffix_n && strcmp(text + n - suffix_n, suffix) == 0 ? n - suffix_n : n;
}

/* Without arguments, a list is begun in their place, with the message as the only one. */
static void put_args(cel__members *object, const cel_remote_error *error)
{
        cel__put_member(object, "args", error->args, "[");
        if (error->args)
                return;
        if (object->error >= 0)
                object->error = cel__json_write_string(error->message, strlen(error->message), &object->text);
        if (object->error >= 0)
                object->error = cel__buf_append(&object->text, "]", 1);
}

int cel__failure_encode(const cel_remote_error *error, cel__buf *out)
{
        size_t class_n = without_remote(error->class_name), module_n = without_remote(error->module);
        cel__members object;

        if (!error->class_name[class_n] || !error->module[module_n]) { /* only together they mean it */
                class_n = strlen(error->class_name);
                module_n = strlen(error->module);
        }
        cel__members_init(&object, out);
        cel__put_member_bytes(&object, "class", error->class_name, class_n);
        cel__put_member_bytes(&object, "module", error->module, module_n);
        cel__put_member_string(&object, "message", error->message);
        cel__put_member(&object, "tb", error->traceback, "[]");
        put_args(&object, error);
        cel__put_member(&object, "kwargs", error->kwargs, "{}");
        return cel__members_finish(&object, 1, out);
}

/* --- Decoding --------------------------------------------------------------------------------- */

/* A member of this type; what is something else counts as missing. */
static const json_t *of_type(const json_t *json, const char *name, json_type type)
{
        const json_t *value = json_object_get(json, name);

        return value && json_typeof(value) == type ? value : NULL;
}

int cel__failure_decode(const char *text, size_t n, cel_remote_error *ret_error, json_t **ret_json, char *why,
                        size_t why_bytes)
{
        cel_remote_error error = {0};
        const char **strings[] = {&error.class_name, &error.module, &error.message};
        cel__member members[] = {{CEL__MEMBER("class")}, {CEL__MEMBER("module")}, {CEL__MEMBER("message")}};
        enum { MEMBERS_N = sizeof(members) / sizeof(members[0]) };
        json_auto_t *json = NULL;
        const cel__picking picking = {members, MEMBERS_N, .prefix = "", .others = &json};
        int r = cel__json_pick(text, n, "the failure", &picking, why, why_bytes);

        if (r >= 0)
                r = cel__json_check_texts(members, MEMBERS_N, 1, "a failure", why, why_bytes);
        if (r < 0)
                return r;
        for (size_t i = 0; i < MEMBERS_N; i++) {
                const json_t *string = of_type(json, members[i].name, JSON_STRING);

                *strings[i] = string ? json_string_value(string) : "";
        }
        error.args = of_type(json, "args", JSON_ARRAY);
        error.kwargs = of_type(json, "kwargs", JSON_OBJECT);
        error.traceback = of_type(json, "tb", JSON_ARRAY);
        *ret_error = error;
        *ret_json = CEL_TAKE(json);
        return 0;
}
