# SPDX-License-Identifier: Apache-2.0
"""A failure in a process() block requeues the event during a shutdown. A program that cancels a loop in each round is not shutting down."""

import asyncio
import contextlib
import json

import pytest

from parts import PATIENCE_S, FileBus
from test_python_aio import aio, celadon, in_a_loop, run_program
from test_python_casts import until

REQUEUES = 3


@pytest.fixture(autouse=True)
def new_process(monkeypatch):
    monkeypatch.setattr(celadon._runtime.transports.here(), 'shutdown', celadon._common.shutdown.Shutdown())
    monkeypatch.setattr('celadon._aio.notifications.QUIET_S', PATIENCE_S)


@pytest.fixture
def bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


def fail(events):
    """Returns what has happened to each event."""
    for event in events:
        with contextlib.suppress(ConnectionError), event.process():
            raise ConnectionError('the database is closed')
    return [celadon._aio.events.DONE[event._delivery.verdict] for event in events]


async def collect(listener, count):
    """Cancels the listener's only loop, so that the listener begins to close."""
    async def read():
        async for event in listener:
            events.append(event)

    events = []
    reading = asyncio.create_task(read())
    await until(lambda: len(events) == count)
    reading.cancel()
    await until(lambda: listener._closing)
    return events


async def fail_rounds(link, rounds, count=1, **options):
    """Each round has a new listener."""
    results = []
    for _ in range(rounds):
        listener = link.notifications(auto_ack=False, priorities=['info'], **options)
        results += fail(await collect(listener, count))
        await listener._closing
    return results


@in_a_loop
async def test_the_fourth_failure_of_an_event_rejects_the_event(bus):
    async with aio.connect(bus.url()) as link:
        await link.notifier('shop').info({}, 'order.paid', 1)
        assert await fail_rounds(link, REQUEUES - 1) == ['requeued'] * (REQUEUES - 1)
        await link.notifier('shop').info({}, 'order.paid', 2)
        assert sorted(await fail_rounds(link, 2, count=2)) == ['rejected', 'requeued', 'requeued', 'requeued']
        assert await fail_rounds(link, 2) == ['requeued', 'rejected']
    assert bus.queue('notifications.info').ready == 0


@in_a_loop
async def test_each_queue_and_each_bus_has_its_own_count(bus, tmp_path):
    topics = ['notifications', 'audit']
    for each in bus, FileBus(tmp_path / 'other.db'):
        async with aio.connect(each.url()) as link:
            async with link.notifications(topics=topics):
                pass
            for topic in topics:
                each.publish(body(message_id='the same'), exchange='openstack', key=f'{topic}.info')
            assert await fail_rounds(link, REQUEUES, count=2, topics=topics) == ['requeued'] * 2 * REQUEUES


def body(**members):
    return json.dumps({'event_type': 'order.paid', 'priority': 'INFO', 'publisher_id': 'shop', 'payload': 1, **members}).encode()


@pytest.mark.parametrize('members', [{}, {'message_id': None}, {'message_id': ''}], ids=str)
@in_a_loop
async def test_an_event_without_an_id_is_always_requeued(bus, members):
    async with aio.connect(bus.url()) as link:
        async with link.notifications():
            pass
        bus.publish(body(**members), exchange='openstack')
        assert await fail_rounds(link, REQUEUES + 2) == ['requeued'] * (REQUEUES + 2)


def test_a_failure_after_a_stop_signal_always_requeues_the_event(bus):
    done = run_program(f'''
import asyncio, contextlib, signal, celadon.aio
celadon._aio.notifications.QUIET_S = {PATIENCE_S}
async def main():
    stopping = asyncio.create_task(celadon.aio.stopped())
    async with celadon.aio.connect({bus.url()!r}) as bus:
        await bus.notifier('shop').info({{}}, 'order.paid', 1)
        for failures in range({REQUEUES} + 1):
            events = bus.notifications(auto_ack=False)
            async for event in events:
                break
            if failures == {REQUEUES}:
                signal.raise_signal(signal.SIGTERM)
                await stopping
            closing = events.begin_to_close(None)
            with contextlib.suppress(ConnectionError), event.process():
                raise ConnectionError
            await closing
asyncio.run(main())''')
    assert (done.stderr.count('and is requeued'), bus.queue('notifications.info').ready) == (REQUEUES + 1, 1), done.stderr


@in_a_loop
async def test_a_failure_while_the_bus_closes_always_requeues_the_event(bus):
    async def fail_soon():
        return fail(events)

    async with aio.connect(bus.url()) as link:
        await link.notifier('shop').info({}, 'order.paid', 1)
        await fail_rounds(link, REQUEUES)
        events = await collect(link.notifications(auto_ack=False), 1)
        failing = asyncio.create_task(fail_soon())
    assert (await failing, bus.queue('notifications.info').ready) == (['requeued'], 1)


def test_the_requeues_of_other_processes_do_not_count(bus):
    program = f'''
import asyncio, contextlib, celadon.aio
async def main():
    async with celadon.aio.connect({bus.url()!r}) as bus:
        events = bus.notifications(auto_ack=False)
        async for event in events:
            break
        events.begin_to_close(None)
        with contextlib.suppress(ConnectionError), event.process():
            raise ConnectionError
asyncio.run(main())'''

    async def requeue():
        async with aio.connect(bus.url()) as link:
            await link.notifier('shop').info({}, 'order.paid', 1)
            await fail_rounds(link, REQUEUES)

    asyncio.run(requeue())
    assert 'and is requeued' in run_program(program).stderr
    assert bus.queue('notifications.info').ready == 1


def test_only_the_latest_events_are_counted(monkeypatch):
    monkeypatch.setattr('celadon._common.shutdown.EVENTS_MAX', 2)
    shutdown = celadon._common.shutdown.Shutdown()
    results = [shutdown.count_requeue('memory://', 'queue', message_id) for message_id in 'aaabbcbab']
    assert results == [True] * 8 + [False]
