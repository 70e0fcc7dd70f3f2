# SPDX-License-Identifier: Apache-2.0
"""A worker with a schedule. tests/pip/test_django_schedules.py has Django's SCHEDULES."""

import asyncio
import datetime
import functools
import json
import os
import re
import signal
import time
import zoneinfo

import pytest

from parts import PATIENCE_S, USER, FileBus, on_both_buses, poll, run_program
from parts.diagnosed import Report
from parts.rabbitmq import PASSWORD
from parts.schedule_state import rewind_schedule
from parts.worker_command import Application
from test_python_aio import aio, in_a_loop

options_module = pytest.importorskip('celadon._worker.options')
name_handler = pytest.importorskip('celadon._worker.worker').name_handler
on_file = pytest.mark.parametrize('bus', ['file'], indirect=True)
DAY_S = 24 * 60 * 60
DENIED = 3
FAR = f'0 0 1 {(time.gmtime().tm_mon + 5) % 12 + 1} *'  # the next slot is months away
SLOT = '2027-01-06T08:00:00Z'
JOBS = '''
    import datetime, json, os, signal, time

    def note(kind, event):
        slot = datetime.datetime.fromisoformat(event.payload['slot'].replace('Z', '+00:00')).timestamp()
        with open('notes', 'a') as file:
            file.write(json.dumps({'kind': kind, 'id': event.message_id, 'slot_s': slot, 'at': time.time(), 'pid': os.getpid(),
                                   'attempt': event.attempt, 'headers': event.headers, 'payload': event.payload}) + '\\n')

    def tick(event):
        note('begun', event)
        while os.path.exists('hold'):
            time.sleep(0.01)
        if not os.path.exists('first'):
            with open('first', 'w') as file:
                file.write(event.message_id)
        is_first = open('first').read() == event.message_id
        if is_first and os.path.exists('crash'):
            os.kill(os.getpid(), signal.SIGKILL)
        if is_first and os.path.exists('fail'):
            raise OSError('the report server is down')
        note('done', event)

    def other(event):
        pass'''


class Site(Application):
    def __init__(self, folder, bus):
        super().__init__(folder, bus.url(), jobs=JOBS)
        self.bus = bus
        (folder / 'notes').touch()

    def replica(self, *flags, schedule='every 1s', handler='tick'):
        return self.start(f'jobs:{handler}', '--queue', 'ticks', '--schedule', schedule, *flags)

    def notes(self, kind):
        lines = (self.folder / 'notes').read_text().split('\n')[:-1]
        return [note for note in map(json.loads, lines) if note['kind'] == kind]

    def await_notes(self, kind, count=1):
        poll(lambda: len(self.notes(kind)) >= count, f'{count} notes of {kind}')
        return self.notes(kind)

    def send_slot(self):
        self.bus.publish(json.dumps({'slot': SLOT}).encode(), exchange='', key='ticks', properties={'message_id': f'ticks@{SLOT}'})


@pytest.fixture
def site(tmp_path, bus):
    return Site(tmp_path, bus)


def ignore(event):
    pass


def make_worker(**options):
    return aio.connect('memory://').worker(ignore, **{'queue': 'ticks', 'schedule': '0 3 * * *', **options})


# --- Options

def test_invalid_options_are_refused_with_their_cause():
    for options, cause in [
        ({'schedule': '0 0 3 * * *'}, 'five fields'), ({'schedule': '0 3 1 * mon'}, 'day of the week'), ({'schedule': ''}, 'five fields'),
        ({'schedule': '@every 1h'}, 'write "every 1h"'), ({'schedule': 60}, 'expected a string'), ({'schedule': '@daily\0'}, 'NUL'),
        ({'timezone': 'Europe/Berln'}, 'Europe/Berln'), ({'timezone': zoneinfo.ZoneInfo('UTC')}, 'expected a string'),
        ({'schedule': 'every 5m', 'timezone': 'UTC'}, 'an interval has no time zone'),
        *(({'catch_up': count}, 'from 1 to 1000') for count in (0, 1001, True, 2.0)),
        ({'concurrency': 4}, 'one run at a time'), ({'concurrency': 1, 'prefetch': 2}, 'one run at a time'),
        ({'quorum': False}, 'remove quorum=False'), ({'exchange': 'shop', 'keys': ['#']}, 'dedicated queue'),
        ({'queue': None, 'pool': 'audit'}, 'dedicated queue'), ({'queue': 'ü' * 101}, '200 bytes'),
        ({'schedule': None, 'timezone': 'UTC'}, 'need a schedule'), ({'schedule': None, 'catch_up': 1}, 'need a schedule'),
    ]:
        with pytest.raises((TypeError, ValueError), match=cause):
            make_worker(**options)
    make_worker(queue='ü' * 100, concurrency=1, prefetch=1, quorum=True, timezone='Europe/Berlin', catch_up=1000)


def test_a_schedule_changes_only_the_defaults():
    assert [make_worker(**options)._policy.timeout for options in ({}, {'timeout': 20}, {'schedule': None})] == [600, 20, 20]
    for options, backoff in [({}, None), ({'retry_queue': True}, (1, 2, 4, 8, 16, 30)), ({'retry_queue': True, 'max_attempts': 1}, None),
                             ({'retry_queue': True, 'backoff': [60]}, (60,))]:
        assert make_worker(**options)._policy.backoff == backoff


def test_a_failing_slot_has_four_runs_unless_an_option_replaces_that_rule():
    policy = make_worker(schedule='@midnight', timezone='utc')._policy
    assert (policy.max_attempts, policy.waits) == (4, (5, 60, 600)) and not policy.is_last_attempt(9, is_retry=True)
    for options in {'max_attempts': 9}, {'backoff': [60]}, {'retry_queue': True}, {'schedule': None}:
        policy = make_worker(**options)._policy
        assert (policy.max_attempts, policy.waits) == (options.get('max_attempts'), ()) and not policy.would_be_redelivered(1, 1800)


@pytest.mark.parametrize('run_s, timeout, runs', [(283, 600, 4), (284, 600, 3), (579, 600, 2), (898, 1800, 1), (1800, 1801, 4)])
def test_a_long_run_is_the_last_if_another_would_pass_the_consumer_timeout(run_s, timeout, runs):
    policy = make_worker(timeout=timeout)._policy
    assert next(n for n in range(1, 9) if policy.is_last_attempt(n, is_retry=False) or policy.would_be_redelivered(n, run_s)) == runs


def test_a_handlers_name_has_no_address_and_no_argument():
    class Job:
        def __call__(self, event):
            pass

    assert name_handler(functools.partial(ignore, password='secret')) == f'{__name__}:ignore'
    assert re.fullmatch(rf'{__name__}:\w+\.<locals>\.Job', name_handler(Job()))


# --- Runs

@in_a_loop
async def test_a_worker_in_a_program_gets_the_next_slot():
    events = asyncio.Queue()
    async with aio.connect('memory://schedule') as bus:
        started = time.time()
        async with bus.worker(events.put, queue='ticks', schedule='every 1s'):
            event = await asyncio.wait_for(events.get(), PATIENCE_S)
            await bus.check_health()
    slot = event.payload['slot']
    assert event.payload == {'schedule': 'ticks', 'slot': slot, 'first_slot': slot} and event.message_id == f'ticks@{slot}'
    assert started < datetime.datetime.strptime(slot, '%Y-%m-%dT%H:%M:%S%z').timestamp() <= time.time()


@pytest.mark.long
@pytest.mark.brokers
@on_both_buses
def test_a_run_neither_overlaps_nor_repeats_while_its_replica_stops(site):
    if not isinstance(site.bus, FileBus):
        site.environment['CELADON_URL'] = site.bus.url(rabbit_qos_prefetch_count=50)
    (site.folder / 'hold').touch()
    with site.replica() as first, site.replica('--http', '127.0.0.1:0') as second:
        held, = site.await_notes('begun')
        poll(lambda: second.read_metrics()['ready'], 'a ready standby')
        first.send_signal(signal.SIGTERM)
        second.wait_for('SCHEDULE-ACTIVE')
        poll(lambda: time.time() > held['slot_s'] + 3.3, 'three further slots')
        assert len(site.notes('begun')) == site.bus.queue('ticks').ready == 1
        (site.folder / 'hold').unlink()
        assert first.wait_exit() == 0
        site.await_notes('done', 5)
        assert second.stop() == 0
    begun, done = site.notes('begun'), site.notes('done')
    assert [note['slot_s'] - held['slot_s'] for note in done[:5]] == [0, 1, 2, 3, 4] and len(begun) == len(done)
    assert all(earlier['at'] <= later['at'] and later['pid'] != held['pid'] for earlier, later in zip(done, begun[1:]))


@on_file
def test_overdue_slots_follow_the_time_zone_and_catch_up(site):
    zone = zoneinfo.ZoneInfo('Asia/Kolkata')
    last = (datetime.datetime.now(zone) - datetime.timedelta(hours=6)).replace(minute=0, second=0, microsecond=0)
    slots = [(last - datetime.timedelta(days=days)).isoformat() for days in (3, 1, 0)]
    with site.replica('--timezone', zone.key, '--catch-up', '2', '--http', '127.0.0.1:0', schedule=f'0 {last.hour} * * *') as worker:
        assert worker.wait_for('WORKER-READY').endswith(f'timeout 600 s, max attempts 4, schedule "0 {last.hour} * * *" in Asia/Kolkata')
        rewind_schedule(site.bus, 'ticks', last.timestamp() - 4 * DAY_S)
        done = site.await_notes('done', 2)
        poll(lambda: worker.read_metrics()['schedule_skipped_slots_total{schedule="ticks"}'] == 2, 'the counter')
    assert [(note['payload']['first_slot'], note['payload']['slot']) for note in done] == [(slots[0], slots[1]), (slots[2], slots[2])]


@pytest.mark.long
@on_file
def test_the_metrics_show_the_active_replica_and_an_overdue_slot(site):
    def read(worker):
        metrics = worker.read_metrics()
        return [metrics[f'schedule_{name}{{schedule="ticks"}}'] for name in ('active', 'overdue_seconds', 'skipped_slots_total')]

    (site.folder / 'hold').touch()
    with site.replica('--http', '127.0.0.1:0') as first, site.replica('--http', '127.0.0.1:0') as second:
        poll(lambda: read(first)[1] >= 1, 'an overdue slot')
        assert read(first)[::2] == [1, 0] and read(second) == [0, 0, 0]
        first.send_signal(signal.SIGTERM)
        poll(lambda: read(first) == [0, 0, 0] and read(second)[0] == 1, 'the takeover')
        (site.folder / 'hold').unlink()
        poll(lambda: read(second)[1] < 1, 'the overdue slots')


@on_file
def test_another_handler_with_the_same_schedule_is_reported(site):
    with site.replica(schedule=FAR) as first:
        first.wait_for('SCHEDULE-ACTIVE')
        with site.replica(schedule=FAR), site.replica(schedule=FAR, handler='other'):
            assert 'jobs:other' in first.wait_for('SCHEDULE-DIFFERS')


# --- Failures

@pytest.mark.parametrize('failures, consumer_timeout_s, runs', [(9, 1800, 4), (3, 1800, 4), (9, 0.1, 1)], ids=['broken', 'outage', 'long-run'])
@in_a_loop
async def test_a_slot_becomes_a_dead_letter_only_after_its_last_run(tmp_path, monkeypatch, failures, consumer_timeout_s, runs):
    async def job(event):
        attempts.append((event.attempt, time.monotonic()))
        if len(attempts) <= failures:
            raise OSError('the database is down')

    waits, attempts, file_bus = (0.15, 0.01, 0.05), [], FileBus(tmp_path / 'bus.db')
    monkeypatch.setattr(options_module, 'SLOT_WAITS_S', waits)
    monkeypatch.setattr(options_module, 'CONSUMER_TIMEOUT_S', consumer_timeout_s)
    async with aio.connect(file_bus.url()) as bus, bus.worker(job, queue='ticks', schedule=FAR, timeout=min(consumer_timeout_s, 600)):
        await bus.publish('ticks', {'slot': SLOT})
        await asyncio.to_thread(poll, lambda: len(attempts) > failures or file_bus.queue('ticks.dead').ready, 'a success or a dead letter')
    assert [number for number, _ in attempts] == list(range(1, runs + 1)) and file_bus.queue('ticks').ready == 0
    assert all(later - earlier > 0.9 * wait for (_, earlier), (_, later), wait in zip(attempts, attempts[1:], waits))
    assert [letter.headers['x-celadon-exhausted'] for letter in file_bus.take('ticks.dead')] == ['attempts'] * (failures >= runs)


@pytest.mark.long
@on_file
def test_later_slots_wait_for_a_failing_slot_until_it_is_a_dead_letter(site):
    (site.folder / 'fail').touch()
    with site.replica('--max-attempts', '2'):
        site.await_notes('done')
        first, second, later = site.notes('begun')[:3]
        assert (second['id'], second['attempt'], later['slot_s']) == (first['id'], 2, first['slot_s'] + 1)
        (site.folder / 'fail').unlink()
        assert run_program('replay', '--url', site.bus.url(), '--queue', 'ticks.dead').returncode == 0
        poll(lambda: first['id'] in [note['id'] for note in site.notes('done')], 'the replayed slot')


@pytest.mark.long
@pytest.mark.brokers
def test_with_a_retry_queue_a_retry_returns_to_the_single_active_consumer(site):
    (site.folder / 'fail').touch()
    with site.replica('--retry-queue', '--max-attempts', '3', schedule=FAR) as first, site.replica('--retry-queue', schedule=FAR):
        assert 'backoff 1s,2s,4s,8s,16s,30s' in first.wait_for('WORKER-READY')
        site.send_slot()
        site.bus.take('ticks.dead', 1)
    begun = site.notes('begun')
    assert [note['attempt'] for note in begun] == [1, 2, 3] and len({note['pid'] for note in begun}) == 1
    assert [note['headers']['x-celadon-retry-after'] for note in begun[1:]] == [1000, 2000]


@pytest.mark.long
@on_file
def test_a_slot_that_crashes_the_command_is_repeated_before_later_slots(site):
    (site.folder / 'crash').touch()
    for _ in range(2):
        with site.spawn('jobs:tick', '--queue', 'ticks', '--schedule', 'every 1s', '--max-attempts', '1') as worker:
            assert worker.wait_exit() == -signal.SIGKILL
    first, second = site.notes('begun')
    (site.folder / 'crash').unlink()
    with site.replica():
        poll(lambda: first['slot_s'] + 1 in [note['slot_s'] for note in site.notes('done')], 'the next slot')
    assert first['id'] == second['id'] == site.notes('done')[0]['id'] and not site.bus.take('ticks.dead')


# --- Child processes

@pytest.mark.long
@on_file
def test_a_slot_that_crashes_its_child_fails_only_an_attempt(site):
    (site.folder / 'crash').touch()
    with site.replica('--processes', '--max-attempts', '1') as worker:
        letter, = site.bus.take('ticks.dead', 1)
        done = site.await_notes('done', 3)
        assert worker.stop() == 0
    assert 'SIGKILL' in str(letter.headers) and done[0]['slot_s'] == site.notes('begun')[0]['slot_s'] + 1
    assert len({note['pid'] for note in done}) == 1


@pytest.mark.long
@on_file
@pytest.mark.parametrize('idle_s, stays', [(0.5, False), (600, True)], ids=['long idle', 'briefly idle'])
def test_a_schedule_keeps_no_child_that_has_been_idle_for_long(site, idle_s, stays):
    with open(site.folder / 'jobs.py', 'a') as file:
        file.write(f'\nfrom celadon._children import children\nchildren.IDLE_S, children.ROUND_S = {idle_s}, 0.05\n')
    with site.replica('--processes', schedule=FAR):
        site.send_slot()
        child = site.await_notes('done')[0]['pid']
        if stays:
            time.sleep(0.5)
        poll(lambda: os.path.exists(f'/proc/{child}') == stays, "the child's end")
        site.send_slot()
        assert (site.await_notes('done', 2)[1]['pid'] == child) == stays


# --- The start

@pytest.mark.brokers
def test_the_permissions_of_the_manual_suffice_and_a_schedule_that_cannot_publish_does_not_start(site):
    arguments = 'jobs:tick', '--queue', 'ticks', '--schedule', FAR
    queues = r'^ticks(\.clock|\.dead)?$'
    status, error = site.fail(*arguments, '--no-declare')
    assert status == DENIED and 'ticks' in error and not site.bus.queues()
    user = site.bus.add_user([queues, '^$', queues])
    site.environment['CELADON_URL'] = site.bus.url(user)
    status, error = site.fail(*arguments)
    assert status == DENIED and 'amq.default' in error
    patterns = ', '.join(f'<<{json.dumps(pattern)}>>' for pattern in (user, site.bus.name, queues, r'^amq\.default$', queues, 'test'))
    site.bus.broker.change(f'rabbit_auth_backend_internal:set_permissions({patterns})')
    with site.start(*arguments) as worker:
        assert worker.stop() == 0
    with site.start(*arguments, '--no-declare') as worker:
        rewind_schedule(site.bus, 'ticks', time.time() - 366 * DAY_S)
        site.await_notes('done')
        assert worker.stop() == 0
    assert set(site.bus.queues()) == {'ticks', 'ticks.clock', 'ticks.dead'}


@pytest.mark.brokers
def test_a_schedule_leaves_an_existing_queue_alone(site):
    with site.start('jobs:other', '--queue', 'ticks', '--quorum') as worker:
        assert worker.stop() == 0
    site.send_slot()
    status, error = site.fail('jobs:tick', '--queue', 'ticks', '--schedule', 'every 1s')
    assert status == DENIED and 'choose another name' in error and 'Traceback' not in error
    assert len(site.bus.take('ticks', 1)) == 1 and 'ticks.clock' not in site.bus.queues() and not site.notes('begun')


# --- Diagnosis

@pytest.mark.long
def test_doctor_finds_a_policy_that_would_drop_the_state(site):
    def risks():
        return Report('bridge', 'doctor', '--url', site.bus.url(), '--management', management).risk

    management = site.bus.broker.start_management().replace('//', f'//{USER}:{PASSWORD}@')
    with site.bus.channel() as channel:
        channel.queue_declare('alarm.clock', durable=True, auto_delete=False)
    with site.replica(schedule=FAR) as worker:
        worker.wait_for('SCHEDULE-ACTIVE')
        assert '"ticks' not in risks()
        site.bus.set_policy('all', '.*', {'message-ttl': 60000, 'expires': 600000})
        expected = '"ticks.clock": after 1m, the schedule\'s state expires', '"ticks.clock": after 10m without use', '"ticks": after 10m without use'
        poll(lambda: len(re.findall('|'.join(expected), risks())) == len(expected), 'the findings')
        assert 'alarm.clock' not in risks()


@on_file
def test_doctor_advises_no_purge_of_a_waiting_retry_or_of_the_state(site):
    (site.folder / 'fail').touch()
    with site.replica('--backoff', '900', schedule=FAR) as worker:
        worker.wait_for('SCHEDULE-ACTIVE')
        site.send_slot()
        poll(lambda: SLOT in run_program('bus', 'show', 'celadon.delay.queue.ticks', '--url', site.bus.url()).stdout, 'the delayed retry')
        assert worker.stop() == 0
    assert 'no consumer' not in Report('doctor', '--url', site.bus.url()).problems
    site.send_slot()
    assert '"ticks": 1 messages, and no consumer' in Report('doctor', '--url', site.bus.url()).risk
