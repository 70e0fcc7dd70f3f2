# SPDX-License-Identifier: Apache-2.0
"""Django's SCHEDULES, with PyPI's Django, RabbitMQ and PostgreSQL."""
import datetime
import json
import os
import re
import signal
import time
import uuid
import zoneinfo

import pytest

from django_project import WORKERS, only_on
from installing import ROOT
from parts import poll, run_program
from parts.schedule_state import rewind_schedule

DAY = datetime.timedelta(days=1)
ZONE = zoneinfo.ZoneInfo('Asia/Kolkata')
QUEUE = 'shop.schedule.report'
TASKS = '''
import signal

@task(takes_context=True)
def report(context, names=(), **more):
    result = context.task_result
    note('report', {'id': result.id, 'first': context.first_slot.isoformat(), 'slot': result.enqueued_at.isoformat(), 'names': names,
                    'more': more, 'attempt': context.attempt, 'queue': result.task.queue_name, 'pid': os.getpid()})
    if names:
        names.append('changed')
    if os.path.exists('crash'):
        os.kill(os.getpid(), signal.SIGKILL)
    if os.path.exists('fail'):
        raise OSError('the report server is down')

@task
def renamed():
    note('renamed')

@task(queue_name=os.environ.get('MAIL_QUEUE', 'default'))
async def mail():
    note('mail')
'''


@pytest.fixture
def last_slot():
    """Of a daily schedule that is not due during the test."""
    return (datetime.datetime.now(ZONE) - datetime.timedelta(hours=6)).replace(minute=0, second=0, microsecond=0)


def configure(site, schedules, queues=('default',), options=None, **settings):
    site.configure(queues, options, **{'TIME_ZONE': ZONE.key, **settings})
    settings = json.loads(site.environment['SETTINGS'])
    settings['TASKS']['default']['SCHEDULES'] = schedules
    site.environment['SETTINGS'] = json.dumps(settings)
    if 'def report' not in (site.folder / 'jobs/tasks.py').read_text():
        site.extend_tasks(TASKS)


def configure_daily(site, last_slot, options=None, **entry):
    configure(site, {'report': {'task': 'jobs.tasks.report', 'schedule': f'0 {last_slot.hour} * * *', **entry}}, options=options)


def make_due(site, worker, first_slot, queue=QUEUE):
    worker.wait_for(f'WORKER-READY queue {queue}')
    rewind_schedule(site.bus, queue, first_slot.timestamp() - 1)


def await_reports(site, count=1):
    return [report for report, in site.await_notes('report', count)]


# --- Runs

@pytest.mark.parametrize('processes', [None, False])
def test_a_run_has_its_slots_its_own_arguments_and_an_id_from_its_slot(site, last_slot, processes):
    configure_daily(site, last_slot, {'processes': processes, 'timeout': 77}, args=[['a']], kwargs={'days': 30}, catch_up=2)
    with site.start(WORKERS, '--http', '127.0.0.1:0') as worker:
        assert worker.wait_for(f'WORKER-READY queue {QUEUE}').endswith(
            f': concurrency 1, timeout 77 s, max attempts 1, schedule "0 {last_slot.hour} * * *" in Asia/Kolkata')
        make_due(site, worker, last_slot - 3 * DAY)
        first, second = await_reports(site, 2)
        poll(lambda: worker.read_metrics().get(f'task_seconds_count{{queue="{QUEUE}",task="jobs.tasks.report",outcome="success"}}') == 2, 'metrics')
        site.python('report.enqueue()')
        enqueued = await_reports(site, 3)[2]
    assert (first['first'], first['slot']) == ((last_slot - 3 * DAY).isoformat(), (last_slot - DAY).isoformat())
    assert second['first'] == second['slot'] == last_slot.isoformat() and enqueued['first'] == enqueued['slot']
    assert second['id'] == str(uuid.uuid5(uuid.NAMESPACE_URL, f'{QUEUE}@{last_slot.astimezone(datetime.timezone.utc):%FT%TZ}')) != first['id']
    assert (second['names'], second['more'], second['queue'], second['attempt']) == (['a'], {'days': 30}, 'default', 1)


@only_on('6.1')
def test_without_use_tz_the_slots_are_naive_local_times(site, last_slot):
    configure(site, {'jobs.tasks.report': f'0 {last_slot.hour} * * *'}, USE_TZ=False)
    with site.start(WORKERS) as worker:
        make_due(site, worker, last_slot, 'shop.schedule.jobs.tasks.report')
        report, = await_reports(site)
    assert report['first'] == report['slot'] == last_slot.replace(tzinfo=None).isoformat()


@only_on('6.1', '5.2')
def test_a_process_runs_only_the_schedules_of_its_queues(site):
    site.environment['MAIL_QUEUE'] = 'mail'
    configure(site, {'jobs.tasks.mail': ' Every\u00a01s\n', 'jobs.tasks.renamed': 'every 1s'}, {'default': {}, 'mail': {'prefix': 'post.', 'quorum': False}})
    with site.spawn_command('--queue', 'mail') as worker:
        assert worker.wait_for('WORKER-READY queue post.schedule').endswith(', schedule "Every 1s"')
        site.await_notes('mail', 2)
        assert worker.stop() == 0
    assert {name for name in site.bus.queues() if '.schedule.' in name and 'celadon.delay' not in name} == {
        f'post.schedule.jobs.tasks.mail{suffix}' for suffix in ('', '.clock', '.dead', '.retry')}


@only_on('6.1')
def test_a_child_that_imports_the_project_again_finds_a_task_outside_tasks_py(site, last_slot):
    (site.folder / 'nightly.py').write_text('import threading, time\nfrom jobs.tasks import note, task\n'
                                            'threading.Thread(target=time.sleep, args=[600], daemon=True).start()\n'
                                            '@task\ndef clean():\n    note("clean")\n')
    configure_daily(site, last_slot, {'processes': True}, task='nightly.clean')
    with site.start(WORKERS) as worker:
        assert 'import the application again' in worker.wait_for('WORKER-PROCESSES')
        make_due(site, worker, last_slot)
        site.await_notes('clean')


@only_on('6.1', '5.2')
def test_the_pages_example_retries_a_failed_slot(site):
    page = (ROOT / 'docs/guides/schedules.md').read_text()
    settings, tasks = (re.search(rf'```python\n(# store/{name}\.py.*?)```', page, re.DOTALL)[1] for name in ('settings', 'tasks'))
    with open(site.folder / 'settings.py', 'a') as file:
        file.write(f'{settings}INSTALLED_APPS += ["store"]\n')
    (site.folder / 'store').mkdir()
    (site.folder / 'store/tasks.py').write_text(f'''from jobs.tasks import note, task
def send_digest(*slots):
    note('digest', *slots)
    raise OSError('the mail server is down')
@task
def sweep(days): pass
{tasks}''')
    with site.start(WORKERS) as worker:
        make_due(site, worker, datetime.datetime.now() - 3 * DAY, 'store.schedule.store.tasks.digest')
        first, last = site.await_notes('digest')[0]
        assert first < last and 'store.schedule.store.tasks.digest' in worker.wait_for('WORKER-RETRY ')


TURNS = '''
    @task
    def work(name='slot'):
        note('work', 'begin', name)
        wait_while_held(f'hold {name}')
        note('work', 'end', name)'''


@only_on('6.1')
@pytest.mark.parametrize('processes', [None, False])
def test_with_one_handler_a_queue_and_its_schedule_take_turns(site, last_slot, processes):
    configure_daily(site, last_slot, {'concurrency': 1, 'processes': processes}, task='jobs.tasks.work')
    site.extend_tasks(TURNS)
    for name in 'first', 'slot':
        (site.folder / f'hold {name}').touch()
    site.python("for name in 'first', 'second': work.enqueue(name)")
    with site.start(WORKERS) as worker:
        site.await_notes('work')
        make_due(site, worker, last_slot)
        poll(lambda: site.bus.queue(QUEUE).unacked, 'the delivery of the slot')
        for name, count in ('first', 1), ('slot', 3):
            site.await_notes('work', count)
            time.sleep(0.5)  # in which no other task may begin
            (site.folder / f'hold {name}').unlink()
        assert site.await_notes('work', 6) == [[step, name] for name in ('first', 'slot', 'second') for step in ('begin', 'end')]
        assert worker.stop() == 0


@only_on('6.1')
def test_a_stop_requeues_a_slot_that_waits_for_its_turn(site, last_slot):
    configure_daily(site, last_slot, {'concurrency': 1}, task='jobs.tasks.work')
    site.extend_tasks(TURNS)
    (site.folder / 'hold first').touch()
    site.python("work.enqueue('first')")
    with site.start(WORKERS) as worker:
        site.await_notes('work')
        make_due(site, worker, last_slot)
        poll(lambda: site.bus.queue(QUEUE).unacked, 'the delivery of the slot')
        os.kill(worker.pid, signal.SIGTERM)
        worker.wait_for('WORKER-STOPPING')
        (site.folder / 'hold first').unlink()
        assert worker.wait_exit() == 0 and site.notes('work') == [['begin', 'first'], ['end', 'first']]
    with site.start(WORKERS):
        assert site.await_notes('work', 4)[2:] == [['begin', 'slot'], ['end', 'slot']]


@only_on('6.1')
def test_with_more_handlers_a_slot_waits_for_no_task(site, last_slot):
    configure_daily(site, last_slot, {'concurrency': 2}, task='jobs.tasks.work')
    site.extend_tasks(TURNS)
    (site.folder / 'hold long').touch()
    site.python("for _ in range(2): work.enqueue('long')")
    with site.start(WORKERS) as worker:
        site.await_notes('work', 2)
        make_due(site, worker, last_slot)
        assert site.await_notes('work', 4)[2:] == [['begin', 'slot'], ['end', 'slot']]


# --- Failures

@pytest.mark.parametrize('cause, error', [('fail', 'OSError'), ('crash', 'SIGKILL')])
def test_a_failed_slot_is_a_dead_letter_whose_replay_runs_that_slot(site, last_slot, cause, error):
    configure_daily(site, last_slot)
    site.extend_tasks('from celadon._children import children\nchildren.IDLE_S = 1')
    (site.folder / cause).touch()
    with site.start(WORKERS) as worker:
        make_due(site, worker, last_slot - DAY)
        poll(lambda: site.bus.queue(f'{QUEUE}.dead').ready, 'the dead letter')
        assert error in run_program('dead-letters', 'list', '--json', '--url', site.bus.url(), '--queue', f'{QUEUE}.dead').stdout
        (site.folder / cause).unlink()
        assert run_program('replay', '--url', site.bus.url(), '--queue', f'{QUEUE}.dead').returncode == 0
        failed, replayed = await_reports(site, 2)
        poll(lambda: not os.path.exists(f'/proc/{replayed["pid"]}'), 'the end of the idle child')
        assert worker.stop() == 0
    assert {**failed, 'pid': 0} == {**replayed, 'pid': 0} and not site.bus.take(f'{QUEUE}.dead') + site.bus.take(QUEUE)


@only_on('6.1')
def test_in_a_thread_a_slot_that_crashes_the_command_becomes_a_dead_letter(site, last_slot):
    configure_daily(site, last_slot, {'processes': False})
    (site.folder / 'crash').touch()
    with site.start(WORKERS) as worker:
        worker.wait_for(f'WORKER-READY queue {QUEUE}')
        site.bus.publish(json.dumps(dict.fromkeys(['slot', 'first_slot'], last_slot.isoformat())).encode(), exchange='', key=QUEUE)
        worker.wait_exit()
    for _ in range(14):
        with site.spawn(WORKERS) as worker:
            assert worker.wait_exit() == -signal.SIGKILL
    with site.start(WORKERS) as worker:
        site.bus.take(f'{QUEUE}.dead', 1)
        assert worker.stop() == 0
    assert len({report['id'] for report in await_reports(site, 15)}) == 1


@only_on('6.1')
def test_max_attempts_alone_retries_through_delayed_messages(site, last_slot):
    configure_daily(site, last_slot, {'max_attempts': 2})
    (site.folder / 'fail').touch()
    with site.start(WORKERS) as worker:
        assert 'max attempts 2, backoff 1s,2s,4s' in worker.wait_for(f'WORKER-READY queue {QUEUE}')
        make_due(site, worker, last_slot)
        site.bus.take(f'{QUEUE}.dead', 1)
    first, second = await_reports(site, 2)
    assert (second['id'], second['attempt']) == (first['id'], 2)


@only_on('6.1')
def test_after_a_database_error_later_slots_wait_and_none_is_lost(site):
    configure(site, {'report': {'task': 'jobs.tasks.count', 'schedule': 'every 1s'}}, options={'timeout': 2})
    site.extend_tasks('''
        @task(takes_context=True)
        def count(context):
            Order.objects.count()
            note('count', context.first_slot.timestamp(), context.task_result.enqueued_at.timestamp())''')
    with site.start(WORKERS, '--http', '127.0.0.1:0') as worker:
        site.await_notes('count')
        with site.postgres.outage():
            failed, = site.take_bodies(f'{QUEUE}.dead', 1)
            postponed = f'task_seconds_count{{queue="{QUEUE}",task="jobs.tasks.count",outcome="retry"}}'
            poll(lambda: worker.read_metrics().get(postponed, 0) >= 2, 'two postponed runs')
        end = int(time.time())
        due = set(range(int(site.notes('count')[0][0]), end)) - {datetime.datetime.fromisoformat(failed['slot']).timestamp()}
        poll(lambda: due <= {slot for first, last in site.notes('count') for slot in range(int(first), int(last) + 1)}, 'each other slot')
    assert not site.bus.take(f'{QUEUE}.dead')


@only_on('6.1')
def test_a_message_that_is_not_a_slot_becomes_a_dead_letter(site, last_slot):
    configure_daily(site, last_slot, {'backoff': [3600]})
    with site.start(WORKERS) as worker:
        worker.wait_for(f'WORKER-READY queue {QUEUE}')
        site.bus.publish(b'[]', b'{"task": "jobs.tasks.renamed", "args": [], "kwargs": {}}', b'{"slot": "soon"}', exchange='', key=QUEUE)
        site.bus.take(f'{QUEUE}.dead', 3)
    assert not site.notes('report') and not site.notes('renamed')


@only_on('6.1')
def test_under_the_same_key_a_renamed_task_gets_the_missed_slots_and_a_removed_schedule_stays_idle(site):
    configure(site, {'report': {'task': 'jobs.tasks.report', 'schedule': 'every 1s'}})
    with site.start(WORKERS) as worker:
        await_reports(site)
        assert worker.stop() == 0
    configure(site, {})
    with site.start(WORKERS) as worker:
        waiting, runs = site.bus.queue(QUEUE).ready, len(site.notes('report'))
        time.sleep(2)
        assert (site.bus.queue(QUEUE).ready, len(site.notes('report')), worker.stop()) == (waiting, runs, 0)
    site.extend_tasks('''
        @task(takes_context=True)
        def summary(context):
            report.func(context, is_renamed=True)''')
    configure(site, {'report': {'task': 'jobs.tasks.summary', 'schedule': 'every 1s'}})
    with site.start(WORKERS):
        before, after = await_reports(site, runs + 1)[runs - 1:runs + 1]
    assert after['more'] == {'is_renamed': True}
    assert (datetime.datetime.fromisoformat(after['first']) - datetime.datetime.fromisoformat(before['slot'])).total_seconds() == 1


# --- System checks

def test_each_mistake_is_an_error_that_names_its_place_and_does_not_stop_enqueue(site):
    configure(site, {})
    site.python('''
        from celadon.django import Backend

        def check(**params):
            backend = Backend('default', {'OPTIONS': {'prefix': 'shop.'}, **params})
            return [f'{error.id} {error.msg}' for error in backend.check()]

        def entry(**given):
            return {'x': {'task': 'jobs.tasks.echo', 'schedule': '@daily', **given}}

        for table, cause in [
            ([], 'expected a dict'), ({'jobs.tasks.echo': 60}, 'expected a string'), ({'x': {'task': 'jobs.tasks.echo'}}, "'schedule'"),
            ({'jobs.tasks.ecco': '@daily'}, 'ecco'), ({'jobs.taks.echo': '@daily'}, 'taks'), ({'nightly': '@daily'}, 'with @task'),
            ({'jobs.tasks.note': '@daily'}, 'is not a task'), (entry(task=echo), 'is not a task'), ({echo.func: '@daily'}, 'another name'),
            (entry(kwarg={}), "'kwarg' is not a key"), (entry(args='abc'), 'expected a list'), (entry(kwargs=[]), 'expected a dict'),
            (entry(task='jobs.tasks.book'), 'does not take these arguments'), (entry(args=[datetime.date.today()]), 'must be JSON'),
            (entry(schedule='0 3 1 * mon'), 'day of the week'), (entry(schedule='0 0 30 2 *'), 'never'), (entry(schedule=datetime.timedelta(1)), 'a string'),
            (entry(timezone='Mars/Base'), 'Mars/Base'), (entry(schedule='every 5m', timezone='UTC'), 'no time zone'), (entry(catch_up=0), '1000'),
            ({'jobs.tasks.echo': '@every 1h'}, 'write "every 1h"'),
            ({'x' * 200: entry()['x']}, '200 bytes'), ({'x.retry': entry()['x'], **entry()}, "the schedule 'x' has a queue with this name"),
        ]:
            error, = check(SCHEDULES=table)
            assert error.startswith("celadon.E001 TASKS['default']['SCHEDULES']") and cause in error, error
        assert 'is not in this backend' in check(SCHEDULES=entry(), QUEUES=['mail'])[0]
        for key in 'SCHEDULE', 'schedules':
            assert check(**{key: entry()}) == [f"celadon.E001 TASKS['default'][{key!r}] has no effect: write 'SCHEDULES'"]
        assert not check(SCHEDULES={'x.retry': entry(args=(1,), timezone='UTC', catch_up=1)['x'], 'jobs.tasks.echo': 'every 5m'})''')
    configure(site, {'jobs.tasks.removed': '@daily'})
    for command in 'check', 'migrate', 'celadon_worker':
        done = site.manage(command)
        assert done.returncode == 1 and 'celadon.E001' in done.stderr and 'Traceback' not in done.stderr, done.stderr
    site.python('echo.enqueue()')
    assert site.take_bodies('shop.default', 1)[0]['task'] == 'jobs.tasks.echo'
