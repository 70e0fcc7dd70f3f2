# SPDX-License-Identifier: Apache-2.0
"""The threads and subprocesses that jobs have left behind in a child process.

Design notes. Only the end of a child waits for them, and no attempt does, because a thread may be
endless. That wait comes before Python's exit, which refuses new work for all executors, and so
breaks a thread's upload with boto3."""
from __future__ import annotations

import atexit
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from types import FrameType
from typing import Optional

from celadon._common.log import LOG

OUTBOX_THREAD = 'celadon-outbox'  # a daemon, which a child has only while it has left rows
EXECUTOR_MODULE = 'concurrent.futures.thread'
CHECK_S = 0.02
EXIT_WAIT_S = 2  # for a thread that ends only at Python's exit


def _is_idle_executor(thread: threading.Thread, frame: Optional[FrameType]) -> bool:
    """An executor's idle threads end only at Python's exit, so nothing waits for them. A wrong
    True, as for each greenlet, loses no work, because that exit waits for the executor."""
    if hasattr(thread, 'pending_work_items'):  # the manager of a process pool
        return not thread.pending_work_items
    if not frame:
        return getattr(getattr(thread, '_target', None), '__module__', None) == EXECUTOR_MODULE
    # run() is the innermost frame while the executor calls a function in C
    return frame.f_globals.get('__name__') == EXECUTOR_MODULE and frame.f_code.co_name != 'run'


def _list_working_threads() -> list[str]:
    frames, own = sys._current_frames(), (threading.main_thread(), threading.current_thread())
    return [
        thread.name
        for thread in threading.enumerate()
        if not thread.daemon and thread not in own
        if not _is_idle_executor(thread, frames.get(thread.ident or 0))
    ]


def _has_subprocess() -> bool:
    """Only a subprocess that has not ended counts, because the call lacks WEXITED."""
    try:
        os.waitid(os.P_ALL, 0, os.WSTOPPED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def exist() -> bool:
    """Whether the end of an idle child would lose work, or leave files behind. Prometheus's
    multiprocess mode keeps files for each process that has ended."""
    if 'PROMETHEUS_MULTIPROC_DIR' in os.environ or _has_subprocess():
        return True
    return OUTBOX_THREAD in {t.name for t in threading.enumerate()} or bool(_list_working_threads())


def await_threads(is_late: Callable[[], bool]) -> None:
    """If threads remain, an alarm ends Python's own wait for them, so that the exit hooks run."""
    time.sleep(CHECK_S)  # so that an executor's thread with new work no longer looks idle
    while (names := _list_working_threads()) and not is_late():
        time.sleep(CHECK_S)
    if names:
        LOG.warning(
            'WORKER-THREAD-UNFINISHED a child process ends while the thread %s is still running: '
            'let the job wait for long work, and make an endless thread a daemon',
            ', '.join(names),
        )
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.alarm(EXIT_WAIT_S)
        atexit.register(signal.alarm, 0)
