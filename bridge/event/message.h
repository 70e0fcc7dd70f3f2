/* SPDX-License-Identifier: Apache-2.0
 *
 * A message of a plain source, which is no notification, in the form of one, so that templates and conditions read both:
 *
 *     event_type     the property `type`; a CloudEvent's `type`
 *     publisher_id   the property `app_id`; a CloudEvent's `source`
 *     message_id     the property `message_id`, else a CloudEvent's `id`
 *     timestamp      the property `timestamp`, as RFC 3339; a CloudEvent's `time`
 *     priority       ""; where the message is a notification, all of these are the notification's, if no property has them
 *     body           its body as text, which may be JSON
 *     text           its body as it came */
#ifndef CELADON_BRIDGE_MESSAGE_H
#define CELADON_BRIDGE_MESSAGE_H

#include "bridge/event/cloudevents.h"

/* In the copy of a dead letter: the route that gave the event up. Parking, which replaces x-celadon-route, leaves it alone. */
#define BRIDGE_DEAD_ROUTE "x-celadon-dead-route"

enum { BRIDGE_MESSAGE_WHY_BYTES = 256, BRIDGE_MESSAGE_FIELDS_MAX = 5 };

/* The JSON of a notification that a plain message has in oslo.messaging's envelope. JSON pointers find its values too. */
typedef struct bridge_enclosed {
        char *text; /* owned; NULL: not read yet */
        size_t n;
        bridge_text items; /* owned; the index of `text` */
} bridge_enclosed;

/* Unwrap the notification of a message with `has_envelope`.
 * Owns:   the contents of `enclosed` are yours; free them with bridge_enclosed_fini().
 * Errors: CEL_ENOMEM. */
int bridge_enclosed_read(const cel_notification *came, bridge_enclosed *enclosed);
void bridge_enclosed_fini(bridge_enclosed *enclosed);

typedef struct bridge_message {
        cel_notification form; /* borrows from what came, and from the rest */
        char timestamp[40];
        bool is_cloudevent;
        bridge_cloudevent_in cloudevent;         /* if it is one */
        bool has_envelope;                       /* it is a notification in the envelope of oslo.messaging */
        char *fields[BRIDGE_MESSAGE_FIELDS_MAX]; /* owned; what `form` has of it */
} bridge_message;

/* `came` is a message as it is: its strings are "".
 * Owns:   what is in `message` is yours; free it with bridge_message_fini().
 * Errors: CEL_ENOMEM. */
int bridge_message_init(bridge_message *message, const cel_notification *came);
void bridge_message_fini(bridge_message *message);

/* Does the event lack this field only, or perhaps only, because its body cannot be read? */
bool bridge_field_is_unreadable(const bridge_field *field, const bridge_event *event);

/* Does this result of a condition mean that the event is unreadable? Then `why` gets the reason, without any value of the event. */
bool bridge_explain_unreadable(const cel_notification *n, int error, char why[BRIDGE_MESSAGE_WHY_BYTES]);

/* Get an event of any source for a program that works on JSON: its JSON, or a JSON string of the text that it is.
 * Owns:   *ret_json is borrowed, from the event or from `room`, which is yours.
 * Errors: CEL_EDECODE: it has no text: the notification's `unreadable` says why; CEL_EFULL: a plain message is too large to parse; CEL_ENOMEM. */
int bridge_event_json(const bridge_event *event, bridge_text *room, const char **ret_json, size_t *ret_n);

#endif
