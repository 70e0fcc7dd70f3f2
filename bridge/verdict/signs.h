/* SPDX-License-Identifier: Apache-2.0
 *
 * The names and values with which APIs commonly report a failure. signs.c explains why this vocabulary is frozen. */
#ifndef CELADON_BRIDGE_SIGNS_H
#define CELADON_BRIDGE_SIGNS_H

#include "bridge/verdict/failures.h"

typedef enum sign { SILENT, CLEAN, FAILED } sign;

typedef struct finding {
        sign sign;
        int status; /* the HTTP status of the failure; 0: the API names none */
} finding;

/* Does the response to an event without a batch refuse that event? `body` begins with a brace, and may be truncated. */
bool signs_refuse_event(const cel__json *body, const bridge_item *item);

/* Judge the members of a batch's response, and of its envelope, but not its arrays of results. */
finding signs_judge_body(const cel__json *body, const bridge_item *items, size_t n);

/* Judge one result of a batch. A sign that repeats a member of `echoed` does not count; `echoed` may be NULL. */
finding signs_judge_result(const cel__json *result, const bridge_item *echoed);

/* Is a result with signs of failure this event's stored row? */
bool signs_is_stored_row(const cel__json *result, const bridge_item *item);

/* Does a result with this status of failure report that an earlier request has stored the event? */
bool signs_is_duplicate(const cel__json *result, int status);

bool signs_has_clickhouse_error(const char *text, size_t n);

/* Returns the object in the member "result", or in the only member, as in {"index": {"status": 400}}. */
cel__json signs_find_inner(const cel__json *result);

/* Can a member with this name report a success or a failure? */
bool signs_knows_name(const cel__json *name);

/* These functions test the current member of a reader. An envelope, such as "data", encloses the actual body. */
bool signs_is_envelope(const cel__json_reader *member);
bool signs_may_list_results(const cel__json_reader *member);
bool signs_denies_errors(const cel__json_reader *member);

/* Does the event have this value at any depth, and can the value identify an event? With `name` NULL, any member counts. */
bool signs_event_has(const bridge_item *item, const cel__json *name, const cel__json *value);

#endif
