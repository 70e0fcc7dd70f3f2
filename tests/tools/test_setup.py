# SPDX-License-Identifier: Apache-2.0
"""tools/setup and the build's configuration on systems other than Debian, which are simulated by the programs on the path."""
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
BUILD_PROGRAMS = 'cc', 'meson', 'ninja', 'pkg-config', 'python3', 'curl'


def run_setup(folder, real, scripts):
    """Run `tools/setup build demo` with only these real programs and these shell scripts on the path."""
    for name, script in ({name: f'PATH={os.defpath} exec {shutil.which(name)} "$@"' for name in real} | scripts).items():
        (folder / name).write_text(f'#!/bin/sh\n{script}\n')
        (folder / name).chmod(0o755)
    return subprocess.run([ROOT / 'tools/setup', 'build', 'demo'], env={'PATH': folder}, capture_output=True, text=True, check=False)


@pytest.mark.parametrize('offer, parser', [('exit 100', 'libhttp-parser-dev'), ('echo Version: 9.1.3-1', 'libhttp-parser-dev'),
                                           ('echo Version: 9.10.0-1', 'libllhttp-dev')])
def test_the_offer_of_apt_chooses_the_http_parser(tmp_path, offer, parser):
    done = run_setup(tmp_path, ['dpkg'], {'id': 'echo 1000', 'dpkg-query': 'exit 1', 'apt-get': 'exit 1', 'apt-cache': offer})
    assert re.findall(r'lib\S*http\S*', done.stderr) == [parser]


def test_the_demo_adds_only_python_and_curl_to_the_build():
    assert sorted(subprocess.check_output([ROOT / 'tools/setup', '--list', 'demo'], text=True).split()) == ['curl', 'python3']


def test_make_test_installs_at_most_55_packages():
    groups = re.search(r'^test:.*\n\t@tools/setup (.*)', (ROOT / 'Makefile').read_text(), re.MULTILINE)[1].split()
    packages = subprocess.check_output([ROOT / 'tools/setup', '--list', *groups], text=True).split()
    assert len(packages) <= 55 and {'rabbitmq-server', 'python3-oslo.messaging'} <= set(packages)


def test_without_apt_a_complete_system_passes_silently(tmp_path):
    done = run_setup(tmp_path, BUILD_PROGRAMS, {})
    assert (done.returncode, done.stdout, done.stderr) == (0, '', '')


def test_without_apt_only_the_missing_parts_are_named(tmp_path):
    without_jansson = f'[ "$2" != jansson ] && {shutil.which("pkg-config")} "$@"'
    done = run_setup(tmp_path, set(BUILD_PROGRAMS) - {'meson'}, {'pkg-config': without_jansson})
    assert (done.returncode, re.findall(r'^  (.*)', done.stderr, re.MULTILINE)) == (1, ['program meson', 'library jansson'])


def test_without_apt_each_library_of_meson_build_is_checked(tmp_path):
    required = set(re.findall(r"\bdependency\('(.*?)'", (ROOT / 'meson.build').read_text())) - {'threads', 'cmocka'} | {'bzip2'}
    assert set(re.findall(r'^  library ([\w.-]+)', run_setup(tmp_path, [], {}).stderr, re.MULTILINE)) == required


def test_the_scripts_of_the_build_and_the_demo_find_python_on_the_path():
    build_files = [ROOT / 'meson.build', *ROOT.glob('*/meson.build')]
    scripts = {name for file in build_files for name in re.findall(r"find_program\('[./]*tools/(.*?)'", file.read_text())}
    assert 'embed' in scripts
    assert [name for name in [*scripts, 'demo'] if (ROOT / 'tools' / name).read_text().startswith('#!/usr/bin/python')] == []
