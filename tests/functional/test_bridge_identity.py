# SPDX-License-Identifier: Apache-2.0
"""What an event is known by: the same key wherever it waits, and another one for another event."""

import json

import pytest

from oracle import inner_text, notification
from parts import bridge_config, on_both_buses, route, run_program


def orders(bus, api, **settings):
    """A configuration with one route for plain messages, which wait in the ladder and not in hand."""
    source = {'binding': {'exchange': 'shop', 'queue': 'orders', 'declare_exchange': True}}
    return bridge_config(bus.url(), {'name': 'orders', 'from': source, 'to': {'url': api.url}, 'hold_max': '0s',
                                     'backoff': {'base': '200ms', 'cap': '200ms'}, **settings}, park={'ladder': ['200ms']})


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_an_event_without_an_id_has_one_key_for_all_attempts_and_in_its_dead_letter(bus, api, start_bridge):
    api.respond = lambda request: 500
    bridge = start_bridge(orders(bus, api, max_attempts=2)).ready()
    bus.publish(b'{"item": "tea"}', b'{"item": "tea"}', exchange='', key='orders')  # two equal orders are two
    requests = api.answered.wait_for(4)
    assert bridge.drain() == 0
    keys = [request.key for request in requests]
    assert len(set(keys)) == 2 and all(keys.count(key) == 2 for key in keys)

    api.respond = lambda request: 200
    assert run_program('bridge', 'replay', bridge.config_path).returncode == 0
    start_bridge(orders(bus, api)).ready()
    assert {request.key for request in api.answered.wait_for(6)[4:]} == set(keys)


@on_both_buses
def test_what_an_older_version_has_parked_keeps_its_key(bus, api, start_bridge):
    """That was a CloudEvent's id alone."""
    event = {'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/kitchen', 'ce-type': 't'}
    parked = {'x-celadon-not-before': 0, 'x-celadon-attempts': 1, 'x-celadon-origin-queue': 'orders', 'x-celadon-route': 'orders'}
    start_bridge(orders(bus, api)).ready()
    bus.publish(b'{}', exchange='', key='orders', **event, **parked)
    bus.publish(b'{}', exchange='', key='orders', **event)
    assert {request.key for request in api.answered.wait_for(2)} == {'1', '/kitchen 1'}


@pytest.mark.sanitized
def test_no_token_of_a_caller_leaves_unless_the_route_wants_it(bus, api, start_bridge):
    """Older releases of oslo.messaging send the whole context."""
    event = notification(_context_auth_token='gAAAA', _context_user='u')
    plain = {'name': 'plain', 'from': {'binding': {'exchange': 'nova', 'queue': 'plain'}}, 'to': {'url': f'{api.url}/plain'}}
    start_bridge(bridge_config(bus.url(), route(f'{api.url}/usual'), plain,
                               route(None, name='all', to={'url': f'{api.url}/all', 'context': True}))).ready()
    bus.publish(json.dumps({'oslo.version': '2.0', 'oslo.message': event.decode()}).encode())
    bodies = {request.path: inner_text(request.body) for request in api.answered.wait_for(3)}
    without = event.replace(b'"gAAAA"', b'null')
    assert bodies == {'/usual': without, '/plain': without, '/all': event}


@pytest.mark.sanitized
def test_a_lost_connection_costs_no_event_of_a_sender_with_one_id_for_all(bus, api, start_bridge):
    gate = api.hold()
    bridge = start_bridge(orders(bus, api, concurrency=1)).ready()
    events = [b'{"state": "%s"}' % state for state in (b'created', b'paid', b'sent', b'returned')]
    bus.publish(*events, exchange='', key='orders', properties={'message_id': '17'})
    api.requests.wait_for(1)
    gate.answer(200)
    api.requests.wait_for(2)
    with bus.broker.events('consumer.created') as wait_for:
        bus.close_connections()
        wait_for('orders')
    gate.answer(*[200] * 5)
    api.answered.wait_for_each(set(events), lambda request: request.body)
    assert bridge.drain() == 0
    assert [request.body for request in api.requests.items()].count(events[1]) == 1  # it was in hand
    assert bus.queue('orders')[:2] == (0, 0)
