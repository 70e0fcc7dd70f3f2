/* SPDX-License-Identifier: Apache-2.0
 *
 * The W3C trace context of an event: the headers traceparent and tracestate. */
#ifndef CELADON_BRIDGE_TRACE_H
#define CELADON_BRIDGE_TRACE_H

#include "bridge/event/field.h"

#include <stdbool.h>

/* The layout of version 00. */
enum {
        BRIDGE_TRACE_ID_AT = 3,
        BRIDGE_TRACE_ID_DIGITS = 32,
        BRIDGE_SPAN_ID_AT = 36,
        BRIDGE_SPAN_ID_DIGITS = 16,
        BRIDGE_TRACEPARENT_BYTES = 55,
};

/* Is this a traceparent? NULL is none. */
bool bridge_trace_is_parent(const char *text);

/* The flags of a valid traceparent that the standard defines: "sampled" and "random". */
unsigned bridge_trace_flags(const char *traceparent);

/* `traceparent` is valid or NULL. */
bool bridge_trace_is_sampled(const char *traceparent);

/* Write the traceparent of a new span in the trace of the valid `parent`: version 00, a random span id, and no unknown flags. */
void bridge_trace_make_child(const char *parent, char ret_child[BRIDGE_TRACEPARENT_BYTES + 1]);

/* Make a tracestate fit into the 512 characters that everybody passes on: entries are removed as the standard has it, those of more than
 * 128 characters first, and from the end. Returns false if nothing is left that may be sent. */
bool bridge_trace_state_fit(char *state);

/* Find the trace that an event belongs to, in its AMQP headers or in the attributes of a CloudEvent.
 * Owns:   *ret_parent and *ret_state are yours; each stays as it was if there is none that may be sent.
 * Errors: CEL_ENOMEM. */
int bridge_trace_find(const bridge_event *event, char **ret_parent, char **ret_state);

/* 32 hexadecimal digits; "": there is no valid traceparent. */
typedef struct bridge_trace_id {
        char text[33];
} bridge_trace_id;

/* `traceparent` may be NULL. */
bridge_trace_id bridge_trace_id_parse(const char *traceparent);

/* The id of the trace that bridge_trace_find() finds. `event` is NULL if the message could not be read. */
bridge_trace_id bridge_trace_id_find(const cel_message *message, const bridge_event *event);

/* The format of a log line that has the field trace_id between `fields` and `rest`, unless the id is empty. Pass `id.text` at that position
 * in both cases. There are two formats, because the JSON log takes its members from the format. */
#define BRIDGE_TRACED(id, fields, rest) (*(id).text ? fields " trace_id=%s" rest : fields "%s" rest)

#endif
