/* SPDX-License-Identifier: Apache-2.0 */
#include "test.h"

#include <celadon/error.h>
#include <celadon/text.h>
#include <stdio.h>
#include <string.h>

typedef struct listing {
        char text[200];
        size_t n;
        unsigned items_left;
} listing;

/* Lists each item as name=value. */
static int list_item(const cel_json_item *item, void *arg)
{
        static const char signs[] = {
                [CEL_JSON_NULL] = 'n',   [CEL_JSON_BOOLEAN] = 'b', [CEL_JSON_INTEGER] = 'i',
                [CEL_JSON_REAL] = 'r',   [CEL_JSON_STRING] = 's',  [CEL_JSON_ARRAY] = '[',
                [CEL_JSON_OBJECT] = '{', [CEL_JSON_END] = '.'};
        listing *l = arg;

        if (l->items_left-- == 0)
                return CEL_ECANCELED;
        if (item->name)
                l->n += (size_t)sprintf(l->text + l->n, "%.*s=", (int)item->name_bytes, item->name);
        l->text[l->n++] = signs[item->kind];
        if (item->kind == CEL_JSON_STRING)
                l->n += (size_t)sprintf(l->text + l->n, "%.*s", (int)item->text_bytes, item->text);
        if (item->kind == CEL_JSON_BOOLEAN || item->kind == CEL_JSON_INTEGER)
                l->n += (size_t)sprintf(l->text + l->n, "%lld", (long long)item->integer);
        if (item->kind == CEL_JSON_REAL)
                l->n += (size_t)sprintf(l->text + l->n, "%g", item->real);
        l->text[l->n++] = ' ';
        return 0;
}

static void check_visit(const char *text, unsigned items_max, int result, const char *expected)
{
        listing l = {.items_left = items_max};

        CHECK_INT(cel_json_visit(text, strlen(text), list_item, &l), result);
        CHECK_STR(l.text, expected);
}

TEST(a_visit_shows_each_item_in_order_and_unescaped)
{
        check_visit("{\"a\\tb\": [-7, 2.50, true, false], \"\": \"\\u00fc\\\"\", \"c\": null}", 20, 0,
                    "{ a\tb=[ i-7 r2.5 b1 b0 . =sü\" c=n . ");
}

TEST(a_visit_ends_at_an_error_of_the_visitor_or_of_the_text)
{
        check_visit("[1, 2, 3]", 2, CEL_ECANCELED, "[ i1 ");
        check_visit("[1, 9223372036854775808]", 20, CEL_EDECODE, "[ i1 ");
        check_visit("1 2", 20, CEL_EDECODE, "i1 ");
        check_visit("", 20, CEL_EDECODE, "");
}
