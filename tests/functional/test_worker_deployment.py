# SPDX-License-Identifier: Apache-2.0
"""The example unit and the example Deployment of `celadon worker`: their command lines run, and their settings agree with those command lines.

tools/check-deb runs the unit with a real systemd, and tests/image/test_kubernetes.py gives the Deployment to kubectl."""
import configparser
import http.client
import os
import re
import shlex
import shutil
import signal
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from parts import poll, process, program
from parts.example import Example

EXAMPLES = Path(__file__).resolve().parents[2] / 'examples'
UNIT = EXAMPLES / 'systemd-worker/orders-worker@.service'
STOP_MARGIN_S = 15  # above --timeout, as the manual says
EXPOSURE_MAX = 25  # of 100, for systemd-analyze
JOBS = '''
import os, sys, time

def handle(event):
    print('begun', file=sys.stderr)
    while not os.path.exists('released'):
        time.sleep(0.01)
    print('booked', event.payload['order'], file=sys.stderr)
'''

needs_systemd = pytest.mark.skipif(not shutil.which('systemd-analyze'), reason='systemd-analyze is not installed')


def read_service():
    unit = configparser.ConfigParser(interpolation=None)
    unit.read_string(UNIT.read_text())
    return unit['Service']


def read_manifest(name):
    return yaml.safe_load((EXAMPLES / 'kubernetes-worker' / name).read_text())


SERVICE = read_service()
TEMPLATE = read_manifest('deployment.yaml')['spec']['template']
CONTAINER, = TEMPLATE['spec']['containers']
PORT, = CONTAINER['ports']
COMMANDS = {'systemd': shlex.split(SERVICE['ExecStart']), 'kubernetes': CONTAINER['command'] + CONTAINER['args']}


@pytest.fixture
def port():
    return process.free_port()


@pytest.fixture
def start(tmp_path, port):
    """Runs an example's command with this build's package, and with its probes on the loopback."""
    def start(platform, url):
        (tmp_path / 'jobs.py').write_text(JOBS)
        arguments = [word.replace(f'0.0.0.0:{PORT["containerPort"]}', f'127.0.0.1:{port}') for word in COMMANDS[platform][1:]]
        variables = {'PYTHONPATH': str(Path(program()).resolve().parent / 'python'), 'CELADON_URL': url}
        return Example('/usr/bin/python3', *arguments, cwd=tmp_path, env=os.environ | variables)

    return start


def await_line(worker, text):
    return worker.log.first(lambda line: text in line)


def get_status(port, path):
    with closing(http.client.HTTPConnection('127.0.0.1', port)) as connection:
        connection.request('GET', path)
        return connection.getresponse().status


def run_probes(port):
    """The statuses of the startup probe, the liveness probe and the readiness probe."""
    requests = [CONTAINER[f'{kind}Probe']['httpGet'] for kind in ('startup', 'liveness', 'readiness')]
    assert {request['port'] for request in requests} == {PORT['name']}
    return [get_status(port, request['path']) for request in requests]


@pytest.mark.parametrize('platform, grace_s', [('systemd', int(SERVICE['TimeoutStopSec'].removesuffix('s'))),
                                               ('kubernetes', TEMPLATE['spec']['terminationGracePeriodSeconds'])])
def test_a_stop_finishes_the_running_job_and_has_the_time_for_the_longest_job(bus, start, tmp_path, platform, grace_s):
    with start(platform, bus.url()) as worker:
        timeout_s = float(re.search(r'timeout ([\d.]+) s', await_line(worker, 'WORKER-READY'))[1])
        assert grace_s >= timeout_s + STOP_MARGIN_S
        bus.publish('{"order": 17}', exchange='', key='orders')
        await_line(worker, 'begun')
        worker.send_signal(signal.SIGTERM)
        await_line(worker, 'WORKER-STOPPING')
        (tmp_path / 'released').touch()
        assert worker.wait_exit() == 0
    assert worker.log.items().count('booked 17') == 1 and bus.empty('orders') == []


def test_the_pod_becomes_ready_and_has_metrics(bus, start, port):
    with start('kubernetes', bus.url()) as worker:
        await_line(worker, 'WORKER-HTTP')
        poll(lambda: run_probes(port) == [200, 200, 200], 'a ready pod')
        assert TEMPLATE['metadata']['annotations']['prometheus.io/port'] == str(PORT['containerPort'])
        assert get_status(port, '/metrics') == 200


def test_while_the_broker_is_down_the_pod_is_not_ready_and_is_not_restarted(start, port):
    with start('kubernetes', f'rabbit://127.0.0.1:{process.free_port()}/') as worker:
        await_line(worker, 'WORKER-HTTP')
        await_line(worker, 'TRANSPORT-DOWN')
        assert run_probes(port) == [200, 200, 503]
        assert worker.stop() == 0


def test_the_pod_gets_a_valid_url_from_its_secret(start):
    secret, = read_manifest('kustomization.yaml')['secretGenerator']
    assert CONTAINER['envFrom'] == [{'secretRef': {'name': secret['name']}}]
    url = dict(literal.split('=', 1) for literal in secret['literals'])['CELADON_URL']
    with start('kubernetes', url.replace('@rabbitmq/', f'@127.0.0.1:{process.free_port()}/')) as worker:
        await_line(worker, 'TRANSPORT-DOWN')
    assert not [line for line in worker.log.items() if 'change-me' in line]


def test_the_unit_does_not_restart_a_worker_without_a_url(start):
    with start('systemd', '') as worker:
        assert str(worker.wait_exit()) in SERVICE['RestartPreventExitStatus'].split()


def analyze(folder, *arguments):
    unit = folder / UNIT.name
    unit.write_text(UNIT.read_text().replace(COMMANDS['systemd'][0], '/usr/bin/python3'))
    done = subprocess.run(['systemd-analyze', *arguments, unit], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@needs_systemd
def test_systemd_finds_no_mistake_in_the_unit(tmp_path):
    assert analyze(tmp_path, 'verify', '--man=no') == (0, '')


@needs_systemd
def test_the_unit_is_hardened(tmp_path):
    status, report = analyze(tmp_path, 'security', '--offline=true', f'--threshold={EXPOSURE_MAX}', '--no-pager')
    assert status == 0, report
