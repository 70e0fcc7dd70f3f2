# SPDX-License-Identifier: Apache-2.0
"""After a database error, tasks wait for the default database before their start.

Design notes. A task has one attempt by default, so an outage would turn the whole backlog into dead
letters. Each thread has its own connection, which may date from before the outage. So each thread
connects again after each error."""
from __future__ import annotations

import logging
import threading
import time
from typing import Optional

from django import db
from django.core.exceptions import ImproperlyConfigured

from celadon._aio import stopping
from celadon._common.masking import describe_error
from celadon._django.postponing import log_each_minute

WAIT_S_MAX = 60  # the wait counts toward the task's timeout
PROBE_INTERVAL_S = 1

_last_error: Optional[object] = None  # a new object for each error
_thread = threading.local()  # `checked` is the value of _last_error at the thread's last good probe


def note_failure(error: BaseException) -> None:
    """Call this in the failed task's thread. The task may have wrapped the database's error."""
    global _last_error
    if isinstance(error, (db.OperationalError, db.InterfaceError)) or db.connection.errors_occurred:
        _last_error = object()


def _probe() -> Optional[str]:
    """Returns the reason why the database is unavailable."""
    try:
        db.connection.close()
        db.connection.ensure_connection()
        return None if db.connection.is_usable() else 'the pool has a broken connection'
    except ImproperlyConfigured:  # the project has no default database
        return None
    except db.Error as error:
        return ' '.join(describe_error(error).split())


def wait_until_available(event: stopping.Stoppable) -> bool:
    """False: the wait has reached its limit or the task's timeout. A stop raises Stopping."""
    last_error = _last_error
    if last_error is getattr(_thread, 'checked', None):
        return True
    deadline = time.monotonic() + WAIT_S_MAX
    while True:
        problem = _probe()
        if stopping.reason_of(event) == stopping.STOP:
            event.raise_if_stopping()
        if stopping.reason_of(event) or time.monotonic() > deadline:
            return False
        if problem is None:
            _thread.checked = last_error
            return True
        log_each_minute(
            logging.WARNING,
            'WORKER-DATABASE-DOWN tasks wait for the default database before their start: %s',
            problem,
        )
        time.sleep(PROBE_INTERVAL_S)
