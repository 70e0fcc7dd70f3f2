# SPDX-License-Identifier: Apache-2.0
"""Two bridges run an ordered route on another program's quorum queue, on three nodes with the checklist's policy. That queue has no single active
consumer, so the bridges take turns. Each incident meets a backlog."""

import concurrent.futures
import contextlib
import threading

import pytest
from flows import AmqpSender, Flows
from hosts import private_network
from test_partition import EARLY_DETECTION, partition

from parts import PATIENCE_S, Admin, Bridge, bridge_config, poll, released_program
from parts.diagnosed import QUORUM
from parts.production import Production

ROUTE = {'name': 'payments', 'from': {'queue': 'payments'}, 'order': 'key', 'order_key': '{json:/account}', 'strict': True, 'delivery_limit': 'none'}
BACKLOG = 30  # events
FAILOVER_S = 6 * PATIENCE_S


@pytest.fixture(scope='module')
def cluster():
    released_program()  # its first build needs the machine's network
    with private_network(), Production(EARLY_DETECTION) as cluster:
        yield cluster


class Site:
    def __init__(self, cluster, stack):
        self.cluster, self.bus, self.bridges, self._stack = cluster, cluster.vhost(), [], stack
        self.flows = Flows(cluster, stack)
        self.flow = self.flows.add('payments', ROUTE)
        route = {**ROUTE, 'to': {'url': self.flows.start_api('payments', 'http')}}
        self._config = bridge_config(self.bus.url(), route, admin={'listen': '127.0.0.1:0'})
        with self.bus.channel() as channel:
            channel.queue_declare('payments', durable=True, auto_delete=False, arguments=QUORUM)

    def start_bridge(self, executable=None):
        self.bridges.append(self._stack.enter_context(Bridge(self._config, executable=executable)))
        return self.bridges[-1].ready()

    def node_of(self, bridge):
        """The node of the bridge's consuming connection."""
        line = [line for line in bridge.lines('TRANSPORT-UP') if ':consume' in line.text][-1]
        return next(node for node in self.cluster.nodes if f'port {node.port}' in line.text)

    def start_standby_on_another_node(self, active):
        while self.node_of(standby := self.start_bridge()) is self.node_of(active):  # each bridge picks its node at random
            assert standby.drain() == 0
        return standby

    def wait_for_events(self, count):
        """Wait until the sender's next `count` events and all earlier events are delivered."""
        end = self.flow.accepted + count
        poll(lambda: not self.flow.undelivered(end), 'the deliveries', FAILOVER_S)

    @contextlib.contextmanager
    def backlog(self):
        self.flows.response_s = 2
        poll(lambda: len(self.flow.undelivered(self.flow.accepted)) >= BACKLOG, 'the backlog')
        yield
        self.flows.response_s = 0.05
        self.wait_for_events(10)


@pytest.fixture
def site(cluster):
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(1) as pool:
        site, stop = Site(cluster, stack), threading.Event()
        sender = pool.submit(site.flow.run, AmqpSender(cluster.nodes, site.bus, ROUTE), stop)
        try:
            yield site
        finally:
            stop.set()
            sender.result()
            print(site.flow)
            for bridge in site.bridges:
                print('---', *[line for line in bridge.log.items() if line.id != 'BRIDGE-EVENT'][-25:], sep='\n')


def wait_until_active(bridge):
    poll(lambda: Admin(bridge).route('payments')['turn'] == 'active', 'the takeover', FAILOVER_S)


def test_two_bridges_keep_the_order_through_a_stop_a_kill_a_partition_and_a_lost_node(cluster, site):
    active = site.start_bridge()
    for end in Bridge.drain, Bridge.kill:
        standby = site.start_bridge()
        with site.backlog():
            end(active)
            wait_until_active(active := standby)
        assert site.flow.overtaking == []

    standby = site.start_standby_on_another_node(active)
    isolated = site.node_of(active)
    with site.backlog(), partition(cluster, isolated):
        # A partition that ends before the standby consumes can reorder events, as the manual says.
        poll(lambda: Admin(standby).route('payments')['delivered'], "the standby's first delivery", FAILOVER_S)
    poll(lambda: isolated.evaluate('length(nodes())') == '2', 'the end of the partition', FAILOVER_S)
    with site.backlog():
        poll(lambda: Admin(active).route('payments')['turn'] == 'standby', 'the end of the former turn', FAILOVER_S)
    assert site.flow.overtaking == []

    assert active.drain() == 0
    site.start_standby_on_another_node(active := standby)
    with site.backlog():
        site.node_of(active).kill()
    cluster.mend()
    assert site.flow.overtaking == []
    assert not site.bus.count('celadon.dead.payments')


def test_nothing_is_lost_beside_the_last_release(site):
    released, current = site.start_bridge(released_program()), site.start_bridge()
    poll(lambda: all(Admin(bridge).route('payments')['delivered'] for bridge in (released, current)), 'deliveries of both bridges')
    with site.backlog():
        released.kill()
    site.start_bridge(released_program())
    with site.backlog():
        current.kill()
    assert not site.bus.count('celadon.dead.payments')
