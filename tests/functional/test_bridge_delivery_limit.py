# SPDX-License-Identifier: Apache-2.0
"""The bridge does not take a quorum queue's events beyond the queue's delivery limit."""

import json

import amqp
import pytest

from parts import Admin, bridge_config, poll, route, run_program

pytestmark = pytest.mark.brokers

DEAD = 'celadon.dead.instances'
ORDERED = {'order': 'key', 'order_key': '{json:/account}'}


def declare(bus, limit):
    with bus.channel() as channel:
        channel.queue_declare('q', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum', 'x-delivery-limit': limit})


def publish(bus, count, size=0, first=0):
    with bus.channel() as channel:
        for number in range(first, first + count):
            body = json.dumps({'account': number % 3, 'padding': 'x' * size})
            channel.basic_publish_confirm(amqp.Message(body, message_id=f'e{number}', delivery_mode=2), routing_key='q')


def spend_deliveries(bus, count, times):
    for _ in range(times):
        with bus.channel() as channel:
            for _ in range(count):
                poll(lambda channel=channel: channel.basic_get('q'), 'an event')
        poll(lambda: bus.queue('q').ready == count, 'the requeued events')


def config(bus, api, source=None, mem_max='8MiB', **settings):
    return bridge_config(bus.url(), route(api.url, match=None, max_message='1MiB', **{'from': source or {'queue': 'q'}}, **settings),
                         mem_max=mem_max, admin={'listen': '127.0.0.1:0'}, drain='100ms')


def ids(messages):
    return sorted(message.properties['message_id'] for message in messages)


def all_ids(count):
    return sorted(f'e{number}' for number in range(count))


@pytest.mark.long
def test_a_route_that_only_implies_no_limit_does_not_close_its_channel_for_memory(bus, api, start_bridge, tmp_path):
    source = {'binding': {'exchange': 'amq.topic', 'keys': ['#'], 'queue': 'q', 'quorum': True, 'single_active_consumer': True}}
    path = tmp_path / 'checked.yaml'
    for settings, is_reported in ({}, True), ({'delivery_limit': 'none'}, False):
        path.write_text(config(bus, api, source, **ORDERED, **settings))
        checked = run_program('bridge', 'check', str(path))
        assert ('set "delivery_limit: none"' in checked.stdout + checked.stderr) == is_reported
    bus.limit_deliveries('q', 3)
    gate = api.hold()
    bridge = start_bridge(config(bus, api, source, **ORDERED), services=False).ready()
    publish(bus, 60, 400_000)
    assert 'delivery_limit: none' in bridge.wait_log('BRIDGE-ORDER-REQUEUE').text
    api.respond = lambda request: 200
    gate.answer(*[200] * 60)
    poll(lambda: len({request.key for request in api.answered.items()}) == 60, 'all events')


@pytest.mark.long
@pytest.mark.parametrize('settings', [{}, {**ORDERED, 'delivery_limit': 12}], ids=['unordered', 'ordered'])
def test_a_moved_dead_letter_has_the_delivery_count_of_its_source_queue(bus, api, start_bridge, settings):
    declare(bus, 12)
    publish(bus, 3)
    api.respond = lambda request: 400
    bridge = start_bridge(config(bus, api, **settings), services=False).ready()
    letters = bus.take(DEAD, 3)
    assert bridge.drain() == 0
    with bus.channel() as channel:
        for letter in letters:
            channel.basic_publish_confirm(amqp.Message(letter.body, **letter.properties), routing_key='q')
    spend_deliveries(bus, 3, 12)
    api.hold()
    bridge = start_bridge(config(bus, api, **settings), services=False).ready()
    api.requests.wait_for(6)
    assert bridge.drain() == 0
    assert ids(bus.take(DEAD if settings else 'q', 3)) == all_ids(3)


def test_prefetched_events_on_their_last_delivery_are_republished_without_a_free_handler(bus, api, start_bridge):
    """Another consumer returns e2 and e3 for their last delivery, while e0 and e1 occupy both handlers."""
    declare(bus, 20)
    publish(bus, 2, first=2)
    spend_deliveries(bus, 2, 19)
    api.hold()
    with bus.channel() as other_consumer:
        assert other_consumer.basic_get('q') and other_consumer.basic_get('q')
        publish(bus, 2)
        bridge = start_bridge(config(bus, api, concurrency=2), services=False).ready()
        api.requests.wait_for(2)
    poll(lambda: Admin(bridge).route()['parked'] == 2, 'two republished events')
    assert bridge.drain() == 0
    assert ids(bus.take('q', 4)) == all_ids(4)


@pytest.mark.long
def test_an_aborted_event_is_dead_lettered_if_its_full_queue_refuses_the_copy_on_its_last_delivery(bus, api, start_bridge):
    bus.bind_queue('q', 'shop', [], durable=True,
                   arguments={'x-queue-type': 'quorum', 'x-delivery-limit': 20, 'x-max-length': 1, 'x-overflow': 'reject-publish'})
    publish(bus, 1)
    spend_deliveries(bus, 1, 19)
    with bus.channel() as other_consumer:
        poll(lambda: other_consumer.basic_get('q'), 'the event')
        with pytest.raises(amqp.exceptions.MessageNacked):
            publish(bus, 100, first=1)
        waiting = bus.queue('q').ready
    poll(lambda: bus.queue('q').ready == waiting + 1, 'the requeued event')
    api.hold()
    bridge = start_bridge(config(bus, api, concurrency=1), services=False).ready()
    assert api.requests.get(0).key == 'e0'
    assert bridge.drain() == 0
    letter, = bus.take(DEAD, 1)
    assert (letter.properties['message_id'], letter.headers['x-celadon-reason']) == ('e0', 'max_attempts')


@pytest.mark.long
def test_a_shutdown_dead_letters_only_the_events_whose_backlog_copy_is_refused_on_their_last_delivery(bus, api, start_bridge):
    declare(bus, 20)
    publish(bus, 2)
    spend_deliveries(bus, 2, 20)
    publish(bus, 1, first=2)
    bus.set_policy('full', r'^celadon\.park\.for\.', {'max-length': 0, 'overflow': 'reject-publish'})
    bus.bind_queue('celadon.park.for.instances', 'shop', [], durable=True)
    source = {'from': {'queue': 'q'}}
    routes = route(api.url, match=None, paused=True, **source), route(api.url, 'other', match=['json:/account eq 9'], **source)
    bridge = start_bridge(bridge_config(bus.url(), *routes, admin={'listen': '127.0.0.1:0'}, drain='1m'), services=False).ready()
    bridge.wait_log('BRIDGE-PARK-FAILED')
    poll(lambda: Admin(bridge).route()['received'] == 3, 'the start of all events')
    assert bridge.drain() == 0
    letters = bus.take(DEAD, 2)
    assert ids(letters) == all_ids(2) and {letter.headers['x-celadon-reason'] for letter in letters} == {'max_attempts'}
    assert ids(bus.take('q', 1)) == ['e2']


def test_an_ordered_event_keeps_its_backoff_through_a_redelivery_until_a_probe(bus, api, start_bridge):
    """Account 1 is healthy, and its event follows the redelivery."""
    declare(bus, 1000)
    publish(bus, 1)
    api.respond = lambda request: 504 if request.key == 'e0' else 200
    bridge = start_bridge(config(bus, api, **ORDERED, breaker='off', order_block_max='15m', backoff={'base': '10m', 'cap': '10m'}),
                          services=False).ready()
    poll(lambda: Admin(bridge).route()['held'] == 1 and len(api.answered) == 1, 'the backoff')
    bus.close_connections()
    poll(lambda: Admin(bridge).route()['received'] == 2, 'the redelivery')
    publish(bus, 1, first=1)
    api.answered.first(lambda request: request.key == 'e1')
    assert [request.key for request in api.requests.items()] == ['e0', 'e1']
    Admin(bridge).post('/routes/instances/probe')
    assert api.requests.get(2).key == 'e0'
