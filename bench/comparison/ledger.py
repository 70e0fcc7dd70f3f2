# SPDX-License-Identifier: Apache-2.0
"""The handler of all workers and of the faults' API. Its counts are in a file that each process maps, so they survive kill -9."""
import asyncio
import mmap
import time
from typing import Any

EVENTS_MAX = 16 * 2**20
DELAYED_MAX = 2**16  # an event with a due time has a lower number
ALWAYS = 255  # as an event's `failures`: no attempt succeeds


class AttemptFailed(Exception):
    pass


class Ledger:
    """An event has a `number`, the count of its first attempts that fail (`failures`), and the duration of a success (`seconds`).

    A delayed event also has `due`, in the seconds of time.time()."""

    def __init__(self, path: str) -> None:
        with open(path, 'a+b') as file:
            file.truncate(8 * DELAYED_MAX + 2 * EVENTS_MAX + 1)
            mapped = memoryview(mmap.mmap(file.fileno(), 0))
        self.path = path
        self.lateness_s, counts = mapped[:8 * DELAYED_MAX].cast('d'), mapped[8 * DELAYED_MAX:]
        self.failures, self.successes, self._outage = counts[:EVENTS_MAX], counts[EVENTS_MAX:-1], counts[-1:]

    def set_outage(self, is_down: bool) -> None:
        self._outage[0] = is_down

    def _begin_attempt(self, event: dict[str, Any]) -> None:
        if 'due' in event and not self.was_attempted(event['number']):
            self.lateness_s[event['number']] = time.time() - event['due']
        failures = self.failures[event['number']]
        if failures < event['failures'] or self._outage[0]:
            self.failures[event['number']] = min(failures + 1, ALWAYS - 1)
            raise AttemptFailed(event['number'])

    def handle_in_thread(self, event: dict[str, Any]) -> None:
        self._begin_attempt(event)
        if event['seconds']:
            time.sleep(event['seconds'])
        self.successes[event['number']] += 1

    async def handle_in_loop(self, event: dict[str, Any]) -> None:
        self._begin_attempt(event)
        if event['seconds']:
            await asyncio.sleep(event['seconds'])
        self.successes[event['number']] += 1

    def was_attempted(self, number: int) -> bool:
        return bool(self.successes[number] or self.failures[number])

    def count_handled(self, numbers: range) -> int:
        return len(numbers) - bytes(self.successes[numbers.start:numbers.stop]).count(0)

    def count_duplicates(self, numbers: range) -> int:
        return sum(self.successes[numbers.start:numbers.stop]) - self.count_handled(numbers)
