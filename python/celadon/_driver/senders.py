# SPDX-License-Identifier: Apache-2.0
"""Clients and notifiers of oslo.messaging whose methods can be awaited.

Upstream's own methods make the messages and hand them to the driver, which would wait. Here it has
only begun to send them when they return.

What is not upstream's own may wait in ways of its own, and so does another driver: they get a
thread.

Outside an event loop nothing may ever await a cast or a notification. There the method blocks, as
the wrapped method does."""
from __future__ import annotations

import asyncio
import copy
import functools
from collections.abc import Awaitable, Callable, Coroutine, Generator
from typing import Any, Optional

from oslo_messaging.rpc import client as upstreams

from celadon._common import greenlets, messages
from celadon._common.log import LOG
from celadon._driver import endpoints
from celadon._driver.driver import AWAITED, Driver, Sending
from celadon._runtime import coroutines
from celadon._runtime.handler_threads import must_be_awaited

NOT_SENT = 'a notification could not be sent'
# methods of upstream's notifiers and clients
SENDS = *messages.PRIORITIES, *messages.ALIASES, 'call', 'cast'


class Sender(endpoints.StandIn):
    """A client or notifier. Methods that subclasses have are to be awaited."""

    def prepare(self, *arguments: Any, **options: Any) -> Any:
        return type(self)(self._upstream.prepare(*arguments, **options))


def _has_our_driver(upstream: Any) -> bool:
    return isinstance(getattr(getattr(upstream, 'transport', None), '_driver', None), Driver)


def _is_in_loop() -> bool:
    """With greenlets, the running loop may belong to another greenlet of this thread."""
    return asyncio._get_running_loop() is not None and (
        not greenlets.of_process() or asyncio.current_task() is not None
    )


async def _run_in_thread(send: Callable[[], Any]) -> Any:
    coroutines.widen_pool(asyncio.get_running_loop())
    return await asyncio.to_thread(send)


class _Sent(Coroutine[Any, Any, None]):
    """A coroutine that has nothing left to do. Unlike an `async def`, it causes no warning if it is
    never awaited."""

    def send(self, value: Any) -> Any:
        raise StopIteration

    def throw(self, kind: Any, value: Any = None, where: Any = None) -> Any:
        raise value or kind

    def close(self) -> None:
        pass

    def __await__(self) -> Generator[Any, None, None]:
        yield from ()


class _Driver:
    """Stands in for ours while upstream's client makes one message."""

    def __init__(self, driver: Driver):
        self._driver = driver
        self.sending: Optional[Sending] = None

    def send(self, *arguments: Any, **options: Any) -> None:
        self.sending = self._driver.begin(*arguments, **options)


class _Serializer(endpoints.StandIn):
    """Of a client: there is no result yet."""

    def deserialize_entity(self, context: Any, entity: Any) -> None:
        pass


class Client(Sender):
    """A client, or what its prepare() returns."""

    def _begin(
        self, how: str, ctxt: Any, method: str, args: dict[str, Any]
    ) -> Coroutine[Any, Any, Any]:
        upstream = self._upstream
        if getattr(type(upstream), how, None) is getattr(upstreams.RPCClient, how):
            # upstream's method does the same
            upstream = upstream.prepare()
        if type(upstream) is not upstreams._CallContext or not _has_our_driver(upstream):
            return _run_in_thread(functools.partial(getattr(upstream, how), ctxt, method, **args))
        context, transport = copy.copy(upstream), copy.copy(upstream.transport)
        context.transport, context.serializer = transport, _Serializer(upstream.serializer)
        driver = transport._driver = _Driver(transport._driver)
        getattr(context, how)(ctxt, method, **args)
        assert driver.sending
        return driver.sending.finish(
            functools.partial(upstream.serializer.deserialize_entity, ctxt)
            if how == 'call'
            else None
        )

    @must_be_awaited
    async def call(self, ctxt: Any, method: str, **args: Any) -> Any:
        return await self._begin('call', ctxt, method, args)

    def cast(self, ctxt: Any, method: str, **args: Any) -> Awaitable[None]:
        if not _is_in_loop():
            self._upstream.cast(ctxt, method, **args)
            return _Sent()
        # a task, because API classes often do not return the result of cast()
        return asyncio.create_task(self._begin('cast', ctxt, method, args))


class Notifier(Sender):
    """As upstream's, it logs what cannot be sent, and raises nothing."""

    def __getattr__(self, name: str) -> Any:
        value = super().__getattr__(name)
        return functools.partial(self._notify, value) if name in SENDS else value

    def _notify(
        self, notify: Callable[..., None], *arguments: Any, **named: Any
    ) -> Awaitable[None]:
        if not _has_our_driver(self._upstream) and _is_in_loop():
            return asyncio.create_task(
                _run_in_thread(functools.partial(notify, *arguments, **named))
            )
        begun: list[Sending] = []
        before = AWAITED.set(begun)
        try:
            notify(*arguments, **named)
        finally:
            AWAITED.reset(before)
        if _is_in_loop():
            return asyncio.create_task(self._finish(begun))
        for sending in begun:
            try:
                sending.wait()
            except Exception:
                LOG.exception(NOT_SENT)
        return _Sent()

    async def _finish(self, begun: list[Sending]) -> None:
        for error in await asyncio.gather(
            *(sending.finish() for sending in begun), return_exceptions=True
        ):
            if error is not None:
                LOG.error(NOT_SENT, exc_info=error)
