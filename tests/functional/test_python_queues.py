# SPDX-License-Identifier: Apache-2.0
"""bus.worker(queue=…), bus.publish() and worker.stats()."""

import asyncio
import contextlib
import gzip
import http.client
import uuid

import pytest

from parts import PATIENCE_S, FileBus, process
from test_python_aio import aio, in_a_loop
from test_python_casts import until

QUEUE = 'orders'


@pytest.fixture
def file_bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


@pytest.fixture(params=['bus', 'file_bus', 'memory'])
def url(request):
    return f'memory://{uuid.uuid4()}' if request.param == 'memory' else request.getfixturevalue(request.param).url()


@in_a_loop
async def test_bodies_and_properties_are_unchanged_after_a_retry(url):
    async def handle(event):
        attempts[event.attempt][int(event.message_id)] = event
        if event.attempt == 1:
            raise OSError('disk full')

    bodies = [b'', b'\0\xff\0', b'text', b'null', b' {"a":  1.0} ', b'{"oslo.version": "2.0", "oslo.message": "{}"}', bytes(range(256)) * 1000]
    attempts, headers = {1: {}, 2: {}}, {'tenant': 'größe', 'binary': 'a\0b', 'nested': {'list': [1, True]}}
    async with aio.connect(url) as link, link.worker(handle, queue=QUEUE, concurrency=len(bodies)) as worker:
        for number, body in enumerate(bodies):
            await link.publish(QUEUE, body, message_id=str(number), headers=headers, content_type='text/plain', correlation_id='call-1')
        await until(lambda: worker.stats().handled == len(bodies))
    for events in attempts.values():
        assert {number: event.body for number, event in events.items()} == dict(enumerate(bodies))
        for event in events.values():
            assert (event.routing_key, event.content_type, event.correlation_id, event.reply_to) == (QUEUE, 'text/plain', 'call-1', None)
            assert headers.items() <= event.headers.items()
    assert attempts[2][0].headers['x-celadon-error'] == "OSError('disk full')"


@in_a_loop
async def test_stats_count_each_result_and_a_body_without_json_is_a_dead_letter(url):
    async def handle(event):
        if event.payload == 'fails':
            await until(lambda: not worker.stats().running)
            raise OSError

    letters = []
    async with aio.connect(url) as link:
        worker = link.worker(handle, queue=QUEUE)
        assert worker.stats() == aio.WorkerStats(running=False, stalled=False, handled=0, retried=0, dead_lettered=0)
        async with worker, link.worker(letters.append, queue=f'{QUEUE}.dead'):
            for payload in 'fails', b'<order/>', b'\xff', {'order': 17}, None, 7:
                await link.publish(QUEUE, payload)
            await until(lambda: worker.stats().handled == 3 and len(letters) == 2)
            assert worker.stats().running
    assert worker.stats() == aio.WorkerStats(running=False, stalled=False, handled=3, retried=1, dead_lettered=2)
    assert {letter.body for letter in letters} == {b'<order/>', b'\xff'}
    assert all('the body is not JSON' in letter.headers['x-celadon-error'] for letter in letters)


@in_a_loop
async def test_a_missing_queue_fails_publish_and_a_start_without_declare(url, caplog):
    async with aio.connect(url) as link:
        worker = link.worker(print, queue=QUEUE, declare=False)
        with pytest.raises(aio.MessagingException, match=QUEUE):
            await worker.__aenter__()
        assert 'WORKER-START-FAILED the worker of queue orders' in caplog.text and not worker.stats().running
        await link.check_health(PATIENCE_S)
        with pytest.raises(aio.MessageUndeliverable):
            await link.publish(QUEUE, 1)
        with pytest.raises(aio.MessagingException):
            await link.publish(QUEUE, 1, exchange='missing')


@in_a_loop
async def test_a_failed_start_calls_no_handler_for_the_events_of_the_retry_queue(bus):
    failed, started = [], []
    with bus.channel() as channel:
        for name in QUEUE, f'{QUEUE}.retry':
            channel.queue_declare(name, durable=True, auto_delete=False)
        bus.publish(b'17', exchange='', key=f'{QUEUE}.retry')
        consumer = channel.basic_consume(QUEUE, exclusive=True)
        async with aio.connect(bus.url()) as link:
            with pytest.raises(aio.MessagingException, match='exclusive'):
                await link.worker(failed.append, queue=QUEUE).__aenter__()
            channel.basic_cancel(consumer)
            async with link.worker(started.append, queue=QUEUE):
                await until(lambda: failed or started)
    assert (failed, [event.payload for event in started]) == ([], [17])


@in_a_loop
async def test_the_retry_queue_is_the_default_only_for_a_queue_with_concurrent_handlers(file_bus):
    async with aio.connect(file_bus.url()) as link:
        for options in [{'queue': 'plain'}, {'queue': 'serial', 'concurrency': 1}, {'queue': 'opted-out', 'retry_queue': False}, {'pool': 'pool'},
                        {'pool': 'opted-in', 'retry_queue': True}]:
            await link.worker(print, **options).__aenter__()
    assert {name for name in file_bus.queues() if name.endswith('.retry')} == {'plain.retry', 'opted-in.retry'}


@in_a_loop
async def test_one_handler_retries_in_place_and_keeps_the_order(monkeypatch):
    async def handle(event):
        attempts.append((event.payload.pop(), event.attempt))
        assert event.attempt == 2

    attempts = []
    monkeypatch.setattr('celadon._worker.worker.BACKOFF_S_MIN', 0.01)
    async with aio.connect('memory://serial') as link, link.worker(handle, queue=QUEUE, concurrency=1) as worker:
        await link.publish(QUEUE, ['create'])
        await link.publish(QUEUE, ['delete'])
        await until(lambda: worker.stats().handled == 2)
    assert attempts == [('create', 1), ('create', 2), ('delete', 1), ('delete', 2)]


@in_a_loop
async def test_the_event_has_the_properties_and_the_decompressed_json_of_another_producer(bus):
    events, body = [], gzip.compress(b'{"order": 17}')
    properties = {'content_encoding': 'gzip', 'app_id': 'shop', 'timestamp': 1700000000, 'priority': 3, 'reply_to': 'replies'}
    async with aio.connect(bus.url()) as link, link.worker(events.append, queue=QUEUE):
        bus.publish(body, exchange='', key=QUEUE, properties={**properties, 'type': 'order.paid'})
        await until(lambda: events)
    assert (events[0].body, events[0].payload, events[0].event_type) == (body, {'order': 17}, 'order.paid')
    assert {name: getattr(events[0], name) for name in properties} == properties


@in_a_loop
async def test_a_published_message_is_persistent_json_with_an_id_and_without_delivery_headers(bus):
    bus.bind_queue(QUEUE, 'shop', ['order.paid'], durable=True)
    delivery = {'x-celadon-retry-attempt': 3, 'x-delivery-count': 14, 'x-celadon-reason': 'rejected', 'x-celadon-dead-at': '2026-01-01T00:00:00Z',
                'x-celadon-attempts': 3}
    async with aio.connect(bus.url()) as link:
        await link.publish('order.paid', {'order': 17}, exchange='shop', headers={'tenant': 'a', **delivery})
    message, = bus.take(QUEUE, 1)
    assert (message.body, message.headers) == (b'{"order": 17}', {'tenant': 'a'})
    assert (message.properties['delivery_mode'], message.properties['content_type']) == (2, 'application/json')
    assert uuid.UUID(message.properties['message_id'])


@in_a_loop
async def test_a_repeated_publish_to_a_missing_exchange_fails_no_other_publish_and_succeeds_once_the_exchange_exists(bus):
    bus.bind_queue(QUEUE, 'shop', [QUEUE], durable=True)
    exchanges = ['shop'] * 20 + ['missing'] + ['shop'] * 20
    async with aio.connect(bus.url()) as link:
        with pytest.raises(aio.MessageDeliveryFailure, match='missing'):
            await link.publish(QUEUE, 1, exchange='missing')
        errors = await asyncio.gather(*(link.publish(QUEUE, 1, exchange=exchange) for exchange in exchanges), return_exceptions=True)
        assert [exchange for exchange, error in zip(exchanges, errors) if error] == ['missing']
        bus.bind_queue(QUEUE, 'missing', [QUEUE], durable=True)
        await link.publish(QUEUE, 1, exchange='missing')
    assert len(bus.take(QUEUE)) == len(exchanges)


@pytest.mark.long
@pytest.mark.parametrize('first', ['worker', 'bridge'])
@in_a_loop
async def test_a_worker_replies_to_the_caller_of_an_inbound_route_in_both_start_orders(bus, start_bridge, caplog, first):
    async def handle(event):
        with contextlib.suppress(aio.MessageUndeliverable):
            await link.publish(event.reply_to, {'booked': event.payload['order']}, correlation_id=event.correlation_id)

    def call():
        with contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, timeout=PATIENCE_S)) as connection:
            connection.request('POST', '/orders', b'{"order": 17}', {'Content-Type': 'application/json'})
            response = connection.getresponse()
            return response.status, response.read()

    port = process.free_port()
    config = (f'transport: {bus.url()}\nhttp: {{listen: "127.0.0.1:{port}"}}\n'
              'routes: [{name: orders, from: {http: /orders}, to: {queue: orders, reply: true}}]\n')
    if first == 'bridge':
        await asyncio.to_thread(start_bridge(config).ready)
    async with aio.connect(bus.url()) as link, link.worker(handle, queue=QUEUE):
        if first == 'worker':
            await asyncio.to_thread(start_bridge(config).ready)
        assert await asyncio.to_thread(call) == (200, b'{"booked": 17}')
    assert 'TRANSPORT-AS-IT-IS' not in caplog.text


@in_a_loop
async def test_publish_names_a_wrong_argument_and_times_out_without_a_broker():
    async with aio.connect(f'rabbit://127.0.0.1:{process.free_port()}/') as link:
        for name, value in [('routing_key', None), ('routing_key', 'ä' * 128), ('exchange', 'a\0'), ('message_id', 7), ('headers', ['a']), ('timeout', '1')]:
            with pytest.raises((TypeError, ValueError), match=f'^{name}='):
                await link.publish(**{'routing_key': QUEUE, 'payload': 1, name: value})
        with pytest.raises(ValueError, match='JSON'):
            await link.publish(QUEUE, {'price': float('nan')})
        with pytest.raises(aio.MessagingTimeout):
            await link.publish(QUEUE, 1, timeout=0.01)


def test_a_unit_test_calls_a_handler_without_a_bus():
    async def handle(event):
        handled.append((event.payload, event.event_type, event.attempt))

    handled = []
    for event in aio.Message({'order': 17}), aio.Message(b'[1]', attempt=2), aio.Event(7, event_type='order.paid'):
        asyncio.run(handle(event))
    assert handled == [({'order': 17}, '', 1), ([1], '', 2), (7, 'order.paid', 1)]
    with pytest.raises(aio.Reject):
        asyncio.run(handle(aio.Message(b'<order/>')))
