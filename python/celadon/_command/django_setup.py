# SPDX-License-Identifier: Apache-2.0
"""Sets Django up for `celadon worker`, which does not run manage.py.

Design notes. If only manage.py loads a .env file, the worker would use other settings, such as the
database for development. Two cheap tests come before the comparison, which starts a process."""
from __future__ import annotations

import importlib
import io
import os
import pathlib
import re
import subprocess
import sys

from celadon._command.command_line import FAILED, fail

LOADS_FILE = re.compile(r'''^[^#\n]*(?:dotenv|read_env|\.env['"])''', re.MULTILINE)
FILE_NAME = re.compile(r'''['"]([-\w./]*env[-\w./]*)['"]''')
VARIABLE = re.compile(r'^(?:export +)?(\w+) *=', re.MULTILINE)
SETTING = re.compile(r'^(\w+) = (.*)$', re.MULTILINE)  # in the output of diffsettings
ADDRESS = re.compile(r' at 0x[\da-f]+')
MANAGE_PY_S = 60


def _read(path: pathlib.Path) -> str:
    try:
        return path.read_text(errors='replace') if path.is_file() else ''
    except OSError:
        return ''


def _has_unloaded_file(folder: pathlib.Path) -> bool:
    """Does manage.py load variables that are not set? Like python-dotenv, this searches upward."""
    script = _read(folder / 'manage.py')
    if not LOADS_FILE.search(script):
        return False
    paths = [folder / name for name in FILE_NAME.findall(script)]
    text = '\n'.join(map(_read, paths + [at / '.env' for at in (folder, *folder.parents)]))
    return any(name not in os.environ for name in VARIABLE.findall(text))


def _read_settings(output: str) -> set[tuple[str, ...]]:
    """Omits addresses and the order of words, because both can differ between processes."""
    lines = SETTING.findall(ADDRESS.sub('', output))
    return {(name, *sorted(re.findall(r'\w+', value))) for name, value in lines}


def _find_differences(manage_py: pathlib.Path) -> list[str]:
    """The names of the settings that differ in a management command."""
    try:
        theirs = subprocess.run(
            [sys.executable, manage_py, 'diffsettings'],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors='replace',
            timeout=MANAGE_PY_S,
            check=True,
        ).stdout
    except (OSError, subprocess.SubprocessError):  # so manage.py is not in use here
        return []
    management = importlib.import_module('django.core.management')
    ours = management.call_command('diffsettings', stdout=io.StringIO())
    return sorted({name for name, *_ in _read_settings(ours) ^ _read_settings(theirs)})


def set_up(settings: str) -> None:
    """manage.py is in the current directory, or beside the package of the settings."""
    if importlib.import_module('django.apps').apps.ready:  # by manage.py
        return
    importlib.import_module('django').setup()
    packages = getattr(sys.modules.get(settings.partition('.')[0]), '__path__', ())
    folders = pathlib.Path.cwd(), *(pathlib.Path(package).parent for package in packages)
    folder = next(filter(_has_unloaded_file, folders), None)
    if folder and (names := _find_differences(folder / 'manage.py')):
        fail(
            FAILED,
            f'only {folder / "manage.py"} loads the .env file, so the worker would have other '
            f'values for {", ".join(names)}: load that file in the settings, or run '
            "`manage.py celadon_worker`, which needs 'celadon.django.Outbox' in INSTALLED_APPS",
        )
