# SPDX-License-Identifier: Apache-2.0
"""Measures the rows of the worker table."""
import contextlib
import itertools
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from programs import BUILD
from parts import poll
from traffic import count_ready

from comparison.contenders import AIO_PIKA, ALL_WORKERS, ASYNC, BASES, DEF, DRAMATIQ, FASTSTREAM, MQ_HANDLER, REPID, WORKERS, Contender, Settings
from comparison.ledger import ALWAYS
from comparison.results import Figures, Run

BATCH, REFILL_S = 100, 0.01
LAST_RETRY_S = 300
DEFAULTS = Settings(prefetch=None, adds_retries=False)
REMOTE = DEFAULTS._replace(round_trip_ms=2)
PREFETCH_COUNTS, SWEEP_S = (16, 64, 256, 1024), 2
DEEP_BACKLOG = max(PREFETCH_COUNTS) + 500
FILLED_BACKLOG = 60_000


class Row(NamedTuple):
    title: str
    fail_percent: int = 0  # of the events
    handler_s: float = 0
    warm_up_s: float = 0.5
    backlog: int = 500  # the least number of events that wait for their first attempt
    failures: int = 1  # the failing attempts of a failing event
    settings: Settings = Settings()
    names: Sequence[str] = WORKERS
    finds_best_prefetch: bool = False
    is_filled_first: bool = False  # no publisher runs beside the worker


def make_pair(default_key: str, best_key: str, load: Row) -> dict[str, Row]:
    """Two rows for one load: each program with its own default prefetch count, and each program with its best count."""
    return {default_key: load._replace(title=f'default prefetch, {load.title}'),
            best_key: load._replace(title=f'best prefetch, {load.title}', finds_best_prefetch=True)}


# Adjacent rows with the same settings share their processes. The failures come last, so that their effects on a process do not count for other rows.
ROWS = {'base': Row('beside another version', settings=Settings(uses_command=False), names=(ASYNC, DEF, *BASES)),
        **make_pair('defaults', 'best', Row('no failures', backlog=DEEP_BACKLOG, settings=DEFAULTS, names=ALL_WORKERS)),
        'backlog': Row('default prefetch, a backlog', backlog=FILLED_BACKLOG, settings=DEFAULTS, names=(ASYNC, AIO_PIKA, REPID, DEF, DRAMATIQ, MQ_HANDLER),
                       is_filled_first=True),
        'classic': Row('default prefetch, a classic queue', backlog=DEEP_BACKLOG, settings=DEFAULTS._replace(is_quorum=False),
                       names=(ASYNC, AIO_PIKA, DEF, DRAMATIQ)),
        **make_pair('defaults-bad', 'best-bad', Row('10 % always fail', 10, warm_up_s=1.5, backlog=DEEP_BACKLOG, failures=ALWAYS, settings=DEFAULTS)),
        **make_pair('remote', 'best-remote', Row('round trip of 2 ms', backlog=DEEP_BACKLOG, settings=REMOTE, names=(ASYNC, AIO_PIKA))),
        **make_pair('remote-10ms', 'best-remote-10ms',
                    Row('round trip of 2 ms, handlers of 10 ms', handler_s=0.01, backlog=300, settings=REMOTE, names=(ASYNC, AIO_PIKA))),
        'handlers-100': Row('100 handlers of 50 ms', handler_s=0.05, settings=Settings(100, 200), names=(ASYNC, AIO_PIKA, FASTSTREAM)),
        'handler-10ms': Row('prefetch 16, handlers of 10 ms', handler_s=0.01, backlog=100),
        'fail-10': Row('prefetch 16, 10 % fail once', 10, warm_up_s=2),  # the retries must have begun
        'fail-50': Row('prefetch 16, 50 % fail once', 50, warm_up_s=3, backlog=200)}


def feed(contender: Contender, row: Row, seconds: float) -> None:
    failures = [row.failures if number * row.fail_percent % 100 < row.fail_percent else 0 for number in range(BATCH)]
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
    good = len(numbers) * (100 - row.fail_percent) // 100 if row.failures == ALWAYS else len(numbers)
    if not contender.wait(lambda: ledger.count_handled(numbers) == good, LAST_RETRY_S):
        raise RuntimeError(f'{contender.name} has handled only {ledger.count_handled(numbers)} of {good} events, {LAST_RETRY_S} s after its round')
    return {**figures, 'duplicates': ledger.count_duplicates(numbers), 'drain_s': time.monotonic() - ended}


def measure_backlog(run: Run, name: str, row: Row) -> Figures:
    """A new worker drains a full queue. The first tenth of the events is not measured."""
    with Contender(run.broker, name, settings=row.settings) as contender:
        ledger = contender.ledger
        contender.start()  # a rival may have to declare its queue
        contender.program.end()
        numbers = contender.publish([0] * (row.backlog // 10 if run.is_smoke else row.backlog))
        poll(lambda: count_ready(contender.vhost) == len(numbers), 'the whole backlog')
        contender.start()
        contender.wait(lambda: ledger.was_attempted(len(numbers) // 10))
        handled, cpu_us, begun = ledger.count_handled(numbers), contender.cpu_us(), time.monotonic()
        if not contender.wait_handled(numbers, LAST_RETRY_S):
            raise RuntimeError(f'{name} has handled only {ledger.count_handled(numbers)} of {len(numbers)} events')
        figures = contender.figures(cpu_us, len(numbers) - handled, time.monotonic() - begun)
    return {**figures, 'duplicates': ledger.count_duplicates(numbers)}


@contextlib.contextmanager
def start(run: Run, name: str, settings: Settings) -> Iterator[Contender]:
    with Contender(run.broker, name, settings=settings, build=run.base.resolve() if run.base and name in BASES else BUILD) as contender:
        contender.start()
        contender.wait_handled(contender.publish([0] * BATCH))
        yield contender


def compare_with_settings(run: Run, rows: Sequence[str], settings: Callable[[str], Settings]) -> None:
    """`settings` returns a contender's settings."""
    def measure_round(name: str, row: Row) -> Figures:
        if row.is_filled_first:
            return measure_backlog(run, name, row)
        if name not in contenders:
            contenders[name] = stack.enter_context(start(run, name, settings(name)))
        figures = measure(contenders[name], row, run.seconds)
        if row.failures == ALWAYS:  # the endless retries would slow the next contender down
            contenders.pop(name).close()
        if row.finds_best_prefetch and (count := settings(name).prefetch):
            figures['prefetch'] = count
        return figures

    contenders: dict[str, Contender] = {}
    with contextlib.ExitStack() as stack:
        for row in rows:
            names = [name for name in ROWS[row].names if BASES.get(name, name) in run.names]
            run.compare(row, names, lambda name: measure_round(name, ROWS[row]))


def find_best_settings(run: Run, name: str, row: Row) -> Settings:
    """The sweep's rates do not count, because the highest of several short rounds is partly luck."""
    rates = {}
    for count in PREFETCH_COUNTS[:1] if run.is_smoke else PREFETCH_COUNTS:
        with start(run, name, row.settings._replace(prefetch=count)) as contender:
            rates[count] = measure(contender, row, SWEEP_S)['rate']
        print(f'{time.strftime("%T")} sweep, {name}: prefetch {count}, rate {rates[count]:.0f}', file=sys.stderr)
    return row.settings._replace(prefetch=max(rates, key=lambda count: rates[count]))


def compare(run: Run, rows: Sequence[str]) -> None:
    for row in rows:
        if ROWS[row].finds_best_prefetch:
            best = {name: find_best_settings(run, name, ROWS[row]) for name in run.select(ROWS[row].names)}
            compare_with_settings(run, [row], lambda name: best[name])
    others = [row for row in rows if not ROWS[row].finds_best_prefetch and (run.base or row != 'base')]
    for settings, group in itertools.groupby(others, lambda row: ROWS[row].settings):
        compare_with_settings(run, list(group), lambda name: settings)
