/* SPDX-License-Identifier: Apache-2.0
 *
 * Checks that the file descriptor limit and mem_max suffice for the configured concurrency, and that
 * mem_max fits into the process's memory limit. */
#ifndef CELADON_BRIDGE_CAPACITY_H
#define CELADON_BRIDGE_CAPACITY_H

#include "bridge/config/config.h"
#include "bridge/text/findings.h"

#include <stdint.h>

typedef struct bridge_capacity {
        uint64_t descriptors; /* the process's limit of open files */
        uint64_t memory;      /* the limit of the container or service, in bytes */
} bridge_capacity;

/* The memory limit of the process's control group (cgroup v2) in bytes; UINT64_MAX: no limit. `root` is
 * the directory that contains /proc and /sys: "" except in tests. */
uint64_t bridge_memory_limit(const char *root);

bridge_capacity bridge_capacity_get(void);

/* Report the limits that keep routes from reaching their concurrency. `config` may be NULL. */
void bridge_judge_capacity(const bridge_config *config, const bridge_capacity *capacity,
                           bridge_findings *findings);

/* The prefetch count for each of a route's queues that follows from `concurrency` and `lane_depth`. route/prefetch.h has the effective count. */
unsigned bridge_derive_prefetch(const bridge_route_config *route, unsigned queues_n);

/* Report an ordered route whose transport URL prefetches more events than can wait behind blocked keys, or whose
 * prefetched events can be reordered at mem_max. */
void bridge_judge_prefetch(const bridge_route_config *route, bridge_findings *findings);

/* The limit of inbound HTTP connections: the descriptors that outbound routes leave, clamped to
 * BRIDGE_ENTRY_CONNECTIONS_MIN and _MAX. */
unsigned bridge_capacity_connections(const bridge_config *config, const bridge_capacity *capacity);

/* Raise the soft descriptor limit to the hard limit, and log the limits that are too low. */
void bridge_capacity_use(const bridge_config *config);

#endif
