# SPDX-License-Identifier: Apache-2.0
"""celadon.aio.stopped(): waiting for a stop signal.

Design notes. The event loop learns of signals through a socket, even after the program has replaced
a handler with signal.signal(). But a forked child inherits that socket, so the loop would also
report the child's signals. A handler of signal.signal() runs only in the process that has received
the signal. So the socket counts only after a replacement, and a child detaches the socket before it
can receive a stop signal.

multiprocessing ends its children with SIGTERM, and waits for them. But systemd sends SIGTERM to all
processes of a service, and a handler whose child died of that signal would acknowledge unfinished
work. So a child that has inherited the handler of stopped() obeys only its parent's SIGTERM,
until that parent has ended."""
from __future__ import annotations

import asyncio
import os
import signal
import threading

from celadon import _core
from celadon._runtime import transports

SIGNALS = signal.SIGTERM, signal.SIGINT
# an event for each task in stopped()
_stop_events: dict[asyncio.AbstractEventLoop, set[asyncio.Event]] = {}
_forking = threading.local()  # `mask` is the signal mask that the thread had before its fork


def _block_signals() -> None:
    if _stop_events:
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)


def _restore_signals() -> None:
    mask = vars(_forking).pop('mask', None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _detach_child() -> None:
    if _stop_events:
        signal.set_wakeup_fd(-1)
    if getattr(signal.getsignal(signal.SIGTERM), '__module__', None) == __name__:
        _core.obey_only_parent()
    _restore_signals()


os.register_at_fork(
    before=_block_signals, after_in_parent=_restore_signals, after_in_child=_detach_child
)


def _keep_replacing_handlers(loop: asyncio.AbstractEventLoop) -> None:
    """Take each signal with a handler of signal.signal() away from the loop, so that the end of
    stopped() does not remove that handler."""
    for number in SIGNALS:
        handler = signal.getsignal(number)
        if getattr(handler, '__module__', None) not in (__name__, 'asyncio.unix_events'):
            loop.remove_signal_handler(number)
            signal.signal(number, handler)


async def stopped() -> None:
    """Wait for SIGTERM or ^C, in the main thread. Any number of tasks may wait. After the event
    loop has handled that signal, SIGTERM kills the process, and ^C raises KeyboardInterrupt.

    This replaces the handlers of both signals, so do not call it under a web server such as
    uvicorn. A later loop.add_signal_handler() takes its signal away from stopped(), but a later
    signal.signal() does not. Such a handler also gets the second signal, unless it has called the
    previous handler."""
    loop, told = asyncio.get_running_loop(), asyncio.Event()

    def wake_all() -> None:
        for event in waiting:
            event.set()

    def on_signal(*arguments: object) -> None:
        transports.here().shutdown.is_signalled = True
        loop.call_soon_threadsafe(wake_all)

    def on_wakeup(number: int) -> None:
        if signal.getsignal(number) is on_signal or any(event.is_set() for event in waiting):
            # the program's handler may have called on_signal()
            return
        _keep_replacing_handlers(loop)
        on_signal()

    for number in SIGNALS:
        loop.add_signal_handler(number, on_wakeup, number)
        signal.signal(number, on_signal)
        signal.siginterrupt(number, False)  # as asyncio has set it
    waiting = _stop_events.setdefault(loop, set())
    waiting.add(told)
    try:
        await told.wait()
    finally:
        waiting.remove(told)
        if not waiting:
            del _stop_events[loop]
            for number in SIGNALS:
                loop.remove_signal_handler(number)


def defer_interrupt() -> None:
    """Raise the KeyboardInterrupt of the next ^C between two callbacks of the running loop.

    At an arbitrary line, the exception can lose a task's wakeup, and asyncio.run() then waits for
    that task forever. A further ^C raises immediately, so that it also interrupts a blocked loop.
    The program's own handler stays."""
    if signal.getsignal(signal.SIGINT) is not signal.default_int_handler:
        return
    loop = asyncio.get_running_loop()

    def on_interrupt(*arguments: object) -> None:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        loop.call_soon_threadsafe(signal.default_int_handler, signal.SIGINT, None)

    # the signal wakes the loop, and the loop's close restores the default handler
    loop.add_signal_handler(signal.SIGINT, lambda: None)
    signal.signal(signal.SIGINT, on_interrupt)
