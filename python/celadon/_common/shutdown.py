# SPDX-License-Identifier: Apache-2.0
"""What a process knows about its own shutdown."""
from __future__ import annotations

import collections

REQUEUES_MAX = 3  # of one event
EVENTS_MAX = 10_000  # whose requeues are counted


class Shutdown:
    """A listener that closes after each batch looks like a shutdown in every round. But a process
    that keeps receiving an event that it has requeued is not shutting down. The flag `redelivered`
    cannot show that, because another process may have requeued the event."""

    def __init__(self) -> None:
        self.is_signalled = False  # stopped() has received a signal
        # the latest failure comes last
        self._requeues: collections.OrderedDict[int, int] = collections.OrderedDict()

    def count_requeue(self, url: str, queue: str, message_id: str) -> bool:
        """Count a requeue of a failed event, in any thread. Returns false, and forgets the event,
        if the event has had all its requeues."""
        key = hash((url, queue, message_id))  # an id can have any size
        count = self._requeues.pop(key, 0) + 1
        if count > REQUEUES_MAX:
            return False
        self._requeues[key] = count
        if len(self._requeues) > EVENTS_MAX:
            self._requeues.popitem(last=False)
        return True
