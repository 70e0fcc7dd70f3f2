# SPDX-License-Identifier: Apache-2.0
"""publish.py URL: each option of celadon.publish() and Bus.publish() in 0.11 and 0.12. Prints the messages that a worker receives."""
import asyncio
import functools
import sys

import celadon
import celadon.aio


async def publish_each_kind(publish, received):
    await publish('orders', {'order': 17})
    message = await received.get()
    print(message.payload, message.routing_key, message.content_type, message.correlation_id, len(message.message_id))

    await publish('orders', 'text', timeout=None)
    print((await received.get()).body)

    await publish('order.paid', payload=b'\xff17', exchange='amq.topic', headers={'tenant': 'acme', 'items': [1, 2]}, message_id='m-1',
                  content_type='text/csv', correlation_id='c-1', timeout=60)
    message = await received.get()
    print(message.body, message.routing_key, message.headers['tenant'], message.headers['items'], message.message_id, message.content_type,
          message.correlation_id)

    for queue, payload in ('missing', {}), ('orders', object()):
        try:
            await publish(queue, payload)
        except (celadon.aio.MessageDeliveryFailure, TypeError) as error:
            print(type(error).__name__)


async def main(url):
    received = asyncio.Queue()
    async with celadon.aio.connect(url) as bus, bus.worker(received.put, queue='orders', exchange='amq.topic', keys=['order.*']):
        await publish_each_kind(bus.publish, received)
        await publish_each_kind(functools.partial(asyncio.to_thread, celadon.publish, url), received)


asyncio.run(main(sys.argv[1]))
