/* SPDX-License-Identifier: Apache-2.0 */
#include "base/json.h"
#include "test.h"

#include <celadon/error.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static cel__json_reader reader;

/* Parse from an allocation that ends with the text, so that a sanitizer detects a read past the end. */
static json_t *load(const char *text, size_t n, unsigned flags)
{
        cel_auto_free char *exact = memcpy(malloc(n + (n == 0)), text, n);

        cel__json_reader_init(&reader, exact, n, flags, CEL__JSON_LEVELS_MAX);
        int kind = cel__json_check(&reader);
        cel__json_reader_init(&reader, exact, n, flags, CEL__JSON_LEVELS_MAX);
        json_t *json = cel__json_load(&reader);

        CHECK_INT(kind < 0 ? kind : 0, reader.error);
        CHECK_INT(!json, kind < 0);
        return json;
}

/* Both are printed in the order of their members. */
static void check_same(json_t *ours, json_t *janssons)
{
        cel_auto_free char *a = json_dumps(ours, JSON_ENCODE_ANY), *b = json_dumps(janssons, JSON_ENCODE_ANY);

        CHECK(a && b);
        CHECK_STR(a, b);
        json_decref(ours);
        json_decref(janssons);
}

/* With these flags, the text means what `plain` means to jansson. */
static void check_read(const char *text, unsigned flags, const char *plain)
{
        check_same(load(text, strlen(text), flags),
                   json_loads(plain, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL));
}

/* Also check that the text is rejected without the flags. */
static void check_only_with(unsigned flags, const char *text, const char *plain)
{
        check_read(text, flags, plain);
        CHECK(!load(text, strlen(text), 0));
}

static void check_refused(const char *text, unsigned flags, const char *why)
{
        CHECK(!load(text, strlen(text), flags));
        CHECK_STR(reader.why, why);
}

/* The items, each as depth:name=slice. */
static void check_items(const char *text, unsigned flags, const char *expected)
{
        char items[300] = "", *to = items;

        cel__json_reader_init(&reader, text, strlen(text), flags, 2);
        while (cel__json_next(&reader))
                to += sprintf(to, "%u:%.*s=%.*s ", reader.depth,
                              reader.name.kind ? (int)cel__json_bytes(&reader.name) : 0,
                              reader.name.kind ? reader.name.begin : "", (int)cel__json_bytes(&reader.value),
                              reader.value.begin);
        CHECK_STR(items, expected);
}

TEST(items_are_slices_of_the_text)
{
        static const char text[] = " {\"a\" : [1, 2.50] , \"b\":\"\\n\"}";

        check_items(text, 0, "1:={ 2:\"a\"=[ 2:=1 2:=2.50 1:=] 1:\"b\"=\"\\n\" 0:=} ");
        check_items(text, CEL__JSON_OUTLINE, "1:={ 1:\"a\"=[1, 2.50] 1:\"b\"=\"\\n\" 0:=} ");
        cel__json_reader_init(&reader, text, strlen(text), 0, 2);
        CHECK(cel__json_next(&reader) && cel__json_next(&reader) && cel__json_finish(&reader));
        CHECK(reader.value.kind == CEL__JSON_END && reader.value.end == text + 17);
}

TEST(an_outline_has_what_can_be_found_in_a_text_that_is_no_json)
{
        check_items("{\"a\": [[[1,,]], \"]\\\"\"], \"b\": oops, \"c\": \"\xff\"; \"d\": 1}",
                    CEL__JSON_OUTLINE, "1:={ 1:\"a\"=[[[1,,]], \"]\\\"\"] 1:\"b\"=oops 1:\"c\"=\"\xff\" ");
        check_items("{\"a\": [\"", CEL__JSON_OUTLINE, "1:={ 1:\"a\"=[\" ");
}

TEST(json_is_read_as_jansson_reads_it)
{
        static const char *const texts[] = {
                "{}",
                "[]",
                "1",
                "\"a\"",
                "null",
                " { \"a\" :\t[ 1 , -2 , 0 ]\r\n, \"\" : \"\" } ",
                "{\"result\": \"a text of more than eight bytes\", \"failure\": null, \"ending\": true, \"x\": false}",
                "{\"a\": 1, \"b\": 2, \"\\u0061\": 3}",
                "[999999999999999999, -999999999999999999, 1234567890123456789]",
                "[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]",
                "[1.5, 1e5, -0, \"\\n\\/\", \"\xc3\xb6\", \"\x7f\"]",
                " {\"a\" : [1, -2, 3.5e-7, true, false, null, \"NaN\", \"\\\"NaN\", \"\\\\\"]} ",
                "[9223372036854775807, -9223372036854775808, 1.7976931348623157e308, 1e-400]",
                "\"\\ud83d\\ude00 \\u00f6 \\u007f\\u0080\\u07ff\\u0800 \\uD7FF \\ue000 \\\\ud800\"",
                "{\"\\\\u0000\":1}",
        };

        for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
                check_read(texts[i], 0, texts[i]);
                check_read(texts[i], CEL__JSON_PYTHON, texts[i]);
                check_read(texts[i], CEL__JSON_TYPED, texts[i]);
        }
}

TEST(what_is_no_json_for_python_either_is_refused)
{
        static const char *const texts[] = {
                "",
                "{",
                "[1",
                "[1,]",
                "[,1]",
                "{\"a\"}",
                "{\"a\": }",
                "{a: 1}",
                "{\"a\": 1,}",
                "[1] 2",
                "[01]",
                "[-]",
                "[+1]",
                "[1a]",
                "[tru]",
                "[truex]",
                "[\"a]",
                "[\"\n\"]",
                "[1 2]",
                "[1}",
                "{\"a\": 1]",
                "[True]",
                "['a']",
                "\"\\'\"",
                "\"\\xe9\"",
                "\"\xc0\x80\"",
                "{NaN: 1}",
                "{-Infinity : 2}",
                "{99999999999999999999: 3}",
                "{1e999:4}",
                "[099999999999999999999]",
                "[--1e999]",
                "[1.e999]",
                "[1e999.]",
                "[1e+]",
                "[1e9e999]",
                "[nan]",
                "[inf]",
                "[Na]",
                "[Infinit]",
                "[-Infinit]",
                "[-nan]",
                "\"\\ud80\"",
                "\"\\u\"",
                "\"\\",
                "\"NaN",
                "\"\\ud8",
                "[NaN1]",
                "[1NaN]",
                "[.1e999]",
                "[+1e999]",
                "[-NaN]",
        };

        for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
                CHECK(!load(texts[i], strlen(texts[i]), CEL__JSON_PYTHON));
        CHECK(!load("[\"\0\"]", 5, CEL__JSON_PYTHON));
        CHECK(!load("[1]\0", 4, CEL__JSON_PYTHON));
        CHECK(!load("[1\0]", 4, CEL__JSON_PYTHON));
        CHECK(!load("1\0NaN\0", 6, CEL__JSON_PYTHON));
        CHECK(!load("[1]", 2, CEL__JSON_PYTHON));
}

TEST(words_of_python_and_numbers_that_are_too_big_become_strings)
{
        check_only_with(CEL__JSON_PYTHON, "[NaN,Infinity,-Infinity]", "[\"NaN\",\"Infinity\",\"-Infinity\"]");
        check_only_with(CEL__JSON_PYTHON, "{\"a\":NaN}", "{\"a\":\"NaN\"}");
        check_only_with(CEL__JSON_PYTHON, "[9223372036854775808]", "[\"9223372036854775808\"]");
        check_only_with(CEL__JSON_PYTHON, "[-9223372036854775809,1]", "[\"-9223372036854775809\",1]");
        check_only_with(CEL__JSON_PYTHON, "[1E309, -1.5e+999]", "[\"1E309\", \"-1.5e+999\"]");
        check_only_with(CEL__JSON_LONG_INTEGERS, "99999999999999999999", "\"99999999999999999999\"");
        check_refused("1E309", CEL__JSON_LONG_INTEGERS,
                      "this number is too large (fixed limit), in line 1 at character 1");
}

TEST(half_surrogate_pairs_become_replacement_characters)
{
        check_only_with(CEL__JSON_PYTHON, "\"\\ud800\"", "\"\\ufffd\"");
        check_only_with(CEL__JSON_PYTHON, "\"\\uDFFF\\ud83d\\ude00\\ud83dx\"",
                        "\"\\ufffd\\ud83d\\ude00\\ufffdx\"");
        check_only_with(CEL__JSON_PYTHON, "\"\\ud800\\u0041\"", "\"\\ufffd\\u0041\"");
        check_only_with(CEL__JSON_PYTHON, "\"\\ud800\\ud83d\\ude00\"", "\"\\ufffd\\ud83d\\ude00\"");
}

TEST(zeros_are_replaced_in_names_only)
{
        check_only_with(CEL__JSON_PYTHON, "{\"a\\u0000\" \n: \"b\\u0000\"}",
                        "{\"a\\ufffd\" \n: \"b\\u0000\"}");
        check_only_with(CEL__JSON_ZEROS, "\"b\\u0000\"", "\"b\\u0000\"");
        check_refused("{\"a\\u0000\": 1}", CEL__JSON_ZEROS,
                      "a string contains \\u0000, in line 1 at character 2");
}

TEST(what_people_type_is_read_if_it_has_one_meaning)
{
        check_only_with(CEL__JSON_TYPED, "{u'a': 'it\\'s \"\\xe9\"', b: None, 1: [TRUE, False,],}",
                        "{\"a\": \"it's \\\"\xc3\xa9\\\"\", \"b\": null, \"1\": [true, false]}");
        check_only_with(CEL__JSON_TYPED, "{“a”:\u00a0‘b’, „c“: «d\u00a0»}\ufeff",
                        "{\"a\": \"b\", \"c\": \"d\u00a0\"}");
        check_refused("{None: 1}", CEL__JSON_TYPED,
                      "expected a name in double quotes, in line 1 at character 2");
        check_refused("{\"a\": “b\"\n}", CEL__JSON_TYPED,
                      "a string has no closing quote, in line 1 at character 7");
        check_refused("[,]", CEL__JSON_TYPED,
                      "found \",\" where a value is expected, in line 1 at character 2");
}

TEST(an_error_says_what_is_wrong_and_where)
{
        check_refused("{\"é\":\n [1 2]}", 0,
                      "expected \",\" or \"]\" after a value, in line 2 at character 5");
        check_refused("{\"é\" 1}", 0, "expected \":\" after a name, in line 1 at character 6");
        check_refused("[{}", 0, "the closing \"]\" is missing, in line 1 at character 4");
        check_refused("[\"\xe9\"]", 0, "this is not UTF-8, which JSON requires, in line 1 at character 2");
        check_refused(
                "[1.]", 0,
                "\"1.\" is not quoted, and is not a number, true, false or null, in line 1 at character 2");
}

/* Objects and arrays take turns in a pattern that no two words of the reader's bits share. */
TEST(each_bracket_is_known_down_to_the_greatest_depth)
{
        static char text[6 * (CEL__JSON_LEVELS_MAX + 1) + 2];

        for (int levels = CEL__JSON_LEVELS_MAX; levels <= CEL__JSON_LEVELS_MAX + 1; levels++) {
                char *to = text;

                for (int i = 0; i < levels; i++)
                        to = stpcpy(to, i % 3 ? "[" : "{\"a\":");
                to = stpcpy(to, "1");
                for (int i = levels - 1; i >= 0; i--)
                        to = stpcpy(to, i % 3 ? "]" : "}");
                if (levels == CEL__JSON_LEVELS_MAX)
                        check_read(text, 0, text);
        }
        CHECK(!load(text, strlen(text), 0));
        CHECK_INT(reader.error, CEL_ETOOBIG);
}

TEST(random_text_is_read_or_refused_as_by_jansson)
{
        static const char *const pieces[] = {"{",     "}",    "[", "]",       ",",  ":",       "\"a\"",
                                             "\"b\"", "\"",   "1", "-",       "0",  ".5",      "e1",
                                             "true",  "null", " ", "\"a\": ", "\\", "\xc3\xb6"};
        unsigned seed = test_seed(), read_n = 0;

        print_message("# seed %u\n", seed);
        srand(seed);
        for (int round = 0; round < 100000; round++) {
                char text[128], *to = stpcpy(text, "[");

                for (int left = rand() % 10; left > 0; left--)
                        to = stpcpy(to, pieces[(size_t)rand() % (sizeof(pieces) / sizeof(pieces[0]))]);
                stpcpy(to, "]");
                json_t *ours = load(text, strlen(text), 0), *janssons = json_loads(text, 0, NULL);

                CHECK_INT(!ours, !janssons);
                if (ours)
                        check_same(ours, janssons);
                read_n += ours != NULL;
        }
        CHECK(read_n > 1000);
}

TEST(skipping_a_container_ignores_brackets_and_escaped_quotes_in_strings_at_any_offset)
{
        for (int padding = 0; padding < 50; padding++) {
                char text[256];
                int n = snprintf(text, sizeof(text), "[%*s{\"]\\\\\": [\"%*s\\\"}\\\\\\\"[\", {}]}], [1]",
                                 padding, "", padding, "");
                int value_n = n - (int)strlen(", [1]");

                for (int cut = 1; cut <= n; cut++) {
                        cel_auto_free char *part =
                                malloc((size_t)cut); /* without a NUL, for the sanitizers */

                        memcpy(part, text, (size_t)cut);
                        CHECK_INT(cel__json_skip_value(part, part + cut) - part,
                                  cut < value_n ? cut : value_n);
                }
        }
}
