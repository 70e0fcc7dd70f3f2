# SPDX-License-Identifier: Apache-2.0
"""docs/operations/upgrading.md with real releases, in both directions: two bridges or two workers change their version while events arrive."""

import contextlib
import functools
import itertools
import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from builds import HERE, Build, find_commit
from compare import describe_missing
from consumers import Program
from parts import PATIENCE_S, Api, Bridge, FileBus, RabbitMQ, bridge_config, poll, process, releases, versions
from parts.example import wait_for_consumers
from parts.worker_site import BACKOFF_S_MAX, DEAD, QUEUE, RETRY, WorkerSite

pytestmark = pytest.mark.skipif(os.environ.get('CELADON_RELEASES') != 'all', reason='`make test-upgrades` runs this test')

PRIORITIES = 0, 1, 4, 5, 9
TRAFFIC_PER_S, TRAFFIC_MAX = 5, 5000
HANDLERS, CONSUMER_TIMEOUT_S, JOB_AFTER_SIGTERM_S = 4, 2, 7


def in_both_directions(version):
    return pytest.mark.parametrize('before, after', [(version, 'this'), ('this', version)])


@functools.cache
def build(version):
    commit = None if version == 'this' else versions.COMMITS[version]
    return Build(commit and (find_commit(commit) or pytest.skip(describe_missing(commit))))


def run_command(version, *words, check=True):
    return subprocess.run([build(version).celadon, 'bridge', *words], stdout=subprocess.PIPE, text=True, timeout=2 * PATIENCE_S, check=check).stdout


@pytest.fixture(scope='module')
def broker():
    with RabbitMQ(frugal=True) as broker:
        yield broker


@pytest.fixture
def bus(broker, before, after):
    for version in before, after:  # a first build takes longer than a test may wait
        build(version)
    vhost = broker.vhost()
    yield vhost
    vhost.delete()


@pytest.fixture
def stack(bus):
    with contextlib.ExitStack() as opened:
        yield opened


class Events:
    """The ledger of confirmed events. An event's id is KIND.N, and is also its routing key."""

    def __init__(self, bus):
        self.priorities = {}  # by id
        self._bus, self._lock = bus, threading.Lock()

    def of_kind(self, *kinds):
        return [name for name in list(self.priorities) if name.startswith(kinds)]

    def publish(self, kinds):
        for kind in kinds:
            with self._lock:
                number = len(self.of_kind(kind))
                name, priority = f'{kind}.{number}', None if kind == 'ordered' else PRIORITIES[number % len(PRIORITIES)]
                self._bus.publish(b'{}', exchange='amq.topic', key=name, properties={'message_id': name, 'priority': priority})
                self.priorities[name] = priority

    @contextlib.contextmanager
    def traffic(self, kinds):
        stop, bounded = threading.Event(), itertools.islice(itertools.cycle(kinds), TRAFFIC_MAX)
        with ThreadPoolExecutor(1) as pool:
            publisher = pool.submit(self.publish, itertools.takewhile(lambda _: not stop.wait(1 / TRAFFIC_PER_S), bounded))
            try:
                yield
            finally:
                stop.set()
                publisher.result()


def republish(bus, queue):
    """Read the queue with this version until the queue has republished copies. Returns the headers of each copy, by id."""
    def find_copies():
        lines = run_command('this', 'dead-letters', 'export', '--queue', queue, '--url', bus.url(), check=False)  # incomplete beside a consumer
        messages = map(json.loads, lines.splitlines())
        copies.update({message['message_id']: message['headers'] for message in messages if 'x-celadon-republished-by' in message['headers']})
        return copies

    copies = {}
    poll(find_copies, f'republished copies in {queue}', 2 * PATIENCE_S)
    return copies


def wait_for_events(bus, *queues):
    for queue in queues:
        poll(lambda: (state := bus.queue(queue)) and state.ready, f'events in {queue}')


def assert_empty_queues(bus):
    assert {name: queue.ready for name, queue in bus.queues().items() if queue.ready and not name.startswith(('celadon.try.', 'celadon.park.turn.'))} == {}


def close_with_log(program):
    program.close()
    print(program.log.name, *program.log.items()[-40:], sep='\n')


# --- Bridges ---

def make_config(bus, api, is_paused):
    def own(name, queue=None, **settings):
        queue = queue or name
        return {'name': name, 'from': {'binding': {'exchange': 'amq.topic', 'keys': [f'{queue}.*'], 'queue': queue, 'quorum': queue != 'full'}},
                'to': {'url': f'{api.url}/{name}/{{routing_key}}'}, 'hold_max': '0s', 'backoff': {'base': '2s', 'cap': '2s'},
                'breaker': {'open': '1s', 'cap': '1s'}, **settings}

    routes = [own('delayed', max_attempts=1000), own('full', max_attempts=1000), own('shared'), own('backlog', 'shared', paused=is_paused), own('rejected'),
              own('waiting', paused=is_paused), own('ordered', order='queue', strict=True, delivery_limit='none', hold_max='60s')]
    return bridge_config(bus.url(), *routes, park={'ladder': ['1s', '10s']})


@in_both_directions(versions.LAST)
def test_two_bridges_change_their_version_in_turn(bus, stack, before, after):
    """The due queue holds events only while no bridge runs: test_bridge_upgrade.py tests that case."""
    def start(version):
        bridge = Bridge(make_config(bus, api, is_paused=True), executable=build(version).celadon)
        stack.callback(close_with_log, bridge)
        return bridge.ready()

    def deliveries(route):
        return [request for request in api.answered.items() if request.status == 200 and request.path.startswith(f'/{route}/')]

    def wait_for_deliveries(route, kind):
        names = set(events.of_kind(kind))
        poll(lambda: names <= {request.key for request in deliveries(route)}, f'the events of the route {route}', 2 * PATIENCE_S)

    api, events = stack.enter_context(Api()), Events(bus)
    faults = {'delayed': (503, {'Retry-After': '11'}), 'full': (503, {'Retry-After': '2'}), 'rejected': 422, 'ordered': 503}
    api.respond = lambda request: faults.get(request.path.split('/')[1], 200)
    bridges = [start(before), start(before)]
    events.publish(['delayed'] * len(PRIORITIES) + ['full'])
    api.answered.first(lambda request: request.key == 'full.0')
    bus.refuse_publishes('full')

    kinds = ['shared', 'rejected', 'waiting', 'ordered']
    with events.traffic(kinds):
        events.publish(kinds * 10)
        republish(bus, 'celadon.dead.rejected')
        if before == 'this':
            republish(bus, 'waiting')
        for number, bridge in enumerate(bridges):
            run_command(after, 'check', bridge.config_path)
            wait_for_events(bus, 'waiting', 'celadon.dead.rejected', 'celadon.park.for.backlog', 'celadon.park.overdue', 'celadon.park.delay.10s')
            assert bridge.drain() == 0
            bridges[number] = start(after)
            events.publish(kinds * 10)
            wait_for_deliveries('shared', 'shared')
        if after == 'this':
            republish(bus, 'waiting')

        faults = {'delayed': 422}  # only a dead letter shows an event's priority
        bus.refuse_publishes('full', False)
        for bridge in bridges:
            bridge.reload(make_config(bus, api, is_paused=False))
        letters = bus.take('celadon.dead.delayed', len(PRIORITIES))
        poll(lambda: bus.queue('celadon.dead.rejected').ready >= sum(request.status == 422 for request in api.answered.items()) - len(letters),
             'the last dead letters')
        run_command(after, 'replay', bridges[0].config_path)

    kinds_by_route = {'backlog': 'shared', 'full': 'full'} | dict(zip(kinds, kinds))
    for route, kind in kinds_by_route.items():
        wait_for_deliveries(route, kind)
    assert [bridge.drain() for bridge in bridges] == [0, 0]
    assert_empty_queues(bus)
    assert {letter.properties['message_id']: letter.properties.get('priority') for letter in letters} == dict(zip(events.of_kind('delayed'), PRIORITIES))
    assert [request.key for request in deliveries('ordered')] == events.of_kind('ordered')
    for route, kind in kinds_by_route.items():
        assert sorted(request.key for request in deliveries(route)) == sorted(events.of_kind(kind))
        changed_keys = {request.path for request in deliveries(route) if request.path != f'/{route}/{request.key}'}
        assert changed_keys == ({'/waiting/waiting'} if (route, after) == ('waiting', '0.11') else set())


# --- Workers ---

def reports(word, *workers):
    """The other words of each line that begins with `word`."""
    return [line.split()[1:] for worker in workers for line in worker.log.items() if line.startswith(f'{word} ')]


def long_jobs(*workers):
    return [name for name, in reports('begin', *workers) if name.startswith('long')]


@in_both_directions(versions.LAST)
def test_two_workers_change_their_version_in_turn(broker, bus, stack, before, after):
    """The C worker is compiled once, for the last release. Each worker gets SIGTERM during a long job."""
    def start(file, version, consumers=2):
        workers.append(Program([*build(versions.LAST).command(file), bus.url(), folder], build(version).environment, {}))
        stack.callback(close_with_log, workers[-1])
        wait_for_consumers(bus, RETRY, consumers)
        wait_for_consumers(bus, QUEUE, consumers)

    def end_jobs(names):
        for name in names:
            (folder / name).touch()

    def stop(worker, consumers=1):
        worker.process.terminate()
        assert not (long_jobs(worker) and process.wait_end(worker.process, JOB_AFTER_SIGTERM_S))
        end_jobs(long_jobs(worker))
        assert worker.process.wait(PATIENCE_S) == 0
        worker.close()
        wait_for_consumers(bus, QUEUE, consumers)

    def wait_until_done(names):
        poll(lambda: set(names) <= {name for name, *_ in reports('done', *workers)}, f'{len(names)} events', PATIENCE_S + BACKOFF_S_MAX)

    def count_rejections():
        return sum(sign for word, sign in (('begin', 1), ('done', -1)) for name, *_ in reports(word, *workers) if name.startswith('rejected'))

    events, folder, workers, kinds = Events(bus), Path(process.make_folder()), [], ['good', 'failing', 'rejected']
    first, second = ('job_worker.c', 'job_worker.py')[::1 if after == 'this' else -1]
    if broker.version == releases.NEWEST:  # on older brokers, a worker cannot override this timeout
        bus.set_policy('timeout', f'^{QUEUE}$', {'consumer-timeout': 1000 * CONSUMER_TIMEOUT_S})
    start(first, before, consumers=1)
    start(second, before)
    with events.traffic(kinds):
        events.publish(kinds * 15)
        wait_until_done(events.of_kind('good'))
        events.publish(['long'] * 2 * HANDLERS)
        poll(lambda: len(long_jobs(*workers)) == 2 * HANDLERS, 'a long job in each handler')
        time.sleep(2 * CONSUMER_TIMEOUT_S)
        bus.delete_policy('timeout')  # the commands need more time
        events.publish(kinds * 5)
        copies = {queue: republish(bus, queue) for queue in (QUEUE, RETRY, DEAD)}

        stop(workers[0])
        start(first, after)
        wait_until_done(events.of_kind('good'))
        end_jobs(long_jobs(workers[1])[1:])
        for worker, position in [(worker, len(worker.log)) for worker in workers[1:]]:
            for kind in kinds:
                events.publish([kind] * 4)
                worker.log.first(lambda line: line.startswith(f'begin {kind}'), position, what=f'a {kind} event beside the other version')
        stop(workers[1])
        start(second, after)

        (folder / 'repaired').touch()
        wait_until_done(events.of_kind('failing'))
        poll(lambda: bus.queue(DEAD).ready >= count_rejections(), 'the last dead letters')
        run_command(after, 'replay', '--queue', DEAD, '--url', bus.url())
    wait_until_done(events.priorities)
    stop(workers[2])
    stop(workers[3], consumers=0)

    done = reports('done', *workers)
    assert sorted(words[:3] for words in done) == sorted([name, name, str(priority)] for name, priority in events.priorities.items())
    assert all(int(attempt) >= copies[RETRY][name]['x-celadon-retry-attempt'] for name, *_, attempt in done if name in copies[RETRY])
    assert sorted(long_jobs(*workers)) == events.of_kind('long')
    assert_empty_queues(bus)


@in_both_directions(versions.LAST)
@pytest.mark.parametrize('store', ['classic', 'file'])
@pytest.mark.parametrize('file', ['job_worker.c', 'job_worker.py'])
def test_a_worker_without_a_quorum_queue_changes_its_version(bus, stack, tmp_path, file, store, before, after):
    """The first worker stops before the second worker starts, so only the queues and the file connect the two versions."""
    def start(version):
        worker = Program([*build(versions.LAST).command(file), bus.url(), tmp_path], build(version).environment, {})
        stack.callback(close_with_log, worker)
        poll(lambda: all((state := bus.queue(name)) and state.consumers == 1 for name in (QUEUE, RETRY)), 'the consumers')
        return worker

    def stop(worker):
        worker.process.terminate()
        assert worker.process.wait(PATIENCE_S) == 0
        worker.close()

    if store == 'file':
        bus = FileBus(tmp_path / 'bus.db', build(before).celadon)
    else:
        bus.bind_queue(QUEUE, 'amq.topic', [], durable=True, arguments={'x-queue-type': 'classic'})
    events, first = Events(bus), start(before)
    events.publish(['good', 'failing', 'rejected'] * 5)
    poll(lambda: {name for name, in reports('begin', first)} == set(events.priorities), 'the first attempts')
    poll(lambda: reports('begin', first).count(['failing.0']) >= 3, 'a stored attempt above the default of 2', PATIENCE_S + BACKOFF_S_MAX)
    stop(first)
    events.publish(['good'] * 5)
    wait_for_events(bus, QUEUE, RETRY, DEAD)

    if store == 'file':
        bus = FileBus(bus.path, build(after).celadon)
    (tmp_path / 'repaired').touch()
    second = start(after)
    run_command(after, 'replay', '--queue', DEAD, '--url', bus.url())
    poll(lambda: len(reports('done', first, second)) >= len(events.priorities), 'all events', PATIENCE_S + BACKOFF_S_MAX)
    stop(second)
    done = reports('done', first, second)
    assert sorted(words[:3] for words in done) == sorted([name, name, str(priority)] for name, priority in events.priorities.items())
    assert {name: int(attempt) for name, *_, attempt in done}['failing.0'] >= 3
    assert_empty_queues(bus)


def start_program_or_command(version, bus, folder):
    """A release runs job_worker.py as a program. This version runs the same handler with `celadon worker`."""
    environment = build(version).environment
    if version != 'this':
        return Program([*build(version).command('job_worker.py'), bus.url(), folder], environment, {})
    flags = '--queue', QUEUE, '--quorum', '--exchange', 'amq.topic', '--keys', '#', '--timeout', '3600', '--url', bus.url()
    paths = {'PYTHONPATH': f'{environment["PYTHONPATH"]}:{HERE / "programs"}', 'PYTHONDONTWRITEBYTECODE': '1'}
    return Program(['env', '-C', folder, build(version).celadon, 'worker', 'job_worker:handle', *flags], environment | paths, {})


@in_both_directions(versions.LAST)
@pytest.mark.parametrize('store', ['quorum', 'file'])
def test_a_program_and_the_command_share_their_queues_and_replace_each_other(bus, stack, tmp_path, store, before, after):
    """The first worker is killed during long jobs, while events arrive."""
    def start(version, consumers):
        worker = start_program_or_command(version, bus, tmp_path)
        stack.callback(close_with_log, worker)
        poll(lambda: all((state := bus.queue(name)) and state.consumers == consumers for name in (QUEUE, RETRY)), 'the consumers')
        return worker

    def succeeded(*workers):
        return [name for name, *_ in reports('done', *workers)]

    def replay_and_check():
        run_command(after, 'replay', '--queue', DEAD, '--url', bus.url(), check=False)  # a rejection can still be on its way
        return set(succeeded(first, second)) == set(events.priorities)

    if store == 'file':
        bus = FileBus(tmp_path / 'bus.db', build(versions.LAST).celadon)
    events, first, kinds = Events(bus), start(before, consumers=1), ['good', 'failing', 'rejected']
    events.publish(kinds * 10)
    poll(lambda: {name for name, in reports('begin', first)} == set(events.priorities), 'the first attempts')
    events.publish(['long'] * HANDLERS)
    poll(lambda: len(long_jobs(first)) == HANDLERS, 'a long job in each handler')
    with events.traffic(kinds):
        wait_for_events(bus, QUEUE, RETRY, DEAD)
        second = start(after, consumers=2)
        for kind in kinds:
            second.log.first(lambda line: line.startswith(f'begin {kind}'), what=f'a {kind} event beside the other version')
        assert not long_jobs(second)
        first.process.kill()
        first.close()
        for name in 'repaired', *events.of_kind('long'):
            (tmp_path / name).touch()
        poll(lambda: set(events.of_kind('long')) <= set(succeeded(second)), 'the jobs of the killed worker')
    poll(replay_and_check, 'all events', PATIENCE_S + BACKOFF_S_MAX)
    second.process.terminate()
    assert second.process.wait(PATIENCE_S) == 0
    second.close()

    done = reports('done', first, second)
    assert sorted(words[:3] for words in done) == sorted([name, name, str(priority)] for name, priority in events.priorities.items())
    assert_empty_queues(bus)


@in_both_directions('0.10')
def test_after_a_replay_no_retry_with_a_low_priority_starves(bus, stack, before, after):
    """0.10 keeps an event's priority in the retry queue. The retries of later versions have none, which RabbitMQ 4.3 treats as 4."""
    def publish_as_celery(_url, bodies):
        bus.publish(*map(str.encode, bodies), exchange='', key=QUEUE, properties={'priority': 0})

    def fail_once(kinds):
        names = site.publish(kinds)
        poll(lambda: site.count('attempt').keys() >= set(names), 'the first attempts')

    site = stack.enter_context(WorkerSite(bus, 'Python', [publish_as_celery]))
    site.declare()
    site.begin_outage()
    site.start(environment=build(before).environment)
    fail_once(['failing'] * 4 + ['good'] * 10)
    site.stop()
    wait_for_consumers(bus, RETRY, 0)
    wait_for_events(bus, RETRY)
    run_command('this', 'replay', '--queue', RETRY, '--url', bus.url())
    site.start(environment=build(after).environment)
    fail_once(['failing'] * 4 + ['good'] * 10)
    site.end_outage()
    site.wait_handled(site.of_kind('good'))
    assert site.finish() == 0
