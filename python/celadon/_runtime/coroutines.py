# SPDX-License-Identifier: Apache-2.0
"""celadon.wait() and celadon.submit(): the event loop on which threads and greenlets run
coroutines."""
from __future__ import annotations

import asyncio
import selectors
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar
from typing import Any, Awaitable, Optional, TypeVar

from celadon._common import greenlets, messages, request_context
from celadon._common.log import LOG
from celadon._runtime import handler_threads, transports, watchdog

# the loop of the server whose method runs in this thread
LOOP: ContextVar[Optional[asyncio.AbstractEventLoop]] = ContextVar('celadon.LOOP', default=None)
T = TypeVar('T')
# the largest executor_thread_pool_size of the driver's transports and servers; 0: none is known
_pool_size = 0


def widen_pool(loop: Any, size: int = 0) -> None:
    """Give asyncio.to_thread() at least `size` threads, by default the driver's number. An executor
    that the program has set stays as it is."""
    if getattr(loop, '_default_executor', False) is None:  # uvloop hides the attribute
        loop.set_default_executor(ThreadPoolExecutor(thread_name_prefix='asyncio'))
    executor: Any = getattr(loop, '_default_executor', None)
    if getattr(executor, '_thread_name_prefix', None) == 'asyncio':
        executor._max_workers = max(
            executor._max_workers, size or _pool_size or messages.Defaults.threads
        )


def note_pool_size(size: int) -> None:
    """A transport or server of the driver is configured with so many threads."""
    global _pool_size
    process = transports.here()
    with process.loop_lock:
        _pool_size = max(_pool_size, size)
        widen_pool(process.loop)


def set_loop(loop: asyncio.AbstractEventLoop) -> None:
    """Run the endpoints' coroutines on the program's own event loop, which may run in any thread.
    Call this before the first server starts."""
    process = transports.here()
    with process.loop_lock:
        if _pool_size:  # else the first transport follows
            widen_pool(loop)
        watchdog.watch(loop)
        process.loop = loop


def _run(loop: asyncio.AbstractEventLoop) -> None:
    """For ever: a task that raises SystemExit ends run_forever(), and all other coroutines are to
    go on."""
    while True:
        try:
            loop.run_forever()
        except (SystemExit, KeyboardInterrupt):
            LOG.exception(
                'a coroutine raised SystemExit or KeyboardInterrupt; the event loop keeps running'
            )


class _GreenLoop(asyncio.SelectorEventLoop):
    """An event loop in a greenlet. Python 3.14's wrap_future() and to_thread() mistake all
    greenlets of a thread for the loop, and do not wake it."""

    _greenlet = None

    def run_forever(self) -> None:
        self._greenlet = sys.modules['greenlet'].getcurrent()
        super().run_forever()

    def call_soon(self, *arguments: Any, **named: Any) -> asyncio.Handle:  # type: ignore[override]
        if sys.modules['greenlet'].getcurrent() is self._greenlet:
            return super().call_soon(*arguments, **named)
        return self.call_soon_threadsafe(*arguments, **named)


def _start_loop() -> asyncio.AbstractEventLoop:
    """A loop in a thread of its own; or in a greenlet, where coroutines and greenlets may share
    what they have."""
    kind = greenlets.of_process()
    if not kind:
        loop = asyncio.new_event_loop()
        threading.Thread(target=_run, args=[loop], name='celadon-asyncio', daemon=True).start()
        return loop
    running = kind.loop()
    if running:
        return running
    loop = _GreenLoop(selectors.SelectSelector())  # the one that is patched to wait in the hub
    kind.spawn(loop.run_forever)
    return loop


def _find_loop() -> asyncio.AbstractEventLoop:
    process = transports.here()
    if process.loop is None:
        # the threads of a server that starts with a backlog get here concurrently
        with process.loop_lock:
            if process.loop is None:
                set_loop(_start_loop())
    assert process.loop
    return process.loop


def result_of(future: Future[T]) -> T:
    """Of a coroutine. With EVENTLET_HUB=asyncio, future.result() would stop the thread that is to
    run it."""
    kind, _ = greenlets.of_caller()
    loop = kind.loop() if kind else None
    if loop:
        tell = loop.call_soon_threadsafe
        done = sys.modules['eventlet'].Event()
        future.add_done_callback(lambda _: tell(done.send))
        done.wait()
    error = future.exception()
    try:
        if error is not None:  # future.result() returns None for an exception whose len() is 0
            raise error
    finally:
        del error
    return future.result()


async def settle(awaitable: Awaitable[T]) -> T:
    try:
        return await watchdog.name_task(awaitable)
    except SystemExit as error:  # would end the loop; Python does the same with StopIteration
        raise RuntimeError(f'coroutine raised SystemExit: {error}') from error


def submit(awaitable: Awaitable[T]) -> Future[T]:
    """Start an awaitable from a thread or a greenthread, and return a concurrent.futures.Future.

    Within a handler of a celadon.aio server or worker, the awaitable runs on the bus's event loop.
    Elsewhere it runs on the loop of set_loop(), or by default on a loop that Celadon starts.

    Python's Future.result() returns None for an exception whose len() is 0. Check
    Future.exception() as well, or use wait()."""
    request_context.isolate()
    handler_threads.forget_send(awaitable)
    return asyncio.run_coroutine_threadsafe(settle(awaitable), LOOP.get() or _find_loop())


def wait(awaitable: Awaitable[T]) -> T:
    """Run an awaitable from a plain function, and return its result. The calling thread or
    greenthread blocks.

    The awaitable runs as with submit(), and its exception is raised here. In a coroutine, wait()
    raises RuntimeError."""
    try:
        running = asyncio.get_running_loop()
    except RuntimeError:
        running = None
    if running and not greenlets.of_process():  # there, it may be another greenlet's
        raise RuntimeError('celadon.wait() in a coroutine would block its event loop: use `await`')
    future = submit(awaitable)
    try:
        return result_of(future)
    except BaseException:
        future.cancel()
        raise
