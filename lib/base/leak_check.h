/* SPDX-License-Identifier: Apache-2.0
 *
 * Checks that a counter or a memory charge has returned to zero when its owner is freed.
 *
 * Only test programs turn these checks on. A build option would not be safe, because `make install` may install the build that `make test` has
 * configured. */
#ifndef CEL_BASE_LEAK_CHECK_H
#define CEL_BASE_LEAK_CHECK_H

#include <stdbool.h>

/* A test program sets this flag before it starts any thread. */
extern bool cel__checks_leaks;

#define cel_check_zero(counter) cel__check_zero(__FILE__, __LINE__, #counter, (long long)(counter))

/* Abort if `value` is not zero and cel__checks_leaks is set. */
void cel__check_zero(const char *file, int line, const char *name, long long value);

#endif
