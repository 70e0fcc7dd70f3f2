# SPDX-License-Identifier: Apache-2.0
"""`celadon worker --processes`. test_worker_processes_ledger.py has random kills, and tests/pip/test_django_processes.py has Django's tasks."""

import json
import os
import random
import shutil
import signal
import subprocess
import sys
import textwrap

import pytest

from parts import FileBus, poll
from parts.family import await_ends, children_of, descendants_of, is_alive
from parts.worker_command import Application, WorkerProcess

pytest.importorskip('celadon', reason='built without the headers of Python')
long = pytest.mark.long

# A payload names a function of this module.
JOBS = '''
import atexit, contextlib, ctypes, functools, json, multiprocessing, os, resource, signal, socket, subprocess, sys, threading, time
import celadon
from celadon._children import children
from celadon._worker import worker

resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
children.GRACE_S = float(os.getenv('GRACE_S', children.GRACE_S))
kept = []

def note(kind, value=None):
    with open('notes', 'a') as file:
        file.write(json.dumps([kind, value]) + '\\n')

note('import', os.getpid())

def handle(event, bus):
    note(event.payload, os.getpid())
    return globals()[event.payload](event, bus)

def good(event, bus):
    time.sleep(0.02)

def held(event, bus):
    while not os.path.exists('released'):
        time.sleep(0.01)

def segfault(event, bus):
    ctypes.string_at(0)

def exit_now(event, bus):
    os._exit(0)

def killed(event, bus):
    os.kill(os.getpid(), signal.SIGKILL)

def eat(event, bus):
    kept.append(b'x' * (100 << 20))
    time.sleep(600)

def hang(event, bus):
    try:
        time.sleep(600)
    finally:
        note('finally')

def hang_in_c(event, bus):
    note('subprocess', subprocess.Popen(['sleep', '600']).pid)
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    ctypes.PyDLL(None).sleep(600)
'''
CAUSES = {'segfault': 'was killed by SIGSEGV', 'exit_now': 'has exited with status 0', 'killed': 'was killed by SIGKILL',
          'eat': 'has exceeded its memory limit of 100 MiB'}
FRESH = 'connection = socket.socketpair()'
STOP_THREAD_STAYS = 'import celadon._children.child; celadon._children.child.POLLRDHUP = 0'  # as if the command were slow
GEVENT = 'from gevent import monkey; monkey.patch_all()'
RESTARTED_THREAD = ('start_exporter = lambda: threading.Thread(target=time.sleep, args=[600], daemon=True).start(); start_exporter(); '
                    'os.register_at_fork(after_in_child=start_exporter)')


class Jobs(Application):
    def __init__(self, folder, bus):
        super().__init__(folder, bus.url(), jobs=JOBS)
        self.bus = bus
        (folder / 'notes').touch()

    def extend(self, source):
        with open(self.folder / 'jobs.py', 'a') as file:
            file.write(textwrap.dedent(source) + '\n')

    def work(self, *flags, **variables):
        return self.start('jobs:handle', '--queue', 'orders', '--processes', '--timeout', '10m', '--max-attempts', '1', '--http', '127.0.0.1:0',
                          *flags, **variables)

    def publish(self, *payloads):
        self.bus.publish(*(json.dumps(payload).encode() for payload in payloads), exchange='', key='orders')

    def notes(self, kind):
        lines = (self.folder / 'notes').read_text().split('\n')[:-1]
        return [value for name, value in map(json.loads, lines) if name == kind]

    def await_notes(self, kind, count=1):
        poll(lambda: len(self.notes(kind)) >= count, f'{count} notes of {kind}')
        return self.notes(kind)

    def take_errors(self, count=None):
        return {json.loads(letter.body): letter.headers['x-celadon-error'] for letter in self.bus.take('orders.dead', count)}

    def release(self):
        (self.folder / 'released').touch()


@pytest.fixture
def jobs(tmp_path):
    return Jobs(tmp_path, FileBus(tmp_path / 'bus.db'))


def await_handled(worker, count):
    poll(lambda: worker.read_metrics()['handled_total{queue="orders"}'] == count, f'{count} successes')


def read_losses(worker):
    return {name.split('"')[3]: count for name, count in worker.read_metrics().items() if name.startswith('processes_lost_total') and count}


# --- Bad jobs ----------------------------------------------------------------------------------

@pytest.mark.parametrize('setup', ['', pytest.param(FRESH, marks=long)], ids=['forked', 'fresh'])
def test_a_crash_fails_only_its_own_attempt_and_its_dead_letter_names_the_cause(jobs, setup):
    jobs.extend(setup)
    with jobs.work('--max-memory', '100M') as worker:
        jobs.publish('held', *CAUSES, 'good')
        errors = jobs.take_errors(len(CAUSES))
        jobs.release()
        await_handled(worker, 2)
        assert read_losses(worker) == {'crash': 2, 'killed': 1, 'memory': 1}
        assert worker.stop() == 0 and worker.count('in segfault'), 'the traceback of the crash is missing'
    for name, cause in CAUSES.items():
        assert f'ProcessLost("the handler\'s process {cause}' in errors[name]
    assert [len(jobs.notes(name)) for name in ('held', 'good', *CAUSES)] == [1] * 6


@long
def test_a_timeout_raises_in_the_job_and_also_fails_a_job_that_swallows_the_exception(jobs):
    jobs.extend('''
        def swallow(event, bus):
            with contextlib.suppress(BaseException):
                time.sleep(600)''')
    with jobs.work('--timeout', '1', GRACE_S='600') as worker:
        jobs.publish('hang', 'swallow')
        errors = jobs.take_errors(2)
        assert not any(map(is_alive, jobs.notes('hang') + jobs.notes('swallow'))) and read_losses(worker) == {'timeout': 2}
        assert worker.stop() == 0 and worker.count('in hang'), 'the traceback shows where the job was'
    assert all("TimeoutError('the handler has exceeded its timeout of 1 s')" in error for error in errors.values()) and jobs.notes('finally')


@long
def test_a_job_that_ignores_its_timeout_is_killed_with_its_subprocess_before_the_retry(jobs):
    with jobs.work('--timeout', '1', '--max-attempts', '2', '--backoff', '1', GRACE_S='0.2'):
        jobs.publish('hang_in_c')
        first, _ = jobs.await_notes('hang_in_c', 2)
        assert not is_alive(first) and not is_alive(jobs.notes('subprocess')[0])
        assert 'after its timeout of 1 s' in jobs.take_errors(1)['hang_in_c']


@long
def test_a_leak_replaces_the_child_and_fails_no_job_however_fast_the_jobs_are(jobs):
    jobs.extend("def leak(event, bus): kept.append(b'x' * (8 << 20))")
    jobs.publish(*['leak'] * 40)
    with jobs.work('--max-memory', '80M', '--concurrency', '1', '--prefetch', '40') as worker:
        await_handled(worker, 40)
        assert read_losses(worker) == {}
    pids = jobs.notes('leak')
    assert len(pids) == 40 and 1 < max(map(pids.count, pids)) <= 5


def test_a_long_attempt_has_a_gauge_and_a_warning(jobs):
    jobs.extend('worker.LONG_ATTEMPT_S = 0.2')
    with jobs.work() as worker:
        def age_s():
            return worker.read_metrics()['oldest_attempt_seconds{queue="orders"}']

        assert age_s() == 0
        jobs.bus.publish(b'"held"', exchange='', key='orders', properties={'message_id': 'order-17', 'type': 'book'})
        poll(lambda: age_s() >= 0.2, 'the gauge')
        assert "event 'order-17' of type 'book'" in worker.wait_for('WORKER-LONG-ATTEMPT')
        jobs.release()
        poll(lambda: age_s() == 0, 'the end of the attempt')


@pytest.mark.parametrize('error', ['ValueError', 'celadon.Reject'])
def test_only_the_start_of_a_huge_error_travels_to_the_command(jobs, error):
    """The transfer of a whole text would count towards the timeout."""
    jobs.extend(f'''
        def huge(event, bus): raise {error}('x' * 300000)
        def small(event, bus): raise {error}('x' * 900 + 'end')

        def on_reply(child, reply, original=children.Child._on_reply):
            note('reply', len(reply.text))
            original(child, reply)
        children.Child._on_reply = on_reply''')
    with jobs.work():
        jobs.publish('huge', 'small')
        errors = jobs.take_errors(2)
    assert 'x' * 900 in errors['huge'] and 'xend' in errors['small'] and max(jobs.notes('reply')) == 4000


# --- What works in a thread --------------------------------------------------------------------

def test_a_child_reports_each_result_as_a_thread_does(jobs):
    jobs.extend('''
        class Unpicklable(Exception):
            def __reduce__(self): raise TypeError

        def reject(event, bus): raise celadon.Reject('no price')
        def retry(event, bus): raise celadon.Retry(after=60, reason='busy')
        def error(event, bus): raise Unpicklable('rabbit://user:secret@host/ ' + 'ü' * 9000)
        def leave(event, bus): sys.exit(0)
        def result(event, bus): return False
        def drop_send(event, bus): bus.publish('mails', 'dropped')

        def send(event, bus):
            celadon.wait(bus.publish('mails', 1, declare=True))
            celadon.publish(os.environ['CELADON_URL'], 'mails', 2)
            return bus.publish('mails', 3)''')
    names, errors = ['reject', 'retry', 'error', 'leave', 'result', 'drop_send'], []
    for flags in [], ['--processes']:
        with jobs.start('jobs:handle', '--queue', 'orders', '--max-attempts', '1', *flags) as worker:
            jobs.publish('send', *names)
            errors.append(jobs.take_errors(len(names)))
            assert [message.body for message in jobs.bus.take('mails', 3)] == [b'1', b'2', b'3']
            assert worker.stop() == 0 and worker.count('WORKER-HANDLER-FAILED') == 4 and not worker.count('secret@host/ ü')
    assert errors[0] == errors[1] and not jobs.take_errors()


@long
def test_a_retry_keeps_its_delay_and_a_failed_attempt_frees_its_variables(jobs):
    jobs.extend('''
        import gc
        gc.disable()

        class Lock:
            def __del__(self): note('freed')

        def reject(event, bus):
            lock = Lock()
            raise celadon.Reject('no price')

        def retry(event, bus):
            event.lock = Lock()
            raise celadon.Retry(after=3600)''')
    with jobs.work('--max-attempts', '2') as worker:
        jobs.publish('reject', 'retry')
        assert 'retried after 3600 s' in worker.wait_for('WORKER-RETRY')
        jobs.await_notes('freed', 2)


@long
def test_a_job_uses_subprocesses_and_pools(jobs):
    jobs.extend('''
        def use_pools(event, bus):
            sleeper = subprocess.Popen(['sleep', '600'])
            sleeper.terminate()
            assert sleeper.wait() == -signal.SIGTERM
            for method in multiprocessing.get_all_start_methods():
                with multiprocessing.get_context(method).Pool(1) as pool:
                    assert pool.map(abs, [-1]) == [1]

        def return_twice(event, bus):
            if pid := os.fork():
                os.waitpid(pid, 0)''')
    with jobs.work() as worker:
        jobs.publish('use_pools', 'return_twice')
        await_handled(worker, 2)
        assert worker.stop() == 0 and not worker.count('Traceback')


@long
def test_each_worker_keeps_its_children_and_the_function_with_yield_runs_once(jobs):
    jobs.extend('''
        async def in_the_command(event): note('coroutine', os.getpid())
        def with_prefix(prefix, event): note(prefix, os.getpid())

        async def workers(bus):
            note('workers', os.getpid())
            yield [bus.worker(handle, queue='orders', concurrency=1), bus.worker(functools.partial(with_prefix, 'mail'), queue='mails'),
                   bus.worker(in_the_command, queue='calls')]''')
    for queue in ['orders', 'mails', 'calls'] * 3:
        jobs.bus.publish(b'"good"', exchange='', key=queue)
    with jobs.start('jobs:workers', '--processes') as worker:
        good, mail, coroutine = (set(jobs.await_notes(kind, 3)) for kind in ('good', 'mail', 'coroutine'))
        assert 'up to 5 child processes' in worker.wait_for('WORKER-PROCESSES')
    assert len(good) == 1 and not good & mail and worker.pid not in good | mail and coroutine == {worker.pid} and jobs.notes('workers') == [worker.pid]


@long
def test_a_notification_reaches_a_child(jobs):
    jobs.extend("def listen(event): note(event.event_type, event.payload)")
    with jobs.start('jobs:listen', '--pool', 'audit', '--exchange', 'nova', '--processes'):
        jobs.bus.publish(b'{"event_type": "created", "payload": {"server": 17}}')
        assert jobs.await_notes('created') == [{'server': 17}]


# --- The stop ----------------------------------------------------------------------------------

@pytest.mark.parametrize('number, setup', [(signal.SIGTERM, ''), pytest.param(signal.SIGINT, GEVENT, marks=long)], ids=['forked', 'fresh'])
def test_a_signal_to_all_processes_finishes_a_job_and_requeues_a_job_that_asks(jobs, number, setup):
    jobs.extend(setup)
    jobs.extend('''
        atexit.register(lambda: note('exit', os.getpid()))

        def steps(event, bus):
            while True:
                event.raise_if_stopping()
                time.sleep(0.01)''')
    with jobs.work() as worker:
        jobs.publish('held', 'steps')
        pids, family = jobs.await_notes('held') + jobs.await_notes('steps'), descendants_of(worker.pid)
        for pid in *family, worker.pid:
            os.kill(pid, number)
        worker.wait_for('has stopped, and the event is requeued')
        jobs.release()
        assert worker.wait_exit() == 0 and not any(map(is_alive, family))
    assert set(pids) <= set(jobs.notes('exit')) and not jobs.take_errors()
    assert [message.body for message in jobs.bus.take('orders')] == [b'"steps"']


@pytest.mark.parametrize('signals, setup', [([signal.SIGKILL], ''), pytest.param([signal.SIGKILL], FRESH, marks=long),
                                            pytest.param([signal.SIGTERM] * 2, '', marks=long), pytest.param([signal.SIGINT] * 2, '', marks=long)])
def test_no_process_outlives_the_command(jobs, signals, setup):
    jobs.extend(setup)
    with jobs.work() as worker:
        jobs.publish('hang_in_c', 'good')
        await_handled(worker, 1)
        subprocess_id, = jobs.await_notes('subprocess')
        family = descendants_of(worker.pid)
        for number in signals[:-1]:
            worker.send_signal(number)
            worker.wait_for('WORKER-STOPPING')
        worker.send_signal(signals[-1])
        await_ends([worker.pid, *family])
    assert subprocess_id in family and [message.body for message in jobs.bus.take('orders', 1)] == [b'"hang_in_c"']


@long
@pytest.mark.skipif(not shutil.which('unshare') or subprocess.run(['unshare', '-rpf', '--mount-proc', 'true'], capture_output=True).returncode,
                    reason='namespaces are not permitted')
def test_process_1_reaps_the_subprocesses_of_a_killed_child(jobs):
    with WorkerProcess('unshare', '-rpf', '--mount-proc', sys.executable, '-m', 'celadon', 'worker', 'jobs:handle', '--queue', 'orders', '--processes',
                       '--timeout', '1', '--max-attempts', '1', cwd=jobs.folder, env=jobs.environment | {'GRACE_S': '0.2'}) as namespace:
        namespace.wait_for('WORKER-READY')
        jobs.publish('hang_in_c')
        jobs.take_errors(1)
        poll(lambda: len(descendants_of(namespace.pid)) == 2, 'only the command and its fork server')


# --- Starting children -------------------------------------------------------------------------

@pytest.mark.parametrize('setup, obstacle', [
    ("connection = socket.create_server(('127.0.0.1', 0))", 'has left socket:'),
    ("file = open('jobs.py')", 'jobs.py open'),
    ("threading.Thread(target=time.sleep, args=[600], name='scheduler', daemon=True).start()", "thread 'scheduler'"),
    ('libc = ctypes.CDLL(None); libc.pthread_create(ctypes.byref(ctypes.c_long()), None, libc.pause, None)', 'native thread'),
    (GEVENT, 'patched threads'),
    (f'{RESTARTED_THREAD}; start_exporter()', "thread 'Thread-1"),
    (RESTARTED_THREAD, None),
    ('''
     import logging
     log, device, statsd = logging.FileHandler('log'), open('/dev/urandom'), socket.socket(type=socket.SOCK_DGRAM)
     def start_exporter(): threading.Thread(target=time.sleep, args=[600], name='exporter', daemon=True).start()
     start_exporter()
     os.register_at_fork(after_in_child=start_exporter)''', None),
], ids=['socket', 'file', 'thread', 'native thread', 'gevent', 'one of two threads', 'numbered thread', 'safe'])
def test_children_are_forked_unless_they_would_share_a_connection_or_miss_a_thread(jobs, setup, obstacle):
    jobs.extend(setup)
    with jobs.work('--concurrency', '1') as worker:
        assert (obstacle or 'forked on demand') in worker.wait_for('WORKER-PROCESSES')
        jobs.publish('good')
        await_handled(worker, 1)
        assert worker.stop() == 0
    assert jobs.notes('import') == [worker.pid, *(jobs.notes('good') if obstacle else ())]


@pytest.mark.parametrize('setup, kind', [(RESTARTED_THREAD, 'forked on demand'), (f'{RESTARTED_THREAD}; start_exporter()', 'import the application again')],
                         ids=['forked', 'fresh'])
def test_warnings_as_errors_do_not_change_the_start_after_a_thread_of_the_import(jobs, setup, kind):
    """Python 3.15 raises the warning about a fork beside a thread."""
    jobs.extend(setup)
    with jobs.work(PYTHONWARNINGS='error') as worker:
        jobs.publish('good')
        await_handled(worker, 1)
        assert kind in worker.wait_for('WORKER-PROCESSES') and read_losses(worker) == {}
        assert worker.stop() == 0 and not worker.count('DeprecationWarning') and not worker.count('WORKER-FORK-SERVER-LOST')


def draw_in_two_children(jobs, source):
    """`source` defines `draws`, a dict of functions. Returns the names of those functions whose numbers differ between the children."""
    jobs.extend(source)
    jobs.extend('''
        def draw(event, bus):
            note('numbers', {name: function() for name, function in draws.items()})
            held(event, bus)''')
    with jobs.work() as worker:
        assert 'forked on demand' in worker.wait_for('WORKER-PROCESSES')
        jobs.publish('draw', 'draw')
        first, second = jobs.await_notes('numbers', 2)
    return {name for name in first if first[name] != second[name]}


@pytest.mark.parametrize('setup', ['', 'import gc; gc.freeze()'], ids=['plain', 'frozen'])
def test_each_child_seeds_a_generator_again_unless_the_import_has_seeded_or_used_it(jobs, setup):
    assert draw_in_two_children(jobs, f'''
        import random
        class Dice(random.Random): pass
        used = random.Random()
        used.random()
        generators = dict(module=random, unseeded=random.Random(), subclass=Dice(), system=random.SystemRandom(), used=used,
                          number=random.Random(42), large=random.Random(7 ** 300), text=random.Random('shop'))
        draws = {{name: generator.random for name, generator in generators.items()}}
        {setup}''') == {'module', 'unseeded', 'subclass', 'system'}
    assert jobs.notes('numbers')[0]['number'] == random.Random(42).random()


@long
@pytest.mark.parametrize('setup, ending', [('', 'hang'), ('', 'leak'), (FRESH, 'hang'), (f'{FRESH}; {STOP_THREAD_STAYS}', 'hang')],
                         ids=['timeout', 'leak', 'fresh', 'slow command'])
def test_a_replaced_child_keeps_the_files_of_the_import_and_cleans_up_after_its_jobs(jobs, setup, ending):
    jobs.extend(setup)
    jobs.extend('''
        import tempfile
        folder, key = tempfile.TemporaryDirectory(dir='.'), tempfile.mkdtemp(dir='.')
        atexit.register(lambda: (note('import hook', os.getpid()), os.rmdir(key)))
        journal = open('journal', 'a')

        def leak(event, bus): kept.append(b'x' * (130 << 20))
        def read(event, bus): os.stat(folder.name), os.stat(key)

        def leave_things(event, bus):
            atexit.register(note, 'job hook')
            kept.append(tempfile.TemporaryDirectory(dir='.', prefix='scratch'))
            journal.write('buffered')''')
    with jobs.work('--concurrency', '1', '--timeout', '2', '--max-memory', '200M') as worker:
        jobs.publish('leave_things', ending, 'read')
        first, = jobs.await_notes(ending)
        await_ends([first])
        await_handled(worker, 2 + (ending == 'leak'))
        assert jobs.notes('import hook') == ([first] if setup else [])
        assert jobs.notes('job hook') and not list(jobs.folder.glob('scratch*')) and (jobs.folder / 'journal').read_text() == 'buffered'
        assert worker.stop() == 0 and jobs.notes('read')[0] in jobs.notes('import hook')


@long
def test_after_a_stop_a_file_of_the_import_has_each_buffered_line_once(jobs):
    jobs.extend('''
        journal = open('journal', 'a')
        print('import', file=journal)
        atexit.register(lambda: print('hook', os.getpid(), file=journal))

        def write(event, bus):
            global later
            later = open('journal', 'a')
            print('job', os.getpid(), file=journal)
            print('later', os.getpid(), file=later)
            held(event, bus)''')
    with jobs.work('--concurrency', '2') as worker:
        jobs.publish('write', 'write')
        children = jobs.await_notes('write', 2)
        jobs.release()
        await_handled(worker, 2)
        assert worker.stop() == 0 and len(jobs.notes('import')) == 1
    expected = ['import', f'hook {worker.pid}', *(f'{kind} {child}' for kind in ('job', 'later', 'hook') for child in children)]
    assert sorted((jobs.folder / 'journal').read_text().splitlines()) == sorted(expected)


@long
@pytest.mark.parametrize('setup', ['', FRESH], ids=['forked', 'fresh'])
def test_a_child_that_is_killed_in_an_exit_hook_has_flushed_the_lines_of_its_jobs(jobs, setup):
    jobs.extend(f'''
        {setup}
        journal = open('journal', 'a')

        def write(event, bus):
            journal.write('job')
            atexit.register(killed, event, bus)''')
    with jobs.work() as worker:
        jobs.publish('write')
        await_handled(worker, 1)
        assert worker.stop() == 0
    assert (jobs.folder / 'journal').read_text() == 'job'


@long
def test_the_thread_of_the_probes_does_not_keep_a_file_from_being_flushed(jobs):
    jobs.extend("journal = open('journal', 'a')\ndef write(event, bus): journal.write('job')")
    with jobs.start('jobs:handle', '--queue', 'orders', '--http', '127.0.0.1:0') as worker:
        jobs.publish('write')
        await_handled(worker, 1)
        assert worker.stop() == 0
    assert (jobs.folder / 'journal').read_text() == 'job'


@pytest.mark.parametrize('handler, is_refused', [
    ("RotatingFileHandler('log', maxBytes=1000, backupCount=1)", True),
    ("MemoryHandler(10, target=type('Own', (TimedRotatingFileHandler,), {})('log'))", True),
    ("RotatingFileHandler('log')", False), ("WatchedFileHandler('log')", False),
    ("type('Locking', (TimedRotatingFileHandler,), {'__module__': 'concurrent_log_handler'})('log')", False),
], ids=['size', 'time', 'no rotation', 'watched', 'locking'])
def test_a_log_file_that_each_child_would_rotate_is_refused(jobs, handler, is_refused):
    jobs.extend(f"import logging\nfrom logging.handlers import *\nlogging.getLogger('shop.orders').addHandler({handler})")
    if is_refused:
        status, errors = jobs.fail('jobs:handle', '--queue', 'orders', '--processes')
        assert status == 1 and f'of {jobs.folder}/log would lose lines' in errors and 'WatchedFileHandler' in errors
    else:
        with jobs.work() as worker:
            assert worker.stop() == 0


@long
def test_a_wait_for_a_child_is_a_stall_but_a_long_job_is_not(jobs):
    jobs.extend(f'''
        {FRESH}
        assert not os.path.exists('broken')
        children.STALL_S, children.ROUND_S = 1, 0.1''')
    with jobs.work() as worker:
        jobs.publish('held')
        poll(lambda: worker.read_metrics()['oldest_attempt_seconds{queue="orders"}'] > 1.5, 'a long job')
        assert not worker.read_metrics()['stalled{queue="orders"}'] and not worker.count('WORKER-STALLED')
        (jobs.folder / 'broken').touch()
        jobs.publish('good')
        assert 'for a child process' in worker.wait_for('WORKER-STALLED')
        poll(lambda: worker.read_metrics()['stalled{queue="orders"}'] and not worker.read_metrics()['ready'], 'the probes')
        (jobs.folder / 'broken').unlink()
        worker.wait_for('WORKER-RESUMED')
        jobs.release()
        await_handled(worker, 2)
        assert not worker.read_metrics()['stalled{queue="orders"}']


@long
def test_a_child_that_dies_before_its_event_or_cannot_start_uses_no_attempt(jobs):
    jobs.extend(f"{FRESH}\nassert not os.path.exists('broken')")
    with jobs.work('--concurrency', '1') as worker:
        child, = children_of(worker.pid)
        os.kill(child, signal.SIGSTOP)
        jobs.publish('good')
        poll(lambda: worker.read_metrics()['oldest_attempt_seconds{queue="orders"}'], 'the unread event')
        (jobs.folder / 'broken').touch()
        os.kill(child, signal.SIGKILL)
        assert 'has exited with status 1' in worker.wait_for('WORKER-PROCESS-FAILED')
        (jobs.folder / 'broken').unlink()
        await_handled(worker, 1)
        assert read_losses(worker).keys() == {'killed', 'start'} and not worker.count('WORKER-HANDLER-FAILED')


@long
def test_a_stop_requeues_an_event_that_waits_for_a_child(jobs):
    jobs.extend(f"{FRESH}\nif os.path.exists('broken'): time.sleep(600)")
    with jobs.work() as worker:
        (jobs.folder / 'broken').touch()
        jobs.publish('held', 'good')
        pids = jobs.await_notes('import', 3)
        worker.send_signal(signal.SIGTERM)
        worker.wait_for('has stopped, and the event is requeued')
        jobs.release()
        assert worker.wait_exit() == 0
    await_ends(pids)
    assert [message.body for message in jobs.bus.take('orders')] == [b'"good"']


@long
def test_without_the_fork_server_jobs_continue_and_new_children_are_fresh(jobs):
    with jobs.work() as worker:
        jobs.publish('held')
        jobs.await_notes('held')
        os.kill(*children_of(worker.pid), signal.SIGKILL)
        worker.wait_for('WORKER-FORK-SERVER-LOST')
        jobs.publish('segfault')
        assert 'SIGSEGV' in jobs.take_errors(1)['segfault']
        jobs.release()
        await_handled(worker, 1)
        assert worker.stop() == 0


@pytest.mark.parametrize('setup, words, status, text', [
    ('async def handle(event): pass', 'jobs:handle --queue orders --processes', 64, '--processes needs a `def` handler'),
    ('', 'jobs:handle --queue orders --max-memory 1G', 64, 'add --processes'),
    ('', 'jobs:handle --queue orders --processes --max-memory 1M', 1, 'MiB without a job'),
    (f"{FRESH}; assert len(open('notes').readlines()) == 1", 'jobs:handle --queue orders --processes', 1, 'the first child process has exited'),
    ("async def workers(bus): yield [bus.worker(lambda event: None, queue='orders')]", 'jobs:workers --processes', 1, 'cannot get a handler'),
], ids=['coroutine', 'no children', 'limit', 'first child', 'pickle'])
def test_a_start_without_usable_children_fails_and_consumes_nothing(jobs, setup, words, status, text):
    jobs.extend(setup)
    jobs.publish('good')
    actual, errors = jobs.fail(*words.split())
    assert actual == status and text in errors and not jobs.notes('good') and jobs.bus.queue('orders').ready == 1
