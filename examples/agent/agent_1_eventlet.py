# SPDX-License-Identifier: Apache-2.0
"""A typical OpenStack agent on eventlet: `agent_1_eventlet.py --config-file agent.conf`.
docs/openstack/migrating-from-eventlet.md describes it."""
import eventlet

eventlet.monkey_patch()

# pylint: disable=wrong-import-position
import subprocess  # noqa: E402
from typing import Any, Optional  # noqa: E402

import oslo_messaging  # noqa: E402
from oslo_concurrency import lockutils  # noqa: E402
from oslo_context.context import RequestContext  # noqa: E402
from oslo_log import log  # noqa: E402
from oslo_service import service  # noqa: E402

from agent_api import (  # noqa: E402
    AGENTS,
    CONDUCTOR,
    EXCEPTION_MODULES,
    Flavor,
    FlavorNotFound,
    Serializer,
)
from instances import CONF, Instances  # noqa: E402

LOG = log.getLogger('agent')


class Agent:
    target = oslo_messaging.Target(version='1.1')  # 1.1 added claim() and release()

    def __init__(self) -> None:
        self.instances = Instances()
        self.cores_used = 0
        self.transport = oslo_messaging.get_rpc_transport(
            CONF, allowed_remote_exmods=EXCEPTION_MODULES
        )
        self.agents = oslo_messaging.get_rpc_client(self.transport, AGENTS, serializer=Serializer())
        self.conductor = oslo_messaging.get_rpc_client(
            self.transport, CONDUCTOR, serializer=Serializer()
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

    def move(self, ctxt: RequestContext, name: str, host: str) -> str:
        """Have another agent boot it, and forget it here."""
        LOG.info('moving %s', name)
        state = self.agents.prepare(server=host).call(ctxt, 'boot', name=name)
        self.instances.remove(name)
        LOG.info('moved %s', name)
        return state

    @oslo_messaging.expected_exceptions(FlavorNotFound)
    @lockutils.synchronized('cores')
    def claim(self, ctxt: RequestContext, flavor: str) -> Flavor:
        """Reserve the cores of a flavor. Without the lock, a concurrent update would be lost while
        the conductor is called."""
        used = self.cores_used
        try:
            found = self.conductor.call(ctxt, 'get_flavor', name=flavor)
        except FlavorNotFound:
            LOG.warning('the conductor has no flavor %s', flavor)
            raise
        self.cores_used = used + found.cores
        return found

    @lockutils.synchronized('cores')
    def release(self, ctxt: RequestContext, flavor: Flavor) -> int:
        """Free the cores of a flavor. Returns how many cores are still in use."""
        self.cores_used -= flavor.cores
        return self.cores_used

    def audit(self) -> None:
        self.notifier.info(
            RequestContext(),
            'compute.audit',
            {'host': CONF.host, 'instances': self.instances.count()},
        )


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


class Service(service.Service):
    def __init__(self) -> None:
        super().__init__()
        self.agent = Agent()

    def start(self) -> None:
        self.server = oslo_messaging.get_rpc_server(
            self.agent.transport, AGENTS(server=CONF.host), [self.agent], serializer=Serializer()
        )
        # no serializer, whose exception would requeue an event without end
        self.listener = oslo_messaging.get_notification_listener(
            oslo_messaging.get_notification_transport(CONF),
            [oslo_messaging.Target(topic='notifications')],
            [Volumes(self.agent.instances)],
            pool=CONF.host,
            allow_requeue=True,
        )
        self.listener.start()
        self.server.start()
        self.tg.add_timer_args(CONF.audit_s, self.agent.audit, stop_on_exception=False)
        print('ready', flush=True)

    def stop(self, graceful: bool = False) -> None:
        for one in self.server, self.listener:
            one.stop()
            one.wait()
        super().stop(graceful)


if __name__ == '__main__':
    CONF(project='agent')
    log.setup(CONF, 'agent')
    service.launch(CONF, Service()).wait()
