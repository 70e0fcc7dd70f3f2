# SPDX-License-Identifier: Apache-2.0
"""Lets a worker's attempts reuse the connections of Django's RedisCache.

Design notes. Each attempt gets new cache objects, and Django leaves the sockets of a RedisCache to
the garbage collector. One shared cache could exceed the `max_connections` of its pool. So an
attempt borrows an idle client, which is the part of a cache that has the pools.

A client is reused only for some seconds, and not after a failure. Its connection may lead to a
server that a failover has made read-only, or through a firewall that has forgotten it.

A thread or a task can outlast its attempt, and still has that attempt's cache. That cache creates
a new client at its next call."""
from __future__ import annotations

import contextlib
import importlib
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from django.conf import LazySettings
    from django.core.cache import BaseCache, CacheHandler

CLIENT = '_cache'  # a cached property of RedisCache
REUSE_S = 3


def _is_redis(options: Any) -> bool:
    """False for an invalid backend, so that only the handlers that use that cache fail."""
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


def _is_expired(client: object) -> bool:
    """The age counts from the end of the client's first attempt."""
    now = time.monotonic()
    return bool(now >= vars(client).setdefault('_celadon_expiry', now + REUSE_S))


def _disconnect(client: object) -> None:
    for pool in getattr(client, '_pools', {}).values():
        with contextlib.suppress(Exception):
            pool.disconnect()


class RedisClients:
    """Each method works on the caches of the calling attempt."""

    def __init__(self, settings: LazySettings):
        self._idle: dict[str, list[object]] = {
            alias: [] for alias, options in settings.CACHES.items() if _is_redis(options)
        }
        if self._idle:
            self._caches: CacheHandler = importlib.import_module('django.core.cache').caches

    def _list_caches(self) -> Iterator[tuple[BaseCache, list[object]]]:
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
                while _is_expired(client := idle.pop()):
                    _disconnect(client)
                vars(cache)[CLIENT] = client

    def release(self, has_failed: bool) -> None:
        """A client with a running call is not reused, because that call may never end."""
        for cache, idle in self._list_caches():
            client = vars(cache).pop(CLIENT, None)
            if client is None or _has_running_call(client):
                continue
            if has_failed or _is_expired(client):
                _disconnect(client)
            else:
                idle.append(client)
