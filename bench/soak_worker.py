# SPDX-License-Identifier: Apache-2.0
"""The Python process of `bench/soak --minutes`: `soak_worker.py URL LEDGER`. One worker has an `async` handler, and one a `def` handler."""
import asyncio
import sys
import time
from typing import Any

ASYNC_QUEUE, DEF_QUEUE = 'async', 'def'
GOOD, FLAKY, INVALID = 'good', 'flaky', 'invalid'
FLAKY_S = 3  # a flaky event fails until it has this age
OK, UNPROCESSABLE_ENTITY, INTERNAL_SERVER_ERROR = 200, 422, 500


def book(event: dict[str, Any], ledger: str) -> int:
    """The work of the handlers and of the API. A success appends the event's number and delay to the file `ledger`."""
    delay_s = time.monotonic() - event['sent_at']
    if event['kind'] == INVALID:
        return UNPROCESSABLE_ENTITY
    if event['kind'] == FLAKY and delay_s < FLAKY_S:
        return INTERNAL_SERVER_ERROR
    with open(ledger, 'a', encoding='ascii') as file:
        file.write(f'{event["number"]} {delay_s:.6f}\n')
    return OK


async def main(url: str, ledger: str) -> None:
    import celadon.aio

    def handle(event: Any) -> None:
        status = book(event.payload, ledger)
        if status == UNPROCESSABLE_ENTITY:
            raise celadon.aio.Reject('planned rejection')
        if status != OK:
            raise ConnectionError('planned failure')

    async def handle_in_loop(event: Any) -> None:
        handle(event)

    async with celadon.aio.connect(url) as bus, bus.worker(handle_in_loop, queue=ASYNC_QUEUE), bus.worker(handle, queue=DEF_QUEUE):
        print('ready', flush=True)
        await celadon.aio.stopped()


if __name__ == '__main__':
    asyncio.run(main(*sys.argv[1:]))
