/* SPDX-License-Identifier: Apache-2.0
 *
 * Redaction of the caller's credentials in an event. Older releases of oslo.messaging put the whole
 * request context, including a valid token, into each notification: as members such as
 * `_context_auth_token`, or with the Kafka driver as one object `_context`. */
#ifndef CELADON_BRIDGE_REDACT_CONTEXT_H
#define CELADON_BRIDGE_REDACT_CONTEXT_H

#include "bridge/event/field.h"
#include "bridge/text/text.h"

/* As bridge_hide_tokens(), for a text that is derived from the event. `out` must be empty. Nothing is redacted if the event has
 * `keeps_tokens`, or is a plain message whose original body fails bridge_is_oslo_body(). */
bool bridge_event_redact(const bridge_event *event, const char *text, size_t n, bridge_text *out);

/* Returns 1 if the body has a member `oslo.message` or `_context_…`, or an object with `_context` and either `event_type` or `method`.
 * Members count at any depth, also in JSON that is nested in a string. Returns 0 for any other body.
 * Errors: CEL_ENOMEM. */
int bridge_is_oslo_body(const char *body, size_t n);

/* Newer releases of oslo.messaging send null for the token. */
#define BRIDGE_NO_TOKEN "null"

/* Append `text` to `out`, with the JSON value `instead` in place of each secret in a context. This
 * includes JSON nested in a string, such as a notification in its envelope. All other bytes are unchanged.
 * Returns false, and appends nothing, if there is no secret. After true, check out->error. */
bool bridge_hide_tokens(const char *text, size_t n, const char *instead, bridge_text *out);

/* Returns what bridge_hide_tokens() would return, at a fraction of its cost. */
bool bridge_has_tokens(const char *text, size_t n);

#endif
