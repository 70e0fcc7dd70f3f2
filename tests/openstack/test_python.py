# SPDX-License-Identifier: Apache-2.0
"""All services of a real cloud on Celadon's driver for Python."""

import json
import re
import shutil
import signal
import socket
from pathlib import Path

import oslo_messaging
import pytest
from oslo_config import cfg

from cloud import SERVICES, START_S, THINGS, Cloud
from parts import poll, program
from parts.python_service import driver_libraries
from settings import IS_NEWEST

DRIVER = Path(program()).parent / 'python'
PAGE = Path(__file__).parents[2] / 'docs/openstack/oslo-messaging-driver.md'


def install(root):
    """Put the driver there, with the libraries that it needs beside the packages."""
    known = root.run('ldconfig', '-p')
    for name, path in driver_libraries().items():
        if name not in known:
            shutil.copy(path, root.path / 'usr/lib')
    shutil.copytree(DRIVER, root.path / 'usr/lib/python3/dist-packages', ignore=shutil.ignore_patterns('*.p'), dirs_exist_ok=True)


def test_servers_boot_also_after_a_restart_of_the_broker(bus):
    with Cloud(f'celadon+{bus.url()}') as cloud:
        install(cloud.root)
        cloud.start(*SERVICES)
        cloud.make('first', THINGS)
        without = {name for name, log in cloud.root.logs.items() if not any(' celadon ' in line and 'TRANSPORT-UP' in line for line in log.items())}
        assert without == {'mariadb', 'placement'}  # which send nothing
        bus.broker.stop()
        bus.broker.start()
        cloud.make('second', THINGS)


def test_one_service_is_switched_and_back_as_the_manual_says(bus):
    there, back = re.findall(r'^(sed .*) /etc/nova/nova.conf$', PAGE.read_text(), re.MULTILINE)
    with Cloud(bus.url()) as cloud:
        install(cloud.root)
        cloud.start(*SERVICES)
        cloud.make('first', THINGS)
        for command, name, is_ours in (there, 'second', True), (back, 'third', False):
            cloud.root.stop('nova-compute')
            cloud.root.run('sh', '-c', f'{command} /etc/nova/nova.conf.d/celadon.conf')
            cloud.start('nova-compute')
            # Before nova-compute consumes, it sets the servers that are already scheduled to ERROR.
            poll(lambda: bus.queue(f'compute.{socket.gethostname()}').consumers == 1, 'the consumer of nova-compute', START_S)
            cloud.make(name, THINGS)
            assert any('TRANSPORT-UP' in line for line in cloud.root.logs['nova-compute'].items()) == is_ours


def test_neutron_tells_agents_that_are_not_there_and_the_broker_is_hardly_asked(bus):
    """It tells of each network by a fanout cast. The broker logs an error whenever it is asked for an exchange that is missing."""
    networks = 20
    with Cloud(f'celadon+{bus.url()}') as cloud:
        install(cloud.root)
        cloud.start('keystone', 'neutron')
        cloud.client(*(f'network create {number}' for number in range(networks)))
        asked = re.findall(rf"no exchange 'neutron-vo-Network-[\d.]+_fanout' in vhost '{bus.name}'", bus.broker.log())
        assert 0 < len(asked) < networks / 2


class NetworkCache:
    """The endpoint by which neutron's agents learn of changed objects."""
    target = oslo_messaging.Target(version='1.1')

    def __init__(self):
        self.names = set()

    def push(self, ctxt, **args):
        self.names.update(re.findall(r'"(ready-\d+)"', json.dumps(args)))


def test_an_agent_that_starts_after_a_quiet_period_receives_every_fanout_cast(bus):
    """The agent uses oslo.messaging's own driver. Before it starts, neutron has found that the fanout exchange is missing."""
    with Cloud(f'celadon+{bus.url()}') as cloud:
        install(cloud.root)
        cloud.start('keystone', 'neutron')
        cloud.client(*(f'network create quiet-{number}' for number in range(10)))
        missing = re.compile(rf"no exchange '(neutron-vo-Network-[\d.]+)_fanout' in vhost '{bus.name}'")
        poll(lambda: missing.search(bus.broker.log()), 'a fanout cast that no agent receives')
        topic = missing.search(bus.broker.log())[1]
        cache, names = NetworkCache(), {f'ready-{number}' for number in range(25)}
        transport = oslo_messaging.get_rpc_transport(cfg.CONF, bus.url())
        agent = oslo_messaging.get_rpc_server(transport, oslo_messaging.Target('neutron', topic, server='agent'), [cache], executor='threading')
        agent.start()
        try:
            cloud.client(*(f'network create {name}' for name in names))
            poll(lambda: cache.names == names, 'a cast for every network')
        finally:
            agent.stop()
            agent.wait()
            transport.cleanup()


@pytest.mark.skipif(not IS_NEWEST, reason='nova-compute of 2025.1 runs on eventlet')
def test_nova_compute_says_that_a_sighup_has_left_it_deaf_and_a_restart_finds_what_waits(bus):
    with Cloud(f'celadon+{bus.url()}') as cloud:
        install(cloud.root)
        cloud.start(*SERVICES)
        cloud.make('first', THINGS)
        queue = f'compute.{socket.gethostname()}'
        cloud.root.send('nova-compute', signal.SIGHUP)
        cloud.root.logs['nova-compute'].first(lambda line: 'no longer consumes messages' in line, what='that it is deaf')
        poll(lambda: bus.queue(queue).consumers == 0, 'the end of its consumer')
        cloud.client('server create --image first --flavor first --nic none second')
        poll(lambda: bus.queue(queue).ready == 1, 'a request that waits')
        cloud.root.stop('nova-compute')
        cloud.start('nova-compute')
        poll(lambda: 'ACTIVE' in cloud.client('server show second'), 'a server that has booted', START_S)
