# SPDX-License-Identifier: Apache-2.0
"""manage.py celadon_status and celadon_failed, with PyPI's Django, RabbitMQ and PostgreSQL."""
import collections
import contextlib
import json
import re
import signal
import time

import psycopg2
import pytest

from django_project import DEAD, QUEUE, WORKERS, only_on
from parts import poll, process
from parts.worker_command import WorkerProcess

BATCH = 50
RECORDS = ['celadon.django.Outbox', 'celadon.django.Records', 'jobs']
HOSTILE = 'jobs.\x1b[2J\u202e\x9bname'
TASKS = '''
@task
def pay(name):
    note('begun', name)
    if name.startswith('bad') or not os.path.exists('repaired'):
        raise OSError('the bank is down')
    note('paid', name)

@task
def mail(name):
    pay.func(name)
'''


@pytest.fixture
def shop(site):
    """A site with records."""
    site.extend_tasks(TASKS)
    site.configure(INSTALLED_APPS=RECORDS)
    site.migrate()
    return site


def read_status(site, status=0, **variables):
    done = site.manage('celadon_status', '--json', **variables)
    assert done.returncode == status, done.stderr
    return json.loads(done.stdout)


def count_statuses(site):
    return dict(site.postgres.query('SELECT status, count(*) FROM celadon_record GROUP BY status'))


def await_statuses(site, **counts):
    poll(lambda: count_statuses(site) == counts, f'the statuses {counts}')


def enqueue(site, names, task='pay'):
    site.python(f'with transaction.atomic(): [{task}.enqueue(name) for name in {list(names)}]')


def add_failures(site, names, task='pay'):
    """Records as a worker leaves them, without the cost of the tracebacks."""
    enqueue(site, names, task)
    site.bus.take(QUEUE, len(names))
    site.postgres.query("""UPDATE celadon_record SET status = 'FAILED', attempts = 1, error = '"OSError()"' WHERE status = 'READY'""")


def count_notes(site, kind):
    return collections.Counter(name for name, in site.notes(kind))


@contextlib.contextmanager
def command_waiting_at(site, name, *arguments):
    """Yields the command while it waits for the row of the task `name`, inside that task's batch."""
    with contextlib.closing(psycopg2.connect(**site.postgres.options)) as connection, open(site.folder / 'output', 'w') as output:
        connection.cursor().execute('SELECT 1 FROM celadon_record WHERE body LIKE %s FOR UPDATE', [f'%"{name}"%'])
        with WorkerProcess('python3', '-m', 'django', 'celadon_failed', *arguments, cwd=site.folder, env=site.environment, stdout=output) as command:
            poll(lambda: site.postgres.query('SELECT 1 FROM pg_locks WHERE NOT granted'), 'that the command waits')
            yield command, connection.rollback


# --- celadon_status

def test_the_status_needs_no_records_and_changes_no_queue(site):
    backend = {'BACKEND': 'celadon.django.Backend', 'QUEUES': ['default', 'mail'], 'OPTIONS': {'prefix': 'shop.'},
               'SCHEDULES': {'yearly': {'task': 'jobs.tasks.echo', 'schedule': '0 3 1 1 *', 'timezone': 'UTC'}}}
    site.configure(TASKS={'default': backend})
    site.python('for _ in range(3): echo.enqueue()')
    with site.bus.channel() as channel:
        for name in DEAD, f'{QUEUE}.retry':
            channel.queue_declare(name, durable=True, auto_delete=False)
    site.bus.publish('{}', '{}', exchange='', key=DEAD)
    site.bus.publish('{}', exchange='', key=f'{QUEUE}.retry')
    site.postgres.query(f"INSERT INTO celadon_outbox (id, queue, body, enqueued_at, claimed_until) VALUES ('a', 'shop.mail', '', {time.time() - 600}, 0)")
    queues = set(site.bus.queues())

    report = read_status(site)
    unknown = dict.fromkeys(['delayed', 'running', 'failed'])
    assert report['queues'] == [{'name': 'default', 'queue': QUEUE, 'waiting': 4, 'dead': 2, 'consumers': 0, **unknown},
                                {'name': 'mail', 'queue': 'shop.mail', 'waiting': 0, 'dead': 0, 'consumers': 0, **unknown}]
    (schedule,), (row,) = report['schedules'], report['outbox']
    assert (schedule['name'], schedule['last']) == ('yearly', None) and schedule['next_slot'].endswith('-01-01T03:00:00+00:00')
    assert (row['queue'], row['tasks']) == ('shop.mail', 1) and 600 <= row['oldest_seconds'] < 900
    assert report['running'] is None and report['problems'] == []
    lines = [line.split() for line in site.manage('celadon_status').stdout.splitlines()]
    assert lines[:2] == [['QUEUE', 'WAITING', 'DEAD', 'CONSUMERS'], [QUEUE, '4', '2', '0']]
    assert set(site.bus.queues()) == queues and len(site.bus.take(QUEUE, 3)) == 3


@only_on('6.1')
def test_an_outage_never_looks_like_an_empty_queue(shop):
    shop.configure(['default', 'mail'], {'quorum': False}, INSTALLED_APPS=RECORDS)
    enqueue(shop, ['a'])
    for url in shop.bus.url(port=process.free_port()), shop.bus.url(password='mistyped'), '':
        report = read_status(shop, 1, CELADON_URL=url)
        assert [(row['waiting'], row['failed']) for row in report['queues']] == [(None, 0)] * 2
        assert len(report['problems']) == 1 and 'mistyped' not in report['problems'][0]

    with shop.postgres.outage():
        report = read_status(shop, 1)
    assert [(row['waiting'], row['failed']) for row in report['queues']] == [(1, None), (0, None)] and report['running'] is None

    # RabbitMQ replies NOT_FOUND for this queue too.
    shop.bus.broker.evaluate(f'rabbit_misc:execute_mnesia_transaction(fun() -> rabbit_amqqueue:update(rabbit_misc:r(<<"{shop.bus.name}">>, queue, '
                             f'<<"{QUEUE}">>), fun(Q) -> amqqueue:set_state(Q, crashed) end) end)')
    assert [row['waiting'] for row in read_status(shop, 1)['queues']] == [None, 0]


def test_the_status_lists_the_running_tasks_as_text(shop):
    (shop.folder / 'hold').touch()
    with shop.start(WORKERS):
        held, lost = shop.python('''
            print(book.enqueue(1, held=True).id)
            print(echo.using(run_after=timezone.now() + datetime.timedelta(days=1)).enqueue().id)
            pay.enqueue('bad')''').split()
        await_statuses(shop, RUNNING=1, READY=1, FAILED=1)
        shop.postgres.query(f"UPDATE celadon_record SET attempted_at = attempted_at - 600 WHERE id = '{held}'")
        report = read_status(shop)
        (queue,), (running,) = report['queues'], report['running']
        assert [queue[key] for key in ('waiting', 'delayed', 'running', 'failed', 'dead')] == [0, 1, 1, 1, 0] and queue['consumers']
        assert (running['id'], running['task']) == (held, 'jobs.tasks.book') and 600 <= running['age_seconds'] < 900
        assert re.fullmatch(r'.+:\d+', running['worker'])

        shop.postgres.query(f"UPDATE celadon_record SET task = '{HOSTILE}'")
        shop.postgres.query(f"UPDATE celadon_record SET status = 'RUNNING', due_at = 1, attempted_at = 1 WHERE id = '{lost}'")  # an expired lease
        text = shop.manage('celadon_status').stdout + shop.manage('celadon_failed', 'dismiss', '--dry-run').stdout
    assert text.replace('\n', '').isprintable() and text.count(ascii(HOSTILE)[1:-1]) == 2 and lost not in text
    assert re.search(rf'^{held} +\S+ +{running["worker"]} +\d+$', text, re.MULTILINE)


# --- celadon_failed

def test_failed_tasks_are_selected_by_name_and_time(shop):
    def select(*flags):
        *lines, total = shop.manage('celadon_failed', 'run-again', '--dry-run', *flags).stdout.splitlines()
        assert int(total.split()[-1]) == len(lines)
        return [names[line.split()[0]] for line in lines]

    add_failures(shop, ['old', 'new'])
    add_failures(shop, ['letter'], 'mail')
    enqueue(shop, ['waiting'])
    shop.postgres.query("UPDATE celadon_record SET due_at = 1700000000 WHERE body LIKE '%\"old\"%'")  # 2023-11-14T22:13:20Z
    names = {key: json.loads(body)['args'][0] for key, body in shop.postgres.query('SELECT id, body FROM celadon_record')}
    assert select() == ['old', 'new', 'letter']
    assert select('--task', 'jobs.tasks.pay', '--since', '-2h') == ['new']
    assert select('--since', '2023-11-14T22:13:20', '--until', '2023-11-15') == ['old']
    assert select('--until', '2023-11-14T23:13:20+01:00') == []
    assert count_statuses(shop) == {'FAILED': 3, 'READY': 1}

    assert shop.manage('celadon_failed', 'dismiss', '--until', '7d').stdout.split()[-1] == '1'
    assert shop.manage('celadon_failed', 'run-again', '--task', 'jobs.tasks.mail', '--task', 'jobs.tasks.other').stdout.split()[-1] == '1'
    assert count_statuses(shop) == {'DISMISSED': 1, 'FAILED': 1, 'READY': 2}
    assert [body['args'] for body in shop.take_bodies(QUEUE, 2)] == [['waiting'], ['letter']]


@only_on('6.1')
def test_a_mistake_changes_no_task(shop):
    def refuse(*arguments, **variables):
        done = shop.manage('celadon_failed', *arguments, **variables)
        assert done.returncode == 1 and 'Traceback' not in done.stderr
        return done.stderr

    add_failures(shop, ['a'])
    assert '--all' in refuse('dismiss')
    for name in '', 'mail':
        assert 'dotted name' in refuse('dismiss', '--task', name)
    for text in '', 'yesterday', '2026-02-30':
        assert '--since' in refuse('dismiss', '--all', '--since', text)
    assert '--until' in refuse('dismiss', '--since', '-1h', '--until', '-2h')
    assert 'CELADON_URL' in refuse('run-again', '--all', CELADON_URL='')
    shop.configure()
    assert 'celadon.django.Records' in refuse('dismiss', '--all')
    assert count_statuses(shop) == {'FAILED': 1}


@only_on('6.1')
def test_the_tasks_of_a_removed_queue_stay_failed_and_block_no_others(shop):
    add_failures(shop, [f'task {number}' for number in range(2 * BATCH + 10)])
    shop.postgres.query("UPDATE celadon_record SET enqueued_at = 1, queue = CASE WHEN body LIKE '%0\"]%' THEN queue ELSE 'shop.removed' END")
    done = shop.manage('celadon_failed', 'run-again', '--all')
    assert (done.returncode, done.stdout.split()[-1]) == (1, '11') and re.search(r'\b99\b.*shop.removed', done.stderr)
    assert count_statuses(shop) == {'FAILED': 99, 'READY': 11}


@only_on('6.1')
@pytest.mark.parametrize('action', ['run-again', 'dismiss'])
def test_the_command_leaves_the_tasks_that_change_or_fail_meanwhile(shop, action):
    names = ['bad early', *(f'task {number}' for number in range(2 * BATCH)), 'bad late']
    add_failures(shop, names)
    (shop.folder / 'repaired').touch()
    with shop.start(WORKERS), command_waiting_at(shop, f'task {BATCH}', action, '--all') as (command, release):
        # Another operator runs two tasks again: one of the waiting batch, and one of a later batch.
        shop.python(f'''
            import celadon.django
            from celadon._django.records.models import Record
            pay.enqueue('bad new')
            for name in 'task {BATCH + 5}', 'bad late':
                celadon.django.run_again(Record.objects.get(body__contains=f'"{{name}}"').id)''')
        is_repeated = action == 'run-again'
        await_statuses(shop, **{'SUCCESSFUL': BATCH, 'FAILED': BATCH + 3} if is_repeated else {'DISMISSED': BATCH, 'SUCCESSFUL': 1, 'FAILED': BATCH + 2})
        release()
        assert command.wait_exit() == is_repeated  # one task was refused
        await_statuses(shop, **{'SUCCESSFUL': 2 * BATCH, 'FAILED': 3} if is_repeated else {'DISMISSED': 2 * BATCH, 'SUCCESSFUL': 1, 'FAILED': 2})
    assert (shop.folder / 'output').read_text().split()[-1] == str(2 * BATCH)
    assert count_notes(shop, 'begun') == dict.fromkeys(['bad new', *(names if is_repeated else [f'task {BATCH + 5}', 'bad late'])], 1)


@only_on('6.1')
def test_interrupted_commands_lose_no_task_and_repeat_none(shop):
    def count_failed():
        return count_statuses(shop).get('FAILED', 0)

    names = [f'task {number}' for number in range(5 * BATCH)]
    add_failures(shop, names)
    (shop.folder / 'repaired').touch()
    arrivals = '''
        number = 0
        while not os.path.exists('enough'):
            pay.enqueue(f'new {number}')
            note('enqueued', f'new {number}')
            number += 1
            time.sleep(0.1)'''
    with shop.start(WORKERS), shop.spawn_python(arrivals) as web:
        # A kill inside the second batch rolls that batch back.
        with command_waiting_at(shop, f'task {BATCH + 5}', 'run-again', '--all') as (command, release):
            command.kill()
        assert count_failed() == 4 * BATCH

        for number, left in (signal.SIGINT, 3), (signal.SIGTERM, 2):
            with command_waiting_at(shop, f'task {(4 - left) * BATCH + 5}', 'run-again', '--all') as (command, release):
                command.send_signal(number)
                release()
                assert command.wait_exit() == 1
            assert (shop.folder / 'output').read_text().split()[-1] == str(BATCH) and count_failed() == left * BATCH

        with shop.spawn_python('''
                from django.core.management import call_command
                from celadon._django import relaying
                relaying.relay = lambda *unused: os.kill(os.getpid(), 9)  # between the commit and the publish
                call_command('celadon_failed', 'run-again', '--all')''') as command:
            assert command.wait_exit() == -signal.SIGKILL
        assert count_failed() == BATCH

        done = shop.manage('celadon_failed', 'run-again', '--all', CELADON_URL=shop.bus.url(port=process.free_port()))
        assert (done.returncode, done.stdout.split()[-1]) == (0, str(BATCH))
        (shop.folder / 'enough').touch()
        assert web.wait_exit() == 0
        names += count_notes(shop, 'enqueued')
        await_statuses(shop, SUCCESSFUL=len(names))
    assert count_notes(shop, 'paid') == count_notes(shop, 'begun') == dict.fromkeys(names, 1)


def test_sqlite_has_the_same_commands(shop):
    shop.database = {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'shop.db'}
    shop.configure(INSTALLED_APPS=RECORDS)
    shop.migrate()
    with shop.start(WORKERS) as worker:
        enqueue(shop, ['a'])
        enqueue(shop, ['b'], 'mail')
        poll(lambda: worker.count('WORKER-TASK-FAILED') == 2, 'two failures')
        assert read_status(shop)['queues'][0]['failed'] == 2
        (shop.folder / 'repaired').touch()
        assert shop.manage('celadon_failed', 'dismiss', '--task', 'jobs.tasks.mail').stdout.split()[-1] == '1'
        assert shop.manage('celadon_failed', 'run-again', '--since', '-1h').stdout.split()[-1] == '1'
        assert shop.await_notes('paid') == [['a']] and read_status(shop)['queues'][0]['failed'] == 0
