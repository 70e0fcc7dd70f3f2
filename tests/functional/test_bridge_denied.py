# SPDX-License-Identifier: Apache-2.0
"""RabbitMQ closes the channel of a denied message. The bridge's other messages must not multiply."""

import pytest

from parts import Ledger, bridge_config, poll
from parts.definitions import add_powerless_user, import_definitions, printed_definitions
from parts.ledger import DEAD
from parts.proxy import AmqpProxy, hold

DEAD_LETTERS, PARKS = 'celadon.dead.orders', ('celadon.park.delay.100ms', 'celadon.park.due', 'celadon.park.overdue')
RETRIES = 30


@pytest.mark.long
def test_denied_retries_do_not_multiply_and_a_permitted_bridge_returns_them(bus, api, start_bridge):
    def configure(url):
        route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url}, 'hold_max': '0s', 'backoff': {'base': '400ms', 'cap': '400ms'},
                 'concurrency': 64, 'breaker': {'failures': 1000}}
        return bridge_config(url, route, declare=False, park={'ladder': ['100ms']})

    def respond(request):
        is_first = request.key not in seen
        seen.add(request.key)
        return 422 if b'bad' in request.body else 500 if b'late' in request.body and is_first else 200

    def count_denials():
        return bus.broker.log().count(f"refused for user '{user}'")

    def count_parked():
        queues = bus.queues()
        return sum(queues[name].ready + queues[name].unacked for name in PARKS)

    seen = set()
    api.respond = respond
    user, url = add_powerless_user(bus)
    definitions = printed_definitions(configure(url), '--user', user)
    definitions['permissions'][0]['write'] = r'^celadon\.'
    import_definitions(bus, definitions)
    bus.bind_queue('orders', durable=True)
    ledger = Ledger(bus, 'orders', DEAD_LETTERS, PARKS)
    denied = start_bridge(configure(url)).ready()

    ledger.publish(1, name='bad', end=DEAD)  # the first denial, while no other message is in flight
    denied.wait_log('BRIDGE-DEAD-LETTER-FAILED')
    poll(lambda: count_denials() >= 2, 'the retry of the dead letter')
    late = [key for _ in range(RETRIES) for key in ledger.publish(1, name='late') + ledger.publish(1)]
    assert 'amq.default' in denied.wait_log('BRIDGE-PARK-OVERDUE').text
    poll(lambda: count_denials() > 2 * RETRIES, 'a pass over the overdue events')

    permitted = start_bridge(configure(bus.url())).ready()
    poll(lambda: set(late) <= {request.key for request in api.requests.items() if request.status == 200}, 'the retries')
    assert denied.drain() == 0
    ledger.wait_for_letters()
    poll(lambda: count_parked() == 0, 'empty delay queues')
    assert permitted.drain() == 0
    ledger.balance(api.requests.items())


@pytest.mark.long
def test_after_their_first_denial_exchanges_leave_the_channel_of_a_permitted_exchange(bus, ask):
    def publish_and_find_channel(exchange):
        """A denied route fails for a second without publishing, so the request is repeated."""
        publish = proxy.at('client', 'basic.publish', hold, containing=exchange.encode())
        publish.release()
        poll(lambda: client.send(f'/{exchange}', b'[{}]')[0] == statuses[exchange] and len(publish.happened) > 0, f'a publish to {exchange}')
        return int.from_bytes(publish.happened.get(0).raw[1:3], 'big')

    def shares_channel(denied):
        """The permitted exchange comes first, because a denial closes the channel."""
        return publish_and_find_channel('permitted') == publish_and_find_channel(denied)

    statuses = {'permitted': 202, 'denied-1': 503, 'denied-2': 503}
    # Routes with `split` publish on one channel, as outbound routes do. Other inbound routes have a pool of channels.
    routes = [{'name': name, 'from': {'http': {'path': f'/{name}', 'split': True}}, 'to': {'exchange': name, 'routing_key': 'key'}} for name in statuses]
    for name in statuses:
        bus.bind_queue('all', exchange=name, keys=['#'])
    with AmqpProxy(bus.broker.port) as proxy:
        bridge, client = ask(bus.url(user=bus.add_user(['.*', '^permitted$', '.*']), port=proxy.port), *routes)
        assert shares_channel('denied-1') and shares_channel('denied-2')
        poll(lambda: not shares_channel('denied-1') and not shares_channel('denied-2'), 'separate channels')
        assert bridge.drain() == 0
