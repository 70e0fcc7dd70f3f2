# SPDX-License-Identifier: Apache-2.0
"""The conventions of other clients: how AMQP 1.0 clients correlate and encode calls, and how kombu labels compressed bodies."""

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
