# SPDX-License-Identifier: Apache-2.0
"""The handlers of bench/worker-command, and the same worker as a program: `python3 empty_worker.py HANDLER QUEUE`."""
import asyncio
import os
import sys

import celadon.aio


async def handle_in_loop(event: object) -> None:
    pass


def handle_in_thread(event: object) -> None:
    pass


async def main(handler: str, queue: str) -> None:
    async with celadon.aio.connect(os.environ['CELADON_URL']) as bus, bus.worker(globals()[handler], queue=queue):
        await celadon.aio.stopped()


if __name__ == '__main__':
    asyncio.run(main(*sys.argv[1:]))
