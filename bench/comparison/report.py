# SPDX-License-Identifier: Apache-2.0
"""Prints the saved results as Markdown, and judges the goals. Each ratio divides two figures of one round."""
import operator
import statistics
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from shapes import SMALL_ORDER
from traffic import print_header, print_row, spread

from comparison import bridges, faults, waiting_jobs, workers
from comparison.contenders import AIO_PIKA, ASYNC, BACKOFF, BASES, BRIDGES, COMPARED_WITH, DEF, DRAMATIQ, MQ_HANDLER, WORKERS
from comparison.results import Rounds, Saved, column

RELATIONS = {'≤': operator.le, '<': operator.lt, '≥': operator.ge, '>': operator.gt}
QUANTITIES = {'rate': 'rate', 'cpu_us': 'CPU time', 'memory_mib': 'memory'}
LEDGER = {'accepted': 'events accepted', 'handled': 'handled', 'bad_kept': 'bad events left in a queue', 'good_kept': 'good events left in a queue',
          'lost': '**lost**', 'duplicates': 'duplicates'}

LATENESS = {'median': 'Median lateness (s)', 'p99': 'p99 lateness (s)', 'worst': 'Worst lateness (s)'}
JOBS = {'early': 'Early', 'unfinished': 'Unfinished', 'lost': 'Lost', 'duplicates': 'Duplicates'}
MEMORY = {'worker_idle': 'Worker, idle (MiB)', 'worker_waiting': 'Worker, jobs waiting (MiB)', 'worker_peak': 'Worker, peak (MiB)',
          'broker_idle': 'Broker, idle (MiB)', 'broker_waiting': 'Broker, jobs waiting (MiB)', 'broker_peak': 'Broker, resident peak (MiB)'}


class Goal(NamedTuple):
    ours: str
    rival: str
    key: str
    relation: str
    limit: float


DEFAULT_GOALS = {'defaults': [Goal(ASYNC, AIO_PIKA, 'rate', '≥', 3), Goal(DEF, DRAMATIQ, 'rate', '≥', 4.5)],
                 'remote': [Goal(ASYNC, AIO_PIKA, 'rate', '≥', 3)],
                 'backlog': [Goal(ASYNC, MQ_HANDLER, 'rate', '≥', 1.5), Goal(ASYNC, MQ_HANDLER, 'cpu_us', '≤', 0.8),
                             Goal(DEF, MQ_HANDLER, 'rate', '≥', 1.5), Goal(DEF, MQ_HANDLER, 'cpu_us', '≤', 0.8)]}


def list_goals(row: str, rounds: Rounds) -> Iterator[Goal]:
    rivals = [name for name in rounds if COMPARED_WITH.get(name) in rounds]
    if row in bridges.ROWS:
        relation, limit = ('≤', 0.5) if bridges.ROWS[row].kind == SMALL_ORDER else ('<', 1)
        yield from (Goal(COMPARED_WITH[rival], rival, 'cpu_us', relation, limit) for rival in rivals)
        yield from (Goal(COMPARED_WITH[rival], rival, 'memory_mib', '≤', 0.5) for rival in rivals)
    elif row in DEFAULT_GOALS:
        yield from (goal for goal in DEFAULT_GOALS[row] if {goal.ours, goal.rival} <= rounds.keys())
    elif row == 'base':
        yield from (Goal(ours, base, 'cpu_us', '≤', 1) for base, ours in BASES.items() if base in rounds)
    elif not workers.ROWS[row].handler_s:
        yield from (Goal(COMPARED_WITH[rival], rival, 'rate', '>', 1) for rival in rivals)
    elif rivals:
        best = max(rounds.keys() & COMPARED_WITH, key=lambda name: statistics.median(column(rounds[name], 'rate')))
        yield from (Goal(ours, best, 'rate', '≥', 0.95) for ours in (ASYNC, DEF) if ours in rounds)


def divide(rounds: Rounds, ours: str, rival: str, key: str) -> list[float]:
    return list(map(operator.truediv, column(rounds[ours], key), column(rounds[rival], key)))


def print_goal(title: str, quantity: str, values: Sequence[float], relation: str, limit: float) -> None:
    holds = RELATIONS[relation]
    if not holds(statistics.median(values), limit):
        verdict = '**no**'
    else:
        verdict = 'yes' if all(holds(value, limit) for value in values) else 'yes, but not in each round'
    print_row(title, quantity, format_values(values, 2), f'{relation} {limit}', verdict)


def format_values(values: Sequence[float], decimals: int) -> str:
    return spread(values, decimals) if min(values) < max(values) else f'{values[0]:,.{decimals}f}'


def print_heading(title: str, results: dict[str, Saved]) -> None:
    print(f'\n## {title}\n')
    runs: dict[str, list[str]] = {}
    for row, saved in results.items():
        runs.setdefault(f'{saved.method}; {saved.setup}; load {saved.load_before:.1f} before the run', []).append(row)
    for description, rows in runs.items():
        print(f'- {", ".join(rows)}: {description}')


def print_speed(rows: dict[str, Any], results: dict[str, Saved]) -> None:
    print_header('Load', 'Program', 'Events/s', "Celadon's rate ÷ this rate", 'CPU time per event (µs)', 'Peak memory (MiB)')
    for row, saved in results.items():
        for position, (name, rounds) in enumerate(saved.rounds.items()):
            ours = (COMPARED_WITH | BASES).get(name, '')
            ratio = spread(divide(saved.rounds, ours, name, 'rate'), 2) if ours in saved.rounds else ''
            label = f'{name}, prefetch {rounds[0]["prefetch"]}' if 'prefetch' in rounds[0] else name
            print_row('' if position else rows[row].title, label, spread(column(rounds, 'rate')), ratio, spread(column(rounds, 'cpu_us')),
                      f'{statistics.median(column(rounds, "memory_mib")):.0f}')
    duplicates = sum(figures['duplicates'] for saved in results.values() for rounds in saved.rounds.values() for figures in rounds)
    print(f'\nDuplicates in all rounds: {duplicates:,.0f}.')
    print_header('Load', 'Ratio', 'Result', 'Goal', 'Goal holds')
    for row, saved in results.items():
        for position, goal in enumerate(list_goals(row, saved.rounds)):
            print_goal('' if position else rows[row].title, f'{QUANTITIES[goal.key]}, {goal.ours} ÷ {goal.rival}',
                       divide(saved.rounds, goal.ours, goal.rival, goal.key), goal.relation, goal.limit)


def format_fault(rounds: Rounds, name: str, key: str) -> str:
    if name not in rounds:
        return ''
    values = column(rounds[name], key)
    text = format_values(values, int(key == 'seconds'))
    return f'{text}, unfinished' if key == 'seconds' and max(values) >= faults.RECOVERY_S_MAX else text


def print_faults(contenders: Sequence[str], results: dict[str, Saved]) -> None:
    results = {row: saved for row, saved in results.items() if saved.rounds.keys() & contenders}
    all_rounds = {name: [figures for saved in results.values() for figures in saved.rounds.get(name, [])] for name in contenders}
    if not (names := [name for name in contenders if all_rounds[name]]):
        return
    print_header('Fault', 'Quantity', *names)
    for row, saved in results.items():
        for position, (key, title) in enumerate(faults.ROWS[row].figures.items()):
            print_row('' if position else faults.ROWS[row].title, title, *(format_fault(saved.rounds, name, key) for name in names))
    for position, (key, title) in enumerate(LEDGER.items()):
        print_row('' if position else 'ledger of all rounds', title, *(f'{sum(column(all_rounds[name], key)):,.0f}' for name in names))


def print_recovery_goal(rounds: Rounds) -> None:
    rivals = [name for name in rounds if name in WORKERS and name in COMPARED_WITH]
    if not rivals:
        return
    best = min(rivals, key=lambda name: statistics.median(column(rounds[name], 'seconds')))
    print_header('Fault', 'Ratio', 'Result', 'Goal', 'Goal holds')
    for ours, limit in (ASYNC, 1.05), (DEF, 1.05), (BACKOFF, 1.1):
        if ours in rounds:
            print_goal(faults.ROWS['outage'].title, f'recovery, {ours} ÷ {best}', divide(rounds, ours, best, 'seconds'), '≤', limit)


def print_waiting_jobs(results: dict[str, Saved]) -> None:
    rows = waiting_jobs.ROWS
    print_header('Jobs are due', 'Delays', 'Program', *LATENESS.values())
    for row, saved in results.items():
        for kind in rows[row].kinds:
            for position, (name, rounds) in enumerate(saved.rounds.items()):
                titles = ('', '') if position else (rows[row].title, waiting_jobs.KINDS[kind])
                print_row(*titles, name, *(format_values(column(rounds, f'{kind}_{key}'), 2) for key in LATENESS))
    for columns in MEMORY, JOBS:
        print_header('Jobs are due', 'Program', *columns.values())
        for row, saved in results.items():
            for position, (name, rounds) in enumerate(saved.rounds.items()):
                print_row('' if position else rows[row].title, name, *(format_values(column(rounds, key), 0) for key in columns))


def print_waiting_goals(rounds: Rounds) -> None:
    if DEF not in rounds:
        return
    row = waiting_jobs.ROWS['spread']
    print_header('Jobs are due', 'Quantity', 'Result', 'Goal', 'Goal holds')
    growth = [figures['worker_waiting'] - figures['worker_idle'] for figures in rounds[DEF]]
    print_goal(row.title, f'memory of {DEF} for the waiting jobs (MiB)', growth, '<', 1)
    for kind in row.kinds:
        print_goal('', f'p99 lateness of {DEF} (s), {waiting_jobs.KINDS[kind]}', column(rounds[DEF], f'{kind}_p99'), '<', 1)


def print_tables(results: dict[str, Saved]) -> None:
    tables: dict[str, dict[str, Any]] = {'The bridge': bridges.ROWS, 'The worker': workers.ROWS, 'Faults': faults.ROWS, 'Waiting jobs': waiting_jobs.ROWS}
    for title, rows in tables.items():
        if not (selected := {row: results[row] for row in rows if row in results}):
            continue
        print_heading(title, selected)
        if rows is faults.ROWS:
            print_faults(BRIDGES, selected)
            print_faults(faults.WORKERS_WITH_BACKOFF, selected)
            if 'outage' in selected:
                print_recovery_goal(selected['outage'].rounds)
        elif rows is waiting_jobs.ROWS:
            print_waiting_jobs(selected)
            if 'spread' in selected:
                print_waiting_goals(selected['spread'].rounds)
        else:
            print_speed(rows, selected)
