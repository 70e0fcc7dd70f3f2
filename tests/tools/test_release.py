# SPDX-License-Identifier: Apache-2.0
"""`make release`, with small scripts in the place of the tools that build."""
import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
GIT = 'git', '-c', 'user.name=test', '-c', 'user.email=test@celadon.example'
DEB = """mkdir -p build/deb
echo $SOURCE_DATE_EPOCH >build/deb/celadon_{0}.deb
printf 'Installed-Build-Depends:\\n gcc (= 4:{0})\\n' >build/deb/celadon.buildinfo
"""
PORTABLE = 'mkdir -p build/portable; printf "libssl-dev\\t3.0+x\\tApache-2.0\\n" >build/portable/parts; echo {0} >build/{0}; echo build/{0}\n'
TOOLS = {'deb': DEB.format(12), 'test-debian': DEB.format(13).replace('build/deb', 'other/celadon-checkout/build/deb'),
         'debian-root': 'echo "$PWD/other"\n',
         'archive': PORTABLE.format('celadon.tar.gz'), 'wheel': PORTABLE.format('celadon.whl'), 'image': 'cp image.tar build/celadon-image.tar\n'}

pytestmark = pytest.mark.skipif(platform.freedesktop_os_release().get('VERSION_CODENAME') != 'bookworm', reason='releases are made on Debian 12')


def pack(path, **files):
    with tarfile.open(path, 'w') as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return path.read_bytes()


@pytest.fixture
def tree(tmp_path):
    root = tmp_path / 'tree'
    for name in 'tools/release', 'tools/sources.py', 'tools/version', 'include/celadon/version.h', 'docs/operations/upgrading.md':
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name)
    for name, script in TOOLS.items():
        (root / 'tools' / name).write_text(f'#!/bin/sh\nset -eu\n{script}')
        (root / 'tools' / name).chmod(0o755)
    layer = pack(tmp_path / 'layer', **{'var/lib/dpkg/status': b'Package: libc6\nSource: glibc\nVersion: 2.36-9\n\nPackage: libuv1\nVersion: 1.44\n'})
    told = {'blobs/a/layer': layer, 'blobs/a/manifest': json.dumps({'layers': [{'digest': 'a:layer'}]}).encode(),
            'index.json': json.dumps({'manifests': [{'digest': 'a:manifest'}]}).encode()}
    pack(root / 'image.tar', **told)
    (root / '.gitignore').write_text('build\nother\n__pycache__\n')
    subprocess.run([*GIT, 'init', '--quiet', root], check=True)
    subprocess.run([*GIT, 'add', '.'], cwd=root, check=True)
    subprocess.run([*GIT, 'commit', '--quiet', '--message=all'], cwd=root, check=True)
    return root


def release(tree, **environment):
    done = subprocess.run([tree / 'tools/release'], env={'PATH': os.environ['PATH'], **environment}, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr, {file.name: file.read_bytes() for file in (tree / 'build/release').glob('*')}


def test_a_release_lists_what_is_in_it_and_is_the_same_each_time(tree):
    status, said, files = release(tree)
    assert status == 0 and 'MAINTAINER=' in said
    assert release(tree, MAINTAINER='Jane <jane@example.org>')[2] == files
    sums = dict(reversed(line.split()) for line in files.pop('SHA256SUMS').decode().splitlines())
    assert sums == {name: hashlib.sha256(content).hexdigest() for name, content in files.items()}

    listed, = (json.loads(content) for name, content in files.items() if name.endswith('.cdx.json'))
    inside = {file['name'].split('.')[-1]: [f'{part["name"]} {part["version"]}' for part in file['components']] for file in listed['components']}
    assert inside == {'gz': ['libssl-dev 3.0+x'], 'whl': ['libssl-dev 3.0+x'], 'deb': [], 'tar': ['libc6 2.36-9', 'libuv1 1.44']}
    assert [build['components'][0]['purl'] for build in listed['formulation']] == ['pkg:deb/debian/gcc@4%3A12', 'pkg:deb/debian/gcc@4%3A13']
    assert files['UPGRADE.md'].startswith(b'# Upgrade to Celadon ') and b'\n1. ' in files['UPGRADE.md']


def test_the_upgrade_steps_include_the_downgrade_and_keep_each_link(tree):
    steps = release(tree)[2]['UPGRADE.md'].decode()
    pages = re.findall(r'\]\(celadon-[\d.]+/([^)#]+)', steps)
    assert '\n## Downgrades\n' in steps
    anchors = re.compile(r'\]\([^)#]*([^)]*)\)').findall
    assert anchors(steps) == anchors((ROOT / 'docs/operations/upgrading.md').read_text())
    assert {'docs/reference/compatibility.md', 'CHANGELOG.md'} <= set(pages)
    assert [page for page in pages if not (ROOT / page).exists()] == []


def test_what_is_not_committed_is_not_released(tree):
    (tree / 'tools/version').write_text('#!/bin/sh\necho 7\n')
    status, said, files = release(tree)
    assert status == 1 and ' M tools/version\n' in said and not files
