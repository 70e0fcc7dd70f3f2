# SPDX-License-Identifier: Apache-2.0
"""`explain` prints exactly the request that the API gets, for every kind of event."""

import gzip
import itertools
import json

import pytest

from parts import Publisher, PythonCaller, bridge_config, run_program

KINDS = ['queue', 'binding', 'reply', 'notifications', 'cast', 'call']
JQ = [{'jq': '{(.action // "none"): null}'}, {'jq': 'walk(if type == "object" then del(.password) else . end)'}, {'jq': '"n=\\(.n)"'},
      {'jq': 'null'}, {'jq': '.n, .n'}, {'jq': '[range(5000)]'}]  # the last two fail: two values, and a result above max_message
STEPS = [None, None, {'drop': ['/password', '/payload/password']}, {'pick': ['/n', '/payload/n'], 'set': {'/via': '{route}', '/key': '{key}'}},
         {'rename': {'/action': '/do/it'}}, {'set': {'/nope': '{json:/nope|required}'}}]
VARYING = ('x-celadon-first-attempt', 'x-openstack-request-id', 'x-celadon-deadline-ms')
OF_HTTP = ('host', 'content-length', 'accept', 'user-agent')


def draw_route(rng, name, kind, transform, url):
    source = {'queue': {'queue': name},
              'binding': {'binding': {'exchange': 'x', 'queue': name, 'keys': [name]}},
              'reply': {'queue': name, 'reply': True},
              'notifications': {'notifications': {'exchange': 'x', 'topics': [name], 'priorities': ['info'], 'pool': name}}}.get(
        kind, {'rpc': {'exchange': 'x', 'topic': name, 'server': 's', 'context': rng.random() < 0.5, 'ack': rng.choice(['before', 'after_reply'])}})
    to = {'url': url + rng.choice(['/in', '/{route}/{json:/n|or:json:/payload/n}?type={event_type}']),
          'method': rng.choice(['POST', 'PUT']),
          'headers': rng.choice([{}, {'Content-Type': 'text/plain'}, {'X-From': '{exchange} {routing_key}', 'Idempotency-Key': 'k-{key}'}]),
          'transform': transform,
          'compression': rng.choice([None, None, 'gzip']),
          'cloudevents': rng.choice([None, None, {'mode': 'binary', 'type': 'drawn'}, {'mode': 'structured', 'type': 'drawn'}])}
    return {'name': name, 'from': source, 'to': {key: value for key, value in to.items() if value}, 'max_message': '8KiB'}


def send(bus, name, kind, event):
    """Send the event with a real client. Returns the error of a call, if any."""
    if kind == 'notifications':
        with Publisher(bus, exchange='x', topic=name) as publisher:
            publisher.notify('thing.changed', event)
    elif kind in ('cast', 'call'):
        caller = PythonCaller(bus, name)
        try:
            return getattr(caller, kind)('act', event, context={'user': 'alice'}).error
        finally:
            caller.close()
    else:
        bus.publish(json.dumps(event).encode(), exchange='x', key=name,
                    properties={'message_id': name, 'type': 'thing.changed', **({'reply_to': 'replies'} if kind == 'reply' else {})})
    return None


def as_sample(message, name):
    properties = {key: value for key, value in message.properties.items() if isinstance(value, str)}
    return json.dumps({**properties, 'exchange': 'x', 'routing_key': message.routing_key, 'queue': name, 'body': message.body.decode()})


def comparable(headers):
    return {name.lower(): None if name.lower() in VARYING else value for name, value in headers.items() if name.lower() not in OF_HTTP}


@pytest.mark.long
def test_explain_prints_the_request_that_the_api_gets(bus, api, start_bridge, rng, tmp_path):
    drawn = [(f'{kind}{i}', kind, rng.choice(transforms)) for i, (kind, transforms) in enumerate(itertools.product(KINDS, [JQ[:4], JQ, STEPS]))]
    routes = [draw_route(rng, *each, api.url) for each in drawn]
    bus.bind_queue('copies', 'x', ['#'])
    bus.bind_queue('replies', 'x', [])
    for name, kind, _ in drawn:
        if kind in ('queue', 'reply'):
            bus.bind_queue(name, 'x', [name])
    bridge = start_bridge(bridge_config(bus.url(), *routes)).ready()

    requests = 0
    for (name, kind, _), route in zip(drawn, routes):
        event = {'n': rng.choice([7, 2 ** 70, 1.5, 'a b/ü']), 'action': rng.choice(['os-stop', None]), 'password': 'hunter2'}
        print(route, event)
        error = send(bus, name, kind, event)
        (tmp_path / 'bridge.yaml').write_text(bridge_config('memory://', route))
        shown = json.loads(run_program('bridge', 'explain', tmp_path / 'bridge.yaml', as_sample(*bus.take('copies', 1), name), '--json').stdout)
        if shown['sent']:
            sent = api.requests.get(requests)
            requests += 1
            body = gzip.decompress(sent.body) if 'compression' in route['to'] else sent.body
            assert shown['request'] | {'headers': comparable(shown['request']['headers'])} == {
                'method': sent.method, 'url': api.url + sent.path, 'headers': comparable(sent.headers), 'body': body.decode()}
        if kind == 'reply':
            error = bus.take('replies', 1)[0].headers.get('x-celadon-error')
        elif kind == 'call':
            error = error and error[1]
        elif not shown['sent']:
            error = bus.take(f'celadon.dead.{name}', 1)[0].headers['x-celadon-error']
        assert error is None if shown['sent'] else f'  {error}\n' in shown['text']
    assert bridge.drain() == 0
    assert len(api.requests) == requests >= len(KINDS)
