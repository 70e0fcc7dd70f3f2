# SPDX-License-Identifier: Apache-2.0
"""An event blocks its route: the event keeps its history, the bridge reports it, and an operator can skip it."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from parts import bridge_config, poll, program, released_program
from parts.admin import Admin, value
from parts.api import Gate
from parts.bridge import run_program
from parts.proxy import AmqpProxy, cut_before

DEAD = 'celadon.dead.ledger'


def config(bus, api, admin='127.0.0.1:0', **settings):
    route = {'name': 'ledger', 'from': {'queue': 'payments'}, 'to': {'url': api.url}, 'order': 'key', 'order_key': '{json:/account}',
             'backoff': {'base': '20ms', 'cap': '50ms'}, **settings}
    return bridge_config(bus.url(), route, admin={'listen': admin})


def pay(bus, account, message_id=None):
    bus.publish(json.dumps({'account': account}), exchange='', key='payments', properties={'message_id': message_id} if message_id else {})


def attempts(api):
    return [int(request.headers['x-celadon-attempt']) for request in api.requests.items()]


def accepted(api):
    return [request.key for request in api.answered.items() if request.status == 200]


def wait_until_blocked(admin, count=1):
    return admin.wait_for('/routes/ledger', lambda response: response.json()['blocking_count'] == count).json()


@pytest.fixture(autouse=True)
def queue(bus):
    with bus.channel() as channel:
        channel.queue_declare('payments', durable=True, auto_delete=False, arguments={'x-single-active-consumer': True})


@pytest.mark.long
@pytest.mark.parametrize('message_id, cause', [(None, 'reconnect'), ('pay-1', 'reconnect'), ('pay-1', 'reload')])
def test_a_history_survives_a_redelivery_and_does_not_pass_to_an_equal_event(bus, api, start_bridge, message_id, cause):
    api.respond = lambda request: 500
    pay(bus, 'a', message_id)
    pay(bus, 'a', message_id)
    bridge = start_bridge(config(bus, api), services=False).ready()
    api.answered.wait_for(3)
    if cause == 'reload':
        bridge.reload(config(bus, api, lane_depth=101))
    else:
        bus.close_connections()
    redelivery = api.answered.first(lambda request: request.headers['x-celadon-maybe-delivered'] == '1')
    assert int(redelivery.headers['x-celadon-attempt']) > 3
    api.respond = lambda request: 200
    poll(lambda: len(accepted(api)) == 2, 'both payments')
    assert bridge.drain() == 0
    assert attempts(api) == [*range(1, len(api.requests)), 1]


def test_a_history_is_kept_while_a_standby_has_the_event(bus, api, start_bridge):
    api.respond = lambda request: 500
    pay(bus, 'a', 'pay-1')
    first = start_bridge(config(bus, api), services=False).ready()
    api.answered.wait_for(3)
    standby = start_bridge(config(bus, api, to={'url': f'{api.url}/standby'}), services=False).ready()
    first.reload(config(bus, api, lane_depth=101))
    taken_over = api.answered.first(lambda request: 'standby' in request.path)
    assert taken_over.headers['x-celadon-attempt'] == '1' and taken_over.headers['x-celadon-maybe-delivered'] == '1'
    assert standby.drain() == 0
    back = api.answered.first(lambda request: 'standby' not in request.path and request.headers['x-celadon-maybe-delivered'] == '1')
    assert int(back.headers['x-celadon-attempt']) > 3


def test_skip_says_why_an_event_is_not_blocking(bus, api, start_bridge):
    api.respond = lambda request: 500
    admin = Admin(start_bridge(config(bus, api, on_block='wait'), services=False).ready())

    def refusal(event_id):
        refused = run_program('bridge', 'skip', '--admin', admin.address.removeprefix('http://'), event_id)
        assert refused.returncode == 1
        return refused.stderr

    assert 'may be a standby' in refusal('pay-1')
    pay(bus, 'a', 'pay-1')
    api.answered.wait_for(1)
    assert 'not blocking yet' in refusal('pay-1')
    assert 'not processing an event with this id' in refusal('pay-11')


@pytest.mark.parametrize('on_block', ['wait', 'stop'])
def test_a_blocking_event_is_reported_and_skipped(bus, api, start_bridge, tmp_path, on_block):
    api.respond = lambda request: 500 if request.key == "pay '1'" else 200
    bridge = start_bridge(config(bus, api, f'unix:{tmp_path}/admin', on_block=on_block, order_block_max='100ms', on_reject='discard'),
                          services=False).ready()
    admin = Admin(bridge)
    pay(bus, 'a', "pay '1'")
    pay(bus, 'a', 'pay-2')
    route = wait_until_blocked(admin)
    [event] = route['blocking']
    assert (route['state'], event['id'], event['order_key'], event['stopped']) == ('blocked', "pay '1'", 'a', on_block == 'stop')
    assert event['attempts'] > 1 and '500' in event['last_response']
    assert value(admin.metrics(), 'blocked_seconds', route='ledger') > 0
    ready = admin.ask('/readyz')
    assert ready.status == 200 and any(note.endswith("""celadon bridge skip CONFIG --route ledger 'pay '\\''1'\\'''""") for note in ready.json()['notes'])
    assert 'blocked' in run_program('top', bridge.config_path, '--once').stdout
    pay(bus, 'b', 'pay-3')
    if on_block == 'wait':
        poll(lambda: accepted(api) == ['pay-3'], 'the payment of the other account')

    assert admin.ask('/routes/ledger/skip', 'POST', json.dumps({'id': "pay '1'"}), {'Origin': 'http://localhost'}).status == 403
    assert admin.post('/routes/ledger/skip', b'pay-2').status == 400
    refused = run_program('bridge', 'skip', bridge.config_path, 'pay-2')
    assert refused.returncode == 1 and 'has not been sent yet' in refused.stderr
    skipped = run_program('bridge', 'skip', bridge.config_path, "pay '1'", '--json')
    assert skipped.returncode == 0 and json.loads(skipped.stdout)['outcome'] == 'dead_letter'

    poll(lambda: sorted(accepted(api)) == ['pay-2', 'pay-3'], 'the other payments')
    assert admin.route('ledger')['blocking'] == []
    assert bridge.drain() == 0
    [letter] = bus.take(DEAD)
    failures = sum(request.status == 500 for request in api.answered.items())
    assert [letter.headers[f'x-celadon-{name}'] for name in ('reason', 'status', 'attempts')] == ['skipped', 500, failures]
    assert bus.queue('payments')[:2] == (0, 0)


@pytest.mark.long
@pytest.mark.parametrize('status, outcome, dead', [(200, 'ok', 0), (422, 'dead_letter', 1)])
def test_skip_waits_for_the_request_in_flight_and_never_discards(bus, api, start_bridge, status, outcome, dead):
    api.respond = lambda request: 500
    pay(bus, 'a', 'pay-1')
    bridge = start_bridge(config(bus, api, on_block='wait', order_block_max='100ms', on_reject='discard'), services=False).ready()
    admin = Admin(bridge)
    wait_until_blocked(admin)
    gate, held = Gate(), []
    api.respond = lambda request: held.append(request) or gate(request)
    poll(lambda: held, 'a request in flight')
    with ThreadPoolExecutor() as pool:
        skip = pool.submit(admin.post, '/routes/ledger/skip', json.dumps({'id': 'pay-1'}))
        admin.wait_for('/routes/ledger', lambda response: response.json()['blocking'][0]['skipping'])
        gate.answer(status)
        assert skip.result().json()['outcome'] == outcome
    assert bridge.drain() == 0
    assert bus.queue(DEAD).ready == dead and bus.queue('payments')[:2] == (0, 0)


def test_skip_refuses_an_id_of_several_events_and_probe_retries_them(bus, api, start_bridge):
    api.respond = lambda request: 500
    bridge = start_bridge(config(bus, api, on_block='wait', order_block_max='10m', backoff={'base': '1h', 'cap': '1h'}),
                          services=False).ready()
    admin = Admin(bridge)
    pay(bus, 'a', 'same')
    pay(bus, 'b', 'same')
    wait_until_blocked(admin, 2)
    refused = admin.post('/routes/ledger/skip', json.dumps({'id': 'same'}))
    assert refused.status == 409 and 'several' in refused.text

    api.respond = lambda request: 200
    assert admin.post('/routes/ledger/probe').status == 200
    poll(lambda: len(accepted(api)) == 2, 'both payments')
    assert bridge.drain() == 0
    assert bus.queue(DEAD).ready == 0


@pytest.mark.long
def test_the_last_release_replays_a_skipped_event(bus, api, start_bridge, tmp_path):
    api.respond = lambda request: 500
    pay(bus, 'a', 'pay-1')
    bridge = start_bridge(config(bus, api, f'unix:{tmp_path}/admin', on_block='stop', order_block_max='100ms'), services=False).ready()
    wait_until_blocked(Admin(bridge))
    assert run_program('bridge', 'skip', bridge.config_path, 'pay-1').returncode == 0
    api.respond = lambda request: 200
    old = [released_program(), 'bridge']
    assert 'skipped' in subprocess.check_output([*old, 'dead-letters', 'list', bridge.config_path], text=True)
    subprocess.run([*old, 'replay', bridge.config_path, '--reason', 'skipped'], check=True)
    poll(lambda: accepted(api) == ['pay-1'], 'the replayed payment')
    assert bridge.drain() == 0
    assert bus.queue(DEAD).ready == 0


def test_a_dead_letter_is_maybe_delivered_if_rabbitmq_has_requeued_its_event_meanwhile(bus, api, start_bridge):
    """The standby delivers the event while the first request is in flight. The API then rejects the first request as a duplicate."""
    gate = Gate()
    api.respond = lambda request: 200 if 'standby' in request.path else gate(request)
    route = {'name': 'ledger', 'from': {'queue': 'payments'}, 'to': {'url': api.url}}
    with AmqpProxy(bus.broker.port) as proxy:
        first = start_bridge(bridge_config(bus.url(port=proxy.port), route), services=False).ready()
        pay(bus, 'a', 'pay-1')
        assert api.requests.get(0).headers['x-celadon-maybe-delivered'] == '0'
        standby = start_bridge(bridge_config(bus.url(), route | {'to': {'url': f'{api.url}/standby'}}), services=False).ready()
        proxy.at('broker', 'basic.deliver', cut_before)
        pay(bus, 'b', 'pay-2')
        first.wait_log('TRANSPORT-DOWN')
        poll(lambda: 'pay-1' in accepted(api), 'the request of the standby')
        gate.answer(422)
        [letter] = bus.take(DEAD, 1)
        assert letter.headers['x-celadon-maybe-delivered'] is True
        assert first.drain() == standby.drain() == 0


def test_a_retried_call_is_maybe_delivered_if_rabbitmq_has_requeued_the_call_meanwhile(bus, api, start_bridge):
    gate = Gate()
    api.respond = lambda request: gate(request) if request is api.requests.get(0) else 200
    route = {'name': 'ledger', 'from': {'queue': 'payments', 'reply': True}, 'to': {'url': api.url}, 'backoff': {'base': '20ms'}}
    with AmqpProxy(bus.broker.port) as proxy:
        bridge = start_bridge(bridge_config(bus.url(port=proxy.port), route), services=False).ready()
        bus.publish('{}', exchange='', key='payments', properties={'message_id': 'call-1', 'reply_to': 'back', 'expiration': '600000'})
        assert api.requests.get(0).headers['x-celadon-maybe-delivered'] == '0'
        proxy.at('broker', 'basic.deliver', cut_before)
        pay(bus, 'b', 'pay-2')
        bridge.wait_log('TRANSPORT-DOWN')
        gate.answer(408)
        poll(lambda: 2 in attempts(api), 'the retry')
        assert api.requests.get(attempts(api).index(2)).headers['x-celadon-maybe-delivered'] == '1'
        assert bridge.drain() == 0


@pytest.mark.long
def test_other_keys_are_called_stalled_only_when_the_prefetch_is_full(bus, api, start_bridge):
    """The prefetch count is 24."""
    api.respond = lambda request: 200 if request.key == 'other' else 500
    bridge = start_bridge(config(bus, api, on_block='wait', order_block_max='1ms', concurrency=2, lane_depth=20), services=False).ready()
    admin = Admin(bridge)
    for number in range(23):
        pay(bus, 'a', f'pay-{number}')
    pay(bus, 'b', 'other')
    poll(lambda: accepted(api) == ['other'], "the other account's payment")
    wait_until_blocked(admin)
    admin.wait_for_note('stall all other keys', present=False)
    pay(bus, 'a', 'pay-23')
    admin.wait_for_note('stall all other keys')


def test_explain_names_no_age_limit_for_a_route_that_waits(bus, api, tmp_path):
    (tmp_path / 'bridge.yaml').write_text(config(bus, api, on_block='wait'))
    (tmp_path / 'event.json').write_text('{"account": "a"}')
    done = run_program('bridge', 'explain', str(tmp_path / 'bridge.yaml'), str(tmp_path / 'event.json'), '--status', '500')
    assert 'neither max_attempts nor max_age ends the retries' in done.stdout


def test_a_route_reports_that_its_events_wait_for_jq(bus, api, start_bridge, tmp_path):
    worker = tmp_path / 'celadon-jq'
    worker.symlink_to(f'{program()}-jq')
    bridge = start_bridge(config(bus, api, to={'url': api.url, 'transform': {'jq': '.'}}), services=False, environment={'CELADON_JQ': str(worker)}).ready()
    worker.rename(tmp_path / 'removed')
    pay(bus, 'a', 'pay-1')
    Admin(bridge).wait_for_note('cannot start celadon-jq')
    (tmp_path / 'removed').rename(worker)
    poll(lambda: accepted(api) == ['pay-1'], 'the payment')
    Admin(bridge).wait_for_note('celadon-jq', present=False)
    assert bridge.drain() == 0
