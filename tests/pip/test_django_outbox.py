# SPDX-License-Identifier: Apache-2.0
"""The outbox of celadon.django with PyPI's Django. tests/functional/test_outbox.py has the rules that need no django.tasks.

A ledger compares the committed orders with the tasks that have run. A ghost is a task whose order was rolled back."""
import collections
import contextlib
import json
import os
import random

import pytest

from database_servers import mariadb, pgbouncer
from django_project import DEAD, PRELUDE, QUEUE, WORKERS, Site, only_on, read_metrics
from installing import ROOT, Shell
from parts import PATIENCE_S, FileBus, RabbitMQ, poll

SEED = int(os.environ.get('CELADON_SEED') or random.randrange(10**6))
KILLS = 20
TASKS = 4  # of a transaction
CLAIM_S = 15
RECORD = '''
    @task
    def record(number):
        note('ran', number)'''
# Each process is a fork, so that a kill costs no new start of Django.
KILLED_WEB = '''
    import itertools, random, signal
    TASKS = int(os.environ['TASKS'])

    def request(number, fate):
        with transaction.atomic():
            if fate == 'hook':
                transaction.on_commit(lambda: int('a faulty hook'))
            record.enqueue(Order.objects.create(id=number).id)
            savepoint = connection.savepoint()
            with contextlib.suppress(ValueError), transaction.atomic():
                record.enqueue(Order.objects.create(id=number + 1).id)
                if fate == 'inner rollback':
                    raise ValueError
            if fate == 'savepoint':
                connection.savepoint_rollback(savepoint)
            for later in range(number + 2, number + TASKS):
                record.enqueue(Order.objects.create(id=later).id)
            if fate == 'rollback':
                raise ValueError

    def serve(first, chance):
        for number in itertools.count(first, TASKS):
            with contextlib.suppress(ValueError):
                request(number, chance.choice(['commit'] * 6 + ['hook', 'inner rollback', 'savepoint', 'rollback']))
            if number == first + 3 * TASKS:
                os.write(started, b'.')

    chance, (is_started, started) = random.Random(int(os.environ['SEED'])), os.pipe()
    for kill in range(int(os.environ['KILLS'])):
        seed = chance.random()
        if not (pid := os.fork()):
            serve(kill * 10**6, random.Random(seed))
        os.read(is_started, 1)
        time.sleep(chance.uniform(0, 0.1))
        os.kill(pid, signal.SIGKILL)
        assert os.waitpid(pid, 0)[1] == signal.SIGKILL'''
# Without an error, and every other order without a transaction.
STEADY_WEB = '''
    import itertools
    for number in itertools.count():
        if os.path.exists('end'):
            break
        with transaction.atomic() if number % 2 else contextlib.nullcontext():
            record.enqueue(Order.objects.create(id=number).id)
        note('requested', number)
        time.sleep(0.02)'''


def check_ledger(site, duplicates_max):
    """Call this while the worker runs."""
    orders = set(json.loads(site.python("print(list(Order.objects.values_list('id', flat=True)))")))
    ran = lambda: collections.Counter(number for number, in site.notes('ran'))
    poll(lambda: orders <= ran().keys(), 'the tasks of all orders', CLAIM_S + 2 * PATIENCE_S)
    site.python('''
        from celadon._django.models import Outbox
        while Outbox.objects.exists(): time.sleep(0.2)
        echo.enqueue('the last task')''')
    site.await_notes('echo')
    duplicates = sum(ran().values()) - len(ran())
    print(f'LEDGER seed {SEED}: {len(orders)} committed, {len(ran().keys() - orders)} ghosts, {duplicates} twice')
    assert ran().keys() == orders and duplicates <= duplicates_max and site.take_bodies(DEAD) == []


@pytest.mark.parametrize('setup, database', [('6.1', 'PostgreSQL'), ('5.2', 'PostgreSQL'), ('6.0', 'PgBouncer'), ('6.1', 'MariaDB'), ('5.2', 'SQLite')],
                         indirect=['setup'])
def test_a_task_runs_if_and_only_if_its_order_commits_despite_kills_faulty_hooks_and_savepoints(site, database):
    site.extend_tasks(RECORD)
    with contextlib.ExitStack() as stack:
        if database == 'SQLite':
            site.bus = FileBus(site.folder / 'bus.db')
            site.environment['CELADON_URL'] = site.bus.url()
            site.use_sqlite()
        elif database != 'PostgreSQL':
            site.use_database(stack.enter_context(mariadb() if database == 'MariaDB' else pgbouncer(site.database)))
        stack.enter_context(site.start(WORKERS))
        web = stack.enter_context(site.spawn_python(KILLED_WEB, SEED=str(SEED), KILLS=str(KILLS), TASKS=str(TASKS)))
        assert web.wait_exit(KILLS * PATIENCE_S) == 0 and not web.count('Traceback')
        # A kill repeats one batch. A transaction's first task goes alone, and MariaDB has no batches.
        check_ledger(site, duplicates_max=KILLS * (1 if database == 'MariaDB' else TASKS - 1))


@only_on('6.1')
def test_on_mariadb_a_transactions_tasks_wait_for_no_other_transaction(site):
    with mariadb() as database:
        site.use_database(database)
        site.python('''
            rival = connection.copy()
            rival.set_autocommit(False)
            connection.cursor().execute('SET innodb_lock_wait_timeout = 1')
            for number in range(16):  # spread among the ids of the tasks
                rival.cursor().execute("INSERT INTO celadon_outbox VALUES (%s, 'other', '', 0, 0)", [f'{number:x}'])
            with transaction.atomic():
                for number in range(30):
                    echo.enqueue(number)
            assert connection.cursor().execute('SELECT id FROM celadon_outbox') == 0''')
    assert [body['args'] for body in site.take_bodies(QUEUE, 30)] == [[number] for number in range(30)]


@contextlib.contextmanager
def killed(broker):
    broker.kill()
    yield
    broker.start()


@contextlib.contextmanager
def frozen(broker):
    broker.suspend()
    try:
        yield
    finally:
        broker.resume()


@pytest.fixture(scope='module')
def own_broker():
    with RabbitMQ(frugal=True) as broker:
        yield broker


@only_on('6.1')
@pytest.mark.parametrize('outage', [killed, frozen, RabbitMQ.memory_alarm])
def test_requests_succeed_during_an_outage_of_the_broker_and_their_tasks_run_later(tmp_path, own_broker, postgres, setup, outage):
    site = Site(tmp_path, own_broker.vhost(), postgres, setup)
    site.extend_tasks(RECORD)
    with site.start(WORKERS, '--http', '127.0.0.1:0') as worker, site.spawn_python(STEADY_WEB) as web:
        age = lambda: read_metrics(worker)['outbox_oldest_seconds{database="default"}']
        site.await_notes('ran', 20)
        with outage(own_broker):
            web.wait_for('PUBLISH-OUTBOX')
            site.await_notes('requested', len(site.notes('requested')) + 50)
            (site.folder / 'end').touch()
            assert web.wait_exit(2 * PATIENCE_S) == 0 and site.count_outbox_rows() >= 50
            poll(lambda: age() > 1, 'the gauge')
        # The worker repeats its unacknowledged tasks, and each publisher its unconfirmed task.
        check_ledger(site, duplicates_max=4 + 3)
        poll(lambda: age() == 0, 'the gauge')


@only_on('6.1')
def test_an_oversized_task_raises_outside_a_transaction_and_blocks_no_other_row(site):
    site.extend_tasks('from celadon._django import sweeping\nsweeping.STUCK_S = 0')
    with site.bus.broker.limit_messages(2000):
        assert 'MessageDeliveryFailure' in site.run('python3', '-c', PRELUDE + 'echo.enqueue("x" * 3000)').stderr and site.count_outbox_rows() == 0
        site.python('with transaction.atomic(): echo.enqueue("x" * 3000); echo.enqueue("small")')
        with site.start(WORKERS) as worker:
            assert site.await_notes('echo') == [[['small'], {}]]
            worker.wait_for('WORKER-OUTBOX-STUCK')
            assert worker.stop() == 0 and site.count_outbox_rows() == 1


@only_on('6.1', '5.2')
def test_a_task_outside_a_transaction_needs_no_query(site):
    assert site.python('echo.enqueue(); print(connection.connection)') == 'None\n' and len(site.take_bodies(QUEUE, 1)) == 1


# --- The upgrade

@only_on('6.1', '5.2')
def test_before_the_upgrade_step_enqueue_works_but_migrate_and_the_worker_name_the_step(site):
    site.configure(INSTALLED_APPS=['jobs', site.environment['TASKS_PACKAGE']])
    done = site.run('python3', '-c', PRELUDE + 'with transaction.atomic(): echo.enqueue(); echo.enqueue()')
    assert done.returncode == 0 and len(site.take_bodies(QUEUE, 2)) == 2
    assert done.stderr.count('PUBLISH-NO-OUTBOX') == 1 and "add 'celadon.django.Outbox'" in done.stderr
    assert "Unknown command: 'celadon_worker'" in site.manage('celadon_worker').stderr
    migrate = site.manage('migrate')
    for status, errors in site.fail(WORKERS), (migrate.returncode, migrate.stderr):
        assert status == 1 and 'Traceback' not in errors
        assert all(words in errors for words in ('celadon.E003', "add 'celadon.django.Outbox'"))


@only_on('6.1', '5.2')
def test_without_a_prefix_nothing_runs_and_the_named_prefix_finds_the_stored_tasks(site):
    site.configure(options={'prefix': 'tasks.'})
    site.python('''
        echo.enqueue('in the broker')
        with contextlib.suppress(ValueError), transaction.atomic():
            transaction.on_commit(lambda: int('a faulty hook'))
            echo.enqueue('in the outbox')''')
    site.configure(TASKS={'default': {'BACKEND': 'celadon.django.Backend'}})
    for done in site.manage('migrate'), site.manage('celadon_worker'), site.run('python3', '-c', PRELUDE + 'echo.enqueue()'):
        assert done.returncode == 1 and "'prefix' is missing" in done.stderr and "set 'tasks.'" in done.stderr
    assert site.count_outbox_rows() == 1
    site.configure(options={'prefix': 'tasks.'})
    with site.start(WORKERS):
        assert sorted(site.await_notes('echo', 2)) == [[['in the broker'], {}], [['in the outbox'], {}]]


@only_on('6.1', '5.2')
def test_without_the_table_enqueue_works_but_the_worker_names_the_step(site):
    assert site.manage('makemigrations', '--check', 'celadon').returncode == site.manage('migrate', 'celadon', 'zero').returncode == 0
    done = site.run('python3', '-c', PRELUDE + 'with transaction.atomic(): echo.enqueue("hunter2"); Order.objects.create(id=1)')
    assert done.returncode == 0 and 'PUBLISH-NO-OUTBOX' in done.stderr and 'hunter2' not in done.stderr
    assert len(site.take_bodies(QUEUE, 1)) == 1 and site.bookings() == {1: 0}
    done = site.manage('celadon_worker')
    assert done.returncode == 1 and 'run `manage.py migrate`' in done.stderr and 'Traceback' not in done.stderr


@only_on('6.1')
def test_a_project_without_a_database_needs_no_outbox(site):
    (site.folder / 'plain').mkdir()
    (site.folder / 'plain/tasks.py').write_text('import logging\nfrom django.tasks import task\n@task\ndef greet(): logging.info("hello")')
    site.configure(DATABASES={}, INSTALLED_APPS=['plain'])
    with site.start(WORKERS) as worker:
        for setup in '', 'import django; django.setup(); ':
            done = site.run('python3', '-c', setup + 'from plain.tasks import greet; greet.enqueue()')
            assert done.returncode == 0 and 'PUBLISH-NO-OUTBOX' not in done.stderr
        worker.wait_for('hello')


def test_the_installed_wheel_has_the_migration_and_the_command(installers, newest_python, tmp_path):
    shell = Shell(tmp_path, **installers, CELADON_URL=f'bus://{tmp_path}/bus.db')
    shell.run(f'cp -r {ROOT}/examples/django-store/* . && uv venv --python {newest_python} && uv pip install django {ROOT}/build/wheel/*.whl')
    assert 'celadon.0001_initial... OK' in shell.run('.venv/bin/python manage.py migrate')
    assert "has the queue 'mail'" in shell.run('.venv/bin/python manage.py celadon_worker --queue mail', status=1)


# --- The project's tests

TESTS = '''
import os, unittest
from unittest import mock
from django.db import transaction
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from celadon._django.models import Outbox
from jobs.tasks import echo

class WithoutDatabase(unittest.TestCase):
    def test_plain(self):
        echo.enqueue('test')

class WithoutQueries(SimpleTestCase):
    def test_forbidden(self):
        echo.enqueue('test')

class InTransaction(TestCase):
    def test_count(self):
        with self.captureOnCommitCallbacks(execute=True), self.assertNumQueries(0):
            echo.enqueue('test')
        self.assertEqual(Outbox.objects.count(), 1)

class WithCommit(TransactionTestCase):
    def test_stored(self):
        with transaction.atomic():
            echo.enqueue('test')
        self.assertEqual(Outbox.objects.count(), 1)

    def test_own_broker(self):
        with mock.patch.dict(os.environ, CELADON_URL=os.environ['OWN_URL']), transaction.atomic():
            echo.enqueue('own broker')
        self.assertEqual(Outbox.objects.count(), 0)
'''


@only_on('6.1', '5.2')
def test_a_test_run_gives_the_developers_worker_no_task(site):
    (site.folder / 'jobs/tests.py').write_text(TESTS)
    own = FileBus(site.folder / 'own.db')
    for command in 'django test jobs', 'django test jobs.tests.WithoutDatabase', 'pytest jobs/tests.py':
        done = site.run('python3', '-m', *command.split(), OWN_URL=own.url())
        assert done.returncode == 0, done.stdout + done.stderr
    assert site.bus.queues() == {} and site.count_outbox_rows() == 0 and own.queue(QUEUE).ready == 2
