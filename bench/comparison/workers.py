# SPDX-License-Identifier: Apache-2.0
"""Measures the rows of the worker table."""
import contextlib
import time
from collections.abc import Sequence
from typing import NamedTuple

from comparison.contenders import WORKERS, Contender
from comparison.results import Figures, Run

BATCH, REFILL_S = 100, 0.01
LAST_RETRY_S = 300


class Row(NamedTuple):
    title: str
    fail_percent: int = 0  # of the events; only their first attempt fails
    handler_s: float = 0
    warm_up_s: float = 0.5
    backlog: int = 500  # the least number of events that wait for their first attempt


# The rows share their processes. The failures come last, so that their effects on a process do not count for other rows.
ROWS = {'fail-0': Row('no failures'),
        'handler-10ms': Row('a handler of 10 ms', handler_s=0.01, backlog=100),
        'fail-10': Row('10 % failures', 10, warm_up_s=2),  # the retries must have begun
        'fail-50': Row('50 % failures', 50, warm_up_s=3, backlog=200)}


def feed(contender: Contender, row: Row, seconds: float) -> None:
    failures = [int(number * row.fail_percent % 100 < row.fail_percent) for number in range(BATCH)]
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if contender.published < row.backlog or contender.ledger.was_attempted(contender.published - row.backlog):
            contender.publish(failures, row.handler_s)
        else:
            time.sleep(REFILL_S)


def measure(contender: Contender, row: Row, seconds: float) -> Figures:
    first, ledger = contender.published, contender.ledger
    feed(contender, row, row.warm_up_s)
    handled, cpu_us, begun = ledger.count_handled(range(first, contender.published)), contender.cpu_us(), time.monotonic()
    feed(contender, row, seconds)
    numbers, ended = range(first, contender.published), time.monotonic()
    contender.program.check_running()
    figures = contender.figures(cpu_us, ledger.count_handled(numbers) - handled, ended - begun)
    if not contender.wait_handled(numbers, LAST_RETRY_S):
        raise RuntimeError(f'{contender.name} has handled only {ledger.count_handled(numbers)} of {len(numbers)} events, {LAST_RETRY_S} s after its round')
    return {**figures, 'duplicates': ledger.count_duplicates(numbers), 'drain_s': time.monotonic() - ended}


def compare(run: Run, rows: Sequence[str]) -> None:
    with contextlib.ExitStack() as stack:
        contenders = {name: stack.enter_context(Contender(run.broker, name)) for name in run.select(WORKERS)}
        for contender in contenders.values():
            contender.start()
            contender.wait_handled(contender.publish([0] * BATCH))
        for row in rows:
            run.compare(row, list(contenders), lambda name: measure(contenders[name], ROWS[row], run.seconds))
