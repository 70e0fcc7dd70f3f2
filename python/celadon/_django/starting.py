# SPDX-License-Identifier: Apache-2.0
"""Imports a project's tasks, and makes the workers of its queues."""
from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from django import db
from django.apps import apps
from django.core import management
from django.core.exceptions import ImproperlyConfigured
from django.utils import module_loading

from celadon._django.options import Queue
from celadon._django.running import Handler
from celadon._worker.worker import Worker, set_options


def load_tasks() -> None:
    """Call this in a thread, because Django refuses queries in an event loop."""
    if not apps.ready:
        raise ImproperlyConfigured(
            "Django is not set up: set DJANGO_SETTINGS_MODULE to the project's settings, such as "
            'shop.settings'
        )
    try:
        module_loading.autodiscover_modules('tasks')
        management.call_command('check')  # also imports the URLconf, and so the tasks of the views
    except management.base.SystemCheckError as error:
        raise ImproperlyConfigured(str(error).rstrip()) from None
    finally:
        db.connections.close_all()


def _make_worker(bus: Any, backend: Any, queue: Queue) -> Worker:
    policy = queue.policy
    worker: Worker = bus.worker(
        Handler(bus, backend, queue),
        queue=queue.broker_name,
        declare=queue.declare,
        quorum=queue.quorum,
        concurrency=queue.concurrency,
        prefetch=queue.prefetch,
        timeout=policy.timeout,
        retry_queue=policy.retry_queue,
        max_attempts=policy.max_attempts,
        backoff=policy.backoff,
    )
    set_options(worker, limits_retry=policy.limits_retry, needs_delays=policy.needs_delays)
    return worker


def make_workers(bus: Any, queues: list[tuple[Any, Queue]], names: Sequence[str]) -> list[Worker]:
    """`queues` has each queue with its backend. Without `names`, every queue gets a worker."""
    known = sorted({queue.name for _, queue in queues})
    if not known:
        raise ImproperlyConfigured("the setting TASKS has no BACKEND 'celadon.django.Backend'")
    for name in names:
        if name not in known:
            raise ImproperlyConfigured(
                f'no celadon.django.Backend in TASKS has the queue {name!r}. The queues are '
                f'{", ".join(known)}'
            )
    return [
        _make_worker(bus, backend, queue)
        for backend, queue in queues
        if not names or queue.name in names
    ]
