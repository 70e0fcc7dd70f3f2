# SPDX-License-Identifier: Apache-2.0
"""The work of bench/task-rates, which is the same function for each contender. `send()` publishes one job."""
import os
from collections.abc import Callable
from typing import Any

import django
from django.conf import settings
from django.db import close_old_connections, connection

CPU_STEPS = 500_000
send: Callable[[str, list[object]], object]


def work(load: str, rows: list[object]) -> None:
    if load == 'insert':
        with connection.cursor() as cursor:
            cursor.execute('INSERT INTO orders DEFAULT VALUES')
    elif load == 'cpu':
        sum(number * number for number in range(CPU_STEPS))
    os.write(LEDGER, b'.')


def handle(event: Any) -> None:
    work(*event.payload)


def publish(load: str, rows: list[object]) -> None:
    import celadon

    celadon.publish(os.environ['CELADON_URL'], 'jobs', [load, rows])


def define_celery_task() -> Any:
    import celery

    application = celery.Celery()
    application.config_from_object(settings.CELERY)
    return application.task(work)


def define_actor() -> Any:
    import dramatiq
    from dramatiq.brokers.rabbitmq import RabbitmqBroker

    class Connections(dramatiq.Middleware):
        """Django's rule for a request, which Celadon and Celery also follow."""

        def before_process_message(self, *arguments: object, **keywords: object) -> None:
            close_old_connections()

        after_process_message = before_process_message

    django.setup()
    broker = RabbitmqBroker(url=settings.DRAMATIQ, confirm_delivery=True)
    broker.add_middleware(Connections())
    dramatiq.set_broker(broker)
    return dramatiq.actor(work, queue_name='jobs')


LEDGER = os.open(settings.LEDGER, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
if hasattr(settings, 'CELERY'):
    celery_task = define_celery_task()
    app, send = celery_task.app, celery_task.delay
elif hasattr(settings, 'DRAMATIQ'):
    send = define_actor().send
elif hasattr(settings, 'TASKS'):
    from django_tasks import task

    work = task(work, queue_name='jobs')
    send = work.enqueue  # type: ignore[attr-defined]
else:
    send = publish
