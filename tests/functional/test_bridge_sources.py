# SPDX-License-Identifier: Apache-2.0
"""Sources that are no notifications: queues of others, and bindings."""

import gzip
import json
import pathlib
import re
import uuid

import pytest

from parts import Admin, bridge_config, poll, route, run_program
from parts.entry import ORDERS
from parts.rabbitmq import PASSWORD

DEAD = 'celadon.dead.instances'
DOCUMENT = pathlib.Path(__file__).parents[2] / 'docs' / 'operations/rabbitmq.md'


def plain(api, source, **settings):
    """A route that takes plain messages."""
    return route(api.url, **{'from': source, 'match': None, **settings})


def publish(bus, body, queue='jobs', headers=None, **properties):
    bus.publish(body, exchange='', key=queue, properties={'content_type': None, 'content_encoding': None, **properties}, **(headers or {}))


def declare(bus, queue, **arguments):
    with bus.channel() as channel:
        channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments or None)


@pytest.mark.sanitized
def test_any_queue_is_delivered_byte_for_byte_and_left_as_it_is(bus, api, start_bridge):
    declare(bus, 'jobs', **{'x-max-length': 1000})  # of its owner's making; declared without it, it would be refused
    bridge = start_bridge(bridge_config(bus.url(), plain(api, {'queue': 'jobs'}, concurrency=1))).ready()
    packed = gzip.compress(b'x' * 1000)
    publish(bus, bytes(range(256)), message_id='m-1')
    publish(bus, packed, content_type='text/plain', content_encoding='gzip')
    publish(bus, b'')

    one, two, three = api.requests.wait_for(3)
    assert (one.body, one.headers['content-type'], one.key) == (bytes(range(256)), 'application/octet-stream', 'm-1')
    assert (two.body, two.headers['content-type'], two.headers['content-encoding']) == (packed, 'text/plain', 'gzip')
    assert three.body == b''
    assert uuid.UUID(two.key).version == uuid.UUID(three.key).version == 4 and two.key != three.key  # nothing in them tells them from others
    assert bridge.drain() == 0
    assert bus.queue('jobs')[:2] == (0, 0)


def test_a_plain_message_is_matched_transformed_parked_and_buried_like_any_event(bus, api, start_bridge):
    declare(bus, 'jobs')
    settings = plain(api, {'queue': 'jobs'}, concurrency=1, max_attempts=2, hold_max='0s', match=['json:/n gt 1'],
                     on_unmatched='dead_letter',
                     to={'url': api.url + '/{event_type}/{json:/n}', 'transform': {'set': {'/from': '{queue}'}}})
    api.respond = lambda request: 500 if request.path == '/job/2' else 200
    bridge = start_bridge(bridge_config(bus.url(), settings, park={'ladder': ['100ms']})).ready()
    for n in 1, 2, 3:
        publish(bus, b'{"n": %d}' % n, content_type='application/json', type='job', message_id=f'm-{n}')

    dead = {letter.body: letter for letter in bus.take(DEAD, 2)}
    assert dead[b'{"n": 1}'].headers['x-celadon-reason'] == 'unmatched'
    assert dead[b'{"n": 2}'].headers['x-celadon-reason'] == 'max_attempts'
    assert dead[b'{"n": 2}'].headers['x-celadon-origin-queue'] == 'jobs'
    assert dead[b'{"n": 2}'].properties['type'] == 'job'
    api.requests.wait_for(3)
    assert bridge.drain() == 0
    assert sorted((request.path, request.key, request.body) for request in api.requests.items()) == [
        ('/job/2', 'm-2', b'{"n":2,"from":"jobs"}'), ('/job/2', 'm-2', b'{"n":2,"from":"jobs"}'),
        ('/job/3', 'm-3', b'{"n":3,"from":"jobs"}')]
    assert bus.queue('jobs')[:2] == (0, 0)


def test_json_is_read_however_it_is_labelled_and_what_cannot_be_read_is_no_mismatch(bus, api, start_bridge):
    declare(bus, 'jobs')
    start_bridge(bridge_config(bus.url(), plain(api, {'queue': 'jobs'}, match=['json:/state eq paid', 'headers.amount gt 10'], on_unmatched='ack'))).ready()
    paid = {'headers': {'amount': 12.5}}
    publish(bus, b'{"state": "paid", "n": 1}', content_type='text/plain', **paid)
    publish(bus, gzip.compress(b'{"state": "paid", "n": 2}'), content_type='application/json', content_encoding='gzip:UTF-8', **paid)
    publish(bus, '{"state": "paid", "n": 3}'.encode('utf-16'), **paid)
    publish(bus, b'{"state": "open"}', **paid)
    publish(bus, b'paid, I think', content_type='text/plain', **paid)

    requests = api.requests.wait_for(3)
    assert {r.headers['content-type'] for r in requests} == {'application/json'}
    assert {r.headers.get('content-encoding') for r in requests} == {None, 'gzip'}
    letter, = bus.take(DEAD, 1)
    assert letter.body == b'paid, I think'
    assert letter.headers['x-celadon-reason'] == 'unprocessable'
    assert letter.headers['x-celadon-error'] == 'a condition needs to read the body, but the body is not a JSON object or array'
    poll(lambda: bus.queue('jobs')[:2] == (0, 0), 'the acknowledgements')
    assert len(api.requests) == 3 and bus.queue(DEAD).ready == 0


@pytest.mark.long
@pytest.mark.parametrize('source, what', [({'queue': 'orders'}, 'queue "orders"'),
                                          ({'binding': {'exchange': 'shop', 'queue': 'orders'}}, 'exchange "shop"')])
def test_the_only_route_waits_for_what_nobody_has_declared_yet(bus, api, start_bridge, source, what):
    bridge = start_bridge(bridge_config(bus.url(), plain(api, source), admin={'listen': '127.0.0.1:0'})).ready()
    assert f'route "instances": there is no {what}' in bridge.wait_log('BRIDGE-ROUTE-WAITS').text
    assert f'there is no {what}' in Admin(bridge).ask('/readyz').json()['reasons'][0]
    checked = run_program('bridge', 'check', '--online', bridge.config_path)
    assert checked.returncode == 0 and f'there is no {what} yet' in checked.stdout and 'the route waits until then' in checked.stdout
    assert bus.queue('orders') is None
    if 'queue' in source:
        declare(bus, 'orders')
    else:
        with bus.channel() as channel:
            channel.exchange_declare('shop', 'topic', durable=True, auto_delete=False)
    bridge.wait_log('BRIDGE-ROUTE-OPENED')
    bus.publish(b'{"order": 17}', exchange='' if 'queue' in source else 'shop', key='orders')
    assert [(request.method, request.body) for request in api.requests.wait_for(2)] == [('OPTIONS', b''), ('POST', b'{"order": 17}')]
    assert bridge.drain() == 0


def test_a_binding_has_a_durable_queue_for_its_keys(bus, api, start_bridge):
    with bus.channel() as channel:
        channel.exchange_declare('shop', 'direct', durable=False, auto_delete=False)
    source = {'binding': {'exchange': 'shop', 'keys': ['order', 'refund'], 'queue': 'mine', 'quorum': True}}
    bridge = start_bridge(bridge_config(bus.url(), plain(api, source))).ready()
    for key in 'order', 'refund', 'other':
        bus.publish(key.encode(), exchange='shop', key=key)

    api.requests.wait_for(2)
    assert bridge.drain() == 0
    assert sorted(request.body for request in api.requests.items()) == [b'order', b'refund']
    assert bus.queue('mine').durable
    # No event is given back too often: RabbitMQ would refuse other settings than those that the queue has.
    declare(bus, 'mine', **{'x-queue-type': 'quorum', 'x-delivery-limit': 10 ** 9})


@pytest.mark.long
@pytest.mark.parametrize('kind', ['direct', 'topic', 'fanout'])
def test_a_binding_can_have_the_empty_key(bus, api, start_bridge, kind):
    source = {'binding': {'exchange': f'amq.{kind}', 'keys': [''], 'queue': 'mine'}}
    bridge = start_bridge(bridge_config(bus.url(), {**plain(api, source), 'concurrency': 1})).ready()
    bus.publish(b'other', exchange=f'amq.{kind}', key='other')
    assert run_program('bridge', 'send', bridge.config_path, '{}').returncode == 0

    api.requests.first(lambda request: request.body == b'{}')
    assert bridge.drain() == 0 and not bridge.lines('BRIDGE-CONFIG')
    assert len(api.requests) == (2 if kind == 'fanout' else 1)


def test_a_binding_key_cannot_be_empty_by_accident(tmp_path, api):
    for keys, error in (['{env:KEY}'], 'set the variable'), ([None], 'has no value'), (['', ''], 'twice'):
        (tmp_path / 'bridge.yaml').write_text(bridge_config('memory://', plain(api, {'binding': {'exchange': 'e', 'keys': keys, 'queue': 'q'}})))
        done = run_program('bridge', 'check', tmp_path / 'bridge.yaml', environment={'KEY': ''})
        assert done.returncode == 78 and error in done.stdout + done.stderr


@pytest.mark.long
def test_a_queue_that_is_deleted_and_made_again_is_consumed_again(bus, api, start_bridge):
    """The bridge waits for a queue that is somebody else's; it neither ends nor makes it."""
    declare(bus, 'jobs')
    bridge = start_bridge(bridge_config(bus.url(), plain(api, {'queue': 'jobs'}))).ready()
    bus.delete_queue('jobs')
    bridge.wait_log('TRANSPORT-NOT-RESTORED')
    assert bus.queue('jobs') is None
    declare(bus, 'jobs')
    publish(bus, b'x')

    assert api.requests.get(0).body == b'x'
    assert bridge.wait_log('TRANSPORT-RESTORED').text.endswith('queue "jobs" is usable again')
    assert bridge.drain() == 0


def test_a_stream_is_no_source(bus, api, start_bridge):
    """AMQP does not say what kind of queue there is, so RabbitMQ is asked for what a stream has not, or has alone."""
    declare(bus, 'jobs', **{'x-queue-type': 'stream'})
    bridge = start_bridge(bridge_config(bus.url(), plain(api, {'queue': 'jobs'})))
    assert bridge.wait_exit() == 1
    said = bridge.wait_log('BRIDGE-FAILED').text
    assert 'queue "jobs" is a stream' in said and 'bound to the same exchange' in said

    checked = run_program('bridge', 'check', bridge.config_path, '--online')
    assert checked.returncode == 1 and 'wrong   route "instances": queue "jobs" is a stream' in checked.stdout
    bus.delete_queue('jobs')
    declare(bus, 'jobs')
    publish(bus, b'x')
    checked = run_program('bridge', 'check', bridge.config_path, '--online')
    assert checked.returncode == 0 and checked.stderr == ''
    second = start_bridge(bridge_config(bus.url(), plain(api, {'queue': 'jobs'}))).ready()
    assert api.requests.first(lambda request: request.body == b'x').headers['x-celadon-redelivered'] == '0'  # the check has taken nothing
    assert second.drain() == 0


def test_the_rights_that_are_documented_suffice(bus, api, start_bridge):
    rights = [json.loads(text) for text in re.findall(r'^ +"(?:configure|write|read)": (".*")', DOCUMENT.read_text(encoding='utf-8'), re.MULTILINE)]
    assert len(rights) == 3
    api.respond = lambda request: 500 if request.headers['x-celadon-attempt'] == '1' else 400
    declare(bus, 'orders')
    bridge = start_bridge(bridge_config(bus.url(user=bus.add_user(rights), password=PASSWORD), plain(api, {'queue': 'orders'}, hold_max='0s'),
                                        park={'ladder': ['100ms']})).ready()
    publish(bus, b'{"order": 17}', queue='orders', message_id='id-1')

    assert bus.take(DEAD, 1)[0].headers['x-celadon-attempts'] == 2  # it was parked, and is a dead letter
    assert bridge.drain() == 0


@pytest.mark.long
def test_routes_from_http_go_on_where_the_user_may_not_park_events(bus, api, ask):
    rights = ('^orders$', '.*', '.*')
    bridge, client = ask(bus.url(user=bus.add_user(rights), password=PASSWORD), ORDERS, route(api.url))
    assert client.send('/orders')[0] == 202
    assert "'celadon.park." in bridge.wait_log('BRIDGE-ROUTE-WAITS').text
    assert bridge.drain() == 0
    told = [line.text for line in bridge.lines('BRIDGE-ROUTE-WAITS')]
    assert len(told) == len(set(told))  # once, though it concerns the route's source and its own queue
