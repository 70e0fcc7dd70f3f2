# SPDX-License-Identifier: Apache-2.0
"""`paused: true`: a pause that holds for all bridges with one configuration."""

import json

import pytest

from parts import Admin, bridge_config, check_config, on_both_buses, poll, route, run_program

ORDERED = {'binding': {'exchange': 'amq.topic', 'queue': 'q', 'quorum': True, 'single_active_consumer': True}}


def config(bus, *routes):
    return bridge_config(bus.url(), *routes, admin={'listen': '127.0.0.1:0'})


def outbound(api, source, name='a', **settings):
    return {'name': name, 'from': source, 'to': {'url': f'{api.url}/{name}'}, **settings}


def publish(bus, numbers):
    bus.publish(*(json.dumps({'n': n}) for n in numbers), exchange='amq.topic', key='k')


def delivered(api, name='a'):
    return [json.loads(request.body)['n'] for request in api.answered.items() if request.status == 200 and request.path == f'/{name}']


def ready_and_consumers(bus, queue='q'):
    with bus.channel() as channel:
        return channel.queue_declare(queue, passive=True)[1:]


@on_both_buses
def test_a_paused_route_declares_and_binds_but_does_not_consume(bus, api, start_bridge):
    source = {'binding': {'exchange': 'shop', 'queue': 'q', 'declare_exchange': True}}
    bridge = start_bridge(config(bus, outbound(api, source, paused=True)), services=False).ready()
    admin = Admin(bridge)
    bus.publish(b'{"n": 1}', exchange='shop', key='k')
    assert admin.post('/routes/a/resume').status == 409
    assert (admin.route('a')['state'], admin.route('a')['consumes'], admin.ask('/readyz').status) == ('paused', False, 200)
    assert bus.queue('q')[:3] == (1, 0, 0)
    bridge.reload(config(bus, outbound(api, source)))
    poll(lambda: delivered(api) == [1], 'the event')


def test_a_paused_route_binds_its_pool_again_after_a_reconnect(bus, api, start_bridge):
    start_bridge(config(bus, route(api.url, paused=True))).ready()
    bus.delete_queue('celadon')
    bus.close_connections()
    poll(lambda: bus.publish(b'{}') or (queue := bus.queue('celadon')) and queue.ready, 'a bound pool')
    assert ready_and_consumers(bus, 'celadon')[1] == 0


@pytest.mark.long
@pytest.mark.brokers
def test_a_pause_holds_for_a_standby_and_keeps_the_order(bus, api, start_bridge):
    running, paused = (config(bus, outbound(api, ORDERED, order='queue', paused=is_paused)) for is_paused in (False, True))
    api.respond = lambda request: 503
    bridges = [start_bridge(running, services=False).ready() for _ in range(2)]
    publish(bus, range(20))
    api.answered.wait_for(1)
    for bridge in bridges:
        bridge.reload(paused)
        bridge.wait_log('BRIDGE-ROUTE-ENDED')
    api.respond = lambda request: 200
    bridges[0].kill()
    bridges[0] = start_bridge(paused, services=False).ready()
    publish(bus, range(20, 30))
    poll(lambda: ready_and_consumers(bus) == (30, 0), 'all events in a queue without consumers')
    for bridge in bridges:
        bridge.reload(running)
    poll(lambda: delivered(api) == list(range(30)), 'all events in order')


@pytest.mark.long
@pytest.mark.parametrize('both', [False, True])
def test_a_shared_source_fills_the_backlog_queue_of_a_paused_route(bus, api, start_bridge, both):
    source = {'binding': {'exchange': 'amq.topic', 'queue': 'q'}}
    bridge = start_bridge(config(bus, outbound(api, source, paused=True), outbound(api, source, 'b', paused=both)), services=False).ready()
    publish(bus, range(10))
    poll(lambda: (queue := bus.queue('celadon.park.for.a')) and queue[:3] == (10, 0, 0), 'the backlog')
    poll(lambda: bus.queue('q')[:2] == (0, 0), 'an empty source')
    assert (len(delivered(api)), len(delivered(api, 'b'))) == (0, 0 if both else 10)
    bridge.reload(config(bus, outbound(api, source), outbound(api, source, 'b')))
    poll(lambda: sorted(delivered(api)) == sorted(delivered(api, 'b')) == list(range(10)), 'all events on both routes')


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('settings', [{'auto_delete': True}, {'auto_delete': True, 'durable': False}, {'arguments': {'x-expires': 600000}},
                                      {'arguments': {'x-expires': 600000, 'x-queue-type': 'quorum', 'x-single-active-consumer': True}}])
def test_a_pause_that_would_delete_the_queue_is_refused(bus, api, start_bridge, settings):
    with bus.channel() as channel:
        channel.queue_declare('q', **{'durable': True, 'auto_delete': False, **settings})
    bridge = start_bridge(config(bus, outbound(api, {'queue': 'q'})), services=False).ready()
    bridge.reload(config(bus, outbound(api, {'queue': 'q'}, paused=True)), expect=None)
    bridge.log.first(lambda line: 'remove "paused"' in line.text)
    bus.publish(b'{"n": 1}', exchange='', key='q')
    poll(lambda: delivered(api) == [1], 'the event')


@pytest.mark.parametrize('source', [{'notifications': {'auto_delete': True}}, {'rpc': {'topic': 't', 'server': 's'}}])
def test_check_refuses_a_pause_of_a_source_that_needs_a_consumer(source):
    status, output, _ = check_config(bridge_config('memory://', {'name': 'a', 'from': source, 'to': {'url': 'http://127.0.0.1:1/'}, 'paused': True}))
    assert status != 0 and '"paused" cannot' in output


@pytest.mark.long
@pytest.mark.parametrize('exists', [True, False])
def test_check_finds_a_policy_that_would_delete_the_queue_of_a_paused_route(broker, bus, api, tmp_path, exists):
    bus.set_policy('idle', '^q$', {'expires': 600000})
    if exists:
        bus.bind_queue('q', durable=True)
    management = broker.start_management()

    def check(paused):
        (tmp_path / 'bridge.yaml').write_text(config(bus, outbound(api, {'binding': {'exchange': 'amq.topic', 'queue': 'q'}}, paused=paused)))
        return run_program('bridge', 'check', '--online', '--management', management, tmp_path / 'bridge.yaml')

    poll(lambda: 'it is deleted' in check(True).stdout, "the management API to report the queue's policy")
    assert check(True).returncode == 1
    running = check(False)
    assert running.returncode == 0, running.stdout
