# SPDX-License-Identifier: Apache-2.0
"""Keeps the module names that pickles of released versions contain.

A pickle names a class or function by its `__module__`. Each such name stays importable, and
resolves to today's module on first use. The names also hide the files of an older installation.
"""
import importlib
import importlib.machinery
import os
import sys
import types
from typing import Any

MOVED = {
    'celadon._awaiting': 'celadon._runtime.coroutines',
    'celadon._bus': 'celadon._runtime.transports',
    'celadon._dispatch': 'celadon._common.dispatching',
    'celadon._locks': 'celadon._driver.locks',
    'celadon._messages': 'celadon._common.messages',
    'celadon._publisher': 'celadon._aio.publisher',
    'celadon._queue_worker': 'celadon._worker.worker',
    'celadon._secrets': 'celadon._common.masking',
    'celadon._service': 'celadon._worker.service',
    'celadon._signals': 'celadon._runtime.signals',
}


class _MovedModule(types.ModuleType):
    def __init__(self, name: str):
        super().__init__(name)
        self.__spec__ = importlib.machinery.ModuleSpec(name, None)
        # for inspect.getsource()
        self.__file__ = os.path.join(os.path.dirname(__file__), *MOVED[name].split('.')[1:]) + '.py'

    def __getattr__(self, name: str) -> Any:
        if name.startswith('_'):  # tools ask every module for such names, which must import nothing
            raise AttributeError(name)
        return getattr(importlib.import_module(MOVED[self.__name__]), name)


def register() -> None:
    sys.modules.update((name, _MovedModule(name)) for name in MOVED)
