# SPDX-License-Identifier: Apache-2.0
"""debian/ says what the rest of the tree does, and the packages work in a Debian of their own."""
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from parts.python_package import list_built_files, list_files

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get('CELADON_BUILD', ROOT / 'build'))
MADE = 1_000_000_000
IMPLIED = {'gcc', 'libc6-dev', 'dpkg-dev', 'ninja-build'}  # by build-essential and meson


def packages(field):
    """What debian/control lists in each field of that name."""
    text = (ROOT / 'debian/control').read_text()
    return [set(re.findall(r'(?:^ | \| )([a-z][\w.+-]*)', block, re.MULTILINE)) for block in re.findall(rf'^{field}:\n((?: .*\n)+)', text, re.MULTILINE)]


def test_the_packages_are_built_with_what_the_program_is():
    needed = set(re.findall(r'^(?:\w+,)*build(?:,\w+)* +(\S+)', (ROOT / 'tools/setup').read_text(), re.MULTILINE)) - IMPLIED
    listed, = packages('Build-Depends')
    assert needed == {name for name in listed if not name.startswith(('debhelper', 'dh-'))}


def test_the_developers_package_brings_what_pkg_config_asks_for():
    names = ' '.join(re.findall(r'^Requires.*?: (.*)', (BUILD / 'meson-private/celadon.pc').read_text(), re.MULTILINE))
    folders = [(name, subprocess.run(['pkg-config', '--variable=pcfiledir', name], capture_output=True, text=True, check=True).stdout.strip())
               for name in re.findall(r'[a-z][\w.-]+', names)]
    owners = subprocess.run(['dpkg', '-S', *(f'{folder}/{name}.pc' for name, folder in folders)], capture_output=True, text=True, check=True).stdout
    brought, = packages('Depends')
    assert set(re.findall(r'^([\w.+-]+)', owners, re.MULTILINE)) <= brought


def test_the_version_stands_in_one_place():
    """In numbers, in include/celadon/version.h. tools/version reads it there, and all others ask that."""
    version = subprocess.run([ROOT / 'tools/version'], capture_output=True, text=True, check=True).stdout.strip()
    names = subprocess.run(['git', 'grep', '-IiE', rf'(version|celadon|tag).*[^0-9.]{re.escape(version)}\b', '--', ':!debian/*.symbols'], cwd=ROOT, capture_output=True, text=True, check=False)
    assert re.fullmatch(r'\d+\.\d+\.\d+', version) and not names.stdout


@pytest.mark.skipif(os.geteuid() != 0, reason='only root can have another /etc/os-release')
@pytest.mark.parametrize('told, version', [('VERSION_ID="13"\nVERSION_CODENAME=trixie', '+deb13'), ('VERSION_CODENAME=forky', '+deb14~forky')])
def test_an_upgrade_of_debian_brings_newer_packages(tmp_path, told, version):
    """Before its release, Debian's next one says no number in /etc/os-release."""
    for name in 'tools', 'debian', 'include/celadon':
        shutil.copytree(ROOT / name, tmp_path / 'tree' / name)
    shutil.copy(ROOT / 'CHANGELOG.md', tmp_path / 'tree')
    (tmp_path / 'os-release').write_text(told)
    for name, script in {'dpkg-query': 'echo 14.2', 'dpkg-buildpackage': 'head -n 1 debian/changelog; exit 1'}.items():
        (tmp_path / name).write_text(f'#!/bin/sh\n{script}\n')
        (tmp_path / name).chmod(0o755)
    script = 'mount --bind "$0/os-release" "$(readlink -f /etc/os-release)" && PATH=$0:$PATH exec "$0/tree/tools/deb"'
    done = subprocess.run(['unshare', '--mount', 'sh', '-c', script, tmp_path], stderr=subprocess.PIPE, text=True, check=False)
    assert f'{version}) unstable' in done.stderr


def run(tool, **environment):
    done = subprocess.run([ROOT / 'tools/fresh', 'build,deb', ROOT / 'tools' / tool], env=os.environ | environment,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, done.stdout


@pytest.fixture(scope='module')
def debs():
    """What lintian has nothing against. Only the optimisation is another one than in `make deb`, which saves time."""
    run('deb', DEB_CFLAGS_APPEND='-O1', SOURCE_DATE_EPOCH=str(MADE))
    return [*ROOT.glob('build/deb/*.deb')]


def test_the_packages_have_the_time_of_the_version_and_no_trace_of_the_folder_they_were_built_in(debs, tmp_path):
    for package in debs:
        subprocess.run(['dpkg-deb', '--raw-extract', package, tmp_path / package.name], check=True)
    files = [file for file in tmp_path.glob('*/**/*') if file.is_file() and not file.is_symlink()]
    assert {int(file.stat().st_mtime) for file in files} == {MADE}
    debug = [file for file in files if file.suffix == '.debug']
    for file in debug:
        subprocess.run(['objcopy', '--decompress-debug-sections', file], check=True)
    assert debug and not [file for file in files if str(ROOT).encode() in file.read_bytes()]


def test_the_packages_have_each_file_of_the_python_package(debs, tmp_path):
    package, = [deb for deb in debs if deb.name.startswith('python3-celadon_')]
    subprocess.run(['dpkg-deb', '--extract', package, tmp_path], check=True)
    assert list_files(tmp_path / 'usr/lib/python3/dist-packages/celadon') == list_built_files()


def test_the_binaries_of_the_packages_are_hardened(debs, tmp_path):
    """The container image of `make image` has the same binaries."""
    for package in debs:
        subprocess.run(['dpkg-deb', '--extract', package, tmp_path], check=True)
    binaries = [next(tmp_path.rglob(name)) for name in ('bin/celadon', 'celadon-jq', 'libceladon.so.1', '_core*.so')]
    subprocess.run([ROOT / 'tools/check-hardening', *binaries], check=True)


@pytest.mark.skipif(os.geteuid() != 0, reason='only root can make a root file system everywhere')
def test_the_packages_can_be_installed_used_and_removed(debs):
    run('check-deb')


def test_the_python_package_needs_the_library_of_its_version():
    """An older library can have all functions, but not know the options in a struct's reserved space."""
    stanza = (ROOT / 'debian/control').read_text().partition('Package: python3-celadon\n')[2].partition('\n\n')[0]
    assert re.search(r'libceladon\d+ \(>= \$\{binary:Version}\)', stanza)
