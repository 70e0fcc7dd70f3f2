# SPDX-License-Identifier: Apache-2.0
"""The configuration is checked before anything is touched: `file:line:column: what is wrong, what would be right`."""

import json
import re
import subprocess

import pytest

from oracle import notification
from parts import PATIENCE_S, check_config, program, run_program
from parts.terminal import Terminal

EX_USAGE, EX_CONFIG = 64, 78

GOOD = """\
transport: rabbit://guest:very-secret@127.0.0.1:5672/
drain: 30s
routes:
  - name: instances
    from:
      notifications: {exchange: nova, topics: [notifications], priorities: [info, error], pool: celadon}
    match: {event_type: "compute.instance.*"}
    to: {url: "http://127.0.0.1:8080/events", timeout: 30s}
    concurrency: 16
    max_attempts: 12
    backoff: {base: 1s, cap: 60s}
    max_message: 16MiB
    dead_letter: {queue: celadon.dead.instances}
"""


@pytest.mark.sanitized
def test_check_prints_nothing_about_a_good_file():
    status, printed, _ = check_config(GOOD)
    assert (status, printed) == (0, '')


# old text, new text, line and column of the error (None: not to be told in advance), what it must mention
BAD = {
    'an-unknown-key': ('    concurrency: 16', '    concurency: 16', (9, 5), ['concurency', 'concurrency']),
    'an-unknown-key-at-the-top': ('drain:', 'dran:', (2, 1), ['dran', 'drain']),
    'an-unknown-key-inside': ('pool: celadon', 'pol: celadon', (6, 91), ['pol']),
    'a-duration-without-a-unit': ('drain: 30s', 'drain: 30', (2, 8), ['30']),
    'a-number-that-is-none': ('concurrency: 16', 'concurrency: many', (9, 18), ['many']),
    'a-number-that-is-too-small': ('max_attempts: 12', 'max_attempts: 0', (10, 19), ['0']),
    'an-unknown-size': ('16MiB', '16XB', (12, 18), ['16XB']),
    'an-unknown-priority': ('[info, error]', '[info, eror]', (6, 83), ['eror']),
    'a-url-that-is-none': ('"http://127.0.0.1:8080/events"', 'nowhere', (8, 15), ['url']),
    'a-text-where-a-map-belongs': ('{base: 1s, cap: 60s}', '1s', (11, 14), ['backoff']),
    'a-transport-that-is-no-url': ('rabbit://guest:very-secret@127.0.0.1:5672/', 'rabbit', (1, 12), ['transport']),
    'a-transport-of-another-kind': ('rabbit://', 'rabit://', (1, 12), ['rabit', 'rabbit://']),
    'a-transport-with-a-bad-port': (':5672/', ':notaport/', (1, 12), ['port']),
    'a-transport-with-an-unknown-option': (':5672/', ':5672/?ssll=true', (1, 12), ['ssll', 'ssl']),
    'a-ca-file-that-is-missing': ('timeout: 30s', 'ca_file: /no/such.pem', (8, 56), ['/no/such.pem']),
    'a-header-of-http-itself': ('timeout: 30s', 'headers: {Expect: 100-continue}', (8, 57), ['Expect']),
    'a-missing-key': ('  - name: instances\n    from:', '  - from:', (4, 5), ['name']),
    'no-routes': (GOOD[GOOD.index('routes:'):], 'routes: []\n', (3, 9), ['route']),
    'broken-yaml': ('[info, error]', '[info, error', None, []),
    'a-tab': ('    concurrency', '\tconcurrency', None, []),
    'nothing-at-all': (GOOD, '', None, []),
}


@pytest.mark.sanitized
@pytest.mark.parametrize('case', BAD)
def test_check_says_where_an_error_is_what_is_wrong_and_what_would_be_right(case):
    old, new, place, words = BAD[case]
    assert GOOD.count(old) == 1
    status, printed, path = check_config(GOOD.replace(old, new))

    assert status == EX_CONFIG
    line, = printed.splitlines()
    found = re.fullmatch(re.escape(path) + r':(\d+):(\d+): (\S.*[,;] \S.*|.* must .*|missing required key .*)', line)
    assert found, line
    if place:
        assert (int(found[1]), int(found[2])) == place, line
    for word in words:
        assert word in found[3]
    assert 'very-secret' not in printed


@pytest.mark.sanitized
def test_check_reports_all_errors_at_once_in_the_order_of_the_file():
    status, printed, path = check_config(
        GOOD.replace('drain: 30s', 'drain: soon').replace('16MiB', 'much').replace('max_attempts', 'attempts'))
    assert status == EX_CONFIG
    assert [line.removeprefix(path + ':').split(':')[0] for line in printed.splitlines()] == ['2', '10', '12']


@pytest.mark.sanitized
def test_a_bad_file_stops_the_bridge_before_it_connects(bus, api, start_bridge):
    bridge = start_bridge(GOOD.replace('rabbit://guest:very-secret@127.0.0.1:5672/', bus.url())
                          .replace('concurrency: 16', 'concurency: 16'))
    assert bridge.wait_exit() == EX_CONFIG
    about_it = [line.raw for line in bridge.log.items() if 'concurency' in line.raw]
    assert len(about_it) == 1 and f'{bridge.config_path}:9:5: ' in about_it[0]
    assert bus.queues() == {}


def test_a_file_that_is_missing_is_one_line():
    done = run_program('bridge', '--check', '/nonexistent/bridge.yaml')
    assert done.returncode == EX_CONFIG
    line, = (done.stdout + done.stderr).splitlines()
    assert '/nonexistent/bridge.yaml' in line


def test_a_configuration_may_come_by_standard_input():
    for text, status, told in (GOOD, 0, ''), (GOOD.replace('drain', 'drian'), EX_CONFIG, '-:2:1: unknown key "drian"'):
        done = subprocess.run([program(), 'bridge', 'check', '-'], input=text, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        assert done.returncode == status and done.stderr.startswith(told), done


@pytest.mark.parametrize('arguments', [['bridge'], ['bridge', '--check'], ['bridge', '--chek', 'x.yaml'],
                                       ['bridge', 'one.yaml', 'two.yaml'], []])
def test_wrong_usage_is_told(arguments):
    done = run_program(*arguments)
    assert done.returncode == EX_USAGE
    assert 'bridge' in done.stderr


@pytest.mark.parametrize('arguments, words', [
    ('bench rpc --concurrency many', ['--concurrency', '"many"', 'a whole number from 1 to 10000']),
    ('listen --topik x', ['"--topik"', 'did you mean "--topic"']),
    ('listen --url', ['--url needs a value: URL']),
    ('call --fanout', ['unknown flag "--fanout"']),
    ('bridge --wach x.yaml', ['"--wach"', 'did you mean "--watch"']),
    ('bridge replay --rate 0/s x.yaml', ['--rate', '1/s to 10000/s']),
    ('bridge chek x.yaml', ['"chek"', 'did you mean "check"']),
    ('brigde', ['"brigde"', 'did you mean "bridge"']),
])
def test_a_slip_is_told_in_one_line_that_says_what_would_be_right(arguments, words):
    done = run_program(*arguments.split())
    assert done.returncode == EX_USAGE
    line, = done.stderr.splitlines()
    assert [word for word in words if word not in line] == []


def test_the_verb_check_does_what_the_flag_does():
    path = check_config(GOOD)[2]
    assert (run_program('bridge', 'check', path).returncode, run_program('bridge', '--check', path).returncode) == (0, 0)
    assert run_program('bridge', 'check', '/nonexistent/bridge.yaml').returncode == EX_CONFIG


def test_programs_get_what_is_wrong_as_json():
    path = check_config(GOOD.replace('routes:', 'rutes:'))[2]
    for verb in ['bridge', 'check'], ['bridge', 'doctor'], ['doctor']:
        done = run_program(*verb, path, '--json')
        findings = [json.loads(line) for line in done.stdout.splitlines()]
        assert (done.returncode, done.stderr) == (EX_CONFIG, '') and findings[0]['gravity'] == 'wrong', done
        assert 'did you mean "routes"' in findings[0]['text']


def test_explain_says_what_would_be_sent_and_what_would_follow(tmp_path):
    """Nobody has to guess which statuses are tried again."""
    path, message = check_config(GOOD)[2], tmp_path / 'event.json'
    message.write_bytes(notification())
    done = run_program('bridge', 'explain', path, message, '--status', '503')
    assert done.returncode == 0 and 'very-secret' not in done.stdout
    assert 'POST http://127.0.0.1:8080/events' in done.stdout and 'Idempotency-Key: id-1' in done.stdout
    assert notification().decode() in done.stdout
    assert 'HTTP 503: throttle' in done.stdout and 'attempt 1: retry after 500ms to 1s' in done.stdout
    told = json.loads(run_program('bridge', 'explain', path, message, '--json').stdout)
    assert (told['route'], told['sent'], told['request']['method']) == ('instances', True, 'POST')
    assert told['request']['headers']['Idempotency-Key'] == 'id-1' and 'very-secret' not in str(told)

    message.write_bytes(notification(event_type='volume.create.end'))
    done = run_program('bridge', 'explain', path, message)
    assert done.returncode == 1 and 'event_type is "volume.create.end", the route matches compute.instance.*' in done.stdout
    done = run_program('bridge', 'explain', path, message, '--route', 'instance')
    assert done.returncode == EX_USAGE and 'did you mean "instances"' in done.stderr


@pytest.mark.parametrize('command, confirms', [('check', True), ('check --quiet', False), ('check --json', False), ('--check', True)])
def test_a_valid_configuration_is_confirmed_only_on_a_terminal(tmp_path, command, confirms):
    path = tmp_path / 'bridge.yaml'
    path.write_text('transport: rabbit://localhost/\nroutes: [{name: a, from: {queue: a}, to: {url: "http://localhost/"}}]')
    with Terminal([program(), 'bridge', *command.split(), path], columns=300) as terminal:
        assert terminal.wait_exit() == 0
        assert terminal.text() == (f'fine    {path} is valid, with 1 route' if confirms else '')
    assert run_program('bridge', *command.split(), path).stdout == ''
