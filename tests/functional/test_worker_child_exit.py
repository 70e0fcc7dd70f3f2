# SPDX-License-Identifier: Apache-2.0
"""A child process ends only after its work: the threads that its jobs have left, exit hooks, and the end of idle children.

test_worker_child_exit_ledger.py mixes these ends at random."""

import signal
import time

import pytest

from parts import FileBus, poll
from parts.family import await_ends, is_alive
from test_worker_processes import FRESH, GEVENT, Jobs, await_handled, read_losses

long = pytest.mark.long
# A job's leftover waits for the file `released`.
LEFTOVERS = '''
    import concurrent.futures
    from celadon._children import child, leftovers

    def send_mail():
        held(None, None)
        with concurrent.futures.ThreadPoolExecutor() as executor:  # which Python's exit would refuse
            executor.submit(note, 'mail', os.getpid())

    def thread(event, bus): threading.Thread(target=send_mail, name='mailer').start()
    def daemon(event, bus): threading.Thread(target=send_mail, daemon=True).start()
    def leak(event, bus): kept.append(b'x' * (130 << 20))

    def executor(event, bus):
        kept.append(concurrent.futures.ThreadPoolExecutor())
        kept[-1].submit(send_mail)

    def executor_in_c(event, bus):
        kept.append(concurrent.futures.ThreadPoolExecutor(1))
        kept[-1].submit(os.system, 'until [ -e released ]; do sleep 0.01; done')
        kept[-1].submit(send_mail)

    def idle_executors(event, bus):
        for kind in concurrent.futures.ThreadPoolExecutor, concurrent.futures.ProcessPoolExecutor:
            kept.append(kind(1))
            kept[-1].submit(abs, 1).result()

    def finish(runner, *arguments, original=child._Runner.finish):
        note('ending', os.getpid())
        original(runner, *arguments)
    child._Runner.finish = finish
    children.THREADS_S = float(os.getenv('THREADS_S', 600))'''
SHARED_FOLDER = '''
    import shutil
    os.mkdir('cache')
    atexit.register(lambda: (note('import hook', os.getpid()), shutil.rmtree('cache', ignore_errors=True)))'''
SHORT_IDLING = '''
    children.IDLE_S, children.ROUND_S = 0.1, 0.02

    def on_line(child, line, original=children.Child._on_line):
        note(line.decode(), child.pid)
        original(child, line)
    children.Child._on_line = on_line

    def together(event, bus):
        globals()[os.getenv('LEFTOVER', 'good')](event, bus)
        while open('notes').read().count('together') < 3:
            time.sleep(0.01)'''


@pytest.fixture
def jobs(tmp_path):
    return Jobs(tmp_path, FileBus(tmp_path / 'bus.db'))


def let_a_wrong_exit_happen():
    time.sleep(0.3)


# --- Threads -----------------------------------------------------------------------------------

@pytest.mark.parametrize('job, setup', [('thread', ''), ('executor', ''), ('executor_in_c', ''), pytest.param('thread', FRESH, marks=long),
                                        pytest.param('thread', GEVENT, marks=long)], ids=['thread', 'executor', 'C', 'fresh', 'gevent'])
def test_a_stop_waits_for_the_thread_of_a_finished_job_but_the_next_job_does_not(jobs, job, setup):
    jobs.extend(setup)
    jobs.extend(LEFTOVERS)
    with jobs.work('--concurrency', '1') as worker:
        jobs.publish(job, 'good')
        await_handled(worker, 2)
        worker.send_signal(signal.SIGTERM)
        jobs.await_notes('ending')
        let_a_wrong_exit_happen()
        jobs.release()
        assert worker.wait_exit() == 0 and not worker.count('WORKER-THREAD-UNFINISHED')
    assert jobs.notes('mail') == jobs.notes(job) == jobs.notes('good')


def test_a_stop_waits_for_no_daemon_and_no_idle_executor(jobs):
    jobs.extend(LEFTOVERS)
    with jobs.work('--concurrency', '1') as worker:
        jobs.publish('idle_executors', 'daemon')
        await_handled(worker, 2)
        assert worker.stop() == 0 and not worker.count('WORKER-THREAD-UNFINISHED')


@long
def test_a_child_with_a_leak_finishes_its_thread_while_its_successor_works(jobs):
    jobs.extend(LEFTOVERS)
    with jobs.work('--concurrency', '1', '--max-memory', '200M', GRACE_S='0.1') as worker:
        jobs.publish('thread', 'leak', 'good')
        await_handled(worker, 3)
        let_a_wrong_exit_happen()
        jobs.release()
        await_ends(jobs.notes('leak'))
        assert jobs.notes('mail') == jobs.notes('leak') != jobs.notes('good') and read_losses(worker) == {}


@long
@pytest.mark.parametrize('ending', ['stop', 'leak'])
def test_an_endless_thread_is_named_and_the_exit_hooks_still_run(jobs, ending):
    jobs.extend(LEFTOVERS)
    jobs.extend('''
        leftovers.EXIT_WAIT_S = 1
        def add_hook(event, bus): atexit.register(note, 'job hook')''')
    with jobs.work('--concurrency', '1', '--max-memory', '200M', THREADS_S='0.2', GRACE_S='600') as worker:
        jobs.publish('add_hook', 'thread', 'leak' if ending == 'leak' else 'good')
        await_handled(worker, 3)
        if ending == 'stop':
            assert worker.stop() == 0
        assert 'mailer' in worker.wait_for('WORKER-THREAD-UNFINISHED')
        await_ends(jobs.notes('thread'))
    assert jobs.notes('job hook') and not jobs.notes('mail')


@long
def test_the_retry_of_a_timeout_does_not_wait_for_a_thread(jobs):
    jobs.extend(LEFTOVERS)
    with jobs.work('--concurrency', '1', '--timeout', '2', GRACE_S='0.2') as worker:
        jobs.publish('thread', 'hang')
        assert 'timeout of 2 s' in jobs.take_errors(1)['hang']
        assert not is_alive(*jobs.notes('thread')) and not worker.count('WORKER-THREAD-UNFINISHED')


# --- The import's exit hooks -------------------------------------------------------------------

@pytest.mark.parametrize('slow', ['held', 'thread'], ids=['job', 'thread'])
def test_at_a_stop_no_child_runs_the_hooks_of_the_import_while_another_child_works(jobs, slow):
    jobs.extend(LEFTOVERS)
    jobs.extend(SHARED_FOLDER)
    jobs.extend('''
        def until_stop(event, bus):
            while True:
                event.raise_if_stopping()
                time.sleep(0.01)''')
    with jobs.work() as worker:
        jobs.publish('until_stop', slow)
        pids = jobs.await_notes('until_stop') + jobs.await_notes(slow)
        worker.send_signal(signal.SIGTERM)
        jobs.await_notes('ending')
        let_a_wrong_exit_happen()
        assert (jobs.folder / 'cache').exists()
        jobs.release()
        assert worker.wait_exit() == 0
    assert sorted(jobs.notes('import hook')) == sorted([worker.pid, *pids])


@long
def test_a_timeout_during_a_stop_skips_the_hooks_of_the_import(jobs):
    jobs.extend(LEFTOVERS)
    jobs.extend(SHARED_FOLDER)
    jobs.extend('''
        async def workers(bus):
            yield [bus.worker(handle, queue='orders', timeout=600), bus.worker(handle, queue='reports', timeout=2, max_attempts=1)]''')
    jobs.publish('held')
    with jobs.start('jobs:workers', '--processes') as worker:
        jobs.await_notes('held')
        jobs.bus.publish(b'"hang"', exchange='', key='reports')
        pids = jobs.await_notes('hang')
        worker.send_signal(signal.SIGTERM)
        await_ends(pids)
        assert (jobs.folder / 'cache').exists()
        jobs.release()
        assert worker.wait_exit() == 0
    assert sorted(jobs.notes('import hook')) == sorted([worker.pid, *jobs.notes('held')])


@long
def test_a_replaced_child_runs_the_hook_of_posthog(jobs):
    (jobs.folder / 'posthog.py').write_text("import atexit, os\natexit.register(lambda: open(f'sent by {os.getpid()}', 'w').close())")
    jobs.extend(LEFTOVERS)
    jobs.extend('import posthog')
    with jobs.work('--max-memory', '200M'):
        jobs.publish('leak')
        pid, = jobs.await_notes('leak')
        await_ends([pid])
        assert (jobs.folder / f'sent by {pid}').exists()


# --- Idle children -----------------------------------------------------------------------------

def start_three_children(jobs, worker):
    jobs.publish(*['together'] * 3)
    await_handled(worker, 3)
    return jobs.notes('together')


def await_only_one(pids):
    poll(lambda: sum(map(is_alive, pids)) == 1, 'the end of two children')


@pytest.mark.parametrize('setup', ['', pytest.param(FRESH, marks=long)], ids=['forked', 'fresh'])
def test_idle_children_end_with_the_hooks_of_their_jobs_and_the_queue_keeps_one_child(jobs, setup):
    jobs.extend(setup)
    jobs.extend(SHORT_IDLING)
    jobs.extend('''
        def leave_harmless_things(event, bus):
            import concurrent.futures
            atexit.register(note, 'job hook', os.getpid())
            threading.Thread(target=time.sleep, args=[600], daemon=True).start()
            kept.extend([concurrent.futures.ThreadPoolExecutor(), subprocess.Popen(['true'])])
            kept[0].submit(abs, 1)''')
    with jobs.work(LEFTOVER='leave_harmless_things') as worker:
        pids = start_three_children(jobs, worker)
        await_only_one(pids)
        let_a_wrong_exit_happen()
        last, = filter(is_alive, pids)
        assert {*jobs.notes('job hook'), last} == set(pids) and read_losses(worker) == {}
        jobs.publish('good')
        assert jobs.await_notes('good') == [last]


@long
def test_spare_children_also_end_beside_a_stream_of_events(jobs):
    jobs.extend(SHORT_IDLING)
    jobs.extend('children.IDLE_S = 1')
    with jobs.work() as worker:
        pids = start_three_children(jobs, worker)

        def is_one_left_after_an_event():
            count = len(jobs.notes('good'))
            jobs.publish('good')
            await_handled(worker, 3 + count + 1)
            return sum(map(is_alive, pids)) == 1

        poll(is_one_left_after_an_event, 'the end of two children')
        assert read_losses(worker) == {}


def test_children_stay_until_they_have_been_idle_for_long(jobs):
    jobs.extend(SHORT_IDLING)
    jobs.extend('children.IDLE_S = 600')
    with jobs.work() as worker:
        pids = start_three_children(jobs, worker)
        let_a_wrong_exit_happen()
        assert all(map(is_alive, pids)) and not jobs.notes('stays')


@pytest.mark.parametrize('job', ['thread', 'executor', 'outbox_helper', 'subprocess_beside_a_zombie'])
def test_an_idle_child_stays_until_its_work_has_ended(jobs, job):
    jobs.extend(LEFTOVERS)
    jobs.extend(SHORT_IDLING)
    jobs.extend('''
        def outbox_helper(event, bus): threading.Thread(target=send_mail, name=leftovers.OUTBOX_THREAD, daemon=True).start()

        def subprocess_beside_a_zombie(event, bus):
            kept.append(subprocess.Popen(['true']))
            kept.append(multiprocessing.get_context('fork').Process(target=send_mail))
            kept[-1].start()''')
    with jobs.work(LEFTOVER=job, PYTHONWARNINGS='ignore') as worker:
        pids = start_three_children(jobs, worker)
        poll(lambda: set(jobs.notes('stays')) == set(pids), 'the refusal of each child')
        jobs.release()
        jobs.await_notes('mail', 3)
        await_only_one(pids)


@pytest.mark.parametrize('setup', ["atexit.register(note, 'import hook')", f"{FRESH}; atexit.register(note, 'import hook')",
                                   "os.environ['PROMETHEUS_MULTIPROC_DIR'] = '.'"], ids=['hook', 'hook of a fresh child', 'Prometheus'])
def test_an_unknown_hook_of_the_import_or_the_files_of_prometheus_keep_all_children(jobs, setup):
    jobs.extend(setup)
    jobs.extend(SHORT_IDLING)
    with jobs.work() as worker:
        pids = start_three_children(jobs, worker)
        poll(lambda: set(jobs.notes('stays')) == set(pids), 'the refusal of each child')
        assert all(map(is_alive, pids)) and not jobs.notes('import hook') and worker.stop() == 0
