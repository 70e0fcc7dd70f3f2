/* SPDX-License-Identifier: Apache-2.0
 *
 * From a message to a notification. */
#ifndef CEL_NOTIFY_DECODE_H
#define CEL_NOTIFY_DECODE_H

#include "base/buf.h"
#include "wire/envelope.h"

#include <celadon/notification.h>

typedef enum cel__reading {
        CEL__READ_PARSED,
        CEL__READ_ON_DEMAND, /* see parse_on_demand in cel_notification_listener_options */
        CEL__READ_AS_IS,     /* it need be no notification */
} cel__reading;

/* What is needed to parse a notification later. */
typedef struct cel__on_demand {
        cel__envelope *envelope;                             /* borrowed */
        bool too_large;                                      /* it is not to be parsed */
        void (*on_forget)(struct cel__on_demand *on_demand); /* what was parsed is gone; NULL: nobody cares */
} cel__on_demand;

/* The body of `message`, decompressed into `plain` if need be. As cel__body_plain(); with CEL__READ_AS_IS its text, as
 * cel__text_find(): if it has none, that is no error, and `why` says so. */
int cel__notification_body(const cel_message *message, cel__reading how, cel__buf *plain,
                           const void **ret_body, size_t *ret_n, char *why, size_t why_bytes);

/* How much memory it takes to parse that; 0: nobody will. */
size_t cel__notification_cost(cel__reading how, const void *body, size_t n);

/* Find out what `message` is; `why` is as cel__notification_body() has left it.
 * If on_demand->too_large, nothing is parsed.
 * Owns:   *ret_envelope is yours. The notification borrows from it, from `message`, from `body`, from `on_demand` and from `why`.
 * Errors: CEL_EDECODE and others that say what is wrong with it, mostly in `why`; CEL_EFULL: it would have to be parsed;
 *         CEL_ENOMEM, which says nothing about it. */
int cel__notification_open(const cel_message *message, const void *body, size_t n, cel__reading how,
                           cel__on_demand *on_demand, cel__envelope *ret_envelope,
                           cel_notification *ret_notification, char *why, size_t why_bytes);

#endif
