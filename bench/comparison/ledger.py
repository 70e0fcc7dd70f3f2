# SPDX-License-Identifier: Apache-2.0
"""The handler of all workers and of the faults' API. Its counts are in a file that each process maps, so they survive kill -9."""
import asyncio
import mmap
import time
from typing import Any

EVENTS_MAX = 16 * 2**20
ALWAYS = 255  # as an event's `failures`: no attempt succeeds


class AttemptFailed(Exception):
    pass


class Ledger:
    """An event has a `number`, the count of its first attempts that fail (`failures`), and the duration of a success (`seconds`)."""

    def __init__(self, path: str) -> None:
        with open(path, 'a+b') as file:
            file.truncate(2 * EVENTS_MAX + 1)
            counts = memoryview(mmap.mmap(file.fileno(), 0))
        self.path = path
        self.failures, self.successes, self._outage = counts[:EVENTS_MAX], counts[EVENTS_MAX:-1], counts[-1:]

    def set_outage(self, is_down: bool) -> None:
        self._outage[0] = is_down

    def _fail_as_planned(self, event: dict[str, Any]) -> None:
        failures = self.failures[event['number']]
        if failures < event['failures'] or self._outage[0]:
            self.failures[event['number']] = min(failures + 1, ALWAYS - 1)
            raise AttemptFailed(event['number'])

    def handle_in_thread(self, event: dict[str, Any]) -> None:
        self._fail_as_planned(event)
        if event['seconds']:
            time.sleep(event['seconds'])
        self.successes[event['number']] += 1

    async def handle_in_loop(self, event: dict[str, Any]) -> None:
        self._fail_as_planned(event)
        if event['seconds']:
            await asyncio.sleep(event['seconds'])
        self.successes[event['number']] += 1

    def was_attempted(self, number: int) -> bool:
        return bool(self.successes[number] or self.failures[number])

    def count_handled(self, numbers: range) -> int:
        return len(numbers) - bytes(self.successes[numbers.start:numbers.stop]).count(0)

    def count_duplicates(self, numbers: range) -> int:
        return sum(self.successes[numbers.start:numbers.stop]) - self.count_handled(numbers)
