# SPDX-License-Identifier: Apache-2.0
"""What a worker does to its process: docs/reference/workers.md, "Changes to a Python process"."""

import signal

import pytest

from test_python_aio import run_program

COMPARING = '''
import asyncio, concurrent.futures.thread, gc, importlib, json, logging, multiprocessing, queue, signal, sys, threading, time, warnings

def find_functions(loop):
    """The callable attributes of all modules, of their classes, and of the event loop and its parts."""
    owners = [*sys.modules.values(), loop, *vars(loop).values()]
    owners += [value for owner in owners for value in getattr(owner, '__dict__', {}).values() if isinstance(value, type)]
    return [(owner, functions_of(owner)) for owner in owners if owner is not sys.modules['__main__']]

def functions_of(owner):
    return {name: value for name, value in getattr(owner, '__dict__', {}).items() if callable(value) or hasattr(type(value), '__get__')}

def find_replaced(before):
    for owner, old in before:
        inherited = owner.__mro__[1:] if isinstance(owner, type) else [type(owner)]
        for name, value in functions_of(owner).items():
            if old[name] is not value if name in old else any(callable(getattr(base, name, None)) for base in inherited):
                yield name

def find_hooks(loop):
    return (sys.gettrace(), sys.getprofile(), sys.get_asyncgen_hooks(), [*sys.meta_path], [*gc.callbacks], gc.isenabled(), [*warnings.filters],
            loop.get_task_factory(), loop.get_exception_handler())

async def main():
    loop = asyncio.get_running_loop()
    for name in IMPORTED:
        importlib.import_module(name)
    functions, hooks = find_functions(loop), find_hooks(loop)
    import celadon.aio

    def forward(event):
        print(*find_replaced(functions), threading.current_thread().daemon, threading.Thread().daemon)
        celadon.wait(bus.publish('invoices', 1))

    async def finish(event):
        signal.raise_signal(signal.SIGTERM)

    async with celadon.aio.connect('memory://') as bus, bus.worker(forward, queue='orders'), bus.worker(finish, queue='invoices'):
        await asyncio.gather(celadon.aio.stopped(), asyncio.to_thread(celadon.publish, 'memory://', 'orders', 1))
        print(*find_replaced(functions), find_hooks(loop) == hooks)
    loop.time = warnings.warn = time.monotonic  # the comparison must find both kinds of patch
    print(*sorted(find_replaced(functions)))

asyncio.run(main())
'''


def test_a_plain_worker_replaces_no_function_of_the_standard_library_and_has_daemon_threads():
    imported = run_program('import sys, celadon.aio; print([name for name in sys.modules if not name.startswith("celadon")])').stdout
    done = run_program(f'IMPORTED = {imported}{COMPARING}')
    assert done.stdout.splitlines() == ['True True', 'True', 'time warn'], done.stderr


FORKING = '''
import asyncio, multiprocessing, os, signal, subprocess, celadon.aio
forks = multiprocessing.get_context('fork')

def use_pools():
    for _ in range(10):
        with forks.Pool(2) as pool:
            pool.apply_async(signal.pause)
            result = pool.apply(abs, [-7])
    return result

def signal_child(send):
    reader, writer = os.pipe()
    child = forks.Process(target=os.read, args=[reader, 1])
    child.start()
    send(child)
    os.write(writer, b'.')
    child.join()
    return child.exitcode

def stop_like_systemd(child):
    subprocess.run(f'kill -TERM {child.pid}', shell=True, check=True)

def handle(event):
    print(WORK, flush=True)
    os.kill(os.getpid(), signal.SIGTERM)

async def main():
    async with celadon.aio.connect('memory://') as bus, bus.worker(handle, queue='images'):
        await asyncio.gather(celadon.aio.stopped(), bus.publish('images', 1))

asyncio.run(main())
'''


@pytest.mark.parametrize('work, result', [('signal_child(forks.Process.terminate)', -signal.SIGTERM), ('use_pools()', 7),
                                          ('signal_child(stop_like_systemd)', 0)], ids=['terminate', 'pool', 'systemd'])
def test_a_forked_child_of_a_handler_dies_only_of_its_parents_sigterm(work, result):
    done = run_program(FORKING.replace('WORK', work))
    assert (done.returncode, done.stdout) == (0, f'{result}\n'), done.stderr
