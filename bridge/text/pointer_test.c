/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/text/pointer.h"
#include "test.h"

#include <celadon/error.h>
#include <stdio.h>
#include <string.h>

/* The example of RFC 6901, section 5. */
static const char document[] = "{\"foo\": [\"bar\", \"baz\"], \"\": 0, \"a/b\": 1, \"c%d\": 2, \"e^f\": 3, "
                               "\"g|h\": 4, \"i\\\\j\": 5, "
                               "\"k\\\"l\": 6, \" \": 7, \"m~n\": 8}";

/* The pointer finds this slice of the text, or "", also when the text has been read before, and without an index. */
static void check_found(const char *text, const char *written, const char *expected)
{
        bridge_text items = {0};
        bridge_pointer pointer;
        const char *why = NULL;
        cel__json found;

        CHECK_INT(bridge_pointer_parse(written, strlen(written), &pointer, &why), 0);
        for (unsigned i = 0; i < 3; i++) {
                CHECK_INT(bridge_pointer_find(&pointer, text, strlen(text), i < 2 ? &items : NULL, &found),
                          0);
                cel_auto_free char *slice = found.kind ? strndup(found.begin, cel__json_bytes(&found))
                                                       : strdup("");
                CHECK_STR(slice, expected);
        }
        bridge_text_fini(&items);
        bridge_pointer_fini(&pointer);
}

TEST(the_examples_of_the_rfc_point_where_it_says)
{
        static const char *const numbers[] = {"/",     "/a~1b", "/c%d", "/e^f", "/g|h",
                                              "/i\\j", "/k\"l", "/ ",   "/m~0n"};

        check_found(document, "", document);
        check_found(document, "/foo", "[\"bar\", \"baz\"]");
        check_found(document, "/foo/0", "\"bar\"");
        check_found(document, "/foo/1", "\"baz\"");
        for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
                check_found(document, numbers[i], (char[]){(char)('0' + i), '\0'});
}

TEST(a_pointer_to_nothing_finds_nothing)
{
        static const char *const nothing[] = {
                "/x",     "/foo/2",   "/foo/-", "/foo/00", "/foo/01",
                "/foo/x", "/foo/0/x", "/foo/",  "//",      "/foo/99999999999999999999",
                "/ /x",   "/ /0"};

        for (size_t i = 0; i < sizeof(nothing) / sizeof(nothing[0]); i++)
                check_found(document, nothing[i], "");
        check_found("", "", "");
        check_found("[]", "/0", "");
        check_found("{}", "/", "");
}

TEST(of_several_members_with_one_name_the_last_counts)
{
        static const char text[] =
                "{\"a\": {\"b\": 1, \"c\": 2}, \"x\": [[], {}], \"\\u0061\": {\"b\": 19.90}}";

        check_found(text, "/a/b", "19.90");
        check_found(text, "/a/c", "");
        check_found(text, "/x/1", "{}");
}

TEST(a_value_excludes_the_whitespace_around_it)
{
        check_found("\n {\"a\" : [ 1\t, NaN\r\n] } \n", "/a/1", "NaN");
        check_found("\n [ 1 ] \n", "", "[ 1 ]");
}

TEST(the_index_lists_only_the_containers_on_a_pointers_path_and_only_once)
{
        static const char text[] = "{\"id\": 7, \"lines\": [1, 2, 3]}";
        const bridge_pointer id = {(char *[]){(char *)"id", NULL}, 1};
        const bridge_pointer line = {(char *[]){(char *)"lines", (char *)"2", NULL}, 2};
        bridge_text items = {0};
        cel__json found;

        CHECK_INT(bridge_pointer_find(&id, text, strlen(text), &items, &found), 0);
        size_t three_items = items.n;

        for (int i = 0; i < 2; i++) {
                CHECK_INT(bridge_pointer_find(&line, text, strlen(text), &items, &found), 0);
                CHECK(found.kind == CEL__JSON_INTEGER && *found.begin == '3');
                CHECK_INT(items.n, 2 * three_items);
        }
        bridge_text_fini(&items);
}

TEST(a_position_beyond_an_array_finds_no_element_of_another_indexed_array)
{
        static const char text[] = "[[1], [2]]";
        const bridge_pointer first = {(char *[]){(char *)"0", (char *)"0", NULL}, 2};
        const bridge_pointer beyond = {(char *[]){(char *)"2", NULL}, 1};
        bridge_text items = {0};
        cel__json found;

        CHECK_INT(bridge_pointer_find(&first, text, strlen(text), &items, &found), 0);
        CHECK_INT(bridge_pointer_find(&beyond, text, strlen(text), &items, &found), 0);
        CHECK(!found.begin);
        bridge_text_fini(&items);
}

TEST(what_is_no_pointer_is_refused_with_a_reason)
{
        static const char *const bad[][2] = {
                {"foo", "must begin with /, as in /payload/instance_id"},
                {"/a~", "has a ~ that is not followed by 0 or 1; use ~0 for ~ and ~1 for /"},
                {"/a~2/b", "has a ~ that is not followed by 0 or 1; use ~0 for ~ and ~1 for /"},
                {"/////////////////////////////////", "has more than 32 segments (fixed limit)"},
        };

        for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
                bridge_pointer pointer;
                const char *why = NULL;

                CHECK_INT(bridge_pointer_parse(bad[i][0], strlen(bad[i][0]), &pointer, &why), CEL_EINVAL);
                CHECK_STR(why, bad[i][1]);
        }
}
