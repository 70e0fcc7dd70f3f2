# SPDX-License-Identifier: Apache-2.0
"""around.py URL: the options that Bus.worker() has gained in 0.15. Prints the course of one attempt."""
import asyncio
import contextlib
import decimal
import sys

import celadon
import celadon.aio


async def main(url):
    ended = asyncio.Event()

    @contextlib.contextmanager
    def transaction(event):
        print('begin', event.payload)
        try:
            yield
        except celadon.Reject as rejection:
            print('rollback:', rejection)
            raise
        finally:
            ended.set()

    async def handle(event):
        raise celadon.Reject('too cheap')

    async with celadon.aio.connect(url) as bus, bus.worker(handle, queue='orders', prefetch=16, around=[transaction]):
        await bus.publish('orders', {'price': decimal.Decimal('0.10')})
        await ended.wait()


asyncio.run(main(sys.argv[1]))
