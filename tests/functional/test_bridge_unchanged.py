# SPDX-License-Identifier: Apache-2.0
"""A message keeps its body, its priority and its x-death headers."""

import gzip
import json

import pytest

from oracle import notification
from parts import Gate, bridge_config, poll, route, run_program
from parts.events import random_value

DEAD = 'celadon.dead.instances'
PARKING = {'hold_max': '0s', 'backoff': {'base': '200ms', 'cap': '200ms'}}
LADDER = {'ladder': ['200ms']}
PAYMENT = b'{"method": "card", "details": {"_context": {"credit_cents": 1250}}}'
NAMES = ('_context', '_contextData', 'x_context_token', 'credit_cents', 'author', 'auth_token', 'password', 'oslo.version', 'method', 'event_type')


def from_orders(api, **settings):
    return route(api.url, **{'from': {'queue': 'orders'}, 'match': None, **settings})


def declare(bus, queue='orders', **arguments):
    with bus.channel() as channel:
        channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)


def publish(bus, body, queue='orders', **properties):
    bus.publish(body, exchange='', key=queue, properties=properties)


def random_json(rng, depth=0):
    """JSON text that resembles a message of oslo.messaging, and that a parser would not write back unchanged."""
    kind = rng.randrange(6 if depth < 4 else 2) if depth else 5
    space = rng.choice(('', ' ', '\r\n\t'))
    if kind == 0:
        return rng.choice(('19.90', '1E+2', '-0', '123456789012345678901234567890', r'"\/\u0000"', '"_context_auth_token"', '"}"'))
    if kind == 1:
        return json.dumps(random_value(rng, 3), ensure_ascii=rng.random() < 0.5)
    if kind == 2:
        return json.dumps(random_json(rng, depth + 1))
    if kind == 3:
        return f'[{random_json(rng, depth + 1)},{space}{random_json(rng, depth + 1)}]'
    names = rng.choices(rng.choice((NAMES[1:], NAMES[:-2])), k=rng.randrange(5))  # never _context beside method or event_type
    return '{' + ','.join(f'"{name}"{space}:{space}{random_json(rng, depth + 1)}' for name in names) + '}' + space


def random_request(rng):
    """Returns a body and its HTTP headers."""
    text = random_json(rng).encode()
    return rng.choice(((text, {}),
                       (text, {'Content_Type': 'text/plain'}),
                       (text[:rng.randrange(len(text))], {}),
                       (gzip.compress(text), {'Content_Encoding': 'gzip'}),
                       (b'\x01' + rng.randbytes(rng.randrange(300)), {'Content_Type': 'application/octet-stream'})))


@pytest.mark.long
@pytest.mark.sanitized
def test_random_bodies_arrive_byte_for_byte_in_both_directions(bus, api, ask, rng):
    """Every tenth event also passes a delay queue."""
    requests = {str(number): random_request(rng) for number in range(300)}
    bodies = {key: body for key, (body, _) in requests.items()}
    api.respond = lambda request: 500 if request.key.endswith('0') and request.headers['x-celadon-attempt'] == '1' else 200
    for queue in 'orders', 'stored':
        bus.bind_queue(queue, 'shop', ['order'], durable=True)
    inbound = {'name': 'in', 'from': {'http': '/orders'}, 'to': {'exchange': 'shop', 'routing_key': 'order'}}
    bridge, client = ask(bus.url(), inbound, from_orders(api, **PARKING), park=LADDER)

    for key, (body, headers) in requests.items():
        assert client.send('/orders', body, Idempotency_Key=key, **headers)[0] == 202
    assert {message.properties['message_id']: message.body for message in bus.take('stored', 300)} == bodies
    assert {(request.key, request.body) for request in api.answered.wait_for(330)} == set(bodies.items())
    assert not bridge.lines('BRIDGE-REDACTED')


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('transform', [None, {'set': {'/all': '{body}'}}, {'drop': ['/event_type', '/method']}, {'jq': '.'}])
def test_the_original_body_decides_whether_a_plain_message_is_redacted(bus, api, start_bridge, transform):
    flat = notification(_context_auth_token='gAAAA')
    declare(bus)
    to = {'url': api.url, **({'transform': transform} if transform else {})}
    bridge = start_bridge(bridge_config(bus.url(), from_orders(api, to=to))).ready()
    publish(bus, PAYMENT)
    payment, = api.requests.wait_for(1)
    assert b'1250' in payment.body and b'null' not in payment.body
    assert not bridge.lines('BRIDGE-REDACTED')

    publish(bus, flat, type='typed')
    publish(bus, gzip.compress(flat), content_encoding='gzip')
    publish(bus, flat.decode().encode('utf-16'), content_encoding=None)
    publish(bus, notification(payload='x' * 300_000, _context_auth_token='gAAAA'))
    publish(bus, notification(_context={'auth_token': 'gAAAA'}))
    publish(bus, b'{"method": "reboot", "_context": {"auth_token": "gAAAA"}}')
    publish(bus, b'{"records": [%s]}' % flat)
    publish(bus, json.dumps({'oslo.version': '2.0', 'oslo.message': flat.decode()}).encode())
    for request in api.requests.wait_for(8 if transform and 'set' in transform else 9)[1:]:  # the large body does not fit a template
        assert b'auth_token' in request.body and b'gAAAA' not in request.body
    logged, = bridge.lines('BRIDGE-REDACTED')
    assert 'to.context' in logged.text


def test_a_truncated_envelope_is_redacted(bus, api, start_bridge):
    envelope = json.dumps({'oslo.version': '2.0', 'oslo.message': notification(_context_auth_token='gAAAA').decode()}).encode()
    declare(bus)
    start_bridge(bridge_config(bus.url(), from_orders(api))).ready()
    publish(bus, envelope[:-3])
    assert api.requests.wait_for(1)[0].body == envelope[:-3].replace(rb'\"gAAAA\"', b'null')


@pytest.mark.long
def test_a_parked_event_regains_its_priority_in_the_source_queue(bus, api, start_bridge):
    api.respond = gate = Gate()
    declare(bus, **{'x-max-priority': 9})
    for number in range(5):
        publish(bus, b'normal', message_id=str(number))
    publish(bus, b'urgent', priority=7, delivery_mode=1, expiration='3600000')
    start_bridge(bridge_config(bus.url(), from_orders(api, concurrency=1, **PARKING), park=LADDER)).ready()
    gate.answer(500)
    assert api.requests.wait_for(2)[0].body == b'urgent'
    poll(lambda: bus.queue('orders').ready == 5, 'the return of the parked event')

    first, = bus.take('orders', 1)
    gate.answer(*[200] * 5)
    assert (first.body, first.properties['priority'], first.properties['delivery_mode']) == (b'urgent', 7, 2)
    assert 'expiration' not in first.properties


@pytest.mark.long
@pytest.mark.sanitized
def test_templates_and_dead_letters_have_the_original_x_death_headers_after_parking_and_replay(bus, api, start_bridge):
    api.respond = lambda request: 500
    declare(bus)
    declare(bus, 'waiting', **{'x-message-ttl': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'orders'})
    to = {'url': api.url, 'headers': {'X-Queue': '{headers.x-first-death-queue}', 'X-Deaths': '{headers.x-death|json}'}}
    bridge = start_bridge(bridge_config(bus.url(), from_orders(api, to=to, max_attempts=3, **PARKING), park=LADDER)).ready()
    publish(bus, b'expired', 'waiting')
    publish(bus, b'direct')
    poll(lambda: bus.queue(DEAD).ready == 2, 'two dead letters')
    assert run_program('bridge', 'replay', bridge.config_path).returncode == 0

    seen = {(request.body, request.headers.get('x-queue'), request.headers.get('x-deaths')) for request in api.requests.wait_for(12)}
    assert [(body, queue, bool(deaths)) for body, queue, deaths in sorted(seen, key=repr)] == [(b'direct', None, False), (b'expired', 'waiting', True)]
    letters = {letter.body: letter.headers for letter in bus.take(DEAD, 2)}
    death, = letters[b'expired']['x-death']
    assert (death['queue'], death['count'], letters[b'expired']['x-first-death-queue']) == ('waiting', 1, 'waiting')
    assert death['time'].year > 2000  # still an AMQP timestamp
    assert 'x-celadon-origin-x-death' not in letters[b'expired']
    assert not [name for name in letters[b'direct'] if 'death' in name]


@pytest.mark.long
@pytest.mark.parametrize('divert_queue, death_queue', [('diverted', 'waiting'), ('expiring', 'expiring')])
def test_templates_have_the_x_death_headers_of_a_diverted_event(bus, api, start_bridge, divert_queue, death_queue):
    for queue, target in ('waiting', 'orders'), ('expiring', 'diverted'):
        declare(bus, target)
        declare(bus, queue, **{'x-message-ttl': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': target})
    first = from_orders(api, order='key', order_key='{json:/account}', divert={'acme': divert_queue})
    second = {'name': 'diverted', 'from': {'queue': 'diverted'}, 'order': 'queue',
              'to': {'url': api.url, 'headers': {'X-Queue': '{headers.x-first-death-queue}'}}}
    start_bridge(bridge_config(bus.url(), first, second)).ready()
    publish(bus, b'{"account": "acme"}', 'waiting')
    assert api.requests.get(0).headers.get('x-queue') == death_queue
