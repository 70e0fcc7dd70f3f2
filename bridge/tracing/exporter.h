/* SPDX-License-Identifier: Apache-2.0
 *
 * Buffers spans, and posts them to the collector from one task. An event never waits for the exporter. */
#ifndef CELADON_BRIDGE_EXPORTER_H
#define CELADON_BRIDGE_EXPORTER_H

#include "bridge/config/config_tracing.h"
#include "bridge/tracing/span.h"

typedef struct bridge_exporter bridge_exporter;

/* Open an exporter that is off. It has no task and no buffer until it gets a span.
 * Owns:   *ret_exporter is yours; close it with bridge_exporter_close().
 * Errors: CEL_ENOMEM. */
int bridge_exporter_open(cel_ctx *ctx, bridge_exporter **ret_exporter);

/* Use `config` from the next request on, also for the buffered spans. NULL turns the exporter off, and drops those spans.
 * Owns:   the exporter keeps a reference to the memory of `config`. */
void bridge_exporter_configure(bridge_exporter *exporter, const bridge_tracing_config *config);

/* Copy a finished span into the buffer, or count the span as dropped. Never waits. */
void bridge_exporter_add(cel_ctx *ctx, bridge_exporter *exporter, const bridge_span *span);

/* In the next three functions, `exporter` may be NULL. */
bool bridge_exporter_is_on(const bridge_exporter *exporter);
uint64_t bridge_exporter_dropped(const bridge_exporter *exporter);

/* Post the buffered spans, and free the exporter.
 * Waits:  for the collector, for 2 s at most. */
void bridge_exporter_close(cel_ctx *ctx, bridge_exporter *exporter);

#endif
