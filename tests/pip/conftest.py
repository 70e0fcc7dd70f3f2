# SPDX-License-Identifier: Apache-2.0
"""The broker, the installers the newest Python, and a Django project."""
import os
import shutil
from pathlib import Path

import pytest

from admin_project import admin  # noqa: F401, a fixture
from django_project import make_environment, postgres, setup, site  # noqa: F401, fixtures
from installing import Shell
from parts import RabbitMQ, process
from recorded_site import shop, variant  # noqa: F401, fixtures

NEWEST_PYTHON = '3.15'


@pytest.fixture(scope='session')
def broker():
    with RabbitMQ(frugal=True) as broker:
        yield broker


@pytest.fixture(scope='session')
def installers():
    """The environment variables that provide PyPI's current pip, uv and Poetry, with empty caches."""
    folder = Path(process.make_folder())
    Shell(folder).run('/usr/bin/python3 -m venv --without-pip . && /usr/bin/python3 -m pip --python bin/python install uv && '
                      'bin/uv pip install --no-cache --python bin/python pip poetry')
    caches = {f'{name}_CACHE_DIR': folder / 'caches' / name for name in ('PIP', 'UV', 'POETRY')}
    return {'PATH': f'{folder}/bin:{os.environ["PATH"]}', 'UV_PYTHON_DOWNLOADS': 'never', 'POETRY_KEYRING_ENABLED': 'false', **caches}


@pytest.fixture(scope='session')
def newest_python():
    """The path of a Python that Debian does not have yet."""
    if found := shutil.which(f'python{NEWEST_PYTHON}'):
        return found
    assert shutil.which('micromamba'), f'python{NEWEST_PYTHON} is not on the PATH; install that Python, or micromamba'
    folder = Path(process.make_folder())
    Shell(folder).run(f'micromamba create --yes --prefix {folder}/python --channel conda-forge python={NEWEST_PYTHON}')
    return folder / 'python/bin/python'
