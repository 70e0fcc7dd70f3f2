# SPDX-License-Identifier: Apache-2.0
"""Endpoint methods whose body does not run when the server expects it: generators, and coroutines behind a proxy."""

import asyncio
import functools

import oslo_messaging
import pytest
from oslo_config import cfg

from test_python_aio import aio, in_a_loop, memory  # noqa: F401, a fixture
from test_python_casts import serving, until


class Proxy:
    """Like the endpoint of nova 34, which wraps each bound method of its manager."""

    def __init__(self, manager):
        self._manager = manager

    def __getattr__(self, name):
        method = getattr(self._manager, name)

        @functools.wraps(method)
        def track(*arguments, **options):
            return method(*arguments, **options)

        return track


class Disks:
    def rescan(self):
        yield 'sda'


class Agent:
    has_finished = False

    def rescan(self, ctxt):
        return Disks().rescan()

    async def wipe(self, ctxt):
        return Disks().rescan()

    def rebuild(self, ctxt):
        yield 'progress'

    async def resize(self, ctxt):
        yield 'progress'

    def finish(self, ctxt):
        self.has_finished = True


def unstarted(caplog):
    return sorted(record.args[0] for record in caplog.records if 'has not run' in record.msg and record.levelname == 'ERROR')


@pytest.mark.parametrize('kind, wrap', [('driver', Proxy), ('driver', None), ('aio', None)])
@in_a_loop
async def test_a_cast_is_reported_only_if_its_method_is_a_generator(memory, caplog, kind, wrap):  # noqa: F811
    agent = Agent()
    async with aio.connect(memory) as bus, serving(kind, memory, 'host', wrap(agent) if wrap else agent):
        for method in 'rescan', 'wipe', 'rebuild', 'resize', 'finish':
            await bus.client('jobs').cast({}, method)
        await until(lambda: agent.has_finished)
    assert unstarted(caplog) == ['Agent.rebuild', 'Agent.resize']


@in_a_loop
async def test_a_call_is_not_reported_because_its_caller_gets_the_result(memory, caplog):  # noqa: F811
    async with aio.connect(memory) as bus, serving('driver', memory, 'host', Agent()):
        assert await bus.client('jobs').call({}, 'rebuild')
    assert unstarted(caplog) == []


@in_a_loop
async def test_a_listener_is_reported_only_if_its_method_is_a_generator(memory, caplog):  # noqa: F811
    class Audit:
        has_run = False

        def info(self, *notification):
            yield

        def error(self, *notification):
            self.has_run = True
            return Disks().rescan()

    audit, transport = Audit(), oslo_messaging.get_notification_transport(cfg.CONF, f'celadon+{memory}')
    listener = oslo_messaging.get_notification_listener(transport, [oslo_messaging.Target('openstack', 'notifications')], [audit], executor='threading')
    await asyncio.to_thread(listener.start)
    try:
        async with aio.connect(memory) as bus:
            await bus.notifier('shop').error({}, 'order.failed', {})
            await bus.notifier('shop').info({}, 'order.paid', {})
            await until(lambda: audit.has_run and unstarted(caplog))
    finally:
        for step in listener.stop, listener.wait, transport.cleanup:
            await asyncio.to_thread(step)
    assert [name.rpartition('>.')[2] for name in unstarted(caplog)] == ['Audit.info']


@in_a_loop
async def test_a_synchronous_decorator_behind_a_proxy_is_reported_once(memory, caplog):  # noqa: F811
    def reverts_state(function):
        @functools.wraps(function)
        def call(*arguments):
            return function(*arguments)

        return call

    class Manager:
        @reverts_state
        async def stop_instance(self, ctxt):
            pass

        @reverts_state
        def start_instance(self, ctxt):
            pass

    async with aio.connect(memory) as bus, serving('driver', memory, 'host', Proxy(Manager())):
        for method in ['stop_instance', 'start_instance'] * 2:
            await bus.client('jobs').call({}, method)
    warning, = (line for line in caplog.messages if 'synchronous decorator' in line)
    assert 'Manager.stop_instance() is a coroutine' in warning
