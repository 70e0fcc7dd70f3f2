# SPDX-License-Identifier: Apache-2.0
"""The records of celadon.django: results, cancelling, and running again. test_django_records_ledger.py has the random faults."""
import json
import re
import signal
import sqlite3
import textwrap
import time
import uuid

import pytest

from django_project import DEAD, QUEUE, WORKERS, only_on
from installing import ROOT
from parts import poll
from recorded_site import APPLICATIONS, VARIANTS, Raised, on

DAY_S = 24 * 60 * 60
ERRORS = '[error.exception_class_path for error in result.errors]'
WITHOUT_RECORDS = ['celadon.django.Outbox', 'jobs']
QUICK_CHORES = dict(chores_ROUND_S=0.2, chores_SEARCH_S=1, chores_OVERDUE_S=1)
latest = only_on('6.1')


def publish_call(shop, message_id, task, *args, enqueued_at='2027-01-04T09:30:00+00:00'):
    """As a publisher without Django."""
    body = {'task': f'jobs.tasks.{task}', 'args': args, 'kwargs': {}, 'enqueued_at': enqueued_at}
    shop.bus.publish(json.dumps(body).encode(), exchange='', key=QUEUE, properties={'message_id': message_id})


def await_skips(worker, count):
    poll(lambda: worker.count('WORKER-TASK-SKIPPED') == count, f'{count} skipped tasks')


def await_empty_queue(shop):
    poll(lambda: shop.bus.queue(QUEUE)[:2] == (0, 0), 'an empty queue')


# --- The interface, with each database and release

def check_success(shop):
    value = {'text': 'Müller \U0001f600 \0 %s', 'list': [1.5, None]}
    given = shop.web(f'with transaction.atomic(): waiting = give.enqueue("first", {value!r})\nwaiting.id')
    shop.await_state('successful', given)
    assert shop.web('before = waiting.status; waiting.refresh(); before, waiting.status, waiting.return_value') == ['READY', 'SUCCESSFUL', value]
    assert shop.read(given, 'result.args, result.attempts, result.errors, result.task.queue_name') == [['first', value], 1, [], 'default']
    assert shop.read(given, 'result.enqueued_at <= result.started_at == result.last_attempted_at <= result.finished_at')
    assert shop.web('from asgiref.sync import async_to_sync; async_to_sync(give.aget_result)(waiting.id).return_value') == value
    assert shop.web('cancel(waiting.id)') is False and shop.state(given) == 'successful'
    with pytest.raises(Raised, match='the task is successful'):
        shop.web('run_again(waiting.id)')


def check_failure(shop, worker):
    failed = shop.enqueue('need', 'file', 'at postgresql://ann:hunter2@db/ \U0001f600')
    worker.wait_for('WORKER-TASK-FAILED')
    assert shop.read(failed, f'result.status, {ERRORS}') == ['FAILED', ['builtins.LookupError']]
    stored = shop.web(f'record = results.find_record({failed!r}); record.error + record.history')
    assert 'file is missing' in stored and 'hunter2' not in stored
    end = shop.read(failed, 'result.finished_at')
    assert shop.web(f'cancel({failed!r})') and shop.state(failed) == 'dismissed'
    assert shop.read(failed, f'result.status, result.finished_at, {ERRORS}') == ['FAILED', end, ['builtins.LookupError']]
    (shop.folder / 'file').touch()
    shop.web(f'run_again({failed!r})')
    shop.await_state('successful', failed)
    assert shop.read(failed, 'result.return_value, result.attempts') == ['found', 2]
    assert shop.events(failed) == ['worker', 'error', 'dismissed', 'repeated', 'worker']


def check_cancelling_a_running_task(shop):
    running, neighbour = shop.begin_to_hold('running'), shop.begin_to_hold('neighbour')
    assert shop.read(running, 'result.status, result.finished_at') == ['RUNNING', None]
    with pytest.raises(Raised, match='the task is running'):
        shop.web(f'run_again({running!r})')
    assert shop.web(f'cancel({running!r})')
    poll(lambda: shop.web(f'results.find_record({running!r}).status') == 'CANCELLED', "the attempt's end")
    assert shop.read(running, f'result.status, {ERRORS}') == ['FAILED', ['celadon.django.Cancelled']]
    shop.release('neighbour')
    shop.await_state('successful', neighbour)
    assert shop.notes('released') == [['neighbour']] and len(shop.notes('holding')) == 2 and shop.events(running) == ['worker', 'cancelled']


@on(*VARIANTS)
def test_a_project_reads_cancels_and_repeats_its_tasks(shop, variant):
    shop.configure(options={'processes': variant != 'pool' and None})
    waiting, delayed, hurried = shop.web('''
        with transaction.atomic():
            ids = [give.enqueue('waiting').id, give.using(run_after=later(2)).enqueue('delayed').id, give.using(run_after=later(600)).enqueue('hurried').id]
        assert cancel(ids[0]) and cancel(ids[1]) and cancel(ids[1])
        ids''')
    ghost = shop.web('with transaction.atomic(): ghost = give.enqueue("ghost"); transaction.set_rollback(True)\nghost.id')
    for function in 'backend.get_result', 'cancel', 'run_again':
        for unknown in ghost, 'order-17':
            with pytest.raises(Raised, match='TaskResultDoesNotExist'):
                shop.web(f'{function}({unknown!r})')
    with shop.start(WORKERS) as worker:
        check_success(shop)
        check_failure(shop, worker)
        check_cancelling_a_running_task(shop)
        await_skips(worker, 2)
        assert shop.notes('gave') == [['first']] and [shop.state(name) for name in (waiting, delayed, hurried)] == ['cancelled', 'cancelled', 'delayed']
        shop.web(f'run_again({waiting!r}); run_again({hurried!r})')
        shop.await_state('successful', waiting, hurried)
        assert worker.stop() == 0 and not worker.count('WORKER-RECORD-FAILED')
    assert sorted(shop.notes('gave')) == [['first'], ['hurried'], ['waiting']] and shop.take_bodies(DEAD) == shop.take_bodies(QUEUE) == []


# --- Results

@latest
def test_a_value_that_cannot_be_stored_leaves_the_task_successful(shop):
    with shop.start(WORKERS):
        no_json, large, fitting = shop.enqueue('echo'), shop.enqueue('repeat_text', 'x', 2**20), shop.enqueue('repeat_text', 'x', 2**20 - 20)
        shop.await_state('successful', no_json, large, fitting)
    assert shop.read(fitting, 'len(result.return_value)') == 2**20 - 20
    for result_id, reason in (no_json, 'not JSON'), (large, 'exceed 1 MiB'):
        with pytest.raises(Raised, match=f'ValueError: .*{reason}'):
            shop.read(result_id, 'result.return_value')


@latest
def test_a_task_is_ready_between_its_attempts_and_failed_after_the_last(shop):
    shop.configure(queues={'default': {'backoff': [1]}, 'slow': {'backoff': [600]}, 'brief': {'timeout': 1}})
    (shop.folder / 'endless').touch()
    shop.set_constants(chores_ROUND_S=0.5)
    with shop.start(WORKERS, '--http', '127.0.0.1:0') as worker:
        waiting, late = shop.enqueue('need.using(queue_name="slow")', 'file'), shop.enqueue('hold.using(queue_name="brief")', 'endless')
        failed, crashed, rejected = shop.enqueue('need', 'file'), shop.enqueue('crash'), shop.enqueue('fail', 'rejected', 'reject')
        continued = shop.enqueue('fail', 'continued', 'retry')
        shop.await_state('failed', failed, crashed, rejected, late)
        shop.await_state('successful', continued)
        shop.await_state('delayed', waiting)
        assert shop.read(waiting, f'result.status, result.finished_at, {ERRORS}') == ['READY', None, ['builtins.LookupError']]
        assert [shop.read(name, 'result.attempts, len(result.errors)') for name in (failed, crashed, rejected, continued)] == [[2, 2], [2, 2], [1, 1], [3, 0]]
        assert 'SIGKILL' in shop.read(crashed, 'result.errors[-1].traceback') and 'timeout' in shop.read(late, 'result.errors[-1].traceback')
        poll(lambda: worker.read_metrics()[f'dead_lettered_total{{queue="{QUEUE}"}}'] == 3, 'the counter')
        poll(lambda: worker.read_metrics().get(f'failed_tasks{{queue="{QUEUE}"}}') == 3, 'the gauge')
    assert shop.take_bodies(DEAD) == []


@latest
def test_a_redelivered_success_does_not_run_again_but_a_replayed_failure_does(shop):
    with shop.start(WORKERS) as worker:
        succeeded, failed = shop.enqueue('give', 'once'), shop.enqueue('need', 'file')
        shop.await_state('successful', succeeded)
        shop.await_state('failed', failed)
        (shop.folder / 'file').touch()
        shop.web(f'publish({succeeded!r}); publish({failed!r})')
        shop.await_state('successful', failed)
        await_skips(worker, 1)
        await_empty_queue(shop)
    assert shop.notes('gave') == [['once']]


@latest
def test_running_again_makes_the_earlier_message_obsolete(shop):
    waiting = shop.enqueue('need', 'file')
    shop.web(f'run_again({waiting!r})')
    shop.web(f'with transaction.atomic(): cancel({waiting!r}); run_again({waiting!r}); transaction.set_rollback(True)')
    with shop.start(WORKERS) as worker:
        await_skips(worker, 1)
        shop.await_state('failed', waiting)
        await_empty_queue(shop)
    assert shop.notes('needed') == [['file']] and shop.events(waiting) == ['repeated', 'worker', 'error']


@latest
def test_a_slot_has_a_record_that_can_run_again(shop):
    shop.configure(TASKS={'default': {'BACKEND': 'celadon.django.Backend', 'OPTIONS': {'prefix': 'shop.'},
                                      'SCHEDULES': {'often': {'task': 'jobs.tasks.need', 'schedule': 'every 2s', 'args': ['file']}}}})
    with shop.start(WORKERS) as worker:
        worker.wait_for('WORKER-TASK-FAILED')
        slot = shop.web('results.select().earliest("enqueued_at").id')
        (shop.folder / 'file').touch()
        shop.web(f'run_again({slot!r})')
        shop.await_state('successful', slot)
    assert shop.read(slot, 'result.args, result.attempts') == [['file'], 2]


# --- Running tasks

@latest
def test_a_cancellation_ends_the_wait_of_a_stopping_worker(shop):
    shop.configure(options={'backoff': [1]})
    shop.set_constants(table_LEASE_S=3, keeping_RENEW_S=0)  # a stopping worker has no child that could record the kill
    with shop.start(WORKERS) as worker:
        deaf = shop.begin_to_hold('deaf', 'deaf')
        worker.send_signal(signal.SIGTERM)
        worker.wait_for('WORKER-STOP')
        shop.web(f'cancel({deaf!r})')
        assert worker.wait_exit() == 0
    shop.await_state('cancelled', deaf)
    with shop.start(WORKERS):
        await_empty_queue(shop)
    assert shop.notes('holding') == [['deaf']] and shop.take_bodies(DEAD) == []


@latest
def test_a_cancelled_task_that_ignores_signals_is_killed_and_ends_its_record(shop):
    shop.configure(options={'backoff': [1]})
    with shop.start(WORKERS):
        deaf = shop.begin_to_hold('deaf', 'deaf')
        shop.web(f'cancel({deaf!r})')
        poll(lambda: shop.web(f'results.find_record({deaf!r}).status') == 'CANCELLED', "the attempt's end")
        await_empty_queue(shop)
    assert shop.notes('holding') == [['deaf']] and shop.take_bodies(DEAD) == []


@latest
def test_a_cancelled_thread_that_finishes_is_successful(shop):
    shop.configure(options={'processes': False})
    with shop.start(WORKERS):
        busy = shop.begin_to_hold('busy', 'busy')
        assert shop.web(f'cancel({busy!r})') and shop.state(busy) == 'running'
        shop.release('busy')
        shop.await_state('successful', busy)


@on(('6.1', 'PostgreSQL'), ('6.1', 'MariaDB'))
def test_a_lease_follows_the_databases_clock_and_ends_with_its_worker(shop):
    shop.set_constants(table_LEASE_S=6, keeping_RENEW_S=0)
    shop.extend_tasks("time.time = lambda real=time.time: real() + float(os.environ.get('SKEW', 0))")
    shop.environment['SKEW'] = '600'
    with shop.start(WORKERS, SKEW='-600'):
        held = shop.begin_to_hold('held')
        first_end = shop.web(f'results.find_record({held!r}).due_at')
        poll(lambda: shop.state(held) != 'running' or time.time() > first_end, "the first lease's end")
        assert shop.state(held) == 'running'
    shop.await_state('waiting', held)
    assert shop.events(held) == ['worker', 'lost']
    shop.release('held')
    with shop.start(WORKERS):
        shop.await_state('successful', held)
    assert shop.events(held) == ['worker', 'lost', 'worker']


# --- Other publishers

@latest
def test_a_message_without_a_record_stays_a_dead_letter_with_its_headers(shop):
    with shop.start(WORKERS) as worker:
        shop.bus.publish(b'"earlier"', exchange='', key=DEAD, origin='operator')
        shop.bus.publish(b'"no task"', exchange='', key=QUEUE, origin='billing')
        publish_call(shop, 'order-17', 'need', 'file')
        poll(lambda: shop.bus.queue(DEAD).ready == 3, 'the dead letters')
        shop.await_state('failed', shop.enqueue('need', 'file'))
        assert worker.stop() == 0
    assert {message.headers.get('origin') for message in shop.bus.take(DEAD, 3)} == {'operator', 'billing', None} and shop.take_bodies(DEAD) == []


@latest
def test_another_call_with_the_same_id_runs_and_ignores_that_ids_cancellation(shop):
    reused, resent = str(uuid.uuid4()), str(uuid.uuid4())
    (shop.folder / 'second').touch()
    with shop.start(WORKERS) as worker:
        publish_call(shop, reused, 'need', 'file')
        worker.wait_for('WORKER-TASK-FAILED')
        shop.web(f'cancel({reused!r})')
        publish_call(shop, reused, 'hold', 'second')
        shop.await_notes('holding')
        witness = shop.begin_to_hold('witness')  # the round that stops this task has seen the other task
        shop.web(f'cancel({witness!r})')
        shop.await_state('cancelled', witness)
        shop.release('second')
        assert shop.await_notes('released') == [['second']] and shop.state(reused) == 'dismissed'

        publish_call(shop, resent, 'give', 'first')
        shop.await_notes('gave')
        shop.await_state('successful', resent)
        publish_call(shop, resent, 'give', 'first', enqueued_at='2027-01-04T09:31:00+00:00')
        await_skips(worker, 1)
        publish_call(shop, resent, 'give', 'other', enqueued_at='2027-01-04T09:32:00+00:00')
        assert shop.await_notes('gave', 2) == [['first'], ['other']]


# --- The task's connection

@latest
def test_a_late_query_keeps_its_health_check(shop):
    shop.database['CONN_MAX_AGE'] = None
    shop.configure()
    (shop.folder / 'hold').touch()
    with shop.start(WORKERS):
        booking = shop.web('book.enqueue(Order.objects.create(id=1).id, held=True).id')
        shop.end_web()
        shop.await_notes('held')
        shop.postgres.query("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'shop' AND backend_type = 'client backend' "
                            'AND pid <> pg_backend_pid()')
        shop.release('hold')
        shop.await_state('successful', booking)


@on(('6.1', 'pool'), ('6.1', 'PostgreSQL'), ('6.1', 'SQLite'), ('6.1', 'MariaDB'))
def test_a_changed_session_or_an_open_transaction_affects_no_record(shop, variant):
    statements = {'SQLite': ['PRAGMA query_only = 1'], 'MariaDB': ['USE mysql']}.get(variant, ['SET search_path = nowhere', 'SET ROLE pg_monitor'])
    shop.database['CONN_MAX_AGE'] = 0 if variant == 'pool' else None
    shop.configure(options={'concurrency': 1})
    with shop.start(WORKERS):
        for statement in 'BEGIN', *statements:
            shop.await_state('successful', shop.enqueue('execute', statement), shop.enqueue('give', 'next'))
    assert len(shop.notes('executed')) == len(shop.notes('gave')) == 1 + len(statements)


@on(('6.1', 'pool'))
def test_tasks_without_queries_hold_no_connection_of_the_pool(shop):
    shop.configure(options={'concurrency': 8, 'processes': False})
    with shop.start(WORKERS):
        ids = [shop.begin_to_hold(f'task{number}') for number in range(8)]
        assert [shop.state(name) for name in ids] == ['running'] * 8


@latest
def test_the_forks_of_a_task_do_not_share_its_records_connection(shop):
    shop.extend_tasks('''
        @task
        def fork():
            read = lambda: connection.cursor().execute('SELECT pg_backend_pid()').fetchone()[0]
            if not (pid := os.fork()):
                note('session', read())
                os._exit(0)
            os.waitpid(pid, 0)
            note('session', read())''')
    with shop.start(WORKERS):
        shop.await_state('successful', shop.enqueue('fork'))
    first, second = shop.notes('session')
    assert first != second


# --- A database that is locked, down or unwilling

@on(('6.1', 'SQLite'))
def test_on_default_sqlite_no_request_fails_beside_the_worker(shop):
    shop.web('with transaction.atomic(): [give.enqueue(number) for number in range(100)]')
    with shop.start(WORKERS):
        requests = shop.web('''
            while results.select().exclude(status='SUCCESSFUL').exists():
                with transaction.atomic():
                    number = Order.objects.count()
                    time.sleep(0.02)
                    Order.objects.create(id=number)
                time.sleep(0.02)
            Order.objects.count()''')
    assert requests > 1 and len(shop.notes('gave')) == 100


@on(('6.1', 'SQLite'))
def test_a_lock_that_outlasts_the_timeout_fails_no_task(shop):
    shop.configure(options={'timeout': 2})
    shop.set_constants(table_SQLITE_WAIT_MS=300)
    with shop.start(WORKERS) as worker:
        blocked = shop.enqueue('give.using(run_after=later(2))', 'blocked')
        lock = sqlite3.connect(shop.folder / 'shop.db', isolation_level=None)
        lock.execute('BEGIN IMMEDIATE')
        worker.wait_for('WORKER-DATABASE-DOWN')
        time.sleep(3)  # the lock itself is the scenario
        lock.close()
        shop.await_state('successful', blocked)
    assert shop.read(blocked, 'result.attempts, result.errors') == [1, []]


@on(('6.1', 'MariaDB'))
def test_a_task_that_the_database_refuses_runs_without_a_record(shop):
    shop.web('connection.cursor().execute("SET GLOBAL max_allowed_packet = 65536"); connection.close()')
    with shop.start(WORKERS) as worker:
        large = shop.web('give.enqueue("large", "x" * 200_000).id')
        shop.await_notes('gave')
        worker.wait_for('WORKER-RECORD-FAILED')
        shop.await_state('successful', shop.enqueue('give', 'small'))
    with pytest.raises(Raised, match='TaskResultDoesNotExist'):
        shop.state(large)


@latest
def test_in_an_outage_no_task_starts_and_a_success_waits_in_the_broker(shop):
    with shop.start(WORKERS) as worker:
        held = shop.begin_to_hold('held')
        with shop.postgres.outage():
            waiting = shop.enqueue('give', 'waiting')
            shop.end_web()
            shop.release('held')
            shop.await_notes('released')
            worker.wait_for('WORKER-DATABASE-DOWN')
            assert worker.stop() == 0 and not shop.notes('gave')
    with open(shop.folder / 'jobs/tasks.py', 'a') as file:
        file.write("if os.environ.get('NEW'): del hold\n")
    with shop.start(WORKERS, NEW='1'):
        shop.await_notes('gave')
        shop.await_state('successful', held, waiting)
    assert shop.read(held, 'result.return_value') == 'held' and shop.notes('holding') == [['held']] and shop.take_bodies(DEAD) == []


@latest
def test_a_success_restores_a_record_that_the_database_has_lost(shop):
    with shop.start(WORKERS):
        held = shop.begin_to_hold('held')
        shop.postgres.query('DELETE FROM celadon_record')
        shop.release('held')
        poll(lambda: shop.postgres.query('SELECT status FROM celadon_record') == [('SUCCESSFUL',)], 'the record')
    assert shop.read(held, 'result.return_value') == 'held'


# --- Deploying

def test_the_manual_shows_this_setting_and_the_shipped_alert():
    page = (ROOT / 'docs/python/task-records.md').read_text()
    rule = re.search(r'```yaml\n(.*?)```', page, re.DOTALL)[1]
    assert f'INSTALLED_APPS += {APPLICATIONS[1:2]}' in page and textwrap.indent(rule, ' ' * 6) in (ROOT / 'monitoring/alerts.yaml').read_text()


@latest
def test_after_a_deploy_in_the_wrong_order_only_the_tasks_that_wait_are_ready(shop):
    shop.configure(queues=['default', 'mail'])
    shop.set_constants(**QUICK_CHORES)
    old_settings = json.dumps(json.loads(shop.environment['SETTINGS']) | {'INSTALLED_APPS': WITHOUT_RECORDS})
    delayed, mail = shop.enqueue('give.using(run_after=later(600))', 'delayed'), shop.enqueue('give.using(queue_name="mail")', 'mail')
    with shop.start_queue('default', SETTINGS=old_settings) as worker:
        old = shop.enqueue('give', 'old')
        shop.await_notes('gave')
        assert worker.stop() == 0 and shop.state(old) == 'waiting'
    with shop.start_queue('default') as worker:
        worker.wait_for('WORKER-TASK-MISSING')
        assert [shop.state(name) for name in (old, delayed, mail)] == ['failed', 'delayed', 'waiting'] and shop.notes('gave') == [['old']]
        assert 'the outcome is unknown' in shop.read(old, 'result.errors[-1].traceback')


@latest
def test_a_prefetched_task_is_not_missing(shop):
    shop.configure(queues={'default': {'concurrency': 1, 'prefetch': 2}, 'mail': {}})
    shop.set_constants(**QUICK_CHORES)
    with shop.start(WORKERS) as worker:
        shop.begin_to_hold('held')
        prefetched = shop.enqueue('give', 'prefetched')
        purged = shop.enqueue('give.using(queue_name="mail", run_after=later(600))', 'witness')
        shop.postgres.query(f"UPDATE celadon_record SET due_at = {time.time() + 1} WHERE id = '{purged}'")
        shop.await_state('failed', purged)
        assert shop.state(prefetched) == 'waiting' and worker.count('WORKER-TASK-MISSING queue shop.default') == 0


@only_on('6.1', '5.2')
def test_before_the_migration_enqueue_works_but_the_worker_names_the_step(shop):
    assert shop.manage('makemigrations', '--check', 'celadon_records').returncode == shop.manage('migrate', 'celadon_records', 'zero').returncode == 0
    early = shop.web('with transaction.atomic(): ids = [give.enqueue(number).id for number in range(2)]\n[*ids, give.enqueue(2).id]')
    status, errors = shop.fail(WORKERS)
    assert status == 1 and 'run `manage.py migrate`' in errors and 'Traceback' not in errors
    shop.migrate()
    with shop.start(WORKERS):
        shop.await_notes('gave', 3)
        shop.await_state('successful', *early)


@latest
def test_the_checks_refuse_a_tenants_table_and_an_unsupported_database(shop):
    for name, settings in ('E005', {'TENANT_APPS': APPLICATIONS}), ('E006', {'DATABASES': {}}):
        shop.configure(**settings)
        done = shop.manage('check')
        assert done.returncode == 1 and f'celadon.{name}' in done.stderr and 'Traceback' not in done.stderr


@latest
def test_a_router_chooses_the_records_database(shop):
    (shop.folder / 'routers.py').write_text('class Router:\n    def allow_migrate(self, alias, label, **hints):\n'
                                            '        return (alias == "other") == (label == "celadon_records")')
    shop.postgres.query('DROP TABLE celadon_record')
    other = {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'other.db'}
    shop.configure(DATABASE_ROUTERS=['routers.Router'], DATABASES={'default': shop.database, 'other': other})
    assert shop.manage('migrate', '--database', 'other').returncode == 0
    cancelled, kept = shop.web('with transaction.atomic(): ids = [give.enqueue(name).id for name in ("cancelled", "kept")]\ncancel(ids[0]); ids')
    with shop.start(WORKERS) as worker:
        shop.await_state('successful', kept)
        await_skips(worker, 1)
    assert shop.notes('gave') == [['kept']] and shop.state(cancelled) == 'cancelled'


# --- Pruning

@latest
def test_pruning_takes_only_the_records_that_nothing_needs(shop):
    shop.configure(TASKS={'default': {'BACKEND': 'celadon.django.Backend', 'OPTIONS': {'prefix': 'shop.'}, 'QUEUES': {'default': {}, 'mail': {'keep_days': 1}},
                                      'SCHEDULES': {'yearly': {'task': 'jobs.tasks.echo', 'schedule': '0 0 1 1 *'}}}})
    shop.set_constants(chores_ROWS_MAX=2, chores_OVERDUE_S=10**9)
    # The queue, the status, the run, and the age in days. The worker consumes only shop.mail.
    kept = [('shop.mail', 'SUCCESSFUL', 1, 0.9), ('shop.mail', 'SUCCESSFUL', 2, 106), ('other.default', 'SUCCESSFUL', 1, 106),
            ('shop.schedule.yearly', 'SUCCESSFUL', 1, 300), *(('shop.mail', status, 1, 106) for status in ('CANCELLED', 'DISMISSED')),
            *(('shop.mail', status, 1, 999) for status in ('FAILED', 'READY', 'RUNNING'))]
    pruned = [*[('shop.mail', 'SUCCESSFUL', 1, 1.1)] * 5, ('shop.mail', 'SUCCESSFUL', 2, 108), ('other.default', 'SUCCESSFUL', 1, 108),
              ('shop.schedule.yearly', 'SUCCESSFUL', 1, 665), *(('shop.mail', status, 1, 108) for status in ('CANCELLED', 'CANCELLING', 'DISMISSED'))]
    shop.web(f'''
        import uuid
        for number, (queue, status, run, days) in enumerate({kept + pruned!r}):
            at = time.time() - days * {DAY_S}
            results.select().create(id=uuid.uuid4(), queue=queue, status=status, run=run, attempts=number, enqueued_at=at, due_at=at, changed_at=at)''')
    list_numbers = lambda: [number for number, in shop.postgres.query('SELECT attempts FROM celadon_record ORDER BY 1')]
    with shop.start_queue('mail'):
        poll(lambda: max(list_numbers()) < len(kept), 'the pruning')
    assert list_numbers() == list(range(len(kept)))


@only_on('6.1')
def test_pruning_continues_behind_its_last_batch_and_later_returns_for_a_task_that_ended_late(shop):
    shop.web(f'''
        import uuid
        from celadon._django.records import chores
        old = time.time() - 8 * {DAY_S}
        for due_at in old, time.time():
            results.select().create(id=uuid.uuid4(), queue='shop.default', status='SUCCESSFUL', run=1, attempts=1, enqueued_at=old, due_at=due_at, changed_at=0)
        chores.ROUND_S, worker = 0, chores.Chores(os.environ['CELADON_URL'], ['shop.default'])''')
    run_round = 'worker.run_round(); results.select().count()'
    assert shop.web(run_round) == 1
    assert shop.web(f'results.select().update(due_at=old); {run_round}') == 1
    assert shop.web(f'chores.SEARCH_S = 0; {run_round}') == 0


# --- Prices

COUNT_STATEMENTS = '''
    from django.test.utils import CaptureQueriesContext
    for warming_up in True, False:
        with CaptureQueriesContext(connection) as queries, transaction.atomic():
            give.enqueue('counted')
    len(queries), sum('celadon_record' in query['sql'] for query in queries)'''


@only_on('6.1', '5.2')
def test_a_record_costs_a_request_no_statement_and_a_project_without_records_nothing(shop):
    statements, with_record = shop.web(COUNT_STATEMENTS)
    shop.postgres.query('DROP TABLE celadon_record')
    shop.configure(INSTALLED_APPS=WITHOUT_RECORDS)
    assert with_record == 1 and shop.web(COUNT_STATEMENTS) == [statements, 0]
    assert shop.web('backend.supports_get_result, type(give.enqueue(1)).__name__') == [False, 'TaskResult']
    assert not shop.web('"celadon._django.records.models" in sys.modules')
    for call, error in ('give.enqueue(1).refresh()', 'NotImplementedError'), ('cancel("x")', "add 'celadon.django.Records'"), ('run_again("x")', 'Improperly'):
        with pytest.raises(Raised, match=error):
            shop.web(call)
    with shop.start(WORKERS) as worker:
        failed = shop.enqueue('need', 'file')
        assert shop.bus.take(DEAD, 1)[0].properties['message_id'] == failed and not worker.count('celadon_record')


@only_on('6.1', '5.2')
def test_a_test_case_can_read_and_cancel_its_task(shop):
    (shop.folder / 'jobs/tests.py').write_text('''
from django.test import SimpleTestCase, TestCase
from celadon.django import cancel
from jobs.tasks import give

class WithoutQueries(SimpleTestCase):
    def test_enqueue(self):
        give.enqueue('test')

class InTransaction(TestCase):
    def test_cancel(self):
        result = give.enqueue('test')
        self.assertTrue(cancel(result.id))
        self.assertEqual(give.get_result(result.id).status, 'FAILED')
''')
    done = shop.manage('test', 'jobs')
    assert done.returncode == 0 and 'Ran 2 tests' in done.stderr, done.stderr
    assert shop.bus.queues() == {} and shop.postgres.query('SELECT * FROM celadon_record') == []
