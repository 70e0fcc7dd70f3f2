# SPDX-License-Identifier: Apache-2.0
"""Jobs leave threads and buffers in their child processes, which end at random: after a leak or an idle period, at a stop, or by a kill.

`make soak-worker` runs more rounds."""

import contextlib
import os
import signal
import time

import pytest

from parts import FileBus, poll
from parts.family import await_ends, children_of, descendants_of
from test_worker_processes import Jobs

ROUNDS = 10 if os.environ.get('CELADON_SOAK') else 1
CONCURRENCY, JOBS_PER_FAULT = 4, 16
FAULTS = 'idle period', 'idle period', 'child', 'SIGTERM', 'SIGTERM', 'SIGKILL'  # of one round
# Each note of a run has the job's number, its child and its command.
HANDLER = '''
    import concurrent.futures, shutil, tempfile
    children.IDLE_S, children.ROUND_S, children.THREADS_S = 0.1, 0.02, 600
    command, cache = os.getpid(), tempfile.mkdtemp(dir='.')
    executor, buffered = concurrent.futures.ThreadPoolExecutor(), []

    def flush_and_clean():
        for run in buffered:
            note('import hook', run)
        shutil.rmtree(cache, ignore_errors=True)

    if os.environ['HAS_HOOK'] == 'True':
        atexit.register(flush_and_clean)

    def send_mail(run, seconds):
        time.sleep(seconds)
        os.stat(cache)
        with concurrent.futures.ThreadPoolExecutor() as uploads:
            uploads.submit(note, 'mail', run)

    def handle(event):
        number, kind, seconds = event.payload
        run = number, os.getpid(), command
        note('begun', run)
        time.sleep(seconds / 10)
        os.stat(cache)
        if kind == 'executor':
            executor.submit(send_mail, run, seconds)
        else:
            threading.Thread(target=send_mail, args=[run, seconds]).start()
        if kind == 'leak':
            note('leak', os.getpid())
            kept.append(b'x' * (130 << 20))
        atexit.register(note, 'job hook', run)
        buffered.append(run)
        note('done', run)'''


class Run:
    def __init__(self, jobs, rng, has_hook):
        self._jobs, self._rng, self._has_hook = jobs, rng, has_hook
        self.killed = set()  # children and commands
        self.worker = self._start()

    def _start(self):
        return self._jobs.work('--concurrency', str(CONCURRENCY), '--max-attempts', '3', '--max-memory', '200M', GRACE_S='600',
                               HAS_HOOK=str(self._has_hook))

    def _list_children(self):
        return sorted(children_of(*children_of(self.worker.pid)))

    def await_jobs(self, count):
        poll(lambda: len({number for number, *_ in self._jobs.notes('done')}) == count, 'all jobs')

    def inject(self, fault, count):
        """`count` jobs have been published."""
        if fault == 'idle period':
            self.await_jobs(count)
            if self._has_hook:
                return time.sleep(0.5)
            return poll(lambda: len(self._list_children()) <= 1, 'the end of the idle children')
        if fault == 'child':
            with contextlib.suppress(IndexError, ProcessLookupError):  # each child may just have ended
                self.killed.add(child := self._rng.choice(self._list_children()))
                os.kill(child, signal.SIGKILL)
            return None
        family = descendants_of(self.worker.pid)
        if fault == 'SIGKILL':
            self.killed.add(self.worker.pid)
        with self.worker:
            self.worker.send_signal(getattr(signal, fault))
            assert self.worker.wait_exit() == (0 if fault == 'SIGTERM' else -signal.SIGKILL)
        await_ends(family)
        self.worker = self._start()

    def list_spared(self, kind):
        """The runs with this note whose processes were not killed."""
        return {tuple(run) for run in self._jobs.notes(kind) if self.killed.isdisjoint(run[1:])}


@pytest.mark.long
@pytest.mark.parametrize('has_hook', [False, True], ids=['idle children end', 'the import has a hook'])
def test_only_a_kill_loses_the_work_that_a_finished_job_has_left(tmp_path, note, rng, has_hook):
    jobs = Jobs(tmp_path, FileBus(tmp_path / 'bus.db'))
    jobs.extend(HANDLER)
    faults = [fault for _ in range(ROUNDS) for fault in rng.sample(FAULTS, len(FAULTS))]
    run, count = Run(jobs, rng, has_hook), 0
    try:
        for fault in faults:
            kinds = rng.sample(['leak', *rng.choices(['thread', 'executor'], k=JOBS_PER_FAULT - 1)], JOBS_PER_FAULT)
            begun = len(jobs.notes('begun'))
            jobs.publish(*([count + index, kind, rng.uniform(0, 0.4)] for index, kind in enumerate(kinds)))
            count += JOBS_PER_FAULT
            jobs.await_notes('begun', begun + rng.randrange(1, JOBS_PER_FAULT))
            run.inject(fault, count)
        run.await_jobs(count)
        assert run.worker.stop() == 0
    finally:
        run.worker.__exit__()
    done = run.list_spared('done')
    assert done and run.list_spared('begun') == done == run.list_spared('mail') == run.list_spared('job hook') and not jobs.take_errors()
    assert len({number for number, *_ in done}) == len(done), 'only a kill repeats a job'
    replaced = set(jobs.notes('leak'))  # such a child skips the import's hooks
    assert not has_hook or {(number, child, command) for number, child, command in done if child not in replaced} <= run.list_spared('import hook')
    note(f'{count} jobs, of which {len(done)} ran in {len({child for _, child, _ in done})} children that were not killed; {len(faults)} faults')
