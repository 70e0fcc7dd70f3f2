/* SPDX-License-Identifier: Apache-2.0
 *
 * How an event finds its route among 10,000 of one source: by the index, and by asking all. */
#include "bridge/config/match_index.h"
#include "micro.h"

#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROUTES = 10000, EVENTS = 64 };

static bridge_match_config matches[ROUTES];
static const bridge_match_config *list[ROUTES];
static bridge_match_index *index_of_all;

static cel_message messages[EVENTS];
static bridge_event events[EVENTS];
static bridge_text items[EVENTS];

static void make_matches(const char *condition)
{
        for (unsigned i = 0; i < ROUTES; i++) {
                char text[128], why[BRIDGE_CONDITION_WHY_BYTES];
                bridge_condition **made = malloc(sizeof(bridge_condition *));
                size_t offset;

                snprintf(text, sizeof(text), condition, i);
                micro_expect(made ? bridge_condition_parse(text, &offset, why, made) : CEL_ENOMEM,
                             "condition");
                matches[i] = (bridge_match_config){.conditions = made, .conditions_n = 1};
                list[i] = &matches[i];
        }
        micro_expect(bridge_match_index_new(list, ROUTES, &index_of_all), "index");
}

static void make_events(void)
{
        for (unsigned i = 0; i < EVENTS; i++) {
                unsigned route = i * (ROUTES / EVENTS);
                cel_decoded_notification *decoded;
                char *body, why[256];

                if (asprintf(&body,
                             "{\"event_type\": \"tenant%u.create\", \"payload\": {\"state\": \"active\", "
                             "\"tenant_id\": \"tenant%u\"}}",
                             route, route) < 0)
                        micro_expect(CEL_ENOMEM, "body");
                messages[i] = (cel_message){.body = body, .body_bytes = strlen(body)};
                micro_expect(cel_notification_decode(&messages[i], false, why, sizeof(why), &decoded),
                             "event");
                events[i].notification = cel_decoded_notification_get(decoded);
                events[i].items = &items[i];
        }
}

static int ask(size_t match, void *arg)
{
        return bridge_match_event(list[match], arg); /* the first ends the search */
}

static int ask_all(const bridge_event *event)
{
        int r = 0;

        for (size_t i = 0; i < ROUTES; i++)
                r += bridge_match_event(list[i], event);
        return r;
}

static double measure(const char *condition, bool by_index, unsigned n)
{
        if (!index_of_all) {
                make_matches(condition);
                make_events();
        }
        double start = micro_cpu_ns();
        for (unsigned i = 0; i < n; i++) {
                bridge_event *event = &events[i % EVENTS];
                int found = by_index ? bridge_match_index_find(index_of_all, event, ask, event)
                                     : ask_all(event);

                micro_expect(found == 1 ? 0 : CEL_ENOTFOUND, "one route");
        }
        return micro_cpu_ns() - start;
}

#define MEASURE(name, condition)                     \
        static double find_##name(unsigned n)        \
        {                                            \
                return measure(condition, true, n);  \
        }                                            \
        static double ask_##name(unsigned n)         \
        {                                            \
                return measure(condition, false, n); \
        }

MEASURE(type, "event_type eq tenant%u.create")
MEASURE(json, "json:/payload/tenant_id eq tenant%u")
MEASURE(glob, "event_type glob tenant%u.*")

int main(int argc, char **argv)
{
        static const micro_measure measures[] = {
                {"match-type", find_type},
                {"all-type", ask_type},
                {"match-json", find_json},
                {"all-json", ask_json},
                {"match-glob", find_glob},
                {"all-glob", ask_glob},
                {0},
        };

        return micro_main(argc, argv, measures);
}
