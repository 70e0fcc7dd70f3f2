# SPDX-License-Identifier: Apache-2.0
"""Good and bad jobs in child processes, while the command, its fork server and its children are killed at random moments.

`make soak-worker` runs more rounds."""

import collections
import contextlib
import json
import os
import signal
import time

import pytest

from parts import PATIENCE_S, poll
from parts.family import await_ends, children_of, descendants_of, is_alive
from test_worker_processes import CAUSES, Jobs

ROUNDS = 10 if os.environ.get('CELADON_SOAK') else 1
CONCURRENCY, ATTEMPTS = 8, 3
GOOD_PER_FAULT = 24
BAD = {**CAUSES, 'hang': 'timeout of 2 s', 'hang_in_c': 'timeout of 2 s'}
FAULTS = 'child', 'child', 'fork server', 'SIGKILL', 'SIGTERM'  # of one round; the kills of children cannot use all attempts of a job
HANDLER = '''
    def handle(event, bus):
        kind, number = event.payload.split()
        note('begun', event.payload)
        globals()[kind](event, bus)
        note('done', event.payload)'''


class Run:
    def __init__(self, jobs, rng):
        self._jobs, self._rng = jobs, rng
        self.worker = self._start()

    def _start(self):
        worker = self._jobs.work('--quorum', '--concurrency', str(CONCURRENCY), '--timeout', '2', '--max-attempts', str(ATTEMPTS), '--backoff', '1',
                                 '--max-memory', '100M', GRACE_S='0.5')
        self._server, = children_of(worker.pid)
        return worker

    def _kill_a_child(self):
        with contextlib.suppress(IndexError, ProcessLookupError):  # each child may just have ended
            children = {*children_of(self._server), *children_of(self.worker.pid)} - {self._server}
            os.kill(self._rng.choice(sorted(children)), signal.SIGKILL)

    def inject(self, fault):
        assert is_alive(self.worker.pid), 'the command has crashed'
        if fault == 'child':
            return self._kill_a_child()
        family = descendants_of(self.worker.pid)
        if fault == 'fork server':
            return os.kill(self._server, signal.SIGKILL) if self._server in family else None
        with self.worker:
            self.worker.send_signal(getattr(signal, fault))
            assert self.worker.wait_exit() == (0 if fault == 'SIGTERM' else -signal.SIGKILL)
        await_ends(family + self._jobs.notes('subprocess'))
        self.worker = self._start()


@pytest.mark.long
@pytest.mark.brokers
def test_no_good_job_is_lost_or_dead_lettered_and_each_bad_job_names_its_cause(bus, tmp_path, note, rng):
    jobs = Jobs(tmp_path, bus)
    jobs.extend(HANDLER)
    faults = [fault for _ in range(ROUNDS) for fault in rng.sample(FAULTS, len(FAULTS))]
    good = {f'good {number}' for number in range(GOOD_PER_FAULT * len(faults))}
    bad = {f'{kind} {number}' for kind in BAD for number in range(ROUNDS)}
    payloads = rng.sample(sorted(good | bad), len(good | bad))
    run = Run(jobs, rng)
    try:
        for index, fault in enumerate(faults):
            begun = len(jobs.notes('begun'))
            jobs.publish(*payloads[index::len(faults)])
            jobs.await_notes('begun', begun + rng.randrange(1, GOOD_PER_FAULT))
            time.sleep(rng.uniform(0, 0.02))
            run.inject(fault)
        poll(lambda: set(jobs.notes('done')) == good, 'all good jobs', 4 * PATIENCE_S)
        errors = {}
        while errors.keys() < bad:
            letter, = bus.take('orders.dead', 1, 4 * PATIENCE_S)
            errors[json.loads(letter.body)] = letter.headers['x-celadon-error']
        assert run.worker.stop() == 0
    finally:
        run.worker.__exit__()
    assert errors.keys() == bad and jobs.take_errors().keys() <= bad
    unexpected = [error for name, error in errors.items() if BAD[name.split()[0]] not in error]
    others = collections.Counter(error.partition("handler's process ")[2].removesuffix('")') for error in unexpected)
    assert others.pop('was killed by SIGKILL, as for a lack of memory', 0) <= faults.count('child')
    assert others.pop('has ended', 0) <= CONCURRENCY * faults.count('fork server'), 'only the fork server knows the status of its children'
    assert not others
    again, twice = (sum(name in good for name in jobs.notes(kind)) - len(good) for kind in ('begun', 'done'))
    assert twice <= again <= faults.count('child') + 2 * CONCURRENCY * faults.count('SIGKILL')
    note(f'{len(good)} good jobs, {again} begun again, {twice} finished twice; {len(bad)} dead letters; {len(faults)} faults')
