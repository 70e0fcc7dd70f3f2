# SPDX-License-Identifier: Apache-2.0
"""The memory rule of docs/guides/concurrency.md: mem_max is a bound, is usable, and is shared between routes."""

import random
import re
import threading
from pathlib import Path

import amqp
import pytest

from parts import PATIENCE_S, Admin, bridge_config, poll, run_program, value
from parts.faults import FaultServer

KIB, MIB = 2**10, 2**20
ITEM = '{"sku":"ABC-123456","name":"A product with a name","qty":3,"price":19.9,"tags":["a","b"]},'
BLOCKING = {'order': 'key', 'order_key': '{json:/account}', 'on_block': 'wait', 'delivery_limit': 'none', 'prefetch': 5000}


class HeldApi:
    """Responds to the account "held" after `release`, to the account "last" after `end`, and to other accounts immediately.
    The first request of the account "fail" gets a 504."""

    def __init__(self):
        self.release, self.end, self.held, self.accepted = threading.Event(), threading.Event(), [], []
        self.failures = [504]
        self.server = FaultServer(self.serve)

    def serve(self, visit):
        while True:
            request = visit.read()
            if request.body.startswith(b'{"account":"fail"') and self.failures:
                visit.answer(request, self.failures.pop())
                continue
            for account, gate in (b'held', self.release), (b'last', self.end):
                if request.body.startswith(b'{"account":"%s"' % account):
                    self.held.append(len(request.body))
                    gate.wait(4 * PATIENCE_S)
            visit.answer(request, 200)
            self.accepted.append(len(request.body))


@pytest.fixture(name='held_api')
def make_held_api():
    api = HeldApi()
    with api.server:
        yield api
        api.release.set()
        api.end.set()


def event(account, size, is_dense=True):
    padding = ITEM * (size // len(ITEM)) + '0' if is_dense else '"' + 'x' * size + '"'
    return f'{{"account":"{account}","items":[{padding}]}}'


def publish(bus, queue, bodies):
    with bus.channel() as channel:
        for i, body in enumerate(bodies, 1):
            channel.basic_publish(amqp.Message(body, content_type='application/json', message_id=f'{random.getrandbits(64):x}'), routing_key=queue)
            if i % 100 == 0:
                channel.queue_declare(queue, passive=True)
        channel.queue_declare(queue, passive=True)


@pytest.fixture(name='start')
def make_start(bus, held_api, start_bridge):
    def start(mem_max, **routes):
        with bus.channel() as channel:
            for name in routes:
                channel.queue_declare(name, durable=True, auto_delete=False)
        to = {'url': held_api.server.url, 'timeout': '5m'}
        routes = [{'name': name, 'from': {'queue': name}, 'to': to, **settings} for name, settings in routes.items()]
        return start_bridge(bridge_config(bus.url(), *routes, mem_max=f'{mem_max}MiB', admin={'listen': '127.0.0.1:0'}, park={'ladder': ['1s']}),
                            services=False).ready()
    return start


def is_waiting(bridge, route):
    return value(Admin(bridge).metrics(), 'memory_waiting', route=route) == 1


def fill(bus, bridge, route, body, step):
    """Publish to an ordered route until the route waits for memory. Returns the count of events."""
    def unacknowledged():
        state = Admin(bridge).route(route)
        return state['held'] + state['inflight']

    count = 0
    while not is_waiting(bridge, route):
        publish(bus, route, [body] * step)
        count += step
        poll(lambda: unacknowledged() == count, f'{count} unacknowledged events')
    return count


@pytest.mark.parametrize('size, step', [(200, 50), (8 * KIB, 40), (64 * KIB, 10), (400 * KIB, 1)])
def test_a_route_uses_half_of_mem_max_before_it_reports_a_lack_of_memory(bus, start, size, step):
    bridge = start(48, orders=BLOCKING)
    idle = bridge.rss_bytes()
    fill(bus, bridge, 'orders', event('held', size), step)
    grown = bridge.rss_bytes() - idle
    print(f'{grown / MIB:.1f} of 48 MiB')
    assert 24 * MIB <= grown and bridge.rss_bytes(at_most=True) - idle <= 48 * MIB
    for command in 'top', 'doctor':
        assert 'route orders is waiting for memory' in run_program(command, f'--admin={Admin(bridge).address.removeprefix("http://")}').stdout


def test_memory_that_small_events_have_freed_does_not_add_to_large_events(bus, held_api, start):
    """The last small event stays, so malloc cannot shrink its heap."""
    bridge = start(48, small=BLOCKING, large=BLOCKING, last={})
    idle = bridge.rss_bytes()
    count = fill(bus, bridge, 'small', event('held', 60 * KIB), 20)
    publish(bus, 'last', [event('last', 100 * KIB)])
    poll(lambda: len(held_api.held) == 2, 'the last event')
    held_api.release.set()
    poll(lambda: len(held_api.accepted) == count, 'the small events')
    fill(bus, bridge, 'large', event('last', MIB, is_dense=False), 1)
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 48 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 48 * MIB


@pytest.mark.long
def test_mixed_sizes_on_several_routes_stay_within_mem_max(bus, held_api, start, rng):
    copying = {'url': held_api.server.url, 'timeout': '5m', 'transform': {'set': {'/seen': True}}}
    routes = {'plain': {'concurrency': 64}, 'copying': {'concurrency': 64, 'to': copying}, 'ordered': BLOCKING}
    bridge = start(128, **routes)
    idle = bridge.rss_bytes()
    for name in routes:
        sizes = [8 * MIB, *(int(200 * (8 * MIB / 200)**rng.random()) for _ in range(120))]
        rng.shuffle(sizes)
        publish(bus, name, (event('held', size, is_dense=size < MIB) for size in sizes))
    bridge.wait_log('MEMORY-FULL')
    held_api.release.set()
    for count in range(0, 364, 11):
        poll(lambda count=count: len(held_api.accepted) >= count, f'{count} events')
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 128 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 128 * MIB


def test_a_route_that_is_full_of_large_events_leaves_another_route_its_concurrency_and_its_largest_event(bus, held_api, start):
    """The JSON event returns from a delay queue. The route "starved" never gets the memory for its compressed copy."""
    bridge = start(128, dead=BLOCKING, healthy={'concurrency': 16}, large={'hold_max': '100ms', 'backoff': {'base': '1s'}},
                   starved={'to': {'url': held_api.server.url, 'compression': 'gzip'}})
    fill(bus, bridge, 'dead', event('held', 1400 * KIB), 8)
    publish(bus, 'large', [event('free', 16 * MIB - KIB, is_dense=False), event('fail', 2 * MIB)])
    poll(lambda: len(held_api.accepted) == 2, 'the largest events')
    assert Admin(bridge).route('large')['parked'] == 1
    publish(bus, 'starved', [event('free', 15 * MIB, is_dense=False)])
    poll(lambda: is_waiting(bridge, 'starved'), 'a route without memory')
    publish(bus, 'healthy', [event('held', 250 * KIB)] * 16)
    poll(lambda: len(held_api.held) == 1 + 16, '16 requests in flight')


def test_two_full_routes_leave_memory_for_a_large_event_with_two_copies(bus, held_api, start):
    bridge = start(128, first=BLOCKING, second=BLOCKING, jq={'to': {'url': held_api.server.url, 'transform': {'jq': '.'}}})
    for name in 'first', 'second':
        fill(bus, bridge, name, event('held', MIB, is_dense=False), 10)
    publish(bus, 'jq', [event('free', 8 * MIB, is_dense=False), event('free', 200)])
    poll(lambda: len(held_api.accepted) == 2, 'both events')


@pytest.mark.long
@pytest.mark.parametrize('sizes', [[8 * KIB], [KIB] * 18 + [12 * KIB, 130 * KIB]], ids=['equal', 'mixed'])
def test_the_mem_max_of_the_payments_recipe_holds_5000_payments_of_8_kib(bus, held_api, start, sizes):
    recipe = (Path(__file__).parents[2] / 'docs/guides/payments.md').read_text(encoding='utf-8')
    bridge = start(int(re.search(r'mem_max: (\d+)MiB', recipe)[1]), payments=BLOCKING)
    publish(bus, 'payments', [event('held', sizes[i % len(sizes)]) for i in range(4999)] + [event('free', 8 * KIB)])
    poll(lambda: held_api.accepted, 'the payment of another account')
    assert not bridge.lines('MEMORY-FULL')
