# SPDX-License-Identifier: Apache-2.0
"""Ordered routes with thousands of waiting events: the key `prefetch`, memory, and the consumer's channel."""

import json
import re
import threading

import amqp
import pytest

from parts import Admin, bridge_config, poll, process, run_program
from parts.faults import FaultServer

QUORUM = {'x-queue-type': 'quorum', 'x-single-active-consumer': True, 'x-delivery-limit': 1000000000}
KIB = 1024


class Ledger:
    """An API that fails the events in `failing`, and records the numbers of the accepted events."""

    def __init__(self):
        self.failing, self.accepted, self.accounts = set(), [], []
        self.responding = threading.Lock()  # a test holds this lock to delay the responses
        self.server = FaultServer(self.serve)

    def serve(self, visit):
        while True:
            request = visit.read()
            number = int(re.search(rb'\d+', request.body)[0])
            with self.responding:
                status = 500 if number in self.failing else 200
            if status == 200:
                self.accepted.append(number)
            visit.answer(request, status)

    def publish(self, bus, accounts, padding='', delivery_mode=2):
        """One event for each item of `accounts`."""
        with bus.channel() as channel:
            for i, account in enumerate(accounts, 1):
                number = len(self.accounts)
                self.accounts.append(account)
                body = json.dumps({'number': number, 'account': account, 'padding': padding})
                message = amqp.Message(body, content_type='application/json', message_id=str(number), delivery_mode=delivery_mode)
                channel.basic_publish(message, routing_key='q')
                if i % 50 == 0 or i == len(accounts):
                    channel.queue_declare('q', passive=True)  # a quorum queue slows down when a publisher is far ahead

    def wait_for(self, count):
        for step in [*range(100, count, 100), count]:
            poll(lambda step=step: len(set(self.accepted)) >= step, f'{step} accepted events')

    def wait_while_progressing(self, holds, what):
        """Each newly accepted event restarts the timeout. Near mem_max, the broker redelivers the whole prefetch for fewer and fewer events."""
        while not holds():
            seen = len(set(self.accepted))
            poll(lambda seen=seen: holds() or len(set(self.accepted)) > seen, f'{what}, or more than {seen} accepted events')

    def assert_complete_and_in_order(self):
        self.wait_for(len(self.accounts))
        first_accepted = list(dict.fromkeys(self.accepted))
        assert sorted(first_accepted, key=self.accounts.__getitem__) == sorted(range(len(self.accounts)), key=self.accounts.__getitem__)


@pytest.fixture(name='ledger')
def make_ledger():
    ledger = Ledger()
    with ledger.server:
        yield ledger


def declare(bus, arguments):
    with bus.channel() as channel:
        channel.queue_declare('q', durable=True, auto_delete=False, arguments=arguments)


def config(url, ledger, mem_max='256MiB', **settings):
    route = {'name': 'instances', 'from': {'queue': 'q'}, 'to': {'url': ledger.server.url}, 'order': 'key', 'order_key': '{json:/account}',
             'on_block': 'wait', 'delivery_limit': 'none', 'backoff': {'base': '200ms', 'cap': '200ms'}, 'breaker': 'off', **settings}
    return bridge_config(url, route, mem_max=mem_max, admin={'listen': f'127.0.0.1:{process.free_port()}'})


def wait_held(bridge, count):
    def unacknowledged():
        route = Admin(bridge).route()
        return route['held'] + route['inflight']
    poll(lambda: unacknowledged() == count, f'{count} unacknowledged events')


@pytest.mark.sanitized
def test_the_next_event_of_a_key_does_not_wait_for_all_newer_events(bus, ledger, start_bridge):
    declare(bus, QUORUM)
    ledger.publish(bus, [0, *range(300)])
    with ledger.responding:
        wait_held(start_bridge(config(bus.url(), ledger, prefetch=5000, concurrency=1), services=False).ready(), 301)
    ledger.assert_complete_and_in_order()
    assert ledger.accepted.index(1) < 10


@pytest.mark.long
def test_other_keys_pass_4900_waiting_events_of_2_kib_also_after_a_reconnect(bus, ledger, start_bridge):
    """The blocking event sleeps through the reconnect, and must not keep the handlers of its stale successors."""
    declare(bus, QUORUM)
    ledger.failing = {0}
    ledger.publish(bus, ['blocked'] * 4900 + ['free'], {f'member{i:03}': 'value' for i in range(90)})
    bridge = start_bridge(config(bus.url(), ledger, prefetch=5000, backoff={'base': '5m', 'cap': '5m'}), services=False).ready()
    ledger.wait_for(1)
    bus.close_connections()
    bridge.wait_log('TRANSPORT-DOWN')
    ledger.publish(bus, ['free'])
    ledger.wait_for(2)
    assert set(ledger.accepted) == {4900, 4901} and not bridge.lines('MEMORY-FULL')
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('count, mib, bridges_n', [(150, 16, 2), pytest.param(5000, 256, 1, marks=pytest.mark.long)])
def test_a_backlog_beyond_mem_max_reaches_a_healthy_api_in_order(bus, ledger, start_bridge, count, mib, bridges_n):
    declare(bus, QUORUM)
    ledger.publish(bus, [number % 10 for number in range(count)], 'x' * 64 * KIB)
    with ledger.responding:  # or the API could keep up with a slow broker
        bridges = [start_bridge(config(bus.url(), ledger, f'{mib}MiB', prefetch=5000), services=False).ready() for _ in range(bridges_n)]
        bridges[0].wait_log('MEMORY-FULL')
    ledger.publish(bus, range(10))
    ledger.assert_complete_and_in_order()


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('count, mib', [(200, 8), (5000, 256)])
def test_a_blocked_key_that_fills_mem_max_stalls_visibly_and_keeps_the_order(bus, ledger, start_bridge, count, mib):
    declare(bus, QUORUM)
    ledger.failing = {0}
    ledger.publish(bus, [number % 2 for number in range(count)], 'x' * 64 * KIB)
    active, standby = (start_bridge(config(bus.url(), ledger, f'{mib}MiB', prefetch=5000), services=False).ready() for _ in range(2))
    ledger.wait_while_progressing(lambda: active.lines('BRIDGE-ORDER-MEMORY') or standby.lines('BRIDGE-ORDER-MEMORY'), 'a stall')
    if not active.lines('BRIDGE-ORDER-MEMORY'):  # each resubscription activates the other bridge
        active, standby = standby, active
    wait_held(active, count - len(ledger.accepted))
    ledger.failing = set()
    ledger.wait_for(count // 2)
    active.kill()
    ledger.publish(bus, [0, 1])
    ledger.assert_complete_and_in_order()
    assert standby.drain() == 0


@pytest.mark.long
@pytest.mark.brokers
def test_dropped_bodies_are_fetched_while_a_key_stays_blocked(bus, ledger, start_bridge):
    declare(bus, QUORUM)
    ledger.failing = {0, 3}
    ledger.publish(bus, ['blocked'] * 3 + ['free'] * 120, 'x' * 64 * KIB)
    bridge = start_bridge(config(bus.url(), ledger, '8MiB', prefetch=100), services=False).ready()
    bridge.wait_log('MEMORY-FULL')
    ledger.failing = {0}
    ledger.wait_for(120)
    ledger.failing = set()
    ledger.assert_complete_and_in_order()


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('ending', ['drain', 'kill'])
def test_the_documented_way_to_a_higher_count_keeps_the_order(bus, ledger, start_bridge, ending):
    """docs/operations/scaling.md: stop the standby, restart the active bridge, start the standby."""
    def start(settings):
        ledger.publish(bus, [0] * 50)
        return start_bridge(settings, services=False).ready()

    declare(bus, QUORUM)
    ledger.failing = {0}
    ledger.publish(bus, [0] * 200)
    active, standby = (start(config(bus.url(rabbit_qos_prefetch_count=132), ledger)) for _ in range(2))
    wait_held(active, 132)
    assert standby.drain() == 0
    getattr(active, ending)()
    active, standby = (start(config(bus.url(), ledger, prefetch=5000)) for _ in range(2))
    wait_held(active, len(ledger.accounts))
    active.kill()
    wait_held(standby, len(ledger.accounts))
    ledger.failing = set()
    ledger.assert_complete_and_in_order()


@pytest.mark.long
@pytest.mark.sanitized
def test_hundreds_of_keys_outlast_an_outage_and_a_restart(bus, ledger, start_bridge):
    """More keys than may contend for a first attempt."""
    declare(bus, {})
    ledger.failing = set(range(600))
    ledger.publish(bus, list(range(300)) * 2)
    text = config(bus.url(), ledger, prefetch=1000, breaker={})
    bridge = start_bridge(text, services=False).ready()
    wait_held(bridge, 600)
    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    assert bridge.drain() == 0
    ledger.failing = set()
    start_bridge(text, services=False)
    ledger.assert_complete_and_in_order()


@pytest.mark.long
def test_a_higher_count_in_the_url_alone_is_reported_and_its_events_are_counted(bus, ledger, start_bridge, tmp_path):
    declare(bus, {})
    ledger.failing = {0}
    ledger.publish(bus, [0] * 300)
    text = config(bus.url(rabbit_qos_prefetch_count=250), ledger)
    bridge = start_bridge(text, services=False).ready()
    assert '"prefetch: 250"' in bridge.wait_log('BRIDGE-CONFIG').text
    wait_held(bridge, 250)
    (tmp_path / 'bridge.yaml').write_text(text)
    assert '"prefetch: 250"' in run_program('bridge', 'check', str(tmp_path / 'bridge.yaml')).stdout


@pytest.mark.long
@pytest.mark.sanitized
def test_blocked_transient_events_gain_no_duplicates_from_reconnects(bus, ledger, start_bridge):
    declare(bus, {})
    ledger.failing = {0}
    bridge = start_bridge(config(bus.url(), ledger), services=False).ready()
    for count in range(1, 4):
        ledger.publish(bus, [0], delivery_mode=1)
        wait_held(bridge, count)
        begun = len(bridge.log)
        bus.close_connections()
        bridge.log.first(lambda line: line.id == 'TRANSPORT-UP' and ':consume:' in line.text, begun)
    ledger.publish(bus, [0], delivery_mode=1)
    wait_held(bridge, 4)
    ledger.failing = set()
    ledger.wait_for(4)
    assert bridge.drain() == 0
    assert ledger.accepted == [0, 1, 2, 3] and bus.queue('q')[:2] == (0, 0)


def has_long_timeout(bus):
    return bus.broker.evaluate_json(
        f'[lists:keymember(<<"x-consumer-timeout">>, 1, proplists:get_value(arguments, C)) || C <- rabbit_amqqueue:consumers_all(<<"{bus.name}">>), '
        'element(4, proplists:get_value(queue_name, C)) == <<"q">>]')


@pytest.mark.brokers
@pytest.mark.parametrize('arguments', [QUORUM, {}], ids=['quorum', 'classic'])
def test_only_quorum_queues_are_asked_for_a_long_consumer_timeout(bus, ledger, start_bridge, arguments):
    declare(bus, arguments)
    start_bridge(config(bus.url(), ledger), services=False).ready()
    assert has_long_timeout(bus) == [bool(arguments)]


@pytest.mark.brokers
def test_a_new_queue_that_turns_out_to_be_classic_is_consumed(bus, ledger, start_bridge):
    """The virtual host chooses the type. RabbitMQ 4.3 refuses x-consumer-timeout on a classic queue."""
    source = {'from': {'binding': {'exchange': 'amq.topic', 'keys': ['#'], 'queue': 'q'}}}
    start_bridge(config(bus.url(), ledger, **source), services=False).ready()
    ledger.publish(bus, [0])
    ledger.assert_complete_and_in_order()
