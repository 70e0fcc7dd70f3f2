# SPDX-License-Identifier: Apache-2.0
"""celadon.django with PyPI's Django, RabbitMQ and PostgreSQL. django_site/ has the project, and test_django_outbox.py tests the outbox."""
import json
import re
import shutil
import time
from pathlib import Path

import pytest

from django_project import DEAD, PRELUDE, QUEUE, SETUPS, WORKERS, only_on, page_block, read_metrics
from installing import ROOT
from parts import PATIENCE_S, poll, program
from parts.example import Example
from parts.worker_command import Application

RECEIVERS = '''
from celadon._django.interface import signals
from jobs.tasks import note

def receive(signal, sender, task_result, **more):
    name, = (name for name, value in vars(signals).items() if value is signal)
    value = task_result.return_value if task_result.status == 'SUCCESSFUL' else [error.exception_class.__name__ for error in task_result.errors]
    note(name, task_result.args[0], task_result.status, value, sender.__name__, bool(task_result.started_at), bool(task_result.finished_at))
    raise OSError('a faulty receiver')

for signal in signals.task_enqueued, signals.task_started, signals.task_finished:
    signal.connect(receive)
'''


# --- The manual

@only_on('6.1', '6.0')
def test_the_pages_first_run_works(setup, tmp_path):
    project = Application(shutil.copytree(ROOT / 'examples/django-store', tmp_path / 'project'), '')
    for name in 'store/settings.py', 'store/tasks.py':
        assert page_block(f'# {name}').partition('\n')[2] in (project.folder / name).read_text()
    console = page_block('$ export')
    script = '\n'.join(re.findall(r'^\$ (.*)', console, re.MULTILINE))
    script = re.sub(r'(?m)^grep .*', r'until \g<0>; do sleep 0.1; done', script)
    with open(tmp_path / 'output', 'w') as output, Example('bash', '-ec', script, cwd=project.folder, stdout=output, env=project.environment | {
            'PATH': f'{setup[0]}:{Path(program()).parent}:/usr/bin:/bin'}) as shell:
        assert shell.wait_exit() == 0 and not shell.log.items()
    without_time = lambda text: re.sub(r'(?m)^[-\d :,]+', '', text)
    assert without_time((tmp_path / 'output').read_text()) == without_time(re.sub(r'(?m)^\$ .*\n', '', console))


def test_each_queue_has_its_options_and_a_worker_can_serve_fewer_queues(site):
    site.configure({'default': {}, 'imports': {'concurrency': 1, 'prefetch': 3, 'timeout': 1500, 'quorum': False}}, {'concurrency': 2})
    site.python("echo.enqueue('default'); describe.using(queue_name='imports').enqueue()")
    with site.spawn_command('--settings', 'settings', '--queue', 'imports') as worker:
        assert 'queue shop.imports: concurrency 1, timeout 1500 s, max attempts 1' in worker.wait_for('WORKER-READY')
        assert site.await_notes('describe')[0][0]['queue'] == 'imports'
        counts = f'lists:sort([proplists:get_value(prefetch_count, C) || C <- rabbit_amqqueue:consumers_all(<<"{site.bus.name}">>)])'
        assert site.bus.broker.evaluate(counts) == '[1,3]'  # of the retry queue, and of the queue
        assert worker.stop() == 0 and not site.notes('echo')
    with site.start(WORKERS) as worker:
        worker.wait_for('queue shop.default: concurrency 2, timeout 1740 s, max attempts 1')
        site.await_notes('echo')
    with site.bus.channel() as channel:  # the broker refuses another type
        channel.queue_declare('shop.imports', durable=True, auto_delete=False)
    assert 'rabbit_quorum_queue' in site.bus.broker.evaluate(
        f'amqqueue:get_type(element(2, rabbit_amqqueue:lookup(rabbit_misc:r(<<"{site.bus.name}">>, queue, <<"{QUEUE}">>))))')
    done = site.manage('celadon_worker', '--queue=imports', '--queue', 'mail')
    assert done.returncode == 1 and "has the queue 'mail'. The queues are default, imports" in done.stderr and 'Traceback' not in done.stderr


@only_on('6.1')
def test_the_recipe_runs_a_task_once(site):
    (site.folder / 'store').mkdir()
    (site.folder / 'store/__init__.py').touch()
    (site.folder / 'store/models.py').write_text('''from django.db import models
class Invoice(models.Model):
    order_id = models.IntegerField()
''' + page_block('class FinishedTask'))
    (site.folder / 'store/tasks.py').write_text('''from django.db import transaction
from django.tasks import task
from store.models import *
''' + page_block('@task(takes_context=True)\ndef charge'))
    site.configure(INSTALLED_APPS=['celadon.django.Outbox', 'store', 'jobs'])
    site.migrate()
    site.python('from store.tasks import charge; charge.enqueue(17)')
    message, = site.bus.take(QUEUE, 1)
    for _ in range(4):
        site.bus.publish(message.body, exchange='', key=QUEUE, properties={'message_id': message.properties['message_id']})
    with site.start(WORKERS, '--http', '127.0.0.1:0') as worker:
        poll(lambda: read_metrics(worker)[f'handled_total{{queue="{QUEUE}"}}'] == 4, 'the duplicates')
    assert site.postgres.query('SELECT order_id FROM store_invoice') == [(17,)]


@only_on('6.1')
def test_the_pages_backend_for_tests_accepts_run_after(site):
    (site.folder / 'jobs/tests.py').write_text('from jobs.tasks import book\n' + page_block('from django.tasks import default_task_backend') + '''
    def test_run_after(self):
        import django.utils.timezone
        book.using(run_after=django.utils.timezone.now()).enqueue(1)
''')
    done = site.manage('test', 'jobs')
    assert done.returncode == 0 and 'Ran 2 tests' in done.stderr, done.stderr


# --- Enqueueing

def test_only_the_last_commit_publishes(site):
    site.configure(DATABASES={'default': site.database, 'other': site.database})
    site.python('''
        with contextlib.suppress(OSError), transaction.atomic():
            echo.enqueue('rolled back')
            raise OSError
        with contextlib.suppress(OSError), transaction.atomic('other'):
            with transaction.atomic():
                echo.enqueue('the outer database has rolled back')
            raise OSError
        with transaction.atomic('other'):
            with transaction.atomic():
                arguments = [3]
                echo.enqueue(arguments)
                arguments.append('too late')
                with contextlib.suppress(OSError), transaction.atomic():
                    echo.enqueue('rolled back to a savepoint')
                    raise OSError
            celadon.publish(os.environ['CELADON_URL'], 'shop.default', {'args': [2]}, declare=True, quorum=True)
        asyncio.run(echo.aenqueue(4))
        transaction.set_autocommit(False)
        with transaction.atomic():
            echo.enqueue(5)
        ''')
    assert [body['args'] for body in site.take_bodies(QUEUE)] == [[2], [[3]], [4], [5]]


def test_a_mistake_raises_before_the_commit(site):
    errors = site.python('''
        async def in_a_coroutine():
            echo.enqueue()
        @task
        def in_the_script():
            pass
        def with_url(url):
            os.environ['CELADON_URL'] = url
            echo.enqueue()
        for mistake in (lambda: book.enqueue(1, colour=2), in_the_script.enqueue, lambda: asyncio.run(in_a_coroutine()), lambda: echo.enqueue(object()),
                        lambda: echo.enqueue(float('nan')), lambda: echo.using(run_after=timezone.now() + datetime.timedelta(days=101)).enqueue(),
                        lambda: echo.using(priority=1), lambda: echo.get_result('1'), lambda: with_url(''), lambda: with_url('ftp://user:hunter2@127.0.0.1/')):
            with transaction.atomic():
                try:
                    mistake()
                except Exception as error:
                    print(error)
        ''').splitlines()
    expected = ['1 by position, and colour by name', 'not the main script', 'await echo.aenqueue', 'Unsupported type', 'JSON', 'at most 100 days', 'priority',
                'does not support retrieving', 'CELADON_URL is not set', 'CELADON_URL: ']
    assert len(errors) == len(expected) and all(words in error and 'hunter2' not in error for words, error in zip(expected, errors)), errors
    assert site.bus.queues() == {}


@only_on('6.1', '5.2')
def test_djangos_variable_lets_an_event_loop_enqueue(site):
    site.python("async def cell(): echo.enqueue('notebook')\nasyncio.run(cell())", DJANGO_ALLOW_ASYNC_UNSAFE='1')
    assert site.take_bodies(QUEUE, 1)[0]['args'] == ['notebook']


@only_on('6.1')
def test_without_declare_nothing_creates_the_queue(site):
    site.configure(options={'declare': False})
    assert 'does not exist' in site.run('python3', '-c', PRELUDE + 'echo.enqueue()').stderr and site.count_outbox_rows() == 1
    assert site.fail(WORKERS)[0] == 3 and QUEUE not in site.bus.queues()


def test_the_stored_message_is_written_and_read(site):
    result_id = site.python("print(echo.enqueue(17, colour='é').id)").strip()
    message, = site.bus.take(QUEUE, 1)
    assert re.fullmatch(rb'{"task": "jobs.tasks.echo", "args": \[17\], "kwargs": {"colour": "\\u00e9"}, '
                        rb'"enqueued_at": "[-\d]{10}T[\d:.]+\+00:00", "run_after": null}', message.body)
    assert [message.properties[name] for name in ('message_id', 'type', 'content_type', 'delivery_mode')] == [
        result_id, 'jobs.tasks.echo', 'application/json', 2]
    site.bus.publish(b'{"task": "jobs.tasks.echo", "args": [17], "kwargs": {"a": null}, "enqueued_at": "2027-01-04T09:30:00+00:00", "run_after": null}',
                     exchange='', key=QUEUE)
    with site.start(WORKERS):
        assert site.await_notes('echo') == [[[17], {'a': None}]]


# --- Running

@only_on(*SETUPS)
def test_sync_and_async_tasks_run(site):
    with site.start(WORKERS) as worker:
        site.python("echo.enqueue(1, b=[2]); Order.objects.create(id=1); count_orders.enqueue()")
        assert sorted(site.await_notes('echo', 2), key=str) == [[['from a task'], {}], [[1], {'b': [2]}]]
        assert site.notes('orders') == [[1]]
        assert worker.stop() == 0 and site.take_bodies(DEAD) == []


@pytest.mark.parametrize('use_tz, time_zone', [(True, 'Asia/Tokyo'), (False, 'Asia/Tokyo'), (False, None)])
def test_run_after_delays_a_task_whose_context_has_its_times(site, use_tz, time_zone):
    site.configure(USE_TZ=use_tz, TIME_ZONE=time_zone)
    with site.start(WORKERS):
        result_id, enqueued_at, run_after, due = site.python('''
            due = timezone.now() + datetime.timedelta(seconds=2)
            result = describe.using(run_after=due).enqueue()
            print(result.id, result.enqueued_at, due, due.timestamp(), sep='|')
            ''').split('|')
        (seen,), = site.await_notes('describe')
    assert seen.pop('now') >= float(due)
    assert seen == {'id': result_id, 'status': 'RUNNING', 'queue': 'default', 'attempt': 1, 'enqueued_at': enqueued_at, 'run_after': run_after}


def test_only_the_options_and_retry_add_attempts(site):
    site.configure({'default': {}, 'mail': {'backoff': [1, 1]}, 'limited': {'max_attempts': 2}})
    site.extend_tasks(RECEIVERS)
    site.python('''
        for how in 'error', 'exit', 'coroutine', 'retry':
            fail.enqueue(how, how)
        fail.using(queue_name='mail').enqueue('backoff')
        fail.using(queue_name='mail').enqueue('reject', 'reject')
        fail.using(queue_name='limited').enqueue('limited error')
        fail.using(queue_name='limited').enqueue('limited retry', 'retry')
        ''')
    attempts = {'error': 1, 'exit': 1, 'coroutine': 1, 'retry': 3, 'backoff': 3, 'reject': 1, 'limited error': 2, 'limited retry': 2}
    with site.start(WORKERS) as worker:
        site.await_notes('retry', 3)
        dead = [body['args'][0] for queue, count in [(DEAD, 3), ('shop.mail.dead', 2), ('shop.limited.dead', 2)] for body in site.take_bodies(queue, count)]
        assert worker.stop() == 0
    assert set(dead) == attempts.keys() - {'retry'} and site.take_bodies(DEAD) == []
    assert {name: site.notes(name) for name in attempts} == {name: [[n + 1] for n in range(count)] for name, count in attempts.items()}
    finished = sorted(note[:2] for note in site.notes('task_finished') if 'retry' in note[0])
    assert finished == [['limited retry', 'FAILED'], ['retry', 'SUCCESSFUL']]


def test_signals_are_sent_and_a_faulty_receiver_changes_nothing(site):
    site.extend_tasks(RECEIVERS)
    site.python("with transaction.atomic(): echo.enqueue('good'); fail.enqueue('bad')")
    assert site.notes('task_enqueued') == [[name, 'READY', [], 'Backend', False, False] for name in ('good', 'bad')]
    with site.start(WORKERS) as worker:
        assert sorted(site.await_notes('task_finished', 2)) == [['bad', 'FAILED', ['OSError'], 'Backend', True, True],
                                                                ['good', 'SUCCESSFUL', "{'not JSON'}", 'Backend', True, True]]
        assert site.take_bodies(DEAD, 1)[0]['args'] == ['bad']
        assert worker.stop() == 0
    assert sorted(site.notes('task_started')) == [[name, 'RUNNING', [], 'Backend', True, False] for name in ('bad', 'good')]
    assert len(site.notes('echo')) == 1 and site.take_bodies(DEAD) == site.take_bodies(QUEUE) == []


@pytest.mark.parametrize('processes', [None, False])
def test_a_stop_requeues_a_long_task_and_a_timeout_fails_it(site, processes):
    site.configure({'default': {}, 'short': {'timeout': 0.5}}, {'processes': processes})
    site.extend_tasks(RECEIVERS)
    (site.folder / 'hold').touch()
    site.python('''
        import_rows.enqueue('sync'); import_rows.enqueue('swallowing', swallows=True); import_rows_async.enqueue('async')
        import_rows.using(queue_name='short').enqueue('late')
        ''')
    with site.start(WORKERS) as worker:
        site.await_notes('begun', 4)
        assert 'timeout of 0.5 s' in site.bus.take('shop.short.dead', 1)[0].headers['x-celadon-error']
        assert worker.stop() == 0
    assert [note[:2] for note in site.notes('task_finished')] == [['late', 'FAILED']]
    (site.folder / 'hold').unlink()
    with site.start(WORKERS):
        assert sorted(site.await_notes('imported', 3)) == [['async'], ['swallowing'], ['sync']]
    assert {attempt for _, attempt in site.notes('begun')} == {1}


def test_a_message_imports_nothing_and_runs_only_a_task(site):
    site.configure(options={'concurrency': 1})  # so that one process has the lazy module
    (site.folder / 'unimported.py').write_text('from jobs.tasks import note, echo\nnote("imported")')
    site.extend_tasks('@task\ndef prepare(): add_lazy_module("lazy_module"); note("prepared")\n')  # after the start, which may read all modules
    names = ['unimported.echo', 'lazy_module.echo', 'jobs.tasks.note', 'jobs.tasks.lazy_object', 'jobs.tasks.echo.func', 'echo', '']
    with site.start(WORKERS):
        site.python('prepare.enqueue()')
        site.await_notes('prepared')
        bodies = [{'task': name, 'args': ['called'], 'kwargs': {}, 'enqueued_at': '2020-01-01T00:00:00+00:00'} for name in names]
        site.bus.publish(*map(json.dumps, bodies), '[1]', 'text', exchange='', key=QUEUE)
        errors = [letter.headers['x-celadon-error'] for letter in site.bus.take(DEAD, len(names) + 2)]
    assert sum("import its module from the application's tasks.py" in error for error in errors) == len(names)
    assert (site.folder / 'notes').read_text() == '["prepared"]\n'


@only_on('6.1', '5.2')
def test_an_operator_sees_each_task_by_its_name(site):
    site.configure({'default': {}, 'limited': {'max_attempts': 1}})
    site.python("echo.enqueue(); echo.enqueue(); fail.enqueue('a'); fail.enqueue('b', 'retry'); fail.using(queue_name='limited').enqueue('c', 'retry')")
    site.python('added.enqueue(1)', NEW='1')
    count = lambda task, outcome, queue=QUEUE: read_metrics(worker).get(f'task_seconds_count{{queue="{queue}",task="{task}",outcome="{outcome}"}}', 0)
    with site.start(WORKERS, '--http', '127.0.0.1:0') as worker:
        assert re.search("attempt 1 of task '.+' of type 'jobs.tasks.fail'", worker.wait_for('WORKER-HANDLER-FAILED'))
        assert worker.wait_for(f'moved to queue {DEAD}').endswith('(type jobs.tasks.fail)')
        poll(lambda: count('jobs.tasks.fail', 'success') and count('unknown', 'retry') >= 2, 'the retries')
        assert [count('jobs.tasks.echo', 'success'), count('jobs.tasks.fail', 'failure'), count('jobs.tasks.fail', 'retry')] == [2, 1, 2]
        assert [count('jobs.tasks.fail', 'failure', 'shop.limited'), count('unknown', 'success')] == [1, 0]
        poll(lambda: read_metrics(worker)[f'handled_total{{queue="{QUEUE}"}}'] == 3, 'only the successes')
        metrics = read_metrics(worker)
        assert worker.stop() == 0
    assert metrics[f'task_seconds_bucket{{queue="{QUEUE}",task="jobs.tasks.echo",outcome="success",le="600"}}'] == 2
    assert 0 < metrics[f'task_seconds_sum{{queue="{QUEUE}",task="jobs.tasks.echo",outcome="success"}}'] < PATIENCE_S
    for command in ('dead-letters', 'list'), ('dead-letters', 'summary'), ('replay', '--dry-run'):
        assert 'jobs.tasks.fail' in site.run(program(), *command, '--queue', DEAD).stdout
    assert site.run(program(), 'replay', '--queue', DEAD).returncode == 0
    assert {message.properties['type'] for message in site.bus.take(QUEUE, 2)} == {'jobs.tasks.fail', 'jobs.tasks.added'}


@only_on('6.1', '5.2')
def test_no_transaction_outlives_its_task(site):
    site.configure(options={'concurrency': 1})
    site.extend_tasks("""
        from django.db import transaction
        from celadon._django.interface import signals
        kept = []

        def create_order(number):
            with transaction.atomic():
                yield Order.objects.create(id=number)

        @task
        def abandon(number, fails):
            orders = create_order(number)
            next(orders)
            if fails:
                raise OSError
            kept.append(orders)

        def record(task_result, **more):
            Order.objects.create(id=10 + task_result.args[0], bookings=task_result.status == 'FAILED')
        signals.task_finished.connect(record)""")
    site.python('abandon.enqueue(1, True); abandon.enqueue(2, False); echo.enqueue(3)')
    with site.start(WORKERS):
        assert [body['args'][0] for body in site.take_bodies(DEAD, 2)] == [1, 2]
        poll(lambda: site.bookings() == {11: 1, 12: 1, 13: 0}, 'only the rows of the receiver')


@only_on('6.1', '5.2')
def test_tasks_on_sqlite_take_turns(site):
    site.use_sqlite()
    site.extend_tasks("""
        from django.db import transaction

        @task
        def read_and_write():
            with transaction.atomic():
                number = Order.objects.count()
                time.sleep(0.02)
                note('written', Order.objects.create(id=number).id)""")
    site.python('for _ in range(30): read_and_write.enqueue()')
    with site.start(WORKERS) as worker:
        poll(lambda: len(site.notes('written')) == 30 or worker.count('WORKER-HANDLER-FAILED'), 'the tasks')
    assert sorted(site.notes('written')) == [[number] for number in range(30)]


@only_on('6.1', '5.2')
def test_an_unused_database_needs_no_driver(site):
    """Without the router, the system checks of Django 6.1 would load that driver."""
    site.python('echo.enqueue()')
    (site.folder / 'routers.py').write_text('class Router:\n    def allow_migrate(self, alias, label, **hints): return alias == "default"')
    site.configure(DATABASES={'default': site.database, 'old': {'ENGINE': 'django.db.backends.oracle'}}, DATABASE_ROUTERS=['routers.Router'])
    with site.start(WORKERS) as worker:
        site.await_notes('echo')
        assert worker.stop() == 0 and not worker.count('WORKER-HANDLER-FAILED') and not worker.count('OUTBOX')


# --- The start

@only_on('6.1', '5.2')
def test_the_start_imports_only_the_modules_of_a_tasks_package_that_define_a_task(site):
    header = f'from {site.environment["TASKS_PACKAGE"]} import task\nfrom jobs.tasks import note\n'
    (site.folder / 'mail/tasks/deep').mkdir(parents=True)
    for name, source in {'__init__': '', 'tasks/__init__': '', 'tasks/deep/send': header + '@task\ndef send(): note("sent")',
                         'tasks/broken': header + 'import missing\n@task\ndef old(): pass', 'tasks/script': header + 'note("script")'}.items():
        (site.folder / f'mail/{name}.py').write_text(source)
    site.configure(INSTALLED_APPS=['celadon.django.Outbox', 'jobs', 'mail'])
    site.python('from mail.tasks.deep.send import send; send.enqueue()')
    with site.start(WORKERS) as worker:
        site.await_notes('sent')
        assert worker.count('WORKER-TASK-UNKNOWN module mail.tasks.broken') == 1 and not site.notes('script')


@only_on('6.1')
def test_the_start_imports_the_tasks_of_the_urlconf(site):
    (site.folder / 'urls.py').write_text('from jobs.tasks import note, task\nurlpatterns = []\n@task\ndef in_a_view(): note("in a view")')
    site.configure(ROOT_URLCONF='urls')
    site.python('import urls; urls.in_a_view.enqueue()')
    with site.start(WORKERS):
        assert site.await_notes('in a view') == [[]]


def test_an_unknown_option_fails_the_system_checks_the_start_and_enqueue(site):
    site.configure(options={'retries': 3})
    problem = "TASKS['default']['OPTIONS']: 'retries' is not an option"
    done = site.manage('check')
    assert done.returncode == 1 and f'(celadon.E001) {problem}' in done.stderr
    status, errors = site.fail(WORKERS)
    assert status == 1 and f'(celadon.E001) {problem}' in errors
    assert problem in site.run('python3', '-c', PRELUDE + 'echo.enqueue()').stderr
    site.configure()
    for url, status, words in ('', 0, 'celadon.W001'), ('ftp://127.0.0.1/', 1, 'celadon.E002'), (site.bus.url(), 0, 'no issues'):
        done = site.manage('check', CELADON_URL=url)
        assert done.returncode == status and words in done.stdout + done.stderr
    assert site.bus.queues() == {}


@only_on('6.1')
def test_the_start_explains_missing_settings(site):
    status, errors = site.fail(WORKERS, DJANGO_SETTINGS_MODULE='')
    assert status == 1 and 'set DJANGO_SETTINGS_MODULE' in errors
    site.configure(TASKS={'default': {'BACKEND': 'django.tasks.backends.immediate.ImmediateBackend'}})
    status, errors = site.fail(WORKERS)
    assert status == 1 and "TASKS has no BACKEND 'celadon.django.Backend'" in errors and 'Traceback' not in errors


def test_the_start_fails_without_the_permission_for_delays(site):
    user = site.bus.add_user([r'^(shop[.]|amq[.]default$)'] * 3)
    status, errors = site.fail(WORKERS, CELADON_URL=site.bus.url(user))
    assert status == 3 and 'celadon.delay.' in errors


def test_django_5_without_django_tasks_is_told_what_to_install(make_environment, tmp_path):
    done = Application(tmp_path, '').run(make_environment('"django==5.2.*"') / 'python3', '-c', 'import celadon.django')
    assert "pip install 'django-tasks>=0.12'" in done.stderr.splitlines()[-1]


# --- Outages, and the ledger

@only_on('6.1')
@pytest.mark.parametrize('timeout, wait_s_max', [(4, 600), (600, 1)])
def test_a_task_that_waits_long_for_the_database_is_published_again(site, timeout, wait_s_max):
    site.configure(options={'timeout': timeout, 'concurrency': 1})
    site.extend_tasks(f'from celadon._django import database\ndatabase.WAIT_S_MAX = {wait_s_max}')
    site.python('Order.objects.create(id=1)')
    with site.start(WORKERS):
        with site.postgres.outage():
            site.python('book.enqueue(0); book.enqueue(1)')
            assert site.take_bodies(DEAD, 1)[0]['args'] == [0]
            with site.bus.publishes() as wait_for_publish:
                wait_for_publish(QUEUE)
        site.await_bookings([1])
    assert site.take_bodies(DEAD) == []


@only_on('6.1')
def test_a_stop_requeues_a_task_that_waits_for_the_database(site):
    site.configure(options={'concurrency': 1})
    with site.postgres.outage(), site.start(WORKERS) as worker:
        site.python('book.enqueue(0); book.enqueue(1)')
        worker.wait_for('WORKER-DATABASE-DOWN')
        assert worker.stop() == 0
    assert [[body['args'] for body in site.take_bodies(queue, 1)] for queue in (DEAD, QUEUE)] == [[[0]], [[1]]]
    assert site.take_bodies(DEAD) == site.take_bodies(QUEUE) == []


@only_on('6.1')
def test_tasks_wait_while_the_database_is_read_only(site):
    def set_read_only(value):
        site.postgres.query(f'SET TRANSACTION READ WRITE; ALTER DATABASE postgres SET default_transaction_read_only = {value}')

    site.configure(options={'concurrency': 1})
    site.python('for number in range(5): book.enqueue(Order.objects.create(id=number).id)')
    set_read_only('on')
    try:
        with site.start(WORKERS) as worker:
            assert 'read-only' in worker.wait_for('WORKER-DATABASE-DOWN')
            set_read_only('off')
            site.await_bookings(range(1, 5))
        assert [body['args'] for body in site.take_bodies(DEAD)] == [[0]]

        set_read_only('on')  # now on purpose
        site.extend_tasks('from celadon._django import database\ndatabase.FAILOVER_S_MAX = 1')
        site.python('book.enqueue(0); echo.enqueue()')
        with site.start(WORKERS):
            site.await_notes('echo')
    finally:
        set_read_only('off')


@only_on('6.1', '5.2')
def test_a_dropped_persistent_connection_fails_no_task(site):
    site.configure(options={'concurrency': 1}, DATABASES={'default': site.database | {'CONN_MAX_AGE': None}})
    with site.start(WORKERS) as worker:
        for number in 1, 2:
            site.python(f'book.enqueue(Order.objects.create(id={number}).id)')
            poll(lambda: site.bookings()[number] or worker.count('WORKER-HANDLER-FAILED'), 'the task')
            site.postgres.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'postgres' AND pid <> pg_backend_pid()")
    assert site.bookings() == {1: 1, 2: 1}


@only_on('6.1')
def test_a_connection_that_is_dropped_before_a_tasks_first_query_fails_no_task(site):
    site.configure(options={'concurrency': 1}, DATABASES={'default': site.database | {'CONN_MAX_AGE': None}})
    (site.folder / 'hold').touch()
    site.python('for number in 1, 2, 3: book.enqueue(Order.objects.create(id=number).id, held=number == 3)')
    with site.start(WORKERS) as worker:
        site.await_notes('held')
        site.postgres.query("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = 'postgres' AND pid <> pg_backend_pid()")
        (site.folder / 'hold').unlink()
        poll(lambda: site.bookings()[3] or worker.count('WORKER-HANDLER-FAILED'), 'the task')
    assert site.bookings() == {1: 1, 2: 1, 3: 1}


WEB = '''
from itertools import count
for number in count():
    if os.path.exists('end'):
        break
    with contextlib.suppress(OSError), transaction.atomic():
        Order.objects.create(id=number)
        (book, added, changed)[number % 3].enqueue(number)
        time.sleep(0.02)  # a task that was published already would find no row
        if number % 5 == 4:
            raise OSError
'''


def await_more_bookings(site, count=10):
    total = lambda: sum(map(bool, site.bookings().values()))
    goal = total() + count
    poll(lambda: total() >= goal, 'more bookings')


@pytest.mark.parametrize('setup, connections', [('6.1', {}), ('6.0', {'CONN_MAX_AGE': None}), ('5.2', {'OPTIONS': {'pool': True}, 'CONN_HEALTH_CHECKS': True})],
                         indirect=['setup'], ids=['6.1', '6.0-persistent', '5.2-pool'])
def test_no_task_is_lost_in_a_rolling_deploy_a_kill_and_a_database_outage(site, connections):
    concurrency, hold = 4, site.folder / 'hold'
    site.configure(DATABASES={'default': site.database | connections})
    with Example('python3', '-c', PRELUDE + WEB, cwd=site.folder, env=site.environment | {'NEW': '1'}) as web, site.start(WORKERS) as old:
        old.wait_for('WORKER-TASK-UNKNOWN')
        await_more_bookings(site)
        with site.start(WORKERS, NEW='1') as killed:
            assert old.stop() == 0
            await_more_bookings(site)
            assert max(site.bookings().values()) == 1, 'the deploy has repeated a task'
            hold.touch()
            site.python('book.enqueue(Order.objects.create(id=-1).id, held=True)')
            site.await_notes('held')
            killed.kill()
        hold.unlink()
        with site.start(WORKERS, NEW='1') as worker:
            await_more_bookings(site)
            (site.folder / 'end').touch()
            assert web.wait_exit() == 0
            site.await_bookings(site.bookings())
            assert site.take_bodies(DEAD) == [] and sum(count - 1 for count in site.bookings().values()) <= concurrency

            backlog = range(-150, -1)
            site.python(f'Order.objects.bulk_create(Order(id=number) for number in {backlog})')
            with site.postgres.outage():
                site.python(f'for number in {backlog}: book.enqueue(number)')
                worker.log.first(lambda line: 'WORKER-DATABASE-DOWN' in line, seconds=4 * PATIENCE_S)
                time.sleep(2)  # in which no further task may fail
            poll(lambda: list(site.bookings().values()).count(0) == site.bus.queue(DEAD).ready, 'the backlog', 4 * PATIENCE_S)
            print(f'{len(site.bookings())} orders, {site.bus.queue(DEAD).ready} dead letters')
            assert 1 <= site.bus.queue(DEAD).ready <= concurrency
            assert site.run(program(), 'replay', '--queue', DEAD).returncode == 0
            site.await_bookings(backlog)
            assert worker.stop() == 0
    assert {count for number, count in site.bookings().items() if number in backlog} == {1}
    assert site.notes('no row') == site.notes('the old function') == site.take_bodies(DEAD) == []
