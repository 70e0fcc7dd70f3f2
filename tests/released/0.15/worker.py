# SPDX-License-Identifier: Apache-2.0
"""A worker to copy: add each new server of nova to an inventory, unless the inventory has that
server. worker.c is the same service in C.

    export CELADON_URL=rabbit://guest:guest@127.0.0.1/
    export API_URL=http://127.0.0.1:8080/servers POOL=inventory-events
    celadon worker worker:workers

It needs aiohttp. Give each service its own POOL, because the workers of one pool share its events.
Rejected events go to the queue POOL.dead."""
import functools
import os
import re
import socket
import sys
from collections.abc import AsyncIterator
from typing import Any

import aiohttp

import celadon.aio

CONCURRENCY = 4
REQUEST_S = 10


def read_variable(name: str) -> str:
    return os.environ.get(name) or sys.exit(f'{name} is not set: the worker needs API_URL and POOL')


API_URL, POOL = map(read_variable, ['API_URL', 'POOL'])


def check_status(response: aiohttp.ClientResponse, also_expected: int) -> None:
    if response.status in (400, 422):
        raise celadon.Reject(
            f'the API has rejected the {response.method} with HTTP {response.status}'
        )
    if response.status // 100 != 2 and response.status != also_expected:
        raise ConnectionError(f'the {response.method} has failed with HTTP {response.status}')


async def has_server(http: aiohttp.ClientSession, name: Any) -> bool:
    if not isinstance(name, str) or not re.fullmatch('[A-Za-z0-9-]{1,64}', name):
        # the name becomes a part of the URL
        raise celadon.Reject('a name must have 1 to 64 letters, digits or hyphens')
    async with http.get(f'{API_URL}/{name}', allow_redirects=False) as response:
        check_status(response, also_expected=404)
        return response.status != 404


# A return acknowledges the event, and Reject makes the event a dead letter. The worker retries
# after any other exception.
async def handle(event: celadon.aio.Event, http: aiohttp.ClientSession) -> None:
    if event.event_type != 'compute.instance.create.end':
        return
    name = event.payload.get('instance_id') if isinstance(event.payload, dict) else None
    if not await has_server(http, name):
        async with http.post(API_URL, json={'name': name}, allow_redirects=False) as response:
            # another handler has created the server since the GET
            check_status(response, also_expected=409)


class Inventory:
    """The RPC endpoint: other services can call each method without a leading underscore."""

    def __init__(self, http: aiohttp.ClientSession):
        self._http = http

    async def exists(self, ctxt: Any, name: Any = None) -> bool:
        try:
            return await has_server(self._http, name)
        except celadon.Reject as error:
            raise ValueError(str(error)) from None


async def workers(bus: celadon.aio.Bus) -> AsyncIterator[list[celadon.aio.Worker]]:
    # A stop ends the worker, then the RPC server, and finally the HTTP session that the handlers
    # need.
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=REQUEST_S)) as http:
        async with bus.server(
            'inventory',
            socket.gethostname(),
            [Inventory(http)],
            concurrency=CONCURRENCY,
            ack_late=True,
        ):
            # CONCURRENCY events that always fail stall this worker. If later events may overtake a
            # failed event, add retry_queue=True.
            # max_attempts=120 would dead-letter an event that has failed for about an hour, also
            # during an outage of the API.
            yield [
                bus.worker(
                    functools.partial(handle, http=http), 'nova', pool=POOL, concurrency=CONCURRENCY
                )
            ]
