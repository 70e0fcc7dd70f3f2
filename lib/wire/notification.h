/* SPDX-License-Identifier: Apache-2.0
 *
 * Notifications: out of an opened envelope, and into one. */
#ifndef CEL_WIRE_NOTIFICATION_H
#define CEL_WIRE_NOTIFICATION_H

#include "wire/envelope.h"

#include <celadon/notification.h>

enum { CEL__PRIORITIES_N = 7 };

/* Oslo.messaging's priorities, in its order and NULL-terminated. Names of queues have them in lower case, messages in upper case. */
extern const char *const cel__priorities[CEL__PRIORITIES_N + 1];

/* The number of a priority, whatever its case; -1: there is none of this name. */
int cel__priority_find(const char *name);

/* Fill in a notification, without `message` and `payload` unless `with_values`; on failure, `why` is a sentence. A string that is missing or
 * null is "": a Notifier without a publisher_id sends null.
 * Owns:   everything in *ret_notification is borrowed, from `envelope` and `raw`.
 * Errors: as cel__json_pick(); CEL_EDECODE also if one of the strings is something else. */
int cel__notification_read(cel__envelope *envelope, const cel_message *raw, bool with_values,
                           cel_notification *ret_notification, char *why, size_t why_bytes);

/* A notification as a notifier sends it. */
typedef struct cel__notification {
        const char *text; /* JSON text instead of all below but unique_id; NULL: there are these */
        const char *message_id;
        const char *publisher_id; /* NULL: none */
        const char *event_type;
        const char *priority;  /* in upper case */
        const json_t *payload; /* NULL: null */
        const char *timestamp;
        const char *unique_id; /* NULL: none, as it is before a driver sends it */
        const json_t *context; /* an object; NULL: empty */
} cel__notification;

/* Append a notification with the bytes that oslo.messaging's drivers messaging (version 1: without an envelope) and
 * messagingv2 (version 2) would send.
 * Errors: as cel__json_write(). */
int cel__notification_encode(const cel__notification *notification, int version, cel__buf *out);

#endif
