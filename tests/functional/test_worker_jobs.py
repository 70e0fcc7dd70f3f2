# SPDX-License-Identifier: Apache-2.0
"""Application jobs: backoff, raise_if_stopping() and publish(declare=True)."""

import asyncio
import contextlib
import os
import pickle
import sqlite3
import threading
import time

import pytest

import celadon
from celadon._command import command_line
from parts import FileBus, on_both_buses, poll, releases
from parts.example import Example
from parts.python_service import PYTHON, driver_environment
from test_delayed_messages import QUEUE, declare, list_delay_objects, working
from test_python_aio import aio, in_a_loop
from test_python_casts import until
from test_python_publish import close_transports  # noqa: F401 (a fixture)
from test_python_worker import raise_in_a_group
from test_readme import ROOT
from test_workers import block_below

MEMORY = 'memory://jobs'
WITHOUT_DELAYS = ['^orders', r'^amq\.default$', '^orders']


@pytest.fixture
def file_bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


# --- backoff ---

@in_a_loop
async def test_failures_follow_the_schedule_and_repeat_its_last_delay(file_bus):
    attempts = []

    async def handle(event):
        attempts.append((event.attempt, event.headers.get('x-celadon-retry-after')))
        if event.attempt == 2:
            await asyncio.Event().wait()
        raise OSError('the host is down')

    schedule = [1, 1.1]
    async with working(file_bus.url(), handle, {}, backoff=schedule, max_attempts=4, timeout=0.1) as (_, worker):
        schedule.clear()
        await until(lambda: worker.stats().dead_lettered)
    assert attempts == [(1, None), (2, 1000), (3, 1100), (4, 1100)]


@in_a_loop
async def test_hopeless_jobs_leave_the_worker_without_a_pause_and_a_retry_overrides_the_schedule(caplog):
    async def handle(event):
        if event.payload == 'hopeless':
            raise OSError
        if event.attempt == 1:
            raise celadon.Retry(1)

    async with working(MEMORY, handle, *['hopeless'] * 1100, 'good', backoff=[3600], failure_pause=10) as (_, worker):
        await until(lambda: worker.stats().handled)
    assert worker.stats().retried == 1101
    assert 'and the event is retried after 3600 s: OSError' in caplog.text and 'WORKER-BUDGET-SPENT' not in caplog.text


@in_a_loop
async def test_a_failure_during_a_stop_is_requeued_without_a_delay_but_a_retry_is_delayed(file_bus):
    running = []

    async def handle(event):
        running.append(event)
        await until(lambda: not worker.stats().running)
        raise OSError if event.payload == 'failure' else celadon.Retry(3600)

    async with working(file_bus.url(), handle, backoff=[3600], max_attempts=1) as (link, worker):
        await link.publish(QUEUE, 'failure')
        await link.publish(QUEUE, 'retry')
        await until(lambda: len(running) == 2)
    assert [(message.body, message.headers.get('x-celadon-retry-attempt')) for message in file_bus.take(QUEUE)] == [(b'"failure"', None)]
    assert [message.headers['x-celadon-retry-attempt'] for message in file_bus.take('celadon.delay.queue.orders')] == [2]


@pytest.mark.brokers
@in_a_loop
async def test_only_a_worker_with_backoff_needs_the_permission_for_delays(bus):
    url = bus.url(bus.add_user(WITHOUT_DELAYS))
    async with working(url, print):
        pass
    await asyncio.to_thread(celadon.publish, url, QUEUE, {})
    with pytest.raises(aio.MessagingException, match=r'needs delayed messages, and so the permissions .* on celadon\.delay'):
        async with working(url, print, backoff=[3600]):
            pass
    assert not list_delay_objects(bus)
    assert not bus.take(QUEUE, 1)[0].headers


@in_a_loop
async def test_a_worker_with_backoff_waits_for_its_login_and_then_checks_the_permission(bus, caplog):
    async def start():
        async with working(bus.url(f'{bus.name}-user', kombu_reconnect_delay=0.05), print, backoff=[3600]):
            pass

    starting = asyncio.ensure_future(start())
    await until(lambda: 'ACCESS_REFUSED' in caplog.text or starting.done())
    bus.add_user(WITHOUT_DELAYS)
    with pytest.raises(aio.MessagingException, match='needs delayed messages'):
        await starting


@pytest.mark.brokers
@in_a_loop
async def test_the_start_of_a_new_pool_with_backoff_publishes_nothing(bus):
    async with aio.connect(bus.url()) as link, link.worker(print, pool=QUEUE, backoff=[5, 60]):
        assert list_delay_objects(bus) == {'start', 'unroutable', '5s', 'queue.orders'}
        assert not any(queue.ready for queue in bus.queues().values())


def test_an_invalid_schedule_is_refused():
    for schedule in [], [0.5], [86401], 5, '5s', [True], ['5'], [float('nan')]:
        with pytest.raises(ValueError, match='must be a list of delays from 1 to 86400 seconds'):
            aio.connect(MEMORY).worker(print, queue=QUEUE, backoff=schedule)
    assert command_line.read_backoff('5s, 1m,1h,90') == [5, 60, 3600, 90]
    for text in '', '5s,', '500ms', '25h', '5s;1m':
        with pytest.raises(ValueError, match='times from 1s to 24h'):
            command_line.read_backoff(text)


# --- raise_if_stopping() ---

def work_until_stopping(event):
    while True:
        event.raise_if_stopping()
        time.sleep(0.005)


async def work_in_a_coroutine(event):
    while True:
        event.raise_if_stopping()
        await asyncio.sleep(0.005)


def swallow(event):
    with contextlib.suppress(celadon.Stopping):
        work_until_stopping(event)


async def swallow_in_a_coroutine(event):
    with contextlib.suppress(celadon.Stopping):
        await asyncio.to_thread(work_until_stopping, event)


async def stop_in_a_group(event):
    await raise_in_a_group(work_in_a_coroutine(event))


@pytest.mark.parametrize('has_around', [False, True])
@in_a_loop
async def test_a_stopped_handlers_event_is_requeued_uncommitted_and_uses_no_attempt(file_bus, caplog, has_around):
    committed = []

    @contextlib.contextmanager
    def transaction(event):
        yield
        committed.append(event)

    async with aio.connect(file_bus.url()) as link:
        for handler in work_until_stopping, work_in_a_coroutine, swallow, swallow_in_a_coroutine, stop_in_a_group:
            async with link.worker(handler, queue=QUEUE, max_attempts=1, backoff=[3600], around=[transaction] * has_around) as worker:
                await link.publish(QUEUE, {})
                await until(lambda: worker.activity.running)
            assert (worker.stats().handled, worker.stats().retried, committed) == (0, 0, []), handler
            assert [message.headers for message in await asyncio.to_thread(file_bus.take, QUEUE)] == [{}], handler
    assert not caplog.records


@pytest.mark.parametrize('handler', [work_until_stopping, swallow, swallow_in_a_coroutine])
@in_a_loop
async def test_after_its_timeout_a_handler_stops_and_its_attempt_fails(file_bus, handler):
    async with working(file_bus.url(), handler, {}, timeout=0.05, max_attempts=1) as (_, worker):
        await until(lambda: worker.stats().dead_lettered)
    assert 'has exceeded its timeout of 0.05 s' in file_bus.take('orders.dead', 1)[0].headers['x-celadon-error']


@in_a_loop
async def test_a_handler_that_finishes_its_work_during_a_stop_is_acknowledged(file_bus):
    has_begun = threading.Event()

    def handle(event):
        event.raise_if_stopping()
        has_begun.set()
        poll(lambda: not worker.stats().running, 'the stop')

    async with working(file_bus.url(), handle) as (link, worker):
        await link.publish(QUEUE, {})
        await until(has_begun.is_set)
    assert (worker.stats().handled, file_bus.take(QUEUE)) == (1, [])


@in_a_loop
async def test_stopping_without_a_stop_is_an_ordinary_failure(file_bus):
    async with working(file_bus.url(), lambda event: aio.Message({}, stopping=True).raise_if_stopping(), {}, max_attempts=1) as (_, worker):
        await until(lambda: worker.stats().dead_lettered)


@pytest.mark.long
@pytest.mark.brokers
@in_a_loop
async def test_15_stops_make_a_dead_letter_only_before_rabbitmq_4_3(bus):
    async def is_dead_lettered_at_the_next_start():
        async with working(bus.url(), work_in_a_coroutine, quorum=True) as (_, worker):
            await until(lambda: worker.activity.running or worker.stats().dead_lettered)
        return worker.stats().dead_lettered

    await asyncio.to_thread(celadon.publish, bus.url(), QUEUE, 'job', declare=True, quorum=True)
    for stops in range(15):
        assert not await is_dead_lettered_at_the_next_start(), stops
    counts_stops = bus.broker.version != releases.NEWEST
    assert await is_dead_lettered_at_the_next_start() == counts_stops
    assert [message.body for message in bus.take('orders.dead' if counts_stops else QUEUE, 1)] == [b'"job"']


@pytest.mark.parametrize('kind', [aio.Message, aio.Event])
def test_a_unit_test_creates_a_stopping_event(kind):
    pickle.loads(pickle.dumps(kind({}))).raise_if_stopping()
    with pytest.raises(celadon.Stopping), contextlib.suppress(Exception):
        kind({}, stopping=True).raise_if_stopping()


@pytest.mark.long
@on_both_buses
def test_the_pages_import_makes_each_row_once_through_deploys_and_a_kill(bus, tmp_path):
    """Each file is a FIFO, so the test decides when a step ends."""
    files = [tmp_path / f'{number}.gpx' for number in range(12)]
    (tmp_path / 'imports.py').write_text(block_below('Long jobs and deploys', (ROOT / 'docs/reference/worker-failures.md').read_text()))
    with contextlib.closing(sqlite3.connect(tmp_path / 'workouts.db')) as database:
        database.executescript('CREATE TABLE imports (job TEXT PRIMARY KEY, done INTEGER); CREATE TABLE workouts (text TEXT)')
    for file in files:
        os.mkfifo(file)
    celadon.publish(bus.url(), 'imports', {'paths': list(map(str, files))}, declare=True, quorum=True)

    def start():
        return Example(*PYTHON, '-m', 'celadon', 'worker', 'imports:import_files', '--queue', 'imports', '--quorum', '--timeout', '25m', '--max-attempts', '1',
                       '--backoff', '5s,1m,24h', cwd=tmp_path, env={**driver_environment(), 'CELADON_URL': bus.url()})

    def read_rows():
        with contextlib.closing(sqlite3.connect(tmp_path / 'workouts.db', timeout=60)) as database:
            return [text for text, in database.execute('SELECT text FROM workouts')]

    def feed(some):
        for file in some:
            file.write_text(file.name)

    for first in 0, 3:
        with start() as worker:
            feed(files[first:first + 2])
            with files[first + 2].open('w') as step:
                worker.send_signal(15)
                worker.log.first(lambda line: 'WORKER-STOPPING' in line, what='the stop')
                time.sleep(0.2)  # a slow step
                step.write(files[first + 2].name)
            assert worker.wait_exit() == 0
        assert len(read_rows()) == first + 3
    with start() as worker:
        feed(files[6:8])
        with files[8].open('w'):
            worker.kill()
    with start() as worker:
        feed(files[8:])
        poll(lambda: len(read_rows()) == len(files), 'all rows')
        assert worker.stop() == 0
    assert any(line.endswith('max attempts 1, backoff 5s,60s,86400s') for line in map(str.strip, worker.log.items()))
    assert read_rows() == [file.name for file in files]
    assert not bus.take('imports.dead')


# --- publish(declare=True) ---

@pytest.mark.brokers
@pytest.mark.parametrize('quorum', [True, False])
@in_a_loop
async def test_concurrent_publishers_declare_the_queue_as_its_worker_would(bus, quorum):
    async def publish(number):
        async with aio.connect(bus.url(heartbeat_timeout_threshold=100 + number)) as link:  # each URL has its own connection
            await link.publish(QUEUE, number, declare=True, quorum=quorum, delay=0.1 if number % 3 == 0 else None)

    await asyncio.gather(*map(publish, range(9)))
    assert sorted(int(message.body) for message in bus.take(QUEUE, 9)) == list(range(9))
    declare(bus, **({'x-queue-type': 'quorum', 'x-delivery-limit': 10**9} if quorum else {}))  # RabbitMQ refuses other arguments


@pytest.mark.brokers
def test_an_existing_queue_stays_unchanged_and_needs_no_configure_permission(bus):
    declare(bus, **{'x-max-length': 1, 'x-overflow': 'reject-publish'})
    url = bus.url(bus.add_user(['^$', r'^amq\.default$', '^$']))
    celadon.publish(url, QUEUE, 'first', declare=True, quorum=True)
    with pytest.raises(aio.MessageDeliveryFailure, match='nack|refused|rejected'):
        celadon.publish(url, QUEUE, 'second', declare=True, quorum=True)
    with pytest.raises(aio.MessageDeliveryFailure, match='configure'):
        celadon.publish(url, 'missing', {}, declare=True)
    assert [message.body for message in bus.take(QUEUE)] == [b'"first"']


def test_invalid_options_of_a_declaration_are_refused():
    for options, kind, text in [({'quorum': True}, ValueError, 'needs declare=True'), ({'declare': 'no'}, TypeError, 'True or False'),
                                ({'declare': True, 'exchange': 'shop'}, ValueError, 'only a worker binds'), ({}, aio.MessageUndeliverable, 'declare=True')]:
        with pytest.raises(kind, match=text):
            celadon.publish(MEMORY, 'missing', {}, **options)
