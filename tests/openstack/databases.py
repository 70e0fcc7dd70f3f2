# SPDX-License-Identifier: Apache-2.0
"""The databases of a cloud that has no server yet, as a layer upon the packages. It is made once, since that takes two minutes."""

import fcntl
import hashlib
import os
import pathlib
import shutil
from concurrent.futures import ThreadPoolExecutor

import settings
from parts import PATIENCE_S
from root import Root

PACKAGES = pathlib.Path(os.environ['CELADON_OPENSTACK'])  # tools/openstack runs the tests, and says this
START_S = 10 * PATIENCE_S  # whatever starts here takes ten seconds of a processor's time, and much starts at once

# What makes the tables of each project. nova's cell has the URL of its broker from nova's configuration.
FILL = {
    'keystone': ['keystone-manage db_sync',
                 'keystone-manage fernet_setup --keystone-user root --keystone-group root',
                 'keystone-manage credential_setup --keystone-user root --keystone-group root',
                 f'keystone-manage bootstrap --bootstrap-password {settings.PASSWORD}'],
    'placement': ['placement-manage db sync'],
    'glance': ['glance-manage db_sync'],
    'neutron': ['neutron-db-manage upgrade heads'],
    'nova': ['nova-manage api_db sync',
             'nova-manage cell_v2 map_cell0',
             'nova-manage db sync',
             'nova-manage cell_v2 create_cell --name cell1 --transport-url {scheme}://{username}:{password}@{hostname}:{port}/{path}?{query}'],
}


def start(folder, *layers):
    """A root with its database server running; `folder` gets what it writes."""
    root = Root(folder, [*layers, PACKAGES], {f'OS_{name.upper()}': value for name, value in settings.ADMINISTRATOR.items()})
    root.run('install', '--directory', '--owner=mysql', settings.SOCKET_FOLDER)
    log = root.start('mariadb', ['mariadbd', '--user=mysql', '--skip-grant-tables', '--skip-networking',
                                 '--innodb-snapshot-isolation=OFF'])  # else keystone refuses one of two logins that come at once
    log.first(lambda line: 'ready for connections' in line, seconds=START_S, what='its start')
    return root


def _fill(folder):
    root = start(folder)
    try:
        settings.write(root, 'rabbit://none:none@127.0.0.1:5672/')
        root.run('mariadb', text=''.join(f'create database {name} character set utf8mb3;' for name in settings.DATABASES))
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda commands: [root.run(*command.split()) for command in commands], FILL.values()))
        root.run('mariadb', 'keystone', text=settings.CATALOG)
    finally:
        root.close()


def layer():
    """The layer's folder. It is made anew when this file, the settings or the packages are others."""
    source = b''.join(pathlib.Path(file).read_bytes() for file in (settings.__file__, __file__, PACKAGES / 'var/lib/dpkg/status'))
    made = PACKAGES.with_name(f'{PACKAGES.name}-{hashlib.sha256(source).hexdigest()[:12]}')
    with open(PACKAGES.with_suffix('.lock'), 'w', encoding='utf-8') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not made.exists():
            for old in PACKAGES.parent.glob(f'{PACKAGES.name}-*'):
                shutil.rmtree(old)
            folder = made.with_suffix('.new')
            folder.mkdir()
            _fill(folder)
            folder.rename(made)
    return made / 'changes'
