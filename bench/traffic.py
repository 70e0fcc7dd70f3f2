# SPDX-License-Identifier: Apache-2.0
"""A queue between the publisher and the API of traffic.c, and the programs that can deliver its events."""
import contextlib
import json
import re
import statistics
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Optional

from programs import BUILD, HEAR_S, NODE, Program, amqp_url
from parts import RabbitMQ, process, program
from parts.rabbitmq import Vhost
from shapes import NOVA, ORDER, PATTERNS, WEBHOOK, write_pattern

NOTIFICATIONS, PAYMENTS = 'notifications', 'payments'  # the kinds of small events; shapes.py has the other kinds
EXCHANGE, QUEUE = 'nova', 'payments'  # the payments recipe names the queue
POOL: dict[str, Any] = {'notifications': {'exchange': EXCHANGE, 'topics': [QUEUE], 'priorities': ['info'], 'pool': QUEUE}}
PLAIN: dict[str, Any] = {'queue': QUEUE}
SOURCES = {NOTIFICATIONS: POOL, NOVA: POOL, PAYMENTS: PLAIN, WEBHOOK: PLAIN, ORDER: PLAIN}
QUORUM: dict[str, Any] = {'x-queue-type': 'quorum'}
ORDERED_QUORUM = {**QUORUM, 'x-single-active-consumer': True, 'x-delivery-limit': 1_000_000_000}
BY_ACCOUNT = {'order': 'key', 'order_key': '{json:/account}'}
IN_FLIGHT = 64
LANE_DEPTH = 100  # the default; an ordered route prefetches this many more events
LAST_RETRY_S = 600  # the longest wait for the last event after the publisher has finished


class Ledger(NamedTuple):
    events: float
    p50_s: float
    p99_s: float
    p999_s: float
    late: float  # events with a delay of more than 5 s
    failed: float  # requests
    duplicates: float
    overtaken: float  # by a later event of the same account
    most_s: float  # until 90 % of a backlog were accepted
    nearly_all_s: float  # until 99.9 %
    all_s: float


class Traffic(Program):
    """The backlog is in the queue when the constructor returns. answer() starts the publisher and the API.

    A contender that already runs needs its `port`, and may have prefetched a part of the backlog."""

    def __init__(self, vhost: Vhost, kind: str, backlog: int = 0, seconds: float = 0, per_second: float = 0, fail_percent: int = 0,
                 queue: str = QUEUE, response_ms: int = 0, warm_up_s: float = 0, port: int = 0) -> None:
        super().__init__('traffic', [BUILD / 'bench/traffic', amqp_url(vhost), EXCHANGE, f'{queue}.info', write_pattern(kind) if kind in PATTERNS else kind,
                                     backlog, warm_up_s + seconds, per_second, fail_percent, response_ms, warm_up_s, port])
        self._patience_s = warm_up_s + seconds + LAST_RETRY_S
        self._warm_up_lines = 1 if warm_up_s else 0
        self.port = int(self.hear(0, 'its port', LAST_RETRY_S))
        self.url = f'http://127.0.0.1:{self.port}'
        until = time.monotonic() + HEAR_S
        while not port and count_ready(vhost, queue) < backlog:
            if time.monotonic() > until:
                raise RuntimeError(f'{backlog} events were published, but the queue has only {count_ready(vhost, queue)}')
            time.sleep(0.05)

    def _hear_progress(self, line: int, what: str) -> tuple[int, float]:
        events, seconds = self.hear(line, what, self._patience_s).split()
        return int(events), float(seconds)

    def warm_up(self) -> tuple[int, float]:
        """Wait for the end of the warm-up. Returns its accepted events and its seconds."""
        return self._hear_progress(1, 'the end of the warm-up') if self._warm_up_lines else (0, 0)

    def progress(self) -> tuple[int, float]:
        """Wait for the end of the measurement. Returns its accepted events and its seconds."""
        events_before, seconds_before = self.warm_up()
        events, seconds = self._hear_progress(1 + self._warm_up_lines, 'the end of the measurement')
        return events - events_before, seconds - seconds_before

    def ledger(self, is_ordered: bool = False) -> Ledger:
        """Wait until the API has accepted every event."""
        ledger = Ledger(*map(float, self.hear(2 + self._warm_up_lines, 'the delivery of every event', self._patience_s).split()))
        if is_ordered and ledger.overtaken:
            raise RuntimeError(f'{ledger.overtaken:.0f} of {ledger.events:.0f} events were overtaken within their account')
        return ledger


@contextlib.contextmanager
def new_vhost(broker: Any, arguments: dict[str, Any], queues: Sequence[str] = (QUEUE,)) -> Iterator[Vhost]:
    """A virtual host with durable queues. In a cluster, all clients use the node that leads the queues."""
    created = broker.vhost()
    vhost = Vhost(created.broker, created.name)
    with vhost.channel() as channel:
        channel.exchange_declare(EXCHANGE, 'topic', auto_delete=False)
        for queue in queues:
            channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)
            channel.queue_bind(queue, EXCHANGE, f'{queue}.info')
    yield vhost
    vhost.delete()


def count_ready(vhost: Vhost, queue: str = QUEUE) -> int:
    with vhost.channel() as channel:
        return int(channel.queue_declare(queue, passive=True).message_count)


def count_confirms(broker: RabbitMQ) -> int:
    return sum(map(int, re.findall(r'messages_confirmed_total => (\d+)', broker.evaluate('rabbit_global_counters:overview()'))))


def start_bridge(config: str, command: Optional[list[Any]] = None) -> Program:
    """`command` replaces the program `celadon`."""
    path = Path(process.make_folder(), 'bridge.yaml')
    path.write_text(config, encoding='utf-8')
    bridge = Program('the bridge', [*(command or [program()]), 'bridge', path])
    bridge.await_log('BRIDGE-READY')
    return bridge


def route_config(vhost: Vhost, source: Any, url: str, **keys: Any) -> str:
    """A configuration with one route, which has the default settings except for `keys`."""
    return json.dumps({'transport': vhost.url(), 'routes': [{'name': 'bench', 'from': source, 'to': {'url': f'{url}/events'}, **keys}]})


def start_inbound_bridge(vhost: Vhost, clients: int, command: Optional[list[Any]] = None) -> tuple[Program, int]:
    """Returns the bridge and its port."""
    port = process.free_port()
    route = {'name': 'bench', 'from': {'http': '/events'}, 'to': {'queue': QUEUE, 'declare': False}, 'concurrency': clients}
    return start_bridge(json.dumps({'transport': vhost.url(), 'http': {'listen': f'127.0.0.1:{port}'}, 'routes': [route]}), command), port


def start_forwarder(vhost: Vhost, traffic: Traffic, in_flight: int = IN_FLIGHT, prefetch: int = 2 * IN_FLIGHT) -> Program:
    return Program('the forwarder', [BUILD / 'bench/forwarder', amqp_url(vhost), QUEUE, traffic.port, in_flight, prefetch])


def start_node(vhost: Vhost, traffic: Traffic, in_flight: int = IN_FLIGHT, is_ordered: bool = False, options: Sequence[str] = ()) -> Program:
    prefetch = 2 * in_flight + (LANE_DEPTH if is_ordered else 0)
    node = Program('Node.js', ['node', NODE / 'bridge.js', amqp_url(vhost), QUEUE, traffic.url, in_flight, prefetch, *['account'] * is_ordered, *options])
    node.hear(0, 'the start of its consumer')
    return node


def spread(values: Sequence[float], decimals: int = 0) -> str:
    """The median and the range."""
    return f'{statistics.median(values):,.{decimals}f} ({min(values):,.{decimals}f}–{max(values):,.{decimals}f})'


def print_row(*cells: Any) -> None:
    print('|', ' | '.join(map(str, cells)), '|', flush=True)


def print_header(*titles: str) -> None:
    print()
    print_row(*titles)
    print('|---' * len(titles) + '|', flush=True)
