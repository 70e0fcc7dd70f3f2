# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of bench/django_project with a contender's settings."""
from __future__ import annotations

import dataclasses
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from programs import BUILD, ROOT
from comparison import install

PROJECT = ROOT / 'bench/django_project'
PACKAGES = install.FOLDER / 'django'


@dataclasses.dataclass
class Project:
    settings: dict[str, Any]
    worker: str  # the arguments of Python
    build: Path = BUILD
    url: str = ''

    def command(self, *arguments: str) -> list[str]:
        variables = {'PYTHONPATH': f'{PROJECT}:{PACKAGES}:{self.build.resolve()}/python', 'PYTHONDONTWRITEBYTECODE': '1', 'C_FORCE_ROOT': '1',
                     'DJANGO_SETTINGS_MODULE': 'settings', 'SETTINGS': json.dumps(self.settings), 'CELADON_URL': self.url}
        return ['env', *(f'{name}={value}' for name, value in variables.items()), sys.executable, '-S', *arguments]

    def run(self, *arguments: str) -> str:
        return subprocess.run(self.command(*arguments), stdout=subprocess.PIPE, text=True, check=True).stdout


def make_settings(postgres: Any, *applications: str, **settings: object) -> dict[str, Any]:
    database = {'ENGINE': 'django.db.backends.postgresql', 'NAME': 'postgres', 'USER': 'shop', 'HOST': postgres.options['host'], 'CONN_MAX_AGE': None}
    return {'DATABASES': {'default': database}, 'INSTALLED_APPS': applications, **settings}


def install_libraries() -> dict[str, str]:
    """Returns the versions."""
    return install.install_packages(PACKAGES, PROJECT / 'requirements.txt', 'django', 'celery', 'dramatiq')
