/* SPDX-License-Identifier: Apache-2.0 */
#include "test.h"
#include "wire/topic.h"

#include <jansson.h>
#include <string.h>

TEST(a_key_without_wildcards_matches_itself_only)
{
        CHECK(topic_matches("notifications.info", "notifications.info"));
        CHECK(!topic_matches("notifications.info", "notifications.information"));
        CHECK(!topic_matches("notifications.info", "notifications.inf"));
        CHECK(!topic_matches("notifications.info", "notifications"));
        CHECK(!topic_matches("notifications", "notifications.info"));
        CHECK(!topic_matches("Info", "info"));
        CHECK(topic_matches("", ""));
        CHECK(!topic_matches("", "a"));
        CHECK(!topic_matches("a", ""));
}

TEST(a_star_is_one_word)
{
        CHECK(topic_matches("*", "a"));
        CHECK(!topic_matches("*", "a.b"));
        CHECK(!topic_matches("*", ""));
        CHECK(topic_matches("a.*.c", "a.b.c"));
        CHECK(topic_matches("a.*.c", "a..c"));
        CHECK(!topic_matches("a.*.c", "a.c"));
        CHECK(topic_matches("a.*", "a."));
        CHECK(!topic_matches("a.*", "a"));
}

TEST(a_hash_is_any_number_of_words)
{
        CHECK(topic_matches("#", ""));
        CHECK(topic_matches("#", "a.b.c"));
        CHECK(topic_matches("a.#", "a"));
        CHECK(topic_matches("a.#", "a.b.c"));
        CHECK(topic_matches("#.c", "c"));
        CHECK(topic_matches("#.c", "a.c.b.c"));
        CHECK(!topic_matches("#.c", "a.c.b"));
        CHECK(topic_matches("a.#.c", "a.c"));
        CHECK(topic_matches("#.#", ""));
        CHECK(topic_matches("#.*", "a.b"));
        CHECK(!topic_matches("#.*", ""));
}

TEST(a_wildcard_within_a_word_is_a_letter)
{
        CHECK(!topic_matches("a*", "ab"));
        CHECK(topic_matches("a*", "a*"));
        CHECK(!topic_matches("#a.b", "a.b"));
        CHECK(topic_matches("#a.b", "#a.b"));
}

TEST(a_list_of_keys_matches_the_routing_key_or_a_key_of_cc)
{
        char *const keys[] = {(char *)"order.*", (char *)"refund", NULL};
        static const char *const names[] = {"CC", "x-celadon-origin-cc"};

        CHECK(topic_keys_match(keys, "order.paid", NULL));
        CHECK(topic_keys_match(keys, "refund", NULL));
        CHECK(!topic_keys_match(keys, "audit", NULL));
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
                cel_auto(cel_headers) *headers = NULL;
                json_auto_t *further = json_pack("[s, i]", "other", 7);

                CHECK_INT(cel_headers_new(&headers), 0);
                CHECK_INT(cel_headers_set_str(headers, names[i], "refund"),
                          0); /* RabbitMQ routes only by an array */
                CHECK(!topic_keys_match(keys, "audit", headers));
                CHECK_INT(cel_headers_set_json(headers, names[i], further), 0);
                CHECK(!topic_keys_match(keys, "audit", headers));
                json_array_append_new(further, json_string("order.sent"));
                CHECK_INT(cel_headers_set_json(headers, names[i], further), 0);
                CHECK(topic_keys_match(keys, "audit", headers));
        }
}

TEST(only_a_wildcard_or_a_second_key_suggests_a_filter)
{
        CHECK(!topic_keys_are_filter((char *[]){(char *)"orders", NULL}));
        CHECK(!topic_keys_are_filter((char *[]){(char *)"", NULL}));
        CHECK(topic_keys_are_filter((char *[]){(char *)"order.*", NULL}));
        CHECK(topic_keys_are_filter((char *[]){(char *)"order.#", NULL}));
        CHECK(topic_keys_are_filter((char *[]){(char *)"a", (char *)"b", NULL}));
}

/* The plain recursive definition, exponential, as the oracle; on words of one letter. */
static bool matches_by_definition(const char *pattern, const char *words)
{
        if (*pattern == '#')
                return matches_by_definition(pattern + 1, words) ||
                       (*words && matches_by_definition(pattern, words + 1));
        if (!*pattern || !*words)
                return !*pattern && !*words;
        return (*pattern == '*' || *pattern == *words) && matches_by_definition(pattern + 1, words + 1);
}

/* Number `n`, written with these letters, and once more as a key with dots between them. */
static void spell(unsigned n, const char *letters, char *word, char *key)
{
        size_t letters_n = strlen(letters);

        for (; n > 0; n /= (unsigned)(letters_n + 1)) {
                size_t digit = n % (letters_n + 1);

                if (digit > 0) {
                        *word++ = *key++ = letters[digit - 1];
                        *key++ = '.';
                }
        }
        *word = '\0';
        key[-1] = '\0'; /* there is at least one */
}

TEST(every_short_key_matches_what_its_definition_says)
{
        char pattern[8], words[8], binding_key[16], routing_key[16];

        for (unsigned p = 1; p < 5 * 5 * 5 * 5 * 5; p++) {
                spell(p, "ab*#", pattern, binding_key);
                for (unsigned w = 1; w < 3 * 3 * 3 * 3 * 3; w++) {
                        spell(w, "ab", words, routing_key);
                        if (topic_matches(binding_key, routing_key) != matches_by_definition(pattern, words))
                                fail_msg("%s and %s", binding_key, routing_key);
                }
        }
}
