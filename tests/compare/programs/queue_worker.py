# SPDX-License-Identifier: Apache-2.0
"""queue_worker.py URL [TEXT]: bus.worker() on the queue `orders`. Each attempt takes 5 ms, and fails for an event with this text."""

import asyncio
import logging
import sys

import celadon.aio


async def main(url, failing_text=None):
    async def handle(event):
        print('begin', event.message_id, flush=True)
        await asyncio.sleep(0.005)
        if event.payload['payload']['text'] == failing_text:
            print('failed', event.message_id, flush=True)
            raise ConnectionError('the provider is down')
        print('done', event.message_id, flush=True)

    stopped = asyncio.ensure_future(celadon.aio.stopped())
    async with celadon.aio.connect(url) as bus, bus.worker(handle, queue='orders'):
        print('ready', flush=True)
        await stopped


logging.basicConfig()
asyncio.run(main(*sys.argv[1:]))
