# SPDX-License-Identifier: Apache-2.0
"""`make test-collector`: the bridge exports to the receiver of the OpenTelemetry Collector.

The receiver ignores members that it does not know, so the tests assert on the spans that it has decoded."""

import contextlib
import json
import pathlib
import shutil
import subprocess
import time
import types

import pytest

from parts import PATIENCE_S, Bridge, FaultServer, Feed, RabbitMQ, bridge_config, process, run_program

HERE = pathlib.Path(__file__).parent


@contextlib.contextmanager
def running(*argv, **options):
    started = process.spawn(argv, **options)
    try:
        yield started
    finally:
        process.end(started)


@pytest.fixture
def collector():
    program = subprocess.check_output([HERE / 'build-receiver'], text=True).strip()
    address, spans = f'127.0.0.1:{process.free_port()}', Feed('decoded spans')
    with running(program, address, stdout=subprocess.PIPE, text=True) as receiver:
        assert json.loads(receiver.stdout.readline()) == 'ready'
        process.follow(receiver.stdout, lambda line: line and spans.append(json.loads(line)))
        yield types.SimpleNamespace(url=f'http://{address}', spans=spans)


@pytest.fixture(scope='module')
def bus():
    with RabbitMQ(frugal=True) as broker:
        vhost = broker.vhost()
        vhost.bind_queue('orders', durable=True)
        yield vhost


@pytest.fixture
def peer(collector):
    folder = shutil.copytree(HERE, f'{process.make_folder()}/node')
    subprocess.run(['npm', 'ci', '--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'], cwd=folder, check=True, timeout=600)
    return 'node', f'{folder}/peer.cjs', collector.url


def shop(url, **settings):
    return {'name': 'shop', 'from': {'queue': 'orders'}, 'to': {'url': url}, **settings}


def test_one_trace_shows_a_refused_connection_a_500_parking_a_dead_letter_and_its_replay(bus, collector, peer):
    port = process.free_port()
    route = shop(f'http://127.0.0.1:{port}/orders', hold_max='0s', backoff={'schedule': ['1s']}, max_attempts=100, breaker={'open': '1s', 'cap': '1s'})
    config = bridge_config(bus.url(), route, park={'ladder': ['1s']}, log={'outcomes': 'all'}, tracing={'endpoint': collector.url})
    with Bridge(config) as bridge:
        bridge.ready()
        subprocess.run([*peer, 'publish', bus.url().replace('rabbit://', 'amqp://'), 'order-17'], check=True, timeout=PATIENCE_S)
        collector.spans.first(lambda span: span['kind'] == 'Client', what='a refused connection')
        with running(*peer, 'serve', str(port), '500', '422', '204'):
            bridge.wait_log('BRIDGE-DEAD-LETTER')
            assert run_program('bridge', 'replay', bridge.config_path).returncode == 0
            collector.spans.wait_for_each([(kind, status) for kind in ('Client', 'Server') for status in (500, 422, 204)],
                                          lambda span: (span['kind'], span['attributes'].get('http.response.status_code')))
        assert bridge.drain() == 0
        assert any('outcome=parked' in line.text and 'status=500' in line.text for line in bridge.log.items())

    spans = sorted(collector.spans.items(), key=lambda span: span['start'])
    [publisher], attempts, served = ([span for span in spans if span['kind'] == kind] for kind in ('Producer', 'Client', 'Server'))
    refused = len(attempts) - 3
    assert refused > 0
    assert {span['trace'] for span in spans} == {publisher['trace']}
    assert len({span['id'] for span in spans}) == len(spans)
    assert {span['parent'] for span in attempts} == {publisher['id']}
    assert [span['parent'] for span in served] == [span['id'] for span in attempts[refused:]]
    assert [(span['status'], *map(span['attributes'].get, ('error.type', 'celadon.verdict', 'celadon.attempt'))) for span in attempts] == [
        *[('Error', 'connect', 'retry', number + 1) for number in range(refused)],
        ('Error', '500', 'retry', refused + 1), ('Error', '422', 'reject', refused + 2), ('Unset', None, 'ok', 1)]


def test_the_receiver_decodes_every_member_of_many_spans(bus, collector):
    """The spans need more than one request."""
    name, count, begun = 'Zoë "&" \\ 😀', 700, time.time_ns()
    bus.publish(*[b'{}'] * count, properties={'message_id': 'a"b\\c'}, traceparent=f'00-{"a1" * 16}-{"b2" * 8}-01', tracestate='shop=1')
    with FaultServer() as api, Bridge(bridge_config(bus.url(), shop(api.url), tracing={'endpoint': collector.url, 'service_name': name})) as bridge:
        spans, requests = collector.spans.wait_for(count), api.requests.items()
        assert f'the collector {collector.url} is reachable' in run_program('bridge', 'check', '--online', bridge.config_path).stdout
        assert bridge.drain() == 0
        assert not bridge.lines('BRIDGE-COLLECTOR')

    version = run_program('--version').stdout.split()[1]
    assert sorted(span.pop('id') for span in spans) == sorted(request.headers['traceparent'].split('-')[2] for request in requests)
    for span in spans:
        assert begun < span.pop('start') < span.pop('end') < time.time_ns()
        assert span == {
            'resource': {'service.name': name}, 'scope': 'celadon', 'version': version, 'trace': 'a1' * 16, 'parent': 'b2' * 8, 'state': 'shop=1',
            'flags': 0x301, 'name': 'POST', 'kind': 'Client', 'status': 'Unset',
            'attributes': {'http.request.method': 'POST', 'url.full': api.url, 'server.address': '127.0.0.1', 'server.port': api.port,
                           'http.response.status_code': 200, 'celadon.route': 'shop', 'celadon.queue': 'orders',
                           'celadon.event.id': requests[0].key, 'celadon.attempt': 1, 'celadon.verdict': 'ok'}}
