# SPDX-License-Identifier: Apache-2.0
"""Requests that a service behind the broker answers."""

import contextlib
import http.client
import json
import pathlib
import re
import socket
import struct
import subprocess
import threading
import time

import amqp
import oslo_messaging
import pytest
from oslo_config import cfg

from parts import Admin, Client, FaultServer, PythonServer, faults, process, program, releases, route
from parts.cluster import Cluster
from parts.rabbitmq import connect
from parts.waiting import PATIENCE_S, poll

ROOT = pathlib.Path(__file__).parents[2]
ASK = {'name': 'ask', 'from': {'http': '/prices'}, 'to': {'queue': 'prices', 'reply': True}}
ANSWER = {'from': {'queue': 'prices', 'reply': True}, 'match': None, 'name': 'answer'}
OUTAGE_S, DECLARATION_S_MAX = 11, 30


class Replier:
    """A program on the queue `prices`. `answer(message)` gives the body and properties of each reply, or None for none."""

    def __init__(self, bus, answer, **arguments):
        self._answer = answer
        self._asked = []  # a reply that is sent has others come in
        self._connection = connect(bus.broker.port, bus.name)
        self._channel = self._connection.channel()
        self._channel.auto_decode = False
        self._channel.queue_declare('prices', durable=True, auto_delete=False, arguments=arguments)
        self._channel.basic_consume('prices', no_ack=True, callback=self._asked.append)
        self._ends = False
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self._ends = True
        self._thread.join()
        self._connection.close()

    def _run(self):
        while not self._ends:
            try:
                self._connection.drain_events(timeout=0.05)
            except TimeoutError:
                pass
            while self._asked:
                self._reply(self._asked.pop(0))

    def _reply(self, message):
        answer = self._answer(message)
        if answer is not None:
            body, properties = answer
            self._channel.basic_publish(amqp.Message(body, correlation_id=message.properties['correlation_id'], **properties),
                                        routing_key=message.properties['reply_to'])


@pytest.mark.long
@pytest.mark.sanitized
def test_a_web_server_answers_through_the_queue(bus, ask, api):
    bridge, client = ask(bus.url(), ASK, route(api.url, **ANSWER))
    api.respond = lambda request: (int(request.body), {'body': f'{request.body.decode()} ö', 'Content-Type': 'text/plain'})
    for status in 200, 201, 404, 409, 500:
        got, body, fields = client.send('/prices', str(status))
        assert (got, body.decode(), fields['Content-Type']) == (status, f'{status} ö', 'text/plain')
        assert (fields['Cache-Control'], fields['X-Content-Type-Options']) == ('no-store', 'nosniff')
    told = {'Location': 'http://a.example/1', 'Retry-After': '7', 'ETag': '"1"',
            'Content-Disposition': 'attachment; filename="a.csv"', 'WWW-Authenticate': 'Basic'}
    api.respond = lambda request: (201, {**told, 'Set-Cookie': 'a=b', 'X-Other': 'c'})
    fields = client.send('/prices')[2]
    assert {name: fields[name] for name in told} == told and not {'Set-Cookie', 'X-Other'} & set(fields)
    api.respond = lambda request: int(request.body)
    for status in 204, 304, 200:  # the next answer is read as what it is
        assert client.send('/prices', str(status))[:2] == (status, {'status': 200} if status == 200 else b'')
    assert bridge.drain() == 0


@pytest.mark.long
def test_one_callers_429_delays_no_other(bus, ask, api):
    other = {**ASK, 'name': 'ask-other', 'from': {'http': '/other'}, 'to': {'queue': 'other', 'reply': True}}
    bridge, client = ask(bus.url(), ASK, other, route(api.url, **ANSWER),
                         route(api.url, **{**ANSWER, 'name': 'answer-other', 'from': {'queue': 'other', 'reply': True}}))
    api.respond = lambda request: (429, {'Retry-After': '60'}) if request.body == b'greedy' else 200
    for _ in range(10):
        status, _, fields = client.send('/prices', 'greedy')
        assert (status, fields['Retry-After']) == (429, '60')
        assert client.send('/prices')[0] == client.send('/other')[0] == 200
    assert bridge.drain() == 0


@pytest.mark.long
def test_no_call_is_made_after_its_caller_has_given_up(bus, ask, api):
    """The time in which the bridge itself keeps it counts."""
    brief = {**ASK, 'name': 'brief', 'from': {'http': '/brief'}, 'to': {**ASK['to'], 'timeout': '1s'}}
    bridge, client = ask(bus.url(), ASK, brief, route(api.url, **ANSWER), admin={'listen': '127.0.0.1:0'})
    admin = Admin(bridge.ready())
    assert client.send('/prices')[0] == 200  # replies can come
    admin.post('/routes/answer/pause')
    for body in b'late', b'later':  # the second one gives a slow broker time to deliver the first
        assert client.code('/brief', body) == (504, 'timeout')
    admin.post('/routes/answer/resume')
    assert client.send('/prices', b'in time')[0] == 200
    assert b'late' not in [request.body for request in api.requests.items()]
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_a_response_that_is_too_large_for_a_reply_is_not_an_empty_success(bus, ask):
    with FaultServer(faults.answer_with(200, body=b'x' * 4_000_000)) as server:
        bridge, client = ask(bus.url(), ASK, route(server.url, **ANSWER), mem_max='16MiB')
        bridge.ready()
        assert client.code('/prices') == (502, 'no_answer')
        assert 'max_message and mem_max' in bridge.wait_log('BRIDGE-REQUEST').text


def test_any_program_can_reply(bus, ask):
    asked = []

    def answer(message):
        asked.append(message)
        body, properties = json.loads(bytes(message.body))
        return body.encode(), properties

    bridge, client = ask(bus.url(), {**ASK, 'to': {**ASK['to'], 'timeout': '20s'}})
    with Replier(bus, answer):
        assert client.send('/prices', '["{}", {"content_type": "application/json"}]', Idempotency_Key='key')[:2] == (200, {})
        properties = asked[0].properties
        assert properties['message_id'] == 'key' != properties['correlation_id'] and properties['expiration'] == '20000'
        assert client.send('/prices', '["", {}]')[:2] == (200, b'')
        assert client.send('/prices', json.dumps(['none', {'application_headers': {'x-celadon-status': '404'}}]))[:2] == (404, b'none')
        for status in 0, 199, 600, 'x':
            body = json.dumps(['no', {'application_headers': {'x-celadon-status': status, 'x-celadon-error': f'host {status} is away'}}])
            assert client.code('/prices', body) == (502, 'no_answer')
            bridge.log.first(lambda line, text=f'host {status} is away': line.id == 'BRIDGE-REQUEST' and text in line.text, what='the reason')
        incomplete = {'application_headers': {'x-celadon-status': 200, 'x-celadon-error': 'too long'}}
        assert client.code('/prices', json.dumps(['', incomplete])) == (502, 'no_answer')
        assert client.send('/prices', json.dumps(['whole', incomplete]))[:2] == (200, b'whole')
        assert client.send('/prices', json.dumps(['', {'application_headers': {'x-celadon-status': 404, 'x-celadon-error': 'too long'}}]))[0] == 404
        sneaky = {'application_headers': {'x-celadon-status': 200}, 'content_type': 'text/plain\r\nSet-Cookie: a=b', 'content_encoding': 'gz\nip'}
        fields = client.send('/prices', json.dumps(['', sneaky]))[2]
        assert not {'Set-Cookie', 'Content-Type', 'Content-Encoding'} & set(fields)
    assert bridge.drain() == 0


def test_the_character_set_of_a_reply_moves_to_the_content_type(bus, ask):
    expected = {('application/json', 'UTF-8'): ('application/json', None),
                ('application/json', 'gzip:ISO-8859-1'): ('application/json; charset=ISO-8859-1', 'gzip'),
                ('text/plain', 'UTF-8'): ('text/plain; charset=UTF-8', None),
                ('text/plain; Charset=utf-16', 'UTF-8'): ('text/plain; Charset=utf-16', None),
                (None, 'UTF-16'): (None, None),
                ('text/plain', 'UTF-8\r\nA=b'): ('text/plain', None)}
    _, client = ask(bus.url(), ASK)
    with Replier(bus, lambda message: (b'', json.loads(bytes(message.body)))):
        for (content_type, encoding), headers in expected.items():
            status, _, fields = client.send('/prices', json.dumps({'content_type': content_type, 'content_encoding': encoding}))
            assert (status, fields['Content-Type'], fields['Content-Encoding']) == (200, *headers)


@pytest.mark.long
def test_the_log_says_why_a_reply_reaches_nobody(bus, ask):
    bridge, client = ask(bus.url(), {**ASK, 'to': {**ASK['to'], 'timeout': '3s'}})

    def answer(message):  # as if the service had copied the message's id
        message.properties['correlation_id'] = message.properties['message_id']
        return b'', {}

    with Replier(bus, answer):
        assert client.code('/prices', Idempotency_Key='order 7') == (504, 'timeout')
    assert 'correlation_id="order 7" matches no call' in bridge.wait_log('BRIDGE-REPLY-UNKNOWN').text
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_client_that_has_ended_its_side_gets_its_answer(bus, ask):
    bridge, client = ask(bus.url(), ASK)
    with Replier(bus, lambda message: (time.sleep(2), (b'said', {}))[1]), socket.create_connection(('127.0.0.1', client.port)) as connection:
        connection.sendall(raw_request('{}'))
        connection.shutdown(socket.SHUT_WR)
        assert b''.join(iter(lambda: connection.recv(4096), b'')).startswith(b'HTTP/1.1 200 ')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_call_without_an_answer_ends_in_time(bus, ask):
    bridge, client = ask(bus.url(), {**ASK, 'to': {**ASK['to'], 'timeout': '300ms'}})
    poll(lambda: client.code('/prices') == (504, 'timeout'), 'a connection for replies')
    assert client.send('/prices')[1]['stored'] == 'perhaps'
    poll(lambda: bus.queue('prices').ready == 0, 'the end of the call')  # it has expired
    assert bridge.drain() == 0


def raw_request(body, path='/prices'):
    return f'POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}'.encode()


@pytest.mark.long
@pytest.mark.sanitized
def test_a_client_that_leaves_frees_its_place(bus, ask):
    asked = threading.Event()

    def answer(message):
        asked.set()
        return None if bytes(message.body) == b'silence' else (b'said', {})

    bridge, client = ask(bus.url(), {**ASK, 'concurrency': 1, 'to': {**ASK['to'], 'timeout': '10m'}})
    with Replier(bus, answer):
        with socket.create_connection(('127.0.0.1', client.port)) as one:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))  # a reset: who only ends its side may still listen
            one.sendall(raw_request('silence'))
            assert asked.wait(PATIENCE_S)
            assert client.code('/prices') == (503, 'busy')
        poll(lambda: client.send('/prices')[0] == 200, 'its place')
    assert bridge.drain() == 0
    assert all('code=busy' in line.text for line in bridge.lines('BRIDGE-REQUEST'))


@pytest.mark.long
def test_a_request_may_come_while_the_one_before_it_is_a_call(bus, ask):
    bridge, client = ask(bus.url(), ASK)
    with Replier(bus, lambda message: (time.sleep(2.5 if bytes(message.body) == b'one' else 0), (b'to ' + bytes(message.body), {}))[1]):
        with socket.create_connection(('127.0.0.1', client.port)) as connection:
            connection.sendall(raw_request('one'))
            time.sleep(0.1)  # it is under way
            connection.sendall(raw_request('two') + raw_request('three')[:20])
            said = b''
            while b'to two' not in said:
                said += connection.recv(10000)
            assert said.count(b'HTTP/1.1 200') == 2 and said.index(b'to one') < said.index(b'to two')
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_nobody_gets_the_answer_to_another_call(bus, ask, rng):
    """Large replies share little memory, and wait for it at the broker."""
    sizes = [rng.choice([10, 2_000_000]) for _ in range(40)]
    bridge, client = ask(bus.url(), ASK, mem_max='16MiB')
    got = {}

    def send(number):
        own = Client(client.port)
        got[number] = own.send('/prices', str(number))[1]
        own.close()

    with Replier(bus, lambda message: (bytes(message.body).ljust(sizes[int(message.body)]), {})):
        threads = [threading.Thread(target=send, args=(number,)) for number in range(len(sizes))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert {number: (len(body), int(body)) for number, body in got.items()} == {number: (size, number) for number, size in enumerate(sizes)}
    assert bridge.drain() == 0


def ask_slowly(client, path, body):
    """Send a request, and take nothing of its answer: more of that than the kernel holds stays in the bridge."""
    slow = socket.socket()
    slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    slow.connect(('127.0.0.1', client.port))
    slow.sendall(b'POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s' % (path, len(body), body))
    return slow


@contextlib.contextmanager
def full(bridge, client, path, body):
    """While clients do not take two answers of 6 MiB: a bridge with 16 MiB has room for one, and lets one go beyond."""
    with ask_slowly(client, path, body), ask_slowly(client, path, body):
        poll(lambda: sum('status=200' in line.text for line in bridge.log.items()) == 2, 'two answers')
        yield


@pytest.mark.long
def test_large_replies_that_wait_for_room_delay_no_small_one(bus, ask):
    asked = []

    def answer(message):
        asked.append(message)
        return b'x' * int(message.body), {}

    brief = {**ASK, 'name': 'brief', 'from': {'http': '/brief'}, 'to': {**ASK['to'], 'timeout': '500ms'}}
    bridge, client = ask(bus.url(), ASK, brief, mem_max='16MiB', log={'outcomes': 'all'})
    with Replier(bus, answer), full(bridge, client, b'/prices', b'%d' % (6 << 20)), contextlib.ExitStack() as ends:
        for _ in range(120):
            ends.enter_context(ask_slowly(client, b'/prices', b'20000'))
        poll(lambda: len(asked) == 122, 'all calls')
        assert client.send('/prices', b'10')[0] == 200
        poll(lambda: client.send('/brief', b'20000')[0] == 503, 'a reply without room')
        assert client.code('/brief', b'20000') == (503, 'busy')
    assert bridge.drain() == 0


@pytest.mark.long
def test_replies_come_again_after_the_broker_was_away(restartable_broker, ask):
    bus = restartable_broker.vhost()
    bridge, client = ask(bus.url(), ASK)
    with Replier(bus, lambda message: (b'1', {})):
        assert client.send('/prices')[:2] == (200, b'1')
    restartable_broker.stop()
    restartable_broker.start()
    with Replier(bus, lambda message: (b'2', {})):
        statuses = []
        poll(lambda: statuses.append(client.send('/prices')[0]) or statuses[-1] == 200, 'an answer')
        assert set(statuses) <= {200, 503}  # no call waited in vain for its reply
    assert bridge.drain() == 0


@pytest.mark.long
def test_replies_come_again_after_the_broker_has_forgotten_who_consumes_them(bus, ask):
    bridge, client = ask(bus.url(), {**ASK, 'to': {**ASK['to'], 'timeout': '2s'}})
    with Replier(bus, lambda message: (b'1', {})):
        poll(lambda: client.send('/prices')[0] == 200, 'the first answer')
        bus.broker.evaluate(
            '[gen_server2:call(amqqueue:get_pid(Q), {basic_cancel, element(1, C), element(2, C), undefined, <<"test">>}) || '
            f'Q <- rabbit_amqqueue:list(<<"{bus.name}">>), binary:match(element(4, amqqueue:get_name(Q)), <<"celadon.reply">>) =/= nomatch, '
            'C <- rabbit_amqqueue:consumers(Q)]')
        if bus.broker.version == releases.NEWEST:  # this version notifies the consumer
            bridge.wait_log('TRANSPORT-CONSUMER-CANCELLED')
        else:
            assert client.code('/prices') == (504, 'timeout')
        poll(lambda: client.send('/prices')[0] == 200, 'an answer')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_waiting_call_keeps_its_reply_queue_through_a_long_outage(restartable_broker, ask):
    bus = restartable_broker.vhost()
    bus.bind_queue('prices', durable=True)
    bridge, client = ask(bus.url(), {**ASK, 'to': {**ASK['to'], 'timeout': '5m'}})
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', client.port, timeout=2 * PATIENCE_S)) as connection:
        connection.request('POST', '/prices', b'{}')
        request, = bus.take('prices', 1)
        restartable_broker.stop()
        time.sleep(OUTAGE_S)
        restartable_broker.start()
        bus.publish(b'1', exchange='', key=request.properties['reply_to'], properties={'correlation_id': request.properties['correlation_id']})
        assert connection.getresponse().read() == b'1'
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.brokers
def test_replies_come_when_the_node_that_had_their_queue_is_down(ask):
    quorum = {'x-queue-type': 'quorum'}
    with Cluster() as cluster:
        bus = cluster.vhost()
        with Replier(bus, lambda message: (b'1', {}), **quorum):
            bridge, client = ask(bus.url(), {**ASK, 'to': {**ASK['to'], 'timeout': '4s'}})
            poll(lambda: client.send('/prices')[:2] == (200, b'1'), 'the first answer')
        up = bridge.log.first(lambda line: ':consume: connected' in line.text, what='the node')
        cluster.on_port(int(up.text.split()[-1])).kill()
        with Replier(bus, lambda message: (b'2', {}), **quorum):
            poll(lambda: client.send('/prices')[:2] == (200, b'2'), 'a reply', DECLARATION_S_MAX + 2 * PATIENCE_S)
        assert bridge.drain() == 0


# --- oslo.messaging -----------------------------------------------------------------------------


def rpc(name, path=None, http=None, **of):
    return {'name': name, 'from': {'http': {'path': path or f'/{name}', **(http or {})}}, 'to': {'rpc': {'exchange': 'x', 'topic': 'compute', **of}}}


@pytest.fixture
def server(bus):
    server = PythonServer(bus, 'compute', 'node-1')
    yield server
    server.close()


@pytest.mark.sanitized
def test_a_method_answers_with_its_result(bus, ask, server):
    bridge, client = ask(bus.url(), rpc('echo', method='echo'), rpc('who', '/hosts/{host}/name', {'method': 'GET'}, method='who', server='{path.host}'),
                         rpc('note', method='note', cast=True), rpc('context', method='context'), rpc('any', '/any/{method}', method='{path.method}'),
                         rpc('ns', method='echo', namespace='ns', version='2.0'))
    for text in b'"hello"', b'null', b'12345678901234567890123', b'0.10', b'{"a": ["\xc3\xb6"]}':
        status, answer, fields = client.send('/echo', b'{"msg": %s}' % text)
        assert (status, answer) == (200, json.loads(text)) and fields['Content-Type'] == 'application/json'
    assert client.send('/echo', b'')[:2] == client.send('/ns', b'')[:2] == (200, None)
    assert client.send('/hosts/node-1/name', None, 'GET')[:2] == (200, 'node-1')
    assert client.send('/any/who', b'{}')[:2] == (200, 'node-1')
    assert client.send('/context', b'{}')[:2] == (200, {})
    assert client.send('/note', b'{"text": "one"}')[:2] == (202, {})
    server.notes.first(lambda text: text == 'one', what='the cast')
    for body in b'[]', b'{', b'{}, "method": "who"', b'{"a": ' + b'[' * 16 + b']' * 16 + b'}':
        assert client.code('/echo', body) == (400, 'unprocessable')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_method_is_not_called_without_room_for_its_result(bus, ask, server):
    brief = rpc('brief', method='fill')
    brief['to']['timeout'] = '1s'
    bridge, client = ask(bus.url(), rpc('fill', method='fill'), brief, mem_max='16MiB', log={'outcomes': 'all'})
    with full(bridge, client, b'/fill', b'{"size": %d}' % (6 << 20)):
        poll(lambda: client.send('/brief', b'{"size": 20000}')[0] == 200, 'a result, of which nobody knew how large it would be')
        status, answer, _ = client.send('/brief', b'{"size": 20000}')
        assert (status, answer['code'], answer['stored']) == (503, 'busy', 'no')
    poll(lambda: client.send('/fill', b'{"size": 20000}')[0] == 200, 'room')
    assert bridge.drain() == 0


TRACEBACK = 'Traceback (most recent call last):\n  File "/srv/secret.py", line 7'


@pytest.mark.long
@pytest.mark.sanitized
def test_only_failures_that_are_listed_get_to_the_client(bus, ask, server):
    listed = {404: 'nova.exception.InstanceNotFound', 409: 'Conflict', 400: 'builtins.ValueError'}
    bridge, client = ask(bus.url(), rpc('fail', method='fail', failures=listed), rpc('any', '/any/{method}', method='{path.method}'),
                         rpc('nothing', method='nothing'), rpc('new', method='echo', version='9.0'), rpc('slow', method='wait'),
                         rpc('server', '/hosts/{host}', method='who', server='{path.host}'), rpc('nobody', topic='nobody', method='a'),
                         {**rpc('late', method='wait'), 'to': {'rpc': rpc('late', method='wait')['to']['rpc'], 'timeout': '500ms'}},
                         rpc('nowhere', exchange='nowhere', method='a'))

    def fail(name, module, text):
        status, answer, _ = client.send('/fail', json.dumps({'cls': name, 'module': module, 'message': text}))
        assert 'Traceback' not in json.dumps(answer) and 'secret' not in json.dumps(answer)
        return status, answer['code'], answer['title'], answer.get('detail')

    assert fail('InstanceNotFound', 'nova.exception', 'no ö') == (404, 'remote', 'InstanceNotFound', 'no ö')
    assert fail('Conflict', 'any.module', f'twice\n{TRACEBACK}') == (409, 'remote', 'Conflict', 'twice')  # it has come over RPC before
    assert fail('ValueError', 'builtins', f"a\nb\n['{TRACEBACK}']") == (400, 'remote', 'ValueError', 'a\nb')
    for name, module in ('InstanceNotFound', 'other'), ('KeyError', 'builtins'), ('NoSuchMethod', 'mine'):
        assert fail(name, module, 'the secret') == (500, 'failed', 'The RPC method raised an exception', None)
        text = bridge.log.first(lambda line, name=name, module=module: f'{module}.{name}' in line.text, what='the reason').text
        assert 'the secret' in text and 'code=failed' in text

    assert client.code('/nothing', b'{}') == (501, 'no_method')
    assert client.code('/any/nothing', b'{}') == client.code('/any/_echo', b'{}') == client.code('/any/__init__', b'{}') == (404, 'no_method')
    assert client.code('/new', b'{}') == (501, 'version')
    begun = time.monotonic()
    assert client.code('/hosts/node-2', b'{}') == (404, 'no_server')
    assert client.code('/nobody', b'{}') == client.code('/nowhere', b'{}') == client.code('/nowhere', b'{}') == (503, 'no_server')
    assert time.monotonic() - begun < 20  # a call may take 30 s
    status, answer, _ = client.send('/late', b'{"seconds": 1}')
    assert (status, answer['code'], answer['stored']) == (504, 'timeout', 'perhaps')
    assert bridge.drain() == 0


class Compute:
    """What nova-compute answers."""

    target = oslo_messaging.Target(version='6.0')

    def get_host_uptime(self, ctxt):
        return ' 10:14:02 up 21 days,  3:01,  1 user,  load average: 0.00, 0.01, 0.05'


@pytest.mark.long
def test_the_examples_of_calls_do_what_is_shown(bus, start_bridge, api):
    if not bus.takes_transient_queues:
        pytest.skip("oslo.messaging's server would retry the declaration of its transient queues forever")
    api.respond = lambda request: (200, {'body': '{"price": 12}'}) if (request.path, request.body) == ('/prices', b'{"item": 7}') else 400
    page = re.search(r'^## Calls from HTTP clients\n.*', (ROOT / 'docs/guides/rpc-and-replies.md').read_text(encoding='utf-8'),
                     re.MULTILINE | re.DOTALL)[0]
    first, *others = re.findall(r'^```yaml\n(.*?)^```$', page, re.MULTILINE | re.DOTALL)
    config = first + ''.join(other.partition('routes:\n')[2] for other in others)
    port = process.free_port()
    for known, here in ('rabbit://guest:guest@127.0.0.1:5672/', bus.url()), ('http://127.0.0.1:8080', api.url), (':8090', f':{port}'):
        config = config.replace(known, here)
    bridge = start_bridge(config, services=False).ready()

    transport = oslo_messaging.get_rpc_transport(cfg.CONF, url=bus.url())
    compute = oslo_messaging.get_rpc_server(transport, oslo_messaging.Target(exchange='nova', topic='compute', server='node-1'), [Compute()],
                                            executor='threading')
    compute.start()
    echo = subprocess.Popen([pathlib.Path(program()).parent / 'examples' / 'echo-server', '--url', bus.url()], stdout=subprocess.PIPE, text=True)
    try:
        assert echo.stdout.readline() == 'ready\n'
        shown = re.findall(r'^\$ (curl .*)\n((?:[^$`].*\n)*)', page, re.MULTILINE)
        assert len(shown) == 3
        for command, answer in shown:
            said = subprocess.run(['bash', '-c', command.replace('curl', 'curl -s').replace(':8090', f':{port}')], capture_output=True, text=True, check=True)
            assert re.fullmatch(re.escape(answer).replace('…', '.*'), said.stdout), said.stdout
    finally:
        echo.terminate()
        echo.wait()
        compute.stop()
        compute.wait()
        transport.cleanup()
    assert bridge.drain() == 0
