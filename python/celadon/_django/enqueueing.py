# SPDX-License-Identifier: Apache-2.0
"""Publishes a task when its transaction commits.

Design notes. Libraries enqueue from the signals of save(), inside their caller's transaction. A
task that was published immediately would read the old row. Each mistake of the caller must raise
before the commit, or else the row would commit without its task."""
from __future__ import annotations

import asyncio
import functools
import os
import uuid
from collections.abc import Callable
from typing import Any

from django import db
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone

from celadon._aio import publisher
from celadon._common import checks, greenlets
from celadon._common.masking import HiddenText
from celadon._django import interface, message
from celadon._django.options import Queue

NO_URL = 'CELADON_URL is not set: set it to a URL such as rabbit://user:password@host/ or bus://'


def read_url() -> str:
    url = HiddenText(os.environ.get('CELADON_URL', ''))
    if not url:
        raise ImproperlyConfigured(NO_URL)
    try:
        checks.url(url)
    except ValueError as error:
        raise ImproperlyConfigured(f'CELADON_URL: {error}') from None
    return url


def _check_call(task: Any, args: Any, kwargs: Any) -> None:
    if asyncio._get_running_loop() and not greenlets.of_process():
        raise RuntimeError(
            f'enqueue() would block the event loop: write `await {task.name}.aenqueue(...)`'
        )
    if interface.find_task(task.module_path) is None:
        raise TypeError(
            f'no worker could find the task {task.module_path}: put @task above the function, as '
            'its outermost decorator, in a module that is not the main script'
        )
    if not interface.takes_arguments(task, args, kwargs):
        raise TypeError(
            f'the task {task.module_path} does not take these arguments: {len(args)} by position, '
            f'and {", ".join(kwargs) or "none"} by name'
        )


def _call_after_commit(function: Callable[[], None]) -> None:
    """With several databases, the last commit calls the function, unless any database has rolled
    back. Without autocommit, Django would never call a hook, so the call is immediate."""
    pending = {
        connection
        for connection in db.connections.all(initialized_only=True)
        if connection.in_atomic_block and connection.commit_on_exit
    }

    def on_commit(connection: Any) -> None:
        pending.discard(connection)
        if not pending:
            function()

    if not pending:
        function()
    for connection in pending:
        connection.on_commit(functools.partial(on_commit, connection))


def enqueue(backend: Any, queue: Queue, task: Any, args: Any, kwargs: Any) -> Any:
    """Returns the TaskResult."""
    _check_call(task, args, kwargs)
    url = read_url()
    run_after = task.run_after and task.run_after.astimezone()  # naive without USE_TZ
    checks.delay_ms('run_after', run_after or 0)
    result = interface.make_result(task, str(uuid.uuid4()), args, kwargs, timezone.now())
    body = message.encode(
        message.TaskMessage(
            task.module_path, result.args, result.kwargs, result.enqueued_at, run_after
        )
    )

    def publish() -> None:
        publisher.publish(
            url,
            queue.broker_name,
            body,
            message_id=result.id,
            content_type='application/json',
            delay=run_after,
            declare=queue.declare,
            quorum=queue.declare and queue.quorum,
        )
        # After a receiver's error, Django would drop the commit's later tasks.
        interface.signals.task_enqueued.send_robust(type(backend), task_result=result)

    _call_after_commit(publish)
    return result
