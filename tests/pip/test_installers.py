# SPDX-License-Identifier: Apache-2.0
"""PyPI's current pip, uv and Poetry install Celadon into a project outside the checkout."""
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from installing import COMMIT, ROOT, Shell, make_checkout, run_readme_worker
from parts import process

VERSION = subprocess.check_output([ROOT / 'tools/version'], text=True).strip()
ADD = {'pip': 'pip --python .venv install', 'uv': 'uv add', 'poetry': 'poetry add'}
PRINT_VERSION = '''python -c "import importlib.metadata as metadata; print(metadata.version('celadon'))"'''


@pytest.fixture
def checkout():
    return make_checkout(Path(process.make_folder(), 'celadon'))


@pytest.fixture
def project(installers, tmp_path):
    """A shell in a new project with an empty virtual environment. An old celadon.pc hides any libceladon of this machine."""
    (tmp_path / 'celadon.pc').write_text('Name: celadon\nDescription:\nVersion: 0.1.0\n')
    (tmp_path / 'pyproject.toml').write_text('[project]\nname = "shop"\nversion = "1"\nrequires-python = ">=3.11"\n')
    shell = Shell(tmp_path, **installers, PKG_CONFIG_PATH=tmp_path, CC=ROOT / 'tests/pip/cached-cc', CFLAGS='-O0')
    shell.run('uv venv --python /usr/bin/python3')
    return shell


def edit(path, pattern, replacement):
    text, count = re.subn(pattern, replacement, path.read_text())
    assert count == 1
    path.write_text(text)


@pytest.mark.parametrize('source', ['path', 'git', 'wheel'])
@pytest.mark.parametrize('installer', ADD)
def test_the_worker_of_the_readme_runs_without_the_checkout(project, checkout, broker, installer, source):
    where = {'path': checkout, 'git': f'"celadon @ git+file://{checkout}"', 'wheel': ROOT / 'build/wheel/*.whl'}[source]
    project.run(f'{ADD[installer]} {where}')
    assert Shell(checkout).run('git status --porcelain') == ''
    shutil.rmtree(checkout)

    assert project.run(f'.venv/bin/{PRINT_VERSION}').strip() == VERSION
    run_readme_worker(project, broker.vhost().url())
    package = project.run(f'.venv/bin/python {ROOT}/tests/support/run_worker.py {project.home}/.venv/bin/celadon').splitlines()[-1]
    assert Path(package).is_relative_to(project.home / '.venv')


def test_poetry_ignores_the_version_of_an_earlier_build(project, checkout):
    described = shutil.copytree(ROOT / 'build/python/celadon.dist-info', checkout / 'build/python/celadon.dist-info')
    edit(described / 'METADATA', r'\nVersion: .*', '\nVersion: 0.1.0')
    project.run(f'poetry add --lock {checkout}')
    assert f'version = "{VERSION}"' in (project.home / 'poetry.lock').read_text()


def test_uv_follows_a_new_commit_and_a_new_version(project, checkout):
    project.variables['PKG_CONFIG_PATH'] = ROOT / 'build/meson-uninstalled'  # another version would defeat ccache, so only the module is built
    project.variables['LD_LIBRARY_PATH'] = ROOT / 'build'
    project.run(f'uv add {checkout}')

    Shell(checkout).run(f'echo "print(17)" >python/celadon/added.py && {COMMIT}')
    assert project.run('uv run --quiet python -m celadon.added') == '17\n'

    edit(checkout / 'include/celadon/version.h', r'(?s)(_MAJOR) \d+(.*_MINOR) \d+(.*_PATCH) \d+', r'\1 0\2 1\3 2')  # an archive has no commit
    assert project.run(f'uv run --quiet {PRINT_VERSION}') == '0.1.2\n'


def test_on_a_mac_uv_locks_and_only_the_build_fails(project, checkout):
    edit(checkout / 'setup.py', r'\n    main\(\)', r'\n    sys.platform = "darwin"\g<0>')
    project.run(f'uv add --no-sync {checkout} && uv lock')
    assert 'name = "celadon"' in (project.home / 'uv.lock').read_text()
    assert 'celadon: only Linux is supported' in project.run('uv sync', status=1)


def test_an_older_python_runs_a_wheel_that_the_newest_python_has_built(project, checkout, broker, newest_python):
    project.run(f'uv venv --python {newest_python} newest && pip --python newest wheel {checkout}')
    project.run(f'{ADD["pip"]} celadon-*-cp310-abi3-*.whl')
    run_readme_worker(project, broker.vhost().url())


def test_pip_still_works_after_an_editable_installation(project, checkout, newest_python):
    project.run(f'uv venv --clear --seed --python {newest_python} && .venv/bin/pip install --editable {checkout}')
    assert project.run('.venv/bin/python -c "import celadon.aio; print(celadon.aio.__file__)"') == f'{checkout}/python/celadon/aio.py\n'
    assert Shell(checkout).run('git status --porcelain') == ''
    assert f'celadon=={VERSION}' in project.run('.venv/bin/pip list --format=freeze').split()
    project.run('.venv/bin/pip install six && .venv/bin/pip uninstall --yes celadon')
