/* SPDX-License-Identifier: Apache-2.0
 *
 * The fixed bounds of a scan. They have their own file, so that a test can link the program with smaller bounds. */
#ifndef CELADON_BRIDGE_SCAN_BOUNDS_H
#define CELADON_BRIDGE_SCAN_BOUNDS_H

#include <stddef.h>

typedef struct scan_bounds {
        size_t bytes_max;                    /* of the bodies in memory */
        unsigned prefetch_min, prefetch_max; /* of a consumer that holds messages */
        int pass_ms_max;                     /* well below RabbitMQ's default consumer timeout */
} scan_bounds;

scan_bounds scan_get_bounds(void);

#endif
