# SPDX-License-Identifier: Apache-2.0
"""What the bridge says of itself: admin endpoints, metrics, outcomes in the log; and what its operator can do."""

import socket

import pytest

from oracle import notification
from parts import Admin, bridge_config, route, value

LISTEN = {'listen': '127.0.0.1:0'}
DEAD = 'celadon.dead.instances'


def watched(bus, api, admin=None, log=None, **settings):
    more = {'log': log} if log else {}
    return bridge_config(bus.url(), route(api.url, **settings), admin=admin or LISTEN, **more)


@pytest.mark.sanitized
def test_metrics_count_what_has_happened(bus, api, start_bridge):
    api.respond = lambda request: 422 if request.key == 'id-1' else 200
    bridge = start_bridge(watched(bus, api, concurrency=1)).ready()
    admin = Admin(bridge)
    bus.publish(notification(7), notification(1), notification(2), b'no notification', notification(3, event_type='other'))

    admin.wait_for('/routes/instances', lambda answer: answer.json()['dead'] == 2 and answer.json()['unmatched'] == 1)
    metrics = admin.metrics()
    one = {'route': 'instances'}
    assert value(metrics, 'received_total', **one) == 5
    assert {outcome: value(metrics, 'settled_total', outcome=outcome, **one)
            for outcome in ('ok', 'parked', 'dead', 'discarded', 'released')} == {
                'ok': 2, 'parked': 0, 'dead': 2, 'discarded': 1, 'released': 0}
    assert value(metrics, 'unmatched_total', **one) == 1
    assert value(metrics, 'attempts_total', code='200', **{'class': 'ok'}, **one) == 2
    assert value(metrics, 'attempts_total', code='422', **{'class': 'reject'}, **one) == 1
    assert value(metrics, 'dead_total', reason='http_status', **one) == 1
    assert value(metrics, 'dead_total', reason='unprocessable', **one) == 1
    assert value(metrics, 'connections_total', reused='0', **one) == 1
    assert value(metrics, 'connections_total', reused='1', **one) == 2
    assert value(metrics, 'request_seconds_count', phase='total', **one) == 3
    assert value(metrics, 'request_seconds_count', phase='ttfb', **one) == 3
    assert value(metrics, 'request_seconds_count', phase='connect', **one) == 1
    assert value(metrics, 'e2e_seconds_count', **one) == 2
    assert value(metrics, 'inflight', **one) == value(metrics, 'held', **one) == 0
    assert value(metrics, 'source_connected', **one) == value(metrics, 'connected') == 1
    assert metrics['process_resident_memory_bytes', frozenset()] > 2**20
    assert metrics['process_open_fds', frozenset()] > 5

    newest, older = admin.ask('/failures').json()
    assert (older['key'], older['status'], older['what'], older['error']) == ('id-1', 422, 'reject', 'HTTP 422: {"status": 422}')
    assert (newest['status'], newest['what'], newest['route']) == (0, 'unprocessable', 'instances')
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_a_bridge_that_waits_for_its_broker_is_alive_and_not_ready(api, start_bridge):
    """A broker that is down is told, and is no reason to end."""
    bridge = start_bridge(bridge_config('rabbit://guest:guest@127.0.0.1:1/', route(api.url), admin=LISTEN))
    admin = Admin(bridge)
    assert admin.ask('/livez').status == 200
    assert admin.ask('/startupz').status == 503
    answer = admin.ask('/readyz')
    assert answer.status == 503
    assert answer.json()['reasons'] == ['starting', 'not connected to RabbitMQ']
    assert value(admin.metrics(), 'connected') == 0
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_bridge_is_ready_while_it_is_connected_and_consumes(restartable_broker, api, start_bridge):
    """The broker goes away, and it is told; it comes back, and so does the bridge."""
    bus = restartable_broker.vhost()
    bridge = start_bridge(watched(bus, api, durable=True)).ready()
    admin = Admin(bridge)
    assert admin.ask('/startupz').status == 200
    answer = admin.ask('/readyz')
    assert (answer.status, answer.json()) == (200, {'ready': True, 'reasons': [], 'notes': []})

    restartable_broker.stop()
    reasons = admin.wait_for('/readyz', lambda answer: answer.status == 503).json()['reasons']
    assert 'route instances is not consuming its queue' in reasons or 'not connected to RabbitMQ' in reasons
    assert admin.ask('/livez').status == 200
    restartable_broker.start()
    admin.wait_for('/readyz', lambda answer: answer.status == 200)
    assert value(admin.metrics(), 'reconnects_total') >= 1
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_a_queue_that_is_gone_is_told_until_it_is_consumed_again(bus, api, start_bridge):
    bridge = start_bridge(watched(bus, api)).ready()
    admin = Admin(bridge)
    with bus.broker.events('consumer.created') as wait_for:
        bus.delete_queue('celadon')
        bridge.wait_log('TRANSPORT-CONSUMER-CANCELLED')
        wait_for('celadon')
    admin.wait_for('/readyz', lambda answer: answer.status == 200)
    bus.publish(notification())
    api.answered.wait_for(1)
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_a_paused_route_sends_nothing_and_ends_what_it_has_begun(bus, api, start_bridge):
    """Pause is immediate, also for attempts that are due; requests under way end; and the breaker does not undo it."""
    gate = api.hold()
    bridge = start_bridge(watched(bus, api, backoff={'base': '1ms', 'cap': '1ms'}, concurrency=2)).ready()
    admin = Admin(bridge)
    bus.publish(notification(1), notification(2))
    api.requests.wait_for(2)

    assert admin.post('/routes/instances/pause').text.startswith('paused\nThis pause covers only this bridge')
    bridge.wait_log('BRIDGE-ROUTE-PAUSED')
    gate.answer(503, 200)  # one is to be tried again
    admin.wait_for('/routes/instances', lambda answer: answer.json()['inflight'] == 0)
    bus.publish(*(notification(number) for number in range(3, 50)))
    state = admin.wait_for('/routes/instances', lambda answer: answer.json()['held'] == 1).json()
    assert (state['paused'], state['delivered'], state['received']) == (True, 1, 2)
    assert admin.ask('/readyz').json() == {'ready': True, 'reasons': [], 'notes': ['route instances is paused']}
    probe = admin.post('/routes/instances/probe')
    assert (probe.status, probe.text) == (409, 'the route is paused: resume it first\n')
    assert len(api.requests) == 2

    waiting = 'queue_messages{{queue="celadon",use="source"}} {}\n'
    admin.wait_for('/metrics', lambda answer: waiting.format(bus.queue('celadon').ready) in answer.text)
    metrics = admin.metrics()
    assert value(metrics, 'queue_consumers', queue='celadon', use='source') == 1
    assert value(metrics, 'queue_messages', queue=DEAD, use='dead_letter') == 0
    assert value(metrics, 'queue_messages', queue='celadon.park.delay.10s', use='parked') == 0

    gate.answer(*[200] * 48)
    assert admin.post('/routes/instances/resume').text == 'resumed\n'
    api.answered.wait_for(50)
    assert bridge.drain() == 0
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.sanitized
def test_an_operator_need_not_wait_for_the_breaker(bus, api, start_bridge):
    api.respond = lambda request: 511
    bridge = start_bridge(watched(bus, api, hold_max='10m', breaker={'open': '5m', 'cap': '5m'})).ready()
    admin = Admin(bridge)
    probe = admin.post('/routes/instances/probe')
    assert (probe.status, probe.text) == (409, 'the circuit breaker is not open: there is nothing to probe\n')
    bus.publish(notification())
    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    breaker = admin.route()['breaker']
    assert breaker['state'] == 'open' and '511' in breaker['why'] and breaker['next_request_in_seconds'] > 60
    assert value(admin.metrics(), 'breaker_state', route='instances') == 1

    api.respond = lambda request: 200
    assert admin.post('/routes/instances/probe').status == 200
    api.answered.wait_for(2)
    admin.wait_for('/routes/instances', lambda answer: answer.json()['delivered'] == 1)
    assert value(admin.metrics(), 'breaker_open_seconds_total', route='instances') > 0
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_the_endpoints_at_a_unix_socket_and_requests_that_make_no_sense(bus, api, start_bridge, tmp_path):
    path = tmp_path / 'admin.sock'
    bridge = start_bridge(watched(bus, api, admin={'listen': f'unix:{path}'})).ready()
    admin = Admin(bridge)
    assert admin.address == f'unix:{path}'
    assert path.stat().st_mode & 0o777 == 0o660
    assert admin.ask('/livez').text == 'alive\n'
    assert admin.ask('/livez', 'HEAD').text == ''

    config = admin.ask('/config')
    assert bus.url().split(':')[2].split('@')[0] not in config.text  # the password
    assert config.json()['config']['routes'][0]['dead_letter'] == {'queue': DEAD}
    unknown = admin.ask('/metric')
    assert unknown.status == 404 and 'GET /metrics\n' in unknown.text and 'POST /routes/NAME/pause\n' in unknown.text
    for path_of_none in ('/routes/instance/pause', '/routes/instance'):
        unknown = admin.post(path_of_none)
        assert unknown.status == 404 and 'instances\n' in unknown.text
    for method, where, allowed in (('DELETE', '/livez', 'GET, HEAD'), ('GET', '/routes/instances/pause', 'POST'),
                                   ('PUT', '/loglevel', 'GET, HEAD, POST')):
        refused = admin.ask(where, method)
        assert (refused.status, refused.headers['Allow']) == (405, allowed)
    assert admin.post('/loglevel', b'x' * 2000).status == 413
    assert admin.post('/loglevel', b'loud').status == 400
    assert admin.ask('/loglevel').text == 'info\n'
    assert admin.post('/loglevel', b'warn').text == admin.ask('/loglevel').text == 'warn\n'
    foreign = admin.ask('/routes/instances/pause', 'POST', b'', {'Origin': 'http://evil.example'})
    assert foreign.status == 403 and not admin.route()['paused']
    assert admin.ask('/livez', headers={'X': 'x' * 20000}).status == 431
    assert admin.ask('/status', headers={'Host': 'anything.example'}).status == 200  # no web page reaches a Unix socket

    second = start_bridge(watched(bus, api, admin={'listen': f'unix:{path}'}))
    assert second.wait_exit() == 1
    failed = second.log.items()[-1]  # what containers and systemd show first
    assert failed.id == 'BRIDGE-FAILED'
    assert f'admin: cannot listen at unix:{path}: Address already in use' in failed.text
    assert admin.ask('/livez').status == 200  # the first one's socket is still there

    bridge.kill()
    third = start_bridge(watched(bus, api, admin={'listen': f'unix:{path}'})).ready()  # what a dead one left is replaced
    assert Admin(third).ask('/livez').status == 200
    assert third.drain() == 0
    assert not path.exists()


@pytest.mark.long
@pytest.mark.parametrize('pools', [('a', 'b'), ('a', 'a')], ids=['a source for each', 'one source'])
def test_a_route_whose_match_has_a_typing_error_is_named_once(bus, api, start_bridge, pools):
    right, wrong = (route(api.url, name=name, pool=pool, match={'event_type': kind})
                    for name, pool, kind in zip(('right', 'wrong'), pools, ('compute.instance.*', 'volume.craete.*')))
    bridge = start_bridge(bridge_config(bus.url(), right, wrong, admin=LISTEN)).ready()
    bus.publish(notification(1), notification(2, event_type='volume.create.end'))
    assert bridge.wait_log('BRIDGE-UNMATCHED').text.startswith('route=wrong has matched no event so far')
    bus.publish(notification(3, event_type='volume.create.end'), notification(4))
    api.requests.wait_for(2)
    assert 'route wrong has matched no event so far' in ' '.join(Admin(bridge).ask('/readyz').json()['notes'])
    assert bridge.drain() == 0
    assert len(bridge.lines('BRIDGE-UNMATCHED')) == 1


@pytest.mark.sanitized
def test_each_event_has_its_line_if_that_is_wanted(bus, api, start_bridge):
    """One line for each final outcome, without bodies."""
    api.respond = lambda request: 422 if request.key == 'id-1' else 200
    bridge = start_bridge(watched(bus, api, log={'level': 'info', 'outcomes': 'all'}, concurrency=1)).ready()
    admin = Admin(bridge)
    bus.publish(notification(1), notification(2), notification(3, event_type='other'))
    admin.wait_for('/routes/instances', lambda answer: answer.json()['unmatched'] == 1)
    bridge.log.first(lambda line: 'outcome=unmatched' in line.text, what='the last outcome')
    dead, = bridge.lines('BRIDGE-DEAD-LETTER')
    assert 'route=instances reason=http_status status=422 attempts=1 ' in dead.text and ' key=id-1 ' in dead.text
    sent, unmatched = bridge.lines('BRIDGE-EVENT')
    assert sent.text.startswith('route=instances outcome=ok status=200 attempts=1 ms=') and sent.text.endswith(' key=id-2')
    assert unmatched.text.startswith('route=instances outcome=unmatched status=0 attempts=0 ')
    assert not any('payload' in line.raw for line in bridge.log.items())


@pytest.mark.sanitized
def test_connections_that_say_nothing_are_in_nobodys_way(bus, api, start_bridge):
    """Who holds connections to the admin endpoints holds up neither events nor, once he lets go, others."""
    bridge = start_bridge(watched(bus, api)).ready()
    admin = Admin(bridge)
    host, port = admin.address.removeprefix('http://').split(':')
    silent = [socket.create_connection((host, int(port))) for _ in range(40)]
    bus.publish(notification())
    api.answered.wait_for(1)
    for connection in silent:
        connection.close()
    admin.wait_for('/livez', lambda answer: answer.status == 200)
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_a_web_page_whose_name_points_here_reads_nothing(bus, api, start_bridge):
    """Its owner can let any name of his resolve to 127.0.0.1; the browser then takes the bridge for his own server."""
    admin = Admin(start_bridge(watched(bus, api)).ready())
    for name in ('evil.example', 'evil.example:9180', '127.0.0.1.evil.example', 'localhost.evil.example', ''):
        refused = admin.ask('/status', headers={'Host': name})
        assert refused.status == 403 and 'localhost' in refused.text
    for name in ('localhost', 'LocalHost:9180', '127.0.0.1:9180', '[::1]:9180'):
        assert admin.ask('/status', headers={'Host': name}).status == 200


def test_other_hosts_can_be_given_probes_and_nothing_else(bus, api, start_bridge):
    """As a pod has it: its kubelet asks from outside."""
    bridge = start_bridge(watched(bus, api, admin={**LISTEN, 'probes': '0.0.0.0:0'})).ready()
    line = bridge.log.first(lambda line: line.id == 'BRIDGE-ADMIN' and line.text.startswith('serves health checks and metrics at '), what='probes')
    admin = Admin(bridge)
    assert admin.ask('/status').status == 200
    admin.address = line.text.removeprefix('serves health checks and metrics at ').replace('0.0.0.0', '127.0.0.1')
    assert [admin.ask(f'/{path}').status for path in ('livez', 'readyz', 'startupz', 'metrics')] == [200] * 4
    assert admin.ask('/status').status == admin.post('/routes/instances/pause').status == 404
    assert admin.ask('/livez', headers={'Host': 'bridge.example'}).status == 200
    assert bridge.drain() == 0
