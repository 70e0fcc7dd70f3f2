# SPDX-License-Identifier: Apache-2.0
"""The Python worker of parts/worker_site.py, which describes the events: worker_probe.py URL FOLDER OPTIONS."""

import asyncio
import json
import logging
import os
import signal
import sys

import celadon.aio


def record(line):
    os.write(2, f'{line}\n'.encode())


async def handle(event):
    name = event.payload['name']
    kind = 'good' if os.path.exists('repaired') else name.partition('-')[0]
    if kind == 'rejected':
        raise celadon.aio.Reject('hopeless')
    record(f'attempt {name}')
    if kind == 'crashing':
        signal.raise_signal(signal.SIGKILL)
    await asyncio.sleep(86400 if kind == 'hanging' else event.payload.get('ms', 0) / 1000)
    if kind == 'failing' or (kind == 'flaky' and event.attempt == 1) or (os.path.exists('outage') and kind != 'ignored'):
        raise OSError('planned failure')
    record(f'handled {name}')


async def main(url, folder, options):
    os.chdir(folder)
    stopped = asyncio.ensure_future(celadon.aio.stopped())  # a test may send SIGTERM during the start
    async with celadon.aio.connect(url) as bus, bus.worker(handle, **json.loads(options)):
        await stopped


logging.basicConfig(level=logging.INFO)
asyncio.run(main(*sys.argv[1:]))
