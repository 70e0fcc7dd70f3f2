# SPDX-License-Identifier: Apache-2.0
"""A command that times out names its time limit, and the flag that changes the limit."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from parts import bridge_config, route, run_program

TIMED_OUT, NO_BROKER = 2, 3


@pytest.fixture
def silent_port():
    with socket.create_server(('127.0.0.1', 0)) as server:
        yield server.getsockname()[1]


def write_config(folder, url, **settings):
    (folder / 'bridge.yaml').write_text(bridge_config(url, route('http://127.0.0.1:1/'), **settings))
    return folder / 'bridge.yaml'


def list_senders(folder, url):
    (folder / 'message').write_text('{}')
    return [['call', '--url', url, '--topic', 'work', 'run'], ['cast', '--url', url, '--topic', 'work', 'run'],
            ['notify', '--url', url, 'order.paid'], ['bus', 'publish', '--url', url, 'work', folder / 'message'],
            ['bridge', 'send', write_config(folder, url)]]


def run_all(commands, *flags):
    with ThreadPoolExecutor(len(commands)) as threads:
        return list(threads.map(lambda command: run_program(*command, *flags), commands))


def test_a_silent_broker_ends_a_sender_at_its_timeout(tmp_path, silent_port):
    for done in run_all(list_senders(tmp_path, f'rabbit://127.0.0.1:{silent_port}/'), '--timeout', '0.3'):
        assert done.stderr.endswith('; the time limit is 300ms (--timeout)\n'), done


@pytest.mark.long
def test_a_missing_confirm_ends_a_sender_at_its_timeout(tmp_path, broker, bus):
    bus.bind_queue('work', 'openstack', ['work'])
    with broker.memory_alarm():
        results = run_all(list_senders(tmp_path, bus.url()), '--timeout', '2')
    for done in results:
        assert done.returncode in (TIMED_OUT, NO_BROKER) and done.stderr.endswith('; the time limit is 2s (--timeout)\n'), done


@pytest.mark.long
def test_a_command_without_the_flag_says_that_its_limit_is_fixed(tmp_path, silent_port):
    url = f'rabbit://127.0.0.1:{silent_port}/'
    config = write_config(tmp_path, url, admin={'listen': f'127.0.0.1:{silent_port}'})
    cases = [(['top', '--json', config], '5s'), (['bus', 'get', '--url', url, 'work'], '10s'), (['bridge', 'check', '--online', config], '10s')]
    for done, (_, limit) in zip(run_all([command for command, _ in cases]), cases):
        assert f'; the time limit is {limit} (fixed)' in ' '.join((done.stdout + done.stderr).split()), done
