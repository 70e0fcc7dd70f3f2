# SPDX-License-Identifier: Apache-2.0
"""Traffic for any route, derived from the route's configuration, and the ledger of that traffic. Senders and API do not use Celadon."""

import base64
import collections
import contextlib
import functools
import hmac
import http.client
import itertools
import json
import re
import threading
import time
import urllib.parse
import uuid

import amqp
from manual_examples import SECRET

from parts import Client, FaultServer
from parts.production import as_list
from parts.rabbitmq import connect

EVENT_ID = re.compile(r'flow-(\d+)-(\d+)')
ORDER_KEYS = 3  # odd, so that two competing consumers would share each key
FAILURE_S = 1  # a failing request lasts until the next event of its key is in the queue
SEND_TIMEOUT_S = 10


class Flow:
    """The ledger of one sender, which numbers its events from 0, and repeats each event until the event is accepted.
    `route` delivers the events. Without a route, the events stay in a queue."""

    def __init__(self, name, number, route=None):
        self.name, self.number, self.route = name, number, route or {}
        self.accepted = 0  # how many events
        self.delivered = collections.Counter()
        self.rejected, self.stored = set(), set()  # events that the API has rejected; events that the test has found in a queue
        self.overtaking = []  # events whose first delivery came before the first delivery of their predecessor
        self.late_duplicates = 0  # duplicates that came after a later event of their key
        self.last_error = None
        self._failed = set()
        self._stride = {'key': ORDER_KEYS, 'queue': 1}.get(self.route.get('order'))

    def run(self, send, stop, burst=0):
        """The first `burst` events have no pause between them."""
        for number in itertools.count():
            while True:
                try:
                    send(f'flow-{self.number}-{number}', f'key{number % ORDER_KEYS}')
                    break
                except (OSError, amqp.AMQPError, amqp.exceptions.MessageNacked, http.client.HTTPException) as error:
                    self.last_error = repr(error)
                if stop.wait(0.5):
                    return
            self.accepted += 1
            if stop.wait(0 if number < burst else 0.2 if self._stride else 1):
                return

    def respond(self, number):
        """The API's status. Some events fail once. Some events are rejected, if the route has the default handling of a 422."""
        if number % 20 == 5 and number not in self._failed:
            self._failed.add(number)
            return 500
        if number % 20 == 2 and not self.route.keys() & {'order', 'profile', 'status', 'strict', 'batch', 'on_reject'}:
            self.rejected.add(number)
            return 422
        if self._stride:
            if number >= self._stride and number - self._stride not in self.delivered:
                self.overtaking.append(number)
            self.late_duplicates += number in self.delivered and number + self._stride in self.delivered
        self.delivered[number] += 1
        return 200

    def undelivered(self, count):
        """Those of the first `count` events that the route still has to deliver."""
        return [number for number in range(count) if self.route and number not in self.delivered and number not in self.rejected]

    def lost(self, count):
        """Those of the first `count` events that are not accounted for, after the queues were read into `stored`."""
        return [number for number in range(count)
                if number not in self.delivered and not (number in self.stored and (number in self.rejected or not self.route))]

    def __repr__(self):
        return (f'{self.name}: {self.accepted} accepted, {len(self.delivered)} delivered, {len(self.stored)} in a queue, '
                f'{self.delivered.total() - len(self.delivered)} duplicates' + (f'; last error of the sender: {self.last_error}' if self.last_error else ''))


class Flows(list):
    """All flows, and their APIs, which end with the ExitStack `stack`."""

    def __init__(self, cluster, stack):
        super().__init__()
        self.response_s = 0.05
        self._certificate, self._stack = cluster.nodes[0].certificates.server('localhost'), stack
        self._lock = threading.Lock()

    def add(self, name, route=None):
        self.append(Flow(name, len(self), route))
        return self[-1]

    def events_in(self, text):
        return [(self[int(flow)], int(number)) for flow, number in dict.fromkeys(EVENT_ID.findall(text))]

    def start_api(self, route, scheme):
        """Start a server for the route with this name, and return the server's URL."""
        server = FaultServer(functools.partial(self._serve, route), self._certificate if scheme == 'https' else None)
        return self._stack.enter_context(server).url

    def _serve(self, route, visit):
        """An event counts only at its own route, although other routes may get a copy."""
        while True:
            request = visit.read()
            visit.pause(self.response_s)
            with self._lock:
                statuses = [flow.respond(number) for flow, number in self.events_in(f'{request.body} {request.path} {request.headers}')
                            if flow.route.get('name') == route]
            visit.pause(FAILURE_S if 500 in statuses else 0)
            visit.answer(request, max(statuses, default=200), body=b'')


def _event(routes, event_id, key):
    """A body and headers with every field that a template of the routes reads. The fields of an `order_key` contain the key."""
    body, headers = {'id': event_id, 'type': 'test', 'payload': {'id': event_id}}, {}
    for text, value in (json.dumps(routes), event_id), (' '.join(route.get('order_key', '') for route in routes), key):
        headers.update(dict.fromkeys(re.findall(r'\{headers\.([\w-]+)', text), value))
        paths = [pointer.split('/') for pointer in re.findall(r'\{json:/([^|}]+)', text)]
        paths += [path.split('.') for path in re.findall(r'\{(payload\.[\w.]+)', text)]
        for *parents, name in paths:
            member = body
            for parent in parents:
                member = member.setdefault(parent, {})
            member[name] = value
    return body, headers


class AmqpSender:
    """Publishes to a route's source with publisher confirms, and changes to the next of `nodes` after a failure."""

    def __init__(self, nodes, bus, route):
        self._nodes, self._bus, self._route = itertools.cycle(nodes), bus, route
        self._channel = None

    def __call__(self, event_id, key):
        body, headers = _event([self._route], event_id, key)
        source = self._route['from']
        if 'notifications' in source:
            settings = source['notifications']
            priority = as_list(settings.get('priorities', 'info'))[0]
            exchange, routing_key = settings.get('exchange', 'openstack'), f'{as_list(settings.get("topics", "notifications"))[0]}.{priority}'
            body.update(message_id=event_id, _unique_id=uuid.uuid4().hex, publisher_id='test', priority=priority.upper(), timestamp='2026-01-01 00:00:00.0',
                        event_type=as_list(self._route.get('match', {}).get('event_type', 'test'))[0].replace('*', 'test'))
            body = {'oslo.version': '2.0', 'oslo.message': json.dumps(body)}
        elif 'binding' in source:
            exchange, routing_key = source['binding']['exchange'], re.sub('[*#]', 'test', as_list(source['binding'].get('keys', '#'))[0])
        else:
            exchange, routing_key = '', source['queue']
        message = amqp.Message(json.dumps(body), application_headers=headers, content_type='application/json', delivery_mode=2, message_id=event_id)
        try:
            self._channel = self._channel or connect(next(self._nodes).port, self._bus.name, read_timeout=SEND_TIMEOUT_S).channel()
            self._channel.basic_publish_confirm(message, exchange=exchange, routing_key=routing_key, confirm_timeout=SEND_TIMEOUT_S)
        except Exception:
            self.close()
            raise

    def close(self):
        if self._channel and self._channel.connection:
            with contextlib.suppress(OSError):
                self._channel.connection.collect()
        self._channel = None


def _signature_headers(settings, event_id, body):
    def sign(text, key=SECRET.encode()):
        return hmac.digest(key, text.encode(), settings.get('algorithm', 'sha256'))

    now = str(int(time.time()))
    if 'header' in settings:
        digest = sign(settings.get('signed', '{body}').replace('{time}', now).replace('{body}', body))
        text = base64.b64encode(digest).decode() if settings.get('encoding') == 'base64' else digest.hex()
        return {settings['header']: settings.get('prefix', '') + text, settings.get('time', 'X-Time'): now}
    if settings.get('scheme') == 'github':
        return {'X-Hub-Signature-256': f'sha256={sign(body).hex()}', 'X-GitHub-Delivery': event_id, 'X-GitHub-Event': 'test'}
    if settings.get('scheme') == 'stripe':
        return {'Stripe-Signature': f't={now},v1={sign(f"{now}.{body}").hex()}'}
    digest = sign(f'{event_id}.{now}.{body}', base64.b64decode(SECRET.removeprefix('whsec_')))
    return {'webhook-id': event_id, 'webhook-timestamp': now, 'webhook-signature': f'v1,{base64.b64encode(digest).decode()}'}


class HttpSender:
    """Sends to an inbound route of each bridge in turn, with the route's authentication."""

    def __init__(self, ports, config, route):
        self._clients, self._routes = itertools.cycle([Client(port) for port in ports]), config['routes']
        entry = route['from']['http']
        self._entry = {'auth': config['http'].get('auth'), **(entry if isinstance(entry, dict) else {'path': entry})}

    def __call__(self, event_id, key):
        body, headers = _event(self._routes, event_id, key)
        path, auth, split = self._entry['path'], self._entry['auth'] or {}, self._entry.get('split')
        body = json.dumps([body] if split is True else {split[1:]: [body]} if split else body)
        if 'signature' in self._entry:
            headers.update(_signature_headers(self._entry['signature'], event_id, body))
        elif 'bearer' in auth:
            headers['Authorization'] = f'Bearer {SECRET}'
        elif 'basic' in auth:
            headers['Authorization'] = 'Basic ' + base64.b64encode(f'{auth["basic"]["username"]}:{SECRET}'.encode()).decode()
        elif 'header' in auth:
            headers[auth['header']['name']] = SECRET
        elif 'query' in auth:
            path += '?' + urllib.parse.urlencode({auth['query']['name']: SECRET})
        status, response, _ = next(self._clients).send(path, body, **{name.lower(): value for name, value in headers.items()})
        if status >= 300:
            raise http.client.HTTPException(status, response)
