# SPDX-License-Identifier: Apache-2.0
"""The embedded broker's files, when other code reads, inherits, deletes or shares them."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest

from parts import PATIENCE_S, Admin, FileBus, bridge_config, poll, process, program, route
from parts.python_service import PYTHON, PythonService, driver_environment, driver_libraries

ADMIN = {'listen': '127.0.0.1:0'}
PAGE = pathlib.Path(__file__).parents[2] / 'docs/reference/embedded-broker.md'


@pytest.fixture
def file_bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


def count_descriptors(pid, file):
    return sum(os.path.realpath(descriptor) == file for descriptor in pathlib.Path(f'/proc/{pid}/fd').iterdir())


@pytest.mark.parametrize('reader', ['second SQLite', 'sqlite3', 'copy'])
def test_a_program_that_reads_the_file_loses_no_confirmed_message(file_bus, tmp_path, reader):
    if reader == 'second SQLite':
        reader = shutil.copy(driver_libraries()['libsqlite3.so.0'], tmp_path / 'second.so')
    with contextlib.closing(PythonService('bus_reader.py', file_bus.path, reader, program())) as publisher:
        confirmed = [int(line) for line in publisher.said.wait_for(20)]
    assert [json.loads(message.body)['number'] for message in file_bus.take('orders')] == confirmed


def test_an_orphaned_child_keeps_no_message_and_no_lock_of_its_killed_parent(file_bus):
    with contextlib.closing(PythonService('bus_pool_worker.py', file_bus.url())) as worker:
        assert worker.said.get(0) == 'ready'
        file_bus.publish(b'"fill"', exchange=None, key='jobs')
        poll(lambda: count_descriptors(worker.pid, f'{file_bus.path}-lock') == 2, "the checkpoint's descriptor")
        poll(lambda: file_bus.queue('jobs')[:2] == (0, 0), 'an empty queue')
        file_bus.publish(b'"hang"', exchange=None, key='jobs')
        orphan = int(worker.said.get(1))
        os.kill(worker.pid, signal.SIGKILL)
        os.waitid(os.P_PID, worker.pid, os.WEXITED | os.WNOWAIT)
        assert (file_bus.queue('jobs').ready, file_bus.queue('jobs').consumers) == (1, 0)
        assert count_descriptors(orphan, f'{file_bus.path}-lock') == 0
        assert not os.path.exists(f'{file_bus.path}-wal')  # the last process has left


@pytest.mark.parametrize('ending', ['-wal', ''], ids=['wal', 'database'])
def test_a_bridge_with_a_deleted_file_is_not_ready(file_bus, ask, ending):
    bridge, client = ask(file_bus.url(), admin=ADMIN)
    admin = Admin(bridge)
    status, accepted, _ = client.send('/orders')
    assert (status, admin.ask('/readyz').status) == (202, 200)
    os.unlink(f'{file_bus.path}{ending}')
    assert client.send('/orders')[0] == 503
    bridge.wait_log('BUS-DELETED')
    assert admin.ask('/readyz').json()['reasons'] == ['inbound routes cannot publish: the bus:// file or its -wal file was deleted; restart the bridge']
    assert client.send('/orders')[0] == 503
    assert bridge.drain() == 0
    if ending:
        assert [message.properties['message_id'] for message in file_bus.take('orders')] == [accepted['id']]


def test_a_kill_after_the_report_of_a_deleted_wal_file_keeps_the_confirmed_messages(file_bus, ask):
    bridge, client = ask(file_bus.url())
    confirmed = [client.send('/orders')[1]['id'] for _ in range(20)]
    os.unlink(f'{file_bus.path}-wal')
    assert client.send('/orders')[0] == 503
    bridge.wait_log('BUS-DELETED')
    bridge.kill()
    assert [message.properties['message_id'] for message in file_bus.take('orders')] == confirmed


def test_a_bridge_that_only_consumes_from_a_deleted_file_is_not_ready(file_bus, api, start_bridge):
    bridge = start_bridge(bridge_config(file_bus.url(), route(api.url), admin=ADMIN)).ready()
    admin = Admin(bridge)
    admin.wait_for('/readyz', lambda response: response.status == 200)
    file_bus.path.unlink()
    response = admin.wait_for('/readyz', lambda response: response.status == 503)
    assert response.json()['reasons'] == ['the bus:// file or its -wal file was deleted; restart the bridge']
    assert bridge.drain() == 0


def test_a_missing_exchange_leaves_a_bridge_ready(file_bus, ask):
    bridge, client = ask(file_bus.url(), {'name': 'shop', 'from': {'http': {'path': '/shop'}}, 'to': {'exchange': 'missing', 'routing_key': 'a'}},
                         admin=ADMIN)
    assert client.code('/shop') == (503, 'unusable')
    assert Admin(bridge).ask('/readyz').status == 200
    assert bridge.drain() == 0


def test_delete_asks_for_a_restart_only_if_the_queue_had_consumers(file_bus):
    with contextlib.closing(PythonService('bus_pool_worker.py', file_bus.url())) as worker:
        assert worker.said.get(0) == 'ready'
        file_bus.publish(b'x', exchange=None, key='unused')
        without, consumed = file_bus.run('delete', 'unused'), file_bus.run('delete', 'jobs')
    assert (without.returncode, without.stderr) == (0, '')
    assert (consumed.returncode, json.loads(consumed.stdout)) == (0, {'deleted': 'jobs'})
    assert 'restart their programs' in consumed.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason='only root can act as two users')
def test_two_users_share_a_broker_after_the_manuals_commands():
    group, owner, other = 60000, 60001, 60002
    folder = pathlib.Path(process.make_folder())
    os.chown(folder, owner, owner)
    url = f'bus://{folder}/file.db'

    def as_user(user, *command):
        """The capability lets the user run the program from a checkout in root's home."""
        return ['setpriv', f'--reuid={user}', f'--regid={user}', f'--groups={group}', '--inh-caps=+dac_read_search', '--ambient-caps=+dac_read_search',
                *command]

    def publish(user):
        return subprocess.run(as_user(user, program(), 'bus', 'publish', '--url', url, 'work', '-'), input=str(user), text=True, timeout=PATIENCE_S,
                              check=False).returncode

    assert publish(owner) == 0 and publish(other) != 0
    assert len(FileBus(folder / 'file.db').take('work')) == 1
    commands, = re.findall(r'^```sh\n(chgrp.*?)^```$', PAGE.read_text(), re.MULTILINE | re.DOTALL)
    subprocess.run(as_user(owner, 'sh', '-ec', commands.replace('GROUP', str(group))), cwd=folder, check=True)
    for consumer, publisher in (owner, other), (other, owner):  # the consumer creates -wal and -shm
        getter = process.spawn(as_user(consumer, program(), 'bus', 'get', '--url', url, '--timeout', f'{PATIENCE_S}s', 'work'), stdout=subprocess.PIPE)
        poll(lambda: list(folder.glob('file.db-[0-9]*')), "the consumer's socket")
        assert publish(publisher) == 0
        assert int(getter.communicate(timeout=PATIENCE_S)[0]) == publisher
        process.end(getter)


def test_an_exit_right_after_the_deletion_of_the_wal_file_keeps_the_confirmed_messages(file_bus):
    file_bus.publish(b'0', exchange='', key='work')
    subprocess.run([*PYTHON, '-c', f'''if True:
        import os, time, celadon, celadon.aio
        from celadon._runtime import transports
        transports.SWEEP_S = 600
        for number in range(1, 50):
            celadon.publish({file_bus.url()!r}, 'work', number)
        os.unlink('{file_bus.path}-wal')
        try:
            celadon.publish({file_bus.url()!r}, 'work', 'refused')
        except celadon.aio.MessagingException:
            while not any(use.is_lost for use in transports.here()._uses.values()):
                time.sleep(0.01)'''], env=driver_environment(), timeout=PATIENCE_S, check=True)
    assert [int(message.body) for message in file_bus.take('work')] == list(range(50))
