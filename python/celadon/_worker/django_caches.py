# SPDX-License-Identifier: Apache-2.0
"""Lets the attempts of `celadon worker` reuse the connections of Django's RedisCache.

Design notes. Each attempt gets new cache objects, and Django leaves the sockets of a RedisCache to
the garbage collector. One shared cache could exceed the `max_connections` of its pool. So an
attempt borrows an idle client, which is the part of a cache that has the pools.

A thread or a task can outlast its attempt, and still has that attempt's cache. That cache creates
a new client at its next call."""
from __future__ import annotations

import contextlib
import importlib
from collections.abc import Iterator
from typing import Any

CLIENT = '_cache'  # a cached property of RedisCache


def _is_redis(options: Any) -> bool:
    """An invalid backend raises its error in the handlers that use that cache."""
    try:
        backend = importlib.import_module('django.utils.module_loading').import_string(
            options['BACKEND']
        )
        return any(base.__module__ == 'django.core.cache.backends.redis' for base in backend.mro())
    except Exception:
        return False


def _has_running_call(client: object) -> bool:
    for pool in list(getattr(client, '_pools', {}).values()):
        if getattr(pool, '_in_use_connections', None):  # ConnectionPool
            return True
        if hasattr(pool, 'pool') and not pool.pool.full():  # BlockingConnectionPool
            return True
    return False


class RedisClients:
    """Each method works on the caches of the calling attempt."""

    def __init__(self, settings: Any):
        self._idle: dict[str, list[object]] = {
            alias: [] for alias, options in settings.CACHES.items() if _is_redis(options)
        }
        if self._idle:
            self._caches = importlib.import_module('django.core.cache').caches

    def _list_caches(self) -> Iterator[tuple[Any, list[object]]]:
        """Each cache with its idle clients. A constructor's error concerns only the handlers that
        use that cache."""
        for alias, idle in self._idle.items():
            try:
                cache = self._caches[alias]
            except Exception:
                continue
            yield cache, idle

    def borrow(self) -> None:
        """Also creates the caches, because the attempt would not see those of its child tasks."""
        for cache, idle in self._list_caches():
            with contextlib.suppress(IndexError):
                vars(cache)[CLIENT] = idle.pop()

    def release(self) -> None:
        """A client with a running call is not reused, because that call may never end."""
        for cache, idle in self._list_caches():
            client = vars(cache).pop(CLIENT, None)
            if client is not None and not _has_running_call(client):
                idle.append(client)
