# SPDX-License-Identifier: Apache-2.0
"""The faults of the soak test. Each actor runs in its own thread, and does one of its `STEPS` after the other, in a random order."""

import collections
import json
import pathlib
import subprocess
import time

from parts import Bridge, poll, process, program, released_program

RECOVERY_S = 600  # RabbitMQ repeats a dead-lettering that got no publisher confirm only after 3 minutes
GROW_S = 30  # for a new replica to become a voter


class Actor:
    STEPS = ()
    REST_S = 5, 15  # between two steps

    def __init__(self, rng, stop):
        self.rng, self.stop = rng, stop
        self.done = collections.Counter()

    def linger(self):
        """Let a fault last for a while."""
        self.stop.wait(self.rng.uniform(2, 15))

    def run(self):
        while True:
            for step in self.rng.sample(self.STEPS, len(self.STEPS)):
                if self.stop.wait(self.rng.uniform(*self.REST_S)):
                    return
                print(time.strftime('%H:%M:%S'), step, flush=True)
                getattr(self, step)()
                self.done[step] += 1


class Nodes(Actor):
    """One node fails at a time. The next fault waits until every queue has three replicas again."""
    STEPS = 'kill_node', 'restart_node', 'partition_node', 'raise_alarm', 'lose_disk'

    def __init__(self, rng, stop, cluster, vhost):
        super().__init__(rng, stop)
        self._cluster, self._vhost = cluster, vhost

    def kill_node(self):
        self.rng.choice(self._cluster.nodes).kill()
        self._recover()

    def restart_node(self):
        self.rng.choice(self._cluster.nodes).shut_down()
        self._recover()

    def partition_node(self):
        with self._cluster.partitioned(self.rng.choice(self._cluster.nodes)):
            self.linger()
        self.wait_for_replicas()

    def raise_alarm(self):
        with self.rng.choice(self._cluster.nodes).memory_alarm():
            self.linger()

    def lose_disk(self):
        node = self.rng.choice(self._cluster.nodes)
        node.lose_disk()
        self.linger()
        self._cluster.ctl('forget_cluster_node', node.name)
        node.start()
        self._grow(node)

    def _grow(self, node):
        """Give each queue a replica on `node`. A replica that does not become a voter is deleted and added again, as an operator would do."""
        for _ in range(RECOVERY_S // GROW_S):
            errors = node.evaluate('[R || {_, {error, _, _}} = R <- rabbit_quorum_queue:grow(node(), <<".*">>, <<".*">>, all, promotable)]', RECOVERY_S)
            try:
                self.wait_for_replicas(GROW_S)
                return
            except AssertionError as incomplete:
                print(f'    {incomplete}; errors of grow: {errors}', flush=True)
            self.done['grow again'] += 1
            for name in self._incomplete_queues():
                print(node.evaluate(f'rabbit_quorum_queue:delete_member(<<"{self._vhost}">>, <<"{name}">>, node())', RECOVERY_S), flush=True)
        self.wait_for_replicas(0)

    def _recover(self):
        self.linger()
        self._cluster.mend()
        self.wait_for_replicas()

    def _incomplete_queues(self):
        """The queues without three voting replicas, each with the node, membership and state of its replicas."""
        queues = self._cluster.first_running().evaluate_json(
            '[[N, [[iolist_to_binary(io_lib:format("~p", [proplists:get_value(K, R)])) || K <- [<<"Node Name">>, <<"Membership">>, <<"Raft State">>]] '
            '|| R <- rabbit_quorum_queue:status(V, N)]] '
            '|| {resource, V, queue, N} <- [amqqueue:get_name(Q) || Q <- rabbit_amqqueue:list_by_type(quorum)]]')
        assert queues, 'the cluster has no quorum queue'
        return {name: replicas for name, replicas in queues if sum(replica[1:] in (['voter', 'leader'], ['voter', 'follower']) for replica in replicas) != 3}

    def wait_for_replicas(self, seconds=RECOVERY_S):
        try:
            poll(lambda: not self._incomplete_queues(), 'three replicas of each queue', seconds)
        except AssertionError:
            raise AssertionError(f'queues without three replicas: {self._incomplete_queues()}') from None


class Bridges(Actor):
    """Two bridges. After `steady_at` the first bridge is only reloaded, so that a leak has time to show in `usage`."""
    STEPS = 'kill_bridge', 'reload_bridge', 'change_version'

    def __init__(self, rng, stop, configure, steady_at):
        super().__init__(rng, stop)
        self._configure, self._steady_at = configure, steady_at
        self._programs = program(), released_program()
        self.ports = [process.free_port(), process.free_port()]
        self._admin_ports = [process.free_port(), process.free_port()]
        self.config_files = [pathlib.Path(process.make_folder()) / 'bridge.yaml' for _ in self.ports]  # for commands
        self.versions = [0, 0]  # indexes of self._programs
        self.running = [None, None]
        self.usage = []  # (task stacks, other memory, descriptors) of the first bridge since its last start
        for number in range(2):
            self.config_files[number].write_text(self._config(number))
            self._start(number).ready()

    def _start(self, number):
        self.running[number] = Bridge(self._config(number), executable=self._programs[self.versions[number]])
        if number == 0:
            self.usage.clear()
        return self.running[number]

    def _config(self, number):
        return self._configure(self.ports[number], self._admin_ports[number], concurrency=self.rng.randint(4, 12))

    def _choose(self):
        return self.rng.choice((0, 1)) if time.monotonic() < self._steady_at or self.versions[0] else 1

    def measure(self):
        bridge = self.running[0]
        stacks = process.task_stack_bytes(bridge.pid())
        self.usage.append((stacks, bridge.rss_bytes() - stacks, bridge.descriptors()))

    def kill_bridge(self):
        number = self._choose()
        self.running[number].kill()
        self._replace(number)

    def change_version(self):
        number = 0 if self.versions[0] else self._choose()
        status = self.running[number].drain()
        assert status == 0, self.running[number].log.items()[-20:]
        self.versions[number] ^= 1
        self._replace(number)

    def _replace(self, number):
        self.running[number].close()
        self.linger()
        self._start(number).wait_log('BRIDGE-HTTP')

    def reload_bridge(self):
        number = self.rng.choice((0, 1))
        self.running[number].reload(self._config(number), expect=None)
        self.measure()


class Deployments(Actor):
    """The API is down, or returns one status for all events."""
    STEPS = 'stop_api', 'deploy_badly'
    REST_S = 20, 60

    def __init__(self, rng, stop, api, accounts):
        super().__init__(rng, stop)
        self._api, self._accounts = api, accounts

    def stop_api(self):
        self._api.stop()
        self.linger()
        self._api.start()

    def deploy_badly(self):
        self._accounts.status = self.rng.choice((400, 404, 500, 503))
        self.linger()
        self._accounts.status = 200


class Operator(Actor):
    """Works with the dead letters. A command may fail while the cluster has a fault; the operator then skips the rest of the step."""
    STEPS = 'list_dead_letters', 'replay', 'edit_and_replay', 'purge'

    def __init__(self, rng, stop, config, accounts):
        super().__init__(rng, stop)
        folder = pathlib.Path(process.make_folder())
        self._config, self._file, self._accounts = folder / 'bridge.yaml', folder / 'export.jsonl', accounts
        self._config.write_text(config)

    def _celadon(self, verb, *flags):
        """The command's output, or None if the command has failed."""
        done = subprocess.run([program(), 'bridge', *verb.split(), self._config, *flags], capture_output=True, text=True, timeout=RECOVERY_S, check=False)
        assert done.returncode in (0, 1, 2, 3), done
        self.done[f'{verb}: exit status {done.returncode}'] += 1
        if done.returncode != 0:
            print(f'    {verb}: {done.stderr.strip()[-300:]}', flush=True)
        return done.stdout if done.returncode == 0 else None

    def _export(self, status):
        return [json.loads(line) for line in (self._celadon('dead-letters export', '--status', status) or '').splitlines()]

    def _save(self, letters):
        self._file.write_text(''.join(f'{json.dumps(letter)}\n' for letter in letters))
        return self._file

    def list_dead_letters(self):
        self._celadon('dead-letters list', *self.rng.choice(((), ('--limit', '3'))))

    def replay(self):
        self._celadon('replay', '--status', '400', '--rate', '200/s')

    def edit_and_replay(self):
        letters = self._export('422')
        for letter in letters:
            letter['body'] = json.dumps({name: field for name, field in json.loads(letter['body']).items() if name != 'poison'})
        if letters and self._celadon('replay', '--file', self._save(letters), '--rate', '200/s') is not None:
            self._celadon('dead-letters purge', '--file', self._file, '--yes')

    def purge(self):
        letters = self._export(self.rng.choice(('422', '500')))[::2]
        self._accounts.purged |= {json.loads(letter['body'])['id'] for letter in letters}
        if letters:
            self._celadon('dead-letters purge', '--file', self._save(letters), '--yes')


class Skipper(Actor):
    """Skips the events that block the route `stopping`. The last release has no `skip`, so that route waits while the last release holds the event."""
    STEPS = ('skip',)
    REST_S = 2, 6

    def __init__(self, rng, stop, bridges, accounts):
        super().__init__(rng, stop)
        self._bridges, self._accounts = bridges, accounts

    def _celadon(self, *arguments):
        """The command's JSON output, or None if the command has failed."""
        done = subprocess.run([program(), *arguments, '--json'], capture_output=True, text=True, timeout=RECOVERY_S, check=False)
        assert done.returncode in (0, 1, 2, 3), done
        return json.loads(done.stdout) if done.returncode == 0 else None

    def skip(self):
        for config in self._bridges.config_files:
            for route in (self._celadon('top', config, '--once', '--route', 'stopping') or {}).get('routes', []):
                for event in route.get('blocking', []):
                    self._accounts.allow_overtaking(event['id'])
                    outcome = (self._celadon('bridge', 'skip', config, event['id']) or {}).get('outcome')
                    self.done[f'skip: {outcome}'] += 1
                    if outcome == 'dead_letter':
                        self._accounts.skipped.add(event['id'])
