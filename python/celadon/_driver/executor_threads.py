# SPDX-License-Identifier: Apache-2.0
"""The threads of an upstream server's executor, which take messages from the library themselves and
handle them.

An executor is usually given each message by another thread. Handing it over costs more than all
else that the driver does."""
from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

import futurist

from celadon import _core
from celadon._common import greenlets
from celadon._common.log import LOG

WORKERS = 64  # of a server that does not say how many it has


def count(server: Any) -> int:
    """How many messages an upstream server can handle at once: what is more waits in the queue, for
    other servers too."""
    return getattr(getattr(server, '_work_executor', None), '_max_workers', None) or WORKERS


def replace_green_executor(server: Any, name: str) -> None:
    """Without monkey patching, eventlet's executor would start its greenthreads in a thread whose
    hub never runs."""
    if getattr(server, 'executor_type', None) == 'eventlet' and not greenlets.is_eventlet():
        LOG.warning(
            "%s was created with executor='eventlet', but eventlet has not patched this process. "
            "It uses executor='threading' instead",
            name,
        )
        server._work_executor = futurist.ThreadPoolExecutor(count(server))


def are_threads(server: Any) -> bool:
    """And not greenthreads, or something of the program's own."""
    return (
        not greenlets.of_process()
        and hasattr(server, '_process_incoming')
        and isinstance(getattr(server, '_work_executor', None), futurist.ThreadPoolExecutor)
    )


class Workers:
    """None is there before the first message. From then on, another one is started whenever all are
    busy."""

    def __init__(
        self,
        server: Any,
        made_of: Callable[[_core.Arrival, str], object],
        number: int,
        lose_executor: Callable[[], None],
    ):
        self._handle = server._process_incoming
        self._executor = server._work_executor
        self._made_of = made_of
        self._lose_executor = lose_executor
        self._count = 0
        self.inbox = _core.inbox(number)

    def add(self) -> bool:
        """Start one more, if there may be one. This is for the thread that takes all other
        arrivals: it would cost a worker its turn.

        False: the system has no more threads, so this has to be tried again."""
        if self._count >= self._executor._max_workers:
            return True
        self._count += 1
        try:
            self._executor.submit(self._work)
        except RuntimeError as error:
            self._count -= 1
            # it has kept the one that was not started
            self._executor._workers = [worker for worker in self._executor._workers if worker.ident]
            if self._executor.alive and threading.main_thread().is_alive():
                LOG.error('no thread can be started for a request; retrying: %s', error)
                return False
            # newer Pythons start no thread either when the main one has ended
            self._lose_executor()
        return True

    def refuse_rest(self) -> None:
        """The server has stopped. If it has no thread, those who wait for an answer hear that there
        is none."""
        while not self._count and _core.take_from(self.inbox):
            pass

    def stop(self) -> None:
        """Have the threads end when nothing is left to take."""
        _core.close_inbox(self.inbox)

    def _work(self) -> None:
        _core.join(self.inbox)
        ended = False
        while not ended:
            try:
                ended = not self._handle_next()
            except BaseException:
                # another thread may end this one, and the next messages are to be handled all the
                # same
                LOG.exception('a received message could not be handled')

    def _handle_next(self) -> bool:
        """False: there is none. When this returns, nobody has a reference to it: without an answer
        by now, it is answered as an error."""
        taken = _core.take_from(self.inbox)
        if taken:
            _, arrival, text = taken
            self._handle([self._made_of(arrival, text)])
        return taken is not None
