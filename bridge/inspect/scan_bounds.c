/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inspect/scan_bounds.h"

scan_bounds scan_get_bounds(void)
{
        return (scan_bounds){.bytes_max = (size_t)64 * 1024 * 1024,
                             .prefetch_min = 500,
                             .prefetch_max = 10000,
                             .pass_ms_max = 20 * 60 * 1000};
}
