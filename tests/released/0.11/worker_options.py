# SPDX-License-Identifier: Apache-2.0
"""worker_options.py URL: the options of Bus.worker() in 0.11 and 0.12. Prints the attempts, the dead letters and the counters."""
import asyncio
import sys

import celadon
import celadon.aio


async def run_queue_worker(bus):
    async def handle(message):
        attempts.append((message.payload, message.routing_key, message.attempt))
        if message.payload == 'rejected':
            raise celadon.aio.Reject('no such order')
        if message.payload == 'hanging':
            await asyncio.Event().wait()

    attempts, dead = [], asyncio.Queue()
    async with bus.worker(handle, queue='orders', declare=True, quorum=True, exchange='amq.topic', keys=['order.*'], concurrency=2, timeout=1,
                          retry_queue=True, failure_pause=0, max_attempts=2) as worker:
        for kind in 'good', 'rejected', 'hanging':
            await bus.publish(f'order.{kind}', kind, exchange='amq.topic')
        while worker.stats().dead_lettered < 2:
            await asyncio.sleep(0.02)
    stats = worker.stats()
    print(*sorted(attempts), sep='\n')
    print(stats.running, stats.stalled, stats.handled, stats.retried, stats.dead_lettered)

    async with bus.worker(dead.put, queue='orders.dead', declare=False, concurrency=1):
        rejected, hanging = await dead.get(), await dead.get()
    print(rejected.payload, rejected.headers['x-celadon-error'], hanging.payload, sep=', ')


async def run_pool_worker(bus):
    def handle(event):
        celadon.wait(received.put((event.event_type, event.payload, event.context, event.publisher_id, event.priority, event.attempt)))

    received = asyncio.Queue()
    async with bus.worker(handle, 'shop', pool='audit', topics=['events'], serializer=None, retry_queue=False):
        await bus.notifier('shop.host-1', topics=['events']).info({'user': 'ada'}, 'order.paid', {'order': 17})
        print(*await received.get())


async def main(url):
    async with celadon.aio.connect(url, exchange='shop', concurrency=10) as bus:
        await run_queue_worker(bus)
        await run_pool_worker(bus)
        try:
            async with bus.worker(print, queue='missing', declare=False):
                print('a missing queue is declared')
        except celadon.aio.MessagingException:
            print('a missing queue fails the start')


asyncio.run(main(sys.argv[1]))
