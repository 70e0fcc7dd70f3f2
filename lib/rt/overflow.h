/* SPDX-License-Identifier: Apache-2.0
 *
 * A task that overflows its stack is named before the process dies. */
#ifndef CEL_RT_OVERFLOW_H
#define CEL_RT_OVERFLOW_H

#include "rt/loop.h"

/* Watch the calling thread, which runs `loop`, until cel__overflow_unwatch() on the same thread. Other faults
 * go to whoever handled them before. */
void cel__overflow_watch(cel__loop *loop);
void cel__overflow_unwatch(void);

/* For fork.c: in a child, nobody else holds a lock. */
void cel__overflow_after_fork(void);

/* This thread now runs the jobs of the inline executor `name`, or none if `name` is NULL. Such a job's ctx is NULL, and the fault handler
 * explains a use of that ctx, whichever function has made it. Returns the previous name. `name` is borrowed until the next call. */
const char *cel__overflow_set_inline_executor(const char *name);

#endif
