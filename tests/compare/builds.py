# SPDX-License-Identifier: Apache-2.0
"""Builds the two sides of a comparison. A commit is built with the options of the working tree's build/, and stays in the cache."""

import fcntl
import hashlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from parts import process, releases

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CACHE = Path(os.environ.get('XDG_CACHE_HOME') or Path.home() / '.cache', 'celadon/compare', releases.HERE or '')
# werror changes no code, but a compiler cache finds unchanged files only with equal flags.
SHARED_OPTIONS = 'optimization', 'debug', 'werror', 'hardening', 'c_args', 'c_link_args', 'b_lto', 'b_ndebug', 'b_sanitize', 'b_lundef'


def run_quietly(*command):
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f'{done.stdout}\n{command[0]} has failed with exit status {done.returncode}')


def find_commit(name):
    """The full hash, or None if this checkout does not have the commit."""
    command = ['git', 'rev-parse', '--verify', '--quiet', f'{name}^{{commit}}']
    return shutil.which('git') and subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip() or None


def introspect(tree, subject):
    return json.loads((tree / f'build/meson-info/intro-{subject}.json').read_text())


def shared_options():
    if not (ROOT / 'build/build.ninja').exists():
        run_quietly('meson', 'setup', 'build', '-Dtests=false')
    values = {option['name']: json.dumps(option['value']).strip('"') for option in introspect(ROOT, 'buildoptions')}
    return [f'-D{name}={values[name]}' for name in SHARED_OPTIONS]


def build_tree(tree):
    """Build only the program, the shared library and the Python package."""
    run_quietly('ninja', '-C', tree / 'build', 'celadon', 'libceladon.so.1')  # also updates the list of targets
    files = [os.path.relpath(file, tree / 'build') for target in introspect(tree, 'targets') for file in target['filename']]
    run_quietly('ninja', '-C', tree / 'build', *(file for file in files if file.startswith('python/')))
    return tree


def build_commit(commit, options):
    tree = CACHE / f'{commit}-{hashlib.sha256(" ".join(options).encode()).hexdigest()[:8]}'
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(f'{tree}.lock', 'w', encoding='ascii') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (tree / 'complete').exists():
            print(f'building {commit[:8]} in {tree}', file=sys.stderr)
            shutil.rmtree(tree, ignore_errors=True)
            tree.mkdir()
            run_quietly('sh', '-c', 'git archive "$0" | tar -x -C "$1"', commit, tree)
            run_quietly('meson', 'setup', tree / 'build', tree, '-Dtests=false', '-Dexamples=false', '-Dpython=enabled', *options)
            build_tree(tree)
            (tree / 'complete').touch()
    return tree


class Build:
    """The programs of a commit, or of the working tree if `commit` is None."""

    def __init__(self, commit):
        options = shared_options()
        self.name = commit[:8] if commit else 'working tree'
        self._tree = build_commit(commit, options) if commit else build_tree(ROOT)
        self._programs = Path(process.make_folder())
        self.celadon = str(self._tree / 'build/celadon')
        self.environment = {'PYTHONPATH': str(self._tree / 'build/python'), 'LD_LIBRARY_PATH': str(self._tree / 'build')}

    def command(self, file):
        """The command that runs a file of programs/ with this build's library."""
        source = HERE / 'programs' / file
        if source.suffix == '.py':
            return [sys.executable, source]
        program = self._programs / source.stem
        if not program.exists():
            run_quietly('cc', '-O2', '-fstack-clash-protection', f'-I{self._tree}/include', source, self._tree / 'build/libceladon.so.1', '-ljansson',
                        '-o', program)
        return [program]
