# SPDX-License-Identifier: Apache-2.0
"""The Meson build is hardened by default, and its flags do not clash with other flags."""
import json
import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get('CELADON_BUILD', ROOT / 'build'))
CHECK = ROOT / 'tools/check-hardening'


def test_the_binaries_that_make_installs_are_hardened():
    installed = json.loads((BUILD / 'meson-info/intro-installed.json').read_text())
    binaries = [file for file in map(Path, installed) if file.is_absolute() and file.is_file() and file.read_bytes().startswith(b'\x7fELF')]
    assert {'celadon', 'libceladon.so.1'} <= {file.name for file in binaries}
    subprocess.run([CHECK, *binaries], check=True)


def test_the_check_names_each_missing_protection(tmp_path):
    subprocess.run(['gcc', '-xc', '-', '-fno-stack-protector', '-no-pie', '-Wl,-z,norelro,-z,lazy,-z,execstack', '-o', tmp_path / 'soft'],
                   input='int main(void) { return 0; }', text=True, check=True)
    done = subprocess.run([CHECK, tmp_path / 'soft'], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.count(' lacks ')) == (1, 6)


@pytest.mark.long
@pytest.mark.parametrize('option, expected', [
    ('-Dc_args=-D_FORTIFY_SOURCE=3', {'-D_FORTIFY_SOURCE=3', '-fstack-protector-strong'}),
    ('-Doptimization=0', {'-fstack-protector-strong'}),
    ('-Db_sanitize=address', set()),
    ('-Dhardening=false', set())])
def test_the_hardening_flags_yield_to_other_choices(tmp_path, option, expected):
    subprocess.run(['meson', 'setup', tmp_path, ROOT, '-Dtests=false', '-Dexamples=false', '-Dpython=disabled', option], check=True)
    words = json.loads((tmp_path / 'compile_commands.json').read_text())[0]['command'].split()
    assert {word for word in words if 'FORTIFY' in word or 'stack-protector' in word} == expected
