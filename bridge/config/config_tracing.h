/* SPDX-License-Identifier: Apache-2.0
 *
 * The section `tracing`: the collector to which bridge/tracing exports spans. */
#ifndef CELADON_BRIDGE_CONFIG_TRACING_H
#define CELADON_BRIDGE_CONFIG_TRACING_H

#include "bridge/yaml/schema.h"

#include <celadon/http.h>

typedef struct bridge_tracing_config {
        bridge_memory *memory; /* holds this struct and its strings */
        char *url;             /* ends with /v1/traces; only the origin may be shown */
        char *service_name;
        char *ca_file;            /* NULL: the system's CA certificates */
        cel_http_header *headers; /* Content-Type, and the configured headers with their secrets */
        size_t headers_n;
} bridge_tracing_config;

/* Set *held to `config`, with a reference to its memory, and release the previous configuration. Both may be NULL. */
void bridge_tracing_config_hold(const bridge_tracing_config **held, const bridge_tracing_config *config);

#endif
