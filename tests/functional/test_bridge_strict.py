# SPDX-License-Identifier: Apache-2.0
"""`strict: true`, and the own queue of a big account in docs/guides/payments.md."""

import json
import time

import pytest
import yaml

from parts import Admin, FaultServer, poll, run_program, value
from parts.bridge import released_program
from parts.payments import BIG, DIVERT, DIVERT_QUEUE, FROZEN, Payments, big_route, recipe

ALL = {'profile': 'never-reject', 'on_block': 'wait', 'order_block_max': '1m'}
BINDING = {'from.binding.quorum': 'true', 'from.binding.single_active_consumer': 'true'}
KEY = {'prefetch': '5000', 'order_key': '{json:/account|required}', 'status.429': 'retry'}
QUICK = {'backoff': {'base': '20ms', 'cap': '100ms'}, 'breaker': {'open': '50ms', 'cap': '100ms'}}


def strict(url='rabbit://a:b@localhost/', api_url='http://localhost', **settings):
    """The recipe's first route. A setting that is None is left out."""
    config = recipe(url, api_url)
    config['routes'] = [{key: setting for key, setting in (config['routes'][0] | settings).items() if setting is not None}]
    return yaml.safe_dump(config)


def explain(tmp_path, text, *flags, event=None):
    (tmp_path / 'bridge.yaml').write_text(text)
    (tmp_path / 'event.json').write_text(json.dumps(event or {'account': 'a'}))
    done = run_program('bridge', 'explain', tmp_path / 'bridge.yaml', tmp_path / 'event.json', *flags, environment={'YES': 'true'})
    return done.stdout + done.stderr


@pytest.fixture(name='payments')
def payments_fixture(bus):
    return Payments(bus)


@pytest.fixture(name='server')
def server_fixture(payments):
    with FaultServer(payments.serve) as server:
        yield server


def test_strict_changes_only_the_defaults_of_its_table(tmp_path):
    without_prefetch = {key: setting for key, setting in (ALL | BINDING | KEY).items() if key != 'prefetch'}
    spelled_out = {'profile': 'default', 'on_block': 'stop', 'order_block_max': 'auto', 'prefetch': 'auto'}
    for settings, expected in [
            ({}, ALL | BINDING | KEY),
            ({'strict': '{env:YES}'}, ALL | BINDING | KEY),
            ({'strict': False}, {}),
            ({'from': {'queue': 'q'}}, ALL | KEY),
            ({'order': 'queue', 'order_key': None}, ALL | BINDING),
            ({'lane_depth': 100}, without_prefetch),
            ({'url': 'rabbit://a:b@localhost/?rabbit_qos_prefetch_count=132'}, without_prefetch),
            ({**spelled_out, 'status': {429: 'throttle'}, 'from': {'binding': {'exchange': 'e', 'queue': 'q', 'quorum': False}}},
             BINDING | KEY | spelled_out | {'status.429': 'throttle', 'from.binding.quorum': 'false'}),
            ({'order_key': '{{{json:/a|or:json:/account|lower}}}{json:/b|default:"}"}{env:YES}{json:/account|required}'},
             ALL | BINDING | KEY | {'order_key': '{{{json:/a|or:json:/account|lower|required}}}{json:/b|default:"}"}{env:YES}{json:/account|required}'})]:
        text = explain(tmp_path, strict(**settings))
        assert 'sends this request' in text
        assert dict(line.strip().split(': ') for line in text.partition('with these settings:\n')[2].splitlines()) == expected, text


@pytest.mark.parametrize('transport, has_default', [('pinned', False), ('plain', True)])
def test_prefetch_defaults_yield_only_to_the_url_of_the_routes_transport(tmp_path, transport, has_default):
    urls = {'plain': 'rabbit://a:b@localhost/', 'pinned': 'rabbit://a:b@localhost/?rabbit_qos_prefetch_count=132'}
    config = yaml.safe_load(strict(urls['pinned' if has_default else 'plain'], transport=transport))
    text = explain(tmp_path, yaml.safe_dump(config | {'transports': {transport: urls[transport]}}))
    assert 'sends this request' in text and ('prefetch: 5000' in text) == has_default, text


def test_the_defaults_take_effect_and_merge_with_the_status_map(tmp_path):
    text = strict(status={409: 'ok'})
    assert 'HTTP 409: ok' in explain(tmp_path, text, '--status', '409')
    assert 'HTTP 429: retry' in explain(tmp_path, text, '--status', '429')
    assert 'and so on' in explain(tmp_path, text, '--status', '400')
    assert 'a dead letter' in explain(tmp_path, strict(order_key='{json:/bank}/{json:/account}'))


def test_a_body_that_is_not_json_is_not_reported_as_a_missing_key(bus, api, start_bridge):
    bridge = start_bridge(strict(bus.url(), api.url), services=False).ready()
    bus.publish('plain text', exchange='', key='payments')
    line = bridge.wait_log('BRIDGE-DEAD-LETTER').text
    assert 'reason=unprocessable' in line and '{json:/account} needs a JSON body' in line


def test_the_advised_catch_all_retries_an_error_in_a_2xx_response(bus, api, start_bridge):
    bodies = ['{"ok": false}', '{}', '{"ok": true}']
    api.respond = lambda request: (200, {'body': bodies.pop(0)})
    config = strict(bus.url(), api.url, answer={'ok': 'json:/ok eq true', 'retry': 'body exists'}, **QUICK)
    bridge = start_bridge(config, services=False).ready()
    bus.publish('{"account": "a"}', exchange='', key='payments')
    api.answered.wait_for(3)
    assert bridge.drain() == 0
    assert not bridge.lines('BRIDGE-DEAD-LETTER')


def test_a_strict_route_does_not_advise_using_a_queue_without_a_single_active_consumer(bus, api, tmp_path):
    bus.bind_queue('payments', durable=True)
    (tmp_path / 'bridge.yaml').write_text(strict(bus.url(), api.url))
    assert 'which "strict" sets: choose another queue' in run_program('bridge', 'check', '--online', tmp_path / 'bridge.yaml').stdout


def test_check_explains_what_strict_requires(tmp_path):
    def check(**settings):
        (tmp_path / 'bridge.yaml').write_text(strict(**settings))
        done = run_program('bridge', 'check', tmp_path / 'bridge.yaml')
        return done.returncode, done.stdout + done.stderr

    for settings, status, message in [({'delivery_limit': None}, 78, 'cannot see whether a policy'),
                                      ({'delivery_limit': 20}, 0, 'permits gaps'),
                                      ({'answer': {'ok': 'json:/ok eq true'}}, 0, 'add "retry: body exists"'),
                                      ({'order': None, 'order_key': None, 'delivery_limit': None}, 78, '"strict" requires "order: key"'),
                                      ({'strict': 'maybe'}, 78, '"strict"'),
                                      ({'order_key': None}, 78, 'needs an "order_key"'),
                                      ({'order_key': '{json:/a'}, 78, 'not a valid template'),
                                      ({'status': [429]}, 78, 'must be a mapping'),
                                      ({'from': {'binding': 'q'}}, 78, 'must be a mapping')]:
        found, output = check(**settings)
        assert found == status and message in output, output
    assert check() == check(answer={'ok': 'json:/ok eq true', 'retry': 'body exists'}) == (0, '')


@pytest.mark.sanitized
def test_config_shows_the_defaults_but_no_value_from_the_environment(bus, api, start_bridge):
    text = strict(bus.url(), api.url, status={409: 'ok'}, dead_letter={'queue': '{env:HIDDEN}'})
    route, = Admin(start_bridge(text, services=False, environment={'HIDDEN': 'hidden'})).ask('/config').json()['config']['routes']
    assert route.items() >= {**ALL, 'prefetch': '5000', 'order_key': KEY['order_key'], 'status': {'409': 'ok', '429': 'retry'}}.items()
    assert route['from']['binding']['quorum'] == 'true' and 'hidden' not in json.dumps(route)


def test_a_429_delays_only_its_key_and_blocks_immediately(bus, payments, server, start_bridge):
    admin = Admin(start_bridge(strict(bus.url(), server.url), services=False).ready())
    payments.limited[FROZEN] = 3000
    payments.send([FROZEN], 1000)
    assert admin.wait_for('/routes/payments', lambda response: response.json().get('blocking')).json()['blocking'][0]['order_key'] == FROZEN
    payments.send([FROZEN, 'second', 'third'] * 10, 1000)
    payments.wait_until_booked(but={FROZEN})
    assert [request.status for request in server.answered.items()].count(429) == 1


@pytest.mark.long
def test_a_retry_obeys_a_retry_after_beyond_order_block_max(bus, api, start_bridge):
    times = []
    api.respond = lambda request: times.append(time.monotonic()) or (429, {'Retry-After': '1'})
    start_bridge(strict(bus.url(), api.url, order_block_max='1ms', **QUICK), services=False).ready()
    Payments(bus).send([FROZEN], 1000)
    api.answered.wait_for(2)
    assert times[1] - times[0] >= 0.99


@pytest.mark.long
def test_the_note_names_a_retry_after_that_holds_up_one_key_and_offers_no_skip(bus, api, start_bridge):
    api.respond = lambda request: (429, {'Retry-After': '1800'})
    bridge = start_bridge(strict(bus.url(), api.url, order_block_max='1ms', status={429: 'retry'}), services=False).ready()
    Payments(bus).send([FROZEN], 1000)
    admin = Admin(bridge)
    admin.wait_for_note("Retry-After holds up a key for another")
    assert 'skip' not in admin.ask('/readyz').text


@pytest.mark.long
def test_the_views_name_a_healthy_key_that_fills_the_prefetch(bus, payments, server, start_bridge):
    bridge = start_bridge(strict(bus.url(), server.url, prefetch=20), services=False).ready()
    payments.hanging.add('second')
    payments.send(['second'] * 20 + ['third'], 1000)
    admin = Admin(bridge)
    admin.wait_for_note('order_key=second holds 20 of its 20 events')
    for command in ('top',), ('doctor', bridge.config_path):
        assert 'order_key=second holds' in run_program(*command, '--admin', admin.address.removeprefix('http://')).stdout


@pytest.mark.long
def test_doctor_and_the_metrics_report_stranded_payments_and_dead_letters(broker, bus, api, start_bridge, tmp_path):
    with bus.channel() as channel:
        channel.queue_declare(DIVERT_QUEUE, durable=True, auto_delete=False)
    bridge = start_bridge(strict(bus.url(), api.url, divert={**DIVERT, 'other': DIVERT_QUEUE}), services=False).ready()
    Payments(bus).send([FROZEN], 1000)
    bus.publish('{}', exchange='amq.topic', key='payment.made')
    admin = Admin(bridge)
    admin.wait_for('/metrics', lambda response: all(f'queue_messages{{queue="{queue}",use="{use}"}} 1' in response.text
                                                    for queue, use in ((DIVERT_QUEUE, 'divert'), ('celadon.dead.payments', 'dead_letter'))))
    assert value(admin.metrics(), 'divert_info', route='payments', queue=DIVERT_QUEUE) == 1
    findings = run_program('doctor', bridge.config_path).stdout
    assert '1 diverted events wait' in findings and '1 dead letters wait' in findings, findings

    (tmp_path / 'removed.yaml').write_text(strict(bus.url(), api.url))
    management = broker.start_management()
    poll(lambda: f'"{DIVERT_QUEUE}": 1 messages, and no consumer' in run_program('doctor', tmp_path / 'removed.yaml', '--management', management).stdout,
         "the finding on the removed entry's queue")


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('order', ['key', 'queue'])
def test_the_recipe_of_0_6_becomes_strict_with_a_full_queue_and_standbys_of_both_versions(bus, payments, server, start_bridge, order):
    prefetch = 5000 if order == 'key' else 16
    common = {**QUICK, 'order': order, **({} if order == 'key' else {'order_key': None, 'prefetch': prefetch})}
    binding = {'exchange': 'amq.topic', 'keys': ['payment.#'], 'queue': 'payments', 'quorum': True, 'single_active_consumer': True}
    old = strict(bus.url(), server.url, **{**ALL, 'strict': None, 'concurrency': None, 'from': {'binding': binding}, 'prefetch': prefetch,
                                           'order_key': KEY['order_key'], **common})
    new = strict(bus.url(), server.url, **common)

    def wait_until_active(bridge):
        Admin(bridge).wait_for('/routes/payments', lambda response: response.json()['received'] >= prefetch)
        payments.send([FROZEN, 'second'] * 5, 1000)

    first = start_bridge(old, services=False).ready()
    payments.refused.update([FROZEN, 'second'])
    payments.send([FROZEN, 'second'] * (prefetch // 2 + 20), 10000)
    wait_until_active(first)
    first.reload(new)
    first.wait_log('BRIDGE-ROUTE-ENDED')
    wait_until_active(first)
    released = start_bridge(old, services=False, executable=released_program('0.6')).ready()
    first.kill()
    wait_until_active(released)
    last = start_bridge(new, services=False).ready()
    assert released.drain() == 0
    wait_until_active(last)
    payments.refused.clear()
    payments.assert_balanced()
    assert not first.lines('BRIDGE-ORDER-PREFETCH')


@pytest.mark.long
@pytest.mark.brokers
def test_an_account_moves_to_its_own_queue_through_a_crash(bus, payments, server, start_bridge):
    config, route = yaml.safe_load(strict(bus.url(), server.url, **QUICK)), big_route(server.url)
    config['routes'].append(route)
    bridge = start_bridge(yaml.safe_dump(config), services=False).ready()
    payments.refused.add(BIG)
    payments.send([BIG] * 50, 1000)
    with payments.traffic(100):
        with payments.holding(BIG):
            bridge.kill()
            bridge = start_bridge(yaml.safe_dump(config), services=False).ready()
            payments.refused.clear()
            bridge.log.first(lambda line: 'outcome=ok' in line.text and line.text.endswith(f'key={BIG}-{payments.sent[BIG]}'))
            payments.routing_keys[BIG], = route['from']['binding']['keys']
        payments.send([BIG] * 50, 1000)
    payments.assert_balanced()
    bridge.log.first(lambda line: f'route={route["name"]} ' in line.text and line.text.endswith(f'key={BIG}-{payments.sent[BIG]}'))
