# SPDX-License-Identifier: Apache-2.0
"""How the bridge gets to its brokers."""

import pytest

from oracle import notification
from parts import Admin, Outcome, PythonCaller, bridge_config, check_config, poll, process, route, run_program
from parts.proxy import AmqpProxy


@pytest.mark.long
@pytest.mark.sanitized
def test_a_new_password_is_used_when_the_bridge_connects_again(bus, api, start_bridge, tmp_path):
    """One that cannot be read meanwhile is no password: the old one is sent."""
    secret = tmp_path / 'rabbit'
    user = bus.add_user(['.*'] * 3)

    def change_password(password):
        assert bus.broker.evaluate(f'rabbit_auth_backend_internal:change_password(<<"{user}">>, <<"{password}">>, <<"test">>)') == 'ok'

    change_password('old/p@ss')
    secret.write_text('old/p@ss\n')
    bridge = start_bridge(bridge_config(bus.url(user, f'{{file:{secret}}}'), route(api.url))).ready()

    secret.unlink()
    bus.close_connections()
    assert str(secret) in bridge.wait_log('TRANSPORT-SECRET-OLD').text
    bus.publish(notification(1))
    api.answered.wait_for(1)

    change_password('n:w{}')
    bus.close_connections()
    poll(lambda: [line for line in bridge.lines('TRANSPORT-DOWN') if line.level == 'ERROR' and 'ACCESS_REFUSED' in line.text], 'the refusal')
    secret.write_text('n:w{}')
    bus.publish(notification(2))
    api.answered.wait_for(2)
    assert bridge.drain() == 0
    assert not any(password in line.raw for line in bridge.log.items() for password in ('old/p@ss', 'old%2Fp', 'n:w', 'n%3Aw'))


def test_a_password_that_cannot_be_read_is_an_error_of_the_configuration():
    status, printed, path = check_config(bridge_config('rabbit://nova:{file:/no/such}@127.0.0.1/', route('http://127.0.0.1:1/')))
    assert status == 78
    assert printed == (f'{path}:1:12: "transport" is invalid: a secret in the URL cannot be read from /no/such: '
                       'No such file or directory\n')


@pytest.fixture
def other_bus(broker):
    vhost = broker.vhost()
    yield vhost
    vhost.delete()


def rejects(path):
    return lambda request: 400 if request.path == path else 200


@pytest.mark.long
def test_each_route_has_the_broker_that_it_names_for_all_its_queues(bus, other_bus, api, start_bridge):
    """Also those of dead letters, and for replaying them."""
    def one(name, **more):
        return route(f'{api.url}/{name}', name=name, **more)

    api.respond = rejects('/b')
    config = bridge_config(bus.url(), one('a'), one('b', transport='other'), transports={'other': other_bus.url()})
    bridge = start_bridge(config).ready()
    bus.publish(notification(1))
    other_bus.publish(notification(2))
    assert {(request.path, request.key) for request in api.answered.wait_for(2)} == {('/a', 'id-1'), ('/b', 'id-2')}
    bridge.wait_log('BRIDGE-DEAD-LETTER')
    assert other_bus.queue('celadon.dead.b').ready == 1
    assert {'celadon', 'celadon.dead.a'} <= set(bus.queues())
    assert 'celadon.dead.b' not in bus.queues()

    api.respond = lambda request: 200
    done = run_program('bridge', 'replay', bridge.config_path)
    assert done.returncode == 0, done.stderr
    assert [request.status for request in api.answered.wait_for(3) if request.path == '/b'] == [400, 200]
    done = run_program('bridge', 'send', bridge.config_path, '--route', 'b', '--routing-key', 'notifications.info')
    assert done.returncode == 0, done.stderr
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_route_takes_events_from_all_brokers_of_its_transport(bus, other_bus, api, start_bridge):
    """What is parked comes back to where it came from."""
    api.respond = lambda request: 503 if request.headers['x-celadon-attempt'] == '1' else 200
    bridge = start_bridge(bridge_config(
        [bus.url(), other_bus.url()], route(api.url, hold_max='10ms', backoff={'base': '300ms', 'cap': '300ms'}),
        park={'ladder': ['100ms']}, admin={'listen': '127.0.0.1:0'})).ready()
    bus.publish(notification(1))
    other_bus.publish(notification(2))
    api.answered.wait_for_each({'id-1', 'id-2'}, lambda request: request.key if request.status == 200 else None)
    metrics = Admin(bridge).ask('/metrics').text
    assert 'celadon_bridge_broker_connected{broker="default/1"} 1' in metrics
    assert 'celadon_bridge_broker_connected{broker="default/2"} 1' in metrics
    assert bridge.drain() == 0
    for vhost in bus, other_bus:
        assert vhost.queue('celadon')[:2] == (0, 0)


@pytest.mark.long
def test_calls_are_answered_over_the_broker_that_they_came_from(bus, other_bus, api, start_bridge):
    source = {'rpc': {'topic': 'compute', 'server': 'bridge-1', 'exchange': 'x'}}
    bridge = start_bridge(bridge_config([bus.url(), other_bus.url()], route(api.url, match=None, **{'from': source}))).ready()
    for vhost in bus, other_bus:
        caller = PythonCaller(vhost, 'compute')
        assert caller.call('state', {'id': 7}) == Outcome({'status': 200})
        caller.close()
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_broker_that_is_down_stops_no_other(bus, other_bus, api, start_bridge):
    """Neither at the start nor while routes are reloaded nor at the end; and when it comes, so do its events."""
    other_bus.bind_queue('celadon')
    other_bus.publish(notification(9))
    port = process.free_port()

    def config(path, *more):
        return bridge_config(bus.url(), route(f'{api.url}/{path}', name='up'), route(f'{api.url}/late', name='late', transport='away'),
                             *more, transports={'away': other_bus.url(port=port)}, admin={'listen': '127.0.0.1:0'})

    bridge = start_bridge(config('first')).ready()
    assert 'broker away has not been reached' in bridge.wait_log('BRIDGE-ROUTE-WAITS').text
    bus.publish(notification(1))
    assert api.answered.get(0).path == '/first'
    reasons = Admin(bridge).ask('/readyz').json()['reasons']
    assert 'not connected to broker away' in reasons

    assert '1 routes as before, 1 changed' in bridge.reload(config('second')).text
    bus.publish(notification(2))
    assert api.answered.get(1).path == '/second'

    with AmqpProxy(bus.broker.port, port):
        assert api.answered.get(2).path == '/late'
    bus.publish(notification(3))
    assert api.answered.get(3).path == '/second'
    assert bridge.drain() == 0


def test_a_transport_comes_changes_and_goes_with_a_reload(bus, other_bus, api, start_bridge):
    other_bus.bind_queue('moved')  # its service is there
    kept = route(f'{api.url}/kept', name='kept')
    moved = route(f'{api.url}/moved', name='moved', pool='moved')
    bridge = start_bridge(bridge_config(bus.url(), kept, moved)).ready()
    before = sorted(bus.connections())

    line = bridge.reload(bridge_config(bus.url(), kept, {**moved, 'transport': 'new'}, transports={'new': other_bus.url()}))
    assert '1 routes as before, 1 changed' in line.text
    assert sorted(bus.connections()) == before
    other_bus.publish(notification(1))
    assert api.answered.get(0).path == '/moved'

    reloaded = len(bridge.log)
    bridge.reload(bridge_config(bus.url(), kept))
    bridge.wait_log('BRIDGE-ROUTE-ENDED', reloaded)
    bus.publish(notification(2))
    assert api.answered.get(1).path == '/kept'
    assert bridge.drain() == 0
    poll(lambda: other_bus.connections() == [], 'the end of its connections')
