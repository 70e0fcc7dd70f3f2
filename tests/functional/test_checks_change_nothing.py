# SPDX-License-Identifier: Apache-2.0
"""`check --online` and `doctor` leave existing queues, messages and bindings unchanged, although they probe permissions with queue.unbind."""

import pytest

from parts import bridge_config, route
from test_bridge_look import look, write

pytestmark = pytest.mark.brokers
KEYS = ['', '#', 'order.*', 'notifications.info']
SOURCES = {'bound': {'binding': {'exchange': 'shop', 'queue': 'bound', 'keys': ['order.*', 'new.key']}},
           'pool': {'notifications': {'exchange': 'shop', 'pool': 'pool'}},
           'auto-delete': {'queue': 'auto-delete'}}


def describe(bus):
    bindings = bus.broker.evaluate_json(f'[[element(4, S), element(4, D), K] || {{binding, S, K, D, _}} <- rabbit_binding:list(<<"{bus.name}">>)]')
    return sorted(bus.exchanges()), sorted(binding for binding in bindings if binding[1] in SOURCES)


def test_checks_keep_queues_and_bindings_and_report_a_missing_permission_to_bind(bus, api, tmp_path):
    with bus.channel() as channel:
        channel.exchange_declare('shop', 'topic', durable=True, auto_delete=True)
        for queue in SOURCES:
            channel.queue_declare(queue, durable=True, auto_delete=queue == 'auto-delete')
            for key in KEYS:
                channel.queue_bind(queue, 'shop', key)
    bus.publish(b'{}', exchange='shop', key='order.paid')
    before = describe(bus)
    routes = [route(api.url, name=name, match=None, **{'from': source}) for name, source in SOURCES.items()]
    for may_bind, url in (True, bus.url()), (False, bus.url(bus.add_user(['.*', '.*', '^(?!shop)']))):
        path = write(tmp_path, bridge_config(url, *routes))
        for command in ['check', '--online'], ['doctor']:
            _, findings = look(*command, path)
            denials = [text for text in findings['wrong'] if "'shop'" in text and 'needs the permission "read"' in text]
            assert bool(denials) != may_bind, findings
            assert describe(bus) == before
    for queue in SOURCES:
        assert [message.body for message in bus.empty(queue)] == [b'{}']
