# SPDX-License-Identifier: Apache-2.0
"""The HTTP server of `celadon worker --http`. Its threads respond while the loop is blocked."""
from __future__ import annotations

import collections
import contextlib
import http.server
import os
import socket
import socketserver
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any

from celadon import _core
from celadon._worker import task_metrics
from celadon._worker.service import Service
from celadon._worker.worker import Worker

CONNECTIONS_MAX = 64
IDLE_S = 5
METRICS = {
    'stalled': '1 while the worker is stalled.',
    'handled_total': 'Successful attempts.',
    'retried_total': 'Failed attempts whose event is retried.',
    'dead_lettered_total': 'Events moved to NAME.dead, and tasks that have become FAILED records.',
}
SCHEDULE_METRICS = {  # in the order of _core.read_schedule_state()
    'schedule_active': '1 while this process publishes the slots.',
    'schedule_overdue_seconds': 'The age of the oldest unpublished slot, or 0.',
    'schedule_skipped_slots_total': 'Overdue slots without their own run.',
}
LABEL_ESCAPES = str.maketrans({'\\': r'\\', '"': r'\"', '\n': r'\n'})


def _describe_metric(name: str, meaning: str, kind: str = '') -> str:
    kind = kind or ('counter' if name.endswith('_total') else 'gauge')
    return f'# HELP celadon_worker_{name} {meaning}\n# TYPE celadon_worker_{name} {kind}\n'


def _format_metrics(service: Service, workers: Sequence[Worker]) -> Iterator[str]:
    yield _describe_metric('ready', '1 while /readyz returns 200.')
    yield f'celadon_worker_ready {service.health().ready:d}\n'
    for name, meaning in METRICS.items():
        totals: collections.Counter[str] = collections.Counter()  # two workers can share a queue
        for worker in workers:
            totals[worker._source.queue] += getattr(worker.stats(), name.removesuffix('_total'))
        yield _describe_metric(name, meaning)
        for queue, total in totals.items():
            yield f'celadon_worker_{name}{{queue="{queue.translate(LABEL_ESCAPES)}"}} {total}\n'
    yield from _format_oldest_attempts(workers)
    yield from _format_lost_children(workers)
    yield from _format_schedules(workers)
    yield from _format_durations(workers)
    yield from _format_outbox()


def _format_oldest_attempts(workers: Sequence[Worker]) -> Iterator[str]:
    ages_s: dict[str, float] = {}
    for worker in workers:
        queue = worker._source.queue.translate(LABEL_ESCAPES)
        running = (attempt.measure_s() for attempt in worker._attempts.copy())
        ages_s[queue] = max([ages_s.get(queue, 0), *running])
    yield _describe_metric('oldest_attempt_seconds', 'The age of the oldest running attempt, or 0.')
    for queue, age_s in ages_s.items():
        yield f'celadon_worker_oldest_attempt_seconds{{queue="{queue}"}} {age_s:.3f}\n'


def _format_lost_children(workers: Sequence[Worker]) -> Iterator[str]:
    totals: collections.Counter[str] = collections.Counter()  # by labels
    for worker in workers:
        queue = worker._source.queue.translate(LABEL_ESCAPES)
        for cause, count in worker._pool.losses.items() if worker._pool else ():
            totals[f'queue="{queue}",cause="{cause}"'] += count
    if totals:
        yield _describe_metric('processes_lost_total', 'Child processes that have failed.')
    for labels, total in totals.items():
        yield f'celadon_worker_processes_lost_total{{{labels}}} {total}\n'


def _format_schedules(workers: Sequence[Worker]) -> Iterator[str]:
    states = [
        (worker._source.queue.translate(LABEL_ESCAPES), _core.read_schedule_state(worker._state))
        for worker in workers
        if worker._source.schedule
    ]
    for index, (name, meaning) in enumerate(SCHEDULE_METRICS.items() if states else ()):
        totals: collections.Counter[str] = collections.Counter()  # two workers can be replicas
        for schedule, state in states:
            totals[schedule] += state[index]
        yield _describe_metric(name, meaning)
        for schedule, total in totals.items():
            yield f'celadon_worker_{name}{{schedule="{schedule}"}} {total}\n'


def _format_durations(workers: Sequence[Worker]) -> Iterator[str]:
    rows: dict[str, list[float]] = {}  # by labels
    for worker in workers:
        queue = worker._source.queue.translate(LABEL_ESCAPES)
        own_rows = worker._durations.rows.copy() if worker._durations else {}
        for (task, outcome), row in own_rows.items():
            labels = f'queue="{queue}",task="{task.translate(LABEL_ESCAPES)}",outcome="{outcome}"'
            rows[labels] = [a + b for a, b in zip(row, rows.get(labels, [0] * len(row)))]
    if rows:
        yield _describe_metric('task_seconds', "The attempts of Django's tasks.", 'histogram')
    for labels, (*counts, total) in rows.items():
        for bound, count in zip([*task_metrics.BOUNDS_S, '+Inf'], counts):
            yield f'celadon_worker_task_seconds_bucket{{{labels},le="{bound}"}} {count}\n'
        yield f'celadon_worker_task_seconds_sum{{{labels}}} {total}\n'
        yield f'celadon_worker_task_seconds_count{{{labels}}} {counts[-1]}\n'


def _format_outbox() -> Iterator[str]:
    if oldest_rows := task_metrics.oldest_rows.copy():
        yield _describe_metric('outbox_oldest_seconds', "The age of the outbox's oldest row, or 0.")
    for alias, enqueued_at in oldest_rows.items():
        label, age_s = alias.translate(LABEL_ESCAPES), max(time.time() - enqueued_at, 0)
        yield f'celadon_worker_outbox_oldest_seconds{{database="{label}"}} {age_s:.3f}\n'
    if failed_tasks := task_metrics.failed_tasks.copy():
        yield _describe_metric('failed_tasks', 'The failed tasks that wait for an operator.')
    for queue, count in failed_tasks.items():
        yield f'celadon_worker_failed_tasks{{queue="{queue.translate(LABEL_ESCAPES)}"}} {count}\n'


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
        self._service = service
        self._workers = workers
        self._connections: list[socket.socket] = []  # the oldest comes first
        os.register_at_fork(after_in_child=self.socket.close)  # an orphan would keep the port
        threading.Thread(target=self.serve_forever, name='celadon-http', daemon=True).start()

    def process_request(self, request: Any, client_address: Any) -> None:
        """At the limit, the oldest connection is closed, so idle clients cannot fail a probe."""
        self._connections = [other for other in self._connections if other.fileno() >= 0]
        if len(self._connections) >= CONNECTIONS_MAX:
            with contextlib.suppress(OSError):
                self._connections.pop(0).shutdown(socket.SHUT_RDWR)
        self._connections.append(request)
        super().process_request(request, client_address)

    def respond(self, path: str) -> tuple[int, str]:
        health = self._service.health()
        probes = {'/readyz': health.ready, '/livez': health.live}
        if path in probes:
            return 200 if probes[path] else 503, f'{health.reason or "ready"}\n'
        if path == '/metrics':
            return 200, ''.join(_format_metrics(self._service, self._workers))
        return 404, 'the paths are /readyz, /livez and /metrics\n'
