# SPDX-License-Identifier: Apache-2.0
"""The bridge between real webhook libraries, CloudEvents SDKs, OpenTelemetry, NestJS and Celery. node/package-lock.json pins their versions."""

import contextlib
import json
import pathlib
import re
import shutil
import subprocess
import sys
import time

import pytest
import yaml

from parts import Feed, WallClock, bridge_config, documented_config, process
from parts.entry import ORDERS
from parts.waiting import PATIENCE_S, poll

pytestmark = pytest.mark.long

INBOX = 'docs/guides/webhook-inbox.md#An inbox in production'
SECRET = f'whsec_{"c2VjcmV0" * 4}'


@pytest.fixture(scope='module')
def scripts():
    """A copy of the folder `node`, with its packages installed."""
    folder = shutil.copytree(pathlib.Path(__file__).with_name('node'), f'{process.make_folder()}/node')
    subprocess.run(['npm', 'ci', '--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'], cwd=folder, check=True, timeout=600)
    return folder


def run_node(*arguments):
    return subprocess.run(['node', *map(str, arguments)], stdout=subprocess.PIPE, text=True, check=True, timeout=2 * PATIENCE_S).stdout


@contextlib.contextmanager
def service(*argv):
    """Runs a program that prints a line of JSON for each event; gives the parsed lines."""
    started, lines = process.spawn(argv, stdout=subprocess.PIPE, text=True), Feed('events')
    try:
        process.follow(started.stdout, lambda line: line and lines.append(json.loads(line)))
        yield lines
    finally:
        process.end(started)


@pytest.mark.parametrize('outage_s', [0, 3600])
def test_a_service_behind_the_inbox_verifies_webhooks_with_the_libraries_of_their_senders(bus, start_bridge, scripts, tmp_path, outage_s):
    """The service is down while the webhooks arrive. Stripe's default tolerance of 5 minutes is the only check that an outage breaks."""
    for sender in ('github', 'stripe', 'standard'):
        (tmp_path / sender).write_text(SECRET)
    port, clock, count = process.free_port(), WallClock(), 5
    config = documented_config(INBOX, bus.url(), f'http://127.0.0.1:{port}').replace('/etc/celadon', str(tmp_path))
    clock.jump(-outage_s)
    bridge = start_bridge(config, services=False, environment=clock.environment).ready()
    inbox = 'http://' + re.search(r'listen: "([^"]+)', config)[1]
    assert run_node(f'{scripts}/webhook_sender.mjs', inbox, SECRET, count, outage_s).split() == ['202'] * 3 * count
    clock.jump(0)

    with service('node', f'{scripts}/webhook_service.mjs', str(port), SECRET) as lines:
        lines.wait_for_each({f'{sender}_{n}' for sender in ('github', 'stripe', 'standard') for n in range(count)}, lambda line: line['id'])
        assert bridge.drain() == 0
    expected = {'/hooks/github': ['octokit', 'standardwebhooks'], '/hooks/standard': ['standardwebhooks'],
                '/hooks/stripe': [*([] if outage_s else ['stripe']), 'stripe_with_tolerance', 'standardwebhooks']}
    for line in lines.items():
        assert line['passed'] == expected[line['path']]
        assert line.get('delivery') == (line['id'] if line['path'] == '/hooks/github' else None)


@pytest.mark.parametrize('mode', ['binary', 'structured'])
def test_the_cloudevents_sdk_receives_the_events_that_it_sent(bus, ask, scripts, mode):
    subjects = ['order 1', 'disk 95% full', 'photos%2Fa.jpg', 'order%201', '"quoted"', 'a "b" \\ c', '100%ff', '%0A', 'Zoë']
    events = [{'specversion': '1.0', 'id': f'{number} %', 'source': '/shop%20a', 'type': 'com.example.order', 'time': '2026-01-01T00:00:00.000Z',
               'subject': subject, **{f'extension{n}': f'value {n}' for n in range(40)}, 'data': {'order': number}}
              for number, subject in enumerate(subjects)]
    port = process.free_port()
    bridge, client = ask(bus.url(), ORDERS, {'name': 'reader', 'from': {'queue': 'orders'}, 'to': {'url': f'http://127.0.0.1:{port}/'}})
    bridge.ready()
    received = json.loads(run_node(f'{scripts}/cloudevents_peer.mjs', f'http://127.0.0.1:{client.port}/orders', port, mode, json.dumps(events)))
    for event, sent in zip(sorted(received, key=lambda event: event['id']), events, strict=True):
        assert {name: event.get(name) for name in sent} == sent
    assert bridge.drain() == 0


@pytest.mark.parametrize('to, settings', [({'cloudevents': {'mode': 'binary', 'type': 'paid'}}, {}),
                                          ({'cloudevents': {'mode': 'structured', 'type': 'paid'}}, {}),
                                          ({'cloudevents': {'mode': 'structured', 'type': 'paid'}}, {'batch': {'format': 'cloudevents'}}),
                                          ({'signature': {'scheme': 'svix', 'secrets': 'env:SECRET'}}, {})])
def test_the_cloudevents_sdk_and_clerk_accept_the_requests_that_the_bridge_builds(bus, start_bridge, scripts, to, settings):
    port = process.free_port()
    bus.bind_queue('orders', durable=True)
    bus.publish(b'{"type": "paid", "data": {"order": 7}}' if 'signature' in to else b'{"order": 7}', exchange='', key='orders')
    with service('node', f'{scripts}/event_service.mjs', str(port), SECRET) as lines:
        route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': f'http://127.0.0.1:{port}/', **to}, **settings}
        bridge = start_bridge(bridge_config(bus.url(), route), services=False, environment={'SECRET': SECRET})
        assert lines.wait_for(1) == [{'type': 'paid', 'data': {'order': 7}}]
        assert bridge.drain() == 0


@pytest.mark.parametrize('name', ['nest', 'celery'])
def test_nestjs_and_celery_consume_the_envelopes_of_the_manual(bus, ask, request, name):
    here = pathlib.Path(__file__).parent
    block = re.search(r'^## Filters and transforms.*?^```yaml\n(.*?)^```$',
                      (here.parents[1] / 'docs/guides/publishing-over-http.md').read_text(), re.MULTILINE | re.DOTALL)[1]
    bridge, client = ask(bus.url(), *yaml.safe_load(block)['routes'])
    argv = ['node', f'{request.getfixturevalue("scripts")}/nest_service.mjs'] if name == 'nest' else [sys.executable, str(here / 'celery_worker.py')]
    order = {'state': 'paid', 'note': 'Zoë', 'args': [], 'task': 'other'}
    with service(*argv, bus.url().replace('rabbit://', 'amqp://')) as lines:
        poll(lambda: client.send(f'/{name}', json.dumps(order), Idempotency_Key='k1', Content_Type='text/plain')[0] == 202, 'the queue')
        assert lines.wait_for(1) == [{'id': 'k1', 'order': order}]
    assert bridge.drain() == 0


def test_a_task_that_celery_sends_with_a_countdown_waits_for_that_time(bus, api, start_bridge):
    program = ('import celery, sys; app = celery.Celery(broker=sys.argv[1]); '
               'app.send_task("shop.paid", ["later"], countdown=3); app.send_task("shop.paid", ["now"])')
    bus.bind_queue('celery', durable=True)
    route = {'name': 'tasks', 'from': {'queue': 'celery'}, 'to': {'url': api.url}, 'concurrency': 1}
    start_bridge(bridge_config(bus.url(), route, park={'ladder': ['1s']}), services=False).ready()
    started = time.monotonic()
    subprocess.run([sys.executable, '-c', program, bus.url().replace('rabbit://', 'amqp://')], check=True, timeout=PATIENCE_S)

    arrivals = {json.loads(request.body)[0][0]: request.arrived for request in api.answered.wait_for(2)}
    assert arrivals.keys() == {'now', 'later'} and arrivals['later'] - started >= 3


def test_opentelemetry_follows_an_event_and_its_baggage_through_retries(bus, start_bridge, scripts):
    """Attempt 0 is the sender's span. The retry waits in a delay queue."""
    port = process.free_port()
    config = yaml.safe_load(documented_config('docs/operations/monitoring.md', bus.url(), f'http://127.0.0.1:{port}'))
    config['routes'][1].update(hold_max='0s', backoff={'schedule': ['1s']})
    config.update(park={'ladder': ['1s']}, log={'outcomes': 'all'})
    bridge = start_bridge(json.dumps(config), services=False).ready()
    with service('node', f'{scripts}/traced_peer.cjs', str(port), f'http://{config["http"]["listen"]}/orders',
                 bus.url().replace('rabbit://', 'amqp://')) as lines:
        seen = {(line['order'], line['attempt']): line for line in lines.wait_for(6)}
        assert bridge.drain() == 0

    for order, outcomes in ('over-http', ['status=202', 'outcome=parked', 'outcome=ok']), ('over-amqp', ['outcome=parked', 'outcome=ok']):
        sent = seen[order, 0]
        for attempt in 1, 2:
            assert seen[order, attempt] == {**sent, 'attempt': attempt, 'customer': 'Zoë & Co, 100%'}
        logged = [line.text for line in bridge.log.items() if line.text.endswith(f'={order} trace_id={sent["trace_id"]}')]
        assert [outcome for outcome in outcomes if any(outcome in text for text in logged)] == outcomes
