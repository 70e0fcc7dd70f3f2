# SPDX-License-Identifier: Apache-2.0
"""A cluster as the manual advises for production: three nodes of the newest RabbitMQ with TLS, and without the user `guest`.

    with Production() as cluster:
        bus = cluster.vhost()                       # has the checklist's policies
        url = bus.bridge_url(config['routes'])      # TLS, all nodes, and a user with only the manual's permissions for these routes

The policies are read from the manual. The test itself uses `bus` as an administrator.
"""

import itertools
import json
import pathlib
import re
import shlex

from . import process, releases
from .cluster import Cluster, ClusterVhost
from .definitions import printed_definitions
from .entry import entry_config
from .rabbitmq import PASSWORD

ROOT = pathlib.Path(__file__).parents[3]
BROKER_GUIDE = ROOT / 'docs/operations/rabbitmq.md'


def policy_commands(vhost):
    """The arguments of each `rabbitmqctl set_policy` that the checklist links, for this virtual host."""
    commands = re.findall(r'^rabbitmqctl (set_policy -p )\S+(.*)', BROKER_GUIDE.read_text(encoding='utf-8'), re.MULTILINE)
    assert commands, f'{BROKER_GUIDE} has no policy'
    return [shlex.split(head + vhost + tail) for head, tail in commands]


def as_list(value):
    return value if isinstance(value, list) else [value]


def manual_permissions(routes):
    """The patterns for configure, write and read that `celadon bridge definitions` prints for these routes at one broker."""
    routes = [{key: value for key, value in route.items() if key != 'transport'} for route in routes]
    permissions, = printed_definitions(entry_config('rabbit://broker/', *routes), '--user', 'bridge')['permissions']
    return [permissions[kind] for kind in ('configure', 'write', 'read')]


def _binaries(*words):
    return ', '.join(f'<<{json.dumps(word)}>>' for word in words)


class Production(Cluster):
    """`ca_file` verifies every node's `tls_port`, under the host name `localhost`."""

    def __init__(self, settings=''):
        super().__init__(settings, version=releases.NEWEST, frugal=True)
        self.ca_file = pathlib.Path(process.make_folder(), 'ca.pem')
        self.ca_file.write_text(''.join(pathlib.Path(node.certificates.ca).read_text() for node in self.nodes))

    def __enter__(self):
        super().__enter__()
        assert self.nodes[0].evaluate('rabbit_auth_backend_internal:exists(<<"guest">>)') == 'false'
        return self

    def vhost(self):
        bus = ProductionVhost(self, super().vhost().name)
        for command in policy_commands(bus.name):
            options = dict(re.findall(r'--([\w-]+)[ =](\S+)', ' '.join(command[:-3])))
            bus.broker.change(f'rabbit_policy:parse_set({_binaries(bus.name, *command[-3:], options["priority"], options["apply-to"], "test")})')
        return bus


class ProductionVhost(ClusterVhost):
    _users = itertools.count(1)

    def add_limited_user(self, permissions, password=PASSWORD):
        """Add a user with these patterns for configure, write and read, and return the user's name."""
        user = f'bridge-{next(self._users)}'
        self.broker.change(f'rabbit_auth_backend_internal:add_user({_binaries(user, password, "test")})')
        self.broker.change(f'rabbit_auth_backend_internal:set_permissions({_binaries(user, self.name, *permissions, "test")})')
        return user

    def bridge_url(self, routes):
        """The transport URL for a bridge with these routes. Each host has the credentials, as earlier releases require."""
        user = self.add_limited_user(manual_permissions(routes))
        hosts = ','.join(f'{user}:{PASSWORD}@localhost:{node.tls_port}' for node in self._cluster.nodes)
        return f'amqps://{hosts}/{self.name}?ssl_ca_file={self._cluster.ca_file}'
