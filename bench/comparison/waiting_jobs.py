# SPDX-License-Identifier: Apache-2.0
"""Measures the rows of the table of waiting jobs. Each round has a new broker, so that the broker's memory belongs to one contender."""
import json
import math
import random
import statistics
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from programs import HEAR_S
from parts import RabbitMQ, process, releases
from shapes import PAYLOADS, SIZE_PERCENTS

from comparison import faults
from comparison.contenders import CELERY, CELERY_CLASSIC, CELERY_DEFAULT, DEF, DRAMATIQ, DRAMATIQ_DEFAULT, Contender, Settings
from comparison.results import Figures, Run

JOBS, SMOKE_JOBS = 20_000, 400
LEAD_S, SMOKE_LEAD_S = 50, 20  # from the publisher's start until the first job is due
MARGIN_S = 3  # the memory is measured this long before the first job is due
KINDS = {'whole': 'whole seconds', 'fraction': 'fractions of seconds'}  # of delays
CONTENDERS = {DEF: (DEF, Settings()),
              DRAMATIQ: (DRAMATIQ, Settings(variables=(f'dramatiq_delay_queue_prefetch={JOBS}', 'dramatiq_worker_timeout=100'))),
              DRAMATIQ_DEFAULT: (DRAMATIQ, Settings()),
              CELERY: (CELERY, Settings()),
              CELERY_CLASSIC: (CELERY, Settings(is_quorum=False, prefetch=JOBS)),
              CELERY_DEFAULT: (CELERY, Settings(is_quorum=False))}


class Row(NamedTuple):
    title: str
    window_s: int  # the jobs' targets are spread over this time; a delay of whole seconds ends within a second after its target
    kinds: Sequence[str]


ROWS = {'spread': Row('within a minute', 60, list(KINDS)),
        'burst': Row('within a second', 0, ['whole'])}


def write_plan(numbers: range, row: Row, first_due: float) -> Path:
    """The seed is fixed, so that all contenders get the same jobs."""
    chance = random.Random(0)
    sizes = chance.choices(list(SIZE_PERCENTS), list(SIZE_PERCENTS.values()), k=len(numbers))
    jobs = [{'number': number, 'size': size, 'kind': row.kinds[index % len(row.kinds)], 'target': first_due + chance.uniform(0, row.window_s)}
            for index, (number, size) in enumerate(zip(numbers, sizes))]
    path = Path(process.make_folder(), 'plan.json')
    path.write_text(json.dumps({'payloads': PAYLOADS, 'deadline': first_due - MARGIN_S, 'jobs': jobs}), encoding='utf-8')
    return path


def measure_memory(contender: Contender, moment: str) -> Figures:
    """The broker's resident memory would hide a growth, because that memory shrinks for a while after the broker's start."""
    contender.program.check_running()
    return {f'worker_{moment}': sum(map(process.rss_bytes, contender.program.list_processes())) / 2**20,
            f'broker_{moment}': int(contender.vhost.broker.evaluate('erlang:memory(total)')) / 2**20}


def measure_peaks(contender: Contender) -> Figures:
    owners = {'worker': contender.program.list_processes(), 'broker': [int(contender.vhost.broker.evaluate('list_to_integer(os:getpid())'))]}
    return {f'{owner}_peak': sum(process.rss_bytes(pid, at_most=True) for pid in pids) / 2**20 for owner, pids in owners.items()}


def audit(contender: Contender, numbers: range, kinds: Sequence[str]) -> Figures:
    """Kills the worker, and accounts for each job. A job that was not handled is infinitely late."""
    ledger = contender.ledger
    contender.program.end()
    unhandled = {number for number in numbers if not ledger.successes[number]}
    lost = faults.find_lost(contender, unhandled)
    lateness = [math.inf if number in unhandled else ledger.lateness_s[number] for number in numbers]
    figures: Figures = {'early': sum(seconds < 0 for seconds in lateness), 'unfinished': len(unhandled - lost), 'lost': len(lost),
                        'duplicates': ledger.count_duplicates(numbers)}
    for index, kind in enumerate(kinds):
        ordered = sorted(lateness[index::len(kinds)])
        figures |= {f'{kind}_median': statistics.median(ordered), f'{kind}_p99': ordered[len(ordered) * 99 // 100], f'{kind}_worst': ordered[-1]}
    return figures


def measure(name: str, row: Row, jobs: int, lead_s: int) -> Figures:
    program, settings = CONTENDERS[name]
    with RabbitMQ(version=releases.NEWEST) as broker, Contender(broker, program, settings=settings) as contender:
        faults.start(contender)
        figures = measure_memory(contender, 'idle')
        numbers, begun = range(contender.published, contender.published + jobs), time.time()
        contender.start_publisher(write_plan(numbers, row, begun + lead_s)).finish(lead_s + HEAR_S)
        print(f'{time.strftime("%T")} {name}: {jobs:,} jobs published in {time.time() - begun:.0f} s', file=sys.stderr)
        time.sleep(max(0, begun + lead_s - MARGIN_S - time.time()))
        figures |= measure_memory(contender, 'waiting')
        contender.wait_handled(numbers, MARGIN_S + row.window_s + faults.RECOVERY_S_MAX)
        time.sleep(1)  # for late duplicates
        figures |= measure_peaks(contender)
        figures |= audit(contender, numbers, row.kinds)
    return figures


def compare(run: Run, rows: Sequence[str]) -> None:
    jobs, lead_s = (SMOKE_JOBS, SMOKE_LEAD_S) if run.is_smoke else (JOBS, LEAD_S)
    for key in rows:
        row = ROWS[key]._replace(window_s=ROWS[key].window_s // 10) if run.is_smoke else ROWS[key]
        run.compare(key, run.select(list(CONTENDERS)), lambda name: measure(name, row, jobs, lead_s))
