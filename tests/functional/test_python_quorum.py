# SPDX-License-Identifier: Apache-2.0
"""quorum=True for a pool of celadon.aio."""

import asyncio

import pytest

from parts import declared
from test_python_acknowledgements import first, send
from test_python_aio import aio, in_a_loop


async def receive_one(link, **options):
    async with link.notifications(pool='mine', **options) as events:
        await send(link, 7)
        event = await first(events)
        event.acknowledge()
        return event.payload


@pytest.mark.brokers
@in_a_loop
async def test_only_the_pool_is_a_quorum_queue(bus, caplog):
    async with aio.connect(bus.notifying_url()) as link:
        listeners = await asyncio.gather(*(link.notifications(pool='mine', quorum=True).__aenter__() for _ in range(3)))
        await asyncio.gather(*(listener.close() for listener in listeners))
        assert await receive_one(link, quorum=True) == 7
    queues, exchanges = declared(bus)
    assert queues['mine'] == ('quorum', True, {'x-queue-type': 'quorum', 'x-delivery-limit': 1000000000})
    assert (queues['notifications.info'][0], exchanges['openstack'][1]) == ('classic', not bus.takes_transient_queues)
    assert 'mine' not in caplog.text


@pytest.mark.brokers
@in_a_loop
async def test_an_existing_classic_pool_is_refused_and_stays_usable(bus):
    async with aio.connect(bus.notifying_url()) as link:
        assert await receive_one(link) == 7
        with pytest.raises(aio.MessagingException, match='"mine" exists, and is not a quorum queue'):
            await receive_one(link, quorum=True)
        assert await receive_one(link) == 7
    assert declared(bus)[0]['mine'][0] == 'classic'


@pytest.mark.brokers
@in_a_loop
async def test_an_existing_quorum_pool_keeps_its_arguments(bus):
    arguments = {'x-queue-type': 'quorum', 'x-delivery-limit': 5}
    bus.bind_queue('mine', 'unused', [], durable=True, arguments=arguments)
    async with aio.connect(bus.notifying_url()) as link:
        assert await receive_one(link, quorum=True) == 7
    assert declared(bus)[0]['mine'][2] == arguments


@in_a_loop
async def test_quorum_needs_a_pool_and_is_ignored_without_rabbitmq(tmp_path):
    for url in 'memory://quorum', f'bus://{tmp_path}/bus.db':
        async with aio.connect(url) as link:
            with pytest.raises(ValueError, match='needs a pool'):
                link.notifications(quorum=True)
            assert await receive_one(link, quorum=True) == 7
