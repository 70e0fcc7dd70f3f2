# SPDX-License-Identifier: Apache-2.0
"""A ledger that counts what has become of each event, instead of failing at the first wrong event."""

from collections import Counter

from parts import Ledger
from parts.api import Request
from parts.ledger import DEAD, DELIVERED, Notifications

PARK_QUEUES = 'celadon.park.delay.1s', 'celadon.park.due', 'celadon.park.overdue'


class Remains:
    """Empties all queues after their consumers have ended, and stands in for the virtual host. So each account of a shared queue finds the messages."""

    def __init__(self, bus):
        # A delay queue loses messages meanwhile, so take() could wait in vain. A queue with a single active consumer refuses empty().
        self._messages = {name: bus.empty(name) if name in PARK_QUEUES else bus.take(name) for name, state in sorted(bus.queues().items())
                          if state.ready or name in PARK_QUEUES}

    def queues(self):
        return self._messages

    def empty(self, name):
        return self._messages[name]


class Account(Ledger):
    """The events that one route or program must get from `queue`. The event with the number n has the order key n % order_keys; 0 means no order."""

    def __init__(self, bus, name, queue, order_keys=0, form=Notifications):
        super().__init__(bus, queue, f'celadon.dead.{name}', (*PARK_QUEUES, f'celadon.park.for.{name}'), form)
        self.name = name
        self.queue = queue
        self.order_keys = order_keys
        self._deliveries = []

    def next_event(self, text):
        return self.event(name=self.queue, order_key=len(self._entries) % (self.order_keys or 1), text=text)

    def record_delivery(self, event_id):
        request = Request({'method': 'POST', 'path': self.name, 'headers': {'idempotency-key': event_id}}, b'')
        request.status = 200
        self._deliveries.append(request)

    def finished(self):
        """The number of events that are delivered, or that take_letters() has found."""
        dead = {letter.properties.get('message_id') for letter in self.letters}
        return len(self.ids & (dead | {request.key for request in self._deliveries}))

    def _count_overtaken(self):
        """Only the first delivery of an event counts."""
        numbers = {event_id: number for number, event_id in enumerate(self._entries)}
        latest, overtaken = Counter(), 0
        for number in dict.fromkeys(numbers[request.key] for request in self._deliveries):
            key = number % self.order_keys
            overtaken += number < latest[key]
            latest[key] = max(number, latest[key])
        return overtaken

    def count(self, remains):
        """An event that is still in a queue is neither delivered nor lost."""
        self._bus = remains
        ends = self._ends(self._deliveries)
        kinds = [[end.kind for end in ends[event_id]] for event_id in self.ids]
        return {'delivered': sum(DELIVERED in found for found in kinds),
                'lost': kinds.count([]),
                'overtaken': self._count_overtaken() if self.order_keys else 0,
                'dead': sum(DEAD in found for found in kinds),
                'duplicates': sum(len(found) - 1 for found in kinds if found)}
