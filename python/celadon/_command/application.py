# SPDX-License-Identifier: Apache-2.0
"""Imports the application of `celadon worker`, and makes its workers."""
from __future__ import annotations

import contextlib
import functools
import importlib
import inspect
import os
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from celadon._command import django_setup
from celadon._command.command_line import (
    FAILED,
    USAGE,
    CommandLine,
    check_worker_flags,
    fail,
    suggest,
)
from celadon._common import checks
from celadon._worker import attempts, scopes
from celadon._worker.worker import Worker

# Takes the bus. The context manager's value is the list of workers.
OpenWorkers = Callable[[Any], contextlib.AbstractAsyncContextManager[Any]]
EXPECTED_HANDLER = (
    'expected a function such as handle(event) or handle(event, bus), without `yield`'
)


class Stopped(SystemExit):
    """A signal has ended the start."""


def _import_object(path: str) -> Any:
    """An error of the module's own code keeps its traceback."""
    module_name, name = path.split(':')
    try:
        module = importlib.import_module(module_name)
    except SystemExit as error:
        if isinstance(error, Stopped) or isinstance(error.code, str):  # a text has status 1
            raise
        # Another status could pass for a success, or for a wrong flag.
        raise RuntimeError(f'the import of {module_name} has called sys.exit()') from error
    except ModuleNotFoundError as error:
        if not f'{module_name}.'.startswith(f'{error.name}.'):
            raise
        fail(
            USAGE,
            f'{sys.executable} finds no module "{error.name}", also not in {os.getcwd()}; '
            "run the command in the application's directory, or set PYTHONPATH",
        )
    try:
        return functools.reduce(getattr, name.split('.'), module)
    except AttributeError:
        fail(USAGE, f'{module!r} has no "{name}"{suggest(name, dir(module))}')


def _takes_bus(handler: Any) -> bool:
    """A parameter `bus` gets the bus unless its default is a value, as after partial()."""
    try:
        parameter = inspect.signature(handler).parameters.get('bus')
    except (TypeError, ValueError):
        return False
    return parameter is not None and (
        parameter.default is parameter.empty or parameter.default is None
    )


def _find_keywords(handler: Any, bus: object, name: str) -> dict[str, Any]:
    """The handler's arguments besides the event. Exits if every call would fail."""
    keywords = {'bus': bus} if _takes_bus(handler) else {}
    if not scopes.accepts(handler, 'event', **keywords):
        fail(USAGE, f'{name} cannot be called with an event; {EXPECTED_HANDLER}')
    return keywords


def _load_options(line: CommandLine, handler: Any) -> dict[str, Any]:
    try:
        is_in_thread = not attempts.is_coroutine_handler(handler)
    except TypeError:
        fail(USAGE, f'{line.target} is not a handler; {EXPECTED_HANDLER}')
    options = line.make_options()
    options['around'] = []
    for path in line.flags.get('--around', ()):
        options['around'].append(scope := _import_object(path))
        if mistake := scopes.find_mistake(scope, is_in_thread):
            fail(USAGE, f'--around {path} {mistake}')
    if path := line.flags.get('--serializer'):
        options['serializer'] = _import_object(path)
        try:
            checks.serializer(options['serializer'])
        except TypeError:
            fail(USAGE, f'--serializer {path} must be an instance of oslo_messaging.Serializer')
    return options


def _load_handler(line: CommandLine, handler: Any) -> OpenWorkers:
    check_worker_flags(line)
    options = _load_options(line, handler)

    @contextlib.asynccontextmanager
    async def open_worker(bus: Any) -> AsyncIterator[list[Worker]]:
        yield [bus.worker(handler, **options)]

    return open_worker


def _load_generator(line: CommandLine, function: Any) -> OpenWorkers:
    if line.worker_flags:
        fail(
            USAGE,
            f'{line.target} has `yield`, so remove {", ".join(line.worker_flags)}, and pass the '
            'options to bus.worker(); a handler must not have `yield`',
        )
    if not scopes.accepts(inspect.unwrap(function), 'bus'):
        fail(USAGE, f'{line.target} has `yield`, and must take the bus: `async def workers(bus)`')
    if inspect.isasyncgenfunction(function):
        return contextlib.asynccontextmanager(function)
    return function  # type: ignore[no-any-return]


def load(line: CommandLine) -> OpenWorkers:
    if settings := os.environ.get('DJANGO_SETTINGS_MODULE'):
        django_setup.set_up(settings)
    function = _import_object(line.target)
    if inspect.isasyncgenfunction(inspect.unwrap(function)):
        return _load_generator(line, function)
    return _load_handler(line, function)


def preload(line: CommandLine) -> bool:
    """Finish the imports of a target that has `celadon_preload`. Does it want child processes?"""
    function = _import_object(line.target)
    while isinstance(function, functools.partial):
        function = function.func
    hook = inspect.getattr_static(function, 'celadon_preload', None)
    return bool(hook and hook()) or '--processes' in line.flags


def find_known(line: CommandLine, bus: object) -> dict[str, Any]:
    """The objects that the import has made, by name. A child process uses its own copies."""
    module = line.target.partition(':')[0]
    paths = [line.target, *line.flags.get('--around', ()), line.flags.get('--serializer')]
    return {
        **{f'{module}:{name}': value for name, value in vars(sys.modules[module]).items()},
        **{path: _import_object(path) for path in paths if path},
        'bus': bus,
    }


def prepare_workers(line: CommandLine, workers: Any, bus: object) -> Sequence[Worker]:
    """Check the value of OpenWorkers, and pass the bus to the handlers that take the bus."""
    is_list = isinstance(workers, (list, tuple)) and workers
    if not is_list or not all(isinstance(worker, Worker) for worker in workers):
        fail(FAILED, f'{line.target} must yield one list of all its workers: [bus.worker(...)]')
    for worker in workers:
        name = line.target if line.worker_flags else f'the handler of the {worker.name}'
        worker.job.keywords = _find_keywords(worker.job.handler, bus, name)
    return tuple(workers)
