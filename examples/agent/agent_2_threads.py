# SPDX-License-Identifier: Apache-2.0
"""The same agent with threads, on Celadon's driver. The methods that call other services are
coroutines."""
import asyncio
import signal
import socket
import subprocess
import threading
import time
from typing import Any, Optional

import celadon
import oslo_messaging
from oslo_concurrency import lockutils
from oslo_context.context import RequestContext
from oslo_log import log

from agent_api import AGENTS, CONDUCTOR, EXCEPTION_MODULES, Flavor, FlavorNotFound, Serializer
from instances import CONF, Instances

LOG = log.getLogger('agent')


class Agent:
    target = oslo_messaging.Target(version='1.1')  # 1.1 added claim() and release()

    def __init__(self) -> None:
        self.instances = Instances()
        self.cores_used = 0
        self.transport = oslo_messaging.get_rpc_transport(
            CONF, allowed_remote_exmods=EXCEPTION_MODULES
        )
        self.agents = celadon.awaitable(
            oslo_messaging.get_rpc_client(self.transport, AGENTS, serializer=Serializer())
        )
        self.conductor = celadon.awaitable(
            oslo_messaging.get_rpc_client(self.transport, CONDUCTOR, serializer=Serializer())
        )
        self.notifier = oslo_messaging.Notifier(
            oslo_messaging.get_notification_transport(CONF),
            CONF.host,
            driver='messagingv2',
            serializer=Serializer(),
        )

    def boot(self, ctxt: RequestContext, name: str) -> str:
        self.notifier.info(
            ctxt,
            'compute.instance.create.start',
            {'display_name': name, 'host': CONF.host, 'state': 'building'},
        )
        subprocess.run(['sleep', '0.1'], check=True)  # the hypervisor's part
        self.instances.put(name, 'active')
        self.notifier.info(
            ctxt,
            'compute.instance.create.end',
            {'display_name': name, 'host': CONF.host, 'state': 'active'},
        )
        return 'active'

    def state(self, ctxt: RequestContext, name: str) -> Optional[str]:
        return self.instances.get(name)

    async def move(self, ctxt: RequestContext, name: str, host: str) -> str:
        """Have another agent boot it, and forget it here."""
        LOG.info('moving %s', name)
        state = await self.agents.prepare(server=host).call(ctxt, 'boot', name=name)
        await asyncio.to_thread(self.instances.remove, name)
        LOG.info('moved %s', name)
        return state

    @oslo_messaging.expected_exceptions(FlavorNotFound)
    @celadon.synchronized('cores')
    async def claim(self, ctxt: RequestContext, flavor: str) -> Flavor:
        """Reserve the cores of a flavor. Without the lock, a concurrent update would be lost while
        the conductor is called."""
        used = self.cores_used
        try:
            found = await self.conductor.call(ctxt, 'get_flavor', name=flavor)
        except FlavorNotFound:
            LOG.warning('the conductor has no flavor %s', flavor)
            raise
        self.cores_used = used + found.cores
        return found

    @lockutils.synchronized('cores')  # the same lock as claim()'s
    def release(self, ctxt: RequestContext, flavor: Flavor) -> int:
        """Free the cores of a flavor. Returns how many cores are still in use."""
        self.cores_used -= flavor.cores
        return self.cores_used

    def audit(self) -> None:
        while True:
            time.sleep(CONF.audit_s)
            try:
                self.notifier.info(
                    RequestContext(),
                    'compute.audit',
                    {'host': CONF.host, 'instances': self.instances.count()},
                )
            except Exception:  # else the thread would end
                LOG.exception('an audit has failed')


class Volumes:
    """Marks the instance of each lost volume as failed."""

    filter_rule = oslo_messaging.NotificationFilter(event_type=r'^volume\.lost$')

    def __init__(self, instances: Instances) -> None:
        self.instances = instances

    def error(
        self,
        ctxt: dict[str, Any],
        publisher_id: str,
        event_type: str,
        payload: dict[str, str],
        metadata: dict[str, Any],
    ) -> str:
        return (
            oslo_messaging.NotificationResult.HANDLED
            if self.instances.mark_failed(payload)
            else oslo_messaging.NotificationResult.REQUEUE
        )


def main() -> None:
    log.setup(CONF, 'agent')
    signals, told = socket.socketpair()
    told.setblocking(False)
    # a lock, or a queue, would miss a signal that comes just before one waits
    signal.set_wakeup_fd(told.fileno())
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: None)
    agent = Agent()
    threading.Thread(target=agent.audit, daemon=True).start()
    # no serializer, whose exception would requeue an event without end
    listener = oslo_messaging.get_notification_listener(
        oslo_messaging.get_notification_transport(CONF),
        [oslo_messaging.Target(topic='notifications')],
        [Volumes(agent.instances)],
        pool=CONF.host,
        allow_requeue=True,
    )
    listener.start()
    ended = False
    while not ended:
        CONF.reload_config_files()
        server = oslo_messaging.get_rpc_server(
            agent.transport, AGENTS(server=CONF.host), [agent], serializer=Serializer()
        )
        server.start()
        print('ready', flush=True)
        ended = signals.recv(1)[0] == signal.SIGTERM
        server.stop()
        server.wait()
    listener.stop()
    listener.wait()


if __name__ == '__main__':
    CONF(project='agent')
    main()
