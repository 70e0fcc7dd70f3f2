/* SPDX-License-Identifier: Apache-2.0
 *
 * What an agent keeps of its instances: a database with memcached before it. All functions wait for it as others do, and return a
 * negative code if it cannot be asked. */
#ifndef EXAMPLES_AGENT_INSTANCES_H
#define EXAMPLES_AGENT_INSTANCES_H

#include <celadon/celadon.h>

enum { STATE_BYTES = 16 };

typedef struct instances instances;

/* `host` tells the agents apart that share a memcached; `memcached` may be NULL: there is none. */
int instances_open(cel_ctx *ctx, const char *database, const char *memcached, const char *host,
                   instances **ret_instances);
instances *instances_free(instances *s);

int instances_put(cel_ctx *ctx, instances *s, const char *name, const char *state);
int instances_get(cel_ctx *ctx, instances *s, const char *name,
                  char state[STATE_BYTES]); /* 0: there is none */
int instances_remove(cel_ctx *ctx, instances *s, const char *name);
int instances_count(cel_ctx *ctx, instances *s);

#endif
