# SPDX-License-Identifier: Apache-2.0
"""The files of the Python package, which also has the templates and the styles of Django's admin."""

from pathlib import Path

SOURCES = Path(__file__).parents[3] / 'python/celadon'


def list_files(package):
    return {path.relative_to(package) for path in package.rglob('*.*') if path.suffix != '.pyc' and path.name != 'meson.build'}


def list_built_files():
    """What each kind of installation must contain."""
    return list_files(SOURCES) | {Path('_core.abi3.so')}
