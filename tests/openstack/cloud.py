# SPDX-License-Identifier: Apache-2.0
"""A small OpenStack: Debian's keystone, placement, glance, neutron and nova, the last with a hypervisor that only pretends.

    with Cloud(bus.url()) as cloud:
        cloud.start(*SERVICES)
        cloud.client('server list')

Each cloud begins anew, without a server. It has a root of its own, `cloud.root`: a test may put into it, install there and run there what it wants.
"""

import subprocess

import databases
import settings
from databases import PACKAGES, START_S

UWSGI = ['uwsgi-core', '--plugin', 'python3', '--master', '--threads', '8', '--need-app', '--lazy-apps', '--die-on-term', '--add-header', 'Connection: close']

# How each service is started, and what it says when it is there. The scheduler says it when it has found nova-compute: then servers can boot.
SERVICES = {
    'keystone': ([*UWSGI, '--http-socket', ':5000', '--module', 'keystone.wsgi.api'], 'spawned uWSGI worker'),
    'placement': ([*UWSGI, '--http-socket', ':8778', '--module', 'placement.wsgi.api'], 'spawned uWSGI worker'),
    'glance': (['glance-api'], 'wsgi starting up'),
    'neutron': (['neutron-server'], 'wsgi starting up'),
    'nova-conductor': (['nova-conductor'], 'Starting conductor'),
    'nova-scheduler': (['nova-scheduler'], 'Discovered 1 new hosts'),
    'nova-compute': (['nova-compute'], 'Starting compute'),
    'nova-api': (['nova-api'], 'wsgi starting up'),
}
if settings.IS_NEWEST:  # APIs have no servers of their own any more, and neutron has two programs
    SERVICES |= {
        'glance': ([*UWSGI, '--http-socket', ':9292', '--module', 'glance.wsgi.api'], 'spawned uWSGI worker'),
        'neutron': ([*UWSGI, '--http-socket', ':9696', '--module', 'neutron.wsgi.api', '--set', 'start-time=1'], 'spawned uWSGI worker'),
        'neutron-rpc-server': (['neutron-rpc-server'], 'Selected multiprocessing start method'),
        'nova-api': ([*UWSGI, '--http-socket', ':8774', '--module', 'nova.wsgi.osapi_compute'], 'spawned uWSGI worker'),
    }

# Somebody tells of each of these: keystone, glance, neutron, and nova.
THINGS = ['project create {0}',
          'image create --file /etc/hostname --disk-format raw --container-format bare {0}',
          'network create {0}',
          'flavor create --ram 64 --disk 0 --vcpus 1 {0}',
          'server create --image {0} --flavor {0} --nic none --wait {0}']


class Cloud:
    """To be used in a `with`. `rabbit` are options of [oslo_messaging_rabbit]; `more` has others for a project: {section: {option: value}}."""

    def __init__(self, transport_url, rabbit=None, **more):
        layer = databases.layer()
        self._memory = PACKAGES / 'mnt'  # an empty folder
        subprocess.run(['mount', '-t', 'tmpfs', 'tmpfs', self._memory], check=True)
        self.root = databases.start(self._memory, layer)
        settings.write(self.root, transport_url, rabbit, **more)

    def __enter__(self):
        return self

    def __exit__(self, problem, *unused):
        self.root.close()
        for name, log in self.root.logs.items() if problem else ():
            print(f'--- log of {name} ---', *log.items()[-50:], sep='\n')
        subprocess.run(['umount', self._memory], check=True)

    def start(self, *names):
        """Start services, and wait until all are there."""
        for log, text in [(self.root.start(name, SERVICES[name][0]), SERVICES[name][1]) for name in names]:
            log.first(lambda line, text=text: text in line, seconds=START_S, what=f'"{text}"')

    def client(self, *commands):
        """Have OpenStack's own client run these commands, in one process, which takes seconds to start. Its exit status says nothing then."""
        return self.root.run('sh', '-c', 'openstack 2>/tmp/errors; cat /tmp/errors >&2; test ! -s /tmp/errors', text='\n'.join(commands))

    def make(self, name, things):
        """Make some of THINGS, which get this name."""
        self.client(*(command.format(name) for command in things))
