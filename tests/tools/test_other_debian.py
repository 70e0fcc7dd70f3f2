# SPDX-License-Identifier: Apache-2.0
"""tools/debian-root makes a small Debian once, whole or not at all, and says in one line why it cannot. What it calls are small scripts here."""
import os
import signal
import subprocess

import pytest

from parts import PATIENCE_S, process
from parts.releases import OTHER_DEBIAN

MIRROR = 'echo http://mirror.test/debian'
# mmdebstrap is given the folder as its last argument but one.
MAKES = 'shift $(($# - 2)); mkdir "$1"; echo begun >>"$HOME/log"; read -r line <"$HOME/go"; mkdir "$1/usr"; echo done >>"$HOME/log"'


@pytest.fixture
def run(tmp_path):
    """A function that starts the tool, with these scripts for apt-get and mmdebstrap."""
    if os.geteuid() != 0:
        pytest.skip('needs root')
    tmp_path.chmod(0o755)
    os.mkfifo(tmp_path / 'go')
    (tmp_path / 'log').touch()

    def start(*before, mirror=MIRROR, makes=MAKES):
        for name, script in ('apt-get', mirror), ('mmdebstrap', makes):
            (tmp_path / name).write_text(f'#!/bin/sh\n{script}\n')
            (tmp_path / name).chmod(0o755)
        environment = {'PATH': f'{tmp_path}:/usr/sbin:/usr/bin', 'HOME': str(tmp_path)}
        return process.spawn([*before, OTHER_DEBIAN, 'forky'], env=environment, stderr=subprocess.PIPE, text=True)

    def give_up(*_):
        raise TimeoutError('the tool has not come to mmdebstrap')  # whose script opens the other end of `go`

    former = signal.signal(signal.SIGALRM, give_up)
    signal.setitimer(signal.ITIMER_REAL, PATIENCE_S)
    yield start
    signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, former)


def test_a_release_is_made_once_and_whole(run, tmp_path):
    """By two at once, after one that was killed."""
    root = tmp_path / '.cache/celadon/roots/forky'
    killed = run()
    with open(tmp_path / 'go', 'w', encoding='utf-8'):  # opens when mmdebstrap is there, which has begun to write
        process.end(killed)
        assert not root.exists()

    (tmp_path / 'go').unlink()  # the killed script may still have this FIFO open, and would discard the next line
    os.mkfifo(tmp_path / 'go')
    two = [run(), run()]
    (tmp_path / 'go').write_text('\n')
    assert [one.wait() for one in two] == [0, 0]
    assert (tmp_path / 'log').read_text() == 'begun\nbegun\ndone\n'
    assert os.listdir(root) == ['usr']


@pytest.mark.parametrize('why, how', [
    ('that needs root', {'before': process.NOBODY}),
    ('apt knows no mirror', {'mirror': 'exit 0'}),
    ('Could not resolve', {'makes': 'echo "I: first"; echo "E: Could not resolve mirror.test"; echo more; exit 25'}),
])
def test_why_a_release_cannot_be_had_is_one_line(run, why, how):
    tool = run(*how.pop('before', []), **how)
    lines = [line for line in tool.communicate()[1].splitlines() if 'making' not in line]
    assert tool.returncode == 1
    assert len(lines) == 1 and lines[0].startswith('tools/debian-root: forky cannot be had: ') and why in lines[0]
