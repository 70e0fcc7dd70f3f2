# SPDX-License-Identifier: Apache-2.0
"""No command loses a dead letter, whatever the queue, the permissions and the interruption.

The table has too many rows for every run, so a run takes a seeded sample. CELADON_WHOLE_TABLE=1 runs all rows.
"""

import contextlib
import itertools
import json
import os
import random
import signal
import subprocess
import threading
from collections import Counter, namedtuple

import amqp
import pytest

from parts import PATIENCE_S, USER, bridge_config, declared, poll, process, program, releases, route, run_program
from parts.proxy import AmqpProxy, cut_before, hold

pytestmark = pytest.mark.brokers

DEAD, SOURCE, BACKLOG = 'celadon.dead.orders', 'orders', 'celadon.park.for.orders'
LETTERS = 150  # more than one batch of a command that republishes
HIGH = 10**9
AT_RISK = 129  # the manual's number of dead letters that a lost connection can duplicate, or drop at their delivery limit

COMMANDS = {
    'summary': ['dead-letters', 'summary'],
    'list --limit': ['dead-letters', 'list', '--limit', '3'],
    'show': ['dead-letters', 'show'],
    'export': ['dead-letters', 'export'],
    'where': ['where', 'old'],
    'replay --dry-run': ['replay', '--dry-run'],
    'replay': ['replay', '--status', '503', '--rate', '10000/s'],
    'purge': ['dead-letters', 'purge', '--status', '503', '--yes'],
    'purge --file': ['dead-letters', 'purge', '--yes', '--file'],
}
QUEUES = ['classic', 1, 20, 'none', HIGH]  # a quorum queue by its x-delivery-limit
Row = namedtuple('Row', 'command queue user fault')
TABLE = [Row(*row) for row in itertools.product(COMMANDS, QUEUES, ['full', 'read-only'],
                                                ['none', 'arrivals', 'alarm', 'signal', 'closed pipe', 'lost connection'])]
ROWS = TABLE if os.environ.get('CELADON_WHOLE_TABLE') else random.Random(os.environ['CELADON_SEED']).sample(TABLE, 12)


def letter(number, age='old', filler=0, **properties):
    """Every third old dead letter has the status 503."""
    headers = {'x-celadon-route': 'orders', 'x-celadon-reason': 'http_status', 'x-celadon-origin-queue': SOURCE,
               'x-celadon-status': 400 if age == 'new' else 422 if number % 3 else 503, 'x-celadon-idempotency-key': str(number),
               'x-celadon-dead-at': '2020-01-01T00:00:00.000Z' if age == 'old' else '2999-01-01T00:00:00.000Z'}
    return amqp.Message(f'{age} <{number}>' + ' ' * filler, delivery_mode=2, application_headers=headers, **properties)


def state(bus, name=DEAD):
    with bus.channel() as channel:
        return channel.queue_declare(name, passive=True)


def prepare(bus, queue, letters, name=DEAD, **arguments):
    if queue != 'classic':
        arguments |= {'x-queue-type': 'quorum', **({} if queue == 'none' else {'x-delivery-limit': queue})}
    with bus.channel() as channel:
        channel.queue_declare(SOURCE, durable=True, auto_delete=False)
        channel.queue_declare(name, durable=True, auto_delete=False, arguments=arguments)
        for message in letters:
            channel._basic_publish(message, routing_key=name)
        poll(lambda: channel.queue_declare(name, passive=True).message_count == len(letters), 'the dead letters')


def requeue_all(bus, count, times, name=DEAD):
    with bus.channel() as asking:
        for _ in range(times):
            with asking.connection.channel() as channel:
                delivered = []
                channel.basic_qos(0, count, False)
                channel.basic_consume(name, callback=delivered.append)
                while len(delivered) < count:
                    channel.connection.drain_events(timeout=PATIENCE_S)
            poll(lambda: asking.queue_declare(name, passive=True).message_count == count, 'the requeue')


def numbers_in(bus, name):
    """Take all messages, as soon as the broker has requeued those that a command has left unacknowledged."""
    poll(lambda: state(bus, name).consumer_count == 0, 'the end of all consumers')
    if declared(bus)[0][name][0] == 'classic':
        poll(lambda: bus.queue(name).unacked == 0, 'the requeue')
    count = state(bus, name).message_count  # 0 also for a quorum queue that is slow to respond
    return [int(message.body.split()[1].strip(b'<>')) for message in (bus.take(name, count) if count else bus.empty(name))]


def write_config(tmp_path, url, **settings):
    path = tmp_path / 'bridge.yaml'
    path.write_text(bridge_config(url, route('http://127.0.0.1:1/', 'orders', match=None, **{'from': {'queue': SOURCE}}, **settings)))
    return path


def command_line(words, path):
    at = 2 if words[0] == 'dead-letters' else 1
    return ['bridge', *words[:at], str(path), *map(str, words[at:]), '--json']


def run(path, *words, status=0):
    done = run_program(*command_line(words, path))
    assert done.returncode == status, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


@contextlib.contextmanager
def arrivals(bus, published):
    """Publish a new dead letter every few milliseconds, and note its number."""
    stop = threading.Event()

    def publish():
        with bus.channel() as channel:
            for number in range(LETTERS, 100 * LETTERS):
                channel.basic_publish_confirm(letter(number, 'new'), routing_key=DEAD)
                published.append(number)
                if stop.wait(0.02):
                    return

    thread = threading.Thread(target=publish)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def run_with_fault(bus, row, rng, tmp_path, published):
    """Returns the command's exit status, its output, and whether the fault has interrupted it."""
    words = COMMANDS[row.command]
    if row.command == 'purge --file':
        words = [*words, tmp_path / 'letters.jsonl']
        words[-1].write_text(''.join(json.dumps({'routing_key': DEAD, 'headers': letter(number).headers, 'body': 'edited'}) + '\n'
                                     for number in range(0, LETTERS, 3)))
    with contextlib.ExitStack() as stack:
        proxy = stack.enter_context(AmqpProxy(bus.broker.port))
        user = bus.add_user(['', '', '.*']) if row.user == 'read-only' else USER
        act = {'signal': hold, 'lost connection': cut_before}.get(row.fault)
        rule = proxy.at('broker', 'basic.deliver body', act, times=int(bool(act)), containing=b'<%d>' % rng.randrange(LETTERS))
        if row.fault != 'none':
            stack.enter_context(bus.broker.memory_alarm() if row.fault == 'alarm' else arrivals(bus, published))
        output = stack.enter_context(open(tmp_path / 'output', 'w+', encoding='utf-8'))
        running = process.spawn([program(), *command_line(words, write_config(tmp_path, bus.url(user, port=proxy.port)))],
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE if row.fault == 'closed pipe' else output)
        if row.fault == 'closed pipe':
            running.stdout.close()
        poll(lambda: len(rule.happened) > 0 or running.poll() is not None, 'the fault or the end')
        if row.fault == 'signal':
            running.send_signal(rng.choice([signal.SIGINT, signal.SIGINT, signal.SIGTERM, signal.SIGHUP]))
        rule.release()
        status = running.wait(2 * PATIENCE_S)
        output.seek(0)
        return status, [json.loads(line) for line in output], len(rule.happened) > 0


def is_refused(row):
    if row.fault == 'alarm' and row.command == 'replay':
        return True
    return row.queue != 'classic' and (row.user == 'read-only' or (row.fault == 'alarm' and row.queue != HIGH))


def count_old(command, lines):
    """The number of old dead letters that the output accounts for."""
    if command == 'summary':
        return sum(line['count'] for line in lines if line['newest'] < '2021')
    if command.startswith(('purge', 'replay')):
        return lines[-1].get('purged', lines[-1].get('replayed'))
    keys = [int(line.get('key') or line.get('idempotency_key') or line['headers']['x-celadon-idempotency-key']) for line in lines]
    return len({key for key in keys if key < LETTERS})


@pytest.mark.parametrize('row', ROWS, ids=lambda row: ', '.join(map(str, row)))
def test_a_ledger_accounts_for_every_dead_letter(bus, rng, tmp_path, row):
    """The dead letters are at their delivery limit, so that one more requeue drops them."""
    limit = 20 if row.queue == 'none' and bus.broker.version != releases.OLDEST else row.queue
    prepare(bus, row.queue, [letter(number) for number in range(LETTERS)])
    requeue_all(bus, LETTERS, limit if limit in (1, 20) else 1)
    published = list(range(LETTERS))

    status, lines, was_interrupted = run_with_fault(bus, row, rng, tmp_path, published)

    dead, replayed = numbers_in(bus, DEAD), numbers_in(bus, SOURCE)
    selected = set(range(0, LETTERS, 3)) if row.command in ('replay', 'purge', 'purge --file') else set()
    lost = set(published) - set(dead + replayed) - (selected if 'purge' in row.command else set())
    is_cut = was_interrupted and row.fault == 'lost connection'
    assert len(lost) <= (AT_RISK if is_cut and limit in (1, 20) else 0)
    assert (Counter(dead + replayed) - Counter(published)).total() <= (AT_RISK if is_cut else 0)
    assert set(replayed) <= (selected if row.command == 'replay' else set())

    old = [number for number in dead if number < LETTERS]
    if is_refused(row) or (row.command, row.user) == ('replay', 'read-only'):
        assert (status != 0 or was_interrupted) and old == list(range(LETTERS))
    elif not was_interrupted:
        assert old == sorted(old)
        stops_early = row.command == 'replay' and row.fault != 'none'  # new dead letters may count as failed replays
        assert status in [-signal.SIGPIPE if row.fault == 'closed pipe' else 0] + [1] * stops_early
    if status == 0 and row.command == 'replay' and lines[-1]['end'] == 'interrupted':
        assert lines[-1]['replayed'] == len(replayed)
    elif status == 0 and not (was_interrupted and row.command == 'where'):
        assert count_old(row.command, lines) == (len(selected) or (3 if '--limit' in row.command else LETTERS))
        assert not selected & set(dead)


# --- Delivery limits ---


@pytest.mark.long
@pytest.mark.parametrize('queue', ['none', HIGH])
def test_25_listings_keep_all_dead_letters_in_their_order(bus, tmp_path, queue):
    """Version 0.3 declares a queue without a limit, which RabbitMQ 4 sets to 20. A policy overrides a high limit unseen."""
    prepare(bus, queue, [letter(number) for number in range(LETTERS)])
    if queue == HIGH or bus.broker.version == releases.OLDEST:
        bus.limit_deliveries(DEAD, 20)
    path = write_config(tmp_path, bus.url())
    for _ in range(25):
        assert [line['idempotency_key'] for line in run(path, 'dead-letters', 'list', '--limit', 3)] == ['0', '1', '2']
    assert numbers_in(bus, DEAD) == list(range(LETTERS))


def test_a_read_only_user_can_override_the_refusal(bus, tmp_path):
    prepare(bus, HIGH, [letter(number) for number in range(5)])
    path = write_config(tmp_path, bus.url(bus.add_user(['', '', '.*'])))
    assert run(path, 'dead-letters', 'list', status=1) == []
    assert len(run(path, 'dead-letters', 'list', '--no-delivery-limit')) == 5
    assert len(run(path, 'where', 'old', '--no-delivery-limit')) == 5
    assert numbers_in(bus, DEAD) == list(range(5))


@pytest.mark.long
def test_a_route_is_purged_during_an_alarm_despite_a_delivery_limit(bus, tmp_path):
    prepare(bus, 1, [letter(number) for number in range(5)])
    requeue_all(bus, 5, 1)
    with bus.broker.memory_alarm():
        assert run(write_config(tmp_path, bus.url()), 'dead-letters', 'purge', '--route', 'orders', '--yes') == [{'purged': 5, 'others': 0}]
    assert numbers_in(bus, DEAD) == []


def test_an_interrupted_command_waits_for_an_alarm_that_began_meanwhile(bus, tmp_path):
    prepare(bus, 1, [letter(number) for number in range(5)])
    requeue_all(bus, 5, 1)
    with AmqpProxy(bus.broker.port) as proxy:
        delivery = proxy.at('broker', 'basic.deliver body', hold, containing=b'<2>')
        blocked = proxy.at('broker', 'connection.blocked', hold)
        running = process.spawn([program(), *command_line(COMMANDS['summary'], write_config(tmp_path, bus.url(port=proxy.port)))])
        delivery.happened.wait_for(1)
        with bus.broker.memory_alarm():
            running.send_signal(signal.SIGINT)
            delivery.release()
            blocked.happened.wait_for(1)
            blocked.release()
        assert running.wait(PATIENCE_S) == -signal.SIGINT
    assert numbers_in(bus, DEAD) == list(range(5))


def test_priorities_hide_no_dead_letter_from_a_command_that_republishes(bus, tmp_path):
    """RabbitMQ 4 delivers the copy of a dead letter with a high priority before the remaining dead letters."""
    prepare(bus, 1, [letter(number, priority=9 * (number % 2)) for number in range(300)])
    for _ in range(3):
        lines = run(write_config(tmp_path, bus.url()), 'dead-letters', 'list')
        assert sorted(int(line['idempotency_key']) for line in lines) == list(range(300))
    assert sorted(numbers_in(bus, DEAD)) == list(range(300))


@pytest.mark.long
def test_a_full_queue_is_republished(bus, tmp_path):
    prepare(bus, 1, [letter(number) for number in range(1001)], **{'x-max-length': 1000, 'x-overflow': 'reject-publish'})
    requeue_all(bus, 1001, 1)
    assert run(write_config(tmp_path, bus.url()), 'dead-letters', 'summary', '--status', '503')[0]['count'] == 334
    assert sorted(numbers_in(bus, DEAD)) == list(range(1001))


@pytest.mark.long
def test_a_dead_letter_stays_if_the_broker_rejects_its_copy(bus, tmp_path):
    prepare(bus, 20, [letter(number) for number in range(4)])
    bus.set_policy('full', f'^{DEAD}$', {'max-length': 2, 'overflow': 'reject-publish'})
    done = run_program(*command_line(['dead-letters', 'list'], write_config(tmp_path, bus.url())))
    poll(lambda: state(bus).message_count == 4, 'all dead letters')
    assert sorted(numbers_in(bus, DEAD)) == list(range(4))
    assert done.returncode == 1 and 'could not be republished' in done.stderr


def test_where_keeps_the_events_of_a_backlog_queue_with_a_delivery_limit(bus, tmp_path):
    prepare(bus, HIGH, [letter(number) for number in range(5)], BACKLOG)
    bus.limit_deliveries(BACKLOG, 1)
    for _ in range(3):
        assert len(run(write_config(tmp_path, bus.url(), isolation_key='{event_type}'), 'where', 'old')) == 5
    assert numbers_in(bus, BACKLOG) == list(range(5))


def test_bus_get_and_a_failing_move_keep_the_messages_that_stay(bus):
    prepare(bus, 1, [letter(number) for number in range(3)])
    requeue_all(bus, 3, 1)
    assert run_program('bus', 'get', '--url', bus.url(), DEAD).stdout == 'old <0>\n'
    for _ in range(6):
        assert run_program('bus', 'move', '--url', bus.url(), DEAD, 'nowhere', '--exchange', 'amq.topic').returncode == 1
    assert sorted(numbers_in(bus, DEAD)) == [1, 2]


@pytest.mark.long
@pytest.mark.parametrize('queue', ['classic', 20, HIGH])
def test_dead_letters_stay_if_their_source_queue_rejects_the_replay(bus, tmp_path, queue):
    prepare(bus, queue, [letter(number) for number in range(20)])
    bus.set_policy('full', f'^{SOURCE}$', {'max-length': 5, 'overflow': 'reject-publish'})
    totals = run(write_config(tmp_path, bus.url()), 'replay', '--rate', '1000/s', status=1)[-1]
    replayed, dead = numbers_in(bus, SOURCE), numbers_in(bus, DEAD)
    assert (totals['replayed'], totals['failed']) == (len(replayed), len(dead))
    assert dead and sorted(replayed + dead) == list(range(20))


@pytest.mark.long
@pytest.mark.parametrize('queue', ['classic', 20])
def test_a_dead_letter_that_does_not_name_its_source_queue_stays_after_a_replay(bus, tmp_path, queue):
    letters = [letter(number) for number in range(3)]
    del letters[1].headers['x-celadon-origin-queue']
    prepare(bus, queue, letters)
    assert run(write_config(tmp_path, bus.url()), 'replay', status=1)[-1]['failed'] == 1
    assert (sorted(numbers_in(bus, SOURCE)), numbers_in(bus, DEAD)) == ([0, 2], [1])


# --- Records ---

REMOVALS = [['dead-letters', 'purge', '--yes'], ['replay', '--rate', '1000/s']]


@pytest.mark.long
@pytest.mark.parametrize('words', REMOVALS, ids=['purge', 'replay'])
def test_list_prints_each_removed_dead_letter(bus, tmp_path, words):
    prepare(bus, 'classic', [letter(number) for number in range(9)])
    *lines, totals = run(write_config(tmp_path, bus.url()), *words, '--status', 503, '--list')
    assert sorted(line['idempotency_key'] for line in lines) == ['0', '3', '6'] and totals['others'] == 6
    assert numbers_in(bus, DEAD) == [1, 2, 4, 5, 7, 8]


@pytest.mark.long
@pytest.mark.parametrize('words', REMOVALS, ids=['purge', 'replay'])
def test_a_list_that_cannot_be_written_stops_the_command(bus, tmp_path, words):
    prepare(bus, 'classic', [letter(number) for number in range(300)])
    with open('/dev/full', 'w', encoding='utf-8') as full:
        running = process.spawn([program(), *command_line([*words, '--route', 'orders', '--list'], write_config(tmp_path, bus.url()))], stdout=full)
        assert running.wait(PATIENCE_S) != 0
    dead, replayed = numbers_in(bus, DEAD), numbers_in(bus, SOURCE)
    assert sorted(dead + replayed) == list(range(300)) and len(replayed) <= AT_RISK


# --- Order and memory ---


def run_with_late_arrivals(bus, tmp_path, words, letters, user=USER):
    """Publish `letters` when the command has cancelled its first consumer. Returns the command's standard error and its peak memory."""
    with AmqpProxy(bus.broker.port) as proxy, bus.channel() as channel:
        rule = proxy.at('broker', 'basic.cancel-ok', hold)
        running = process.spawn([program(), *command_line(words, write_config(tmp_path, bus.url(user, port=proxy.port)))],
                                stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        rule.happened.wait_for(1)
        for message in letters:
            channel.basic_publish_confirm(message, routing_key=DEAD)
        rule.release()
        peak = wait_for_peak_memory(running)
        return running.communicate()[1], peak


def wait_for_peak_memory(running):
    peak = 0
    while not process.wait_end(running, 0.01):
        peak = max(peak, process.rss_bytes(running.pid, at_most=True) or 0)
    assert running.wait() == 0
    return peak


@pytest.mark.parametrize('command', ['summary', 'where', 'replay --dry-run'])
def test_a_dead_letter_that_is_requeued_at_the_cancel_stays_behind_the_others(bus, tmp_path, command):
    """RabbitMQ requeues a message that is in flight at a cancel. The test requeues a new dead letter at that moment, without the race."""
    prepare(bus, HIGH, [letter(number) for number in range(5)])

    def publish_and_requeue():
        yield letter(5, 'new')
        requeue_all(bus, 1, 1)

    errors, _ = run_with_late_arrivals(bus, tmp_path, COMMANDS[command], publish_and_requeue())
    assert numbers_in(bus, DEAD) == list(range(6)) and 'overtaken' not in errors


@pytest.mark.long
def test_dead_letters_keep_their_order_under_traffic(bus, tmp_path):
    prepare(bus, HIGH, [letter(number) for number in range(700)])
    count = 700
    with bus.channel() as channel:
        for command in 'summary', 'where', 'replay --dry-run', 'list --limit':
            running = process.spawn([program(), *command_line(COMMANDS[command], write_config(tmp_path, bus.url()))], stdout=subprocess.DEVNULL)
            last = count + 2000
            while count < last and not process.wait_end(running, 0.001):
                channel._basic_publish(letter(count, 'new'), routing_key=DEAD)
                count += 1
            assert running.wait(PATIENCE_S) == 0
            poll(lambda: channel.queue_declare(DEAD, passive=True).message_count == count, 'the dead letters')
    assert numbers_in(bus, DEAD) == list(range(count))


@pytest.mark.long
def test_the_last_consumer_holds_no_bodies(bus, tmp_path):
    prepare(bus, HIGH, [letter(0)])
    large = (letter(number, 'new', filler=2_000_000) for number in range(1, 60))
    _, peak = run_with_late_arrivals(bus, tmp_path, COMMANDS['summary'], large)
    assert 0 < peak < 100 * 2**20 and numbers_in(bus, DEAD) == list(range(60))


def test_a_queue_with_a_low_delivery_limit_gets_no_last_consumer(bus, tmp_path):
    """A read-only user's `purge --all` requeues the new dead letters. A second requeue would drop a dead letter."""
    prepare(bus, 1, [letter(0), letter(1, 'new')])

    def publish_and_requeue():
        yield letter(2, 'new')
        requeue_all(bus, 1, 1)

    run_with_late_arrivals(bus, tmp_path, ['dead-letters', 'purge', '--all', '--yes'], publish_and_requeue(), bus.add_user(['', '', '.*']))
    assert sorted(numbers_in(bus, DEAD)) == [1, 2]


@pytest.mark.parametrize('command, arrived', [('summary', 1), ('where', 1), ('replay --dry-run', 1), ('summary', 0)])
def test_a_command_that_republishes_reports_arrivals(bus, tmp_path, command, arrived):
    prepare(bus, 20, [letter(number) for number in range(5)])
    errors, _ = run_with_late_arrivals(bus, tmp_path, COMMANDS[command], [letter(5, 'new')] * arrived)
    assert errors.count(f'queue {DEAD}: dead letters arrived') == arrived
    assert numbers_in(bus, DEAD) == [0, *[5] * arrived, 1, 2, 3, 4]


@pytest.mark.long
def test_a_quorum_queue_keeps_its_order_beyond_one_prefetch_count(bus, tmp_path):
    count = 21000
    prepare(bus, HIGH, [letter(number) for number in range(count)])
    path = write_config(tmp_path, bus.url())
    run(path, 'dead-letters', 'list', '--limit', 1)
    assert run(path, 'dead-letters', 'purge', '--status', 503, '--yes') == [{'purged': count // 3, 'others': count // 3 * 2}]
    run(path, 'dead-letters', 'list', '--limit', 1)
    assert numbers_in(bus, DEAD) == [number for number in range(count) if number % 3]


@pytest.mark.long
@pytest.mark.parametrize('queue', ['classic', 20, HIGH])
def test_large_dead_letters_keep_their_order_in_little_memory(bus, tmp_path, queue):
    prepare(bus, queue, [letter(number, filler=500_000) for number in range(300)])
    path = write_config(tmp_path, bus.url())
    running = process.spawn([program(), *command_line(COMMANDS['list --limit'], path)], stdout=subprocess.DEVNULL)
    assert 0 < wait_for_peak_memory(running) < 100 * 2**20
    assert run(path, 'replay', '--limit', 150, '--rate', '100/s')[-1]['replayed'] == 150
    assert (numbers_in(bus, SOURCE), numbers_in(bus, DEAD)) == (list(range(150)), list(range(150, 300)))


@pytest.mark.long
def test_a_small_dead_letter_does_not_overtake_large_ones_in_a_slow_replay(bus, tmp_path):
    """Only four large bodies fit into the replay's memory. The small body fits beside them."""
    prepare(bus, 'classic', [letter(number, filler=14_000_000) for number in range(9)] + [letter(9)])
    assert run(write_config(tmp_path, bus.url()), 'replay', '--rate', '1/s')[-1]['replayed'] == 10
    assert (numbers_in(bus, SOURCE), numbers_in(bus, DEAD)) == (list(range(10)), [])


# --- Complete results ---


@pytest.mark.long
@pytest.mark.parametrize('queue, consumers', [(20, 2), (HIGH, 1)])
def test_a_second_command_fails_while_the_first_reads_the_queue(bus, tmp_path, queue, consumers):
    prepare(bus, queue, [letter(number) for number in range(LETTERS)])
    with AmqpProxy(bus.broker.port) as proxy:
        delivery = proxy.at('broker', 'basic.deliver body', hold, containing=b'<5>')
        first = process.spawn([program(), *command_line(COMMANDS['export'], write_config(tmp_path, bus.url(port=proxy.port)))],
                              stdout=subprocess.PIPE, text=True)
        delivery.happened.wait_for(1)
        process.suspend(first)  # or else it may count the other commands' consumers, and fail too
        assert run(write_config(tmp_path, bus.url()), 'dead-letters', 'export', status=1) == []
        assert run_program('bus', 'move', '--url', bus.url(), DEAD, 'nowhere', '--exchange', 'amq.topic').returncode == 1
        poll(lambda: state(bus).consumer_count == consumers, "only the first command's consumers")
        delivery.release()
        process.resume(first)
        assert len(first.communicate(timeout=PATIENCE_S)[0].splitlines()) == LETTERS and first.returncode == 0


@pytest.mark.long
@pytest.mark.parametrize('queue', [20, HIGH])
def test_a_count_of_0_is_confirmed(bus, tmp_path, queue):
    """The proxy answers the first two counts as RabbitMQ does for a slow quorum queue."""
    def report_nothing(pair, frame, rule):
        pair.send(frame.sender, frame.raw[:-9] + bytes(8) + frame.raw[-1:])
        return True

    prepare(bus, queue, [letter(number) for number in range(5)])
    with AmqpProxy(bus.broker.port) as proxy:
        rule = proxy.at('broker', 'queue.declare-ok', report_nothing, times=2, containing=DEAD.encode())
        assert len(run(write_config(tmp_path, bus.url(port=proxy.port)), 'dead-letters', 'export')) == 5 and len(rule.happened) == 2


@pytest.mark.long
@pytest.mark.parametrize('queue', ['classic', 20])
def test_fewer_dead_letters_than_were_counted_fail_the_command(bus, tmp_path, queue):
    prepare(bus, queue, [letter(number) for number in range(5)])
    with AmqpProxy(bus.broker.port) as proxy, bus.channel() as channel:
        consume = proxy.at('client', 'basic.consume', hold)
        running = process.spawn([program(), *command_line(COMMANDS['export'], write_config(tmp_path, bus.url(port=proxy.port)))],
                                stdout=subprocess.PIPE, text=True)
        consume.happened.wait_for(1)
        assert channel.basic_get(DEAD, no_ack=True)
        consume.release()
        assert len(running.communicate(timeout=PATIENCE_S)[0].splitlines()) == 4 and running.returncode == 1


@pytest.mark.long
def test_a_command_fails_if_its_requeued_dead_letters_are_delayed(newest_bus, tmp_path):
    prepare(newest_bus, HIGH, [letter(number) for number in range(30)])
    newest_bus.set_policy('delay', f'^{DEAD}$', {'delayed-retry-type': 'all', 'delayed-retry-min': 600000})
    done = run_program(*command_line(COMMANDS['export'], write_config(tmp_path, newest_bus.url())))
    assert (done.returncode, len(done.stdout.splitlines())) == (1, 30) and '30 requeued messages are not ready again' in done.stderr


# --- The type of the bridge's queues ---


@pytest.mark.parametrize('source, setting, existing, expected', [
    ('quorum', 'auto', None, 'quorum'), ('classic', 'auto', None, 'classic'), ('classic', 'quorum', None, 'quorum'),
    ('quorum', 'classic', None, 'classic'), ('quorum', 'auto', 'classic', 'classic')])
def test_the_bridges_queues_are_replicated_like_their_source(bus, api, start_bridge, source, setting, existing, expected):
    with bus.channel() as channel:
        channel.queue_declare(SOURCE, durable=True, auto_delete=False, arguments={'x-queue-type': source})
        for name in [DEAD, BACKLOG] * bool(existing):
            channel.queue_declare(name, durable=True, auto_delete=False, arguments={'x-queue-type': existing})
    api.hold()
    settings = {'from': {'queue': SOURCE}, 'match': None, 'concurrency': 2, 'isolation_key': '{json:/shop}'}
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, 'orders', **settings), queue_type=setting, drain='0s')).ready()
    with bus.channel() as channel:
        for _ in range(300):
            channel._basic_publish(amqp.Message('{"shop": 1}', content_type='application/json'), routing_key=SOURCE)
        poll(lambda: bus.queue(BACKLOG) and bus.queue(BACKLOG).ready > 0, 'events in the backlog queue')
    assert bridge.drain() == 0
    for kind, _, arguments in map(declared(bus)[0].get, (DEAD, BACKLOG)):
        assert (kind, arguments.get('x-delivery-limit')) == (expected, HIGH if expected == 'quorum' else None)
    warnings = [line for line in run_program('bridge', 'doctor', bridge.config_path).stdout.splitlines() if 'classic queue' in line]
    assert len(warnings) == (2 if (source, expected) == ('quorum', 'classic') else 0)


def test_a_dead_letter_queue_of_the_default_type_quorum_gets_a_high_limit(bus, api, start_bridge):
    if bus.broker.version == releases.OLDEST:
        pytest.skip('this RabbitMQ has no default queue type')
    prepare(bus, 'classic', [], 'unused')
    bus.set_default_queue_type('quorum')
    start_bridge(bridge_config(bus.url(), route(api.url, 'orders', match=None, **{'from': {'queue': SOURCE}}))).ready()
    kind, _, arguments = declared(bus)[0][DEAD]
    assert (kind, arguments['x-delivery-limit']) == ('quorum', HIGH)


@pytest.mark.parametrize('length, is_unknown', [(20, False), (200, True)])
def test_a_source_of_unknown_type_is_reported(bus, api, start_bridge, length, is_unknown):
    prepare(bus, HIGH, [], 'q' * length)
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, 'orders', match=None, **{'from': {'queue': 'q' * length}}))).ready()
    assert bridge.drain() == 0
    assert any('BRIDGE-QUEUE-TYPE' in str(line) for line in bridge.log.items()) == is_unknown
    assert ('source queue is unknown' in run_program('bridge', 'doctor', bridge.config_path).stdout) == is_unknown


@pytest.mark.parametrize('words', [['dead-letters', 'list'], ['replay', '--dry-run']], ids=' '.join)
def test_a_limit_holds_if_the_first_of_two_brokers_fails_after_reaching_it(bus, tmp_path, words):
    other = bus.broker.vhost()
    prepare(bus, 20, [letter(number) for number in range(5)])  # a command republishes the messages of such a queue
    prepare(other, 'classic', [letter(number) for number in range(5)])
    with AmqpProxy(bus.broker.port) as proxy:
        path = write_config(tmp_path, [bus.url(port=proxy.port), other.url()])
        proxy.at('client', 'basic.ack', cut_before)
        lines = run(path, *words, '--limit', 1, status=3)
    assert sum('idempotency_key' in line for line in lines) == 1


@pytest.mark.long
@pytest.mark.parametrize('words, channels, is_purged', [(['--status', 503], 10, lambda number: number % 3 == 0),
                                                        (['--key', 0, '--key', 8999], 4, lambda number: number in (0, 8999))], ids=['many', 'few'])
def test_a_purge_stays_within_a_small_channel_limit(bus, tmp_path, words, channels, is_purged):
    prepare(bus, 'classic', [letter(number) for number in range(9000)])
    user = bus.add_user(['.*'] * 3)
    bus.broker.change(f'rabbit_auth_backend_internal:set_user_limits(<<"{user}">>, #{{<<"max-channels">> => {channels}}}, <<"test">>)')
    run(write_config(tmp_path, bus.url(user)), 'dead-letters', 'purge', *words, '--yes')
    assert numbers_in(bus, DEAD) == [number for number in range(9000) if not is_purged(number)]
