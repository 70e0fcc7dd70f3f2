# SPDX-License-Identifier: Apache-2.0
"""One `pip install` on a Debian that has only Python, git and curl, and that cannot see the checkout.

pip isolates its builds as usual, but gets setuptools from Debian's wheels instead of an index."""
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from parts import RabbitMQ, documented_config, poll, process, releases
from parts.example import Example

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / 'README.md').read_text()
PIP_INSTALL = 'pip install --no-cache-dir --no-index --find-links /usr/share/python-wheels'
if 'CFLAGS' in os.environ:  # -O0 shortens the builds
    PIP_INSTALL = f'CFLAGS={shlex.quote(os.environ["CFLAGS"])} {PIP_INSTALL}'
GIT_URL = 'git+file:///srv/celadon'
SDIST = '/srv/celadon-*.tar.gz'


class Debian:
    """A disposable chroot with a git repository and an sdist of the working tree. The chroot shares this machine's network."""

    def __init__(self):
        packages = 'python3-venv,python3-pip,python3-wheel-whl,git,curl'
        bare = subprocess.check_output([ROOT / 'tools/debian-root', f'{releases.HERE}-pip', releases.HERE, '2000', packages], text=True).strip()
        self.root = Path(process.make_folder(), 'debian')
        self.home = self.root / 'root'
        subprocess.run(['cp', '--archive', bare, self.root], check=True)
        shutil.copytree(ROOT, self.root / 'srv/celadon', symlinks=True, ignore=shutil.ignore_patterns('.git', 'build', 'build-*', 'node_modules'))
        self.run('cd /srv/celadon && git init && git add . && git -c user.name=test -c user.email=test@celadon.example commit --message=sources')
        self.run('cd /srv/celadon && python3 setup.py sdist --dist-dir=/srv')

    def command(self, line):
        enter = 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec chroot "$0" "$@"'
        return ['unshare', '--mount', 'sh', '-c', enter, self.root,
                'env', '-i', '--chdir=/root', 'HOME=/root', 'LANG=C.UTF-8', 'PATH=/usr/local/bin:/usr/sbin:/usr/bin', 'sh', '-c', line]

    def run(self, line, status=0):
        done = subprocess.run(self.command(line), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == status, done.stdout
        return done.stdout


@pytest.fixture(scope='module')
def debian():
    """The Debian after a first attempt of pip, and after the line that this attempt has printed."""
    debian = Debian()
    packages = debian.run('dpkg-query --show')
    refusal = debian.run(f'python3 -m venv first && . first/bin/activate && {PIP_INSTALL} {GIT_URL}', status=1)
    assert debian.run('dpkg-query --show') == packages
    line, = re.findall(r'^.*apt-get .*', refusal, re.MULTILINE)
    debian.run(line)
    return debian


@pytest.fixture(scope='module')
def broker():
    with RabbitMQ() as broker:
        yield broker


def run_readme_example(debian, activate, transport, script):
    """Start the README's bridge and `script`, send the README's order, and wait for the line that the README shows."""
    console = re.search(rf'^\$ python3 {script} &\n(?:.* &\n)?\$ (curl .*)\n.*\n(.*)', README, re.MULTILINE)
    curl, printed = console.groups()
    source = re.findall(r'^```python\n(.*?)^```$', README[:console.start()], re.MULTILINE | re.DOTALL)[-1]
    api_port = process.free_port()
    config = documented_config('README.md', transport, f'http://127.0.0.1:{api_port}')
    if 'bus.worker' in source:
        config = re.sub(r'.*name: shop.*\n', '', config)
    (debian.home / 'bridge.yaml').write_text(config)
    (debian.home / script).write_text(re.sub(r"rabbit://[^']+", transport, source.replace('8080', str(api_port))))
    with Example(*debian.command(f'{activate} && exec celadon bridge bridge.yaml')):
        poll(lambda: subprocess.call(debian.command(f'{activate} && celadon top --ready bridge.yaml')) == 0, 'a ready bridge')
        with Example(*debian.command(f'{activate} && exec python3 -u {script} >&2')) as consumer:
            debian.run(re.sub(r'127\.0\.0\.1:\d+', re.search(r'http: {listen: "(.*?)"}', config)[1], curl))
            consumer.log.first(lambda line: line == printed)


@pytest.mark.parametrize('source', [GIT_URL, SDIST], ids=['git', 'sdist'])
def test_the_quick_start_and_the_worker_of_the_readme_run_after_one_pip_install(debian, broker, source):
    activate = '. venv/bin/activate'
    debian.run(f'python3 -m venv --clear venv && {activate} && {PIP_INSTALL} {source}')
    for script in 'api.py', 'bookings.py':
        for transport in broker.vhost().url(), f'bus:///root/venv/{script}.db':
            run_readme_example(debian, activate, transport, script)


def test_outside_a_virtual_environment_the_programs_of_another_installation_stay(debian):
    programs = [debian.root / 'usr/local/bin' / name for name in ('celadon', 'celadon-jq')]
    for program in programs:
        program.write_text('an older release')
    debian.run(f'{PIP_INSTALL} --break-system-packages {SDIST} && python3 -c "import celadon.aio"')
    debian.run('pip uninstall --yes --break-system-packages celadon')
    assert [program.read_text() for program in programs] == ['an older release'] * 2
