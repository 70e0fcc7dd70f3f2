# SPDX-License-Identifier: Apache-2.0
"""One `pip install` on a Debian that has only Python, git and curl, and that cannot see the checkout.

pip isolates its builds as usual, but gets setuptools from Debian's wheels instead of an index."""
import os
import re
import subprocess
from pathlib import Path

import pytest

from installing import ROOT, Shell, make_checkout, run_readme_bridge, run_readme_worker
from parts import process, releases

PIP_INSTALL = 'pip install --no-cache-dir --no-index --find-links /usr/share/python-wheels'
GIT_URL = 'git+file:///srv/celadon'
SDIST = '/srv/celadon-*.tar.gz'


class Debian(Shell):
    """A disposable chroot, which shares this machine's network."""

    def __init__(self):
        packages = 'python3-venv,python3-pip,python3-wheel-whl,git,curl'
        bare = subprocess.check_output([ROOT / 'tools/debian-root', f'{releases.HERE}-pip', releases.HERE, '2000', packages], text=True).strip()
        self.root = Path(process.make_folder(), 'debian')
        subprocess.run(['cp', '--archive', bare, self.root], check=True)
        super().__init__(self.root / 'root', HOME='/root', LANG='C.UTF-8', PATH='/usr/local/bin:/usr/sbin:/usr/bin')

    def command(self, line):
        enter = 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec chroot "$0" "$@"'
        return ['unshare', '--mount', 'sh', '-c', enter, self.root, 'env', '-i', '--chdir=/root', *self.assignments(), 'sh', '-c', line]


@pytest.fixture(scope='module')
def debian():
    """A Debian with the sources, after a first attempt of pip, and after the line that this attempt has printed."""
    debian = Debian()
    make_checkout(debian.root / 'srv/celadon')
    debian.run('cd /srv/celadon && python3 setup.py sdist --dist-dir=/srv')
    packages = debian.run('dpkg-query --show')
    refusal = debian.run(f'python3 -m venv first && . first/bin/activate && {PIP_INSTALL} {GIT_URL}', status=1)
    assert debian.run('dpkg-query --show') == packages
    line, = re.findall(r'^.*apt-get .*', refusal, re.MULTILINE)
    debian.run(f'{line} ccache')
    debian.variables |= {'CC': '/srv/celadon/tests/pip/cached-cc', 'CFLAGS': os.environ.get('CFLAGS', '')}  # -O0 shortens the build
    return debian


def install_in_venv(debian, source):
    debian.run(f'python3 -m venv --clear .venv && . .venv/bin/activate && {PIP_INSTALL} {source}')


@pytest.mark.parametrize('source', [GIT_URL, SDIST], ids=['git', 'sdist'])
def test_the_quick_start_and_the_worker_of_the_readme_run_after_one_pip_install(debian, broker, source):
    install_in_venv(debian, source)
    for run in run_readme_bridge, run_readme_worker:
        for transport in broker.vhost().url(), f'bus:///root/.venv/{run.__name__}.db':
            run(debian, transport)


def test_a_second_stage_needs_only_the_packages_that_the_line_of_the_manual_lists(debian, broker):
    install_in_venv(debian, SDIST)
    line, = re.findall(r'^ldd .*', (ROOT / 'docs/getting-started/installation.md').read_text(), re.MULTILINE)
    packages = ' '.join(debian.run(line).split())
    second = Debian()
    subprocess.run(['cp', '--archive', debian.home / '.venv', second.home], check=True)
    assert 'cannot open shared object file' in second.run('.venv/bin/python -c "import celadon.aio"', status=1)

    print(second.run(f'apt-get update && apt-get install --yes --no-install-recommends {packages}'))
    assert 'not found' not in second.run('ldd .venv/bin/celadon-jq')
    run_readme_worker(second, broker.vhost().url())


def test_outside_a_virtual_environment_the_programs_of_another_installation_stay(debian):
    programs = [debian.root / 'usr/local/bin' / name for name in ('celadon', 'celadon-jq')]
    for program in programs:
        program.write_text('an older release')
    debian.run(f'{PIP_INSTALL} --break-system-packages {SDIST} && python3 -c "import celadon.aio"')
    debian.run('pip uninstall --yes --break-system-packages celadon')
    assert [program.read_text() for program in programs] == ['an older release'] * 2
