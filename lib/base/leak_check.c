/* SPDX-License-Identifier: Apache-2.0 */
#include "base/leak_check.h"

#include "base/assert.h"

bool cel__checks_leaks;

void cel__check_zero(const char *file, int line, const char *name, long long value)
{
        if (cel__checks_leaks && value != 0)
                cel__abort(file, line, "%s is %lld instead of 0 when its owner is freed", name, value);
}
