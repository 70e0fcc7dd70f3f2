# SPDX-License-Identifier: Apache-2.0
"""The memory rule of docs/guides/concurrency.md: mem_max is a bound, is usable, and is shared between routes."""

import base64
import contextlib
import gzip
import random
import re
import threading
from pathlib import Path

import amqp
import pytest

from parts import PATIENCE_S, Admin, PythonCaller, bridge_config, poll, run_program, value
from parts.faults import FaultServer, answer_with
from parts.proxy import AmqpProxy, hold
from test_bridge_rpc import ask

KIB, MIB = 2**10, 2**20
ITEM = '{"sku":"ABC-123456","name":"A product with a name","qty":3,"price":19.9,"tags":["a","b"]},'
BLOCKING = {'order': 'key', 'order_key': '{json:/account}', 'on_block': 'wait', 'delivery_limit': 'none', 'prefetch': 5000}
GZIP, SET, JQ = {'compression': 'gzip'}, {'transform': {'set': {'/seen': True}}}, {'transform': {'jq': '.'}}
ALL_STEPS = SET | GZIP | {'cloudevents': 'structured'}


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
            if request.path == '/fail' and self.failures:
                visit.answer(request, self.failures.pop())
                continue
            for account, gate in ('held', self.release), ('last', self.end):
                if request.path.startswith(f'/{account}'):
                    self.held.append(len(request.body))
                    gate.wait(4 * PATIENCE_S)
            visit.answer(request, 200)
            self.accepted.append(len(request.body))

    def wait_for(self, count):
        """Fails only if the requests stop, however slow the machine is."""
        while (seen := len(self.accepted)) < count:
            poll(lambda: len(self.accepted) > seen, f'more than {seen} of {count} requests')


@pytest.fixture(name='held_api')
def make_held_api():
    api = HeldApi()
    with api.server:
        yield api
        api.release.set()
        api.end.set()


def event(account, size, is_dense=True):
    """Returns the account and the body. A body that is not dense hardly compresses."""
    padding = ITEM * (size // len(ITEM)) + '0' if is_dense else '"' + base64.b64encode(random.randbytes(size * 3 // 4)).decode() + '"'
    return account, f'{{"account":"{account}","items":[{padding}]}}'


def publish(bus, queue, events, **headers):
    with bus.channel() as channel:
        for i, (account, body) in enumerate(events, 1):
            message = amqp.Message(body, content_type='application/json', message_id=f'{random.getrandbits(64):x}', type=account, app_id='shop',
                                   application_headers=headers)
            channel.basic_publish(message, routing_key=queue)
            if i % 100 == 0:
                channel.queue_declare(queue, passive=True)
        channel.queue_declare(queue, passive=True)


@pytest.fixture(name='start')
def make_start(bus, held_api, start_bridge):
    def start(mem_max, **routes):
        with bus.channel() as channel:
            for name in routes:
                channel.queue_declare(name, durable=True, auto_delete=False)
        to = {'url': held_api.server.url + '/{event_type}', 'timeout': '5m'}
        routes = [{'name': name, 'from': {'queue': name}, **settings, 'to': to | settings.get('to', {})} for name, settings in routes.items()]
        return start_bridge(bridge_config(bus.url(), *routes, mem_max=f'{mem_max}MiB', admin={'listen': '127.0.0.1:0'}, park={'ladder': ['1s']}),
                            services=False).ready()
    return start


def is_waiting(bridge, route):
    return value(Admin(bridge).metrics(), 'memory_waiting', route=route) == 1


def fill(bus, bridge, route, events, step):
    """Publish to an ordered route until the route waits for memory. Returns the count of events."""
    def unacknowledged():
        state = Admin(bridge).route(route)
        return state['held'] + state['inflight']

    count = 0
    while not is_waiting(bridge, route):
        publish(bus, route, events * step)
        count += len(events) * step
        poll(lambda: unacknowledged() == count, f'{count} unacknowledged events')
    return count


@pytest.mark.long
@pytest.mark.parametrize('size, step', [(200, 50), (8 * KIB, 40), (64 * KIB, 10), (400 * KIB, 1)])
def test_a_route_uses_half_of_mem_max_before_it_reports_a_lack_of_memory(bus, start, size, step):
    bridge = start(48, orders=BLOCKING)
    idle = bridge.rss_bytes()
    fill(bus, bridge, 'orders', [event('held', size)], step)
    grown = bridge.rss_bytes() - idle
    print(f'{grown / MIB:.1f} of 48 MiB')
    assert 24 * MIB <= grown and bridge.rss_bytes(at_most=True) - idle <= 48 * MIB
    for command in 'top', 'doctor':
        assert 'route orders is waiting for memory' in run_program(command, f'--admin={Admin(bridge).address.removeprefix("http://")}').stdout


@pytest.mark.long
@pytest.mark.parametrize('to', [SET, JQ, ALL_STEPS], ids=['transform', 'jq', 'all'])
def test_an_ordered_route_that_copies_bodies_uses_half_of_mem_max(bus, held_api, start, to):
    bridge = start(48, orders=BLOCKING | {'to': to})
    idle = bridge.rss_bytes()
    count = fill(bus, bridge, 'orders', [event('held', size * KIB, is_dense=False) for size in (1, 300, 60, 8, 2)], 1)
    print(f'{(bridge.rss_bytes() - idle) / MIB:.1f} of 48 MiB')
    assert bridge.rss_bytes() - idle >= 24 * MIB
    held_api.release.set()
    poll(lambda: len(held_api.accepted) == count, 'all events')
    poll(lambda: value(Admin(bridge).metrics(), 'memory_bytes') < 2 * MIB, 'free memory')
    assert bridge.rss_bytes(at_most=True) - idle <= 48 * MIB


@pytest.mark.long
def test_large_events_behind_small_events_of_many_keys_keep_the_memory_for_their_copies(bus, held_api, start):
    bridge = start(48, orders=BLOCKING | {'order_key': '{headers.key}', 'concurrency': 64, 'to': SET})
    idle = bridge.rss_bytes()
    for key in range(30):
        publish(bus, 'orders', [event('held', KIB), event('last', MIB, is_dense=False), event('free', KIB)], key=str(key))
    poll(lambda: is_waiting(bridge, 'orders') and len(held_api.held) >= 10, 'a full route')
    keys = len(held_api.held)
    held_api.release.set()
    poll(lambda: sum(size > MIB for size in held_api.held) >= keys - 1, 'the large requests')
    assert bridge.rss_bytes(at_most=True) - idle <= 32 * MIB, 'the reserve is in use'


def test_a_retry_is_not_charged_again_for_a_copy_that_a_later_event_covers(bus, held_api, start):
    held_api.failures = [504] * 1000
    bridge = start(48, orders=BLOCKING | {'to': SET, 'backoff': {'base': '20ms', 'cap': '20ms'}})
    publish(bus, 'orders', [event('fail', MIB, is_dense=False)] * 2)
    poll(lambda: sum(Admin(bridge).route('orders')[key] for key in ('held', 'inflight')) == 2, 'both events')
    left = len(held_api.failures)
    poll(lambda: len(held_api.failures) <= left - 2, 'a retry')
    assert round(value(Admin(bridge).metrics(), 'memory_bytes') / MIB) == 3


@pytest.mark.long
@pytest.mark.parametrize('to, is_dense', [(GZIP, True), (JQ, False), (ALL_STEPS, False)], ids=['gzip', 'jq', 'all'])
def test_a_request_is_charged_the_size_of_its_copy(bus, held_api, start, to, is_dense):
    bridge = start(48, orders={'concurrency': 500, 'to': to})
    idle = bridge.rss_bytes()
    while not is_waiting(bridge, 'orders'):
        count = len(held_api.held)
        publish(bus, 'orders', [event('held', 300 * KIB, is_dense)])
        poll(lambda count=count: len(held_api.held) > count or is_waiting(bridge, 'orders'), 'the request')
    print(f'{(bridge.rss_bytes() - idle) / MIB:.1f} of 48 MiB')
    assert 24 * MIB <= bridge.rss_bytes() - idle <= 32 * MIB


@pytest.mark.long
def test_each_route_of_a_shared_source_is_charged_its_copy(bus, held_api, start):
    """Routes that lack the memory get the event through their backlog queues."""
    bridge = start(48, **{f'shop{i or ""}': {'from': {'queue': 'shop'}, 'to': SET} for i in range(12)})
    idle = bridge.rss_bytes()
    publish(bus, 'shop', [event('held', 1500 * KIB, is_dense=False)] * 12)
    poll(lambda: any(is_waiting(bridge, f'shop{i}') and Admin(bridge).route(f'shop{i}')['parked'] for i in range(1, 12)), 'a route without memory')
    held_api.release.set()
    poll(lambda: len(held_api.accepted) == 12 * 12, 'all events on all routes')
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 48 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 48 * MIB


@pytest.mark.long
@pytest.mark.parametrize('mem_max, count, size, to', [(32, 40, 900 * KIB, SET), (128, 300, 50 * KIB, {})], ids=['memory', 'count'])
def test_a_shared_source_drains_within_mem_max_during_an_alarm(broker, bus, held_api, start, mem_max, count, size, to):
    """RabbitMQ announces an alarm when a connection publishes during the alarm, and a copy that is sent earlier waits for the alarm's end.

    So the test holds the events unacknowledged, until the probe for a backlog queue has provoked the announcement."""
    with contextlib.ExitStack() as alarm:
        with bus.channel() as holder:
            holder.queue_declare('shop', durable=True, auto_delete=False)
            publish(bus, 'shop', [event('held', size, is_dense=False)] * count)
            for _ in range(count):
                poll(lambda: holder.basic_get('shop') is not None, 'an event')
            alarm.enter_context(broker.memory_alarm())
            bridge = start(mem_max, **{f'shop{i or ""}': {'from': {'queue': 'shop'}, 'to': to} for i in range(6)})
            bridge.wait_log('TRANSPORT-BLOCKED')
            idle = bridge.rss_bytes()
        poll(lambda: bridge.lines('MEMORY-FULL') or value(Admin(bridge).metrics(), 'memory_bytes') > 48 * MIB, 'a full source')
        held_api.release.set()
        held_api.wait_for(6 * count)
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of {mem_max} MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= mem_max * MIB


@pytest.mark.long
def test_a_shared_source_keeps_draining_if_an_alarm_begins_while_copies_wait(broker, bus, held_api, start_bridge):
    """A proxy holds the copies, as a slow broker would. The copies in the sockets' buffers arrive only after the alarm."""
    count = 1000
    routes = [{'name': f'shop{i}', 'from': {'queue': 'shop'}, 'to': {'url': held_api.server.url + '/held', 'timeout': '5m'}} for i in range(4)]
    with bus.channel() as channel:
        channel.queue_declare('shop', durable=True, auto_delete=False)
    with AmqpProxy(broker.port) as proxy:
        bridge = start_bridge(bridge_config(bus.url().replace(f':{broker.port}', f':{proxy.port}'), *routes, mem_max='200MiB'), services=False).ready()
        copies = proxy.at('client', 'basic.publish body', hold, containing=b'"account"')
        publish(bus, 'shop', [event('held', 50 * KIB)] * count)
        bridge.wait_log('MEMORY-FULL')
        held_api.release.set()
        with broker.memory_alarm():
            copies.release()
            held_api.wait_for(4 * (count - 300))
        held_api.wait_for(4 * count)
        assert bridge.drain() == 0
    assert len(held_api.accepted) == 4 * count


@pytest.mark.long
@pytest.mark.parametrize('body', [gzip.compress(b'x' * 16 * MIB), gzip.compress(b'x' * 10 * MIB)[:-4]], ids=['too large', 'truncated'])
def test_an_abandoned_decompression_keeps_no_memory(bus, held_api, start, body):
    bridge = start(32, exports={'concurrency': 12})
    idle = bridge.rss_bytes()
    publish(bus, 'exports', [('held', body)] * 12)
    poll(lambda: held_api.held == [len(body)] * 12, 'all requests')
    assert bridge.rss_bytes(at_most=True) - idle <= 32 * MIB


@pytest.mark.long
@pytest.mark.parametrize('settings, headers', [({'concurrency': 400}, {}), ({'concurrency': 400}, {'x-celadon-not-before': 0}), (BLOCKING, {})],
                         ids=['unordered', 'parked', 'ordered'])
def test_large_headers_are_charged(bus, held_api, start, settings, headers):
    bridge = start(32, orders=settings)
    idle = bridge.rss_bytes()
    publish(bus, 'orders', [event('held', 200)] * 500, trace='x' * 60 * KIB, **headers)
    bridge.wait_log('MEMORY-FULL')
    held_api.release.set()
    held_api.wait_for(500)
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 32 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 32 * MIB


def test_headers_do_not_make_the_largest_event_too_large(bus, held_api, start):
    start(8, orders={})
    publish(bus, 'orders', [('free', 'x' * MIB)], trace='x' * 100 * KIB)
    poll(lambda: held_api.accepted == [MIB], 'the event')


@pytest.fixture(name='caller')
def make_caller(bus):
    with contextlib.closing(PythonCaller(bus, 'compute')) as caller:
        yield caller


def rpc_route(url):
    return {'from': {'rpc': {'topic': 'compute', 'server': 'one', 'exchange': 'x'}}, 'to': {'url': url}}


@pytest.mark.long
def test_an_rpc_route_reports_a_lack_of_memory(held_api, start, caller):
    bridge = start(16, rpc=rpc_route(held_api.server.url + '/held'))
    assert not is_waiting(bridge, 'rpc')
    for _ in range(8):
        caller.cast('store', {'data': 'x' * 400 * KIB})
    poll(lambda: is_waiting(bridge, 'rpc'), 'a route without memory')
    assert 'route rpc is waiting for memory' in run_program('top', f'--admin={Admin(bridge).address.removeprefix("http://")}').stdout
    held_api.release.set()
    poll(lambda: len(held_api.accepted) == 8 and not is_waiting(bridge, 'rpc'), 'all casts')


@pytest.mark.long
def test_two_full_routes_leave_memory_for_the_largest_rpc_request(bus, held_api, start, caller):
    bridge = start(32, first=BLOCKING, second=BLOCKING, rpc=rpc_route(held_api.server.url + '/free'))
    idle = bridge.rss_bytes()
    for name in 'first', 'second':
        fill(bus, bridge, name, [event('held', 100 * KIB)], 10)
    caller.cast('store', {'data': [[1]] * 40_000})
    poll(lambda: held_api.accepted, 'the cast')
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 32 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 32 * MIB


@pytest.mark.long
def test_the_reserve_holds_first_events_responses_and_dead_letters_together(bus, held_api, start):
    """Each large event has a sixteenth of mem_max, and each response has nearly the largest size."""
    stuck = {f'stuck{i}': {'to': ALL_STEPS} for i in range(4)}
    with FaultServer(answer_with(200, body=b'x' * 5 * MIB)) as replying:
        bridge = start(128, first=BLOCKING, second=BLOCKING, **stuck, healthy={}, dead={'max_message': '1MiB'},
                       jobs={'from': {'queue': 'jobs', 'reply': True}, 'to': {'url': replying.url}})
        idle = bridge.rss_bytes()
        for name in 'first', 'second':
            fill(bus, bridge, name, [event('held', 400 * KIB)], 10)
        publish(bus, 'dead', [event('free', 8 * MIB, is_dense=False)] * 3)
        poll(lambda: Admin(bridge).route('dead')['dead'] == 3, 'the dead letters')
        for name in stuck:
            publish(bus, name, [event('held', 8 * MIB, is_dense=False)])
        poll(lambda: any(is_waiting(bridge, name) for name in stuck), 'a full reserve')
        publish(bus, 'healthy', [event('free', 8 * KIB)] * 10)
        assert {len(reply.body) for reply in ask(bus, *[b'x'] * 10)} == {5 * MIB}
        poll(lambda: len(held_api.accepted) == 10, 'the small events')
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 128 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 128 * MIB


@pytest.mark.long
def test_memory_that_small_events_have_freed_does_not_add_to_large_events(bus, held_api, start):
    """The last small event stays, so malloc cannot shrink its heap."""
    bridge = start(48, small=BLOCKING, large=BLOCKING, last={})
    idle = bridge.rss_bytes()
    count = fill(bus, bridge, 'small', [event('held', 60 * KIB)], 20)
    publish(bus, 'last', [event('last', 100 * KIB)])
    poll(lambda: len(held_api.held) == 2, 'the last event')
    held_api.release.set()
    poll(lambda: len(held_api.accepted) == count, 'the small events')
    fill(bus, bridge, 'large', [event('last', MIB, is_dense=False)], 1)
    print(f'{(bridge.rss_bytes(at_most=True) - idle) / MIB:.1f} of 48 MiB')
    assert bridge.rss_bytes(at_most=True) - idle <= 48 * MIB


@pytest.mark.long
def test_mixed_sizes_on_several_routes_stay_within_mem_max(bus, held_api, start, rng):
    routes = {'plain': {'concurrency': 64}, 'copying': {'concurrency': 64, 'to': SET}, 'ordered': BLOCKING}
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


@pytest.mark.long
def test_a_route_that_is_full_of_large_events_leaves_another_route_its_concurrency_and_its_largest_event(bus, held_api, start):
    """The JSON event returns from a delay queue."""
    bridge = start(128, dead=BLOCKING, healthy={'concurrency': 16}, large={'hold_max': '100ms', 'backoff': {'base': '1s'}},
                   compressed={'to': GZIP}, changed={'to': ALL_STEPS})
    fill(bus, bridge, 'dead', [event('held', 1400 * KIB)], 8)
    publish(bus, 'large', [event('free', 16 * MIB - KIB, is_dense=False), event('fail', 2 * MIB)])
    poll(lambda: len(held_api.accepted) == 2, 'the largest events')
    assert Admin(bridge).route('large')['parked'] == 1
    publish(bus, 'compressed', [event('free', 16 * MIB - KIB, is_dense=False)])
    poll(lambda: len(held_api.accepted) == 3, 'the largest event with a copy')
    publish(bus, 'changed', [event('free', 12 * MIB - KIB, is_dense=False)])
    poll(lambda: len(held_api.accepted) == 4, 'the largest event that can be transformed')
    publish(bus, 'healthy', [event('held', 250 * KIB)] * 16)
    poll(lambda: len(held_api.held) == 1 + 16, '16 requests in flight')


@pytest.mark.long
@pytest.mark.parametrize('to', [SET, {'transform': {'jq': '{account}'}}], ids=['transform', 'jq'])
def test_two_full_routes_leave_memory_for_a_large_event_with_two_copies(bus, held_api, start, to):
    """A copy is charged before it is made. jq's result is small, because printing 8 MiB can exceed jq's limit of CPU time."""
    bridge = start(128, first=BLOCKING, second=BLOCKING, copying={'to': to})
    for name in 'first', 'second':
        fill(bus, bridge, name, [event('held', MIB, is_dense=False)], 10)
    publish(bus, 'copying', [event('free', 8 * MIB, is_dense=False), event('free', 200)])
    poll(lambda: len(held_api.accepted) == 2, 'both events')


@pytest.mark.long
@pytest.mark.parametrize('sizes', [[8 * KIB], [KIB] * 18 + [12 * KIB, 130 * KIB]], ids=['equal', 'mixed'])
def test_the_mem_max_of_the_payments_recipe_holds_5000_payments_of_8_kib(bus, held_api, start, sizes):
    recipe = (Path(__file__).parents[2] / 'docs/guides/payments.md').read_text(encoding='utf-8')
    bridge = start(int(re.search(r'mem_max: (\d+)MiB', recipe)[1]), payments=BLOCKING)
    publish(bus, 'payments', [event('held', sizes[i % len(sizes)]) for i in range(4999)] + [event('free', 8 * KIB)])
    poll(lambda: held_api.accepted, 'the payment of another account')
    assert not bridge.lines('MEMORY-FULL')
