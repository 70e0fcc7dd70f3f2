# SPDX-License-Identifier: Apache-2.0
"""The sender of oslo.messaging's notifications in celadon.aio."""
from __future__ import annotations

import dataclasses
import datetime
import itertools
from collections.abc import Sequence
from typing import Any, Optional

from celadon import _core
from celadon._aio.owner import AS_IT_IS, Owner
from celadon._common import checks, messages
from celadon._common.masking import describe_value
from celadon._common.messages import ALIASES, PRIORITIES
from celadon._runtime.handler_threads import must_be_awaited


@dataclasses.dataclass(frozen=True)
class Notifier:
    """Sends notifications: `await notifier.info({}, 'order.paid', {'order': 7})`. Bus.notifier()
    creates a notifier."""

    bus: Owner
    publisher_id: str
    exchange: Optional[str] = None
    topics: Sequence[str] = messages.Defaults.topics
    retry: Optional[int] = None
    serializer: Any = checks.NO_SERIALIZER

    def __post_init__(self) -> None:
        checks.text('publisher_id', self.publisher_id)
        checks.texts('topics', self.topics)
        checks.times('retry', self.retry)

    def prepare(self, *, publisher_id: str = AS_IT_IS, retry: Optional[int] = AS_IT_IS) -> Notifier:
        """A copy of the notifier with other options. `retry` is how often to retry connecting;
        None: without a limit."""
        return dataclasses.replace(
            self,
            **{
                name: value
                for name, value in locals().items()
                if name != 'self' and value is not AS_IT_IS
            },
        )

    @must_be_awaited
    async def notify(self, priority: str, ctxt: Any, event_type: str, payload: Any) -> None:
        """Send a notification. Returns when the broker has confirmed it, or raises
        MessageDeliveryFailure.

        `priority` is audit, debug, info, warn, error, critical or sample. `ctxt` is a dict, or has
        a to_dict() method. `payload` is a JSON value.

        Keys of the context that name credentials are not sent; docs/python/asyncio.md lists them.
        """
        priority = ALIASES.get(priority, priority)
        if priority not in PRIORITIES:
            raise ValueError(
                f'priority {describe_value(priority)} is not one of {", ".join(PRIORITIES)}'
            )
        payload = self.serializer.serialize_entity(ctxt, payload)
        public = messages.without_credentials(
            messages.members(self.serializer.serialize_context(ctxt))
        )
        text = messages.write(
            {
                'message_id': messages.new_id(),
                'publisher_id': self.publisher_id,
                'event_type': event_type,
                'priority': priority.upper(),
                'payload': payload,
                'timestamp': datetime.datetime.now(datetime.timezone.utc)
                .replace(tzinfo=None)
                .isoformat(' ', 'microseconds'),
            },
            public,
        )
        for topic, version in itertools.product(self.topics, self.bus.defaults.versions):
            await self.bus._use().send(
                lambda transport, topic=topic, version=version: _core.notify(  # type: ignore[misc]
                    transport,
                    self.exchange or self.bus.exchange,
                    topic,
                    priority,
                    text,
                    version,
                    messages.retries(self.retry),
                )
            )

    @must_be_awaited
    async def audit(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `audit`."""
        await self.notify('audit', ctxt, event_type, payload)

    @must_be_awaited
    async def debug(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `debug`."""
        await self.notify('debug', ctxt, event_type, payload)

    @must_be_awaited
    async def info(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `info`."""
        await self.notify('info', ctxt, event_type, payload)

    @must_be_awaited
    async def warn(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `warn`."""
        await self.notify('warn', ctxt, event_type, payload)

    @must_be_awaited
    async def error(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `error`."""
        await self.notify('error', ctxt, event_type, payload)

    @must_be_awaited
    async def critical(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `critical`."""
        await self.notify('critical', ctxt, event_type, payload)

    @must_be_awaited
    async def sample(self, ctxt: Any, event_type: str, payload: Any) -> None:
        """notify() with the priority `sample`."""
        await self.notify('sample', ctxt, event_type, payload)

    warning = warn


Notifier.__module__ = 'celadon.aio'  # not in the class, because dataclass() looks for that module
