# SPDX-License-Identifier: Apache-2.0
"""bus_pool_worker.py URL: a worker with a process pool.

The event "hang" runs in a forked child, prints the child's process id, and never ends. The event "fill" causes a checkpoint."""

import asyncio
import concurrent.futures
import multiprocessing
import os
import signal
import sys
from typing import Any

import celadon.aio


def job() -> None:
    print(os.getpid(), flush=True)
    signal.pause()


async def main(url: str) -> None:
    pool = concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context('fork'))

    async def handle(event: Any) -> None:
        if event.payload == 'fill':
            await bus.publish('jobs', 'x' * 5_000_000)
        elif event.payload == 'hang':
            await asyncio.get_running_loop().run_in_executor(pool, job)

    async with celadon.aio.connect(url) as bus, bus.worker(handle, queue='jobs'):
        print('ready', flush=True)
        await celadon.aio.stopped()


asyncio.run(main(sys.argv[1]))
