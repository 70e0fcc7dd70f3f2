# SPDX-License-Identifier: Apache-2.0
"""The events, and the record of what has happened to them on one outbound route."""

import json
import random
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from .options import Choice, Json

CUT, HANG = 0, 1  # in place of a status: the API closes the connection, or never responds
TTL_MS = '1500'

WEIGHTS = {
    'good': 66,
    'flaky': 7,  # fails once
    'bad': 12,  # fails until the API is repaired
    'expiring': 3,  # likewise, and has a TTL
    'unmatched': 4,  # by an outbound route
    'unwanted': 3,  # by an inbound route
    'large': 3,
    'text': 2,  # is not JSON, although the route may expect JSON
}
STATUSES = {'flaky': [404, 429, 500, 503, HANG], 'bad': [400, 404, 409, 409, 410, 422, 422, 500, 500, HANG], 'expiring': [500, 503]}


@dataclass(frozen=True)
class Event:
    queue: str
    number: int
    kind: str
    key: str
    status: int  # of its failures
    is_text: bool

    @property
    def fields(self) -> Json:
        fields = {'number': self.number, 'kind': self.kind, 'key': self.key, 'text': f'{self.queue} é"&/{self.number}'}
        return fields | ({'ttl': TTL_MS} if self.kind == 'expiring' else {})

    @property
    def value(self) -> Json | str:
        padding = 'p' * 3000 if self.kind == 'large' else ''
        if self.is_text:
            return f'order {self.number} {padding}{self.fields["text"]}'
        return {'message_id': f'{self.queue}-{self.number}', 'event_type': 'order', 'publisher_id': 'shop', 'priority': 'INFO',
                'timestamp': '2026-01-01 00:00:00', 'payload': {**self.fields, 'padding': padding}}

    @property
    def content_type(self) -> str:
        return 'text/plain' if self.is_text else 'application/json'


def draw_event(rng: random.Random, queue: str, number: int, choice: Choice) -> Event:
    kind, = rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
    if kind == 'text' and ('body' in choice or choice.get('source') == 'http-split'):
        kind = 'good'
    return Event(queue, number, kind, rng.choice('abcdefgh'), rng.choice(STATUSES.get(kind, [200])), kind == 'text' or 'body' in choice)


def parse_body(body: bytes) -> Json | str:
    return body.decode() if body.startswith(b'order ') else json.loads(body)


class Failure(NamedTuple):
    """A request whose event the API has not stored."""
    status: int
    is_own: bool  # the event has caused the failure, or was sent alone
    stated: int | None = None  # the code that the response's body or verdict header has for the event


class DeadLetter(NamedTuple):
    reason: str
    status: int


@dataclass
class Record:
    """The collections name events by their numbers."""
    route: Json
    choice: Choice
    events: list[Event]
    warnings: str  # of `check`
    failures: dict[int, list[Failure]] = field(default_factory=lambda: defaultdict(list))
    sent_alone: set[int] = field(default_factory=set)
    stored: list[int] = field(default_factory=list)  # in the order of their first successes
    dead: dict[int, DeadLetter] = field(default_factory=dict)
    responded: set[int] = field(default_factory=set)  # the response queue has their success
    changed: set[int] = field(default_factory=set)  # a request or a dead letter had wrong data
    refused: dict[int, int] = field(default_factory=dict)  # the inbound route's status

    def find_event(self, value: Json | str) -> Event:
        return self.events[int(value.split()[1]) if isinstance(value, str) else value['payload']['number']]
