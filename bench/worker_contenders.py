# SPDX-License-Identifier: Apache-2.0
"""The contenders of bench/workers: `worker_contenders.py NAME URL CONCURRENCY LEDGER`.

Each contender parses the event, and acknowledges the event after its handler. The handler sets the event's byte in the file LEDGER, which
all processes of a contender map."""
import asyncio
import json
import mmap
import sys
from typing import Any

QUEUE = 'orders'


class Ledger:
    def __init__(self, path: str) -> None:
        with open(path, 'r+b') as file:
            self._booked = mmap.mmap(file.fileno(), 0)

    def book(self, order: dict[str, Any]) -> None:
        if order['bad']:
            raise KeyError('currency')
        self._booked[order['number']] = 1


async def run_celadon(url: str, concurrency: int, ledger: Ledger) -> None:
    import celadon.aio

    async def handle(event: Any) -> None:
        ledger.book(event.payload)

    async with celadon.aio.connect(url) as bus, bus.worker(handle, queue=QUEUE, concurrency=concurrency):
        await celadon.aio.stopped()


async def run_aio_pika(url: str, concurrency: int, ledger: Ledger) -> None:
    import aio_pika

    async def handle(message: Any) -> None:
        try:  # message.process() does the same, with more CPU time
            ledger.book(json.loads(message.body))
        except KeyError:
            await message.reject()
            raise
        await message.ack()

    async with await aio_pika.connect_robust(url) as connection:
        channel = await connection.channel()
        await channel.set_qos(prefetch_count=concurrency)
        queue = await channel.get_queue(QUEUE)
        await queue.consume(handle)
        await asyncio.Future()


def run_celery(url: str, concurrency: int, ledger: Ledger) -> None:
    import celery

    app = celery.Celery(broker=url)
    app.conf.update(task_default_queue=QUEUE, task_acks_late=True, task_ignore_result=True, worker_enable_remote_control=False)

    @app.task(name='book')
    def book(order: dict[str, Any]) -> None:
        ledger.book(order)

    app.worker_main(['--quiet', 'worker', f'--concurrency={concurrency}', '--without-gossip', '--without-mingle', '--without-heartbeat'])


def main(name: str, url: str, concurrency: str, ledger: str) -> None:
    arguments = url, int(concurrency), Ledger(ledger)
    if name == 'celery':
        run_celery(*arguments)
    else:
        asyncio.run({'celadon': run_celadon, 'aio-pika': run_aio_pika}[name](*arguments))


if __name__ == '__main__':
    main(*sys.argv[1:])
