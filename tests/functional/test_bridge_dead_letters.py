# SPDX-License-Identifier: Apache-2.0
"""`celadon bridge dead-letters`, and what `replay` and `where` share with it."""

import json
import os
import pathlib
import signal
import subprocess

import amqp
import pytest

from oracle import notification
from parts import PATIENCE_S, bridge_config, on_both_buses, poll, process, program, route, run_program
from parts.terminal import Terminal

DEAD, SOURCE = 'celadon.dead.orders', 'orders'
on_file_bus = pytest.mark.parametrize('bus', ['file'], indirect=True)


def headers(key, status=400, day=1, reason='http_status'):
    return {'x-celadon-route': 'orders', 'x-celadon-reason': reason, 'x-celadon-status': status, 'x-celadon-origin-queue': SOURCE,
            'x-celadon-origin-routing-key': f'order.{status}', 'x-celadon-idempotency-key': key,
            'x-celadon-dead-at': f'2020-01-0{day}T12:00:00.000Z'}


def config(url, api):
    source = {'binding': {'exchange': 'shop', 'declare_exchange': True, 'queue': SOURCE}}
    return bridge_config(url, route(api.url, 'orders', match=None, **{'from': source}))


@pytest.fixture
def path(bus, api, start_bridge):
    """A configuration whose queues exist, and whose bridge has ended."""
    bridge = start_bridge(config(bus.url(), api)).ready()
    assert bridge.drain() == 0
    return bridge.config_path


@pytest.fixture
def four(bus, path):
    """The same with four dead letters."""
    for number, (status, day) in enumerate([(400, 1), (503, 2), (400, 3), (400, 2)]):
        reason = 'max_attempts' if status == 503 else 'http_status'
        bus.publish(b'{"shop": %d}' % number, exchange='', key=DEAD, **headers(f'key-{number}', status, day, reason))
    return path


def run(subcommand, path, *arguments, status=0):
    done = run_program('bridge', *([] if subcommand == 'replay' else ['dead-letters']), subcommand, path, *arguments)
    assert done.returncode == status, done.stdout + done.stderr
    return done


def objects(subcommand, path, *arguments):
    return [json.loads(line) for line in run(subcommand, path, '--json', *arguments).stdout.splitlines()]


def keys(path, *arguments):
    return [letter['idempotency_key'] for letter in objects('list', path, *arguments)]


def declare_quorum(bus, limit):
    bus.delete_queue(DEAD)
    with bus.channel() as channel:
        channel.queue_declare(DEAD, durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum', 'x-delivery-limit': limit})


def fill(bus, count, status=422):
    """Faster than a confirm for each."""
    before = bus.queue(DEAD).ready
    if hasattr(bus, 'channel'):
        with bus.channel() as channel:
            for number in range(count):
                channel.basic_publish(amqp.Message(b'%d' % number, application_headers=headers('old', status)), routing_key=DEAD)
            poll(lambda: bus.queue(DEAD).ready == before + count, 'the dead letters')
    else:
        bus.publish(*(b'%d' % number for number in range(count)), exchange='', key=DEAD, **headers('old', status))


@on_both_buses
@pytest.mark.sanitized
def test_summary_list_and_export_leave_the_queue_as_it_is(bus, four):
    assert objects('summary', four) == [
        {'route': 'orders', 'reason': 'http_status', 'status': 400, 'count': 3,
         'oldest': '2020-01-01T12:00:00.000Z', 'newest': '2020-01-03T12:00:00.000Z'},
        {'route': 'orders', 'reason': 'max_attempts', 'status': 503, 'count': 1,
         'oldest': '2020-01-02T12:00:00.000Z', 'newest': '2020-01-02T12:00:00.000Z'}]
    _, row, total = run('summary', four, '--status', '5xx').stdout.splitlines()
    assert row.split() == ['orders', 'max_attempts', '503', '1', '2020-01-02T12:00', '2020-01-02T12:00']
    assert total == '1 of 4 dead letters selected'
    assert keys(four, '--limit', '2') == ['key-0', 'key-1']
    assert [letter['body'] for letter in objects('export', four)] == ['{"shop": %d}' % number for number in range(4)]
    assert [letter.headers['x-celadon-idempotency-key'] for letter in bus.take(DEAD, 4)] == [f'key-{number}' for number in range(4)]
    assert run('summary', four).stdout == '0 of 0 dead letters selected\n'


@pytest.mark.long
@on_file_bus
@pytest.mark.sanitized
def test_filters_select_the_same_for_list_and_replay(bus, four):
    for arguments, numbers in [(['--id', 'key-2'], [2]), (['--id', 'key'], []), (['--until', '2020-01-02T12:00'], [0]),
                               (['--until', '1970-01-01'], []), (['--since', '2020-01-02', '--until', '2020-01-03'], [1, 3]),
                               (['--match', 'json:/shop gt 0', '--match', 'routing_key eq order.400'], [2, 3]),
                               (['--id', '400'], []), (['--id', '1'], [1]), (['--key', '1'], []),
                               (['--key', 'key-3', '--key', 'key-0'], [0, 3]), (['--status', '503', '--status', '503'], [1]),
                               (['--reason', 'max_attempts', '--route', 'orders'], [1])]:
        wanted = [f'key-{number}' for number in numbers]
        assert keys(four, *arguments) == wanted, arguments
        assert [letter['idempotency_key'] for letter in objects('replay', four, '--dry-run', *arguments)[:-1]] == wanted
    assert 'a condition such as' in run('list', four, '--match', 'shop=7', status=64).stderr


@on_file_bus
def test_an_argument_that_could_be_misread_is_refused(bus, four):
    for arguments in [['--status', '400', '--status', '503'], ['--id', 'key-0', '--id=key-1'], ['-r', 'orders', '--route', 'other'],
                      ['--reason', 'gone', '--reason', 'max_age'], ['--until', '2020-01-02', '--until', '2020-01-04'],
                      ['--since', '2020-01-03', '--since', '2020-01-01'], ['--since', '2020-01-03', '--until', '2020-01-01'],
                      ['--until', '2020-02-30'], ['--since', '03-01-20'], ['--match', "json:/shop ne '1'"]]:
        run('purge', four, '--yes', *arguments, status=64)
        run('replay', four, *arguments, status=64)
    assert bus.queue(DEAD).ready == 4


@pytest.mark.long
@on_file_bus
@pytest.mark.sanitized
def test_show_has_the_response_and_where_has_the_command_that_replays(bus, api, start_bridge):
    api.respond = lambda request: (422, {'X-Request-Id': 'req-9'})
    bridge = start_bridge(bridge_config(bus.url(), route(api.url))).ready()
    bus.publish(notification(1, message_id="it's $1", _context_auth_token='secret'), notification(2), tenant='a\x1b[2Jb')
    api.answered.wait_for(2)
    assert bridge.drain() == 0

    text = run('show', bridge.config_path, '--id', "it's $1").stdout
    assert '\n  tenant: a [2Jb\n' in text and 'compute.instance' in text and 'secret' not in text
    assert '\nresponse\n  HTTP 422\n' in text and '\n  x-request-id: req-9\n' in text and '\n  {"status": 422}\n' in text
    shown, = objects('show', bridge.config_path, '--match', 'message_id eq id-2')
    assert (shown['response']['body'].strip(), shown['message']['body'].encode()) == ('{"status": 422}', notification(2))
    assert '0 of 2' in run('show', bridge.config_path, '--id', 'nothing', status=1).stderr

    command = run_program('bridge', 'where', bridge.config_path, "it's $1").stdout.partition('To replay it: ')[2]
    done = subprocess.run(['sh', '-c', command], env={'PATH': str(pathlib.Path(program()).parent) + os.pathsep + os.defpath},
                          capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    assert done.stdout.startswith('1 replayed') and b"it's $1" in bus.take('celadon', 1)[0].body


@on_both_buses
@pytest.mark.sanitized
def test_purge_needs_a_filter_and_a_confirmation(bus, four):
    assert 'or use --all' in run('purge', four, '--yes', status=64).stderr
    assert 'cannot be combined' in run('purge', four, '--yes', '--all', '--id', 'key-1', status=64).stderr
    assert 'add --yes' in run('purge', four, '--all', '--json', status=64).stderr
    for answer, status, left in ('\n', 1, 4), ('y\n', 0, 3):
        with Terminal([program(), 'bridge', 'dead-letters', 'purge', four, '--status', '503']) as terminal:
            terminal.wait_for(r'Delete 1 dead letters permanently\?')
            terminal.type(answer)
            assert terminal.wait_exit() == status
        assert len(keys(four)) == left
    bus.publish(b'not a dead letter', exchange='', key=DEAD)
    bus.publish(b'newer', exchange='', key=DEAD, **{**headers('newer'), 'x-celadon-dead-at': '2999-01-01T00:00:00.000Z'})
    assert objects('purge', four, '--all', '--yes') == [{'purged': 3, 'others': 2}]
    assert [message.body for message in bus.take(DEAD, 2)] == [b'not a dead letter', b'newer']


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_an_edited_export_is_replayed_and_removes_nothing(bus, four, tmp_path):
    bus.publish(b'\xff\x00', b'a\x00b', exchange='', key=DEAD, **headers('binary'))
    file = tmp_path / 'letters.jsonl'
    lines = run('export', four).stdout.replace('shop', 'store').splitlines()

    for wrong, message in [(lines[0][:-1], 'not a JSON object'), (lines[0].replace('origin-queue', 'x'), 'origin-queue is missing'),
                           (lines[0].replace('{', '{"broker": "b", ', 1), 'no broker "b"'),
                           (lines[0].replace(':400', ':"400"'), 'status is not an integer')]:
        file.write_text('\n'.join([*lines, wrong]))
        error = run('replay', four, '--file', file, status=64).stderr
        assert 'line 7: ' in error and message in error and 'nothing was replayed' in error
    done = subprocess.run([program(), 'bridge', 'replay', four, '--file', '-', '--status', '400', '--json'], input='\r\n\r\n'.join(lines),
                          capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    assert (json.loads(done.stdout)['replayed'], json.loads(done.stdout)['others']) == (5, 1)
    events = bus.take(SOURCE)
    assert [event.body for event in events] == [b'{"store": 0}', b'{"store": 2}', b'{"store": 3}', b'\xff\x00', b'a\x00b']
    assert events[0].headers['x-celadon-origin-key'] == 'key-0' and 'x-celadon-reason' not in events[0].headers
    assert bus.queue(DEAD).ready == 6


@pytest.mark.long
@on_file_bus
@pytest.mark.sanitized
@pytest.mark.parametrize('version', ['current', '0.3'])
def test_purge_deletes_exactly_the_dead_letters_of_an_edited_export(bus, path, tmp_path, version):
    """All events have failed in the same millisecond. Version 0.3 exports no fingerprint."""
    for name in 'abc':
        bus.publish(name.encode(), exchange='', key=DEAD, properties={'message_id': name}, **headers(name))
    bus.publish(b'keyless 1', b'keyless 2', exchange='', key=DEAD, **headers(''))
    a, b, _, keyless, _ = objects('export', path)
    a['body'] = {'edited': True}
    b['headers'].update({'x-celadon-idempotency-key': 'edited', 'x-celadon-origin-queue': 'elsewhere'})
    for line in [a, b, keyless] * (version == '0.3'):
        del line['fingerprint']
    file = tmp_path / 'letters.jsonl'
    file.write_text(''.join(json.dumps(line) + '\n' for line in (a, b, keyless)) + '{"routing_key": "')
    assert 'line 4: ' in run('purge', path, '--file', file, '--yes', status=64).stderr
    file.write_text(file.read_text().rpartition('\n')[0])
    bus.publish(b'a', exchange='', key=DEAD, properties={'message_id': 'a'}, **headers('a', day=2))  # replayed, and dead-lettered again

    assert objects('purge', path, '--file', file, '--yes', '--key', 'a') == [{'purged': 1, 'others': 5}]
    done = run('purge', path, '--file', file, '--yes', status=1)
    assert done.stdout.startswith('2 dead letters purged') and done.stderr.count('matches no') == 1 and 'line 1 ' in done.stderr
    assert run('purge', path, '--file', file, '--yes', status=1).stderr.count('matches no') == 3
    assert [letter.body for letter in bus.take(DEAD)] == [b'c', b'keyless 2', b'a']


@on_file_bus
def test_the_fingerprint_of_an_export_never_changes(bus, four):
    assert objects('export', four, '--limit', '1')[0]['fingerprint'] == '8f7b40e703c42daa'


@pytest.mark.long
@on_file_bus
@pytest.mark.sanitized
def test_an_export_is_read_as_windows_saves_it(bus, path, tmp_path):
    bodies = ['{"name": "Zoë \u010a\u0a00 😀"}'.encode(), b'2']  # in UTF-16, two of these characters contain the byte of a line feed
    bus.publish(*bodies, exchange='', key=DEAD, **headers('key'))
    text, file = run('export', path).stdout.replace('\n', '\r\n'), tmp_path / 'letters.jsonl'
    for mark, encoding in ('\ufeff', 'utf-8'), ('\ufeff', 'utf-16-le'), ('\ufeff', 'utf-16-be'), ('', 'utf-16-le'):
        file.write_bytes((mark + text).encode(encoding))
        run('replay', path, '--file', file)
        assert [event.body for event in bus.take(SOURCE)] == bodies, encoding
    file.write_bytes(text.encode('cp1252', errors='replace'))
    assert 'encoding' in run('replay', path, '--file', file, status=64).stderr
    file.write_bytes(text.encode('utf-16'))
    assert run_program('bus', 'publish', '--url', bus.url(), SOURCE, file, '--lines').returncode == 0
    assert [event.body for event in bus.take(SOURCE)] == bodies
    assert objects('purge', path, '--file', file, '--yes') == [{'purged': 2, 'others': 0}]


@on_file_bus
@pytest.mark.sanitized
@pytest.mark.parametrize('names', [['orders'], ['orders', 'audit']])
def test_a_publisher_cannot_choose_the_queue_of_a_replay(bus, api, start_bridge, names):
    api.respond = lambda request: 422
    source = {'binding': {'exchange': 'shop', 'declare_exchange': True, 'queue': SOURCE}}
    bridge = start_bridge(bridge_config(bus.url(), *(route(api.url, name, match=None, **{'from': source}) for name in names))).ready()
    bus.publish(b'{}', exchange='shop', key='k', **{'x-celadon-origin-queue': 'payouts', 'x-celadon-not-before': 0})
    assert bus.take(DEAD, 1)[0].headers['x-celadon-origin-queue'] == SOURCE
    assert bridge.drain() == 0


@on_file_bus
def test_an_event_with_the_header_of_a_test_message_survives_the_backlog_queue(bus, api, start_bridge):
    gate = api.hold()
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, concurrency=4, isolation_key='{event_type}'))).ready()
    bus.publish(*map(notification, range(300)), **{'x-celadon-look': 1})
    poll(lambda: bus.queue('celadon.park.for.instances'), 'the backlog queue')
    gate.answer(*[200] * 300)
    api.answered.wait_for_each({f'id-{number}' for number in range(300)}, lambda request: request.key)
    assert bridge.drain() == 0


@on_both_buses
@pytest.mark.brokers
@pytest.mark.long
def test_dead_letters_behind_ten_thousand_others_are_reached(bus, api, path):
    if hasattr(bus, 'channel'):
        pathlib.Path(path).write_text(config(bus.url(rabbit_qos_prefetch_count=1), api))
    fill(bus, 10100)
    bus.publish(b'a', b'b', exchange='', key=DEAD, **headers('today'))
    assert [group['count'] for group in objects('summary', path)] == [10100, 2]
    assert run_program('bridge', 'where', path, 'today').stdout.count('To replay it') == 2
    assert objects('replay', path, '--key', 'today')[0] == {
        'end': 'done', 'dry_run': False, 'replayed': 2, 'returned': 0, 'failed': 0, 'others': 10100}
    poll(lambda: bus.queue(DEAD).ready == 10100, 'the others')


@pytest.mark.long
@pytest.mark.brokers
def test_reading_does_not_use_up_a_delivery_limit_of_1(bus, path):
    declare_quorum(bus, 1)
    fill(bus, 200)
    for arguments in [], ['--limit', '1'], ['--limit', '1'], []:
        run('list', path, *arguments)
        poll(lambda: bus.queue(DEAD).ready >= 200, 'all dead letters')
    assert sorted(int(letter['body']) for letter in objects('export', path)) == list(range(200))


@pytest.mark.brokers
@pytest.mark.long
def test_kill_9_while_dead_letters_are_renewed_loses_none(bus, path):
    declare_quorum(bus, 20)
    fill(bus, 1000)
    run('summary', path)
    for _ in range(3):
        poll(lambda: bus.queue(DEAD).ready >= 1000, 'all dead letters')
        with bus.publishes() as wait_for:
            running = process.spawn([program(), 'bridge', 'dead-letters', 'summary', path], stdout=subprocess.DEVNULL)
            wait_for(DEAD)
            running.send_signal(signal.SIGKILL)
        running.wait()
    poll(lambda: bus.queue(DEAD).ready >= 1000 and bus.queue(DEAD).consumers == 0, 'all dead letters')
    assert {int(letter['body']) for letter in objects('export', path)} == set(range(1000))


@pytest.mark.long
def test_another_consumer_of_the_queue_fails_the_command(bus, four):
    with bus.channel() as channel:
        channel.basic_qos(0, 1, False)
        channel.basic_consume(DEAD, callback=lambda message: None)
        poll(lambda: bus.queue(DEAD).ready == 3, 'the delivery')
        done = run('summary', four, status=1)
        assert '3 of 3' in done.stdout and f'queue {DEAD}: ' in done.stderr and 'another consumer' in done.stderr
        assert keys(four, '--limit', '1') == ['key-1']
        assert json.loads(run('replay', four, '--json', status=1).stdout)['end'] == 'incomplete'


@on_file_bus
def test_where_finds_an_event_in_the_own_queue_of_a_route_with_a_shared_source(bus, api, start_bridge):
    api.respond = lambda request: 503 if request.path == '/b' else 200
    waits = {'backoff': {'base': '5s', 'cap': '5s'}}
    bridge = start_bridge(bridge_config(bus.url(), route(f'{api.url}/a', 'a'), route(f'{api.url}/b', 'b', **waits))).ready()
    bus.publish(notification(1))
    poll(lambda: bus.queue('celadon.park.for.b') and bus.queue('celadon.park.for.b').consumers, 'the own queue')
    assert bridge.drain() == 0
    found = json.loads(run_program('bridge', 'where', bridge.config_path, 'id-1', '--json').stdout)
    assert (found['place'], found['route'], found['queue']) == ('parked', 'b', 'celadon.park.for.b')


@pytest.mark.long
@on_both_buses
def test_where_finds_an_event_that_isolation_key_has_moved_aside(bus, api, start_bridge):
    own = 'celadon.park.for.instances'
    api.hold()
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, concurrency=4, isolation_key='{event_type}'), drain='100ms')).ready()
    bus.publish(*(notification(number, payload={'shop': 'shop-1'}) for number in range(300)))
    poll(lambda: bus.queue(own) and bus.queue(own).ready > 0, 'events in the own queue')
    found = [json.loads(line) for line in run_program('bridge', 'where', bridge.config_path, 'shop-1', '--json').stdout.splitlines()]
    assert {(event['place'], event['route']) for event in found if event.get('queue') == own} >= {('parked', 'instances')}
    assert bridge.drain() == 0
