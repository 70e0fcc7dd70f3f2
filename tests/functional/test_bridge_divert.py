# SPDX-License-Identifier: Apache-2.0
"""`divert`, with the routes and the procedure of "Diverting an account" in docs/guides/payments.md."""

import json
import time

import pytest
import yaml

from parts import Admin, FaultServer, poll, run_program, value
from parts.payments import DIVERT, DIVERT_QUEUE, FROZEN, Payments, Replicas, recipe

QUICK = {'backoff': {'base': '20ms', 'cap': '100ms'}, 'breaker': {'open': '50ms', 'cap': '100ms'}}


def quick_recipe(bus, server):
    config = recipe(bus.url(), server.url)
    for route in config['routes']:
        route.update(QUICK)
    return config


def diverting(bus, server, routes=2, **settings):
    config = quick_recipe(bus, server)
    config['routes'][0].update({'divert': DIVERT, **settings})
    del config['routes'][routes:]
    return yaml.safe_dump(config)


def declare_divert_queue(bus, **arguments):
    with bus.channel() as channel:
        channel.queue_declare(DIVERT_QUEUE, durable=True, auto_delete=False, arguments=arguments)


def take_ids(bus, count):
    return [message.properties['message_id'] for message in bus.take(DIVERT_QUEUE, count)]


@pytest.fixture(name='payments')
def payments_fixture(bus):
    return Payments(bus)


@pytest.fixture(name='server')
def server_fixture(payments):
    with FaultServer(payments.serve) as server:
        yield server


@pytest.mark.sanitized
def test_the_api_gets_the_same_request_for_a_diverted_event(bus, api, start_bridge):
    api.respond = lambda request: 422
    bridge = start_bridge(diverting(bus, api, divert={}), services=False).ready()
    bus.publish(f'{{"account":  "{FROZEN}"}}', exchange='amq.topic', key='payment.made', properties={'message_id': 'pay-1'})
    direct = api.answered.get(0)
    bridge.reload(diverting(bus, api))
    assert f'outcome=diverted queue={DIVERT_QUEUE} ' in bridge.wait_log('BRIDGE-EVENT').text
    api.respond = lambda request: 200
    diverted = api.answered.first(lambda request: request.status == 200)
    assert (direct.headers['x-celadon-maybe-delivered'], diverted.headers['x-celadon-maybe-delivered']) == ('0', '1')
    assert (diverted.body, diverted.key, diverted.headers['content-type']) == (direct.body, direct.key, direct.headers['content-type'])
    assert value(Admin(bridge).metrics(), 'settled_total', route='payments', outcome='diverted') == 1


def test_only_the_exact_key_is_moved_as_a_persistent_copy_for_any_route(bus, api, start_bridge):
    key = 'ü' * 200
    declare_divert_queue(bus)
    start_bridge(diverting(bus, api, 1, divert={key: DIVERT_QUEUE}), services=False).ready()
    replayed = {'x-celadon-not-before': 0, 'x-celadon-route': 'payments', 'x-celadon-origin-key': 'kept', 'x-celadon-maybe-delivered': 1}
    for account, headers in (key[:-1], {}), (key + 'x', {}), (key, {'own': 'header'}), (key, replayed):
        bus.publish(json.dumps({'account': account}), exchange='amq.topic', key='payment.made', properties={'delivery_mode': 1}, **headers)
    fresh, again = bus.take(DIVERT_QUEUE, 2)
    assert {json.loads(request.body)['account'] for request in api.answered.wait_for(2)} == {key[:-1], key + 'x'}
    assert (fresh.properties['delivery_mode'], fresh.headers['own'], fresh.headers['x-celadon-origin-routing-key']) == (2, 'header', 'payment.made')
    assert 'x-celadon-maybe-delivered' not in fresh.headers and 'x-celadon-route' not in fresh.headers | again.headers
    assert (again.headers['x-celadon-origin-key'], again.headers['x-celadon-maybe-delivered']) == ('kept', 1)


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('refusal', ['missing', 'full'])
def test_a_refused_move_blocks_only_its_key_and_can_be_skipped(bus, payments, server, start_bridge, refusal):
    if refusal == 'full':
        declare_divert_queue(bus)
        bus.refuse_publishes(DIVERT_QUEUE)
    bridge = start_bridge(diverting(bus, server, 1, order_block_max='1ms'), services=False).ready()
    payments.send([FROZEN, 'second'] * 3, 1000)
    payments.wait_until_booked(but={FROZEN})
    bridge.wait_log('BRIDGE-DIVERT-FAILED')
    admin = Admin(bridge)
    blocking, = admin.wait_for('/routes/payments', lambda response: response.json().get('blocking')).json()['blocking']
    assert blocking['id'] == f'{FROZEN}-1' and DIVERT_QUEUE in json.dumps(blocking)
    assert run_program('bridge', 'skip', '--admin', admin.address.removeprefix('http://'), blocking['id']).returncode == 0
    assert bus.take('celadon.dead.payments', 1)[0].properties['message_id'] == f'{FROZEN}-1'
    declare_divert_queue(bus)
    if refusal == 'full':
        bus.refuse_publishes(DIVERT_QUEUE, False)
    assert take_ids(bus, 2) == [f'{FROZEN}-2', f'{FROZEN}-3'] and payments.booked[FROZEN] == 0


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('interruption', ['reconnect', 'restart'])
def test_only_the_redelivery_of_an_interrupted_move_is_moved(bus, payments, server, start_bridge, interruption):
    bridge = start_bridge(diverting(bus, server, 1), services=False).ready()
    payments.send([FROZEN] * 5 + ['second'], 1000)
    payments.wait_until_booked(but={FROZEN})
    if interruption == 'reconnect':
        bus.close_connections()
    else:
        assert bridge.drain() == 0
        start_bridge(diverting(bus, server, 1), services=False).ready()
    payments.send([FROZEN, 'second'], 1000)
    payments.wait_until_booked(but={FROZEN})
    declare_divert_queue(bus)
    copies = bus.take(DIVERT_QUEUE, 6)
    assert [copy.properties['message_id'] for copy in copies] == [f'{FROZEN}-{number}' for number in range(1, 7)]
    assert copies[0].headers['x-celadon-maybe-delivered'] == 1


def test_a_moved_copy_has_no_priority_that_could_overtake_the_backlog(bus, api, start_bridge):
    declare_divert_queue(bus)
    start_bridge(diverting(bus, api, 1), services=False).ready()
    bus.publish(json.dumps({'account': FROZEN}), exchange='amq.topic', key='payment.made', properties={'priority': 7})
    assert 'priority' not in bus.take(DIVERT_QUEUE, 1)[0].properties


@pytest.mark.long
def test_a_paused_route_moves_no_event(bus, api, start_bridge):
    bridge = start_bridge(diverting(bus, api, 1), services=False).ready()
    admin = Admin(bridge)
    Payments(bus).send([FROZEN] * 2, 1000)
    admin.wait_for('/routes/payments', lambda response: response.json()['received'] == 2)
    admin.post('/routes/payments/pause')
    declare_divert_queue(bus)
    time.sleep(2)  # several backoffs, to show that nothing happens
    assert bus.queue(DIVERT_QUEUE).ready <= 1  # a move may have been in flight
    admin.post('/routes/payments/resume')
    assert take_ids(bus, 2) == [f'{FROZEN}-1', f'{FROZEN}-2']


@pytest.mark.long
def test_a_skipped_payment_of_the_second_route_is_replayed_to_that_route(bus, api, start_bridge):
    api.respond = lambda request: 422
    bridge = start_bridge(diverting(bus, api).replace('  strict:', '  order_block_max: 1ms\n  strict:'), services=False).ready()
    Payments(bus).send([FROZEN], 1000)
    address = Admin(bridge).address.removeprefix('http://')
    poll(lambda: run_program('bridge', 'skip', '--admin', address, f'{FROZEN}-1').returncode == 0, 'the skip')
    api.respond = lambda request: 200
    done = run_program('bridge', 'replay', bridge.config_path, '--reason', 'skipped')
    assert done.returncode == 0, done.stderr
    assert api.answered.first(lambda request: request.status == 200).key == f'{FROZEN}-1'


@pytest.mark.long
@pytest.mark.parametrize('change', ['remove the route', 'remove the route and its entry', 'rename the route', 'change the queue'])
def test_a_reload_that_strands_payments_is_reported(bus, api, start_bridge, change):
    api.respond = lambda request: 422
    text = diverting(bus, api)
    bridge = start_bridge(text, services=False).ready()
    Payments(bus).send([FROZEN], 1000)
    api.answered.wait_for(1)
    bridge.reload({'remove the route': diverting(bus, api, 1),
                   'remove the route and its entry': diverting(bus, api, 1, divert={}),
                   'rename the route': text.replace('payments-acme', 'other'),
                   'change the queue': text.replace(DIVERT_QUEUE, 'other')}[change])
    bridge.log.first(lambda line: line.id == 'BRIDGE-ROUTE-ENDED' and 'route=payments-acme ' in line.text)
    warnings = [f' 1 events in queue {DIVERT_QUEUE},' in line.text for line in bridge.lines('BRIDGE-EVENTS-LEFT')]
    assert warnings == ([] if change == 'rename the route' else [True])
    assert ('consumes the divert queue' in Admin(bridge).ask('/status').text) == (change == 'remove the route')


@pytest.mark.long
def test_a_reload_that_leaves_an_empty_queue_is_not_reported(bus, api, start_bridge):
    bridge = start_bridge(diverting(bus, api, divert={}), services=False).ready()
    bridge.reload(diverting(bus, api, 1, divert={}))
    bridge.wait_log('BRIDGE-ROUTE-ENDED')
    assert not bridge.lines('BRIDGE-EVENTS-LEFT')


def test_notes_warn_of_a_gap_and_suggest_divert_only_for_an_order_key(bus, api, start_bridge):
    api.respond = lambda request: 422
    bridge = start_bridge(diverting(bus, api).replace('  strict:', '  order_block_max: 1ms\n  strict:'), services=False).ready()
    Payments(bus).send([FROZEN, 'second'], 1000)
    notes = Admin(bridge).wait_for('/readyz', lambda response: response.text.count('leaving a gap') == 2).json()['notes']
    assert [note.split()[1] for note in notes if '"divert"' in note] == ['payments']


@pytest.mark.long
@pytest.mark.brokers
def test_the_procedure_keeps_the_order_with_a_kill_at_each_step(bus, payments, server, start_bridge):
    def kill(number):
        payments.send([FROZEN] * 20, 1000)
        replicas.kill_and_restart(number)

    def repair():
        payments.refused.clear()
        kill(0)
        kill(1)

    replicas = Replicas(bus, quick_recipe(bus, server), lambda text: start_bridge(text, services=False))
    replicas.after_step = kill
    with payments.traffic(30):
        poll(lambda: payments.booked[FROZEN], 'a payment of the account')
        payments.refused.add(FROZEN)
        payments.send([FROZEN] * 300, 1000)
        replicas.divert()
        payments.wait_until_booked(but={FROZEN})
        poll(lambda: bus.queue(DIVERT_QUEUE).ready >= 300, "the account's backlog in the divert queue")
        replicas.end_diversion(while_paused=repair)
    payments.assert_balanced()
    assert not any(queue.ready for name, queue in bus.queues().items() if name == DIVERT_QUEUE or name.startswith('celadon.dead.'))


@pytest.mark.long
@pytest.mark.parametrize('arguments, is_wrong', [({'x-message-ttl': 10**8}, True), ({'x-max-length': 10**6}, True),
                                                 ({'x-max-length': 10**6, 'x-overflow': 'reject-publish'}, False)])
@pytest.mark.parametrize('routes', [2, 1])
def test_doctor_calls_a_divert_queue_that_drops_events_wrong(broker, bus, api, tmp_path, arguments, is_wrong, routes):
    declare_divert_queue(bus, **arguments)
    (tmp_path / 'bridge.yaml').write_text(diverting(bus, api, routes))
    findings = run_program('bridge', 'doctor', tmp_path / 'bridge.yaml', '--management', broker.start_management()).stdout
    assert (['wrong', 'queue', f'"{DIVERT_QUEUE}":'] in [line.split()[:3] for line in findings.splitlines()]) == is_wrong, findings
