# SPDX-License-Identifier: Apache-2.0
"""Three bridges and three workers run one schedule each, and a ledger at the API accounts for every slot.

`make soak-schedules` also runs the tests with the mark `soak`."""

import collections
import contextlib
import datetime
import json
import os
import signal
import threading
import time
import urllib.request

import pytest

from parts import PATIENCE_S, FileBus, bridge_config, poll, process, program, releases
from parts.cluster import Cluster
from parts.worker_command import Application, WorkerProcess

REPLICAS = 3
RUN_S = 0.3
RECOVERY_S = 180 + PATIENCE_S  # RabbitMQ holds the messages of a lost node's consumers for a minute
JOB = '''
    import json, os, urllib.request

    def run(event):
        request = urllib.request.Request(os.environ['API'], json.dumps(event.payload).encode(), {'Idempotency-Key': event.message_id})
        urllib.request.urlopen(request).close()
'''

pytestmark = pytest.mark.long
soak = pytest.mark.skipif(not os.environ.get('CELADON_SOAK'), reason='`make soak-schedules` runs this test')
Run = collections.namedtuple('Run', 'first_slot slot key begun')


def seconds(text):
    return int(datetime.datetime.fromisoformat(text.replace('Z', '+00:00')).timestamp())


class SlotLedger:
    """The runs of one schedule, which begins with `every 1s`."""

    def __init__(self):
        self.runs = []
        self.overlaps = 0
        self.is_due = lambda slot: True
        self._running = threading.Lock()

    def record(self, request):
        body = json.loads(request.body)
        self.runs.append(Run(seconds(body['first_slot']), seconds(body['slot']), request.key, time.time()))
        if self._running.locked():
            self.overlaps += 1
        with self._running:
            time.sleep(RUN_S)
        return 204

    def has_reached(self, slot):
        return any(run.slot >= slot for run in self.runs)

    def count(self, end):
        """Of the slots from the first run to `end`."""
        runs = list(self.runs)
        due = set(filter(self.is_due, range(min(run.first_slot for run in runs), end + 1)))
        own = {run.slot for run in runs}
        covered = {slot for run in runs for slot in range(run.first_slot, run.slot + 1)}
        assert len({(run.slot, run.key) for run in runs}) == len({run.key for run in runs}) == len(own), 'each slot has one key'
        return {'due': len(due), 'own run': len(due & own), 'merged': len(due & covered - own), 'missed': len(due - covered),
                'early': sum(run.begun < run.slot for run in runs), 'repeated': len(runs) - len(own), 'overlapped': self.overlaps}


class Replicas:
    """`spawn(expression, address)` starts a process that serves its metrics at the address."""

    def __init__(self, stack, spawn, ready_id):
        self._stack, self._spawn, self._ready_id = stack, spawn, ready_id
        self._addresses = {}
        self.ledger = SlotLedger()

    def processes(self):
        return list(self._addresses)

    def add(self, expression='every 1s'):
        address = f'127.0.0.1:{process.free_port()}'
        replica = self._stack.enter_context(self._spawn(expression, address))
        replica.wait_for(self._ready_id)
        self._addresses[replica] = address

    def remove(self, replica):
        del self._addresses[replica]
        return replica

    def _is_active(self, replica):
        with urllib.request.urlopen(f'http://{self._addresses[replica]}/metrics', timeout=PATIENCE_S) as response:
            return any(b'_schedule_active{' in line and line.endswith(b' 1\n') for line in response)

    def leader(self):
        """The only active replica, as soon as there is exactly one."""
        active = []

        def has_one():
            active[:] = filter(self._is_active, self.processes())
            return len(active) == 1

        poll(has_one, 'one active replica', RECOVERY_S)
        return active[0]

    def await_run(self):
        """Returns while a run is in progress."""
        known = len(self.ledger.runs)
        poll(lambda: len(self.ledger.runs) > known, 'a run', RECOVERY_S)


class Site(contextlib.ExitStack):
    def __init__(self, url, api, folder):
        super().__init__()
        application = Application(folder, url, jobs=JOB)

        def spawn_bridge(expression, address):
            path = folder / f'{address}.yaml'
            route = {'name': 'tick', 'from': {'schedule': expression}, 'to': {'url': f'{api.url}/bridge'}}
            path.write_text(bridge_config(url, route, admin={'listen': address}))
            return WorkerProcess(program(), 'bridge', path)

        def spawn_worker(expression, address):
            return application.spawn('jobs:run', '--queue', 'tick', '--schedule', expression, '--http', address, API=f'{api.url}/worker')

        self.kinds = {'bridge': Replicas(self, spawn_bridge, 'BRIDGE-READY'), 'worker': Replicas(self, spawn_worker, 'WORKER-READY')}
        api.respond = lambda request: self.kinds[request.path.strip('/')].ledger.record(request)

    def __iter__(self):
        return iter(self.kinds.values())

    def start(self):
        for _ in range(REPLICAS):
            for replicas in self:
                replicas.add()
        self.catch_up()

    def catch_up(self):
        """Wait until each schedule has run a slot that is still in the future. Returns that slot."""
        slot = int(time.time()) + 1
        poll(lambda: all(replicas.ledger.has_reached(slot) for replicas in self), 'the next slot of both schedules', RECOVERY_S)
        return slot

    def balance(self, note):
        """The counts of both ledgers, in which no slot may be missed or early. A redelivered event may follow a later slot."""
        end = self.catch_up()
        try:
            poll(lambda: not any(replicas.ledger.count(end)['missed'] for replicas in self), 'the missed slots')
        finally:
            counts = {kind: replicas.ledger.count(end) for kind, replicas in self.kinds.items()}
            note(str(counts))
        assert [count['early'] for count in counts.values()] == [0, 0]
        return counts.values()

    def kill_leaders(self, rng):
        """Just after a slot's publication, or during its run."""
        for replicas in self:
            leader = replicas.leader()
            time.sleep(1 - time.time() % 1 + rng.choice((0.002, 0.01, RUN_S / 2)))
            replicas.remove(leader).kill()
            replicas.add()


@contextlib.contextmanager
def running_site(url, api, folder):
    with Site(url, api, folder) as site:
        site.start()
        yield site


@pytest.mark.parametrize('bus', ['rabbit', pytest.param('file', marks=soak)], indirect=True)
def test_a_rolling_deploy_with_another_expression_repeats_and_overlaps_no_run(bus, api, tmp_path, note):
    with running_site(bus.url(), api, tmp_path) as site:
        begun = int(time.time()) - 1
        for replicas in site:
            replicas.ledger.is_due = lambda slot: slot < begun or slot % 2 == 0
            for old in replicas.processes():
                replicas.add('every 2s')
                replicas.await_run()
                assert replicas.remove(old).stop() == 0
        deployed = site.catch_up()
        for count in site.balance(note):
            assert (count['repeated'], count['overlapped']) == (0, 0)
        for replicas in site:
            assert {run.slot % 2 for run in replicas.ledger.runs if run.slot > deployed} == {0}


def test_kills_a_freeze_and_a_kill_of_the_broker_miss_no_slot(restartable_broker, bus, api, tmp_path, note, rng):
    with running_site(bus.url(heartbeat_timeout_threshold=2), api, tmp_path) as site:
        for _ in range(8 if os.environ.get('CELADON_SOAK') else 1):
            site.kill_leaders(rng)

        frozen = [replicas.leader() for replicas in site]
        for replica in frozen:
            replica.send_signal(signal.SIGSTOP)
        site.catch_up()
        for replica in frozen:
            replica.send_signal(signal.SIGCONT)
        site.catch_up()

        restartable_broker.kill()
        restartable_broker.start()
        site.balance(note)
        for replicas in site:
            replicas.leader()


@soak
def test_kills_on_the_embedded_broker_miss_no_slot(api, tmp_path, note, rng):
    with running_site(FileBus(tmp_path / 'bus.db').url(), api, tmp_path) as site:
        for _ in range(8):
            site.kill_leaders(rng)
        site.balance(note)


def leading_node(cluster, bus, queue):
    """The node of the queue's active consumer."""
    name, = cluster.first_running().evaluate_json(
        f'[node(proplists:get_value(channel_pid, C)) || C <- rabbit_amqqueue:consumers_all(<<"{bus.name}">>), '
        f'element(4, proplists:get_value(queue_name, C)) == <<"{queue}">>, proplists:get_value(active, C)]')
    return next(node for node in cluster.nodes if node.name == name)


@contextlib.contextmanager
def killed(cluster, node):
    node.kill()
    yield
    cluster.mend()


@soak
def test_the_loss_of_a_node_and_a_partition_miss_no_slot(api, tmp_path, note):
    with Cluster(version=releases.NEWEST, frugal=True) as cluster:
        bus = cluster.vhost()
        bus.set_policy('failover', '.*', {'consumer-disconnected-timeout': 5000})
        with running_site(bus.url(), api, tmp_path) as site:
            for fault in killed, Cluster.partitioned:
                for queue in 'celadon.schedule.tick.clock', 'tick.clock':
                    with fault(cluster, leading_node(cluster, bus, queue)):
                        begun = time.monotonic()
                        site.catch_up()
                        note(f'{fault.__name__} at the leader of {queue}: both schedules run after {time.monotonic() - begun:.0f} s')
                    site.catch_up()
            site.balance(note)
            for replicas in site:
                replicas.leader()
