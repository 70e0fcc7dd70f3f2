# SPDX-License-Identifier: Apache-2.0
"""The sender, the API and the ledger of `bench/soak --minutes`. None of them uses Celadon."""
import contextlib
import http.client
import http.server
import json
import random
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from programs import HEAR_S
from parts import Client, TookTooLong, poll, process
from parts.rabbitmq import Vhost
from shapes import PAYLOADS, SIZE_PERCENTS
from soak_worker import ASYNC_QUEUE, DEF_QUEUE, FLAKY, GOOD, INVALID, OK, book
from traffic import print_header, print_row

BRIDGE_QUEUE = 'bridge'
DEAD_LETTER_QUEUES = {BRIDGE_QUEUE: f'celadon.dead.{BRIDGE_QUEUE}', ASYNC_QUEUE: f'{ASYNC_QUEUE}.dead', DEF_QUEUE: f'{DEF_QUEUE}.dead'}
QUEUES = list(DEAD_LETTER_QUEUES)
KINDS = [*[GOOD] * 99, FLAKY, *[GOOD] * 99, INVALID]  # the length is no multiple of len(QUEUES), so each queue gets each kind
SETTLE_S = 120


class Event(NamedTuple):
    number: int
    queue: str
    kind: str
    sent_at: float


class Ledger:
    def __init__(self) -> None:
        self.path = Path(process.make_folder(), 'ledger')
        self.path.touch()
        self.accepted: list[Event] = []  # the bridge has responded with 202
        self.delays_s: dict[int, list[float]] = {}  # of each success, by the event's number
        self._dead: set[int] = set()

    def _is_missing(self, event: Event) -> bool:
        return event.number not in (self._dead if event.kind == INVALID else self.delays_s)

    def _is_complete(self, vhost: Vhost) -> bool:
        self.delays_s = defaultdict(list)
        *lines, _unfinished = self.path.read_text(encoding='ascii').split('\n')
        for number, delay_s in map(str.split, lines):
            self.delays_s[int(number)].append(float(delay_s))
        for queue in DEAD_LETTER_QUEUES.values():
            self._dead.update(json.loads(letter.body)['number'] for letter in vhost.empty(queue))
        queues = [queue for name, queue in vhost.queues().items() if not name.startswith('celadon.try.')]  # the bridge's self-test leaves a message
        return not any(map(self._is_missing, self.accepted)) and not any(queue.ready or queue.unacked for queue in queues)

    def settle(self, vhost: Vhost) -> list[str]:
        """Wait until each invalid event is a dead letter, each other event is handled, and the queues are empty. Returns the faults."""
        try:
            poll(lambda: self._is_complete(vhost), 'every event', SETTLE_S)
        except TookTooLong:
            missing = [event.number for event in self.accepted if self._is_missing(event)]
            return [f'the ledger does not balance: {len(missing)} events are missing {missing[:20]}; queues: {vhost.queues()}']
        return []

    def print_table(self) -> None:
        print_header('Consumer', 'Accepted', 'Handled', 'Dead letters', 'Missing', 'Duplicates')
        for queue in QUEUES:
            events = [event for event in self.accepted if event.queue == queue]
            successes = [len(self.delays_s[event.number]) for event in events if event.number in self.delays_s]
            dead = sum(event.number in self._dead for event in events)
            counts = len(events), len(successes), dead, sum(map(self._is_missing, events)), sum(successes) - len(successes)
            print_row(queue, *(f'{count:,}' for count in counts))


def post_until_accepted(client: Any, path: str, body: bytes) -> None:
    def is_accepted() -> bool:
        try:
            return bool(client.send(path, body)[0] == 202)
        except (OSError, http.client.HTTPException):
            return False

    poll(is_accepted, f'HTTP 202 from the inbound route {path}', HEAR_S)


def send_events(port: int, per_second: float, ledger: Ledger, stop: threading.Event) -> None:
    """Send one event at a time to the inbound routes. Every run has the same sequence of events."""
    rng, client = random.Random(0), Client(port)
    while not stop.is_set():
        number = len(ledger.accepted)
        size, = rng.choices(list(SIZE_PERCENTS), list(SIZE_PERCENTS.values()))
        event = Event(number, QUEUES[number % len(QUEUES)], KINDS[number % len(KINDS)], time.monotonic())
        post_until_accepted(client, f'/{event.queue}', json.dumps({**event._asdict(), 'data': PAYLOADS[size]}).encode())
        ledger.accepted.append(event)
        stop.wait(event.sent_at + 1 / per_second - time.monotonic())


@contextlib.contextmanager
def serve_api(ledger: Ledger) -> Iterator[str]:
    """Yields the API's URL. The servers of tests/support would keep an hour's requests in memory."""
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = 'HTTP/1.1'

        def handle(self) -> None:
            with contextlib.suppress(ConnectionError):  # the bridge aborts its requests when it loses the broker
                super().handle()

        def do_POST(self) -> None:
            event = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
            self.send_response_only(book(event, str(ledger.path)) if event else OK)  # the warm-up's events are empty
            self.send_header('Content-Length', '0')
            self.end_headers()

    with http.server.ThreadingHTTPServer(('127.0.0.1', 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f'http://127.0.0.1:{server.server_port}/events'
        finally:
            server.shutdown()
