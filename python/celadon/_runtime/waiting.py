# SPDX-License-Identifier: Apache-2.0
"""Waiting for the library: a native thread blocks without the interpreter's lock, a greenlet waits
in its hub, a coroutine in its loop.

Where the caller runs decides, at each call: a process that eventlet or gevent has patched has
native threads, too, and handlers of signals."""
from __future__ import annotations

import asyncio
import collections
import itertools
import sys
import _thread
import threading
import weakref
from typing import Any, Callable, Optional

from celadon import _core
from celadon._common import greenlets
from celadon._runtime import watchdog


Arrivals = tuple[list[tuple[int, Any, str]], int]  # as _core.take() has them
Take = Callable[[int, float], Arrivals]


class Error(Exception):
    """A failure of the library, with its text; `status` is one of _core's codes."""

    def __init__(self, status: int, text: str):
        super().__init__(text)
        self.status = status


def native_lock() -> Any:
    """A lock that greenlets and native threads may share, if nobody switches while it is held. Its
    holder may take it again, such as a signal's handler."""
    return _thread.RLock()  # type: ignore[attr-defined]


def result(work: _core.Work) -> Any:
    """The result of work that is done, or is done at once: greenlets do not switch."""
    status, value = _core.wait(work)
    if status < 0:
        raise Error(status, str(value))
    return value


class _Station:
    """Where the greenlets of a hub wait, which watches one descriptor for all of them."""

    def __init__(self, kind: greenlets.Kind, hub: Any) -> None:
        self.pid = _core.pid()
        self._kind = kind
        self._hub = hub
        self._port = _core.port()
        self._keys = itertools.count()
        self._waiters: dict[int, Any] = {}  # greenlets
        self._done: collections.deque[int] = collections.deque()
        self._find_caller = sys.modules['greenlet'].getcurrent
        kind.spawn(self._watch)

    def _watch(self) -> None:
        while True:
            self._kind.wait_readable(_core.port_fileno(self._port), -1)
            if self.pid != _core.pid():
                # a fork's child has this greenlet, too, but what is told is for the parent
                return
            self._done.extend(_core.done(self._port))
            self._kind.call_soon(self._hub, self._wake)

    def _wake(self) -> None:
        """Let those go on whose work is done, one after the other. The hub runs this: one timer for
        all is cheaper than one for each."""
        try:
            while self._done:
                waiter = self._waiters.pop(self._done.popleft(), None)
                if waiter:
                    waiter.switch()  # until it waits again, or ends
        finally:
            if self._done:
                # a greenlet has ended with an exception, which is for the hub; the others still go
                # on
                self._kind.call_soon(self._hub, self._wake)

    def wait(self, work: _core.Work) -> None:
        key = next(self._keys)
        self._waiters[key] = self._find_caller()
        try:
            _core.follow(work, self._port, key)
            # the handler of a signal may have waited in between, as the same greenlet
            while key in self._waiters:
                self._hub.switch()
        finally:
            self._waiters.pop(key, None)


def _station(kind: greenlets.Kind, hub: Any) -> _Station:
    """The one of that hub, which keeps it."""
    station: Optional[_Station] = getattr(hub, 'celadon_station', None)
    if station is None or station.pid != _core.pid():
        station = hub.celadon_station = _Station(kind, hub)
    return station


def wait(work: _core.Work) -> Any:
    """The result of work, when it is done."""
    kind, hub = greenlets.of_caller()
    if kind:
        _station(kind, hub).wait(work)
    return result(work)


class Port:
    """wait() for the coroutines of a loop, which watches one descriptor for all of them."""

    def __init__(self, loop: asyncio.AbstractEventLoop):
        self.pid = _core.pid()
        self._loop = weakref.proxy(loop)  # which keeps this port, and its descriptor
        self._port = _core.port()
        self._keys = itertools.count()
        self._waiters: dict[int, asyncio.Future[None]] = {}
        loop.add_reader(_core.port_fileno(self._port), self._wake)
        watchdog.watch(loop)

    def close(self) -> None:
        """Coroutines that still wait get an error."""
        self._loop.remove_reader(_core.port_fileno(self._port))
        for waiter in self._waiters.values():
            if not waiter.done():
                waiter.set_exception(Error(_core.ECLOSED, 'the bus was closed'))

    def _wake(self) -> None:
        for key in _core.done(self._port):
            waiter = self._waiters.get(key)
            if waiter and not waiter.done():
                waiter.set_result(None)

    async def wait(self, work: _core.Work) -> Any:
        """As wait(). If the task is cancelled, what it waits for ends, too."""
        key = next(self._keys)
        self._waiters[key] = self._loop.create_future()
        try:
            _core.follow(work, self._port, key)
            await self._waiters[key]
        except BaseException:
            _core.cancel(work)
            raise
        finally:
            del self._waiters[key]
        return result(work)


def port() -> Port:
    """The one of the running loop, which keeps it."""
    loop: Any = asyncio.get_running_loop()
    port: Optional[Port] = getattr(loop, 'celadon_port', None)
    if port is None or port.pid != _core.pid():
        port = loop.celadon_port = Port(loop)
    return port


def start_pump(run: Callable[[Take], None]) -> bool:
    """Have `run(take)` go on beside the program, in a thread that may call the program's servers.
    False: from here none can be started."""
    kind = greenlets.of_process()
    if not kind:
        try:
            threading.Thread(target=run, args=[_core.take], name='celadon', daemon=True).start()
        except RuntimeError:
            if threading.main_thread().is_alive():
                raise
            # a function of atexit may send, though newer Pythons start no thread for it
            return False
        return True
    # also in a fork's child, where main_thread() is still the parent's
    is_main = threading.get_native_id() == _core.pid()
    if not is_main and not greenlets.of_caller()[0]:
        return False

    pid, wait_readable = _core.pid(), kind.wait_readable

    def take(n: int, seconds: float) -> Arrivals:
        wait_readable(_core.arrivals_fileno(), seconds)
        if pid != _core.pid():  # a fork's child has this greenlet, too, but begins one of its own
            raise sys.modules['greenlet'].GreenletExit
        return _core.take(n, 0)

    kind.spawn(run, take)
    return True
