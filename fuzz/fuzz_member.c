/* SPDX-License-Identifier: Apache-2.0
 *
 * The text of a member, or of the value at a pointer: inside of the text whatever that is, and the same as jansson's if it is JSON. */
#include "bridge/text/json.h"
#include "bridge/text/pointer.h"
#include "fuzz.h"

#include <jansson.h>
#include <string.h>

static const json_t *get_child(const json_t *parent, const char *token)
{
        size_t index;

        return json_is_array(parent) && bridge_pointer_index(token, &index) ? json_array_get(parent, index)
                                                                            : json_object_get(parent, token);
}

/* All pointers share one index. `whole` is NULL if the text is not JSON. */
static void check_pointers(const char *text, size_t n, const json_t *whole)
{
        enum { TOKENS_N = 3 };
        static char tokens[TOKENS_N][2] = {"a", "0", "1"};
        bridge_text items = {0};

        for (int i = 0; i < TOKENS_N * TOKENS_N; i++) {
                char *path[] = {tokens[i % TOKENS_N], tokens[i / TOKENS_N], NULL};
                const json_t *expected = get_child(get_child(whole, path[0]), path[1]);
                cel__json found;

                MUST(bridge_pointer_find(&(bridge_pointer){path, 2}, text, n, &items, &found) == 0);
                MUST(!found.kind || (found.begin >= text && found.end <= text + n));
                MUST(!whole || !found.kind == !expected);
                if (!expected)
                        continue;
                json_auto_t *value = json_loadb(found.begin, cel__json_bytes(&found),
                                                JSON_ALLOW_NUL | JSON_DECODE_ANY, NULL);

                MUST(json_equal(value, expected));
        }
        bridge_text_fini(&items);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        const char *text = (const char *)data, *member = NULL;
        size_t bytes = 0;
        bool found = bridge_member_find(text, n, "a", &member, &bytes);
        json_t *whole = json_loadb(text, n, JSON_ALLOW_NUL, NULL);

        if (whole && memchr(text, 0, n)) /* jansson overlooks a zero byte behind a number or a word */
                json_decref(CEL_TAKE(whole));
        check_pointers(text, n, whole);
        if (found)
                MUST(member >= text && member + bytes <= text + n);
        if (json_is_object(whole)) {
                json_t *same = found ? json_loadb(member, bytes, JSON_ALLOW_NUL | JSON_DECODE_ANY, NULL)
                                     : NULL;

                MUST(found == (json_object_get(whole, "a") != NULL));
                MUST(!found || json_equal(same, json_object_get(whole, "a")));
                json_decref(same);
        }
        json_decref(whole);
        return 0;
}
