# SPDX-License-Identifier: Apache-2.0
"""Every example for a cluster runs as printed on the production cluster, with two bridges, while each node is stopped and started in turn.

CELADON_EXAMPLES=WORD selects the examples whose place contains WORD."""

import concurrent.futures
import contextlib
import os
import pathlib
import threading
import time

from flows import AmqpSender, Flows, HttpSender
from manual_examples import URL, Installation, bridge_examples, driver_examples, local_url

from parts import PATIENCE_S, Bridge, PythonService, RabbitMQ, TookTooLong, poll, process, releases, run_program
from parts.production import Production, policy_commands

RECOVERY_S = 6 * PATIENCE_S  # hundreds of quorum queues elect their leaders on two cores


def selected(examples):
    return [example for example in examples if os.environ.get('CELADON_EXAMPLES', '') in example.name]


def source_queue(route):
    return route['from'].get('binding', route['from']).get('queue')


class Deployment:
    """Two bridges with one example, and a sender for each route."""

    def __init__(self, installation, stack):
        self.installation = installation
        texts, self._ports = zip(*(installation.bridge_config() for _ in range(2)))
        self.bridges = [stack.enter_context(Bridge(text, environment=installation.environment)) for text in texts]

    def check_online(self):
        for bridge in self.bridges:
            bridge.log.first(lambda line: line.id == 'BRIDGE-READY', seconds=RECOVERY_S, what=f'the start of {self.installation.name}')
        done = run_program('bridge', 'check', '--online', self.bridges[0].config_path, environment=self.installation.environment)
        assert done.returncode == 0, f'{self.installation.name}:\n{done.stdout}{done.stderr}'

    def senders(self, nodes, flows):
        """Yields each flow with its sender."""
        installation = self.installation
        for route in installation.routes:
            name = f'{installation.name} {route["name"]}'
            if 'http' in route['from']:
                consumer = next((other for other in installation.routes if source_queue(other) == route['to']['queue']), None)
                yield flows.add(name, consumer), HttpSender(self._ports, installation.config, route)
            else:
                for bus in installation.buses(route):
                    yield flows.add(name, route), AmqpSender(nodes, bus, route)

    def read_queues(self, flows):
        """Enter the dead letters into the ledger, and the events in queues that no route consumes."""
        routes = self.installation.routes
        for route in routes:
            queue = route['to'].get('queue') or route.get('dead_letter', {}).get('queue', f'celadon.dead.{route["name"]}')
            for bus in self.installation.buses(route) if queue not in map(source_queue, routes) else ():
                for flow, number in flows.events_in(str(bus.empty(queue))):
                    flow.stored.add(number)


def start_service(example, cluster, flows, stack):
    """A service with the driver's example as its configuration. The service's output goes into the ledger."""
    def make_user(bus, password):
        return bus.add_limited_user(['.*'] * 3, password)  # the manual states no permissions for services

    path = pathlib.Path(process.make_folder(), 'service.conf')
    path.write_text(URL.sub(lambda url: local_url(cluster, url[0], make_user)[0], example.content))
    kinds = {kind: flows.add(f'{example.name} {kind}', {'name': kind}) for kind in ('call', 'cast', 'notification')}
    service = stack.enter_context(contextlib.closing(PythonService('python_traffic.py', path, SSL_CERT_FILE=cluster.ca_file)))

    def note(line):
        what, kind, value = line.split(' ', 2)
        if what == 'accepted':
            kinds[kind].accepted += 1
        elif what == 'delivered':
            kinds[kind].delivered[int(value)] += 1
        else:
            kinds[kind].last_error = value

    def follow():
        with contextlib.suppress(TookTooLong):  # the service has ended
            service.said.first(note, seconds=threading.TIMEOUT_MAX / 2)

    threading.Thread(target=follow, daemon=True).start()


def wait_for_traffic(flows, when):
    """Wait until each flow has got new events through, and has delivered all earlier events."""
    wanted = [(flow, flow.accepted + 4) for flow in flows]

    def stuck():
        return [f'{flow}; undelivered: {flow.undelivered(flow.accepted)[:5]}' for flow, count in wanted if flow.accepted < count or flow.undelivered(count)]

    with contextlib.suppress(TookTooLong):
        poll(lambda: not stuck(), 'traffic', RECOVERY_S)
    assert not stuck(), '\n'.join([f'no traffic {when}:', *stuck()])
    print(time.strftime('%H:%M:%S'), 'traffic flows', when, flush=True)


def restart_each_node(cluster, flows):
    """The second node crashes, and the other nodes stop as in an upgrade."""
    wait_for_traffic(flows, 'at the start')
    for number, node in enumerate(cluster.nodes, 1):
        poll(lambda node=node: node.evaluate('rabbit_quorum_queue:list_with_minimum_quorum()', RECOVERY_S) == '[]', 'all replicas', RECOVERY_S)
        (node.kill if number == 2 else node.shut_down)()
        wait_for_traffic(flows, f'without node {number}')
        node.start()
    wait_for_traffic(flows, 'at the end')


def test_the_scan_finds_each_kind_of_example():
    names = ' '.join(example.name for example in bridge_examples())
    assert all(place in names for place in ('docs/guides/payments.md', 'docs/openstack/', 'kubernetes/bridge.yaml', 'examples/'))
    assert driver_examples()


def test_the_policy_of_the_checklist_leaves_other_policies_in_effect_and_can_be_added_to_them():
    with RabbitMQ(version=releases.NEWEST, frugal=True) as node:
        bus = node.vhost()
        with bus.channel() as channel:
            for name, kind in ('plain', 'quorum'), ('old-quorum', 'quorum'), ('old-classic', 'classic'):
                channel.queue_declare(name, durable=True, auto_delete=False, arguments={'x-queue-type': kind})

        def queues_with(setting):
            lines = node.ctl('list_queues', '-p', bus.name, 'name', 'effective_policy_definition').splitlines()
            return {line.split()[0] for line in lines if setting in line}

        bus.set_policy('old', '^old-', {'dead-letter-exchange': 'old'})
        for command in policy_commands(bus.name):
            node.ctl(*command)
        assert queues_with('consumer-disconnected-timeout') == {'plain'}
        bus.set_policy('old', '^old-', {'dead-letter-exchange': 'old', 'consumer-disconnected-timeout': 5000})
        assert queues_with('consumer-disconnected-timeout') == {'plain', 'old-quorum', 'old-classic'}


def test_every_cluster_example_survives_a_restart_of_each_node():
    with Production() as cluster, contextlib.ExitStack() as stack:
        flows, stop = Flows(cluster, stack), threading.Event()
        deployments = [Deployment(Installation(example, cluster, flows.start_api), stack) for example in selected(bridge_examples())]
        for example in selected(driver_examples()):
            start_service(example, cluster, flows, stack)
        try:
            for deployment in deployments:
                deployment.check_online()
            senders = [pair for deployment in deployments for pair in deployment.senders(cluster.nodes, flows)]
            with concurrent.futures.ThreadPoolExecutor(len(flows)) as pool:
                tasks = [pool.submit(flow.run, send, stop) for flow, send in senders]
                try:
                    restart_each_node(cluster, flows)
                finally:
                    stop.set()
                    for task in tasks:
                        task.result()
            counts = [(flow, flow.accepted) for flow in flows]
            poll(lambda: not any(flow.undelivered(count) for flow, count in counts), 'the last events', RECOVERY_S)
            assert {bridge.drain() for deployment in deployments for bridge in deployment.bridges} <= {0}
            for deployment in deployments:
                deployment.read_queues(flows)
        except BaseException:
            for deployment in deployments:
                for bridge in deployment.bridges:
                    print(f'--- {deployment.installation.name}', *[line for line in bridge.log.items() if line.level != 'INFO'][-12:], sep='\n')
            raise
        finally:
            print(*flows, sep='\n')
        assert {flow.name: flow.lost(count) for flow, count in counts if flow.lost(count)} == {}
        assert {flow.name: flow.overtaking for flow in flows if flow.overtaking} == {}
