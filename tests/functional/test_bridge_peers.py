# SPDX-License-Identifier: Apache-2.0
"""The conventions of other clients: how AMQP 1.0 clients correlate and encode calls, and how kombu labels compressed bodies."""

import gzip
import json
import zlib
from concurrent.futures import ThreadPoolExecutor

import kombu
import pytest

from parts import bridge_config, route
from parts.proxy import AmqpProxy, internal_error

ASK = {'name': 'ask', 'from': {'http': '/prices'}, 'to': {'queue': 'prices', 'reply': True}}


def declare(bus, *queues):
    for queue in queues:
        bus.bind_queue(queue, 'shop', [], durable=True)


def reply(bus, call, body, id_property, **properties):
    bus.publish(body, exchange='', key=call.properties['reply_to'], properties={'correlation_id': call.properties[id_property], **properties})


def publish_with_kombu(bus, queue, body, content_type, **properties):
    with kombu.Connection(bus.url().replace('rabbit:', 'amqp:'), transport_options={'confirm_publish': True}) as connection:
        connection.Producer().publish(body, routing_key=queue, content_type=content_type, compression='gzip', **properties)


def test_a_reply_has_the_correlation_id_of_its_call_or_else_the_message_id(bus, api, start_bridge):
    declare(bus, 'prices', 'replies')
    start_bridge(bridge_config(bus.url(), route(api.url, match=None, **{'from': {'queue': 'prices', 'reply': True}})))
    for ids, expected in ({'message_id': 'm-1', 'correlation_id': 'c-1'}, 'c-1'), ({'message_id': 'm-2'}, 'm-2'), ({}, None):
        bus.publish(b'{}', exchange='', key='prices', properties={'reply_to': 'replies', **ids})
        assert bus.take('replies', 1)[0].properties.get('correlation_id') == expected


def test_a_service_can_reply_with_the_message_id_and_an_amqp_value(bus, ask):
    _, client = ask(bus.url(), ASK)
    with ThreadPoolExecutor() as pool:
        response = pool.submit(client.send, '/prices', '{}')
        reply(bus, bus.take('prices', 1)[0], b'\0Sw\xa1\x0d{"price": 12}', 'message_id', type='amqp-1.0')
        assert response.result()[:2] == (200, {'price': 12})


def test_the_key_of_an_http_client_correlates_no_reply(bus, ask):
    _, client = ask(bus.url(), ASK)
    with ThreadPoolExecutor() as pool:
        response = pool.submit(client.send, '/prices', '{}', Idempotency_Key='order-17')
        call, = bus.take('prices', 1)
        assert call.properties['message_id'] == 'order-17'
        reply(bus, call, b'{"for": "another client with that key"}', 'message_id')
        reply(bus, call, b'{"for": "this client"}', 'correlation_id')
        assert response.result()[:2] == (200, {'for': 'this client'})


def test_an_internal_error_without_a_reason_points_to_the_brokers_log(bus, api, start_bridge):
    """RabbitMQ 4.3 sends this error instead of an AMQP 1.0 message with a UUID in an application property."""
    declare(bus, 'orders')
    with AmqpProxy(bus.broker.port) as proxy:
        proxy.at('broker', 'basic.deliver', internal_error)
        bridge = start_bridge(bridge_config(bus.url(port=proxy.port), route(api.url, match=None, **{'from': {'queue': 'orders'}})))
        bus.publish(b'{}', exchange='', key='orders')
        assert "INTERNAL_ERROR; RabbitMQ's log" in bridge.wait_log('TRANSPORT-DOWN').text


@pytest.mark.parametrize('content_type, body, coding', [('application/xml', b'<order id="17"/>', 'deflate'), ('application/x-yaml', b'id: 17\n', 'deflate'),
                                                        ('application/x-msgpack', b'\x81\xa2id\x11', 'deflate'), ('application/json', b'{"id": 17}', None)])
def test_an_api_can_read_a_body_that_kombu_has_compressed(bus, api, start_bridge, content_type, body, coding):
    declare(bus, 'orders')
    publish_with_kombu(bus, 'orders', body, content_type)
    start_bridge(bridge_config(bus.url(), route(api.url, match=None, **{'from': {'queue': 'orders'}})))
    request, = api.requests.wait_for(1)
    assert request.headers.get('content-encoding') == coding
    assert (zlib.decompress(request.body) if coding else request.body) == body


def test_an_http_client_can_read_a_reply_that_kombu_has_compressed(bus, ask):
    _, client = ask(bus.url(), ASK)
    with ThreadPoolExecutor() as pool:
        response = pool.submit(client.send, '/prices', '{}')
        call = bus.take('prices', 1)[0].properties
        publish_with_kombu(bus, call['reply_to'], b'<price/>', 'application/xml', correlation_id=call['correlation_id'])
        _, body, headers = response.result()
    assert (headers['Content-Encoding'], zlib.decompress(body)) == ('deflate', b'<price/>')


def start_gzip_route(bus, api, start_bridge, to=None, **settings):
    declare(bus, 'orders')
    to = {'url': api.url, 'compression': 'gzip', **(to or {})}
    start_bridge(bridge_config(bus.url(), route(api.url, match=None, to=to, **{'from': {'queue': 'orders'}}, **settings)))


def read_gzip(request):
    assert request.headers['content-encoding'] == 'gzip'
    return gzip.decompress(request.body), request.headers['content-type']


def test_gzip_keeps_the_bytes_of_a_compressed_body(bus, api, start_bridge):
    cases = [  # the body, its content type and content encoding, and the addition to Content-Type
        (b'K\xf6ln', 'text/plain', 'iso-8859-1', '; charset=iso-8859-1'),
        (b'K\xf6ln', 'text/plain', 'latin-1', '; charset=latin-1'),
        (b'K\xf6ln', 'text/plain; charset=iso-8859-1', 'binary', ''),
        ('<town>Köln</town>'.encode('utf-16'), 'application/xml', 'binary', ''),
        ('Köln'.encode(), 'text/plain', 'latin1', ''),  # a wrong label
        ('town;Köln'.encode('utf-8-sig'), 'text/csv', 'utf-8', ''),
        (b'\n\0\x10\x01', 'application/x-protobuf', 'binary', ''),  # looks like UTF-16
        (b'\n\0\x10\x81\x01', 'application/x-protobuf', 'binary', ''),  # looks like invalid UTF-16
    ]
    start_gzip_route(bus, api, start_bridge)
    for number, (body, content_type, encoding, charset) in enumerate(cases):
        publish_with_kombu(bus, 'orders', body, content_type, content_encoding=encoding)
        assert read_gzip(api.requests.get(number)) == (body, content_type + charset)
    body = b'\xff\xfe\x01\x02'
    bus.publish(zlib.compress(body), exchange='', key='orders', properties={'content_type': 'audio/mpeg', 'content_encoding': 'deflate'})
    assert read_gzip(api.requests.get(len(cases))) == (body, 'audio/mpeg')


def test_gzip_gives_a_binary_cloudevent_the_charset_of_its_bytes(bus, api, start_bridge):
    start_gzip_route(bus, api, start_bridge, to={'cloudevents': {'mode': 'binary', 'type': 'order'}})
    for number, (body, content_type) in enumerate([('Köln'.encode(), 'text/plain'), (b'K\xf6ln', 'text/plain; charset=iso-8859-1')]):
        publish_with_kombu(bus, 'orders', body, 'text/plain', content_encoding='iso-8859-1')
        assert read_gzip(api.requests.get(number)) == (body, content_type)


def test_gzip_trusts_kombus_header_if_the_content_encoding_names_another_compression(bus, api, start_bridge):
    start_gzip_route(bus, api, start_bridge)
    publish_with_kombu(bus, 'orders', b'order 17', 'text/plain', content_encoding='zstd')
    assert read_gzip(api.requests.get(0)) == (b'order 17', 'text/plain')


def test_gzip_converts_json_and_labelled_text_and_sends_no_token(bus, api, start_bridge):
    start_gzip_route(bus, api, start_bridge)
    event = '{"town": "Köln", "_context_auth_token": "secret"}'
    publish_with_kombu(bus, 'orders', event.encode('utf-16'), 'application/json')
    assert json.loads(read_gzip(api.requests.get(0))[0].decode()) == {'town': 'Köln', '_context_auth_token': None}
    publish_with_kombu(bus, 'orders', event[:-1].encode('utf-16'), 'application/json')
    assert 'secret' not in read_gzip(api.requests.get(1))[0].decode()
    for number, (text, charset, encoding) in enumerate([('Köln', 'latin-1', 'deflate, ISO-8859-1'), ('["Köln"]', 'utf-16', 'deflate')], 2):
        bus.publish(zlib.compress(text.encode(charset)), exchange='', key='orders', properties={'content_encoding': encoding})
        assert read_gzip(api.requests.get(number))[0] == text.encode()


def test_gzip_keeps_the_coding_of_a_truncated_or_large_undecodable_body(bus, api, start_bridge):
    start_gzip_route(bus, api, start_bridge)
    for number, body in enumerate([zlib.compress(b'order 17')[:-3], zlib.compress(b'\xff\xfe' + b'x' * (2**20 + 1))]):
        bus.publish(body, exchange='', key='orders', compression='application/x-gzip')
        request = api.requests.get(number)
        assert (request.body, request.headers['content-encoding']) == (body, 'deflate')


def test_a_compressed_batch_has_kombus_text_in_utf8(bus, api, start_bridge):
    start_gzip_route(bus, api, start_bridge, batch={'count': 2, 'format': 'lines'})
    publish_with_kombu(bus, 'orders', b'K\xf6ln\n', 'text/plain', content_encoding='iso-8859-1')
    assert read_gzip(api.requests.get(0))[0] == 'Köln\n'.encode()
