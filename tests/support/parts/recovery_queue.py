# SPDX-License-Identifier: Apache-2.0
"""A dead-letter queue with random content, its source queue, and a ledger of every dead letter that was published."""

import contextlib
import datetime
import json
import pathlib
import random
import socket
from collections import namedtuple

import amqp

from .bridge import program
from .rabbitmq import connect
from .waiting import PATIENCE_S, poll

BYTES_MAX, PREFETCH_MAX = 64 * 1024, 50  # of small_program()
TYPES = {
    'requeued': {'x-queue-type': 'quorum', 'x-delivery-limit': 10**9},
    'republished': {'x-queue-type': 'quorum', 'x-delivery-limit': 20},
    'classic': {'x-queue-type': 'classic', 'x-max-priority': 9},
}
STATUSES = [422] * 12 + [500] * 5 + [503] * 2 + [404]

KEYS = ['order.paid', 'order.viewed']
BODY_TYPES = ['payment', 'view', 'view', 'broken']

Letter = namedtuple('Letter', 'status priority body key type')


def small_program():
    """`celadon` with the bounds of tests/functional/small_scans.c."""
    return str(pathlib.Path(program()).parent / 'tests/celadon_small_scans')


@contextlib.contextmanager
def slow_disk(broker):
    """Each write of a quorum queue takes up to 0.4 s."""
    assert broker.evaluate('is_pid(whereis(ra_log_wal))') == 'true'
    broker.evaluate('register(slow_disk, spawn(fun Pause() -> sys:suspend(ra_log_wal), timer:sleep(400), sys:resume(ra_log_wal), '
                    'receive stop -> ok after 1 -> Pause() end end))')
    try:
        yield
    finally:
        broker.evaluate('slow_disk ! stop')


class RecoveryQueue(contextlib.ExitStack):
    """`ids` has the dead letters that must be in the queue, in their order. A route, or else a worker, has written the dead letters.

    With `of_broker`, the dead letters have expired in another queue instead."""

    def __init__(self, bus, source, kind, *, of_route=True, of_broker=False, mean_bytes=100, priorities=(None,), leader=None):
        super().__init__()
        self.source, self.name, self.of_route = source, f'{source}.dead', of_route
        self.of_broker = of_broker
        self.letters, self.ids = {}, []
        self._mean_bytes, self.priorities = mean_bytes, priorities
        self._random = random.Random(source)
        self._unconfirmed = set()
        patient = {socket.TCP_USER_TIMEOUT: 0}  # py-amqp's default gives a busy broker one second
        self._connection = self.enter_context(connect(bus.broker.port, bus.name, socket_settings=patient))
        self._channel = self._connection.channel()
        self._channel.confirm_select()
        self._channel.events['basic_ack'].add(self._note_confirm)
        self._channel.queue_declare(source, durable=True, auto_delete=False)
        with connect((leader or bus.broker).port, bus.name) as connection:
            connection.channel().queue_declare(self.name, durable=True, auto_delete=False, arguments=TYPES[kind])
        if of_broker:
            self._declare_expiry()

    def _declare_expiry(self):
        """An event for the exchange `source` expires immediately, and a dead-letter exchange changes its routing key."""
        expiring = f'{self.source}.expiring'
        arguments = {'x-message-ttl': 0, 'x-dead-letter-exchange': 'amq.direct', 'x-dead-letter-routing-key': self.name}
        self._channel.queue_declare(expiring, exclusive=True, arguments=arguments)
        self._channel.exchange_declare(self.source, 'fanout')
        self._channel.queue_bind(expiring, self.source)
        self._channel.queue_bind(self.name, 'amq.direct', self.name)

    def _note_confirm(self, tag, multiple):
        self._unconfirmed = {other for other in self._unconfirmed if other > tag or (other < tag and not multiple)}

    def _draw_letter(self):
        pick = self._random.choice
        body_type = pick(BODY_TYPES)
        body = json.dumps({'type': body_type, 'filler': self._random.randbytes(int(self._random.expovariate(2 / self._mean_bytes))).hex()})
        return Letter(0 if self.of_broker else pick(STATUSES), pick(self.priorities), body[:-1] if body_type == 'broken' else body, pick(KEYS), body_type)

    def _make_headers(self, name, letter):
        if self.of_broker:
            return {'own': name}
        headers = {'own': name, 'x-celadon-reason': 'rejected', 'x-celadon-status': letter.status, 'x-celadon-origin-routing-key': letter.key,
                   'x-celadon-dead-at': datetime.datetime.now(datetime.timezone.utc).isoformat(timespec='milliseconds').replace('+00:00', 'Z')}
        if self.of_route:
            headers |= {'x-celadon-reason': 'http_status', 'x-celadon-route': 'model', 'x-celadon-origin-queue': self.source,
                        'x-celadon-idempotency-key': name}
        return headers

    def publish(self, count):
        for _ in range(count):
            name, letter = f'e{len(self.letters)}', self._draw_letter()
            address = {'exchange': self.source, 'routing_key': letter.key} if self.of_broker else {'routing_key': self.name}
            self.letters[name] = letter
            self.ids.append(name)
            self._unconfirmed.add(len(self.letters))
            self._channel._basic_publish(amqp.Message(letter.body, message_id=name, correlation_id=name, priority=letter.priority, delivery_mode=2,
                                                      application_headers=self._make_headers(name, letter)), **address)
        while self._unconfirmed:
            self._connection.drain_events(timeout=PATIENCE_S)

    def count(self, queue):
        return self._channel.queue_declare(queue, passive=True).message_count

    def wait_until_ready(self):
        poll(lambda: self.count(self.name) == len(self.ids), f'exactly {len(self.ids)} ready dead letters')

    def _consume(self, queue, count, acknowledges):
        messages = []
        if count == 0:
            return messages
        with self._connection.channel() as channel:
            channel.basic_qos(0, count, False)
            consumer = channel.basic_consume(queue, callback=messages.append)
            while len(messages) < count:
                self._connection.drain_events(timeout=PATIENCE_S)
            channel.basic_cancel(consumer)
            if acknowledges:
                channel.basic_ack(messages[-1].delivery_tag, multiple=True)
        return messages

    def requeue(self, times):
        """Raise the delivery counts, as earlier commands would have done."""
        for _ in range(times):
            self._consume(self.name, len(self.ids), acknowledges=False)
            self.wait_until_ready()

    def take(self, queue, count):
        """Remove `count` messages, check that they are unchanged, and return their ids."""
        messages = self._consume(queue, count, acknowledges=True)
        for message in messages:
            name = message.message_id
            found = message.body, message.properties.get('priority'), message.correlation_id, message.headers['own']
            assert found == (self.letters[name].body, self.letters[name].priority, name, name), f'{name} has changed'
            assert queue != self.source or message.headers['x-celadon-origin-routing-key'] == self.letters[name].key, f'{name} has lost its key'
        return [message.message_id for message in messages]

    def by_priority(self, ids):
        """RabbitMQ keeps the order only among messages with the same priority."""
        return [[name for name in ids if self.letters[name].priority == priority] for priority in self.priorities]

    def delete(self):
        for queue in self.name, self.source:
            self._channel.queue_delete(queue)
