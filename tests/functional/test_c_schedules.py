# SPDX-License-Identifier: Apache-2.0
"""cel_schedule_open() on real brokers: replicas, the stored state, and policies that match the schedule's queues."""

import contextlib
import datetime
import json
import pathlib
import signal
import subprocess
import time

import amqp
import pytest

from parts import PATIENCE_S, on_both_buses, process, program
from parts.waiting import Feed, poll

PROBE = pathlib.Path(program()).parent / 'tests/schedule_probe'
QUEUE, CLOCK = 'digest', 'digest.clock'
FAR = f'0 0 1 {(time.gmtime().tm_mon + 5) % 12 + 1} *'  # the last and the next slot are months away

pytestmark = pytest.mark.brokers


class Replica:
    """A process of schedule_probe.c."""

    def __init__(self, url, options):
        self.output, self.log = Feed('output'), Feed('log')
        self.process = process.spawn([PROBE, url, json.dumps(options)],
                                     stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self._readers = (process.follow(self.process.stdout, lambda line: self.output.append(json.loads(line)) if line else self.output.close()),
                         process.follow(self.process.stderr, lambda line: self.log.close() if line is None else self.log.append(line)))

    def printed(self, member, at_least=1):
        return self.output.first(lambda line: line.get(member, 0) >= at_least, what=member)

    def logged(self, name):
        return self.log.first(lambda line: name in line, what=name)

    def has_logged(self, name):
        return any(name in line for line in self.log.items())

    def events(self, count=0):
        def received():
            return [line for line in self.output.items() if 'id' in line]

        poll(lambda: len(received()) >= count, f'{count} events')
        return received()

    def stop(self, how=signal.SIGTERM):
        process.end(self.process, how)
        for reader in self._readers:
            reader.join()


@pytest.fixture
def start(bus):
    replicas = []

    def start_replica(url=None, **options):
        replicas.append(Replica(url or bus.url(), {'expression': 'every 1s', 'queue': QUEUE, **options}))
        return replicas[-1]

    yield start_replica
    for replica in replicas:
        replica.stop()
        print(*replica.log.items(), sep='\n')


def seconds(slot):
    return int(datetime.datetime.fromisoformat(slot).timestamp())


def covered(events):
    """The slots for which these events of `every 1s` stand."""
    return {slot for event in events for slot in range(seconds(event['body']['first_slot']), seconds(event['body']['slot']) + 1)}


def wait_until_covered(replica, first_s):
    """Each slot from `first_s` to now gets a run."""
    due = set(range(first_s, int(time.time()) + 1))
    poll(lambda: due <= covered(replica.events()), 'a run for each slot')


def first_slot_of(replica):
    return seconds(replica.logged('SCHEDULE-ACTIVE').partition('next=')[2].split()[0])


@pytest.mark.long
@pytest.mark.sanitized
@on_both_buses
def test_a_standby_continues_after_a_kill_without_a_gap(start):
    first = start(consumes=True, destination='jobs:digest')
    event = first.events(1)[0]
    second = start(consumes=True, destination='jobs:digest')
    assert second.printed('next')['active'] == 0
    first.events(len(first.events()) + 1)
    first.stop(signal.SIGKILL)
    second.printed('active')
    events = second.events(3) + first.events()
    assert event['id'] == f'{QUEUE}@{event["body"]["slot"]}'
    assert covered(events) == set(range(first_slot_of(first), max(covered(events)) + 1))
    assert first.has_logged('SCHEDULE-NEW') and not first.has_logged('SCHEDULE-DIFFERS')
    assert not any(second.has_logged(f'SCHEDULE-{name}') for name in ('NEW', 'LOST', 'CHANGED'))


@pytest.mark.long
@pytest.mark.sanitized
@on_both_buses
def test_a_worker_with_default_options_finishes_its_run_before_the_standby_begins(start):
    first = start(run_ms=3000)
    first.printed('began')
    second = start(run_ms=0)
    first.events(len(first.events()) + 1)
    first.stop()
    second.printed('ended')
    marks = first.output.items()
    assert ['began' in mark for mark in marks] == [True, False] * (len(marks) // 2)
    assert marks[-1]['ended'] <= second.printed('began')['began']
    slots = [seconds(event['id'].partition('@')[2]) for event in first.events() + second.events()]
    assert slots == list(range(slots[0], slots[0] + len(slots)))


def test_a_worker_whose_runs_would_overlap_is_refused(start):
    replica = start(run_ms=0, concurrency=2)
    assert replica.output.get(0) == {'error': 'CEL_EINVAL'}
    replica.logged('runs must not overlap')


def declare_queues(start):
    declarer = start(expression='@yearly')
    declarer.printed('active')
    declarer.stop()


def store_state(bus, start, description, until_s):
    declare_queues(start)
    bus.publish(json.dumps({'version': 99, 'until': until_s, 'schedule': description}).encode(), exchange='', key=CLOCK)


@pytest.mark.parametrize('age_s, is_hourly', [(86400, False), (86400, True), (-60, False)], ids=['owed', 'kept', 'not-due'])
def test_a_change_runs_a_due_slot_that_only_the_old_expression_has(bus, start, age_s, is_hourly):
    minute = (time.gmtime().tm_min + 30) % 60
    store_state(bus, start, '0 8 * * * Asia/Tokyo', int(time.time()) - age_s)
    replica = start(expression=f'{minute} * * * *' if is_hourly else FAR, consumes=True, catch_up=1)
    replica.logged('SCHEDULE-ACTIVE')
    assert replica.has_logged('SCHEDULE-CHANGED') and not replica.has_logged('SCHEDULE-DROPPED')
    if age_s > 0:
        assert replica.events(1)[0]['id'].endswith(f':{minute:02}:00Z' if is_hourly else 'T23:00:00Z')
    replica.stop()
    assert len(replica.events()) + bus.queue(QUEUE).ready == (age_s > 0)


def test_a_capped_count_of_skipped_slots_says_so(bus, start):
    store_state(bus, start, '* * * * *', int(time.time()) - 100 * 86400)
    assert 'skipped=100000 or more' in start(expression='* * * * *').logged('SCHEDULE-SKIPPED')


def test_two_applications_with_one_name_are_reported(start):
    shop = start(expression='@yearly', destination='shop:digest')
    shop.printed('active')
    blog = start(expression='@yearly', destination='blog:digest')
    warning = shop.logged('SCHEDULE-DIFFERS')
    assert 'shop:digest' in warning and 'blog:digest' in warning
    shop.stop()
    blog.logged('SCHEDULE-CHANGED')


@pytest.mark.long
def test_slots_wait_in_the_state_behind_one_event(bus, start):
    replica = start(catch_up=1)
    assert replica.printed('overdue', 2)['next'] > first_slot_of(replica)
    assert bus.queue(QUEUE).ready == 1
    _, merged = bus.take(QUEUE, 2)
    assert merged.headers['x-skipped-slots'] == len(covered([{'body': json.loads(merged.body)}])) - 1 >= 2
    replica.printed('skipped', 2)
    replica.logged('SCHEDULE-SKIPPED')


@pytest.mark.long
def test_a_stored_state_with_unknown_members_wins_over_unreadable_messages(bus, start):
    declare_queues(start)
    until_s = int(time.time()) - 3 * 86400
    bus.publish(b'', b'[]', b'{"version":9,"until":"x"}', b'{"version":99,"until":9223372036854775807}',
                json.dumps({'version': 7, 'until': until_s, 'later': {}}).encode(), exchange='', key=CLOCK)
    assert seconds(start(consumes=True).events(1)[0]['body']['first_slot']) == until_s + 1


def test_a_schedule_that_cannot_publish_fails_its_start(bus, start):
    assert start(passive=True).output.get(0) == {'error': 'CEL_ENOTFOUND'}
    start(expression='@yearly').printed('active')
    reader = bus.add_user(rights=['.*', '^$', '.*'])
    assert start(bus.url(user=reader), passive=True).output.get(0) == {'error': 'CEL_EACCESS'}


def test_the_queue_of_another_application_is_refused(bus, start):
    bus.bind_queue(QUEUE, durable=True)
    assert start().output.get(0) == {'error': 'CEL_ECONFLICT'}
    assert set(bus.queues()) == {QUEUE}


@pytest.mark.long
@pytest.mark.parametrize('queue', [QUEUE, CLOCK])
def test_a_deleted_queue_returns_and_the_slots_continue(bus, start, queue):
    replica = start(consumes=True, expression='every 2s')
    replica.events(1)
    bus.delete_queue(queue)
    now_s = int(time.time())
    poll(lambda: set(range(now_s + 2 - now_s % 2, now_s + 4, 2)) <= covered(replica.events()), 'the next slots')


@pytest.mark.long
@pytest.mark.sanitized
def test_an_event_that_expires_behind_a_long_run_is_published_again(bus, start):
    """The policy's dead-letter exchange does not get the event."""
    bus.bind_queue('graves', durable=True)
    bus.set_policy('all', f'^{QUEUE}', {'message-ttl': 1000, 'dead-letter-exchange': '', 'dead-letter-routing-key': 'graves'})
    leader = start()
    poll(lambda: sum('SCHEDULE-EXPIRED' in line for line in leader.log.items()) >= 3, 'three expiries')
    wait_until_covered(start(consumes=True), first_slot_of(leader))


@pytest.mark.long
@pytest.mark.parametrize('length', [0, 1])
def test_a_length_limit_drops_neither_the_state_nor_an_event(bus, start, length):
    bus.set_policy('all', f'^{QUEUE}', {'max-length': length})
    leader = start()
    leader.printed('overdue', 2)
    leader.stop()
    for _ in range(3):
        with contextlib.suppress(amqp.exceptions.MessageNacked):
            bus.publish(json.dumps({'version': 0, 'until': int(time.time())}).encode(), exchange='', key=CLOCK)
    wait_until_covered(start(consumes=True), first_slot_of(leader))


@pytest.mark.long
def test_a_delivery_limit_keeps_the_state_and_its_dropped_event_is_logged(bus, start):
    bus.set_policy('all', f'^{QUEUE}', {'delivery-limit': 1})
    for _ in range(4):
        leader = start()
        leader.printed('overdue')
        assert not leader.has_logged('SCHEDULE-LOST')
        leader.stop(signal.SIGKILL)
    leader = start()
    for _ in range(2):
        with bus.channel() as channel:
            deliveries = []
            channel.basic_qos(0, 1, False)
            channel.basic_consume(QUEUE, callback=deliveries.append)
            while not deliveries:
                channel.connection.drain_events(timeout=PATIENCE_S)
    assert deliveries[0].properties['message_id'] in leader.logged('SCHEDULE-DROPPED')


@pytest.mark.long
@pytest.mark.parametrize('pattern, setting, is_gone, line', [
    (QUEUE, 'message-ttl', lambda bus: bus.queue(CLOCK)[:2] == (0, 0), 'SCHEDULE-LOST'),
    (QUEUE, 'expires', lambda bus: not bus.queues(), 'SCHEDULE-NEW'),
    (f'{QUEUE}$', 'expires', lambda bus: not bus.queue(QUEUE), 'SCHEDULE-LOST'),
], ids=['message-ttl', 'expires', 'expires-of-events'])
def test_a_start_logs_what_a_policy_has_removed_during_an_outage(bus, start, pattern, setting, is_gone, line):
    if setting == 'message-ttl':  # applies only to later messages
        bus.set_policy('all', f'^{pattern}', {setting: 1000})
    first = start(expression='@yearly')
    first.printed('active')
    first.stop()
    bus.set_policy('all', f'^{pattern}', {setting: 1000})
    poll(lambda: is_gone(bus), 'the expiry')
    bus.delete_policy('all')
    start(expression='@yearly').logged(line)
