# SPDX-License-Identifier: Apache-2.0
"""Exceptions whose traceback Python cannot print, for example because their __getattr__() raises
KeyError.

Logging such an exception raises another exception, in the code that was about to reply to a request
or to settle an event."""
from __future__ import annotations

import logging
import traceback
from types import TracebackType
from typing import Optional

from celadon._common.masking import describe_error


def exc_info(
    error: BaseException,
) -> tuple[type[BaseException], BaseException, Optional[TracebackType]]:
    """Log with `exc_info=exc_info(error)`. Logging tests the truth value of a bare exception, which
    can be false, or can raise."""
    return type(error), error, error.__traceback__


def is_printable(error: BaseException) -> bool:
    try:
        # Without frames, no source file is read.
        list(traceback.TracebackException(type(error), error, None, limit=0).format())
    except Exception:
        return False
    return True


def _replace_unprintable(record: logging.LogRecord) -> bool:
    """Give the record an exception that has the same frames, and names the original exception."""
    _, error, where = record.exc_info or (None, None, None)
    if error is not None and not is_printable(error):
        stand_in = RuntimeError(f'Python cannot print the exception {describe_error(error)}')
        record.exc_info = RuntimeError, stand_in, where
    return True


# This filter comes first, because the other filters may print the exception.
logging.getLogger('celadon').filters.insert(0, _replace_unprintable)  # type: ignore[arg-type]
