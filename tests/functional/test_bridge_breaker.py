# SPDX-License-Identifier: Apache-2.0
"""When the fault is not the events': the route stops, and begins again with care."""

import threading
from collections import Counter

import pytest

from oracle import notification
from parts import PATIENCE_S, Admin, bridge_config, route

DEAD = 'celadon.dead.instances'


def keys(count):
    return {f'id-{number}' for number in range(count)}


def assert_all_delivered_once(bus, bridge, api, count):
    api.answered.wait_for_each(keys(count), lambda request: request.status == 200 and request.key)
    assert bridge.drain() == 0
    delivered = Counter(request.key for request in api.requests.items() if request.status == 200)
    assert delivered == Counter(keys(count))
    assert bus.queue('celadon')[:2] == (0, 0)
    assert bus.queue(DEAD).ready == 0


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('status', [301, 401, 403, 404, 405, 410, 415, 501, 511])
def test_a_bad_deployment_stops_the_route_and_makes_no_dead_letters(bus, api, start_bridge, status):
    """When all that an API says is "forbidden" or "not found", it is the deployment that is wrong and not the events."""
    published = threading.Event()  # one event alone would be taken for a bad one
    api.respond = lambda request: published.wait(PATIENCE_S) and status
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=1), park={'ladder': ['100ms']})).ready()
    bus.publish(*(notification(number) for number in range(100)))
    published.set()

    opened = bridge.wait_log('BRIDGE-ROUTE-OPEN')
    assert str(status) in opened.text
    begun = len(api.requests)
    api.requests.wait_for(begun + 3)  # probes
    assert bus.queue('celadon').ready > 20
    assert len({request.key for request in api.requests.items()}) < 60  # the others were not even tried
    api.respond = lambda request: 200
    bridge.wait_log('BRIDGE-ROUTE-CLOSED')
    assert_all_delivered_once(bus, bridge, api, 100)


@pytest.mark.long
@pytest.mark.parametrize('status', [403, 404, 410])
def test_a_deployment_that_goes_bad_under_load_makes_no_dead_letters(bus, api, start_bridge, status):
    """That events went well until now is no proof that it is this one's fault."""
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=1), park={'ladder': ['100ms']})).ready()
    bus.publish(*(notification(number) for number in range(20)))
    api.answered.wait_for(20)
    api.respond = lambda request: status
    bus.publish(*(notification(number) for number in range(20, 60)))
    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    api.respond = lambda request: 200
    assert_all_delivered_once(bus, bridge, api, 60)


def test_an_answer_that_was_on_its_way_when_the_api_went_bad_does_not_speak_for_it(bus, api, start_bridge):
    """Only a request that begins after a refusal can show that the API works and the event is at fault."""
    refused = threading.Event()
    refusals = [403, 403]

    def respond(request):
        if request.key == 'id-0':
            refused.wait(PATIENCE_S)
            return 200
        return refusals.pop() if refusals else 200

    api.respond = respond
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=1))).ready()
    bus.publish(notification(0))
    api.requests.wait_for(1)
    bus.publish(notification(1))
    api.answered.first(lambda request: request.key == 'id-1')
    refused.set()
    assert_all_delivered_once(bus, bridge, api, 2)


@pytest.mark.sanitized
def test_an_open_breaker_stops_intake_and_costs_no_attempts(bus, api, start_bridge):
    """While nobody answers, all events but a few stay in the queue, however often the API is asked."""
    api.stop()
    bridge = start_bridge(bridge_config(bus.url(), route(
        api.url, max_attempts=6, concurrency=4, breaker={'open': '50ms', 'cap': '50ms'}), admin={'listen': '127.0.0.1:0'})).ready()
    bus.publish(*(notification(number) for number in range(50)))

    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    Admin(bridge).wait_for('/routes/instances', lambda answer: answer.json()['attempts'] > 40)
    state = bus.queue('celadon')
    assert state.ready + state.unacked == 50
    assert state.unacked <= 16  # twice the concurrency or 16, which is what is sent ahead
    api.start()
    assert_all_delivered_once(bus, bridge, api, 50)


@pytest.mark.long
@pytest.mark.sanitized
def test_an_api_that_says_when_is_left_alone_by_the_whole_route(bus, api, start_bridge):
    """A "too many requests" is said to one event and heard by all of them."""
    answers = [(429, {'Retry-After': '1.5'})]
    api.respond = lambda request: answers.pop() if answers else 200
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, concurrency=1))).ready()
    bus.publish(*(notification(number) for number in range(30)))

    assert 'Retry-After' in bridge.wait_log('BRIDGE-ROUTE-OPEN').text
    requests = api.answered.wait_for(31)
    assert requests[1].arrived - requests[0].arrived >= 1.49
    assert_all_delivered_once(bus, bridge, api, 30)


def test_what_an_api_says_to_one_route_holds_for_that_route(bus, api, start_bridge):
    """Each webhook of a service has a limit of its own, and all of them one host."""
    api.respond = lambda request: (429, {'Retry-After': '600'}) if request.path == '/one' else 200
    bridge = start_bridge(bridge_config(
        bus.url(), route(f'{api.url}/one', name='one', pool='one'), route(f'{api.url}/two', name='two', pool='two'))).ready()
    bus.publish(notification(1))
    opened = bridge.wait_log('BRIDGE-ROUTE-OPEN').text
    assert 'route=one ' in opened and opened.endswith('; may also affect 1 more route to this server')
    bus.publish(notification(2))
    api.answered.wait_for_each({'id-1', 'id-2'}, lambda request: request.path == '/two' and request.key)
    assert bridge.drain() == 0


@pytest.mark.long
def test_the_log_does_not_name_every_route_to_an_api_that_is_away(bus, api, start_bridge):
    """One outage reads as one, from its beginning to its end."""
    api.stop()
    bridge = start_bridge(bridge_config(bus.url(), *(
        route(api.url, f'route-{number}', pool='celadon', breaker={'open': '100ms', 'cap': '200ms'}) for number in range(50)))).ready()
    bus.publish(notification(0))
    opened = bridge.wait_log('BRIDGE-ROUTE-OPEN')
    assert opened.text.endswith('; also affects 49 more routes to this server')
    assert len(bridge.lines('BRIDGE-ROUTE-FAILING')) == 1
    assert len({line.text.split()[0] for line in bridge.lines('BRIDGE-ROUTE-OPEN')}) == 1

    api.start()
    api.answered.wait_for(50)
    assert bridge.drain() == 0
    assert len(bridge.lines('BRIDGE-ROUTE-RECOVERED')) == len(bridge.lines('BRIDGE-ROUTE-FAILING'))


def test_a_route_that_is_open_does_not_hold_up_another(bus, api, start_bridge):
    """Fan-out legs are independent."""
    api.respond = lambda request: 403 if request.path == '/closed' else 200
    start_bridge(bridge_config(
        bus.url(), route(api.url + '/closed', name='closed', pool='one'),
        route(api.url + '/fine', name='fine', pool='two'))).ready()
    bus.publish(*(notification(number) for number in range(100)))

    api.answered.wait_for_each(keys(100), lambda request: request.path == '/fine' and request.key)


def test_an_event_that_fails_alone_does_not_open_the_breaker(bus, api, start_bridge):
    """One bad event is no outage."""
    api.respond = lambda request: 500 if request.key == 'id-0' else 200
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=12, backoff={'base': '1ms', 'cap': '1ms'}))).ready()
    bus.publish(notification(0))
    dead, = bus.take(DEAD, 1)
    assert int(dead.headers['x-celadon-attempts']) == 12  # more than the ten different ones of an outage
    assert bridge.drain() == 0
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []


@pytest.mark.sanitized
def test_sigterm_ends_a_bridge_whose_breaker_is_open(bus, api, start_bridge):
    """What waits goes back, at once, if it was not parked before: an hour is too long to hold anything."""
    api.respond = lambda request: 511
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, breaker={'open': '50m', 'cap': '50m'}), drain='10m')).ready()
    bus.publish(*(notification(number) for number in range(100)))
    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    assert bridge.drain() == 0
    parked = bridge.times_parked()
    assert len(bus.take('celadon.park.delay.10m', parked)) == parked
    assert bus.queue('celadon')[:2] == (100 - parked, 0)
