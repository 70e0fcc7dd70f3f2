/* SPDX-License-Identifier: Apache-2.0
 *
 * JSON: the reader accepts and refuses what jansson does, and makes the same of it, member by member. Its flags only add to what is read,
 * and the strings that are picked out of an object are those of the whole. */
#include "fuzz.h"
#include "wire/json_text.h"

#include <stdlib.h>
#include <string.h>

static json_t *load(const char *text, size_t n, unsigned flags)
{
        cel__json_reader reader;

        cel__json_reader_init(&reader, text, n, flags, CEL__JSON_LEVELS_MAX);
        json_t *json = cel__json_load(&reader);
        MUST(json || *reader.why);
        return json;
}

static void check_same(const json_t *ours, const json_t *janssons)
{
        /* In the order of the members. */
        cel_auto_free char *a = json_dumps(ours, JSON_ENCODE_ANY), *b = json_dumps(janssons, JSON_ENCODE_ANY);

        MUST(a && b && strcmp(a, b) == 0);
}

static void check_picked(const char *text, size_t n)
{
        cel_auto_free char *texts = NULL;
        json_auto_t *whole = NULL;
        const char *found[2] = {NULL};
        cel__member members[] = {{CEL__MEMBER("a"), .text = &found[0]}, {CEL__MEMBER(""), .text = &found[1]}};
        const cel__picking picking = {members, 2, .texts = &texts};
        char why[300] = "";
        int r = cel__json_read(text, n, "it", &whole, why, sizeof(why));

        MUST(r < 0 ? *why : whole != NULL);
        r = cel__json_pick(text, n, "it", &picking, why, sizeof(why));
        MUST((r >= 0) == json_is_object(whole));
        for (size_t i = 0; i < 2 && r >= 0; i++) {
                const json_t *value = json_object_get(whole, members[i].name);

                MUST(json_is_string(value) == (found[i] != NULL));
                MUST(!found[i] || (json_string_length(value) == members[i].text_n &&
                                   memcmp(json_string_value(value), found[i], members[i].text_n) == 0));
        }
        if (r < 0)
                cel__json_salvage(
                        text, n,
                        &(cel__picking){&(cel__member){CEL__MEMBER("a"), .text = found}, 1, .texts = &texts});
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        const char *text = (const char *)data;
        json_auto_t *ours = load(text, n, 0), *pythons = load(text, n, CEL__JSON_PYTHON),
                    *typed = load(text, n, CEL__JSON_TYPED);
        json_auto_t *janssons = json_loadb(text, n, JSON_DECODE_ANY, NULL);

        /* jansson goes deeper, and overlooks a zero byte behind a number or a word. */
        MUST(ours || !janssons || n > 2 * CEL__JSON_LEVELS_MAX || memchr(text, 0, n));
        if (ours) {
                check_same(ours, janssons);
                check_same(pythons, janssons);
                check_same(typed, janssons);
        }
        check_picked(text, n);
        return 0;
}
