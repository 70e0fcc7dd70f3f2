# SPDX-License-Identifier: Apache-2.0
"""The output of `make demo`, with the real Makefile and ninja in a tree of 50 trivial steps."""
import os
import pty
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def make_demo(tree, last_step='true', demo='print("the demo")'):
    for folder in 'tools', 'build':
        (tree / folder).mkdir()
    for name in 'Makefile', 'tools/progress':
        shutil.copy(ROOT / name, tree / name)
    for name, script in {'setup': '#!/bin/sh', 'demo': f'#!/usr/bin/env python3\n{demo}'}.items():
        (tree / 'tools' / name).write_text(f'{script}\n')
        (tree / 'tools' / name).chmod(0o755)
    steps = [f'step-{n}' for n in range(49)]
    (tree / 'build/build.ninja').write_text('\n'.join([
        'rule step', '  command = echo output of $out', 'rule last', f'  command = {last_step}', *(f'build {step}: step' for step in steps),
        f'build installed: last {" ".join(steps)}', 'build examples/compute-agent: phony', '']))
    return subprocess.run(['make', 'demo'], cwd=tree, env={'PATH': os.defpath}, capture_output=True, text=True, errors='replace', check=False)


def test_without_a_terminal_six_lines_precede_the_demo(tmp_path):
    done = make_demo(tmp_path)
    assert (done.returncode, done.stderr) == (0, '')
    assert done.stdout.splitlines() == [*(f'Building: step {n} of 50' for n in (1, 10, 20, 30, 40, 50)), 'the demo']


def test_a_failed_build_prints_everything_and_starts_no_demo(tmp_path):
    done = make_demo(tmp_path, last_step=r"printf 'a bad byte: \377\n' >&2; false")
    assert done.returncode == 2 and 'the demo' not in done.stdout
    assert {*(f'output of step-{n}' for n in range(49)), 'a bad byte: \ufffd'} <= set(done.stdout.splitlines())


def test_a_failed_demo_fails_make(tmp_path):
    done = make_demo(tmp_path, demo='raise SystemExit("no broker")')
    assert done.returncode == 2 and 'no broker' in done.stderr


def test_a_build_keeps_its_terminal():
    master, slave = pty.openpty()
    with open(master), open(slave) as terminal:
        assert subprocess.call([ROOT / 'tools/progress', 'test', '-t', '1'], stdout=terminal) == 0
