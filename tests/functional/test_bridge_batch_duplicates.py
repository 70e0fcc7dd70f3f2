# SPDX-License-Identifier: Apache-2.0
"""With `status: {409: ok}`, one duplicate must not acknowledge the new events of its batch."""

import json
import time

import pytest

from parts import Admin, bridge_config, poll, value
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
    assert not any(queue.ready for queue in bus.queues().values())


@pytest.mark.long
@pytest.mark.parametrize('duplicates, settings', [({1, 20}, {}), (ORDERS, {'max_attempts': 3}), (ORDERS, {'hold_max': '0s'})],
                         ids=['two duplicates', 'only duplicates', 'parked'])
def test_a_split_ends_although_the_timeout_allows_only_three_requests(bus, api, start_bridge, duplicates, settings):
    def respond_slowly(request):
        time.sleep(0.7)
        return database(request)

    database = BulkApi()
    database.stored = set(duplicates)
    api.respond = respond_slowly
    deliver_one_batch(bus, api, start_bridge, '2s', **settings)
    assert database.stored == set(ORDERS)
