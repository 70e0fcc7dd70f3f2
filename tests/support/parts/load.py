# SPDX-License-Identifier: Apache-2.0
"""Events of all kinds, for as long as a test wants them.

    good      the API takes them
    flaky     the API fails twice, and takes them then
    bad       the API refuses them
    odd       they are no notifications
    other     the route does not match them
"""

import contextlib
import json
import math
import threading
from collections import Counter, namedtuple

import amqp

from .ledger import DEAD, DELIVERED, DISCARDED
from .waiting import PATIENCE_S, Feed, TookTooLong

KINDS = {'good': 14, 'flaky': 3, 'bad': 1, 'odd': 1, 'other': 1}  # how often of 20
ENDS = {'good': DELIVERED, 'flaky': DELIVERED, 'bad': DEAD, 'odd': DEAD, 'other': DISCARDED}
FAILURES = 2  # of a flaky one
AHEAD = 100  # events for the API that it has not seen

Item = namedtuple('Item', 'key body arrived status')  # of a batch


class Load:
    """Publishes so many events in a thread. Without a count it goes on until stop(), and stays AHEAD of the API at most: so what is left to do
    in the end does not depend on how long the test took. A broker that goes away is waited for; what it has not confirmed is not counted on."""

    def __init__(self, ledger, rng, count=None, kinds=None):
        self._ledger = ledger
        self._rng = rng
        self._left = count or math.inf
        self._room = threading.Semaphore(count or AHEAD)
        self._kinds = kinds or KINDS
        self._stopping = threading.Event()
        self._failures = Counter()
        self.published = Feed('published events')  # ids, as the broker confirms them
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *unused):
        self.stop()

    def stop(self):
        self._stopping.set()
        self._room.release()
        self.finish()

    def finish(self):
        """Wait until all are published."""
        self._thread.join(PATIENCE_S)
        if self._thread.is_alive():
            raise TookTooLong('the load does not end')

    def pause(self, seconds):
        """An instant that chance has chosen; not to wait for something."""
        threading.Event().wait(seconds)

    def respond(self, request):
        """What the API answers to them."""
        return self._status(request.key)

    def respond_to_batch(self, request):
        """The same for each event of a batch: a notification a line."""
        keys = [json.loads(line)['message_id'] for line in request.body.splitlines()]
        request.events = [Item(key, line, request.arrived, self._status(key))
                          for key, line in zip(keys, request.body.splitlines(), strict=True)]
        return 207, {'body': json.dumps([{'id': event.key, 'status': event.status} for event in request.events])}

    def _status(self, key):
        kind = key.split('-')[0]
        if key not in self._failures:
            self._room.release()
        self._failures[key] += 1
        if kind == 'bad':
            return 400
        return 500 if kind == 'flaky' and self._failures[key] <= FAILURES else 200

    def event(self, **payload):
        kind, = self._rng.choices(list(self._kinds), self._kinds.values())
        more = {'event_type': 'compute.metrics.update'} if kind == 'other' else {'body': b'{"broken'} if kind == 'odd' else {}
        return self._ledger.event(end=ENDS[kind], name=kind, **more, **payload)

    def _run(self):
        while self._left > 0 and not self._stopping.is_set():
            with contextlib.suppress(OSError, amqp.exceptions.AMQPError, amqp.exceptions.MessageNacked), self._ledger.sender() as send:
                self._publish(send)
            if self._left > 0:
                self._stopping.wait(0.05)  # the broker is away

    def _publish(self, send):
        while self._left > 0 and not self._stopping.is_set():
            key, body = self.event()
            self._left -= 1
            send(key, body)
            self._ledger.confirm(key)
            self.published.append(key)
            if not key.startswith(('odd', 'other')):
                self._room.acquire()
