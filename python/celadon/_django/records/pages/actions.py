# SPDX-License-Identifier: Apache-2.0
"""Cancels, dismisses or repeats the tasks that a page has shown, and reports the outcome.

Design notes. A form names its tasks by their ids, and has the database's time of its page. An
action skips each task that was run again, cancelled or ended since that time. So a double click and
a second operator repeat nothing."""
from __future__ import annotations

import collections
import dataclasses
import math
import time
from collections.abc import Iterator, Sequence
from typing import Any

from django import db
from django.contrib import messages
from django.contrib.admin.models import CHANGE, LogEntry
from django.core.exceptions import BadRequest
from django.db import transaction
from django.http import HttpRequest
from django.utils.translation import gettext, gettext_lazy, ngettext, ngettext_lazy

from celadon._django.records import operations, results, table
from celadon._django.records.pages import base, formatting

SQLITE_PAUSE_S = 0.11  # a waiting writer of SQLite tries the lock every 0.1 s


@dataclasses.dataclass(frozen=True)
class Action:
    permission: str
    states: tuple[str, ...]  # of the tasks that the action changes
    tasks_max: int  # of one request
    batch_max: int  # of one transaction
    log_text: Any
    question: Any  # these two are translated by `count`
    report: Any


CANCEL = Action(
    permission='cancel',
    states=(results.WAITING, results.DELAYED, results.RUNNING),
    tasks_max=10_000,
    batch_max=500,
    log_text=gettext_lazy('Cancelled.'),
    question=ngettext_lazy('Cancel %(count)s task?', 'Cancel %(count)s tasks?', 'number'),
    report=ngettext_lazy('Cancelled %(count)s task.', 'Cancelled %(count)s tasks.', 'number'),
)
DISMISS = dataclasses.replace(
    CANCEL,
    states=(results.FAILED,),
    log_text=gettext_lazy('Dismissed.'),
    question=ngettext_lazy('Dismiss %(count)s task?', 'Dismiss %(count)s tasks?', 'number'),
    report=ngettext_lazy('Dismissed %(count)s task.', 'Dismissed %(count)s tasks.', 'number'),
)
# For the list, where a careless selection must not start a delayed or a cancelled task.
RUN_FAILED = Action(
    permission='run',
    states=(results.FAILED,),
    tasks_max=1000,
    batch_max=operations.BATCH_MAX,
    log_text=gettext_lazy('Enqueued again.'),
    question=ngettext_lazy('Run %(count)s task again?', 'Run %(count)s tasks again?', 'number'),
    report=ngettext_lazy('Enqueued %(count)s task.', 'Enqueued %(count)s tasks.', 'number'),
)
# For a task's own page. A waiting task would only move to the end of its queue.
RUN = dataclasses.replace(
    RUN_FAILED, states=(results.FAILED, results.DISMISSED, results.CANCELLED, results.DELAYED)
)


def with_count(text: Any, number: int, **values: object) -> str:
    return str(text % {'number': number, 'count': formatting.show_number(number), **values})


def stamp() -> str:
    """A form's field `shown_at`. Call this before the page reads its records."""
    return repr(results.read_clock())


def _read_stamp(request: HttpRequest) -> float:
    """A script that has loaded no page means the tasks as they are."""
    if 'shown_at' not in request.POST:
        return math.inf
    try:
        if math.isfinite(shown_at := float(request.POST['shown_at'])):
            return shown_at
    except ValueError:
        pass
    raise BadRequest('the field shown_at is not a Unix time')


class _Run:
    """One action of one request."""

    def __init__(self, request: HttpRequest, action: Action):
        self._request, self._action, self._shown_at = request, action, _read_stamp(request)
        self._alias = table.find_database()
        self._done = self._stopping = self._changed = 0
        self._other_states: collections.Counter[str] = collections.Counter()
        self._refusals: collections.Counter[str] = collections.Counter()

    def _choose(self, ids: Sequence[str]) -> list[Any]:
        """Locks the records, so that the report and the log name exactly the changed tasks."""
        unread = ['history', 'result'] + ['body'] * (self._action.permission != 'run')
        records = results.select().filter(id__in=ids).defer(*unread).order_by('enqueued_at', 'id')
        unchanged = [r for r in records.select_for_update() if r.changed_at < self._shown_at]
        self._changed += len(ids) - len(unchanged)
        chosen = []
        for record in unchanged:
            state = (
                results.CANCELLED if record.status == table.CANCELLING else results.state_of(record)
            )
            if state in self._action.states:
                chosen.append(record)
            else:
                self._other_states[state] += 1
        return chosen

    def _change(self, chosen: list[Any]) -> list[Any]:
        if self._action.permission == 'run':
            done, refusals = operations.run_all_again(chosen)
            self._refusals += refusals
            return done
        withdraw = operations.dismiss_all if self._action is DISMISS else operations.cancel_all
        withdraw(results.select().filter(id__in=[record.id for record in chosen]))
        self._stopping += sum(results.state_of(record) == results.RUNNING for record in chosen)
        return chosen

    def apply(self, ids: Sequence[str]) -> None:
        for start in range(0, len(ids), self._action.batch_max):
            if start and db.connections[self._alias].vendor == 'sqlite':
                time.sleep(SQLITE_PAUSE_S)
            with transaction.atomic(self._alias):
                if done := self._change(self._choose(ids[start : start + self._action.batch_max])):
                    user_id: Any = self._request.user.pk
                    LogEntry.objects.log_actions(user_id, done, CHANGE, str(self._action.log_text))
            self._done += len(done)

    def _describe_skipped(self) -> Iterator[str]:
        if self._changed:
            text = ngettext(
                'Skipped %(count)s task that has changed meanwhile.',
                'Skipped %(count)s tasks that have changed meanwhile.',
                self._changed,
            )
            yield with_count(text, self._changed)
        for state, count in self._other_states.items():
            text = ngettext(
                'Skipped %(count)s task in the state “%(state)s”.',
                'Skipped %(count)s tasks in the state “%(state)s”.',
                count,
            )
            yield with_count(text, count, state=formatting.STATE_NAMES[state])
        for reason, count in self._refusals.items():
            text = ngettext(
                'Skipped %(count)s task: %(reason)s.', 'Skipped %(count)s tasks: %(reason)s.', count
            )
            yield with_count(text, count, reason=reason)

    def report(self, is_own_page: bool) -> None:
        if self._done:
            messages.success(self._request, with_count(self._action.report, self._done))
        if self._stopping:
            text = ngettext(
                '%(count)s task is running. Its worker interrupts it, but it can still succeed.',
                '%(count)s tasks are running. Their workers interrupt them, but they can still '
                'succeed.',
                self._stopping,
            )
            messages.warning(self._request, with_count(text, self._stopping))
        if is_own_page and self._changed:
            messages.warning(self._request, gettext('The task has changed meanwhile.'))
        else:
            for text in self._describe_skipped():
                messages.warning(self._request, text)


def perform(
    request: HttpRequest, action: Action, ids: Sequence[str], is_own_page: bool = False
) -> None:
    base.require(request, action.permission)
    if len(ids) > action.tasks_max or not all(map(table.is_id, ids)):
        raise BadRequest(f'expected the ids of at most {action.tasks_max} tasks')
    run = _Run(request, action)
    run.apply(list(dict.fromkeys(ids)))
    run.report(is_own_page)
