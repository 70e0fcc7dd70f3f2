# SPDX-License-Identifier: Apache-2.0
"""celadon ping: do the servers of a topic answer?"""

import contextlib
import json
import re

import pytest

from parts import CServer, FileBus, PythonServer, poll, run_program
from parts.rpc import EXCHANGE

ALL, SOME_ABSENT, SILENT, UNKNOWN, OUTPUT = 0, 1, 2, 3, 74


def ping(bus, *arguments, topic='work', exchange=EXCHANGE):
    return run_program('ping', '--url', bus.url(), '--exchange', exchange, '--topic', topic, *arguments)


def states(done):
    return {server['server']: server['state'] for server in map(json.loads, done.stdout.splitlines())}


@pytest.mark.long
def test_ping_tells_servers_that_answer_from_those_that_do_not(tmp_path):
    bus = FileBus(tmp_path / 'bus.db')
    with contextlib.closing(CServer(bus, 'work', 's1')), contextlib.closing(CServer(bus, 'work', 's2')) as second:
        done = ping(bus)
        assert done.returncode == ALL and re.fullmatch(
            r'2 of 2 servers of topic "work" reply\nSERVER +MS  STATE\ns1 +[\d.]+  alive\ns2 +[\d.]+  alive\n', done.stdout)
        done = ping(bus, '--json', exchange='other')
        assert (done.returncode, states(done)) == (SILENT, {'s1': 'unbound', 's2': 'unbound'})
        second.suspend()
        done = ping(bus, '--json', '--timeout', '3')
        assert (done.returncode, states(done)) == (SILENT, {'s1': 'alive', 's2': 'silent'})
        second.resume()
        second.kill()
        done = ping(bus, '--quiet')
        assert done.returncode == SOME_ABSENT and done.stdout.splitlines()[2:] == ['s2       -  absent: its queue has no consumer; the server is not running']
        done = ping(bus, '--server', 's1', '--server', 's3', '--json')
        assert (done.returncode, states(done)) == (SOME_ABSENT, {'s1': 'alive', 's3': 'absent'})
        done = ping(bus, topic='wrok')
        assert (done.returncode, done.stdout) == (SILENT, 'no server of topic "wrok" was found: no queue name starts with "wrok."\n')
        poll(lambda: bus.queue('work.s2').ready == 0, 'the request that nobody took to expire')


def test_ping_writes_metrics(tmp_path):
    bus = FileBus(tmp_path / 'bus.db')
    metrics = tmp_path / 'ping.prom'
    labels = 'exchange="x",topic="work"'
    with contextlib.closing(CServer(bus, 'work', 's1')):
        assert ping(bus, '--metrics', metrics, '--server', 's1', '--server', 's2').returncode == SOME_ABSENT
        lines = metrics.read_text().splitlines()
        assert f'celadon_ping_asked{{{labels}}} 1' in lines
        assert [line for line in lines if line.startswith('celadon_ping_up')] == [f'celadon_ping_up{{{labels},server="s1"}} 1',
                                                                                 f'celadon_ping_up{{{labels},server="s2"}} 0']
        assert len([line for line in lines if line.startswith('celadon_ping_seconds')]) == 1
        assert ping(bus, '--metrics', '-').stdout.startswith('# HELP celadon_ping_asked ')
    assert ping(bus, '--metrics', '/nowhere/ping.prom').returncode == OUTPUT
    assert [file.name for file in tmp_path.glob('ping.*')] == ['ping.prom']


@pytest.mark.long
def test_ping_finds_all_servers_of_a_broker_and_leaves_nothing(broker, bus):
    """Also those of oslo.messaging, which do not have the method. Where nobody can be asked, that is told, and not called silence."""
    management = ['--management', broker.start_management()]
    with contextlib.closing(PythonServer(bus, 'work', 'python')), contextlib.closing(CServer(bus, 'work', 'c.example.org')):
        poll(lambda: all(queue.consumers for queue in bus.queues().values()), 'their consumers')
        before = bus.queues()
        done = ping(bus, '--json', *management)
        assert (done.returncode, states(done)) == (ALL, {'python': 'alive', 'c.example.org': 'alive'})
        poll(lambda: bus.queues() == before, 'the end of what it has declared')
    done = run_program('ping', '--topic', 'work', '--url', 'rabbit://127.0.0.1:1/', '--timeout', '0.3', *management, '--metrics', '-')
    assert done.returncode == UNKNOWN and 'celadon_ping_asked{exchange="openstack",topic="work"} 0' in done.stdout
