# SPDX-License-Identifier: Apache-2.0
"""What `make wheel` makes is installed by pip, and used by the Python and the oslo.messaging of several Debian releases."""
import subprocess
from pathlib import Path

import pytest

from parts import RabbitMQ, bridge_config, process, releases, route
from parts.python_package import list_built_files, list_files

ROOT = Path(__file__).resolve().parents[2]
PYTHON = '/usr/bin/python3'

pytestmark = pytest.mark.skipif(releases.HERE != 'bookworm', reason='the wheel is made on Debian 12')


def output(*command, release=None, **variables):
    """What a command prints, with the programs of a Debian release."""
    command = releases.command(release, [str(word) for word in command], {'PATH': '/usr/bin:/bin', 'LANG': 'C.UTF-8', **variables})
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, done.stdout
    return done.stdout


@pytest.fixture(scope='module')
def installed():
    """A virtual environment with the wheel."""
    output(ROOT / 'tools/fresh', 'build,wheel', ROOT / 'tools/wheel')
    wheel, = ROOT.glob('build/wheel/*.whl')
    folder = Path(process.make_folder())
    output(PYTHON, '-m', 'venv', '--without-pip', folder)
    output(PYTHON, '-m', 'pip', '--python', folder / 'bin/python', 'install', '--no-index', '--no-deps', wheel)
    return folder


@pytest.fixture(scope='module')
def bus():
    with RabbitMQ() as broker:
        yield broker.vhost()


@pytest.fixture(params=['bullseye', None, 'trixie', 'forky'], ids=['bullseye', 'own', 'trixie', 'forky'])
def run(request, installed):
    """A function that runs a command with a release's programs, and has its Python find the wheel."""
    try:
        release = releases.prepare(request.param)
    except releases.Unavailable as problem:
        pytest.skip(str(problem))
    packages, = installed.glob('lib/python3*/site-packages')
    return lambda *command: output(*command, release=release, PYTHONPATH=packages)


def test_the_module_and_the_program_are_hardened(installed):
    module, = installed.rglob('_core.abi3.so')
    programs = [file for file in installed.rglob('celadon') if file.is_file() and file.read_bytes().startswith(b'\x7fELF')]
    assert programs
    output(ROOT / 'tools/check-hardening', module, *programs)


def test_the_wheel_has_each_file_of_the_python_package(installed):
    package, = installed.glob('lib/python3*/site-packages/celadon')
    assert list_files(package) == list_built_files()


def test_oslo_messaging_calls_and_notifies_by_it(run, installed, bus):
    found = run(PYTHON, '-W', 'ignore', ROOT / 'tests/support/call_itself.py', 'celadon+' + bus.notifying_url())
    assert Path(found.strip()).is_relative_to(installed)


def test_it_speaks_tls_beside_the_openssl_of_python(run, installed, bus):
    # RabbitMQ gives a TLS handshake 5 s, which the low CPU priority of this file can exceed. A new session does not inherit that priority.
    assert str(installed) in run('setsid', '--wait', PYTHON, ROOT / 'tests/support/call_over_tls.py', bus.tls_url(), bus.broker.certificates.ca)


def test_the_program_comes_with_it_and_has_jq(run, installed):
    config = installed / 'bridge.yaml'
    config.write_text(bridge_config('memory://', route('http://127.0.0.1/', to={'url': 'http://127.0.0.1/', 'transform': {'jq': '.payload'}})))
    # celadon-jq has 10 s to start. A new session does not inherit the low CPU priority that tools/run-tests gives this file.
    run('setsid', '--wait', installed / 'bin/celadon', 'bridge', '--check', config)


def test_the_program_runs_a_worker_in_an_inactive_environment(installed):
    found = output(installed / 'bin/python', ROOT / 'tests/support/run_worker.py', installed / 'bin/celadon')
    assert Path(found.splitlines()[-1]).is_relative_to(installed)


def test_each_python_runs_a_worker(run, installed):
    found = run(PYTHON, ROOT / 'tests/support/run_worker.py', PYTHON, '-m', 'celadon')
    assert Path(found.splitlines()[-1]).is_relative_to(installed)
