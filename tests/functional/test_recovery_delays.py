# SPDX-License-Identifier: Apache-2.0
"""The dead-letter commands never read a waiting delayed message, and never take its hops for a failure or for its origin."""

import json
import subprocess

import pytest

from parts import PATIENCE_S, bridge_config, poll, run_program
from parts.python_service import PYTHON, driver_environment
from parts.worker_site import DEAD, QUEUE

pytestmark = pytest.mark.brokers

STEP, EXIT = 'celadon.delay.1h', f'celadon.delay.queue.{DEAD}'
LIST, PURGE = ['dead-letters', 'list'], ['dead-letters', 'purge', '--yes']
OF_ROUTE = {'x-celadon-reason': 'http_status', 'x-celadon-route': 'orders', 'x-celadon-origin-queue': QUEUE}


def declare(bus, *queues, **arguments):
    with bus.channel() as channel:
        for queue in queues:
            channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)


def publish_delayed(bus, queue, seconds):
    code = 'import sys, celadon; celadon.publish(sys.argv[1], sys.argv[2], {}, message_id="job", delay=int(sys.argv[3]))'
    subprocess.run([*PYTHON, '-c', code, bus.url(), queue, str(seconds)], env=driver_environment(), check=True, timeout=2 * PATIENCE_S)


def wait_for_message(bus, queue):
    with bus.channel() as channel:
        poll(lambda: channel.queue_declare(queue, passive=True).message_count == 1, f'a message in {queue}')


def run(*words, status=0):
    done = run_program(*words, '--json')
    assert done.returncode == status, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()], done.stderr


def run_on(bus, queue, *words, status=0):
    return run('bridge', *words, '--queue', queue, '--url', bus.url(), status=status)


def write_config(tmp_path, url, dead_letter=None, **settings):
    path = tmp_path / 'bridge.yaml'
    orders = {'name': 'orders', 'from': {'queue': QUEUE}, 'to': {'url': 'http://127.0.0.1:1/'}}
    if dead_letter:
        orders['dead_letter'] = {'queue': dead_letter}
    path.write_text(json.dumps({'transport': url, 'routes': [orders], **settings}))
    return path


# --- Waiting messages ---

def test_no_command_reads_a_step_queue_but_bus_move_empties_the_queue(bus, tmp_path):
    declare(bus, QUEUE, 'rescued')
    publish_delayed(bus, QUEUE, 3600)
    config = write_config(tmp_path, bus.url(), dead_letter=STEP)
    for words in (['dead-letters', 'export', '--queue', STEP, '--url', bus.url(), '--no-delivery-limit'], ['replay', config],
                  [*PURGE, config, '--all'], ['where', config, 'job']):
        assert 'it holds delayed messages' in str(run('bridge', *words, status=1))
    with bus.channel() as channel:
        assert not channel.basic_get(STEP).delivery_info['redelivered']
    wait_for_message(bus, STEP)
    assert run('bus', 'move', STEP, 'rescued', '--url', bus.url())[0] == [{'moved': 1}]


@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_no_command_reads_an_exit_queue_but_bus_get_does(bus):
    """The name of this exit queue ends like that of a dead-letter queue."""
    bus.publish(b'{}', exchange='', key=DEAD)
    bus.publish(b'{}', exchange='', key=EXIT.removesuffix('.dead'))
    publish_delayed(bus, DEAD, 3600)
    for words in ['dead-letters', 'summary'], ['dead-letters', 'show'], [*PURGE, '--all'], ['replay']:
        assert 'it holds delayed messages' in run_on(bus, EXIT, *words, status=1)[1]
    (message,), _ = run('bus', 'get', EXIT, '--url', bus.url())
    assert message['message_id'] == 'job' and not message.get('redelivered')


@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_where_says_that_it_has_not_searched_a_routes_delayed_messages(bus, tmp_path):
    bus.publish(b'{}', exchange='', key=QUEUE)
    publish_delayed(bus, QUEUE, 3600)
    config = tmp_path / 'bridge.yaml'
    for delay in {'delay': '1h'}, {}:
        inbound = {'name': 'later', 'from': {'http': {'path': '/later'}}, 'to': {'queue': QUEUE, **delay}}
        config.write_text(json.dumps({'transport': bus.url(), 'http': {'listen': '127.0.0.1:8090'}, 'routes': [inbound]}))
        done = run_program('bridge', 'where', config, 'job')
        assert (done.returncode, 'Delayed messages (to.delay) were not searched' in done.stdout) == (1, bool(delay)), done.stderr


@pytest.mark.long
@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_a_bridges_own_queues_may_have_the_same_prefix(bus, tmp_path):
    dead = 'celadon.delay.dead.orders'
    config = write_config(tmp_path, bus.url(), dead_letter=dead, park={'prefix': 'celadon.delay', 'ladder': ['10m']})
    for queue in QUEUE, dead, 'celadon.delay.park.delay.10m':
        bus.publish(b'{}', exchange='', key=queue, properties={'message_id': 'job'}, **OF_ROUTE)
    assert {line['place'] for line in run('bridge', 'where', config, 'job')[0]} == {'dead_letter', 'parked'}
    assert run('bridge', 'replay', config)[0][-1]['replayed'] == 1


# --- Hops ---

def forward_delayed_message(bus, queue, **headers):
    """A consumer of QUEUE republishes a delayed message to `queue`, with its hops."""
    declare(bus, QUEUE, queue)
    publish_delayed(bus, QUEUE, 1)
    wait_for_message(bus, QUEUE)
    (message,) = bus.empty(QUEUE)
    assert [death['queue'] for death in message.headers['x-death']] == [f'celadon.delay.queue.{QUEUE}', 'celadon.delay.1s']
    bus.publish(b'{}', exchange='', key=queue, properties={'message_id': 'job'}, **message.headers, **headers)


def test_a_hop_is_not_the_reason_date_or_origin_of_another_programs_dead_letter(bus):
    forward_delayed_message(bus, DEAD)
    (line,), _ = run_on(bus, DEAD, *LIST)
    assert (line['reason'], line['dead_at'], line['queue']) == ('unknown', '', QUEUE)
    wait_for_message(bus, DEAD)
    run_on(bus, DEAD, 'replay')
    (event,) = bus.empty(QUEUE)
    assert 'x-celadon-origin-exchange' not in event.headers


@pytest.mark.long
def test_a_hop_is_not_the_reason_date_or_origin_of_a_message_in_a_retry_queue(bus):
    forward_delayed_message(bus, f'{QUEUE}.retry')
    assert run_on(bus, f'{QUEUE}.retry', *LIST, '--match', 'exchange eq celadon.delay.1s')[0] == []
    wait_for_message(bus, f'{QUEUE}.retry')
    (line,), _ = run_on(bus, f'{QUEUE}.retry', *LIST)
    assert (line['reason'], line['dead_at']) == ('unknown', '')


@pytest.mark.long
def test_the_brokers_dead_letter_has_the_reason_and_origin_of_its_destination(bus):
    declare(bus, DEAD)
    declare(bus, QUEUE, **{'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': DEAD})
    publish_delayed(bus, QUEUE, 1)
    wait_for_message(bus, QUEUE)
    with bus.channel() as channel:
        channel.basic_reject(channel.basic_get(QUEUE).delivery_tag, requeue=False)
    wait_for_message(bus, DEAD)
    filters = '--reason', 'rejected', '--match', f'routing_key eq {QUEUE}', '--match', 'exchange ne celadon.delay.start'
    assert run_on(bus, DEAD, 'replay', *filters)[0][-1]['replayed'] == 1
    (event,) = bus.empty(QUEUE)
    assert not [name for name in event.headers if 'death' in name]


@pytest.mark.long
def test_a_workers_dead_letter_is_replayed_without_its_delayed_retry(bus):
    forward_delayed_message(bus, DEAD, **{'x-celadon-reason': 'rejected', 'x-celadon-dead-at': '2020-01-01T00:00:00Z',
                                          'x-celadon-retry-after': 1000, 'x-celadon-retry-attempt': 2})
    filters = '--reason', 'rejected', '--until', '2021-01-01', '--match', 'exchange ne celadon.delay.start'
    assert run_on(bus, DEAD, 'replay', *filters)[0][-1]['replayed'] == 1
    (event,) = bus.empty(QUEUE)
    assert not [name for name in event.headers if name.startswith('x-celadon-retry-')]


@pytest.mark.long
def test_a_routes_dead_letter_is_replayed_to_the_destination(bus, api, start_bridge):
    api.respond = lambda request: 422
    declare(bus, QUEUE)
    bridge = start_bridge(bridge_config(bus.url(), {'name': 'orders', 'from': {'queue': QUEUE}, 'to': {'url': api.url}})).ready()
    publish_delayed(bus, QUEUE, 1)
    wait_for_message(bus, 'celadon.dead.orders')
    (line,), _ = run('bridge', *LIST, bridge.config_path)
    assert (line['reason'], line['queue']) == ('http_status', QUEUE)
    wait_for_message(bus, 'celadon.dead.orders')
    api.respond = lambda request: 204
    filters = '--match', f'routing_key eq {QUEUE}', '--match', 'exchange ne celadon.delay.start'
    assert run('bridge', 'replay', bridge.config_path, *filters)[0][-1]['replayed'] == 1
    api.requests.wait_for(2)
