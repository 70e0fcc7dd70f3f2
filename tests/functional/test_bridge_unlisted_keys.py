# SPDX-License-Identifier: Apache-2.0
"""An event whose routing key `keys` does not list is kept, and not sent. Events that only resemble such an event are sent."""

import pytest

from parts import Admin, bridge_config, on_both_buses, poll, run_program
from parts.diagnosed import Diagnosed

BOTH_KEYS = ['order.paid', 'card.stored']
DELAY_QUEUE = 'celadon.park.delay.1m'


def bound(api, keys, name='partner', queue='partner', exchange='shop', **settings):
    source = {'exchange': exchange, 'queue': queue, 'keys': keys, 'declare_exchange': exchange == 'shop'}
    return {'name': name, 'from': {'binding': source}, 'to': {'url': f'{api.url}/{name}'}, **settings}


def config(bus, *routes, delay='1m'):
    return bridge_config(bus.url(), *routes, park={'ladder': [delay]}, admin={'listen': '127.0.0.1:0'})


def publish(bus, key, exchange='shop', properties=None, **headers):
    """The routing key is the event's id too."""
    bus.publish(b'{"account": "acme"}', exchange=exchange, key=key, properties={'message_id': key, **(properties or {})}, **headers)


def sent(api):
    return [request.key for request in api.requests.items()]


def wait_for_count(bridge, counter, count, route='partner'):
    Admin(bridge).wait_for(f'/routes/{route}', lambda response: response.json()[counter] == count)


def replay(bridge):
    done = run_program('bridge', 'replay', bridge.config_path, '--route', 'partner')
    assert done.returncode == 0, done


@pytest.fixture
def start(start_bridge):
    return lambda text: start_bridge(text, services=False).ready()


@on_both_buses
def test_the_event_of_a_removed_key_is_parked_and_not_sent(bus, api, start):
    assert start(config(bus, bound(api, BOTH_KEYS))).drain() == 0
    bridge = start(config(bus, bound(api, ['order.paid'], on_expired='dead_letter')))
    publish(bus, 'card.stored', properties={'expiration': '3600000'})
    publish(bus, 'order.paid')
    parked, = bus.take(DELAY_QUEUE, 1)
    api.answered.wait_for(1)
    assert bridge.drain() == 0
    assert sent(api) == ['order.paid']
    assert parked.headers['x-celadon-parked-because'] == 'unlisted' and 'x-celadon-expires-ms' in parked.headers


@pytest.mark.long
@pytest.mark.parametrize('sharers', [[], ['other']], ids=['alone', 'shared source'])
def test_a_replay_sends_nothing_until_the_key_is_listed(bus, api, start, sharers):
    def with_keys(keys):
        return config(bus, bound(api, keys), *(bound(api, keys, name, match=['event_type eq none']) for name in sharers))

    assert start(with_keys(BOTH_KEYS)).drain() == 0
    bridge = start(with_keys(['order.paid']))
    publish(bus, 'card.stored')
    parked, = bus.take(DELAY_QUEUE, 1)
    five_minutes_later = {**parked.headers, 'x-celadon-age-ms': 300_000, 'x-celadon-not-before': 0}
    bus.publish(parked.body, exchange='', key=parked.routing_key, properties={'message_id': 'card.stored'}, **five_minutes_later)
    wait_for_count(bridge, 'dead', 1)
    replay(bridge)
    wait_for_count(bridge, 'dead', 2)
    assert sent(api) == []

    bridge.reload(with_keys(BOTH_KEYS))
    bridge.wait_log('BRIDGE-ROUTE-ENDED')
    replay(bridge)
    assert api.answered.get(0).key == 'card.stored'


def test_an_ordered_route_dead_letters_the_event_immediately_without_seeing_the_exchanges_type(bus, api, start):
    site = Diagnosed(bus, api.url, bound(api, ['order.paid'], exchange='amq.topic', order='queue'))
    start(site.config)
    with bus.channel() as channel:
        channel.queue_bind('partner', 'amq.topic', 'card.*')
    for key in 'card.stored', 'order.paid':
        publish(bus, key, 'amq.topic')
    letter, = bus.take('celadon.dead.partner', 1)
    assert letter.headers['x-celadon-reason'] == 'unmatched' and '"card.stored"; list the key' in letter.headers['x-celadon-error']
    assert 'for a fanout exchange, list "#"' in letter.headers['x-celadon-error']
    api.answered.wait_for(1)
    assert sent(api) == ['order.paid']


@pytest.mark.long
def test_a_newer_replica_gets_the_event_of_its_added_key(bus, api, start):
    old_config, new_config = (config(bus, bound(api, keys), delay='100ms') for keys in (['order.paid'], BOTH_KEYS))
    assert start(new_config).drain() == 0
    old = start(old_config)
    publish(bus, 'card.stored')
    poll(lambda: Admin(old).route('partner')['parked'] > 1, 'the return of the event')
    start(new_config)
    assert old.drain() == 0
    assert api.answered.get(0).key == 'card.stored'


def test_events_of_another_exchange_and_of_a_fanout_exchange_are_sent(bus, api, start):
    start(config(bus, bound(api, ['order.paid']), bound(api, ['orders'], 'all', 'all', 'amq.fanout')))
    with bus.channel() as channel:
        channel.queue_bind('partner', 'amq.topic', 'user.*')
    publish(bus, 'user.created', 'amq.topic')
    publish(bus, 'anything', 'amq.fanout')
    api.answered.wait_for_each({'user.created', 'anything'}, lambda request: request.key)


@pytest.mark.long
def test_an_event_that_cc_has_routed_is_sent_after_a_backlog_queue_and_after_a_replay(bus, api, start):
    """A shared source moves a paused route's events to its backlog queue, without an attempt."""
    statuses = iter([422, 200])
    api.respond = lambda request: next(statuses) if request.path == '/partner' else 200
    bridge = start(config(bus, bound(api, ['order.paid']), bound(api, ['order.paid'], 'other')))
    Admin(bridge).post('/routes/partner/pause')
    publish(bus, 'audit', CC=['order.paid'])
    wait_for_count(bridge, 'parked', 1)
    Admin(bridge).post('/routes/partner/resume')
    wait_for_count(bridge, 'dead', 1)
    replay(bridge)
    wait_for_count(bridge, 'delivered', 1)
    assert sent(api) == ['audit'] * 3


def test_a_diverted_event_is_sent_by_a_route_with_other_keys(bus, api, start):
    payments = bound(api, ['payment.made'], order='key', order_key='{json:/account}', divert={'acme': 'acme'})
    start(config(bus, payments, bound(api, ['diverted.acme'], 'acme', 'acme', order='queue')))
    publish(bus, 'payment.made')
    assert api.answered.get(0).path == '/acme'
