/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CEL_BASE_CONTROL_H
#define CEL_BASE_CONTROL_H

#include <stdbool.h>
#include <stdint.h>

/* Do terminals, log readers or browsers act on this character? C0, DEL, C1, the line and paragraph separators, and the characters that change the
 * direction of the following text. */
static inline bool cel__is_control(uint32_t c)
{
        return c < 0x20 || (c >= 0x7f && c < 0xa0) || (c >= 0x2028 && c <= 0x202e) ||
               (c >= 0x2066 && c <= 0x2069);
}

#endif
