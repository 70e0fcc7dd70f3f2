# SPDX-License-Identifier: Apache-2.0
"""The manual's shovel, for a user who may only read the source queue."""

import json
import pathlib
import re
import shlex

import pytest

from parts import Ledger, RabbitMQ, bridge_config, poll
from parts.definitions import import_definitions, recipe_definitions
from parts.rabbitmq import PASSWORD

PAGE = pathlib.Path(__file__).parents[2] / 'docs/operations/rabbitmq.md'
QUORUM = {'x-queue-type': 'quorum'}
BURST = 40


def declare_destination(own):
    definitions = recipe_definitions(PAGE.read_text(encoding='utf-8'))
    import_definitions(own, json.loads(definitions.replace('shop', own.name)))


def start_shovel(theirs, own):
    command = re.search(r"^rabbitmqctl (set_parameter .*?')$", PAGE.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL)[1]
    source = theirs.url(user=theirs.add_user(['^$', '^$', '^orders$']), password=PASSWORD).replace('rabbit:', 'amqp:')
    command, replaced = re.subn(r'(?<="src-uri": ")[^"]+', source, command.replace('shop', own.name))
    assert replaced == 1
    own.broker.enable_plugin('rabbitmq_shovel')
    own.broker.ctl(*shlex.split(command))


@pytest.mark.long
def test_a_shovel_with_read_permission_keeps_routing_keys_and_loses_nothing_when_it_is_interrupted(bus, api, start_bridge):
    bus.bind_queue('orders', durable=True, arguments=QUORUM)
    ledger = Ledger(bus, queue='orders')
    with RabbitMQ(frugal=True) as own_broker:
        own = own_broker.vhost()
        declare_destination(own)
        route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url + '/{routing_key}'}}
        bridge = start_bridge(bridge_config(own.url(), route)).ready()
        start_shovel(bus, own)
        api.requests.wait_for_each(ledger.publish(BURST), lambda request: request.key)
        assert {request.path for request in api.requests.items()} == {'/notifications.info'}
        own_broker.sync()

        with ledger.incident('the connection to the source closes', 2 * BURST):
            ledger.publish(BURST)
            bus.close_connections()
            ledger.publish(BURST)
            api.requests.wait_for_each(ledger.ids, lambda request: request.key)
        with ledger.incident('the own broker dies before it has stored the messages', 4 * BURST):
            own_broker.evaluate(f'sys:suspend(amqqueue:get_pid(element(2, rabbit_amqqueue:lookup({{resource, <<"{own.name}">>, queue, <<"orders">>}}))))')
            ledger.publish(BURST)
            poll(lambda: bus.queue('orders').ready == 0, 'the shovel has the messages')
            own_broker.kill()
            ledger.publish(BURST)
            own_broker.start().enable_plugin('rabbitmq_shovel')
            api.requests.wait_for_each(ledger.ids, lambda request: request.key)
            poll(lambda: bus.queue('orders')[:2] == (0, 0), 'the last acknowledgements')
            assert bridge.drain() == 0

    assert ledger.balance(api.requests.items()).published == 5 * BURST
