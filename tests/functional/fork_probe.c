/* SPDX-License-Identifier: Apache-2.0
 *
 * Forks under cel_main(), for test_c_runtime.py: `fork_probe CHILD SENDER SIGNAL`. Prints what the signal has done to both processes. */
#include <celadon/celadon.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

enum { SURVIVED = 10, STOPPED = 11 };

static const char *child_kind;
static int ready[2], signalled[2]; /* pipes, whose end of file is the message */

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker chooses these names */
int __real_uv_signal_stop(uv_signal_t *handle);
int __wrap_uv_signal_stop(uv_signal_t *handle);

/* The library calls this function in the child, before fork() returns. libuv then briefly restores the signal's default action. */
int __wrap_uv_signal_stop(uv_signal_t *handle)
{
        int signal_number = handle->signum;
        int r = __real_uv_signal_stop(handle);

        if (strcmp(child_kind, "signalled-in-fork") == 0)
                raise(signal_number);
        return r;
}
/* NOLINTEND(bugprone-reserved-identifier) */

static void block_only(int signal_number)
{
        sigset_t mask;

        sigemptyset(&mask);
        sigaddset(&mask, signal_number);
        pthread_sigmask(SIG_SETMASK, &mask, NULL);
}

static bool blocks_only(int signal_number)
{
        sigset_t mask;

        pthread_sigmask(SIG_SETMASK, NULL, &mask);
        for (int i = 1; i < NSIG; i++)
                if ((sigismember(&mask, i) == 1) != (i == signal_number))
                        return false;
        return true;
}

static void wait_for_close(int fd)
{
        char byte;

        while (read(fd, &byte, 1) != 0)
                ;
}

static int wait_for_stop(cel_ctx *ctx, void *unused)
{
        cel_future *stop = cel_stop_future(ctx);

        (void)unused;
        close(ready[1]);
        return cel_await(ctx, stop, NULL) < 0 ? EXIT_FAILURE : STOPPED;
}

static int wait_with_watch(cel_ctx *ctx, void *unused)
{
        cel_signal_watch *watch;

        (void)unused;
        if (cel_signal_watch_new(ctx, (const int[]){SIGTERM, 0}, &watch) < 0)
                return EXIT_FAILURE;
        close(ready[1]);
        return cel_signal_wait(ctx, watch) == SIGTERM ? STOPPED : EXIT_FAILURE;
}

static void exit_as_stopped(uv_signal_t *handle, int signal_number)
{
        (void)handle;
        (void)signal_number;
        _exit(STOPPED);
}

static int wait_with_libuv(void)
{
        uv_signal_t handle;
        uv_loop_t loop;

        if (uv_loop_init(&loop) < 0 || uv_signal_init(&loop, &handle) < 0 ||
            uv_signal_start(&handle, exit_as_stopped, SIGTERM) < 0)
                return EXIT_FAILURE;
        close(ready[1]);
        wait_for_close(signalled[0]);
        uv_run(&loop, UV_RUN_NOWAIT);
        return SURVIVED;
}

static int run_child(void)
{
        cel_runtime *runtime;

        close(signalled[1]);
        if (strcmp(child_kind, "masked") == 0 && !blocks_only(SIGUSR1))
                return EXIT_FAILURE;
        if (strcmp(child_kind, "own-main") == 0)
                return cel_main(wait_for_stop, NULL);
        if (strcmp(child_kind, "own-libuv") == 0)
                return wait_with_libuv();
        if (strcmp(child_kind, "own-watch") == 0)
                return cel_runtime_new(NULL, &runtime) < 0
                               ? EXIT_FAILURE
                               : cel_runtime_run(runtime, "child", wait_with_watch, NULL);
        wait_for_close(signalled[0]);
        return SURVIVED;
}

static void send_from_sibling(pid_t child, int signal_number)
{
        pid_t sibling = fork();

        if (sibling == 0)
                _exit(kill(child, signal_number));
        waitpid(sibling, NULL, 0);
}

static int run(cel_ctx *ctx, void *arg)
{
        char **argv = arg;
        cel_future *stop = cel_stop_future(ctx);
        cel_auto(cel_signal_watch) *watch = NULL;
        int status = 0, signal_number = strcmp(argv[3], "SIGINT") == 0 ? SIGINT : SIGTERM;

        child_kind = argv[1];
        if (strcmp(child_kind, "inherited-watch") == 0 &&
            cel_signal_watch_new(ctx, (const int[]){SIGTERM, 0}, &watch) < 0)
                return EXIT_FAILURE;
        if (strcmp(child_kind, "masked") == 0)
                block_only(SIGUSR1);
        pid_t child = pipe(ready) < 0 || pipe(signalled) < 0 ? -1 : fork();
        if (child <= 0)
                _exit(child < 0 ? EXIT_FAILURE : run_child());

        close(ready[1]);
        if (strstr(child_kind, "own-")) /* any other child gets the signal as early as possible */
                wait_for_close(ready[0]);
        if (strcmp(argv[2], "parent") == 0)
                kill(child, signal_number);
        else
                send_from_sibling(child, signal_number);
        close(signalled[1]);
        waitpid(child, &status, 0);

        /* The child's handler has run by now. The loop reads a misdirected signal within these polls. */
        for (int i = 0; i < 3; i++)
                cel_fd_wait(ctx, ready[0], CEL_READABLE);
        printf("child %s, parent %s\n",
               WIFSIGNALED(status)               ? (WTERMSIG(status) == SIGTERM ? "terminated" : "crashed")
               : WEXITSTATUS(status) == SURVIVED ? "survived"
               : WEXITSTATUS(status) == STOPPED  ? "stopped"
                                                 : "failed",
               cel_future_done(stop) ? "stopped" : "survived");
        raise(signal_number);
        return cel_await(ctx, stop, NULL);
}

int main(int argc, char **argv)
{
        return argc == 4 ? cel_main_with(&(cel_runtime_options){.watchdog_ms = CEL_WATCHDOG_OFF}, run, argv)
                         : 2;
}
