# SPDX-License-Identifier: Apache-2.0
"""Notices the transactions of Django that an attempt has broken or left open.

Design notes. A suspended generator can keep an atomic() open, and an error's traceback keeps that
generator. The thread would never commit again. The generator must also end in its own thread,
because atomic() ends the transaction of whichever thread frees the generator."""
from __future__ import annotations

import contextlib
import gc
import inspect
import sys
import traceback
from collections.abc import Iterator
from typing import TYPE_CHECKING, Optional

if TYPE_CHECKING:
    from django.db.backends.base.base import BaseDatabaseWrapper
    from django.db.utils import ConnectionHandler

PQTRANS_INERROR = 3  # libpq's status of an aborted transaction
ASYNC_CODE = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


def list_used_connections() -> list[BaseDatabaseWrapper]:
    """From Django 4.1 on, this omits the unused databases, which may lack their drivers."""
    options = {'initialized_only': True} if sys.modules['django'].VERSION >= (4, 1) else {}
    connections: ConnectionHandler = sys.modules['django.db'].connections
    return list(connections.all(**options))


def _list_open() -> list[BaseDatabaseWrapper]:
    return [connection for connection in list_used_connections() if connection.in_atomic_block]


def list_causes(error: Optional[BaseException]) -> list[BaseException]:
    """The error itself is the first."""
    causes: dict[int, BaseException] = {}
    while error is not None and id(error) not in causes:
        causes[id(error)] = error
        error = error.__cause__ or error.__context__
    return list(causes.values())


def end_abandoned_generators(error: Optional[BaseException]) -> None:
    """Clear the error's frames only if a block is open, because error reports then lack the local
    variables. Coroutines are left out, because clear() would end them before Python 3.13."""
    if not _list_open():
        return
    for cause in list_causes(error):
        for frame, _ in traceback.walk_tb(cause.__traceback__):
            if not frame.f_code.co_flags & ASYNC_CODE:
                with contextlib.suppress(RuntimeError):  # the frame is running
                    frame.clear()
    gc.collect()


def end_open_blocks(error: Optional[BaseException]) -> None:
    """For a thread that only this attempt uses. Without `error`, the rollback fails the attempt."""
    if not _list_open():
        return
    end_abandoned_generators(error)
    connections: ConnectionHandler = sys.modules['django.db'].connections
    for connection in _list_open():
        del connections[connection.alias]
        with contextlib.suppress(sys.modules['django.db'].Error):
            connection.close()
    if error is None:
        raise RuntimeError(
            'the handler has returned inside atomic(), so its transaction was rolled back: finish '
            'each generator that has a transaction'
        )


@contextlib.contextmanager
def ending_open_blocks() -> Iterator[None]:
    try:
        yield
    except BaseException as error:
        end_open_blocks(error)
        raise
    end_open_blocks(None)


def _will_roll_back(connection: BaseDatabaseWrapper) -> bool:
    """Django notes only the errors of its own writes. After a failed read or a raw cursor's error,
    PostgreSQL turns the COMMIT into a rollback."""
    info = getattr(connection.connection, 'info', None)  # of psycopg 2 and 3
    return connection.needs_rollback or getattr(info, 'transaction_status', None) == PQTRANS_INERROR


@contextlib.contextmanager
def check_rollback(event: object) -> Iterator[None]:
    """The innermost scope of `around`. Django's atomic() would roll back without an error."""
    yield
    for connection in _list_open():
        if _will_roll_back(connection):
            raise RuntimeError(
                f'Django will roll back the transaction of database {connection.alias!r}, although '
                'the handler has returned. Catch a database error outside an inner '
                '`with transaction.atomic():`, and do not close the connection in the handler'
            )
