# SPDX-License-Identifier: Apache-2.0
"""The processes that a scenario measures, and the API of the bridges. Both report each delivery to an account."""

import json
import os
import subprocess
import threading

from parts import Admin, Bridge, FaultServer, Feed, process


class Api(FaultServer):
    """The path of a request names the account. Requests are held until release()."""

    def __init__(self, accounts):
        self.rejected = set()  # ids of the events that get HTTP 400
        self.failing = set()  # ids of the events whose first request gets HTTP 500
        self.fails = lambda: False  # decides for each request whether the request gets HTTP 500
        self.duplicates = set()  # ids of the events that the API has already; a request with such an event gets HTTP 409
        self.throttles = lambda: False  # decides for each request whether the request gets HTTP 429
        self.throttled = set()  # ids of the events whose requests get HTTP 429, unless a request also has a duplicate
        self.retry_after = lambda: 1  # decides the seconds for each HTTP 429
        self.script = None  # replaces all these rules: returns the status and any Retry-After for the ids of a request
        self.success = 200  # the status of a success
        self.body = lambda ids: b'ok'  # decides the body of the response for the ids of a request
        self.hangs = lambda ids: False  # decides for the ids of a request whether the request gets no response
        self._accounts = accounts
        self._allowed = {}  # by account: the number of further responses
        self._changed = threading.Condition()
        super().__init__(self._respond)

    def release(self, *accounts, count=float('inf')):
        """Respond to `count` further requests of each account; by default, of all accounts."""
        with self._changed:
            self._allowed |= dict.fromkeys(accounts or self._accounts.values(), count)
            self._changed.notify_all()

    def held(self):
        return sum(request.status is None for request in self.requests.items())

    def _choose_status(self, ids):
        if self.throttles():
            return 429
        for status, affected in (400, self.rejected), (409, self.duplicates), (429, self.throttled), (500, self.failing):
            if affected.intersection(ids):
                return status
        return 500 if self.fails() else self.success

    def _choose_response(self, ids):
        if self.script:
            return self.script(ids)
        status = self._choose_status(ids)
        return status, self.retry_after() if status == 429 else None

    def _respond(self, visit):
        while True:
            request = visit.read()
            ids = [event['message_id'] for event in json.loads(request.body)] if request.key.startswith('batch-') else [request.key]
            request.body = b''  # the server keeps all requests
            if self.hangs(ids):
                continue
            account = self._accounts[request.path.split('/')[1]]
            with self._changed:
                self._changed.wait_for(lambda: self._allowed.get(account))
                self._allowed[account] -= 1
                status, retry_after = self._choose_response(ids)
                self.failing.difference_update(ids)
                if status == self.success or (status == 409 and len(ids) == 1):
                    for event_id in ids:
                        account.record_delivery(event_id)
            visit.answer(request, status, f'Retry-After: {retry_after}\r\n' if retry_after else '', self.body(ids))


class MeasuredBridge(Bridge):
    @property
    def process(self):
        return self._process

    def copies(self):
        samples = Admin(self).ask('/metrics').text.splitlines()
        return sum(int(sample.split()[-1]) for sample in samples if sample.startswith('celadon_bridge_parked_because_total{'))


class Program:
    """A program of programs/. It prints `ready` when it handles SIGTERM, and `begin ID` and `done ID` for each event. It runs until SIGTERM.
    A program may print `failed ID` instead of `done ID`."""

    def __init__(self, command, environment, accounts):
        self.log = Feed(f'output of {command}')
        self.handlers = []  # the number of running handlers at each `begin`
        self.failures = 0
        self._running = 0
        self._accounts = accounts
        self.process = process.spawn(command, env=os.environ | environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                     text=True, errors='replace')
        self._readers = process.follow(self.process.stdout, self._read_report), process.follow(self.process.stderr, self._read_log)

    def _read_log(self, line):
        if line is None:
            self.log.close()
        else:
            self.log.append(line)

    def _read_report(self, line):
        match (line or '').split():
            case ['begin', _]:
                self._running += 1
                self.handlers.append(self._running)
            case ['done', event_id]:
                self._running -= 1
                self._accounts[event_id.rpartition('-')[0]].record_delivery(event_id)
            case ['failed', _]:
                self._running -= 1
                self.failures += 1
            case [word]:
                self.log.append(word)

    def wait_log(self, word):
        self.log.first(word.__eq__, what=word)

    def ready(self):
        self.wait_log('ready')
        return self

    def copies(self):
        return 0

    def close(self):
        process.end(self.process)
        for reader in self._readers:
            reader.join()
