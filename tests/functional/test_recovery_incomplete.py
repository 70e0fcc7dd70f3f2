# SPDX-License-Identifier: Apache-2.0
"""A dead-letter command on a slow broker or beside arrivals is complete, or fails and says that its result is incomplete."""

import contextlib
import datetime
import json
import struct
import subprocess

import pytest

from parts import PATIENCE_S, poll, process, program
from parts.proxy import AmqpProxy, hold
from parts.recovery_queue import RecoveryQueue, small_program

pytestmark = pytest.mark.brokers

REPLAY = ['replay', '--rate', '10000']
OLD = {'x-celadon-reason': 'http_status', 'x-celadon-route': 'model', 'x-celadon-dead-at': '2020-01-01T00:00:00Z'}


def deliver_late(proxy, punctual, counts=None):
    """All but the first deliveries reach the command only when it has cancelled its consumer, or has since counted the queue `counts` times.
    The broker counts none of them as ready."""
    frames, deliveries, counted = [], [], []

    def delay(pair, frame, rule):
        if frame.name == 'basic.deliver':
            deliveries.append(frame)
        if len(deliveries) > punctual:
            frames.append(frame.raw)
        else:
            pair.send('broker', frame.raw)
        return True

    def release(pair, frame, rule):
        pair.send('broker', b''.join(frames) + frame.raw)
        for other in rules if frames else []:
            other.cancel()
        return True

    def count(pair, frame, rule):
        counted.extend([frame] if frames else [])
        if len(counted) == counts:
            return release(pair, frame, rule)
        pair.send('broker', frame.raw)
        return True

    rules = [proxy.at('broker', 'basic.deliver' + part, delay, times=1000) for part in ('', ' header', ' body')]
    rules.append(proxy.at('broker', 'basic.cancel-ok', release, times=1000))
    if counts:
        rules.append(proxy.at('broker', 'queue.declare-ok', count, times=1000))


def count_too_few(proxy, most):
    """Until the command consumes, the broker reports `most` messages at most."""
    def lower(pair, frame, rule):
        (messages,) = struct.unpack('>I', frame.raw[-9:-5])
        pair.send('broker', frame.raw[:-9] + struct.pack('>I', min(messages, most)) + frame.raw[-5:])
        return True

    def end(pair, frame, rule):
        lowering.cancel()
        pair.send('broker', frame.raw)
        return True

    lowering = proxy.at('broker', 'queue.declare-ok', lower, times=1000)
    proxy.at('broker', 'basic.consume-ok', end)


def start(words, *source, executable=None):
    return process.spawn([executable or program(), 'bridge', *words, *source, '--json'], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def start_with_route(tmp_path, url, queue, words, **options):
    config = tmp_path / f'{queue.source}.yaml'
    route = {'name': 'model', 'from': {'queue': queue.source}, 'to': {'url': 'http://127.0.0.1:1/'}, 'dead_letter': {'queue': queue.name}}
    config.write_text(json.dumps({'transport': url, 'routes': [route]}))
    return start(words, config, **options)


def finish(running, is_complete):
    """Returns the lines of the output."""
    output, errors = running.communicate(timeout=2 * PATIENCE_S)
    assert (running.returncode, 'the result is incomplete' in errors) == ((0, False) if is_complete else (1, True)), errors
    return [json.loads(line) for line in output.splitlines()]


def assert_ledger(queue, replayed, purged=0):
    """The first dead letters were removed, and the others have stayed in order."""
    left = queue.ids[replayed + purged:]
    poll(lambda: (queue.count(queue.source), queue.count(queue.name)) == (replayed, len(left)), 'the replayed and the remaining messages')
    assert queue.take(queue.source, replayed) == queue.ids[:replayed]
    assert queue.take(queue.name, len(left)) == left


@pytest.mark.parametrize('kind, flags, end', [('requeued', [], 'incomplete'), ('classic', [], 'incomplete'), ('classic', ['--limit', '6'], 'limit')])
def test_a_replay_reports_late_dead_letters_that_it_had_not_counted(bus, tmp_path, kind, flags, end):
    with RecoveryQueue(bus, 'orders', kind) as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(10)
        count_too_few(proxy, 6)
        deliver_late(proxy, punctual=6)
        (totals,) = finish(start_with_route(tmp_path, bus.url(port=proxy.port), queue, REPLAY + flags), is_complete=end == 'limit')
        assert (totals['end'], totals['replayed']) == (end, 6)
        assert_ledger(queue, replayed=6)


@pytest.mark.long
def test_only_a_replay_that_requeues_cannot_use_late_deliveries(bus, tmp_path):
    """The commands run concurrently, because each waits for 10 s."""
    rows = [('requeued', REPLAY, {'end': 'incomplete', 'replayed': 6}),
            ('republished', REPLAY, {'end': 'done', 'replayed': 10}),
            ('requeued', [*REPLAY, '--dry-run'], {'end': 'done', 'replayed': 10}),
            ('requeued', ['dead-letters', 'purge', '--all', '--yes'], {'purged': 10}),
            ('requeued', ['dead-letters', 'list'], {'idempotency_key': 'e9'})]
    with contextlib.ExitStack() as stack:
        runs = []
        for number, (kind, words, _) in enumerate(rows):
            queue, proxy = stack.enter_context(RecoveryQueue(bus, f'orders{number}', kind)), stack.enter_context(AmqpProxy(bus.broker.port))
            queue.publish(10)
            deliver_late(proxy, punctual=6)
            runs.append((queue, start_with_route(tmp_path, bus.url(port=proxy.port), queue, words)))
        for (queue, running), (_, words, expected) in zip(runs, rows):
            last = finish(running, is_complete=expected.get('end') != 'incomplete')[-1]
            assert expected.items() <= last.items(), words
            assert_ledger(queue, 0 if '--dry-run' in words else last.get('replayed', 0), last.get('purged', 0))


@pytest.mark.long
@pytest.mark.parametrize('was_in_flight', [True, False])
def test_an_old_dead_letter_that_the_cancel_requeues_makes_a_listing_incomplete(bus, was_in_flight):
    """RabbitMQ requeues a message that is in flight at a cancel. A mere arrival can have an old date too, from a slow clock."""
    with RecoveryQueue(bus, 'orders', 'requeued') as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(3)
        cancel = proxy.at('broker', 'basic.cancel-ok', hold)
        running = start(['dead-letters', 'list'], '--queue', queue.name, '--url', bus.url(port=proxy.port))
        cancel.happened.wait_for(1)
        bus.publish(b'{}', exchange='', key=queue.name, properties={'message_id': 'late'}, **OLD)
        if was_in_flight:
            with bus.channel() as channel:
                poll(lambda: channel.basic_get(queue.name), 'the dead letter')
        poll(lambda: queue.count(queue.name) == 1, 'the ready dead letter')
        cancel.release()
        assert len(finish(running, is_complete=not was_in_flight)) == 3
        assert [message.properties['message_id'] for message in bus.empty(queue.name)] == [*queue.ids, 'late']


@pytest.mark.long
@pytest.mark.parametrize('kind, most', [('republished', 6), ('republished', 0), ('requeued', 6), ('requeued', 0)])
def test_a_count_that_is_too_low_does_not_end_a_routes_replay(bus, tmp_path, kind, most):
    with RecoveryQueue(bus, 'orders', kind) as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(10)
        count_too_few(proxy, most)
        finish(start_with_route(tmp_path, bus.url(port=proxy.port), queue, REPLAY), is_complete=True)
        assert_ledger(queue, replayed=10)


@pytest.mark.long
@pytest.mark.parametrize('kind, words', [('requeued', REPLAY), ('republished', ['dead-letters', 'purge', '--all', '--yes'])])
def test_a_command_fails_if_the_broker_has_reported_a_workers_queue_as_empty(bus, kind, words):
    with RecoveryQueue(bus, 'orders', kind, of_route=False) as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(5)
        count_too_few(proxy, 0)
        finish(start(words, '--queue', queue.name, '--url', bus.url(port=proxy.port)), is_complete=False)
        assert_ledger(queue, replayed=0)


# --- Arrivals with a priority

PURGE = ['dead-letters', 'purge', '--yes', '--match', 'routing_key eq old']


def dated(age_s):
    """In whole seconds, as from a worker."""
    return {'x-celadon-dead-at': f'{datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(seconds=age_s):%Y-%m-%dT%H:%M:%SZ}'}


def add_letters(bus, queue, key, count, priority, date):
    headers = {'x-celadon-reason': 'http_status', 'x-celadon-route': 'model', 'x-celadon-origin-routing-key': key, **date}
    bus.publish(*[key.encode()] * count, exchange='', key=queue.name, properties={'priority': priority}, **headers)


def take_bodies(bus, queue, count):
    poll(lambda: queue.count(queue.name) == count, f'{count} remaining dead letters')
    return [message.body for message in bus.empty(queue.name)]


@pytest.mark.long
@pytest.mark.parametrize('counts', [3, None], ids=['slow', 'stuck'])
def test_a_purge_that_requeues_looks_behind_arrivals_whose_date_is_too_early(bus, tmp_path, counts):
    """The broker pauses after the arrivals, of which only the last has a date after the start."""
    with RecoveryQueue(bus, 'orders', 'classic') as queue, AmqpProxy(bus.broker.port) as proxy:
        add_letters(bus, queue, 'old', 200, 1, dated(3600))
        # The pass starts after the probe of the queue's type, whose consumer has no priority.
        consume = proxy.at('client', 'basic.consume', hold, containing=b'x-priority')
        deliver_late(proxy, punctual=201, counts=counts)
        started = dated(0)
        running = start_with_route(tmp_path, bus.url(port=proxy.port), queue, PURGE, executable=small_program())
        consume.happened.wait_for(1)
        add_letters(bus, queue, 'new', 200, 9, started)
        add_letters(bus, queue, 'new', 1, 9, dated(-1))
        consume.release()
        purged = finish(running, is_complete=bool(counts))[-1]['purged']
        assert purged == 200 or not counts
        assert take_bodies(bus, queue, 401 - purged) == [b'new'] * 201 + [b'old'] * (200 - purged)


@pytest.mark.parametrize('priority, age_s, is_complete', [(9, 0, False), (9, 3600, True), (0, 0, True)], ids=['doubtful', 'old', 'no-priority'])
def test_a_purge_that_republishes_fails_if_an_arrival_may_have_hidden_a_dead_letter(bus, tmp_path, priority, age_s, is_complete):
    """The command cannot see the rest of the queue, so only the dates can prove that it has visited no arrival."""
    with RecoveryQueue(bus, 'orders', 'republished') as queue, AmqpProxy(bus.broker.port) as proxy:
        add_letters(bus, queue, 'kept', 1, priority, dated(age_s))
        add_letters(bus, queue, 'old', 2, priority, dated(age_s))
        first_copy = proxy.at('client', 'basic.publish', hold, containing=queue.name.encode())
        running = start_with_route(tmp_path, bus.url(port=proxy.port), queue, PURGE)
        first_copy.happened.wait_for(1)
        add_letters(bus, queue, 'new', 1, priority, dated(0))
        first_copy.release()
        assert finish(running, is_complete)[-1]['purged'] == 2
        assert sorted(take_bodies(bus, queue, 2)) == [b'kept', b'new']


@pytest.mark.parametrize('priority, left', [(9, [b'new', b'old']), (5, [b'new']), (1, [b'new'])], ids=['higher', 'equal', 'lower'])
def test_a_purge_of_a_named_queue_fails_if_an_undated_arrival_has_pushed_a_dead_letter_back(bus, priority, left):
    with RecoveryQueue(bus, 'orders', 'classic', of_route=False) as queue, AmqpProxy(bus.broker.port) as proxy:
        add_letters(bus, queue, 'old', 3, 5, {})
        consume = proxy.at('client', 'basic.consume', hold)
        running = start(PURGE, '--queue', queue.name, '--url', bus.url(port=proxy.port))
        consume.happened.wait_for(1)
        add_letters(bus, queue, 'new', 1, priority, {})
        consume.release()
        finish(running, is_complete=b'old' not in left)
        assert take_bodies(bus, queue, len(left)) == left
