# SPDX-License-Identifier: Apache-2.0
"""Python workers with default options drain backlogs of quick events on three nodes of the newest RabbitMQ. So each fault meets an open
window, and claims or lanes. `make soak-worker` runs this test."""

import collections
import contextlib
import json
import os
import sys

import amqp
import pytest

from parts import PATIENCE_S, poll, releases
from parts.cluster import Cluster
from parts.example import Example, wait_for_consumers
from parts.python_service import driver_environment
from parts.worker_site import BACKOFF_S_MAX, DEAD, QUEUE, RETRY

BACKLOG = 4000  # for each fault
PREFETCH_MAX = 256 + 4 + 4  # of the window, the queue and the retry queue
COMMANDS = {'coroutines': ['jobs:handle_in_loop'], 'threads': ['jobs:handle'], 'children': ['jobs:handle', '--processes']}
JOBS = '''
import os, time
import celadon.aio
from celadon import _core

LEDGER = os.open('ledger', os.O_WRONLY | os.O_APPEND)

def note_shortcuts(function):
    def call(*arguments):
        if result := function(*arguments):
            os.write(LEDGER, b'shortcut\\n')
        return result
    return call

_core.claim, _core.take_successes = note_shortcuts(_core.claim), note_shortcuts(_core.take_successes)

def handle(event):
    if event.payload % 500 == 499:
        raise celadon.aio.Reject('hopeless')
    if event.payload % 500 == 249 and event.attempt == 1:
        raise OSError('planned failure')
    time.sleep(0.0002)
    os.write(LEDGER, b'%d\\n' % event.payload)

async def handle_in_loop(event):
    handle(event)
'''


@pytest.fixture(scope='module')
def cluster():
    with Cluster(version=releases.NEWEST, frugal=True) as nodes:
        yield nodes


class Site(contextlib.ExitStack):
    """One kind of handler, with its own virtual host. An event is its number."""

    def __init__(self, bus, folder, command):
        super().__init__()
        self.bus, self._folder, self._command = bus, folder, command
        self._backlog = range(0)
        folder.mkdir()
        (folder / 'jobs.py').write_text(JOBS)
        with bus.channel() as channel:
            channel.queue_declare(QUEUE, durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'})

    def _read_ledger(self):
        return collections.Counter((self._folder / 'ledger').read_text().split('\n')[:-1])

    def _count_handled(self):
        return {int(line): count for line, count in self._read_ledger().items() if line != 'shortcut'}

    def _count_consumers(self):
        with self.bus.channel() as channel:
            return channel.queue_declare(QUEUE, passive=True).consumer_count

    def fill(self):
        self._backlog = range(self._backlog.stop, self._backlog.stop + BACKLOG)
        (self._folder / 'ledger').write_text('')
        with self.bus.channel() as channel:
            for number in self._backlog:
                channel.basic_publish(amqp.Message(str(number), delivery_mode=2), routing_key=QUEUE)
            poll(lambda: channel.queue_declare(QUEUE, passive=True).message_count == BACKLOG, 'the backlog')

    def start(self):
        self.worker = self.enter_context(Example(sys.executable, '-m', 'celadon', 'worker', *self._command, '--url', self.bus.url(), '--queue', QUEUE,
                                                 cwd=self._folder, env=driver_environment()))

    def await_full_speed(self):
        """Each step of the window is a further consumer."""
        poll(lambda: len(self._count_handled()) > BACKLOG / 10 and self._count_consumers() > 1, 'an open window')
        assert len(self._count_handled()) < BACKLOG * 0.9, 'the fault would miss the backlog'

    def finish(self):
        """Returns the number of repeated events."""
        rejected = {number for number in self._backlog if number % 500 == 499}
        good, dead = set(self._backlog) - rejected, set()

        def take(queue):
            return [json.loads(message.body) for message in self.bus.empty(queue)]

        poll(lambda: self._count_handled().keys() >= good, 'all good events', 2 * PATIENCE_S + BACKOFF_S_MAX)
        poll(lambda: dead.update(take(DEAD)) or dead >= rejected, 'all dead letters')
        assert self.worker.stop() == 0
        wait_for_consumers(self.bus, QUEUE, 0)
        left, handled = take(QUEUE) + take(RETRY), self._count_handled()
        assert handled.keys() == good and dead.union(take(DEAD)) == rejected
        assert self._read_ledger()['shortcut'], 'no event was claimed, or took a lane'
        return sum(handled.values()) - len(good) + len(left)


def stop(cluster, site):
    assert site.worker.stop() == 0
    site.start()


def kill(cluster, site):
    site.worker.kill()
    site.start()


def cut_connections(cluster, site):
    site.bus.close_connections()


def raise_alarm(cluster, site):
    with cluster.nodes[0].memory_alarm():
        site.worker.log.first(lambda line: 'TRANSPORT-BLOCKED' in line)


def kill_leader(cluster, site):
    site.bus.leader(QUEUE).kill()
    cluster.mend()


def isolate_leader(cluster, site):
    leader = site.bus.leader(QUEUE)
    with cluster.partitioned(leader):
        majority = next(node for node in cluster.nodes if node is not leader)
        poll(lambda: leader.name not in majority.evaluate(
            f'element(3, ra:members({{element(1, amqqueue:get_pid(element(2, rabbit_amqqueue:lookup('
            f'rabbit_misc:r(<<"{site.bus.name}">>, queue, <<"{QUEUE}">>))))), node()}}, 1000))'), 'a new leader')


# The most repeats. A change of the leader can also lose the acknowledgements of a whole window, on each of its connections.
FAULTS = {stop: 0, kill: PREFETCH_MAX, cut_connections: PREFETCH_MAX, raise_alarm: 0, kill_leader: 3 * PREFETCH_MAX, isolate_leader: 3 * PREFETCH_MAX}


@pytest.mark.skipif(not os.environ.get('CELADON_SOAK'), reason='make soak-worker runs this test')
@pytest.mark.parametrize('kind', COMMANDS)
def test_no_fault_loses_an_event_of_a_backlog_and_a_stop_repeats_none(cluster, tmp_path, note, kind):
    repeats = {}
    with Site(cluster.vhost(), tmp_path / kind, COMMANDS[kind]) as site:
        for fault, repeats_max in FAULTS.items():
            site.fill()
            site.start()
            site.await_full_speed()
            fault(cluster, site)
            repeats[fault.__name__] = site.finish()
            assert repeats[fault.__name__] <= repeats_max, repeats
    note(f'repeats: {repeats}')
