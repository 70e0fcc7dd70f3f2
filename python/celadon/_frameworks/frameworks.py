# SPDX-License-Identifier: Apache-2.0
"""How a worker isolates attempts: each gets the state that its frameworks give a request.

A framework counts only if the application has imported that framework."""
from __future__ import annotations

import asyncio
import contextlib
import contextvars
import decimal
import importlib
import inspect
import sys
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Optional

from celadon._common.log import LOG
from celadon._frameworks import django_transactions
from celadon._frameworks.django_caches import RedisClients

if TYPE_CHECKING:
    from django.db.utils import ConnectionHandler

Scope = Callable[[Any], Any]  # takes the event, and returns a context manager

QUERY_PATIENCE_S = 1  # until the warning about a query that outlasts its attempt
UNUSED_CACHE = 'celadon-unused'  # an alias that no project has


def has_tenants(connection: object) -> bool:
    """Is this a connection of django-tenants, whose schema selects the tenant?"""
    return hasattr(connection, 'set_schema_to_public')


class DjangoRequest:
    """As under ASGI, an attempt of a coroutine has its own thread, and so its own connections."""

    def __init__(self, redis_clients: RedisClients):
        self._connections: ConnectionHandler = sys.modules['django.db'].connections
        self._redis_clients = redis_clients

    def _begin(self) -> None:
        # django.setup() has set the prefix of reverse() only in the context of the start.
        if prefix := sys.modules['django.conf'].settings.FORCE_SCRIPT_NAME:
            importlib.import_module('django.urls').set_script_prefix(prefix)
        self._redis_clients.borrow()

    def _close_caches(self, error: Optional[BaseException]) -> None:
        if cache := sys.modules.get('django.core.cache'):
            cache.close_caches()
        self._redis_clients.release(has_failed=error is not None)

    def __enter__(self) -> None:
        """As reset_queries() and close_old_connections(), which would each list the connections."""
        for connection in django_transactions.list_used_connections():
            connection.queries_log.clear()
            connection.close_if_unusable_or_obsolete()
            if has_tenants(connection):  # as that library's middleware does for a request
                connection.set_schema_to_public()  # type: ignore[attr-defined]
        self._begin()

    def __exit__(self, kind: object, error: Optional[BaseException], frames: object) -> None:
        used = django_transactions.list_used_connections()
        is_open = any(connection.in_atomic_block for connection in used)
        try:
            if is_open:
                django_transactions.end_open_blocks(error)
        finally:
            for connection in django_transactions.list_used_connections() if is_open else used:
                connection.close_if_unusable_or_obsolete()
            self._close_caches(error)

    def _close_connections(self, error: Optional[BaseException]) -> None:
        try:
            django_transactions.end_open_blocks(error)
        finally:
            self._connections.close_all()

    async def __aenter__(self) -> None:
        self._begin()
        self._asgiref = importlib.import_module('asgiref.sync')
        self._thread = await self._asgiref.ThreadSensitiveContext().__aenter__()

    async def __aexit__(self, kind: object, error: Optional[BaseException], frames: object) -> None:
        closed = asyncio.create_task(self._asgiref.sync_to_async(self._close_connections)(error))
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([closed], timeout=QUERY_PATIENCE_S)
        if not closed.done() and kind is asyncio.CancelledError:
            LOG.warning(
                "WORKER-OVERRUN a handler was cancelled, but its call in Django's thread is still "
                'running. The retry and a stop wait for that call: set a statement_timeout'
            )
        while not closed.done():  # a hanging query keeps its handler, so connections cannot pile up
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([closed])
        await self._thread.__aexit__(kind, error, frames)
        self._close_caches(error)  # not in `closed`, because an older asgiref keeps caches by task
        closed.result()


class DjangoRequestOfProgram(DjangoRequest):
    """Coroutines keep the ORM's one thread and its connections, which they share with their
    program. With a thread for each attempt, updates that had taken turns would overlap."""

    _needs_check = False  # an attempt has failed since the last check of those connections

    def _close_broken_connections(self) -> None:
        for connection in django_transactions.list_used_connections():
            is_idle = connection.connection and not connection.in_atomic_block
            if is_idle and not connection.is_usable():
                connection.close()

    async def __aenter__(self) -> None:
        if DjangoRequestOfProgram._needs_check:
            DjangoRequestOfProgram._needs_check = False
            asgiref = importlib.import_module('asgiref.sync')
            await asgiref.sync_to_async(self._close_broken_connections)()
        self._begin()

    async def __aexit__(self, kind: object, error: Optional[BaseException], frames: object) -> None:
        if kind:
            DjangoRequestOfProgram._needs_check = True
        self._close_caches(error)
        if isinstance(error, Exception):  # after a cancellation, the ORM's thread may hang
            asgiref = importlib.import_module('asgiref.sync')
            await asgiref.sync_to_async(django_transactions.end_abandoned_generators)(error)


class FlaskRequest:
    """An application context for one attempt.

    A coroutine gets its own context only if it would otherwise share an inherited `db.session`.
    Another extension's teardown could end a thread-local session that all coroutines use.

    The values in an inherited `g` stay visible. They belong to the program, so no teardown gets
    those values."""

    def __init__(self, app: Any):
        flask = sys.modules['flask']
        is_inherited = flask.has_app_context()
        self._context = app.app_context()
        self._lent: Mapping[str, object] = dict(vars(flask.g)) if is_inherited else {}
        self._is_for_coroutine = is_inherited and hasattr(
            app.extensions.get('sqlalchemy'), 'session'
        )

    def __enter__(self) -> None:
        vars(self._context.g).update(self._lent)
        self._context.__enter__()

    def __exit__(self, *error: object) -> None:
        for name, value in self._lent.items():
            if self._context.g.get(name) is value:
                self._context.g.pop(name, None)
        self._context.__exit__(*error)

    async def __aenter__(self) -> None:
        if self._is_for_coroutine:
            self.__enter__()

    async def __aexit__(self, *error: object) -> None:
        if self._is_for_coroutine:
            self.__exit__(*error)


def _warn_if_sentry_is_silent(sentry: Any) -> None:
    """Only SDK 3 gets the warning, because only that SDK reports no logged error by default."""
    if int(sentry.VERSION.partition('.')[0]) < 3 or not sentry.get_client().dsn:
        return
    integration = sentry.get_client().get_integration('logging')
    if integration is None or getattr(integration, '_event_handler', 'unknown') is None:
        LOG.warning(
            "WORKER-SENTRY-SILENT Sentry's SDK %s will report no failed attempt: pass "
            'integrations=[LoggingIntegration(event_level=logging.ERROR)] to sentry_sdk.init()',
            sentry.VERSION,
        )


def _begin_trace(scope: Any) -> Any:
    """Each attempt gets its own trace, or else all would share one sampling decision."""
    if hasattr(scope, 'set_new_propagation_context'):  # an older SDK 1 has no trace in a scope
        scope.set_new_propagation_context()
    return scope


def _copy_hub(hub: Any) -> Any:
    copy = type(hub)(hub)
    _begin_trace(copy.scope)
    return copy


def _find_sentry_scope() -> Optional[Scope]:
    """Each attempt begins with the tags that the application's start has set."""
    sentry = sys.modules.get('sentry_sdk')
    if not inspect.ismodule(sentry):  # also a test's mock
        return None
    if not hasattr(sentry.scope, 'use_isolation_scope'):  # SDK 1
        hub = sentry.Hub(sentry.Hub.current)
        return lambda event: _copy_hub(hub)
    _warn_if_sentry_is_silent(sentry)
    use, start = sentry.scope.use_isolation_scope, sentry.Scope.get_isolation_scope().fork()
    return lambda event: use(_begin_trace(start.fork()))


def _find_django_scope(module: object) -> Optional[Scope]:
    if not inspect.ismodule(sys.modules.get('django.db')):
        return None
    if not sys.modules['django.conf'].settings.configured:
        return None
    redis_clients = RedisClients(sys.modules['django.conf'].settings)
    request = DjangoRequest if module else DjangoRequestOfProgram
    return lambda event: request(redis_clients)


def _find_flask_scope(module: Any) -> Optional[Scope]:
    flask = sys.modules.get('flask')
    if not inspect.ismodule(flask):
        return None
    app = getattr(module, 'app', None)
    if flask.has_app_context():
        app = flask.current_app._get_current_object()
    if isinstance(app, flask.Flask):
        return lambda event: FlaskRequest(app)
    if not module:
        return None
    LOG.warning(
        'WORKER-NO-FLASK-APP Flask is imported, but module %s has no application, so `def` '
        'handlers get no application context: add `app = create_app()` to that module if they '
        'need one',
        module.__name__,
    )
    return None


def find_scopes(module: object = None) -> dict[str, Scope]:
    """By framework, and with the outermost scope first. `module` is the command's MODULE.
    None: the worker is in a program of its own."""
    scopes = {
        'Sentry': _find_sentry_scope(),
        'Django': _find_django_scope(module),
        'Flask': _find_flask_scope(module),
    }
    return {name: scope for name, scope in scopes.items() if scope}


def _copy_variables(is_kept: Callable[[object, object], bool]) -> contextvars.Context:
    context = contextvars.Context()
    for variable, value in contextvars.copy_context().items():
        if is_kept(variable, value):
            context.run(variable.set, value)
    return context


def context_without_caches() -> contextvars.Context:
    """A copy of the current context, without Django's caches, because each has a socket. A write in
    an empty context shows which variable has the caches."""
    written = contextvars.Context()
    cache = sys.modules.get('django.core.cache')
    if inspect.ismodule(cache) and hasattr(cache.caches, '__setitem__'):  # from Django 3.2 on
        written.run(cache.caches.__setitem__, UNUSED_CACHE, None)
    return _copy_variables(lambda variable, value: variable not in written)


def empty_context() -> contextvars.Context:
    """A context without the start's sessions and sockets. Only the context of decimal is kept."""
    return _copy_variables(lambda variable, value: type(value) is decimal.Context)
