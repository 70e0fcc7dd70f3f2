# SPDX-License-Identifier: Apache-2.0
"""Flask-SQLAlchemy has one session for each application context, and all handlers of a worker
inherit the context of its start."""
from __future__ import annotations

import contextlib
import sys
from collections.abc import Container

from celadon._common.log import LOG


class SessionCheck:
    """Watches the application context of its creator. A handler that opens its own context leaves
    no session in that one."""

    def __init__(self, worker: str):
        self._worker = worker
        self._scope: object = None
        self._used_scopes: Container[object] = ()
        # no Flask, no application context, or no such extension
        with contextlib.suppress(Exception):
            sessions = sys.modules['flask'].current_app.extensions['sqlalchemy'].session.registry
            self._scope, self._used_scopes = sessions.scopefunc(), dict.keys(sessions.registry)

    def warn_if_shared(self) -> None:
        if self._scope in self._used_scopes:
            self._used_scopes = ()
            LOG.warning(
                "WORKER-CONTEXT-SHARED the handlers of the %s inherit one db.session with Flask's "
                "application context. If they use that session, they lose each other's writes: put "
                '`with app.app_context():` into the handler, and start the worker outside that '
                'context, as in "Flask" of docs/python/frameworks.md',
                self._worker,
            )
