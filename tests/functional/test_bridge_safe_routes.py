# SPDX-License-Identifier: Apache-2.0
"""A route's default settings neither delete an event that was meant for the API, nor reveal an event or a secret to a third party."""

import json
import re
import subprocess
import zlib
from collections import Counter

import pytest

from parts import Bridge, bridge_config, documented_config, poll, process, program, run_program

DEAD = 'celadon.dead.orders'
BINDING = {'binding': {'exchange': 'amq.topic', 'queue': 'orders'}}
PAID = ['json:/state eq paid']


def orders(api, name='orders', source=BINDING, to=None, **settings):
    return {'name': name, 'from': source, 'to': {'url': f'{api.url}/{name}', **(to or {})}, **settings}


def publish(bus, *events):
    bus.publish(*map(json.dumps, events), exchange='', key='orders')


def declare_orders(bus):
    with bus.channel() as channel:
        channel.queue_declare('orders', durable=True, auto_delete=False)


def numbers(messages):
    return sorted(json.loads(message.body)['n'] for message in messages)


def drain(bridge, bus, api):
    """Stop the bridge after a last event, which passes every filter. Returns the numbers of the other delivered events."""
    publish(bus, {'n': -1, 'state': 'paid'})
    api.requests.first(lambda request: json.loads(request.body)['n'] == -1)
    assert bridge.drain() == 0
    return numbers(api.requests.items())[1:]


# --- match ----------------------------------------------------------------------------------------

def test_a_filter_takes_nothing_from_a_foreign_queue_until_it_says_what_to_do_with_the_rest(bus, api, start_bridge):
    route = orders(api, source={'queue': 'orders'}, match=PAID)
    declare_orders(bus)
    publish(bus, *({'n': n, 'state': 'refunded'} for n in range(5)))
    refused = start_bridge(bridge_config(bus.url(), route))
    assert refused.wait_exit() != 0 and 'on_unmatched' in str(refused.log.items())
    assert bus.queue('orders').ready == 5

    bridge = start_bridge(bridge_config(bus.url(), route | {'on_unmatched': 'dead_letter'})).ready()
    assert numbers(bus.take(DEAD, 5)) == list(range(5))
    assert drain(bridge, bus, api) == []


@pytest.mark.long
def test_events_with_a_renamed_field_become_dead_letters_and_a_replay_delivers_them(bus, api, start_bridge):
    bridge = start_bridge(bridge_config(bus.url(), orders(api, match=PAID))).ready()
    publish(bus, {'n': 0, 'status': 'paid'}, {'n': 1, 'status': 'open'}, {'n': 2, 'state': 'open'}, {'n': 3}, {'n': 4, 'status': 'paid'})
    poll(lambda: len(bridge.lines('BRIDGE-DEAD-LETTER')) == 2, 'two dead letters')
    assert all('reason=unmatched' in line.text and 'on_unmatched: ack' in line.text for line in bridge.lines('BRIDGE-DEAD-LETTER'))

    bridge.reload(bridge_config(bus.url(), orders(api, match=['json:/status eq paid'])))
    assert run_program('bridge', 'replay', bridge.config_path).returncode == 0
    api.requests.wait_for(2)
    assert bridge.drain() == 0
    assert numbers(api.requests.items()) == [0, 4] and not bus.empty(DEAD) and not bus.empty('orders')


def test_an_event_whose_field_has_become_an_object_or_an_array_is_kept_only_with_the_wanted_value(bus, api, start_bridge):
    bridge = start_bridge(bridge_config(bus.url(), orders(api, match=PAID))).ready()
    states = {'paid': {'at': 17}}, [{'name': 'paid'}], {'open': {'at': 17}}, [{'name': 'open'}]
    publish(bus, *({'n': n, 'state': state} for n, state in enumerate(states)))
    assert drain(bridge, bus, api) == []
    assert numbers(bus.take(DEAD, 2)) == [0, 1] and not bus.empty(DEAD) and not bus.empty('orders')


def test_a_shared_source_keeps_an_event_that_was_meant_for_its_second_route(bus, api, start_bridge):
    routes = orders(api, match=PAID, on_unmatched='ack'), orders(api, 'refunds', match=['json:/kind eq refund'])
    bridge = start_bridge(bridge_config(bus.url(), *routes)).ready()
    publish(bus, {'n': 0, 'status': 'paid'}, {'n': 1, 'type': 'refund'})
    assert numbers(bus.take(DEAD, 1)) == [1]
    assert drain(bridge, bus, api) == [] and not bus.empty(DEAD)


@pytest.mark.long
def test_a_field_that_only_resembles_the_filter_stops_making_dead_letters_once_the_route_matches_again(bus, api, start_bridge):
    route = orders(api, source={'binding': BINDING['binding'] | {'quorum': False}}, match=PAID)
    bridge = start_bridge(bridge_config(bus.url(), route)).ready()
    publish(bus, *({'n': n, 'previous': 'paid'} for n in range(1001)))
    assert len(bus.take(DEAD, 1001)) == 1001  # the field may have been renamed, because no event has matched
    publish(bus, {'n': 2000, 'state': 'paid'})
    api.requests.wait_for(1)
    publish(bus, {'n': 2001, 'previous': 'paid'})
    assert drain(bridge, bus, api) == [2000] and not bus.empty(DEAD)


# --- Notifications --------------------------------------------------------------------------------

def test_notifications_stay_in_the_queue_of_another_service_unless_the_route_asks_for_that_queue(bus, api, start_bridge):
    def config(**source):
        return bridge_config(bus.url(), orders(api, source={'notifications': {'exchange': 'nova', 'priorities': 'info', 'durable': True, **source}}))

    bus.bind_queue('notifications.info', durable=True)
    bus.publish(json.dumps({'message_id': 'm', 'event_type': 'e', 'priority': 'INFO', 'payload': {}}))
    refused = start_bridge(config(), services=False)
    assert refused.wait_exit() != 0 and 'shared_queues: true' in str(refused.log.items())
    assert bus.queue('notifications.info').ready == 1

    start_bridge(config(shared_queues=True), services=False).ready()
    assert api.requests.get(0).key == 'm'


def test_a_compressed_notification_in_an_unknown_character_set_loses_its_token(bus, api, start_bridge):
    text = '{"message_id": "m", "event_type": "e", "priority": "INFO", "payload": {"city": "Köln"}, "_context_auth_token": %s}'
    with_token, other = zlib.compress((text % '"hush"').encode('latin-1')), zlib.compress('{"city": "Köln"}'.encode('latin-1'))
    spring = {'properties': {'content_encoding': 'deflate, latin-1'}}
    kombu = {'properties': {'content_encoding': 'latin-1'}, 'compression': 'application/x-gzip'}
    routes = (orders(api), orders(api, 'trusted', {'binding': {'exchange': 'amq.topic', 'queue': 'trusted'}}, to={'context': True}),
              orders(api, 'nova', {'notifications': {'exchange': 'nova', 'pool': 'nova'}}))
    bridge = start_bridge(bridge_config(bus.url(), *routes)).ready()
    for labels in spring, kombu:
        for queue in 'orders', 'trusted', 'nova':
            bus.publish(with_token, exchange='', key=queue, **labels)
    bus.publish(other, exchange='', key='orders', **spring)

    assert [letter.body for letter in bus.take('celadon.dead.nova', 2)] == [with_token] * 2
    api.requests.wait_for(5)
    assert bridge.drain() == 0
    assert Counter((request.path, request.headers.get('content-encoding'), request.body) for request in api.requests.items()) == {
        ('/orders', None, (text % 'null').encode('latin-1')): 2, ('/orders', 'deflate', other): 1, ('/trusted', 'deflate', with_token): 2}
    assert {request.headers['content-type'] for request in api.requests.items()} == {'application/json; charset=latin-1'}


# --- Request bodies -------------------------------------------------------------------------------

def test_set_dead_letters_a_text_that_it_would_replace_and_names_the_remedy(bus, api, start_bridge):
    bridge = start_bridge(bridge_config(bus.url(), orders(api, to={'transform': {'set': {'/source': 'shop'}}}))).ready()
    bus.publish('<order n="1"/>', exchange='', key='orders', properties={'content_type': 'application/xml'})
    letter, = bus.take(DEAD, 1)
    assert (letter.body, letter.headers['x-celadon-reason']) == (b'<order n="1"/>', 'unprocessable')
    assert '{body}' in letter.headers['x-celadon-error']
    assert drain(bridge, bus, api) == []


@pytest.mark.parametrize('to, settings, body', [
    ({}, {}, b'{"n": 7}'),
    ({}, {'batch': {'count': 2}}, b'[{"n": 7}]'),
    ({'headers': {'Content-Type': 'text/plain'}, 'transform': {'jq': '""'}}, {}, b''),  # the upgrade step
    ({'headers': {'X-Order': '{json:/n}'}}, {}, b''),
])
def test_a_delete_has_the_event_as_its_body_unless_its_url_or_a_header_names_the_event(bus, api, start_bridge, to, settings, body):
    start_bridge(bridge_config(bus.url(), orders(api, to={'method': 'DELETE', **to}, **settings))).ready()
    publish(bus, {'n': 7})
    request = api.requests.get(0)
    assert (request.method, request.body) == ('DELETE', body)


# --- Dead letters ---------------------------------------------------------------------------------

@pytest.mark.long
def test_a_replay_delivers_a_skipped_event_only_on_request(bus, api, start_bridge, tmp_path):
    def replay(*flags):
        done = run_program('bridge', 'replay', bridge.config_path, '--json', *flags)
        return done.returncode, json.loads(done.stdout.splitlines()[-1])['replayed'], '--reason skipped' in done.stdout + done.stderr

    bridge = start_bridge(bridge_config(bus.url(), orders(api))).ready()
    for n, reason in enumerate(['skipped', 'http_status', 'skipped']):
        bus.publish(json.dumps({'n': n}), exchange='', key=DEAD, properties={'message_id': f'order-{n}'},
                    **{'x-celadon-reason': reason, 'x-celadon-route': 'orders', 'x-celadon-origin-queue': 'orders'})
    assert replay('--dry-run') == replay('--route', 'orders') == (0, 1, True)

    export = tmp_path / 'export.jsonl'
    export.write_text(run_program('bridge', 'dead-letters', 'export', bridge.config_path).stdout)
    assert replay('--file', export) == (1, 0, True)  # after a success, the operator would purge the file's dead letters

    assert replay('--key', 'order-0') == replay('--reason', 'skipped') == (0, 1, False)
    assert drain(bridge, bus, api) == [0, 1, 2] and not bus.empty(DEAD)


def test_neither_a_dead_letter_nor_the_log_has_the_secret_path_of_a_webhook(bus, api, start_bridge):
    api.respond = lambda request: 400
    bridge = start_bridge(bridge_config(bus.url(), orders(api, to={'url': f'{api.url}/hooks/s3cret', 'cloudevents': 'binary'}))).ready()
    bus.publish('{}', exchange='', key='orders', properties={'type': 'order.paid', 'message_id': 'm'})
    letter, = bus.take(DEAD, 1)
    assert bridge.drain() == 0
    assert api.requests.get(0).path == '/hooks/s3cret' and letter.headers['x-celadon-url'] == api.url
    assert 's3cret' not in str((letter, bridge.log.items()))


def test_the_alert_of_the_manual_has_nothing_of_the_event(bus, api, start_bridge):
    def alerts():
        return [json.loads(request.body) for request in api.requests.items() if request.path == '/hooks/operators']

    bodies = '{"card": "4111 1111"}', '["4111 1111"]', 'card 4111 1111'
    api.respond = lambda request: 400 if request.path == '/orders' else 200
    declare_orders(bus)
    config = documented_config('docs/guides/dead-letters.md', bus.url(), api.url)
    assert 'example.com' not in config
    start_bridge(config).ready()
    bus.publish(*bodies, exchange='', key='orders')
    poll(lambda: len(alerts()) == len(bodies), 'an alert for each dead letter')
    assert all(list(alert) == ['text'] and re.fullmatch(r'orders: [\w-]+: http_status', alert['text']) for alert in alerts())


class Contained(Bridge):
    """A bridge whose folder $ROOT is an overlay file system, as a container's root is. $ROOT/volume is on the host's file system."""
    ENTER = ('cd "$ROOT/.." && mkdir -p lower/volume upper work volume root && '
             'mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay root && mount --bind volume root/volume && exec "$@"')

    def _spawn(self, flags, **options):
        return process.spawn(['unshare', '--mount', 'sh', '-c', self.ENTER, 'sh', program(), 'bridge', *flags, self.config_path], **options)


@pytest.mark.long
def test_an_oversized_dead_letter_stays_in_its_queue_until_its_container_has_a_volume(broker, bus, api, tmp_path):
    root = tmp_path / 'root'
    root.mkdir()
    if subprocess.run(['unshare', '--mount', 'sh', '-c', Contained.ENTER, 'sh', 'true'], env={'ROOT': root}, check=False).returncode:
        pytest.skip('cannot mount an overlay file system here')
    config, body = bridge_config(bus.url(), orders(api, source={'queue': 'orders'}), drain='100ms'), 'x' * 100000
    api.respond = lambda request: 400
    declare_orders(bus)
    bus.publish(body, exchange='', key='orders')
    with broker.limit_messages(50000):
        with Contained(config, environment={'ROOT': str(root), 'STATE_DIRECTORY': f'{root}/missing/celadon'}) as bridge:
            assert 'mount a volume' in bridge.wait_log('BRIDGE-DEAD-LETTER-FAILED').text
        poll(lambda: bus.queue('orders').ready == 1, 'the requeued event')
        with Contained(config, environment={'ROOT': str(root), 'STATE_DIRECTORY': f'{root}/volume'}) as bridge:
            bridge.wait_log('BRIDGE-DEAD-LETTER-FILE')
    assert json.loads(run_program('bus', 'show', '--url', f'bus://{tmp_path}/volume/bus.db', DEAD, '--json').stdout)['body'] == body
