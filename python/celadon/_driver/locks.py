# SPDX-License-Identifier: Apache-2.0
"""The locks of oslo.concurrency for coroutines, which share them by name with threads and other
processes.

A helper thread acquires, holds and releases the lock, because a fair lock belongs to the thread
that acquired it. The coroutines of one event loop queue for that thread, so any number of waiting
coroutines need one thread, and none of asyncio's few."""
from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future
from typing import Any, Optional, TypeVar, cast

from celadon._common import decorators, greenlets
from celadon._common.masking import describe_value

F = TypeVar('F', bound=Callable[..., Awaitable[Any]])
_queues: weakref.WeakValueDictionary[
    tuple[asyncio.AbstractEventLoop, str], asyncio.Lock
] = weakref.WeakValueDictionary()


@contextlib.asynccontextmanager
async def lock(
    name: str,
    lock_file_prefix: Optional[str] = None,
    external: bool = False,
    lock_path: Optional[str] = None,
    *,
    fair: bool = False,
) -> AsyncIterator[None]:
    """`async with celadon.lock('resources'):` holds the same lock as
    `with lockutils.lock('resources'):`. Other coroutines run while it waits.

    The arguments are those of oslo.concurrency's lockutils.lock(). With `external`, a file in
    `lock_path` also excludes other processes."""
    from oslo_concurrency import lockutils  # here, since celadon.aio needs no oslo package

    loop = asyncio.get_running_loop()
    queue = _queues.setdefault((loop, name), asyncio.Lock())
    acquired: Future[None] = Future()
    acquired.set_running_or_notify_cancel()  # a cancelled coroutine cannot interrupt the thread
    done = threading.Event()

    def hold() -> None:
        try:
            with lockutils.lock(name, lock_file_prefix, external, lock_path, fair=fair):
                acquired.set_result(None)
                done.wait()
        except Exception as error:
            if acquired.done():
                raise
            acquired.set_exception(error)
        finally:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(queue.release)

    await queue.acquire()
    try:
        kind, run = greenlets.of_process(), contextvars.copy_context().run
        if kind:  # Thread.start() waits, which eventlet's hub on asyncio does not allow
            kind.spawn(run, hold)
        else:
            threading.Thread(
                target=run, args=[hold], name=f'celadon-lock-{name}', daemon=True
            ).start()
    except BaseException:
        queue.release()
        raise
    try:
        await asyncio.wrap_future(acquired)
        yield
    finally:
        done.set()


def synchronized(
    name: str,
    lock_file_prefix: Optional[str] = None,
    external: bool = False,
    lock_path: Optional[str] = None,
    *,
    fair: bool = False,
) -> Callable[[F], F]:
    """@lockutils.synchronized for an `async def`: the coroutine holds lock(name) until it returns.
    A plain function raises TypeError."""

    def decorate(function: F) -> F:
        if not inspect.iscoroutinefunction(function) and not decorators.layers(function):
            raise TypeError(
                f'{describe_value(function)} is not an `async def`: use @lockutils.synchronized '
                'for a plain function'
            )

        @functools.wraps(function)
        async def locked(*arguments: Any, **named: Any) -> Any:
            async with lock(name, lock_file_prefix, external, lock_path, fair=fair):
                return await function(*arguments, **named)

        return cast(F, locked)

    return decorate
