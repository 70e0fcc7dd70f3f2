# SPDX-License-Identifier: Apache-2.0
"""celadon.aio inside a web framework: repeated cancellation, listeners that open and close concurrently, and examples/web/shop.py under uvicorn."""

import asyncio
import contextlib
import http.client
import importlib.util
import signal
import subprocess
import sys
from pathlib import Path

import anyio
import pytest
from prometheus_client.parser import text_string_to_metric_families

from parts import PATIENCE_S, Feed, poll, process, program, run_program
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
    monkeypatch.setattr('celadon._runtime.loops.CANCELLED_S', 0.01)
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

    def read_metrics(self):
        with contextlib.closing(http.client.HTTPConnection('127.0.0.1', self._port, timeout=PATIENCE_S)) as connection:
            connection.request('GET', '/metrics')
            families = text_string_to_metric_families(connection.getresponse().read().decode())
        return {sample.name: sample.value for family in families for sample in family.samples}

    def stop(self):
        self._process.send_signal(signal.SIGTERM)
        self.wait_for('Application shutdown complete')
        assert process.wait_end(self._process, PATIENCE_S)
        assert not [line for line in self.output.items() if 'Traceback' in line]

    def close(self):
        process.end(self._process)


@pytest.mark.long
def test_the_example_books_a_payment_and_stops_on_sigterm(bus):
    with contextlib.closing(Shop(bus.notifying_url())) as shop:
        poll(lambda: shop.request('GET', '/health') == 200, 'the worker')
        poll(lambda: shop.request('POST', '/orders/7/paid') == 202, 'a publisher confirm')
        shop.wait_for('booked 7')
        poll(lambda: shop.read_metrics()['shop_worker_handled_total'], 'the counter')
        assert shop.read_metrics() == {'shop_worker_running': 1, 'shop_worker_stalled': 0, 'shop_worker_handled_total': 1,
                                       'shop_worker_retried_total': 0, 'shop_worker_dead_lettered_total': 0}
        shop.stop()
    poll(lambda: bus.queue('shop-payments')[:3] == (0, 0, 0), 'an empty queue without a consumer')


@pytest.mark.long
def test_the_example_stops_on_sigterm_after_the_broker_went_down(bus):
    port = process.free_port()
    with contextlib.closing(Shop(bus.notifying_url(port=port))) as shop:
        with AmqpProxy(bus.broker.port, port):
            poll(lambda: shop.request('GET', '/health') == 200, 'the worker')
        poll(lambda: shop.request('GET', '/health') == 503, 'the failed probe')
        assert (shop.request('POST', '/orders/7/paid'), shop.request('GET', '/live')) == (503, 200)
        shop.stop()


@pytest.mark.long
@pytest.mark.skipif(sys.version_info < (3, 10) or not importlib.util.find_spec('fastapi'), reason='this Python has no usable FastAPI')
def test_the_example_starts_and_stops_while_the_broker_is_down():
    with contextlib.closing(Shop(f'rabbit://127.0.0.1:{process.free_port()}/')) as shop:
        assert (shop.request('GET', '/health'), shop.request('GET', '/live')) == (503, 200)
        shop.stop()


# --- The example's failures --------------------------------------------------------------------

def load_shop(monkeypatch, url, book):
    monkeypatch.setenv('TRANSPORT_URL', url)
    monkeypatch.setattr('sys.dont_write_bytecode', True)
    spec = importlib.util.spec_from_file_location('shop', EXAMPLE / 'shop.py')
    shop = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(shop)
    shop.book, shop.SEND_S = book, PATIENCE_S
    return shop


@contextlib.asynccontextmanager
async def running(shop):
    async with shop.lifespan(shop.app):
        await until(lambda: shop.app.state.worker.stats().running)
        yield shop.app.state.worker


@pytest.mark.long
@in_a_loop
async def test_the_example_books_good_orders_beside_failing_orders_and_its_probe_reports_a_stall(bus, monkeypatch):
    async def book(event):
        if event.payload['order'] < 4 and is_broken:
            raise ValueError('no such account')
        ledger.append(event.payload['order'])

    ledger, is_broken = [], True
    shop = load_shop(monkeypatch, bus.notifying_url(), book)
    async with running(shop):
        await asyncio.gather(*map(shop.report_payment, range(45)))
        await until(lambda: len(ledger) >= 41)
        is_broken = False
        await until(lambda: len(ledger) >= 45)
        await until(shop.app.state.service.health)
        await shop.check_health()
        monkeypatch.setattr('celadon._core.read_worker_state', lambda state: (0, True))  # a real stall takes a minute
        await until(lambda: 'stalled' in shop.app.state.service.health().reason)
        with pytest.raises(shop.HTTPException) as raised:
            await shop.check_health()
        assert raised.value.status_code == 503 and 'stalled' in raised.value.detail
    assert sorted(ledger) == list(range(45))


@in_a_loop
async def test_a_stop_of_the_example_finishes_a_running_booking_and_requeues_the_failed_events(bus, monkeypatch):
    async def book(event):
        begun.add(order := event.payload['order'])
        await until(lambda: worker._is_draining)
        if order:
            raise ConnectionError if order == 1 else asyncio.CancelledError
        ledger.append(order)

    begun, ledger = set(), []
    shop = load_shop(monkeypatch, bus.notifying_url(), book)
    async with running(shop) as worker:
        await asyncio.gather(*map(shop.report_payment, range(3)))
        await until(lambda: len(begun) == 3)
    assert ledger == [0]
    await asyncio.to_thread(poll, lambda: bus.queue('shop-payments')[:3] == (2, 0, 0), 'two requeued events')


@pytest.mark.long
@in_a_loop
async def test_the_example_books_its_dead_letters_after_a_move(bus, monkeypatch):
    """Orders below 45 are rejected until the repair, and order 45 has one temporary error. The second move is killed while new orders arrive."""
    async def book(event):
        order = event.payload['order']
        if order < 45 and is_broken or order == 45 and order not in failures:
            failures.append(order)
            raise (aio.Reject if order < 45 else ConnectionError)('the write has failed')
        ledger.append(order)

    def move(**where):
        return 'bus', 'move', '--url', bus.url(**where), 'shop-payments.dead', 'shop-payments'

    async def wait_for_dead_letters(count):
        await asyncio.to_thread(poll, lambda: bus.queue('shop-payments.dead')[:3] == (count, 0, 0), f'{count} dead letters')

    ledger, failures, is_broken = [], [], True
    shop = load_shop(monkeypatch, bus.notifying_url(), book)
    async with running(shop):
        await asyncio.gather(*map(shop.report_payment, range(100)))
        await until(lambda: len(ledger) == 55)
        await wait_for_dead_letters(45)
        assert (await asyncio.to_thread(run_program, *move())).returncode == 0  # before the repair
        await until(lambda: len(failures) >= 91)
        await wait_for_dead_letters(45)
        assert (sorted(ledger), len(failures)) == (list(range(45, 100)), 91)

        is_broken = False
        arriving = asyncio.gather(*map(shop.report_payment, range(100, 145)))
        with AmqpProxy(bus.broker.port) as proxy:
            proxy.at('client', 'basic.ack', hold)
            mover = process.spawn([program(), *move(port=proxy.port)])
            await until(lambda: min(ledger) < 45)
            process.end(mover)
        await asyncio.to_thread(poll, lambda: bus.queue('shop-payments.dead')[1:3] == (0, 0), 'the end of the move')
        assert (await asyncio.to_thread(run_program, *move())).returncode == 0
        await arriving
        await until(lambda: set(ledger) == set(range(145)))
        await wait_for_dead_letters(0)
    assert sorted(order for order in ledger if order >= 45) == list(range(45, 145))
