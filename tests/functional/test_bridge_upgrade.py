# SPDX-License-Identifier: Apache-2.0
"""A newer RabbitMQ takes the place of an old one, and another version of the bridge takes the place of this one."""

import json
import os
import subprocess

import amqp
import pytest

from oracle import notification
from parts import PATIENCE_S, Admin, FileBus, RabbitMQ, bridge_config, lasting_queues, poll, process, program, released_program, releases, route, versions
from parts.rabbitmq import OWNER, Realm, Vhost

UPGRADES = [(version, 'this') for version in versions.tested_since('0.3')]  # 0.2 has other delay queues
DOWNGRADES = [('this', version) for version in versions.tested_since('0.6')]


def program_of(version):
    return program() if version == 'this' else released_program(version)


def move_messages(old, new):
    """Move all messages of a virtual host, as a shovel does: each is in one of the two at any time."""
    with old.channel() as source, new.channel() as target:
        source.auto_decode = False
        while waiting := [name for name, queue in old.queues().items() if queue.ready]:
            for name in waiting:
                while message := source.basic_get(name):
                    target.basic_publish_confirm(amqp.Message(message.body, **message.properties), routing_key=name)
                    source.basic_ack(message.delivery_tag)


@pytest.mark.brokers
@pytest.mark.long
def test_the_bridge_goes_on_when_a_newer_broker_takes_the_place_of_an_old_one(broker, api, start_bridge):
    """RabbitMQ 4 does not start on the data of 3.10. So the new one has the old one's address and definitions, and messages follow."""
    if broker.version in (None, releases.OLDEST):
        pytest.skip('this run has no newer RabbitMQ')

    def move_and_check(source, target):
        """The queues can be empty while the restarted broker still holds expired messages."""
        move_messages(source, target)
        delivered = {request.key for request in api.answered.items() if request.status == 200}
        return delivered >= {f'id-{n}' for n in range(2, 101)}

    with RabbitMQ(version=releases.OLDEST) as old:
        old.set_quick_dead_lettering()
        bus, address = old.vhost(), old.port
        api.respond = lambda request: 400 if request.key == 'id-1' else 503
        bridge = start_bridge(bridge_config(bus.url(), route(api.url, durable=True, max_attempts=100, hold_max='0s'),
                                            park={'ladder': ['1s']})).ready()
        bus.publish(*map(notification, range(1, 101)))
        api.requests.wait_for(150)  # some are queued, some parked, one is a dead letter
        definitions = process.make_folder(OWNER) + '/definitions.json'
        old.ctl('export_definitions', definitions)
        old.shut_down()

        old.port = process.free_port()
        old.start()
        realm = Realm(f'load_definitions = {definitions}\n')
        with RabbitMQ(version=broker.version, realm=realm, port=address) as new:
            api.respond = lambda request: 200
            poll(lambda: move_and_check(bus, Vhost(new, bus.name)), 'the delivery of all moved events')
            Vhost(new, bus.name).publish(notification(101))
            api.answered.wait_for_each(['id-101'], lambda request: request.key)
            assert [letter.headers['x-celadon-reason'] for letter in Vhost(new, bus.name).take('celadon.dead.instances', 1)] == ['http_status']
            assert bridge.drain() == 0


@pytest.mark.brokers
@pytest.mark.long
@pytest.mark.parametrize('before, after', UPGRADES + DOWNGRADES)
def test_events_in_every_kind_of_queue_survive_a_change_of_version(bus, api, start_bridge, before, after):
    """One version fills the source, delay, due, overdue, backlog and dead-letter queues, and the other version empties them."""
    first, second = program_of(before), program_of(after)
    with bus.channel() as channel:
        for name in 'later-1', 'later-2', 'full', 'shared', 'rejected', 'waiting', 'ordered':
            channel.queue_declare(name, durable=True, auto_delete=False, arguments={'x-queue-type': 'classic' if name == 'full' else 'quorum'})

    def own(name, queue=None):
        return {'name': name, 'from': {'queue': queue or name}, 'to': {'url': f'{api.url}/{name}'}, 'concurrency': 1, 'hold_max': '0s',
                'backoff': {'base': '2s', 'cap': '2s'}}

    def publish(queue, count=1):
        with bus.sender('', queue) as send:
            for number in range(count):
                send(f'{queue}-{number}', b'{}')
                expected.add((f'/{queue}', f'{queue}-{number}'))

    def wait_for_events_in(queue):
        poll(lambda: bus.queue(queue).ready, f'events in {queue}')

    expected = set()
    routes = own('later-1'), own('later-2'), own('full'), own('shared'), own('paused', 'shared'), own('rejected'), own('waiting')
    routes += (own('ordered') | {'order': 'queue', 'on_block': 'stop', 'hold_max': '60s'},)
    config = bridge_config(bus.url(), *routes, park={'ladder': ['1s', '10s']}, admin={'listen': '127.0.0.1:0'})
    api.respond = lambda request: {'/shared': 200, '/rejected': 422}.get(request.path) or (503, {'Retry-After': '11' if 'later' in request.path else '2'})
    bridge = start_bridge(config, executable=first).ready()
    Admin(bridge).post('/routes/paused/pause')
    publish('shared', 20)
    expected |= {('/paused', key) for _, key in expected}
    publish('ordered', 5)
    api.answered.first(lambda request: request.path == '/ordered')
    publish('rejected')
    publish('full')
    api.answered.first(lambda request: request.path == '/full')
    bus.refuse_publishes('full')
    bridge.wait_log('BRIDGE-PARK-OVERDUE')
    publish('later-1')
    publish('later-2')
    poll(lambda: bus.queue('celadon.park.delay.10s').ready == 2, 'two delayed events')
    assert bridge.drain() == 0
    for due in bus.empty('celadon.park.delay.10s', 1):  # RabbitMQ does the same when the delay is over
        bus.publish(due.body, exchange='celadon.park.due', key=due.routing_key, properties={'message_id': due.properties['message_id']}, **due.headers)
    publish('waiting', 3)
    for queue in 'celadon.park.for.paused', 'celadon.dead.rejected', 'celadon.park.overdue', 'celadon.park.due':
        wait_for_events_in(queue)

    bus.refuse_publishes('full', False)
    api.respond = lambda request: 200
    bridge = start_bridge(config, executable=second).ready()
    subprocess.run([second, 'bridge', 'replay', bridge.config_path], check=True)
    api.answered.wait_for_each(expected, lambda request: request.status == 200 and (request.path, request.key), 11 + PATIENCE_S)
    poll(lambda: not any(queue.ready for name, queue in lasting_queues(bus).items() if not name.startswith('celadon.park.turn.')), 'empty queues')
    assert bridge.drain() == 0
    assert [request.key for request in api.answered.items() if request.path == '/ordered' and request.status == 200] == [f'ordered-{n}' for n in range(5)]


class Backlogs:
    """Fills a bridge's source, backlog, dead-letter, divert and delay queues. The ledger has each event's route, id, routing key and body."""

    DELAY_S, DELAY_QUEUE = 4, 'celadon.park.delay.4s'

    def __init__(self, bus, api, queue_type, has_replicas=False):
        self.bus, self._api, self._queue_type, self._expected = bus, api, queue_type, []
        self._has_replicas = has_replicas
        self.failures = {'rejected': 422, 'delayed': (503, {'Retry-After': str(self.DELAY_S - 1)})}
        api.respond = lambda request: self.failures.get(request.path.split('/')[1], 200)

    def config(self, is_paused):
        def own(name, queue=None, **settings):
            binding = {'exchange': 'amq.topic', 'keys': [f'{queue or name}.*'], 'queue': queue or name, 'quorum': self._queue_type == 'quorum'}
            if self._has_replicas and 'order' in settings:
                binding['single_active_consumer'] = True
            return {'name': name, 'from': {'binding': binding}, 'to': {'url': f'{self._api.url}/{name}/{{routing_key}}'}, **settings}

        routes = [own('waiting', paused=is_paused), own('shared'), own('backlog', 'shared', paused=is_paused), own('rejected'), own('delayed', hold_max='0s'),
                  own('ordered', order='key', order_key='{json:/account}', on_block='stop', divert={'acme': 'diverted'}),
                  own('diverted', order='queue', on_block='stop', paused=is_paused)]
        return bridge_config(self.bus.url(), *routes, park={'ladder': [f'{self.DELAY_S}s']})

    def publish(self, queue, *routes, count=5):
        for _ in range(count):
            name = f'{queue}.{len(self._expected)}'
            body = json.dumps({'account': 'acme', 'name': name}).encode()
            self.bus.publish(body, exchange='amq.topic', key=name, properties={'message_id': name})
            self._expected += [(f'/{each}/{name}', name, body) for each in routes or [queue]]

    def fill(self):
        self.publish('waiting')
        self.publish('shared', 'shared', 'backlog')
        self.publish('rejected')
        self.publish('ordered', 'diverted')
        self.publish('delayed', count=1)
        counts = {'waiting': 5, 'celadon.park.for.backlog': 5, 'celadon.dead.rejected': 5, 'diverted': 5, self.DELAY_QUEUE: 1}
        poll(lambda: self._count_events() == counts, f'the queues {counts}')

    def deliver(self, start_bridge, executable):
        """Each event must arrive exactly once, and the diverted events in order."""
        def delivered():
            return [(request.path, request.key, request.body) for request in self._api.answered.items() if request.status == 200]

        self.failures = {}
        bridge = start_bridge(self.config(is_paused=False), executable=executable).ready()
        self.publish('ordered', 'diverted')
        subprocess.run([executable, 'bridge', 'replay', bridge.config_path], check=True)
        poll(lambda: len(delivered()) >= len(self._expected), 'all events', 2 * self.DELAY_S + PATIENCE_S)
        assert bridge.drain() == 0
        assert sorted(delivered()) == sorted(self._expected)
        assert [event for event in delivered() if 'diverted' in event[0]] == [event for event in self._expected if 'diverted' in event[0]]
        assert not self._count_events()

    def _count_events(self):
        return {name: queue.ready for name, queue in lasting_queues(self.bus).items() if queue.ready}


@pytest.mark.long
@pytest.mark.skipif(os.environ.get('CELADON_RELEASES') != 'all', reason='`make test-upgrades` runs this test')
@pytest.mark.parametrize('queue_type', ['classic', 'quorum'])
@pytest.mark.parametrize('before, after', [(versions.LAST, 'this'), ('this', versions.LAST)])
def test_both_queue_types_and_a_diversion_survive_a_change_of_version(bus, api, start_bridge, queue_type, before, after):
    backlogs = Backlogs(bus, api, queue_type)
    bridge = start_bridge(backlogs.config(is_paused=True), executable=program_of(before)).ready()
    backlogs.fill()
    assert bridge.drain() == 0
    backlogs.deliver(start_bridge, program_of(after))


@pytest.mark.long
@pytest.mark.parametrize('before, after', [(version, 'this') for version in versions.tested_since('0.6')] + [('this', versions.LAST)])
def test_a_file_of_the_embedded_broker_survives_a_change_of_version(tmp_path, api, start_bridge, before, after):
    """Only one version writes the file, and then only the other version opens it."""
    old, new = (FileBus(tmp_path / 'bus.db', program_of(version)) for version in (before, after))
    backlogs = Backlogs(old, api, 'classic')
    bridge = start_bridge(backlogs.config(is_paused=True), executable=program_of(before)).ready()
    backlogs.fill()
    assert bridge.drain() == 0
    properties = {'message_id': 'm-1', 'correlation_id': 'c-1', 'reply_to': 'replies', 'type': 'order.paid', 'priority': 3, 'content_type': 'image/png'}
    headers = {'text': 'ü', 'number': 2**40, 'table': {'list': [True, 1.5]}}
    old.publish(bytes(range(256)), exchange='', key='binary', properties=properties, **headers)

    assert new.run('check').returncode == 0
    message, = new.take('binary')
    assert (message.body, message.headers, {name: message.properties[name] for name in properties}) == (bytes(range(256)), headers, properties)
    backlogs.bus = new
    backlogs.publish('waiting')  # needs the stored binding
    backlogs.deliver(start_bridge, program_of(after))


@pytest.mark.long
@pytest.mark.parametrize('before, after', [(versions.LAST, 'this'), ('this', versions.LAST)])
def test_bridges_of_both_versions_share_a_file_of_the_embedded_broker(tmp_path, api, start_bridge, before, after):
    """The first bridge keeps running while the other version joins, leaves and joins again."""
    backlogs = Backlogs(FileBus(tmp_path / 'bus.db', program_of(after)), api, 'classic', has_replicas=True)
    first, second = (start_bridge(backlogs.config(is_paused=True), executable=program_of(version)).ready() for version in (before, after))
    backlogs.fill()
    assert second.drain() == 0
    backlogs.failures = {}
    first.reload(backlogs.config(is_paused=False))
    backlogs.deliver(start_bridge, program_of(after))
    assert first.drain() == 0
    assert backlogs.bus.run('check').returncode == 0


@pytest.mark.brokers
@pytest.mark.long
def test_release_0_6_consumes_a_quorum_pool_with_url_options(bus, api, start_bridge):
    with_quorum = route(api.url)
    with_quorum['from']['notifications']['quorum'] = True
    assert start_bridge(bridge_config(bus.url(), with_quorum)).ready().drain() == 0
    bus.publish(notification(1))
    url = bus.url(rabbit_quorum_queue='true', rabbit_quorum_delivery_limit='1000000000')
    start_bridge(bridge_config(url, route(api.url)), executable=released_program('0.6')).ready()
    bus.publish(notification(2))
    api.answered.wait_for_each({'id-1', 'id-2'}, lambda request: request.key)
