# SPDX-License-Identifier: Apache-2.0
"""Prints the saved results as Markdown, and judges the goals. Each ratio divides two figures of one round."""
import operator
import statistics
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from shapes import SMALL_ORDER
from traffic import print_header, print_row, spread

from comparison import bridges, faults, workers
from comparison.contenders import ASYNC, BASES, BRIDGES, COMPARED_WITH, DEF, WORKERS
from comparison.results import Rounds, Saved, column

RELATIONS = {'≤': operator.le, '<': operator.lt, '≥': operator.ge, '>': operator.gt}
QUANTITIES = {'rate': 'rate', 'cpu_us': 'CPU time', 'memory_mib': 'memory'}
LEDGER = {'accepted': 'events accepted', 'handled': 'handled', 'bad_kept': 'bad events left in a queue', 'good_kept': 'good events left in a queue',
          'lost': '**lost**', 'duplicates': 'duplicates'}


class Goal(NamedTuple):
    ours: str
    rival: str
    key: str
    relation: str
    limit: float


def list_goals(row: str, rounds: Rounds) -> Iterator[Goal]:
    rivals = [name for name in rounds if COMPARED_WITH.get(name) in rounds]
    if row in bridges.ROWS:
        relation, limit = ('≤', 0.5) if bridges.ROWS[row].kind == SMALL_ORDER else ('<', 1)
        yield from (Goal(COMPARED_WITH[rival], rival, 'cpu_us', relation, limit) for rival in rivals)
        yield from (Goal(COMPARED_WITH[rival], rival, 'memory_mib', '≤', 0.5) for rival in rivals)
    elif row == 'base':
        yield from (Goal(ours, base, 'cpu_us', '≤', 1) for base, ours in BASES.items() if base in rounds)
    elif not workers.ROWS[row].handler_s:
        yield from (Goal(COMPARED_WITH[rival], rival, 'rate', '>', 1) for rival in rivals)
    elif rivals:
        best = max(rounds.keys() & COMPARED_WITH, key=lambda name: statistics.median(column(rounds[name], 'rate')))
        yield from (Goal(ours, best, 'rate', '≥', 0.95) for ours in (ASYNC, DEF) if ours in rounds)


def divide(rounds: Rounds, ours: str, rival: str, key: str) -> list[float]:
    return list(map(operator.truediv, column(rounds[ours], key), column(rounds[rival], key)))


def judge(goal: Goal, ratios: Sequence[float]) -> str:
    holds = RELATIONS[goal.relation]
    if not holds(statistics.median(ratios), goal.limit):
        return '**no**'
    return 'yes' if all(holds(ratio, goal.limit) for ratio in ratios) else 'yes, but not in each round'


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
            ratios = divide(saved.rounds, goal.ours, goal.rival, goal.key)
            print_row('' if position else rows[row].title, f'{QUANTITIES[goal.key]}, {goal.ours} ÷ {goal.rival}', spread(ratios, 2),
                      f'{goal.relation} {goal.limit}', judge(goal, ratios))


def format_fault(rounds: Rounds, name: str, key: str) -> str:
    if name not in rounds:
        return ''
    values, decimals = column(rounds[name], key), int(key == 'seconds')
    text = spread(values, decimals) if min(values) < max(values) else f'{values[0]:,.{decimals}f}'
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


def print_tables(results: dict[str, Saved]) -> None:
    tables: dict[str, dict[str, Any]] = {'The bridge': bridges.ROWS, 'The worker': workers.ROWS, 'Faults': faults.ROWS}
    for title, rows in tables.items():
        if not (selected := {row: results[row] for row in rows if row in results}):
            continue
        print_heading(title, selected)
        if rows is faults.ROWS:
            print_faults(BRIDGES, selected)
            print_faults(WORKERS, selected)
        else:
            print_speed(rows, selected)
