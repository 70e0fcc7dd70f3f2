# SPDX-License-Identifier: Apache-2.0
"""Each reason for which a lane hands its attempt to the command's Python. test_python_lanes.py has the lanes without a child process."""

import os
import signal

import pytest

from parts import FileBus, poll
from parts.family import await_ends, descendants_of
from test_worker_processes import FRESH, Jobs, await_handled, read_losses

long = pytest.mark.long
# No timer ends a lane, so each test shows only its own reason.
LANES = '''
    import traceback
    from celadon._worker import attempts
    children.ROUND_S = children.MEMORY_CHECK_S = 600
    children.LANE_S = float(os.getenv('LANE_S', 600))

    def handle(event, bus):
        name = event.payload.split()[0]
        if any(frame.f_code.co_name == '_respond_in_lane' for frame, _ in traceback.walk_stack(sys._getframe())):
            note('lane', name)
        note(name, os.getpid())
        return globals()[name](event, bus)

    def reject(event, bus): raise celadon.Reject('no price')
    def error(event, bus): raise ValueError('x' * 3000)'''


@pytest.fixture
def jobs(tmp_path):
    jobs = Jobs(tmp_path, FileBus(tmp_path / 'bus.db'))
    jobs.extend(LANES)
    return jobs


def read_age_s(worker):
    return worker.read_metrics()['oldest_attempt_seconds{queue="orders"}']


@pytest.mark.sanitized
def test_a_lane_gives_the_child_the_same_event_as_a_thread_gets_and_counts_each_success(jobs):
    jobs.extend('''
        def show(event, bus):
            note('event', [len(event.body), event.message_id, event.event_type, event.headers, event.routing_key, event.redelivered, event.attempt])''')
    bodies = [b'"show"', b'"show %s"' % (b'x' * (2 << 20))]
    for flags in [], ['--processes']:
        with jobs.start('jobs:handle', '--queue', 'orders', '--concurrency', '1', '--timeout', '10m', '--http', '127.0.0.1:0', *flags) as worker:
            jobs.bus.publish(*bodies, exchange='', key='orders', properties={'message_id': 'order-17', 'type': 'book'}, tenant='zürich')
            await_handled(worker, 2)
            assert worker.stop() == 0
    events = jobs.notes('event')
    assert events[:2] == events[2:] and jobs.notes('lane') == ['show'] * 2 and jobs.bus.queue('orders').ready == 0


@pytest.mark.sanitized
def test_a_failure_in_a_lane_follows_the_usual_rules_and_its_child_is_lent_again(jobs):
    with jobs.work('--concurrency', '1') as worker:
        jobs.publish('reject', 'error', 'good', 'exit_now')
        errors = jobs.take_errors(3)
        await_handled(worker, 1)
        assert read_losses(worker) == {'crash': 1} and worker.stop() == 0
    assert jobs.notes('lane') == ['reject', 'error', 'good', 'exit_now'] and len({*jobs.notes('reject'), *jobs.notes('exit_now')}) == 1
    assert errors['reject'] == 'no price' and 'ValueError' in errors['error'] and 'has exited with status 0' in errors['exit_now']


@long
def test_a_delayed_retry_keeps_the_number_of_its_attempt_in_a_lane(jobs):
    jobs.extend('''
        def later(event, bus):
            note('attempt', event.attempt)
            raise celadon.Retry(after=1)''')
    with jobs.work('--max-attempts', '2'):
        jobs.publish('later')
        assert 'attempt 2 has failed' in jobs.take_errors(1)['later']
    assert jobs.notes('attempt') == [1, 2] and jobs.notes('lane') == ['later'] * 2


def test_a_slow_attempt_leaves_its_lane_with_its_age_and_runs_once(jobs):
    with jobs.work(LANE_S='0.3') as worker:
        jobs.publish('held')
        ages_s = []
        poll(lambda: ages_s.append(read_age_s(worker)) or ages_s[-1], 'the handover')
        jobs.release()
        await_handled(worker, 1)
    assert ages_s[-1] >= 0.29 and jobs.notes('lane') == ['held'] and len(jobs.notes('held')) == 1


@long
def test_an_attempt_leaves_its_lane_before_its_timeout(jobs):
    with jobs.work('--timeout', '2') as worker:
        jobs.publish('hang')
        assert 'timeout of 2 s' in jobs.take_errors(1)['hang'] and read_losses(worker) == {'timeout': 1}
    assert jobs.notes('lane') == ['hang'] and jobs.notes('finally')


def test_a_child_that_has_grown_in_its_lane_gets_no_further_event(jobs):
    jobs.extend("def leak(event, bus): kept.append(b'x' * (130 << 20))")
    with jobs.work('--concurrency', '1', '--max-memory', '200M') as worker:
        jobs.publish('leak', 'good')
        await_handled(worker, 2)
        await_ends(jobs.notes('leak'))
        assert read_losses(worker) == {}
    assert jobs.notes('lane')[0] == 'leak' and jobs.notes('leak') != jobs.notes('good')


@long
def test_an_attempt_above_the_memory_limit_is_killed_in_its_lane(jobs):
    jobs.extend('children.MEMORY_CHECK_S = 0.05')
    with jobs.work('--max-memory', '100M'):
        jobs.publish('eat')
        assert 'memory limit of 100 MiB' in jobs.take_errors(1)['eat']
    assert jobs.notes('lane') == ['eat']


@long
def test_an_event_without_a_child_gets_the_child_of_a_lane_that_ends_first(jobs):
    jobs.extend(f"{FRESH}\nif os.path.exists('frozen'): time.sleep(600)")
    with jobs.work() as worker:
        (jobs.folder / 'frozen').touch()
        jobs.publish('held', 'good')
        poll(lambda: read_age_s(worker), 'the wait of the second event')
        jobs.release()
        await_handled(worker, 2)
    assert jobs.notes('lane') == ['held'] and jobs.notes('held') == jobs.notes('good')


@pytest.mark.sanitized
def test_a_stop_names_the_attempt_of_a_lane_and_reaches_its_job(jobs):
    jobs.extend('''
        def steps(event, bus):
            while True:
                event.raise_if_stopping()
                time.sleep(0.01)''')
    with jobs.work() as worker:
        jobs.bus.publish(b'"steps"', exchange='', key='orders', properties={'message_id': 'order-17'})
        jobs.await_notes('steps')
        assert worker.stop() == 0
        line = worker.wait_for('WORKER-STOPPING')
    assert 'waiting for 1 running attempt' in line and 'order-17' in line and jobs.notes('lane') == ['steps']
    assert [message.body for message in jobs.bus.take('orders')] == [b'"steps"']


@pytest.mark.parametrize('padding', [0, 2 << 20], ids=['sent', 'partly sent'])
def test_a_child_that_dies_before_it_has_read_the_event_of_its_lane_uses_no_attempt(jobs, padding):
    with jobs.work() as worker:
        _, child = descendants_of(worker.pid)
        os.kill(child, signal.SIGSTOP)
        jobs.publish('good ' + 'x' * padding)
        poll(lambda: jobs.bus.queue('orders').unacked, 'the delivery')
        os.kill(child, signal.SIGKILL)
        await_handled(worker, 1)
        assert read_losses(worker) == {'killed': 1} and not jobs.take_errors()


@long
def test_the_rest_of_a_large_event_follows_after_the_handover(jobs):
    with jobs.work(LANE_S='0.05') as worker:
        _, child = descendants_of(worker.pid)
        os.kill(child, signal.SIGSTOP)
        jobs.publish('good ' + 'x' * (2 << 20))
        poll(lambda: read_age_s(worker), 'the handover')
        os.kill(child, signal.SIGCONT)
        await_handled(worker, 1)
    assert jobs.notes('lane') == ['good'] and jobs.notes('good') == [child]


def test_the_death_of_a_lent_child_is_noticed_without_an_event(jobs):
    with jobs.work() as worker:
        os.kill(descendants_of(worker.pid)[1], signal.SIGKILL)
        poll(lambda: read_losses(worker) == {'killed': 1}, 'the loss')
        jobs.publish('good')
        await_handled(worker, 1)


def test_no_child_begins_an_attempt_without_the_state_that_another_child_has_shared(jobs):
    """Django's tasks share the last database error in this way."""
    jobs.extend('''
        def share(event, bus): attempts.SHARED['database'] = 'down'

        def read(event, bus):
            note('state', attempts.SHARED.get('database'))
            while open('notes').read().count('state') < 2:
                time.sleep(0.01)''')
    with jobs.work() as worker:
        jobs.publish('held', 'good')
        await_handled(worker, 1)
        jobs.release()
        await_handled(worker, 2)
        jobs.publish('share')
        await_handled(worker, 3)
        jobs.publish('read', 'read')
        await_handled(worker, 5)
        jobs.publish('good')
        await_handled(worker, 6)
    assert jobs.notes('state') == ['down'] * 2 and jobs.notes('lane') == ['held', 'share', 'good']
