# SPDX-License-Identifier: Apache-2.0
"""docs/guides/payments.md in operation: the senders, the API and their ledger, and two bridges with the page's configuration."""

import collections
import concurrent.futures
import contextlib
import copy
import json
import pathlib
import random
import re
import threading
import time

import amqp
import yaml

from .bridge import documented_config
from .waiting import PATIENCE_S, poll

PAGE = 'docs/guides/payments.md'
TEXT, DIVERT_TEXT = (pathlib.Path(__file__).parents[3] / PAGE).read_text(encoding='utf-8').split('## Diverting an account')
DIVERT = yaml.safe_load(re.search(r'`(divert: \{.*?\})`', DIVERT_TEXT)[1])['divert']
(FROZEN, DIVERT_QUEUE), = DIVERT.items()
SMALL_ACCOUNTS = [f'shop{number}' for number in range(100)]
BIG = 'globex'
PERCENT = {FROZEN: 25, 'second': 15, 'third': 5, BIG: 5, **dict.fromkeys(SMALL_ACCOUNTS, 0.5)}
START_OF_BODY = re.compile(r'{"account": "(\w+)", "number": (\d+)')  # parsing a dense payment would hold up all threads of the test
COUNTS_AGE_S = 10  # the page's limit for the age of a quorum queue's counts


def _first_route(text, api_url):
    block = re.search(r'```yaml\n(.*?)```', text, re.DOTALL)[1]
    return yaml.safe_load(block.replace('https://api.example.com', api_url))['routes'][0]


def big_route(api_url):
    """The route of the account BIG, which has its own queue."""
    return _first_route(TEXT.partition('## Big accounts')[2], api_url)


def recipe(url, api_url):
    """The page's first route, and the route of the diverted account. Only the addresses differ from the page."""
    config = yaml.safe_load(documented_config(PAGE, url, api_url))
    config['routes'].append(_first_route(DIVERT_TEXT, api_url))
    config['admin'] = {'listen': '127.0.0.1:0'}
    return config


def message(name, body):
    return amqp.Message(body, content_type='application/json', delivery_mode=2, message_id=name)


class Payments:
    """A payment's id is ACCOUNT-N, where N counts the account's payments from 1."""

    def __init__(self, bus):
        self.bus = bus  # of the next sender
        self.routing_keys = {}  # by account, for the accounts that have their own queue
        self._sending = collections.defaultdict(threading.Lock)
        self._booking = threading.Lock()
        self.sent = collections.Counter()  # the last N of each account
        self.booked = collections.Counter()  # likewise
        self.sent_at, self.booked_at = {}, {}  # by id
        self.refused = set()  # the accounts and ids for which the API returns 422
        self.limited = {}  # the Retry-After of each account for which the API returns 429
        self.delays = {}  # by account: the seconds before the API handles a request
        self.hanging = set()  # the accounts whose requests get no response
        self.skipped = set()  # ids
        self.faults = []
        self.duplicates = 0

    def routing_key(self, account):
        return self.routing_keys.get(account, 'payment.made')

    @contextlib.contextmanager
    def _sender(self):
        """Yields a function that sends one payment, and returns when the payment is accepted."""
        with self.bus.channel() as channel:
            yield lambda account, name, body: channel.basic_publish_confirm(message(name, body), exchange='amq.topic', routing_key=self.routing_key(account))

    def _send(self, sender, account, is_poison=False, edit_body=str):
        with self._sending[account]:
            number = self.sent[account] + 1
            name = f'{account}-{number}'
            if is_poison:
                self.refused.add(name)
            self.sent_at[name] = time.monotonic()
            sender(account, name, edit_body(json.dumps({'account': account, 'number': number})))
            self.sent[account] = number
        return name

    def send(self, accounts, per_second, edit_body=str):
        """Publish a payment for each item of `accounts`, with publisher confirms."""
        with self._sender() as sender:
            for account in accounts:
                next_at = time.monotonic() + 1 / per_second
                self._send(sender, account, edit_body=edit_body)
                time.sleep(max(0, next_at - time.monotonic()))

    def send_poison(self, account):
        with self._sender() as sender:
            return self._send(sender, account, is_poison=True)

    def holding(self, account):
        """For a `with`, during which the account's sender waits."""
        return self._sending[account]

    @contextlib.contextmanager
    def traffic(self, per_second, accounts=None):
        """`accounts` is an endless iterator. By default, the accounts are drawn by PERCENT."""
        stop, rng = threading.Event(), random.Random(0)
        until_stop = (next(accounts) if accounts else rng.choices(list(PERCENT), PERCENT.values())[0] for _ in iter(stop.is_set, True))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            sender = pool.submit(self.send, until_stop, per_second)
            try:
                yield
            finally:
                stop.set()
                sender.result()

    def serve(self, visit):
        """The API, for a FaultServer."""
        while True:
            request = visit.read()
            if request.method != 'POST':  # `check --online`
                visit.answer(request, 405)
                continue
            account, number = START_OF_BODY.match(request.body.decode()).groups()
            if account in self.hanging:
                visit.await_leave()
                return
            visit.pause(self.delays.get(account, 0))
            if seconds := self.limited.get(account):
                visit.answer(request, 429, f'Retry-After: {seconds}\r\n')
                continue
            with self._booking:
                status = self._book(request.key, account, int(number))
            visit.answer(request, status)

    def _book(self, key, account, number):
        name, previous = f'{account}-{number}', f'{account}-{number - 1}'
        if key != name:
            self.faults.append(f'{name} has the Idempotency-Key {key}')
        if number > 1 and previous not in self.booked_at and previous not in self.skipped:
            self.faults.append(f'{name} has overtaken {previous}')
        if name in self.booked_at:
            self.duplicates += 1
        elif self.refused & {name, account}:
            return 422
        else:
            self.booked_at[name], self.booked[account] = time.monotonic(), number
        return 200

    def wait_until_booked(self, but=(), seconds=PATIENCE_S):
        """Wait for all payments that are published by now, except those of the accounts in `but`."""
        wanted = {account: number for account, number in dict(self.sent).items() if account not in but}
        poll(lambda: self.faults or all(self.booked[account] >= number for account, number in wanted.items()), 'the published payments', seconds)
        assert not self.faults, self.faults[:10]

    def assert_balanced(self):
        self.wait_until_booked()
        missing = self.sent_at.keys() - self.booked_at.keys()
        assert missing == self.skipped, sorted(missing ^ self.skipped)[:10]


class Replicas:
    """An active bridge and a standby. `after_step(number)` runs whenever the procedure has reloaded that bridge."""

    def __init__(self, bus, config, start_bridge):
        self._bus, self._start_bridge, self._recipe = bus, start_bridge, config
        self._texts = [self._config(has_second_route=False)] * 2
        self.bridges = [start_bridge(text).ready() for text in self._texts]
        self.after_step = lambda number: None

    def _config(self, has_second_route, **settings):
        config = copy.deepcopy(self._recipe)
        config['routes'][0].update(settings)
        del config['routes'][1 + has_second_route:]
        return yaml.safe_dump(config)

    def roll_out(self, has_second_route=True, **settings):
        for number in range(2):
            self._texts[number] = self._config(has_second_route, **settings)
            self.bridges[number].reload(self._texts[number])
            self.after_step(number)

    def kill_and_restart(self, number):
        self.bridges[number].kill()
        self.bridges[number] = self._start_bridge(self._texts[number]).ready()

    def _pause(self, **settings):
        self.roll_out(paused=True, **settings)
        with self._bus.channel() as channel:
            poll(lambda: channel.queue_declare('payments', passive=True).consumer_count == 0, 'a queue without consumers')

    def divert(self):
        self._pause()
        self.roll_out(divert=DIVERT)

    def end_diversion(self, while_paused=lambda: None):
        self._pause(divert=DIVERT)
        while_paused()
        time.sleep(COUNTS_AGE_S)
        poll(lambda: self._bus.queue(DIVERT_QUEUE)[:2] == (0, 0), 'an empty divert queue')
        self.roll_out(has_second_route=False)
