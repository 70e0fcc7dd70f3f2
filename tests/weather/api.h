/* SPDX-License-Identifier: Apache-2.0
 *
 * An API in the world that answers as the weather says. A request's body has the event's number: {"event": 17, …}. */
#ifndef CEL_TESTS_API_H
#define CEL_TESTS_API_H

#include "history.h"

#include <celadon/stream.h>
#include <celadon/task.h>

typedef struct api {
        weather weather;
        history *history;       /* borrowed */
        cel_scope *connections; /* borrowed; NULL: nobody is there any more */
        bool tells;             /* each request on standard output */
} api;

/* A world_server. */
int api_accept(cel_ctx *ctx, void *api, uint16_t port, int fd);

#endif
