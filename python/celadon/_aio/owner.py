# SPDX-License-Identifier: Apache-2.0
"""The part of a Bus that its clients, servers and notifiers use."""
from __future__ import annotations

from typing import Any, Protocol

from celadon._common import messages
from celadon._runtime import loops


# an option that prepare() keeps
AS_IT_IS: Any = type('AsItIs', (), {'__repr__': lambda self: '<unchanged>'})()


class Owner(Protocol):
    defaults: messages.Defaults
    exchange: str

    def _use(self) -> loops.Link:
        ...
