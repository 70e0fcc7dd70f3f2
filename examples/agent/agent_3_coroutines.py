# SPDX-License-Identifier: Apache-2.0
"""The same agent, all coroutines: one thread waits for everything, but for the two libraries that
block."""
import asyncio
import signal
from typing import Optional

import celadon.aio
import oslo_messaging
from oslo_context.context import RequestContext
from oslo_log import log

from agent_api import AGENTS, CONDUCTOR, EXCEPTION_MODULES, Flavor, FlavorNotFound, Serializer
from instances import CONF, Instances

LOG = log.getLogger('agent')


class Agent:
    target = oslo_messaging.Target(version='1.1')  # 1.1 added claim() and release()

    def __init__(self, bus: celadon.aio.Bus) -> None:
        self.bus = bus
        self.instances = Instances()
        self.cores_used = 0
        self.agents = bus.client(AGENTS, serializer=Serializer())
        self.conductor = bus.client(CONDUCTOR, serializer=Serializer())
        self.notifier = bus.notifier(CONF.host, serializer=Serializer())

    async def boot(self, ctxt: RequestContext, name: str) -> str:
        await self.notifier.info(
            ctxt,
            'compute.instance.create.start',
            {'display_name': name, 'host': CONF.host, 'state': 'building'},
        )
        hypervisor = await asyncio.create_subprocess_exec('sleep', '0.1')
        if await hypervisor.wait() != 0:
            raise RuntimeError('the hypervisor has failed')
        await asyncio.to_thread(self.instances.put, name, 'active')
        await self.notifier.info(
            ctxt,
            'compute.instance.create.end',
            {'display_name': name, 'host': CONF.host, 'state': 'active'},
        )
        return 'active'

    async def state(self, ctxt: RequestContext, name: str) -> Optional[str]:
        return await asyncio.to_thread(self.instances.get, name)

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

    @celadon.synchronized('cores')
    async def release(self, ctxt: RequestContext, flavor: Flavor) -> int:
        """Free the cores of a flavor. Returns how many cores are still in use."""
        self.cores_used -= flavor.cores
        return self.cores_used

    async def audit(self) -> None:
        while True:
            await asyncio.sleep(CONF.audit_s)
            try:
                await self.notifier.info(
                    RequestContext(),
                    'compute.audit',
                    {'host': CONF.host, 'instances': await asyncio.to_thread(self.instances.count)},
                )
            except Exception:  # else the task would end
                LOG.exception('an audit has failed')

    async def hear_of_volumes(self) -> None:
        """Mark the instance of each lost volume as failed."""
        async for event in self.bus.notifications(
            pool=CONF.host, priorities=['error'], auto_ack=False
        ):
            try:
                async with event.process(requeue=True):
                    if event.event_type == 'volume.lost' and not await asyncio.to_thread(
                        self.instances.mark_failed, event.payload
                    ):
                        event.requeue()
            except Exception:  # else the loop would end
                LOG.exception('an event has failed')


async def main() -> None:
    log.setup(CONF, 'agent')
    signals: asyncio.Queue[int] = asyncio.Queue()
    for number in signal.SIGTERM, signal.SIGHUP:
        asyncio.get_running_loop().add_signal_handler(number, signals.put_nowait, number)
    async with celadon.aio.connect(conf=CONF, allowed_remote_exmods=EXCEPTION_MODULES) as bus:
        agent = Agent(bus)
        tasks = [asyncio.create_task(agent.audit()), asyncio.create_task(agent.hear_of_volumes())]
        ended = False
        while not ended:
            CONF.reload_config_files()
            async with bus.server(AGENTS(server=CONF.host), [agent], serializer=Serializer()):
                print('ready', flush=True)
                ended = await signals.get() == signal.SIGTERM
        for task in tasks:
            task.cancel()


if __name__ == '__main__':
    CONF(project='agent')
    asyncio.run(main())
