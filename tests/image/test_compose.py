# SPDX-License-Identifier: Apache-2.0
"""The Dockerfile and compose.yaml, without a registry: the base image is made from apt's mirror, and Debian's RabbitMQ and Python stand in
for their images."""

import contextlib
import json
import platform
import re
import subprocess
import sys

import pytest
import yaml
from container import ROOT, Container, Podman

from parts import poll, process

EXAMPLE = ROOT / 'examples/compose'


def output(*command):
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


@pytest.fixture
def built():
    """A podman whose image `celadon` comes from the Dockerfile."""
    release = platform.freedesktop_os_release()['VERSION_CODENAME']
    base = output('tools/debian-root', f'base-{release}', release, '400', 'apt').strip()
    archive = f'{process.make_folder()}/base.tar'
    output('tar', '-cf', archive, '-C', base, '--exclude=./dev/*', '.')
    podman = Podman()
    podman.say('import', '--change=ENV=PATH=/usr/sbin:/usr/bin:/sbin:/bin', archive, 'localhost/base')
    podman.say('build', '--pull=never', '--isolation=chroot', '--layers=false', '--ulimit=nofile=1024:1024', '--build-arg=BASE=localhost/base',
               '--tag=celadon', ROOT)
    yield podman
    podman.say('rm', '--all', '--force', '--time=0')


def test_compose_accepts_the_file_and_the_bridge_names_its_services():
    services = yaml.safe_load(output('docker-compose', '--file', 'compose.yaml', 'config'))['services']
    config = yaml.safe_load((EXAMPLE / 'bridge.yaml').read_text())
    login = services['rabbitmq']['environment']
    assert config['transport'] == f'rabbit://{login["RABBITMQ_DEFAULT_USER"]}:{login["RABBITMQ_DEFAULT_PASS"]}@rabbitmq:5672/'
    assert re.match(r'http://(\w+):8080/', config['routes'][1]['to']['url'])[1] in services
    ports = [config[key]['listen'].rpartition(':')[2] for key in ('http', 'admin')]
    assert yaml.safe_load((ROOT / 'compose.yaml').read_text())['services']['bridge']['ports'] == [f'127.0.0.1:{port}:{port}' for port in ports]


def test_the_override_adds_only_the_name_of_the_host():
    compose = 'docker-compose', '--file', 'compose.yaml'
    merged = yaml.safe_load(output(*compose, '--file', EXAMPLE / 'host-api.yaml', 'config'))
    assert re.search(r'host\.docker\.internal\W+host-gateway', str(merged['services']['bridge'].pop('extra_hosts')))
    assert merged == yaml.safe_load(output(*compose, 'config'))


def test_the_curl_of_compose_yaml_reaches_the_api_through_the_image(built, bus):
    port, api_port, admin_port = (process.free_port() for _ in range(3))
    config = (EXAMPLE / 'bridge.yaml').read_text()
    for there, here in {'rabbit://celadon:celadon@rabbitmq:5672/': bus.url(), '0.0.0.0:8090': f'127.0.0.1:{port}',
                        '0.0.0.0:9180': f'127.0.0.1:{admin_port}', 'api:8080': f'127.0.0.1:{api_port}'}.items():
        assert there in config
        config = config.replace(there, here)
    curl = re.search(r'^# +(curl .*)', (ROOT / 'compose.yaml').read_text(), re.MULTILINE)[1]
    api = process.spawn([sys.executable, '-u', EXAMPLE / 'api.py', '127.0.0.1', str(api_port)], stdout=subprocess.PIPE, text=True)
    printed = []
    process.follow(api.stdout, printed.append)
    with contextlib.ExitStack() as stack:
        stack.callback(process.end, api)
        bridge = stack.enter_context(Container(config, built)).ready()
        assert 'id' in json.loads(output('sh', '-c', curl.replace('8090', str(port))))
        poll(lambda: '''POST '/orders' '{"order": 17}' -> 204''' in printed, 'the order')
        assert ': ready' in built.run('celadon', 'top', '--ready', f'--admin=127.0.0.1:{admin_port}')
        assert bridge.drain() == 0
    built.run('--volume=celadon-data:/var/lib/celadon', '--entrypoint=touch', 'celadon', '/var/lib/celadon/bus.db')  # a new volume is writable
    assert [queue['ready'] for queue in built.queues_of_the_default_bus()] == [1]
