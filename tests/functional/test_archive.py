# SPDX-License-Identifier: Apache-2.0
"""The archive that runs on any Linux, on systems that have a libc and nothing else."""

import json
import os
import pathlib
import shutil
import subprocess

import pytest

from oracle import notification
from parts import Api, Bridge, bridge_config, process, program, route, start_services
from parts.releases import HERE, Unavailable

ROOT = pathlib.Path(__file__).resolve().parents[2]
ENTER = 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec chroot --userspec=65534:65534 "$0" "$@"'

pytestmark = [pytest.mark.long, pytest.mark.skipif(os.geteuid() != 0, reason='only root can enter another system'),
              pytest.mark.skipif(HERE != 'bookworm', reason='the archive is built on Debian 12')]


class Elsewhere(Bridge):
    """A bridge that sees the files of another system alone, as an ordinary user there."""

    def __init__(self, system, config):
        self._system = system
        super().__init__(config)

    def _spawn(self, flags, **options):
        shutil.copy(self.config_path, self._system)
        options['env'] = {'PATH': '/usr/sbin:/usr/bin:/sbin:/bin'}  # variables of this machine may say where authorities are
        return process.spawn(['unshare', '--mount', 'sh', '-c', ENTER, self._system, '/celadon/bin/celadon', 'bridge', *flags, '/bridge.yaml'],
                             stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, **options)

    def close(self):
        super().close()
        print('--- log ---', *self.log.items(), sep='\n')


@pytest.fixture(scope='module')
def unpacked():
    done = subprocess.run([ROOT / 'tools/archive'], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    folder = process.make_folder()
    subprocess.run(['tar', '-C', folder, '--strip-components=1', '-xf', ROOT / done.stdout.split()[0]], check=True)
    return folder


def test_it_has_what_make_install_puts_beside_the_library(unpacked, tmp_path):
    subprocess.run(['meson', 'install', '-C', pathlib.Path(program()).parent, '--no-rebuild', '--quiet', f'--destdir={tmp_path}'], check=True)
    users, = tmp_path.rglob('sysusers.d')

    def files(root):
        return {file.relative_to(root) for folder in ('bin', 'lib/systemd', 'lib/sysusers.d', 'share') for file in (root / folder).rglob('*')}

    for_the_library = {pathlib.Path('share/celadon/celadon-gdb.py')}  # the archive's programs have no symbols
    assert files(users.parents[1]) - files(pathlib.Path(unpacked)) == for_the_library


def test_the_programs_are_hardened(unpacked):
    subprocess.run([ROOT / 'tools/check-hardening', f'{unpacked}/bin/celadon', f'{unpacked}/bin/celadon-jq'], check=True)


def make_system(release):
    """A new one with Debian's libc of that release."""
    tool = ROOT / 'tools/debian-root', f'{release}-libc', release, '200', 'libc6', '--variant=extract'
    made = subprocess.run(tool, capture_output=True, text=True, check=False)
    if made.returncode != 0:
        raise Unavailable(made.stderr.strip().splitlines()[-1])
    system = pathlib.Path(process.make_folder(), release)
    shutil.copytree(made.stdout.strip(), system, symlinks=True, ignore=lambda folder, names: {'dev'} & {*names})
    for name in 'dev', 'proc':
        (system / name).mkdir()
    if not (system / 'lib64').exists():  # a link, which no package brings
        (system / 'lib64').symlink_to('usr/lib64')
    return system


@pytest.mark.parametrize('release, authorities', [
    ('bullseye', 'etc/ssl/certs/ca-certificates.crt'), ('trixie', 'etc/pki/tls/certs/ca-bundle.crt'), ('forky', 'etc/ssl/certs/ca-certificates.crt')])
def test_it_delivers_over_tls_where_there_is_nothing_but_a_libc(unpacked, release, authorities, bus):
    system = make_system(release)
    shutil.copytree(unpacked, system / 'celadon', symlinks=True)
    with Api().certify() as api:
        (system / authorities).parent.mkdir(parents=True)
        (system / authorities).write_text(''.join(pathlib.Path(one.certificates.ca).read_text() for one in (bus.broker, api)))
        broker = bus.url(host='localhost', port=bus.broker.tls_port, ssl='true', ssl_enforce_hostname_verification='true')
        target = {'url': api.https_url, 'transform': {'jq': '{type: .event_type}'}}
        config = bridge_config(broker, route(api.https_url, to=target))
        start_services(config)
        with Elsewhere(system, config) as bridge:
            bridge.ready()
            bus.publish(notification())
            api.requests.wait_for(1)
            assert list(json.loads(api.requests.get(0).body)) == ['type']
            assert bridge.drain() == 0
