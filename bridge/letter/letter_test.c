/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/letter/letter.h"

#include "bridge/letter/copy.h"
#include "bridge/letter/parked.h"
#include "test.h"

#include <string.h>

/* --- Writing ---------------------------------------------------------------------------------- */

static bridge_route_config route(void)
{
        return (bridge_route_config){
                .name = (char *)"instances",
                .fingerprint = UINT64_C(0x0123456789abcdef),
                .to = {.url = (char *)"https://h/events?token=secret", .method = (char *)"POST"}};
}

static bridge_attempts refused(void)
{
        bridge_attempts attempts = {.history.n = 2,
                                    .history.first_ms = 1000,
                                    .history.last_ms = 61000,
                                    .history.status = 503,
                                    .history.error = "HTTP 503",
                                    .key = "id-1",
                                    .history.answer_headers = "{\"retry-after\":\"5\"}",
                                    .history.answer_body_n = 4};
        memcpy(attempts.history.answer_body, "busy", 4);
        return attempts;
}

static cel_headers *write(const bridge_route_config *config, const cel_message *message, bridge_reason reason,
                          const bridge_attempts *attempts)
{
        cel_headers *headers;

        CHECK_INT(bridge_copy_headers(message, true, &headers), 0);
        CHECK_INT(bridge_letter_write(headers, config, message, reason, attempts), 0);
        return headers;
}

/* "" if it is not there. */
static void check_text(const cel_headers *headers, const char *name, const char *expected)
{
        cel_auto_free char *text = NULL;

        cel_headers_get_str(headers, name, &text);
        CHECK_STR(text ? text : "", expected);
}

TEST(a_letter_says_what_was_answered_when_and_by_whom_it_was_written)
{
        bridge_route_config config = route();
        bridge_attempts attempts = refused();
        cel_auto(cel_headers) *headers = write(&config, &(cel_message){0}, BRIDGE_MAX_AGE, &attempts);

        check_text(headers, "x-celadon-reason", "max_age");
        check_text(headers, "x-celadon-exhausted", "age");
        check_text(headers, "x-celadon-error", "HTTP 503");
        check_text(headers, "x-celadon-route", "instances");
        check_text(headers, "x-celadon-config", "0123456789abcdef");
        check_text(headers, "x-celadon-instance", bridge_instance());
        check_text(headers, "x-celadon-url", "https://h");
        check_text(headers, "x-celadon-idempotency-key", "id-1");
        check_text(headers, "x-celadon-first-attempt", "1970-01-01T00:00:01.000Z");
        check_text(headers, "x-celadon-last-attempt", "1970-01-01T00:01:01.000Z");
        check_text(headers, "x-celadon-attempts", "2");
        check_text(headers, "x-celadon-status", "503");
        check_text(headers, "x-celadon-response-headers", "{\"retry-after\":\"5\"}");
        check_text(headers, "x-celadon-response-body", "YnVzeQ==");
        check_text(headers, "ce-knativeerrorcode", "");
        CHECK(strchr(bridge_instance(), '/') != NULL);
}

TEST(what_was_exhausted_is_told_only_where_something_was)
{
        bridge_route_config config = route();
        bridge_attempts attempts = refused();
        cel_auto(cel_headers) *last = write(&config, &(cel_message){0}, BRIDGE_MAX_ATTEMPTS, &attempts);
        cel_auto(cel_headers) *gone = write(&config, &(cel_message){0}, BRIDGE_GONE, &attempts);

        check_text(last, "x-celadon-exhausted", "attempts");
        check_text(gone, "x-celadon-exhausted", "");
}

TEST(a_cloudevent_says_it_as_knatives_tools_read_it)
{
        static const char *const prefixes[] = {"cloudEvents:", "cloudEvents_", "ce-", "", NULL};
        bridge_route_config config = route();
        bridge_attempts attempts = refused();

        for (size_t i = 0; i < 5; i++) {
                cel_auto(cel_headers) *own = NULL, *headers = NULL;
                char name[64];

                CHECK_INT(cel_headers_new(&own), 0);
                snprintf(name, sizeof(name), "%sspecversion", prefixes[i] ? prefixes[i] : "");
                if (prefixes[i])
                        CHECK_INT(cel_headers_set_str(own, name, "1.0"), 0);
                else /* it is one when it is sent */
                        config.to.cloudevents.mode = BRIDGE_CLOUDEVENTS_BINARY;
                headers = write(&config, &(cel_message){.headers = own}, BRIDGE_MAX_AGE, &attempts);
                snprintf(name, sizeof(name), "%sknativeerrordest", prefixes[i] ? prefixes[i] : "ce-");
                check_text(headers, name, "https://h");
                snprintf(name, sizeof(name), "%sknativeerrorcode", prefixes[i] ? prefixes[i] : "ce-");
                check_text(headers, name, "503");
                snprintf(name, sizeof(name), "%sknativeerrordata", prefixes[i] ? prefixes[i] : "ce-");
                check_text(headers, name, "YnVzeQ==");
        }
}

static size_t bytes_of(const cel_headers *headers, const char *name)
{
        cel_auto_free char *text = NULL;

        return cel_headers_get_str(headers, name, &text) == 0 ? strlen(name) + strlen(text) : 0;
}

static const char *const names[] = {"x-celadon-reason",
                                    "x-celadon-exhausted",
                                    "x-celadon-error",
                                    "x-celadon-route",
                                    "x-celadon-config",
                                    "x-celadon-instance",
                                    "x-celadon-method",
                                    "x-celadon-url",
                                    "x-celadon-idempotency-key",
                                    "x-celadon-first-attempt",
                                    "x-celadon-last-attempt",
                                    "x-celadon-dead-at",
                                    "x-celadon-attempts",
                                    "x-celadon-status",
                                    "x-celadon-maybe-delivered",
                                    "x-celadon-redelivered",
                                    "x-celadon-response-headers",
                                    "x-celadon-response-body",
                                    "x-celadon-origin-exchange",
                                    "x-celadon-origin-routing-key",
                                    "x-celadon-origin-queue",
                                    "x-celadon-origin-expiration",
                                    "x-celadon-origin-user-id",
                                    "ce-knativeerrordest",
                                    "ce-knativeerrorcode",
                                    "ce-knativeerrordata"};

TEST(all_of_it_has_4_kib_and_what_was_answered_gets_the_rest)
{
        bridge_route_config config = route();
        bridge_attempts attempts = refused();
        char longest[256], url[4096];
        size_t bytes = 0;

        memset(longest, 'x', 255);
        longest[255] = '\0';
        memset(url, 'u', sizeof(url) - 1);
        url[sizeof(url) - 1] = '\0';
        memcpy(attempts.history.error, longest, sizeof(longest));
        memcpy(attempts.key, longest, sizeof(longest));
        memset(attempts.history.answer_headers, 'h', sizeof(attempts.history.answer_headers) - 1);
        attempts.history.answer_body_n = sizeof(attempts.history.answer_body);
        config.to.url = url;
        config.to.cloudevents.mode = BRIDGE_CLOUDEVENTS_BINARY;
        cel_message message = {.exchange = longest,
                               .routing_key = longest,
                               .queue = longest,
                               .expiration = longest,
                               .user_id = longest};
        cel_auto(cel_headers) *headers = write(&config, &message, BRIDGE_MAX_ATTEMPTS, &attempts);

        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
                bytes += bytes_of(headers, names[i]);
        CHECK(bytes <= BRIDGE_LETTER_BYTES_MAX);
        CHECK(bytes_of(headers, "x-celadon-idempotency-key") > 255); /* what matters more is whole */
        CHECK(bytes_of(headers, "x-celadon-error") > 255);
        CHECK(bytes_of(headers, "x-celadon-redelivered") > 0);
}

TEST(the_whole_beginning_of_a_body_is_kept_where_there_is_room)
{
        bridge_route_config config = route();
        bridge_attempts attempts = refused();

        attempts.history.answer_body_n = sizeof(attempts.history.answer_body);
        config.to.cloudevents.mode = BRIDGE_CLOUDEVENTS_BINARY;
        cel_auto(cel_headers) *headers = write(&config, &(cel_message){0}, BRIDGE_MAX_AGE, &attempts);
        CHECK_INT(bytes_of(headers, "x-celadon-response-body"), 23 + 1368);
        CHECK_INT(bytes_of(headers, "ce-knativeerrordata"), 19 + 1368);
}

TEST(nothing_of_it_is_left_when_a_letter_is_an_event_again)
{
        bridge_route_config config = route();
        bridge_attempts attempts = refused();

        config.to.cloudevents.mode = BRIDGE_CLOUDEVENTS_BINARY;
        cel_auto(cel_headers) *headers = write(&config, &(cel_message){0}, BRIDGE_MAX_AGE, &attempts);
        bridge_letter_erase(headers);
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
                CHECK_INT(bytes_of(headers, names[i]), 0);
}

/* --- Reading ---------------------------------------------------------------------------------- */

#define NOON_MS INT64_C(1795521600000) /* 2026-11-24T12:00:00Z */

static cel_headers *headers_of_letter(void)
{
        static const struct {
                const char *name, *value;
        } texts[] = {{"mine", "kept"},
                     {"x-celadon-reason", "http_status"},
                     {"x-celadon-error", "HTTP 503"},
                     {"x-celadon-route", "instances"},
                     {"x-celadon-method", "POST"},
                     {"x-celadon-url", "http://x/"},
                     {"x-celadon-first-attempt", "2026-11-24T11:00:00.000Z"},
                     {"x-celadon-dead-at", "2026-11-24T12:00:00.250Z"},
                     {"x-celadon-idempotency-key", "id-1"},
                     {"x-celadon-origin-exchange", "nova"},
                     {"x-celadon-origin-routing-key", "notifications.info"},
                     {"x-celadon-origin-queue", "celadon"}};
        cel_headers *headers;

        CHECK_INT(cel_headers_new(&headers), 0);
        for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
                CHECK_INT(cel_headers_set_str(headers, texts[i].name, texts[i].value), 0);
        CHECK_INT(cel_headers_set_int(headers, "x-celadon-status", 503), 0);
        CHECK_INT(cel_headers_set_int(headers, "x-celadon-attempts", 12), 0);
        CHECK_INT(cel_headers_set_bool(headers, "x-celadon-maybe-delivered", true), 0);
        CHECK_INT(cel_headers_set_bool(headers, "x-celadon-redelivered", false), 0);
        return headers;
}

TEST(a_letter_says_what_became_of_its_event)
{
        cel_auto(cel_headers) *headers = headers_of_letter();
        bridge_letter letter;

        CHECK_INT(bridge_letter_init(&letter, &(cel_message){.headers = headers}), 0);
        CHECK_STR(letter.reason, "http_status");
        CHECK_STR(letter.route, "instances");
        CHECK_STR(letter.queue, "celadon");
        CHECK_STR(letter.key, "id-1");
        CHECK_STR(letter.run, "");
        CHECK(letter.dead_ms == NOON_MS + 250);
        CHECK_INT(letter.status, 503);
        CHECK_INT(letter.attempts, 12);
        CHECK_INT(letter.replays, 0);
        CHECK(letter.maybe_delivered);
        bridge_letter_fini(&letter);
}

static bool passes(bridge_letter_filter filter)
{
        cel_auto(cel_headers) *headers = headers_of_letter();
        bridge_letter letter;

        CHECK_INT(bridge_letter_init(&letter, &(cel_message){.headers = headers}), 0);
        bool result = bridge_letter_passes(&filter, &letter);
        bridge_letter_fini(&letter);
        return result;
}

TEST(a_filter_wants_all_that_it_names)
{
        CHECK(passes((bridge_letter_filter){0}));
        CHECK(passes((bridge_letter_filter){.route = "instances", .reason = "http_status"}));
        CHECK(!passes((bridge_letter_filter){.route = "instance"}));
        CHECK(!passes((bridge_letter_filter){.route = "instances", .reason = "max_age"}));
        CHECK(passes((bridge_letter_filter){.status_min = 503, .status_max = 503}));
        CHECK(passes((bridge_letter_filter){.status_min = 500, .status_max = 599}));
        CHECK(!passes((bridge_letter_filter){.status_min = 400, .status_max = 499}));
        CHECK(passes((bridge_letter_filter){.since_ms = NOON_MS + 250}));
        CHECK(!passes((bridge_letter_filter){.since_ms = NOON_MS + 251}));
        CHECK(passes((bridge_letter_filter){.until_ms = NOON_MS + 251}));
        CHECK(!passes((bridge_letter_filter){.until_ms = NOON_MS + 250}));
}

TEST(a_workers_limit_is_a_reason_whatever_the_error_says)
{
        static const char *const rows[][3] = {{"attempts", "max_attempts", "delivery_limit"},
                                              {"deliveries", "delivery_limit", "max_attempts"}};

        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
                cel_auto(cel_headers) *headers = NULL;
                bridge_letter letter;

                CHECK_INT(cel_headers_new(&headers), 0);
                CHECK_INT(cel_headers_set_str(headers, "x-celadon-reason", "rejected"), 0);
                CHECK_INT(cel_headers_set_str(headers, "x-celadon-exhausted", rows[i][0]), 0);
                CHECK_INT(cel_headers_set_str(headers, "x-celadon-error", "any wording"), 0);
                CHECK_INT(bridge_letter_init(&letter, &(cel_message){.headers = headers}), 0);
                CHECK(bridge_letter_passes(&(bridge_letter_filter){.reason = rows[i][1]}, &letter));
                CHECK(!bridge_letter_passes(&(bridge_letter_filter){.reason = rows[i][2]}, &letter));
                bridge_letter_fini(&letter);
        }
}

TEST(what_is_no_dead_letter_passes_no_filter)
{
        bridge_letter letter;

        CHECK_INT(bridge_letter_init(&letter, &(cel_message){0}), 0);
        CHECK(!bridge_letter_passes(&(bridge_letter_filter){0}, &letter));
        CHECK_INT(letter.dead_ms, 0);
        bridge_letter_fini(&letter);
}

static void check_time(const char *text, int64_t expected)
{
        int64_t ms = -1;

        CHECK_INT(bridge_letter_read_time(text, NOON_MS, &ms), expected >= 0);
        CHECK(ms == expected);
}

TEST(a_time_is_a_date_or_so_long_ago)
{
        check_time("2026-11-24T12:00:00Z", NOON_MS);
        check_time("2026-11-24T12:00:00", NOON_MS);
        check_time("2026-11-24T12:00", NOON_MS);
        check_time("2026-11-24", NOON_MS - 12 * 3600000);
        check_time("2026-11-24T12:00:00.25Z", NOON_MS + 250);
        check_time("2026-11-24T12:00:00.1239999Z", NOON_MS + 123);
        check_time("-2h", NOON_MS - 2 * 3600000);
        check_time("-90s", NOON_MS - 90000);
        check_time("2 hours", NOON_MS - 2 * 3600000);
        check_time("2026-11-24 12:00", NOON_MS);
        check_time("-2", -1);
        check_time("yesterday", -1);
        check_time("2026-13-01", -1);
        check_time("2026-02-29", -1);
        check_time("2026-11-31T12:00", -1);
        check_time("2026-11-24T12:00:61", -1);
        check_time("2026-11-24T12:00.5", -1);
        check_time("2026-11-24.12", -1);
        check_time("26-11-24", -1);
        check_time("01-02-03", -1);
        check_time("", -1);
}

TEST(a_time_can_have_an_offset_from_utc)
{
        check_time("2026-11-24T13:00:00+01:00", NOON_MS);
        check_time("2026-11-24T12:00:00+00:00", NOON_MS);
        check_time("2026-11-24T08:30-03:30", NOON_MS);
        check_time("2026-11-25T01:45:00+1345", NOON_MS);
        check_time("2026-11-24 07:00:00-05", NOON_MS);
        check_time("2026-11-24 13:00:00 +0100", NOON_MS);
        check_time("2026-11-24T13:00:00,250000000+01:00", NOON_MS + 250);
        check_time("2026-11-24-05", -1);
        check_time("2026-11-24T12:00+1", -1);
        check_time("2026-11-24T12:00+01:", -1);
        check_time("2026-11-24T12:00+01:60", -1);
        check_time("2026-11-24T12:00+24:00", -1);
        check_time("2026-11-24T12:00+01:00Z", -1);
        check_time("2026-11-24T12:00 CET", -1);
}

TEST(what_is_replayed_is_the_event_that_it_was_with_no_attempts)
{
        cel_auto(cel_headers) *headers = headers_of_letter(), *event = NULL;
        cel_message message = {.exchange = "", .routing_key = "dead", .queue = "dead", .headers = headers};
        bridge_attempts attempts = {0};
        bridge_letter letter;
        bridge_origin origin;

        CHECK_INT(cel_headers_set_str(headers, "x-first-death-queue", "celadon"), 0);
        CHECK_INT(bridge_letter_init(&letter, &message), 0);
        CHECK_INT(bridge_letter_revive(&letter, &message, "run-1", &event), 0);
        check_text(event, "mine", "kept");
        check_text(event, "x-celadon-reason", "");
        check_text(event, "x-celadon-dead-at", "");
        check_text(event, "x-celadon-url", "");
        check_text(event, "x-celadon-attempts", "");
        check_text(event, "x-celadon-redelivered", "");
        check_text(event, "x-first-death-queue", "");
        check_text(event, BRIDGE_KEPT_KEY, "id-1");
        check_text(event, BRIDGE_REPLAYS, "1");
        check_text(event, BRIDGE_REPLAY_RUN, "run-1");

        message.headers = event;
        CHECK_INT(bridge_origin_init(&origin, &message), 0);
        CHECK_STR(origin.message.exchange, "nova");
        CHECK_STR(origin.message.routing_key, "notifications.info");
        CHECK_INT(bridge_park_restore(&message, NOON_MS, 1000, &attempts), 0);
        CHECK_INT(attempts.history.n, 0);
        CHECK_INT(attempts.history.first_ms, 0);
        CHECK(attempts.history.maybe_delivered); /* of that, nothing has changed */
        bridge_origin_fini(&origin);
        bridge_letter_fini(&letter);
}

TEST(replays_are_counted)
{
        cel_auto(cel_headers) *headers = headers_of_letter(), *event = NULL;
        cel_message message = {.headers = headers};
        bridge_letter letter;

        CHECK_INT(cel_headers_set_int(headers, BRIDGE_REPLAYS, 4), 0);
        CHECK_INT(cel_headers_set_str(headers, BRIDGE_REPLAY_RUN, "run-4"), 0);
        CHECK_INT(bridge_letter_init(&letter, &message), 0);
        CHECK_STR(letter.run, "run-4");
        CHECK_INT(bridge_letter_revive(&letter, &message, "run-5", &event), 0);
        check_text(event, BRIDGE_REPLAYS, "5");
        check_text(event, BRIDGE_REPLAY_RUN, "run-5");
        bridge_letter_fini(&letter);
}
