# SPDX-License-Identifier: Apache-2.0
"""celadon.aio inside a web framework: repeated cancellation, listeners that open and close concurrently, and examples/web/shop.py under uvicorn."""

import asyncio
import contextlib
import http.client
import signal
import subprocess
from pathlib import Path

import anyio
import pytest

from parts import PATIENCE_S, Feed, poll, process
from parts.proxy import AmqpProxy, hold
from parts.python_service import PYTHON, driver_environment
from test_python_aio import aio, in_a_loop
from test_python_casts import until

EXAMPLE = Path(__file__).parents[2] / 'examples/web'


# --- Repeated cancellation ---------------------------------------------------------------------

@pytest.mark.parametrize('kind', ['listener', 'server'])
@pytest.mark.parametrize('is_open', [True, False], ids=['open', 'opening'])
@in_a_loop
async def test_a_cancel_scope_leaves_no_consumer(bus, kind, is_open):
    async with aio.connect(bus.notifying_url()) as link:
        receiver = link.server('work.info', 'host', []) if kind == 'server' else link.notifications(topics=['work'], priorities=['info'])
        with anyio.CancelScope() as scope:
            if not is_open:
                scope.cancel()
            async with receiver:
                scope.cancel()
                await asyncio.Event().wait()
        await until(lambda: not link._use().receivers)
        await asyncio.to_thread(poll, lambda: not (queue := bus.queue('work.info')) or queue.consumers == 0, 'the end of the consumer')


@in_a_loop
async def test_a_cancel_scope_closes_the_bus_and_requeues_its_event(bus):
    with anyio.CancelScope() as scope:
        async with aio.connect(bus.notifying_url()) as link, link.notifications(auto_ack=False) as events:
            await link.notifier('shop').info({}, 'order.paid', 7)
            async for event in events:
                async with event.process():
                    scope.cancel()
                    await asyncio.Event().wait()
    await asyncio.to_thread(poll, lambda: not bus.connections() and bus.queue('notifications.info')[:3] == (1, 0, 0), 'the end of the bus')


@in_a_loop
async def test_a_cancel_scope_ends_while_the_broker_hangs_and_the_cleanup_finishes_later(bus, monkeypatch):
    monkeypatch.setattr(aio._loops, 'CANCELLED_S', 0.01)
    with AmqpProxy(bus.broker.port) as proxy:
        async with aio.connect(bus.notifying_url(port=proxy.port)) as link:
            with anyio.CancelScope() as scope:
                async with link.notifications(priorities=['info']):
                    hanging = proxy.at('client', 'basic.cancel', hold)
                    scope.cancel()
            assert link._use().receivers
            hanging.release()
            await until(lambda: not link._use().receivers)
            assert (await asyncio.to_thread(bus.queue, 'notifications.info')).consumers == 0


# --- Shared declarations -----------------------------------------------------------------------

@pytest.mark.parametrize('other', ['listener', 'notifier'])
@in_a_loop
async def test_a_closing_listener_does_not_withdraw_the_declaration_of_another_user(bus, other):
    async def use(topic, pause):
        await asyncio.sleep(pause)
        if other == 'notifier':
            await link.notifier('shop', topics=[topic]).info({}, 'order.paid', 7)
        else:
            async with link.notifications(topics=[topic], priorities=['info']):
                pass

    async with aio.connect(bus.notifying_url()) as link:
        for attempt in range(30):
            closing = await link.notifications(topics=[f'work{attempt}'], priorities=['info']).__aenter__()
            await asyncio.gather(closing.close(), use(f'work{attempt}', attempt % 3 / 1000))


# --- The example -------------------------------------------------------------------------------

class Shop:
    """The example under uvicorn."""

    def __init__(self, url):
        self._port = process.free_port()
        self.output = Feed('uvicorn')
        self._process = process.spawn([*PYTHON, '-B', '-m', 'uvicorn', 'shop:app', '--port', str(self._port), '--no-access-log'], cwd=EXAMPLE,
                                      env={**driver_environment(), 'TRANSPORT_URL': url}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        process.follow(self._process.stdout, lambda line: self.output.close() if line is None else self.output.append(line))
        self.wait_for('Uvicorn running')

    def wait_for(self, text):
        self.output.first(lambda line: text in line, seconds=4 * PATIENCE_S, what=text)

    def request(self, method, path):
        with contextlib.closing(http.client.HTTPConnection('127.0.0.1', self._port, timeout=PATIENCE_S)) as connection:
            connection.request(method, path)
            return connection.getresponse().status

    def stop(self):
        self._process.send_signal(signal.SIGTERM)
        self.wait_for('Application shutdown complete')
        assert process.wait_end(self._process, PATIENCE_S)
        assert not [line for line in self.output.items() if 'Traceback' in line]

    def close(self):
        process.end(self._process)


def test_the_example_books_a_payment_and_stops_on_sigterm(bus):
    with contextlib.closing(Shop(bus.notifying_url())) as shop:
        poll(lambda: shop.request('GET', '/health') == 200, 'the listener')
        poll(lambda: shop.request('POST', '/orders/7/paid') == 202, 'a publisher confirm')
        shop.wait_for('booked 7')
        shop.stop()
    poll(lambda: bus.queue('notifications.info')[:3] == (0, 0, 0), 'an empty queue without a consumer')


@pytest.mark.long
def test_the_example_stops_on_sigterm_after_the_broker_went_down(bus):
    port = process.free_port()
    with contextlib.closing(Shop(bus.notifying_url(port=port))) as shop:
        with AmqpProxy(bus.broker.port, port):
            poll(lambda: shop.request('GET', '/health') == 200, 'the listener')
        assert (shop.request('POST', '/orders/7/paid'), shop.request('GET', '/health')) == (503, 503)
        shop.stop()


def test_the_example_starts_and_stops_while_the_broker_is_down():
    with contextlib.closing(Shop(f'rabbit://127.0.0.1:{process.free_port()}/')) as shop:
        assert shop.request('GET', '/health') == 503
        shop.stop()
