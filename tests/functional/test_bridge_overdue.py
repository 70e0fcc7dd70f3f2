# SPDX-License-Identifier: Apache-2.0
"""Delayed events that cannot return to their source queue hold up no other route, and are not lost."""

import json
import time

import pytest

from parts import Admin, bridge_config, on_both_buses, poll, route, run_program
from parts.proxy import AmqpProxy, hold, internal_error

DELAY, DUE, OVERDUE = 'celadon.park.delay.200ms', 'celadon.park.due', 'celadon.park.overdue'
STRANDED = 150  # more than RabbitMQ's dead-letter worker holds (32), and than the bridge prefetches (128)
BODIES = {b'%d' % number for number in range(STRANDED)}


def declare(bus, name, **arguments):
    with bus.channel() as channel:
        channel.queue_declare(name, durable=True, auto_delete=False, arguments=arguments)


def is_bound(bus, queue):
    """The binding is the last step of a declaration."""
    bindings = f'rabbit_binding:list_for_source(rabbit_misc:r(<<"{bus.name}">>, exchange, <<"{queue}">>))'
    return bus.broker.evaluate(f'length({bindings})') == '1'


def config(bus, api, *names, ladder='200ms', **url_options):
    """Routes that park each failed event. Each declares and consumes a queue with its own name."""
    routes = [route(api.url, name, match=None, hold_max='0s', backoff={'base': '200ms', 'cap': '200ms'},
                    **{'from': {'binding': {'exchange': 'shop', 'declare_exchange': True, 'keys': [name], 'queue': name}}}) for name in names]
    return bridge_config(bus.url(**url_options), *routes, park={'ladder': [ladder]}, admin={'listen': '127.0.0.1:0'})


def delay_events(bus, queue, exchange=DELAY):
    bus.publish(*BODIES, exchange=exchange, key=queue, **{'x-celadon-not-before': 0})


def check_that_a_retry_arrives(bus, api):
    answers = [500, 200]
    api.respond = lambda request: answers.pop(0) if request.body == b'"live"' else 200
    bus.publish(b'"live"', exchange='', key='live')
    api.answered.wait_for_each({(b'"live"', 200)}, lambda request: (request.body, request.status))


def findings(bridge, *arguments):
    done = run_program('bridge', 'doctor', bridge.config_path, '--json', *arguments)
    return ' '.join(str(json.loads(line)) for line in done.stdout.splitlines())


@pytest.mark.long
@on_both_buses
@pytest.mark.brokers
@pytest.mark.sanitized
def test_events_of_a_deleted_queue_are_overdue_until_it_exists_again(bus, api, start_bridge):
    bridge = start_bridge(config(bus, api, 'live')).ready()
    delay_events(bus, 'old')
    check_that_a_retry_arrives(bus, api)

    assert 'queue old: the queue does not exist' in bridge.wait_log('BRIDGE-PARK-OVERDUE').text
    poll(lambda: f'{STRANDED} delayed events are overdue' in findings(bridge), 'the finding of doctor')
    Admin(bridge).wait_for_note(f'cannot return to their source queue: {STRANDED};')
    bridge.reload(config(bus, api, 'live', 'old'))
    api.answered.wait_for_each(BODIES, lambda request: request.body)
    bridge.wait_log('BRIDGE-PARK-RETURNED')
    assert bridge.drain() == 0
    assert len(api.requests) == STRANDED + 2
    assert bus.queue(DUE).ready == bus.queue(OVERDUE).ready == 0


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_a_missing_backlog_queue_is_declared_for_its_delayed_events(bus, api, start_bridge):
    bridge = start_bridge(config(bus, api, 'live')).ready()
    delay_events(bus, 'celadon.park.for.live')
    api.answered.wait_for_each(BODIES, lambda request: request.body)
    assert bridge.drain() == 0
    assert len(api.requests) == STRANDED


@pytest.mark.long
@pytest.mark.brokers
def test_events_of_a_full_queue_return_when_it_has_room(bus, api, start_bridge):
    bridge = start_bridge(config(bus, api, 'live')).ready()
    declare(bus, 'full')
    bus.refuse_publishes('full')
    delay_events(bus, 'full')
    check_that_a_retry_arrives(bus, api)

    assert 'queue full: the queue is full' in bridge.wait_log('BRIDGE-PARK-OVERDUE').text
    bus.refuse_publishes('full', False)
    events = bus.take('full', STRANDED)
    assert {event.body for event in events} == BODIES
    assert not any('x-celadon-return-to' in event.headers for event in events)


@pytest.mark.brokers
@pytest.mark.long
@pytest.mark.parametrize('was_used', [False, True])
def test_a_queue_that_confirms_nothing_holds_up_no_other_route(bus, api, start_bridge, was_used):
    """As a quorum queue without a majority. RabbitMQ blocks a channel at its first message for that queue, or else at the 32nd."""
    def tell_queue(what):
        queue = f'element(2, rabbit_amqqueue:lookup(rabbit_misc:r(<<"{bus.name}">>, queue, <<"down">>)))'
        bus.broker.evaluate(f'sys:{what}(element(1, amqqueue:get_pid({queue})))')

    bridge = start_bridge(config(bus, api, 'live')).ready()
    declare(bus, 'down', **{'x-queue-type': 'quorum'})
    if was_used:
        bus.publish(b'first', b'second', exchange=DELAY, key='down')
        bus.take('down', 2)
    tell_queue('suspend')
    try:
        delay_events(bus, 'down')
        check_that_a_retry_arrives(bus, api)
        assert 'queue down: timed out waiting for publisher confirms' in bridge.wait_log('BRIDGE-PARK-OVERDUE').text
    finally:
        tell_queue('resume')
    bridge.wait_log('BRIDGE-PARK-RETURNED')
    poll(lambda: bus.queue('down').ready >= STRANDED, 'the events')
    assert sorted(event.body for event in bus.take('down')) == sorted(BODIES)


@pytest.mark.long
def test_the_due_queue_and_the_overdue_queue_are_declared_again(bus, api, start_bridge):
    """No deletion overlaps a declaration here, because that overlap can break every quorum queue of RabbitMQ 3.10."""
    bridge = start_bridge(config(bus, api, 'live')).ready()
    poll(lambda: bus.queue(DUE).consumers == 1, 'the consumer')
    with bridge.suspended():
        bus.delete_queue(OVERDUE)
        bus.delete_queue(DUE)
    poll(lambda: is_bound(bus, DUE) and is_bound(bus, OVERDUE), 'the declarations')
    with bridge.suspended():
        bus.delete_queue(OVERDUE)
    bus.publish(b'1', exchange=DELAY, key='old')
    check_that_a_retry_arrives(bus, api)
    bridge.wait_log('BRIDGE-PARK-OVERDUE')


@pytest.mark.long
def test_an_interrupted_declaration_of_the_due_queue_is_repeated(bus, api, start_bridge):
    """The queue exists and can be consumed, but without its binding no delayed event arrives there."""
    with AmqpProxy(bus.broker.port) as proxy:
        bridge = start_bridge(config(bus, api, 'live', port=proxy.port)).ready()
        poll(lambda: bus.queue(DUE).consumers == 1, 'the consumer')
        fault = proxy.at('client', 'queue.bind', internal_error, times=100, containing=DUE.encode())
        with bridge.suspended():
            bus.delete_queue(DUE)
        bridge.wait_log('BRIDGE-PARK-DUE-FAILED')
        fault.cancel()
        poll(lambda: is_bound(bus, DUE), 'the binding')
        check_that_a_retry_arrives(bus, api)


@pytest.mark.long
def test_an_event_that_a_shovel_has_moved_still_finds_its_source_queue(bus, api, start_bridge):
    """A shovel replaces the routing key. A message without any source queue must not go round for ever."""
    bridge = start_bridge(config(bus, api, 'live')).ready()
    bus.publish(b'1', exchange='', key=DUE, **{'x-celadon-return-to': 'live'})
    bus.publish(b'2', exchange='', key=DUE)
    assert api.answered.wait_for(1)[0].body == b'1'
    assert 'does not identify its source queue' in bridge.wait_log('BRIDGE-PARK-OVERDUE').text


@pytest.mark.brokers
def test_without_a_current_bridge_rabbitmq_returns_due_events_itself(bus, api, start_bridge):
    """After a downgrade. The policy is the one that the manual gives to shorten the hour."""
    bridge = start_bridge(config(bus, api, 'live')).ready()
    assert bridge.drain() == 0
    bus.publish(b'1', exchange=DELAY, key='live')
    poll(lambda: '1 delayed events are due' in findings(bridge), 'the finding of doctor')
    bus.set_policy('downgrade', r'^celadon\.park\.due$', {'message-ttl': 100})
    assert bus.take(DUE, 1)[0].body == b'1'
    bus.publish(b'2', exchange=DELAY, key='live')
    assert bus.take('live', 1)[0].body == b'2'


@pytest.mark.brokers
@pytest.mark.long
def test_events_in_a_delay_queue_of_version_0_2_arrive_and_its_blockage_is_reported(broker, bus, api, start_bridge):
    old, management = 'celadon.park.200ms', broker.start_management()
    bridge = start_bridge(config(bus, api, 'live')).ready()
    bus.bind_queue(old, old, ['#'], durable=True, arguments={
        'x-queue-type': 'quorum', 'x-overflow': 'reject-publish', 'x-dead-letter-exchange': '',
        'x-dead-letter-strategy': 'at-least-once', 'x-message-ttl': 200})
    delay_events(bus, 'live', old)
    api.answered.wait_for_each(BODIES, lambda request: request.body)

    delay_events(bus, 'old', old)
    check_that_a_retry_arrives(bus, api)
    poll(lambda: f'{STRANDED} delayed events are overdue inside RabbitMQ' in findings(bridge, '--management', management), 'the finding')


@pytest.mark.long
@pytest.mark.parametrize('queue', [DUE, OVERDUE])
def test_a_shutdown_waits_for_the_confirm_of_a_returning_event(bus, api, start_bridge, queue):
    declare(bus, 'other')
    bus.publish(b'older', exchange='', key='other')
    with AmqpProxy(bus.broker.port) as proxy:
        bridge = start_bridge(config(bus, api, 'live', port=proxy.port), services=False).ready()
        publish = proxy.at('client', 'basic.publish body', hold, containing=b'delayed')
        bus.publish(b'delayed', exchange=queue, key='other')
        publish.happened.wait_for(1)
        bridge.terminate()
        bridge.wait_log('BRIDGE-DRAINING')
        time.sleep(2)  # a slow network
        publish.release()
        assert bridge.wait_exit() == 0
    assert [event.body for event in bus.take('other', 2)] == [b'older', b'delayed']
    poll(lambda: bus.queue(queue)[:3] == (0, 0, 0), 'the acknowledgement')
