# SPDX-License-Identifier: Apache-2.0
"""Dead letters that an operator moves back to their source queue, as "Move messages" in RabbitMQ's management UI does."""

import amqp
import pytest

from oracle import notification
from parts import Ledger, bridge_config, poll, route

MATCHING, OTHER = ['routing_key eq notifications.info', 'exchange eq nova'], ['routing_key eq other']


def move(bus, letters):
    with bus.channel() as channel:
        for letter in letters:
            channel.basic_publish_confirm(amqp.Message(letter.body, **letter.properties), exchange='', routing_key='celadon')


def named(api, name, match, **settings):
    return route(f'{api.url}/{name}', name, match=match, **settings)


def names(requests):
    return sorted(request.path.rpartition('/')[2] for request in requests)


@pytest.mark.sanitized
def test_no_moved_dead_letter_is_lost_while_events_arrive_and_the_bridge_is_killed(bus, api, start_bridge):
    api.respond = lambda request: 400
    config = bridge_config(bus.url(), route(api.url, match=MATCHING))
    bridge, ledger = start_bridge(config).ready(), Ledger(bus)
    ledger.publish(8)
    letters = bus.take('celadon.dead.instances', 8)

    api.respond = lambda request: 200
    move(bus, letters[:4])
    ledger.publish(10)
    with ledger.incident('kill -9', 22):
        bridge.kill()
        move(bus, letters[4:])
        bridge = start_bridge(config).ready()
    ledger.publish(10)
    poll(lambda: {request.key for request in api.answered.items() if request.status == 200} == ledger.ids, 'all events')
    assert bridge.drain() == 0
    ledger.balance(api.requests.items())


@pytest.mark.sanitized
def test_a_moved_dead_letter_goes_only_to_the_route_that_failed(bus, api, start_bridge):
    api.respond = lambda request: 200 if request.path.endswith('/a') else 400
    bridge = start_bridge(bridge_config(bus.url(), *(named(api, name, MATCHING) for name in 'abc'))).ready()
    bus.publish(notification(_unique_id='u'))
    api.answered.wait_for(3)

    api.respond = lambda request: 200
    move(bus, bus.take('celadon.dead.b', 1) + bus.take('celadon.dead.c', 1))
    api.answered.wait_for(5)
    assert bridge.drain() == 0
    assert names(api.requests.items(3)) == ['b', 'c']
    assert {request.key for request in api.requests.items()} == {'id-1'}


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('routes', ['abc', 'a'])
def test_a_moved_unmatched_dead_letter_is_offered_to_all_routes_and_is_never_deleted(bus, api, start_bridge, routes):
    def config(match, on_unmatched):
        return bridge_config(bus.url(), *(named(api, name, match, on_unmatched=on_unmatched) for name in routes))

    bridge = start_bridge(config(OTHER, 'dead_letter')).ready()
    bus.publish(notification())
    letters = bus.take('celadon.dead.a', 1)
    assert bridge.drain() == 0

    bridge = start_bridge(config(OTHER, 'ack')).ready()
    move(bus, letters)
    again, = bus.take('celadon.dead.a', 1)
    assert (again.headers['x-celadon-reason'], again.headers['x-celadon-replays']) == ('unmatched', 1)
    assert bridge.drain() == 0

    start_bridge(config(MATCHING, 'ack')).ready()
    move(bus, [again])
    assert names(api.requests.wait_for(len(routes))) == list(routes)


def test_a_moved_dead_letter_that_is_still_unreadable_keeps_its_origin(bus, api, start_bridge):
    start_bridge(bridge_config(bus.url(), route(api.url))).ready()
    bus.publish(b'not a notification')
    move(bus, bus.take('celadon.dead.instances', 1))

    again, = bus.take('celadon.dead.instances', 1)
    assert again.headers['x-celadon-origin-routing-key'] == 'notifications.info'
