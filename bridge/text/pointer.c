/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/text/pointer.h"

#include "bridge/text/json.h"

#include <celadon/error.h>
#include <stdlib.h>
#include <string.h>

/* One token, unescaped; `n` bytes up to the next slash. */
static int parse_token(const char *text, size_t n, char **ret_token, const char **ret_why)
{
        char *token = malloc(n + 1);
        size_t bytes = 0;

        if (!token)
                return CEL_ENOMEM;
        for (size_t i = 0; i < n; i++) {
                if (text[i] != '~') {
                        token[bytes++] = text[i];
                        continue;
                }
                if (++i == n || (text[i] != '0' && text[i] != '1')) {
                        *ret_why = "has a ~ that is not followed by 0 or 1; use ~0 for ~ and ~1 for /";
                        free(token);
                        return CEL_EINVAL;
                }
                token[bytes++] = text[i] == '0' ? '~' : '/';
        }
        token[bytes] = '\0';
        *ret_token = token;
        return 0;
}

static size_t count_slashes(const char *text, size_t n)
{
        size_t slashes = 0;

        for (size_t i = 0; i < n; i++)
                slashes += text[i] == '/';
        return slashes;
}

int bridge_pointer_parse(const char *text, size_t n, bridge_pointer *ret_pointer, const char **ret_why)
{
        size_t tokens_n = count_slashes(text, n);
        bridge_pointer pointer = {0};
        int r = 0;

        if (n > 0 && *text != '/') {
                *ret_why = "must begin with /, as in /payload/instance_id";
                return CEL_EINVAL;
        }
        if (tokens_n > BRIDGE_POINTER_TOKENS_MAX) {
                *ret_why = "has more than 32 segments (fixed limit)";
                return CEL_EINVAL;
        }
        pointer.tokens = calloc(tokens_n + 1, sizeof(*pointer.tokens));
        if (!pointer.tokens)
                return CEL_ENOMEM;
        for (const char *end = text + n; text < end && r >= 0;) {
                const char *token = text + 1, *slash = memchr(token, '/', (size_t)(end - token));

                text = slash ? slash : end;
                r = parse_token(token, (size_t)(text - token), &pointer.tokens[pointer.tokens_n], ret_why);
                pointer.tokens_n += r >= 0;
        }
        if (r < 0) {
                bridge_pointer_fini(&pointer);
                return r;
        }
        *ret_pointer = pointer;
        return 0;
}

void bridge_pointer_fini(bridge_pointer *pointer)
{
        for (size_t i = 0; i < pointer->tokens_n; i++)
                free(pointer->tokens[i]);
        free(pointer->tokens);
        *pointer = (bridge_pointer){0};
}

bool bridge_pointer_index(const char *token, size_t *ret_index)
{
        size_t n = strlen(token), index = 0;

        if (n == 0 || n > 9 || strspn(token, "0123456789") < n || (n > 1 && *token == '0'))
                return false;
        for (; *token; token++)
                index = index * 10 + (size_t)(*token - '0');
        *ret_index = index;
        return true;
}

/* --- Finding ---------------------------------------------------------------------------------- */

/* A value of the text, by offsets: it needs no more memory than jansson's would, which is what `mem_max` counts. Members are linked from
 * the last to the first, since of several with one name the last counts. The first item is the whole text, so 0 can stand for none. */
typedef struct item {
        uint32_t name, name_end, begin, end;
        uint32_t last, before; /* its last member, and the member before it */
        uint8_t kind;
        bool has_escapes, name_has_escapes;
} item;

static int list_items(const char *text, size_t n, bridge_text *items)
{
        uint32_t open[BRIDGE_POINTER_DEPTH_MAX + 1]; /* by depth */
        cel__json_reader r;

        items->bytes_max = SIZE_MAX / 2;
        cel__json_reader_init(&r, text, n <= UINT32_MAX ? n : 0, CEL__JSON_PYTHON, BRIDGE_POINTER_DEPTH_MAX);
        for (uint32_t count = 0; cel__json_next(&r) && bridge_text_room(items, sizeof(item));) {
                item *all = (item *)items->bytes;
                unsigned depth = r.depth - r.is_open;

                if (r.value.kind == CEL__JSON_END) {
                        all[open[depth]].end = (uint32_t)(r.value.end - text);
                        continue;
                }
                all[count] = (item){.name = r.name.kind ? (uint32_t)(r.name.begin - text) : 0,
                                    .name_end = r.name.kind ? (uint32_t)(r.name.end - text) : 0,
                                    .begin = (uint32_t)(r.value.begin - text),
                                    .end = (uint32_t)(r.value.end - text),
                                    .before = depth > 0 ? all[open[depth - 1]].last : 0,
                                    .kind = (uint8_t)r.value.kind,
                                    .has_escapes = r.value.has_escapes,
                                    .name_has_escapes = r.name.has_escapes};
                if (depth > 0)
                        all[open[depth - 1]].last = count;
                open[depth] = count++;
                items->n += sizeof(item);
        }
        int error = items->error < 0 || r.error == CEL_ENOMEM ? CEL_ENOMEM : 0;
        if (error < 0 || r.error < 0)
                bridge_text_fini(items);
        return error;
}

/* Returns its index, 0 if there is none, or CEL_ENOMEM. */
static int64_t find_member(const char *text, const item *all, const item *object, const char *name)
{
        size_t name_n = strlen(name), n;

        for (uint32_t i = object->last; i > 0; i = all[i].before) {
                if (!all[i].name_has_escapes && all[i].name_end - all[i].name != name_n + 2)
                        continue;
                const cel__json written = {CEL__JSON_NAME, all[i].name_has_escapes, text + all[i].name,
                                           text + all[i].name_end};
                cel_auto_free char *copy = NULL;
                const char *said = cel__json_said(&written, &n, &copy);

                if (!said)
                        return CEL_ENOMEM;
                if (n == name_n && memcmp(said, name, n) == 0)
                        return i;
        }
        return 0;
}

/* Likewise. What is no array has no items. */
static uint32_t find_in_array(const item *all, const item *array, const char *token)
{
        uint32_t found = array->last;
        size_t index, n = 0;

        for (uint32_t i = array->last; i > 0; i = all[i].before)
                n++;
        if (!bridge_pointer_index(token, &index) || index >= n)
                return 0;
        while (++index < n)
                found = all[found].before;
        return found;
}

/* Narrow the JSON text at *text to the member or array element that `token` names. Returns false if there is none. */
static bool descend(const char *token, const char **text, size_t *n)
{
        cel__json_reader reader;
        size_t index;

        cel__json_reader_init(&reader, *text, *n, CEL__JSON_OUTLINE, 1);
        if (!cel__json_next(&reader) || reader.value.kind != CEL__JSON_ARRAY)
                return bridge_member_find(*text, *n, token, text, n);
        if (!bridge_pointer_index(token, &index))
                return false;
        do {
                if (!cel__json_next(&reader) || reader.value.kind == CEL__JSON_END)
                        return false;
        } while (index-- > 0);
        *text = reader.value.begin;
        *n = cel__json_bytes(&reader.value);
        return true;
}

bool bridge_pointer_narrow(const bridge_pointer *pointer, const char **text, size_t *n)
{
        bool found = *n > 0;

        for (size_t i = 0; found && i < pointer->tokens_n; i++)
                found = descend(pointer->tokens[i], text, n);
        return found;
}

static int find_without_index(const bridge_pointer *pointer, const char *text, size_t n, cel__json *ret_found)
{
        cel__json_reader reader;

        if (!bridge_pointer_narrow(pointer, &text, &n))
                return 0;
        cel__json_reader_init(&reader, text, n, CEL__JSON_PYTHON, BRIDGE_POINTER_DEPTH_MAX);
        if (cel__json_next(&reader))
                *ret_found = (cel__json){reader.value.kind, reader.value.has_escapes, reader.value.begin,
                                         reader.is_open ? text + n : reader.value.end};
        return reader.error == CEL_ENOMEM ? CEL_ENOMEM : 0;
}

int bridge_pointer_find(const bridge_pointer *pointer, const char *text, size_t n, bridge_text *items,
                        cel__json *ret_found)
{
        *ret_found = (cel__json){CEL__JSON_NONE};
        if (!items)
                return find_without_index(pointer, text, n, ret_found);
        int r = items->n > 0 ? 0 : list_items(text, n, items);
        const item *all = (const item *)items->bytes, *at = all;

        for (size_t i = 0; i < pointer->tokens_n && at; i++) {
                int64_t found = at->kind == CEL__JSON_OBJECT ? find_member(text, all, at, pointer->tokens[i])
                                                             : find_in_array(all, at, pointer->tokens[i]);

                if (found <= 0)
                        return (int)found;
                at = &all[found];
        }
        if (at)
                *ret_found = (cel__json){at->kind, at->has_escapes, text + at->begin, text + at->end};
        return r;
}
