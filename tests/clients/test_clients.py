# SPDX-License-Identifier: Apache-2.0
"""`make test-clients`: events and calls between the bridge and real clients, in both directions.

A client prints one JSON line when it is ready, and one for each command. It also serves the queue `prices`: the reply is the order with twice
the cents, and negative cents cause an error."""

import contextlib
import gzip
import json
import subprocess

import pytest

from client_programs import build_go, build_spring
from parts import PATIENCE_S, Bridge, FaultServer, Feed, RabbitMQ, entry_config, poll, process

SPRING = {'spring-boot-3': '3.5.16', 'spring-boot-4': '4.2.0'}
ORDER = {'item': 'café', 'cents': 2**53 + 1}
ENCODINGS = 'UTF-8', 'ISO-8859-1', 'UTF-16', 'gzip UTF-8', 'gzip ISO-8859-1'
GUIDE_TIMEOUT_MS = 10_000


class Peer:
    def __init__(self, command, bus):
        self.bus = bus
        self.process = process.spawn([*command, bus.url().replace('rabbit:', 'amqp:')], stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding='utf-8')
        self.reports = Feed('reports of the client')
        process.follow(self.process.stdout, lambda line: self.reports.close() if line is None else self.reports.append(json.loads(line)))

    def run(self, verb, target, **changes):
        position = len(self.reports.wait_for(1))
        print(json.dumps({'verb': verb, 'target': target, 'order': ORDER | changes}), file=self.process.stdin, flush=True)
        return self.reports.get(position)


@pytest.fixture(scope='module')
def find_peer():
    """Each client starts once, in a virtual host of its own."""
    peers = {}

    def find(name):
        if name not in peers:
            bus = broker.vhost()
            for queue in 'prices', 'orders', 'charges':
                bus.bind_queue(queue, durable=True)
            peers[name] = Peer(build_spring(SPRING[name]) if name in SPRING else build_go(), bus)
            stack.callback(process.end, peers[name].process)
        return peers[name]

    with RabbitMQ(frugal=True) as broker, contextlib.ExitStack() as stack:
        yield find


@pytest.fixture(params=[*SPRING, 'go'])
def peer(request, find_peer):
    return find_peer(request.param)


@pytest.fixture(params=SPRING)
def spring(request, find_peer):
    return find_peer(request.param)


@contextlib.contextmanager
def running_bridge(peer, route):
    """Yields the URL of an inbound route."""
    port = process.free_port()
    with Bridge(entry_config(peer.bus.url(), {'name': 'shop', **route}, port=port)) as bridge:
        bridge.ready()
        yield f'http://127.0.0.1:{port}/shop'
        assert bridge.drain() == 0


def inbound(peer, **to):
    return running_bridge(peer, {'from': {'http': '/shop'}, 'to': {'declare': False, **to}})


@contextlib.contextmanager
def outbound(peer, queue, status=200, content_type='application/json', body=json.dumps(ORDER, ensure_ascii=False).encode(), **to):
    """Yields the requests of an API that always has this response."""
    def respond(visit):
        while True:
            visit.answer(visit.read(), status, f'Content-Type: {content_type}\r\n' if content_type else '', body)

    with FaultServer(respond) as api, running_bridge(peer, {'from': {'queue': queue, 'reply': queue == 'charges'}, 'to': {'url': api.url, **to}}):
        yield api.requests


# --- From AMQP to HTTP ---

def test_an_event_reaches_the_api(peer):
    with outbound(peer, 'orders', headers={'X-Shop': '{headers.shop}'}) as requests:
        peer.run('send', 'orders')
        request = requests.get(0)
    assert json.loads(request.body) == ORDER
    assert [request.headers.get(name) for name in ('content-type', 'content-encoding', 'x-shop')] == ['application/json', None, 'acme']


@pytest.mark.parametrize('encoding', ENCODINGS)
def test_the_api_can_decode_an_event_by_its_headers(spring, encoding):
    with outbound(spring, 'orders') as requests:
        spring.run('send', 'orders', item=f'{encoding} é')
        request = requests.get(0)
    body = {None: bytes, 'gzip': gzip.decompress}[request.headers.get('content-encoding')](request.body)
    assert json.loads(body.decode(request.headers['content-type'].partition('charset=')[2] or 'utf-8'))['item'] == f'{encoding} é'


def test_a_client_reads_its_dead_letter_with_all_headers(peer):
    with outbound(peer, 'orders', 422):
        sent = peer.run('send', 'orders')
        assert peer.run('receive', 'celadon.dead.shop') == {'order': ORDER, 'headers': sent['headers']}


@pytest.mark.parametrize('content_type', ['application/json', 'application/json; charset=utf-8'])
def test_a_call_returns_the_response(peer, content_type):
    with outbound(peer, 'charges', content_type=content_type) as requests:
        assert peer.run('call', 'charges', cents=1) == {'order': ORDER}
    assert [json.loads(request.body)['cents'] for request in requests.items()] == [1]


@pytest.mark.parametrize('status, content_type, body', [(500, 'application/json', b'{"detail": "down"}'), (404, 'text/html', b'<p>no</p>')])
def test_a_failed_call_is_an_error_and_is_not_repeated(peer, status, content_type, body):
    with outbound(peer, 'charges', status, content_type, body) as requests:
        assert peer.run('call', 'charges') == {'error': f'HTTP {status}'}
    assert len(requests) == 1


def test_the_guides_template_limits_the_retries_of_a_call(spring):
    with outbound(spring, 'charges', timeout='5m') as requests:
        spring.run('call', 'charges')
    assert int(requests.get(0).headers['x-celadon-deadline-ms']) <= GUIDE_TIMEOUT_MS


def test_a_call_of_the_guides_template_expires_in_its_queue(spring):
    assert spring.run('call', 'charges', cents=1) == {'order': None}
    poll(lambda: spring.bus.queue('charges').ready == 0, 'the expiry of the call')
    with outbound(spring, 'charges') as requests:
        spring.run('call', 'charges', cents=2)
    assert [json.loads(request.body)['cents'] for request in requests.items()] == [2]


# --- From HTTP to AMQP ---

def test_a_request_reaches_the_consumer(peer):
    with inbound(peer, queue='orders') as url:
        assert peer.run('post', url)['status'] == 202
    assert peer.run('receive', 'orders')['order'] == ORDER


def check_reply(peer, url, item):
    response = peer.run('post', url, item=item)
    assert response.get('status') == 200, response
    assert json.loads(response['body']) == {'item': item, 'cents': 2 * ORDER['cents']}


def test_an_http_client_and_curl_read_the_reply(peer):
    with inbound(peer, queue='prices', reply=True) as url:
        check_reply(peer, url, 'café')
        body = subprocess.check_output(['curl', '-sS', '--noproxy', '*', '--compressed', '--json', json.dumps(ORDER), url], timeout=PATIENCE_S)
    assert json.loads(body)['item'] == ORDER['item']


@pytest.mark.parametrize('encoding', ENCODINGS)
def test_apache_httpclient_decodes_the_reply(spring, encoding):
    with inbound(spring, queue='prices', reply=True) as url:
        check_reply(spring, url, f'{encoding} é')


def test_an_error_of_the_service_is_a_500(peer):
    with inbound(peer, queue='prices', reply=True) as url:
        assert peer.run('post', url, cents=-1) == {'status': 500, 'body': ''}
