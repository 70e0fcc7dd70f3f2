# SPDX-License-Identifier: Apache-2.0
"""States, times and values, as the pages show them."""
from __future__ import annotations

import datetime
import json
from typing import Any, Optional

from django.conf import settings
from django.utils import timezone
from django.utils.formats import number_format
from django.utils.html import format_html
from django.utils.translation import gettext, pgettext_lazy

from celadon._django.records import results, table
from celadon._django.records.pages import secrets

VALUE_CHARACTERS_MAX = 20_000
LINE_CHARACTERS_MAX = 100
STATE_NAMES = {
    results.WAITING: pgettext_lazy('task', 'waiting'),
    results.DELAYED: pgettext_lazy('task', 'delayed'),
    results.RUNNING: pgettext_lazy('task', 'running'),
    results.SUCCESSFUL: pgettext_lazy('task', 'successful'),
    results.FAILED: pgettext_lazy('task', 'failed'),
    results.DISMISSED: pgettext_lazy('task', 'dismissed'),
    results.CANCELLED: pgettext_lazy('task', 'cancelled'),
}
STOPPING = pgettext_lazy('task', 'stopping')


def show_text(text: str) -> str:
    """A lone surrogate would fail the whole response."""
    return text.encode(errors='backslashreplace').decode()


def _shorten(text: str, characters_max: int) -> str:
    return show_text(text[:characters_max] + secrets.ELLIPSIS * (len(text) > characters_max))


def show_line(text: str) -> str:
    return _shorten(text, LINE_CHARACTERS_MAX)


def show_value(value: object) -> str:
    text = json.dumps(value, indent=2, ensure_ascii=False)
    return str(format_html('<pre>{}</pre>', _shorten(text, VALUE_CHARACTERS_MAX)))


def show_arguments(arguments: secrets.Arguments) -> str:
    """One line, as in a call."""
    named = [('', value) for value in arguments.args]
    named += [(f'{name}=', value) for name, value in arguments.kwargs.items()]
    parts = [name + json.dumps(value, ensure_ascii=False) for name, value in named]
    return show_line(', '.join(parts + [secrets.ELLIPSIS] * arguments.is_cut))


def show_number(number: int) -> str:
    return str(number_format(number, force_grouping=True))


def show_time(unix_time: Optional[float]) -> str:
    """A line can break only between the date and the time."""
    if unix_time is None:
        return ''
    zone = timezone.get_current_timezone() if settings.USE_TZ else None
    try:
        time = datetime.datetime.fromtimestamp(unix_time, datetime.timezone.utc).astimezone(zone)
    except (OverflowError, ValueError):  # another publisher's `enqueued_at` in the year 1 or 9999
        return f'{unix_time:.0f}'
    template = '<time datetime="{}"><span>{}</span> <span>{}</span></time>'
    exact = time.isoformat(timespec='seconds')
    return str(format_html(template, exact, f'{time:%Y-%m-%d}', f'{time:%H:%M:%S %Z}'))


def show_state(record: Any) -> str:
    state = results.state_of(record)
    is_stopping = (state, record.status) == (results.RUNNING, table.CANCELLING)
    text = STOPPING if is_stopping else STATE_NAMES[state]
    return str(format_html('<span class="celadon-badge celadon-{}">{}</span>', state, text))


def show_duration(record: Any) -> str:
    """Of the last attempt. A cancelled task may have waited since that attempt."""
    state = results.state_of(record)
    if record.attempted_at is None or state in (
        results.WAITING,
        results.DELAYED,
        results.CANCELLED,
    ):
        return ''
    end = record.read_at if state == results.RUNNING else record.due_at
    seconds = number_format(round(max(0, end - record.attempted_at), 2), 2, force_grouping=True)
    return str(gettext('%(seconds)s s') % {'seconds': seconds})
