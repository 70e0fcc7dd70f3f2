# SPDX-License-Identifier: Apache-2.0
"""declare_exchange.py URL: the option that Bus.worker() has gained in 0.14. Prints an event that has passed the new exchange."""
import asyncio
import sys

import celadon.aio


async def main(url):
    received = asyncio.Queue()
    async with celadon.aio.connect(url) as bus:
        async with bus.worker(received.put, queue='orders', exchange='shop', keys=['order.*'], declare_exchange=True):
            await bus.publish('order.paid', {'order': 17}, exchange='shop')
            event = await received.get()
    print(event.routing_key, event.payload)


asyncio.run(main(sys.argv[1]))
