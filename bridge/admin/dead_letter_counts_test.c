/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/admin/watch.h"
#include "bridge/text/json.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

enum { ROUTES = 6 };

/* The route rN has the dead-letter queue dN. */
typedef struct site {
        char route_names[ROUTES][16], queue_names[ROUTES][16];
        bridge_route_config configs[ROUTES];
        bridge_route routes[ROUTES], *in_fleet[ROUTES];
        bridge_backlog_queue queues[ROUTES];
        bridge_fleet fleet;
        bool is_poll_incomplete;
        json_t *notes, *found; /* owned; of the last find() */
        size_t omitted_n;
} site;

static void site_init(site *s, const unsigned messages[ROUTES])
{
        *s = (site){.fleet = {.routes = s->in_fleet, .routes_n = ROUTES}};
        for (unsigned i = 0; i < ROUTES; i++) {
                snprintf(s->route_names[i], sizeof(s->route_names[i]), "r%u", i);
                snprintf(s->queue_names[i], sizeof(s->queue_names[i]), "d%u", i);
                s->configs[i] = (bridge_route_config){.name = s->route_names[i],
                                                      .dead_letter_queue = s->queue_names[i]};
                s->routes[i].config = &s->configs[i];
                s->in_fleet[i] = &s->routes[i];
                s->queues[i] = (bridge_backlog_queue){
                        .name = s->queue_names[i], .use = "dead_letter", .state.messages = messages[i]};
        }
}

static void site_fini(site *s)
{
        json_decref(s->notes);
        json_decref(s->found);
}

static void find(site *s)
{
        const bridge_watch watch = {.fleet = &s->fleet,
                                    .backlog = {.queues = s->queues,
                                                .n = ROUTES,
                                                .has_all_dead_letters = !s->is_poll_incomplete}};

        site_fini(s);
        s->notes = json_array();
        s->found = bridge_watch_find_dead_letters(&watch, s->notes, &s->omitted_n);
}

static const char *queue_member(const site *s, size_t i, const char *member)
{
        return bridge_json_member(json_array_get(json_object_get(s->found, "queues"), i), member);
}

static json_int_t total(const site *s, const char *member)
{
        return json_integer_value(json_object_get(s->found, member));
}

static bool note_has(const site *s, size_t i, const char *text)
{
        return strstr(json_string_value(json_array_get(s->notes, i)), text) != NULL;
}

TEST(the_three_longest_dead_letter_queues_are_named_and_all_are_counted)
{
        site s;

        site_init(&s, (const unsigned[]){1, 5, 0, 2, 5, 9});
        find(&s);
        CHECK_INT(total(&s, "messages"), 22);
        CHECK_INT(total(&s, "queues_count"), 5);
        CHECK_INT(json_array_size(json_object_get(s.found, "queues")), 3);
        CHECK_STR(queue_member(&s, 0, "name"), "d5");
        CHECK_STR(queue_member(&s, 1, "name"), "d1");
        CHECK_STR(queue_member(&s, 2, "name"), "d4");
        CHECK_STR(queue_member(&s, 0, "command"), "celadon bridge dead-letters summary CONFIG --route r5");
        CHECK_INT(json_array_size(s.notes), 0);
        s.queues[5].use = "source";
        find(&s);
        CHECK_INT(total(&s, "messages"), 13);
        site_fini(&s);
}

TEST(an_incomplete_count_of_dead_letters_is_marked_and_never_0)
{
        site s;

        site_init(&s, (const unsigned[ROUTES]){0});
        find(&s);
        CHECK(json_is_true(json_object_get(s.found, "complete")) && json_object_get(s.found, "messages"));
        s.is_poll_incomplete = true;
        find(&s);
        CHECK(json_is_false(json_object_get(s.found, "complete")) && !json_object_get(s.found, "messages"));
        s.queues[0].state.messages = 1;
        find(&s);
        CHECK(json_is_false(json_object_get(s.found, "complete")) && total(&s, "messages") == 1);
        site_fini(&s);
}

TEST(only_the_dead_letters_of_a_strict_route_get_a_note_and_no_command)
{
        site s;

        site_init(&s, (const unsigned[]){0, 5, 0, 0, 0, 0});
        s.configs[0].flow.strict = true;
        find(&s);
        CHECK_INT(json_array_size(s.notes), 0);
        s.queues[0].state.messages = 1;
        find(&s);
        CHECK_INT(json_array_size(s.notes), 1);
        CHECK(note_has(&s, 0, "route r0 has 1 dead letter:"));
        CHECK_INT(total(&s, "messages"), 5);
        CHECK_INT(total(&s, "queues_count"), 1);
        site_fini(&s);
}

TEST(the_fourth_note_on_strict_routes_counts_the_rest)
{
        site s;

        site_init(&s, (const unsigned[]){1, 2, 3, 4, 0, 0});
        for (unsigned i = 0; i < ROUTES; i++)
                s.configs[i].flow.strict = true;
        find(&s);
        CHECK(json_array_size(s.notes) == 4 && note_has(&s, 0, "route r3") && note_has(&s, 3, "route r0"));
        s.queues[4].state.messages = 1;
        find(&s);
        CHECK(json_array_size(s.notes) == 4 && note_has(&s, 3, "2 more queues"));
        CHECK_INT(s.omitted_n, 1);
        site_fini(&s);
}

TEST(the_command_for_a_shared_queue_covers_its_routes_but_no_strict_route)
{
        site s;

        site_init(&s, (const unsigned[]){2, 1, 0, 0, 0, 0});
        s.configs[1].dead_letter_queue = s.queue_names[0];
        find(&s);
        CHECK_STR(queue_member(&s, 0, "command"), "celadon bridge dead-letters summary CONFIG");
        CHECK_STR(queue_member(&s, 1, "name"), "d1"); /* which has no route any more */
        CHECK_STR(queue_member(&s, 1, "command"), "");
        s.configs[2].flow.strict = true;
        find(&s);
        CHECK_STR(queue_member(&s, 0, "command"), "celadon bridge dead-letters summary CONFIG --queue d0");
        site_fini(&s);
}
