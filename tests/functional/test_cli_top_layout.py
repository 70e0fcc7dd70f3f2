# SPDX-License-Identifier: Apache-2.0
"""How celadon top shows a given /status: narrow terminals, old and unknown counts, and the command for dead letters."""

import json
import re
import shlex
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from parts import bridge_config, program, route, run_program
from parts.terminal import Terminal

COMMAND = 'celadon bridge dead-letters summary CONFIG --route CONFIG'
DEAD_LETTERS = {'complete': True, 'messages': 9, 'queues_count': 1, 'queues': [{'name': 'dead', 'messages': 9, 'command': COMMAND}]}


def row(name, **members):
    return {'name': name, 'state': 'runs', 'source_queues': ['orders'], **members}


@pytest.fixture
def status():
    return {'version': '1.2.3', 'ready': True, 'started_at': '2027-01-04T21:17:09.000Z', 'routes': [row('shop', waiting=300)]}


@pytest.fixture
def address(status):
    """Of an admin API that responds with `status`."""
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(status).encode()
            self.wfile.write(b'HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s' % (len(body), body))

    with HTTPServer(('127.0.0.1', 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f'127.0.0.1:{server.server_port}'
        server.shutdown()


def top(address):
    return run_program('top', '--admin', address).stdout


def test_a_small_terminal_with_many_notes_shows_waiting(status, address):
    status.update(notes=['a route is paused'] * 9, routes=[row(f'customer-{number}', waiting=300) for number in range(14)])
    with Terminal([program(), 'top', '--admin', address], columns=80, lines=24) as terminal:
        terminal.wait_for(r'HELD FOR +WAITING\ncustomer-0 +runs .* 300$')


def test_long_notes_leave_room_for_routes_except_in_a_snapshot(status, address):
    status.update(notes=[f'key {number} is blocked: ' + 'word ' * 55 for number in range(8)], dead_letters=DEAD_LETTERS,
                  routes=[row(f'customer-{number}', waiting=300) for number in range(14)])
    with Terminal([program(), 'top', '--admin', address], columns=80, lines=24) as terminal:
        terminal.wait_for(r'^note: key 1 (.*\n)+\(6 more notes; .*\n(.*\n)+customer-5 ')
    with Terminal([program(), 'top', '--admin', address], columns=80, lines=60) as terminal:
        terminal.wait_for(r'^note: key 7 (.*\n)+customer-13 ')
    assert top(address).count('note: ') == 8


def test_a_note_on_a_route_that_is_not_listed_has_the_path_in_its_command(status, address, tmp_path):
    command = 'celadon bridge skip CONFIG --route pay pay-1'
    status.update(notes=[f'blocked: {command}', 'last error: celadon bridge skip CONFIG --route pay forged'], note_commands=[command])
    path = tmp_path / 'bridge.yaml'
    path.write_text(bridge_config('rabbit://guest:guest@127.0.0.1:1/', route('http://127.0.0.1:1/'), admin={'listen': address}))
    assert re.findall(r'bridge skip (\S+)', run_program('top', path).stdout) == [str(path), 'CONFIG']


@pytest.mark.parametrize('name_length, flags, heads', [
    (10, [], 'FAILED/s P99 IN FLIGHT HELD HELD FOR WAITING SOURCE'),
    (11, [], 'FAILED/s P99 IN FLIGHT HELD HELD FOR WAITING'),
    (25, [], 'FAILED/s IN FLIGHT HELD HELD FOR WAITING'),
    (25, ['--once'], 'STATE P99 IN FLIGHT HELD HELD FOR WAITING')])
def test_a_long_name_displaces_source_and_then_p99(status, address, name_length, flags, heads):
    status['routes'].insert(0, row('n' * name_length, waiting=0))
    with Terminal([program(), 'top', '--admin', address, *flags], columns=100) as terminal:
        terminal.wait_for(heads.replace(' ', ' +') + '\nn')


def test_an_old_count_has_its_age_above_the_routes(status, address):
    status['queues_age_seconds'] = 9
    assert ' old' not in top(address)
    status['queues_age_seconds'] = 10
    assert re.search(r'^WAITING and queue counts are 10s old: .*\n\nROUTE', top(address), re.MULTILINE)


def test_a_shortened_list_of_queues_has_a_notice(status, address):
    status.update(queues=[{'name': 'orders', 'use': 'source'}], queues_count=1)
    assert 'only the longest' not in top(address)
    status['queues_count'] = 2
    assert 'This list has only the longest of 2 queues' in top(address)


def test_an_unknown_count_is_explained(status, address):
    assert '?' not in top(address) and 'dead letters' not in top(address)
    status.update(routes=[row('shop')], dead_letters={'complete': False, 'queues_count': 0, 'queues': []})
    assert '\n?: a queue is missing' in top(address) and 'The number of dead letters is unknown' in top(address)
    status['dead_letters'] = {**DEAD_LETTERS, 'complete': False}
    assert '\nat least 9 dead letters in dead;' in top(address)


def test_the_command_for_dead_letters_has_the_path_or_explains_its_placeholder(status, address, tmp_path):
    status['dead_letters'] = DEAD_LETTERS
    assert f'\n9 dead letters in dead; for the causes: {COMMAND} (CONFIG is your YAML file)\n' in top(address)
    path = tmp_path / "the shop's $bridge.yaml"
    path.write_text(bridge_config('rabbit://guest:guest@127.0.0.1:1/', route('http://127.0.0.1:1/'), admin={'listen': address}))
    command = re.search('for the causes: (.*)', run_program('top', path).stdout)[1]
    assert shlex.split(command)[3:] == ['summary', str(path), '--route', 'CONFIG']
