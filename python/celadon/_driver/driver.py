# SPDX-License-Identifier: Apache-2.0
"""oslo.messaging's driver interface, and the messages that the driver sends."""
from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Optional

import oslo_messaging
from oslo_messaging._drivers import base, common

from celadon import _core
from celadon._common import decorators, messages, oslo_options
from celadon._driver.incoming import DUMPS, Notification, Request
from celadon._driver.listener import Listener
from celadon._runtime import coroutines, transports, waiting


class Sending:
    """A message on its way to the bus; of a call, until its reply is there."""

    __module__ = 'celadon.oslo'

    def __init__(
        self,
        driver: Driver,
        work: _core.Work,
        target: oslo_messaging.Target,
        message: dict[str, Any],
    ):
        self._driver, self._work, self._target, self._message = driver, work, target, message

    def _explain(self, error: waiting.Error) -> Exception:
        """The exception that upstream's callers expect."""
        target, message = self._target, self._message
        text = f'{message.get("method") or message.get("event_type")}: {error}'
        if error.status == _core.ETIMEDOUT:
            transports.here().count('unanswered_calls')
            return oslo_messaging.MessagingTimeout(text)
        if error.status == _core.EUNROUTABLE:
            key = f'{target.topic}.{target.server}' if target.server else target.topic
            return oslo_messaging.MessageUndeliverable(
                text, self._driver._exchange(target), key, message
            )
        if error.status == _core.EINVAL:
            return oslo_messaging.InvalidTarget(text, target)
        return oslo_messaging.MessageDeliveryFailure(text)

    def _read(self, text: Optional[str]) -> Any:
        reply = messages.loads(text) if text else {}
        if reply.get('failure'):
            raise common.deserialize_remote_exception(
                reply['failure'], self._driver._allowed_remote_exmods
            )
        return reply.get('result')

    def wait(self) -> Any:
        """The result of a call. For threads and greenlets."""
        try:
            return self._read(waiting.wait(self._work))
        except waiting.Error as error:
            raise self._explain(error) from None

    async def finish(self, read: Optional[Callable[[Any], Any]] = None) -> Any:
        """wait() for coroutines. `read` makes something of the result."""
        try:
            result = self._read(await waiting.port().wait(self._work))
        except waiting.Error as error:
            raise self._explain(error) from None
        return read(result) if read else result


# Notifications that are not waited for when they are sent, because a coroutine awaits them
# afterwards. None: they are waited for.
AWAITED: ContextVar[Optional[list[Sending]]] = ContextVar('celadon.AWAITED', default=None)


class Driver(base.BaseDriver):
    """Upstream's interface. It connects when it is first used."""

    __module__ = 'celadon.oslo'

    def __init__(
        self,
        conf: Any,
        url: oslo_messaging.TransportURL,
        default_exchange: Optional[str] = None,
        allowed_remote_exmods: Optional[list[str]] = None,
    ):
        coroutines.note_pool_size(oslo_options.read_pool_size(conf))
        conf, self._library_url = oslo_options.read(conf, url)
        oslo_options.warn_of_inherited_credentials(url)
        super().__init__(conf, url, default_exchange, allowed_remote_exmods)
        rabbit = conf.oslo_messaging_rabbit if self._library_url.startswith('rabbit:') else None
        self.prefetch_size = rabbit.rabbit_qos_prefetch_count if rabbit else 0
        # Whether a listener declares the queues of senders. The library does so by itself where
        # they are not as they are by default.
        self._declares = not rabbit or not any(
            getattr(rabbit, name, False) for name in messages.QUEUE_OPTIONS
        )

    def _connect(self) -> _core.Transport:
        try:
            return transports.here().transport(self._library_url, self, keeps=False)
        except waiting.Error as error:  # there is no such certificate, for one
            raise oslo_messaging.MessageDeliveryFailure(str(error)) from None

    def _exchange(self, target: oslo_messaging.Target) -> str:
        return target.exchange or self._default_exchange

    def require_features(self, requeue: bool = True) -> None:
        pass

    def cleanup(self) -> None:
        transports.here().release(self._library_url, self)

    def begin(
        self,
        target: oslo_messaging.Target,
        ctxt: Any,
        message: dict[str, Any],
        wait_for_reply: Optional[bool] = None,
        timeout: Optional[float] = None,
        call_monitor_timeout: Optional[float] = None,
        retry: Optional[int] = None,
        transport_options: Any = None,
    ) -> Sending:
        """send() without waiting."""
        text = messages.write(message, ctxt, DUMPS)
        address = (self._connect(), self._exchange(target), target.topic, target.server)
        mandatory = bool(transport_options and transport_options.at_least_once)
        if wait_for_reply:
            work = _core.call(
                *address,
                text,
                messages.milliseconds(timeout),
                int(call_monitor_timeout or -1),
                messages.retries(retry),
                mandatory,
            )
        else:
            work = _core.cast(
                *address, text, messages.retries(retry), mandatory, bool(target.fanout)
            )
        return Sending(self, work, target, message)

    def send(self, *arguments: Any, **options: Any) -> Any:
        return self.begin(*arguments, **options).wait()

    def send_notification(
        self,
        target: oslo_messaging.Target,
        ctxt: Any,
        message: dict[str, Any],
        version: float,
        retry: Optional[int] = None,
    ) -> None:
        topic, _, priority = target.topic.rpartition('.')
        text = messages.write(message, ctxt, DUMPS)
        work = _core.notify(
            self._connect(),
            self._exchange(target),
            topic,
            priority,
            text,
            int(version),
            messages.retries(retry),
        )
        sending = Sending(self, work, target, message)
        awaited = AWAITED.get()
        if awaited is None:
            sending.wait()
        else:
            awaited.append(sending)

    def listen(
        self, target: oslo_messaging.Target, batch_size: int, batch_timeout: Optional[float]
    ) -> Listener:
        def begin(
            transport: _core.Transport, concurrency: int, number: int, inbox: Optional[_core.Inbox]
        ) -> _core.Work:
            parks_casts = decorators.have_coroutines(getattr(listener.dispatcher, 'endpoints', ()))
            return _core.serve(
                transport,
                self._exchange(target),
                target.topic,
                target.server,
                concurrency,
                number,
                inbox,
                parks_casts,
            )

        listener = Listener(
            f'RPC server {target.topic}.{target.server}',
            self._library_url,
            begin,
            Request,
            batch_size,
            batch_timeout,
            self.prefetch_size,
        )
        return listener

    def listen_for_notifications(
        self,
        targets_and_priorities: set[tuple[oslo_messaging.Target, str]],
        pool: Optional[str],
        batch_size: int,
        batch_timeout: Optional[float],
    ) -> Listener:
        addresses = sorted(
            {(self._exchange(target), target.topic) for target, _ in targets_and_priorities}
        )
        priorities = sorted({priority for _, priority in targets_and_priorities})

        def begin(
            transport: _core.Transport, concurrency: int, number: int, inbox: Optional[_core.Inbox]
        ) -> _core.Work:
            exchanges, topics = ([address[i] for address in addresses] for i in range(2))
            return _core.listen(
                transport,
                exchanges,
                topics,
                priorities,
                pool,
                self._declares,
                concurrency,
                number,
                inbox,
            )

        name = f'notification listener of {", ".join(topic for _, topic in addresses)}'
        return Listener(
            name,
            self._library_url,
            begin,
            Notification,
            batch_size,
            batch_timeout,
            self.prefetch_size,
        )
