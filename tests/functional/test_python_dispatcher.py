# SPDX-License-Identifier: Apache-2.0
"""The driver with a future oslo.messaging, whose dispatcher lacks a private method that the driver wraps."""

import oslo_messaging
import pytest
from oslo_config import cfg
from oslo_messaging.notify.dispatcher import NotificationDispatcher

pytest.importorskip('celadon._core', reason='built without the headers of Python')


class Plain:
    def info(self, *arguments):
        pass

    async def store(self, ctxt):
        """No listener calls this coroutine."""


class Coroutine:
    async def info(self, *arguments):
        pass


def test_without_exec_callback_only_a_listener_with_a_coroutine_endpoint_is_refused(monkeypatch):
    def listener_of(*endpoints):
        return oslo_messaging.get_notification_listener(transport, [target], endpoints, executor='threading')

    monkeypatch.delattr(NotificationDispatcher, '_exec_callback')
    transport = oslo_messaging.get_notification_transport(cfg.ConfigOpts(), 'celadon+memory://dispatcher')
    target = oslo_messaging.Target(topic='orders', server='host')
    with pytest.raises(RuntimeError, match=r'Coroutine\.info\(\) would never run'):
        listener_of(Plain(), Coroutine()).start()
    for server in listener_of(Plain()), oslo_messaging.get_rpc_server(transport, target, [Coroutine()], executor='threading'):
        server.start()
        server.stop()
        server.wait()
    transport.cleanup()
