# SPDX-License-Identifier: Apache-2.0
"""An API that responds to each route in the route's format, fails in many ways, and records what it has stored."""

import base64
import gzip
import http.server
import json
import random
import sys
import threading
import traceback
import urllib.parse
from email.message import Message
from typing import Any, NamedTuple

from .events import CUT, HANG, Event, Failure, Record, parse_body
from .options import Json

REQUEST_FAULTS_MAX = 4  # on each route
WORDS = {200: 'OK', 404: 'RETRY', 500: 'RETRY', 429: 'THROTTLE', 503: 'THROTTLE'}  # other codes: REJECT


class Response(NamedTuple):
    status: int
    body: Any = None
    headers: Json = {}


def split_batch(batch: Json, body: bytes) -> list[Any]:
    if batch.get('format') in ('ndjson', 'lines'):
        return [parse_body(line) for line in body.splitlines()]
    return json.loads(body)[batch['wrap']] if 'wrap' in batch else json.loads(body)


def read_events(record: Record, path: str, headers: Message, body: bytes) -> list[Event]:
    """Also records each event whose data, URL or headers are wrong."""
    to, batch = record.route['to'], record.route.get('batch')
    mode = to.get('cloudevents', {}).get('mode')
    if headers['Content-Encoding'] == 'gzip':
        body = gzip.decompress(body)
    events = []
    for value in split_batch(batch, body) if batch else [parse_body(body)]:
        subject = headers['ce-subject']
        if mode == 'structured':
            subject = value.get('subject')
            value = value['data'] if 'data' in value else parse_body(base64.b64decode(value['data_base64']))
        event = record.find_event(value)
        number = str(event.number)
        is_intact = value == ({'payload': event.value['payload'], 'copy': event.number} if 'transform' in to else event.value)
        if mode and event.kind != 'text':
            is_intact &= subject == number
        if 'headers' in to:
            is_intact &= path == f'/{event.queue}/{number}?text={urllib.parse.quote(event.fields["text"], safe="")}'
            is_intact &= (headers['X-Event'], headers['Idempotency-Key']) == (number, f'own-{number}')
        if not is_intact:
            record.changed.add(event.number)
        events.append(event)
    return events


class Endpoint:
    """The API of one route."""

    def __init__(self, record: Record, rng: random.Random) -> None:
        self.record = record
        self.is_repaired = False
        self._rng = rng
        self._format = record.choice.get('response', 'status')
        self._seen: set[int] = set()
        self._request_faults = 0

    def truncates(self) -> bool:
        """Does the next response end in the middle of its body?"""
        return not self.is_repaired and self._rng.random() < 0.03

    def respond(self, events: list[Event]) -> Response:
        if len(events) == 1:
            self.record.sent_alone.add(events[0].number)
        if (status := self._draw_request_fault(len(events))) is not None:
            for event in events:
                self._fail(event, Failure(status, is_own=len(events) == 1))
            return Response(status, {'error': 'try again'}, {'Retry-After': 1} if status == 429 else {})
        codes = {event: self._choose_code(event) for event in events}
        if HANG in codes.values():
            for event, code in codes.items():
                self._fail(event, Failure(HANG, is_own=code == HANG))
            return Response(HANG if 'timeout' in self.record.choice else CUT)
        if self._format.startswith(('items', 'failures', 'rollback')):
            return self._respond_per_item(events, codes)
        return self._respond_as_a_whole(events, codes)

    def _draw_request_fault(self, size: int) -> int | None:
        if 'api' in self.record.choice and size > 3:
            return 413
        if self.is_repaired or self._request_faults == REQUEST_FAULTS_MAX or self._rng.random() > 0.15:
            return None
        self._request_faults += 1
        return self._rng.choice([429, 429, 503, 500, 401, CUT])

    def _choose_code(self, event: Event) -> int:
        has_recovered = self.is_repaired or (event.kind == 'flaky' and event.number in self._seen)
        self._seen.add(event.number)
        return 200 if has_recovered else event.status

    def _fail(self, event: Event, failure: Failure) -> None:
        self.record.failures[event.number].append(failure)

    def _store(self, event: Event) -> None:
        if event.number not in self.record.stored:
            self.record.stored.append(event.number)

    def _respond_as_a_whole(self, events: list[Event], codes: dict[Event, int]) -> Response:
        """One failure rolls the request back."""
        code = first_failure(codes)
        status, stated = (code, None) if self._format == 'status' else (200, code)
        for event in events:
            if code == 200:
                self._store(event)
            else:
                self._fail(event, Failure(status, codes[event] == code, stated))
        body = {'code': code, 'route': self.record.route['name'], 'number': events[0].number}
        if self._format == 'word':
            body['status'] = WORDS.get(code, 'REJECT')
        elif self._format.startswith('number'):
            body['status'] = code
        return Response(status, body, {'Celadon-Verdict': code} if self._format == 'header' else {})

    def _respond_per_item(self, events: list[Event], codes: dict[Event, int]) -> Response:
        status = first_failure(codes)
        rolls_back = status != 200 and self._format.startswith('rollback')
        if status != 200 and not rolls_back:
            status = 400 if self._format == 'items-in-400' else 200
        for event, code in codes.items():
            if code != 200:
                self._fail(event, Failure(status, is_own=True, stated=code))
            elif rolls_back:
                self._fail(event, Failure(status, is_own=False))
            else:
                self._store(event)
        if self._format == 'items':
            return Response(status, [{'status': codes[event]} for event in events])
        items = [{'ref': event.number, 'index': index, 'code': codes[event]} for index, event in enumerate(events)
                 if codes[event] != 200 or self._format.startswith('items')]
        if self._format != 'items-in-400':
            self._rng.shuffle(items)
        return Response(status, {'items': items} if items or self._format != 'failures-by-index' else {})


def first_failure(codes: dict[Event, int]) -> int:
    return next((code for code in codes.values() if code != 200), 200)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    wbufsize = -1
    server: 'Api'

    def log_message(self, *unused: Any) -> None:
        pass

    def do_POST(self) -> None:
        size = int(self.headers.get('Content-Length', 1))
        if len(body := self.rfile.read(size)) < size:
            raise ConnectionResetError
        endpoint = self.server.endpoints[self.path.split('/')[1]]
        with self.server.lock:
            response = endpoint.respond(read_events(endpoint.record, self.path, self.headers, body))
            truncates = endpoint.truncates()
        self.close_connection = truncates or response.status in (CUT, HANG)
        if response.status == HANG:
            self.rfile.read()  # until the bridge closes the connection
        elif response.status != CUT:
            text = json.dumps(response.body).encode()
            self.send_response(response.status)
            for name, value in {**response.headers, 'Content-Type': 'application/json', 'Content-Length': len(text)}.items():
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(text[:len(text) // 2] if truncates else text)


class Api(http.server.ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self) -> None:
        super().__init__(('127.0.0.1', 0), Handler)
        self.url = f'http://127.0.0.1:{self.server_port}'
        self.endpoints: dict[str, Endpoint] = {}  # by the route's name
        self.errors: list[str] = []  # of unreadable requests
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *unused: Any) -> None:
        self.shutdown()
        self.server_close()

    def handle_error(self, *unused: Any) -> None:
        if not isinstance(sys.exc_info()[1], ConnectionError):  # kills and timeouts break connections
            self.errors.append(traceback.format_exc())
