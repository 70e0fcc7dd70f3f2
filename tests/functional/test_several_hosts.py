# SPDX-License-Identifier: Apache-2.0
"""URLs with several hosts, and the queues that a cluster needs. All hosts lead to one broker, or to a closed port."""

import json

import oslo_messaging
import pytest
from oslo_config import cfg

from parts import Publisher, bridge_config, check_config, declared, process, route, run_program
from parts.entry import ORDERS, entry_config
from parts.rabbitmq import PASSWORD

QUORUM = ('quorum', True, {'x-queue-type': 'quorum', 'x-delivery-limit': 1_000_000_000})


def url_of(bus, credentials, *ports):
    """Only the first host has credentials."""
    return f'rabbit://{credentials}@' + ','.join(f'127.0.0.1:{port}' for port in ports) + f'/{bus.name}'


def pool_route(api, **source):
    result = route(api.url, match=None)
    result['from']['notifications'].update(source)
    return result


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
    (tmp_path / 'bridge.yaml').write_text(entry_config('rabbit://localhost/', {**ORDERS, 'to': {'queue': 'orders', 'quorum': True}},
                                                       {'name': 'out', 'from': {'binding': binding}, 'to': {'url': 'http://localhost/'}}))
    done = run_program('bridge', 'check', tmp_path / 'bridge.yaml')
    output = done.stdout
    assert done.returncode == 0
    assert ('differently from route "out", which sets "single_active_consumer"' in output) == ('differently' in output) == single
