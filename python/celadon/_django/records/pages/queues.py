# SPDX-License-Identifier: Apache-2.0
"""The page "Queues and schedules".

Design notes. The records do not list the workers. So the page reports a missing worker once a task
or a slot is overdue, and no task of the same Django queue runs or has just started."""
from __future__ import annotations

import dataclasses
import uuid
from collections.abc import Iterator, Sequence
from typing import Any, Optional
from urllib.parse import urlencode

from django.contrib import messages
from django.core.exceptions import BadRequest
from django.http import Http404, HttpRequest, HttpResponse, HttpResponseRedirect
from django.utils.translation import gettext

from celadon import _core
from celadon._django import catalog
from celadon._django.records import operations, overview, results, table
from celadon._django.records.models import Record
from celadon._django.records.pages import base, formatting

OVERDUE_S = 30
COUNTED_STATES = results.WAITING, results.DELAYED, results.RUNNING, results.FAILED


@dataclasses.dataclass(frozen=True)
class Activity:
    """What the records say of one of the broker's queues."""

    name: str
    place: Optional[catalog.Place]  # None: the settings no longer have this queue
    counts: overview.Counts
    started: list[Record]  # the newest records that have started
    now: float

    @property
    def last_run(self) -> Optional[Record]:
        if not self.started:
            return None
        return max(self.started, key=lambda record: record.attempted_at or 0)

    @property
    def is_active(self) -> bool:
        began = self.last_run and self.last_run.attempted_at
        return bool(self.counts.running or began and began > self.now - OVERDUE_S)

    @property
    def has_overdue_task(self) -> bool:
        return (self.counts.waiting_since or self.now) < self.now - OVERDUE_S

    def find_slot(self, after: float) -> Optional[int]:
        if schedule := self.place and self.place.queue.source.schedule:
            return _core.next_slot(schedule.expression, schedule.timezone, int(after))
        return None

    @property
    def has_changed_expression(self) -> bool:
        """The last slot is not a slot of the current expression. Only a slot has a whole second."""
        slots = [record.enqueued_at for record in self.started if record.enqueued_at.is_integer()]
        return bool(slots) and self.find_slot(slots[0] - 1) != slots[0]

    @property
    def overdue_slot(self) -> Optional[int]:
        """A slot gets its record only at its start. A slot also waits for the run before it, whose
        `due_at` is in the future until that run has ended. A changed expression has no run for its
        slots before the change."""
        if not self.started or self.counts.running or self.has_changed_expression:
            return None
        slot = self.find_slot(self.started[0].enqueued_at)
        return slot if slot and max(slot, self.started[0].due_at) < self.now - OVERDUE_S else None


def _read_activities() -> Iterator[Activity]:
    now, counts = results.read_clock(), overview.count_by_queue()
    places = {place.name: place for place in catalog.list_places()}
    for name in [*places, *sorted(counts.keys() - places.keys())[: overview.NAMES_MAX]]:
        own = counts.get(name, overview.Counts())
        yield Activity(name, places.get(name), own, overview.list_started(name), now)


def _list_unattended(activities: Sequence[Activity]) -> list[str]:
    """The names of the queues that seem to have no worker. One worker consumes a Django queue and
    the schedules of that queue's tasks."""
    groups: dict[tuple[str, str], list[Activity]] = {}
    for activity in activities:
        if place := activity.place:
            groups.setdefault((place.backend.alias, place.queue.name), []).append(activity)
    return [
        activity.name
        for group in groups.values()
        if any(each.has_overdue_task or each.overdue_slot for each in group)
        and not any(each.is_active for each in group)
        for activity in group
    ]


def _name_next_run(queue: str) -> uuid.UUID:
    """All pages that show the same newest record name the same run, which is enqueued once."""
    newest = overview.find_last(queue)
    return uuid.uuid5(uuid.NAMESPACE_URL, f'{queue}#after-{newest and newest.id}')


class QueuesAdmin(base.ReadOnlyAdmin):
    def get_urls(self) -> list[Any]:
        return [url for url in super().get_urls() if (url.name or '').endswith('_changelist')]

    def _run_now(self, request: HttpRequest) -> HttpResponse:
        base.require(request, 'run')
        place = catalog.find_place(request.POST.get('schedule', ''))
        if not place or not place.entry:
            raise Http404(gettext('No schedule has this name.'))
        if not table.is_id(run_id := request.POST.get('run_id', '')):
            raise BadRequest('the field run_id is not a UUID')
        if operations.run_schedule(place, run_id):
            record = Record(id=run_id, task=place.entry.task)
            self.log_addition(request, record, gettext('Enqueued outside the schedule.'))
            messages.success(request, gettext('Enqueued a run of the schedule.'))
        else:
            messages.info(request, gettext('This run of the schedule was already enqueued.'))
        return HttpResponseRedirect(self._link('change', run_id))

    def _describe(self, activity: Activity, is_unattended: bool) -> dict[str, object]:
        last, place = activity.last_run, activity.place
        row = {
            'name': activity.name,
            'url': self._link('changelist') + '?' + urlencode({'queue': activity.name}),
            'is_removed': not place,
            'is_unattended': is_unattended,
            'counts': [
                (state, formatting.STATE_NAMES[state], count)
                for state in COUNTED_STATES
                if (count := getattr(activity.counts, state))
            ],
            'waiting_since': formatting.show_time(activity.counts.waiting_since),
            'last_start': last and formatting.show_time(last.attempted_at),
            'last_url': last and self._link('change', last.id),
        }
        if place and place.entry:
            slot = activity.overdue_slot
            row.update(
                entry=place.entry,
                schedule=place.queue.source.schedule,
                last_state=last and formatting.show_state(last),
                is_overdue=bool(slot),
                next_slot=formatting.show_time(slot or activity.find_slot(activity.now)),
                run_id=_name_next_run(place.name),
            )
        return row

    def changelist_view(self, request: HttpRequest, extra_context: object = None) -> HttpResponse:
        base.require(request, 'view')
        if request.method == 'POST':
            return self._run_now(request)
        activities = list(_read_activities())
        unattended = _list_unattended(activities)
        rows = [self._describe(activity, activity.name in unattended) for activity in activities]
        return self._render(
            request,
            'queues',
            title=gettext('Queues and schedules'),
            lacks_worker=bool(unattended),
            queues=[row for row in rows if 'entry' not in row],
            schedules=[row for row in rows if 'entry' in row],
            may_run=base.permits(request, 'run'),
        )
