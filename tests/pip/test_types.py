# SPDX-License-Identifier: Apache-2.0
"""The code that uses Django passes PyPI's mypy with django-stubs. To `make check`, which lacks the stubs, each type of Django is Any."""
import pytest

from installing import ROOT, Shell

USES_DJANGO = 'python/celadon/django.py python/celadon/_django python/celadon/_frameworks python/celadon/_command/django_setup.py'
MISTAKES = '''
from celadon._django.interface import Task
from celadon._frameworks.django_transactions import list_used_connections


def misspell(task: Task) -> None:
    print(task.queue_nme, list_used_connections()[0].in_atomic_blok)
'''


@pytest.fixture(scope='module')
def mypy(installers, newest_python, tmp_path_factory):
    """A function that checks files, and returns mypy's report. A type from a missing package is an error."""
    folder = tmp_path_factory.mktemp('mypy')
    Shell(folder, **installers).run(f'uv venv --python {newest_python} && uv pip install mypy django-stubs')
    flags = f'--cache-dir={folder}/cache --ignore-missing-imports --follow-imports=silent --disallow-untyped-defs --disallow-any-unimported'
    return lambda files, status: Shell(ROOT, MYPYPATH=ROOT / 'python').run(f'{folder}/.venv/bin/mypy {flags} {files}', status)


def test_the_code_agrees_with_the_types_of_django(mypy):
    assert 'no issues' in mypy(USES_DJANGO, status=0)


def test_a_misspelled_member_of_a_task_or_a_connection_is_found(mypy, tmp_path):
    (tmp_path / 'mistakes.py').write_text(MISTAKES)
    report = mypy(tmp_path / 'mistakes.py', status=1)
    assert 'no attribute "queue_nme"' in report and 'no attribute "in_atomic_blok"' in report
