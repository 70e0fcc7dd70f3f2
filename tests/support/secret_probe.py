# SPDX-License-Identifier: Apache-2.0
"""The Python program of test_secret_ledger.py: `secret_probe.py aio|driver URL...` or `secret_probe.py worker ERROR_TEXT...`."""

import asyncio
import logging
import os
import sys
from collections.abc import Awaitable

import celadon.aio


class Failures(logging.Handler):
    """Counts the connections that have failed."""
    count = 0

    def emit(self, record: logging.LogRecord) -> None:
        self.count += 'TRANSPORT-DOWN' in record.getMessage()


async def use_aio(url: str) -> None:
    known = failures.count
    async with celadon.aio.connect(url) as bus:
        print(repr(bus))
        while failures.count == known:
            await asyncio.sleep(0.005)
        await bus.publish('jobs', 1, timeout=0.01)


async def use_driver(url: str) -> None:
    import oslo_messaging
    from oslo_config import cfg

    # The warnings and errors of oslo.messaging's own parser quote the URL, before any driver is loaded.
    logging.getLogger('oslo_messaging.transport').disabled = True
    try:
        parsed = oslo_messaging.TransportURL.parse(cfg.CONF, url.replace('amqp:', 'celadon+rabbit:', 1))
    except (ValueError, oslo_messaging.InvalidTransportURL):
        return
    transport = oslo_messaging.get_rpc_transport(cfg.CONF, parsed)
    try:
        await asyncio.to_thread(oslo_messaging.RPCClient(transport, oslo_messaging.Target(topic='agent'), retry=0).cast, {}, 'start')
    finally:
        transport.cleanup()


async def use_worker(text: str) -> None:
    """A worker logs only one traceback for each class of exceptions, so each text gets a new worker."""
    async def fail(event: object) -> None:
        raise ConnectionError(text) from OSError(text)

    async with celadon.aio.connect(os.environ['CELADON_URL']) as bus, bus.worker(fail, queue='jobs', max_attempts=1) as worker:
        await bus.publish('jobs', 1)
        while not worker.stats().dead_lettered:
            await asyncio.sleep(0.005)


async def log_failure(work: Awaitable[None]) -> None:
    try:
        await work
    except Exception as error:
        logging.exception('the probe has caught %r', error)


async def main(mode: str, *arguments: str) -> None:
    if mode == 'driver':
        await asyncio.gather(*(log_failure(use_driver(url)) for url in arguments))
    else:
        for argument in arguments:
            await log_failure(use_aio(argument) if mode == 'aio' else use_worker(argument))
    print('the probe has finished')


failures = Failures()
logging.basicConfig(level=logging.DEBUG, handlers=[logging.StreamHandler(), failures])
asyncio.run(main(*sys.argv[1:]))
