# SPDX-License-Identifier: Apache-2.0
"""The watchdog, which names the handler, endpoint or other task that blocks its event loop.

Design notes. A thread polls each loop's current task, which does not wake an idle loop. If a task
is running, the thread posts a callback, and polls more often. The task blocks the loop while the
task stays current and the callback has not run. The thread reads no frame, and keeps no task
between two polls, because such references would delay the program's finalizers.

A task is not blamed for time in which its thread waited for a CPU or for the GIL. The kernel counts
the wait for a CPU. The watchdog needs the GIL too, so when a poll is late, only the CPU time of the
loop's thread counts."""
from __future__ import annotations

import asyncio
import contextlib
import _queue  # eventlet and gevent replace queue.SimpleQueue
import threading
import time
import weakref
from typing import Any, Optional, TypeVar

from celadon import _core
from celadon._common import greenlets
from celadon._common.log import LOG

T = TypeVar('T')
BLOCK_S = 0.1  # a shorter block is never logged
BUSY_POLL_S, IDLE_POLL_S = BLOCK_S / 4, 0.2
# with EVENTLET_HUB=asyncio, this task runs all greenthreads
EVENTLET_HUB = 'Hub.run.<locals>.async_run()'
_logged: dict[str, float] = {}  # by name: the seconds of the last block in the log
_new_watches: dict[int, _queue.SimpleQueue[Watch]] = {}  # by process id


def _name_of(awaitable: object) -> str:
    return f'{getattr(awaitable, "__qualname__", type(awaitable).__name__)}()'


def name_task(awaitable: T) -> T:
    """Name the current task, which is Celadon's, after the program's awaitable. Returns the
    awaitable."""
    asyncio.current_task().set_name(_name_of(awaitable))  # type: ignore[union-attr]
    return awaitable


def _running_task(loop: Optional[asyncio.AbstractEventLoop]) -> Optional[tuple[int, str]]:
    """The task's id and name."""
    task = asyncio.current_task(loop) if loop else None
    if task is None:
        return None
    name = task.get_name() if task.get_name().endswith('()') else _name_of(task.get_coro())
    return None if name == EVENTLET_HUB else (id(task), name)


def _times(thread: int) -> tuple[float, float]:
    """For how many seconds a thread has run, and has waited for a processor."""
    try:
        with open(f'/proc/self/task/{thread}/schedstat', encoding='ascii') as file:
            ran, waited, _ = file.read().split()
    except FileNotFoundError:  # this kernel does not count
        return 0, 0
    return int(ran) / 1e9, int(waited) / 1e9


def _warn(loop: Optional[asyncio.AbstractEventLoop], *line: Any) -> None:
    """A monkey-patched log has locks for the greenlets of one thread, so the loop then logs the
    line after the block."""
    if not greenlets.of_process():
        LOG.warning(*line)
    elif loop:
        loop.call_soon_threadsafe(LOG.warning, *line)


class Watch:
    """The watchdog's state for one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop):
        self._loop = weakref.ref(loop)
        # the task that was running when the pending callback was posted
        self.suspect: Optional[tuple[int, str]] = None
        self._thread = threading.get_native_id()  # of the loop; the callback corrects this guess
        self._times = 0.0, 0.0
        self._lasted_s = 0.0
        self._blamed_s = 0.0  # the part of `_lasted_s` that is the suspect's fault
        self._blocker = ''  # the name in the log, until the end of its block is logged too
        loop.call_soon_threadsafe(self._on_progress)

    def _on_progress(self) -> None:
        self.suspect, self._thread = None, threading.get_native_id()

    def poll(self, elapsed_s: float) -> bool:
        """Returns false if the loop has ended."""
        loop = self._loop()
        # no descriptor is left, or the loop was closed meanwhile
        with contextlib.suppress(OSError, RuntimeError):
            task = _running_task(loop)
            if task and task == self.suspect:
                self._extend_block(task[1], elapsed_s)
                return True
            self._end_block()
            if loop and task:
                self._times, self.suspect = _times(self._thread), task
                loop.call_soon_threadsafe(self._on_progress)
        return loop is not None and not loop.is_closed()

    def _extend_block(self, name: str, elapsed_s: float) -> None:
        before, self._times = self._times, _times(self._thread)
        ran_s, waited_s = self._times[0] - before[0], self._times[1] - before[1]
        is_punctual = elapsed_s < 1.5 * BUSY_POLL_S
        self._lasted_s += elapsed_s
        self._blamed_s += min(elapsed_s, max(ran_s, elapsed_s - waited_s if is_punctual else 0))
        limit_s = 2 * (_logged[name] + IDLE_POLL_S) if name in _logged else BLOCK_S
        if self._blamed_s >= limit_s and not self._blocker:
            self._blocker, _logged[name] = name, self._lasted_s
            _warn(
                self._loop(),
                '%s blocks its event loop, which stops all coroutines. Write '
                '`await asyncio.to_thread(…)` for a blocking call, or '
                '`await celadon.awaitable(…).call(…)` for a client of oslo.messaging',
                name,
            )

    def _end_block(self) -> None:
        name, lasted_s = self._blocker, self._lasted_s
        self.suspect, self._blocker = None, ''
        self._lasted_s = self._blamed_s = 0
        if name:
            _logged[name] = lasted_s
            _warn(
                self._loop(), '%s has released its event loop after at least %.1f s', name, lasted_s
            )


def _poll_loops(new: _queue.SimpleQueue[Watch]) -> None:
    watches: list[Watch] = []
    while True:
        begun = time.monotonic()
        with contextlib.suppress(_queue.Empty):
            watches.append(
                new.get(
                    timeout=min(
                        (BUSY_POLL_S if watch.suspect else IDLE_POLL_S for watch in watches),
                        default=None,
                    )
                )
            )
        elapsed_s = time.monotonic() - begun
        watches = [watch for watch in watches if watch.poll(elapsed_s)]


def watch(loop: Any) -> None:
    """Log the tasks that block this loop."""
    if (
        not isinstance(loop, asyncio.AbstractEventLoop)
        or loop.is_closed()
        or getattr(loop, 'celadon_watched_by', None) == _core.pid()
    ):
        return
    own: _queue.SimpleQueue[Watch] = _queue.SimpleQueue()
    # setdefault() is atomic, and several threads may start loops concurrently
    new = _new_watches.setdefault(_core.pid(), own)
    if new is own:
        try:
            greenlets.start_thread(lambda: _poll_loops(new))
        except RuntimeError:  # there can be no more threads, or the process ends
            del _new_watches[_core.pid()]
            return
    # a fork's child has the loop, but not the thread
    vars(loop)['celadon_watched_by'] = _core.pid()
    new.put(Watch(loop))
