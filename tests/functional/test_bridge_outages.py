# SPDX-License-Identifier: Apache-2.0
"""The API fails, the broker goes away, the bridge is killed: nothing is lost, nothing is acknowledged early."""

from collections import Counter

import pytest

from oracle import message_id, notification, sent_texts
from parts import Publisher, SlammedDoor, bridge_config, poll, random_event, route


def publish_events(bus, rng, count, durable=False):
    """Publish matching events; returns their texts by message id."""
    sent_texts(bus)  # a broker that was killed may bring back copies of earlier ones
    with Publisher(bus, 'messaging', durable=durable) as v1, Publisher(bus, 'messagingv2', durable=durable) as v2:
        for _ in range(count):
            rng.choice((v1, v2)).notify(*random_event(rng, matching=True))
    texts = {message_id(text): text for text in sent_texts(bus)}
    assert len(texts) == count
    return texts


def assert_each_arrived(requests, texts):
    """Each event was answered with 200 at least once, and always had its own text. Returns how many came again."""
    delivered = Counter(request.key for request in requests if request.status == 200)
    assert delivered.keys() == texts.keys()
    assert all(request.body == texts[request.key] for request in requests)
    return delivered.total() - len(delivered)


@pytest.mark.sanitized
def test_an_api_that_is_down_at_the_start_is_waited_for(bus, api, start_bridge):
    api.stop()
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=200, backoff={'base': '20ms', 'cap': '200ms'}))).ready()
    bus.publish(*(notification(number) for number in range(10)))
    bridge.wait_log('BRIDGE-ROUTE-FAILING')
    api.start()
    api.requests.wait_for_each({f'id-{number}' for number in range(10)}, lambda request: request.key)
    bridge.wait_log('BRIDGE-ROUTE-RECOVERED')


@pytest.mark.long
@pytest.mark.sanitized
def test_a_broker_that_is_down_at_the_start_is_waited_for(restartable_broker, api, start_bridge):
    """Neither a broker nor an API that is down keeps the bridge from starting."""
    broker = restartable_broker
    bus = broker.vhost()
    bus.bind_queue('celadon', durable=True)
    bus.publish(*(notification(number) for number in range(10)))
    broker.stop()

    bridge = start_bridge(bridge_config(bus.url(), route(api.url, durable=True)))
    assert str(broker.port) in bridge.wait_log('TRANSPORT-DOWN').text
    assert bridge.lines('BRIDGE-READY') == []
    broker.start()
    bridge.ready()
    bus.publish(notification(10))

    api.requests.wait_for_each({f'id-{number}' for number in range(11)}, lambda request: request.key)
    assert bridge.drain() == 0
    assert len(api.requests) == 11
    assert bus.queue('celadon')[:3] == (0, 0, 0)


@pytest.mark.long
def test_a_bridge_that_starts_during_an_alarm_empties_the_queues(bus, api, start_bridge):
    """They may be why there is an alarm. RabbitMQ takes one message more from a connection, and then none."""
    config = bridge_config(bus.url(), *(route(f'{api.url}/{name}', name, pool=name) for name in 'abc'))
    assert start_bridge(config).ready().drain() == 0
    bus.publish(*(notification(number) for number in range(10)))
    with bus.broker.memory_alarm():
        bridge = start_bridge(config).ready()
        api.requests.wait_for(30)
        assert bridge.drain() == 0


def test_a_route_that_a_restart_of_the_broker_would_empty_is_told_at_the_start(bus, api, start_bridge):
    bridge = start_bridge(bridge_config(
        bus.url(), route(api.url, name='keeps', pool='one'), route(api.url, name='loses', pool=None))).ready()
    line, = bridge.lines('BRIDGE-NOT-DURABLE')
    assert 'route=loses ' in line.text and 'amqp_durable_queues' in line.text
    assert line.level == 'WARN'
    assert bus.queue('one').durable


@pytest.mark.parametrize('option', ['amqp_durable_queues', 'rabbit_quorum_queue'])
def test_a_transport_whose_queues_are_durable_needs_no_warning(bus, api, start_bridge, option):
    bridge = start_bridge(bridge_config(bus.url(**{option: 'true'}), route(api.url, pool='one'))).ready()
    assert bridge.lines('BRIDGE-NOT-DURABLE') == []
    assert bus.queue('one').durable


@pytest.mark.sanitized
def test_sigterm_ends_a_bridge_that_waits_for_its_broker(bus, api, start_bridge):
    api.stop()
    with SlammedDoor(api.port) as door:
        bridge = start_bridge(bridge_config(bus.url(port=api.port), route(api.url), drain='10m'))
        bridge.wait_log('TRANSPORT-DOWN')
        door.connections.wait_for(2)  # it tries again
        assert bridge.drain() == 0
    assert bridge.lines('BRIDGE-READY') == [] == bridge.lines('BRIDGE-FAILED')
    assert len(bridge.lines('BRIDGE-STOPPED')) == 1


@pytest.mark.long
@pytest.mark.sanitized
def test_the_bridge_comes_back_by_itself_when_its_connections_are_closed(bus, api, start_bridge, rng, note):
    """An answer that comes when its channel has gone is not acknowledged on another one."""
    bridge = start_bridge(bridge_config(bus.url(), route(api.url))).ready()
    gate = api.hold()
    texts = publish_events(bus, rng, 400)

    for closing in range(3):
        gate.answer(*[200] * 100)
        api.requests.wait_for(100 * (closing + 1))
        seen = len(bridge.log)
        bus.close_connections()
        bridge.wait_log('TRANSPORT-DOWN', start=seen)
        bridge.wait_log('TRANSPORT-UP', start=seen)
    api.respond = lambda request: 200
    gate.answer(*[200] * 400)

    api.requests.wait_for_each(texts, lambda request: request.key)
    assert bridge.drain() == 0
    note(f'{assert_each_arrived(api.requests.items(), texts)} of {len(texts)} events came again')
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.sanitized
def test_the_copies_that_reconnects_bring_do_not_add_up(bus, api, start_bridge, rng):
    """While the API fails, each reconnect brings all events once more: those that wait are forgotten, those that were
    delivered meanwhile are not sent again."""
    api.respond = lambda request: 503
    settings = dict(concurrency=16, max_attempts=400, backoff={'base': '300ms', 'cap': '300ms'})  # more than three reconnects take
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, **settings))).ready()
    texts = publish_events(bus, rng, 100)
    api.requests.wait_for(16)

    with bus.broker.events('consumer.created') as wait_for:
        for _ in range(3):
            bus.close_connections()
            wait_for('celadon')
    api.respond = lambda request: 200
    api.answered.wait_for_each(texts, lambda request: request.status == 200 and request.key)
    poll(lambda: not any(sum(bus.queue(name)[:2]) for name in ('celadon.park.delay.10s', 'celadon.park.due', 'celadon')), 'copies that were parked')
    assert bridge.drain() == 0
    delivered = [request for request in api.requests.items() if request.status == 200]
    # A copy may begin while the original waits for its retry. An event that is parked while its consumer is down is also redelivered.
    assert len(delivered) <= len(texts) + 16 + bridge.times_parked()
    assert bus.queue('celadon')[:2] == (0, 0)
