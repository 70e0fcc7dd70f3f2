# SPDX-License-Identifier: Apache-2.0
"""The workers. The commands of Celadon and Dramatiq import this module, so the settings are JSON in the variable CELADON_BENCH_WORKER.

Each worker parses the event, acknowledges the event after its handler, and keeps a failed event."""
import asyncio
import json
import logging
import os
import types
from typing import Any

from comparison.ledger import Ledger

SETTINGS = types.SimpleNamespace(**json.loads(os.environ['CELADON_BENCH_WORKER']))
LEDGER = Ledger(SETTINGS.ledger)
BACKOFF_S_MIN, BACKOFF_S_MAX = 1, 30  # as in Celadon's worker


def book(event: dict[str, Any]) -> None:
    LEDGER.handle_in_thread(event)


async def handle_in_loop(event: Any) -> None:
    await LEDGER.handle_in_loop(event.payload)


def handle_in_thread(event: Any) -> None:
    LEDGER.handle_in_thread(event.payload)


async def run_celadon() -> None:
    import celadon.aio

    handle = handle_in_loop if SETTINGS.name == 'worker-async' else handle_in_thread
    query = f'?rabbit_qos_prefetch_count={SETTINGS.prefetch}' if SETTINGS.prefetch else ''
    async with celadon.aio.connect(SETTINGS.url + query) as bus:
        async with bus.worker(handle, queue=SETTINGS.queue, concurrency=SETTINGS.handlers):
            await celadon.aio.stopped()


async def run_aio_pika() -> None:
    import aio_pika

    slots = asyncio.Semaphore(SETTINGS.handlers)

    async def handle(message: Any) -> None:
        try:  # message.process() needs more CPU time
            async with slots:
                await LEDGER.handle_in_loop(json.loads(message.body))
        except Exception as error:
            logging.error('the event has failed: %r', error, exc_info=SETTINGS.adds_retries)
            await message.reject()
        else:
            await message.ack()

    async with await aio_pika.connect_robust(SETTINGS.url) as connection:
        channel = await connection.channel()
        if SETTINGS.prefetch:
            await channel.set_qos(prefetch_count=SETTINGS.prefetch)
        await (await channel.get_queue(SETTINGS.queue)).consume(handle)
        await asyncio.Future()


async def run_faststream() -> None:
    from faststream import AckPolicy, FastStream
    from faststream.rabbit import Channel, RabbitBroker, RabbitQueue

    slots = asyncio.Semaphore(SETTINGS.handlers)
    broker = RabbitBroker(SETTINGS.url, default_channel=Channel(prefetch_count=SETTINGS.prefetch), logger=logging.getLogger('worker'))

    @broker.subscriber(RabbitQueue(SETTINGS.queue, declare=False), ack_policy=AckPolicy.REJECT_ON_ERROR)
    async def handle(event: dict) -> None:
        async with slots:
            await LEDGER.handle_in_loop(event)

    await FastStream(broker).run()


async def run_repid() -> None:
    """Repid's limit of tasks is its prefetch count."""
    import repid

    slots = asyncio.Semaphore(SETTINGS.handlers)
    application, router = repid.Repid(), repid.Router()
    application.servers.register_server('default', repid.AmqpServer(SETTINGS.url), is_default=True)

    @router.actor(channel=SETTINGS.queue, name='book')
    async def handle(number: int, failures: int, seconds: float, data: dict) -> None:
        async with slots:
            await LEDGER.handle_in_loop({'number': number, 'failures': failures, 'seconds': seconds})

    application.include_router(router)
    async with application.servers.default.connection():
        await application.run_worker(**({'tasks_limit': SETTINGS.prefetch} if SETTINGS.prefetch else {}))


def make_mq_bridge_route(**route: Any) -> Any:
    import mq_bridge

    source = {'url': SETTINGS.url, 'queue': SETTINGS.queue, 'prefetch_count': SETTINGS.prefetch}
    return mq_bridge.Route.from_config({'input': {'amqp': source}, **route})


def run_mq_bridge() -> None:
    concurrency = SETTINGS.handlers if SETTINGS.prefetch else None  # without a prefetch count, all settings are the defaults
    target = {'url': f'http://127.0.0.1:{SETTINGS.api_port}/events', 'batch_concurrency': concurrency}
    make_mq_bridge_route(output={'http': target}).run()


def run_mq_bridge_handler() -> None:
    make_mq_bridge_route().with_handler(lambda message: book(message.json())).run()


def set_up_dramatiq() -> None:
    """The queues get the virtual host's default type."""
    import dramatiq
    from dramatiq.brokers.rabbitmq import RabbitmqBroker

    dramatiq.set_broker(RabbitmqBroker(url=SETTINGS.url, confirm_delivery=True))
    dramatiq.actor(book, queue_name=SETTINGS.queue, max_retries=None, min_backoff=1000 * BACKOFF_S_MIN, max_backoff=1000 * BACKOFF_S_MAX)
    logging.disable(logging.INFO)


def make_celery() -> Any:
    import celery

    app = celery.Celery(broker=SETTINGS.url)
    app.conf.update(task_default_queue=SETTINGS.queue, task_acks_late=True, task_reject_on_worker_lost=True, broker_transport_options={'confirm_publish': True},
                    task_ignore_result=True, worker_enable_remote_control=False)
    if SETTINGS.is_quorum:
        app.conf.update(task_default_queue_type='quorum', task_default_exchange_type='topic')
    if SETTINGS.prefetch:
        app.conf.worker_prefetch_multiplier = SETTINGS.prefetch // SETTINGS.handlers
    app.task(book, name='book', autoretry_for=(Exception,), retry_backoff=BACKOFF_S_MIN, retry_backoff_max=BACKOFF_S_MAX, max_retries=None)
    return app


def run_celery() -> None:
    make_celery().worker_main(['--quiet', 'worker', f'--concurrency={SETTINGS.handlers}', '--without-gossip', '--without-mingle', '--without-heartbeat'])


BLOCKING = {'Celery': run_celery, 'mq-bridge': run_mq_bridge, 'mq-bridge-handler': run_mq_bridge_handler}

if __name__ == '__main__':
    if SETTINGS.name in BLOCKING:
        BLOCKING[SETTINGS.name]()
    else:
        logging.basicConfig(level=logging.WARNING)
        asyncio.run({'aio-pika': run_aio_pika, 'FastStream': run_faststream, 'Repid': run_repid}.get(SETTINGS.name, run_celadon)())
