# SPDX-License-Identifier: Apache-2.0
"""job_worker.py URL FOLDER: a worker with long jobs on the queue `orders`. An event's id begins with its kind.

A `long` event runs until FOLDER has a file with the event's id. `failing` and `rejected` events succeed only when FOLDER has the file `repaired`.
Standard error gets `begin ID` for each attempt, and `done ID ROUTING_KEY PRIORITY ATTEMPT` for each success."""

import asyncio
import logging
import os
import sys

import celadon.aio


async def handle(event):
    name, is_broken = event.message_id, not os.path.exists('repaired')
    sys.stderr.write(f'begin {name}\n')
    while name.startswith('long') and not os.path.exists(name):
        await asyncio.sleep(0.05)
    if is_broken and name.startswith('rejected'):
        raise celadon.aio.Reject('hopeless')
    if is_broken and name.startswith('failing'):
        raise OSError('planned failure')
    sys.stderr.write(f'done {name} {event.routing_key} {event.priority} {event.attempt}\n')


async def main(url, folder):
    os.chdir(folder)
    stopped = asyncio.ensure_future(celadon.aio.stopped())
    async with celadon.aio.connect(url) as bus, bus.worker(handle, queue='orders', quorum=True, exchange='amq.topic', keys=['#'], timeout=3600):
        await stopped


if __name__ == '__main__':
    logging.basicConfig()
    asyncio.run(main(*sys.argv[1:]))
