/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/text/pointer.h"

#include "bridge/text/json.h"

#include <celadon/error.h>
#include <ctype.h>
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

/* An entry of the index: a value of the text, by offsets. An item needs no more memory than jansson's value would, which `mem_max` counts.
 * The children of an array or an object are listed only when a pointer first leads there, so most of a large text is merely skipped.
 * The first item is the whole text, so the position 0 can mean "not found". */
typedef struct item {
        uint32_t name, name_end, begin, end;
        uint32_t children, children_end; /* positions in the index; 0: not listed yet */
        bool name_has_escapes;
} item;

static item *item_at(const bridge_text *items, uint32_t position)
{
        return (item *)items->bytes + position;
}

static uint32_t count_items(const bridge_text *items)
{
        return (uint32_t)(items->n / sizeof(item));
}

/* Errors are in items->error. */
static void add_item(bridge_text *items, const char *text, const cel__json *name, const cel__json *value)
{
        const item added = {.name = name->kind ? (uint32_t)(name->begin - text) : 0,
                            .name_end = name->kind ? (uint32_t)(name->end - text) : 0,
                            .begin = (uint32_t)(value->begin - text),
                            .end = (uint32_t)(value->end - text),
                            .name_has_escapes = name->has_escapes};

        bridge_text_put(items, &added, sizeof(added));
}

/* Errors are in items->error. */
static void list_children(bridge_text *items, const char *text, uint32_t position)
{
        item parent = *item_at(items, position); /* the index moves when it grows */
        cel__json_reader reader;

        cel__json_reader_init(&reader, text + parent.begin, parent.end - parent.begin, CEL__JSON_OUTLINE, 1);
        cel__json_next(&reader);
        parent.children = count_items(items);
        while (cel__json_next(&reader) && reader.value.kind != CEL__JSON_END)
                add_item(items, text, &reader.name, &reader.value);
        parent.children_end = count_items(items);
        *item_at(items, position) = parent;
}

/* Returns the position of the last member with this name, 0 if there is none, or CEL_ENOMEM. */
static int64_t find_member(const bridge_text *items, const char *text, const item *object, const char *name)
{
        size_t name_n = strlen(name), n;

        for (uint32_t i = object->children_end - 1; i >= object->children; i--) {
                const item *member = item_at(items, i);

                if (!member->name_has_escapes && member->name_end - member->name != name_n + 2)
                        continue;
                const cel__json written = {CEL__JSON_NAME, member->name_has_escapes, text + member->name,
                                           text + member->name_end};
                cel_auto_free char *copy = NULL;
                const char *said = cel__json_said(&written, &n, &copy);

                if (!said)
                        return CEL_ENOMEM;
                if (n == name_n && memcmp(said, name, n) == 0)
                        return i;
        }
        return 0;
}

/* Returns the position of the member or array element that `token` names, 0 if there is none, or CEL_ENOMEM. */
static int64_t find_child(bridge_text *items, const char *text, uint32_t position, const char *token)
{
        if (item_at(items, position)->children == 0)
                list_children(items, text, position);
        const item *parent = item_at(items, position);
        size_t index;

        if (items->error < 0)
                return CEL_ENOMEM;
        if (parent->children == parent->children_end)
                return 0;
        if (text[parent->begin] == '{')
                return find_member(items, text, parent, token);
        if (!bridge_pointer_index(token, &index) || index >= parent->children_end - parent->children)
                return 0;
        return parent->children + (int64_t)index;
}

/* As bridge_pointer_narrow(). Returns 1, 0 if there is no such value, or CEL_ENOMEM. */
static int narrow_with_index(const bridge_pointer *pointer, bridge_text *items, const char **text, size_t *n)
{
        int64_t position = 0;

        items->bytes_max = SIZE_MAX / 2;
        if (items->n == 0)
                add_item(items, *text, &(cel__json){0}, &(cel__json){.begin = *text, .end = *text + *n});
        if (items->error < 0)
                return CEL_ENOMEM;
        for (size_t i = 0; i < pointer->tokens_n; i++) {
                position = find_child(items, *text, (uint32_t)position, pointer->tokens[i]);
                if (position <= 0)
                        return (int)position;
        }
        const item *found = item_at(items, (uint32_t)position);

        *text += found->begin;
        *n = found->end - found->begin;
        return 1;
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

static void trim_spaces(const char **text, size_t *n)
{
        while (*n > 0 && isspace((unsigned char)(*text)[*n - 1]))
                (*n)--;
        for (; *n > 0 && isspace((unsigned char)**text); (*n)--)
                (*text)++;
}

int bridge_pointer_find(const bridge_pointer *pointer, const char *text, size_t n, bridge_text *items,
                        cel__json *ret_found)
{
        cel__json_reader reader;

        *ret_found = (cel__json){CEL__JSON_NONE};
        trim_spaces(&text, &n);
        int r = items && n > 0 && n <= UINT32_MAX ? narrow_with_index(pointer, items, &text, &n)
                                                  : bridge_pointer_narrow(pointer, &text, &n);
        if (r < 0)
                bridge_text_fini(items); /* the index may be incomplete */
        if (r <= 0)
                return r;
        cel__json_reader_init(&reader, text, n, CEL__JSON_PYTHON, BRIDGE_POINTER_DEPTH_MAX);
        if (cel__json_next(&reader))
                *ret_found = (cel__json){reader.value.kind, reader.value.has_escapes, reader.value.begin,
                                         reader.is_open ? text + n : reader.value.end};
        return reader.error == CEL_ENOMEM ? CEL_ENOMEM : 0;
}
