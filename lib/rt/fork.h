/* SPDX-License-Identifier: Apache-2.0
 *
 * A process that forks while a runtime lives leaves its child one thread of many, locks that nobody will release
 * and descriptors that two now share. So all that the child inherits is dead: every call on it fails with CEL_EFORKED,
 * and nothing of it is freed. The child may exec, or make runtimes of its own. */
#ifndef CEL_RT_FORK_H
#define CEL_RT_FORK_H

#include <celadon/ctx.h>

/* How often this process and those that it descends from were forked with a live runtime. What keeps the number that it was made
 * under, and finds another one, is inherited: see cel__is_inherited() for runtimes. */
extern unsigned cel__generation;

/* A runtime was made (1) or freed (-1). */
void cel__fork_count_runtime(int change);

/* A connection that the library has made. A child closes it at once: its peer would not see otherwise that the parent has. Nobody
 * else knows its descriptor. Disown it before it is closed. */
void cel__fork_own_socket(int fd);
void cel__fork_disown_socket(int fd);

/* In signal.c: in a child, nobody watches signals. */
void cel__signals_after_fork(void);

/* In signal.c: is the signal's handler that of cel_signal_watch_new(), without a watch of this process? Call this function with all
 * signals blocked. */
bool cel__signal_has_idle_handler(int signal_number);

/* CEL_EFORKED, with a text that says what to do instead. */
int cel__fork_fail(cel_ctx *ctx);

#endif
