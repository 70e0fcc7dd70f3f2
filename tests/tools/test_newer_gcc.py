# SPDX-License-Identifier: Apache-2.0
"""The tests compile without a warning under Debian 13's gcc, because `make test` uses -Werror there too.

The compiler runs in a chroot that has only ccache besides, with this machine's headers and the flags of the build."""
import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from parts import program, releases

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(program()).parent
# The cache stays in the chroot. In the depend mode, a miss costs no further run of the preprocessor.
CCACHE = 'CCACHE_DIR=/var/cache/ccache', 'CCACHE_MAXSIZE=100M', 'CCACHE_DEPEND=1', 'CCACHE_NOHASHDIR=1', '/usr/bin/ccache'

pytestmark = [pytest.mark.long, pytest.mark.skipif(os.geteuid() != 0 or releases.HERE != 'bookworm', reason='it needs root on Debian 12')]


@pytest.fixture(scope='module')
def compile_with_newer_gcc(tmp_path_factory):
    root = subprocess.check_output([ROOT / 'tools/debian-root', 'trixie-ccache', 'trixie', '600', 'gcc,ccache'], text=True).strip()
    output = f'/mnt{tmp_path_factory.mktemp("gcc")}/output'

    def run(flags, file):
        """Returns the compiler's complaints. The chroot sees this machine's files under /mnt."""
        arguments = [re.sub('^(-I|-isystem)?/', r'\1/mnt/', word) for word in [*flags, str(file)]]
        done = subprocess.run(['unshare', '--mount', 'sh', '-c', 'mount --rbind / "$0/mnt" && exec chroot "$0" "$@"', root, 'env', f'--chdir=/mnt{BUILD}',
                               *CCACHE, '/usr/bin/gcc', '--sysroot=/mnt', *arguments, '-Werror', '-g0', '-S', '-o', f'{output}.s',
                               '-MD', '-MT', 'output', '-MF', f'{output}.d'], capture_output=True, text=True, check=False)
        return f'{file}: {done.stderr}' if done.returncode else ''

    return run


def test_the_newer_gcc_rejects_code_that_the_older_gcc_accepts(compile_with_newer_gcc, tmp_path):
    (tmp_path / 'new.c').write_text('#include <stdlib.h>\nint *make(size_t n) { return calloc(sizeof(int), n); }\n')
    assert 'calloc-transposed-args' in compile_with_newer_gcc(['-Wextra'], tmp_path / 'new.c')


def test_the_tests_compile_with_the_newer_gcc(compile_with_newer_gcc):
    commands = {entry['file']: shlex.split(entry['command']) for entry in json.loads((BUILD / 'compile_commands.json').read_text())
                if entry['output'].startswith('tests/')}
    assert '../tests/simulator/world.c' in commands
    complaints = ''
    for file, words in commands.items():
        first_flag = next(i for i, word in enumerate(words) if word.startswith('-'))
        complaints += compile_with_newer_gcc(words[first_flag:words.index('-MD')], file)
    assert not complaints, complaints
