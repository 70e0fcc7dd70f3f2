# SPDX-License-Identifier: Apache-2.0
"""The agents of examples/: the program of the guide "A host agent" on libvirt's test driver, and a failed command of the compute agent."""

import concurrent.futures
import json
import os
import pathlib
import shlex
import signal
import subprocess

import pytest

from parts import PATIENCE_S, program, run_program
from parts.example import Example, built_example, wait_for_consumers

ROOT = pathlib.Path(__file__).parents[2]
SOURCE = (ROOT / 'examples/host-agent.c').read_text()
BUILD = pathlib.Path(program()).parent
INSTALLED = {**os.environ, 'PATH': f'{BUILD}:{os.environ["PATH"]}', 'PKG_CONFIG_PATH': f'{BUILD}/meson-uninstalled', 'LD_LIBRARY_PATH': str(BUILD)}

# The test driver is never slow. This function blocks until the test opens the named pipe `gate`.
SLOW_DESTROY = '''
#include <libvirt/libvirt.h>
#include <stdio.h>

static int destroy_slowly(virDomainPtr domain)
{
        fputs("libvirt blocks\\n", stderr);
        fclose(fopen("gate", "r"));
        return virDomainDestroy(domain);
}
#define virDomainDestroy destroy_slowly
'''


def start_agent(bus, folder, source=SOURCE):
    flags = subprocess.check_output(['pkg-config', '--cflags', '--libs', 'celadon', 'libvirt'], text=True, env=INSTALLED)
    subprocess.run(['cc', '-std=c11', '-Wall', '-Wextra', '-Werror', '-x', 'c', '-', '-o', folder / 'host-agent', *shlex.split(flags)],
                   input=source, text=True, check=True)
    return Example(folder / 'host-agent', bus.url(amqp_durable_queues='true'), 'test:///default', 'host-1', cwd=folder, env=INSTALLED)


def call(bus, method, topic='hosts', **arguments):
    done = run_program('call', '--url', bus.url(amqp_durable_queues='true'), '--topic', topic, method, json.dumps(arguments))
    return json.loads(done.stdout) if done.returncode == 0 else f'failed: {done.stderr}'


@pytest.mark.long
def test_the_host_agent_changes_domains_runs_a_command_and_reports(bus, tmp_path):
    (tmp_path / '-disk').write_bytes(bytes(1234))
    bus.bind_queue('changes', exchange='hosts', durable=True)
    with start_agent(bus, tmp_path) as agent:
        wait_for_consumers(bus, 'hosts', 1)
        usage, = bus.take('host-usage', 1)
        assert (json.loads(usage.body), usage.properties['delivery_mode']) == ({'host': 'host-1', 'running': 1}, 2)

        bus.publish(json.dumps({'method': 'stop', 'args': {'name': 'test\0-2'}}), exchange='', key='hosts')
        assert call(bus, 'stop', name='test') is None
        assert 'not running' in call(bus, 'stop', name='test')
        assert 'not found' in call(bus, 'start', name='web-1')
        assert 'ValueError' in call(bus, 'start')
        assert call(bus, 'start', name='test') is None
        events = [json.loads(json.loads(message.body)['oslo.message']) for message in bus.take('changes', 2)]
        assert [(event['event_type'], event['payload']['name']) for event in events] == [('domain.stopped', 'test'), ('domain.started', 'test')]

        assert call(bus, 'file_size', path='-disk') == 1234
        assert 'exit status 1' in call(bus, 'file_size', path='中' * 300)
        assert agent.stop() == 0
    assert {line.split()[2] for line in agent.log.items() if ' ERROR ' in line} == {'RPC-FAILED'}


@pytest.mark.long
def test_the_host_agent_keeps_its_lock_after_a_timeout_and_reports_its_last_change_in_a_stop(bus, tmp_path):
    bus.bind_queue('changes', exchange='hosts', durable=True)
    os.mkfifo(tmp_path / 'gate')
    source = SLOW_DESTROY + SOURCE.replace('REQUEST_MS = 10000', 'REQUEST_MS = 50')
    with concurrent.futures.ThreadPoolExecutor() as threads, start_agent(bus, tmp_path, source) as agent:
        wait_for_consumers(bus, 'hosts', 1)
        stopping = threads.submit(call, bus, 'stop', name='test')
        agent.log.first('libvirt blocks'.__eq__)
        assert 'another change is still running' in call(bus, 'start', name='test')
        agent.send_signal(signal.SIGTERM)
        wait_for_consumers(bus, 'hosts', 0)
        (tmp_path / 'gate').write_text('')
        assert stopping.result() is None
        assert agent.wait_exit() == 0
    assert b'domain.stopped' in bus.take('changes', 1)[0].body


@pytest.mark.long
def test_the_commands_of_the_guide_print_what_the_guide_shows(tmp_path):
    lines = (ROOT / 'docs/c-library/host-agent.md').read_text().split('```console\n')[1].split('```')[0].replace('/tmp/', f'{tmp_path}/').splitlines()
    (tmp_path / 'examples').symlink_to(ROOT / 'examples')
    script = '\n'.join([*(line[2:] for line in lines if line.startswith('$ ')), 'kill $! && wait $!'])
    printed = subprocess.check_output(['bash', '-c', script], cwd=tmp_path, env=INSTALLED, text=True, timeout=4 * PATIENCE_S)
    assert printed.splitlines() == [line for line in lines if not line.startswith('$ ')]


def test_the_compute_agent_reports_a_failed_command(bus, tmp_path):
    (tmp_path / 'sleep').symlink_to('/bin/false')
    bus.bind_queue('changes', exchange='demo', durable=True)
    with Example(built_example('compute-agent'), '--url', bus.url(amqp_durable_queues='true'), env={**os.environ, 'PATH': str(tmp_path)}):
        wait_for_consumers(bus, 'demo', 1)
        assert 'exit status 1' in call(bus, 'boot', topic='demo', name='web-1')
        assert call(bus, 'state', topic='demo', name='web-1') is None
