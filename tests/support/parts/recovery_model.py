# SPDX-License-Identifier: Apache-2.0
"""One random sequence of dead-letter commands, whose results are compared with a list.

The seed fixes the queue and the commands, but not the timing. Reading a queue changes its state, so only later commands and the final audit
observe the order. The cause of a failure can therefore be an earlier command in `history`."""

import contextlib
import dataclasses
import json
import os
import pathlib
import random
import signal
import subprocess
import time
from collections import Counter, namedtuple

import amqp

from . import process, releases
from .proxy import AmqpProxy, cut_before, hold
from .rabbitmq import PASSWORD, USER
from .recovery_queue import BYTES_MAX, PREFETCH_MAX, TYPES, RecoveryQueue, small_program
from .waiting import PATIENCE_S, poll

DUPLICATES_MAX = 129  # the manual's cost of a kill or a lost connection
ORDER_WARNING = 'may have overtaken'
WORDS = {
    'list': ['dead-letters', 'list'],
    'show': ['dead-letters', 'show'],
    'export': ['dead-letters', 'export'],
    'dry run': ['replay', '--dry-run'],
    'replay': ['replay', '--list'],
    'purge': ['dead-letters', 'purge', '--list', '--yes'],
}
STATUS_FILTERS = ['422', '4xx', '500', '5xx', '503', '404']
MATCHES = {
    'routing_key ne order.paid': lambda letter: letter.key != 'order.paid',
    'routing_key eq order.paid': lambda letter: letter.key == 'order.paid',
    'json:/type ne payment': lambda letter: letter.type == 'view',
    'json:/refund exists false': lambda letter: letter.type != 'broken',
}

Result = namedtuple('Result', 'status lines errors arrived was_hit')


@dataclasses.dataclass
class Conditions:
    """The circumstances of one command."""
    arrival_gap_s: float = 0  # between new dead letters; 0: no arrivals
    fault: str = ''
    environment: dict = dataclasses.field(default_factory=dict)


def ids_of(lines):
    return [name for line in lines if (name := line.get('message_id') or line.get('idempotency_key'))]


def flags_of(selection):
    """A selection is one of STATUS_FILTERS or MATCHES, or empty."""
    return ['--match' if selection in MATCHES else '--status', selection] if selection else []


def require_equal(what, found, expected):
    assert found == expected, f'{what}:\n{found}\ninstead of\n{expected}'


class Sequence(contextlib.ExitStack):
    """With a `cluster`, the test's own client uses the first node. With `loses_node`, the last command meets the loss of another node."""

    def __init__(self, bus, seed, *, cluster=None, loses_node=False, is_slow=False):
        super().__init__()
        self.random = random.Random(seed)
        pick = self.random.choice
        self.bus, self.cluster, self.loses_node, self.is_slow = bus, cluster, loses_node, is_slow
        kinds = ['requeued', 'requeued', 'republished'] if cluster or is_slow else ['requeued', *TYPES]
        self.kind = kinds[seed % len(kinds)]
        self.length = int(PREFETCH_MAX * pick([0.1, 0.5, 1, 1.3, 2, 3.5])) + pick([-1, 0, 1])
        self.arrival_gaps = [0.002] if is_slow else pick([[0], [0, 0.002, 0.05]])
        self.node = pick(cluster.nodes[1:]) if cluster else bus.broker
        writer = pick(['route', 'route', 'worker', 'broker'])
        shape = {'of_route': writer == 'route', 'of_broker': writer == 'broker', 'priorities': pick([(None,), (None,), (None, 1, 9)]),
                 'mean_bytes': 100 if is_slow else int(BYTES_MAX * pick([0.1, 0.9, 3, 10]) / self.length)}
        self.history = [f'seed {seed}: {self.kind}, {self.length} dead letters, {shape}']
        self.queue = self.enter_context(RecoveryQueue(bus, f'model-{seed}', self.kind, leader=cluster and cluster.nodes[1], **shape))
        self.proxy = self.enter_context(AmqpProxy(self.node.port))
        self.folder = pathlib.Path(process.make_folder())

    def describe_state(self):
        """For the report of a violation."""
        output = self.folder / 'output'
        lines = output.read_text().splitlines() if output.exists() else []
        try:
            lengths = {name: self.queue.count(name) for name in (self.queue.name, self.queue.source)}
        except (OSError, amqp.AMQPError) as error:
            lengths = repr(error)
        return ['the output of the last command:', *(line[:300] for line in lines),
                f'ready messages: {lengths}; the model has {len(self.queue.ids)} dead letters']

    # --- Running a command ---

    def _name_queue(self, port):
        url = f'rabbit://{USER}:{PASSWORD}@127.0.0.1:{port}/{self.bus.name}'
        if not self.queue.of_route:
            return ['--queue', self.queue.name, '--url', url]
        route = {'name': 'model', 'from': {'queue': self.queue.source}, 'to': {'url': 'http://127.0.0.1:1/'}, 'dead_letter': {'queue': self.queue.name}}
        path = self.folder / 'bridge.yaml'
        path.write_text(json.dumps({'transport': url, 'routes': [route]}))
        return [path]

    def _plant(self, fault):
        """The fault begins at the delivery or the publish of a random dead letter."""
        frame = self.random.choice([('broker', 'basic.deliver header')] * 2 + [('client', 'basic.publish header')])
        name = self.queue.ids[int(self.random.random() * len(self.queue.ids))].encode()
        return self.proxy.at(*frame, cut_before if fault == 'lost connection' else hold, containing=bytes([len(name)]) + name)

    def _strike(self, fault, running):
        if fault.startswith('SIG'):
            running.send_signal(signal.Signals[fault])
        elif fault == 'lost leader':
            self.cluster.nodes[1].kill()
        elif fault == 'lost node':
            self.node.kill()

    def run(self, words, conditions, last_words=()):
        before = len(self.queue.ids)
        rule = self._plant(conditions.fault) if conditions.fault else None
        command = [small_program(), 'bridge', *words, '--json', *self._name_queue(self.proxy.port if rule else self.node.port), *last_words]
        with open(self.folder / 'output', 'w+', encoding='utf-8') as output, open(self.folder / 'errors', 'w+', encoding='utf-8') as errors:
            running = process.spawn(command, stdin=subprocess.DEVNULL, stdout=output, stderr=errors, env=os.environ | conditions.environment)
            self.callback(process.end, running)
            deadline = time.monotonic() + 4 * PATIENCE_S
            while not process.wait_end(running, conditions.arrival_gap_s or 0.02):
                assert time.monotonic() < deadline, f'{words} has not ended'
                if rule and len(rule.happened) > 0 and not rule.released.is_set():
                    self._strike(conditions.fault, running)
                    rule.release()
                if conditions.arrival_gap_s and len(self.queue.ids) - before < PREFETCH_MAX:
                    self.queue.publish(1)
            output.seek(0)
            errors.seek(0)
            lines = [json.loads(line) for line in output if line.endswith('\n')]
            result = Result(running.wait(), lines, errors.read(), len(self.queue.ids) - before, rule and len(rule.happened) > 0)
        if rule:
            rule.cancel()
            rule.release()
        self.history.append(f'{" ".join(map(str, words))}: {conditions}: {before} + {result.arrived}: status {result.status} {result.errors.strip()}')
        assert 'Sanitizer' not in result.errors and 'runtime error' not in result.errors
        assert result.arrived or result.was_hit or ORDER_WARNING not in result.errors, 'a warning without a cause'
        return result

    def follow(self, result):
        """Wait for the remaining dead letters. After a warning, learn their new order."""
        self.queue.wait_until_ready()
        if ORDER_WARNING in result.errors:
            ids = ids_of(self.run(WORDS['list'], Conditions()).lines)
            require_equal('after the warning', sorted(ids), sorted(self.queue.ids))
            self.queue.ids = ids

    # --- The steps ---

    def refill(self):
        """A publisher confirm does not include RabbitMQ's dead-lettering."""
        self.queue.publish(self.length - len(self.queue.ids))
        if self.queue.of_broker:
            self.queue.wait_until_ready()

    def select(self, ids, selection):
        if selection in MATCHES:
            return [name for name in ids if MATCHES[selection](self.queue.letters[name])]
        return [name for name in ids if str(self.queue.letters[name].status).startswith(selection.rstrip('x'))]

    def require_first(self, what, ids, candidates):
        for found, expected in zip(self.queue.by_priority(ids), self.queue.by_priority(candidates)):
            require_equal(what, found, expected[:len(found)])

    def may_be_hidden(self, result):
        """An arrival can take the position of an old dead letter by its priority. The command must then fail."""
        return result.status == 1 and 'may have hidden' in result.errors and result.arrived > 0 and len(self.queue.priorities) > 1

    def may_mix_arrivals(self, result, conditions):
        """A pass that republishes puts arrivals between the old dead letters, and the next pass replays that order. The command must then warn."""
        has_several_passes = 'SCAN_PASS_MS' in conditions.environment
        return has_several_passes and self.kind == 'republished' and result.arrived > 0 and ORDER_WARNING in result.errors

    def take_replayed(self):
        return self.queue.take(self.queue.source, self.queue.count(self.queue.source))

    def remove(self, ids):
        self.queue.ids = [name for name in self.queue.ids if name not in ids]

    def check_summary(self, conditions):
        old = Counter(self.queue.letters[name].status for name in self.queue.ids)
        result = self.run(['dead-letters', 'summary'], conditions)
        counts = Counter({line['status']: line['count'] for line in result.lines})
        assert (result.status == 0 and old <= counts) or self.may_be_hidden(result), counts
        assert counts <= Counter(self.queue.letters[name].status for name in self.queue.ids), counts
        self.follow(result)

    def check_where(self, conditions):
        name = self.queue.ids[int(self.random.random() * len(self.queue.ids))]
        result = self.run(['where'], conditions, [name])
        found = [line['key'] for line in result.lines if line['place'] == 'dead_letter']
        assert found == [name] or (not found and self.may_be_hidden(result)), found
        self.follow(result)

    def check_selection(self, verb, selection, limit, conditions):
        """The command must handle the selected old dead letters in their order, and may handle the first arrivals. Returns its output."""
        old = self.select(self.queue.ids, selection)
        rate = '100' if 'SCAN_PASS_MS' in conditions.environment else self.random.choice(['500', '10000'])
        result = self.run(WORDS[verb] + flags_of(selection) + ['--limit', str(limit)] * bool(limit)
                          + ['--rate', rate] * (verb == 'replay'), conditions)
        ids, totals = ids_of(result.lines), result.lines[-1] if verb in ('replay', 'purge', 'dry run') else {}
        if totals:
            require_equal('the printed count', totals.get('replayed', totals.get('purged')), len(ids))
        if verb == 'replay':  # --list has the order of the confirms
            printed, ids = ids, self.take_replayed()
            require_equal('printed', sorted(printed), sorted(ids))
        if verb in ('show', 'export'):
            assert [line.get('message', line)['body'] for line in result.lines] == [self.queue.letters[name].body for name in ids]
        selected, is_mixed = self.select(self.queue.ids, selection), self.may_mix_arrivals(result, conditions)
        assert Counter(ids) <= Counter(selected), f'repeated or not selected: {Counter(ids) - Counter(selected)}'
        self.require_first(verb, [name for name in ids if name in old or not is_mixed], selected)

        has_cause = {'no_space': 'TMPDIR' in conditions.environment, 'late': 'SCAN_PASS_MS' in conditions.environment,
                     'returned': self.kind == 'republished' and result.arrived > 0}
        if totals.get('end') in has_cause:
            assert has_cause[totals['end']] and result.status != 0
        elif not result.was_hit and not self.may_be_hidden(result):
            assert result.status == int(verb == 'show' and not ids)
            has_warned = is_mixed and 'may have arrived after' in result.errors
            assert len(ids) == limit or set(old) <= set(ids) or has_warned, f'missed: {set(old) - set(ids)}'
        assert not limit or len(ids) <= limit
        if verb in ('replay', 'purge'):
            self.remove(ids)
        self.follow(result)
        return result.lines

    def check_file(self, selection, conditions):
        """The manual's procedure: export, sort, replay the file, and purge the file."""
        lines = self.check_selection('export', selection, None, conditions)[::-1]
        path = self.folder / 'export.jsonl'
        path.write_text(''.join(json.dumps(line) + '\n' for line in lines))
        assert self.run(['replay', '--file', path, '--rate', self.random.choice(['500', '10000'])], conditions).status == 0
        require_equal('replay --file', self.take_replayed(), ids_of(lines))
        result = self.run([*WORDS['purge'], '--file', path], conditions)
        purged, exported = Counter(ids_of(result.lines)), Counter(ids_of(lines))
        assert (result.status, purged) == (0, exported) or (purged <= exported and self.may_be_hidden(result)), purged
        self.remove(purged)
        self.follow(result)

    def step(self):
        pick = self.random.choice
        verb = pick([*WORDS, 'replay', 'replay', 'summary'] + ['where', 'file'] * self.queue.of_route)
        selection = pick(list(MATCHES) + STATUS_FILTERS * (not self.queue.of_broker) + ['', ''] * (verb != 'purge'))
        conditions = Conditions(pick(self.arrival_gaps))
        if pick([True, False, False]) or not self.queue.ids:  # unread dead letters wait behind requeued dead letters
            self.refill()
        if verb == 'summary':
            self.check_summary(conditions)
        elif verb == 'where':
            self.check_where(conditions)
        elif verb == 'file':
            self.check_file(selection, conditions)
        else:
            conditions.fault = pick(['', '', '', 'SIGINT'])
            if verb == 'replay':
                conditions.environment = pick([{}, {}, {'TMPDIR': str(self.folder / 'missing')}, {'SCAN_PASS_MS': '300'}])
            limit = None if verb == 'purge' else pick([None, None, None, 1, self.length // 10 + 1, self.length // 2])
            self.check_selection(verb, selection, limit, conditions)

    # --- The end ---

    def audit(self):
        self.queue.wait_until_ready()
        self.require_first('remaining', self.queue.take(self.queue.name, len(self.queue.ids)), self.queue.ids)

    def restore_cluster(self):
        """Older brokers requeue the messages of a lost node's cancelled consumers only after an election: docs/operations/rabbitmq.md#node-failures."""
        needs_election = not self.node.is_running() and self.node.version != releases.NEWEST
        self.cluster.mend()
        if needs_election:
            self.bus.restart_leader(self.queue.name)

    def crash_and_audit(self, fault):
        """A crash can duplicate dead letters, and a killed command cannot warn."""
        verb = self.random.choice(['list', 'replay', 'replay', 'purge'])
        selection = 'routing_key ne order.paid' if self.queue.of_broker else '4xx'
        self.refill()
        result = self.run(WORDS[verb] + flags_of(selection) + ['--rate', '500'] * (verb == 'replay'), Conditions(fault=fault))
        if self.loses_node:
            self.restore_cluster()
        purged, replayed, kept = ids_of(result.lines) * (verb == 'purge'), [], []

        def is_complete():
            replayed.extend(self.take_replayed())
            ready = self.queue.count(self.queue.name)
            if ready >= len(set(self.queue.ids) - set(purged + replayed + kept)):
                kept.extend(self.queue.take(self.queue.name, ready))
            return set(purged + replayed + kept) == set(self.queue.ids)

        poll(is_complete, 'every dead letter to be kept, replayed or listed as purged')
        selected = self.select(self.queue.ids, selection)
        assert set(purged + replayed) <= set(selected)
        duplicates = Counter(kept + replayed) - Counter(self.queue.ids)
        assert duplicates.total() <= (DUPLICATES_MAX if result.status != 0 or 'may be duplicated' in result.errors else 0), f'duplicates: {duplicates}'
        if ORDER_WARNING not in result.errors and result.status != -signal.SIGKILL:
            self.require_first('replayed', replayed, selected)
            self.require_first('remaining', kept, [name for name in self.queue.ids if name in kept])

    def check(self, steps):
        pick = self.random.choice
        self.refill()
        self.queue.requeue(pick([0, 1] if self.is_slow else [0, 1, 6]))
        for _ in range(steps):
            self.step()
        fault = pick(['lost leader', 'lost node'] if self.loses_node else ['', '', 'SIGKILL', 'lost connection'])
        if fault:
            self.crash_and_audit(fault)
        else:
            self.audit()
        self.queue.delete()
