/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/event/condition.h"
#include "fixture.h"
#include "test.h"

#include <celadon/error.h>
#include <stdlib.h>
#include <string.h>

/* An event to ask about. */
typedef struct world {
        cel_headers *headers;
        cel_message raw;
        cel_notification notification;
        bridge_event event;
} world;

static void world_init(world *w)
{
        static const char text[] = "{\"n\": 42, \"r\": 1.5, \"tenth\": 0.1, \"ns\": 9007199254740993, "
                                   "\"below\": -9007199254740993, \"big\": \"9e3\", \"text\": "
                                   "\"a, b\", \"empty\": \"\", "
                                   "\"null\": null, \"yes\": true, \"list\": [], \"nul\": \"a\\u0000b\"}";

        *w = (world){0};
        CHECK_INT(cel_headers_new(&w->headers), 0);
        CHECK_INT(cel_headers_set_str(w->headers, "x-tenant", "blue"), 0);
        json_t *more = json_pack("{s:f, s:[s], s:{s:i}}", "amount", 12.5, "list", "a", "table", "id", 7),
               *value;
        const char *name;
        json_object_foreach (more, name, value)
                CHECK_INT(cel_headers_set_json(w->headers, name, value), 0);
        json_decref(more);
        w->raw = (cel_message){.headers = w->headers};
        w->notification = (cel_notification){.event_type = "compute.instance.create.end",
                                             .priority = "INFO",
                                             .text = text,
                                             .text_bytes = strlen(text),
                                             .raw = &w->raw};
        w->event = (bridge_event){.notification = &w->notification, .route = "r"};
}

static void world_fini(world *w)
{
        cel_headers_free(w->headers);
}

static int holds(const world *w, const char *text)
{
        char why[BRIDGE_CONDITION_WHY_BYTES] = "";
        cel_auto(bridge_condition) *c = NULL;
        size_t offset = 0;
        int r = bridge_condition_parse(text, &offset, why, &c);

        CHECK_STR(why, "");
        CHECK_INT(r, 0);
        return bridge_condition_holds(c, &w->event);
}

static void check_all(const char *const *texts, size_t n, int expected)
{
        world w;

        world_init(&w);
        for (size_t i = 0; i < n; i++) {
                if (holds(&w, texts[i]) != expected)
                        CHECK_STR(texts[i], "");
        }
        world_fini(&w);
}

TEST(conditions_hold_for_what_they_say)
{
        static const char *const texts[] = {
                "event_type eq compute.instance.create.end",
                "  event_type   eq   compute.instance.create.end  ",
                "headers.amount gt 10",
                "headers.amount eq 12.5",
                "headers.list exists",
                "headers.table exists",
                "json:/text eq a, b",
                "json:/text eq \"a, b\"",
                "json:/empty eq \"\"",
                "json:/n eq 42",
                "json:/tenth eq 0.1",
                "json:/yes eq true",
                "json:/n ne 43",
                "priority eq info",
                "priority in error, info",
                "priority glob e*, i*",
                "priority regex ^inf",
                "event_type glob compute.*.end, volume.*",
                "event_type regex instance\\.(create|delete)\\.end$",
                "event_type regex ^[a-z]{7}[.]i",
                "json:/text in x, \"a, b\"",
                "headers.x-tenant exists",
                "headers.X-Tenant eq blue",
                "json:/list exists true",
                "json:/empty exists",
                "json:/nul exists",
                "json:/n gt 41.5",
                "json:/n lt 43",
                "json:/r gt 1",
                "json:/big gt 8999",
                "json:/r eq 1.50",
                "json:/n eq 42.0",
                "json:/n in 1, 4.2e1",
                "headers.amount eq 12.50",
                "json:/yes eq True",
                "json:/yes EXISTS True",
                "json:/ns gt 9007199254740992",
                "json:/ns eq 9007199254740993",
                "json:/ns ne 9007199254740992",
                "json:/ns gt -9007199254740993",
                "json:/below lt -9007199254740992",
                "json:/below gt -90071992547409930",
        };

        check_all(texts, sizeof(texts) / sizeof(texts[0]), 1);
}

TEST(conditions_do_not_hold_for_anything_else)
{
        static const char *const texts[] = {
                "event_type eq compute.instance.create",
                "event_type eq COMPUTE.INSTANCE.CREATE.END",
                "event_type glob compute.instance",
                "event_type regex ^instance",
                "json:/text in a, b",
                "json:/n ne 42",
                "json:/n gt 42",
                "json:/n lt 42",
                "json:/text gt 1",
                "json:/big eq 9000", /* it is a text */
                "json:/r ne 1.50",
                "json:/ns lt 9007199254740993",
                "json:/below gt -9007199254740992",
                "json:/empty lt 1",
                "json:/yes gt 0",
                "json:/list eq []",
                "headers.x-tenant exists false",
                "json:/nul eq a",
        };

        check_all(texts, sizeof(texts) / sizeof(texts[0]), 0);
}

TEST(what_is_not_there_meets_ne_and_exists_false_only)
{
        static const char *const yes[] = {"json:/no ne x", "json:/no exists false", "json:/null exists false",
                                          "headers.x-no ne blue", "publisher_id exists false"},
                                 *const no[] = {"json:/no eq x",     "json:/no eq \"\"", "json:/no glob *",
                                                "json:/no regex .*", "json:/no in \"\"", "json:/no gt 0",
                                                "json:/no lt 0",     "json:/no exists"};

        check_all(yes, sizeof(yes) / sizeof(yes[0]), 1);
        check_all(no, sizeof(no) / sizeof(no[0]), 0);
}

TEST(nobody_knows_what_a_body_that_cannot_be_read_meets)
{
        world w;

        world_init(&w);
        w.notification.unreadable = "the body is not a JSON object or array";
        CHECK_INT(holds(&w, "json:/n eq 42"), CEL_EDECODE);
        CHECK_INT(holds(&w, "json:/n exists"), CEL_EDECODE);
        CHECK_INT(holds(&w, "json:/n ne 42"), 1);
        CHECK_INT(holds(&w, "json:/n exists false"), 1);
        CHECK_INT(holds(&w, "headers.x-tenant eq blue"), 1);
        world_fini(&w);
}

TEST(a_pattern_cannot_be_applied_to_a_value_with_a_nul)
{
        static const char *const texts[] = {"json:/nul glob *", "json:/nul regex a"};

        check_all(texts, sizeof(texts) / sizeof(texts[0]), CEL_ENOSUPPORT);
}

TEST(a_number_beyond_the_range_of_a_double_is_compared)
{
        world w;

        world_init(&w);
        w.notification.event_type = "1e999";
        CHECK_INT(holds(&w, "event_type gt 100"), 1);
        CHECK_INT(holds(&w, "event_type lt 100"), 0);
        w.notification.event_type = "inf";
        CHECK_INT(holds(&w, "event_type gt 100"), 0);
        world_fini(&w);
}

TEST(what_is_no_condition_is_refused_where_it_is_wrong)
{
        static const struct {
                const char *text;
                size_t offset;
                const char *why;
        } bad[] = {
                {"event-type eq x", 0, "the field is not known, did you mean event_type?"},
                {"key eq x", 0, "the field \"key\" is not available in a condition; use \"message_id\""},
                {"route == a", 6,
                 "unknown operator, did you mean \"eq\"? Known operators: eq, ne, glob, regex, in, exists, "
                 "gt, lt"},
                {"route", 5, "needs an operator. Known operators: eq, ne, glob, regex, in, exists, gt, lt"},
                {"route golb x", 6,
                 "unknown operator, did you mean \"glob\"? Known operators: eq, ne, glob, regex, in, exists, "
                 "gt, lt"},
                {"route eq", 8, "a value is missing here; specify a value, or \"\" for an empty string"},
                {"route in a,,b", 11,
                 "a value is missing here; specify a value, or \"\" for an empty string"},
                {"route in a, ", 12, "a value is missing here; specify a value, or \"\" for an empty string"},
                {"route eq \"a", 9, "a quoted string has no closing quote"},
                {"route in \"a\" b", 13, "has extra characters after a quoted string; remove them"},
                {"route exists maybe", 13, "\"exists\" must be followed by \"true\", \"false\" or nothing"},
                {"route gt many", 9, "gt needs a number, such as 4096"},
                {"route lt 1e999", 9, "lt needs a number, such as 4096"},
                {"route regex a(", 12,
                 "the pattern is not a valid POSIX extended regular expression: Unmatched ( or \\("},
                {"route regex (a*)\\1", 12,
                 "the regular expression has a back reference such as \\1, which can be very slow; remove it"},
                {"route regex (a{50}){50}", 12,
                 "the regular expression is too complex; use smaller repeat counts or less nesting"},
                {"route regex a{2,}{999}", 12,
                 "the regular expression is too complex; use smaller repeat counts or less nesting"},
                {"route regex ((((((((((((a+)+)+)+)+)+)+)+)+)+)+)+", 12,
                 "the regular expression is too complex; use smaller repeat counts or less nesting"},
                {"route regex (((((((((((((((((a)))))))))))))))))", 12,
                 "the regular expression is too complex; use smaller repeat counts or less nesting"},
        };

        for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
                char why[BRIDGE_CONDITION_WHY_BYTES] = "";
                bridge_condition *c = NULL;
                size_t offset = 0;

                CHECK_INT(bridge_condition_parse(bad[i].text, &offset, why, &c), CEL_EINVAL);
                CHECK_STR(why, bad[i].why);
                CHECK_INT(offset, bad[i].offset);
                CHECK(!c);
        }
}

TEST(the_patterns_of_uuids_and_addresses_are_not_too_much)
{
        static const char *const texts[] = {
                "event_type regex ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$",
                "event_type regex ^([0-9a-f]{2}:){5}[0-9a-f]{2}$",
                "event_type regex ^[]a-z[:digit:]{]+{2}$",
        };

        check_all(texts, sizeof(texts) / sizeof(texts[0]), 0);
}

/* As bad as a pattern and a value may be; on a task's stack, which is small. */
static int match_the_worst(cel_ctx *ctx, void *arg)
{
        static char value[BRIDGE_REGEX_VALUE_BYTES_MAX + 2];
        world *w = arg;

        (void)ctx;
        memset(value, 'a', BRIDGE_REGEX_VALUE_BYTES_MAX);
        w->notification.event_type = value;
        CHECK_INT(holds(w, "event_type regex ^(a|aa)*(a|b)*a(a|b){30}(a*)*$"), 1);
        CHECK_INT(holds(w, "event_type regex ^((a*)*)*b"), 0);
        CHECK_INT(holds(w, "event_type regex a"), 1);
        value[BRIDGE_REGEX_VALUE_BYTES_MAX] = 'a';
        CHECK_INT(holds(w, "event_type regex a"), CEL_ENOSUPPORT);
        return 0;
}

TEST(the_worst_pattern_is_matched_on_a_tasks_stack_and_in_short)
{
        fixture f = fixture_new();
        world w;

        world_init(&w);
        cel_task *task = fixture_spawn(&f, "match", match_the_worst, &w);
        CHECK_RESULT(task, 0);
        world_fini(&w);
        fixture_free(&f);
}

static void *allocate_nothing(size_t bytes)
{
        (void)bytes;
        return NULL;
}

/* An event that does not match is deleted. */
TEST(a_lack_of_memory_is_an_error_and_not_a_field_that_is_missing)
{
        world w;

        world_init(&w);
        json_set_alloc_funcs(allocate_nothing, free);
        int r = holds(&w, "json:/r lt 100");
        json_set_alloc_funcs(malloc, free);
        CHECK_INT(r, CEL_ENOMEM);
        world_fini(&w);
}
