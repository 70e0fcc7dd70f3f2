# SPDX-License-Identifier: Apache-2.0
"""A bridge at work whose allocations fail, one at a time: no event is lost, no request refused for good, and the bridge goes on.
CELADON_ALLOCATIONS says how many of them are tried, or `all`."""

import contextlib
import gzip
import hmac
import http.client
import json
import os
import pathlib
import struct
import time

import pytest

from parts import Client, Ledger, bridge_config, program, route, run_program
from parts.ledger import DEAD, DELIVERED, Notifications
from parts.proxy import AmqpProxy, hold

ALLOCATIONS = os.environ.get('CELADON_ALLOCATIONS', '20')
MANY = 1 << 40


class Memory:
    """Of a program that has failing_malloc as LD_PRELOAD."""

    def __init__(self, path):
        self._path = path
        self.let_fail(0)
        self.environment = {'LD_PRELOAD': str(pathlib.Path(program()).parent / 'tests' / 'failing_malloc.so'), 'FAILING_MALLOC': str(path)}

    def let_fail(self, number):
        """The allocation of this number, counted from now on."""
        with open(self._path, 'r+b' if self._path.exists() else 'wb') as file:
            file.write(struct.pack('q', number))

    def left(self):
        return struct.unpack('q', self._path.read_bytes())[0]


class Rewritten(Notifications):
    """By a transformation that changes nothing."""

    @staticmethod
    def sent(body):
        return json.dumps(json.loads(body), separators=(',', ':')).encode()


@pytest.fixture
def memory(tmp_path):
    return Memory(tmp_path / 'memory')


@pytest.fixture
def ask(ask):
    """libuv aborts if its table of descriptors cannot grow, so concurrent connections make that table large before any allocation fails."""
    def start(*arguments, **options):
        bridge, client = ask(*arguments, **options)
        with contextlib.ExitStack() as stack:
            for _ in range(40):
                assert stack.enter_context(contextlib.closing(Client(client.port))).send('/unknown', None, 'GET')[0] == 404
        return bridge, client

    return start


@pytest.fixture
def events(bus, api):
    """A function that has one event of each kind come to its end."""
    ledger = Ledger(bus, form=Rewritten)
    seen = set()

    def respond(request):
        known = request.key in seen
        seen.add(request.key)
        return 400 if request.key.startswith('bad') else 503 if request.key.startswith('flaky') and not known else 200

    def run():
        published = [ledger.event(name='good'), ledger.event(name='flaky'), ledger.event(name='bad', end=DEAD),
                     ledger.event(name='odd', end=DEAD, body=b'{"broken')]
        ledger.publish_events(published)
        api.answered.wait_for_each(ledger.ids_of(DELIVERED), lambda request: request.key if request.status == 200 else None)
        ledger.wait_for_letters()

    api.respond = respond
    run.ledger = ledger
    return run


@pytest.mark.parametrize('reloads', [False, True], ids=['at work', 'reloading'])
def test_whichever_allocation_fails_no_event_is_lost(bus, api, start_bridge, memory, events, rng, reloads):
    def config(number):
        to = {'url': f'{api.url}/{{event_type}}', 'transform': {'set': {'/message_id': '{message_id}'}}}
        return bridge_config(bus.url(), route(api.url, to=to, hold_max='10ms', backoff={'base': '100ms', 'cap': '100ms'},
                                              concurrency=10 + number % 2 if reloads else 10), park={'ladder': ['100ms']})

    def let_fail(number):
        api.close_connections()  # so that new ones are made
        memory.let_fail(number)
        if reloads:
            bridge.reload(config(number), expect=None)
        events()

    bridge = start_bridge(config(0), environment=memory.environment).ready()
    events()
    let_fail(MANY)
    numbers = range(1, MANY - memory.left() + 1)
    for number in numbers if ALLOCATIONS == 'all' else sorted(rng.sample(numbers, int(ALLOCATIONS))):
        with events.ledger.incident('an allocation fails', 16):
            let_fail(number)
    memory.let_fail(0)
    assert bridge.drain() == 0
    events.ledger.balance(api.requests.items())


def test_a_start_that_has_no_memory_behind_its_first_event_says_so_or_goes_on(bus, api, start_bridge, memory):
    """A route with an order asks about its queue, which the broker answers by closing a channel, while that event waits for the start."""
    bus.bind_queue('orders', durable=True)
    bus.publish(b'first', exchange='', key='orders')
    api.hold()
    ends = []
    binding = {'exchange': 'amq.topic', 'keys': ['#'], 'queue': 'orders', 'quorum': False, 'single_active_consumer': False}  # takes no turns
    ordered = route(api.url, **{'from': {'binding': binding}, 'match': None, 'order': 'queue'})
    for number in range(1, 16):  # those of its next question
        memory.let_fail(0)
        with AmqpProxy(bus.broker.port) as proxy:
            consumes = proxy.at('broker', 'basic.consume-ok', hold)
            with start_bridge(bridge_config(bus.url(port=proxy.port), ordered), services=False, environment=memory.environment) as bridge:
                consumes.happened.wait_for(1)
                answer = proxy.at('broker', 'channel.close', hold)
                consumes.release()
                answer.happened.wait_for(1)
                memory.let_fail(number)
                answer.release()
                ends.append(bridge.log.first(lambda line: line.id in ('BRIDGE-READY', 'BRIDGE-FAILED'), what='the end of its start'))
    assert {end.text.split(': ')[-1] for end in ends if end.id == 'BRIDGE-FAILED'} == {'out of memory'}


BODY = b'{"id": "evt-1", "type": "paid", "name": "Zo\xc3\xab"}'
FORM = {'Content-Type': 'application/x-www-form-urlencoded'}
REQUESTS = [  # path, body and headers of each kind
    ('/orders/eu', BODY, {**FORM, 'Idempotency-Key': 'evt-1', 'X-Tenant': 'a', 'traceparent': f'00-{"a" * 32}-{"b" * 16}-01'}),
    ('/orders/eu', b'[' + BODY + b']' + b' ' * 40000, FORM),
    ('/stripe', BODY, {}),
    ('/audit/login', BODY, {'Idempotency-Key': 'evt-1'}),
    ('/audit/login', gzip.compress(BODY), {'Content-Encoding': 'gzip'}),
    ('/jobs/run', BODY, {}),
]


def sign(body):
    return {'Stripe-Signature': f't={int(time.time())},v1=' + hmac.new(b'secret', b'%d.' % int(time.time()) + body, 'sha256').hexdigest()}


def test_whichever_allocation_fails_no_request_is_refused_for_good(ask, memory, rng, tmp_path, monkeypatch):
    url = f'bus://{tmp_path}/bus.db'
    monkeypatch.setenv('HOOK', 'secret')
    bridge, client = ask(url, {'name': 'orders', 'from': {'http': '/orders/{region}'},
                               'to': {'queue': 'orders', 'headers': {'x-region': '{path.region}', 'x-tenant': '{headers.x-tenant}'}}},
                         {'name': 'stripe', 'to': {'queue': 'paid'},
                          'from': {'http': {'path': '/stripe', 'signature': {'scheme': 'stripe', 'secrets': 'env:HOOK'}}}},
                         {'name': 'audit', 'from': {'http': '/audit/{type}'}, 'to': {'notifications': {'exchange': 'shop', 'event_type': 'shop.{path.type}'}}},
                         {'name': 'jobs', 'from': {'http': '/jobs/{job}'}, 'to': {'rpc': {'topic': 'jobs', 'method': '{path.job}', 'cast': True}}},
                         environment=memory.environment)

    def send(request):
        path, body, headers = request
        headers = {'Content-Type': 'application/json', **headers, **(sign(body) if path == '/stripe' else {})}
        try:
            return client.send(path, body, **{name.replace('-', '_'): value for name, value in headers.items()})[0]
        except (OSError, http.client.HTTPException):
            return None  # there was no memory for the connection

    for request in REQUESTS:
        usual = send(request)
        assert usual == (503 if request[0] == '/jobs/run' else 202)  # no server is there
        client.close()
        memory.let_fail(MANY)
        assert send(request) == usual
        numbers = range(1, MANY - memory.left() + 1)
        for number in numbers if ALLOCATIONS == 'all' else sorted(rng.sample(numbers, min(int(ALLOCATIONS), len(numbers)))):
            client.close()
            memory.let_fail(number)
            status = send(request)
            memory.let_fail(0)
            client.close()  # it may have ended behind the answer
            assert status in (usual, 503, None), (request, number)
            assert send(request) == usual
    assert bridge.drain() == 0
    for queue, name in ('orders', None), ('paid', 'evt-1'):
        messages = [json.loads(line) for line in run_program('bus', 'get', '--url', url, '--json', '-n', '100000', queue).stdout.splitlines()]
        assert messages
        for message in messages:
            assert json.loads(message['body']) in (json.loads(BODY), [json.loads(BODY)]) and message['content_type'] == 'application/json'
            assert name in (None, message['message_id'])


@pytest.mark.parametrize('transform', [{'jq': '{n, shop: "a b"}'}, {'pick': ['/n'], 'set': {'/shop': '{query.shop}'}}], ids=['jq', 'steps'])
def test_whichever_allocation_fails_a_split_request_is_stored_whole_or_gets_503(ask, memory, rng, tmp_path, transform):
    url, body = f'bus://{tmp_path}/bus.db', gzip.compress(b'{"events": [{"n": 1, "id": "\\u0061"}, {"n": 0}, {"n": 2, "id": "b"}]}')
    hooks = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'split': '/events'}}, 'match': ['json:/n gt 0', 'query.shop exists'], 'on_unmatched': 'ack',
             'to': {'queue': 'hooks', 'transform': transform, 'properties': {'message_id': '{json:/id}', 'priority': '{json:/n}'}}}
    bridge, client = ask(url, hooks, environment=memory.environment)

    def send(number):
        memory.let_fail(number)
        status = client.send('/hooks?shop=a+b', body, Content_Encoding='gzip')[0]
        used = number - memory.left()
        memory.let_fail(0)
        stored = {(message['message_id'], message['priority'], message['body'])
                  for message in map(json.loads, run_program('bus', 'get', '--url', url, '--json', '-n', '9', 'hooks').stdout.splitlines())}
        expected = {('a', 1, '{"n":1,"shop":"a b"}'), ('b', 2, '{"n":2,"shop":"a b"}')}
        assert (status, stored) == (202, expected) or (status == 503 and stored <= expected), number
        return used

    send(0)
    numbers = range(1, send(MANY) + 1)
    for number in numbers if ALLOCATIONS == 'all' else sorted(rng.sample(numbers, min(int(ALLOCATIONS), len(numbers)))):
        with contextlib.suppress(OSError, http.client.HTTPException):  # there was no memory for the connection
            send(number)
    memory.let_fail(0)
    assert bridge.drain() == 0


def test_whichever_allocation_fails_a_kept_connection_gets_an_answer(ask, memory, tmp_path):
    hooks = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'challenge': 'token'}}, 'to': {'queue': 'hooks'}}
    bridge, client = ask(f'bus://{tmp_path}/bus.db', hooks, environment=memory.environment)
    statuses = set()
    for number in range(1, 20):
        client.close()
        assert client.send('/hooks?token=a', None, 'GET')[:2] == (200, b'a')
        memory.let_fail(number)
        statuses.add(client.send('/hooks?token=a', None, 'GET')[0])
        memory.let_fail(0)
    assert statuses == {200, 503}
    assert bridge.drain() == 0
