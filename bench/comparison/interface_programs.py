# SPDX-License-Identifier: Apache-2.0
"""One contender of bench/interfaces: `interface_programs.py NAME URL EVENTS PAYLOAD-FILE` prints its events per second, and its CPU µs per event."""
import asyncio
import json
import sys
import threading
import time
import urllib.parse
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

QUEUE, IN_FLIGHT = 'events', 64
NAME, URL, EVENTS, PAYLOAD = sys.argv[1], sys.argv[2], int(sys.argv[3]), json.loads(Path(sys.argv[4]).read_bytes())


class Meter:
    """Counts events in any thread. The first tenth of the events is not measured."""

    def __init__(self) -> None:
        self._count, self._lock = 0, threading.Lock()

    def add(self, payload: Any = PAYLOAD) -> None:
        assert payload['message_id']
        with self._lock:
            self._count += 1
            if self._count == EVENTS // 10:
                self._began = time.monotonic(), time.process_time()
            elif self._count == EVENTS:
                measured = EVENTS - EVENTS // 10
                print(measured / (time.monotonic() - self._began[0]), (time.process_time() - self._began[1]) * 1e6 / measured, flush=True)


METER = Meter()


def publish_serially(publish: Callable[[], object]) -> None:
    for _ in range(EVENTS):
        publish()
        METER.add()


async def publish_concurrently(publish: Callable[[], Awaitable[object]]) -> None:
    numbers = iter(range(EVENTS))

    async def publish_in_turn() -> None:
        for _ in numbers:
            await publish()
            METER.add()

    await asyncio.gather(*(publish_in_turn() for _ in range(IN_FLIGHT)))


def celadon_publish() -> None:
    import celadon

    publish_serially(lambda: celadon.publish(URL, QUEUE, PAYLOAD))


def amqp_publish() -> None:
    import amqp

    url = urllib.parse.urlsplit(URL)
    with amqp.Connection(f'{url.hostname}:{url.port}', url.username, url.password, virtual_host=url.path[1:], confirm_publish=True) as connection:
        channel = connection.channel()
        publish_serially(lambda: channel.basic_publish(amqp.Message(json.dumps(PAYLOAD), delivery_mode=2), routing_key=QUEUE, mandatory=True))


def pika_publish() -> None:
    import pika

    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        channel, properties = connection.channel(), pika.BasicProperties(delivery_mode=2)
        channel.confirm_delivery()
        publish_serially(lambda: channel.basic_publish('', QUEUE, json.dumps(PAYLOAD), properties, mandatory=True))


async def bus_publish() -> None:
    import celadon.aio

    async with celadon.aio.connect(URL) as bus:
        await publish_concurrently(lambda: bus.publish(QUEUE, PAYLOAD, declare=True))


async def bus_notify() -> None:
    import celadon.aio

    async with celadon.aio.connect(URL) as bus:
        notifier = bus.notifier('bench')
        await publish_concurrently(lambda: notifier.info({}, 'order.paid', PAYLOAD))


async def aio_pika_publish() -> None:
    import aio_pika

    async with await aio_pika.connect_robust(URL) as connection:
        exchange = (await connection.channel()).default_exchange
        await publish_concurrently(lambda: exchange.publish(aio_pika.Message(json.dumps(PAYLOAD).encode(), delivery_mode=2), QUEUE))


async def run_worker(**source: Any) -> None:
    import celadon.aio

    async def handle(event: Any) -> None:
        METER.add(event.payload)

    async with celadon.aio.connect(URL) as bus, bus.worker(handle, **source):
        await celadon.aio.stopped()


async def listen() -> None:
    import celadon.aio

    async with celadon.aio.connect(URL) as bus, bus.notifications(pool=QUEUE) as events:
        async for event in events:
            with event.process():
                METER.add(event.payload)


async def aio_pika_listen() -> None:
    import aio_pika

    async def handle(message: Any) -> None:
        METER.add(json.loads(json.loads(message.body)['oslo.message'])['payload'])
        await message.ack()

    async with await aio_pika.connect_robust(URL) as connection:
        await (await (await connection.channel()).get_queue(QUEUE)).consume(handle)
        await asyncio.Future()


def mq_bridge_consume() -> None:
    import mq_bridge

    route = mq_bridge.Route.from_config({'input': {'amqp': {'url': URL, 'queue': QUEUE}}})
    route.with_handler(lambda message: METER.add(message.json())).run()


def litequeue_consume() -> None:
    """Fills its own file first."""
    from litequeue import LiteQueue

    queue = LiteQueue(URL.removeprefix('bus://'))
    for _ in range(EVENTS):
        queue.put(json.dumps(PAYLOAD))
    while message := queue.pop():
        METER.add(json.loads(message.data))
        queue.done(message.message_id)


PROGRAMS: dict[str, Callable[[], Any]] = {
    'publish': celadon_publish,
    'amqp-publish': amqp_publish,
    'pika-publish': pika_publish,
    'bus-publish': bus_publish,
    'bus-notify': bus_notify,
    'aio-pika-publish': aio_pika_publish,
    'queue-worker': lambda: run_worker(queue=QUEUE),
    'pool-worker': lambda: run_worker(pool=QUEUE),
    'listener': listen,
    'aio-pika-pool': aio_pika_listen,
    'mq-bridge': mq_bridge_consume,
    'litequeue': litequeue_consume,
}

if __name__ == '__main__':
    if asyncio.iscoroutine(work := PROGRAMS[NAME]()):
        asyncio.run(work)
