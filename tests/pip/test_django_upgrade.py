# SPDX-License-Identifier: Apache-2.0
"""docs/operations/upgrading.md for a Django project under traffic: an upgrade, the setup of the records, and a downgrade.

All programs import Celadon through one link, so an installation replaces the files of running programs, as pip does.
Each stop is clean, so the ledger allows no duplicate."""
import collections
import contextlib
import datetime
import importlib
import itertools
import json
import re
import time
from pathlib import Path

import pytest

from django_project import Site, only_on
from installing import ROOT
from parts import poll, versions
from parts.bridge import program

PAGE = ' '.join((ROOT / 'docs/operations/upgrading.md').read_text().split())
OLD = re.search(r'downgrade by one release, to (\d+\.\d+)', PAGE)[1]
APPLICATIONS = ['celadon.django.Outbox', 'jobs']
SCHEDULE = 'shop.schedule.tick'
DELAY_S = 5  # of the traffic's delayed tasks; longer than a worker's restart
WITHDRAWN_DELAY_S = 12  # longer than the downgrade without its second step
TASKS = '''
    RELEASE = 'old' if os.path.realpath(celadon.__file__).startswith(os.environ['OLD_BUILD'] + '/') else 'new'

    @task(takes_context=True)
    def job(context, name, fate):
        time.sleep(0.1)  # so that a stop meets running tasks
        if fate == 'fail' and not os.path.exists('repaired') or fate == 'retry' and context.attempt == 1:
            note('failed', name, RELEASE)
            raise LookupError(fate)
        note('done', name, RELEASE)

    @task
    def hopeless(name):
        if not os.path.exists('repaired'):
            raise LookupError(name)
        note('done', name, RELEASE)

    @task(takes_context=True)
    def tick(context):
        slots = [int(slot.timestamp()) for slot in (context.first_slot, context.task_result.enqueued_at)]
        if os.path.exists('fail a slot'):
            os.unlink('fail a slot')
            note('failed slot', *slots)
            raise LookupError('slot')
        note('slots', *slots, RELEASE)

    class HookFailed(Exception):
        pass

    def fail_hook():
        """An earlier hook that raises leaves the transaction's rows in the outbox."""
        raise HookFailed

    def later(seconds):
        return timezone.now() + datetime.timedelta(seconds=seconds)'''
WEB = '''
    import itertools, signal, sys
    KINDS = [('default', 'succeed', 'commit'), ('mail', 'succeed', 'outbox'), ('default', 'succeed', 'delay'), ('default', 'fail', 'commit'),
             ('mail', 'retry', 'commit'), ('default', 'succeed', 'rollback'), ('default', 'succeed', 'alone')]
    stops = []
    signal.signal(signal.SIGTERM, lambda *_: stops.append(True))
    for number, (queue, fate, way) in enumerate(itertools.cycle(KINDS), int(os.environ['FIRST'])):
        way = 'commit' if way == 'outbox' and os.path.exists('no hooks') else way
        chosen = job.using(queue_name=queue, run_after=later(int(os.environ['DELAY_S'])) if way == 'delay' else None)
        with contextlib.suppress(HookFailed), contextlib.nullcontext() if way == 'alone' else transaction.atomic():
            Order.objects.create(id=number)
            if way == 'outbox':
                transaction.on_commit(fail_hook)
            note('enqueued', number, chosen.enqueue(number, fate).id, fate, way, RELEASE)
            if way == 'rollback':
                transaction.set_rollback(True)
        print('served', file=sys.stderr, flush=True)
        time.sleep(0.1)
        if stops:
            break'''
WITHDRAW = f'''
    from celadon.django import cancel, run_again
    delayed = job.using(run_after=later({WITHDRAWN_DELAY_S}))
    assert cancel(delayed.enqueue('cancelled in its delay', 'succeed').id)
    run_again(delayed.enqueue('repeated in its delay', 'succeed').id)
    hopeless.enqueue('dismissed')
    with contextlib.suppress(HookFailed), transaction.atomic():
        transaction.on_commit(fail_hook)
        assert cancel(job.enqueue('cancelled in the outbox', 'succeed').id)'''


def printed(text):
    """A command that the page must have."""
    assert text in PAGE
    return text


class Deployment(Site):
    """A web process and two workers. Only the second worker consumes the queue `mail`."""

    def __init__(self, stack, builds, *arguments):
        super().__init__(*arguments)
        self._stack, self._builds, self._firsts = stack, builds, itertools.count(0, 100_000)
        self._installed = self.folder / 'installed'
        self.web, self.workers = None, {}
        self.environment.update(PYTHONPATH=f'{self._installed}/python', OLD_BUILD=str(builds['old']), DELAY_S=str(DELAY_S))
        self.extend_tasks('import datetime\nfrom django.utils import timezone')
        self.extend_tasks(TASKS)

    def install(self, release):
        (self.folder / 'next').symlink_to(self._builds[release])
        (self.folder / 'next').replace(self._installed)

    def set_records(self, has_records):
        backend = {'BACKEND': 'celadon.django.Backend', 'QUEUES': {'default': {}, 'mail': {'backoff': [2]}},
                   'OPTIONS': {'prefix': 'shop.', **({'keep_days': 3} if has_records else {})},
                   'SCHEDULES': {'tick': {'task': 'jobs.tasks.tick', 'schedule': 'every 1s'}}}
        self.configure(TASKS={'default': backend}, INSTALLED_APPS=APPLICATIONS + ['celadon.django.Records'] * has_records)

    def command(self, line):
        done = self.manage(*line.split()[1:])
        assert done.returncode == 0, done.stderr
        return done.stdout

    def status(self):
        return json.loads(self.command(printed('manage.py celadon_status') + ' --json'))

    def start_worker(self, number):
        self.workers[number] = self._stack.enter_context(self.spawn_command(*[('--queue', 'default'), ()][number]))
        self.workers[number].wait_for('WORKER-READY')

    def stop_worker(self, number):
        assert self.workers.pop(number).stop() == 0

    def restart_workers(self):
        for number in 0, 1:
            self.stop_worker(number)
            self.serve(7)
            self.start_worker(number)
            self.serve(7)

    def restart_web(self):
        old, self.web = self.web, self._stack.enter_context(self.spawn_python(WEB, FIRST=str(next(self._firsts))))
        self.web.wait_for('served')
        assert not old or old.stop() == 0

    def serve(self, requests):
        """Seven requests enqueue each kind of task."""
        count = self.web.count('served') + requests
        poll(lambda: self.web.count('served') >= count, 'further requests')

    def count_records(self):
        return dict(self.postgres.query('SELECT status, count(*) FROM celadon_record GROUP BY status'))

    def is_drained(self):
        queues = self.bus.queues()
        busy = [name for name, queue in queues.items() if queue.ready + queue.unacked and not name.startswith(SCHEDULE) and not name.endswith('.dead')]
        return not busy and not self.count_outbox_rows()


def start_old_release(site):
    site.install('old')
    site.set_records(False)
    site.postgres.query('DROP SCHEMA public CASCADE; CREATE SCHEMA public')
    site.migrate()
    site.start_worker(0)
    site.start_worker(1)
    site.restart_web()
    site.await_notes('slots')
    site.serve(14)


def upgrade(site):
    site.install('new')
    site.serve(7)
    site.restart_workers()
    site.restart_web()
    site.serve(14)


def add_records(site):
    """The section "Setup" of docs/python/task-records.md."""
    site.set_records(True)
    site.command('manage.py migrate')
    site.restart_workers()
    site.restart_web()


def withdraw_tasks(site):
    (site.folder / 'fail a slot').touch()
    site.python(WITHDRAW)
    site.await_notes('failed slot')


def await_skips(site):
    (site.folder / 'no hooks').touch()  # or else the outbox is never empty
    query = re.search(r'```sql (.*?) ```', PAGE)[1]
    times = [json.loads(body)['run_after'] for _, body in site.postgres.query(query)]
    latest = max(datetime.datetime.fromisoformat(text).timestamp() for text in times if text)
    poll(lambda: time.time() > latest, 'the latest run_after')

    def is_idle():
        report = site.status()
        return not report['outbox'] and not any(queue['waiting'] for queue in report['queues'] + report['schedules'])

    poll(is_idle, 'an empty outbox and no waiting task')
    (site.folder / 'no hooks').unlink()
    site.serve(7)


def empty_failed_records(site):
    assert site.command(printed('manage.py celadon_failed dismiss') + ' --task jobs.tasks.hopeless') == 'Dismissed tasks: 1\n'
    site.command(printed('manage.py celadon_failed run-again --all'))


def downgrade(site):
    await_skips(site)
    site.stop_worker(0)
    site.stop_worker(1)
    print('RECORDS before the downgrade', site.count_records())
    empty_failed_records(site)
    site.serve(7)
    report = site.status()
    assert report['queues'][0]['waiting'] and report['queues'][0]['delayed']
    assert {row['queue'] for row in report['outbox']} - {'shop.default'} == {'shop.mail'}  # a request may be publishing its row
    site.install('old')
    assert site.manage('check').returncode == 1  # with the records' settings
    site.set_records(False)
    site.start_worker(0)
    site.start_worker(1)
    site.restart_web()
    site.serve(14)
    assert site.count_records()['READY']  # nothing ends these records
    site.postgres.query(printed('DELETE FROM celadon_record'))


def drain(site):
    """Repairs the cause of the failures, and replays the dead letters of all releases."""
    assert site.web.stop() == 0
    (site.folder / 'repaired').touch()
    poll(site.is_drained, 'empty queues')
    dead = site.bus.queue('shop.default.dead').ready
    assert site.run(site.folder / 'installed/celadon', 'replay', '--queue', 'shop.default.dead').returncode == 0
    poll(site.is_drained, 'the replayed tasks')
    site.stop_worker(0)
    site.stop_worker(1)
    assert not {name for name, queue in site.bus.queues().items() if name.endswith('.dead') and queue.ready}
    return dead


def check_tasks(site):
    committed = site.bookings().keys()
    runs = collections.Counter(name for name, _ in site.notes('done'))
    expected = collections.Counter([*committed, 'repeated in its delay'])
    assert {'lost': expected - runs, 'unwanted': runs - expected} == {'lost': {}, 'unwanted': {}}

    runners = dict(site.notes('done'))
    crossings = collections.Counter((release, way if fate == 'succeed' else fate) for number, _, fate, way, release in site.notes('enqueued')
                                    if runners.get(number, release) != release)
    print(f'LEDGER {len(committed)} tasks, {len(site.notes("enqueued")) - len(committed)} rolled back; by the other release: {dict(crossings)}')
    assert crossings.keys() >= {*itertools.product(['old', 'new'], ['commit', 'outbox', 'delay', 'retry']), ('new', 'fail')}


def check_slots(site):
    runs = site.notes('slots')
    slots = sorted(slot for first, last, _ in runs for slot in range(first, last + 1))
    print(f'LEDGER {len(slots)} slots in {len(runs)} runs')
    assert slots == list(range(slots[0], slots[-1] + 1))
    assert [release for release, _ in itertools.groupby(release for *_, release in runs)] == ['old', 'new', 'old']
    assert [*site.notes('failed slot')[0], 'old'] in runs


@pytest.fixture
def builds(monkeypatch):
    """The build folders."""
    monkeypatch.syspath_prepend(ROOT / 'tests/compare')
    module = importlib.import_module('builds')
    if not (commit := module.find_commit(versions.COMMITS[OLD])):
        pytest.skip(f'this checkout does not have the commit of release {OLD}')
    return {'old': Path(module.Build(commit).celadon).resolve().parent, 'new': Path(program()).resolve().parent}


@only_on('6.1')
def test_each_task_runs_once_through_an_upgrade_the_records_and_a_downgrade(builds, tmp_path, broker, postgres, setup):
    with contextlib.ExitStack() as stack:
        site = Deployment(stack, builds, tmp_path, broker.vhost(), postgres, setup)
        for step in start_old_release, upgrade, add_records, withdraw_tasks, downgrade:
            step(site)
        print(f'LEDGER {drain(site)} dead letters replayed')
        check_tasks(site)
        check_slots(site)
