/* SPDX-License-Identifier: Apache-2.0
 *
 * Memory for the bodies of requests. */
#ifndef CELADON_BRIDGE_ROOM_H
#define CELADON_BRIDGE_ROOM_H

#include <celadon/sync.h>

enum { BRIDGE_ROOM_SMALL_BYTES = 16 * 1024 }; /* of a body; a larger one needs room */

typedef struct bridge_room {
        size_t bytes_max, bytes;
        /* The one that may go on although there is no room: else those that have a half each would wait for each other. NULL: none does. */
        const struct bridge_room_share *beyond;
        cel_event *freed; /* owned; pulsed */
        unsigned waiting; /* how many do */
} bridge_room;

/* The part of one request. */
typedef struct bridge_room_share {
        bridge_room *room; /* borrowed */
        size_t bytes;
} bridge_room_share;

/* Have `bytes` from now on, which is more than before.
 * Waits:  for room, the deadline or cancellation.
 * Errors: CEL_ETIMEDOUT, CEL_ECANCELED. */
int bridge_room_grow(cel_ctx *ctx, bridge_room_share *share, size_t bytes);

/* Have so many bytes from now on, whether there is room for them or not; 0: the share is at its end. Never waits. */
void bridge_room_set(bridge_room_share *share, size_t bytes);

#endif
