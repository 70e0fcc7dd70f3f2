# SPDX-License-Identifier: Apache-2.0
"""The settings of a run, and its raw results: a JSON file for each row."""
import json
import os
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Optional

from programs import rotated

Figures = dict[str, float]  # of one round
Rounds = dict[str, list[Figures]]  # by contender
ROUNDS, SECONDS = 3, 30


class Saved(NamedTuple):
    setup: str
    method: str
    ended: str
    load_before: float  # the machine's load average before the run
    rounds: Rounds


class Run(NamedTuple):
    broker: Any
    folder: Path
    setup: str
    names: Sequence[str]  # of the selected contenders
    rounds: int
    seconds: float
    is_smoke: bool
    base: Optional[Path]  # the build directory for the row `base`
    load_before: float = os.getloadavg()[0]

    def select(self, names: Sequence[str]) -> list[str]:
        return [name for name in names if name in self.names]

    def compare(self, row: str, names: Sequence[str], measure: Callable[[str], Figures], apply: Callable[..., Any] = map) -> None:
        """Measures a row in interleaved rounds, and replaces the row's file. `apply` may be a thread pool's map()."""
        if not names:
            return
        rounds: Rounds = {name: [] for name in names}
        for number in range(self.rounds):
            order = rotated(names, number)
            for name, figures in zip(order, apply(measure, order)):
                rounds[name].append(figures)
                summary = ', '.join(f'{key} {round(value, 2)}' for key, value in figures.items())
                print(f'{time.strftime("%T")} {row}, round {number + 1}, {name}: {summary}', file=sys.stderr)
        method = '**smoke test, whose figures mean nothing**' if self.is_smoke else f'`--rounds {self.rounds} --seconds {self.seconds:g}`'
        draft = self.folder / f'{row}.new'
        draft.write_text(json.dumps(Saved(self.setup, method, time.strftime('%F %T'), self.load_before, rounds)._asdict(), indent=1), encoding='utf-8')
        draft.replace(draft.with_suffix('.json'))


def load(folder: Path, rows: Sequence[str]) -> dict[str, Saved]:
    return {row: Saved(**json.loads(path.read_text(encoding='utf-8'))) for row in rows if (path := folder / f'{row}.json').exists()}


def column(rounds: list[Figures], key: str) -> list[float]:
    return [figures[key] for figures in rounds]
