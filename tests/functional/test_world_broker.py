# SPDX-License-Identifier: Apache-2.0
"""The broker in memory of tests/simulator beside RabbitMQ: each script runs on both, and has to see the same. RabbitMQ is right."""

import os
import re
import subprocess

import amqp
import pytest

from parts import PATIENCE_S, process, program, releases
from parts.rabbitmq import connect

pytestmark = pytest.mark.skipif(os.environ.get('CELADON_BROKER', releases.OWN) != '3.10', reason='the broker in memory is like RabbitMQ 3.10')

TESTS = os.path.join(os.path.dirname(program()), 'tests')
QUORUM = {'x-queue-type': 'quorum'}


@pytest.fixture
def port_in_memory():
    server = process.spawn([os.path.join(TESTS, 'world_broker')], stdout=subprocess.PIPE, text=True)
    yield int(server.stdout.readline())
    process.end(server)
    server.stdout.close()


class Client:
    """Notes in `seen` all that its broker says."""

    def __init__(self, connection):
        self.connection, self.seen, self.came = connection, [], []

    def attempt(self, method, *arguments, **options):
        """One request, on a channel of its own."""
        channel = self.connection.channel()
        try:
            self.seen.append((method, arguments, getattr(channel, method)(*arguments, **options)))
        except amqp.exceptions.ChannelError as refusal:
            words = re.sub(r" in vhost '[^']*'| of type '\w+'|: {.*|: \".*", '', refusal.reply_text)  # the rest is how Erlang prints a value
            self.seen.append((method, arguments, refusal.reply_code, words))
        except amqp.exceptions.MessageNacked:
            self.seen.append((method, 'nack'))
        channel.close()

    def declare(self, queue, arguments=None, **options):
        self.attempt('queue_declare', queue, **{'durable': True, 'auto_delete': False, 'arguments': arguments, **options})

    def publish(self, key, *bodies, exchange='', **properties):
        channel = self.connection.channel()
        channel.events['basic_return'].add(lambda error, *unused: self.seen.append(('returned', error.reply_code)))
        try:
            for body in bodies:
                channel.basic_publish_confirm(amqp.Message(body, **properties), exchange, key, mandatory=True)
                self.seen.append(('confirmed', body))
        except (amqp.exceptions.MessageNacked, amqp.exceptions.ChannelError) as refusal:
            self.seen.append(('refused', type(refusal).__name__))
        channel.close()

    def consume(self, queue, prefetch, name='consumer'):
        def note(message):
            where, headers = message.delivery_info, message.headers or {}
            deaths = [(death['queue'], death['reason'], death['count']) for death in headers.get('x-death', [])]
            self.came.append((name, message.body, where['delivery_tag'], where['redelivered'], where['exchange'], where['routing_key'],
                              headers.get('x-delivery-count') or 0, deaths))

        channel = self.connection.channel()
        channel.basic_qos(0, prefetch, False)
        channel.basic_consume(queue, name, callback=note, on_cancel=lambda tag: self.came.append((tag, 'cancelled')))
        return channel

    def receive(self, count):
        while len(self.came) < count:
            self.connection.drain_events(timeout=PATIENCE_S)
        self.seen += self.came
        self.came = []


def declarations_have_to_be_equivalent(client):
    client.declare('plain', passive=True)
    for _ in range(2):
        client.declare('plain')
        client.declare('timed', {'x-message-ttl': 1000})
    client.declare('quorum', QUORUM)
    for queue in 'plain', 'timed', 'quorum':
        client.declare(queue, durable=False)
        client.declare(queue, auto_delete=True)
        for arguments in {}, QUORUM, {'x-queue-type': 'none'}, {'x-message-ttl': 5}, {'x-single-active-consumer': True}, {'x-expires': 9, **QUORUM}:
            client.declare(queue, arguments)
        client.declare(queue, {'x-message-ttl': 5}, passive=True)
        client.attempt('basic_consume', queue, 'tag', arguments={'x-stream-offset': 0})
    client.declare('new', QUORUM, durable=False)
    client.declare('new', QUORUM, auto_delete=True)
    client.declare('new', {'x-max-length': -1})
    client.declare('new', {'x-queue-type': 'none'})
    client.attempt('basic_consume', 'new', 'tag')
    for kind, options in (('topic', {'passive': True}), ('topic', {}), ('topic', {}), ('fanout', {}), ('fanout', {'passive': True}),
                          ('topic', {'durable': True}), ('topic', {'auto_delete': False})):
        client.attempt('exchange_declare', 'shop', kind, **options)


def bindings_go_with_queue_and_exchange(client):
    client.publish('order.new', 'no exchange', exchange='shop')
    client.declare('orders')
    client.attempt('queue_bind', 'orders', 'shop', 'order.*')
    for change in ('queue_unbind', 'orders', 'shop', 'order.*'), ('exchange_delete', 'shop'), ('queue_delete', 'orders'):
        client.attempt('exchange_declare', 'shop', 'topic', auto_delete=False)
        client.attempt('queue_bind', 'nothing', 'shop', 'order.*')
        client.attempt('queue_bind', 'orders', 'shop', 'order.*')
        client.publish('order.new', 'bound', exchange='shop')
        client.publish('refund.new', 'other key', exchange='shop')
        client.declare('orders')
        client.attempt(*change)
        client.seen.pop()  # how many messages were deleted, which Celadon never asks
        client.attempt('exchange_declare', 'shop', 'topic', auto_delete=False)
        client.publish('order.new', 'not bound', exchange='shop')


def what_is_not_acknowledged_comes_again_in_its_place(client, arguments=None):
    client.declare('jobs', arguments)
    client.publish('jobs', *'abcde')
    channel = client.consume('jobs', 3)
    client.receive(3)
    channel.basic_ack(2, multiple=True)
    client.receive(2)
    channel.basic_ack(4)
    channel.close()
    channel = client.consume('jobs', 3)
    client.receive(2)
    channel.basic_ack(7)
    with pytest.raises(amqp.exceptions.PreconditionFailed, match='unknown delivery tag 7'):
        channel.basic_qos(0, 1, False)


def so_it_does_in_a_quorum_queue(client):
    what_is_not_acknowledged_comes_again_in_its_place(client, {**QUORUM, 'x-delivery-limit': 100})


def a_quorum_queue_requeues_behind_earlier_requeues(client):
    client.declare('jobs', {**QUORUM, 'x-single-active-consumer': True})
    client.publish('jobs', *'abcd')
    for prefetch in 3, 1, 4, 4:
        channel = client.consume('jobs', prefetch)
        client.receive(prefetch)
        channel.close()
    assert [delivery[1] for delivery in client.seen[-4:]] == list('bcad')


def what_is_given_back_too_often_is_dropped(client):
    client.declare('jobs', {**QUORUM, 'x-delivery-limit': 2})
    client.publish('jobs', 'a', 'b')
    for _ in range(4):
        channel = client.consume('jobs', 1)
        client.receive(1)
        channel.close()


def a_consumer_hears_that_its_queue_is_deleted(client):
    client.declare('jobs')
    client.publish('jobs', 'a')
    channel = client.consume('jobs', 1)
    client.receive(1)
    client.connection.channel().queue_delete('jobs')
    client.receive(1)
    channel.basic_ack(1)
    channel.basic_qos(0, 1, False)  # the channel is still open


def a_single_active_consumer_is_followed_by_the_next(client):
    client.declare('jobs', {'x-single-active-consumer': True})
    first = client.consume('jobs', 2, 'first')
    client.consume('jobs', 5, 'second')
    client.publish('jobs', *'abc')
    client.receive(2)
    first.close()
    client.receive(3)


def a_full_queue_refuses(client):
    client.declare('jobs', {'x-max-length': 2, 'x-overflow': 'reject-publish'})
    client.publish('jobs', *'abc')
    client.publish('jobs', 'd', expiration='soon')
    client.declare('jobs', passive=True)


def declare_delay_queue(client, name, ttl_ms):
    client.declare(name, {**QUORUM, 'x-overflow': 'reject-publish', 'x-dead-letter-exchange': '', 'x-dead-letter-strategy': 'at-least-once',
                          'x-message-ttl': ttl_ms})
    client.attempt('exchange_declare', name, 'topic', durable=True, auto_delete=False)
    client.attempt('queue_bind', name, name, '#')


def a_delay_queue_stalls_when_32_messages_have_no_queue(client):
    client.declare('jobs')
    declare_delay_queue(client, 'short', 10)
    declare_delay_queue(client, 'long', 1000)
    client.consume('jobs', 5)
    client.publish('deleted', *'x' * 31, exchange='short', delivery_mode=2)
    client.publish('jobs', 'behind 31', exchange='short', delivery_mode=2)
    client.receive(1)
    client.publish('deleted', 'x', exchange='short', delivery_mode=2)
    client.publish('jobs', 'behind 32', exchange='short', delivery_mode=2)
    client.publish('jobs', 'overtakes', exchange='long', delivery_mode=2)
    client.receive(1)
    assert client.seen[-1][1] == 'overtakes'


@pytest.mark.parametrize('script', [
    declarations_have_to_be_equivalent, bindings_go_with_queue_and_exchange, what_is_not_acknowledged_comes_again_in_its_place,
    so_it_does_in_a_quorum_queue, a_quorum_queue_requeues_behind_earlier_requeues, what_is_given_back_too_often_is_dropped,
    a_consumer_hears_that_its_queue_is_deleted, a_single_active_consumer_is_followed_by_the_next, a_full_queue_refuses,
    a_delay_queue_stalls_when_32_messages_have_no_queue])
def test_a_script_sees_the_same_on_both(broker, bus, port_in_memory, script):
    def seen_at(port):
        with connect(port, bus.name) as connection:
            client = Client(connection)
            script(client)
            return client.seen

    ours, theirs = seen_at(port_in_memory), seen_at(broker.port)
    assert [pair for pair in zip(ours, theirs, strict=True) if pair[0] != pair[1]] == []


def test_it_does_what_every_bus_has_to_do(port_in_memory):
    result = subprocess.run([os.path.join(TESTS, 'conformance'), f'rabbit://127.0.0.1:{port_in_memory}/'], capture_output=True, text=True,
                            timeout=4 * PATIENCE_S, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
