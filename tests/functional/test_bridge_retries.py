# SPDX-License-Identifier: Apache-2.0
"""The retry policy with a real broker and a real API. `make weather` has its timing."""

import pytest

from oracle import notification
from parts import Admin, bridge_config, route
from parts.api import Gate

DEAD = 'celadon.dead.instances'


def test_good_events_pass_a_run_of_poison_messages(bus, api, start_bridge):
    """With the default settings, first attempts continue while the breaker is open."""
    api.respond = lambda request: 200 if request.key == 'id-100' else 404
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts='auto', backoff=None, breaker=None))).ready()
    bus.publish(*(notification(number) for number in range(101)))

    assert 'set isolation_key' in bridge.wait_log('BRIDGE-ROUTE-OPEN').text
    api.answered.first(lambda request: request.status == 200)


def test_breaker_off_gives_a_plain_consumer(bus, api, start_bridge):
    api.respond = lambda request: 404
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=2, breaker='off'), park={'ladder': ['100ms']})).ready()
    bus.publish(*(notification(number) for number in range(50)))

    assert len(bus.take(DEAD, 50)) == 50
    assert len(api.requests) == 100
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []


def test_a_retry_after_a_5xx_uses_a_new_connection(bus, api, start_bridge):
    statuses = [200, 409, 500, 200]
    api.respond = lambda request: statuses.pop()
    bridge = start_bridge(bridge_config(bus.url(), route(api.url), admin={'listen': '127.0.0.1:0'})).ready()
    bus.publish(notification(0))
    Admin(bridge).wait_for('/routes/instances', lambda answer: answer.json()['delivered'] == 1)
    bus.publish(notification(1))
    Admin(bridge).wait_for('/routes/instances', lambda answer: answer.json()['delivered'] == 2)

    counts = [value for (name, _), value in Admin(bridge).metrics().items() if name == 'celadon_bridge_connections_total']
    assert counts == [2, 2]  # new, and reused: the 500 and the 200 after the 409


def test_events_that_wait_for_a_retry_do_not_lower_the_concurrency(bus, api, start_bridge):
    gate = Gate()
    api.respond = lambda request: 500 if request.key in ('id-0', 'id-1') else gate(request)
    start_bridge(bridge_config(bus.url(), route(api.url, concurrency=4, backoff={'base': '50s', 'cap': '50s'}))).ready()
    bus.publish(*(notification(number) for number in range(6)))

    api.requests.wait_for_each({f'id-{number}' for number in range(6)}, lambda request: request.key)
    gate.answer(200, 200, 200, 200)


# --- Retry-After ---

def refuse_first_event(bus, api, start_bridge, response, **settings):
    """The API gets ten events one after the other, and refuses only the first request."""
    responses = [response]
    api.respond = lambda request: responses.pop() if responses else 200
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, concurrency=1, **settings))).ready()
    bus.publish(*(notification(number) for number in range(10)))
    return bridge


@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_a_locked_record_does_not_pause_the_other_events(bus, api, start_bridge):
    bridge = refuse_first_event(bus, api, start_bridge, (503, {'Retry-After': '600'}))

    api.answered.wait_for(10)
    assert bridge.drain() == 0
    assert [request.key for request in api.requests.items()] == [f'id-{number}' for number in range(10)]
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []
    assert bus.queue('celadon.park.delay.10m').ready == 1


@pytest.mark.parametrize('bus', ['file'], indirect=True)
@pytest.mark.parametrize('status, headers, settings', [
    (429, {}, {}), (503, {'RateLimit-Remaining': '0'}, {}), (503, {'X-RateLimit-Remaining': '0'}, {}), (503, {}, {'max_age': '23h'})])
def test_a_retry_after_that_may_concern_all_events_gets_no_early_request(bus, api, start_bridge, status, headers, settings):
    bridge = refuse_first_event(bus, api, start_bridge, (status, {'Retry-After': '0.5', **headers}), **settings)

    refused, following = api.answered.wait_for(2)[:2]
    assert following.arrived - refused.arrived >= 0.49
    assert 'Retry-After' in bridge.wait_log('BRIDGE-ROUTE-OPEN').text
