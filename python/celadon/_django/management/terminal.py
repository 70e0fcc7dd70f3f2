# SPDX-License-Identifier: Apache-2.0
"""Prints values that come from a message, such as a task's name."""
from __future__ import annotations

from collections.abc import Iterator, Sequence


def show(value: object) -> str:
    """A control character could move the terminal's cursor, or begin a line of its own."""
    text = '-' if value is None else str(value)
    return ''.join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)


def format_table(rows: Sequence[Sequence[object]]) -> Iterator[str]:
    lines = [[show(value) for value in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*lines)]
    for line in lines:
        yield '  '.join(map(str.ljust, line, widths)).rstrip()
