# SPDX-License-Identifier: Apache-2.0
"""A worker's default queue, its crashes, and the broker's delivery limits. C and Python run each scenario side by side.

`make soak-worker` also runs the scenarios with the mark `soak`."""

import contextlib
import importlib
import json
import shutil
import signal
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from parts import PATIENCE_S, FileBus, declared, poll, process, releases, run_program, versions
from parts.example import ROOT, compile_example
from parts.worker_site import DEAD, QUEUE, RETRY, WorkerSite
from test_python_aio import celadon
from test_worker_ledger import HELD_MAX, LANGUAGES, in_both_languages, open_sites, run_on, scripts, sites, soak  # noqa: F401, fixtures

pytestmark = pytest.mark.brokers
KEYS = {'exchange': 'amq.topic', 'keys': ['order.paid']}
LEAST_PERMISSIONS = [r'^orders(\.retry|\.dead)?$', r'^amq\.default$', r'^orders(\.retry)?$']  # configure, write, read
NO_LIMIT = 10 ** 9


@pytest.fixture
def run_on_queues(broker):
    """Runs a scenario in both languages for each kind of queue. The scenario gets a site whose queues exist, and the options for its workers."""
    def open_site(language, kind):
        if kind == 'bus://':
            return stack.enter_context(WorkerSite(FileBus(Path(process.make_folder(), 'bus.db')), language, [])), {}
        bus = broker.vhost()
        stack.callback(bus.delete)
        options = {'url': bus.url(bus.add_user(LEAST_PERMISSIONS)), **({'quorum': True} if kind == 'quorum' else {})}
        return stack.enter_context(WorkerSite(bus, language, [])), options

    def run(scenario, *kinds):
        opened = {(language, kind): open_site(language, kind) for language in LANGUAGES for kind in kinds}
        for site, options in opened.values():
            site.start(**options)
            site.kill()
        with ThreadPoolExecutor(len(opened)) as threads:
            return dict(zip(opened, threads.map(lambda pair: scenario(*pair), opened.values())))

    with contextlib.ExitStack() as stack:
        yield run


def use_deliveries(site, count):
    """Of the queue's only event."""
    for _ in range(count):
        with site.bus.channel() as channel:
            poll(lambda: channel.basic_get(QUEUE), 'the requeued event')
    poll(lambda: site.bus.queue(QUEUE).ready == 1, 'the requeued event')


def url_with_hosts(bus, count):
    scheme, host, path = bus.url().replace('//', '/').split('/')
    return f'{scheme}//{",".join([host] * count)}/{path}'


# --- The type of a missing queue ---

@pytest.mark.parametrize('hosts, options, kind', [(1, KEYS, 'quorum'), (1, KEYS | {'quorum': False}, 'classic'), (1, {}, 'classic'), (2, {}, 'classic'),
                                                  (3, {'quorum': False}, 'classic'), (3, {}, 'quorum')])
def test_a_missing_queue_is_a_quorum_queue_with_keys_or_three_hosts(sites, hosts, options, kind):  # noqa: F811
    def scenario(site):
        site.start(url=url_with_hosts(site.bus, hosts), **options)
        site.wait_handled(site.publish(['good']))
        assert declared(site.bus)[0][QUEUE] == (kind, True, {'x-queue-type': kind, 'x-delivery-limit': NO_LIMIT} if kind == 'quorum' else {})

    run_on(sites, scenario)


def test_a_publisher_declares_a_quorum_queue_with_three_hosts(bus):
    cases = {'three': (3, None), 'opted-out': (3, False), 'two': (2, None)}
    for queue, (hosts, quorum) in cases.items():
        celadon.publish(url_with_hosts(bus, hosts), queue, 17, declare=True, quorum=quorum, timeout=PATIENCE_S)
    assert {queue: kind for queue, (kind, _, _) in declared(bus)[0].items()} == {'three': 'quorum', 'opted-out': 'classic', 'two': 'classic'}


@in_both_languages
def test_with_keys_an_existing_classic_queue_stays_with_one_warning(site):
    site.declare('classic')
    site.start(**KEYS)
    site.wait_handled(site.publish(['good']))
    site.declare('classic')
    assert ['WORKER-QUEUE-CLASSIC' in line for line in site.worker.log.items() if 'WARN' in line] == [True]


@soak
def test_the_queue_of_a_subscriber_keeps_transient_messages_through_a_restart(restartable_broker, sites):  # noqa: F811
    for site in sites:
        site.start(**KEYS)
        site.kill()
        site.published = [f'good-{number}' for number in range(10)]
        site.bus.publish(*(json.dumps({'name': name}).encode() for name in site.published), exchange='amq.topic', key='order.paid',
                         properties={'delivery_mode': 1})
    restartable_broker.stop()
    restartable_broker.start()
    run_on(sites, lambda site: site.start(**KEYS))
    assert set(run_on(sites, WorkerSite.finish).values()) == {0}


# --- Crashes ---

@pytest.mark.long
def test_a_crashing_event_is_the_only_dead_letter_of_a_queue_that_counts_no_deliveries(run_on_queues, note):
    def scenario(site, options):
        def has_ended():
            return any('attempt crashing' in line or '15 deliveries' in line for line in site.worker.log.items())

        site.publish(['good', 'crashing'] + ['good'] * 7, ms=100)
        for starts in range(1, 20):
            site.launch(**options)
            poll(has_ended, 'a crash or the dead letter')
            if site.count('attempt')['crashing-1'] < starts:
                break
            assert site.worker.wait_exit() == -signal.SIGKILL
        site.wait_handled(site.of_kind('good'))
        site.stop()
        assert site.audit() == {QUEUE: set(), RETRY: set(), DEAD: site.of_kind('crashing')}
        return starts

    note(f'starts: {run_on_queues(scenario, "classic", "bus://")}')


@pytest.mark.long
@in_both_languages
def test_a_redelivery_of_a_classic_queue_moves_without_an_error_and_uses_no_attempt(site):
    site.declare('classic')
    site.publish(['hanging'])
    use_deliveries(site, 1)
    site.start()
    site.wait_for_log('attempt hanging')
    site.kill()
    copy, = site.bus.take(RETRY, 1)
    assert (copy.headers['x-celadon-retry-attempt'], 'x-celadon-error' in copy.headers, site.bus.empty(QUEUE)) == (1, False, [])


@pytest.mark.long
@pytest.mark.parametrize('kind, options, may_write', [('classic', {'concurrency': 1}, True), ('quorum', {}, True), ('classic', {}, False)])
def test_a_redelivery_runs_in_place_with_one_handler_in_a_quorum_queue_or_if_its_move_is_denied(sites, kind, options, may_write):  # noqa: F811
    def scenario(site):
        site.declare(kind)
        site.publish(['hanging'])
        use_deliveries(site, 3)
        site.start(url=site.bus.url(site.bus.add_user(['.*', '.*' if may_write else '^$', '.*'])), **options)
        site.wait_for_log('attempt hanging')
        site.kill()
        assert [json.loads(message.body)['name'] for message in site.bus.take(QUEUE, 1)] == site.published

    run_on(sites, scenario)


@pytest.mark.long
@in_both_languages
def test_the_delivery_limit_of_a_policy_drops_no_event_of_a_default_quorum_queue(site):
    site.bus.limit_deliveries(QUEUE, 3)
    site.start(**KEYS)
    site.publish(['hanging'] * 2)
    for kills in range(5):
        poll(lambda: sum('attempt hanging' in line for line in site.worker.log.items()) == 2, 'both attempts')
        site.kill()
        if kills == 4:
            site.repair()
        site.start(**KEYS)
    assert site.finish() == 0


def test_an_ordered_route_on_the_embedded_broker_ignores_the_count_of_deliveries(tmp_path, api, start_bridge):
    bus = FileBus(tmp_path / 'bus.db')
    bus.publish(b'1', b'2', exchange='', key=QUEUE)
    with contextlib.closing(sqlite3.connect(bus.path)) as database, database:
        database.execute('UPDATE messages SET returned = 100')  # as after so many kills
    start_bridge(f'transport: {bus.url()}\nroutes: [{{name: orders, from: {{queue: {QUEUE}}}, order: queue, to: {{url: "{api.url}"}}}}]')
    assert [request.body for request in api.requests.wait_for(2)] == [b'1', b'2']


# --- One handler ---

@pytest.mark.long
@pytest.mark.parametrize('limit, deliveries, is_dead', [(20, 15, True), (20, 14, False), (30, 25, True), (30, 24, False), (NO_LIMIT, 25, False),
                                                        (None, 15, 'on RabbitMQ 4')])
def test_with_one_handler_an_event_becomes_a_dead_letter_five_deliveries_before_the_limit(broker, sites, limit, deliveries, is_dead):  # noqa: F811
    def scenario(site):
        site.declare(delivery_limit=limit)
        site.publish(['good'])
        use_deliveries(site, deliveries)
        site.publish(['good'])
        site.start(concurrency=1)
        site.wait_handled(site.published[1:])
        site.stop()
        assert list(site.count('handled')) == site.published[dead_letters:]
        listing = run_program('dead-letters', 'list', '--url', site.bus.url(), '--queue', DEAD, '--reason', 'delivery_limit', '--json')
        assert len(listing.stdout.splitlines()) == len(site.bus.empty(DEAD)) == dead_letters

    dead_letters = int(is_dead if limit else broker.version != releases.OLDEST)
    run_on(sites, scenario)


@pytest.mark.long
@pytest.mark.parametrize('limit', [20, NO_LIMIT])
def test_a_busy_single_handler_neither_loses_its_event_with_its_connections_nor_gets_a_second_attempt(sites, limit):  # noqa: F811
    def scenario(site):
        site.declare(delivery_limit=limit)
        site.publish(['hanging'])
        use_deliveries(site, 14)
        site.start(concurrency=1, timeout=600)
        site.wait_for_log('attempt hanging')
        site.bus.close_connections()
        if limit == NO_LIMIT:
            poll(lambda: sum('WORKER-REDELIVERED' in line for line in site.worker.log.items()) == 2, 'the redelivery')
            time.sleep(1)
        else:
            site.wait_for_log('15 deliveries')
        site.kill()
        assert site.count('attempt') == {'hanging-0': 1}
        assert len(site.bus.take(QUEUE if limit == NO_LIMIT else DEAD, 1)) == 1

    run_on(sites, scenario)


# --- Ledgers ---

@pytest.fixture
def last_release(monkeypatch):
    """By language: the options of WorkerSite.launch() for a worker of the last release."""
    monkeypatch.syspath_prepend(ROOT / 'tests/compare')
    builds = importlib.import_module('builds')
    environment = builds.Build(builds.find_commit(versions.COMMITS[versions.LAST])).environment
    probe = compile_example(Path(shutil.copy(ROOT / 'tests/functional/worker_probe.c', process.make_folder())))
    return {'C': {'command': [probe], 'environment': environment}, 'Python': {'environment': environment}}


def check_ledger(run_on_queues, rng, rounds, neighbours):
    """Two workers share a queue, and are killed or stopped. `neighbours` has the second worker's options, by language."""
    def scenario(site, options):
        for pause, is_killed in interruptions:
            site.start(**options)
            site.start(consumers=2, **options, **neighbours.get(site.language, {}))
            site.publish(['good', 'good', 'flaky', 'good', 'failing'] * 6, ms=50)
            time.sleep(pause)
            for worker in site.workers[-2:]:
                assert not (worker.kill() if is_killed else worker.stop())
            site.wait_for_consumers(0)
        site.repair()
        site.start(**options)
        duplicates = site.finish()
        assert duplicates <= 2 * HELD_MAX * sum(is_killed for _, is_killed in interruptions)
        return duplicates

    interruptions = [(rng.uniform(0, 1.5), number % 2 == 0) for number in range(rounds)]
    return f'duplicates among {30 * rounds} events: {run_on_queues(scenario, "classic", "quorum", "bus://")}'


@pytest.mark.long
def test_kills_and_stops_lose_nothing_on_any_kind_of_queue(run_on_queues, rng, note):
    note(check_ledger(run_on_queues, rng, 3, {}))


@soak
def test_kills_and_stops_lose_nothing_beside_a_worker_of_the_last_release(run_on_queues, rng, note, last_release):
    note(check_ledger(run_on_queues, rng, 8, last_release))
