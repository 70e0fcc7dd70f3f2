/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/match_index.h"
#include "bridge/event/message.h"
#include "fixture.h"
#include "test.h"

#include <celadon/celadon.h>
#include <stdio.h>
#include <string.h>

enum { MATCHES_MAX = 150, CONDITIONS_MAX = 3, WORLDS = 300, EVENTS = 30 };

/* --- Matches ---------------------------------------------------------------------------------- */

typedef struct matches {
        bridge_match_config of[MATCHES_MAX];
        const bridge_match_config *list[MATCHES_MAX];
        size_t n;
} matches;

static bridge_match_config *add_match(matches *m)
{
        m->list[m->n] = &m->of[m->n];
        m->of[m->n] = (bridge_match_config){
                .conditions = calloc(CONDITIONS_MAX,
                                     sizeof(bridge_condition *))}; // NOLINT(bugprone-sizeof-expression)
        return &m->of[m->n++];
}

static void add_condition(bridge_match_config *match, const char *text)
{
        char why[BRIDGE_CONDITION_WHY_BYTES] = "";
        size_t offset;

        CHECK_INT(bridge_condition_parse(text, &offset, why, &match->conditions[match->conditions_n]), 0);
        match->conditions_n++;
}

static void free_matches(matches *m)
{
        for (size_t i = 0; i < m->n; i++) {
                for (size_t j = 0; j < m->of[i].conditions_n; j++)
                        bridge_condition_free(m->of[i].conditions[j]);
                free(m->of[i].conditions);
        }
        m->n = 0;
}

/* --- What is found ---------------------------------------------------------------------------- */

typedef struct finds {
        bool has[MATCHES_MAX];
        size_t n, last;
} finds;

static int note(size_t match, void *arg)
{
        finds *f = arg;

        CHECK(f->n == 0 || match > f->last);
        f->has[match] = true;
        f->last = match;
        f->n++;
        return 0;
}

static finds find(const matches *m, const bridge_event *event)
{
        cel_auto(bridge_match_index) *index = NULL;
        finds f = {.n = 0};

        CHECK_INT(bridge_match_index_new(m->list, m->n, &index), 0);
        CHECK_INT(bridge_match_index_find(index, event, note, &f), 0);
        return f;
}

/* --- At random -------------------------------------------------------------------------------- */

#define PICK(random, list) ((list)[fixture_random_below(random, sizeof(list) / sizeof((list)[0]))])

static const char *const values[] = {"a",
                                     "A",
                                     "a.b",
                                     "a.b.c",
                                     "1.5",
                                     "1.50",
                                     "15e-1",
                                     "0",
                                     "-0",
                                     "0x1",
                                     "1",
                                     "true",
                                     "True",
                                     "info",
                                     "INFO",
                                     "nan",
                                     "",
                                     "a, b",
                                     "\xC3\xA9",
                                     "9007199254740993",
                                     "9007199254740992.0",
                                     "9007199254740992"};

static const char *pick_globs(fixture_random *random)
{
        static const char *const globs[] = {"*", "a.*", "a*", "A.?",  "a.b*", "*.c",
                                            "?", "in*", "1*", "1.5*", "9007*"};

        return fixture_random_below(random, 2) ? PICK(random, globs) : PICK(random, values);
}

static void add_random_condition(fixture_random *random, bridge_match_config *match)
{
        static const char *const fields[] = {
                "event_type", "publisher_id", "priority",         "message_id",
                "route",      "body",         "headers.x-tenant", "headers.X-Tenant",
                "headers.n",  "json:/a",      "json:/a/b",        "json:/list/0"};
        const char *field = PICK(random, fields);
        char text[256];

        switch (fixture_random_below(random, 8)) {
        case 0:
                snprintf(text, sizeof(text), "%s in \"%s\", \"%s\"", field, PICK(random, values),
                         PICK(random, values));
                break;
        case 1:
                snprintf(text, sizeof(text), "%s glob \"%s\", \"%s\"", field, pick_globs(random),
                         pick_globs(random));
                break;
        case 2:
                snprintf(text, sizeof(text), "%s ne \"%s\"", field, PICK(random, values));
                break;
        case 3:
                snprintf(text, sizeof(text), "%s %s", field,
                         PICK(random,
                              ((const char *const[]){"exists", "exists false", "gt 1", "lt 2", "regex ^a"})));
                break;
        default:
                snprintf(text, sizeof(text), "%s eq \"%s\"", field, PICK(random, values));
        }
        add_condition(match, text);
}

/* A list of globs, or none. The strings are literals. */
static char **pick_glob_list(fixture_random *random, char *room[3])
{
        room[0] = (char *)pick_globs(random);
        room[1] = fixture_random_below(random, 2) ? (char *)pick_globs(random) : NULL;
        room[2] = NULL;
        return fixture_random_below(random, 2) ? room : NULL;
}

static void add_random_match(fixture_random *random, matches *m, char *globs[3][3])
{
        bridge_match_config *match = add_match(m);
        unsigned conditions = fixture_random_below(random, CONDITIONS_MAX + 1);

        for (unsigned i = 0; i < conditions; i++)
                add_random_condition(random, match);
        if (fixture_random_below(random, 3) == 0) {
                match->event_types = pick_glob_list(random, globs[0]);
                match->publisher_ids = pick_glob_list(random, globs[1]);
                match->priorities = pick_glob_list(random, globs[2]);
        }
}

/* A string, a JSON number, a boolean, or nothing. */
static json_t *make_random_json(fixture_random *random)
{
        static const char *const others[] = {"null",
                                             "true",
                                             "false",
                                             "1.5",
                                             "0",
                                             "-0.0",
                                             "1",
                                             "9007199254740993",
                                             "9007199254740992",
                                             "{}",
                                             "{\"b\": 1.5}",
                                             "{\"b\": \"a.b\"}",
                                             "\"a\\u0000b\""};

        if (fixture_random_below(random, 2))
                return json_string(PICK(random, values));
        return json_loads(PICK(random, others), JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
}

typedef struct random_event {
        cel_headers *headers;
        char *text;
        cel_message raw;
        cel_notification notification;
        bridge_message plain;
        bridge_event event;
} random_event;

static void make_random_event(fixture_random *random, random_event *e)
{
        static const char enclosed[] =
                "{\"oslo.version\": \"2.0\", \"oslo.message\": \"{\\\"a\\\": 1.5, \\\"list\\\": [\\\"a\\\"]}\"}";

        json_auto_t *message =
                json_pack("{s:o, s:[o]}", "a", make_random_json(random), "list", make_random_json(random));

        *e = (random_event){.text = json_dumps(message, 0)};
        CHECK_INT(cel_headers_new(&e->headers), 0);
        CHECK_INT(cel_headers_set_str(e->headers, fixture_random_below(random, 2) ? "x-tenant" : "X-Tenant",
                                      PICK(random, values)),
                  0);
        json_t *n = make_random_json(random);
        if (!json_is_string(n) || strlen(json_string_value(n)) == json_string_length(n))
                cel_headers_set_json(e->headers, "n", n);
        json_decref(n);
        e->raw = (cel_message){.headers = e->headers};
        e->notification = (cel_notification){
                .event_type = PICK(random, values),
                .publisher_id = fixture_random_below(random, 2) ? PICK(random, values) : NULL,
                .priority = PICK(random, values),
                .message_id = PICK(random, values),
                .text = e->text,
                .text_bytes = strlen(e->text),
                .raw = &e->raw};
        e->event = (bridge_event){.notification = &e->notification, .route = PICK(random, values)};
        unsigned kind = fixture_random_below(random, 5);
        if (kind == 0) {
                e->notification.unreadable = "it is no JSON";
        } else if (kind == 1) { /* a notification in a plain message */
                e->notification.body = enclosed;
                e->notification.body_bytes = strlen(enclosed);
                e->plain.has_envelope = true;
                e->event.kind = BRIDGE_EVENT_PLAIN;
                e->event.message = &e->plain;
        }
}

static void free_random_event(random_event *e)
{
        cel_headers_free(e->headers);
        free(e->text);
}

TEST(nobody_who_would_match_or_refuse_an_event_is_left_out)
{
        fixture_random random = fixture_random_new();
        static char *globs[MATCHES_MAX][3][3];
        unsigned matched = 0, refused = 0, spared = 0;

        for (unsigned world = 0; world < WORLDS; world++) {
                matches m = {.n = 0};
                unsigned n = fixture_random_below(&random, MATCHES_MAX + 1);

                for (unsigned i = 0; i < n; i++)
                        add_random_match(&random, &m, globs[i]);
                for (unsigned i = 0; i < EVENTS; i++) {
                        random_event e;

                        make_random_event(&random, &e);
                        finds f = find(&m, &e.event);
                        for (size_t at = 0; at < m.n; at++) {
                                e.event.route = PICK(&random, values); /* each route has its own */
                                int r = bridge_match_event(&m.of[at], &e.event);

                                CHECK(f.has[at] || r == 0);
                                matched += r > 0;
                                refused += r < 0;
                                spared += !f.has[at];
                        }
                        free_random_event(&e);
                }
                free_matches(&m);
        }
        CHECK(matched > 1000 && refused > 1000 && spared > 1000);
}

/* --- By example ------------------------------------------------------------------------------- */

TEST(an_event_finds_its_match_by_what_is_rare)
{
        const cel_message raw = {.routing_key = "x"};
        cel_notification n = {.event_type = "compute.instance.update", .priority = "INFO", .raw = &raw};
        const bridge_event event = {.notification = &n};
        matches m = {.n = 0};
        char text[64];

        for (unsigned i = 0; i < MATCHES_MAX; i++) {
                bridge_match_config *match = add_match(&m);

                add_condition(match, "event_type glob compute.*");
                snprintf(text, sizeof(text), "json:/payload/tenant eq %u.50", i);
                add_condition(match, text);
                add_condition(match, "priority eq info");
        }
        n.text = "{\"payload\": {\"tenant\": 42.5}}";
        n.text_bytes = strlen(n.text);
        finds f = find(&m, &event);
        CHECK_INT(f.n, 1);
        CHECK(f.has[42]);

        n.unreadable = "it is no JSON";
        CHECK_INT(find(&m, &event).n, MATCHES_MAX);
        free_matches(&m);
}

/* --- What is too large to be parsed ----------------------------------------------------------- */

enum { LARGE_BYTES = 60 * 1000, LIMIT_BYTES = 1000 * 1000 };

static int find_in_large(cel_ctx *ctx, const cel_notification *n, void *arg)
{
        const bridge_event event = {.notification = n};
        matches m = {.n = 0};

        (void)ctx;
        add_condition(add_match(&m), "json:/a eq 1");
        add_condition(add_match(&m), "routing_key eq other");
        CHECK_INT(bridge_match_event(&m.of[0], &event), CEL_EFULL);
        finds f = find(&m, &event);
        CHECK(f.has[0] && !f.has[1]);
        free_matches(&m);
        cel_event_set(arg);
        return CEL_HANDLED;
}

static int send_large(cel_ctx *ctx, void *arg)
{
        static char body[LARGE_BYTES] = "[0";
        cel_transport *transport;
        cel_memory_limit *memory;
        cel_notification_listener *listener;
        cel_event *found;

        (void)arg;
        CHECK_INT(cel_event_new(&found), 0);
        for (size_t i = 2; i < LARGE_BYTES - 2; i++)
                body[i] = i % 2 == 0 ? ',' : '1';
        body[LARGE_BYTES - 2] = ']';
        CHECK_INT(cel_memory_limit_new(LIMIT_BYTES, &memory), 0);
        CHECK_INT(cel_transport_open(ctx, "memory://large", &transport), 0);
        CHECK_INT(cel_notification_listener_open(
                          ctx, transport,
                          &(cel_notification_listener_options){.queues = &(cel_queue){.name = "q"},
                                                               .queues_n = 1,
                                                               .parse_on_demand = true,
                                                               .memory = memory,
                                                               .on_notification = find_in_large,
                                                               .arg = found},
                          &listener),
                  0);
        CHECK_INT(cel_publish(ctx, transport,
                              &(cel_message){.routing_key = "q", .body = body, .body_bytes = LARGE_BYTES - 1},
                              CEL_PUBLISH_MANDATORY),
                  0);
        CHECK_INT(cel_event_wait(ctx, found), 0);
        cel_event_free(found);
        cel_notification_listener_close(ctx, listener);
        cel_transport_close(ctx, transport);
        cel_memory_limit_free(memory);
        return 0;
}

TEST(who_would_refuse_an_event_as_too_large_is_found)
{
        fixture f = fixture_new();

        CHECK_RESULT(fixture_spawn(&f, "sender", send_large, NULL), 0);
        fixture_free(&f);
}

static int stop_at_third(size_t match, void *arg)
{
        *(size_t *)arg = match;
        return match == 2 ? CEL_ECANCELED : 0;
}

TEST(a_search_ends_when_its_function_says_so)
{
        const cel_message raw = {0};
        const cel_notification n = {.raw = &raw};
        const bridge_event event = {.notification = &n};
        cel_auto(bridge_match_index) *index = NULL;
        matches m = {.n = 0};
        size_t last = 0;

        while (m.n < MATCHES_MAX)
                add_match(&m);
        CHECK_INT(bridge_match_index_new(m.list, m.n, &index), 0);
        CHECK_INT(bridge_match_index_find(index, &event, stop_at_third, &last), CEL_ECANCELED);
        CHECK_INT(last, 2);
        free_matches(&m);
}
