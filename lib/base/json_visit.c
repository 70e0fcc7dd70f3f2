/* SPDX-License-Identifier: Apache-2.0
 *
 * Shows the reader's items to a program that builds values of its own. */
#include "base/json.h"

#include <celadon/error.h>
#include <celadon/text.h>
#include <math.h>

/* The item borrows the text, or *ret_copy. False: out of memory. */
static bool describe_value(const cel__json *value, cel_json_item *item, char **ret_copy)
{
        switch (value->kind) {
        case CEL__JSON_STRING:
        case CEL__JSON_NAME:
        case CEL__JSON_WORD:
                item->kind = CEL_JSON_STRING;
                item->text = cel__json_said(value, &item->text_bytes, ret_copy);
                return item->text;
        case CEL__JSON_INTEGER:
                item->kind = CEL_JSON_INTEGER;
                item->integer = cel__json_integer(value);
                break;
        case CEL__JSON_REAL:
                item->kind = CEL_JSON_REAL;
                item->real = cel__json_real(value);
                return !isnan(item->real);
        case CEL__JSON_FALSE:
        case CEL__JSON_TRUE:
                item->kind = CEL_JSON_BOOLEAN;
                item->integer = value->kind == CEL__JSON_TRUE;
                break;
        case CEL__JSON_ARRAY:
                item->kind = CEL_JSON_ARRAY;
                break;
        case CEL__JSON_OBJECT:
                item->kind = CEL_JSON_OBJECT;
                break;
        case CEL__JSON_END:
                item->kind = CEL_JSON_END;
                break;
        case CEL__JSON_NULL:
        case CEL__JSON_NONE:
                item->kind = CEL_JSON_NULL;
                break;
        }
        return true;
}

static int visit_item(const cel__json_reader *reader, cel_json_visitor *on_item, void *arg)
{
        char *name = NULL, *text = NULL;
        cel_json_item item = {0};
        int r = CEL_ENOMEM;

        if ((!reader->name.kind || (item.name = cel__json_said(&reader->name, &item.name_bytes, &name))) &&
            describe_value(&reader->value, &item, &text))
                r = on_item(&item, arg);
        if (name || text) { /* two calls for each item would cost 2 % */
                free(name);
                free(text);
        }
        return r;
}

int cel_json_visit(const char *text, size_t n, cel_json_visitor *on_item, void *arg)
{
        cel__json_reader reader;
        int r = 0;

        cel__json_reader_init(&reader, text, n, CEL__JSON_ZEROS, CEL__JSON_LEVELS_MAX);
        while (r >= 0 && cel__json_next(&reader))
                r = visit_item(&reader, on_item, arg);
        return r < 0 ? r : reader.error;
}
