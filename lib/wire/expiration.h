/* SPDX-License-Identifier: Apache-2.0
 *
 * When a message expires, as it says so: milliseconds in decimal. */
#ifndef CEL_WIRE_EXPIRATION_H
#define CEL_WIRE_EXPIRATION_H

#include <stdint.h>

enum {
        CEL__EXPIRATION_NONE = -1,
        CEL__EXPIRATION_INVALID = -2, /* it is no number, or has more digits than brokers take */
};

#define CEL__EXPIRATION_MS_MAX INT64_C(9999999999) /* that every broker accepts: 115 days */

/* `text` may be NULL. */
static inline int64_t cel__expiration_read(const char *text)
{
        enum { DIGITS_MAX = 10 };
        int64_t ms = 0;
        unsigned n = 0;

        if (!text)
                return CEL__EXPIRATION_NONE;
        for (; text[n] >= '0' && text[n] <= '9' && n <= DIGITS_MAX; n++)
                ms = ms * 10 + (text[n] - '0');
        return n > 0 && n <= DIGITS_MAX && !text[n] ? ms : CEL__EXPIRATION_INVALID;
}

#endif
