# SPDX-License-Identifier: Apache-2.0
"""The bus in a file: bus:///path/to/file.db."""

import collections
import contextlib
import json
import os
import pathlib
import signal
import sqlite3
import subprocess
import time

import pytest

from parts import PATIENCE_S, Feed, FileBus, bridge_config, process, program, route, run_program
from test_rpc_programs import echo_server, run_verb

KILLS = int(os.environ.get('CELADON_KILLS') or 12)
CRASH_PROBE = pathlib.Path(program()).parent / 'tests' / 'crash_probe'


@pytest.fixture
def file_bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


def test_two_processes_call_each_other(file_bus):
    with echo_server(file_bus):
        for number in range(3):
            done = run_verb('call', file_bus, 'echo', json.dumps({'msg': number}))
            assert (done.returncode, done.stdout) == (0, f'{number}\n'), done.stderr
    done = run_verb('call', file_bus, '--timeout', '1', 'echo')
    assert done.returncode == 2


class Victims:
    """Publishers and consumers of one bus, and a log of what each of them did and when it was killed."""

    def __init__(self, bus, log):
        self.bus, self.log = bus, log
        self.running = {}

    def run(self, verb, **options):
        return process.spawn([str(CRASH_PROBE), verb, self.bus.url(), str(self.log)], **options)

    def start(self, verb):
        victim = self.run(verb)
        self.running[victim.pid] = (victim, verb)

    def kill(self, pid):
        victim, verb = self.running.pop(pid)
        with open(self.log, 'a', encoding='ascii') as log:
            log.write(f'kill {pid}\n')
        victim.send_signal(signal.SIGKILL)
        victim.wait()
        return verb


def check_log(lines):
    """Returns what was confirmed and never taken. Nobody may take what another has who lives."""
    holder, killed = {}, set()
    sent, taken = set(), collections.Counter()
    for line in lines:
        what, *rest = line.split()
        if what == 'sent':
            sent.add(rest[0])
        elif what == 'kill':
            killed.add(rest[0])
        elif what == 'take':
            pid, message = rest
            assert holder.get(message) in killed | {None}, f'{message} is with {holder[message]}, and {pid} gets it'
            holder[message] = pid
            taken[message] += 1
    assert sent
    return sent - set(taken)


@pytest.mark.long
def test_nothing_is_lost_when_anybody_is_killed_at_any_time(file_bus, tmp_path, rng):
    victims = Victims(file_bus, tmp_path / 'log')
    for verb in ('publish', 'publish', 'consume', 'consume'):
        victims.start(verb)
    for _ in range(KILLS):
        time.sleep(rng.uniform(0, 0.2))  # the instant is what is random here: nothing is waited for
        for pid in rng.sample(sorted(victims.running), rng.choice([1, 1, 2])):
            victims.start(victims.kill(pid))
    for pid in sorted(victims.running):
        victims.kill(pid)
    last = victims.run('drain')
    assert process.wait_end(last, 3 * PATIENCE_S)
    assert last.wait() == 0
    assert check_log(victims.log.read_text(encoding='ascii').splitlines()) == set()
    assert sorted(path.name for path in tmp_path.iterdir()) == ['bus.db', 'bus.db-lock', 'log']
    with contextlib.closing(sqlite3.connect(file_bus.path)) as bus:
        assert bus.execute('PRAGMA integrity_check').fetchall() == [('ok',)]
        assert bus.execute('SELECT count(*) FROM messages').fetchall() == [(0,)]
        assert bus.execute('SELECT count(*) FROM consumers').fetchall() == [(0,)]


@pytest.mark.long
def test_each_consumer_gets_messages_in_their_order_whichever_publishers_are_killed(file_bus, tmp_path, rng):
    victims = Victims(file_bus, tmp_path / 'log')
    for verb in ('consume', 'consume', 'consume', 'publish', 'publish'):
        victims.start(verb)
    for _ in range(KILLS):
        time.sleep(rng.uniform(0, 0.2))  # as above
        victims.start(victims.kill(rng.choice([pid for pid, (_, verb) in victims.running.items() if verb == 'publish'])))
    lines = victims.log.read_text(encoding='ascii').splitlines()  # before consumers are killed, for what they had goes back
    for pid in sorted(victims.running):
        victims.kill(pid)
    last = {}
    for line in lines:
        if line.startswith('take'):
            _, consumer, message = line.split()
            publisher, number = message.split('.')
            assert int(number) > last.get((consumer, publisher), -1), f'{message} comes late'
            last[consumer, publisher] = int(number)
    assert last


@pytest.mark.long
def test_what_expires_does_so_when_the_only_one_who_knew_was_killed(file_bus):
    taken = Feed('consumer')
    victims = Victims(file_bus, '/dev/stdout')
    consumer = victims.run('consume', stdout=subprocess.PIPE, text=True)
    process.follow(consumer.stdout, lambda line: taken.close() if line is None else line.startswith('take') and taken.append(line.split()[2]))
    publisher = victims.run('park')
    assert taken.get(0) == 'now'
    process.end(publisher)
    assert taken.get(1) == 'late'
    process.end(consumer)


def test_who_only_waits_on_a_bus_is_told_when_its_file_is_deleted(file_bus):
    said = Feed('server')
    server = process.spawn([str(CRASH_PROBE.parents[1] / 'examples' / 'echo-server'), '--url', file_bus.url()],
                           stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    reader = process.follow(server.stdout, lambda line: said.close() if line is None else said.append(line))
    assert said.get(0) == 'ready'
    file_bus.path.unlink()
    assert 'BUS-DELETED' in said.get(1)
    done = run_verb('call', file_bus, 'echo')
    assert done.returncode == 3 and 'deleted while in use' in done.stderr
    process.end(server)
    reader.join()


def test_a_bridge_parks_events_and_keeps_dead_letters(file_bus, api, start_bridge):
    """The ladder's queues and dead letters are what the bridge declares for RabbitMQ."""
    answers = {b'slow': [500, 500, 200], b'dead': [500, 500, 500]}
    api.respond = lambda request: answers[b'slow' if b'instance.slow' in request.body else b'dead'].pop(0)
    config = bridge_config(file_bus.url(), route(api.url, hold_max='0s', max_attempts=3, backoff={'base': '50ms', 'cap': '50ms'}),
                           park={'ladder': ['50ms', '10m']})
    bridge = start_bridge(config).ready()
    for event in ('slow', 'dead'):
        done = run_program('notify', '--url', file_bus.url(), '--exchange', 'nova', f'compute.instance.{event}')
        assert done.returncode == 0, done.stderr
    api.answered.wait_for(6)
    assert bridge.drain() == 0
    assert answers == {b'slow': [], b'dead': []}
    assert bridge.times_parked() >= 4
    with contextlib.closing(sqlite3.connect(file_bus.path)) as bus:
        left = bus.execute('SELECT name, body FROM messages JOIN queues ON queues.id = queue WHERE name LIKE "celadon%"').fetchall()
    assert [queue for queue, _ in left] == ['celadon.dead.instances']
    assert b'instance.dead' in left[0][1]


def test_the_doctor_names_queues_that_nobody_reads_and_what_to_do(file_bus):
    assert run_program('notify', '--url', file_bus.url(), 'x').returncode == 0
    done = run_program('doctor', '--url', file_bus.url(), '--quiet')
    assert 'queue "notifications.info": 1 messages, and no consumer: `celadon bus show`' in done.stdout
    assert 'policy' not in done.stdout and 'notifications.error' not in done.stdout


def test_who_looks_for_queues_of_rabbitmq_is_told_where():
    done = run_program('bus', 'ls', '--url', 'rabbit://127.0.0.1:1/')
    assert done.returncode == 64 and 'rabbitmqctl list_queues' in done.stderr and 'doctor' not in done.stderr


@pytest.mark.long
def test_the_hint_of_bus_ls_lists_the_queues_of_rabbitmq(broker):
    vhost = broker.vhost()
    with vhost.channel() as channel:
        channel.queue_declare('orders', durable=True, auto_delete=False)
    hint = run_program('bus', 'ls', '--url', vhost.url()).stderr.split('`')[1]
    assert 'orders\t0\t0' in broker.ctl(*hint.replace('VHOST', vhost.name).split()[1:])
    vhost.delete()
