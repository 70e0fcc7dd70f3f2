# SPDX-License-Identifier: Apache-2.0
"""The payments recipe with the checklist's policy, while the active bridge's node is cut off from the other nodes. nftables drops the packets,
in a network namespace that belongs to the test. Both bridges keep reaching their nodes and the API."""

import concurrent.futures
import contextlib
import subprocess
import threading
import time

from flows import AmqpSender, Flows
from hosts import private_network
from manual_examples import Installation, bridge_examples

from parts import PATIENCE_S, Bridge, poll
from parts.production import Production

EARLY_DETECTION = 'net_ticktime = 20\n'  # so that the standby takes over long before the isolated bridge leaves its node
BACKLOG = 200  # events that the active bridge holds when the partition begins


@contextlib.contextmanager
def partition(cluster, node):
    """Drop the packets between `node` and the other nodes, and all new connections between nodes."""
    listening = {int(other.environment()['RABBITMQ_DIST_PORT']) for other in cluster.nodes}
    own = node.evaluate_json('[P || {_, C} <- erlang:system_info(dist_ctrl), {ok, {_, P}} <- [inet:sockname(C), inet:peername(C)]]')
    ephemeral = set(own) - listening  # nft and Python print a set alike
    rules = (f'tcp sport {ephemeral} tcp dport {listening} drop; tcp sport {listening} tcp dport {ephemeral} drop; '
             f'tcp dport {listening} tcp flags syn drop;')
    subprocess.run(['nft', f'table inet partition {{ chain input {{ type filter hook input priority 0; {rules} }}; }}'], check=True)
    try:
        yield
    finally:
        subprocess.run(['nft', 'delete table inet partition'], check=True)


def consumer_nodes(cluster, bus):
    """The nodes of the active bridge and of the standby."""
    rows = cluster.nodes[0].evaluate_json(
        '[[proplists:get_value(active, C), node(proplists:get_value(channel_pid, C))] '
        f'|| C <- rabbit_amqqueue:consumers_all(<<"{bus.name}">>), element(4, proplists:get_value(queue_name, C)) == <<"payments">>]')
    return [next(node for node in cluster.nodes if node.name == name) for _, name in sorted(rows, reverse=True)]


def test_no_payment_is_lost_or_overtaken_in_a_network_partition():
    example = next(example for example in bridge_examples() if example.name.startswith('docs/guides/payments.md'))
    route = example.content['routes'][0]
    with private_network(), Production(EARLY_DETECTION) as cluster, contextlib.ExitStack() as stack:
        flows, stop = Flows(cluster, stack), threading.Event()
        flows.response_s = 4  # the isolated bridge still has a backlog when the standby takes over
        flow = flows.add('payments', route)
        installation = Installation(example, cluster, flows.start_api)
        bus, = installation.buses(route)

        def start_bridge():
            return stack.enter_context(Bridge(installation.bridge_config()[0], environment=installation.environment)).ready()

        # The upkeep of a binding also detects a partition. Without a binding, the bridge has only its own queues for that.
        assert start_bridge().drain() == 0
        installation.config['routes'] = [dict(own, **{'from': {'queue': own['from']['binding']['queue']}}) if 'binding' in own['from'] else own
                                         for own in installation.config['routes']]
        bridges = [start_bridge(), start_bridge()]
        while len(set(consumer_nodes(cluster, bus))) < 2:  # each bridge picks its node at random
            assert bridges.pop().drain() == 0
            bridges.append(start_bridge())
        isolated = consumer_nodes(cluster, bus)[0]
        send = AmqpSender([node for node in cluster.nodes if node is not isolated], bus, route)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            sender = pool.submit(flow.run, send, stop, BACKLOG)
            try:
                poll(lambda: flow.accepted > BACKLOG, 'the backlog')
                print('the leader is isolated too:', bus.leader('payments') is isolated)
                with partition(cluster, isolated):
                    begun, later = time.monotonic(), flow.accepted + 4
                    poll(lambda: bridges[1].lines('BRIDGE-EVENT'), 'the failover', 6 * PATIENCE_S)
                    print(f'the standby delivers after {time.monotonic() - begun:.0f} s')
                    flows.response_s, before = 0.05, len(bridges[0].lines('BRIDGE-EVENT'))
                    poll(lambda: not flow.undelivered(later), 'payments during the partition', 6 * PATIENCE_S)
                    print(f'the isolated bridge has delivered {len(bridges[0].lines("BRIDGE-EVENT")) - before} payments since then')
                    line = bridges[0].log.first(lambda line: line.id == 'TRANSPORT-DOWN' and ':consume' in line.text,
                                                seconds=6 * PATIENCE_S, what='the isolated bridge to leave its node')
                    print(f'the isolated bridge leaves its node after {time.monotonic() - begun:.0f} s: {line.text}')
                poll(lambda: isolated.evaluate('length(nodes())') == '2', 'the end of the partition', 6 * PATIENCE_S)
                later = flow.accepted + 40
                poll(lambda: not flow.undelivered(later), 'payments after the partition', 6 * PATIENCE_S)
            finally:
                stop.set()
                sender.result()
                print(flow, f'{flow.late_duplicates} of the duplicates came after a later payment', sep='\n')
                for bridge in bridges:
                    print('---', *[line for line in bridge.log.items() if line.id != 'BRIDGE-EVENT'][-20:], sep='\n')
        poll(lambda: not flow.undelivered(flow.accepted), 'the last payments', 6 * PATIENCE_S)
        assert flow.overtaking == []
        assert flow.late_duplicates > 0, 'the standby has repeated no payment of the isolated bridge'
