# SPDX-License-Identifier: Apache-2.0
"""A replay keeps the order across each bound of a scan, or says that the order may have changed. CELADON_SOAK=1 adds the real bounds."""

import json
import os
import pathlib
import signal
import subprocess
import time

import pytest

from parts import PATIENCE_S, poll, process, program, run_program
from parts.proxy import AmqpProxy, cut_before, hold
from parts.recovery_model import ORDER_WARNING
from parts.recovery_queue import BYTES_MAX, PREFETCH_MAX, RecoveryQueue, slow_disk, small_program

pytestmark = pytest.mark.brokers
at_full_size = pytest.mark.skipif(not os.environ.get('CELADON_SOAK'), reason='`make soak-recovery` runs this test')


def start(url, *words, executable=None, **environment):
    return process.spawn([executable or small_program(), 'bridge', *map(str, words), '--queue', 'orders.dead', '--url', url, '--json'],
                         stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=os.environ | environment)


def finish(running, status=0, seconds=2 * PATIENCE_S):
    """Returns the last line of the output, and the errors."""
    output, errors = running.communicate(timeout=seconds)
    assert running.returncode == status, errors
    return output and json.loads(output.splitlines()[-1]), errors


def assert_replayed_in_order(queue, count):
    assert queue.take(queue.source, queue.count(queue.source)) == queue.ids[:count]
    del queue.ids[:count]
    queue.wait_until_ready()
    assert queue.take(queue.name, len(queue.ids)) == queue.ids


@pytest.mark.long
@pytest.mark.sanitized
def test_bodies_beyond_the_memory_bound_wait_in_a_private_unlinked_file(bus, tmp_path):
    with RecoveryQueue(bus, 'orders', 'requeued', mean_bytes=BYTES_MAX) as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(40)
        deliveries = proxy.at('broker', 'basic.deliver', hold, times=1000)
        deliveries.release()
        first_event = proxy.at('client', 'basic.publish', hold, containing=b'orders')
        running = start(bus.url(port=proxy.port), 'replay', '--rate', 10000, '--limit', 30, TMPDIR=str(tmp_path))
        first_event.happened.wait_for(1)

        def find_files():
            paths = pathlib.Path(f'/proc/{running.pid}/fd').iterdir()
            return [path for path in paths if os.path.realpath(path).startswith(str(tmp_path)) and path.stat().st_size > 0]

        poll(find_files, 'the temporary file')
        assert [path.stat().st_mode & 0o777 for path in find_files()] == [0o600] and not list(tmp_path.iterdir())
        first_event.release()
        assert finish(running)[1] == '' and len(deliveries.happened) == 40
        assert_replayed_in_order(queue, 30)


@pytest.mark.long
@pytest.mark.parametrize('kind', ['requeued', 'classic'])
def test_without_a_temporary_file_a_replay_stops_in_order_and_a_rerun_continues(bus, kind):
    with RecoveryQueue(bus, 'orders', kind, mean_bytes=BYTES_MAX // 4) as queue:
        queue.publish(3 * PREFETCH_MAX)
        queue.requeue(1)
        totals, errors = finish(start(bus.url(), 'replay', '--rate', 5, TMPDIR='/missing'), status=1)
        assert totals['end'] == 'no_space' and totals['replayed'] > 0
        assert '/missing: No such file' in errors and 'TMPDIR' in errors and ORDER_WARNING not in errors
        poll(lambda: queue.count(queue.name) == len(queue.ids) - totals['replayed'], 'the requeue')
        finish(start(bus.url(), 'replay', '--rate', 10000))
        assert_replayed_in_order(queue, len(queue.ids))


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason='only root can make mounts')
def test_a_temporary_file_in_memory_needs_tmpdir(bus, tmp_path):
    with_tmpfs = tmp_path / 'celadon'
    with_tmpfs.write_text(f'#!/usr/bin/env -S unshare --mount sh\nmount -t tmpfs tmpfs /var/tmp && exec "{small_program()}" "$@"\n')
    with_tmpfs.chmod(0o755)
    with RecoveryQueue(bus, 'orders', 'requeued', mean_bytes=BYTES_MAX) as queue:
        queue.publish(20)
        totals, errors = finish(start(bus.url(), 'replay', '--rate', 5, executable=with_tmpfs, TMPDIR=''), status=1)
        assert totals['end'] == 'no_space' and 'tmpfs' in errors
        poll(lambda: queue.count(queue.name) == len(queue.ids) - totals['replayed'], 'the requeue')
        finish(start(bus.url(), 'replay', '--rate', 5, executable=with_tmpfs, TMPDIR='/var/tmp'))
        assert_replayed_in_order(queue, len(queue.ids))


@pytest.mark.long
def test_a_replay_of_several_passes_keeps_the_order(bus):
    with RecoveryQueue(bus, 'orders', 'requeued') as queue:
        queue.publish(6 * PREFETCH_MAX)
        queue.requeue(1)
        assert finish(start(bus.url(), 'replay', '--rate', 20, '--limit', 130, SCAN_PASS_MS='5000'))[1] == ''
        assert_replayed_in_order(queue, 130)


@pytest.mark.long
def test_on_a_slow_broker_a_new_dead_letter_stays_behind_the_others(bus):
    with RecoveryQueue(bus, 'orders', 'requeued') as queue:
        queue.publish(3)
        with slow_disk(bus.broker):
            for _ in range(3):
                running = start(bus.url(), 'dead-letters', 'summary')
                while running.poll() is None:
                    queue.publish(1)
                assert finish(running)[1] == ''
        assert_replayed_in_order(queue, 0)


@pytest.mark.long
def test_a_file_is_replayed_in_order_on_a_busy_host(bus, tmp_path):
    config, export = tmp_path / 'bridge.yaml', tmp_path / 'export.jsonl'
    route = {'name': 'model', 'from': {'queue': 'orders'}, 'to': {'url': 'http://127.0.0.1:1/'}, 'dead_letter': {'queue': 'orders.dead'}}
    config.write_text(json.dumps({'transport': bus.url(), 'routes': [route]}))
    with RecoveryQueue(bus, 'orders', 'classic') as queue:
        queue.publish(3000)
        export.write_text(run_program('bridge', 'dead-letters', 'export', config).stdout)
        running = process.spawn([program(), 'bridge', 'replay', config, '--file', export, '--rate', '2000'])
        while not process.wait_end(running, 0.01):
            os.kill(running.pid, signal.SIGSTOP)
            time.sleep(0.02)
            os.kill(running.pid, signal.SIGCONT)
        assert running.wait() == 0 and queue.take('orders', 3000) == queue.ids


@pytest.mark.parametrize('kind, fault', [('requeued', hold), ('requeued', cut_before), ('classic', hold), ('republished', cut_before)])
def test_an_interrupted_command_says_that_a_quorum_queue_may_be_rotated(bus, kind, fault):
    with RecoveryQueue(bus, 'orders', kind) as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(6 * PREFETCH_MAX)
        queue.requeue(1)
        rule = proxy.at('client', 'basic.publish header', fault, containing=b'\x02e3')
        running = start(bus.url(port=proxy.port), 'replay', '--rate', 20)
        rule.happened.wait_for(1)
        if fault is hold:
            running.send_signal(signal.SIGINT)
        rule.release()
        errors = running.communicate(timeout=2 * PATIENCE_S)[1]
        assert (f'later messages {ORDER_WARNING}' in errors) == (kind != 'classic'), errors


def test_a_connection_that_is_lost_during_the_reset_of_the_counts_is_reported(bus):
    with RecoveryQueue(bus, 'orders', 'requeued') as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(5)
        queue.requeue(8)
        proxy.at('client', 'basic.publish header', cut_before, containing=b'\x02e3')
        errors = finish(start(bus.url(port=proxy.port), 'dead-letters', 'list'))[1]
        assert 'may be duplicated' in errors and ORDER_WARNING in errors


def test_arrivals_with_a_priority_do_not_hide_an_older_dead_letter(newest_bus):
    with RecoveryQueue(newest_bus, 'orders', 'republished', priorities=[1]) as queue, AmqpProxy(newest_bus.broker.port) as proxy:
        queue.publish(1)
        queue.priorities = [9]
        queue.publish(1)
        first_copy = proxy.at('client', 'basic.publish', hold, containing=b'orders.dead')
        running = start(newest_bus.url(port=proxy.port), 'dead-letters', 'show', '--key', 'e0')
        first_copy.happened.wait_for(1)
        queue.publish(3)
        first_copy.release()
        letter, errors = finish(running)
        assert letter['idempotency_key'] == 'e0' and 'incomplete' not in errors


@pytest.mark.long
def test_a_replay_says_that_events_have_overtaken_a_refused_event(bus):
    with RecoveryQueue(bus, 'orders', 'classic') as queue, AmqpProxy(bus.broker.port) as proxy:
        queue.publish(2)
        with bus.channel() as channel:
            channel.queue_delete('orders')
            channel.queue_declare('orders', durable=True, auto_delete=False, arguments={'x-max-length': 1, 'x-overflow': 'reject-publish'})
        bus.publish(b'{}', exchange='', key='orders')
        second_event = proxy.at('client', 'basic.publish header', hold, containing=b'\x02e1')
        running = start(bus.url(port=proxy.port), 'replay')
        assert json.loads(running.stderr.readline().partition(': ')[2])['idempotency_key'] == 'e0'
        bus.empty('orders')
        second_event.release()
        assert ORDER_WARNING in finish(running, status=1)[1]
        assert (queue.take('orders', 1), queue.take(queue.name, 1)) == (['e1'], ['e0'])


@pytest.mark.long
def test_a_replay_and_its_dry_run_leave_and_count_the_skipped_events(bus):
    with RecoveryQueue(bus, 'orders', 'classic') as queue:
        bus.publish(b'{}', b'{}', exchange='', key=queue.name, **{'x-celadon-reason': 'skipped'})
        queue.publish(1)
        for flags, replayed in [(['--dry-run'], 1), (['--dry-run', '--reason', 'http_status'], 1),
                                (['--dry-run', '--reason', 'skipped'], 2), (['--limit', 3], 1)]:
            poll(lambda: queue.count(queue.name) == 3, 'the dead letters')
            totals, errors = finish(start(bus.url(), 'replay', *flags))
            assert totals['replayed'] == replayed and (errors == '' if '--reason' in flags else 'has skipped 2 of' in errors)
        assert queue.count(queue.name) == 2


@at_full_size
def test_a_replay_of_640_mib_gets_each_dead_letter_once_and_needs_less_than_100_mib(bus, note):
    with RecoveryQueue(bus, 'orders', 'requeued', mean_bytes=2**18) as queue, AmqpProxy(bus.broker.port) as proxy:
        while sum(len(letter.body) for letter in queue.letters.values()) < 640 * 2**20:
            queue.publish(20)
        deliveries = proxy.at('broker', 'basic.deliver', hold, times=10**6)
        deliveries.release()
        running, peak = start(bus.url(port=proxy.port), 'replay', '--rate', 100, executable=program()), 0
        while not process.wait_end(running, 0.1):
            peak = process.rss_bytes(running.pid, at_most=True) or peak
        note(f'{peak / 2**20:.0f} MiB')
        assert finish(running)[1] == '' and len(deliveries.happened) == len(queue.ids) and 0 < peak < 100 * 2**20
        assert_replayed_in_order(queue, len(queue.ids))


@at_full_size
def test_a_replay_of_30_minutes_keeps_the_order(bus):
    with RecoveryQueue(bus, 'orders', 'requeued') as queue:
        for _ in range(36):
            queue.publish(1000)
        finish(start(bus.url(), 'dead-letters', 'summary', executable=program()))
        assert finish(start(bus.url(), 'replay', executable=program()), seconds=3600)[1] == ''
        assert_replayed_in_order(queue, len(queue.ids))
