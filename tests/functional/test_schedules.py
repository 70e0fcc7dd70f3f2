# SPDX-License-Identifier: Apache-2.0
"""A route with `from.schedule`: its requests, its combination with other settings, and what the commands report."""

import datetime
import json
import pathlib
import re
import subprocess
import sys
import time

import pytest

from parts import USER, Admin, Feed, FileBus, WallClock, bridge_config, check_config, poll, process, run_program, value
from parts.bridge import released_program
from parts.definitions import add_powerless_user, import_definitions, printed_definitions
from parts.diagnosed import Report
from parts.rabbitmq import PASSWORD
from parts.schedule_state import rewind_schedule

PAGE = pathlib.Path(__file__).parents[2] / 'docs/guides/schedules.md'
CLOCK = 'celadon.schedule.tick.clock'


@pytest.fixture
def file_url(tmp_path):
    return FileBus(tmp_path / 'bus.db').url()


def scheduled(transport, url, source=None, top=None, **settings):
    route = {'name': 'tick', 'from': source or {'schedule': 'every 1s'}, 'to': {'url': url}, **settings}
    return bridge_config(transport, route, **{'admin': {'listen': '127.0.0.1:0'}, **(top or {})})


def seconds(text):
    return int(datetime.datetime.fromisoformat(text.replace('Z', '+00:00')).timestamp())


def assert_each_slot_once(requests):
    bodies = [json.loads(request.body) for request in requests]
    slots = [slot for body in bodies for slot in range(seconds(body['first_slot']), seconds(body['slot']) + 1)]
    assert slots == list(range(slots[0], slots[-1] + 1))


def code_block(language):
    return re.search(rf'^```{language}\n(.*?)^```', PAGE.read_text(), re.MULTILINE | re.DOTALL)[1]


def warnings_of(bridge):
    bridge.catch_up()
    return [line for line in bridge.log.items() if line.level in ('WARN', 'ERROR')]


# --- Running


@pytest.mark.long
def test_the_first_schedule_of_the_manual_runs_without_a_warning(file_url, start_bridge):
    port, output = process.free_port(), Feed('the output of report.py')
    server = process.spawn([sys.executable, '-c', code_block('python').replace('8080', str(port))], stdout=subprocess.PIPE, text=True)
    try:
        process.follow(server.stdout, output.append)
        bridge = start_bridge(code_block('yaml').replace('8080', str(port)).replace('bus://', file_url)).ready()
        assert re.sub(r'\d', '0', output.get(0)) == re.sub(r'\d', '0', code_block('console').splitlines()[-1])
        assert [line for line in warnings_of(bridge) if 'refused' not in line.text] == []  # the API may start after the bridge
    finally:
        process.end(server)


@pytest.mark.long
@pytest.mark.sanitized
def test_reloads_and_both_kinds_of_pause_miss_and_repeat_no_slot(file_url, api, start_bridge):
    bridge = start_bridge(scheduled(file_url, api.url)).ready()
    admin = Admin(bridge)
    api.requests.wait_for(1)
    bridge.reload(scheduled(file_url, f'{api.url}/new'))
    api.requests.first(lambda request: request.path == '/new')

    admin.post('/routes/tick/pause')
    admin.wait_for('/routes/tick', lambda response: response.json()['schedule']['overdue_seconds'] > 0)
    bridge.reload(scheduled(file_url, api.url, paused=True))
    poll(lambda: len(bridge.lines('BRIDGE-ROUTE-ENDED')) == 2, 'the end of the second route')
    assert not admin.route('tick')['schedule']['active']

    before = len(api.requests)
    bridge.reload(scheduled(file_url, api.url))
    api.requests.wait_for(before + 4)
    assert bridge.drain() == 0
    assert_each_slot_once(api.requests.items())


@pytest.mark.long
def test_a_failing_slot_becomes_a_dead_letter_that_replay_sends_with_its_key(bus, api, start_bridge):
    api.respond = lambda request: 500 if request.key == api.requests.get(0).key else 200
    bridge = start_bridge(scheduled(bus.url(), api.url, max_attempts=3, backoff={'base': '20ms'})).ready()
    later = api.answered.first(lambda request: request.status == 200)
    first = api.requests.get(0)
    assert [request.key for request in api.requests.items()[:4]] == [first.key] * 3 + [later.key]
    assert first.key == f'tick@{json.loads(first.body)["slot"]}'
    assert json.loads(first.body).keys() == json.loads(code_block('json')).keys()

    assert first.key in run_program('bridge', 'dead-letters', 'list', bridge.config_path, '--json').stdout
    assert 'a dead letter' in run_program('bridge', 'where', bridge.config_path, first.key).stdout
    api.respond = lambda request: 200
    assert run_program('bridge', 'replay', bridge.config_path).returncode == 0
    assert api.answered.first(lambda request: (request.key, request.status) == (first.key, 200)).body == first.body
    assert api.in_flight_max == 1


@pytest.mark.long
def test_a_failed_job_is_repeated_only_after_a_long_wait_and_later_slots_follow(file_url, api, start_bridge):
    times = []
    api.respond = lambda request: times.append(time.monotonic()) or (500 if len(times) == 1 else 200)
    start_bridge(scheduled(file_url, api.url))
    api.requests.wait_for(3)
    first, second, third = api.requests.items()[:3]
    assert first.key == second.key != third.key and times[1] - times[0] > 4.9


@pytest.mark.parametrize('status, settings, runs', [(504, {}, 1), (503, {}, 2), (504, {'status': {504: 'retry'}}, 2)])
def test_a_proxys_timeout_does_not_repeat_the_job_by_default(tmp_path, api, start_bridge, status, settings, runs):
    file_bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: status if len(api.requests) == 1 else 200
    bridge = start_bridge(scheduled(file_bus.url(), api.url, {'schedule': '0 0 29 2 *'}, **settings))
    bridge.wait_log('SCHEDULE-ACTIVE')
    rewind_schedule(file_bus, 'celadon.schedule.tick', time.time() - 4 * 366 * 86400)
    poll(lambda: len(api.answered) == 2 or file_bus.queue('celadon.dead.tick').ready, 'a retry or a dead letter')
    assert bridge.drain() == 0 and len(api.requests) == runs
    assert [letter.headers['x-celadon-reason'] for letter in file_bus.take('celadon.dead.tick')] == ['ambiguous'] * (runs == 1)


def test_a_get_has_no_body_and_can_name_its_slot_in_the_url(tmp_path, api, start_bridge):
    file_bus = FileBus(tmp_path / 'bus.db')
    to = {'url': f'{api.url}/cron?slot={{json:/slot}}', 'method': 'GET'}
    start_bridge(scheduled(file_bus.url(), None, {'schedule': '@annually', 'timezone': 'utc'}, to=to)).wait_log('SCHEDULE-ACTIVE')
    rewind_schedule(file_bus, 'celadon.schedule.tick', time.time() - 366 * 86400)
    request = api.requests.get(0)
    assert (request.method, request.body) == ('GET', b'') and re.fullmatch(r'/cron\?slot=\d+-01-01T00%3A00%3A00Z', request.path)
    assert request.key.startswith('tick@') and not request.headers.get('content-type')


def test_send_starts_a_run_between_two_slots(file_url, api, start_bridge):
    bridge = start_bridge(scheduled(file_url, api.url, {'schedule': '0 0 29 2 *'})).ready()
    assert run_program('bridge', 'send', bridge.config_path, '{"manual": true}').returncode == 0
    assert json.loads(api.requests.get(0).body) == {'manual': True}
    assert warnings_of(bridge) == []


def test_two_applications_with_one_name_are_reported_without_their_secrets(file_url, api, start_bridge):
    leap_day = {'schedule': '0 0 29 2 *'}
    first = start_bridge(scheduled(file_url, f'{api.url}/path-secret?token=query-secret', leap_day))
    first.wait_log('SCHEDULE-ACTIVE')
    start_bridge(scheduled(file_url, f'{api.url}/{{env:HOOK}}', leap_day), environment={'HOOK': 'second-secret'})
    line = first.wait_log('SCHEDULE-DIFFERS').text
    assert line.count(api.url) == 2 and 'secret' not in line


# --- The broker's side


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('declares', [False, True])
def test_the_printed_definitions_and_permissions_suffice(bus, api, start_bridge, declares):
    user, url = add_powerless_user(bus)
    config = scheduled(url, api.url, top={'declare': declares, 'admin': {'listen': f'127.0.0.1:{process.free_port()}'}})
    definitions = printed_definitions(config, '--user', user)
    import_definitions(bus, {**definitions, 'queues': [queue for queue in definitions['queues'] if queue['name'] != CLOCK]})
    bridge = start_bridge(config)
    if not declares:
        assert CLOCK in bridge.wait_log('BRIDGE-ROUTE-WAITS').text
        assert CLOCK in Report('bridge', 'check', '--online', bridge.config_path).wrong
        import_definitions(bus, definitions)
    api.requests.wait_for(1)
    assert not declares or warnings_of(bridge) == []
    assert 'celadon.schedule' not in Report('bridge', 'doctor', bridge.config_path).problems


def test_a_queue_with_other_settings_is_reported_and_left_alone(bus, api, start_bridge):
    with bus.channel() as channel:
        channel.queue_declare(CLOCK, durable=True, auto_delete=False)
    bus.publish(b'{}', exchange='', key=CLOCK)
    bridge = start_bridge(scheduled(bus.url(), api.url))
    assert bridge.wait_exit() != 0
    assert any(CLOCK in line.raw for line in warnings_of(bridge))
    assert f'"{CLOCK}" exists with other settings' in Report('bridge', 'check', '--online', bridge.config_path).wrong
    assert len(bus.take(CLOCK, 1)) == 1


@pytest.mark.long
def test_doctor_finds_a_policy_that_would_drop_the_state(bus, api):
    path = check_config(bridge_config(bus.url(), {'name': 'tick', 'from': {'schedule': '@daily'}, 'to': {'url': api.url}}))[2]
    management = bus.broker.start_management().replace('//', f'//{USER}:{PASSWORD}@')
    assert 'celadon.schedule' not in Report('bridge', 'doctor', path, '--management', management).problems
    bus.set_policy('ttl', 'clock$', {'message-ttl': 60000})
    assert "the schedule's state expires" in Report('bridge', 'doctor', path, '--management', management).risk


# --- Observation


def test_explain_prints_five_slots_and_the_first_request():
    status, output, path = check_config(scheduled('rabbit://', 'http://127.0.0.1:9/', {'schedule': '0 8 * * mon', 'timezone': 'Asia/Tokyo'}))
    assert status == 0 and 'risk' not in output
    explained = json.loads(run_program('bridge', 'explain', path, '--json').stdout)
    slots = [datetime.datetime.fromisoformat(slot) for slot in explained['slots']]
    assert [slot - slots[0] for slot in slots] == [datetime.timedelta(weeks=weeks) for weeks in range(5)]
    assert f'{slots[0]:%w %H:%M %z}' == '1 08:00 +0900'
    text = run_program('bridge', 'explain', path, '--status', '422').stdout
    assert all(slot in text for slot in explained['slots']) and 'celadon.dead.tick' in text
    assert f'tick@{slots[0].astimezone(datetime.timezone.utc):%Y-%m-%dT%H:%M:%SZ}' in text


@pytest.mark.parametrize('settings, has_rule', [({}, True), ({'max_attempts': 9}, False)])
def test_explain_shows_the_rule_for_a_failing_slot(settings, has_rule):
    path = check_config(scheduled('rabbit://', 'http://127.0.0.1:9/', **settings))[2]
    text = run_program('bridge', 'explain', path).stdout
    assert ('at most 4 runs' in text) == ('5s, 1m, 10m' in text) == has_rule
    assert f'attempt {4 if has_rule else 9}: a dead letter' in run_program('bridge', 'explain', path, '--status', '500').stdout


def test_explain_needs_a_message_for_a_route_without_a_schedule():
    done = run_program('bridge', 'explain', check_config(scheduled('rabbit://', 'http://127.0.0.1:9/', {'queue': 'orders'}))[2])
    assert done.returncode == 64 and 'MESSAGE.json' in done.stderr


def test_only_one_replica_reports_that_it_is_active(file_url, api, start_bridge):
    config = scheduled(file_url, api.url, {'schedule': '0 0 29 2 *', 'timezone': 'Etc/GMT-1'})
    leader = start_bridge(config).ready()
    leader.wait_log('SCHEDULE-ACTIVE')
    for is_active, bridge in (True, leader), (False, start_bridge(config).ready()):
        admin = Admin(bridge)
        schedule = admin.route('tick')['schedule']
        assert '-02-28T23:00:00' in schedule.pop('next_slot')
        assert schedule.pop('next_slot_local').endswith('-02-29T00:00:00+01:00')
        assert schedule == {'expression': '0 0 29 2 *', 'timezone': 'Etc/GMT-1', 'active': is_active, 'standby': not is_active, 'overdue_seconds': 0,
                            'skipped_slots': 0}
        assert value(admin.metrics(), 'schedule_active', route='tick') == is_active
        top = run_program('top', '--once', '--admin', admin.address.removeprefix('http://')).stdout
        assert re.search(r'tick +0 0 29 2 \* Etc/GMT-1 +' + (r'yes +\d+-02-29T00:00:00\+01:00' if is_active else r'no +\? +\? +\?\n'), top)
        assert 'may be a standby' not in top and re.search(rf'^tick +{"runs" if is_active else "standby"} ', top, re.MULTILINE)


def last_run_of(bridge):
    return Admin(bridge).route('tick')['schedule'].get('last_run', {})


@pytest.mark.long
@pytest.mark.sanitized
def test_the_last_run_reaches_the_replica_that_holds_the_state_and_a_replay_corrects_it(tmp_path, api, start_bridge):
    """The first bridge stops during the run, so the second bridge has the state when the run ends."""
    file_bus, gate = FileBus(tmp_path / 'bus.db'), api.hold()
    config = scheduled(file_bus.url(), api.url, {'schedule': '@yearly'})
    first = start_bridge(config)
    first.wait_log('SCHEDULE-ACTIVE')
    second = start_bridge(config).ready()
    rewind_schedule(file_bus, 'celadon.schedule.tick', time.time() - 366 * 86400)
    slot = json.loads(api.requests.get(0).body)['slot']
    first.terminate()
    second.wait_log('SCHEDULE-ACTIVE')
    gate.answer(422)
    assert first.wait_exit() == 0
    poll(lambda: last_run_of(second).items() >= {'slot': slot, 'outcome': 'dead'}.items(), 'the dead letter')
    assert Admin(second).route('tick')['failing']

    second.kill()
    third = start_bridge(config).ready()
    poll(lambda: last_run_of(third).get('error', '').startswith('HTTP 422'), 'the outcome after a kill')
    api.respond = lambda request: 200
    assert run_program('bridge', 'replay', third.config_path).returncode == 0
    poll(lambda: last_run_of(third)['outcome'] == 'ok', 'the replay')
    assert not Admin(third).route('tick')['failing'] and len(api.requests) == 2


@pytest.mark.long
def test_a_blocked_report_of_a_run_does_not_delay_the_slots_acknowledgement(broker, bus, api, start_bridge):
    gate = api.hold()
    bridge = start_bridge(scheduled(bus.url(), api.url, {'schedule': '@yearly'})).ready()
    rewind_schedule(bus, 'celadon.schedule.tick', time.time() - 366 * 86400)
    api.requests.wait_for(1)
    poll(lambda: bus.queue('celadon.schedule.tick').unacked == 1, 'the unacknowledged slot')
    with broker.memory_alarm():
        gate.answer(200)
        poll(lambda: bus.queue('celadon.schedule.tick').unacked == 0, 'the acknowledgement')
        assert last_run_of(bridge) == {}
    poll(lambda: last_run_of(bridge).get('outcome') == 'ok', 'the report')


@pytest.mark.long
@pytest.mark.parametrize('end, repeats_max', [('kill', 4), ('drain', 0)])
def test_the_last_release_shares_a_schedule_without_a_missed_slot(bus, api, start_bridge, end, repeats_max):
    """The last release inherits a report and a state with `last_run`. A kill may repeat one run."""
    config = scheduled(bus.url(), api.url)
    bridges = [start_bridge(config).ready()]
    for executable in released_program(), None, released_program(), None:
        bridges.append(start_bridge(config, executable=executable).ready())
        api.answered.wait_for(len(api.answered) + 1)
        getattr(bridges[-2], end)()
        bridges[-1].wait_log('SCHEDULE-ACTIVE')
    slot = json.loads(api.requests.get(len(api.requests)).body)['slot']
    poll(lambda: last_run_of(bridges[-1]).get('slot', '') >= slot, 'a last run')
    assert bridges[-1].drain() == 0
    bodies = [json.loads(request.body) for request in api.requests.items()]
    slots = {slot for body in bodies for slot in range(seconds(body['first_slot']), seconds(body['slot']) + 1)}
    assert slots == set(range(min(slots), max(slots) + 1)) and len(bodies) - len({body['slot'] for body in bodies}) <= repeats_max
    assert {line.id for bridge in bridges for line in bridge.log.items()}.isdisjoint({'SCHEDULE-LOST', 'SCHEDULE-DROPPED', 'SCHEDULE-DIFFERS'})


@pytest.mark.long
def test_overdue_and_skipped_slots_are_reported(file_url, api, start_bridge):
    """The clock jumps by an hour while a request hangs."""
    gate, clock = api.hold(), WallClock()
    bridge = start_bridge(scheduled(file_url, api.url), environment=clock.environment).ready()
    admin = Admin(bridge)
    admin.wait_for('/routes/tick', lambda response: response.json()['schedule']['overdue_seconds'] > 0)
    clock.jump(3600)
    admin.wait_for_note('the schedule of route tick is overdue')
    assert value(admin.metrics(), 'schedule_overdue_seconds', route='tick') >= 3600

    api.respond = lambda request: 200
    gate.answer(200)
    admin.wait_for_note('is overdue', present=False)
    skipped = int(re.search(r'skipped=(\d+)', bridge.wait_log('SCHEDULE-SKIPPED').text)[1])
    assert 3500 < skipped <= value(admin.metrics(), 'schedule_skipped_slots_total', route='tick')
