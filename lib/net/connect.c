/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The addresses of a name are tried side by side, as RFC 8305 has it: the next attempt begins when one has failed, or after
 * 250 ms, and the first connection that is made counts. So an address that does not answer costs 250 ms, and not the time for all.
 *
 * This file has one function for others, so that a world of tests can link its own in place of it. */
#include "net/resolve.h"
#include "net/streams.h"
#include "rt/ctx.h"
#include "rt/fork.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { NEXT_MS = 250 }; /* then the next address is tried as well */

/* --- Attempts --------------------------------------------------------------------------------- */

typedef struct attempts {
        struct pollfd fds[CEL__ADDRESSES_MAX]; /* owned; sockets that are being connected */
        int n;
        int error;       /* errno of the first attempt that has failed; 0: none has */
        bool had_socket; /* that attempt */
} attempts;

/* An address that refuses says more than that there was no descriptor for another. */
static void fail_attempt(attempts *all, int fd, int error)
{
        if (all->error == 0 || (fd >= 0 && !all->had_socket)) {
                all->error = error;
                all->had_socket = fd >= 0;
        }
        if (fd >= 0)
                close(fd);
}

static void begin_attempt(attempts *all, const cel__address *address)
{
        int fd = socket(address->storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

        if (fd >= 0)
                cel__tcp_set_options(fd);
        if (fd < 0 || (connect(fd, (const struct sockaddr *)&address->storage, address->bytes) < 0 &&
                       errno != EINPROGRESS))
                fail_attempt(all, fd, errno);
        else
                all->fds[all->n++] = (struct pollfd){.fd = fd, .events = POLLOUT};
}

/* Wait until one of them has succeeded or failed. */
static int wait_for_any(cel_ctx *ctx, const attempts *all)
{
        struct epoll_event writable = {.events = EPOLLOUT};
        int any = all->n > 1 ? epoll_create1(EPOLL_CLOEXEC) : -1;

        if (any < 0) /* one alone, or no descriptor is left to wait for all */
                return cel__fd_wait(ctx, all->fds[0].fd, CEL__WRITABLE, "connect");
        for (int i = 0; i < all->n; i++)
                epoll_ctl(any, EPOLL_CTL_ADD, all->fds[i].fd, &writable);
        int r = cel__fd_wait(ctx, any, CEL__READABLE, "connect");
        close(any);
        return r;
}

/* Take out those that have ended. Returns the descriptor of one that has succeeded; -1: none has. */
static int collect(attempts *all)
{
        int connected = -1;

        poll(all->fds, (nfds_t)all->n, 0);
        for (int i = all->n - 1; i >= 0 && connected < 0; i--) {
                int fd = all->fds[i].fd, error = 0;
                socklen_t error_bytes = sizeof(error);

                if (!all->fds[i].revents)
                        continue;
                all->fds[i] = all->fds[--all->n];
                getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &error_bytes);
                if (error)
                        fail_attempt(all, fd, error);
                else
                        connected = fd;
        }
        return connected;
}

/* --- Connecting ------------------------------------------------------------------------------- */

/* Returns the descriptor of the first connection that is made, or an error without a text. */
static int race(cel_ctx *ctx, attempts *all, const cel__address addresses[], int n)
{
        int begun = 0, fd = -1, r = 0;

        while (fd < 0 && r >= 0) {
                if (begun < n)
                        begin_attempt(all, &addresses[begun++]);
                if (all->n == 0 && begun == n)
                        return CEL_ECONNECT;
                if (all->n == 0)
                        continue;
                cel_deadline_scope scope = cel_deadline_enter_ms(ctx, begun < n ? NEXT_MS : INT64_MAX);
                r = wait_for_any(ctx, all);
                cel_deadline_leave(&scope);
                if (r == CEL_ETIMEDOUT && cel_ctx_now(ctx).ns < ctx->deadline.ns)
                        r = 0; /* it is the next one's turn */
                fd = collect(all);
        }
        return fd < 0 ? r : fd;
}

int cel__tcp_connect_any(cel_ctx *ctx, const char *host, uint16_t port, const cel__address addresses[], int n,
                         cel__stream **ret_stream)
{
        attempts all = {.n = 0};
        int fd = race(ctx, &all, addresses, n);

        while (all.n > 0)
                close(all.fds[--all.n].fd);
        if (fd == CEL_ECONNECT || fd == CEL_ETIMEDOUT) {
                cel_fail(ctx, fd, "%s port %u: %s", host, port,
                         fd == CEL_ETIMEDOUT ? "no answer in time" : strerror(all.error));
                errno = all.error;
        }
        if (fd < 0)
                return fd;
        int r = cel__fd_stream_new(fd, true, ret_stream);
        if (r < 0)
                close(fd);
        else
                cel__fork_own_socket(fd);
        return r;
}
