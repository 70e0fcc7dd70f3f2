# SPDX-License-Identifier: Apache-2.0
"""The options of the three agents, and their instances: a database with memcached as its cache.
Every method here blocks its thread."""
import sqlite3
import time
from typing import Any, Optional

import pymemcache
from oslo_config import cfg
from oslo_log import log

CONF = cfg.CONF
CONF.register_opts(
    [
        cfg.StrOpt('host', default='compute-1'),
        cfg.StrOpt('database', default='agent.db'),
        cfg.StrOpt('memcached', default='localhost:11211'),
        cfg.IntOpt('audit_s', default=5),
    ]
)
log.register_options(CONF)
LOG = log.getLogger('agent')
PAUSE_S = 2


class Instances:
    def __init__(self) -> None:
        self._database = sqlite3.connect(
            CONF.database, isolation_level=None, check_same_thread=False
        )
        self._database.execute(
            'CREATE TABLE IF NOT EXISTS instances (name TEXT PRIMARY KEY, state TEXT)'
        )
        self._cache = pymemcache.PooledClient(
            CONF.memcached, key_prefix=f'{CONF.host}.'.encode(), no_delay=True
        )

    def _ask_cache(self, command: str, *arguments: str) -> Any:
        try:
            return getattr(self._cache, command)(*arguments)
        except (OSError, pymemcache.MemcacheError):  # an agent can do without it
            return None

    def put(self, name: str, state: str) -> None:
        self._database.execute('REPLACE INTO instances VALUES (?, ?)', (name, state))
        self._ask_cache('delete', name)

    def mark_failed(self, payload: Any) -> bool:
        """Mark the instance that an event names. Returns False, after a pause, if the event must be
        requeued."""
        try:
            self.put(payload['instance'], 'error')
        except (
            KeyError,
            TypeError,
            ValueError,
            OverflowError,
            sqlite3.InterfaceError,
            sqlite3.ProgrammingError,
        ):
            LOG.exception('an event names no instance, and is ignored')
        except sqlite3.Error:
            LOG.exception('the database has failed, and the event will be requeued')
            time.sleep(PAUSE_S)  # because the broker redelivers immediately
            return False
        return True

    def get(self, name: str) -> Optional[str]:
        found = self._ask_cache('get', name)
        if found:
            return found.decode()
        row = self._database.execute(
            'SELECT state FROM instances WHERE name = ?', (name,)
        ).fetchone()
        if row:
            self._ask_cache('set', name, row[0])
        return row and row[0]

    def remove(self, name: str) -> None:
        self._database.execute('DELETE FROM instances WHERE name = ?', (name,))
        self._ask_cache('delete', name)

    def count(self) -> int:
        return self._database.execute('SELECT count(*) FROM instances').fetchone()[0]
