# SPDX-License-Identifier: Apache-2.0
"""The worker of celadon.aio, which retries a handler for each event of a pool. lib/notify/worker.c has the same rules for C.

Design notes. The library limits the number of events, and moves a rejected event to POOL.dead. Each event has a task here, and each attempt has a
further task, so that a handler cannot swallow the cancellation of the event's task. An event is requeued if its task ends without a verdict.

The event stays unacknowledged between attempts, because a requeue can count toward the queue's delivery limit."""
from __future__ import annotations

import asyncio
import functools
import inspect
import logging
import time
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn, Optional

from celadon import _context, _core, _loops
from celadon._events import Event
from celadon._messages import HANDLED, REJECT, REQUEUE

LOG = logging.getLogger('celadon')
BACKOFF_S_MIN, BACKOFF_S_MAX = 1, 30
Handler = Callable[[Event], Awaitable[None]]


class Reject(Exception):
    """Raise this in a worker's handler to move the event to the queue POOL.dead. The exception's text becomes the header x-celadon-error."""
    __module__ = 'celadon.aio'


class WorkerEvent(Event):
    """An event that only its worker settles. Each of these methods would bypass the retries or the backoff."""

    def __init__(self, arrival: _core.Arrival, text: str):
        super().__init__(arrival, text, lambda *_: None, lambda *_: None)

    def _refuse(self, *arguments: Any, **named: Any) -> NoReturn:
        raise TypeError("a worker's handler cannot settle its event. Return to acknowledge the event, raise celadon.aio.Reject to dead-letter "
                        'the event, or raise another exception for a retry')

    acknowledge = requeue = reject = process = __enter__ = _refuse


def _check_handler(handler: Any) -> None:
    function = handler
    while isinstance(function, functools.partial):
        function = function.func
    if not inspect.iscoroutinefunction(function) and not inspect.iscoroutinefunction(type(function).__call__):
        raise TypeError(f'handler={handler!r}: expected a coroutine function. Write `async def handle(event)`, and pass `handle`. Bind further '
                        'arguments with functools.partial(), and run blocking code with asyncio.to_thread()')


def _find_rejection(error: BaseException) -> Optional[Reject]:
    """A TaskGroup wraps its tasks' errors in a group. Any other error in that group asks for a retry."""
    if isinstance(error, Reject):
        return error
    if not any(kind.__name__ == 'BaseExceptionGroup' for kind in type(error).__mro__):  # before Python 3.11, a package has that class
        return None
    rejections = [_find_rejection(member) for member in error.exceptions]  # type: ignore[attr-defined]
    return None if None in rejections else rejections[0]


def _reject(arrival: _core.Arrival, reason: str) -> None:
    _core.answer(arrival, REJECT, None, reason.replace('\0', ' ').encode(errors='replace').decode() or None)


class Worker(_loops.Receiver):
    """A worker, which handles events inside `async with`. Leaving that block waits for the attempts in progress, and requeues all unfinished events."""
    __module__ = 'celadon.aio'

    def __init__(self, name: str, link: Callable[[], _loops.Link], begin: _loops.Begin, handler: Handler, timeout: float, serializer: Any):
        _check_handler(handler)
        super().__init__(name, link, begin)
        self._handler = handler
        self._timeout = timeout
        self._serializer = serializer
        self._tasks: set[asyncio.Task[None]] = set()  # one for each event

    def _take(self, arrived: _loops.Arrived) -> None:
        _context.isolate()
        for arrival, text in arrived:
            task = asyncio.ensure_future(self._handle(arrival, text))
            self._tasks.add(task)
            task.add_done_callback(functools.partial(self._end_task, arrival))

    def _end_task(self, arrival: _core.Arrival, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        _core.answer(arrival, REQUEUE, None, None)  # an earlier verdict takes precedence

    async def _call_handler(self, arrival: _core.Arrival, text: str) -> Optional[BaseException]:
        """Returns the handler's error. Each attempt gets a new Event, because a failed attempt may have changed the payload."""
        event = WorkerEvent(arrival, text)
        try:
            try:
                event.context = self._serializer.deserialize_context(event.context)
                event.payload = self._serializer.deserialize_entity(event.context, event.payload)
            except Exception as error:
                raise Reject(f'the serializer cannot decode the event: {error!r}') from error
            result: object = await self._handler(event)  # type: ignore[func-returns-value]
        except (KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:  # SystemExit would end the loop
            return error
        if result is None:
            return None
        return TypeError(f'the handler has returned a value of type {type(result).__name__}, but only None acknowledges an event')

    async def _attempt(self, arrival: _core.Arrival, text: str, name: str) -> Optional[BaseException]:
        """Returns the attempt's error. asyncio.wait_for() would report a success if the handler swallowed its cancellation."""
        task = asyncio.ensure_future(self._call_handler(arrival, text))
        deadline = time.monotonic() + self._timeout
        try:
            await asyncio.wait([task], timeout=self._timeout)
            is_late = not task.done() or time.monotonic() > deadline  # a handler may block the event loop
            while task.cancel():
                await asyncio.wait([task], timeout=max(self._timeout, _loops.PATIENCE_S))
                if not task.done():
                    LOG.error('WORKER-RETRY event %s cannot be retried or requeued yet, because its handler ignores its cancellation', name)
        finally:
            task.cancel()
        error = asyncio.CancelledError() if task.cancelled() else task.result()
        if not is_late:
            return error
        timeout = TimeoutError(f'the handler has exceeded its timeout of {self._timeout} s')
        timeout.__cause__ = error  # shows where the handler was waiting
        return timeout

    async def _handle(self, arrival: _core.Arrival, text: str) -> None:
        _loops.REQUEST.set(asyncio.current_task())
        try:
            name = f'{WorkerEvent(arrival, text).message_id!r:.200}'
        except Exception as unreadable:  # such as a number that is too long for Python
            return _reject(arrival, f'Python cannot decode the event: {unreadable!r}')
        backoff_s = BACKOFF_S_MIN
        while not self._closing:
            error = await self._attempt(arrival, text, name)
            if error is None:
                return _core.answer(arrival, HANDLED, None, None)
            rejection = _find_rejection(error)
            if rejection is not None:
                return _reject(arrival, str(rejection))
            LOG.warning('WORKER-RETRY event %s is %s: %r', name, 'requeued' if self._closing else f'retried in {backoff_s} s', error,
                        exc_info=error if backoff_s == BACKOFF_S_MIN else None)
            await self._back_off(backoff_s)
            if _core.is_stale(arrival):  # the event may never return to this worker
                return LOG.warning('WORKER-RETRY event %s is left to the broker, because its channel was closed', name)
            backoff_s = min(2 * backoff_s, BACKOFF_S_MAX)
        await self._ended.wait()  # an event that is requeued earlier would return to this worker

    async def _back_off(self, seconds: float) -> None:
        """A stop ends the backoff."""
        ended = asyncio.ensure_future(self._ended.wait())
        try:
            await asyncio.wait([ended], timeout=seconds)
        finally:
            ended.cancel()

    def is_calling(self) -> bool:
        return _loops.REQUEST.get() in self._tasks

    async def _finish(self, closer: Optional[asyncio.Task[Any]]) -> None:
        while self._tasks:
            await asyncio.wait(self._tasks)

    def _give_up(self) -> None:
        for task in self._tasks:
            task.cancel()
