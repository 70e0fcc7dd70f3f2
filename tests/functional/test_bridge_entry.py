# SPDX-License-Identifier: Apache-2.0
"""Requests that become messages: 202 says that a queue has it, and any other answer what is wrong."""

import concurrent.futures
import gzip
import itertools
import json
import pathlib
import re
import socket
import subprocess
import time
import uuid

import pytest

from parts import Admin, Client, PythonListener, bridge_config, documented_config, entry_config, process, program, run_program
from parts.admin import value
from parts.entry import ORDERS
from parts.proxy import AmqpProxy, cut_before, hold
from parts.rabbitmq import PASSWORD, connect
from parts.senders import Senders
from parts.waiting import PATIENCE_S, poll

ROOT = pathlib.Path(__file__).parents[2]
SHOP = {'name': 'shop', 'from': {'http': '/shop/{region}'},
        'to': {'exchange': 'shop', 'routing_key': 'order.{path.region}', 'headers': {'x-tenant': '{headers.x-tenant}', 'x-from': 'web {path.region}'}}}


@pytest.mark.sanitized
def test_a_request_becomes_a_message_with_all_that_it_says(bus, ask):
    bridge, client = ask(bus.url(), ORDERS, SHOP)
    status, answer, fields = client.send('/orders')
    assert (status, list(answer)) == (202, ['id']) and uuid.UUID(answer['id']).version == 4
    assert (fields['Cache-Control'], fields['X-Content-Type-Options']) == ('no-store', 'nosniff')
    message, = bus.take('orders', 1)
    assert message.body == b'{"item": 7}' and message.headers == {}
    assert message.properties['message_id'] == answer['id'] and message.properties['delivery_mode'] == 2
    assert message.properties['content_type'] == 'application/json' and 'content_encoding' not in message.properties
    assert message.properties['timestamp']

    bus.bind_queue('eu', 'shop', ['order.eu'])
    trace = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
    sent = client.send('/shop/eu/', b'a\0b', Idempotency_Key='key 1', traceparent=trace, tracestate='a=b', X_Tenant='t1',
                       Authorization='secret', Content_Type='application/x-www-form-urlencoded', Content_Encoding='gzip')
    assert sent[:2] == (202, {'id': 'key 1'})
    message, = bus.take('eu', 1)
    assert message.body == b'a\0b' and message.routing_key == 'order.eu'
    assert message.headers == {'traceparent': trace, 'tracestate': 'a=b', 'x-tenant': 't1', 'x-from': 'web eu'}
    assert message.properties['content_type'] == 'application/x-www-form-urlencoded' and message.properties['content_encoding'] == 'gzip'
    for body, content_type in ((b'{"item": 7}', 'application/json'), (b'{"item": 7', 'application/x-www-form-urlencoded')):
        client.send('/shop/eu', body, Content_Type='application/x-www-form-urlencoded')
        message, = bus.take('eu', 1)
        assert message.properties['content_type'] == content_type and 'x-tenant' not in message.headers
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_what_cannot_become_a_message_is_told(bus, ask):
    bus.bind_queue('eu', 'shop', ['order.eu'])
    bridge, client = ask(bus.url(), {**ORDERS, 'max_message': 1000}, SHOP, {**ORDERS, 'name': 'other', 'from': {'http': {'path': '/orders', 'method': 'PUT'}}})
    assert client.code('/order') == (404, 'no_route')
    status, answer, fields = client.send('/orders', None, 'GET')
    assert (status, answer['code'], fields['Allow']) == (405, 'method', 'POST, PUT')
    for path in ('/orders?a=b', '//orders', '/./orders', '/%2e%2e/orders', '/orders%2Fa', '/shop/a%00', '/shop/a%0Ab', '/shop/%ff', '/shop/%f', '/shop/a.b',
                 f'/shop/{"a" * 250}'):
        assert client.code(path) == (400, 'unprocessable'), path
    assert client.code('/orders', Idempotency_Key='k' * 256) == (400, 'unprocessable')
    assert '255 bytes (fixed limit)' in client.send('/orders', Idempotency_Key='k' * 256)[1]['detail']
    assert client.code('/orders', Content_Type='k' * 256) == (400, 'unprocessable')
    for name in ('Idempotency_Key', 'Content_Type', 'Content_Encoding', 'X_Tenant'):
        assert client.code('/shop/eu', **{name: b'\xff'}) == (400, 'unprocessable')
    for headers in ({'Host': 'evil.example'}, {'Origin': 'http://evil.example'}, {'Sec_Fetch_Site': 'cross-site'}):
        assert client.code('/orders', **headers) == (403, 'foreign')
    status, answer, _ = client.send('/orders', b'x' * 1001)
    assert (status, answer['code'], answer['detail']) == (413, 'too_large', 'the limit for this route ("max_message") is 1000 bytes')
    assert client.code('/orders', X='x' * 20000) == (431, 'head')
    assert client.code('/orders', Content_Length='x') == (400, 'malformed')
    assert client.send('/orders', b'x' * 1000, Sec_Fetch_Site='none', Host='localhost:1')[0] == 202
    assert client.send('/orders', method='PUT')[0] == 202
    assert bridge.drain() == 0
    assert bus.queue('orders').ready == 2


@pytest.mark.long
@pytest.mark.sanitized
def test_routing_key_and_headers_can_come_from_request_headers_and_json(bus, ask):
    to = {'exchange': 'shop', 'routing_key': '{headers.x-region}.{json:/items/1/a~1b|default:"none"}', 'headers': {'x-note': '{json:/note}'}}
    audit = {'name': 'audit', 'from': {'http': '/audit'}, 'to': {'notifications': {'exchange': 'audit', 'event_type': 'shop.{json:/kind}'}}}
    bus.bind_queue('all', 'shop', ['#'])
    bridge, client = ask(bus.notifying_url(), {**ORDERS, 'to': to}, audit)

    def body(value):
        return b'{"items": [{"a/b": "first"}, {"a/b": %s}], "note": "a.b c"}' % value

    words = {b'"caf\\u00e9"': 'café', b'12345678901234567890123': '12345678901234567890123', b'true': 'true', b'null': 'none', b'""': 'none', b'[1]': 'none',
             b'{}': 'none', b'nonsense': 'none', b'"a\\u0000"': 'none'}
    for written, word in words.items():
        assert client.send('/orders', body(written), X_Region='eu')[0] == 202
        message, = bus.take('all', 1)
        assert (message.routing_key, message.headers) == (f'eu.{word}', {'x-note': 'a.b c'})
    for other in (b'', b'text', b'[', b'{"items": [7]}', b'{"items": "ab"}', b'{"items": [1,', b'{"items":'):
        assert client.send('/orders', other, X_Region='eu')[0] == 202
        message, = bus.take('all', 1)
        assert (message.routing_key, message.headers) == ('eu.none', {})
    for sent, region, detail in ((body(b'1'), '', 'no value for {headers.x-region}'), (body(b'1'), 'eu.paid', '{headers.x-region} contains a dot'),
                                 (body(b'1.5'), 'eu', 'contains a dot'), (body(b'"a\\nb"'), 'eu', 'control character'), (body(b'1'), b'\xff', 'invalid UTF-8'),
                                 (body(b'"%s"' % (b'a' * 253)), 'eu', 'longer than 255 bytes'), (b'{"note": "a\\nb"}', 'eu', 'control character')):
        status, answer, _ = client.send('/orders', sent, X_Region=region)
        assert status == 400 and detail in answer['detail']
    assert client.send('/audit', gzip.compress(b'{"kind": "log.in"}'), Content_Encoding='gzip')[0] == 202
    assert json.loads(json.loads(bus.take('notifications.info', 1)[0].body)['oslo.message'])['event_type'] == 'shop.log.in'
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.parametrize('request_line, length, body', [('DELETE /orders', None, '{"cart": 7}'), ('POST /orders', None, '{"cart": 7}'),
                                                        ('POST /orders', 16, '{"name": "Zoë 🙂"}'), ('POST /orders', 5000, '{"name": "%s"}' % ('ß' * 4988))])
def test_no_message_is_made_of_a_request_with_a_wrong_length(bus, ask, request_line, length, body):
    bridge, client = ask(bus.url(), ORDERS, {**ORDERS, 'name': 'remove', 'from': {'http': {'path': '/orders', 'method': 'DELETE'}}})
    with socket.create_connection(('127.0.0.1', client.port)) as connection:
        head = f'{request_line} HTTP/1.1\r\nHost: localhost\r\n' + (f'Content-Length: {length}\r\n' if length else '')
        connection.sendall(f'{head}\r\n{body}'.encode())
        said = b''.join(iter(lambda: connection.recv(4096), b'')).decode()
    assert said.startswith('HTTP/1.1 400 ') and '\r\nConnection: close\r\n' in said and 'Content-Length is missing or wrong' in said
    assert client.send('/orders')[0] == 202
    assert bridge.drain() == 0
    assert bus.queue('orders').ready == 1


def test_the_first_requests_to_an_exchange_may_come_at_once(bus, ask):
    bus.bind_queue('eu', 'shop', ['order.eu'])
    bridge, client = ask(bus.url(), SHOP)
    bridge.ready()
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        assert list(pool.map(lambda _: Client(client.port).send('/shop/eu')[0], range(16))) == [202] * 16
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_no_message_counts_that_no_queue_has(bus, ask):
    fixed = {'name': 'fixed', 'from': {'http': '/fixed'}, 'to': {'exchange': 'shop', 'routing_key': 'fixed'}}
    bridge, client = ask(bus.url(), ORDERS, SHOP, fixed)
    assert client.code('/shop/eu') == (503, 'unusable')  # there is no exchange
    assert 'route=shop' in bridge.wait_log('BRIDGE-ROUTE-WAITS').text
    assert client.send('/orders')[0] == 202

    bridge.reload(entry_config(bus.url(), ORDERS, {**SHOP, 'concurrency': 9}, fixed, port=client.port))
    bus.bind_queue('eu', 'shop', ['order.eu'])
    poll(lambda: client.send('/shop/eu')[0] == 202, 'a look at the exchange')
    assert bridge.wait_log('BRIDGE-ROUTE-OPENED').text == 'route=shop accepts requests again'
    assert client.code('/shop/us') == (404, 'no_queue')
    assert client.code('/fixed') == (503, 'no_queue')
    bus.refuse_publishes('eu')
    status, answer, _ = client.send('/shop/eu')
    assert (status, answer['code'], answer['stored']) == (503, 'refused', 'perhaps')
    bus.refuse_publishes('orders')
    status, answer, _ = client.send('/orders')
    assert (status, answer['code'], answer['stored']) == (503, 'refused', 'no')
    line = bridge.log.first(lambda line: f'id={answer["id"]}' in line.text, what='the refusal')
    assert line.id == 'BRIDGE-REQUEST' and line.text.startswith('route=orders method=POST status=503 code=refused ms=')
    bus.refuse_publishes('orders', False)
    bus.delete_queue('orders')
    assert client.send('/orders')[0] == 202  # it is declared again
    assert bus.queue('orders')[::3] == (1, True)
    assert bridge.drain() == 0


def test_check_knows_that_a_binding_declares_the_queue_of_an_inbound_route(bus, api, tmp_path):
    consumer = {'name': 'consumer', 'from': {'binding': {'exchange': 'amq.topic', 'keys': ['order.#'], 'queue': 'orders'}}, 'to': {'url': api.url}}
    (tmp_path / 'bridge.yaml').write_text(entry_config(bus.url(), {**ORDERS, 'to': {'queue': 'orders', 'declare': False}}, consumer), encoding='utf-8')
    done = run_program('bridge', 'check', '--online', str(tmp_path / 'bridge.yaml'))
    assert done.returncode == 0 and 'the bridge declares it' in done.stdout and 'requests get 503' not in done.stdout


@pytest.mark.long
def test_with_declare_false_the_consumer_declares_the_queue(bus, ask, tmp_path):
    """RabbitMQ rejects the consumer's declaration if the queue exists with other arguments."""
    route = {**ORDERS, 'to': {'queue': 'orders', 'declare': False}}
    (tmp_path / 'bridge.yaml').write_text(entry_config(bus.url(), route), encoding='utf-8')
    assert 'requests get 503 until the queue\'s consumer declares it' in run_program('bridge', 'check', '--online', str(tmp_path / 'bridge.yaml')).stdout
    bridge, client = ask(bus.url(), route)
    for _ in range(2):  # the second time as after a broker restart that has lost the queue
        bridge.reload(entry_config(bus.url(), route, port=client.port))
        status, answer, _ = client.send('/orders')
        assert (status, answer['code'], answer['stored']) == (503, 'no_queue', 'no') and 'its consumer has to declare it' in answer['detail']
        with connect(bus.broker.port, bus.name) as consumer:
            consumer.channel().queue_declare('orders', durable=True, auto_delete=False, arguments={'x-dead-letter-exchange': 'failed'})
        assert client.send('/orders')[0] == 202
        assert bus.queue('orders').ready == 1
        bus.delete_queue('orders')
    assert bridge.drain() == 0


def test_a_user_without_rights_is_told_and_disturbs_nobody(bus, ask):
    bus.bind_queue('eu', 'shop', ['order.eu'])
    bridge, client = ask(bus.url(user=bus.add_user(['orders', 'orders|amq.default', '.*']), password=PASSWORD), ORDERS, SHOP)
    assert client.code('/shop/eu') == (503, 'unusable')
    assert client.send('/orders')[0] == 202
    assert client.code('/shop/eu') == (503, 'unusable')
    assert bridge.drain() == 0


@pytest.mark.long
def test_an_exchange_that_was_away_for_a_moment_closes_its_route_for_no_longer(bus, ask):
    """However many messages were under way to it."""
    bus.bind_queue('eu', 'shop', ['order.eu'])
    with AmqpProxy(bus.broker.port) as proxy, concurrent.futures.ThreadPoolExecutor(8) as pool:
        bridge, client = ask(bus.url(port=proxy.port), SHOP, admin={'listen': '127.0.0.1:0'})
        admin = Admin(bridge.ready())
        assert client.send('/shop/eu')[0] == 202
        held = proxy.at('client', 'basic.publish', hold)
        sent = [pool.submit(lambda: Client(client.port).code('/shop/eu')) for _ in range(8)]
        poll(lambda: value(admin.metrics(), 'inflight', route='shop') == 8, 'the requests')
        bus.delete_exchange('shop')
        held.release()
        assert [request.result() for request in sent] == [(503, 'unusable')] * 8
        bus.bind_queue('eu', 'shop', ['order.eu'])
        poll(lambda: client.send('/shop/eu')[0] == 202, 'a look at the exchange', PATIENCE_S / 2)
        assert bridge.drain() == 0


def test_what_the_broker_refuses_for_one_path_closes_no_other(bus, ask):
    bus.bind_queue('eu', 'shop', ['order.eu'])
    user = bus.add_user(['.*'] * 3)
    assert bus.broker.evaluate(f'rabbit_auth_backend_internal:set_topic_permissions(<<"{user}">>, <<"{bus.name}">>, <<"shop">>, <<"eu$">>, '
                               '<<>>, <<"test">>)') == 'ok'
    hosts = {'name': 'hosts', 'from': {'http': '/hosts/{host}'},
             'to': {'rpc': {'exchange': 'shop', 'topic': 'compute', 'server': '{path.host}', 'method': 'a'}}}
    bridge, client = ask(bus.url(user=user, password=PASSWORD), SHOP, hosts)
    for _ in range(2):
        assert client.send('/shop/eu')[0] == 202
        assert client.code('/shop/us') == client.code(f'/hosts/{"a" * 250}') == (400, 'unprocessable')
        assert client.code('/hosts/eu') == (404, 'no_server')
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.parametrize('path, body, answer', [('/shop/us', b'{}', (400, 'unprocessable')), ('/orders', b'x' * 1001, (413, 'too_large'))])
def test_what_the_broker_refuses_of_one_client_has_no_message_of_others_sent_again(broker, bus, ask, path, body, answer):
    """RabbitMQ closes the channel over each of these, and confirms no message that is under way there."""
    bus.bind_queue('eu', 'shop', ['order.eu'])
    user = bus.add_user(['.*'] * 3)
    bus.set_topic_permissions(user, 'shop', 'eu$', '.*')
    queue = f'amqqueue:get_pid(element(2, rabbit_amqqueue:lookup(rabbit_misc:r(<<"{bus.name}">>, queue, <<"orders">>))))'
    with broker.limit_messages(1000), concurrent.futures.ThreadPoolExecutor(1) as other:
        bridge, client = ask(bus.url(user=user, password=PASSWORD), ORDERS, SHOP)
        assert client.send('/orders')[0] == 202
        assert broker.evaluate(f'sys:suspend({queue})') == 'ok'
        sent = other.submit(Client(client.port).send, '/orders')
        poll(lambda: broker.evaluate(f'process_info({queue}, message_queue_len) > {{message_queue_len, 0}}') == 'true', 'the message')
        assert client.code(path, body) == answer
        assert broker.evaluate(f'sys:resume({queue})') == 'ok'
        assert sent.result()[0] == 202
        assert bridge.drain() == 0
    assert bus.queue('orders').ready == 2


@pytest.mark.long
def test_a_notification_that_is_refused_is_not_tried_with_each_request(bus, ask):
    audit = {'name': 'audit', 'from': {'http': '/audit'}, 'to': {'notifications': {'exchange': 'shop', 'event_type': 'a'}}}
    with AmqpProxy(bus.broker.port) as proxy:
        url = bus.notifying_url(user=bus.add_user(['.*', '^(?!shop)', '.*']), password=PASSWORD, port=proxy.port)
        bridge, client = ask(url, audit)
        tried = proxy.at('client', 'basic.publish', hold, 100)
        tried.release()
        assert [client.code('/audit') for _ in range(20)] == [(503, 'unusable')] * 20
        assert 0 < len(tried.happened) < 10
        assert bridge.drain() == 0


@pytest.mark.long
def test_only_calls_need_the_connection_for_replies(bus, ask):
    prices = {'name': 'prices', 'from': {'http': '/prices'}, 'to': {'queue': 'prices', 'reply': True, 'timeout': '300ms'}}
    with AmqpProxy(bus.broker.port) as proxy:
        bridge, client = ask(bus.url(port=proxy.port), ORDERS, prices, admin={'listen': '127.0.0.1:0'})
        admin = Admin(bridge.ready())
        assert client.send('/orders')[0] == 202
        proxy.at('client', 'connection.open', cut_before, 1000)
        proxy.at('client', 'basic.consume', cut_before)
        poll(lambda: client.code('/prices') == (503, 'away'), 'the end of patience')
        assert client.send('/orders')[0] == 202
        assert admin.ask('/readyz').status == 200
        assert bridge.drain() == 0


def test_a_message_that_is_too_large_for_the_broker_is_too_large(broker, bus, ask):
    with broker.limit_messages(1000):
        bridge, client = ask(bus.url())
        assert client.send('/orders')[0] == 202
        status, answer, _ = client.send('/orders', b'x' * 1001)
        assert (status, answer['detail']) == (413, 'the message has 1001 bytes, and the broker accepts 1000 at most (its max_message_size)')
        assert client.send('/orders')[0] == 202
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_broker_with_an_alarm_costs_no_body(broker, bus, ask):
    bridge, client = ask(bus.url(), {**ORDERS, 'to': {'queue': 'orders', 'timeout': '1s'}})
    poll(lambda: client.send('/orders')[0] == 202, 'a confirmation within a second')
    with broker.memory_alarm():
        status, answer, _ = client.send('/orders')  # who publishes is told
        assert (status, answer['code'], answer['stored']) == (504, 'unconfirmed', 'perhaps')
        assert client.code('/orders', Expect='100-continue') == (503, 'blocked')
    poll(lambda: client.send('/orders')[0] == 202, 'the end of the alarm')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_method_that_an_alarm_delays_may_run_yet(broker, bus, ask):
    bus.bind_queue('compute', 'shop', ['compute'])
    bridge, client = ask(bus.url(), {'name': 'a', 'from': {'http': '/a'}, 'to': {'rpc': {'exchange': 'shop', 'topic': 'compute', 'method': 'a'}}})
    with broker.memory_alarm():
        status, answer, _ = client.send('/a', b'')
        assert (status, answer['code'], answer['stored']) == (503, 'blocked', 'perhaps')
    poll(lambda: bus.queue('compute').ready == 1, 'the request')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_bridge_without_its_broker_says_so(restartable_broker, ask):
    bus = restartable_broker.vhost()
    bridge, client = ask(bus.url(), admin={'listen': '127.0.0.1:0'})
    admin = Admin(bridge)
    assert client.send('/orders')[0] == 202
    assert admin.ask('/readyz').json() == {'ready': True, 'reasons': [], 'notes': []}
    restartable_broker.stop()
    reasons = admin.wait_for('/readyz', lambda answer: answer.status == 503).json()['reasons']
    assert reasons == ['inbound routes cannot publish: the broker is not connected']
    assert client.code('/orders') == (503, 'away')
    begun = time.monotonic()
    assert {client.code('/orders') for _ in range(10)} == {(503, 'away')}
    assert time.monotonic() - begun < 15  # it has been waited for; to do so each time would take 3 s each
    restartable_broker.start()
    admin.wait_for('/readyz', lambda answer: answer.status == 200)
    assert client.send('/orders')[0] == 202
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_reloads_and_the_end_fail_no_request(bus, ask):
    bridge, client = ask(bus.url())
    bridge.ready()
    senders = Senders(client.port, 1000, threads=4)
    for number in itertools.count():
        more = {'name': f'other-{number}', 'from': {'http': f'/other-{number}'}, 'to': {'queue': 'orders'}}
        bridge.reload(entry_config(bus.url(), more, ORDERS, port=client.port))
        if len(senders.stored) == 1000:
            break
    senders.join()
    assert senders.refused == []
    assert client.send(f'/other-{number}')[0] == 202
    assert client.code('/other-none') == (404, 'no_route')
    assert bridge.drain() == 0
    assert bus.queue('orders').ready == 1001


@pytest.mark.long
def test_a_reload_takes_effect_before_the_next_request(bus, ask, api):
    bridge, client = ask(f'rabbit://guest:guest@127.0.0.1:{process.free_port()}/', admin={'listen': '127.0.0.1:0'})
    admin = Admin(bridge.ready())
    assert admin.ask('/readyz').status == 503
    reader = {'name': 'reader', 'from': {'queue': 'orders'}, 'to': {'url': api.url}}
    assert '0 refused' in bridge.reload(entry_config(bus.url(), ORDERS, reader, port=client.port, admin={'listen': '127.0.0.1:0'})).text
    admin.wait_for('/readyz', lambda answer: answer.status == 200)
    bridge.reload(entry_config(bus.url(), port=client.port, admin={'listen': '127.0.0.1:0'}))
    assert 'route=reader' in bridge.wait_log('BRIDGE-ROUTE-ENDED').text
    assert bridge.drain() == 0


@pytest.mark.long
def test_requests_are_taken_although_the_only_route_from_a_queue_is_refused(bus, ask, api):
    reader = {'name': 'reader', 'from': {'queue': 'secret'}, 'to': {'url': api.url}}
    bus.bind_queue('secret', 'shop', ['secret'], durable=True)
    bridge, client = ask(bus.url(user=bus.add_user(['.*', '.*', '^(?!secret)']), password=PASSWORD), ORDERS, reader, admin={'listen': '127.0.0.1:0'})
    admin = Admin(bridge.ready())
    assert client.send('/orders')[0] == 202
    admin.wait_for('/readyz', lambda ready: ready.status == 200 and any('secret' in note for note in ready.json()['notes']))  # a load balancer can send more
    assert bridge.drain() == 0


def test_a_stop_takes_no_more_events_while_it_awaits_a_request(bus, ask, api):
    reader = {'name': 'reader', 'from': {'queue': 'events'}, 'to': {'url': api.url}}
    bus.bind_queue('events', 'shop', ['events'], durable=True)
    bridge, client = ask(bus.url(), ORDERS, reader)
    bridge.ready()
    with socket.create_connection(('127.0.0.1', client.port)) as slow:
        slow.sendall(b'POST /orders HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n')
        assert slow.recv(100).startswith(b'HTTP/1.1 100')
        bridge.terminate()
        bridge.wait_log('BRIDGE-DRAINING')
        poll(lambda: bus.queue('events').consumers == 0, 'the end of the consumer')
        slow.sendall(b'{}')
        assert slow.recv(100).startswith(b'HTTP/1.1 202')
    assert bridge.wait_exit() == 0


@pytest.mark.long
def test_a_stop_answers_the_calls_that_the_bridge_itself_has_to_answer(bus, ask, api):
    prices = {'name': 'prices', 'from': {'http': '/prices'}, 'to': {'queue': 'prices', 'reply': True}}
    answer = {'name': 'answer', 'from': {'queue': 'prices', 'reply': True}, 'to': {'url': api.url}, 'concurrency': 1}
    bridge, client = ask(bus.url(), prices, answer)
    bridge.ready()
    gate = api.hold()
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        sent = [pool.submit(lambda: Client(client.port).send('/prices')[0]) for _ in range(3)]
        poll(lambda: sum(bus.queue('prices')[:2]) == 3, 'the calls')
        bridge.terminate()
        bridge.wait_log('BRIDGE-DRAINING')
        gate.answer(200, 200, 200)
        assert [call.result() for call in sent] == [200] * 3
    assert bridge.wait_exit() == 0


@pytest.mark.long
def test_the_first_example_does_what_is_shown(bus, start_bridge):
    page = (ROOT / 'docs/guides/publishing-over-http.md').read_text(encoding='utf-8')
    bridge = start_bridge(documented_config('docs/guides/publishing-over-http.md', bus.url(), ''), services=False).ready()
    port = bridge.wait_log('BRIDGE-HTTP').text.rpartition(':')[2]
    lines = re.search(r'^(\$ curl .*?)^```$', page, re.MULTILINE | re.DOTALL)[1]
    for command, shown in re.findall(r'^\$ (.*)\n((?:[^$].*\n)*)', lines, re.MULTILINE):
        command = command.replace(':8090', f':{port}').replace('rabbit://guest:guest@127.0.0.1:5672/', bus.url()).replace('celadon ', f'{program()} ')
        said = subprocess.run(['bash', '-c', command], capture_output=True, text=True, timeout=PATIENCE_S, check=True).stdout
        assert re.fullmatch(re.escape(shown).replace('…', '.*'), said)
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_request_becomes_a_notification_as_oslo_messaging_has_it(bus, ask):
    audit = {'name': 'audit', 'from': {'http': '/audit/{type}'},
             'to': {'notifications': {'exchange': 'shop', 'event_type': 'shop.{path.type}', 'priority': 'warn'}}}
    bridge, client = ask(bus.notifying_url(), audit)
    status, answer, _ = client.send('/audit/log.in', b' {"user": "ada", "id": 12345678901234567890123}\n')
    assert status == 202
    message, = bus.take('notifications.warn', 1)
    event = json.loads(json.loads(message.body)['oslo.message'])
    assert (event['event_type'], event['publisher_id'], event['priority']) == ('shop.log.in', 'audit', 'WARN')
    assert event['payload'] == {'user': 'ada', 'id': 12345678901234567890123} and event['message_id'] == answer['id']
    for body in (b'', b'a=b', b'{"a": 1} b', b'[' * 17 + b']' * 17, '{"a": "ä"}'.encode('latin-1')):
        assert client.code('/audit/login', body) == (400, 'unprocessable')
    for body, headers in ((gzip.compress('{"a": "ä"}'.encode()), {'Content_Encoding': 'gzip'}),
                          ('{"a": "ä"}'.encode('latin-1'), {'Content_Type': 'application/json; charset=iso-8859-1'})):
        assert client.send('/audit/login', body, **headers)[0] == 202
        message, = bus.take('notifications.warn', 1)
        assert json.loads(json.loads(message.body)['oslo.message'])['payload'] == {'a': 'ä'}
    assert client.code('/audit/login', gzip.compress(b'{}')[:-4], Content_Encoding='gzip') == (400, 'unprocessable')
    assert client.code('/audit/login', gzip.compress(b' ' * (17 << 20)), Content_Encoding='gzip') == (413, 'too_large')

    listener = PythonListener(bus, [{'topic': 'notifications', 'exchange': 'shop'}], [{}])
    assert client.send('/audit/login')[0] == 202
    assert listener.calls.get(0) == (0, ['shop.login'])
    listener.close()
    assert bridge.drain() == 0


def test_the_log_says_where_requests_come_in_as_a_url(bus, start_bridge):
    bridge = start_bridge(bridge_config(bus.url(), ORDERS, http={'listen': '[::1]:0'})).ready()
    url, = re.findall(r'http://\S+', bridge.wait_log('BRIDGE-HTTP').text)
    done = subprocess.run(['curl', '-sg', '--json', '{}', f'{url}/orders'], capture_output=True, text=True, check=True)
    assert json.loads(done.stdout)['id']


EVENT = {'specversion': '1.0', 'id': 'A-17', 'source': '/shop/ü', 'type': 'com.example.order', 'data': {'order': 17}}
BINARY = {'ce_specversion': '1.0', 'ce_id': 'A-17', 'ce_source': '/shop/%C3%BC', 'ce_type': 'com.example.order', 'Ce_Tenant': 'a%20b'}


@pytest.mark.parametrize('kind, body, headers', [
    ('binary', b'{"order": 17}', BINARY),
    ('structured', json.dumps(EVENT).encode(), {'Content_Type': 'application/cloudevents+json; charset=UTF-8'}),
    ('batch', json.dumps([EVENT, EVENT]).encode(), {'Content_Type': 'application/cloudevents-batch+json'})])
@pytest.mark.parametrize('mode', ['off', 'binary', 'structured'])
def test_a_cloudevent_leaves_as_the_same_one(bus, ask, api, kind, body, headers, mode):
    reader = {'name': 'reader', 'from': {'queue': 'orders'}, 'to': {'url': api.url, 'cloudevents': mode}}
    bridge, client = ask(bus.url(), ORDERS, reader)
    bridge.ready()
    for _ in range(2):
        status, answer, fields = client.send('/orders', body, **headers)
        assert (status, answer, fields['Content-Length']) == (202, b'', '0')  # Knative sends an event again if there is a body that is none
        assert kind == 'batch' or fields['X-Celadon-Id'].encode('latin-1').decode() == '/shop/ü A-17'
    poll(lambda: len(api.requests) == 2, 'both')
    first, second = api.requests.items()
    assert kind == 'batch' or first.headers['idempotency-key'] == second.headers['idempotency-key']
    if kind == 'batch' or (kind == 'structured' and mode != 'binary'):
        assert first.body == body and first.headers['content-type'].startswith(headers['Content_Type'].partition(';')[0])
    elif mode == 'structured':
        assert json.loads(first.body) == {**EVENT, 'tenant': 'a b', 'datacontenttype': 'application/json'}
    else:
        assert json.loads(first.body) == {'order': 17}
        assert [first.headers[f'ce-{name}'] for name in ('id', 'source', 'type')] == ['A-17', '/shop/%C3%BC', 'com.example.order']
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_the_attributes_of_a_binary_cloudevent_arrive_byte_for_byte(bus, ask, api):
    """Consumers of the queue get the decoded values."""
    values = {'order 1': 'order 1', 'order%201': 'order 1', 'disk 95% full': 'disk 95% full', 'a%2fb': 'a/b', '"a \\"b\\""': 'a "b"', 'Zo\xeb': 'Zoë',
              'Zo\xc3\xab': 'Zoë', '%0A': '%0A'}
    headers = {**BINARY, **{f'ce_a{number}': sent for number, sent in enumerate(values)}}
    reader = {'name': 'reader', 'from': {'queue': 'orders'}, 'to': {'url': api.url}}
    bridge, client = ask(bus.url(), ORDERS, {'name': 'kept', 'from': {'http': '/kept'}, 'to': {'queue': 'kept'}}, reader)
    assert client.send('/orders', **headers)[0] == client.send('/kept', **headers)[0] == 202
    assert [api.requests.get(0).headers[f'ce-a{number}'] for number in range(len(values))] == list(values)
    message, = bus.take('kept', 1)
    assert [message.headers[f'ce-a{number}'] for number in range(len(values))] == list(values.values())
    assert 'x-celadon-ce-a0' in message.headers and 'x-celadon-ce-a1' not in message.headers
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.parametrize('mode, fitting, error', [('binary', 84, 'more than the 84 attributes'), ('structured', 256, 'more than 256 attributes')])
def test_a_cloudevent_is_delivered_with_all_attributes_or_dead_lettered(bus, ask, api, mode, fitting, error):
    bridge, _ = ask(bus.url(), ORDERS, {'name': 'reader', 'from': {'queue': 'orders'}, 'to': {'url': api.url, 'cloudevents': mode}})
    bridge.ready()
    for count in (fitting + 1, fitting):
        attributes = {**{f'ce-x{n}': 'y' for n in range(count - 4)}, 'ce-specversion': '1.0', 'ce-id': str(count), 'ce-source': '/shop', 'ce-type': 't'}
        bus.publish('{}', exchange='', key='orders', **attributes)
    request = api.requests.get(0)
    delivered = request.headers if mode == 'binary' else {f'ce-{name}': value for name, value in json.loads(request.body).items()}
    assert {name: delivered.get(name) for name in attributes} == attributes
    assert error in bridge.wait_log('BRIDGE-DEAD-LETTER').text
    assert bridge.drain() == 0 and len(api.requests) == 1


def test_an_idempotency_key_goes_before_the_id_of_a_cloudevent(bus, ask):
    bridge, client = ask(bus.url())
    assert client.send('/orders', Idempotency_Key='key 1', **BINARY)[2]['X-Celadon-Id'] == 'key 1'
    assert client.send('/orders', **{**BINARY, 'ce_source': 's' * 300})[0] == 202
    first, second = bus.take('orders', 2)
    assert (first.properties['message_id'], first.properties['type'], first.headers['ce-tenant']) == ('key 1', 'com.example.order', 'a b')
    assert re.fullmatch('[0-9a-f]{32}', second.properties['message_id'])
    assert bridge.drain() == 0
