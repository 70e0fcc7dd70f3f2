# SPDX-License-Identifier: Apache-2.0
"""The logging configuration of `celadon worker`, which only adds what the application has
omitted."""
from __future__ import annotations

import logging
from typing import Optional

FORMAT = '%(asctime)s %(levelname)s %(message)s'
URL_LOGGERS = 'httpx', 'urllib3'  # their lines of the level info have URLs, which can be secrets


def _is_exporter(handler: logging.Handler) -> bool:
    """Not a handler of the standard library, such as a QueueHandler, and not a subclass of one."""
    return not any(
        base.__module__.partition('.')[0] == 'logging'
        for base in type(handler).mro()
        if base not in logging.Handler.mro()
    )


# A wrapper such as opentelemetry-instrument has added these handlers before the application's
# import. Such a handler may discard each record.
_EXPORTERS = list(filter(_is_exporter, logging.root.handlers))


def _is_destination(handler: logging.Handler) -> bool:
    return not isinstance(handler, logging.NullHandler) and handler not in _EXPORTERS


class _FallbackHandler(logging.StreamHandler):  # type: ignore[type-arg]
    """Prints the records that reach none of the application's handlers.

    This is not a filter, because passwords in tracebacks are not masked for a handler with filters.
    """

    def emit(self, record: logging.LogRecord) -> None:
        logger: Optional[logging.Logger] = logging.getLogger(record.name)
        while logger:
            for handler in logger.handlers:
                if handler is not self and _is_destination(handler):
                    return
            logger = logger.parent
        super().emit(record)


def _keep_urls_out_of_log() -> None:
    for logger in map(logging.getLogger, URL_LOGGERS):
        if logger.level == logging.NOTSET:
            logger.setLevel(logging.WARNING)


def configure(level: Optional[str]) -> None:
    """`level` is that of --log-level. A second call repairs the effects of dictConfig()."""
    root, own = logging.getLogger(), logging.getLogger('celadon')
    if not any(map(_is_destination, root.handlers)):
        handler = _FallbackHandler()
        handler.setFormatter(logging.Formatter(FORMAT))
        root.addHandler(handler)
        # A lower level would also export the lines of all libraries, which can hold tokens.
        is_exported = any(exporter in root.handlers for exporter in _EXPORTERS)
        if root.level == logging.WARNING and not is_exported:  # Python's default
            root.setLevel(logging.INFO)
            if not level:
                _keep_urls_out_of_log()
    own.disabled = False  # dictConfig() and Alembic disable existing loggers
    if level:
        root.setLevel(level)
        own.setLevel(level)
    elif own.level == logging.NOTSET:
        own.setLevel(min(root.level or logging.DEBUG, logging.INFO))
