# SPDX-License-Identifier: Apache-2.0
"""celadon.aio with the configuration of a service that has used oslo.messaging, whose services on other hosts still do."""

import asyncio

import oslo_messaging
import pytest
from oslo_config import cfg

from parts import declare_as_service

aio = pytest.importorskip('celadon.aio', reason='built without the headers of Python')


class Agent:
    def where(self, ctxt):
        return 'here'


@pytest.fixture
def configure(tmp_path):
    """A function that reads a service's file, of which it has the text."""
    def read(text):
        path = tmp_path / 'agent.conf'
        path.write_text(text)
        conf = cfg.ConfigOpts()
        conf([], default_config_files=[str(path)])
        return conf

    return read


@pytest.mark.parametrize('scheme', ['rabbit', 'celadon+rabbit'])
def test_services_with_the_same_file_meet(bus, broker, configure, scheme):
    """Each of these options parts them if only one side heeds it: a queue that is declared in two ways is refused."""
    if not broker.takes_transient_queues:
        pytest.skip("with these options, oslo.messaging's own server needs transient queues")
    elsewhere = broker.vhost()
    conf = configure(f'''[DEFAULT]
transport_url = {bus.url().replace('rabbit', scheme, 1)}
control_exchange = cloud
[oslo_messaging_notifications]
transport_url = {elsewhere.url()}
topics = audit,metering
driver = messagingv2
[oslo_messaging_rabbit]
amqp_durable_queues = true
''')
    transport = oslo_messaging.get_rpc_transport(conf, bus.url())
    callers = oslo_messaging.get_rpc_transport(cfg.CONF, bus.url(amqp_durable_queues='true'))  # oslo.messaging's clients need the global configuration
    target = oslo_messaging.Target(topic='agents', server='stock')

    async def serve():
        async with aio.connect(conf=conf) as link, link.server('agents', 'aio', [Agent()]):
            server = oslo_messaging.get_rpc_server(transport, target, [Agent()], executor='threading')
            await asyncio.to_thread(server.start)
            client = oslo_messaging.get_rpc_client(callers, oslo_messaging.Target(exchange='cloud', topic='agents'))
            assert await asyncio.to_thread(client.prepare(server='aio').call, {}, 'where') == 'here'
            assert await link.client('agents').prepare(server='stock').call({}, 'where') == 'here'
            assert 'cloud' in bus.exchanges() and 'openstack' not in bus.exchanges()
            await link.notifier('me').info({}, 'a.b', {})
            await asyncio.to_thread(server.stop)
            await asyncio.to_thread(server.wait)

    declare_as_service(elsewhere, 'cloud', [])
    try:
        asyncio.run(serve())
        assert [len(elsewhere.take(f'{topic}.info', 1)) for topic in ('audit', 'metering')] == [1, 1]
    finally:
        transport.cleanup()
        callers.cleanup()
        elsewhere.delete()


def test_a_program_may_say_otherwise(configure):
    conf = configure('''[DEFAULT]
transport_url = celadon+memory://one
control_exchange = cloud
rpc_response_timeout = 7
executor_thread_pool_size = 3
''')
    bus = aio.connect(conf=conf)
    assert (bus.exchange, bus.client('t').timeout, bus.client('t', timeout=None).timeout) == ('cloud', 7, None)
    assert bus.server('t', 's', [])._threads._max_workers == 3
    assert aio.connect('memory://two', exchange='own', conf=conf).exchange == 'own'
    with pytest.raises(ValueError, match='transport_url: unsupported scheme "kafka://"'):
        aio.connect('kafka://h/', conf=conf)


@pytest.mark.parametrize('drivers, sent, told', [
    ([], 1, []), (['noop'], 0, []), (['messaging', 'messagingv2'], 2, []),
    (['log'], 0, ['options of [oslo_messaging_notifications] that are ignored: driver = log (supported: noop, messaging, messagingv2)']),
], ids=str)
def test_a_driver_of_notifications_is_heeded_or_named(configure, caplog, drivers, sent, told):
    conf = configure('[DEFAULT]\ntransport_url = celadon+memory://here\n[oslo_messaging_notifications]\n' + ''.join(f'driver = {name}\n' for name in drivers))

    async def hear():
        async with aio.connect('memory://here') as other, aio.connect(conf=conf) as bus, bus.notifications(pool='p') as events:
            await bus.notifier('me').info({}, 'a', {})
            await other.notifier('me').info({}, 'last', {})
            heard = []
            async for event in events:
                heard.append(event.event_type)
                if event.event_type == 'last':
                    return heard

    assert asyncio.run(hear()) == ['a'] * sent + ['last']
    assert [record.getMessage() for record in caplog.records if record.name == 'celadon'] == told


@pytest.mark.parametrize('kind', ['metrics', 'tracing'])
def test_enabled_metrics_and_tracing_are_named_as_ignored(configure, caplog, kind):
    pytest.importorskip(f'oslo_messaging._{kind}', reason=f'this oslo.messaging has no {kind}')
    aio.connect('memory://', conf=configure(f'[oslo_messaging_{kind}]\n{kind}_enabled = false\n'))
    assert caplog.messages == []
    aio.connect('memory://', conf=configure(f'[oslo_messaging_{kind}]\n{kind}_enabled = true\n'))
    assert f'options of [oslo_messaging_{kind}] that are ignored: {kind}_enabled' in caplog.text
