# SPDX-License-Identifier: Apache-2.0
"""Arguments of celadon.aio: one of a wrong type is named where it is given, before anything is sent."""
from __future__ import annotations

import math
from collections.abc import Collection
from typing import Any

from celadon import _core, _messages

NO_SERIALIZER = _messages.NoSerializer()
SHORT_STRING_BYTES_MAX = 255  # in AMQP


def _wrong(name: str, value: Any, needed: str) -> TypeError:
    return TypeError(f'{name}={value!r}: expected {needed}')


def text(name: str, value: Any) -> None:
    if not isinstance(value, str):
        raise _wrong(name, value, 'a string')


def short_string(name: str, value: Any) -> None:
    text(name, value)
    if '\0' in value or len(value.encode()) > SHORT_STRING_BYTES_MAX:
        raise ValueError(f'{name}={value!r:.200}: must have at most {SHORT_STRING_BYTES_MAX} bytes, and no NUL character')


class _HiddenUrl(str):
    def __repr__(self) -> str:
        return '<transport URL>'


def hide_url(value: Any) -> Any:
    """Error trackers send the repr() of each variable in a traceback, and a URL has a password. So a public function first replaces its argument."""
    return _HiddenUrl(str.__str__(value)) if isinstance(value, str) else value


def url(value: str) -> str:
    """The transport's URL, with the name under which RabbitMQ lists the connections of this process."""
    text('url', value)
    problem = _core.check_url(value)
    if problem:
        raise ValueError(f'URL: {problem}')
    if value.startswith('rabbit:') and 'processname=' not in value:
        return _HiddenUrl(f'{value}{"&" if "?" in value else "?"}processname={_messages.process_name()}')
    return value


def texts(name: str, values: Any) -> None:
    """A single string would be taken for a list of its letters."""
    if isinstance(values, str) or not isinstance(values, Collection) or not all(isinstance(value, str) for value in values):
        raise _wrong(name, values, 'a list of strings')


def serializer(value: Any) -> Any:
    """The serializer to use. None stands for one that changes nothing."""
    if value is None:
        return NO_SERIALIZER
    if isinstance(value, type) or not all(hasattr(value, f'{how}_{what}') for how in ('serialize', 'deserialize') for what in ('entity', 'context')):
        raise _wrong('serializer', value, 'an instance of oslo_messaging.Serializer, or an object with its four methods')
    return value


def seconds(name: str, value: Any) -> None:
    try:
        known = value is None or not math.isnan(value)
    except TypeError:
        known = False
    if not known:
        raise _wrong(name, value, 'a number of seconds or None')


def times(name: str, value: Any) -> None:
    if value is not None and not hasattr(value, '__index__'):
        raise _wrong(name, value, 'an integer or None')
