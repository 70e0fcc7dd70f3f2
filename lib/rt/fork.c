/* SPDX-License-Identifier: Apache-2.0 */
#include "rt/fork.h"
#include "rt/overflow.h"
#include "rt/runtime.h"
#include "rt/snapshot.h"

#include <celadon/log.h>
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

enum { BITS = 64, SOCKETS_MAX = 65536 }; /* those with greater numbers stay open in a child */

unsigned cel__generation;

static _Atomic int runtimes;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static _Atomic uint64_t sockets[SOCKETS_MAX / BITS]; /* a bit for each descriptor */

void cel__fork_own_socket(int fd)
{
        if (fd < SOCKETS_MAX)
                atomic_fetch_or(&sockets[fd / BITS], UINT64_C(1) << fd % BITS);
}

void cel__fork_disown_socket(int fd)
{
        if (fd < SOCKETS_MAX)
                atomic_fetch_and(&sockets[fd / BITS], ~(UINT64_C(1) << fd % BITS));
}

static void close_sockets(void)
{
        for (int i = 0; i < SOCKETS_MAX / BITS; i++)
                for (uint64_t left = atomic_exchange(&sockets[i], 0); left; left &= left - 1)
                        close(i * BITS + __builtin_ctzll(left));
}

/* Other threads of the parent may have held any lock at that moment. */
static void in_child(void)
{
        if (atomic_exchange(&runtimes, 0) == 0)
                return;
        cel__generation++;
        close_sockets();
        cel__runtimes_after_fork();
        cel__overflow_after_fork();
        cel__snapshot_after_fork();
        cel__signals_after_fork();
        cel_log_set_sink(NULL, NULL); /* it may count on threads, too */
}

static void install(void)
{
        pthread_atfork(NULL, NULL, in_child);
}

void cel__fork_count_runtime(int change)
{
        pthread_once(&once, install);
        atomic_fetch_add(&runtimes, change);
}

int cel__fork_fail(cel_ctx *ctx)
{
        return cel_fail(
                ctx, CEL_EFORKED,
                "this process was forked while a runtime was alive: it may only exec, or create a new runtime");
}
