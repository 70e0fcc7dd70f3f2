# SPDX-License-Identifier: Apache-2.0
"""service.py URL: celadon.aio.Service of 0.13. Prints the events and the health, with a stop by SIGTERM and a stop by a cancellation."""
import asyncio
import signal
import sys

import celadon.aio


def print_health(service):
    health = service.health()
    print(bool(health), health.ready, health.live, bool(health.reason))


async def run_service(bus, **options):
    received = asyncio.Queue()
    service = celadon.aio.Service(bus.worker(received.put, queue='orders'), bus.worker(received.put, queue='mails'))
    print_health(service)
    task = asyncio.create_task(service.run(**options))
    while not service.health():
        await asyncio.sleep(0.02)
    print_health(service)

    for queue in 'orders', 'mails':
        await bus.publish(queue, {'queue': queue})
        print((await received.get()).payload)

    if options.get('signals', True):
        signal.raise_signal(signal.SIGTERM)
    else:
        task.cancel()
    await asyncio.wait([task])
    print('cancelled' if task.cancelled() else task.result())
    print_health(service)


async def main(url):
    async with celadon.aio.connect(url) as bus:
        await run_service(bus, signals=False)
        await run_service(bus)
        try:
            await celadon.aio.Service(bus.worker(print, queue='missing', declare=False)).run(signals=False)
        except celadon.aio.MessagingException:
            print('a missing queue fails the start')


asyncio.run(main(sys.argv[1]))
