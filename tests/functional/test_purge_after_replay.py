# SPDX-License-Identifier: Apache-2.0
"""`replay --queue` can lose an event's exchange and routing key. A later `purge` must not delete an event that it was told to keep."""

import contextlib
import json
import signal
import subprocess
import threading

import amqp
import pytest

from parts import PATIENCE_S, bridge_config, poll, process, program, released_program, run_program
from parts.proxy import AmqpProxy, cut_after, hold
from parts.worker_site import DEAD, QUEUE, RETRY
from test_recovery_filters import LIST, OF_ROUTE, PURGE, deaths, queue_route, run, write_config

pytestmark = pytest.mark.brokers

KEPT, UNWANTED = KEYS = 'order.paid', 'cart.seen'
NOT_KEPT = '--match', f'routing_key ne {KEPT}'
ROUTE_DEAD = 'celadon.dead.orders'
EVENTS = 30  # of each origin and routing key
ARRIVALS_MAX = 2000


@pytest.fixture(autouse=True)
def queues(bus):
    bus.bind_queue(DEAD, 'errors', ['#'], durable=True)
    bus.bind_queue(QUEUE, 'shop', ['#'], durable=True)


def event(name, key, **headers):
    """An event's id begins with its original routing key, which the body has too."""
    name = f'{key} {name}'
    return amqp.Message(json.dumps({'kind': key, 'name': name}), content_type='application/json', message_id=name, delivery_mode=2,
                        application_headers=headers)


def publish_foreign_dead_letters(bus, count):
    """Returns their ids. A replay loses the routing key of each in another way."""
    ids = []
    with bus.channel() as channel:
        for number in range(count):
            for key in KEYS:
                letters = [(event(f'republished {number}', key), 'errors', key),
                           (event(f'returned {number}', key, **deaths((QUEUE, '', QUEUE), ('wait', 'shop', key))), '', DEAD),
                           (event(f'rerouted {number}', key, **deaths((QUEUE, 'returns', QUEUE), ('wait', 'shop', key))), '', DEAD)]
                for message, exchange, routing_key in letters:
                    channel.basic_publish_confirm(message, exchange=exchange, routing_key=routing_key)
                    ids.append(message.message_id)
    return ids


def publish_new_events(bus, numbers, published, stop=None):
    with bus.channel() as channel:
        for number in numbers:
            for key in KEYS:
                message = event(f'new {number}', key)
                channel.basic_publish_confirm(message, exchange='shop', routing_key=key)
                published.append(message.message_id)
            if stop and stop.wait(0.02):
                return


@contextlib.contextmanager
def arrivals(bus, published):
    stop = threading.Event()
    thread = threading.Thread(target=publish_new_events, args=(bus, range(EVENTS, ARRIVALS_MAX), published, stop))
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def replay_queue(bus, executable=None, queue=DEAD):
    """Returns standard error."""
    done = subprocess.run([executable or program(), 'bridge', 'replay', '--queue', queue, '--url', bus.url(), '--rate', '10000/s'],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 0, done.stderr
    return done.stderr


def wait_for_dead_letters(bus, count):
    poll(lambda: bus.queue(ROUTE_DEAD).ready == count, f'{count} dead letters')


def interrupt_purge(bus, tmp_path, fault):
    """The fault strikes at the first deletion."""
    with AmqpProxy(bus.broker.port) as proxy:
        rule = proxy.at('client', 'basic.ack', cut_after if fault == 'lost connection' else hold)
        path = tmp_path / 'proxied.yaml'
        path.write_text(bridge_config(bus.url(port=proxy.port), queue_route('http://127.0.0.1:1/')))
        purge = process.spawn([program(), 'bridge', *PURGE, path, *NOT_KEPT], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        rule.happened.wait_for(1)
        if fault != 'lost connection':
            purge.send_signal(getattr(signal, fault))
        rule.release()
        assert purge.wait(2 * PATIENCE_S) != 0
    poll(lambda: bus.queue(ROUTE_DEAD).consumers == 0, "the end of the purge's consumers")


@pytest.mark.long
@pytest.mark.parametrize('replayer, queue_type, fault', [('last release', 'quorum', 'SIGKILL'), ('last release', 'classic', 'SIGINT'),
                                                         ('this', 'quorum', 'SIGTERM'), ('this', 'classic', 'lost connection')])
def test_an_interrupted_purge_deletes_only_events_that_are_known_to_have_another_key(bus, api, start_bridge, tmp_path, replayer, queue_type, fault):
    replayed, new = publish_foreign_dead_letters(bus, EVENTS), []
    replay_queue(bus, released_program() if replayer == 'last release' else None)
    publish_new_events(bus, range(EVENTS), new)
    api.respond = lambda request: 422
    bridge = start_bridge(bridge_config(bus.url(), queue_route(api.url), queue_type=queue_type)).ready()
    wait_for_dead_letters(bus, len(replayed + new))

    with arrivals(bus, new):
        interrupt_purge(bus, tmp_path, fault)
        run(*PURGE, bridge.config_path, *NOT_KEPT)
    poll(lambda: len({request.body for request in api.requests.items()}) == len(replayed + new), 'a request for each event')
    assert bridge.drain() == 0
    errors = run(*PURGE, bridge.config_path, *NOT_KEPT)[1]

    assert f'skipped {len(replayed)} replayed messages' in errors
    left = [letter.properties['message_id'] for letter in bus.empty(ROUTE_DEAD)]
    assert sorted(left) == sorted(replayed + [name for name in new if name.startswith(KEPT)])


@pytest.mark.long
def test_the_hint_of_a_purge_selects_the_spared_events(bus, api, start_bridge):
    replayed = publish_foreign_dead_letters(bus, 1)
    replay_queue(bus)
    bridge = start_bridge(bridge_config(bus.url(), queue_route(api.url, match=[f'routing_key eq {KEPT}']))).ready()
    wait_for_dead_letters(bus, len(replayed))
    config, (first, *others) = bridge.config_path, [name for name in replayed if name.startswith(UNWANTED)]

    purged, errors = run(*PURGE, config, *NOT_KEPT)
    assert purged == []
    assert 'skipped 6 replayed messages' in errors and 'with --key or by their body, and omit each ne' in errors
    listed = run_program('bridge', *LIST, config, *NOT_KEPT).stdout
    assert all(f'key={name}:' in listed for name in replayed)

    assert 'skipped 1 replayed message,' in run(*PURGE, config, *NOT_KEPT, '--key', first)[1]
    for filters, count in (['--key', first], 1), (['--match', f'json:/kind ne {KEPT}'], len(others)):
        done = run_program('bridge', *PURGE, config, *filters)
        assert done.stderr == '' and f'\n{count} dead letters purged' in done.stdout
    assert sorted(letter.properties['message_id'] for letter in bus.empty(ROUTE_DEAD)) == sorted(name for name in replayed if name.startswith(KEPT))


@pytest.mark.parametrize('condition', [f'routing_key ne {KEPT}', 'exchange ne shop', 'exchange exists false'])
def test_a_purge_spares_a_replayed_event_that_its_consumer_has_dead_lettered_again(bus, condition):
    exchange, key = ('', DEAD) if 'exists' in condition else ('errors', 'failed')
    bus.publish(b'{}', exchange='errors', key=KEPT, properties={'message_id': 'replayed'})
    replay_queue(bus)
    failed, = bus.take(QUEUE, 1)
    bus.publish(failed.body, exchange=exchange, key=key, properties={'message_id': 'replayed'}, **failed.headers)
    bus.publish(b'{}', exchange=exchange, key=key, properties={'message_id': 'never replayed'})

    purged, errors = run(*PURGE, '--queue', DEAD, '--url', bus.url(), '--match', condition)
    assert purged == ['never replayed'] and 'skipped 1 replayed message,' in errors


OF_WORKER = {'x-celadon-reason': 'rejected', 'x-celadon-origin-worker': QUEUE, 'x-celadon-origin-exchange': 'shop',
             'x-celadon-origin-routing-key': UNWANTED}


def test_eq_selects_the_replayed_dead_letters_of_a_worker(bus):
    bus.publish(b'{}', exchange='', key=DEAD, properties={'message_id': 'cart'}, **OF_WORKER, **{'x-celadon-replays': 1})
    source = '--queue', DEAD, '--url', bus.url()
    assert run(*PURGE, *source, *NOT_KEPT)[0] == []
    assert run(*PURGE, *source, '--match', f'routing_key eq {UNWANTED}') == (['cart'], '')


@pytest.mark.long
def test_a_purge_of_an_export_file_spares_replayed_events_too(bus, tmp_path):
    bus.bind_queue(ROUTE_DEAD, 'shop', [], durable=True)
    for replays in 0, 1:
        bus.publish(b'{}', exchange='', key=ROUTE_DEAD, properties={'message_id': f'{replays} replays'}, **OF_ROUTE, **{'x-celadon-replays': replays})
    config, export = write_config(tmp_path, bus, queue_route('http://127.0.0.1:1/')), tmp_path / 'export.jsonl'
    export.write_text(run_program('bridge', 'dead-letters', 'export', config).stdout)
    purged, errors = run(*PURGE, config, '--file', export, *NOT_KEPT)
    assert purged == ['0 replays'] and errors.count('skipped 1 replayed message,') == 1


# --- What the commands print about other programs' dead letters, and about retries ---


@pytest.mark.long
@pytest.mark.parametrize('queue, headers, warns', [(DEAD, {}, True), (DEAD, deaths((QUEUE, 'shop', KEPT)), True), (RETRY, {}, True),
                                                   (DEAD, OF_WORKER, False), (DEAD, OF_ROUTE, False)],
                         ids=['republished', 'of RabbitMQ', 'foreign retry', 'of a worker', 'of a route'])
def test_a_replay_of_foreign_dead_letters_says_that_it_cannot_see_those_of_a_route(bus, queue, headers, warns):
    bus.bind_queue(queue, 'errors', [], durable=True)
    bus.publish(b'{}', exchange='', key=queue, **headers)
    assert run('replay', '--queue', queue, '--url', bus.url(), '--dry-run')[1] == ''
    assert (f'only events that return to queue {queue} count as dead-lettered again' in replay_queue(bus, queue=queue)) == warns


def test_the_text_of_a_retry_has_its_error_and_no_reason(bus):
    bus.bind_queue(RETRY, 'errors', [], durable=True)
    bus.publish(b'{}', exchange='', key=RETRY, **{'x-celadon-retry-attempt': 2, 'x-celadon-error': 'the database is down'})
    bus.publish(b'{}', exchange='', key=RETRY)
    command = 'bridge', *LIST, '--queue', RETRY, '--url', bus.url()

    retry, foreign = run_program(*command).stdout.splitlines()
    assert 'reason=' not in retry and retry.endswith(': the database is down')
    assert 'reason=unknown' in foreign
    assert [json.loads(line)['reason'] for line in run_program(*command, '--json').stdout.splitlines()] == ['unknown'] * 2
