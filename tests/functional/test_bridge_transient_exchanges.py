# SPDX-License-Identifier: Apache-2.0
"""A source exchange that vanishes, and that only its owner may declare again."""

import contextlib
import itertools
import threading
import time

import amqp
import pytest

from oracle import notification
from parts import Admin, declared, poll, releases
from parts.admin import value
from parts.diagnosed import Diagnosed, binding, count_broker_errors

pytestmark = pytest.mark.brokers

MISSING = "no exchange 'shop'"
KEY = 'notifications.info'
POOL = {'name': 'pool', 'from': {'notifications': {'exchange': 'shop', 'pool': 'pool', 'quorum': True}}}


def connected(bridge, *routes):
    metrics = Admin(bridge).metrics()
    return {value(metrics, 'source_connected', route=route) for route in routes}


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('was_running', [True, False])
def test_routes_share_one_poller_without_backoff_and_report_until_they_are_bound(bus, api, start_bridge, was_running):
    names = ['a', 'b', 'c']
    site = Diagnosed(bus, api.url, *(binding(name, keys=['paid', 'sent']) for name in names))
    if was_running:
        site.declare_exchange('direct', durable=False)
    begun = time.monotonic()
    bridge = start_bridge(site.config, services=False)
    if was_running:
        bridge.ready()
        bus.delete_exchange('shop')
        bus.close_connections()
    down, up = ('TRANSPORT-NOT-RESTORED', 'TRANSPORT-RESTORED') if was_running else ('BRIDGE-ROUTE-WAITS', 'BRIDGE-ROUTE-OPENED')

    poll(lambda: count_broker_errors(bus, MISSING) >= 40, 'more polls than a backoff allows')
    first_attempts, polls_per_second = 2 * len(names), 5
    assert count_broker_errors(bus, MISSING) <= first_attempts + polls_per_second * (time.monotonic() - begun) + 1
    assert connected(bridge, *names) == {0} and Admin(bridge).ask('/readyz').status == 503
    assert len(bridge.lines(down)) == len(names) and 'shop' not in bus.exchanges()

    site.declare_exchange('direct', durable=False)
    poll(lambda: connected(bridge, *names) == {1}, 'the bindings')
    for key in 'paid', 'sent':
        bus.publish('{}', exchange='shop', key=key)
    api.answered.wait_for(2 * len(names))
    assert bridge.drain() == 0 and len(bridge.lines(up)) == len(names)


@pytest.mark.sanitized
def test_another_route_polls_after_a_reload_has_removed_the_polling_route(bus, api, start_bridge):
    site = Diagnosed(bus, api.url, binding('a'), binding('b'), {})
    site.declare()
    bridge = start_bridge(site.config, services=False).ready()
    del site.routes[0]
    site.write_config(site.url)
    bridge.reload(site.config)
    site.declare_exchange()
    assert 'route=b ' in bridge.wait_log('BRIDGE-ROUTE-OPENED').text
    assert bridge.drain() == 0 and 'a' not in bus.queues()


def test_a_binding_does_not_keep_a_pool_from_restoring_their_exchange(bus, api, start_bridge):
    if not bus.takes_transient_queues:
        pytest.skip('pools restore no exchange on this broker')
    site = Diagnosed(bus, api.url, *(binding(name) for name in 'abc'), {'name': 'pool', 'from': {'notifications': {'exchange': 'shop', 'pool': 'pool'}}})
    site.declare_exchange(durable=False)
    with_pool = site.config
    site.routes.pop()
    site.write_config(site.url)
    bridge = start_bridge(site.config, services=False).ready()
    bridge.reload(with_pool)  # so the other bindings are tried first
    bus.delete_exchange('shop')
    bus.close_connections()
    bridge.wait_log('TRANSPORT-EXCHANGE-RESTORED')
    poll(lambda: connected(bridge, *'abc') == {1}, 'the bindings')


class Owner:
    """Declares the exchange on each connection, and publishes until close(). `routed` and `returned` have the ids of the confirmed events."""

    def __init__(self, bus, durable):
        self.routed, self.returned = [], []
        self._numbers = itertools.count()
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(bus, durable))
        self._thread.start()

    def wait_until_routed(self):
        count = len(self.routed) + 10
        poll(lambda: len(self.routed) >= count, 'routed events')

    def close(self):
        self._stop.set()
        self._thread.join()

    def _run(self, bus, durable):
        while not self._stop.wait(0.05):
            with contextlib.suppress(OSError, amqp.AMQPError, amqp.exceptions.MessageNacked), bus.channel() as channel:
                channel.exchange_declare('shop', 'topic', durable=durable, auto_delete=False)
                self._publish(channel)

    def _publish(self, channel):
        returns = []
        channel.events['basic_return'].add(lambda *details: returns.append(details))
        while not self._stop.wait(0.02):
            number = next(self._numbers)
            message = amqp.Message(notification(number), content_type='application/json', delivery_mode=2)
            channel.basic_publish_confirm(message, exchange='shop', routing_key=KEY, mandatory=True, timeout=10)
            (self.returned if returns else self.routed).append(f'id-{number}')
            returns.clear()


@pytest.mark.long
@pytest.mark.parametrize('source, durable, is_stopped', [
    (binding(quorum=True), False, False), (POOL, False, False), (POOL, False, True), (binding(quorum=True), True, True)],
    ids=['binding', 'pool', 'stopped', 'stopped-durable'])
def test_a_broker_restart_loses_only_the_events_that_a_transient_exchange_could_not_route(
        restartable_broker, bus, api, start_bridge, source, durable, is_stopped):
    keeps_binding = durable or restartable_broker.version == releases.NEWEST
    site = Diagnosed(bus, api.url, source)
    site.declare_exchange(durable=durable)
    before = declared(bus)[1]['shop']
    bridge = start_bridge(site.config, services=False).ready()
    with contextlib.closing(Owner(bus, durable)) as owner:
        owner.wait_until_routed()
        if is_stopped:
            assert bridge.drain() == 0
        restartable_broker.stop()
        restartable_broker.start()
        if is_stopped:
            if keeps_binding:
                owner.wait_until_routed()
            else:
                poll(lambda: len(owner.returned) >= 10, 'the loss that the guarantees name')
            bridge = start_bridge(site.config, services=False)
        owner.wait_until_routed()
    api.answered.wait_for_each(set(owner.routed), lambda request: request.key)
    assert not (keeps_binding and owner.returned)
    assert declared(bus)[1]['shop'] == before and bridge.drain() == 0
