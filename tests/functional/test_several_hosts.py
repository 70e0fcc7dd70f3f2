# SPDX-License-Identifier: Apache-2.0
"""URLs with several hosts, and the queues that a cluster needs. All hosts lead to one broker, or to a closed port."""

import concurrent.futures
import json
import threading

import oslo_messaging
import pytest
from oslo_config import cfg

from parts import Client, Publisher, bridge_config, check_config, declared, poll, process, route, run_program
from parts.entry import ORDERS, entry_config
from parts.ledger import Ledger
from parts.proxy import AmqpProxy, cut_before
from parts.rabbitmq import PASSWORD, USER
from parts.senders import Senders

QUORUM = ('quorum', True, {'x-queue-type': 'quorum', 'x-delivery-limit': 1_000_000_000})


def url_of(bus, credentials, *ports):
    """Only the first host has credentials."""
    return f'rabbit://{credentials}@' + ','.join(f'127.0.0.1:{port}' for port in ports) + f'/{bus.name}'


def pool_route(api, quorum, **settings):
    result = route(api.url, match=None, **settings)
    result['from']['notifications']['quorum'] = quorum
    return result


def findings(tmp_path, command, config):
    """The exit status, and the lines by severity."""
    (tmp_path / 'bridge.yaml').write_text(config)
    done = run_program(*command.split(), '--json', tmp_path / 'bridge.yaml')
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    assert 'not-this' not in done.stdout + done.stderr
    return done.returncode, {gravity: [line['text'] for line in lines if line['gravity'] == gravity] for gravity in ('wrong', 'risk', 'fine')}


# --- Credentials ---


def test_a_later_host_inherits_the_credentials_also_after_the_secret_changes(bus, ask, tmp_path):
    user = bus.add_user(['.*'] * 3)
    (tmp_path / 'secret').write_text(PASSWORD)
    bridge, client = ask(url_of(bus, f'{user}:{{file:{tmp_path}/secret}}', process.free_port(), bus.broker.port))
    bridge.ready()
    assert client.send('/orders')[0] == 202

    def users():
        return set(bus.broker.evaluate_json('[U || [{_, V}, {_, U}] <- rabbit_networking:connection_info_all([vhost, user]), '
                                            f'V == <<"{bus.name}">>]'))

    assert users() == {user}
    bus.broker.change(f'rabbit_auth_backend_internal:change_password(<<"{user}">>, <<"a,b@c">>, <<"test">>)')
    (tmp_path / 'secret').write_text('a,b@c')
    bridge.catch_up()
    start = len(bridge.log)
    bus.close_connections()
    bridge.wait_log('TRANSPORT-UP', start)
    assert client.send('/orders')[0] == 202 and users() == {user}


@pytest.mark.parametrize('hosts, heirs', [('u:p@h1,h2,u:p@h3,h4', 'h2, h4'), ('u:p@h1,u:p@h2', None), ('h1,u:p@h2', None)])
def test_the_driver_warns_of_hosts_that_inherit(caplog, hosts, heirs):
    conf = cfg.ConfigOpts()
    conf([])
    pytest.importorskip('celadon.oslo').Driver(conf, oslo_messaging.TransportURL.parse(conf, f'celadon+rabbit://{hosts}/'))
    warnings = [record.args[0] for record in caplog.records if record.name == 'celadon' and 'inherit' in record.msg]
    assert warnings == ([heirs] if heirs else [])


# --- Checks of each host ---

COMMANDS = 'bridge check --online', 'bridge doctor'


@pytest.mark.parametrize('command', COMMANDS)
def test_each_host_is_checked(bus, api, tmp_path, command):
    down, up = f'127.0.0.1:{process.free_port()}', f'127.0.0.1:{bus.broker.port}'

    def check(hosts):
        status, found = findings(tmp_path, command, bridge_config(f'rabbit://{hosts}/{bus.name}', pool_route(api, quorum=True)))
        named = {gravity: [line.split()[1].rstrip(':') for line in lines if line.startswith('host ')] for gravity, lines in found.items()}
        return status, named['wrong'], named['risk'], named['fine'], any('queue "celadon"' in line for line in found['fine'])

    assert check(f'{USER}:{PASSWORD}@{down},{up}') == (0, [], [down], [up], True)
    assert check(f'{USER}:not-this@localhost:{bus.broker.port},,{USER}:{PASSWORD}@{up},{down}') == (1, [f'localhost:{bus.broker.port}'], [down], [up], True)
    assert check(f'{USER}:{PASSWORD}@{up},{USER}:not-this@localhost:{bus.broker.port}') == (1, [f'localhost:{bus.broker.port}'], [], [up], True)
    foreign = bus.broker.vhost().add_user(['.*'] * 3)  # may log in, but only to another virtual host
    assert check(f'{USER}:{PASSWORD}@{up},{foreign}:{PASSWORD}@localhost:{bus.broker.port}') == (1, [f'localhost:{bus.broker.port}'], [], [up], True)
    assert check(f'{USER}:{PASSWORD}@{down},{down}') == (1, [], [down], [], False)


# --- Classic queues ---


@pytest.mark.long
@pytest.mark.parametrize('last_frame', ['protocol', 'connection.open'])
def test_an_address_that_accepts_and_fails_does_not_hide_the_next_address(bus, ask, last_frame):
    """The addresses of localhost are 127.0.0.1 and ::1, in this order."""
    with AmqpProxy(bus.broker.port) as broken, AmqpProxy(bus.broker.port, broken.port, '::1') as working:
        failures = broken.at('client', last_frame, cut_before, times=1000).happened
        bridge, client = ask(bus.url(host='localhost', port=broken.port), ORDERS)
        bridge.ready()
        poll(lambda: client.send('/orders')[0] == 202, 'a confirmed request')
        failures_at_start = len(failures)
        cut = working.at('client', 'basic.publish', cut_before)
        poll(lambda: client.send('/orders')[0] == 202, 'a confirmed request after the reconnect')
        assert len(cut.happened) == 1 and len(failures) == failures_at_start > 0
        assert bridge.drain() == 0


def routes_of_each_kind(api, **changes):
    """Only the queues pool, bound, inbound and foreign are both classic and the bridge's concern. The queue `bound` exists already."""
    def outbound(name, source):
        return {'name': name, 'from': source, 'to': {'url': api.url}, **changes}

    def inbound(name, **keys):
        return {'name': f'to-{name}', 'from': {'http': f'/{name}'}, 'to': {'queue': name, **keys}, **changes}

    return [outbound('pool', {'notifications': {'pool': 'pool', 'quorum': False}}), outbound('safe', {'notifications': {'pool': 'safe'}}),
            outbound('bound', {'binding': {'exchange': 'amq.topic', 'queue': 'bound'}}), outbound('plain', {'queue': 'plain'}),
            inbound('bound'), inbound('inbound'), inbound('foreign', declare=False), inbound('replicated', quorum=True)]


@pytest.mark.long
@pytest.mark.parametrize('hosts', [1, 2])
def test_classic_queues_are_reported_once_if_the_url_has_several_hosts(bus, api, start_bridge, tmp_path, hosts):
    def reported(lines, verb):
        return sorted(line.split('"')[1] for line in lines if f'" {verb} a classic queue on one node' in line)

    url, port = url_of(bus, f'{USER}:{PASSWORD}', *[bus.broker.port] * hosts), process.free_port()
    config = entry_config(url, *routes_of_each_kind(api), port=port)
    classic = ['bound', 'foreign', 'inbound', 'pool'] if hosts > 1 else []
    for name in 'plain', 'foreign':
        bus.bind_queue(name, durable=True)
    assert reported(findings(tmp_path, COMMANDS[0], config)[1]['risk'], 'will be') == classic[-1:]
    bus.bind_queue('bound', durable=True)

    bridge = start_bridge(config, services=False).ready()
    bridge.reload(entry_config(url, *routes_of_each_kind(api, concurrency=3), port=port))
    assert reported((line.text for line in bridge.lines('BRIDGE-CLASSIC-QUEUE')), 'is') == classic
    assert bridge.drain() == 0
    for command in COMMANDS:
        status, found = findings(tmp_path, command, config)
        assert status == 0 and reported(found['risk'], 'is') == classic and not reported(found['risk'], 'will be')


# --- "Moving to a quorum queue" in docs/operations/rabbitmq.md ---


def await_empty(bus, old):
    def is_empty():
        return not any(sum(state[:2]) for name, state in bus.queues().items() if name == old or name.startswith('celadon.park.'))

    poll(lambda: is_empty() and not threading.Event().wait(1) and is_empty(), 'empty queues in two listings')


@pytest.mark.long
@pytest.mark.parametrize('kind', ['notifications', 'binding'])
def test_a_source_moves_to_a_quorum_queue_without_a_loss(bus, api, start_bridge, kind):
    """Messages arrive all the time, some wait in a delay queue, and the bridge is killed."""
    def config(*names):
        routes = [pool_route(api, name == 'new', name=name, pool=name, max_attempts=None, hold_max='100ms', backoff={'base': '2s', 'cap': '2s'})
                  for name in names]
        for one in routes if kind == 'binding' else ():
            one['from'] = {'binding': {'exchange': 'nova', 'queue': one['name'], 'quorum': one['name'] == 'new'}}
        return bridge_config(bus.url(), *routes, park={'ladder': ['1s']})

    def publish():
        while not done.wait(0.05):
            ledger.publish(1)

    ledger, done, failing = Ledger(bus, queue='new', dead='celadon.dead.new'), threading.Event(), set()
    api.respond = lambda request: 503 if request.key in failing else 200
    bus.bind_queue('notifications.info')
    bridge = start_bridge(config('old')).ready()
    early = [ledger.event() for _ in range(3)]
    failing.update(key for key, _ in early)
    ledger.publish_events(early)
    with concurrent.futures.ThreadPoolExecutor() as pool, ledger.incident('both routes deliver', 10_000):
        publisher = pool.submit(publish)
        try:
            api.answered.first(lambda request: request.status == 200)
            bridge.reload(config('old', 'new'))
            bridge.kill()
            bridge = start_bridge(config('old', 'new')).ready()
            failing.clear()
            await_empty(bus, 'old')
            bridge.reload(config('new'))
            bridge.wait_log('BRIDGE-ROUTE-ENDED')
            bus.delete_queue('old')
        finally:
            done.set()
        publisher.result()
        ledger.publish(3)
        poll(lambda: ledger.ids <= {request.key for request in api.answered.items() if request.status == 200}, 'all events')
        assert bridge.drain() == 0
    ledger.balance(api.requests.items())
    assert declared(bus)[0]['new'] == QUORUM and 'old' not in bus.queues()


@pytest.mark.long
def test_an_inbound_route_moves_to_a_quorum_queue_without_a_loss(bus, api, start_bridge):
    def config(target, *consumed):
        return entry_config(bus.url(), {**ORDERS, 'to': {'queue': target, 'quorum': target == 'new'}},
                            *({'name': name, 'from': {'queue': name}, 'to': {'url': f'{api.url}/{name}'}} for name in consumed), port=port)

    port = process.free_port()
    bridge = start_bridge(config('old', 'old'), services=False).ready()
    senders = Senders(port, 400, threads=1)
    api.requests.wait_for(5)
    bridge.reload(config('new', 'old', 'new'))
    bridge.kill()
    bridge = start_bridge(config('new', 'old', 'new'), services=False).ready()
    await_empty(bus, 'old')
    bridge.reload(config('new', 'new'))
    bridge.wait_log('BRIDGE-ROUTE-ENDED')
    bus.delete_queue('old')
    senders.wait_for(400)
    late = Client(port)
    assert late.send('/orders', Idempotency_Key='late')[0] == 202
    late.close()
    poll(lambda: senders.stored | {'late'} <= {request.key for request in api.requests.items()}, 'all accepted requests')
    assert declared(bus)[0]['new'] == QUORUM and {request.path for request in api.requests.items()} == {'/old', '/new'}


# --- The key quorum ---


@pytest.mark.parametrize('bridge_first', [True, False], ids=['bridge first', 'service first'])
def test_a_quorum_pool_leaves_the_exchange_to_a_stock_service(bus, api, start_bridge, bridge_first):
    with Publisher(bus) as service:
        if not bridge_first:
            service.notify('before', {})
        bridge = start_bridge(bridge_config(bus.url(), pool_route(api, quorum=True)), services=False).ready()
        if bridge_first:
            assert 'nova' not in declared(bus)[1]
            service.notify('before', {})
            bridge.wait_log('TRANSPORT-EXCHANGE-FOUND')
        service.notify('after', {})
    api.requests.first(lambda request: json.loads(request.body)['event_type'] == 'after')
    queues, exchanges = declared(bus)
    assert queues['celadon'] == QUORUM and queues['celadon.dead.instances'] == QUORUM
    assert queues['notifications.info'][0] == 'classic' and exchanges['nova'] == ('topic', not bus.takes_transient_queues, False)


def test_a_quorum_pool_is_refused_if_the_queue_is_classic(bus, api, start_bridge):
    bus.bind_queue('celadon', durable=True)
    bridge = start_bridge(bridge_config(bus.url(), pool_route(api, quorum=True)), services=False)
    assert 'queue "celadon" exists, and does not match "quorum"' in bridge.wait_log('BRIDGE-FAILED').text
    assert declared(bus)[0]['celadon'] == ('classic', True, {})


def test_an_inbound_route_declares_a_quorum_queue(bus, ask):
    bus.bind_queue('old', durable=True)
    _, client = ask(bus.url(), *({'name': name, 'from': {'http': f'/{name}'}, 'to': {'queue': name, 'quorum': True}} for name in ('old', 'new')))
    assert client.send('/old')[0] == client.send('/new')[0] == 202
    assert declared(bus)[0] == {'old': ('classic', True, {}), 'new': QUORUM}


@pytest.mark.parametrize('keys, error', [
    ({'from': {'notifications': {'quorum': True}}, 'to': {'url': 'http://localhost/'}}, '"quorum" needs a "pool"'),
    ({'to': {'exchange': 'shop', 'quorum': True}}, '"quorum" applies only to a "queue" that the route declares'),
    ({'to': {'queue': 'orders', 'declare': False, 'quorum': True}}, '"quorum" applies only to a "queue" that the route declares'),
])
def test_quorum_is_invalid_without_a_queue_that_the_route_declares(keys, error):
    status, output, _ = check_config(entry_config('rabbit://localhost/', {**ORDERS, **keys}))
    assert status == 78 and error in output


@pytest.mark.parametrize('single', [False, True])
def test_two_routes_may_declare_one_quorum_queue_alike(single, tmp_path):
    binding = {'exchange': 'shop', 'queue': 'orders', 'quorum': True, 'single_active_consumer': single}
    config = entry_config('rabbit://localhost/', {**ORDERS, 'to': {'queue': 'orders', 'quorum': True, 'single_active_consumer': False}},
                          {'name': 'out', 'from': {'binding': binding}, 'to': {'url': 'http://localhost/'}})
    status, found = findings(tmp_path, 'bridge check', config)
    output = ' '.join(found['risk'])
    assert status == 0
    assert ('differently from route "out", which sets "single_active_consumer"' in output) == ('differently' in output) == single
