# SPDX-License-Identifier: Apache-2.0
"""The two ends of the soak test: the senders, the API, and the ledger between them. None of them uses Celadon."""

import collections
import http.client
import itertools
import json
import threading
import time

from parts import Client

ORDERED = 'ordered', 'stopping'
ROUTES = 'plain', *ORDERED, 'batched', 'isolated'


class Accounts:
    """An event is a JSON object with `id`, `route`, `key` and `n`, which counts the events of one key. A poison message has `poison`, an HTTP status."""

    def __init__(self):
        self.accepted = set()  # ids whose sender got a 2xx
        self.deliveries = collections.Counter()  # successful deliveries, by id
        self.dead = set()  # ids in the dead-letter queues at the end
        self.purged = set()  # ids that the operator has chosen to delete
        self.skipped = set()  # ids that `skip` has reported as dead-lettered
        self.overtaken = []
        self.status = 200  # of the API for all events; another status is a bad deployment
        self.fails_on_poison = True
        self._rejected = set()  # ids that may have been dead-lettered, so that they may return out of order
        self._latest = {}  # the highest `n` that was delivered, by route and order key
        self._lock = threading.Lock()

    def respond(self, request):
        """The API. One poison message fails its whole batch."""
        body = json.loads(request.body)
        events = body if isinstance(body, list) else [body]
        with self._lock:
            poison = [event['poison'] for event in events if 'poison' in event and self.fails_on_poison]
            status = poison[0] if poison else self.status
            for event in events:
                if status == 200:
                    self._deliver(event)
                elif poison or status == 400:
                    self._rejected.add(event['id'])
        return status

    def _deliver(self, event):
        self.deliveries[event['id']] += 1
        key = event['route'], event['key']
        if event['route'] in ORDERED and self.deliveries[event['id']] == 1 and event['id'] not in self._rejected:
            if event['n'] < self._latest.get(key, 0):
                self.overtaken.append(event['id'])
                print(time.strftime('%H:%M:%S'), event['id'], 'was overtaken by', self._latest[key], flush=True)
            self._latest[key] = max(event['n'], self._latest.get(key, 0))

    def allow_overtaking(self, event_id):
        with self._lock:
            self._rejected.add(event_id)

    def missing(self):
        with self._lock:
            return self.accepted - self.deliveries.keys() - self.dead - self.purged

    def summary(self):
        delivered = self.accepted & self.deliveries.keys()
        dead = (self.accepted & self.dead) - delivered
        return (f'{len(self.accepted)} accepted: {len(delivered)} delivered, {len(dead)} dead letters, {len(self.purged - delivered - dead)} purged, '
                f'{len(self.missing())} lost; {sum(self.deliveries.values()) - len(self.deliveries)} duplicates, {len(self.overtaken)} overtaken, '
                f'{len(self.skipped)} skipped')

    def send(self, route, key, ports, rng, stop):
        """A sender. It repeats each request until it gets a 2xx, and changes to the other bridge after each failure."""
        clients = itertools.cycle([Client(port) for port in rng.sample(ports, len(ports))])
        client = next(clients)
        for n in itertools.count(1):
            event = {'id': f'{route}-{key}-{n}', 'route': route, 'key': key, 'n': n}
            if rng.random() < 0.01:
                event['poison'] = rng.choice((422, 422, 500))
            while not self._post(client, event):
                client = next(clients)
                if stop.wait(0.2):
                    return
            with self._lock:
                self.accepted.add(event['id'])
            if stop.wait(rng.uniform(0, 0.4)):
                return

    @staticmethod
    def _post(client, event):
        try:
            return client.send(f'/{event["route"]}', json.dumps(event), Idempotency_Key=event['id'])[0] == 202
        except (OSError, http.client.HTTPException):
            return False
