# SPDX-License-Identifier: Apache-2.0
"""One of three nodes is lost, with default settings and mixed queue types. Only the work that needs its classic queues may stop.

CI kills the node. `make soak-lost-node` also stops, freezes, partitions and removes the node. unavailable_test.c and failover_test.c in
tests/simulator check the time limits."""

import collections
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from parts import Admin, Client, process, program, releases
from parts.bridge import documented_config, run_program
from parts.cluster import Cluster
from parts.proxy import AmqpProxy, cut_before
from parts.rabbitmq import PASSWORD, USER, Vhost
from parts.waiting import PATIENCE_S, Feed, poll

SERVICE = pathlib.Path(__file__).parents[1] / 'support/lost_node_service.py'
PROCEDURES = pathlib.Path(__file__).parents[2] / 'docs/operations/routine-procedures.md'
RECOVERY_S = 120 + PATIENCE_S  # the other nodes consider a frozen node down after 75 s
ORDERS_MAX = 5000
LOST_QUEUES = 'legacy', 'legacy-jobs', 'celadon.dead.audit'

pytestmark = [pytest.mark.long, pytest.mark.restarts]
soak = pytest.mark.skipif(not os.environ.get('CELADON_SOAK'), reason='`make soak-lost-node` runs this test')


def declare(bus, queue, kind='classic'):
    with bus.channel() as channel:
        channel.queue_declare(queue, durable=True, auto_delete=False, arguments={'x-queue-type': kind})


def send(bus, queue, name):
    bus.publish(json.dumps({'id': name, 'account': 1}).encode(), exchange='', key=queue,
                properties={'message_id': name, 'delivery_mode': 2, 'content_type': 'application/json'})


def name_of(request):
    """`doctor` sends requests without a body."""
    return json.loads(request.body)['id'] if request.body else ''


def await_log(bridge, log_id, text='', start=0):
    return bridge.log.first(lambda line: line.id == log_id and text in line.text, start, RECOVERY_S, f'{log_id} {text}')


class Service:
    def __init__(self, *arguments):
        self.lines = Feed(f'the output of {arguments[0]}')
        self.process = process.spawn([sys.executable, SERVICE, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                     env={**os.environ, 'PYTHONPATH': str(pathlib.Path(program()).parent / 'python')})
        process.follow(self.process.stdout, lambda line: self.lines.append(line or ''))

    def await_line(self, text):
        self.lines.first(lambda line: text in line, seconds=RECOVERY_S, what=text)

    def await_reply(self, since):
        """The seconds from `since` to the first later call that got its reply."""
        line = self.lines.first(lambda line: line.startswith('reply ') and float(line[6:]) > since, seconds=RECOVERY_S, what='a reply')
        return float(line[6:]) - since

    def close(self):
        process.end(self.process)
        print(*(line for line in self.lines.items() if not line.startswith('reply ')), sep='\n')


class Site:
    """The bridges and the workers avoid the last node, so that no duplicate has an excuse. One RPC service uses that node, through a proxy."""

    def __init__(self, stack, api):
        self.stack, self.api = stack, api
        self.cluster = stack.enter_context(Cluster(version=releases.NEWEST, frugal=True))
        *survivors, self.node = self.cluster.nodes
        self.bus = Vhost(survivors[0], self.cluster.vhost().name)
        self.url = self.url_of(survivors)
        self.proxy = AmqpProxy(self.node.port)
        self.is_over = threading.Event()
        self.orders = []
        stack.callback(lambda: self.proxy.close())
        stack.callback(self.is_over.set)
        api.respond = self.respond
        for queue in LOST_QUEUES:
            declare(Vhost(self.node, self.bus.name), queue)
        for queue, kind in {'audit': 'classic', 'added': 'classic', 'jobs': 'quorum'}.items():
            declare(self.bus, queue, kind)

    def url_of(self, nodes):
        return 'rabbit://' + ','.join(f'{USER}:{PASSWORD}@127.0.0.1:{node.port}' for node in nodes) + f'/{self.bus.name}'

    def respond(self, request):
        if name_of(request) == 'payment-1':
            self.is_over.wait()
        return 422 if name_of(request).startswith('bad') else 204

    def route(self, queue, path=''):
        return {'name': queue, 'from': {'queue': queue}, 'to': {'url': f'{self.api.url}/{path}'}}

    def config(self):
        config = yaml.safe_load(documented_config('README.md', self.url, self.api.url))
        payments = {'name': 'payments', 'from': {'binding': {'exchange': 'amq.topic', 'keys': ['payment'], 'queue': 'payments'}},
                    'to': {'url': self.api.url, 'timeout': '10m'}, 'strict': True, 'order': 'key', 'order_key': '{json:/account}',
                    'delivery_limit': 'none'}
        config['routes'] += [payments, self.route('audit'), self.route('legacy')]
        return config

    def start_service(self, *arguments):
        return self.stack.enter_context(contextlib.closing(Service(*arguments)))

    def send_orders(self, port, path='/orders'):
        with contextlib.closing(Client(port)) as client:
            while not self.is_over.wait(0.2) and len(self.orders) < ORDERS_MAX:
                name = f'{path}-{len(self.orders)}'
                self.orders.append((name, client.send(path, json.dumps({'id': name}).encode())[0]))

    def await_accepted_orders(self, path, count):
        """Wait until so many further requests in a row have got 202."""
        start = len(self.orders)
        poll(lambda: [status for name, status in self.orders[start:] if name.startswith(path)][-count:] == [202] * count,
             f'{count} accepted requests for {path}', RECOVERY_S)

    @contextlib.contextmanager
    def publishing_through_last_node(self):
        """Gives a URL with two nodes. Within the block, only the last node admits publishers, and only the first node admits consumers."""
        proxies = {b':consume': self.proxy, b':publish': self.stack.enter_context(AmqpProxy(self.bus.broker.port))}
        rules = [proxy.at('client', 'connection.start-ok', cut_before, times=1000, containing=name) for name, proxy in proxies.items()]
        yield self.url_of(proxies.values())
        for rule in rules:
            rule.cancel()

    def await_requests(self, *names):
        self.api.requests.wait_for_each(names, name_of, RECOVERY_S)

    def lose_node(self, fault):
        getattr(self.node, fault)()
        self.proxy.close()
        self.proxy = AmqpProxy(self.bus.broker.port, self.proxy.port)


@pytest.fixture
def site(api):
    with contextlib.ExitStack() as stack:
        yield Site(stack, api)


def check_commands(site, path, fault):
    failed = (1,) if fault == 'shut_down' else (2,)
    commands = [(('bridge', 'replay', path), 'celadon.dead.audit', failed),
                (('bridge', 'dead-letters', 'summary', path), 'celadon.dead.audit', failed),
                (('bridge', 'where', path, 'bad-1'), 'celadon.dead.audit', (0, *failed)),
                (('bridge', 'replay', '--url', site.url, '--queue', 'legacy-jobs.dead'), 'legacy-jobs', failed),
                (('doctor', path), 'legacy', (1,))]
    with ThreadPoolExecutor(len(commands)) as pool:
        for done, (_, queue, statuses) in zip(pool.map(lambda command: run_program(*command[0]), commands), commands):
            output = done.stdout + done.stderr
            print(done.args, done.returncode, output)
            assert done.returncode in statuses and f'queue "{queue}"' in output and 'its node is down' in output
            assert 'there are no dead letters' not in output and 'there is no queue' not in output


@pytest.mark.newest
@pytest.mark.parametrize('fault', ['kill', pytest.param('shut_down', marks=soak), pytest.param('suspend', marks=soak)])
def test_a_lost_node_stops_only_its_own_queues(site, start_bridge, note, fault):
    config = site.config()
    bridge = start_bridge(yaml.dump(config), services=False).ready()
    workers = site.start_service('workers', site.url)
    moved = site.start_service('rpc', site.bus.url(port=site.proxy.port), 'moved', 'staying')
    staying = site.start_service('rpc', site.bus.url(), 'staying', 'moved')
    sending = ThreadPoolExecutor().submit(site.send_orders, int(config['http']['listen'].rpartition(':')[2]))
    for queue, name in ('payments', 'payment-1'), ('payments', 'payment-2'), ('audit', 'bad-1'), ('jobs', 'long'), ('legacy-jobs', 'old'):
        send(site.bus, queue, name)
    site.await_requests('payment-1')
    bridge.wait_log('BRIDGE-DEAD-LETTER')
    workers.await_line('job long')
    workers.await_line('job old')
    moved.await_reply(0)
    staying.await_reply(0)

    site.lose_node(fault)
    lost_at = time.monotonic()
    standby = start_bridge(yaml.dump(site.config()), services=False)
    await_log(standby, 'BRIDGE-READY')
    note(f'a bridge started in {time.monotonic() - lost_at:.0f} s')
    note(f'the RPC client recovered in {moved.await_reply(lost_at):.0f} s, and the server in {staying.await_reply(lost_at):.0f} s')
    await_log(standby, 'BRIDGE-ROUTE-WAITS', 'queue "legacy" is unavailable')
    await_log(standby, 'BRIDGE-ROUTE-WAITS', 'queue "celadon.dead.audit" is unavailable')

    config['routes'][-2:] = site.route('audit', 'new'), site.route('legacy', 'new'), site.route('added')
    bridge.reload(yaml.dump(config), expect=None)
    await_log(bridge, 'BRIDGE-RELOADED')
    await_log(bridge, 'BRIDGE-ROUTE-WAITS', 'route=audit keeps its previous settings')
    assert standby.drain() == 0
    for queue, name in ('added', 'added-1'), ('audit', 'bad-2'), ('audit', 'audit-1'), ('jobs', 'short'):
        send(site.bus, queue, name)
    site.await_requests('added-1', 'bad-2', 'audit-1')  # the previous version of "audit" keeps running
    workers.await_line('job short')
    workers.await_line('WORKER-STALLED')
    Admin(bridge).wait_for_note('queue legacy is unavailable')
    check_commands(site, bridge.config_path, fault)

    if fault == 'suspend':
        site.node.resume()
    site.cluster.mend()
    await_log(bridge, 'BRIDGE-ROUTE-OPENED', 'route=legacy')
    site.is_over.set()
    sending.result()
    workers.process.stdin.close()
    send(site.bus, 'legacy', 'legacy-1')
    send(site.bus, 'legacy-jobs', 'resumed')
    workers.await_line('job resumed')
    names = ['payment-1', 'payment-2', 'bad-1', 'bad-2', 'audit-1', 'added-1', 'legacy-1', *(name for name, _ in site.orders)]
    site.await_requests(*names)
    await_log(bridge, 'BRIDGE-DEAD-LETTER', 'key=bad-2')
    assert bridge.drain() == 0

    requests = [request for request in site.api.requests.items() if request.body]
    assert collections.Counter(map(name_of, requests)) == collections.Counter(names)
    assert [request.path for request in requests if name_of(request) == 'legacy-1'] == ['/new']
    assert {status for _, status in site.orders} == {202}
    assert [line for line in workers.lines.items() if line in ('job long', 'job short')] == ['job long', 'job short']
    assert {name_of(message) for message in site.bus.empty('celadon.dead.audit')} == {'bad-1', 'bad-2'}
    assert not any(site.bus.empty(queue) for queue in ('celadon.dead.shop', 'celadon.dead.payments', 'jobs.dead'))
    # A frozen dead-letter queue confirms nothing, so the publishing connection may fail over.
    assert not [line for line in bridge.lines('TRANSPORT-DOWN') if fault != 'suspend' or ':consume:' in line.text]


@soak
@pytest.mark.newest
def test_publishers_leave_a_partitioned_node_and_lose_no_accepted_request(site, ask, note):
    queues = 'jobs', 'added', 'legacy'  # a quorum queue, and a classic queue on each side of the partition
    inbound = [{'name': f'in-{queue}', 'from': {'http': f'/{queue}'}, 'to': {'queue': queue}} for queue in queues]
    for queue in queues:
        declare(site.bus, f'celadon.dead.{queue}', 'quorum')
    port = process.free_port()
    with site.publishing_through_last_node() as url:
        site.start_service('rpc', url, 'books').await_line('serving')
        bridge, _ = ask(url, *inbound, *map(site.route, queues), port=port)
        bridge.ready()
        senders = [ThreadPoolExecutor().submit(site.send_orders, port, f'/{queue}') for queue in queues]
        for queue in queues:
            site.await_accepted_orders(f'/{queue}', 3)

    with site.cluster.partitioned(site.node):
        cut_at = time.monotonic()
        client = site.start_service('rpc', site.url, 'client', 'books')
        for path in '/jobs', '/added':
            site.await_accepted_orders(path, 20)
        site.await_requests(*(name for name, status in site.orders if status == 202 and not name.startswith('/legacy')))
        note(f'a new RPC client had a reply after {client.await_reply(cut_at):.0f} s')

    site.await_accepted_orders('/legacy', 3)
    site.is_over.set()
    for sender in senders:
        sender.result()
    site.await_requests(*(name for name, status in site.orders if status == 202))
    assert bridge.drain() == 0
    deliveries = collections.Counter(map(name_of, site.api.requests.items()))
    statuses = collections.Counter(status for _, status in site.orders)
    note(f'statuses: {dict(statuses)}; duplicates: {deliveries.total() - len(deliveries)}')
    assert statuses.keys() <= {202, 503, 504} and deliveries.keys() <= dict(site.orders).keys()
    assert not any(site.bus.empty(f'celadon.dead.{queue}') for queue in queues)


@soak
@pytest.mark.newest
def test_the_removal_of_a_node_is_logged_as_the_loss_of_its_dead_letters(site, start_bridge):
    def check_listing():
        """With the command of "Replace a node" in the manual."""
        expression = re.search('rabbitmqctl eval "(.*?)"', PROCEDURES.read_text(), re.DOTALL)[1]
        listing = site.bus.broker.ctl('eval', expression.replace('rabbit@$OLD', site.node.name))
        assert sorted(re.findall(r'queue,\s*<<"(.*?)">>', listing)) == sorted(LOST_QUEUES), listing

    bridge = start_bridge(yaml.dump({'transport': site.url, 'routes': [site.route('audit')]}), services=False).ready()
    send(site.bus, 'audit', 'bad-1')
    bridge.wait_log('BRIDGE-DEAD-LETTER')
    site.node.suspend()
    try:
        check_listing()
    finally:
        site.node.resume()
    site.lose_node('shut_down')
    await_log(bridge, 'TRANSPORT-NOT-RESTORED', 'celadon.dead.audit')
    check_listing()
    site.cluster.ctl('forget_cluster_node', site.node.name)
    await_log(bridge, 'TRANSPORT-QUEUE-LOST', 'celadon.dead.audit')
    send(site.bus, 'audit', 'bad-2')
    await_log(bridge, 'BRIDGE-DEAD-LETTER', 'key=bad-2')
    assert [name_of(message) for message in site.bus.empty('celadon.dead.audit')] == ['bad-2']


@soak
@pytest.mark.newest
def test_delayed_requests_for_a_stopped_nodes_queue_are_accepted_and_arrive_after_its_start(site, ask):
    for node in site.cluster.nodes:
        node.set_quick_dead_lettering()
    _, client = ask(site.url, {'name': 'later', 'from': {'http': '/later'}, 'to': {'queue': 'legacy', 'delay': '1s'}})
    names = {f'order-{number}' for number in range(40)}
    site.lose_node('shut_down')
    for name in names:
        assert client.send('/later', json.dumps({'id': name}).encode())[0] == 202
    poll(lambda: site.bus.queue('celadon.delay.1s').ready == 0, 'the end of the delays')
    site.cluster.mend()

    def have_all_arrived():
        names.difference_update(map(name_of, site.bus.empty('legacy')))
        return not names

    poll(have_all_arrived, 'the delayed messages', RECOVERY_S)


@contextlib.contextmanager
def busy(bus, queue):
    lookup = f'amqqueue:get_pid(element(2, rabbit_amqqueue:lookup(rabbit_misc:r(<<"{bus.name}">>, queue, <<"{queue}">>))))'
    bus.broker.evaluate(f'sys:suspend({lookup})')
    try:
        yield
    finally:
        bus.broker.evaluate(f'sys:resume({lookup})')


def one_route(url, api, path=''):
    return yaml.dump({'transport': url, 'admin': {'listen': '127.0.0.1:0'},
                      'routes': [{'name': 'shop', 'from': {'queue': 'orders'}, 'to': {'url': f'{api.url}/{path}'}}]})


@pytest.mark.sanitized
def test_the_only_route_waits_for_its_busy_queue_at_a_start_and_in_a_reload(bus, api, start_bridge):
    declare(bus, 'orders')
    running = start_bridge(one_route(bus.url(), api), services=False).ready()
    with busy(bus, 'orders'):
        running.reload(one_route(bus.url(), api, 'new'), expect=None)
        starting = start_bridge(one_route(bus.url(), api), services=False)
        await_log(running, 'BRIDGE-RELOADED')
        await_log(starting, 'BRIDGE-ROUTE-WAITS', 'queue "orders" is unavailable')
        assert Admin(starting).ask('/readyz').status == 503
        poll(lambda: 'celadon.dead.shop' in Admin(starting).ask('/metrics').text, 'the length of another queue')
    for bridge in running, starting:
        await_log(bridge, 'BRIDGE-ROUTE-OPENED')
    Admin(starting).wait_for_note('unavailable', present=False)
    assert starting.drain() == 0
    send(bus, 'orders', 'order-1')
    assert api.requests.get(0).path == '/new'
    assert running.drain() == 0
