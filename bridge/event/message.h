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

/* A notification of oslo.messaging in a queue that is read as any other: a plain message, mostly an envelope with the notification as a text.
 * The notification's fields count all the same, or else no condition would ever hold for them. */
typedef struct bridge_enclosed {
        cel_message message;               /* what `decoded` borrows, so do not copy the struct */
        cel_decoded_notification *decoded; /* owned; NULL: the message is none, or larger than any */
        bridge_text items;                 /* owned; of its JSON */
} bridge_enclosed;

/* Read the notification that a plain message is.
 * Owns:   what is in `enclosed` is yours; bridge_enclosed_fini() it before `came` goes.
 * Errors: CEL_ENOMEM. */
int bridge_enclosed_read(const cel_notification *came, bridge_enclosed *enclosed);
void bridge_enclosed_fini(bridge_enclosed *enclosed);

typedef struct bridge_message {
        cel_notification form; /* borrows from what came, and from the rest */
        char timestamp[40];
        bool is_cloudevent;
        bridge_cloudevent_in cloudevent;         /* if it is one */
        bool is_notification;                    /* of oslo.messaging, see above */
        char *fields[BRIDGE_MESSAGE_FIELDS_MAX]; /* owned; what `form` has of it */
} bridge_message;

/* `came` is a message as it is: its strings are "".
 * Owns:   what is in `message` is yours; free it with bridge_message_fini().
 * Errors: CEL_ENOMEM. */
int bridge_message_init(bridge_message *message, const cel_notification *came);
void bridge_message_fini(bridge_message *message);

/* Why nobody knows whether a route matches an event whose body cannot be read: a sentence. */
void bridge_explain_unreadable(const cel_notification *n, char why[BRIDGE_MESSAGE_WHY_BYTES]);

/* Get an event of any source for a program that works on JSON: its JSON, or a JSON string of the text that it is.
 * Owns:   *ret_json is borrowed, from the event or from `room`, which is yours.
 * Errors: CEL_EDECODE: it has no text: the notification's `unreadable` says why; CEL_ENOMEM. */
int bridge_event_json(const bridge_event *event, bridge_text *room, const char **ret_json, size_t *ret_n);

#endif
