# SPDX-License-Identifier: Apache-2.0
"""Bridges take turns on an ordered route's queue that has no single active consumer. tests/simulator/turn_test.c has the rules that take time."""

import json

import pytest

from parts import Admin, bridge_config, declared, poll
from parts.definitions import printed_definitions
from parts.diagnosed import QUORUM, SINGLE, Diagnosed, Report

pytestmark = pytest.mark.brokers

TURN_QUEUE = 'celadon.park.turn.orders'
ORDERED = {'order': 'key', 'order_key': '{json:/customer}', 'on_block': 'wait', 'backoff': {'base': '20ms', 'cap': '50ms'}, 'breaker': 'off'}
CUSTOMERS = 3


def config(bus, api, source=None, **settings):
    orders = {'name': 'orders', 'from': source or {'queue': 'orders'}, 'to': {'url': api.url}, **ORDERED, **settings}
    return bridge_config(bus.url(), orders, park={'ladder': ['1m']}, admin={'listen': '127.0.0.1:0'})


def declare(bus, arguments=None, durable=True, auto_delete=False):
    with bus.channel() as channel:
        channel.queue_declare('orders', durable=durable, auto_delete=auto_delete, arguments=arguments)


def publish(bus, numbers):
    with bus.sender('', 'orders') as send:
        for number in numbers:
            send(str(number), json.dumps({'customer': number % CUSTOMERS}))


def turn_of(bridge):
    return Admin(bridge).route('orders').get('turn')


def wait_until_holding(bridge, count):
    Admin(bridge).wait_for('/routes/orders', lambda response: response.json()['held'] + response.json()['inflight'] == count)


def assert_all_arrive_in_order(api, count):
    api.respond = lambda request: 200
    api.answered.wait_for_each(set(map(str, range(count))), lambda request: request.status == 200 and request.key)
    accepted = [int(request.key) for request in api.answered.items() if request.status == 200]
    assert sorted(accepted, key=lambda number: number % CUSTOMERS) == sorted(range(count), key=lambda number: number % CUSTOMERS)


@pytest.fixture
def start(start_bridge):
    return lambda text: start_bridge(text, services=False).ready()


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('arguments, source', [
    (QUORUM, None), ({}, {'binding': {'exchange': 'amq.topic', 'queue': 'orders', 'keys': ['a', 'b']}})], ids=['queue', 'binding'])
def test_bridges_keep_the_order_of_an_existing_queue_through_a_stop_and_a_kill(bus, api, start, arguments, source):
    declare(bus, arguments)
    api.respond = lambda request: 500
    first, second, third = (start(config(bus, api, source)) for _ in range(3))
    publish(bus, range(30))
    wait_until_holding(first, 30)
    assert first.drain() == 0
    publish(bus, range(30, 60))
    wait_until_holding(second, 60)
    assert Admin(third).route('orders')['received'] == 0
    second.kill()
    wait_until_holding(third, 60)
    assert_all_arrive_in_order(api, 60)


@pytest.mark.long
def test_a_consumer_that_outlasts_its_turn_gets_no_event(bus, api, start):
    """After a network partition, RabbitMQ revives the former bridge's consumer for a moment."""
    declare(bus, QUORUM)
    with bus.channel() as channel:
        channel.basic_consume('orders', callback=lambda message: None)
        bridge = start(config(bus, api))
        poll(lambda: bus.queue('orders').consumers == 2, 'the takeover')
        publish(bus, range(12))
        assert_all_arrive_in_order(api, 12)
    assert bridge.drain() == 0


@pytest.mark.long
def test_the_admin_api_and_doctor_tell_the_standby_from_the_active_bridge(bus, api, start):
    """The printed permissions hide the source's arguments, and cover the turn queue."""
    site = Diagnosed(bus, api.url, ORDERED)
    site.declare(QUORUM)
    active, standby = start(site.config), start(site.config)
    poll(lambda: turn_of(active) == 'active', 'the turn')
    assert turn_of(standby) == 'standby' and standby.lines('BRIDGE-ORDER-TURN')
    assert Admin(standby).ask('/readyz').status == 200
    reports = [Report('doctor', '--admin', Admin(bridge).address.removeprefix('http://')) for bridge in (active, standby)]
    assert 'standby' not in reports[0].unseen and 'route orders is a standby' in reports[1].unseen
    printed = {queue['name']: queue['arguments'] for queue in printed_definitions(site.config)['queues']}
    assert printed[TURN_QUEUE] == declared(bus)[0][TURN_QUEUE][2]

    assert active.drain() == standby.drain() == 0
    poll(lambda: bus.queue(TURN_QUEUE).ready > 0, 'the last token')
    assert TURN_QUEUE not in site.doctor().problems


@pytest.mark.long
def test_a_bridge_that_finds_its_source_missing_is_not_ready_although_it_has_waited_for_a_turn(bus, api, start):
    declare(bus)
    bridges = [start(config(bus, api)) for _ in range(2)]
    bus.delete_queue('orders')
    bus.close_connections()  # a standby looks at its source only after a reconnect
    for bridge in bridges:
        bridge.log.first(lambda line: line.id == 'TRANSPORT-NOT-RESTORED' and 'queue "orders"' in line.text)
        assert Admin(bridge).ask('/readyz').status == 503

    declare(bus)
    for bridge in bridges:
        Admin(bridge).wait_for('/readyz', lambda response: response.status == 200)
    publish(bus, range(6))
    assert_all_arrive_in_order(api, 6)


@pytest.mark.parametrize('queue, source', [
    ({'arguments': SINGLE}, None),
    ({'auto_delete': True}, None),
    ({'auto_delete': True, 'durable': False}, None),
    ({}, {'binding': {'exchange': 'amq.topic', 'queue': 'orders', 'single_active_consumer': False}})],
    ids=['single active consumer', 'auto-delete', 'transient and auto-delete', 'opted out'])
def test_a_queue_that_needs_no_turns_or_would_not_survive_them_gets_no_turn_queue(bus, api, start, queue, source):
    declare(bus, **queue)
    assert turn_of(start(config(bus, api, source))) is None
    assert TURN_QUEUE not in bus.queues()


def test_the_definitions_have_a_turn_queue_only_for_an_ordered_route_on_another_programs_queue():
    def turn_queues(*routes, **settings):
        routes = [{'name': 'orders', 'to': {'url': 'http://127.0.0.1:1'}, **route} for route in routes]
        return [queue['name'] for queue in printed_definitions(bridge_config('rabbit://host/', *routes, **settings))['queues'] if '.turn.' in queue['name']]

    foreign = {'from': {'queue': 'orders'}, 'order': 'queue'}
    assert turn_queues(foreign, park={'prefix': 'shop'}) == ['shop.park.turn.orders']
    assert turn_queues(foreign, declare=False) == []
    assert turn_queues({'from': {'queue': 'orders'}}) == []
    assert turn_queues({**foreign, 'from': {'binding': {'exchange': 'shop', 'queue': 'orders'}}}) == []
    assert turn_queues(foreign, {'name': 'in', 'from': {'http': '/'}, 'to': {'queue': 'orders'}}, http={'listen': '127.0.0.1:8090'}) == []


@pytest.mark.long
def test_a_reload_that_lowers_the_prefetch_count_keeps_the_order_of_blocked_keys(bus, api, start):
    declare(bus, QUORUM | SINGLE)
    api.respond = lambda request: 500
    bridge = start(config(bus, api, prefetch=40))
    admin = Admin(bridge)
    publish(bus, range(60))
    wait_until_holding(bridge, 40)
    for timeout in '20s', '21s', '22s':
        bridge.reload(config(bus, api, prefetch=10, to={'url': api.url, 'timeout': timeout}))
    admin.wait_for_note('keeps its previous prefetch count')
    assert_all_arrive_in_order(api, 60)

    wait_until_holding(bridge, 0)
    bridge.reload(config(bus, api, prefetch=10, to={'url': api.url, 'timeout': '22s'}))
    assert admin.route('orders')['window'] == 10
    admin.wait_for_note('prefetch count', present=False)


@pytest.mark.long
def test_a_standby_keeps_its_prefetch_count_through_a_reload(bus, api, start):
    declare(bus, QUORUM)
    api.respond = lambda request: 500
    first = start(config(bus, api, prefetch=40))
    publish(bus, range(60))
    wait_until_holding(first, 40)
    second = start(config(bus, api, prefetch=40))
    for bridge in second, first:
        bridge.reload(config(bus, api, prefetch=10))
        Admin(bridge).wait_for_note('keeps its previous prefetch count')
        poll(lambda: len(second.lines('BRIDGE-ORDER-TURN')) >= 2, "the standby's new consumer of the turn queue")
    wait_until_holding(second, 40)
    assert second.drain() == 0
    assert_all_arrive_in_order(api, 60)
