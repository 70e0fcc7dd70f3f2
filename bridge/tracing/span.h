/* SPDX-License-Identifier: Apache-2.0
 *
 * The client span of one attempt, and its encoding as OTLP/JSON. */
#ifndef CELADON_BRIDGE_SPAN_H
#define CELADON_BRIDGE_SPAN_H

#include "bridge/request/trace.h"
#include "bridge/text/text.h"
#include "bridge/verdict/attempts.h"

/* All pointers are borrowed. */
typedef struct bridge_span {
        const char *parent;                             /* the event's traceparent */
        char traceparent[BRIDGE_TRACEPARENT_BYTES + 1]; /* names this span */
        const char *tracestate;                         /* NULL: none */
        int64_t start_ns, end_ns;                       /* since 1970 */
        const char *method;
        const char *url; /* only the origin is exported; a path alone has no origin */
        const char *route;
        const char *queue; /* NULL: unknown */
        const char *event_id;
        unsigned attempt;              /* from 1 */
        const bridge_outcome *outcome; /* NULL: the attempt was canceled */
        bool is_answered;              /* a caller gets this failure, so the verdict does not apply */
} bridge_span;

/* An export request is the head, spans with commas between them, and the tail. Check to->error afterwards. */
void bridge_spans_put_head(bridge_text *to, const char *service_name);
void bridge_span_put(bridge_text *to, const bridge_span *span);
#define BRIDGE_SPANS_TAIL "]}]}]}"

#endif
