# SPDX-License-Identifier: Apache-2.0
"""CHANGELOG.md names the right commits, and becomes the Debian changelog."""
import re
import subprocess
from pathlib import Path

import pytest

from parts import versions

ROOT = Path(__file__).resolve().parents[2]
MAINTAINER = 'Name <name@example.org>'
NEXT = '# Changelog\n\n## 1.1.0\n\n- A [new\n  key](docs/keys.md).\n\n'
RELEASED = '## 1.0.0\n\nCommit `0123abcd`, 2001-01-02.\n\n- A fix.\n\n### Upgrade from 0.9\n\n- A step.\n'


def convert(text, version, seconds=1_000_000_000):
    return subprocess.run([ROOT / 'tools/changelog', f'{version}+deb12', MAINTAINER, str(seconds)], input=text, capture_output=True, text=True, check=False)


def test_the_changelog_has_an_entry_for_this_version():
    version = subprocess.check_output([ROOT / 'tools/version'], text=True).strip()
    done = convert((ROOT / 'CHANGELOG.md').read_text(), version)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith(f'celadon ({version}+deb12) ')


def test_each_commit_has_the_version_of_its_entry():
    for version, commit in versions.COMMITS.items():
        header = subprocess.run(['git', 'show', f'{commit}:include/celadon/version.h'], cwd=ROOT, capture_output=True, text=True, check=False)
        if header.returncode:
            pytest.skip(f'this checkout does not have the commit {commit}')
        assert '.'.join(re.findall(r'^#define CEL_VERSION_[A-Z]+ (\d+)$', header.stdout, re.MULTILINE)).removesuffix('.0') == version


def test_the_first_entry_needs_no_commit():
    assert convert(NEXT + RELEASED, '1.1.0').stdout == (
        f'celadon (1.1.0+deb12) unstable; urgency=medium\n\n  * A new key.\n\n -- {MAINTAINER}  Sun, 09 Sep 2001 01:46:40 +0000\n\n'
        f'celadon (1.0.0) unstable; urgency=medium\n\n  * A fix.\n\n -- {MAINTAINER}  Tue, 02 Jan 2001 00:00:00 +0000\n')


def test_a_change_begins_with_the_label_of_its_group():
    text = '## 1.1.0\n\nA summary.\n\n**Added**\n\n- A key.\n\n**Fixed**\n\n- A crash.\n- A leak.\n'
    assert re.findall(r'  \* (.*)', convert(text, '1.1.0').stdout) == ['Added: A key.', 'Fixed: A crash.', 'Fixed: A leak.']


def test_an_entry_of_a_later_version_is_left_out():
    assert re.findall(r'^celadon \((.*)\)', convert(NEXT + RELEASED, '1.0.0').stdout, re.MULTILINE) == ['1.0.0+deb12']


def test_an_older_entry_has_an_older_time():
    assert re.findall(r'1970 (\S+)', convert(NEXT + RELEASED, '1.1.0', seconds=10).stdout) == ['00:00:10', '00:00:09']


def test_a_mistake_is_named():
    for text, words in [(RELEASED, 'no entry for this version'), (NEXT + '## 1.0.0\n\n- A fix.\n', 'must begin with a line'),
                        ('## 1.1.0\n\nText.\n', 'no list of changes'), ('## Next\n\n- A fix.\n', 'is not a version')]:
        done = convert(text, '1.1.0')
        assert done.returncode == 1 and words in done.stderr
