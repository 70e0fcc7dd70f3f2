/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/sections.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

static void check(const char *yaml, const char *expected)
{
        bridge_report report = {.name = "f", .errors_max = 1};
        cel_auto(bridge_yaml_node) *root = NULL;

        CHECK_INT(bridge_yaml_parse(yaml, strlen(yaml), &report, &root), 0);
        json_t *json = bridge_redact(&bridge_root_section, root);
        CHECK(json != NULL);
        char *text = json_dumps(json, JSON_COMPACT | JSON_ENCODE_ANY);
        CHECK_STR(text, expected);
        free(text);
        json_decref(json);
}

TEST(what_is_known_to_be_no_secret_is_shown_as_it_was_written)
{
        check("drain: 10s\nroutes:\n- {name: a, concurrency: 16, from: {notifications: {topics: [x, y]}}}\n",
              "{\"drain\":\"10s\",\"routes\":[{\"name\":\"a\",\"concurrency\":\"16\",\"from\":{"
              "\"notifications\":"
              "{\"topics\":[\"x\",\"y\"]}}}]}");
        check("park: {ladder: [1s, 2s]}\nadmin: {listen: 'unix:/x'}\n",
              "{\"park\":{\"ladder\":[\"1s\",\"2s\"]},\"admin\":{\"listen\":\"unix:/x\"}}");
}

TEST(numbers_sizes_and_fixed_words_are_shown)
{
        check("{mem_max: 64MiB, routes: [{rate: {per_second: 5}, concurrency: {max: 8}, status: {409: ok}}]}",
              "{\"mem_max\":\"64MiB\",\"routes\":[{\"rate\":{\"per_second\":\"5\"},\"concurrency\":{\"max\":\"8\"},\"status\":{\"409\":\"ok\"}}]}");
}

TEST(where_requests_come_in_is_shown_without_who_may_send_them)
{
        check("http: {listen: '127.0.0.1:1', url: 'https://h', auth: {bearer: secret}}\n",
              "{\"http\":{\"listen\":\"127.0.0.1:1\",\"url\":\"https://h\",\"auth\":{\"bearer\":\"***\"}}}");
        check("routes: [{from: {http: /a}}, {from: {http: {path: /b, signature: {scheme: stripe, secrets: "
              "[s]}}}}]\n",
              "{\"routes\":[{\"from\":{\"http\":\"/a\"}},{\"from\":{\"http\":{\"path\":\"/b\",\"signature\":{"
              "\"scheme\":\"stripe\",\"secrets\":[\"***\"]}}}}]}");
}

TEST(a_password_and_what_nobody_knows_is_not)
{
        check("transport: rabbit://u:secret@h/\n", "{\"transport\":\"***\"}");
        check("transports: {a: rabbit://u:secret@h/, b: [rabbit://u:secret@h/]}\nroutes: [{transport: a}]\n",
              "{\"transports\":{\"a\":\"***\",\"b\":[\"***\"]},\"routes\":[{\"transport\":\"a\"}]}");
        check("routes: [{to: {url: 'https://h/p?token=secret', proxy: 'http://u:secret@p/'}}]\n",
              "{\"routes\":[{\"to\":{\"url\":\"https://h\",\"proxy\":\"***\"}}]}");
        check("routes: [{new_key: secret, new_list: [secret], new_map: {name: secret}}]\n",
              "{\"routes\":[{\"new_key\":\"***\",\"new_list\":[\"***\"],\"new_map\":{\"name\":\"***\"}}]}");
}

TEST(a_key_that_its_author_made_up_shows_nothing_even_if_it_is_called_like_one_of_ours)
{
        check("routes: [{to: {headers: {name: secret, level: [secret], to: {name: secret}}}}]\n",
              "{\"routes\":[{\"to\":{\"headers\":{\"name\":\"***\",\"level\":[\"***\"],\"to\":{\"name\":\"***"
              "\"}}}}]}");
        check("routes: [{to: {auth: {basic: {name: secret}}}}]\n",
              "{\"routes\":[{\"to\":{\"auth\":{\"basic\":{\"name\":\"***\"}}}}]}");
        check("routes: [{to: {url: {name: secret}}}]\n",
              "{\"routes\":[{\"to\":{\"url\":{\"name\":\"***\"}}}]}");
}
