# SPDX-License-Identifier: Apache-2.0
"""The outcomes of attempts in the metrics, and the subjects of the library's log lines."""

import os
import signal

import pytest

from parts import poll
from test_worker_processes import await_handled, jobs, long, read_losses  # noqa: F401, a fixture

# The hooks that Django's tasks use, without Django.
TASKS = '''
    import asyncio
    from celadon._worker import outcome, task_metrics

    def fail(event, bus): raise ValueError
    def reject(event, bus): raise celadon.Reject
    def retry(event, bus): raise celadon.Retry(3600)
    def postpone(event, bus): raise outcome.Postponed
    def skip(event, bus): raise outcome.Skipped

    def cancellable(event, bus):
        try:
            note('began')
            while True:
                event.raise_if_stopping()
                time.sleep(0.01)
        except celadon.Stopping:
            raise outcome.Aborted

    def uninterruptible(event, bus):
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        note('began')
        time.sleep(600)

    def on_process_lost(event, error):
        if event.payload == 'uninterruptible':
            raise outcome.Aborted
    handle.on_process_lost = on_process_lost

    async def cancel_on_request(made):
        while not (os.path.exists('released') and made.activity.running):
            await asyncio.sleep(0.01)
        for attempt in made.activity.running.copy():
            attempt.abort('the task was cancelled')

    async def workers(bus):
        made = bus.worker(handle, queue='orders', timeout=600, max_attempts=int(os.environ['ATTEMPTS']), backoff=[3600])
        made.activity.durations = task_metrics.Durations(lambda name: True, 'job')
        kept.append(asyncio.create_task(cancel_on_request(made)))
        yield [made]'''
places = pytest.mark.parametrize('flags', [(), ('--processes',)], ids=['thread', 'child'])


def work(jobs, flags, attempts=2, **variables):  # noqa: F811
    jobs.extend(TASKS)
    return jobs.start('jobs:workers', '--http', '127.0.0.1:0', *flags, ATTEMPTS=str(attempts), **variables)


def await_outcomes(worker, total):
    read = lambda: {name.split('"')[5]: count for name, count in worker.read_metrics().items() if name.startswith('task_seconds_count')}
    poll(lambda: sum(read().values()) >= total, f'{total} attempts')
    return read()


@places
@pytest.mark.parametrize('attempts, failures, dead', [(2, 2, {'reject'}), pytest.param(1, 3, {'reject', 'fail', 'retry'}, marks=long)])
def test_each_end_of_an_attempt_has_the_same_outcome_in_a_thread_and_in_a_child(jobs, flags, attempts, failures, dead):  # noqa: F811
    with work(jobs, flags, attempts) as worker:
        jobs.publish('good', 'fail', 'reject', 'retry', 'postpone', 'skip')
        assert await_outcomes(worker, 6) == {'success': 1, 'failure': failures, 'retry': 4 - failures, 'skipped': 1}
        await_handled(worker, 1)
        assert worker.stop() == 0 and worker.count('WORKER-HANDLER-FAILED') == 1
    assert set(jobs.take_errors()) == dead and not jobs.bus.take('orders')


@long
@pytest.mark.parametrize('flags, job', [((), 'cancellable'), (('--processes',), 'cancellable'), (('--processes',), 'uninterruptible')])
def test_a_cancelled_attempt_is_acknowledged_and_is_no_failure(jobs, flags, job):  # noqa: F811
    with work(jobs, flags, attempts=1, **{'GRACE_S': '0.2'} if job == 'uninterruptible' else {}) as worker:
        jobs.publish(job)
        jobs.await_notes('began')
        jobs.release()
        assert await_outcomes(worker, 1) == {'cancelled': 1} and not read_losses(worker)
        assert worker.stop() == 0 and not worker.count('WORKER-HANDLER-FAILED')
    assert not jobs.take_errors() and not jobs.bus.take('orders')


def test_a_crash_without_a_cancellation_is_a_failure(jobs):  # noqa: F811
    with work(jobs, ['--processes'], attempts=1) as worker:
        jobs.publish('segfault')
        assert await_outcomes(worker, 1) == {'failure': 1} and read_losses(worker) == {'crash': 1}
        assert 'SIGSEGV' in jobs.take_errors(1)['segfault']


@long
def test_only_a_wait_for_a_child_mutes_the_librarys_advice_for_hanging_handlers(jobs):  # noqa: F811
    jobs.extend('''
        connection = socket.socketpair()  # each child imports this module
        assert not os.path.exists('broken')
        children.STALL_S, children.ROUND_S = 0.2, 0.05

        def say(*arguments):  # as the library would after a minute
            for text in 'own queue\\norders', 'other queue\\nmails', 'missing queue':
                celadon._core.say(f'- ERROR WORKER-STALLED {text}')
        signal.signal(signal.SIGUSR1, say)''')
    with jobs.work() as worker:
        jobs.publish('held')
        jobs.await_notes('held')
        os.kill(worker.pid, signal.SIGUSR1)
        worker.wait_for('WORKER-STALLED missing queue')
        (jobs.folder / 'broken').touch()
        jobs.publish('good')
        worker.wait_for('for a child process')
        os.kill(worker.pid, signal.SIGUSR1)
        poll(lambda: worker.count('WORKER-STALLED missing queue') == 2, 'the second lines')
        assert (worker.count('WORKER-STALLED own queue'), worker.count('WORKER-STALLED other queue')) == (1, 2)
        jobs.release()
