/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. libuv delivers the signals, because a program may also watch them with a libuv loop of its own. libuv's handler writes to
 * a pipe that a forked child shares with its parent. So filter_signal() precedes that handler, and calls it only in the process that
 * has called cel_main().
 *
 * A parent ends its child with SIGTERM. But systemd sends SIGTERM to all processes of a service, and the draining parent may still need
 * the child's work. So a child obeys only its parent's SIGTERM. */
#include "rt/stop_signals.h"

#include <pthread.h>
#include <signal.h>
#include <unistd.h>

static const int signal_numbers[CEL__STOP_SIGNALS] = {SIGTERM, SIGINT};

static _Atomic pid_t main_pid;                    /* of the last call of cel_main() */
static _Atomic(cel__stop_signals *) main_signals; /* borrowed; of that call, until it ends */
static _Atomic sighandler_t libuv_handlers[NSIG];

static void filter_signal(int signal_number, siginfo_t *info, void *context);

static bool is_filter(const struct sigaction *action)
{
        return (action->sa_flags & SA_SIGINFO) && action->sa_sigaction == filter_signal;
}

/* The program's own handler, or a signal watch of the child, may call the previous handler. The program then decides about the child. */
static bool is_left_to_filter(int signal_number)
{
        struct sigaction current;

        sigaction(signal_number, NULL, &current);
        return is_filter(&current) || cel__signal_has_idle_handler(signal_number);
}

/* The signal of PR_SET_PDEATHSIG arrives when the child has another parent already. */
static bool is_from_parent(const siginfo_t *info)
{
        return info->si_pid == getppid() || info->si_pid == atomic_load(&main_pid);
}

static void filter_signal(int signal_number, siginfo_t *info, void *context)
{
        (void)context;
        if (getpid() == atomic_load(&main_pid)) {
                atomic_load (&libuv_handlers[signal_number])(signal_number);
        } else if (signal_number == SIGTERM && is_left_to_filter(SIGTERM) && is_from_parent(info)) {
                signal(SIGTERM, SIG_DFL);
                raise(SIGTERM);
        }
}

static void install_filter(int signal_number)
{
        struct sigaction action;

        sigaction(signal_number, NULL, &action);
        /* libuv installs its handler only for a signal's first handle, so another handler can be in place. */
        if ((action.sa_flags & SA_SIGINFO) || action.sa_sigaction == filter_signal ||
            action.sa_handler == SIG_DFL || action.sa_handler == SIG_IGN)
                return;
        atomic_store(&libuv_handlers[signal_number], action.sa_handler);
        action.sa_sigaction = filter_signal;
        action.sa_flags |= SA_SIGINFO;
        sigaction(signal_number, &action, NULL);
}

static void on_signal(uv_signal_t *handle, int signal_number)
{
        (void)signal_number;
        cel_stop(handle->data);
}

/* Without the parent's handles, the child's first libuv handle replaces the filter. Until then, the handlers stay as they are. */
static void stop_inherited_handles(void)
{
        cel__stop_signals *inherited = atomic_exchange(&main_signals, NULL);
        struct sigaction action;
        sigset_t all, mask;

        if (!inherited)
                return;
        sigfillset(&all);
        pthread_sigmask(SIG_BLOCK, &all, &mask);
        for (int i = 0; i < CEL__STOP_SIGNALS; i++) {
                sigaction(signal_numbers[i], NULL, &action);
                uv_signal_stop(&inherited->handles[i]);
                sigaction(signal_numbers[i], &action, NULL);
        }
        pthread_sigmask(SIG_SETMASK, &mask, NULL);
}

/* A loop exists already, so libuv's own fork handler runs first, and gives the child a new signal lock. */
static void register_fork_handler(void)
{
        pthread_atfork(NULL, NULL, stop_inherited_handles);
}

void cel__stop_signals_open(cel__stop_signals *signals, cel_runtime *runtime)
{
        static pthread_once_t once = PTHREAD_ONCE_INIT;

        pthread_once(&once, register_fork_handler);
        atomic_store(&main_pid, getpid());
        for (int i = 0; i < CEL__STOP_SIGNALS; i++) {
                uv_signal_init(&cel__runtime_loop(runtime)->uv, &signals->handles[i]);
                signals->handles[i].data = runtime;
                uv_signal_start(&signals->handles[i], on_signal, signal_numbers[i]);
                install_filter(signal_numbers[i]);
        }
        atomic_store(&main_signals, signals);
}

void cel__stop_signals_close(cel__stop_signals *signals)
{
        atomic_store(&main_signals, NULL);
        for (int i = 0; i < CEL__STOP_SIGNALS; i++)
                uv_close((uv_handle_t *)&signals->handles[i], NULL);
}
