/* SPDX-License-Identifier: Apache-2.0
 *
 * Replaces bridge/inspect/scan_bounds.c in tests/celadon_small_scans, so that a short queue crosses each bound. parts/recovery_queue.py repeats
 * these values. $SCAN_PASS_MS shortens a pass. */
#include "bridge/inspect/scan_bounds.h"

#include <stdlib.h>

scan_bounds scan_get_bounds(void)
{
        const char *pass_ms = getenv("SCAN_PASS_MS");

        return (scan_bounds){.bytes_max = (size_t)64 * 1024,
                             .prefetch_min = 10,
                             .prefetch_max = 50,
                             .pass_ms_max = pass_ms ? (int)strtol(pass_ms, NULL, 10) : 20 * 60 * 1000};
}
