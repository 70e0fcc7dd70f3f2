# SPDX-License-Identifier: Apache-2.0
"""isolation_key: one tenant's trouble holds up no other tenant, and no event is lost when it is moved aside."""

import json
import threading
from collections import Counter

import pytest

from oracle import notification
from parts import PATIENCE_S, Admin, bridge_config, check_config, on_both_buses, poll, route

OWN = 'celadon.park.for.instances'


def events(tenant, count):
    return [notification(f'{tenant}-{number}', payload={'tenant': tenant}) for number in range(count)]


def keys(tenant, count):
    return {f'id-{tenant}-{number}' for number in range(count)}


def tenant_of(request):
    return json.loads(request.body)['payload']['tenant']


def isolated(bus, api, ladder='200ms', **settings):
    settings = {'max_attempts': None, 'breaker': None, 'isolation_key': '{json:/payload/tenant}', **settings}
    return bridge_config(bus.url(), route(api.url, **settings), park={'ladder': [ladder]}, admin={'listen': '127.0.0.1:0'})


def wait_delivered(api, wanted):
    api.answered.wait_for_each(wanted, lambda request: request.status == 200 and request.key)


def assert_delivered_once(api, bridge, wanted):
    wait_delivered(api, wanted)
    assert bridge.drain() == 0
    assert Counter(request.key for request in api.requests.items() if request.status == 200) == Counter(wanted)


@on_both_buses
@pytest.mark.sanitized
def test_retry_after_pauses_only_its_key_until_an_operator_probes(bus, api, start_bridge):
    limited = [True]
    api.respond = lambda request: (429, {'Retry-After': '600'}) if limited and tenant_of(request) == 'big' else 200
    bridge = start_bridge(isolated(bus, api)).ready()
    bus.publish(*events('big', 101)[100:])
    assert 'key=big ' in bridge.wait_log('BRIDGE-KEY-BLOCKED').text
    bus.publish(*events('big', 100), *events('small', 20))

    wait_delivered(api, keys('small', 20))
    assert len(api.requests) == 21
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []
    limited.clear()
    assert Admin(bridge).post('/routes/instances/probe').status == 200
    assert_delivered_once(api, bridge, keys('big', 100) | keys('small', 20))


@pytest.mark.long
@pytest.mark.sanitized
def test_an_outage_of_one_key_dead_letters_nothing(bus, api, start_bridge):
    """The other keys' successes do not make this key's attempts count."""
    down = [True]
    api.respond = lambda request: 404 if down and tenant_of(request) == 'gone' else 200
    bridge = start_bridge(isolated(bus, api, breaker={'failures': 3, 'open': '20ms', 'cap': '20ms'})).ready()
    bus.publish(*events('gone', 3))
    bridge.wait_log('BRIDGE-KEY-BLOCKED')
    for event in events('well', 30):  # each of the three events gets more than its 7 attempts
        bus.publish(event)
        api.answered.wait_for(len(api.answered) + 2)
    down.clear()

    assert_delivered_once(api, bridge, keys('gone', 3) | keys('well', 30))
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []


def test_failures_of_several_keys_open_the_routes_breaker(bus, api, start_bridge):
    api.respond = lambda request: 500
    bridge = start_bridge(isolated(bus, api)).ready()
    bus.publish(*(event for tenant in range(20) for event in events(tenant, 1)))

    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    api.respond = lambda request: 200
    assert_delivered_once(api, bridge, set().union(*(keys(tenant, 1) for tenant in range(20))))


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_a_flood_that_hangs_leaves_a_slot_and_moves_aside_once(bus, api, start_bridge):
    count, released = 600, threading.Event()
    api.respond = lambda request: 200 if tenant_of(request) == 'small' or released.wait(PATIENCE_S) else 500
    bridge = start_bridge(isolated(bus, api, ladder='1h', concurrency=8)).ready()
    bus.publish(*events('big', count), *events('small', 5))

    wait_delivered(api, keys('small', 5))
    api.requests.wait_for(2 + 5)
    assert Counter(map(tenant_of, api.requests.items())) == {'big': 2, 'small': 5}  # a key earns more slots by its responses
    poll(lambda: bus.queue(OWN).ready > 0, 'the excess in the own queue')
    released.set()
    assert_delivered_once(api, bridge, keys('big', count) | keys('small', 5))
    assert bridge.times_parked() < count


@pytest.mark.parametrize('settings, error', [
    ({'isolation_key': 'one'}, 'all events have the same key'),
    ({'order': 'queue'}, 'cannot be combined with "order"'),
    ({'batch': {'count': 10}}, 'cannot be combined with "batch"'),
    ({'from': {'rpc': {'topic': 'compute', 'server': 'one'}}}, 'an RPC or request/reply route')])
def test_what_cannot_be_isolated_is_invalid(settings, error):
    status, printed, _ = check_config(bridge_config('memory://', route('http://127.0.0.1/', **{'isolation_key': '{json:/tenant}', **settings})))
    assert status != 0 and error in printed
