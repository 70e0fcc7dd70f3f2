/* SPDX-License-Identifier: Apache-2.0 */
#include "base/json.h"
#include "test.h"

#include <jansson.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static size_t held, most;

static void *count_malloc(size_t n)
{
        void *block = malloc(n);

        held += malloc_usable_size(block) + sizeof(size_t);
        most = held > most ? held : most;
        return block;
}

static void count_free(void *block)
{
        if (block)
                held -= malloc_usable_size(block) + sizeof(size_t);
        free(block);
}

/* Tables have just been made twice as large then. */
enum { PIECES_N = 1030 };

/* `open`, so many pieces with commas between them, `close`. */
static size_t write_pieces(char *text, const char *open, const char *piece, const char *close)
{
        char *to = stpcpy(text, open);

        for (unsigned i = 0; i < PIECES_N; i++) {
                to += sprintf(to, piece, i);
                *to++ = ',';
        }
        strcpy(to - 1, close);
        return strlen(text);
}

/* The most that jansson has in hand while it reads. */
static size_t measure(const char *text, size_t n)
{
        held = most = 0;
        json_t *json = json_loadb(text, n, 0, NULL);

        CHECK(json);
        json_decref(json);
        CHECK_INT(held, 0);
        return most;
}

TEST(what_json_takes_is_told_from_its_text)
{
        static const struct {
                const char *open, *piece, *close;
        } shapes[] = {
                {"[", "{}", "]"},
                {"[", "[]", "]"},
                {"[", "1", "]"},
                {"[", "0.5", "]"},
                {"[", "\"\"", "]"},
                {"[", "\"a text of thirty bytes or more\"", "]"},
                {"[", "{\"a\":1}", "]"},
                {"[", "{\"a\":[{\"b\":\"c\"}]}", "]"},
                {"{", "\"%u\":1", "}"},
                {"{", "\"%u\":\"x\"", "}"},
                {"{", "\"name-%u\": {\"id\": 17, \"state\": \"active\"}", "}"},
        };
        static char text[100 * 1000];

        json_set_alloc_funcs(count_malloc, count_free);
        for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
                size_t n = write_pieces(text, shapes[i].open, shapes[i].piece, shapes[i].close);
                size_t taken = measure(text, n), told = cel__json_cost(text, n);

                CHECK(told >= taken);
                CHECK(told <= 2 * taken);
        }
        json_set_alloc_funcs(malloc, free);
}

TEST(every_byte_counts_wherever_it_is)
{
        char text[5000];

        for (size_t n = 0; n < 70; n++)
                for (size_t at = 0; at < n; at++) {
                        memset(text, 'x', n);
                        text[at] = '[';
                        CHECK_INT(cel__json_cost(text, n), cel__json_cost("[", 1) + n - 1);
                }
        memset(text, '[', sizeof(text));
        CHECK_INT(cel__json_cost(text, sizeof(text)), cel__json_cost("[", 1) * sizeof(text));
}
