# SPDX-License-Identifier: Apache-2.0
"""The C runtime in a user's process: forked children, C++ exceptions, and the user's own AddressSanitizer."""

import pathlib
import subprocess

import pytest

from parts import PATIENCE_S, program

ROOT = pathlib.Path(__file__).parents[2]
BUILD = pathlib.Path(program()).parent

EXCEPTIONS = '''
#include <celadon/celadon.h>
#include <cstdio>
#include <stdexcept>

struct WaitsInDestructor {
        cel_ctx *ctx;
        ~WaitsInDestructor()
        {
                cel_yield(ctx);
                std::printf("%s unwinds %d\\n", cel_ctx_name(ctx), std::uncaught_exceptions());
        }
};

static int rethrow_after_wait(cel_ctx *ctx, void *)
{
        try {
                try {
                        WaitsInDestructor waits{ctx};
                        throw std::runtime_error(cel_ctx_name(ctx));
                } catch (...) {
                        cel_yield(ctx);
                        throw;
                }
        } catch (const std::exception &error) {
                std::printf("%s catches %s\\n", cel_ctx_name(ctx), error.what());
        }
        return 0;
}

static int run(cel_ctx *ctx, void *)
{
        cel_scope *scope;

        cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);
        cel_spawn(ctx, scope, "a", rethrow_after_wait, nullptr, nullptr);
        cel_spawn(ctx, scope, "b", rethrow_after_wait, nullptr, nullptr);
        return cel_scope_close(ctx, scope);
}

int main()
{
        try {
                throw 1;
        } catch (int) {
                return cel_main(run, nullptr) || !std::current_exception();
        }
}
'''

EXIT_IN_A_TASK = '''
#include <celadon/celadon.h>
#include <stdlib.h>

static int leave(cel_ctx *ctx, void *unused)
{
        puts("exiting");
        exit(cel_sleep_ms(ctx, 0));
}

int main(void)
{
        void *volatile only_on_the_main_stack = calloc(1, 1000);

        return cel_main(leave, NULL) + !only_on_the_main_stack;
}
'''

ORPHAN = '''
#include <celadon/celadon.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

static int leave_child(cel_ctx *ctx, void *unused)
{
        int ready[2];

        if (pipe(ready) == 0 && fork() == 0) {
                prctl(PR_SET_PDEATHSIG, SIGTERM);
                alarm(60);
                close(ready[1]);
                pause();
                _exit(write(1, "survived", 8));
        }
        close(ready[1]);
        return read(ready[0], ready, 1) > 0 || puts("leaving") < 0;
}

int main(void)
{
        return cel_main_with(&(cel_runtime_options){.watchdog_ms = CEL_WATCHDOG_OFF}, leave_child, NULL);
}
'''


def run(*argv, **options):
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True, timeout=4 * PATIENCE_S, **options).stdout.splitlines()


def build_and_run(folder, source, *compiler):
    run(*compiler, '-', f'-I{ROOT}/include', f'-L{BUILD}', f'-Wl,-rpath,{BUILD}', '-lceladon', '-o', folder / 'program', input=source)
    return run(folder / 'program')


@pytest.mark.parametrize('child, sender, signal, outcome', [
    ('plain', 'parent', 'SIGTERM', 'terminated'),
    ('plain', 'parent', 'SIGINT', 'survived'),
    ('inherited-watch', 'parent', 'SIGTERM', 'terminated'),
    ('inherited-watch', 'sibling', 'SIGTERM', 'survived'),
    ('own-watch', 'parent', 'SIGTERM', 'stopped'),
    ('own-libuv', 'parent', 'SIGTERM', 'stopped'),
    ('own-libuv', 'sibling', 'SIGTERM', 'stopped'),
    ('own-main', 'parent', 'SIGTERM', 'stopped'),
    ('own-main', 'sibling', 'SIGINT', 'stopped'),
    ('plain', 'sibling', 'SIGTERM', 'survived'),
])
def test_the_signal_of_a_forked_child_does_not_reach_its_parent(child, sender, signal, outcome):
    assert run(BUILD / 'tests/fork_probe', child, sender, signal) == [f'child {outcome}, parent survived']


def test_a_forked_child_keeps_the_signal_mask_of_its_parent():
    assert run(BUILD / 'tests/fork_probe', 'masked', 'parent', 'SIGINT') == ['child survived, parent survived']


def test_a_signal_during_the_fork_does_not_end_the_child():
    assert run(BUILD / 'tests/fork_probe', 'signalled-in-fork', 'parent', 'SIGINT') == ['child survived, parent survived']


@pytest.mark.long
def test_a_forked_child_obeys_the_signal_of_its_parents_death(tmp_path):
    assert build_and_run(tmp_path, ORPHAN, 'gcc', '-x', 'c') == ['leaving']


@pytest.mark.long
def test_each_task_keeps_its_own_cpp_exceptions_across_a_wait(tmp_path):
    assert build_and_run(tmp_path, EXCEPTIONS, 'g++', '-std=c++17', '-x', 'c++') == ['a unwinds 1', 'b unwinds 1', 'a catches a', 'b catches b']


@pytest.mark.long
def test_an_exit_in_a_task_is_not_a_leak_for_the_sanitizer_of_a_program(tmp_path):
    assert build_and_run(tmp_path, EXIT_IN_A_TASK, 'gcc', '-fsanitize=address', '-x', 'c') == ['exiting']
