/* SPDX-License-Identifier: Apache-2.0
 *
 * A library call knows only its deadline. The command that has set the deadline names the limit in the error text. */
#ifndef CELADON_BRIDGE_TIME_LIMIT_H
#define CELADON_BRIDGE_TIME_LIMIT_H

#include <celadon/ctx.h>

/* If `r` is CEL_ETIMEDOUT, append the limit of `ms` to the error text of `ctx`. `setting` changes the limit; NULL: the limit is fixed.
 * A text that names a time limit already stays as it is. Returns `r`. */
int bridge_name_time_limit(cel_ctx *ctx, int r, int64_t ms, const char *setting);

#endif
