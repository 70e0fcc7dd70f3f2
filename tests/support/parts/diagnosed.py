# SPDX-License-Identifier: Apache-2.0
"""A configuration for `check` and `doctor`, whose users have only the permissions that the manual grants."""

import functools
import itertools
import json
import pathlib
import uuid

from . import process
from .bridge import bridge_config, run_program
from .definitions import printed_definitions
from .rabbitmq import PASSWORD
from .waiting import poll

QUORUM = {'x-queue-type': 'quorum', 'x-delivery-limit': 10**9}
SINGLE = {'x-single-active-consumer': True}
ORDERED = {'order': 'queue'}


def binding(queue='orders', **settings):
    """The settings of a route that binds this queue to the exchange `shop`."""
    return {'name': queue, 'from': {'binding': {'exchange': 'shop', 'queue': queue, **settings}}}


def count_broker_errors(bus, text):
    """How often the broker has logged `text` for this virtual host. RabbitMQ writes its log with a delay, so this waits for a marker."""
    marker = uuid.uuid4().hex
    bus.broker.evaluate(f'logger:error("{marker}")')
    poll(lambda: marker in bus.broker.log(), "the broker's log")
    return bus.broker.log().count(f"{text} in vhost '{bus.name}'")


class Report:
    """Runs the program. `wrong`, `risk`, `unseen` and `fine` have the findings of that severity, one on each line."""

    def __init__(self, *arguments, environment=None):
        done = run_program(*arguments, '--json', environment=environment)
        findings = [json.loads(line) for line in done.stdout.splitlines()]
        self.wrong, self.risk, self.unseen, self.fine = (
            '\n'.join(finding['text'] for finding in findings if finding['gravity'] == gravity) for gravity in ('wrong', 'risk', 'unseen', 'fine'))
        self.problems = f'{self.wrong}\n{self.risk}'
        assert done.returncode == (1 if self.wrong else 0), done.stdout + done.stderr


class Diagnosed:
    """Each of `routes` has the settings in which a route differs from a route that consumes the queue `orders`."""
    _users = itertools.count(1)

    def __init__(self, bus, api_url='http://127.0.0.1:1', *routes):
        self.bus = bus
        self.routes = [{'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api_url, 'timeout': '20s'}, **route} for route in routes or [{}]]
        self.user = self._add_user()
        self.path = pathlib.Path(process.make_folder(), 'bridge.yaml')
        self.url = f'rabbit://{self.user}:{PASSWORD}@127.0.0.1:{bus.broker.port}/{bus.name}'
        self.write_config(self.url)
        granted, = printed_definitions(self.config, '--user', self.user)['permissions']
        self.permissions = [granted['configure'], granted['write'], granted['read']]
        self.set_permissions(self.user, self.permissions)

    def write_config(self, transport):
        self.config = bridge_config(transport, *self.routes, park={'ladder': ['1m']}, admin={'listen': '127.0.0.1:0'})
        self.path.write_text(self.config)

    def set_permissions(self, user, patterns):
        words = ', '.join(f'<<{json.dumps(word)}>>' for word in (user, self.bus.name, *patterns, 'test'))
        self.bus.broker.change(f'rabbit_auth_backend_internal:set_permissions({words})')

    def set_tags(self, user, tags):
        self.bus.broker.change(f'rabbit_auth_backend_internal:set_tags(<<"{user}">>, [{tags}], <<"test">>)')

    @functools.cached_property
    def monitoring_user(self):
        user = self._add_user()
        self.set_tags(user, 'monitoring')
        return user

    def declare(self, arguments=None, queue='orders', durable=True, auto_delete=False):
        with self.bus.channel() as channel:
            channel.queue_declare(queue, durable=durable, auto_delete=auto_delete, arguments=arguments)

    def declare_exchange(self, kind='topic', durable=True, auto_delete=False):
        with self.bus.channel() as channel:
            channel.exchange_declare('shop', kind, durable=durable, auto_delete=auto_delete)

    def doctor(self, management=True):
        return Report('bridge', 'doctor', self.path, *self._management_flag(management))

    def check_online(self, management=False):
        return Report('bridge', 'check', '--online', self.path, *self._management_flag(management))

    def _management_flag(self, is_wanted):
        return ['--management', self.bus.broker.start_management().replace('//', f'//{self.monitoring_user}:{PASSWORD}@')] if is_wanted else []

    def _add_user(self):
        user = f'diagnosed-{next(self._users)}'
        self.bus.broker.change(f'rabbit_auth_backend_internal:add_user(<<"{user}">>, <<"{PASSWORD}">>, <<"test">>)')
        self.set_permissions(user, ['^$'] * 3)
        return user
