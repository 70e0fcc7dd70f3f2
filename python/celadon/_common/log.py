# SPDX-License-Identifier: Apache-2.0
"""The package's way to the logger `celadon`.

Python's logging catches the errors of a formatter, but not those of a filter, such as for a missing
request id. Such an error would end the thread that receives all messages, or skip the code that
settles an event."""
from __future__ import annotations

import contextlib
import logging
import sys
import traceback
from collections.abc import Callable
from typing import Any

from celadon._common import masking, unprintable  # noqa: F401; they add the logger's filters

_LOGGER = logging.getLogger('celadon')
# A record names the line that has called LOG. A program's own class of loggers may not know this
# option.
_CALLER = {'stacklevel': 2} if type(_LOGGER) is logging.Logger else {}


def _print_error(template: object) -> None:
    """The line's arguments and its exception are left out, because the failing filter may have had
    to mask them."""
    with contextlib.suppress(Exception):  # stderr may be closed
        if logging.raiseExceptions:
            sys.stderr.write(
                f'--- Logging error ---\n{traceback.format_exc(chain=False)}Message: {template!r}\n'
            )


def _guard(method: str) -> Callable[..., None]:
    def log(*arguments: Any, **options: Any) -> None:
        try:
            getattr(_LOGGER, method)(*arguments, **options, **_CALLER)
        except Exception:
            _print_error(arguments[1] if method == 'log' else arguments[0])

    return log


class LOG:
    """The logger's methods, which never raise."""

    debug, info, warning, error, exception, log = map(
        _guard, ('debug', 'info', 'warning', 'error', 'exception', 'log')
    )
