# SPDX-License-Identifier: Apache-2.0
"""Draws the saved results as one SVG picture, with a panel of bars for each row of the bridge table, and for the worker's main rows."""
import html
import statistics
from collections.abc import Iterator
from typing import Any

from comparison import bridges, workers
from comparison.contenders import COMPARED_WITH
from comparison.results import Rounds, Saved, column

MARGIN, LINE, PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH = 20, 18, 430, 125, 240
OUR_COLOUR, RIVAL_COLOUR, INK = '#3f9478', '#b9c0c7', '#1f2328'
WORKER_ROWS = {row: workers.ROWS[row] for row in ('defaults', 'backlog', 'remote', 'classic')}
SIDES: list[tuple[str, str, dict[str, Any]]] = [('Bridge: CPU µs per event (less is better)', 'cpu_us', bridges.ROWS),
                                                ('Worker: events per second (more is better)', 'rate', WORKER_ROWS)]


def draw_text(x: float, y: float, text: str, style: str = '') -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {style}>{html.escape(text)}</text>'


def draw_panel(x: int, y: int, title: str, rounds: Rounds, key: str, scale: float) -> Iterator[str]:
    yield draw_text(x, y, title, 'font-weight="bold"')
    left = x + LABEL_WIDTH
    for name, figures in rounds.items():
        y += LINE
        values = column(figures, key)
        median, colour = statistics.median(values), RIVAL_COLOUR if name in COMPARED_WITH else OUR_COLOUR
        yield draw_text(x, y, name)
        yield f'<rect x="{left}" y="{y - 11}" width="{scale * median:.1f}" height="14" fill="{colour}"/>'
        yield f'<path d="M{left + scale * min(values):.1f} {y - 4}H{left + scale * max(values):.1f}" stroke="{INK}"/>'
        yield draw_text(left + scale * max(values) + 5, y, f'{median:,.0f}')


def draw(results: dict[str, Saved]) -> str:
    """Returns an empty string if the results have no row for the chart."""
    shapes, x, bottom = [], MARGIN, 0
    for heading, key, rows in SIDES:
        if not (panels := {rows[row].title: results[row].rounds for row in rows if row in results}):
            continue
        scale = BAR_WIDTH / max(max(column(figures, key)) for rounds in panels.values() for figures in rounds.values())
        shapes.append(draw_text(x, MARGIN + LINE // 2, heading, 'font-size="14" font-weight="bold"'))
        y = MARGIN + 2 * LINE
        for title, rounds in panels.items():
            shapes += draw_panel(x, y, title, rounds, key, scale)
            y += LINE * (len(rounds) + 1) + LINE // 2
        x, bottom = x + PANEL_WIDTH, max(bottom, y)
    if not shapes:
        return ''
    size = f'width="{x}" height="{bottom + MARGIN}"'
    return '\n'.join([f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {x} {bottom + MARGIN}" font-family="sans-serif" font-size="12">',
                      '<title>Celadon compared with other bridges and workers</title>', f'<rect {size} fill="white"/>', *shapes,
                      draw_text(MARGIN, bottom, 'Celadon is green. Bars are medians, and lines are ranges.'), '</svg>\n'])
