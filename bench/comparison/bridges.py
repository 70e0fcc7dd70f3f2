# SPDX-License-Identifier: Apache-2.0
"""Measures the rows of the bridge table."""
import contextlib
import itertools
import time
from collections.abc import Sequence
from typing import NamedTuple, Optional

from programs import BUILD, HEAR_S, Program
from shapes import PATTERNS, SMALL_ORDER, WEBHOOK
from traffic import IN_FLIGHT, QUEUE, Traffic, count_confirms

from comparison.contenders import BRIDGE, BRIDGES, CAMEL, INBOUND, MQ_BRIDGE, OUTBOUND, OUTBOUND_BRIDGES, Contender
from comparison.results import Figures, Run

QUEUE_LENGTH_MAX = 2000
WARM_UP_S = 1  # before each round; http_load has the same warm-up
JVM_WARM_UP_EVENTS, JVM_WARM_UP_S, JVM_PAUSE_S = 100_000, 10, 2


class Row(NamedTuple):
    title: str
    direction: str
    kind: str = SMALL_ORDER
    response_ms: int = 0
    per_second: int = 0
    concurrency: Optional[int] = IN_FLIGHT  # None: each program's own default


# Rows with the same direction and concurrency share their processes. The large events come last, so that their peak memory does not count for
# other rows.
ROWS = {'out-defaults': Row('queue to HTTP, default settings', OUTBOUND, concurrency=None),
        'out-1kB': Row('queue to HTTP, 1 kB', OUTBOUND),
        'api-50ms': Row('an API of 50 ms', OUTBOUND, response_ms=50),
        'steady': Row('a steady 500 events/s', OUTBOUND, per_second=500),
        'out-24kB': Row('queue to HTTP, 24 kB', OUTBOUND, WEBHOOK),
        'in-1kB': Row('HTTP to queue, 1 kB', INBOUND),
        'in-24kB': Row('HTTP to queue, 24 kB', INBOUND, WEBHOOK)}


def measure_outbound(contender: Contender, row: Row, seconds: float) -> Figures:
    backlog = 0 if row.per_second else QUEUE_LENGTH_MAX
    with Traffic(contender.vhost, row.kind, backlog, seconds, row.per_second, response_ms=row.response_ms, warm_up_s=WARM_UP_S, port=contender.port) as traffic:
        traffic.answer()
        traffic.warm_up()
        figures = contender.figures(contender.cpu_us(), *traffic.progress())
        return {**figures, 'duplicates': traffic.ledger().duplicates}


def measure_inbound(contender: Contender, row: Row, seconds: float) -> Figures:
    confirms_before = count_confirms(contender.vhost.broker)
    with Program('the clients', [BUILD / 'bench/http_load', 'post', contender.port, '/events', IN_FLIGHT, seconds, 0, PATTERNS[row.kind]]) as clients:
        clients.hear(0, 'the end of the warm-up')
        cpu_us = contender.cpu_us()
        accepted = int(clients.hear(1, 'the number of requests', seconds + HEAR_S))
        figures = contender.figures(cpu_us, int(clients.hear(3, 'the results').split()[0]), seconds)
    if (confirms := count_confirms(contender.vhost.broker) - confirms_before) < accepted:
        raise RuntimeError(f'{contender.name} accepted {accepted} requests, but RabbitMQ confirmed only {confirms} messages')
    if not contender.channel.queue_purge(QUEUE):
        raise RuntimeError(f'the messages of {contender.name} have not reached the queue')
    return {**figures, 'duplicates': confirms - accepted}


def measure(contender: Contender, row: Row, seconds: float) -> Figures:
    return (measure_inbound if row.direction == INBOUND else measure_outbound)(contender, row, seconds)


def warm_up_jvm(contender: Contender, row: Row) -> float:
    """Returns the number of events. The pause lets the compiler catch up, and makes HttpClient check its connections to the ended API."""
    events = measure(contender, row, JVM_WARM_UP_S)['events']
    time.sleep(JVM_PAUSE_S)
    return events


def start_warm(contender: Contender, run: Run) -> None:
    if contender.direction == INBOUND:
        contender.vhost.set_policy('length', QUEUE, {'max-length': QUEUE_LENGTH_MAX})
    contender.start()
    row, events = Row('warm-up', contender.direction), 0.0
    if contender.name != CAMEL:
        measure(contender, row, WARM_UP_S)
        return
    while events < (1 if run.is_smoke else JVM_WARM_UP_EVENTS):
        events += warm_up_jvm(contender, row)


def list_contenders(direction: str, concurrency: Optional[int]) -> Sequence[str]:
    if concurrency is None:  # the Go and Camel programs belong to this benchmark, and have no default
        return BRIDGE, MQ_BRIDGE
    return OUTBOUND_BRIDGES if direction == OUTBOUND else BRIDGES


def compare_group(run: Run, direction: str, concurrency: Optional[int], rows: Sequence[str]) -> None:
    with contextlib.ExitStack() as stack:
        names = run.select(list_contenders(direction, concurrency))
        contenders = {name: stack.enter_context(Contender(run.broker, name, direction=direction, concurrency=concurrency)) for name in names}
        for contender in contenders.values():
            start_warm(contender, run)
        for row in rows:
            if CAMEL in contenders and ROWS[row].kind != SMALL_ORDER and not run.is_smoke:
                warm_up_jvm(contenders[CAMEL], ROWS[row])  # large bodies reach code that the JVM has not compiled yet
            run.compare(row, list(contenders), lambda name: measure(contenders[name], ROWS[row], run.seconds))


def compare(run: Run, rows: Sequence[str]) -> None:
    for (direction, concurrency), group in itertools.groupby(rows, lambda row: (ROWS[row].direction, ROWS[row].concurrency)):
        compare_group(run, direction, concurrency, list(group))
