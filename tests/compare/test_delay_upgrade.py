# SPDX-License-Identifier: Apache-2.0
"""An upgrade from 0.15, which has no delayed messages, and a downgrade while messages wait in the broker."""

import contextlib
import os
import subprocess
import sys
import time

import pytest

from consumers import Program
from parts import PATIENCE_S, FileBus, poll
from test_rolling_upgrade import broker, build, close_with_log, reports, run_command  # noqa: F401 (a fixture)

pytestmark = pytest.mark.skipif(os.environ.get('CELADON_RELEASES') != 'all', reason='`make test-upgrades` runs this test')

OLD, EVENTS, DELAY_S = '0.15', 20, 8
JOBS = '''
import os, sys, time, celadon

def handle(event):
    name, is_repaired = event.message_id, os.path.exists('repaired')
    sys.stderr.write(f'begin {name} {event.attempt} {time.time() >= event.payload}\\n')
    if name.startswith('rejected') and not is_repaired:
        raise celadon.Reject('not yet')
    if name.startswith('failing') and not is_repaired:
        raise OSError
    sys.stderr.write(f'done {name} {event.attempt}\\n')
'''


@pytest.mark.parametrize('store', ['rabbit', 'file'])
def test_workers_of_both_releases_share_a_queue_and_a_downgrade_loses_no_waiting_message(broker, tmp_path, store):  # noqa: F811
    def start(version, *flags):
        command = ['env', '-C', tmp_path, build(version).celadon, 'worker', 'jobs:handle', '--queue', 'orders', '--quorum', '--url', bus.url(), *flags]
        workers.append(Program(command, {**build(version).environment, 'PATH': '/usr/bin'}, {}))
        stack.callback(close_with_log, workers[-1])
        workers[-1].log.first(lambda line: 'WORKER-READY' in line, what='the start')
        return workers[-1]

    def stop(worker):
        worker.process.terminate()
        assert worker.process.wait(PATIENCE_S) == 0

    def publish(version, kind, delay=None):
        batch = [f'{kind}.{number}' for number in range(len(names), len(names) + EVENTS)]
        options = f', delay={delay}' if delay else ''
        program = f'import celadon\nfor name in {batch}: celadon.publish({bus.url()!r}, "orders", {time.time() + (delay or 0)}, message_id=name{options})'
        subprocess.run([sys.executable, '-c', program], env=build(version).environment, check=True)
        names.extend(batch)
        return set(batch)

    def wait_for(word, wanted):
        poll(lambda: wanted <= {name for name, *_ in reports(word, *workers)}, f'"{word}" of {len(wanted)} events', PATIENCE_S + DELAY_S + 30)

    (tmp_path / 'jobs.py').write_text(JOBS)
    bus = FileBus(tmp_path / 'bus.db', build(OLD).celadon) if store == 'file' else broker.vhost()
    workers, names = [], []
    with contextlib.ExitStack() as stack:
        old = start(OLD)
        wait_for('begin', publish(OLD, 'failing'))
        new = start('this', '--backoff', f'{DELAY_S}s')
        wait_for('done', publish('this', 'good', 1) | publish(OLD, 'good'))
        stop(old)

        wait_for('begin', delayed := publish('this', 'failing'))
        rejected = publish('this', 'rejected', DELAY_S)
        publish('this', 'good', DELAY_S + 1)
        stop(new)

        position = len(workers)
        old = start(OLD)
        poll(lambda: delayed | rejected <= {name for name, *_ in reports('begin', old)}, 'the delayed events', PATIENCE_S + DELAY_S)
        poll(lambda: bus.queue('orders.dead').ready == EVENTS, 'the dead letters')
        (tmp_path / 'repaired').touch()
        run_command(OLD, 'replay', '--queue', 'orders.dead', '--url', bus.url())
        wait_for('done', set(names))
        stop(old)

    assert sorted(name for name, _ in reports('done', *workers)) == sorted(names)
    assert all(is_due == 'True' for *_, is_due in reports('begin', *workers))
    assert delayed <= {name for name, attempt, _ in reports('begin', *workers[position:]) if attempt == '1'}
