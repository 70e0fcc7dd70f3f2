# SPDX-License-Identifier: Apache-2.0
"""The bridge grows by no more than mem_max, whatever comes."""

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from oracle import notification
from parts import PATIENCE_S, Admin, FaultServer, Outcome, bridge_config, faults, on_both_buses, route
from test_bridge_flow import wait_for_all
from test_bridge_rpc import ask, caller, rpc  # pylint: disable=unused-import

MIB = 2**20

# Payloads that take 4, 28 and 80 times as much memory as their text. What has a fraction is parsed at once.
PAYLOADS = {
    'text': {'filler': 'x' * 500_000},
    'numbers': [0.5] + [1] * 40_000,
    'objects': [0.5] + [{}] * 10_000,
}


def assert_small(bridge, resting_bytes, mem_max):
    grown = bridge.rss_bytes(at_most=True) - resting_bytes
    assert grown < mem_max, f'{grown / MIB:.1f} MiB'
    print(f'{grown / MIB:.1f} MiB')


ORDERED = {'order': 'key', 'order_key': '{json:/publisher_id}'}


@on_both_buses
@pytest.mark.parametrize('payload, answer, flow', [
    pytest.param('text', 200, {}, marks=pytest.mark.long, id='text'), pytest.param('numbers', 400, {}, marks=pytest.mark.long, id='numbers-refused'),
    pytest.param('numbers', 200, ORDERED, marks=pytest.mark.long, id='numbers-ordered'), pytest.param('objects', 200, {}, id='objects')])
def test_a_backlog_larger_than_the_memory_goes_through_it(bus, api, start_bridge, payload, answer, flow):
    """Events of which a few fill mem_max, all at once."""
    api.respond = lambda request: time.sleep(0.01) or answer
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, **flow), mem_max='16MiB')).ready()
    resting = bridge.rss_bytes()
    bus.publish(*(notification(number, payload=PAYLOADS[payload]) for number in range(60)))

    api.answered.wait_for(60)
    assert_small(bridge, resting, 16 * MIB)
    api.respond = lambda request: 200
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.parametrize('flow', [{}, {'order': 'queue'}], ids=['any-order', 'ordered'])
def test_what_there_is_no_room_for_goes_back_once_and_not_again_and_again(bus, api, start_bridge, flow):
    """Quorum queues drop what is given back too often; RabbitMQ 4 does so unless it is told otherwise."""
    full = threading.Event()
    api.respond = lambda request: full.wait(PATIENCE_S) and 200
    bridge = start_bridge(bridge_config(bus.url(rabbit_quorum_queue='true'), route(api.url, **flow), mem_max='8MiB',
                                        admin={'listen': '127.0.0.1:0'})).ready()
    bus.limit_deliveries('celadon', 3)
    bus.publish(*(notification(number, payload={'filler': 'x' * 400_000}) for number in range(60)))

    Admin(bridge).wait_for_note('raise mem_max')
    bridge.wait_log('MEMORY-FULL')
    full.set()
    wait_for_all(api, 60)
    assert bridge.drain() == 0
    if flow:
        assert [request.key for request in api.requests.items()] == [f'id-{number}' for number in range(60)]


def reply_route(url):
    return route(url, **{'from': {'queue': 'jobs', 'reply': True}, 'match': None})


@pytest.fixture
def jobs(bus):
    with bus.channel() as channel:
        channel.queue_declare('jobs', durable=True, auto_delete=False)


@pytest.mark.long
def test_answers_that_are_too_many_for_the_memory_are_read_one_after_the_other(bus, jobs, start_bridge):
    """A hostile API, or a generous one: forty large answers, for each of which somebody waits."""
    large = 600_000
    with FaultServer(faults.answer_with(200, body=b'x' * large)) as server:
        bridge = start_bridge(bridge_config(bus.url(), reply_route(server.url), mem_max='16MiB')).ready()
        resting = bridge.rss_bytes()
        replies = ask(bus, *[b'x'] * 40)
        assert {len(reply.body) for reply in replies} == {large}
        assert_small(bridge, resting, 16 * MIB)
        assert bridge.drain() == 0


def test_an_answer_that_the_memory_is_too_small_for_is_cut_and_its_caller_told(bus, jobs, start_bridge):
    with FaultServer(faults.answer_with(200, body=b'x' * 4_000_000)) as server:
        bridge = start_bridge(bridge_config(bus.url(), reply_route(server.url), mem_max='16MiB')).ready()
        resting = bridge.rss_bytes()
        reply, = ask(bus, b'x')
        assert not reply.body and reply.headers['x-celadon-error'] == "the API's response is longer than max_message and mem_max allow"
        assert_small(bridge, resting, 16 * MIB)
        assert bridge.drain() == 0


@pytest.mark.long
def test_results_of_calls_are_within_the_memory_too(bus, api, start_bridge, caller):
    """Those that take too much when they are parsed are failures."""
    result = ['x' * 1000] * 400
    api.respond = lambda request: (200, {'body': '[' + '{},' * 100_000 + '1]' if request.path.endswith('dense') else json.dumps(result)})
    bridge = start_bridge(bridge_config(bus.url(), rpc(api), mem_max='16MiB')).ready()
    resting = bridge.rss_bytes()

    with ThreadPoolExecutor(16) as threads:
        outcomes = list(threads.map(caller.call, ['long'] * 40))
    assert outcomes == [Outcome(result)] * 40
    assert caller.call('dense') == Outcome(error=('RemoteError', "the API's response would need more than a quarter of mem_max when parsed"))
    assert_small(bridge, resting, 16 * MIB)
    assert bridge.drain() == 0


def test_an_event_that_would_take_too_much_to_parse_is_sent_as_it_is_where_nobody_wants_to_know_what_it_says(bus, api, start_bridge):
    large = notification(payload={'list': [{}] * 50_000})
    asking = route(api.url, name='asking', pool='asking', match=['json:/payload/state eq active'])
    bridge = start_bridge(bridge_config(bus.url(), route(api.url), asking, mem_max='16MiB')).ready()
    resting = bridge.rss_bytes()
    bus.publish(json.dumps({'oslo.version': '2.0', 'oslo.message': large.decode()}))

    assert api.requests.get(0).body == large
    dead, = bus.take('celadon.dead.asking', 1)
    assert dead.headers['x-celadon-reason'] == 'too_large'
    assert 'more than three eighths of mem_max' in dead.headers['x-celadon-error']
    assert_small(bridge, resting, 16 * MIB)
    assert bridge.drain() == 0
