# SPDX-License-Identifier: Apache-2.0
"""The log, top, where, skip and doctor with several bridges, and with a source queue that differs from the configuration."""

import http.server
import json
import os
import re
import shlex
import subprocess
import threading

import amqp
import pytest
import yaml

from oracle import notification
from parts import PATIENCE_S, Admin, FileBus, bridge_config, poll, process, program, route, run_program
from parts.admin import value
from parts.proxy import AmqpProxy
from parts.rabbitmq import PASSWORD, USER

SINGLE = {'x-single-active-consumer': True}
QUORUM = {'x-queue-type': 'quorum'}
ORDERED = {'order': 'key', 'order_key': '{json:/account}', 'on_block': 'wait', 'order_block_max': '100ms'}


def config(bus, url, mem_max='128MiB', **settings):
    entry = {'name': 'ledger', 'from': {'queue': 'payments'}, 'to': {'url': url, 'timeout': '20s'}, **settings}
    return bridge_config(bus.url(), entry, mem_max=mem_max, admin={'listen': '127.0.0.1:0'})


def declare(bus, arguments=None, durable=True, auto_delete=False):
    with bus.channel() as channel:
        channel.queue_declare('payments', durable=durable, auto_delete=auto_delete, arguments=arguments)


def pay(bus, account, message_id):
    bus.publish(json.dumps({'account': account}), exchange='', key='payments', properties={'message_id': message_id})


def admin_flag(bridge):
    return '--admin=' + Admin(bridge).address.removeprefix('http://')


def findings(gravity, *arguments):
    lines = map(json.loads, run_program(*arguments, '--json').stdout.splitlines())
    return '\n'.join(line['text'] for line in lines if line['gravity'] == gravity)


def wait_until_blocked(bridge, count=1):
    return Admin(bridge).wait_for('/routes/ledger', lambda response: response.json()['blocking_count'] == count).json()


@pytest.fixture
def start(start_bridge):
    return lambda text: start_bridge(text, services=False).ready()


@pytest.mark.long
def test_a_standby_points_to_the_active_bridge_which_skips_without_its_configuration(broker, bus, api, start):
    management = broker.start_management()
    declare(bus, QUORUM | SINGLE)
    api.respond = lambda request: 500
    active, standby = (start(config(bus, api.url, **ORDERED)) for _ in range(2))
    pay(bus, 'a', 'pay-1')
    wait_until_blocked(active)

    assert 'may be a standby' in run_program('top', admin_flag(standby)).stdout
    assert 'standby' not in run_program('top', admin_flag(active)).stdout
    assert 'may be a standby' in findings('unseen', 'doctor', admin_flag(standby))
    missing = run_program('bridge', 'where', admin_flag(standby), 'pay-1')
    assert missing.returncode == 1 and 'may be a standby' in missing.stdout
    assert 'held unacknowledged' in run_program('bridge', 'where', standby.config_path, admin_flag(active), 'pay-1').stdout

    def names_active_consumer():
        fine = findings('fine', 'bridge', 'doctor', standby.config_path, '--management', management)
        return 'from host 127.0.0.1' in fine and 'unacknowledged events there: 1' in fine

    poll(names_active_consumer, 'the active consumer')
    os.remove(active.config_path)
    assert 'skip --admin' in run_program('bridge', 'skip', active.config_path, 'pay-1').stderr
    assert run_program('bridge', 'skip', 'pay-1').returncode == 64
    assert [run_program('bridge', 'skip', admin_flag(bridge), 'pay-1').returncode for bridge in (standby, active)] == [1, 0]
    assert len(bus.take('celadon.dead.ledger')) == 1


@pytest.mark.long
def test_a_bridge_that_has_lost_its_event_in_a_failover_may_be_a_standby(bus, api, start):
    declare(bus, QUORUM | SINGLE)
    api.respond = lambda request: 500
    text = config(bus, api.url, order='queue', backoff={'base': '5m', 'cap': '5m'})
    former = start(text)
    pay(bus, 'a', 'pay-1')
    Admin(former).wait_for('/routes/ledger', lambda response: len(api.answered) == response.json()['held'] == 1)
    with former.suspended():
        bus.close_connections()
        active = start(text)
        api.answered.wait_for(2)
    poll(lambda: 'since its channel closed' in findings('unseen', 'doctor', admin_flag(former)), 'the note')
    assert 'standby' not in findings('unseen', 'doctor', admin_flag(active))


@pytest.mark.long
def test_stopping_a_bridge_that_cannot_reach_the_api_hands_over_as_its_log_says(bus, api, start):
    declare(bus, SINGLE)
    cut_off = start(config(bus, 'http://127.0.0.1:1', **ORDERED))
    start(config(bus, api.url, **ORDERED))
    for number in range(20):
        pay(bus, number, f'pay-{number}')
    assert 'a standby takes over' in cut_off.wait_log('BRIDGE-ROUTE-OPEN').text
    assert cut_off.drain() == 0
    api.answered.wait_for(20)


@pytest.mark.long
@pytest.mark.parametrize('arguments', [
    QUORUM, {}, SINGLE, {'x-single-active-consumer': False}, QUORUM | SINGLE | {'x-delivery-limit': 10**9},
    QUORUM | SINGLE | {'x-delivery-limit': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': '17', 'x-max-length': 1000}])
def test_the_log_and_doctor_learn_the_arguments_of_an_ordered_queue_over_amqp(bus, api, start, arguments):
    declare(bus, arguments)
    is_shared, is_limited = not arguments.get('x-single-active-consumer'), arguments.get('x-delivery-limit') == 0
    text = config(bus, api.url, **ORDERED, delivery_limit='none')
    bridge = start(text)
    doctor = 'bridge', 'doctor', bridge.config_path
    assert bool(bridge.lines('BRIDGE-ORDER-SHARED')) == is_shared
    assert bool(bridge.lines('BRIDGE-SOURCE-DIFFERS')) == ('delivery limit of 0' in findings('risk', *doctor)) == is_limited
    assert findings('wrong', *doctor) == ''
    start(text)
    assert findings('wrong', *doctor) == ''
    with bus.channel() as channel:
        channel.basic_consume('payments', callback=lambda message: None)
        poll(lambda: ('out of order' in findings('wrong', *doctor)) == is_shared, "the finding about another program's consumer")


@pytest.mark.long
@pytest.mark.parametrize('limit, settings', [(0, {}), (5, {}), (5, {'delivery_limit': 6}), (5, {'delivery_limit': 5})])
def test_a_queues_delivery_limit_is_reported_only_if_the_route_cannot_adopt_it(bus, api, start, limit, settings):
    declare(bus, QUORUM | SINGLE | {'x-delivery-limit': limit})
    bridge = start(config(bus, api.url, **ORDERED, **settings))
    reports = [findings('risk', 'bridge', 'doctor', bridge.config_path),
               run_program('bridge', 'check', '--online', bridge.config_path).stdout,
               ''.join(line.text for line in bridge.lines('BRIDGE-SOURCE-DIFFERS'))]
    assert [f'has a delivery limit of {limit}, which' in report for report in reports] == [limit == 0] * 3


@pytest.mark.long
def test_doctor_notes_events_without_an_order_key(bus, api, start):
    declare(bus, SINGLE)
    bridge = start(config(bus, api.url, **ORDERED))
    for count, account in enumerate(('a', ''), 1):
        pay(bus, account, f'pay-{count}')
        api.answered.wait_for(count)
        report = run_program('doctor', admin_flag(bridge)).stdout
        assert ('route ledger has had events without an order key' in report) == (not account)


def test_explain_escapes_c1_controls(bus, tmp_path):
    (tmp_path / 'bridge.yaml').write_text(config(bus, 'http://127.0.0.1:1', **ORDERED))
    (tmp_path / 'event.json').write_bytes('{"account": "a\x9b2J"}'.encode())
    output = run_program('bridge', 'explain', tmp_path / 'bridge.yaml', tmp_path / 'event.json').stdout
    assert r'order_key: "a\u009b2J"' in output and '\x9b' not in output


@pytest.mark.parametrize('arguments', [QUORUM, {}])
def test_rabbitmq_creates_no_queue_with_the_argument_that_all_probes_have(bus, arguments):
    with pytest.raises(amqp.PreconditionFailed):
        declare(bus, arguments | {'x-stream-max-segment-size-bytes': -1})
    assert not bus.queues()


@pytest.mark.parametrize('durable, auto_delete', [(True, True), (False, True), (True, False)])
def test_doctor_warns_of_an_auto_delete_source_and_leaves_it_alone(bus, api, tmp_path, durable, auto_delete):
    if not durable and not bus.takes_transient_queues:
        pytest.skip('this RabbitMQ has no transient queues')
    declare(bus, durable=durable, auto_delete=auto_delete)
    pay(bus, 'a', 'pay-1')
    (tmp_path / 'bridge.yaml').write_text(config(bus, api.url))
    assert ('auto-delete' in findings('risk', 'bridge', 'doctor', tmp_path / 'bridge.yaml')) == auto_delete
    assert len(bus.take('payments')) == 1


@pytest.mark.long
def test_removed_binding_keys_are_reported_with_commands_that_remove_only_those_keys(broker, bus, api, start):
    def with_keys(*keys):
        return config(bus, api.url, **{'from': {'binding': {'exchange': 'amq.topic', 'queue': 'pay/ments', 'keys': list(keys)}}})

    management, removed = broker.start_management(), ['order.cancelled', 'refund.#', 'a.*', "it's ~ 5%/é+"]
    bridge = start(with_keys('order.paid', *removed))
    bridge.reload(with_keys('order.paid'))
    doctor = 'bridge', 'doctor', bridge.config_path, '--management', management.replace('//', f'//{USER}:{PASSWORD}@')
    lines = {line.text.replace('http://HOST:15672', management) for line in bridge.lines('BRIDGE-SOURCE-DIFFERS')}
    assert len(lines) == len(removed) and lines <= set(findings('risk', *doctor).splitlines())
    for line in lines:
        command = line[line.index('curl'):].replace('USER', shlex.quote(f'{USER}:{PASSWORD}'))
        subprocess.run(f'{command} -fsS', shell=True, check=True)
    assert 'still bound' not in findings('risk', *doctor)
    for key in *removed, 'order.paid':
        bus.publish('{}', exchange='amq.topic', key=key, properties={'message_id': key})
    api.answered.first(lambda request: request.key == 'order.paid')
    assert Admin(bridge).route('ledger')['received'] == 1


@pytest.mark.long
@pytest.mark.parametrize('accounts, padding', [(2, 0), pytest.param(2, 100_000, marks=pytest.mark.long), pytest.param(20, 0, marks=pytest.mark.long)])
def test_a_stall_is_wrong_and_ends_with_a_skip_of_the_busiest_key(bus, api, start, accounts, padding):
    """The padding exhausts mem_max. Twenty bad accounts open the circuit breaker."""
    declare(bus, QUORUM | SINGLE)
    api.respond = lambda request: 500 if request.key.startswith('bad-') else 200  # a random key can begin with "bad"
    bridge = start(config(bus, api.url, '16MiB', **ORDERED, prefetch=200, max_message='1MiB'))
    admin = Admin(bridge)
    pay(bus, 1, 'bad-1')
    assert not wait_until_blocked(bridge)['stalled']
    for account in range(2, accounts + 1):
        pay(bus, account, f'bad-{account}')
    bus.publish(*[json.dumps({'account': 2, 'padding': 'x' * padding})] * 200, exchange='', key='payments')
    pay(bus, 'well', 'well-1')

    poll(lambda: admin.route('ledger')['stalled'], 'a stall', seconds=60 + PATIENCE_S)
    assert value(admin.metrics(), 'order_stalled', route='ledger') == 1
    assert admin.route('ledger')['state'] == ('open' if accounts == 20 else 'blocked')
    wrong = findings('wrong', 'doctor', admin_flag(bridge))
    assert 'order_key=2' in wrong.split() and ('mem_max' in wrong) == bool(padding)
    assert re.search(r'skip CONFIG --route \w+ bad-2 \(CONFIG is', run_program('top', admin_flag(bridge)).stdout)
    assert run_program('bridge', 'skip', admin_flag(bridge), 'bad-2').returncode == 0
    api.answered.first(lambda request: request.key == 'well-1')
    assert value(admin.metrics(), 'order_stalled', route='ledger') == 0


def test_a_stall_is_reported_on_the_embedded_broker(tmp_path, api, start):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500
    settings = ORDERED | {'order_key': '{event_type}', 'max_attempts': None}
    admin = Admin(start(bridge_config(bus.url(), route(api.url, **settings), admin={'listen': '127.0.0.1:0'})))
    bus.publish(*map(notification, range(300)))
    admin.wait_for_note('stall all other keys')


@pytest.mark.long
def test_blocking_events_with_one_id_can_be_skipped_as_the_refusal_advises(bus, api, start):
    declare(bus, SINGLE)
    api.respond = lambda request: 500
    bridge = start(config(bus, api.url, **ORDERED))
    pay(bus, 'a', 'pay')
    pay(bus, 'b', 'pay')
    wait_until_blocked(bridge, 2)
    advice = yaml.safe_load(run_program('bridge', 'skip', admin_flag(bridge), 'pay').stderr.split('"')[1])
    bridge.reload(config(bus, api.url, **ORDERED, to={'url': api.url, **advice['to']}))
    wait_until_blocked(bridge, 2)
    assert run_program('bridge', 'skip', admin_flag(bridge), 'pay-b').returncode == 0


def test_notes_name_a_fourth_route_instead_of_counting_one_more(tmp_path, api, start):
    routes = [route(api.url, name, pool=name) for name in 'abcde']
    admin = Admin(start(bridge_config(f'bus://{tmp_path}/bus.db', *routes, admin={'listen': '127.0.0.1:0'})))
    for names, last in ('abcd', 'route d is paused'), ('e', '2 more routes are paused'):
        for name in names:
            admin.post(f'/routes/{name}/pause')
        assert admin.ask('/readyz').json()['notes'][3:] == [last]


@pytest.mark.long
def test_a_management_api_that_denies_the_user_is_wrong_only_if_it_was_asked_for(bus):
    """doctor tries the default port of the URL's first working host, so a stand-in listens there, at a loopback address of its own."""
    class Denying(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_error(401)

    host = f'127.1.{os.getpid() // 256 % 256}.{os.getpid() % 256}'
    with AmqpProxy(bus.broker.port, host=host) as proxy, http.server.ThreadingHTTPServer((host, 15672), Denying) as server:
        down = f'127.0.0.1:{process.free_port()}'
        doctor = 'doctor', '--url', bus.url(host=f'{down},{host}', port=proxy.port)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            assert f'host {down}: ' in findings('risk', *doctor)
            assert 'management API' in findings('unseen', *doctor)
            assert 'management API' in findings('wrong', *doctor, '--management', f'http://{host}:15672')
        finally:
            server.shutdown()


@pytest.mark.long
def test_top_once_shows_the_queues_as_they_are_now(bus, api, start):
    declare(bus)
    bridge = start(config(bus, api.url))
    for count in 1, 2:
        bus.publish('{}', exchange='', key='celadon.dead.ledger')
        queues = json.loads(run_program('top', admin_flag(bridge), '--once', '--json').stdout)['queues']
        assert [queue['messages'] for queue in queues if queue['use'] == 'dead_letter'] == [count]


@pytest.mark.long
def test_a_note_survives_control_characters_and_a_cut_character_and_its_command_works(bus, api, start):
    declare(bus, SINGLE)
    api.respond = lambda request: 500
    bridge = start(config(bus, api.url, **ORDERED))
    pay(bus, '\x9b\x1bx' + 'é' * 100, "pay\x9b'1")
    wait_until_blocked(bridge)
    for command in ['top', '--once', '--json'], ['doctor', '--json'], ['doctor'], ['top']:
        output = run_program(*command, admin_flag(bridge)).stdout
        assert 'éé\ufffd' in output and not {'\x9b', '\x1b'} & set(output)
    event = output.partition('celadon bridge skip CONFIG ')[2].partition(' (CONFIG is')[0]
    subprocess.run(['bash', '-c', f'"$0" bridge skip "$1" {event}', program(), admin_flag(bridge)], check=True)


@pytest.mark.parametrize('per_second, linger, warns', [(5, '100ms', True), (5, '20s', False), (1000, '100ms', False)])
def test_check_warns_of_a_rate_that_empties_batches(tmp_path, per_second, linger, warns):
    entry = {'name': 'bulk', 'from': {'queue': 'q'}, 'to': {'url': 'http://127.0.0.1:1/'}, 'batch': {'count': 100, 'linger': linger},
             'rate': {'per_second': per_second}}
    (tmp_path / 'bridge.yaml').write_text(bridge_config('memory://', entry))
    done = run_program('bridge', 'check', tmp_path / 'bridge.yaml')
    assert done.returncode == 0 and ('counts events' in done.stdout) == warns
