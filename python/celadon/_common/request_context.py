# SPDX-License-Identifier: Apache-2.0
"""Gives each coroutine its own current request context, from which oslo.log takes the request id.

oslo.context keeps the current context in a thread-local variable, which all coroutines of an event
loop would share. A context variable is separate for each thread, greenlet and task, so it can
replace the thread-local variable for the whole process. oslo.context is never imported here."""
from __future__ import annotations

import sys
from contextvars import ContextVar
from typing import Any

_CURRENT: ContextVar[Any] = ContextVar('celadon.request_context')


class _Store:
    """Replaces oslo.context's threading.local."""

    def __init__(self, replaced: Any):
        self._replaced = replaced  # has the contexts that threads stored earlier

    @property
    def context(self) -> Any:
        return _CURRENT.get(getattr(self._replaced, 'context', None))

    @context.setter
    def context(self, context: Any) -> None:
        _CURRENT.set(context)

    @context.deleter
    def context(self) -> None:
        _CURRENT.set(None)


def isolate() -> None:
    """Call this before a task is created: the task inherits the caller's request context, and its
    changes reach no other task."""
    module: Any = sys.modules.get('oslo_context.context')
    store = getattr(module, '_request_store', None)
    if store is None or isinstance(store, ContextVar):
        return
    if not isinstance(store, _Store):
        store = module._request_store = _Store(store)
    _CURRENT.set(store.context)
