# SPDX-License-Identifier: Apache-2.0
"""Measures the rows of the fault table. Each round has new processes, and ends with an audit of all events."""
import contextlib
import functools
import http.client
import json
import re
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple

from programs import HEAR_S
from traffic import QUEUE

from comparison.contenders import BACKOFF, BRIDGES, DATA, DEF, INBOUND, OUTBOUND, WORKERS, Contender, Settings
from comparison.ledger import ALWAYS, AttemptFailed
from comparison.results import Figures, Run

RETRY_S = 5  # the TTL of the rivals' delay queue
RECOVERY_S_MAX, AUDIT_S_MAX = 180, 40
BACKOFF_DELAYS = '5s,10s,30s'
WORKERS_WITH_BACKOFF = (*WORKERS[:WORKERS.index(DEF) + 1], BACKOFF, *WORKERS[WORKERS.index(DEF) + 1:])


class ApiHandler(BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    server: Any

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError, json.JSONDecodeError):  # the bridge was killed
            super().handle()

    def do_POST(self) -> None:
        try:
            self.server.ledger.handle_in_thread(json.loads(self.rfile.read(int(self.headers['Content-Length']))))
            self.wfile.write(b'HTTP/1.1 204 No Content\r\n\r\n')
        except AttemptFailed:
            self.wfile.write(f'HTTP/1.1 {self.server.failure}\r\nContent-Length: 0\r\n\r\n'.encode())


class Api(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, contender: Contender, failure: str) -> None:
        """Serves until the contender is closed. `failure` has the status and the headers for a failed attempt."""
        super().__init__(('127.0.0.1', contender.port), ApiHandler)
        self.ledger, self.failure = contender.ledger, failure
        threading.Thread(target=self.serve_forever, args=[0.1], daemon=True).start()
        contender.enter_context(self)
        contender.callback(self.shutdown)


def start(contender: Contender, failure: str = '500 Internal Server Error') -> None:
    if contender.name in BRIDGES:
        Api(contender, failure)
    contender.start()
    if not contender.wait_handled(contender.publish([0] * 20)):
        raise RuntimeError(f'{contender.name} has not handled its first events')


def find_lost(contender: Contender, unhandled: set[int]) -> set[int]:
    """Empties the queues repeatedly, because RabbitMQ may still be requeuing or dead-lettering an event."""
    lost, deadline = set(unhandled), time.monotonic() + AUDIT_S_MAX
    while lost and time.monotonic() < deadline:
        time.sleep(0.2)
        for queue in [name for name, state in contender.vhost.queues().items() if state.ready]:
            lost -= {int(number) for message in contender.vhost.empty(queue) for number in re.findall(rb'"number": ?(\d+)', message.body)}
    return lost


def finish(contender: Contender, good: range) -> Figures:
    """Waits for the good events, kills the contender, and accounts for each event."""
    begun, ledger, numbers = time.monotonic(), contender.ledger, range(contender.published)
    contender.wait_handled(good, RECOVERY_S_MAX)
    seconds, failed = time.monotonic() - begun, sum(ledger.failures[:len(numbers)])
    time.sleep(0.5)  # for late duplicates
    contender.program.end()
    unhandled = {number for number in numbers if not ledger.successes[number]}
    lost = find_lost(contender, unhandled)
    return {'seconds': seconds, 'failed': failed, 'accepted': len(numbers), 'handled': ledger.count_handled(numbers),
            'bad_kept': len(unhandled - lost - set(good)), 'good_kept': len((unhandled - lost) & set(good)), 'lost': len(lost),
            'duplicates': ledger.count_duplicates(numbers)}


def kill(contender: Contender, scale: float) -> Figures:
    start(contender)
    good = contender.publish([int(number % 10 == 0) for number in range(300)], seconds=0.02)
    contender.wait(lambda: contender.ledger.count_handled(good) >= len(good) // 3, step_s=0.002)
    contender.program.end()
    contender.start()
    return finish(contender, good)


def outage(contender: Contender, scale: float) -> Figures:
    start(contender, '503 Service Unavailable')
    first, begun = contender.published, time.monotonic()
    contender.ledger.set_outage(True)
    for number in range(round(300 * scale)):
        contender.publish([0], seconds=0.4)
        time.sleep(max(0, begun + (number + 1) / 10 - time.monotonic()))
    contender.ledger.set_outage(False)
    return finish(contender, range(first, contender.published))


def bad_events(contender: Contender, scale: float) -> Figures:
    start(contender)
    contender.publish([ALWAYS] * round(300 * scale))
    return finish(contender, contender.publish([0] * 100))


def hopeless(contender: Contender, scale: float, good: int = 5) -> Figures:
    """The good events come after a minute, when the hopeless events have reached their longest backoff. Celadon's worker would retry a lone
    failure in place, so several good events fail together."""
    start(contender)
    bad = contender.publish([ALWAYS] * round(200 * scale))
    time.sleep(60 * scale)
    failed = sum(contender.ledger.failures[bad.start:bad.stop])
    return {**finish(contender, contender.publish([1] * good)), 'failed': failed}


def retry_after(contender: Contender, scale: float) -> Figures:
    start(contender, f'503 Service Unavailable\r\nRetry-After: {round(60 * scale)}')
    contender.publish([ALWAYS])
    return finish(contender, contender.publish([0] * round(1000 * scale), seconds=0.05))


def is_accepted(port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, timeout=HEAR_S)) as connection:
        connection.request('POST', '/events', DATA, {'Content-Type': 'application/json'})
        return connection.getresponse().status < 300


def unroutable(contender: Contender, scale: float) -> Figures:
    contender.start()
    if not is_accepted(contender.port) or contender.vhost.take(QUEUE, 1)[0].properties.get('delivery_mode') != 2:
        raise RuntimeError(f'{contender.name} has not published a routable request as a persistent message')
    contender.vhost.delete_queue(QUEUE)
    accepted = sum(is_accepted(contender.port) for _ in range(round(100 * scale)))
    kept = sum(state.ready for state in contender.vhost.queues().values())
    return {'accepted': accepted, 'handled': 0, 'bad_kept': 0, 'good_kept': kept, 'lost': accepted - kept, 'duplicates': 0}


class Row(NamedTuple):
    title: str
    cause: Callable[[Contender, float], Figures]  # the number scales the fault down for a smoke test
    figures: dict[str, str]  # the titles of the figures in the table
    contenders: Sequence[str] = BRIDGES + WORKERS_WITH_BACKOFF
    direction: str = OUTBOUND
    is_parallel: bool = False  # the contenders mostly wait, so they can share the machine


DELAY = {'seconds': 'until the good events are handled (s)', 'failed': 'failed attempts until then'}
HOPELESS = {'seconds': 'until the good retries (s)', 'failed': 'failed attempts in the first minute'}
ROWS = {'kill': Row('`kill -9`', kill, {'duplicates': 'duplicates'}, is_parallel=True),
        'outage': Row('an outage of 30 s', outage, {'seconds': 'recovery (s)', 'failed': 'failed attempts'}, is_parallel=True),
        'bad-events': Row('300 bad events in a row', bad_events, DELAY),
        'hopeless': Row('5 good retries behind 200 hopeless events', hopeless, HOPELESS, WORKERS_WITH_BACKOFF, is_parallel=True),
        'hopeless-16': Row('16 good retries behind them', functools.partial(hopeless, good=16), HOPELESS, WORKERS_WITH_BACKOFF, is_parallel=True),
        'retry-after': Row('one event always gets `Retry-After: 60`', retry_after, DELAY, BRIDGES),
        'unroutable': Row('100 unroutable requests', unroutable, {'lost': 'accepted and lost'}, BRIDGES, INBOUND, is_parallel=True)}


def measure(run: Run, name: str, row: Row) -> Figures:
    program, settings = (DEF, Settings(backoff=BACKOFF_DELAYS)) if name == BACKOFF else (name, Settings())
    with Contender(run.broker, program, RETRY_S, row.direction, settings=settings) as contender:
        figures = row.cause(contender, 0.1 if run.is_smoke else 1)
    return figures


def compare(run: Run, rows: Sequence[str]) -> None:
    with ThreadPoolExecutor(len(run.names)) as pool:
        for key in rows:
            row = ROWS[key]
            apply: Any = pool.map if row.is_parallel else map
            run.compare(key, run.select(row.contenders), lambda name: measure(run, name, row), apply)
