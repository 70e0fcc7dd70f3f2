# SPDX-License-Identifier: Apache-2.0
"""Commands that only read the queue of a worker or a route bring no event nearer to a dead letter, or else they say so."""

import contextlib
import json
import signal
import subprocess

import pytest

from parts import PATIENCE_S, bridge_config, poll, process, program, route, run_program
from parts.proxy import AmqpProxy, cut_before, hold
from parts.recovery_queue import TYPES, RecoveryQueue
from parts.worker_site import DEAD, QUEUE, RETRY, WorkerSite, publish_with_pika

pytestmark = pytest.mark.brokers

CHANGED, COUNTED, RESET = 'see the changed key', 'has not reset them', 'has reset the'
BESIDE_WORKER = 'TTL restarts'


def look(bus, queue, *words, url=None):
    done = run_program('bridge', 'dead-letters', *(words or ['summary']), '--json', '--queue', queue, '--url', url or bus.url())
    assert done.returncode in (0, 1), done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()], done.stderr


def declare(bus, queue, kind):
    bus.bind_queue(queue, 'shop', ['order.#'], durable=True, arguments=TYPES[kind])


# --- Routing keys ---


@pytest.mark.long
@pytest.mark.parametrize('queue', [QUEUE, RETRY])
def test_a_worker_sees_the_original_routing_key_of_a_republished_event(bus, queue):
    declare(bus, queue, 'republished')
    bus.publish(b'{"name": "rejected-1"}', exchange='shop', key='order.paid')
    for is_first in True, False:
        lines, errors = look(bus, queue, 'list', '--match', 'routing_key eq order.paid')
        assert len(lines) == 1 and (CHANGED in errors) == is_first
    with WorkerSite(bus, 'C', []) as site:
        site.start()
        site.wait_for_log('NOTIFICATION-DEAD-LETTER')
        headers = bus.take(DEAD, 1)[0].headers
    assert (headers['x-celadon-origin-exchange'], headers['x-celadon-origin-routing-key']) == ('shop', 'order.paid')


@pytest.mark.parametrize('queue', [QUEUE, pytest.param(DEAD, marks=pytest.mark.long)])
def test_a_route_treats_a_republished_event_like_its_original(bus, api, start_bridge, queue):
    declare(bus, queue, 'republished')
    bus.publish(b'{}', exchange='shop', key='order.paid', properties={'message_id': 'order-17'})
    assert CHANGED in look(bus, queue)[1]
    bus.publish(b'{}', exchange='shop', key='order.paid', properties={'message_id': 'order-17'})
    api.hold().answer(422, 422)
    start_bridge(bridge_config(bus.url(), route(api.url + '/{exchange}/{routing_key}', 'orders', match=None, **{'from': {'queue': queue}})))
    first, second = api.requests.wait_for(2)
    assert first.path == second.path and first.path.endswith('/shop/order.paid')
    assert first.key == second.key
    for letter in bus.take('celadon.dead.orders', 2):
        assert [letter.headers[f'x-celadon-origin-{name}'] for name in ('exchange', 'routing-key', 'queue')] == ['shop', 'order.paid', queue]


@pytest.mark.long
def test_after_failed_moves_a_route_sees_the_original_routing_key(bus, api, start_bridge):
    declare(bus, QUEUE, 'requeued')
    bus.bind_queue('full', 'shop', [], durable=True, arguments={'x-max-length': 0, 'x-overflow': 'reject-publish'})
    bus.publish(b'{}', exchange='shop', key='order.paid')
    for _ in range(2):
        poll(lambda: bus.queue(QUEUE).ready == 1, 'the message')
        assert run_program('bus', 'move', '--url', bus.url(), QUEUE, 'full').returncode == 1
    start_bridge(bridge_config(bus.url(), route(api.url + '/{routing_key}', 'orders', match=None, **{'from': {'queue': QUEUE}})))
    assert api.requests.wait_for(1)[0].path.endswith('/order.paid')


@pytest.mark.long
def test_after_a_reset_beside_a_worker_a_dead_letter_exchange_gets_the_original_key(bus):
    """The key "audit" cannot stay, because the default exchange would also route its copy to the queue with that name."""
    bus.bind_queue(QUEUE, 'shop', ['#'], durable=True, arguments=TYPES['requeued'])
    for queue, keys in (RETRY, []), ('audit', []), ('expired', ['order.paid']), ('by-name', [f'{QUEUE}.#']):
        bus.bind_queue(queue, 'dlx', keys, durable=True)
    bus.set_policy('dlx', f'^{QUEUE}$', {'dead-letter-exchange': 'dlx'})
    for key in 'held', 'order.paid', 'audit', 'order.paid':
        bus.publish(b'{}', exchange='shop', key=key)
    with bus.channel() as worker, bus.channel() as channel:
        worker.basic_qos(0, 1, False)
        for queue in QUEUE, RETRY:
            worker.basic_consume(queue, callback=lambda message: None)
        errors = [look(bus, QUEUE)[1] for _ in range(9)]
        assert RESET in errors[-1] and CHANGED in errors[-1] and all(BESIDE_WORKER in text for text in errors)
        for key in 'order.paid', QUEUE, 'order.paid':
            message = channel.basic_get(QUEUE)
            assert message.delivery_info['routing_key'] == key and 'BCC' not in message.headers
            channel.basic_reject(message.delivery_tag, requeue=False)
        assert len(bus.take('expired', 2)) == 2 and bus.empty('audit') == []
        assert len(bus.take('by-name', 3)) == 3  # with the documented duplicates


@contextlib.contextmanager
def events_due_for_a_reset(bus, bodies, consumed=(QUEUE, RETRY), **headers):
    """The events wait behind a busy worker, and the next look resets their counts. Afterwards, the worker's own event b'held' is requeued."""
    declare(bus, QUEUE, 'requeued')
    bus.bind_queue(RETRY, 'shop', [], durable=True)
    bus.publish(b'held', *bodies, exchange='shop', key='order.paid', **headers)
    with bus.channel() as worker:
        worker.basic_qos(0, 1, False)
        for queue in consumed:
            worker.basic_consume(queue, callback=lambda message: None)
        assert not any(RESET in look(bus, QUEUE)[1] for _ in range(8))
        yield


@pytest.mark.long
def test_a_consumer_that_ignores_the_retry_queue_does_not_count_as_a_worker(bus):
    with events_due_for_a_reset(bus, [b'{}'], consumed=[QUEUE]):
        assert COUNTED in look(bus, QUEUE)[1]
        assert 'x-celadon-republished-by' not in bus.take(QUEUE, 1)[0].headers


@pytest.mark.long
def test_a_reset_beside_a_worker_warns_if_a_full_header_table_changes_the_key(bus):
    with events_due_for_a_reset(bus, [b'{}'], filler='x' * (64 * 1024 - 20)):
        assert CHANGED in look(bus, QUEUE)[1]
        assert bus.take(QUEUE, 1)[0].routing_key == QUEUE


@pytest.mark.long
@pytest.mark.parametrize('fault', [signal.SIGINT, signal.SIGKILL, 'lost connection'])
def test_an_interrupted_reset_beside_a_worker_loses_no_event_and_changes_no_key(bus, rng, fault):
    def has_every_event():
        found.extend(bus.empty(QUEUE))
        return {message.body for message in found} == {b'held', b'arrival', *bodies}

    bodies, found = [b'<%d>' % number for number in range(40)], []
    with events_due_for_a_reset(bus, bodies), AmqpProxy(bus.broker.port) as proxy:
        copy = proxy.at('client', 'basic.publish body', cut_before if fault == 'lost connection' else hold, containing=rng.choice(bodies))
        command = process.spawn([program(), 'bridge', 'dead-letters', 'summary', '--queue', QUEUE, '--url', bus.url(port=proxy.port)])
        copy.happened.wait_for(1)
        bus.publish(b'arrival', exchange='shop', key='order.paid')
        if fault != 'lost connection':
            command.send_signal(fault)
        copy.release()
        command.wait(PATIENCE_S)
    poll(has_every_event, 'every event')
    assert {message.routing_key for message in found} == {'order.paid'}
    assert len(found) - len(bodies) - 2 <= (0 if fault == signal.SIGINT else len(bodies))


@pytest.mark.long
@pytest.mark.parametrize('kind, consumed, warns', [('requeued', [QUEUE, RETRY], True), ('requeued', [], False), ('requeued', [QUEUE], False),
                                                   ('classic', [QUEUE, RETRY], False)])
def test_a_look_at_a_quorum_queue_beside_its_worker_warns_before_it_consumes(bus, kind, consumed, warns):
    for queue in QUEUE, RETRY:
        declare(bus, queue, kind)
    bus.publish(b'held', b'ready', exchange='shop', key='order.paid')
    with bus.channel() as worker, AmqpProxy(bus.broker.port) as proxy:
        worker.basic_qos(0, 1, False)
        for queue in consumed:
            worker.basic_consume(queue, callback=lambda message: None)
        delivery = proxy.at('broker', 'basic.deliver header', hold)
        command = process.spawn([program(), 'bridge', 'dead-letters', 'list', '--queue', QUEUE, '--url', bus.url(port=proxy.port)],
                                stderr=subprocess.PIPE, text=True)
        delivery.happened.wait_for(1)
        command.kill()
        errors = command.communicate(timeout=PATIENCE_S)[1]
        delivery.release()
    assert (BESIDE_WORKER in errors and 'list_queues' in errors) == warns


def test_a_queue_with_a_single_active_consumer_is_not_read(bus):
    bus.bind_queue(QUEUE, 'shop', ['#'], durable=True, arguments=TYPES['requeued'] | {'x-single-active-consumer': True})
    bus.publish(b'1', b'2', b'3', exchange='shop', key='order.paid')
    assert 'single active consumer' in look(bus, QUEUE, 'list')[1]
    assert [message.body for message in bus.take(QUEUE, 3)] == [b'1', b'2', b'3']


# --- Delivery counts ---


@pytest.mark.long
@pytest.mark.parametrize('queue, language', [(RETRY, 'Python'), (QUEUE, 'C')])
def test_random_looks_beside_a_worker_lose_and_dead_letter_no_event(bus, rng, queue, language):
    """The events wait in the retry queue during an outage, or in the source queue behind hanging handlers."""
    with WorkerSite(bus, language, [publish_with_pika]) as site:
        site.begin_outage()
        site.start(quorum=True, timeout=1000)
        site.publish(['hanging' if queue == QUEUE else 'good'] * 100)
        poll(lambda: bus.queue(queue).ready > 50, 'waiting events')
        errors = ''
        for _ in range(17):
            site.publish(['good'] * rng.randrange(3))
            errors += look(bus, queue, *rng.choice([['summary'], ['list'], ['show', '--limit', '1'], ['export', '--limit', '30']]))[1]
        assert RESET in errors
        site.kill()
        site.repair()
        site.start()
        assert site.finish() <= 10  # the kill can duplicate the events that the worker holds


def test_a_look_at_a_workers_queue_warns_with_no_delivery_limit(bus):
    declare(bus, QUEUE, 'requeued')
    bus.publish(b'{}', exchange='shop', key='order.paid')
    assert look(bus, QUEUE, 'list', '--no-delivery-limit')[1] == ''
    declare(bus, RETRY, 'requeued')
    assert COUNTED in look(bus, QUEUE, 'list', '--no-delivery-limit')[1]
    assert look(bus, QUEUE, 'list')[1] == ''
    assert bus.take(QUEUE, 1)[0].routing_key == 'order.paid'


@pytest.mark.long
def test_a_look_warns_if_the_user_may_not_reset_the_counts(bus):
    with RecoveryQueue(bus, QUEUE, 'requeued') as queue:
        queue.publish(3)
        queue.requeue(8)
        assert COUNTED in look(bus, DEAD, url=bus.url(bus.add_user(['.*', '', '.*'])))[1]
        assert look(bus, DEAD)[1] == ''
        assert not any(message.headers.get('x-delivery-count') for message in bus.take(DEAD, 3))


@pytest.mark.long
def test_a_look_beside_a_consumer_that_is_not_a_worker_warns_and_republishes_nothing(bus):
    with RecoveryQueue(bus, QUEUE, 'requeued') as queue, bus.channel() as channel:
        queue.publish(5)
        queue.requeue(8)
        channel.basic_qos(0, 1, False)
        channel.basic_consume(DEAD, callback=lambda message: None)
        errors = look(bus, DEAD, 'list', '--limit', '1')[1]
        assert COUNTED in errors and 'other consumer, later messages may have overtaken' in errors
        assert queue.take(DEAD, 4) == queue.ids[1:]


@pytest.mark.long
def test_a_crash_loop_ends_after_a_look_has_reset_its_count(bus):
    with WorkerSite(bus, 'C', [publish_with_pika]) as site:
        site.start(quorum=True)
        site.stop()
        name, = site.publish(['crashing'])
        for crashes in range(1, 8 + 15 + 1):
            site.launch()
            poll(lambda: site.count('attempt')[name] == crashes and bus.queue(QUEUE).ready == 1, 'the crash')
            assert crashes != 8 or RESET in look(bus, QUEUE)[1]
        site.launch()
        site.wait_for_log('NOTIFICATION-DEAD-LETTER')
        assert len(look(bus, DEAD, 'list', '--reason', 'delivery_limit')[0]) == 1
