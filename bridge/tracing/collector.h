/* SPDX-License-Identifier: Apache-2.0
 *
 * One OTLP/HTTP request to a collector, and the meaning of the response. */
#ifndef CELADON_BRIDGE_COLLECTOR_H
#define CELADON_BRIDGE_COLLECTOR_H

#include "bridge/config/config_tracing.h"
#include "bridge/text/findings.h"
#include "bridge/verdict/retry_after.h"

/* All zero: no collector. */
typedef struct bridge_collector {
        const bridge_tracing_config *config; /* with a reference to its memory */
        cel_http_client *client;             /* owned; the first request opens the client */
} bridge_collector;

typedef struct bridge_export_result {
        bool is_retryable;
        bridge_retry_after retry_after;
        uint64_t rejected_n; /* spans; may exceed the number that was sent */
        char problem[512];   /* for the operator; "": a complete success */
} bridge_export_result;

/* Switch to another configuration, while no request is in flight. NULL frees all that the collector holds. */
void bridge_collector_configure(bridge_collector *collector, const bridge_tracing_config *config);

/* Waits:  for the response, for 10 s at most. */
bridge_export_result bridge_collector_post(cel_ctx *ctx, bridge_collector *collector, const char *body,
                                           size_t n);

/* Post a request without spans, and report a failure as a risk.
 * Waits:  as bridge_collector_post(). */
void bridge_collector_check(cel_ctx *ctx, const bridge_tracing_config *config, bridge_findings *findings);

#endif
