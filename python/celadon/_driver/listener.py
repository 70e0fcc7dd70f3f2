# SPDX-License-Identifier: Apache-2.0
"""The driver's listener, which connects a server or listener of the library to an upstream
server."""
from __future__ import annotations

import atexit
import threading
import time
from collections.abc import Callable
from typing import Any, Optional

import oslo_messaging
from oslo_messaging._drivers import base

from celadon import _core
from celadon._common.log import LOG
from celadon._driver import endpoints, executor_threads
from celadon._driver.incoming import Incoming, Notification, answer_all
from celadon._runtime import coroutines, transports, waiting


BATCHES_AT_ONCE = 4  # at least, if they are large
CONCURRENCY_MAX = 60000
THREAD_RETRY_S = 1
BUS_RETRY_S = 1  # longer than transports.SWEEP_S
EXIT_S = 1  # most processes are gone so long after their main thread has ended
# the time between the errors of a server without an executor; the interval doubles
REMIND_S, REMIND_S_MAX = 5, 60


class _Reminder(transports.Receiver):
    """Repeats an error until its server is stopped: a single line is far back in the log when an
    operator looks for the cause of timeouts."""

    def __init__(self, name: str):
        self._name = name
        self._interval = REMIND_S
        self.due = time.monotonic() + EXIT_S
        if threading.main_thread().is_alive():
            self.flush()

    def flush(self) -> None:
        LOG.error(
            '%s no longer consumes messages, because its executor or the main thread has ended. '
            'Messages stay in the queue, and calls time out. Restart the service',
            self._name,
        )
        self.due = time.monotonic() + self._interval
        self._interval = min(2 * self._interval, REMIND_S_MAX)


class Listener(base.Listener, transports.Receiver):
    """Hands what comes to an upstream server. `begin(transport, concurrency, number, inbox)` starts
    the library's."""

    __module__ = 'celadon.oslo'

    def __init__(
        self,
        name: str,
        url: str,
        begin: Callable[[_core.Transport, int, int, Optional[_core.Inbox]], _core.Work],
        made_of: type[Incoming],
        batch_size: int,
        batch_timeout: Optional[float],
        prefetch_size: int,
    ):
        super().__init__(batch_size, batch_timeout, prefetch_size)
        self._name = name  # for the log
        self._url = url
        self._begin = begin
        self._made_of = made_of
        self._batch: list[Incoming] = []
        self._ended = threading.Event()
        self._server: Optional[_core.Server] = None
        self._stopping: Optional[_core.Work] = None
        self._has_lost_executor = False
        self._reminder = 0  # its number as a receiver
        self._is_over = False  # the service has stopped it, or its executor has ended
        # held while the library's server is stopped or started anew
        self._changing = threading.RLock()
        self._upstream: Any = None
        self.dispatcher: Any = None
        self._workers: Optional[executor_threads.Workers] = None
        self._process = transports.here()

    def start(self, on_incoming_callback: Callable[[list[Incoming]], None]) -> None:
        super().start(on_incoming_callback)
        self._upstream = getattr(on_incoming_callback, '__self__', None)
        self.dispatcher = getattr(self._upstream, 'dispatcher', None)
        if self._made_of is Notification:
            endpoints.check_listener(self.dispatcher)
        endpoints.prepare(self.dispatcher)
        answer_all(self.dispatcher)
        executor_threads.replace_green_executor(self._upstream, self._name)
        coroutines.note_pool_size(executor_threads.count(self._upstream))
        self._watch_executor()
        self._process = transports.here()
        with self._changing:
            self._start_server()
        if executor_threads.are_threads(self._upstream):
            atexit.register(self._exit)

    def _start_server(self) -> None:
        self._ended, self._stopping = threading.Event(), None
        concurrency = executor_threads.count(self._upstream)
        if self.batch_size > 1:
            concurrency = max(concurrency, BATCHES_AT_ONCE * self.batch_size)
        number = self._process.add_receiver(self)
        if self.batch_size == 1 and executor_threads.are_threads(self._upstream):
            self._workers = executor_threads.Workers(
                self._upstream, self._made_of, number, self._lose_executor
            )
        inbox = self._workers.inbox if self._workers else None
        try:
            # the transport stays open until this listener has been cleaned up
            transport = self._process.transport(self._url, self)
            self._server = waiting.wait(
                self._begin(transport, min(concurrency, CONCURRENCY_MAX), number, inbox)
            )
        except BaseException as error:
            if self._workers:
                self._workers.stop()
            self._process.remove_receiver(number)
            self._process.release(self._url, self)
            if isinstance(error, waiting.Error):
                raise oslo_messaging.MessagingException(str(error)) from None
            raise

    def _lose_executor(self) -> None:
        """Nobody handles any more what comes: leave it to other servers."""
        self._is_over = True
        if self._server and not self._stopping and not self._is_inherited():
            self._has_lost_executor = True
            self._stopping = _core.stop(self._server)

    def _exit(self) -> None:
        """The main thread has ended, and futurist is about to end all executors. The process lives
        on while any executor's thread is busy."""
        self._lose_executor()
        if self._workers:
            self._workers.stop()

    def _watch_executor(self) -> None:
        """Somebody may end the executor of a server that goes on, as when a service reloads."""
        executor: Any = getattr(self._upstream, '_work_executor', None)
        shutdown = getattr(executor, 'shutdown', None)

        def end(*arguments: Any, **options: Any) -> Any:
            self._lose_executor()
            return shutdown(*arguments, **options)  # type: ignore[misc]

        if shutdown:
            executor.shutdown = end

    def _is_inherited(self) -> bool:
        """Was it started before a fork? Then it serves in the parent alone."""
        return self._process is not transports.here()

    def _stop_server(self) -> None:
        if self._server and not self._ended.is_set():
            self._stopping = self._stopping or _core.stop(self._server)
            waiting.wait(self._stopping)
            self._ended.wait()
            if self._workers:
                self._workers.stop()

    def _release_server(self, server: Optional[_core.Server]) -> None:
        """Wait for the end of all that it has begun, and leave its transport."""
        if not server:
            return
        try:
            waiting.wait(_core.release(server))
        except waiting.Error as error:
            LOG.warning('a server was closed before all its messages were settled: %s', error)
        self._process.release(self._url, self)

    def _move_to_new_bus(self) -> None:
        """The file of the bus was deleted. Upstream has no way to tell its server, so the library's
        is replaced without its knowing."""
        with self._changing:
            if self._is_over:
                return
            self._stop_server()
            server, self._server = self._server, None
        # without the lock, since a method that this waits for may call stop()
        self._release_server(server)
        told = ''
        while server:
            time.sleep(BUS_RETRY_S)
            with self._changing:
                if self._is_over:
                    return
                try:
                    self._start_server()
                except oslo_messaging.MessagingException as error:
                    if str(error) != told:
                        LOG.warning(
                            'a server cannot reopen its deleted bus file; retrying: %s', error
                        )
                    told = str(error)
                else:
                    LOG.warning('a server consumes again, from a new bus file: %s', self._url)
                    return

    def stop(self) -> None:
        """When this returns, all that was begun has been handed over."""
        if not self._is_inherited():
            with self._changing:
                self._is_over = True
                self._stop_server()
            self._process.remove_receiver(self._reminder)
        atexit.unregister(self._exit)
        super().stop()

    def cleanup(self) -> None:
        if endpoints.would_wait_for_itself(self.dispatcher):
            raise RuntimeError(
                'a coroutine cannot wait for the end of its own server: use '
                '`await asyncio.to_thread(server.wait)`'
            )
        server, self._server = self._server, None
        if not self._is_inherited():
            self._release_server(server)

    # For transports.py, on its thread.

    def arrive(self, arrival: _core.Arrival, text: str) -> None:
        self._batch.append(self._made_of(arrival, text))
        if len(self._batch) >= self.batch_size:
            self.flush()
        elif self.due is None and self.batch_timeout is not None:
            self.due = time.monotonic() + self.batch_timeout

    def flush(self) -> None:
        batch, self._batch = self._batch, []
        due, self.due = self.due, None
        if batch:
            self.on_incoming_callback(batch)
        elif due is not None:
            self.add_thread()

    def add_thread(self) -> None:
        if self._workers and not self._workers.add():
            self.due = time.monotonic() + THREAD_RETRY_S

    def lose_bus(self, url: str, why: str) -> None:
        if url == self._url:  # by another thread, since this one has to tell it of the server's end
            threading.Thread(target=self._move_to_new_bus, name='celadon-anew', daemon=True).start()

    def end(self) -> None:
        try:
            self.flush()
            if self._workers:
                self._workers.refuse_rest()
            if self._has_lost_executor:
                self._reminder = self._process.add_receiver(_Reminder(self._name))
        finally:
            self._ended.set()
