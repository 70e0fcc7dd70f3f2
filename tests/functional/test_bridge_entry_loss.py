# SPDX-License-Identifier: Apache-2.0
"""Nothing is lost and nothing mixed up of the requests that become messages, whoever is killed."""

import contextlib
import http.client
import os

import pytest

from parts import bridge_config, entry_config, process
from parts.senders import Senders
from parts.waiting import PATIENCE_S

REQUESTS = int(os.environ.get('CELADON_REQUESTS', '4000'))
KILLS = int(os.environ.get('CELADON_KILLS', '2'))


def kill_all(broker, starts, senders, rng):
    """Kill the broker and the bridges of these functions, each KILLS times. Returns the bridges that are there in the end."""
    bridges, count = [start() for start in starts], len(senders.ids)

    def kill(numbers):
        for number in numbers:
            bridges[number].kill()
            bridges[number] = starts[number]()

    for begun in sorted(rng.sample(range(count), KILLS)):
        senders.wait_for(begun)
        broker.kill()
        with_it = {number for number in range(len(bridges)) if rng.randrange(2)}
        kill(with_it)
        broker.start()
        senders.wait_for(min(count, begun + rng.randrange(count // KILLS)))
        kill(set(range(len(bridges))) - with_it)
    senders.join()
    return bridges


@pytest.mark.long
@pytest.mark.parametrize('kind', ['classic', 'quorum'])
def test_what_has_its_202_is_in_the_queue_whoever_dies(restartable_broker, start_bridge, rng, note, kind):
    """CELADON_REQUESTS and CELADON_KILLS say how many."""
    bus, port = restartable_broker.vhost(), process.free_port()
    bus.bind_queue('orders', durable=True, arguments={'x-queue-type': kind})
    restartable_broker.sync()  # or it forgets the new queue, with all that is in it
    senders = Senders(port, REQUESTS)
    bridge, = kill_all(restartable_broker, [lambda: start_bridge(entry_config(bus.url(), port=port), services=False)], senders, rng)
    assert bridge.ready().drain() == 0
    there = [message.properties['message_id'] for message in bus.take('orders', seconds=senders.seconds)]
    note(f'{REQUESTS:,} requests, {senders.tries - REQUESTS:,} tried again, {len(there) - len(set(there)):,} copies')
    assert senders.stored == senders.ids and not senders.mixed_up
    assert senders.ids - set(there) == set()


@pytest.mark.long
def test_nobody_gets_the_answer_to_another_call_whoever_dies(restartable_broker, start_bridge, api, rng, note):
    """From HTTP through the queue to a web server, and back."""
    bus, port, count = restartable_broker.vhost(), process.free_port(), REQUESTS // 10
    ask = {'name': 'ask', 'from': {'http': '/ask'}, 'to': {'queue': 'asked', 'reply': True, 'timeout': '5s'}}
    answer = {'name': 'answer', 'from': {'queue': 'asked', 'reply': True}, 'to': {'url': api.url}}
    api.respond = lambda request: (200, {'body': request.body.decode(), 'Content-Type': 'text/plain'})
    bus.bind_queue('asked', durable=True)
    restartable_broker.sync()
    senders = Senders(port, count, path='/ask')
    bridges = kill_all(restartable_broker, [lambda: start_bridge(entry_config(bus.url(), ask, port=port), services=False),
                                            lambda: start_bridge(bridge_config(bus.url(), answer), services=False)], senders, rng)
    assert [bridge.ready().drain() for bridge in bridges] == [0, 0]
    note(f'{count:,} calls, {senders.tries - count:,} tried again, {len(api.requests) - count:,} made more than once')
    assert senders.stored == senders.ids and not senders.mixed_up


@pytest.mark.brokers
def test_of_two_requests_with_equal_ids_and_bodies_only_the_routed_one_gets_202(bus, ask):
    """The broker returns a message without its delivery tag, before the quorum queue has confirmed the earlier message."""
    with bus.channel() as channel:
        channel.exchange_declare('regions', 'headers', durable=True, auto_delete=False)
        channel.queue_declare('eu', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'})
        channel.queue_bind('eu', 'regions', arguments={'region': 'eu'})
    to = {'exchange': 'regions', 'routing_key': 'order', 'headers': {'region': '{path.region}'}, 'properties': {'message_id': '{json:/id}'}}
    bridge, _ = ask(bus.url(), {'name': 'regions', 'from': {'http': '/regions/{region}'}, 'to': to})
    port = int(bridge.wait_log('BRIDGE-HTTP').text.rpartition(':')[2])
    statuses = {'eu': set(), 'nowhere': set()}

    with contextlib.ExitStack() as stack:
        connections = {region: stack.enter_context(contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, timeout=PATIENCE_S)))
                       for region in statuses}
        for number in range(20):
            for region, connection in connections.items():
                connection.request('POST', f'/regions/{region}', b'{"id": "%d"}' % number, {'Content-Type': 'application/json'})
            for region, connection in connections.items():
                response = connection.getresponse()
                response.read()
                statuses[region].add(response.status)
    assert statuses['eu'] == {202} and 202 not in statuses['nowhere']
    assert [message.properties['message_id'] for message in bus.take('eu', 20)] == [str(number) for number in range(20)]
