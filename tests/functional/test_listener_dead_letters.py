# SPDX-License-Identifier: Apache-2.0
"""A listener of celadon.aio keeps its failed events in QUEUE.dead. tests/simulator/listener_path_test.c has the ledger of the C listener."""

import asyncio
import contextlib
import json
import types

import amqp
import oslo_messaging
import pytest
from oslo_config import cfg

from parts import FileBus, declared, poll, run_program
from test_bridge_queue_defaults import nest
from test_python_acknowledgements import first, send
from test_python_aio import aio, in_a_loop
from test_python_casts import until

QUORUM = {'x-queue-type': 'quorum', 'x-delivery-limit': 1000000000}


class Failing:
    """A serializer."""

    def deserialize_context(self, context):
        return context

    serialize_context = deserialize_context

    def deserialize_entity(self, context, entity):
        assert entity != 'unreadable', 'the payload is invalid'
        return entity

    serialize_entity = deserialize_entity


def take_payloads(bus, queue, count):
    payloads = [json.loads(json.loads(message.body)['oslo.message'])['payload'] for message in bus.take(queue, count)]
    assert bus.empty(queue) == []
    return sorted(payloads)


def fail(event):
    with contextlib.suppress(ConnectionError), event.process():
        raise ConnectionError('the database is down')


async def send_and_fail(url, *payloads):
    async with aio.connect(url) as link, link.notifications(pool='mine') as events:
        await send(link, *payloads)
        for _ in payloads:
            fail(await first(events))


@pytest.mark.brokers
@pytest.mark.parametrize('pool, queue', [('mine', 'mine'), (None, 'notifications.info')])
@pytest.mark.parametrize('transport', ['rabbit', 'bus'])
@in_a_loop
async def test_only_failed_events_are_kept_and_a_replay_returns_them(bus, tmp_path, transport, pool, queue):
    url = bus.notifying_url() if transport == 'rabbit' else FileBus(tmp_path / 'bus.db').url()
    async with aio.connect(url) as link:
        async with link.notifications(pool=pool, serializer=Failing()) as events:
            await send(link, 'good', 'process', 'with', 'rejected', 'unreadable', 'last')
            async for event in events:
                if event.payload == 'process':
                    fail(event)
                elif event.payload == 'with':
                    with event:
                        raise ConnectionError('the database is down')
                elif event.payload == 'rejected':
                    event.reject()
                elif event.payload == 'last':
                    event.acknowledge()
                    break
        options = '--url', url, '--queue', f'{queue}.dead'
        listed = run_program('dead-letters', 'list', *options).stdout
        assert (listed.count('the database is down'), listed.count('the payload is invalid')) == (2, 1)
        assert run_program('replay', *options).returncode == 0
        await send(link, 'end')
        replayed = []
        async with link.notifications(pool=pool) as events:
            async for event in events:
                if event.payload == 'end':
                    break
                replayed.append(event.payload)
    assert sorted(replayed) == ['process', 'unreadable', 'with']


@in_a_loop
async def test_a_listener_without_failures_declares_no_dead_letter_queue(bus):
    async with aio.connect(bus.notifying_url()) as link, link.notifications(pool='mine') as events:
        await send(link, 1, 2)
        (await first(events)).acknowledge()
        (await first(events)).reject()
    assert 'mine.dead' not in bus.queues()


@pytest.mark.brokers
@pytest.mark.parametrize('target', ['audit', 'mine.dead'])
@in_a_loop
async def test_a_dead_letter_exchange_gets_each_failed_event_once(bus, target):
    """The second listener finds the queue that the first listener has declared."""
    bus.bind_queue(target, 'unused', [], durable=True, arguments=QUORUM)
    bus.set_policy('dead', '^mine$', {'dead-letter-exchange': '', 'dead-letter-routing-key': target})
    await send_and_fail(bus.notifying_url(), 1, 2)
    await send_and_fail(bus.notifying_url(), 3)
    for queue in {target, 'mine.dead'}:
        assert take_payloads(bus, queue, 3) == [1, 2, 3]


@pytest.mark.brokers
@in_a_loop
async def test_an_event_that_a_dead_letter_exchange_retries_is_copied_once(bus):
    bus.bind_queue('wait', 'unused', [], durable=True, arguments={'x-message-ttl': 1, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'mine'})
    bus.set_policy('retry', '^mine$', {'dead-letter-exchange': '', 'dead-letter-routing-key': 'wait'})
    async with aio.connect(bus.notifying_url()) as link, link.notifications(pool='mine') as events:
        await send(link, 7)
        for _ in range(4):
            fail(await first(events))
        (await first(events)).acknowledge()
    assert take_payloads(bus, 'mine.dead', 1) == [7]


@pytest.mark.long
@in_a_loop
async def test_a_deleted_dead_letter_queue_returns_with_its_mark(bus):
    async with aio.connect(bus.notifying_url()) as link, link.notifications(pool='mine') as events:
        for number in 1, 2:
            await send(link, number)
            fail(await first(events))
            await asyncio.to_thread(poll, lambda: 'mine.dead' in bus.queues(), 'the queue')
            assert await asyncio.to_thread(take_payloads, bus, 'mine.dead', 1) == [number]
            assert declared(bus)[0]['mine.dead'] == ('quorum', True, {**QUORUM, 'x-delivery-limit': 1000000001})
            bus.delete_queue('mine.dead')


@pytest.mark.brokers
@pytest.mark.parametrize('configure, write', [('.*', '^(?!amq.default$)'), ('^(?!mine.dead$)', '.*')], ids=['publish', 'declaration'])
@in_a_loop
async def test_a_denied_copy_keeps_its_event_queued_and_repeats_no_other_publish(bus, caplog, configure, write):
    async def keep_publishing():
        while caplog.text.count('NOTIFICATION-DEAD-LETTER-FAILED') < 3:
            sent.append(number := len(sent))
            await link.notifier('shop', topics=['own']).info({}, 'order.paid', number)

    bus.bind_queue('audit', 'unused', [], durable=True)
    bus.set_policy('dead', '^mine$', {'dead-letter-exchange': '', 'dead-letter-routing-key': 'audit'})
    url, sent = bus.url(user=bus.add_user([configure, write, '.*']), amqp_durable_queues='true'), []
    async with aio.connect(url) as link, link.notifications(pool='mine') as events:
        await send(link, 1, 2, 3)
        publishers = asyncio.gather(*(keep_publishing() for _ in range(30)))
        await until(lambda: len(sent) > 60)
        for _ in range(3):
            fail(await first(events))
        await publishers
    assert take_payloads(bus, 'mine', 3) == [1, 2, 3]
    assert bus.empty('audit') == []
    assert take_payloads(bus, 'own.info', len(sent)) == sent


@in_a_loop
async def test_a_listener_that_may_not_copy_still_rejects_to_its_dead_letter_exchange(bus):
    bus.bind_queue('audit', 'unused', [], durable=True)
    bus.set_policy('dead', '^mine$', {'dead-letter-exchange': '', 'dead-letter-routing-key': 'audit'})
    url = bus.url(user=bus.add_user(['^(?!mine.dead$)', '^(?!amq.default$)', '.*']), amqp_durable_queues='true')
    async with aio.connect(url) as link, link.notifications(pool='mine') as events:
        await send(link, 1)
        (await first(events)).reject()
    assert take_payloads(bus, 'audit', 1) == [1]


# --- Messages that are not notifications -------------------------------------------------------

@in_a_loop
async def test_a_message_that_the_listener_cannot_read_is_kept(bus):
    async with aio.connect(bus.notifying_url()) as link, link.notifications(pool='mine') as events:
        bus.publish(b'not JSON', exchange='', key='mine')
        bus.publish(b'deep headers', exchange='', key='mine', deep=nest(16))
        await send(link, 'good')
        event = await first(events)
        assert event.payload == 'good'
        event.acknowledge()
        await asyncio.to_thread(poll, lambda: 'mine.dead' in bus.queues(), 'the queue')
        letters = await asyncio.to_thread(bus.take, 'mine.dead', 2)
    assert {letter.body: letter.headers['x-celadon-reason'] for letter in letters} == dict.fromkeys([b'not JSON', b'deep headers'], 'unprocessable')
    assert bus.empty('mine') == []


def test_the_oslo_messaging_driver_rejects_such_a_message_and_declares_no_queue(bus):
    bus.bind_queue('audit', 'unused', [], durable=True)
    bus.set_policy('dead', '^mine$', {'dead-letter-exchange': '', 'dead-letter-routing-key': 'audit'})
    transport = oslo_messaging.get_notification_transport(cfg.CONF, f'celadon+{bus.notifying_url()}')
    endpoint = types.SimpleNamespace(info=print)
    listener = oslo_messaging.get_notification_listener(transport, [oslo_messaging.Target(topic='n')], [endpoint], executor='threading', pool='mine')
    listener.start()
    try:
        bus.publish(b'not JSON', exchange='', key='mine')
        assert bus.take('audit', 1)[0].body == b'not JSON'
    finally:
        for step in listener.stop, listener.wait, transport.cleanup:
            step()
    assert 'mine.dead' not in bus.queues()


# --- The pool's type ---------------------------------------------------------------------------

@pytest.mark.brokers
@pytest.mark.parametrize('hosts, options, kind', [(3, {}, 'quorum'), (2, {}, 'classic'), (3, {'quorum': False}, 'classic')])
@in_a_loop
async def test_a_new_pool_on_a_cluster_is_a_quorum_queue(bus, hosts, options, kind):
    async with aio.connect(with_hosts(bus, hosts)) as link, link.notifications(pool='mine', **options):
        assert declared(bus)[0]['mine'][0] == kind


@in_a_loop
async def test_an_existing_classic_pool_on_a_cluster_keeps_its_events(bus, caplog):
    async with aio.connect(bus.url()) as link:
        async with link.notifications(pool='mine'):
            pass
        await send(link, 7)
    async with aio.connect(with_hosts(bus, 3)) as link, link.notifications(pool='mine') as events:
        assert (await first(events)).payload == 7
    assert declared(bus)[0]['mine'][0] == 'classic' and 'TRANSPORT-AS-IT-IS' in caplog.text


@pytest.mark.parametrize('hosts, kind', [(1, 'classic'), (3, 'quorum')])
def test_the_drivers_rollback_needs_the_deletion_of_its_pool(bus, hosts, kind):
    def declare_as_upstream():
        with bus.channel() as channel:
            channel.queue_declare('mine', durable=False, auto_delete=False)

    if not bus.takes_transient_queues:
        pytest.skip('upstream needs amqp_durable_queues on this broker')
    transport = oslo_messaging.get_notification_transport(cfg.CONF, f'celadon+{with_hosts(bus, hosts)}')
    endpoint = types.SimpleNamespace(info=print)
    listener = oslo_messaging.get_notification_listener(transport, [oslo_messaging.Target(topic='n')], [endpoint], executor='threading', pool='mine')
    for step in listener.start, listener.stop, listener.wait, transport.cleanup:
        step()
    assert declared(bus)[0]['mine'][0] == kind
    with pytest.raises(amqp.PreconditionFailed):
        declare_as_upstream()
    bus.delete_queue('mine')
    declare_as_upstream()


def with_hosts(bus, count):
    scheme, _, host, vhost = bus.url().split('/')
    return f'{scheme}//{",".join([host] * count)}/{vhost}'
