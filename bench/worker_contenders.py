# SPDX-License-Identifier: Apache-2.0
"""The contenders of bench/workers: `worker_contenders.py NAME URL CONCURRENCY LEDGER`.

Each contender parses the event, acknowledges the event after its handler, and keeps a failed event. The handler increments a good event's
byte in the file LEDGER, which all processes of a contender map."""
import asyncio
import json
import logging
import mmap
import sys
from typing import Any

QUEUE = 'orders'
WORKERS = 'async', 'def', 'async-prefetch', 'def-prefetch'
CELERY, AIO_PIKA = 'celery', 'aio-pika'
PREFETCH_PER_HANDLER = 64  # Celery's manual suggests this multiplier for short tasks


class Ledger:
    def __init__(self, path: str) -> None:
        with open(path, 'r+b') as file:
            self._booked = mmap.mmap(file.fileno(), 0)

    def book(self, order: dict[str, Any]) -> None:
        if order['bad']:
            raise KeyError('currency')
        self._booked[order['number']] += 1


async def run_celadon(name: str, url: str, concurrency: int, ledger: Ledger) -> None:
    import celadon.aio

    async def handle_in_loop(event: Any) -> None:
        ledger.book(event.payload)

    def handle_in_thread(event: Any) -> None:
        ledger.book(event.payload)

    handle = handle_in_loop if name.startswith('async') else handle_in_thread
    if name.endswith('prefetch'):
        url += f'?rabbit_qos_prefetch_count={PREFETCH_PER_HANDLER * concurrency}'
    async with celadon.aio.connect(url) as bus, bus.worker(handle, queue=QUEUE, concurrency=concurrency):
        await celadon.aio.stopped()


async def run_aio_pika(url: str, concurrency: int, ledger: Ledger) -> None:
    import aio_pika

    async def handle(message: Any) -> None:
        try:  # message.process() does the same, with more CPU time
            ledger.book(json.loads(message.body))
        except KeyError as error:
            logging.warning('event dead-lettered: %r', error)
            await message.reject()  # the queue has a dead-letter exchange
        else:
            await message.ack()

    async with await aio_pika.connect_robust(url) as connection:
        channel = await connection.channel()
        await channel.set_qos(prefetch_count=PREFETCH_PER_HANDLER * concurrency)
        queue = await channel.get_queue(QUEUE)
        await queue.consume(handle)
        await asyncio.Future()


def run_celery(url: str, concurrency: int, ledger: Ledger) -> None:
    import celery

    app = celery.Celery(broker=url)
    app.conf.update(task_default_queue=QUEUE, task_acks_late=True, task_ignore_result=True, worker_enable_remote_control=False,
                    worker_prefetch_multiplier=PREFETCH_PER_HANDLER)

    @app.task(name='book', autoretry_for=(Exception,), retry_backoff=True, max_retries=None)
    def book(order: dict[str, Any]) -> None:
        ledger.book(order)

    app.worker_main(['--quiet', 'worker', f'--concurrency={concurrency}', '--without-gossip', '--without-mingle', '--without-heartbeat'])


def main(name: str, url: str, concurrency: str, ledger: str) -> None:
    arguments = url, int(concurrency), Ledger(ledger)
    if name == CELERY:
        run_celery(*arguments)
    elif name == AIO_PIKA:
        asyncio.run(run_aio_pika(*arguments))
    else:
        asyncio.run(run_celadon(name, *arguments))


if __name__ == '__main__':
    main(*sys.argv[1:])
