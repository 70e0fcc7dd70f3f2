/* SPDX-License-Identifier: Apache-2.0
 *
 * The HTTP request of an event: made once, completed anew for each attempt. */
#ifndef CELADON_BRIDGE_REQUEST_H
#define CELADON_BRIDGE_REQUEST_H

#include "bridge/config/config.h"

#include <celadon/notification.h>

enum {
        BRIDGE_KEY_BYTES_MAX = 255, /* of Idempotency-Key */
        BRIDGE_WHY_BYTES = 256,     /* room for a sentence that says why no request can be made */
};

typedef struct bridge_request bridge_request;

/* An attempt, as far as its request tells of it. */
typedef struct bridge_attempt {
        unsigned n;           /* from 1 on */
        int64_t first_ms;     /* when the first one was made, since 1970; 0: this is it, or nobody knows */
        bool redelivered;     /* the event had been delivered before */
        bool maybe_delivered; /* an earlier attempt may have reached the server */
        int64_t deadline_ms;  /* how long somebody waits for the answer; 0: nobody does */
} bridge_attempt;

/* Make all of an event's request that is the same for each attempt.
 * Owns:   *ret_request is yours; free it with bridge_request_free(). It borrows `route` and what is in `event`, which has its key.
 * Errors: CEL_EINVAL: no request can be made of this event, and `why` is the reason, a sentence without any secret; CEL_ENOMEM. */
int bridge_request_new(const bridge_route_config *route, const bridge_event *event,
                       char why[BRIDGE_WHY_BYTES], bridge_request **ret_request);

/* Complete it for one attempt: *ret_http is ready to be sent, and good until the next call.
 * Errors: CEL_ENOMEM. */
int bridge_request_complete(bridge_request *request, const bridge_attempt *attempt,
                            cel_http_request *ret_http);

/* The event's own trace context; borrowed. NULL: the event has no valid value. */
const char *bridge_request_traceparent(const bridge_request *request);
const char *bridge_request_tracestate(const bridge_request *request);

/* Send `traceparent` in place of the event's value, also in a request that is already completed. A header that the route sets stays as it is.
 * Owns:   the request borrows `traceparent` until the next call. */
void bridge_request_set_traceparent(bridge_request *request, const char *traceparent);

/* The body; borrowed. With `compression`, the first bridge_request_complete() replaces the body. */
const char *bridge_request_body(const bridge_request *request, size_t *ret_bytes);

/* The size of the request's copy of the body, or of the copy that compression will make. */
size_t bridge_request_copy_bytes(const bridge_request *request);

/* The id by which an API names the event: `per_item.event_id`, a CloudEvent's own id, or the key. Borrowed. */
const char *bridge_request_id(const bridge_request *request);

typedef enum bridge_content {
        BRIDGE_CONTENT_JSON,
        BRIDGE_CONTENT_MADE_TEXT, /* a string from jq, without its quotes */
        BRIDGE_CONTENT_TEXT,      /* a message that is text, but not a JSON object or array */
        BRIDGE_CONTENT_BYTES,
} bridge_content;

/* What the body is. */
bridge_content bridge_request_content(const bridge_request *request);

bridge_request *bridge_request_free(bridge_request *request);

CEL_AUTO_WITH(bridge_request, bridge_request_free)

#endif
