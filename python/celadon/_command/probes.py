# SPDX-License-Identifier: Apache-2.0
"""The HTTP server of `celadon worker --http`. Its threads respond while the loop is blocked."""
from __future__ import annotations

import atexit
import contextlib
import http.server
import os
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

from celadon import _core
from celadon._worker import task_metrics
from celadon._worker.service import Service
from celadon._worker.worker import Worker

CONNECTIONS_MAX = 64
IDLE_S = 5
LABEL_ESCAPES = str.maketrans({'\\': r'\\', '"': r'\"', '\n': r'\n'})
Samples = Iterable[tuple[str, float]]  # the part of a series after the metric's name, and its value


class Metric(NamedTuple):
    name: str
    kind: str
    meaning: str
    read: Callable[[Any], Samples]  # a metric without samples is omitted
    merge: Callable[[list[float]], float] = sum  # two workers can share a queue or a schedule
    format: str = ''


def _label(**labels: str) -> str:
    pairs = (f'{name}="{value.translate(LABEL_ESCAPES)}"' for name, value in labels.items())
    return '{' + ','.join(pairs) + '}'


def _read_ready(service: Service) -> Samples:
    yield '', service.health().ready


def _read_outboxes(service: Service) -> Samples:
    for alias, enqueued_at in task_metrics.oldest_rows.copy().items():
        yield _label(database=alias), max(time.time() - enqueued_at, 0)


def _read_failed_tasks(service: Service) -> Samples:
    for queue, count in task_metrics.failed_tasks.copy().items():
        yield _label(queue=queue), count


def _read_stats(member: str, worker: Worker) -> Samples:
    yield _label(queue=worker.job.source.queue), getattr(worker.stats(), member)


def _read_oldest_attempt(worker: Worker) -> Samples:
    ages_s = (attempt.measure_s() for attempt in worker.activity.running.copy())
    yield _label(queue=worker.job.source.queue), max([0, *ages_s])


def _read_lost_children(worker: Worker) -> Samples:
    for cause, count in worker.hooks.pool.losses.items() if worker.hooks.pool else ():
        yield _label(queue=worker.job.source.queue, cause=cause), count


def _read_schedule(index: int, worker: Worker) -> Samples:
    if worker.job.source.schedule:
        state = _core.read_schedule_state(worker.activity.library_state)
        yield _label(schedule=worker.job.source.queue), state[index]


def _read_durations(worker: Worker) -> Samples:
    rows = worker.activity.durations.rows.copy() if worker.activity.durations else {}
    for (task, outcome), (*counts, total_s) in rows.items():
        labels = {'queue': worker.job.source.queue, 'task': task, 'outcome': outcome}
        for bound, count in zip([*task_metrics.BOUNDS_S, '+Inf'], counts):
            yield '_bucket' + _label(**labels, le=str(bound)), count
        yield '_sum' + _label(**labels), total_s
        yield '_count' + _label(**labels), counts[-1]


# fmt: off
SERVICE_METRICS = (
    Metric('ready', 'gauge', '1 while /readyz returns 200.', _read_ready),
    Metric('outbox_oldest_seconds', 'gauge', "The age of the outbox's oldest row, or 0.",
           _read_outboxes, format='.3f'),
    Metric('failed_tasks', 'gauge', 'The failed tasks that wait for an operator.',
           _read_failed_tasks),
)
WORKER_METRICS = (
    Metric('stalled', 'gauge', '1 while the worker is stalled.', partial(_read_stats, 'stalled')),
    Metric('handled_total', 'counter', 'Successful attempts.', partial(_read_stats, 'handled')),
    Metric('retried_total', 'counter', 'Failed attempts whose event is retried.',
           partial(_read_stats, 'retried')),
    Metric('dead_lettered_total', 'counter',
           'Events moved to NAME.dead, and tasks that have become FAILED records.',
           partial(_read_stats, 'dead_lettered')),
    Metric('oldest_attempt_seconds', 'gauge', 'The age of the oldest running attempt, or 0.',
           _read_oldest_attempt, merge=max, format='.3f'),
    Metric('processes_lost_total', 'counter', 'Child processes that have failed.',
           _read_lost_children),
    Metric('schedule_active', 'gauge', '1 while this process publishes the slots.',
           partial(_read_schedule, 0)),
    Metric('schedule_overdue_seconds', 'gauge', 'The age of the oldest unpublished slot, or 0.',
           partial(_read_schedule, 1)),
    Metric('schedule_skipped_slots_total', 'counter', 'Overdue slots without their own run.',
           partial(_read_schedule, 2)),
    Metric('task_seconds', 'histogram', "The attempts of Django's tasks.", _read_durations),
)
# fmt: on


def _format_metrics(metrics: Sequence[Metric], sources: Sequence[object]) -> Iterator[str]:
    for metric in metrics:
        name = f'celadon_worker_{metric.name}'
        by_series: dict[str, list[float]] = {}
        for source in sources:
            for series, value in metric.read(source):
                by_series.setdefault(series, []).append(value)
        if by_series:
            yield f'# HELP {name} {metric.meaning}\n# TYPE {name} {metric.kind}\n'
        for series, values in by_series.items():
            yield f'{name}{series} {metric.merge(values):{metric.format}}\n'


class _Request(http.server.BaseHTTPRequestHandler):
    server: Server
    timeout = IDLE_S

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # a load balancer resets its checks
            super().handle()

    def do_GET(self) -> None:
        status, text = self.server.respond(self.path.partition('?')[0])
        body = text.encode()
        self.send_response(status)
        self.send_header('Content-Type', 'text/plain; version=0.0.4; charset=utf-8')
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        if self.command == 'GET':
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, *arguments: object) -> None:
        pass


class Server(socketserver.ThreadingTCPServer):
    """Listens from its creation until the process ends. HTTPServer would wait for a DNS lookup."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = CONNECTIONS_MAX

    def __init__(self, address: tuple[str, int], service: Service, workers: Sequence[Worker]):
        self.address_family = socket.AF_INET6 if ':' in address[0] else socket.AF_INET
        super().__init__(address, _Request)
        self._read_health = service.health
        self._measured: list[Any] = [(SERVICE_METRICS, [service]), (WORKER_METRICS, workers)]
        self._connections: list[socket.socket] = []  # the oldest comes first
        os.register_at_fork(after_in_child=self.socket.close)  # an orphan would keep the port
        threading.Thread(target=self.serve_forever, name='celadon-http', daemon=True).start()
        atexit.register(self._release_application)

    def _release_application(self) -> None:
        """Python's exit flushes no file that the server's thread can still reach."""
        last_health = self._read_health()
        self._read_health = lambda: last_health
        self._measured = []

    def process_request(self, request: Any, client_address: Any) -> None:
        """At the limit, the oldest connection is closed, so idle clients cannot fail a probe."""
        self._connections = [other for other in self._connections if other.fileno() >= 0]
        if len(self._connections) >= CONNECTIONS_MAX:
            with contextlib.suppress(OSError):
                self._connections.pop(0).shutdown(socket.SHUT_RDWR)
        self._connections.append(request)
        super().process_request(request, client_address)

    def respond(self, path: str) -> tuple[int, str]:
        health = self._read_health()
        probes = {'/readyz': health.ready, '/livez': health.live}
        if path in probes:
            return 200 if probes[path] else 503, f'{health.reason or "ready"}\n'
        if path == '/metrics':
            return 200, ''.join(line for pair in self._measured for line in _format_metrics(*pair))
        return 404, 'the paths are /readyz, /livez and /metrics\n'
