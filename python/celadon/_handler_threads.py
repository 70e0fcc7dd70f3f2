# SPDX-License-Identifier: Apache-2.0
"""The threads in which a worker runs a `def` handler, and the coroutines that such a handler forgets to await.

Design notes. Python joins the threads of a ThreadPoolExecutor at its exit, so one hanging handler would keep the process alive.

Calling `bus.publish()` runs no code of Celadon before the coroutine is awaited. Only the interpreter notices the omission, when it frees the
coroutine and calls warnings._warn_unawaited_coroutine(). Unlike a wrapper around each send, that hook also sees the program's own coroutines that
would have sent, and leaves the sends coroutine functions for mocks and frameworks. Unlike the warning, the hook does not depend on filters."""
from __future__ import annotations

import contextvars
import functools
import queue
import threading
import warnings
from collections.abc import Callable
from typing import Any, Optional

_UNAWAITED: contextvars.ContextVar[set[str]] = contextvars.ContextVar('celadon.UNAWAITED')


@functools.cache
def _install_hook() -> None:
    warn = warnings._warn_unawaited_coroutine  # type: ignore[attr-defined]

    def note_and_warn(coroutine: Any) -> None:
        _UNAWAITED.get(set()).add(coroutine.__qualname__)
        warn(coroutine)

    warnings._warn_unawaited_coroutine = note_and_warn  # type: ignore[attr-defined]


def call_checking_awaits(function: Callable[[], object]) -> object:
    """Raises RuntimeError if the function drops a coroutine that was never awaited. The function's own error becomes the context of that error."""
    names: set[str] = set()
    token = _UNAWAITED.set(names)
    try:
        return function()
    finally:
        _UNAWAITED.reset(token)
        if names:
            raise RuntimeError(f'the handler has not awaited {min(names)}(), so that call has done nothing. In a `def` handler, pass each '
                               'coroutine to celadon.wait(), as in `celadon.wait(bus.publish(queue, payload))`, or discard it with its close()')


class Threads:
    """Daemon threads, which start on demand and are reused, so that a handler can keep a database connection for each thread."""

    def __init__(self, name: str):
        _install_hook()
        self._name = name
        self._calls: queue.SimpleQueue[Optional[tuple[Callable[[], None], Callable[[], None]]]] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._count = 0

    def start(self, function: Callable[[], None], on_end: Callable[[], None]) -> None:
        """Call both functions in a thread, which counts as idle before on_end(). Raises RuntimeError if no thread can be started."""
        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._run, name=f'celadon-{self._name}-{self._count}', daemon=True).start()
            self._count += 1
        self._calls.put((function, on_end))

    def close(self) -> None:
        """Each thread ends after its current call."""
        for _ in range(self._count):
            self._calls.put(None)

    def _run(self) -> None:
        for function, on_end in iter(self._calls.get, None):
            function()
            self._idle.release()
            on_end()
            del function, on_end  # an idle thread must not keep the last event
