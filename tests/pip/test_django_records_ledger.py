# SPDX-License-Identifier: Apache-2.0
"""The records under random faults. The tasks and the web process write into one file, whose order is the ledger's time."""
import collections
import contextlib
import os
import random
import signal
import time
from pathlib import Path

import pytest

from django_project import DEAD, WORKERS, only_on
from parts import PATIENCE_S, RabbitMQ, poll, releases
from recorded_site import VARIANTS, on, open_site

SEED = int(os.environ.get('CELADON_SEED') or random.randrange(10**6))
OUTAGE_S = 2
STARTS = 12  # of tasks, between two faults
QUEUES = {'default': {'backoff': [1]}, 'once': {'concurrency': 2}}
TASK = '''
    def enter(number, event):
        note('ledger', number, event, os.getpid())

    @task(takes_context=True)
    def job(context, number, fate, seconds):
        enter(number, 'begin')
        for _ in range(int(seconds * 20)):
            context.raise_if_stopping()
            time.sleep(0.05)
        if fate == 'fail' or fate == 'retry' and context.attempt == 1:
            raise LookupError(fate)
        enter(number, 'end')
        return number'''
WEB = '''
    import itertools, random, threading
    from django import db
    from celadon._django.interface import TaskResultDoesNotExist
    from celadon._django.records.operations import Refused
    from celadon._runtime.errors import MessagingException
    chance, ids = random.Random(SEED), {}

    def request(number):
        queue, fate = chance.choice([('default', 'retry'), ('default', 'fail'), ('once', 'fail'), *[('default', 'succeed'), ('once', 'succeed')] * 3])
        task = job.using(queue_name=queue, run_after=chance.choice([None] * 4 + [later(2)]))
        way, seconds = chance.choice(['commit'] * 6 + ['rollback', 'alone', 'alone']), chance.choice([0, 0, 0, 0.2, 0.2, 1.5])
        with contextlib.nullcontext() if way == 'alone' else transaction.atomic():
            if way != 'alone':
                Order.objects.create(id=number)
            ids[number] = task.enqueue(number, fate, seconds).id
            note('enqueued', number, ids[number], way, fate)
            if way == 'rollback':
                transaction.set_rollback(True)

    def steer(number, action):
        before = state(ids[number])
        if before == 'successful':
            enter(number, 'was successful')
            publish(ids[number])
        elif action == 'cancel':
            enter(number, 'cancelling')
            if cancel(ids[number]):
                has_ended = results.find_record(ids[number]).status in ('CANCELLED', 'DISMISSED')
                enter(number, 'cancelled' if has_ended else 'cancelled while running')
        elif action == 'repeat' and before in ('failed', 'cancelled', 'dismissed', 'delayed'):
            enter(number, 'repeating')
            run_again(ids[number])

    def serve():
        for number in itertools.takewhile(lambda _: not os.path.exists('end'), itertools.count()):
            other, action = number - int(chance.expovariate(0.15)), chance.choice(['cancel', 'repeat', 'look', 'look'])
            try:
                request(number)
                if other in ids:
                    steer(other, action)
            except (db.Error, MessagingException, TaskResultDoesNotExist, Refused):
                connection.close()
            time.sleep(0.1)
        connection.close()

    connection.close()
    requests = threading.Thread(target=serve)
    requests.start()'''
READ_RECORDS = '''
    {str(record.id): [results.state_of(record), record.result, record.error] for record in results.select()}'''


def list_descendants(pid):
    for path in Path(f'/proc/{pid}/task').glob('*/children'):
        with contextlib.suppress(OSError):
            for child in map(int, path.read_text().split()):
                yield child
                yield from list_descendants(child)


class Run:
    """Two workers, a web process, and the faults."""

    def __init__(self, site, processes):
        self.site, self.chance = site, random.Random(SEED)
        print(f'CELADON_SEED={SEED}')
        site.extend_tasks(TASK)
        site.set_constants(table_LEASE_S=8, keeping_RENEW_S=2)
        site.configure(queues=QUEUES | {'once': QUEUES['once'] | {'processes': processes}})
        self.workers = [self._start(), self._start()]
        site.web(f'SEED = {SEED}')
        site.web(WEB)

    def _start(self):
        return self.site.stack.enter_context(self.site.start(WORKERS))

    def _list_beginners(self):
        return [pid for _, event, pid in self.site.notes('ledger') if event == 'begin']

    def await_starts(self):
        count = len(self._list_beginners()) + STARTS
        poll(lambda: len(self._list_beginners()) >= count or not self.site.web('requests.is_alive()'), 'further tasks', 3 * PATIENCE_S)
        assert self.site.web('requests.is_alive()')

    def kill_worker(self):
        self.workers.pop(self.chance.randrange(2)).kill()
        self.workers.append(self._start())

    def stop_worker(self):
        assert self.workers.pop(self.chance.randrange(2)).stop() == 0
        self.workers.append(self._start())

    def kill_children(self):
        for pid in set(list_descendants(self.chance.choice(self.workers).pid)) & set(self._list_beginners()):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def stop_database(self, crashes=False):
        with self.site.postgres.outage(crashes):
            time.sleep(OUTAGE_S)

    def crash_database(self):
        self.stop_database(crashes=True)

    def kill_broker(self):
        self.site.bus.broker.sync()
        self.site.bus.broker.kill()
        self.site.bus.broker.start()

    def cut_connections(self):
        self.site.bus.close_connections()

    def inject(self, faults):
        self.await_starts()
        for fault in self.chance.sample(faults, len(faults)):
            fault(self)
            self.await_starts()
        (self.site.folder / 'end').touch()
        self.site.web('requests.join()')


def check_task(events, fate, state, result, error):
    """`events` are those of one committed task, in their order."""
    starts_left = None  # no limit
    for event in events:
        if event == 'begin':
            assert starts_left != 0, 'the task has begun after its success or its cancellation'
            starts_left = starts_left and starts_left - 1
        elif event in ('was successful', 'cancelled'):
            starts_left = 0
        elif event == 'cancelled while running' and starts_left is None:
            starts_left = 1  # the record's start precedes the task's first line
        elif event == 'repeating':
            starts_left = None
    if state == 'successful':
        assert 'end' in events and result
    else:
        assert 'was successful' not in events
    if state == 'failed':
        assert starts_left is None and (fate == 'fail' and 'LookupError' in error or 'ProcessLost' in error)
    if state in ('cancelled', 'dismissed'):
        assert 'cancelling' in events
    if 'end' in events and state != 'successful':  # only a kill or a cancellation can come between the end and the record
        assert 'ProcessLost' in error or 'cancelling' in events


def check_ledger(site, dead_letters_max=0):
    orders = set(site.web("list(Order.objects.values_list('id', flat=True))"))
    tasks = {number: (result_id, fate) for number, result_id, way, fate in site.notes('enqueued') if number in orders or way == 'alone'}
    ids = {result_id for result_id, _ in tasks.values()}

    def have_ended():
        ended = {name for name, (state, *_) in site.web(READ_RECORDS).items() if state not in ('waiting', 'delayed', 'running')}
        return ids <= ended and not any(queue.ready + queue.unacked for name, queue in site.bus.queues().items() if not name.endswith('.dead'))

    poll(have_ended, 'the end of all tasks', 4 * PATIENCE_S)
    records, events = site.web(READ_RECORDS), collections.defaultdict(list)
    for number, event, _ in site.notes('ledger'):
        events[number].append(event)
    counts = collections.Counter(state for state, *_ in records.values())
    print(f'LEDGER seed {SEED}: {len(tasks)} tasks, {len(site.notes("enqueued")) - len(tasks)} rolled back, {dict(counts)}')
    assert records.keys() == ids and events.keys() <= tasks.keys()
    for number, (result_id, fate) in tasks.items():
        state, result, error = records[result_id]
        try:
            check_task(events[number], fate, state, result == f'{{"value": {number}}}', error)
        except AssertionError as failure:
            raise AssertionError(f'task {number}, {fate}: {events[number]}, {records[result_id]}') from failure
    assert counts['successful'] and len(site.bus.take(DEAD) + site.bus.take('shop.once.dead')) <= dead_letters_max


@pytest.fixture
def newest_broker():
    with RabbitMQ(version=releases.NEWEST, frugal=True) as broker:
        broker.set_quick_dead_lettering()
        yield broker


@only_on('6.1')
def test_each_status_is_true_despite_kills_stops_and_outages(tmp_path, newest_broker, postgres, setup):
    with open_site(tmp_path, newest_broker, postgres, setup) as site:
        faults = [Run.kill_worker, Run.kill_children, Run.stop_worker, Run.crash_database]
        Run(site, processes=False).inject([*faults * 3, Run.stop_database, Run.kill_broker, Run.cut_connections, Run.cut_connections])
        check_ledger(site, dead_letters_max=4)  # an outage can begin between a failure's record and the command's check


@on(*VARIANTS[1:])
def test_each_setup_keeps_true_records_despite_kills_and_a_stop(shop):
    Run(shop, processes=None).inject([Run.kill_worker, Run.kill_children, Run.stop_worker])
    check_ledger(shop)
