# SPDX-License-Identifier: Apache-2.0
"""systemd has nothing against our unit, and holds it for well enclosed."""
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
UNIT = ROOT / 'systemd/celadon-bridge@.service.in'
DOCUMENT = ROOT / 'docs/operations/running-as-a-service.md'
EXPOSURE_MAX = 2  # of 10, in systemd's own reckoning

pytestmark = pytest.mark.skipif(not shutil.which('systemd-analyze'), reason='no systemd-analyze here')


@pytest.fixture
def unit(tmp_path):
    text = UNIT.read_text()
    assert text.count('@bindir@/celadon') == 2
    path = tmp_path / 'celadon-bridge@.service'
    path.write_text(text.replace('@bindir@/celadon', '/bin/true'))
    return str(path)


def analyze(*arguments):
    done = subprocess.run(['systemd-analyze', *arguments], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_the_unit_is_one(unit):
    assert analyze('verify', '--man=no', unit) == (0, '')


def test_a_mistake_in_it_would_be_found(unit):
    Path(unit).write_text(Path(unit).read_text().replace('ProtectSystem=strict', 'ProtectSytem=strict'))
    assert 'ProtectSytem' in analyze('verify', '--man=no', unit)[1]


def test_systemctl_does_with_it_what_the_documentation_says(unit, tmp_path):
    """As far as it can where systemd does not run: it enables the unit, and knows the other verbs."""
    folder = tmp_path / 'etc/systemd/system'
    folder.mkdir(parents=True)
    shutil.copy(unit, folder)
    commands = re.findall(r"^systemctl (\w+) (?:--now )?'?celadon-bridge@", DOCUMENT.read_text(), re.MULTILINE)
    assert 'enable' in commands
    for verb in commands:
        done = subprocess.run(['systemctl', f'--root={tmp_path}', verb, 'celadon-bridge@nova'], capture_output=True, text=True, check=False)
        assert done.returncode == 0 or f"Verb '{verb}' cannot be used with --root=" in done.stderr, done
    assert (folder / 'multi-user.target.wants/celadon-bridge@nova.service').is_symlink()


@pytest.mark.parametrize('config, environment, is_skipped', [
    ('client_key: /run/credentials/unit/key', {}, True),
    ('client_key: "{env:KEY}"', {'KEY': '/run/credentials/unit/key'}, True),
    ('client_key: /run/credentials/unit/key', {'CREDENTIALS_DIRECTORY': '/run/credentials/unit'}, False),
    ('secrets: credential:key  # /run/credentials/unit/key', {}, False)])
def test_a_reload_skips_the_check_only_for_the_path_of_a_hidden_credential(tmp_path, config, environment, is_skipped):
    """`false` is a check that fails. tests/soak/test_payments.py reloads with a real systemd."""
    (tmp_path / 'shop.yaml').write_text(config)
    command = re.findall('^ExecReload=(.*)', UNIT.read_text().replace('\\\n', ' '), re.MULTILINE)[-1]
    command = command.replace('$$', '$').replace('@bindir@/celadon', 'false').replace('/etc/celadon/%i', f'{tmp_path}/shop')
    done = subprocess.run(shlex.split(command), env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, 'skipped the check' in done.stdout) == (0 if is_skipped else 1, is_skipped)


def test_the_unit_encloses_the_bridge(unit):
    status, text = analyze('security', '--offline=true', f'--threshold={EXPOSURE_MAX * 10}', '--no-pager', unit)
    assert status == 0, text


def test_the_service_gets_into_its_folders_with_systemd_before_250():
    """That makes /var/lib/celadon, on the way to the folder of one bridge, with the service's own mask."""
    mask, = re.findall(r'^UMask=(\d+)$', UNIT.read_text(), re.MULTILINE)
    assert int(mask, 8) == 0o066
