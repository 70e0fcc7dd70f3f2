# SPDX-License-Identifier: Apache-2.0
"""A service of celadon.aio keeps receiving after failures, or reports that it does not."""

import asyncio
import contextlib

import pytest

from parts.proxy import AmqpProxy, hold
from test_python_aio import aio, in_a_loop, memory, run_program  # noqa: F401, a fixture
from test_python_casts import until


async def leave_by_break(events):
    async for _ in events:
        break


async def leave_by_an_exception(events):
    with contextlib.suppress(KeyError):
        async for _ in events.with_timeout(60):
            raise KeyError


async def leave_by_cancellation(events):
    async def read():
        async for _ in events:
            asyncio.current_task().cancel()
            await asyncio.Event().wait()

    await asyncio.wait([asyncio.create_task(read())])


@pytest.mark.parametrize('leave', [leave_by_break, leave_by_an_exception, leave_by_cancellation])
@in_a_loop
async def test_leaving_a_loop_requeues_its_event_and_frees_the_prefetch(memory, leave):  # noqa: F811
    async with aio.connect(memory) as bus, bus.notifications(pool='p', prefetch=2) as events:
        left = set(range(5))
        for number in left:
            await bus.notifier('me').info({}, 'e', number)
        for _ in range(10):
            await leave(events)
        async for event in events:
            left.remove(event.payload)
            if not left:
                break


@in_a_loop
async def test_a_timeout_yields_none_and_the_listener_goes_on(memory):  # noqa: F811
    got = []
    async with aio.connect(memory) as bus:
        async for event in bus.notifications(pool='p', prefetch=1).with_timeout(0.01):
            if event:
                got.append(event.payload)
            elif got[-1:] != [None]:
                got.append(None)
                await bus.notifier('me').info({}, 'e', 'after a timeout')
            if len(got) == 4:
                break
    assert got == [None, 'after a timeout'] * 2


async def health(bus, timeout=1):
    try:
        return await bus.check_health(timeout) or ''
    except aio.MessagingException as error:
        return str(error)


async def until_health(bus, words, timeout=1):
    """'' stands for a healthy bus."""
    while not (words in (found := await health(bus, timeout)) and bool(words) == bool(found)):
        await asyncio.sleep(0.01)


@in_a_loop
async def test_the_health_check_fails_while_no_task_reads_a_listener(memory):  # noqa: F811
    async def read(events, key):
        async for event in events:
            got.append(event.payload[key])

    got = []
    async with aio.connect(memory) as bus, bus.server('t', 's', []):
        async with bus.notifications(pool='p'):
            assert await health(bus) == ''
            await bus.notifier('me').info({}, 'e', {'id': 1})
            await until_health(bus, 'in pool p has events, and no task reads them')
        assert await health(bus) == ''
        await asyncio.wait([asyncio.create_task(read(bus.notifications(pool='p'), 'missing'))])
        await until_health(bus, "in pool p has failed: KeyError('missing')")
        again = asyncio.create_task(read(bus.notifications(pool='p'), 'id'))
        await until(lambda: got)
        await until_health(bus, '')
    await again


@in_a_loop
async def test_the_health_check_follows_the_connection_and_the_consumers(bus):
    proxy = AmqpProxy(bus.broker.port)
    async with aio.connect(bus.url(port=proxy.port)) as service:
        with proxy:
            await until_health(service, '')  # the check connects
            await service.server('t', 's', []).__aenter__()
            await until_health(service, '')
        await until_health(service, 'refused', timeout=0.05)
        with AmqpProxy(bus.broker.port, proxy.port) as proxy:
            held = proxy.at('client', 'basic.consume', hold)
            while 'RPC server t.s is not consuming' not in await health(service, 0.05):
                await asyncio.sleep(0.01)
            held.release()
            await until_health(service, '')
            assert await service.client('t').call({}, 'oslo_rpc_server_ping') == 'pong'


@pytest.mark.long
@in_a_loop
async def test_the_health_check_fails_during_a_broker_alarm(bus):
    async with aio.connect(bus.url()) as service:
        with bus.broker.memory_alarm():
            sending = asyncio.create_task(service.notifier('me').info({}, 'e', {}))
            await until_health(service, 'memory or disk alarm')
        await sending
        await until_health(service, '')


def test_a_server_whose_loop_has_ended_with_the_main_thread_says_so():
    """The loop is not closed, and another thread keeps the process alive."""
    done = run_program('''
import asyncio, threading, celadon.aio
async def serve():
    bus = await celadon.aio.connect('memory://').__aenter__()
    await bus.server('t', 's', []).__aenter__()
async def call():
    async with celadon.aio.connect('memory://') as bus:
        try:
            await bus.client('t', timeout=30).call({}, 'oslo_rpc_server_ping')
        except celadon.aio.MessagingException as error:
            print(type(error).__name__)
def later():
    threading.main_thread().join()
    asyncio.run(call())
loop = asyncio.new_event_loop()
loop.run_until_complete(serve())
threading.Thread(target=later).start()''')
    assert done.stdout == 'RemoteError\n' and 'an event loop has ended with an open server or listener' in done.stderr, done
