# SPDX-License-Identifier: Apache-2.0
"""With `status: {409: ok}`, one duplicate must not acknowledge the new events of its batch."""

import json
import re
import time
from pathlib import Path

import pytest
import yaml

from parts import Admin, bridge_config, lasting_queues, poll, value
from parts.bulk_api import BulkApi

ORDERS = range(1, 33)


def deliver_one_batch(bus, api, start_bridge, timeout, **settings):
    route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url, 'timeout': timeout}, 'status': {409: 'ok'},
             'batch': {'count': len(ORDERS), 'linger': '1s', 'format': 'ndjson'}, **settings}
    bus.bind_queue('orders', durable=True)
    bus.publish(*(json.dumps({'order_id': number}) for number in ORDERS))
    bridge = start_bridge(bridge_config(bus.url(), route, admin={'listen': '127.0.0.1:0'}, park={'ladder': ['1s']})).ready()
    admin = Admin(bridge)
    poll(lambda: value(admin.metrics(), 'settled_total', route='orders', outcome='ok') == len(ORDERS), 'the acknowledgement of all events')
    assert bridge.drain() == 0
    assert len(bridge.lines('BRIDGE-BATCH-HALVED')) == 1
    assert not any(queue.ready for queue in lasting_queues(bus).values())
    return bridge


@pytest.mark.long
@pytest.mark.parametrize('duplicates, settings', [({1, 20}, {}), (ORDERS, {'max_attempts': 3})], ids=['two duplicates', 'only duplicates'])
def test_a_split_ends_although_the_timeout_allows_only_three_requests(bus, api, start_bridge, duplicates, settings):
    def respond_slowly(request):
        time.sleep(0.7)
        return database(request)

    database = BulkApi()
    database.stored = set(duplicates)
    api.respond = respond_slowly
    deliver_one_batch(bus, api, start_bridge, '2s', **settings)
    assert database.stored == set(ORDERS)
    assert api.in_flight_max <= 8  # four requests, and on a busy machine four more that have timed out


@pytest.mark.long
def test_the_events_of_a_long_split_are_parked_at_hold_max_and_return(bus, api, start_bridge):
    def respond_slowly_at_first(request):
        if len(api.requests.items()) <= 20:  # longer than the 10 s for which any event may wait
            time.sleep(0.7)
        return database(request)

    database = BulkApi()
    database.stored = set(ORDERS) - {7, 31}
    api.respond = respond_slowly_at_first
    assert deliver_one_batch(bus, api, start_bridge, '2s', concurrency=len(ORDERS), hold_max='0s').times_parked() > 0
    assert database.stored == set(ORDERS)


@pytest.mark.long
@pytest.mark.parametrize('interruption', ['pause', 'reload', 'stop'])
def test_an_interrupted_wait_for_a_429_loses_and_reorders_no_event(bus, api, start_bridge, interruption):
    def respond(request):
        numbers = [event['number'] for event in json.loads(request.body)]
        if is_limited and len(numbers) == 2:
            return 429
        if duplicate in numbers:
            return 409
        stored.extend(numbers)
        return 201

    def config(timeout):
        route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url, 'timeout': timeout}, 'status': {409: 'ok'},
                 'batch': {'count': keys, 'linger': '1s'}, 'order': 'key', 'order_key': '{json:/key}'}
        return bridge_config(bus.url(), route, admin={'listen': '127.0.0.1:0'}, drain='5m')

    def publish(numbers):
        bus.publish(*(json.dumps({'number': number, 'key': number % keys}) for number in numbers))

    keys, duplicate, is_limited, stored = 8, 6, True, []
    api.respond = respond
    bus.bind_queue('orders', durable=True)
    publish(range(16))
    bridge = start_bridge(config('5m')).ready()
    assert 'split' in bridge.wait_log('BRIDGE-ROUTE-LIMITED').text
    publish(range(16, 24))
    if interruption == 'pause':
        admin = Admin(bridge)
        admin.post('/routes/orders/pause')
        poll(lambda: admin.route('orders')['delivered'] == 4, 'the acknowledgement of the first half')
        assert b'"number": 6' not in api.requests.items()[-1].body
        admin.post('/routes/orders/resume')
    elif interruption == 'reload':
        bridge.reload(config('4m'))
    else:
        assert bridge.drain() == 0
        bridge = start_bridge(config('5m')).ready()
    is_limited = False
    poll(lambda: len(stored) >= 23, 'all new events')
    assert bridge.drain() == 0 and not any(queue.ready for name, queue in lasting_queues(bus).items() if name != 'celadon.park.turn.orders')
    for key in range(keys):
        assert [number for number in stored if number % keys == key] == [number for number in range(key, 24, keys) if number != duplicate]


def test_the_guides_condition_for_duplicates_acknowledges_a_batch_that_the_api_has_stored(bus, api, start_bridge):
    def respond(request):
        orders = {event['order'] for event in json.loads(request.body)}
        errors = [{'ref': order, 'code': 'duplicate'} for order in orders & stored]
        stored.update(orders)
        return 409 if errors else 200, {'Content-Type': 'application/json', 'body': json.dumps({'errors': errors})}

    guide = (Path(__file__).parents[2] / 'docs/guides/batches.md').read_text()
    settings = yaml.safe_load(re.search(r'### Duplicates with .*?```yaml\n(.*?)```', guide, re.DOTALL)[1])
    route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url}, 'backoff': {'base': '10ms'}, **settings}
    stored, api.respond = {7}, respond
    bus.bind_queue('orders', durable=True)
    bus.publish(*(json.dumps({'order': number}) for number in ORDERS))
    admin = Admin(start_bridge(bridge_config(bus.url(), route, admin={'listen': '127.0.0.1:0'})).ready())
    poll(lambda: value(admin.metrics(), 'settled_total', route='orders', outcome='ok') == len(ORDERS), 'the acknowledgement of all events')
    assert stored == set(ORDERS)
