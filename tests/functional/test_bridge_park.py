# SPDX-License-Identifier: Apache-2.0
"""Events that have to wait for long wait in RabbitMQ."""

import pytest

from oracle import notification
from parts import bridge_config, lasting_queues, on_all_buses, poll, route

DEAD = 'celadon.dead.instances'
LADDER = {'ladder': ['200ms', '1s', '10m']}
QUICK, SLOW, LONG = 'celadon.park.delay.200ms', 'celadon.park.delay.1s', 'celadon.park.delay.10m'
COUNTS = ('x-delivery-count', 'x-acquired-count')  # of what a quorum queue had back
LONG_WAITS = {'base': '1h', 'cap': '1h'}  # half of which is chance


def parking(bus, api, hold_max='0s', backoff=None, park=LADDER, **settings):
    """A configuration whose events wait in the ladder and not in hand."""
    return bridge_config(bus.url(), route(api.url, hold_max=hold_max, backoff=backoff or {'base': '200ms', 'cap': '200ms'},
                                          **settings), park=park)


def keys(count):
    return {f'id-{number}' for number in range(count)}


@on_all_buses
@pytest.mark.sanitized
def test_an_event_that_waits_for_long_waits_in_the_broker_with_its_attempts(bus, api, start_bridge):
    """The state of an event's attempts is in its headers, and nowhere else."""
    answers = [500, 500, 503, 200]
    api.respond = lambda request: answers.pop(0)
    bridge = start_bridge(parking(bus, api, max_attempts=3)).ready()
    bus.publish(notification(), kept='as it was', properties={'expiration': '3600000', 'correlation_id': 'c'})

    api.answered.wait_for(4)
    assert bridge.drain() == 0
    assert [request.status for request in api.requests.items()] == [500, 500, 503, 200]
    assert {request.body for request in api.requests.items()} == {notification()}
    assert bridge.times_parked() >= 3
    assert bus.queue('celadon')[:2] == (0, 0)
    assert bus.queue(DEAD).ready == 0


@pytest.mark.sanitized
def test_attempts_are_counted_across_parks_and_the_dead_letter_says_where_it_came_from(bus, api, start_bridge):
    """Attempts are counted durably, and they end."""
    api.respond = lambda request: 500
    bridge = start_bridge(parking(bus, api, max_attempts=3)).ready()
    bus.publish(notification(), kept='as it was', CC=['elsewhere'], properties={'expiration': '3600000', 'priority': 9})

    dead, = bus.take(DEAD, 1)
    assert bridge.drain() == 0
    assert len(api.requests) == 3
    assert dead.body == notification()
    assert (dead.headers['x-celadon-reason'], int(dead.headers['x-celadon-attempts'])) == ('max_attempts', 3)
    assert dead.headers['kept'] == 'as it was' and dead.properties['priority'] == 9
    assert {name: value for name, value in dead.headers.items() if 'origin' in name} == {
        'x-celadon-origin-exchange': 'nova', 'x-celadon-origin-routing-key': 'notifications.info',
        'x-celadon-origin-queue': 'celadon', 'x-celadon-origin-expiration': '3600000', 'x-celadon-origin-cc': ['elsewhere']}
    assert not {'x-death', 'CC', 'x-celadon-not-before', 'x-celadon-counted', 'x-celadon-priority'} & dead.headers.keys()


@pytest.mark.long
@on_all_buses
@pytest.mark.sanitized
def test_a_wait_that_is_longer_than_its_rung_goes_on_in_the_next_one(bus, api, start_bridge):
    """Nothing is held for longer than the route says, however long it waits."""
    answers = [(500, {'Retry-After': '2.5'}), 200]
    api.respond = lambda request: answers.pop(0)
    bridge = start_bridge(parking(bus, api)).ready()
    bus.publish(notification())

    first, second = api.answered.wait_for(2)
    assert bridge.drain() == 0
    assert second.arrived - first.arrived >= 2.49
    assert bridge.times_parked() >= 3  # 1 s, 1 s and the rest


@pytest.mark.long
@on_all_buses
def test_one_bad_event_leaves_its_place_to_others(bus, api, start_bridge):
    """An event that waits is not in the way, even where one goes at a time."""
    api.respond = lambda request: 500 if request.key == 'id-0' else 200
    start_bridge(parking(bus, api, concurrency=1, hold_max='10s', backoff=LONG_WAITS)).ready()
    bus.publish(*(notification(number) for number in range(20)), properties={'priority': 5})

    api.answered.wait_for_each(keys(20), lambda request: request.key)
    parked, = bus.take(LONG, 1)
    assert parked.body == notification(0) and 'priority' not in parked.properties  # which would keep others waiting
    assert parked.headers['x-celadon-parked-because'] == 'retry'


@pytest.mark.sanitized
def test_an_event_is_acked_only_when_its_parked_copy_is_confirmed(bus, api, start_bridge):
    """The copy first, then the acknowledgement; and the copy is tried for until it is safe."""
    api.respond = lambda request: 500
    bridge = start_bridge(parking(bus, api, backoff=LONG_WAITS)).ready()
    bus.publish(b'not ours', exchange='', key=LONG)
    bus.refuse_publishes(LONG)  # beyond what is there
    with bus.publishes() as wait_for:
        bus.publish(notification(0), notification(1))
        for _ in range(4):
            wait_for('celadon')
    failed, = bridge.lines('BRIDGE-PARK-FAILED')
    assert failed.level == 'ERROR' and LONG in failed.text
    assert bus.queue('celadon')[:2] == (0, 2)

    assert bridge.drain() == 0
    assert bus.queue('celadon')[:2] == (2, 0)

    bus.refuse_publishes(LONG, False)
    second = start_bridge(parking(bus, api, backoff=LONG_WAITS)).ready()
    assert {notification(0), notification(1)} <= {message.body for message in bus.take(LONG, 3)}
    assert second.drain() == 0
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.long
@pytest.mark.sanitized
def test_a_rung_that_was_deleted_is_declared_again(bus, api, start_bridge):
    """What would have vanished comes back to the bridge, which makes a place for it, although a shorter rung has other settings now."""
    api.respond = lambda request: 500
    bridge = start_bridge(parking(bus, api, backoff=LONG_WAITS)).ready()
    bus.delete_queue(LONG)
    bus.delete_queue(SLOW)
    with bus.channel() as channel:
        channel.queue_declare(SLOW, durable=True)
    with bus.broker.events('queue.created') as wait_for:
        bus.publish(notification())
        bridge.wait_log('BRIDGE-PARK-FAILED')
        wait_for(LONG)
    parked, = bus.take(LONG, 1)
    assert parked.body == notification()
    assert bridge.drain() == 0
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.sanitized
def test_what_the_bridge_declares_is_durable_and_bounded_in_time(bus, api, start_bridge):
    """No queue that nobody asked for: one dead-letter queue for each route, one for each rung."""
    start_bridge(parking(bus, api)).ready()
    declared = set(lasting_queues(bus))
    assert declared - {'celadon', DEAD} == {QUICK, SLOW, LONG, 'celadon.park.due', 'celadon.park.overdue'}
    assert all(bus.queue(name).durable for name in (QUICK, SLOW, LONG))


@pytest.mark.long
def test_a_parked_event_is_not_taken_for_a_copy_when_its_connection_is_lost(bus, api, start_bridge):
    """What was parked comes back, perhaps even redelivered, and is not what was handled already."""
    gate = api.hold()
    bridge = start_bridge(parking(bus, api, concurrency=1)).ready()
    bus.publish(notification(1, _unique_id='one'), notification(2, _unique_id='two'))
    api.requests.wait_for(1)
    gate.answer(500)  # parked
    api.requests.wait_for(2)  # the other one; the parked one comes back behind it
    with bus.broker.events('consumer.created') as wait_for:
        bus.close_connections()  # and is delivered once more, redelivered
        wait_for('celadon')
    gate.answer(*[200] * 4)
    api.answered.wait_for_each({'id-1', 'id-2'}, lambda request: request.status == 200 and request.key)
    assert bridge.drain() == 0
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.long
def test_parked_events_outlive_their_broker(restartable_broker, api, start_bridge):
    """What is parked is in durable queues, and finds back when the queue that it came from is there again."""
    broker = restartable_broker
    bus = broker.vhost()
    answers = {key: [500] for key in keys(9)}  # too few for the breaker, which would park some again and again
    api.respond = lambda request: answers[request.key].pop() if answers[request.key] else 200
    bridge = start_bridge(parking(bus, api, durable=True, park={'ladder': ['5s']})).ready()
    bus.publish(*(notification(number) for number in range(9)))
    api.answered.wait_for(9)
    broker.stop()
    broker.start()

    api.answered.wait_for_each(keys(9), lambda request: request.status == 200 and request.key)
    assert bridge.drain() == 0  # a second copy may still be parked: of what was, when its acknowledgement was lost


@pytest.mark.long
@pytest.mark.parametrize('hold_max', ['0s', '10s'])
def test_an_event_that_is_tried_again_is_given_back_to_no_queue(bus, api, start_bridge, hold_max):
    """A quorum queue drops what was given back too often; here once is too often, and five attempts are made."""
    answers = [500] * 4 + [200]
    api.respond = lambda request: answers.pop(0)
    bus.limit_deliveries('celadon', 1)
    bridge = start_bridge(bridge_config(bus.url(rabbit_quorum_queue='true'), route(
        api.url, hold_max=hold_max, backoff={'base': '50ms', 'cap': '50ms'}), park={'ladder': ['50ms']})).ready()
    bus.publish(notification())
    requests = api.answered.wait_for(5)
    assert bridge.drain() == 0
    assert {request.headers['x-celadon-redelivered'] for request in requests} == {'0'}
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.long
def test_a_policy_with_message_ttl_makes_no_wait_shorter(bus, api, start_bridge):
    """RabbitMQ takes the smaller of both, whatever the queue's own argument says."""
    answers = [(500, {'Retry-After': '8'}), 200]
    api.respond = lambda request: answers.pop(0)
    bus.set_policy('all', r'^celadon\.park\.', {'message-ttl': 1000})
    bridge = start_bridge(parking(bus, api, park={'ladder': ['8s']})).ready()
    bus.publish(notification())

    first, second = api.answered.wait_for(2)
    assert second.arrived - first.arrived > 4  # the last seconds may be for clocks that differ
    assert 'celadon doctor' in bridge.lines('BRIDGE-PARK-SHORT')[0].text


@pytest.mark.long
@pytest.mark.brokers
def test_a_policy_that_deletes_dead_letters_is_told_once_before_there_are_any(bus, api, start_bridge):
    """As OpenStack's installers set one for all queues, with two minutes."""
    bus.set_policy('all', '', {'message-ttl': 1000})
    routes = [route(api.url, name=name, **{'from': {'queue': name}, 'match': None}) for name in ('a', 'b')]
    with bus.channel() as channel:
        for name in 'a', 'b':
            channel.queue_declare(name, durable=True, auto_delete=False)
    bridge = start_bridge(bridge_config(bus.url(), *routes)).ready()
    line = bridge.wait_log('BRIDGE-DEAD-LETTER-TTL')
    assert line.level == 'WARN' and 'queue=celadon.dead.' in line.text and 'celadon doctor' in line.text
    assert bridge.drain() == 0
    assert len(bridge.lines('BRIDGE-DEAD-LETTER-TTL')) == 1
    poll(lambda: not [name for name in bus.queues() if name.startswith('celadon.try.')], 'the end of what was tried')


@pytest.mark.long
@pytest.mark.brokers
def test_a_delivery_limit_makes_no_wait_shorter(bus, api, start_bridge):
    """RabbitMQ 4.0 to 4.2 lets an event go whose rung bridges have used 20 times; here once is enough."""
    answers = [(500, {'Retry-After': '8'}), 200]
    api.respond = lambda request: answers.pop(0)
    bus.limit_deliveries('celadon.park.delay.8s', 1)
    bridge = start_bridge(parking(bus, api, hold_max='2s', park={'ladder': ['8s']})).ready()
    bus.publish(notification())
    with bus.channel() as channel:
        for _ in range(2):
            while not (message := channel.basic_get('celadon.park.delay.8s')):
                pass
            channel.basic_reject(message.delivery_tag, requeue=True)

    first, second = api.answered.wait_for(2)
    assert second.arrived - first.arrived > 4
    assert bridge.drain() == 0
    assert int(bridge.lines('BRIDGE-STOPPED')[0].text.split()[-3]) >= 2  # once more, when it came back early
    assert not bridge.lines('BRIDGE-PARK-SHORT')  # which is about policies that delete


@pytest.mark.brokers
def test_an_event_that_came_back_often_is_safe_from_the_delivery_limit(bus, api, start_bridge):
    """A quorum queue counts that, and drops what has come back 20 times: RabbitMQ 4 does by default."""
    with bus.channel() as channel:
        channel.queue_declare('jobs', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'})
        bus.publish(b'1', exchange='', key='jobs')
        while not (message := channel.basic_get('jobs')) or max(message.headers.get(name, 0) for name in COUNTS) < 10:
            if message:
                channel.basic_reject(message.delivery_tag, requeue=True)
    api.hold()
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, **{'from': {'queue': 'jobs'}, 'match': None}), drain='100ms')).ready()
    api.requests.wait_for(1)
    assert bridge.drain() == 0
    event, = bus.take('jobs', 1)
    assert event.body == b'1' and max(event.headers.get(name, 0) for name in COUNTS) == 1
    assert event.headers['x-celadon-parked-because'] == 'returned'


@pytest.mark.long
@pytest.mark.parametrize(('body', 'headers'), [(b'not compressed', {'compression': 'application/x-gzip'}), (b'x' * (3 << 19), {})],
                         ids=['undecodable', 'too_large_for_mem_max'])
def test_an_unreadable_delayed_event_returns_to_its_route_and_becomes_a_dead_letter(bus, api, start_bridge, body, headers):
    bridge = start_bridge(bridge_config(bus.url(), route(api.url), park=LADDER, mem_max='8MiB')).ready()
    bus.publish(body, exchange=QUICK, key='celadon', **headers)

    dead, = bus.take(DEAD, 1)
    assert bridge.drain() == 0
    assert (dead.body, bus.queue('celadon')[:2]) == (body, (0, 0))
