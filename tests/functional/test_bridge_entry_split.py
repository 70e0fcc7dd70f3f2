# SPDX-License-Identifier: Apache-2.0
"""Arrays keep every event, once and in order, in any combination of features."""

import concurrent.futures
import gzip
import hmac
import json
import os
import random

import pytest

from parts import Client, bridge_config
from parts.proxy import AmqpProxy
from parts.waiting import poll
from test_bridge_entry_convert import bodies, inbound


@pytest.mark.sanitized
def test_an_unroutable_element_does_not_stop_the_array(bus, ask):
    bus.bind_queue('bound', exchange='shop', keys=['bound'], durable=True)
    route = {'name': 'r', 'from': {'http': {'path': '/r', 'split': True}}, 'to': {'exchange': 'shop', 'routing_key': '{json:/key}', 'timeout': '1m'}}
    bridge, client = ask(bus.url(), route)
    events = [{'n': n, 'key': 'unbound' if n in (10, 200) else 'bound'} for n in range(400)]
    status, response, _ = client.send('/r', json.dumps(events))
    assert (status, response['code'], response['stored']) == (404, 'no_queue', 'perhaps')
    assert response['detail'].startswith('element 10: ') and response['detail'].endswith('398 of 400 messages')
    assert bodies(bus.take('bound')) == [event for event in events if event['key'] == 'bound']
    assert bridge.drain() == 0


def test_a_nack_gives_503_although_an_earlier_element_is_unroutable(bus, ask):
    """A sender may not retry after a 404."""
    bus.bind_queue('full', exchange='shop', keys=['full'], durable=True, arguments={'x-max-length': 0, 'x-overflow': 'reject-publish'})
    _, client = ask(bus.url(), {'name': 'r', 'from': {'http': {'path': '/r', 'split': True}},
                                'to': {'exchange': 'shop', 'routing_key': '{json:/key}', 'timeout': '1m'}})
    assert client.code('/r', json.dumps([{'key': 'unbound'}, {'key': 'full'}])) == (503, 'refused')


@pytest.mark.long
@pytest.mark.parametrize('names', [('plain', 'split'), ('split', 'plain')])
def test_an_array_has_one_channel_on_a_connection_that_no_plain_route_uses(broker, bus, ask, names):
    """A plain route spreads messages with new routing keys over a pool of channels. RabbitMQ would reorder the elements only now and then."""
    channels = {name: set() for name in names}

    def note_channel(connection, frame, rule):
        channels['plain' if b'plain.' in frame.raw else 'split'].add((connection, frame.raw[1:3]))
        connection.send(frame.sender, frame.raw)
        return True

    bus.bind_queue('all', exchange='shop', keys=['#'], durable=True)
    events = [{'n': n} for n in range(20)]
    with AmqpProxy(broker.port) as proxy:
        bridge, client = ask(bus.url(port=proxy.port), *({'name': name, 'from': {'http': {'path': f'/{name}', 'split': name == 'split'}},
                                                          'to': {'exchange': 'shop', 'routing_key': name + '.{json:/n}', 'timeout': '1m'}} for name in names))
        proxy.at('client', 'basic.publish', note_channel, times=1 + len(events))
        assert client.send('/plain', json.dumps(events[0]))[0] == 202
        assert client.send('/split', json.dumps(events))[0] == 202
        assert bridge.drain() == 0
    assert len(channels['split']) == len(channels['plain']) == 1
    assert channels['split'].pop()[0] is not channels['plain'].pop()[0]
    assert bodies(bus.take('all')) == events[:1] + events


def test_elements_get_their_id_and_type_from_the_request(bus, ask):
    _, client = ask(bus.url(), inbound('r', {'path': '/r/{shop}', 'split': True}))

    def send(path, **headers):
        assert client.send(path, b'[1]', **headers)[0] == 202
        return bus.take('r', 1)[0].properties

    assert send('/r/a')['message_id'] == send('/r/a')['message_id'] != send('/r/b')['message_id']
    first, retry, other = (send('/r/a', Idempotency_Key='k' * 254 + last)['message_id'] for last in '112')
    assert first == retry != other
    assert send('/r/a', ce_specversion='1.0', ce_source='/s', ce_id='1', ce_type='paid')['type'] == 'paid'


@pytest.mark.sanitized
def test_no_input_is_changed_or_dropped_in_silence(bus, ask, tmp_path):
    (tmp_path / 'token').write_text('a+b+c')
    bridge, client = ask(bus.url(), inbound('jq', to={'transform': {'jq': '.a? // .'}}),
                         inbound('query', {'auth': {'query': {'name': 'k', 'value': f'file:{tmp_path}/token'}}}),
                         inbound('some', {'split': True}, match=['json:/n gt 0'], on_unmatched='ack'), log={'outcomes': 'all'})
    assert [client.send('/jq', body)[0] for body in (b'{"a": "\xff"}', b'caf\xe9', '{"a": "\ufffd"}'.encode())] == [400, 400, 202]
    assert [client.send(f'/query?k={token}')[0] for token in ('a+b+c', 'a%2Bb%2Bc', 'a+b', 'a-b-c', '+++++', '')] == [202, 202, 401, 401, 401, 401]
    assert client.send('/some', b'[{"n": 0}, {"n": 1}, {"n": 0}]')[0] == 202
    assert bridge.drain() == 0
    assert ' dropped=2 ' in repr(bridge.log.items())


def draw_route(rng, name, secret):
    """An inbound route, and the features that it has."""
    features = {feature for feature in ('split', 'match', 'jq', 'set', 'signature', 'gzip', 'batch', 'compression') if rng.random() < 0.6}
    if 'batch' not in features and rng.random() < 0.7:  # a route cannot have both
        features.add('reply')
    http, to, settings = {}, {'timeout': '1m'}, {}
    if 'split' in features:
        http['split'] = '/events'
    if 'signature' in features:
        http['signature'] = {'header': 'X-Signature', 'secrets': f'file:{secret}'}
    if 'match' in features:
        settings = {'match': ['json:/keep eq yes'], 'on_unmatched': 'ack'}
    if 'jq' in features:
        to['transform'] = {'jq': '. + {added: "x"}'}
    elif 'set' in features:
        to['transform'] = {'set': {'/added': 'x'}}
    else:
        features -= {'gzip'} if 'split' not in features else set()  # the message would stay compressed
    return inbound(name, http, to, **settings), features


def post_events(port, name, features, events):
    """Returns the events that must arrive."""
    client = Client(port)
    for document in [{'events': events}] if 'split' in features else events:
        body, headers = json.dumps(document, ensure_ascii=False).encode(), {'Content_Type': 'application/json'}
        if 'gzip' in features:
            body, headers['Content_Encoding'] = gzip.compress(body[:9]) + gzip.compress(body[9:]), 'gzip'
        if 'signature' in features:
            headers['X_Signature'] = hmac.new(b'sesame', body, 'sha256').hexdigest()
        assert client.send(f'/{name}', body, **headers)[0] == 202, features
    added = {'added': 'x'} if features & {'jq', 'set'} else {}
    return [{**event, **added} for event in events if 'match' not in features or event['keep'] == 'yes']


@pytest.mark.long
@pytest.mark.sanitized
def test_combined_features_keep_each_event_unchanged_and_in_order(bus, ask, api, start_bridge, tmp_path):
    seed = int(os.environ.get('CELADON_SEED', random.randrange(2**32)))
    print(f'CELADON_SEED={seed}')
    rng = random.Random(seed)
    (tmp_path / 'secret').write_text('sesame')
    drawn = {f'r{i}': draw_route(rng, f'r{i}', tmp_path / 'secret') for i in range(8)}
    bridge, client = ask(bus.url(), *(route for route, _ in drawn.values()))
    posts = {}
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        for name, (_, features) in drawn.items():
            events = [{'route': name, 'n': n, 'id': rng.randrange(2**63), 'keep': rng.choice(['yes', 'yes', 'no']), 'text': 'é"\n' * rng.randrange(200)}
                      for n in range(rng.choice([3, 20, 150]) if 'split' in features else 5)]
            posts[name] = pool.submit(post_events, client.port, name, features, events)
    ledger = {name: post.result() for name, post in posts.items()}
    assert bridge.drain() == 0

    arrived = {name: [] for name in drawn}

    def record(request):
        document = json.loads(gzip.decompress(request.body) if request.body[:2] == b'\x1f\x8b' else request.body)
        for event in document if isinstance(document, list) else [document]:
            arrived[event['route']].append(event)
        return 200, {'body': json.dumps(document)}

    api.respond = record
    batched = {name for name, (_, features) in drawn.items() if 'batch' in features}
    replies = {name: {'reply': {'queue': f'{name}.responses'}} for name, (_, features) in drawn.items() if 'reply' in features and ledger[name]}
    routes = [{'name': name, 'from': {'queue': name, **replies.get(name, {})},
               'to': {'url': api.url, 'compression': 'gzip' if 'compression' in features else 'none'},
               **({'batch': {'count': 7}} if name in batched else {'concurrency': 1})} for name, (_, features) in drawn.items()]
    sender = start_bridge(bridge_config(bus.url(), *routes)).ready()
    poll(lambda: all(len(arrived[name]) >= len(ledger[name]) for name in ledger), 'all events')
    assert sender.drain() == 0
    for name in batched:  # batches are sent in parallel
        arrived[name].sort(key=lambda event: event['n'])
    assert arrived == ledger
    for name in replies:  # a response queue promises no order
        assert sorted(bodies(bus.take(f'{name}.responses', len(ledger[name]))), key=lambda event: event['n']) == ledger[name]
